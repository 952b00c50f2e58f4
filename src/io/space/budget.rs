//! How the space under a *bound* is divided: `klog.dir.max.bytes`, the disk of a store, or the limit of a store's topic. From the
//! bound down:
//!
//! | Part | For |
//! |---|---|
//! | The headroom for commits | Essential writes |
//! | The headroom for upkeep | The largest rewrite that may be needed, producer snapshots and checkpoints |
//! | The relief reserve | Writes that free at least what they add |
//! | A write's margin | The writes that have a smaller one |
//! | The rest | All writes |
//!
//! No I/O.

use crate::config::{STORE_SEGMENT_BYTES_MAX, segment_bytes_within};

/// The files that the first commit creates, and those of compacting the offsets log.
const COMMIT_BLOCKS: u64 = 32;
/// The checkpoint files and their temporary copies.
const CHECKPOINT_BLOCKS: u64 = 8;
/// The `.log`, the indexes and the producer snapshot of a new segment.
const ROLL_BLOCKS: u64 = 4;
/// What the files of a new log take.
const NEW_LOG_BLOCKS: u64 = 10;
/// See [`Budget::extent_bytes`].
const EXTENT_BLOCKS_MAX: u64 = 256;
/// On a disk, a smaller store keeps the headroom of a limit of this size.
const DISK_SCALE_MIN: u64 = 4 << 20;
/// The largest margin on a disk, where it takes real space even while the disk is far from full.
const DISK_MARGIN_MAX: u64 = 64 << 20;

/// How much of the space a write may use. A `loan` is a part of the headroom for upkeep that the planner has found to be idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    #[default]
    Plain,
    /// It gets no more than a plain write, except under a lowered limit. But it is worth any compaction, because consumers cannot continue without it.
    Urgent,
    /// A store's write that adds no live data, but whose space the next compaction may not return, such as a tombstone that is larger
    /// than its value. It gets only half of the ordinary relief reserve.
    Retained,
    /// A store's write that stores values, and frees at least as much. That is an estimate, so it leaves a part of the relief
    /// reserve to the tombstones.
    Settle { loan: u64 },
    /// Outside a store, a write that advances a group in `klog.retention.groups`. Also a roll that a program asks for.
    Advance { loan: u64 },
    /// Tombstones.
    Relief { loan: u64 },
    /// An atomic write that only commits.
    Essential,
}

impl Rank {
    /// `None` for a rank that gets no loans.
    pub(crate) fn loan(self) -> Option<u64> {
        match self {
            Self::Settle { loan } | Self::Advance { loan } | Self::Relief { loan } => Some(loan),
            Self::Plain | Self::Urgent | Self::Retained | Self::Essential => None,
        }
    }

    pub(crate) fn with_loan(self, loan: u64) -> Self {
        match self {
            Self::Settle { .. } => Self::Settle { loan },
            Self::Advance { .. } => Self::Advance { loan },
            Self::Relief { .. } => Self::Relief { loan },
            Self::Plain | Self::Urgent | Self::Retained | Self::Essential => self,
        }
    }
}

/// The space that a write needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) bytes: u64,
    /// The part of `bytes` that is free again after the write.
    pub(crate) transient: u64,
    /// What it needs besides `bytes` and finds in place: the journal, which no deletion frees.
    pub(crate) reused: u64,
    /// The largest segment that it adds, if that may be rewritten later.
    pub(crate) rewrite: u64,
    /// How many segments it may start.
    pub(crate) rolls: u64,
    /// What it may turn out to need besides, if `bytes` is an estimate. No record is deleted for it unless this can be freed too.
    pub(crate) unknown: u64,
    pub(crate) rank: Rank,
    /// What it must leave free beyond what its rank does, up to [`Budget::margin_max`].
    pub(crate) margin: u64,
    /// Whether consumers free space without this write. While they do, it is better refused than served by a costly step.
    pub(crate) can_wait: bool,
}

impl Request {
    pub(crate) fn of(bytes: u64) -> Self {
        Self {
            bytes,
            rolls: 1,
            ..Self::default()
        }
    }

    pub(crate) fn leaving(self, margin: u64) -> Self {
        Self { margin, ..self }
    }

    /// The same write in a directory whose journal has shrunk to `len` bytes.
    pub(crate) fn with_journal(self, len: u64) -> Self {
        let missing = self.reused.saturating_sub(len);
        Self {
            bytes: self.bytes + missing,
            reused: self.reused - missing,
            ..self
        }
    }
}

