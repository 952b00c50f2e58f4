//! The kinds of a store's topics, and the configuration that each implies for whoever opens the logs.

use std::fmt;

use super::bounds::segment_ms_within;
use super::log_config::{LogConfig, TopicOverrides, segment_bytes_within};
use super::settings::LIMITS;
use super::topic_keys::{
    CLEANUP_POLICY, INDEX_INTERVAL_BYTES, ON_FULL, RETENTION_GROUPS, RETENTION_MS, SEGMENT_BYTES,
    SEGMENT_MS,
};
use super::value::Value;
use crate::error::{Error, ErrorKind, Result};

/// Space is freed by the segment, and the active one is not compacted.
pub(crate) const SEGMENT_BYTES_MAX: u32 = 32 << 20;
const SEGMENT_BYTES_MIN: u32 = 4 << 10;
/// A get reads from the index entry before its record.
const TABLE_INDEX_INTERVAL_BYTES: i32 = 384;

/// How long a topic of a [store](crate::Store) keeps its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopicKind {
    /// Until every group has acknowledged them. Without a group, for ever.
    Queue,
    /// Until space is needed.
    Ring,
    /// For ever.
    History,
    /// While each is the latest of its key.
    Table,
}

/// What a store has declared about a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Declared {
    pub(crate) kind: TopicKind,
    /// 0 once the deletion of the topic has begun.
    pub(crate) partitions: u32,
}

impl TopicKind {
    /// Its name in lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Ring => "ring",
            Self::History => "history",
            Self::Table => "table",
        }
    }

    /// The kind with this [`Self::name`].
    #[doc(hidden)]
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Queue, Self::Ring, Self::History, Self::Table]
            .into_iter()
            .find(|kind| kind.name() == name)
    }

    /// What a new topic needs from its first segment on.
    pub(crate) fn initial_overrides(self) -> TopicOverrides {
        let mut overrides = TopicOverrides::default();
        if self == Self::Table {
            overrides.values.set(
                &INDEX_INTERVAL_BYTES.def,
                Value::Int(TABLE_INDEX_INTERVAL_BYTES),
            );
        }
        overrides
    }

    /// Sets the keys that follow from the kind, and keeps limits from being inherited.
    pub(super) fn impose(self, overrides: &mut TopicOverrides) {
        for limit in LIMITS {
            overrides.lift(limit);
        }
        let values = &mut overrides.values;
        let policy: &[&str] = match self {
            Self::Table if values.read(&RETENTION_MS) >= 0 => &["compact", "delete"],
            Self::Table => &["compact"],
            _ => &["delete"],
        };
        values.set(
            &CLEANUP_POLICY.def,
            Value::List(policy.iter().map(ToString::to_string).collect()),
        );
        values.set(
            &ON_FULL.def,
            Value::String(
                if self == Self::Ring {
                    "delete"
                } else {
                    "refuse"
                }
                .to_owned(),
            ),
        );
        if self != Self::Queue {
            values.remove(RETENTION_GROUPS.def.name);
        }
    }

    /// Fails if [`Self::impose`] has overruled a key that was `set` or deleted.
    pub(super) fn check_change(
        self,
        set: &TopicOverrides,
        delete: &[&str],
        result: &TopicOverrides,
    ) -> Result<()> {
        let fixed = [CLEANUP_POLICY.def.name, ON_FULL.def.name]
            .into_iter()
            .find(|key| delete.contains(key));
        match fixed.or_else(|| set.keys().find(|key| set.get(key) != result.get(key))) {
            Some(key) => Err(Error::new(
                ErrorKind::InvalidConfig,
                format!(
                    "the topic is a {self} of a store, which decides {key}; change retention.ms or retention.bytes, or use another topic"
                ),
            )),
            None => Ok(()),
        }
    }
}

impl fmt::Display for TopicKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl LogConfig {
    /// The kind that a store has declared for the topic.
    #[must_use]
    pub fn kind(&self) -> Option<TopicKind> {
        self.declared.map(|declared| declared.kind)
    }

    /// Whether offsets below the cleaner checkpoint may lack a record although the policy is `delete`, so that a count must read the
    /// batches. A history or a ring has such gaps if records were erased, or if it was restored from a cluster.
    pub(crate) fn may_have_gaps(&self) -> bool {
        self.kind().is_some_and(|kind| kind != TopicKind::Table)
    }

    /// The partition count that a store has declared for the topic.
    #[must_use]
    pub fn declared_partitions(&self) -> Option<u32> {
        self.declared.map(|declared| declared.partitions)
    }

    /// Whether `retention.bytes` makes appends fail, where a broker would delete records.
    #[doc(hidden)]
    #[must_use]
    pub fn refuses_at_limit(&self) -> bool {
        self.refuses_above.is_some() || self.kind().is_some_and(|kind| kind != TopicKind::Ring)
    }

    /// Sizes the segments of a declared topic, where its overrides do not.
    pub(super) fn fit_kind(&mut self, declared: Declared, volume_bytes: Option<u64>) {
        let (kind, stated) = (declared.kind, &self.overrides.values);
        (self.declared, self.file_delete_delay_ms) = (Some(declared), 0);
        if kind != TopicKind::History && !stated.has(&SEGMENT_BYTES) {
            self.segment_bytes_max = self.segment_bytes_max.min(SEGMENT_BYTES_MAX);
        }
        if let Some(bytes) = volume_bytes {
            self.segment_bytes_max = self.segment_bytes_max.min(segment_bytes_within(bytes));
        }
        if let Some(limit) = self.retention_bytes {
            let share = limit / u64::from(declared.partitions / 2).max(1);
            self.segment_bytes_max = self
                .segment_bytes_max
                .min(segment_bytes_within(share).max(SEGMENT_BYTES_MIN));
        }
        if let Some(age) = self.retention_ms.filter(|_| !stated.has(&SEGMENT_MS)) {
            self.segment_ms = segment_ms_within(age);
        }
        if kind == TopicKind::Table {
            // The log's own check would refuse tombstones too.
            self.refuses_above = None;
        }
    }
}
