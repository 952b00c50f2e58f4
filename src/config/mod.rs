//! Kafka's configuration keys, and klog's few own.
//!
//! One table says everything about a key: name, type, default, rule, level, relation between broker and topic, text.
//! Parsing, checks, typed configurations and listings read it.
//!
//! A caller fills a [`ConfigSet`] by calls or from a properties text; a bad value fails at once. [`ConfigSet::resolve`]
//! checks across keys and gives a [`Resolved`]: the [`BrokerConfig`] that a manager reads, the [`TopicDefaults`], and
//! for every topic the [`LogConfig`] that its logs share. `effective.rs` combines that with what is stored on disk, and
//! decides which limits may delete a log's records.
//!
//! Errors are `InvalidConfig` or `UnknownConfig`, with Kafka's text where Kafka has one, and always name the key.
//! Imports `error` only; reads no file and no clock.
//!
//! Implements config.md.

mod bounds;
mod broker_config;
mod broker_keys;
mod choices;
mod describe;
mod dynamic;
mod effective;
mod entry;
mod internal_topics;
mod key;
mod kind;
mod log_config;
mod other_keys;
mod properties;
mod resolved;
mod rules;
mod set;
mod settings;
mod suggest;
#[cfg(test)]
mod tests;
mod topic_keys;
mod topic_name;
mod value;
mod values;

pub(crate) use bounds::{COMPACTED_ROLL_BYTES_MIN, compacted_roll_bytes, segment_ms_within};
pub use broker_config::{BrokerConfig, CleanerConfig, CordonedDirs};
pub use choices::{
    CleanupPolicy, Compression, OnCorruption, OnFull, TimestampType, UnmanagedTopics,
};
pub use describe::{KeyDescription, describe, describe_all};
pub use effective::Purpose;
pub(crate) use effective::{LogFacts, Provenance};
pub use entry::{ConfigEntry, ConfigSource, Suspension};
pub use key::{Effect, Scope, ValueType};
pub(crate) use kind::Declared;
pub(crate) use kind::SEGMENT_BYTES_MAX as STORE_SEGMENT_BYTES_MAX;
pub use kind::TopicKind;
pub(crate) use log_config::segment_bytes_within;
pub use log_config::{LogConfig, TopicDefaults, TopicOverrides};
pub use properties::{Property, parse_properties};
pub use resolved::Resolved;
pub(crate) use rules::{DirRules, ManagerRules};
pub use set::{ConfigSet, ConfigWarning};
pub(crate) use settings::{DynamicDefaults, TopicSettings};