/// What must be kept free beyond the ordinary headroom, for one [`Hold`](super::Hold) or for all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    /// The largest rewrite. Rewrites run one at a time.
    pub(crate) rewrite: u64,
    /// The producer snapshots that closing writes.
    pub(crate) snapshots: u64,
    /// The partitions of a store's queues and tables. Each can hold as much garbage as a roll takes before a compaction gains
    /// anything, so the relief reserve must be larger than that.
    pub(crate) partitions: u64,
    /// Those of them that have taken the space for that roll. Their compaction merges the last two segments, and adds none.
    pub(crate) merging: u64,
    /// What the relief reserve has in addition, for later writes that must not be refused.
    pub(crate) relief: u64,
}

impl Demand {
    pub(crate) fn with(self, other: Self) -> Self {
        Self {
            rewrite: self.rewrite.max(other.rewrite),
            snapshots: self.snapshots + other.snapshots,
            partitions: self.partitions + other.partitions,
            merging: self.merging + other.merging,
            relief: self.relief + other.relief,
        }
    }
}

/// What limits the space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    /// `klog.dir.max.bytes`.
    Limit,
    /// What a store has of its disk: its files, and the reserve file. It has `record_bytes` in its segments.
    Disk { record_bytes: u64 },
    /// The limit of a store's topic. It counts only records, and upkeep takes its space from the directory.
    Topic { segment_bytes: u64 },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) bound: Bound,
    /// For a disk, the size of the volume, or the store's limit if that is lower.
    pub(crate) limit: u64,
    pub(crate) block: u64,
}

impl Budget {
    /// The size that the parts follow. A disk is shared, so there they follow the store as it grows and shrinks.
    pub(crate) fn scale(self) -> u64 {
        match self.bound {
            Bound::Disk { record_bytes } => record_bytes.max(DISK_SCALE_MIN).min(self.limit),
            Bound::Limit | Bound::Topic { .. } => self.limit,
        }
    }

    /// The largest ordinary segment. There is always headroom to rewrite one.
    pub(crate) fn segment_bytes(self) -> u64 {
        let within = segment_bytes_within(self.limit);
        match self.bound {
            Bound::Limit => within.into(),
            Bound::Disk { .. } => within.min(STORE_SEGMENT_BYTES_MAX).into(),
            Bound::Topic { segment_bytes } => segment_bytes,
        }
    }

    /// The size at which each of `active` logs that are not compacted rolls. The active segments of logs that refuse appends then take
    /// at most a quarter of the limit, and a log that `deletes` loses an eighth of its share at a time. The minimum bounds the share of the
    /// index files. But a refusing log frees only what has been consumed, so its segments must close even if there are very many.
    pub(super) fn segment_bytes_among(self, active: u64, deletes: bool) -> u64 {
        let share = self.limit / active.max(1);
        if deletes {
            return (share / 8).max(16 * self.block);
        }
        (share / 4).max((share / 3).clamp(4 * self.block, 32 * self.block))
    }

    pub(crate) fn roll_bytes(self) -> u64 {
        ROLL_BLOCKS * self.block
    }

    pub(super) fn new_log_bytes(self) -> u64 {
        NEW_LOG_BLOCKS * self.block
    }

    /// What an empty log, the offsets log and the checkpoints take.
    pub(super) fn least_use(self) -> u64 {
        (CHECKPOINT_BLOCKS + COMMIT_BLOCKS) * self.block
    }

    /// How many obsolete commits the headroom has space for.
    pub(crate) fn obsolete_commit_bytes(self) -> u64 {
        (self.scale() / 128).min(8 << 20)
    }

    /// What a store's reserve file leaves of the headroom. ext4 takes a block for the extents of a fragmented file, which `du` counts.
    pub(super) fn extent_bytes(self) -> u64 {
        (self.limit / 128).min(EXTENT_BLOCKS_MAX * self.block)
    }

    /// Whether headroom is kept to rewrite a segment of this size. A larger one is older than the limit.
    pub(crate) fn covers(self, rewrite: u64) -> bool {
        rewrite <= self.limit / 20 * 9
    }

    /// The headroom to rewrite segments of up to `bytes`. Compaction stores timestamps relative to the tombstones' delete horizon, which
    /// makes the smallest records a third larger. For an ordinary segment, the rest of the headroom covers that.
    pub(crate) fn rewrite_headroom(self, bytes: u64) -> u64 {
        let ordinary = self.segment_bytes();
        match self.bound {
            Bound::Topic { .. } => 0,
            Bound::Disk { record_bytes } if bytes <= ordinary => ordinary.min(record_bytes),
            Bound::Limit | Bound::Disk { .. } => ordinary + bytes.saturating_sub(ordinary) / 3 * 4,
        }
    }

    pub(super) fn commit_headroom(self) -> u64 {
        2 * self.obsolete_commit_bytes() + COMMIT_BLOCKS / 2 * self.block
    }

