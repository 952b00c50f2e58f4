//! Recognizes the directory of a store, and chooses the rules that follow from that.

use std::path::Path;

use crate::config::{BrokerConfig, DirRules, OnCorruption};
use crate::error::Result;
use crate::format::names::CLUSTER_METADATA_TOPIC;
use crate::format::store_file::FILE;
use crate::io::{FileSystem, exists};
use crate::log::StrictRecovery;

/// The rules of a log directory. `is_stores` says that a store opens it, which needs its rules before it has written `klog.store`.
pub(in crate::manager) fn dir_rules(
    fs: &dyn FileSystem,
    dir: &Path,
    is_stores: bool,
) -> Result<DirRules> {
    if exists(fs, &dir.join(FILE))? || is_stores {
        return Ok(DirRules::STORE);
    }
    Ok(DirRules::default())
}

/// A store recovers strictly. So does another owner of its directory, unless it states `klog.on.corruption` or a broker has run there.
pub(in crate::manager) fn strict_recovery(broker: &BrokerConfig) -> StrictRecovery {
    match broker.on_corruption {
        OnCorruption::Fail if broker.rules.truncates_torn_tails => StrictRecovery::Always,
        OnCorruption::Truncate if !broker.states_on_corruption => {
            StrictRecovery::Where(is_store_without_broker)
        }
        _ => StrictRecovery::Never,
    }
}

/// Whether `dir` is a store that no broker has taken over.
fn is_store_without_broker(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    let metadata = dir.join(format!("{CLUSTER_METADATA_TOPIC}-0"));
    Ok(exists(fs, &dir.join(FILE))? && !exists(fs, &metadata)?)
}
