//! The rules by which a log, a log directory or a manager can differ from Kafka's. The default of every rule is Kafka's behaviour.
//!
//! The engine obeys these rules, and never asks whether a store owns it. They are resolved in three places:
//!
//! | Rules | Depend on | Resolved |
//! |---|---|---|
//! | [`LogRules`] | The kind that a store has declared for the topic, or `klog.defaults`; and the manager | With each configuration of the log |
//! | [`DirRules`] | Whether the directory has a `klog.store` | When its owner opens it (`manager/for_store/rules.rs`) |
//! | [`ManagerRules`] | Whether a store runs the manager | When the store builds the configuration |
//!
//! The first two come from files, so a plain manager and the command obey them in a store's directory too.
#![expect(clippy::struct_excessive_bools, reason = "the rules are independent")]

use super::broker_keys::RETENTION_ON_ROLL;
use super::kind::TopicKind;
use super::log_config::LogConfig;
use super::resolved::Resolved;
use super::topic_keys::{MIN_CLEANABLE_DIRTY_RATIO, SEGMENT_MS};

/// The rules of one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogRules {
    /// A manifest lists the segments, so that a load notices one that another program has removed.
    pub(crate) keeps_manifest: bool,
    /// An empty or very short log without producers gets no producer snapshot, which saves a sync for each idle partition.
    pub(crate) omits_needless_snapshots: bool,
    /// Loading an unused log leaves its leader epoch file as it was created, which saves a write for each idle partition.
    pub(crate) keeps_unused_epoch_file: bool,
    /// A load counts `index.interval.bytes` from the last index entry. Otherwise short runs of a program never add an entry.
    pub(crate) resumes_index_interval: bool,
    /// A lookup by time continues after a segment whose matching records are gone. Otherwise a reader would skip the later ones.
    pub(crate) searches_later_segments: bool,
    /// A segment with an impossible future timestamp expires with the later ones, so that a wrong clock cannot stop retention.
    pub(crate) distrusts_future_timestamps: bool,
    /// Any future timestamp is distrusted, because a short maximum age and a size limit cannot wait for it to pass.
    pub(crate) distrusts_near_future: bool,
    /// `retention.ms` deletes records that a group has not consumed, because it is a stated maximum age. Only a dead job delays it.
    pub(crate) expires_unconsumed: bool,
    /// Retention deletes the segments that all groups have consumed, whatever their age, because nothing reads them again.
    pub(crate) deletes_when_consumed: bool,
    /// When retention empties the log, it also runs the syncs of the roll, so that the next unsynced append need not wait for them.
    pub(crate) syncs_after_emptying: bool,
    /// Compaction removes the records that all groups have finished, so that one unfinished job does not keep a whole segment.
    pub(crate) compacts_finished_records: bool,
    /// Offsets below the cleaner checkpoint may lack a record although the policy is `delete`, so a count must read the batches.
    pub(crate) may_have_gaps: bool,
    /// A full disk deletes expired and consumed records at once, as a size limit does, so that the write can succeed.
    pub(crate) frees_space_on_full_disk: bool,
    /// The directory keeps headroom to rewrite a segment of this log, because only a rewrite frees its removed records.
    pub(crate) reserves_rewrite_space: bool,
    /// If the last two segments fit into one, the directory reserves no space for a roll, because their compaction merges them.
    pub(crate) counts_on_merging: bool,
    /// Compaction for space rolls a log that has only tombstones left, because their removal also frees the files of the roll.
    pub(crate) rolls_to_drop_tombstones: bool,
    /// A first segment that compaction has emptied is deleted, so that a log without keys takes no more space than a new one.
    pub(crate) deletes_emptied_segment: bool,
    /// The cleaner merges only segments of a similar age. Otherwise new records would keep the old ones of their segment from expiring.
    pub(crate) merges_by_age: bool,
    /// The manager does not warn of exceeded limits and lost segments, because the store that owns the log does.
    pub(crate) leaves_warnings_to_store: bool,
    /// The roll size follows from `retention.bytes`, and in a compacted log from its size, so that the log keeps to its bound.
    pub(crate) derives_roll_size: bool,
    /// A segment rolls by age only if that much time has also passed on the clock, so that a backfill does not roll at each record.
    pub(crate) rolls_by_clock: bool,
    /// Retention stops at the last stable offset, so that a transaction is never committed without its first records.
    pub(crate) keeps_open_transactions: bool,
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
    /// The rules for a log with this `config` in the `run` of a manager. `is_application` says that it follows `klog.defaults=application`.
    pub(super) fn resolve(config: &LogConfig, is_application: bool, run: &Resolved) -> Self {
        let (kind, manager) = (config.kind(), run.broker.rules);
        let has_upkeep = is_application && run.is_owners();
        let stated = &run.source.values;
        let declines_on_roll = stated.has(&RETENTION_ON_ROLL) && !stated.read(&RETENTION_ON_ROLL);
        let is_declared = kind.is_some();
        let is_queue = kind == Some(TopicKind::Queue);
        let is_table = kind == Some(TopicKind::Table);
        Self {
            keeps_manifest: is_declared || is_application,
            omits_needless_snapshots: is_declared,
            keeps_unused_epoch_file: is_declared,
            resumes_index_interval: is_declared || manager.resumes_index_intervals,
            searches_later_segments: is_declared || is_application,
            distrusts_future_timestamps: is_declared || is_application,
            distrusts_near_future: is_declared,
            expires_unconsumed: is_declared,
            deletes_when_consumed: is_queue,
            syncs_after_emptying: is_declared,
            compacts_finished_records: is_queue,
            // A history or a ring has gaps if records were erased, or if it was restored from a cluster.
            may_have_gaps: is_declared && !is_table,
            frees_space_on_full_disk: is_declared,
            reserves_rewrite_space: is_queue || is_table,
            counts_on_merging: is_table,
            rolls_to_drop_tombstones: is_declared,
            deletes_emptied_segment: is_table,
            merges_by_age: is_declared || is_application,
            leaves_warnings_to_store: is_declared,
            derives_roll_size: is_application && !config.states_segment_bytes(),
            rolls_by_clock: is_application && !config.states(&SEGMENT_MS.def),
            keeps_open_transactions: is_application,
            keeps_unconsumed: is_application && config.on_full.is_none(),
            retains_on_roll: has_upkeep && !declines_on_roll,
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
    /// Every log has [`LogRules::keeps_manifest`], so that a lost segment of the committed offsets is noticed too.
    pub(crate) keeps_manifests: bool,
    /// An empty checkpoint file is not replaced by Kafka's form of an empty list. It means the same, and the write would need a sync.
    pub(crate) accepts_empty_checkpoints: bool,
    /// The first open of an unused directory does not sync it, because no killed owner can have left anything there.
    pub(crate) skips_first_sync: bool,
    /// A clean-shutdown marker without a broker epoch is not synced. Losing it only costs a recovery, which is quick for such logs.
    pub(crate) skips_marker_sync: bool,
    /// The journal of atomic writes shrinks when a write lacks space, because it has grown only for speed.
    pub(crate) shrinks_journal: bool,
    /// A lack of space compacts the committed offsets after any large change, because finished jobs make most of their notes obsolete.
    pub(crate) compacts_offsets_early: bool,
    /// `klog.store` lists the deleted topics, so that `klog push` can distinguish a deletion from a loss.
    pub(crate) lists_deleted_topics: bool,
}

impl DirRules {
    pub(crate) const STORE: Self = Self {
        treats_disk_as_limit: true,
        keeps_manifests: true,
        accepts_empty_checkpoints: true,
        skips_first_sync: true,
        skips_marker_sync: true,
        shrinks_journal: true,
        compacts_offsets_early: true,
        lists_deleted_topics: true,
    };
}

/// The rules of one manager.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ManagerRules {
    /// The rules of a directory without a `klog.store`. A new store needs its rules before it has written that file.
    pub(crate) unmarked_dirs: DirRules,
    /// Retention and compaction skip undeclared topics, without a warning, because those belong to another program.
    pub(crate) manages_only_declared_topics: bool,
    /// The logs of a declared topic do not check `retention.bytes`. The store does, over all partitions and by the kind of each write.
    pub(crate) leaves_topic_limits_to_store: bool,
    /// With `klog.on.corruption=fail`, recovery still truncates a tail that a crash may have torn, so that no crash needs a repair.
    pub(crate) truncates_torn_tails: bool,
    /// With `klog.on.corruption=salvage`, every load scans the active segment, to find the corruption that earlier loads have skipped.
    pub(crate) salvages_active_segments: bool,
    /// Every log has [`LogRules::resumes_index_interval`], including those of the committed offsets.
    pub(crate) resumes_index_intervals: bool,
    /// A log that is marked as a replica is not held at its stored high watermark, because no caller would ever raise that.
    pub(crate) ignores_replica_marks: bool,
    /// The `klog.properties` of a new log is stored by the log's first flush, which saves two syncs.
    pub(crate) defers_new_properties: bool,
    /// Periodic tasks visit the logs less often when there are many, which bounds the cost of an idle manager.
    pub(crate) spreads_periodic_tasks: bool,
    /// The cleaner's threads start only once a log is compacted, because many programs have none.
    pub(crate) starts_cleaners_on_demand: bool,
    /// The manager only inspects, copies or repairs logs. It neither stores `klog.defaults`, nor runs the retention that this implies.
    pub(crate) leaves_upkeep_to_owner: bool,
}

impl ManagerRules {
    pub(crate) const STORE: Self = Self {
        unmarked_dirs: DirRules::STORE,
        manages_only_declared_topics: true,
        leaves_topic_limits_to_store: true,
        truncates_torn_tails: true,
        salvages_active_segments: true,
        resumes_index_intervals: true,
        ignores_replica_marks: true,
        defers_new_properties: true,
        spreads_periodic_tasks: true,
        starts_cleaners_on_demand: true,
        leaves_upkeep_to_owner: false,
    };
}