    /// How much a write of a rank must leave free.
    pub(super) fn kept(self, demand: Demand, rank: Rank) -> u64 {
        if matches!(self.bound, Bound::Topic { .. }) {
            return 0;
        }
        let small = self.obsolete_commit_bytes() + (CHECKPOINT_BLOCKS + ROLL_BLOCKS) * self.block;
        let upkeep = self.rewrite_headroom(demand.rewrite) + demand.snapshots + small;
        let headroom = self.commit_headroom() + upkeep;
        // The ordinary relief reserve is as large as the small items of upkeep, and covers one partition.
        // A merge may still take a block, for the empty active segment.
        let partitions = demand.partitions.saturating_sub(demand.merging + 1) * self.roll_bytes()
            + demand.merging * self.block;
        let reserve = small + partitions.min(self.limit / 8) + demand.relief;
        match rank {
            Rank::Plain | Rank::Urgent => headroom + reserve,
            Rank::Retained => headroom + reserve - small / 2,
            Rank::Settle { loan } => (headroom + small / 4).saturating_sub(loan),
            Rank::Advance { loan } | Rank::Relief { loan } => headroom.saturating_sub(loan),
            Rank::Essential => 0,
        }
    }

    /// The most that any write leaves beside the reserves.
    pub(crate) fn margin_max(self) -> u64 {
        match self.bound {
            Bound::Limit => self.limit / 8,
            Bound::Disk { record_bytes } => {
                (self.scale() / 8).min(record_bytes).min(DISK_MARGIN_MAX)
            }
            Bound::Topic { .. } => 0,
        }
    }

    /// What a write takes, including the headroom that it adds.
    pub(super) fn cost(self, demand: Demand, request: &Request) -> u64 {
        let mut after = self;
        if let (Bound::Disk { record_bytes }, Rank::Plain | Rank::Urgent) =
            (&mut after.bound, request.rank)
        {
            *record_bytes += request.bytes;
        }
        let needed = after.rewrite_headroom(request.rewrite.saturating_sub(request.transient));
        request.bytes + needed.saturating_sub(self.rewrite_headroom(demand.rewrite))
    }
}

/// The space under one bound at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) budget: Budget,
    pub(crate) demand: Demand,
    /// The limit, or on a disk what the files and the reserve file have.
    pub(crate) capacity: u64,
    /// The files, and the running writes.
    pub(crate) taken: u64,
    /// By how much a directory that was too large when it was opened still exceeds what plain writes may use. Other writes have
    /// their share on top of that.
    pub(crate) excess: u64,
    /// The part of that which a store's handlers get too, after its limit was lowered.
    pub(crate) handler_excess: u64,
    /// Whether tombstones get the excess too. One of their writes must first be known to free a record. Otherwise tombstones that free
    /// nothing would enlarge the directory at each start.
    pub(crate) tombstones_free_records: bool,
    /// What any tombstones have on top, once the planner has [renewed](super::Space::renew_reserve) their reserve.
    pub(crate) tombstone_excess: u64,
    /// Whether it has lacked its headroom since it was opened. Its rewrites may then exceed the limit while they run.
    pub(crate) is_crowded: bool,
}

impl Usage {
    /// The usage without anything beyond the ordinary headroom.
    pub(crate) fn of(budget: Budget, capacity: u64, taken: u64) -> Self {
        Self {
            budget,
            demand: Demand::default(),
            capacity,
            taken,
            excess: 0,
            handler_excess: 0,
            tombstones_free_records: false,
            tombstone_excess: 0,
            is_crowded: false,
        }
    }

    /// How far rolls and checkpoints may fill it.
    pub(crate) fn upkeep_ceiling(&self) -> u64 {
        match self.budget.bound {
            Bound::Topic { .. } => u64::MAX,
            Bound::Limit | Bound::Disk { .. } => {
                (self.capacity + self.excess).saturating_sub(self.budget.commit_headroom())
            }
        }
    }

    /// How far writes of a rank may fill it, if they leave this margin.
    pub(crate) fn ceiling(&self, rank: Rank, margin: u64) -> u64 {
        let kept = self.budget.kept(self.demand, rank) + margin.min(self.budget.margin_max());
        self.capacity.saturating_sub(kept)
    }

    /// How many bytes must be freed for a write.
    pub(crate) fn shortfall(&self, request: &Request) -> u64 {
        let excess = match request.rank {
            Rank::Plain => 0,
            Rank::Urgent => self.handler_excess,
            Rank::Relief { loan } => {
                // A loan comes out of the same headroom.
                let renewed = self.tombstone_excess.saturating_sub(loan);
                renewed.max(if self.tombstones_free_records {
                    self.excess
                } else {
                    0
                })
            }
            _ => self.excess,
        };
        let Self { budget, demand, .. } = *self;
        let kept = budget.kept(demand, request.rank) + request.margin.min(budget.margin_max());
        (self.taken + budget.cost(demand, request) + kept).saturating_sub(self.capacity + excess)
    }
}
