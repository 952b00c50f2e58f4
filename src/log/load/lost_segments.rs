//! Decides how loading detects *lost* segments: those that are missing although klog has not deleted them. Without this check, a loss
//! would look like retention.
//!
//! The usual evidence is the *manifest*, a klog file that lists the segments which must exist (`src/log/manifest_file.rs`).

use super::Source;
use crate::format::manifest;
use crate::io::DirEntry;
use crate::log::manifest_file::Evidence;
use crate::log::{Custody, Shutdown};

/// Returns the evidence to use for the partition directory with these `entries`. With `None`, loading neither records losses nor
/// maintains the manifest.
pub(super) fn evidence_of_losses(source: Source<'_>, entries: &[DirEntry]) -> Option<Evidence> {
    // These modes only read, and the process that owns the log may be running. It may have listed a new segment in the manifest since
    // `entries` was read, and that segment would look lost.
    if matches!(source.rules.custody, Custody::ReadOnly | Custody::DryRun(_)) {
        return None;
    }
    if entries.iter().any(|entry| entry.name == manifest::FILE) {
        return Some(Evidence::Manifest);
    }
    // There is no manifest, for example because an earlier klog release wrote the log. If the log should have one, an index without its
    // segment is the only evidence. It is used only after a clean shutdown, because a crash can leave the indexes of a deleted segment.
    let is_clean = source.options.shutdown == Shutdown::Clean;
    (!source.options.config.rules.follows_kafka && is_clean).then_some(Evidence::LeftoverIndexes)
}
