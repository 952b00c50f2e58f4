//! The configuration of Kafka's internal topics, which broker keys that are meant for other topics must not change.

use super::log_config::TopicOverrides;
use super::topic_keys::{
    CLEANUP_POLICY, COMPRESSION_TYPE, FILE_DELETE_DELAY_MS, FLUSH_MESSAGES, FLUSH_MS,
    MAX_MESSAGE_BYTES, MESSAGE_TIMESTAMP_TYPE, MIN_COMPACTION_LAG_MS, PREALLOCATE, RETENTION_BYTES,
    RETENTION_MS, SEGMENT_BYTES, SEGMENT_MS,
};
use super::value::Value;
use super::values::Values;

pub(super) const OFFSETS: &str = "__consumer_offsets";

fn policy(name: &str) -> Value {
    Value::List(vec![name.to_owned()])
}

/// The overrides that keep the records of an internal topic.
pub(super) fn overrides(topic: &str) -> Values {
    let mut values = Values::default();
    match topic {
        OFFSETS | "__transaction_state" => values.set(&CLEANUP_POLICY.def, policy("compact")),
        // Their records are deltas, which compaction would lose.
        "__share_group_state" | "__remote_log_metadata" => {
            values.set(&CLEANUP_POLICY.def, policy("delete"));
            values.set(&RETENTION_MS.def, Value::Long(-1));
            values.set(&RETENTION_BYTES.def, Value::Long(-1));
        }
        _ => {}
    }
    values
}

pub(super) fn is_internal(topic: &str) -> bool {
    overrides(topic) != Values::default()
}

/// Whether an offsets topic that no broker owns inherits this topic key. Commits are flushed as often as records.
pub(super) fn offsets_inherit(key: &str) -> bool {
    [FLUSH_MESSAGES.def.name, FLUSH_MS.def.name].contains(&key)
}

impl TopicOverrides {
    /// The settings of an offsets topic that no broker owns. They apply even if its `klog.properties` is lost.
    pub(crate) fn of_offsets_topic() -> Self {
        let mut values = overrides(OFFSETS);
        let text = |text: &str| Value::String(text.to_owned());
        values.set(&COMPRESSION_TYPE.def, text("producer"));
        values.set(&FILE_DELETE_DELAY_MS.def, Value::Long(0));
        values.set(&MAX_MESSAGE_BYTES.def, Value::Int(1_048_588));
        values.set(&MESSAGE_TIMESTAMP_TYPE.def, text("LogAppendTime"));
        values.set(&MIN_COMPACTION_LAG_MS.def, Value::Long(0));
        values.set(&PREALLOCATE.def, Value::Boolean(false));
        values.set(&SEGMENT_BYTES.def, Value::Int(104_857_600));
        // Commits roll the log when they compact it. Rolling by time would give each rare commit a segment.
        values.set(&SEGMENT_MS.def, Value::Long(i64::MAX));
        Self {
            values,
            ..Self::default()
        }
    }
}
