//! The part of a repair before the recovery: it accepts the losses of each damaged log, and makes the next load recover that log in full.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use super::{Cost, Method, gaps, mend};
use crate::config::Resolved;
use crate::error::{ErrorKind, Result};
use crate::format::checkpoint::{self, Offsets, RECOVERY_POINT_FILE};
use crate::format::names::{DirKind, classify_dir};
use crate::format::{epoch_checkpoint, marker};
use crate::inspect::verify::{Severity, Verdict};
use crate::inspect::{Selection, read_offsets};
use crate::io::{FileSystem, OverlayFs, remove_file_if_exists, replace_file};
use crate::log::manifest_file::{Evidence, accept_losses, lost_segments};
use crate::log::verdict::Policy;
use crate::log::{Finding, Salvage, Shutdown, open_all, truncate_at_loss};
use crate::manager::{
    BrokerView, ReplicaList, StoredTopics, accept_missing_logs, lost_logs, recreate_lost_log,
};
use crate::types::{Offset, TopicPartition};

/// Prepares the `selection`, which has one directory, after the replay of its `journal`. In a dry run `overlay` is `fs`.
pub(super) fn prepare(
    fs: &Arc<dyn FileSystem>,
    selection: &Selection,
    verdict: &Verdict,
    journal: &[Finding],
    config: &Resolved,
    method: Method,
    overlay: Option<&OverlayFs>,
) -> Result<Vec<Cost>> {
    let (dir, is_selected) = (&selection.dirs[0], selection.filter());
    let mut points = read_offsets(&**fs, &dir.join(RECOVERY_POINT_FILE))?;
    let mut topics = StoredTopics::new(BrokerView::read(&**fs, &selection.dirs, &config.broker));
    let mut damaged = damaged_logs(&**fs, dir, verdict)?;
    for rejection in journal.iter().filter(|found| found.status.is_some()) {
        damaged.extend(rejection.partition.clone());
    }
    let replicas = ReplicaList::read(&**fs, dir)?;
    let keeps_ends =
        method == Method::Salvage || method == Method::ByLog && !config.broker.follows_kafka;
    for partition in lost_logs(&**fs, &selection.dirs, dir)? {
        let has_end = points.get(&partition) > Some(&Offset::ZERO);
        if is_selected(&partition) && (keeps_ends && has_end || replicas.contains(&partition)) {
            recreate_lost_log(&**fs, dir, &partition)?;
            damaged.insert(partition);
        }
    }
    let mut costs = Vec::new();
    for partition in damaged.into_iter().filter(&is_selected) {
        let log = dir.join(partition.to_string());
        let point = points.get(&partition).copied().unwrap_or(Offset::ZERO);
        let planned = mend::mend(fs, &log, point)
            .and_then(|()| Salvage::plan(fs, &log, point, Shutdown::Unclean));
        let mut salvage = match planned {
            Ok(salvage) => salvage,
            // The log does not load either, and recovery reports why.
            Err(e)
                if e.is_not_found()
                    || matches!(e.kind(), ErrorKind::CorruptState | ErrorKind::TooLarge) =>
            {
                continue;
            }
            Err(e) => return Err(e),
        };
        points.remove(&partition);
        topics.read(&**fs, &partition, &log);
        if replicas.contains(&partition) {
            topics.take_listed_replica(&partition);
        }
        let log_config = topics.config(&partition, config);
        let policy = method.policy(&log_config, topics.is_replica(&partition));
        if !salvage.rewrites.is_empty() {
            let is_truncated = method == Method::ByLog && policy != Policy::Salvage;
            costs.push(Cost {
                partition: partition.clone(),
                truncate_records: salvage.unreadable + salvage.rescued,
                salvage_records: salvage.unreadable + salvage.aborted,
                notes: if is_truncated {
                    Vec::new()
                } else {
                    salvage.notes.clone()
                },
            });
        }
        if policy == Policy::Salvage {
            salvage.record_losses(&**fs, &log)?;
            for rewrite in std::mem::take(&mut salvage.rewrites).into_values() {
                rewrite.install(&**fs, overlay)?;
            }
            salvage.accept_losses(&**fs, &log)?;
            gaps::accept_gaps(fs, &log, &partition, verdict)?;
        } else {
            accept_for_truncation(fs, &log, policy, log_config.cleanup_policy.compact)?;
        }
    }
    accept_missing_logs(&**fs, dir, &mut points, &is_selected)?;
    forget(&**fs, dir, verdict, &points)?;
    Ok(costs)
}

/// Accepts the lost segments of a log whose corruption the recovery truncates. A replica ends before the first, unless that is one of its
/// oldest segments and the log is not compacted.
fn accept_for_truncation(
    fs: &Arc<dyn FileSystem>,
    log: &Path,
    policy: Policy,
    is_compacted: bool,
) -> Result<()> {
    if policy == Policy::Refetch {
        let segments = open_all(fs, &log.into())?;
        let first = segments
            .iter()
            .find(|segment| segment.size_bytes() > 0)
            .map(|segment| segment.base_offset());
        let mut lost = lost_segments(&**fs, log, Evidence::Manifest)?;
        lost.retain(|lost| !lost.is_accepted && (is_compacted || Some(lost.offsets.end) > first));
        if let Some(from) = lost.iter().map(|lost| lost.offsets.start).min() {
            // The plan of the repair saves the segments.
            truncate_at_loss(fs, log, from, false)?;
        }
    }
    accept_losses(&**fs, log)
}

fn damaged_logs(
    fs: &dyn FileSystem,
    dir: &Path,
    verdict: &Verdict,
) -> Result<BTreeSet<TopicPartition>> {
    if verdict.unlisted == 0 {
        let damage = verdict
            .flaws
            .iter()
            .filter(|flaw| flaw.severity == Severity::Damage || flaw.needs_recovery());
        return Ok(damage.filter_map(|flaw| flaw.partition.clone()).collect());
    }
    // Flaws beyond those that are listed may be of any log.
    let dirs = fs
        .list(dir)?
        .into_iter()
        .filter(|entry| entry.kind == crate::io::EntryKind::Dir);
    Ok(dirs
        .filter_map(|entry| match classify_dir(&entry.name) {
            DirKind::Log(partition) => Some(partition),
            _ => None,
        })
        .collect())
}

/// Lets the next load recover the damaged logs from their first byte on, and the others as after a crash.
fn forget(fs: &dyn FileSystem, dir: &Path, verdict: &Verdict, points: &Offsets) -> Result<()> {
    if remove_file_if_exists(fs, &dir.join(marker::FILE))? {
        fs.sync_dir(dir)?;
    }
    // Recovery adds to what the file says; from none it takes what the batches say.
    for flaw in verdict
        .flaws
        .iter()
        .filter(|flaw| flaw.severity == Severity::Damage && flaw.is_of_epochs())
    {
        if let Some(partition) = &flaw.partition {
            let file = dir.join(partition.to_string()).join(epoch_checkpoint::FILE);
            remove_file_if_exists(fs, &file)?;
        }
    }
    replace_file(
        fs,
        &dir.join(RECOVERY_POINT_FILE),
        &checkpoint::write(points),
    )
}
