//! Finds the segments that are missing although klog has not deleted them, so that a load does not mistake a loss for retention.

use super::Source;
use crate::error::Result;
use crate::format::manifest;
use crate::format::names::SegmentFile;
use crate::io::DirEntry;
use crate::log::manifest_file::{Evidence, describe_losses, record_losses};
use crate::log::{Custody, Shutdown};

/// Returns whether the load must keep a manifest true, and describes the log's losses.
pub(super) fn check_manifest(
    source: Source<'_>,
    entries: &[DirEntry],
    files: &[SegmentFile],
) -> Result<(bool, Option<String>)> {
    let evidence = match source.rules.custody {
        // Beside a running owner, the listing may be older than the manifest.
        Custody::ReadOnly | Custody::DryRun(_) => return Ok((false, None)),
        _ if entries.iter().any(|entry| entry.name == manifest::FILE) => Evidence::Manifest,
        // An earlier release wrote no manifest, so an index without its segment is the only evidence. That needs a clean shutdown,
        // because a crash can leave the indexes of a deleted segment.
        _ if source.options.config.rules.keeps_manifest
            && source.options.shutdown == Shutdown::Clean =>
        {
            Evidence::LeftoverIndexes
        }
        _ => return Ok((false, None)),
    };
    let lost = record_losses(&**source.fs, source.dir, files, evidence)?;
    Ok((true, describe_losses(&lost)))
}
