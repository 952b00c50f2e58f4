//! `klog push` and `klog pull`: copying records to and from a running Kafka cluster, through librdkafka.
//!
//! Both work in sessions. A session connects, finds its position from what is durably stored, and copies. After a
//! transient fault it is dropped and a new one starts, so an outage takes the same path as a restart of the command.

pub(crate) mod args;
mod client;
mod continuity;
mod fault;
mod fingerprint;
mod groups;
mod java;
mod ledger;
mod local_copy;
mod local_group;
mod local_retention;
mod native;
mod new_topic;
mod pull;
mod pulled_groups;
mod push;
mod reach;
mod refusal;
mod resume;
mod sender;
mod session;
mod settings;
mod signals;
mod source;
mod status;
mod stream;
mod targets;
mod tombstones;
mod topics;

pub(crate) use pull::pull;
pub(crate) use push::push;
