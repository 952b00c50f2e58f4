//! The features of the simulation, and how often each pair of them met.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::script::{Op, Via};

macro_rules! features {
    ($($name:ident),* $(,)?) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Feature { $($name),* }

        impl Feature {
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

features! {
    Append, Atomic, Idempotence, Transaction, Cursor, Fetch, Follower, Group, Retention, OnRoll, Compaction, DeleteRecords, Configuration,
    Truncation, Move, Deletion, Backup, Restore, Verify, Restart, Kill, PowerCut, FullDisk, Descriptors, IoError, Corruption,
    Tick, Overlap, SizeLimit, Table, Consumer, Writers, Erase, Prune, Promote, Switch,
}

/// What a run has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Milestone {
    /// A start with `klog.defaults=kafka` has followed one without it.
    ToKafka,
    /// The other way round.
    FromKafka,
    /// A tick has made an append durable.
    BackgroundSync,
    /// A group was told of a removed tombstone.
    MissedTombstone,
    /// A start has relied on the stored `klog.dir.max.bytes`.
    StoredLimit,
    /// Retention has kept a record that the 7 days would have deleted.
    Outlived,
    /// An append has rolled at a derived size or age.
    DerivedRoll,
    /// A log has a manifest.
    Manifest,
    /// A tick has more than halved a table of over 8 MiB.
    LargeTable,
    /// The size bound was checked.
    SizeBound,
}

impl Feature {
    pub(super) fn of(op: Op) -> Self {
        match op {
            Op::Append(_, _, Via::Idempotent, _) | Op::Retry(_) => Self::Idempotence,
            Op::Append(_, _, Via::Transaction(_), _) | Op::EndTransaction(..) => Self::Transaction,
            Op::Append(_, _, Via::IfKey, _) | Op::LookUp(..) | Op::FollowTable(..) => Self::Table,
            Op::Append(..)
            | Op::Roll(_)
            | Op::Stream(..)
            | Op::Flush(_)
            | Op::Checkpoint
            | Op::Wait(_)
            | Op::Compare => Self::Append,
            Op::Read(..) => Self::Cursor,
            Op::Fetch(..) => Self::Fetch,
            Op::Follow(..) => Self::Follower,
            Op::Consume(..) => Self::Group,
            Op::Limit(_) => Self::SizeLimit,
            Op::Write(..) | Op::CommitAll => Self::Atomic,
            Op::Consumer(..) => Self::Consumer,
            Op::Tick => Self::Tick,
            Op::Retain(_) => Self::Retention,
            Op::Compact(..) => Self::Compaction,
            Op::DeleteRecords(..) => Self::DeleteRecords,
            Op::Configure(..) => Self::Configuration,
            Op::Truncate(..) | Op::TruncateFully(..) => Self::Truncation,
            Op::Move(..) => Self::Move,
            Op::Delete(_) => Self::Deletion,
            Op::Backup(..) => Self::Backup,
            Op::Restore(_) => Self::Restore,
            Op::Verify(_) => Self::Verify,
            Op::Restart => Self::Restart,
            Op::Kill => Self::Kill,
            Op::PowerCut(_) => Self::PowerCut,
            Op::Flood(_) | Op::Fill(_) | Op::Free => Self::FullDisk,
            Op::Descriptors(_) => Self::Descriptors,
            Op::IoError => Self::IoError,
            Op::SecondWriter(..) => Self::Writers,
            Op::Erase(..) => Self::Erase,
            Op::Prune => Self::Prune,
            Op::Switch(..) => Self::Switch,
            Op::Promote(_) => Self::Promote,
            Op::Flip(..) | Op::Corrupt(..) => Self::Corruption,
        }
    }
}

/// What one run used. An operation that was skipped does not count.
#[derive(Debug, Default)]
pub(super) struct Used {
    pub(super) features: BTreeSet<Feature>,
    /// The pairs of which one ran inside the other.
    pub(super) overlaps: BTreeSet<(Feature, Feature)>,
    pub(super) milestones: BTreeSet<Milestone>,
}

#[derive(Default)]
pub(super) struct Coverage {
    /// For each pair of features, the runs that used both and the runs in which they overlapped.
    pairs: BTreeMap<(Feature, Feature), (u64, u64)>,
    /// The runs that reached each milestone.
    milestones: BTreeMap<Milestone, u64>,
}

impl Coverage {
    pub(super) fn add(&mut self, used: &Used) {
        for &milestone in &used.milestones {
            *self.milestones.entry(milestone).or_default() += 1;
        }
        for &one in &used.features {
            for &other in used.features.range(one..) {
                let overlaps = |pair| used.overlaps.contains(&pair);
                let counts = self.pairs.entry((one, other)).or_default();
                counts.0 += 1;
                counts.1 += u64::from(overlaps((one, other)) || overlaps((other, one)));
            }
        }
    }

    fn counts(&self, one: Feature, other: Feature) -> (u64, u64) {
        let pair = (one.min(other), one.max(other));
        self.pairs.get(&pair).copied().unwrap_or_default()
    }

    /// The runs in which one of these features ran inside the other.
    pub(super) fn overlaps(&self, one: Feature, other: Feature) -> u64 {
        self.counts(one, other).1
    }

    /// Checks that each milestone was reached in at least so many runs.
    pub(super) fn assert_reached(&self, floors: &[(Milestone, u64)]) {
        println!("runs that reached each milestone: {:?}", self.milestones);
        for (milestone, floor) in floors {
            let runs = self.milestones.get(milestone).copied().unwrap_or(0);
            assert!(runs >= *floor, "too little is covered: {milestone:?}");
        }
    }

    /// The pair that met least often, and in how many runs.
    pub(super) fn rarest(&self) -> (u64, Feature, Feature) {
        // A promotion needs a crash inside a move, which `aimed` arranges. Switches have tests of their own.
        let common = || {
            Feature::ALL
                .iter()
                .filter(|feature| !matches!(feature, Feature::Promote | Feature::Switch))
        };
        let with_all = |&one| {
            let count = move |&other| (self.counts(one, other).0, one, other);
            common().map(count)
        };
        common().flat_map(with_all).min().unwrap()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "runs that used both features (lower left), and in which one ran inside the other (upper right):"
        )?;
        write!(f, "{:13}", "")?;
        for column in Feature::ALL {
            write!(f, " {:>6.6}", format!("{column:?}"))?;
        }
        for &row in Feature::ALL {
            write!(f, "\n{:13}", format!("{row:?}"))?;
            for &column in Feature::ALL {
                let (met, overlapped) = self.counts(row, column);
                write!(f, " {:6}", if column <= row { met } else { overlapped })?;
            }
        }
        Ok(())
    }
}
