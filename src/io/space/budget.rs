//! How `klog.dir.max.bytes` is divided. From the limit down:
//!
//! | Part | For |
//! |---|---|
//! | The headroom for commits | Essential writes |
//! | The headroom for upkeep | The largest rewrite that may be needed, producer snapshots and checkpoints |
//! | The relief reserve | Writes that lead to free space |
//! | The rest | All writes |

use crate::config::segment_bytes_within;

/// The files that the first commit creates, and those of compacting the offsets log.
const COMMIT_BLOCKS: u64 = 32;
/// The checkpoint files and their temporary copies.
const CHECKPOINT_BLOCKS: u64 = 8;
/// The `.log`, the indexes and the producer snapshot of a new segment.
const ROLL_BLOCKS: u64 = 4;
/// What the files of a new log take.
const NEW_LOG_BLOCKS: u64 = 10;

/// How much of the limit a write may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    #[default]
    Plain,
    /// Tombstones, and writes that advance a group in `klog.retention.groups`. They may also use `loan` bytes of the headroom for
    /// upkeep, which the planner has found to be idle.
    Relief { loan: u64 },
    /// An atomic write that only commits.
    Essential,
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
    pub(crate) rank: Rank,
}

impl Request {
    pub(crate) fn of(bytes: u64) -> Self {
        Self {
            bytes,
            rolls: 1,
            ..Self::default()
        }
    }

    /// The same write in a directory without a journal.
    pub(crate) fn with_reused(self) -> Self {
        Self {
            bytes: self.bytes + self.reused,
            reused: 0,
            ..self
        }
    }
}

/// The headroom that one log, or all, need for upkeep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    /// The largest rewrite. Rewrites run one at a time.
    pub(crate) rewrite: u64,
    /// The producer snapshots that closing writes.
    pub(crate) snapshots: u64,
}

impl Demand {
    pub(crate) fn with(self, other: Self) -> Self {
        Self {
            rewrite: self.rewrite.max(other.rewrite),
            snapshots: self.snapshots + other.snapshots,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) limit: u64,
    pub(crate) block: u64,
}

impl Budget {
    /// The largest ordinary segment. There is always headroom to rewrite one.
    pub(crate) fn segment_bytes(self) -> u64 {
        segment_bytes_within(self.limit).into()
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
        (self.limit / 128).min(8 << 20)
    }

    /// Whether headroom is kept to rewrite a segment of this size. A larger one is older than the limit.
    pub(crate) fn covers(self, rewrite: u64) -> bool {
        rewrite <= self.limit / 20 * 9
    }

    /// The headroom to rewrite segments of up to `bytes`. Compaction stores timestamps relative to the tombstones' delete horizon, which
    /// makes the smallest records a third larger. For an ordinary segment, the rest of the headroom covers that.
    pub(crate) fn rewrite_headroom(self, bytes: u64) -> u64 {
        self.segment_bytes() + bytes.saturating_sub(self.segment_bytes()) / 3 * 4
    }

    /// How far rolls and checkpoints may fill the directory.
    pub(crate) fn upkeep_ceiling(self) -> u64 {
        self.limit - 2 * self.obsolete_commit_bytes() - COMMIT_BLOCKS / 2 * self.block
    }

    /// How far writes of a rank may fill the directory.
    pub(crate) fn ceiling(self, demand: Demand, rank: Rank) -> u64 {
        let small = self.obsolete_commit_bytes() + (CHECKPOINT_BLOCKS + ROLL_BLOCKS) * self.block;
        let headroom = self.rewrite_headroom(demand.rewrite) + demand.snapshots + small;
        let relief = self.upkeep_ceiling().saturating_sub(headroom);
        match rank {
            // The relief reserve is as large as the small items of upkeep.
            Rank::Plain => relief.saturating_sub(small),
            Rank::Relief { loan } => relief + loan,
            Rank::Essential => self.limit,
        }
    }

    /// What a write takes, including the headroom that it adds.
    pub(crate) fn cost(self, demand: Demand, request: &Request) -> u64 {
        let needed = self.rewrite_headroom(request.rewrite.saturating_sub(request.transient));
        request.bytes + needed.saturating_sub(self.rewrite_headroom(demand.rewrite))
    }
}

/// A directory under its limit at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) budget: Budget,
    pub(crate) demand: Demand,
    /// The files, and the running writes.
    pub(crate) taken: u64,
    /// By how much a directory that was too large when it was opened still exceeds what plain writes may use. Other writes have
    /// their share on top of that.
    pub(crate) excess: u64,
}

impl Usage {
    /// How many bytes must be freed for a write.
    pub(crate) fn shortfall(&self, request: &Request) -> u64 {
        let excess = if request.rank == Rank::Plain {
            0
        } else {
            self.excess
        };
        let ceiling = self.budget.ceiling(self.demand, request.rank) + excess;
        (self.taken + self.budget.cost(self.demand, request)).saturating_sub(ceiling)
    }
}
