//! The settings that decide how loading treats corruption: `klog.on.corruption`, `klog.verify.on.open`, and the kind of load.
//!
//! Loading can fail at corruption, truncate the log there, or *salvage* it: rewrite the segment without its corrupt batches. A *store* is
//! klog's API for applications. Its logs have no replicas, so it has stricter defaults than a broker.

use std::path::Path;
use std::sync::Arc;

use crate::config::{BrokerConfig, OnCorruption, Purpose};
use crate::error::Result;
use crate::format::names::{DirKind, classify_dir};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::{FileSystem, OverlayFs};
use crate::sorted::SortedSet;
use crate::types::TopicPartition;

/// How the logs of a manager treat corruption when they load.
#[derive(Clone, Debug, Default)]
pub(crate) struct CorruptionRules {
    /// `klog.on.corruption`.
    pub(crate) policy: OnCorruption,
    /// `klog.verify.on.open`.
    pub(crate) verifies: bool,
    pub(crate) active_scan: ActiveScan,
    pub(crate) strict: StrictRecovery,
    pub(crate) custody: Custody,
    /// Whether the log is outside [`Custody::Only`]. Corruption then leaves it unchanged, and fails the load with CANCELLED, whatever the
    /// policy is.
    pub(crate) is_spared: bool,
}

/// How much of the active segment a load checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ActiveScan {
    /// Recovery may skip the synced part of a large segment, and so leaves corruption there to its readers.
    Unsynced,
    /// As `Unsynced`, in a read-only log too, because the caller verifies every batch.
    LeftToCaller,
    /// Recovery after a crash scans the whole segment.
    #[default]
    AfterCrash,
    /// The whole segment is scanned after a clean shutdown too. That finds corruption which an earlier recovery has skipped.
    Always,
}

impl CorruptionRules {
    pub(crate) fn new(
        broker: &BrokerConfig,
        purpose: Purpose,
        custody: Custody,
        strict: StrictRecovery,
    ) -> Self {
        // `strict` is `Never` unless `klog.on.corruption` has its default: unset, or `fail` in a store.
        let has_default_policy = !matches!(strict, StrictRecovery::Never);
        let salvages_active =
            broker.rules.salvages_active_segments && broker.on_corruption == OnCorruption::Salvage;
        // `Purpose::Program` is an application, as opposed to a run of the command-line tool.
        let active_scan = if salvages_active && matches!(custody, Custody::Quarantine) {
            ActiveScan::Always
        } else if has_default_policy && !broker.verify_on_open && purpose == Purpose::Program {
            ActiveScan::Unsynced
        } else {
            ActiveScan::AfterCrash
        };
        Self {
            policy: broker.on_corruption,
            verifies: broker.verify_on_open,
            active_scan,
            strict,
            custody,
            is_spared: false,
        }
    }

    /// Whether [`StrictRecovery`] replaces the policy for the log in `dir`.
    pub(super) fn is_strict(&self, fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
        match (self.strict, &self.custody, dir.parent()) {
            (StrictRecovery::Always, ..) => Ok(true),
            // A read-only log removes nothing, so it needs no such protection.
            (
                StrictRecovery::Where(applies),
                Custody::Quarantine | Custody::DryRun(_),
                Some(root),
            ) => applies(fs, root),
            _ => Ok(false),
        }
    }

    /// The rules for the log in `dir`, which differ from the manager's only with [`Custody::Only`].
    pub(super) fn of_log(&self, dir: &Path) -> Self {
        let Custody::Only(logs) = &self.custody else {
            return self.clone();
        };
        let is_included = match dir.file_name().map(classify_dir) {
            Some(DirKind::Log(log) | DirKind::Future(log)) => {
                logs.contains(&log) || &*log.topic == OFFSETS_TOPIC
            }
            _ => false,
        };
        Self {
            custody: Custody::Quarantine,
            is_spared: !is_included,
            ..*self
        }
    }
}

/// Selects the logs that are recovered *strictly*: loading truncates only what a crash may have torn, and fails at other corruption. This
/// protects logs that have no replica from which the intact records after a corrupt batch could be restored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum StrictRecovery {
    /// No log. `klog.on.corruption` decides.
    #[default]
    Never,
    /// The logs in the log directories for which the function returns true. The function is called only when loading finds corruption.
    Where(fn(&dyn FileSystem, &Path) -> Result<bool>),
    /// All logs.
    Always,
}

/// The kind of load, which determines who preserves the bytes that loading removes from a corrupt log.
#[derive(Clone, Debug, Default)]
pub(crate) enum Custody {
    /// A normal load. It saves the bytes in the *quarantine*, a subdirectory of the partition directory.
    #[default]
    Quarantine,
    /// A command that works on these logs. As `Quarantine` for them and for `__consumer_offsets`. Any other corrupt log is not loaded.
    Only(Arc<SortedSet<TopicPartition>>),
    /// `klog repair`, which has already saved the bytes and has chosen truncation.
    Repair,
    /// A dry run. The bytes stay on disk, because loading changes only this in-memory overlay of the file system.
    DryRun(Arc<OverlayFs>),
    /// A read-only load. The bytes stay on disk, and the log reports the corruption to its readers.
    ReadOnly,
}
