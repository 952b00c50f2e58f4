//! Finds partitions that the checkpoints or the broker's metadata list, and that no directory holds.

use std::path::{Path, PathBuf};

use super::Report;
use super::words::{ELSEWHERE, VANISHED};
use crate::error::Result;
use crate::format::checkpoint::Offsets;
use crate::format::marker;
use crate::format::names::CLUSTER_METADATA_TOPIC;
use crate::io::{FileSystem, exists};
use crate::manager::{BrokerView, PresentLogs, lost_logs};
use crate::types::Offset;

/// Checks `dir`, one of `dirs`, whose checkpoints have the entries `listed`.
pub(super) fn check(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    dir: &Path,
    listed: &Offsets,
    is_live: bool,
    report: &mut Report,
) -> Result<()> {
    let present = PresentLogs::list(fs, dirs, dir)?;
    let is_clean = exists(fs, &dir.join(marker::FILE))?;
    let lost = lost_logs(fs, dirs, dir)?;
    for (partition, offset) in listed {
        if present.contains(partition) {
            continue;
        }
        // An owner rewrites the checkpoints after a deletion, and a power cut can take a log that was never flushed.
        let is_explained =
            !lost.contains(partition) && (is_live || !is_clean && *offset <= Offset::ZERO);
        let what = format!(
            "the directory is missing, but the checkpoints list {partition} at offset {offset}"
        );
        report.partition = Some(partition.clone());
        report.damage_unless(
            is_explained,
            &dir.join(partition.to_string()),
            what,
            VANISHED,
        );
    }
    report.partition = None;
    Ok(())
}

/// Notes the partitions that the metadata log in `dir`, if any, assigns to its broker, and that are neither `listed` nor present.
pub(super) fn check_assigned(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    dir: &Path,
    listed: &Offsets,
    report: &mut Report,
) -> Result<()> {
    let metadata = dir.join(format!("{CLUSTER_METADATA_TOPIC}-0"));
    if exists(fs, &metadata)? {
        let present = PresentLogs::list(fs, dirs, dir)?;
        let mut assigned = BrokerView::assigned(fs, dirs, &metadata);
        assigned
            .retain(|partition| !present.contains(partition) && !listed.contains_key(partition));
        for of_topic in assigned.chunk_by(|a, b| a.topic == b.topic) {
            let more = match of_topic.len() - 1 {
                0 => String::new(),
                more => format!(" and {more} more of its topic"),
            };
            let first = &of_topic[0];
            let what = format!(
                "the directory is missing, but the metadata assigns {first}{more} to this broker"
            );
            report.note(&dir.join(first.to_string()), None, what, ELSEWHERE);
        }
    }
    Ok(())
}
