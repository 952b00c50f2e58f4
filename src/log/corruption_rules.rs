//! `klog.on.corruption` and `klog.verify.on.open`, as loading applies them.

use std::path::Path;
use std::sync::Arc;

use crate::config::{BrokerConfig, OnCorruption, Purpose};
use crate::error::Result;
use crate::format::names::{CLUSTER_METADATA_TOPIC, DirKind, classify_dir};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::store_file;
use crate::io::{FileSystem, OverlayFs, exists};
use crate::sorted::SortedSet;
use crate::types::TopicPartition;

/// How the logs of a manager treat corruption when they load.
#[derive(Clone, Debug, Default)]
pub(crate) struct CorruptionRules {
    pub(crate) policy: OnCorruption,
    pub(crate) verifies: bool,
    /// Whether a store runs the manager.
    pub(crate) is_for_store: bool,
    pub(crate) active_scan: ActiveScan,
    pub(crate) store_rule: StoreRule,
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
    pub(super) fn new(broker: &BrokerConfig, purpose: Purpose, custody: Custody) -> Self {
        let store_rule = match broker.on_corruption {
            OnCorruption::Fail if broker.is_for_store => StoreRule::Always,
            OnCorruption::Truncate if !broker.states_on_corruption => StoreRule::InStores,
            _ => StoreRule::Never,
        };
        let has_default_policy = !matches!(store_rule, StoreRule::Never);
        let salvages_store = broker.is_for_store && broker.on_corruption == OnCorruption::Salvage;
        let active_scan = if salvages_store && matches!(custody, Custody::Quarantine) {
            ActiveScan::Always
        } else if has_default_policy && !broker.verify_on_open && purpose == Purpose::Program {
            ActiveScan::Unsynced
        } else {
            ActiveScan::AfterCrash
        };
        Self {
            policy: broker.on_corruption,
            verifies: broker.verify_on_open,
            is_for_store: broker.is_for_store,
            active_scan,
            store_rule,
            custody,
            is_spared: false,
        }
    }

    /// Whether the [`StoreRule`] takes the place of the policy for the log in `dir`.
    pub(super) fn follows_store(&self, fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
        match (self.store_rule, &self.custody, dir.parent()) {
            (StoreRule::Always, ..) => Ok(true),
            // A read-only log removes nothing.
            (StoreRule::InStores, Custody::Quarantine | Custody::DryRun(_), Some(root)) => {
                let metadata = root.join(format!("{CLUSTER_METADATA_TOPIC}-0"));
                Ok(exists(fs, &root.join(store_file::FILE))? && !exists(fs, &metadata)?)
            }
            _ => Ok(false),
        }
    }

    /// The rules for the log in `dir`.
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

/// Where loading truncates only what a crash may have torn, and fails at other corruption. A store has no replica that could
/// restore the intact records after a corrupt batch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum StoreRule {
    /// Another policy was chosen.
    #[default]
    Never,
    /// In the directory of a store that no broker has taken over.
    InStores,
    /// A store runs the manager.
    Always,
}

/// Who keeps the bytes that loading removes.
#[derive(Clone, Debug, Default)]
pub(crate) enum Custody {
    /// Loading saves them in the partition directory.
    #[default]
    Quarantine,
    /// As `Quarantine` for these logs and the committed offsets. Any other corrupt log is not loaded.
    Only(Arc<SortedSet<TopicPartition>>),
    /// A repair has saved them and has chosen truncation.
    Repair,
    /// They stay on disk, below this overlay.
    DryRun(Arc<OverlayFs>),
    /// They stay on disk, and a read-only log reports them to its readers.
    ReadOnly,
}
