//! The settings that decide how loading treats corruption.
//!
//! `klog.on.corruption` selects the *policy*: loading fails at corruption, truncates the log there, or *salvages* it, which rewrites the
//! segment without its corrupt batches. Three further choices refine that:
//!
//! - [`ActiveScan`]: how much of the active segment is checked.
//! - [`StrictRecovery`]: whether the policy is overridden, so that only a torn tail is truncated. This is the default for a *store*, klog's
//!   API for applications, because its logs have no replicas.
//! - [`Custody`]: who is loading, and therefore who keeps the bytes that are removed from a corrupt log. Normal loading saves them in the
//!   *quarantine*, a subdirectory of the partition directory.
//!
//! A command of the `klog` tool may work on selected logs only, although it loads the others too. Those other logs are *spared*: the
//! command must not repair them as a side effect.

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
    /// `klog.verify.on.open`: whether the checksum of every batch is verified after loading.
    pub(crate) verifies: bool,
    pub(crate) active_scan: ActiveScan,
    pub(crate) strict: StrictRecovery,
    pub(crate) custody: Custody,
    /// Whether this log is spared. If it is corrupt, it is then left unchanged and loading it fails with CANCELLED, whatever the policy is.
    /// Only [`Self::of_log`] sets this.
    pub(crate) is_spared: bool,
}

/// How much of the active segment is checked when a log is loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ActiveScan {
    /// Recovery after a crash may skip the synced part of a large segment, which the crash cannot have torn. Corruption in that part is
    /// found only when a reader reaches it.
    Unsynced,
    /// As `Unsynced`, but that variant applies only to normal loading, and this one also to a read-only open. It is for a caller that
    /// verifies every batch itself, such as a backup.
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
        // With salvage, every normal startup scans the whole active segment. That finds the corruption which earlier ones have skipped.
        let salvages_active =
            broker.on_corruption == OnCorruption::Salvage && matches!(custody, Custody::Quarantine);
        // The default of `klog.on.corruption` is `fail` in a store, and unset elsewhere. Any other value is a *chosen* policy, which turns
        // strict recovery off. So `strict` is `Never` exactly if a policy was chosen.
        let has_chosen_policy = matches!(strict, StrictRecovery::Never);
        // Only an application (`Purpose::Program`) with default settings skips the synced part after a crash. A chosen policy,
        // `klog.verify.on.open` and the command-line tool each require the full scan.
        let needs_full_scan =
            has_chosen_policy || broker.verify_on_open || purpose != Purpose::Program;
        let active_scan = if salvages_active {
            ActiveScan::Always
        } else if needs_full_scan {
            ActiveScan::AfterCrash
        } else {
            ActiveScan::Unsynced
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
            // `root` is the log directory. It is checked for normal loading, and for a dry run, which must predict normal loading.
            (
                StrictRecovery::Where(applies),
                Custody::Quarantine | Custody::DryRun(_),
                Some(root),
            ) => applies(fs, root),
            // This covers `Never`, and `Where` with any other custody. A read-only open removes nothing, so it needs no protection, and
            // `klog repair` has already chosen truncation.
            _ => Ok(false),
        }
    }

    /// Returns the rules for the log in `dir`. They are the manager's, except that [`Custody::Only`] is resolved for this log: it becomes
    /// `Quarantine`, with `is_spared` set if the command has not selected the log.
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
    /// The logs in the log directories for which the function returns true. This protects a store's directory when a manager that is not a
    /// store opens it. The function is called only when loading finds corruption.
    Where(fn(&dyn FileSystem, &Path) -> Result<bool>),
    /// All logs.
    Always,
}

/// Who is loading the log. That determines who preserves the bytes that loading removes from a corrupt log.
#[derive(Clone, Debug, Default)]
pub(crate) enum Custody {
    /// Normal loading, which saves the bytes in the quarantine.
    #[default]
    Quarantine,
    /// A command that works only on the listed logs. They and `__consumer_offsets` are loaded as with `Quarantine`. Any other log is
    /// spared: it is loaded only if it is not corrupt.
    Only(Arc<SortedSet<TopicPartition>>),
    /// `klog repair`, which has already saved the bytes and has chosen truncation.
    Repair,
    /// A dry run. The bytes stay on disk, because loading changes only this in-memory overlay of the file system.
    DryRun(Arc<OverlayFs>),
    /// A read-only open. The bytes stay on disk, and the log reports the corruption to its readers.
    ReadOnly,
}
