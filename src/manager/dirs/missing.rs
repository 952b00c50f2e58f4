//! Finds the logs whose whole partition directory is gone, although no owner has deleted them.
//!
//! The evidence is the recovery point checkpoint, which lists every log. An entry without a directory means a loss, because a deleted log
//! keeps its `-delete` directory for as long as it has an entry (`deletions.rs`). The checkpoints keep the entries of a lost log until the
//! user accepts the loss. In a directory that was restored from an archive, `klog.incomplete` names the lost logs instead.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::read_incomplete;
use crate::error::Result;
use crate::format::checkpoint::{self, Offsets, RECOVERY_POINT_FILE};
use crate::format::names::{
    CLUSTER_METADATA_TOPIC, DirKind, check_topic, classify_dir, marked_dir_name,
    parse_topic_partition,
};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::uuid::Uuid;
use crate::format::{incomplete, marker, meta_properties, store_file};
use crate::io::{
    FileSystem, SMALL_FILE_BYTES_MAX, create_dir_all, exists, read_parsed, replace_file,
};
use crate::types::{Offset, TopicPartition};

/// A checkpoint can list hundreds of thousands of logs, which no report should name.
const REPORTED_MAX: usize = 1000;

/// A move leaves a `-delete` directory too, which must not count as proof of a deletion. So the id in its name starts with this many 0xff
/// bytes.
const MOVED_BYTES: usize = 8;

/// A new path in the log directory `dir` for the old files of a log that has moved.
pub(super) fn moved_path(dir: &Path, partition: &TopicPartition) -> Result<PathBuf> {
    let mut id = Uuid::random()?;
    id.0[..MOVED_BYTES].fill(0xff);
    Ok(dir.join(marked_dir_name(partition, id, "delete")))
}

fn is_left_by_move(marked_name: &str) -> bool {
    let id = marked_name.rsplit('.').next().unwrap_or_default();
    id.starts_with(&"ff".repeat(MOVED_BYTES))
}

/// The directories that explain the entries in the checkpoints of one log directory.
#[derive(Default)]
pub(crate) struct PresentLogs {
    /// The current and future logs of any directory.
    logs: BTreeSet<TopicPartition>,
    /// The names of the deleted and stray logs, up to their ids.
    marked: BTreeSet<String>,
}

impl PresentLogs {
    /// Lists the partition directories in `dirs`, in order to explain the checkpoint entries of `own`, which is one of `dirs`.
    pub(crate) fn list(fs: &dyn FileSystem, dirs: &[PathBuf], own: &Path) -> Result<Self> {
        let mut found = Self::default();
        // After a clean shutdown of klog, the checkpoints list no deleted log. An entry then belongs to a later log of the same name, and a
        // `-delete` directory does not explain it. Otherwise a deleted log in any directory may explain it, because the entry may be that
        // of a move's copy.
        let may_list_deleted = !exists(fs, &own.join(marker::FILE))? || belongs_to_broker(fs, own)?;
        for dir in dirs {
            for entry in fs.list(dir)? {
                match classify_dir(&entry.name) {
                    DirKind::Log(partition) | DirKind::Future(partition) => {
                        found.logs.insert(partition);
                    }
                    DirKind::Delete | DirKind::Stray if may_list_deleted => {
                        let name = entry.name.to_string_lossy();
                        if !is_left_by_move(&name) {
                            found.marked.insert(without_id(&name).to_owned());
                        }
                    }
                    _ => {}
                }
            }
        }
        Ok(found)
    }

    /// Whether a directory accounts for the partition: a current, future, deleted or stray log.
    pub(crate) fn contains(&self, partition: &TopicPartition) -> bool {
        // A long topic is shortened in a marked name.
        let is_marked = |mark| {
            self.marked
                .contains(without_id(&marked_dir_name(partition, Uuid::ZERO, mark)))
        };
        self.logs.contains(partition) || is_marked("delete") || is_marked("stray")
    }
}

fn without_id(marked_name: &str) -> &str {
    marked_name
        .rsplit_once('.')
        .map_or(marked_name, |(name, _)| name)
}

/// Returns the recovery points of the logs that `dir` has lost and that no other of `dirs` holds, at most `REPORTED_MAX` of them. Unlike
/// `lost_logs`, it includes a broker's logs, and after a clean shutdown the logs without a synced record. The owner may be running.
pub(crate) fn missing_logs(fs: &dyn FileSystem, dirs: &[PathBuf], dir: &Path) -> Result<Offsets> {
    // Power loss can take a log that was never flushed.
    let is_clean = exists(fs, &dir.join(marker::FILE))?;
    let missing = missing_entries(fs, dirs, dir, is_clean)?;
    Ok(missing.into_iter().take(REPORTED_MAX).collect())
}

