//! `klog.on.corruption` and `klog.verify.on.open`, as loading applies them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use crate::config::{BrokerConfig, OnCorruption};
use crate::format::names::{DirKind, classify_dir};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::OverlayFs;
use crate::types::TopicPartition;

/// How the logs of a manager treat corruption when they load.
#[derive(Clone, Debug, Default)]
pub(crate) struct CorruptionRules {
    pub(crate) policy: OnCorruption,
    pub(crate) verifies: bool,
    /// Whether the policy `fail` still truncates bytes that a crash may have torn.
    pub(crate) truncates_unsynced: bool,
    pub(crate) custody: Custody,
    /// Whether corruption fails the load with CANCELLED, whatever the policy is.
    pub(crate) is_spared: bool,
}

impl CorruptionRules {
    pub(super) fn new(broker: &BrokerConfig, custody: Custody) -> Self {
        Self {
            policy: broker.on_corruption,
            verifies: broker.verify_on_open,
            truncates_unsynced: broker.is_for_store,
            custody,
            is_spared: false,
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

/// Who keeps the bytes that loading removes.
#[derive(Clone, Debug, Default)]
pub(crate) enum Custody {
    /// Loading saves them in the partition directory.
    #[default]
    Quarantine,
    /// As `Quarantine` for these logs and the committed offsets. Any other corrupt log is not loaded.
    Only(Arc<BTreeSet<TopicPartition>>),
    /// A repair has saved them and has chosen truncation.
    Repair,
    /// They stay on disk, below this overlay.
    DryRun(Arc<OverlayFs>),
    /// They stay on disk, and a read-only log reports them to its readers.
    ReadOnly,
}
