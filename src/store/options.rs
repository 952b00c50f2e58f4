//! The options of a store, a topic and a subscription. Start from `default()` and set fields.

use std::time::Duration;

use crate::types::{Offset, TimestampMs};

/// A limit that is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Setting {
    /// Keep the stored one. There is none at first.
    #[default]
    Keep,
    /// Remove it.
    Unlimited,
    /// Set it.
    Limit(u64),
}

impl Setting {
    pub(super) fn or(self, stored: Option<u64>) -> Option<u64> {
        match self {
            Self::Keep => stored,
            Self::Unlimited => None,
            Self::Limit(limit) => Some(limit),
        }
    }
}

/// How a store is opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct StoreOptions {
    /// The size limit in bytes, at least 1 MiB.
    pub max_bytes: Setting,
    /// Only read. The handle never becomes the owner, has no groups, and also sees records that are not synced yet.
    pub read_only: bool,
    /// This handle's sends return before they are synced, which follows within 100 ms, and it receives such records.
    pub defer_sync: bool,
    /// Other processes cannot open the store, and get DIR_LOCKED.
    pub exclusive: bool,
    /// Whenever this handle recovers the files, it drops corrupt ranges instead of failing their topic.
    pub salvage: bool,
    /// Receives the warnings in place of standard error. It runs in any thread, and must not call the store.
    pub on_warning: Option<fn(&str)>,
    /// Whether warnings and wake-ups are queued for the C ABI.
    pub(crate) has_events: bool,
    /// Whether the command holds the owner lock for this handle, which then deletes only what it is asked to.
    pub(crate) is_for_command: bool,
}

/// What a declaration states about a topic. The defaults keep what is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicOptions {
    /// The number of partitions, which cannot change. A new topic has 1 by default.
    pub partitions: Option<u32>,
    /// The size limit of all its partitions together.
    pub max_bytes: Setting,
    /// The age at which records are deleted, read or not.
    pub max_age_ms: Setting,
    /// Groups that will subscribe later.
    pub groups: Vec<String>,
    /// Values of `compression.type`, `compression.*.level`, `max.message.bytes` and `delete.retention.ms`.
    pub config: Vec<(String, String)>,
}

/// Where a plain reader or a new group starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest record.
    #[default]
    Earliest,
    /// After the newest record.
    Latest,
    /// At this offset in each partition, or at its end.
    Offset(Offset),
    /// At the first record with at least this timestamp.
    Time(TimestampMs),
}

/// How a subscription reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscribeOptions {
    /// Where it starts without a stored position.
    pub start: Start,
    /// If present, it shares its group with other workers, and answers each record.
    pub work: Option<Retries>,
    /// Fail with END after the records that the topic has now. For work, once no record is unfinished.
    pub stop_at_end: bool,
    /// Count corrupt records as missed, instead of failing at them.
    pub skip_corrupt: bool,
}

/// What happens to a record whose worker fails.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retries {
    /// The attempts before it becomes a dead letter. Default: 5.
    pub attempts: u32,
    /// The delays after the first, second and later attempts. The last one repeats. Default: 1 s, 10 s, 2 min and 15 min.
    /// Only that list gets jitter, which shortens each delay by up to a fifth.
    pub delays: Vec<Duration>,
    /// How long a worker may hold it before the attempt counts as failed.
    pub time_limit: Option<Duration>,
}

const DEFAULT_DELAY_SECONDS: [u64; 4] = [1, 10, 120, 900];

impl Retries {
    pub(super) fn has_default_delays(&self) -> bool {
        self.delays == DEFAULT_DELAY_SECONDS.map(Duration::from_secs)
    }
}

impl Default for Retries {
    fn default() -> Self {
        Self {
            attempts: 5,
            delays: DEFAULT_DELAY_SECONDS.map(Duration::from_secs).into(),
            time_limit: None,
        }
    }
}