/// The logs with synced records that `dir` has lost, and that no other of `dirs` holds. The owner may be running. A broker's directory has
/// none, because a broker deletes a log before its checkpoint entry.
pub fn lost_logs(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    dir: &Path,
) -> Result<BTreeSet<TopicPartition>> {
    let missing = missing_entries(fs, dirs, dir, false)?;
    let mut lost: BTreeSet<_> = missing.keys().cloned().collect();
    for name in read_incomplete(fs, dir)?.take_lost().names() {
        if !exists(fs, &dir.join(name))? {
            lost.extend(parse_topic_partition(name));
        }
    }
    if !lost.is_empty() && belongs_to_broker(fs, dir)? {
        lost.clear();
    }
    Ok(lost)
}

/// Whether the directory is a broker's: it has the metadata log, or has `meta.properties` and is not a store.
fn belongs_to_broker(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    let has = |name: &str| exists(fs, &dir.join(name));
    Ok(has(&format!("{CLUSTER_METADATA_TOPIC}-0"))?
        || has(meta_properties::FILE)? && !has(store_file::FILE)?)
}

/// The recovery points of the logs that the checkpoint of `dir` lists, and that none of `dirs` holds. A log whose recovery point is 0 has
/// no synced record, and is returned only if `includes_unsynced` is set.
fn missing_entries(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    dir: &Path,
    includes_unsynced: bool,
) -> Result<Offsets> {
    let find = || -> Result<Offsets> {
        let path = dir.join(RECOVERY_POINT_FILE);
        let listed = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?;
        let listed = listed.and_then(Result::ok).unwrap_or_default();
        let own = PresentLogs::list(fs, &[dir.to_owned()], dir)?;
        let mut missing = Offsets::default();
        for (partition, point) in listed {
            // A corrupt entry can have any name, even a path.
            if check_topic(&partition.topic).is_err() {
                continue;
            }
            // The directory is also looked up by name, because a command's file system hides the logs that it has not selected from
            // listings.
            if (includes_unsynced || point > Offset::ZERO)
                && !own.contains(&partition)
                && !exists(fs, &dir.join(partition.to_string()))?
            {
                missing.insert(partition, point);
            }
        }
        if !missing.is_empty() {
            let present = PresentLogs::list(fs, dirs, dir)?;
            missing.retain(|partition, _| !present.contains(partition));
        }
        Ok(missing)
    };
    let mut missing = find()?;
    if !missing.is_empty() {
        // An owner may have deleted or moved a log after its checkpoint was read. It has then rewritten the checkpoint too.
        let again = find()?;
        missing.retain(|partition, _| again.contains_key(partition));
    }
    Ok(missing)
}

/// Creates an empty directory for a lost log. Loading it then restores the log end offset from the recovery point, so no offset is used
/// twice. The offsets topic is skipped, because nobody relies on the offsets of its records. The next commit creates it with its
/// configuration.
pub(crate) fn recreate_lost_log(
    fs: &dyn FileSystem,
    dir: &Path,
    partition: &TopicPartition,
) -> Result<()> {
    if *partition.topic == *OFFSETS_TOPIC {
        return Ok(());
    }
    create_dir_all(fs, &dir.join(partition.to_string()))
}

/// Accepts the loss of the logs that `is_selected`: removes them from `klog.incomplete`, and from the recovery `points`, which the caller
/// stores.
pub(crate) fn accept_missing_logs(
    fs: &dyn FileSystem,
    dir: &Path,
    points: &mut Offsets,
    is_selected: &dyn Fn(&TopicPartition) -> bool,
) -> Result<()> {
    let present = PresentLogs::list(fs, &[dir.to_owned()], dir)?;
    points.retain(|partition, _| present.contains(partition) || !is_selected(partition));
    let stored = read_incomplete(fs, dir)?;
    let mut remaining = stored.clone();
    // All lost logs are taken out of the list, and those that are not selected are put back.
    for name in remaining.take_lost().names() {
        if parse_topic_partition(name).is_some_and(|partition| !is_selected(&partition)) {
            remaining.add_lost(name);
        }
    }
    let path = dir.join(incomplete::FILE);
    if remaining == stored {
        Ok(())
    } else if remaining.is_empty() {
        fs.remove_file(&path).and_then(|()| fs.sync_dir(dir))
    } else {
        replace_file(fs, &path, &remaining.write())
    }
}
