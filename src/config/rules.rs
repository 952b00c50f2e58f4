//! The rules in which logs, log directories and managers differ from each other.
//!
//! The engine obeys these rules, and never asks whether a store owns it. They are resolved in three places:
//!
//! | Rules | Depend on | Resolved |
//! |---|---|---|
//! | [`LogRules`] | The kind that a store has declared for the topic, whose log it is, and `klog.defaults` | With each configuration of the log |
//! | [`DirRules`] | Whether the directory has a `klog.store` | When its owner opens it (`manager/for_store/rules.rs`) |
//! | [`ManagerRules`] | Whether a store runs the manager | When the store builds the configuration |
//!
//! The first two come from files, so a plain manager and the command obey them in a store's directory too.
#![expect(clippy::struct_excessive_bools, reason = "the rules are independent")]

use super::kind::TopicKind;
use super::log_config::LogConfig;
use super::resolved::Resolved;
use super::topic_keys::{MIN_CLEANABLE_DIRTY_RATIO, SEGMENT_MS};

/// The rules of one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogRules {
    /// The log behaves as Kafka's does, and has the same files: it is a broker's, or this open states `klog.defaults=kafka`.
    /// docs/reference/topic-configuration.md lists the differences.
    pub(crate) follows_kafka: bool,
    /// Calls mean what they do in Kafka, even if they then remove or return more than was asked for. Only a stated `klog.defaults=kafka`
    /// has this, because it concerns the program and not the files.
    pub(crate) has_kafka_semantics: bool,
    /// `retention.ms` is a store's maximum age. It deletes records that a group has not consumed, and waits for no future timestamp.
    /// Only a dead job delays it.
    pub(crate) has_strict_max_age: bool,
    /// Retention and compaction remove the records that all groups have finished, whatever their age, because nothing reads them again.
    pub(crate) deletes_when_consumed: bool,
    /// A full disk deletes expired and consumed records at once, as a size limit does, so that the write can succeed.
    pub(crate) frees_space_on_full_disk: bool,
    /// The directory keeps headroom to rewrite a segment of this log, because only a rewrite frees its removed records.
    pub(crate) reserves_rewrite_space: bool,
    /// If the last two segments fit into one, the directory reserves no space for a roll, because their compaction merges them.
    pub(crate) counts_on_merging: bool,
    /// A first segment that compaction has emptied is deleted, so that a log without keys takes no more space than a new one.
    pub(crate) deletes_emptied_segment: bool,
    /// The manager does not warn of exceeded limits and lost segments, because the store that owns the log does.
    pub(crate) leaves_warnings_to_store: bool,
    /// The roll size follows from `retention.bytes`, and in a compacted log from its size, so that the log keeps to its bound.
    pub(crate) derives_roll_size: bool,
    /// A segment rolls by age only if that much time has also passed on the clock, so that a backfill does not roll at each record.
    pub(crate) rolls_by_clock: bool,
    /// `retention.bytes` keeps what `klog.retention.groups` has not consumed. Only a stated `klog.on.full=delete` deletes that.
    pub(crate) keeps_unconsumed: bool,
    /// Retention runs at the first append, after each roll and at the close, so that a limit needs neither a thread nor a long run.
    pub(crate) retains_on_roll: bool,
    /// Retention runs every few seconds, and a roll wakes the cleaner, which also rolls a quiet log. Kafka's periods suit larger logs.
    pub(crate) has_prompt_upkeep: bool,
    /// The cleaner measures the live data, because the dirty ratio misses large values that small records have superseded.
    pub(crate) measures_live_data: bool,
}

impl LogRules {
    /// The rules for a log with this `config` in the `run` of a manager. `has_bounds` says that klog keeps it to the bounds of
    /// `bounds.rs`; a store and the offsets log have their own.
    pub(super) fn resolve(
        config: &LogConfig,
        follows_kafka: bool,
        has_bounds: bool,
        run: &Resolved,
    ) -> Self {
        let kind = config.kind();
        let has_upkeep = has_bounds && run.runs_upkeep();
        let is_declared = kind.is_some();
        let is_queue = kind == Some(TopicKind::Queue);
        let is_table = kind == Some(TopicKind::Table);
        Self {
            follows_kafka,
            has_kafka_semantics: follows_kafka && run.broker.follows_kafka,
            has_strict_max_age: is_declared,
            deletes_when_consumed: is_queue,
            frees_space_on_full_disk: is_declared,
            reserves_rewrite_space: is_queue || is_table,
            counts_on_merging: is_table,
            deletes_emptied_segment: is_table,
            leaves_warnings_to_store: is_declared,
            derives_roll_size: has_bounds && !config.states_segment_bytes(),
            rolls_by_clock: has_bounds && !config.states(&SEGMENT_MS.def),
            keeps_unconsumed: has_bounds && config.on_full.is_none(),
            retains_on_roll: run.broker.retention_on_roll.unwrap_or(has_bounds),
            has_prompt_upkeep: has_upkeep,
            measures_live_data: has_upkeep && !config.states(&MIN_CLEANABLE_DIRTY_RATIO.def),
        }
    }
}

/// The rules of one log directory. A read-only manager has the default ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DirRules {
    /// The disk bounds the directory as a size limit does, with the same headroom, so that consumers can free space when it is full.
    pub(crate) treats_disk_as_limit: bool,
    /// `klog.store` lists the deleted topics, so that `klog push` can distinguish a deletion from a loss.
    pub(crate) lists_deleted_topics: bool,
}

impl DirRules {
    pub(crate) const STORE: Self = Self {
        treats_disk_as_limit: true,
        lists_deleted_topics: true,
    };
}

/// The rules of one manager.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ManagerRules {
    /// Retention and compaction skip undeclared topics, without a warning, because those belong to another program.
    pub(crate) manages_only_declared_topics: bool,
    /// The logs of a declared topic do not check `retention.bytes`. The store does, over all partitions and by the kind of each write.
    pub(crate) leaves_topic_limits_to_store: bool,
    /// A log that is marked as a replica is not held at its stored high watermark, because no caller would ever raise that.
    pub(crate) ignores_replica_marks: bool,
    /// The `klog.properties` of a new log is stored by the log's first flush, which saves two syncs.
    pub(crate) defers_new_properties: bool,
    /// Periodic tasks visit the logs less often when there are many, which bounds the cost of an idle manager.
    pub(crate) spreads_periodic_tasks: bool,
    /// The manager only inspects, copies or repairs logs, so it runs no retention or compaction on its own.
    pub(crate) leaves_upkeep_to_owner: bool,
}

impl ManagerRules {
    pub(crate) const STORE: Self = Self {
        manages_only_declared_topics: true,
        leaves_topic_limits_to_store: true,
        ignores_replica_marks: true,
        defers_new_properties: true,
        spreads_periodic_tasks: true,
        leaves_upkeep_to_owner: false,
    };
}
