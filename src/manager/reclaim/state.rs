//! What the planner knows about the logs, and how it explains a refusal.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use crate::format::names::QUARANTINE_DIR;
use crate::log::Slack;
use crate::manager::cleaning::Availability;
use crate::manager::for_store::keeper::StoreKeeper;
use crate::manager::for_store::queues::Sparse;
use crate::types::{Offset, TopicPartition};

/// The logs that count against the bound, at one survey.
#[derive(Debug)]
pub(super) struct State {
    pub(super) logs: Vec<LogState>,
    /// Whether there may be the copy of an interrupted move.
    pub(super) has_future: bool,
    /// Whether another thread uses the headroom, or has removed files that still count.
    pub(super) is_rewriting: bool,
    /// The length of a store's journal, which can shrink.
    pub(super) journal_bytes: u64,
    /// Whether unread records were deleted for this write already.
    pub(super) has_losses: bool,
}

#[derive(Debug)]
pub(super) struct LogState {
    pub(super) partition: TopicPartition,
    /// Whether a step can run on the log now, or another thread is working on it or has paused its cleaning.
    pub(super) availability: Availability,
    /// The truncation counter. No step is taken once it has changed.
    pub(super) truncations: u64,
    /// The segments, oldest first. An empty active segment is left out.
    pub(super) segments: Vec<SegmentState>,
    pub(super) slack: Slack,
    /// Whether retention would delete a segment now.
    pub(super) has_expired: bool,
    /// The records below this offset are deleted, or consumed by all groups in `klog.retention.groups`.
    pub(super) spent_below: Offset,
    /// The spent or expired bytes at the start of a first segment that has other records too.
    pub(super) spent_bytes: u64,
    /// `klog.on.full=delete` may delete the records below this offset, even if they are unread.
    pub(super) deletable_below: Offset,
    pub(super) is_compacted: bool,
    /// Present if the planner may compact the log.
    pub(super) table: Option<Table>,
    /// The segments of a queue that compaction would shrink. Not known while whole segments can be deleted.
    pub(super) sparse: Vec<Sparse>,
    /// For a store's queue, how long its consumers have finished nothing, as far as the planner has seen.
    pub(super) idle_ms: Option<u64>,
    pub(super) keeper: Keeper,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentState {
    pub(super) base: Offset,
    pub(super) end: Offset,
    pub(super) bytes: u64,
    pub(super) is_active: bool,
    /// Whether the segment can be split. It is checked only for the segments that the planner might split, and is false for all others.
    pub(super) can_split: bool,
    /// The timestamp of the first batch, in a deleting topic, and the largest one, also in a spent segment.
    pub(super) times: (i64, i64),
}

/// What a compaction of a log could reach.
#[derive(Clone, Copy, Debug)]
pub(super) struct Table {
    /// Whether a pass may free anything.
    pub(super) has_changed: bool,
    /// The size of the cleanable segments after the planner's last pass.
    pub(super) clean_bytes: u64,
    /// By how much the cleanable segments have grown since.
    pub(super) dirty_bytes: u64,
    /// A segment of which only the start is cleanable: its base offset, and the size of that start. A group's position, the high watermark,
    /// a transaction or the compaction lag holds the rest. A split would let the cleaner reach the start.
    pub(super) held: Option<(Offset, u64)>,
}

/// Why a log's records stay.
#[derive(Clone, Debug)]
pub(super) enum Keeper {
    /// The slowest group in `klog.retention.groups`, and its position.
    Group(String, Offset),
    NoGroups,
    Store(StoreKeeper),
    LatestValues,
    /// With `delete.retention.ms`.
    Tombstones(i64),
    /// With `min.compaction.lag.ms`.
    Lag(i64),
    /// With the first offset of the open transaction.
    Transaction(Offset),
    HighWatermark,
    Commits,
    Paused,
    CleanerDisabled,
    /// A deleting topic that has too little to make the write fit.
    TooLittle,
    /// A ring on a full disk.
    Unread,
    Failure(String),
}

/// The remedy that adds space.
pub(super) const RAISE_LIMIT: &str = "raise the limit";
pub(super) const FREE_DISK: &str = "free space on the disk";

impl Keeper {
    /// Returns the reason and its remedies as text. `more` is the remedy that adds space: `RAISE_LIMIT` or `FREE_DISK`.
    pub(super) fn describe(&self, more: &str) -> String {
        fmt::from_fn(|f| self.write(f, more)).to_string()
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, more: &str) -> fmt::Result {
        match self {
            Self::Group(group, position) => write!(f, "klog.retention.groups keeps the records from offset {position} for group {group}; consume and commit them, or remove \
                 the group from that key"),
            Self::NoGroups => f.write_str("commits free nothing without klog.retention.groups; set that key or klog.on.full=delete, or delete records"),
            Self::Store(keeper) => keeper.write(f, more),
            Self::LatestValues => write!(f, "compaction keeps the latest value of each key; delete keys, a few at a time, or {more}"),
            Self::Tombstones(ms) => write!(f, "tombstones stay for delete.retention.ms={ms} after their first compaction; wait or {more}, and lower that key \
                 for later tombstones"),
            Self::Lag(ms) => write!(f, "min.compaction.lag.ms={ms} delays compaction; wait, or lower that key"),
            Self::Transaction(first) => write!(f, "the open transaction at offset {first} delays compaction; commit or abort it"),
            Self::HighWatermark => f.write_str("records from the high watermark on cannot be removed; raise it"),
            Self::Commits => f.write_str("committed offsets do not expire; delete those of unused groups"),
            Self::Paused => f.write_str("cleaning is paused; resume it"),
            Self::CleanerDisabled => f.write_str("log.cleaner.enable=false prevents compaction; enable it"),
            Self::TooLittle => write!(f, "deleting all records would not free enough; write less at once, or {more}"),
            Self::Unread => write!(f, "a full disk deletes no unread record of a ring; lower the ring's limit, or {more}"),
            Self::Failure(why) => write!(f, "no space can be freed ({why}); run `klog verify`, or {more}"),
        }
    }
}

impl SegmentState {
    /// Whether the segment has more than two thirds of `bytes`.
    pub(super) fn is_most_of(&self, bytes: u64) -> bool {
        self.bytes > bytes / 3 * 2
    }
}

impl LogState {
    /// Rules out all splits, except of segments that are larger than `bytes`.
    pub(super) fn forbid_splits_up_to(&mut self, bytes: u64) {
        for segment in &mut self.segments {
            segment.can_split &= segment.bytes > bytes;
        }
        if let Some(table) = &mut self.table {
            table.held = None;
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The segments that end at or below `offset`.
    pub(super) fn below(&self, offset: Offset) -> &[SegmentState] {
        let count = self.segments.partition_point(|one| one.end <= offset);
        &self.segments[..count]
    }
}

impl State {
    /// The logs on which a step can run now, with their indexes.
    pub(super) fn available(&self) -> impl Iterator<Item = (usize, &LogState)> + Clone {
        self.logs
            .iter()
            .enumerate()
            .filter(|(_, log)| log.availability == Availability::Free)
    }

    /// The sparse segments of those logs.
    pub(super) fn sparse(&self) -> impl Iterator<Item = (usize, Sparse)> + Clone {
        self.available()
            .flat_map(|(at, log)| log.sparse.iter().map(move |sparse| (at, *sparse)))
    }

    pub(super) fn has_busy_log(&self) -> bool {
        self.logs
            .iter()
            .any(|log| log.availability == Availability::Busy)
    }

    /// Returns the text of a refusal. It names the one or two largest holders of the `taken` bytes, each with its remedy. A holder is a
    /// topic, or all files other than segments. `more` is the remedy that adds space.
    pub(super) fn explain(&self, taken: u64, more: &str) -> String {
        // For each topic, its bytes and its largest partition.
        let mut topics = BTreeMap::new();
        for log in &self.logs {
            let (bytes, largest) = topics.entry(&log.partition.topic).or_insert((0, log));
            *bytes += log.bytes();
            if log.bytes() > largest.bytes() {
                *largest = log;
            }
        }
        let other_file_bytes = taken.saturating_sub(topics.values().map(|(bytes, _)| bytes).sum());
        // The holder `None` stands for the other files.
        let mut holders: Vec<_> = topics
            .into_values()
            .map(|(bytes, log)| (bytes, Some(log)))
            .chain([(other_file_bytes, None)])
            .collect();
        holders.sort_by_key(|(bytes, _)| Reverse(*bytes));
        // The second holder is named if it has half the size of the first. If the first is the other files, a quarter is enough, because a
        // topic's records are easier to remove.
        let least = holders[0].0 / if holders[0].1.is_some() { 2 } else { 4 };
        let named = holders.iter().take(2).filter(|(bytes, _)| *bytes >= least);
        let texts = named.map(|(bytes, log)| match log {
            Some(LogState { partition, keeper, .. }) => format!("topic {} holds {bytes} bytes, and in {partition} {}", partition.topic, keeper.describe(more)),
            None => format!("the other files of {} partitions hold {bytes} bytes; remove any {QUARANTINE_DIR} folder or failed log, delete \
                 partitions, or {more}", self.logs.len()),
        });
        texts.collect::<Vec<_>>().join(". Also, ")
    }
}
