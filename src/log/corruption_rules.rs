//! The settings of a manager that decide how loading treats corruption.
//!
//! `klog.on.corruption` selects each log's [`Policy`](super::verdict::Policy). Two further choices refine that:
//!
//! - [`ActiveScan`]: how much of the active segment is checked.
//! - [`Custody`]: who is loading, and therefore who keeps the bytes that are removed from a corrupt log. Normal loading saves them in the
//!   *quarantine*, a subdirectory of the partition directory.
//!
//! A command of the `klog` tool may work on selected logs only, although it loads the others too. Those other logs are *spared*: the
//! command must not repair them as a side effect.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use crate::config::{BrokerConfig, OnCorruption, Purpose};
use crate::format::names::{DirKind, classify_dir};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::OverlayFs;
use crate::types::TopicPartition;

/// How the logs of a manager treat corruption when they load.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub(crate) struct CorruptionRules {
    /// `klog.on.corruption`, if it is *stated*: set explicitly, and not left to its default.
    pub(crate) stated: Option<OnCorruption>,
    /// Whether a read-only log continues after a corrupt range, which its reads report. Otherwise it ends there.
    pub(crate) reads_past_corruption: bool,
    /// Whether loading advances the recovery point past the records that recovery has synced. Kafka leaves that to the next flush.
    pub(crate) trusts_recovered: bool,
    /// `klog.verify.on.open`: whether the checksum of every batch is verified after loading.
    pub(crate) verifies: bool,
    pub(crate) active_scan: ActiveScan,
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
    /// As `Unsynced`, and a read-only open may skip the synced part too. This is for a caller that verifies every batch itself, such as a
    /// backup.
    LeftToCaller,
    /// Recovery after a crash scans the whole segment.
    #[default]
    AfterCrash,
    /// The whole segment is scanned after a clean shutdown too. That finds corruption which an earlier recovery has skipped.
    Always,
}

/// A log outside a manager is a copy, or has been checked before, so it is loaded as Kafka would.
impl Default for CorruptionRules {
    fn default() -> Self {
        Self {
            stated: Some(OnCorruption::Truncate),
            reads_past_corruption: false,
            trusts_recovered: false,
            verifies: false,
            active_scan: ActiveScan::default(),
            custody: Custody::default(),
            is_spared: false,
        }
    }
}

impl CorruptionRules {
    pub(crate) fn new(broker: &BrokerConfig, purpose: Purpose, custody: Custody) -> Self {
        let stated = match custody {
            // A repair has accepted the losses and salvaged what it should, so any remaining corruption is truncated.
            Custody::Repair => Some(OnCorruption::Truncate),
            _ => broker.stated_on_corruption(),
        };
        let is_salvage = stated == Some(OnCorruption::Salvage);
        // With salvage, every normal startup scans the whole active segment. That finds the corruption which earlier ones have skipped.
        let salvages_active = is_salvage && matches!(custody, Custody::Quarantine);
        // Only an application (`Purpose::Program`) with default settings skips the synced part after a crash. A stated policy,
        // `klog.verify.on.open` and the command-line tool each require the full scan.
        let needs_full_scan =
            stated.is_some() || broker.verify_on_open || purpose != Purpose::Program;
        let active_scan = if salvages_active {
            ActiveScan::Always
        } else if needs_full_scan {
            ActiveScan::AfterCrash
        } else {
            ActiveScan::Unsynced
        };
        Self {
            stated,
            reads_past_corruption: is_salvage || broker.reads_past_corruption,
            trusts_recovered: broker.is_run_by_store() && stated.is_none(),
            verifies: broker.verify_on_open,
            active_scan,
            custody,
            is_spared: false,
        }
    }

    /// Returns the rules for the log in `dir`. They are the manager's, except that [`Custody::Only`] is resolved for this log: it becomes
    /// `Quarantine`, with `is_spared` set if the command has not selected the log.
    pub(crate) fn of_log(&self, dir: &Path) -> Self {
        let kind = dir.file_name().map(classify_dir);
        let mut rules = self.clone();
        // A future log is a copy, and its move continues from wherever it ends.
        if matches!(kind, Some(DirKind::Future(_))) && self.stated.is_none() {
            rules.stated = Some(OnCorruption::Truncate);
        }
        if let Custody::Only(logs) = &self.custody {
            rules.custody = Custody::Quarantine;
            rules.is_spared = match kind {
                Some(DirKind::Log(log) | DirKind::Future(log)) => {
                    !logs.contains(&log) && &*log.topic != OFFSETS_TOPIC
                }
                _ => true,
            };
        }
        rules
    }
}

/// Who is loading the log. That determines who preserves the bytes that loading removes from a corrupt log.
#[derive(Clone, Debug, Default)]
pub(crate) enum Custody {
    /// Normal loading, which saves the bytes in the quarantine.
    #[default]
    Quarantine,
    /// A command that works only on the listed logs. They and `__consumer_offsets` are loaded as with `Quarantine`. Any other log is
    /// spared: it is loaded only if it is not corrupt.
    Only(Arc<BTreeSet<TopicPartition>>),
    /// `klog repair`, which has already saved the bytes and has chosen truncation.
    Repair,
    /// A dry run. The bytes stay on disk, because loading changes only this in-memory overlay of the file system.
    DryRun(Arc<OverlayFs>),
    /// A read-only open. The bytes stay on disk, and the log reports the corruption to its readers.
    ReadOnly,
}

impl Custody {
    /// Whether the log is loaded by its owner, which may change the files and is the only process to do so.
    pub(crate) fn is_owner(&self) -> bool {
        !matches!(self, Self::DryRun(_) | Self::ReadOnly)
    }

    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self, Self::ReadOnly)
    }
}
