//! `klog.on.corruption` and `klog.verify.on.open`, as loading applies them.

use std::sync::Arc;

use crate::config::{BrokerConfig, OnCorruption};
use crate::io::OverlayFs;

/// How the logs of a manager treat corruption when they load.
#[derive(Clone, Debug, Default)]
pub(crate) struct CorruptionRules {
    pub(crate) policy: OnCorruption,
    pub(crate) verifies: bool,
    pub(crate) custody: Custody,
}

impl CorruptionRules {
    pub(super) fn new(broker: &BrokerConfig, custody: Custody) -> Self {
        Self {
            policy: broker.on_corruption,
            verifies: broker.verify_on_open,
            custody,
        }
    }
}

/// Who keeps the bytes that loading removes.
#[derive(Clone, Debug, Default)]
pub(crate) enum Custody {
    /// Loading saves them in the partition directory.
    #[default]
    Quarantine,
    /// A repair has saved them and has chosen truncation.
    Repair,
    /// They stay on disk, below this overlay.
    DryRun(Arc<OverlayFs>),
    /// They stay on disk, and a read-only log reports them to its readers.
    ReadOnly,
}
