//! Decides what happens to a log whose files are damaged. Loading, `klog repair` and `klog verify` all use this module.
//!
//! The rule: if the files prove that synced records are missing or corrupt, the log is not served until somebody accepts the loss. What a
//! crash alone can cause never needs that.

use crate::config::{BrokerConfig, LogConfig, OnCorruption};

/// What the files of a log show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// Invalid bytes that were not synced, with nothing intact after them. Any crash can leave these.
    TornWrite,
    /// Invalid bytes that were not synced, before intact batches. Power loss can leave these, because it keeps sectors in any order.
    TornRange,
    /// Invalid bytes that no crash explains.
    Corrupt,
    /// Synced records are gone: a segment, the end of one, or the whole log.
    Missing,
    /// The oldest segments of a log that is not compacted are gone, as when an operator frees a disk. Readers see a higher log start offset.
    MissingOldest,
}

impl Damage {
    /// Classifies a range of invalid bytes. `may_be_torn` says whether they look like a write that reached the disk only in part.
    pub(crate) fn of_range(is_synced: bool, has_intact_after: bool, may_be_torn: bool) -> Self {
        if is_synced || !may_be_torn {
            Self::Corrupt
        } else if has_intact_after {
            Self::TornRange
        } else {
            Self::TornWrite
        }
    }
}

/// How one log treats damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// The default: fail at damage that no crash explains.
    FailIfProven,
    /// A stated `klog.on.corruption=fail`: also fail if intact batches follow a torn range.
    Fail,
    /// Accept the loss, and keep every intact record and the log end offset.
    Salvage,
    /// Accept the loss in a replica: end the log before it, so that the records are fetched again.
    Refetch,
    /// As Kafka: truncate at corruption, and serve what is left of a log that has lost files.
    Kafka,
}

impl Policy {
    /// Returns the policy of a log. `stated` is `klog.on.corruption`, if it is set. Without it, a log that follows Kafka or may belong to a
    /// broker is treated as Kafka would.
    pub(crate) fn of(stated: Option<OnCorruption>, config: &LogConfig, is_replica: bool) -> Self {
        match stated {
            Some(OnCorruption::Salvage) if is_replica => Self::Refetch,
            Some(stated) => Self::stated(stated),
            None if config.rules.follows_kafka || config.deletion.is_brokers => Self::Kafka,
            None => Self::FailIfProven,
        }
    }

    /// The policy for the journal of a directory.
    pub(crate) fn of_journal(config: &BrokerConfig) -> Self {
        match config.stated_on_corruption() {
            Some(stated) => Self::stated(stated),
            None if config.is_run_by_store() => Self::Fail,
            None if config.follows_kafka => Self::Kafka,
            None => Self::FailIfProven,
        }
    }

    fn stated(on_corruption: OnCorruption) -> Self {
        match on_corruption {
            OnCorruption::Truncate => Self::Kafka,
            OnCorruption::Fail => Self::Fail,
            OnCorruption::Salvage => Self::Salvage,
        }
    }

    /// Returns what loading does about `damage` under this policy. The first arm that matches decides.
    pub(crate) fn verdict(self, damage: Damage) -> Verdict {
        match (damage, self) {
            (Damage::TornWrite, _) | (Damage::TornRange, Self::FailIfProven) => Verdict::Truncate,
            (Damage::MissingOldest, _) | (Damage::Missing, Self::Kafka) => Verdict::Warn,
            (_, Self::FailIfProven | Self::Fail) => Verdict::Fail,
            (_, Self::Salvage) => Verdict::Salvage,
            (_, Self::Refetch | Self::Kafka) => Verdict::Truncate,
        }
    }
}

/// What loading does with a damaged log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Serve what is left, and warn.
    Warn,
    /// End the log before the damage. The later offsets are used again.
    Truncate,
    /// Drop only what is damaged. No offset is used again.
    Salvage,
    /// Leave the segments unchanged, and do not serve the log.
    Fail,
}

/// The end of every error for the verdict [`Verdict::Fail`].
pub(crate) const REMEDIES: &str = "the log is unchanged; restore it from a backup, or accept the loss with `klog repair --apply` or \
                                klog.on.corruption=salvage (in a store, the option salvage)";
