//! Finds the logs whose whole partition directory is gone, although no owner has deleted them.
//!
//! The evidence is the recovery point checkpoint, which lists every log. Startup drops the entries of missing logs, so a store first
//! records them in `klog.incomplete`.

use std::path::{Path, PathBuf};

use super::read_incomplete;
use crate::error::Result;
use crate::format::checkpoint::{self, Offsets, RECOVERY_POINT_FILE};
use crate::format::names::parse_topic_partition;
use crate::format::store_file::{self, DeletedTopics};
use crate::format::{incomplete, marker};
use crate::io::{FileSystem, SMALL_FILE_BYTES_MAX, exists, read_parsed, replace_file};
use crate::manager::read_store_file;
use crate::sorted::SortedSet;
use crate::types::{Offset, TopicPartition};

/// A checkpoint that is this much newer than a store's last deletion no longer lists the deleted logs.
const DELETION_MS_MAX: i64 = 60_000;
/// A checkpoint can list hundreds of thousands of logs, which no report should name.
const REPORTED_MAX: usize = 1000;

/// The partitions that have a directory, including one that is marked as deleted, future or stray.
pub(crate) fn present_logs(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
) -> Result<SortedSet<TopicPartition>> {
    let mut found = SortedSet::new();
    for dir in dirs {
        for entry in fs.list(dir)? {
            let name = entry.name.to_string_lossy();
            let unmarked = name.rsplit_once('.').map(|(partition, _)| partition);
            found.extend(parse_topic_partition(&name).or_else(|| parse_topic_partition(unmarked?)));
        }
    }
    Ok(found)
}

/// The logs that `dir` has lost, and that no other of `dirs` holds, up to a limit. Its owner may be running.
pub(crate) fn missing_logs(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    dir: &Path,
) -> Result<Vec<TopicPartition>> {
    let mut missing = find(fs, dirs, dir, REPORTED_MAX)?;
    if !missing.is_empty() {
        // An owner may have deleted or moved a log after its checkpoint was read. It has then rewritten the checkpoint too.
        let again = find(fs, dirs, dir, REPORTED_MAX)?;
        missing.retain(|partition| again.contains(partition));
    }
    Ok(missing)
}

/// Durably records the logs that the store in `dir` has lost, and returns them. Its owner calls this before it changes the directory.
pub(in crate::manager) fn record_missing_logs(
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<Vec<TopicPartition>> {
    let missing = find(fs, &[dir.to_owned()], dir, usize::MAX)?;
    if !missing.is_empty() {
        let mut recorded = read_incomplete(fs, dir)?;
        for partition in &missing {
            recorded.add_lost(&partition.to_string());
        }
        // A full store must open, because only then can it free space.
        let stored = replace_file(fs, &dir.join(incomplete::FILE), &recorded.write());
        stored.or_else(|e| if e.lacks_space() { Ok(()) } else { Err(e) })?;
    }
    Ok(missing)
}

/// Accepts the loss of the logs that `is_selected`: removes them from `klog.incomplete`, and from the recovery `points`, which the caller
/// stores.
pub(crate) fn accept_missing_logs(
    fs: &dyn FileSystem,
    dir: &Path,
    points: &mut Offsets,
    is_selected: &dyn Fn(&TopicPartition) -> bool,
) -> Result<()> {
    let present = present_logs(fs, &[dir.to_owned()])?;
    points.retain(|partition, _| present.contains(partition) || !is_selected(partition));
    let stored = read_incomplete(fs, dir)?;
    let mut left = stored.clone();
    for name in left.take_lost().names() {
        if parse_topic_partition(name).is_some_and(|partition| !is_selected(&partition)) {
            left.add_lost(name);
        }
    }
    let path = dir.join(incomplete::FILE);
    if left == stored {
        Ok(())
    } else if left.is_empty() {
        fs.remove_file(&path).and_then(|()| fs.sync_dir(dir))
    } else {
        replace_file(fs, &path, &left.write())
    }
}

fn find(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    dir: &Path,
    count_max: usize,
) -> Result<Vec<TopicPartition>> {
    let path = dir.join(RECOVERY_POINT_FILE);
    let listed = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?;
    let mut listed = listed.and_then(Result::ok).unwrap_or_default();
    let present = present_logs(fs, dirs)?;
    listed.retain(|partition, _| !present.contains(partition));
    if !listed.is_empty() && !exists(fs, &dir.join(marker::FILE))? {
        // The owner runs or has crashed: power loss can take a log that was never flushed, and a deletion may have been interrupted.
        let may_have_deleted = may_have_deleted(fs, dir)?;
        listed.retain(|_, offset| *offset > Offset::ZERO && !may_have_deleted);
    }
    Ok(listed.keys().take(count_max).cloned().collect())
}

/// Whether a store may have deleted a topic that its checkpoint still lists. It changes `klog.store` before each deletion.
fn may_have_deleted(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    if read_store_file(fs, dir).is_ok_and(|file| file.deleted == DeletedTopics::default()) {
        return Ok(false);
    }
    let modified = |name| fs.stat(&dir.join(name)).map(|stat| stat.modified.0);
    let age = modified(RECOVERY_POINT_FILE)?.saturating_sub(modified(store_file::FILE)?);
    Ok(age < DELETION_MS_MAX)
}
