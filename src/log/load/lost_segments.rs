//! Finds the segments that are missing although klog has not deleted them, so that a load does not mistake a loss for retention.

use super::Source;
use crate::format::manifest;
use crate::io::DirEntry;
use crate::log::manifest_file::Evidence;
use crate::log::{Custody, Shutdown};

/// What can show that a segment is lost. If there is such evidence, the load records the losses and maintains the manifest.
pub(super) fn evidence_of_losses(source: Source<'_>, entries: &[DirEntry]) -> Option<Evidence> {
    // Beside a running owner, the listing may be older than the manifest.
    if matches!(source.rules.custody, Custody::ReadOnly | Custody::DryRun(_)) {
        return None;
    }
    if entries.iter().any(|entry| entry.name == manifest::FILE) {
        return Some(Evidence::Manifest);
    }
    // An earlier release wrote no manifest, so an index without its segment is the only evidence. That needs a clean shutdown,
    // because a crash can leave the indexes of a deleted segment.
    let is_clean = source.options.shutdown == Shutdown::Clean;
    (source.options.config.rules.keeps_manifest && is_clean).then_some(Evidence::LeftoverIndexes)
}
