//! The settings that decide how loading treats corruption.
//!
//! `klog.on.corruption` selects the *policy*: loading fails at corruption, truncates the log there, or *salvages* it, which rewrites the
//! segment without its corrupt batches. Three further choices refine that:
//!
//! - [`ActiveScan`]: how much of the active segment is checked.
//! - [`StrictRecovery`]: whether the policy is overridden, so that only a torn tail is truncated. This is the default for a *store*, klog's
//!   API for applications, because its logs have no replicas.
//! - [`Custody`]: who is loading, and therefore who keeps the bytes that are removed from a corrupt log.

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
    /// Whether a command that works only on some logs ([`Custody::Only`]) has not selected this log. If such a log is corrupt, it is left
    /// unchanged and loading it fails with CANCELLED, whatever the policy is.
    pub(crate) is_spared: bool,
}

/// How much of the active segment is checked when a log is loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ActiveScan {
    /// Recovery may skip the synced part of a large segment, and so leaves corruption there to its readers.
    Unsynced,
    /// The synced part may be skipped as with `Unsynced`, but even in a read-only log. This is for a caller that verifies every batch
    /// itself, such as a backup.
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
        // The caller passes a `strict` other than `Never` only if `klog.on.corruption` has its default: unset, or `fail` in a store.
        let has_default_policy = !matches!(strict, StrictRecovery::Never);
        // A store that is set to salvage scans the whole active segment, to find corruption that earlier startups have skipped.
        let salvages_active =
            broker.rules.salvages_active_segments && broker.on_corruption == OnCorruption::Salvage;
        // Skipping the synced part is for an application (`Purpose::Program`) with default settings. The command-line tool, an explicit
        // policy and `klog.verify.on.open` all get the full scan after a crash.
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
            // Only a normal load and a dry run ask `applies` about the log directory. A read-only log removes nothing, so it needs no such
            // protection.
            (
                StrictRecovery::Where(applies),
                Custody::Quarantine | Custody::DryRun(_),
                Some(root),
            ) => applies(fs, root),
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
    /// Normal loading, which saves the bytes in the *quarantine*, a subdirectory of the partition directory.
    #[default]
    Quarantine,
    /// A command that works only on the listed logs. They and `__consumer_offsets` are loaded as with `Quarantine`. Any other log is loaded
    /// only if it is not corrupt.
    Only(Arc<SortedSet<TopicPartition>>),
    /// `klog repair`, which has already saved the bytes and has chosen truncation.
    Repair,
    /// A dry run. The bytes stay on disk, because loading changes only this in-memory overlay of the file system.
    DryRun(Arc<OverlayFs>),
    /// A read-only open. The bytes stay on disk, and the log reports the corruption to its readers.
    ReadOnly,
}
