//! What `klog push` and `klog pull` share: access to a running Kafka cluster, through librdkafka.
//!
//! Both work in sessions. A session connects, finds its position from what is durably stored, and copies. After a
//! transient fault it is dropped and a new one starts, so an outage takes the same path as a restart of the command.

pub(crate) mod args;
pub(crate) mod client;
pub(crate) mod continuity;
pub(crate) mod fault;
pub(crate) mod fingerprint;
mod java;
pub(crate) mod ledger;
pub(crate) mod lineage;
pub(crate) mod native;
pub(crate) mod new_topic;
pub(crate) mod offset_map;
pub(crate) mod offsets_logs;
pub(crate) mod ranges;
mod reach;
mod secrets;
pub(crate) mod sender;
pub(crate) mod settings;
pub(crate) mod state;
pub(crate) mod tombstones;
pub(crate) mod topics;
