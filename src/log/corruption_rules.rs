//! `klog.on.corruption` and `klog.verify.on.open`, as loading applies them.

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
    /// Whether corruption fails the load with CANCELLED, whatever the policy is.
    pub(crate) is_spared: bool,
}

/// How much of the active segment a load checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ActiveScan {
    /// Recovery may skip the synced part of a large segment, and so leaves corruption there to its readers.
    Unsynced,
    /// As `Unsynced`, in a read-only log too, because the caller verifies every batch.
    LeftToCaller,
    /// Recovery scans all of it.
    #[default]
    AfterCrash,
    /// It is scanned after a clean shutdown too, which finds what an earlier recovery has skipped.
    Always,
}

impl CorruptionRules {
    pub(crate) fn new(
        broker: &BrokerConfig,
        purpose: Purpose,
        custody: Custody,
        strict: StrictRecovery,
    ) -> Self {
        let has_default_policy = !matches!(strict, StrictRecovery::Never);
        let salvages_active =
            broker.rules.salvages_active_segments && broker.on_corruption == OnCorruption::Salvage;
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

/// Where loading truncates only what a crash may have torn, and fails at other corruption. This protects logs without a replica that
/// could restore the intact records after a corrupt batch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum StrictRecovery {
    /// `klog.on.corruption` decides.
    #[default]
    Never,
    /// In the log directories for which the function returns true. It is called only when loading finds corruption.
    Where(fn(&dyn FileSystem, &Path) -> Result<bool>),
    Always,
}

/// Where the bytes stay that loading removes from a corrupt log.
#[derive(Clone, Debug, Default)]
pub(crate) enum Custody {
    /// Loading saves them in the partition directory.
    #[default]
    Quarantine,
    /// As `Quarantine` for these logs and the committed offsets. Any other corrupt log is not loaded.
    Only(Arc<SortedSet<TopicPartition>>),
    /// A repair has saved them and has chosen truncation.
    Repair,
    /// They stay on disk, because loading changes only this overlay.
    DryRun(Arc<OverlayFs>),
    /// They stay on disk, and a read-only log reports them to its readers.
    ReadOnly,
}
