//! The small files of a log directory and of a partition: checkpoints, epochs, ids, snapshots.

use std::path::Path;
use std::sync::Arc;

use super::Report;
use super::words::{
    EPOCHS, GROUP, IGNORED, NEEDS_RECOVERY, PROPERTIES, SMALL, STARTUP, STATE, STORE, UNREADABLE,
    WRITERS,
};
use crate::error::{ErrorKind, Result};
use crate::format::checkpoint::{
    self, CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, Offsets, RECOVERY_POINT_FILE,
};
use crate::format::epoch_checkpoint::{self, EpochEntry};
use crate::format::writer_history::{self, WriterHistory};
use crate::format::{dir_limit, journal, store_file};
use crate::format::{log_properties, marker, meta_properties, partition_metadata, snapshot};
use crate::io::{DirEntry, File, FileSystem, OpenMode, SMALL_FILE_BYTES_MAX};
use crate::log::{check_link, group_files};
use crate::types::to_usize;

/// Names of a log directory that are Kafka's, or any system's.
const NAMES: [&str; 12] = [
    crate::format::incomplete::FILE,
    crate::format::inventory::FILE,
    CLEANER_FILE,
    HIGH_WATERMARK_FILE,
    LOG_START_FILE,
    RECOVERY_POINT_FILE,
    marker::FILE,
    meta_properties::FILE,
    ".lock",
    "bootstrap.checkpoint",
    "lost+found",
    "remote-log-index-cache",
];

/// The content of a small file; none if it is not there, or larger than such a file can be, which is told.
pub(super) fn read_small(
    fs: &dyn FileSystem,
    path: &Path,
    report: &mut Report,
) -> Result<Option<Vec<u8>>> {
    let Some((file, len)) = open_upto(fs, path, SMALL_FILE_BYTES_MAX, report)? else {
        return Ok(None);
    };
    let mut content = vec![0; to_usize(len)];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(Some(content))
}

/// Opens a file, and how long it is.
fn open_upto(
    fs: &dyn FileSystem,
    path: &Path,
    bytes_max: u64,
    report: &mut Report,
) -> Result<Option<(Arc<dyn File>, u64)>> {
    let file = match fs.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(e) if e.is_not_found() => return Ok(None),
        Err(e) => return Err(e),
    };
    let len = file.len()?;
    if len > bytes_max {
        report.damage(
            path,
            None,
            format!("{len} bytes, too large for this kind of file"),
            STARTUP,
        );
        return Ok(None);
    }
    Ok(Some((file, len)))
}

/// Checks the checkpoints of a log directory. Returns the partitions that they list, each with an offset that it has reached.
pub(super) fn checkpoints(fs: &dyn FileSystem, dir: &Path, report: &mut Report) -> Result<Offsets> {
    let mut of = |name: &str| -> Result<Offsets> {
        let path = dir.join(name);
        let content = read_small(fs, &path, report)?.unwrap_or_default();
        match checkpoint::parse(&content) {
            Ok(offsets) => {
                for (partition, offset) in offsets.iter().filter(|(_, offset)| offset.0 < 0) {
                    report.damage(
                        &path,
                        None,
                        format!("{partition} has the offset {offset}"),
                        SMALL,
                    );
                }
                Ok(offsets)
            }
            Err(e) => {
                report.damage(&path, None, e.to_string(), SMALL);
                Ok(Offsets::new())
            }
        }
    };
    let mut listed = of(RECOVERY_POINT_FILE)?;
    for (partition, start) in of(LOG_START_FILE)? {
        let offset = listed.entry(partition).or_default();
        *offset = start.max(*offset);
    }
    // A broker keeps the entries of deleted partitions in these for longer.
    of(CLEANER_FILE)?;
    of(HIGH_WATERMARK_FILE)?;
    Ok(listed)
}

/// Checks `meta.properties`, which a directory with a metadata log must have.
pub(super) fn meta(
    fs: &dyn FileSystem,
    dir: &Path,
    is_required: bool,
    report: &mut Report,
) -> Result<()> {
    let path = dir.join(meta_properties::FILE);
    let problem = match read_small(fs, &path, report)?
        .map(|content| meta_properties::parse(&content))
    {
        Some(Err(e)) => e.to_string(),
        None if is_required => "the file is missing".to_owned(),
        Some(Ok(meta)) if is_required && (meta.cluster_id.is_none() || meta.node_id.is_none()) => {
            "cluster.id or node.id is missing".to_owned()
        }
        _ => return Ok(()),
    };
    report.damage(&path, None, problem, STARTUP);
    Ok(())
}

/// Checks the stored configuration of a partition.
pub(super) fn properties(fs: &dyn FileSystem, dir: &Path, report: &mut Report) -> Result<()> {
    let path = dir.join(log_properties::FILE);
    match read_small(fs, &path, report)?.map(|content| log_properties::parse(&content)) {
        Some(Err(e)) if e.kind() == ErrorKind::Unsupported => {
            report.note(&path, None, e.to_string(), PROPERTIES);
        }
        Some(Err(e)) => report.damage(&path, None, e.to_string(), PROPERTIES),
        _ => {}
    }
    Ok(())
}

/// Checks the files that hold a directory's size limit.
pub(super) fn limits(fs: &dyn FileSystem, dir: &Path, report: &mut Report) -> Result<()> {
    for name in [store_file::FILE, dir_limit::FILE] {
        let path = dir.join(name);
        let Some(content) = read_small(fs, &path, report)? else {
            continue;
        };
        let parsed = match name {
            store_file::FILE => store_file::StoreFile::parse(&content).map(drop),
            _ => dir_limit::parse(&content).map(drop),
        };
        if let Err(e) = parsed {
            let is_later = e.kind() == ErrorKind::Unsupported;
            report.damage_unless(is_later, &path, e.to_string(), STORE);
        }
    }
    Ok(())
}

/// Checks the writer history of a partition.
pub(super) fn writers(fs: &dyn FileSystem, dir: &Path, report: &mut Report) -> Result<()> {
    let path = dir.join(writer_history::FILE);
    if let Some(Err(e)) = read_small(fs, &path, report)?.map(|bytes| WriterHistory::parse(&bytes)) {
        report.note(&path, None, e.to_string(), WRITERS);
    }
    Ok(())
}

/// Checks the group files of a partition.
pub(super) fn groups(
    fs: &dyn FileSystem,
    dir: &Path,
    entries: &[DirEntry],
    report: &mut Report,
) -> Result<()> {
    let groups = group_files::groups(entries);
    for path in groups
        .iter()
        .filter_map(|group| group_files::path(dir, group))
    {
        match group_files::read(fs, &path) {
            Ok(Some(content)) if content.has_corruption => {
                report.note(&path, None, "a commit is torn or corrupt", GROUP);
            }
            Err(e) if e.kind() == ErrorKind::Unsupported => {
                report.note(
                    &path,
                    None,
                    "a later release of klog wrote the file",
                    IGNORED,
                );
            }
            other => _ = other?,
        }
    }
    Ok(())
}

/// Reports an entry if it is a dangling symbolic link, and returns whether it is.
pub(super) fn is_dangling(
    fs: &dyn FileSystem,
    dir: &Path,
    entry: &DirEntry,
    report: &mut Report,
) -> bool {
    let is_dangling = check_link(fs, dir, entry).is_err();
    if is_dangling {
        report.damage(
            &dir.join(&entry.name),
            None,
            "a dangling symbolic link",
            UNREADABLE,
        );
    }
    is_dangling
}

/// Reports the journal of an owner that has crashed.
pub(super) fn journal(fs: &dyn FileSystem, dir: &Path, report: &mut Report) {
    let path = dir.join(journal::FILE);
    match crate::log::read_if_idle(fs, dir) {
        Ok(None) => {}
        Ok(Some((redo, _))) => {
            let what = "recovery is pending: the owner has crashed after atomic writes";
            report.damage_unless(!redo.adds_records(), &path, what, super::words::PENDING);
            for rejection in redo.rejections() {
                report.damage(&path, None, &rejection.text, super::words::REJECTED);
            }
        }
        Err(e) => report.damage(&path, None, e.to_string(), UNREADABLE),
    }
}

/// Tells of a name in a log directory that is nobody's.
pub(super) fn name_in_dir(path: &Path, entry: &DirEntry, report: &mut Report) {
    let is_known = entry.name.to_str().is_some_and(|name| {
        NAMES.contains(&name)
            || store_file::session_of_lock(name).is_some()
            || name.starts_with(crate::io::RESERVE_INODE_PREFIX)
            || [
                crate::io::RESERVE_FILE,
                journal::FILE,
                journal::LOCK_FILE,
                journal::USED_FILE,
                dir_limit::FILE,
                crate::format::history::FILE,
                crate::format::siblings::FILE,
                checkpoint::REPLICA_FILE,
                store_file::FILE,
                store_file::OWNER_LOCK,
                store_file::SOCKET,
            ]
            .contains(&name)
            || Path::new(name).extension().is_some_and(|e| e == "tmp")
    });
    if entry.name == journal::REJECTED_FILE {
        report.note(
            path,
            None,
            "a journal that could not be replayed in full",
            super::words::REJECTED,
        );
    } else if !is_known && report.verdict.flaws.len() < super::FLAWS_MAX {
        report.note(path, None, "not a Kafka file", IGNORED);
    }
}

/// The leader epochs of a partition; none if the file is missing or cannot be understood.
pub(super) fn epochs(
    fs: &dyn FileSystem,
    dir: &Path,
    is_crashed: bool,
    report: &mut Report,
) -> Result<Option<Vec<EpochEntry>>> {
    let path = dir.join(epoch_checkpoint::FILE);
    let Some(content) = read_small(fs, &path, report)? else {
        return Ok(None);
    };
    match epoch_checkpoint::parse(&content) {
        // Power loss leaves zeros in place of bytes that were not synced.
        Err(e) if is_crashed && content.contains(&0) => {
            report.note(&path, None, e.to_string(), NEEDS_RECOVERY);
            Ok(None)
        }
        Err(e) => {
            report.damage(&path, None, e.to_string(), STARTUP);
            Ok(None)
        }
        Ok(lines) => {
            let mut pairs = lines.iter().zip(lines.iter().skip(1));
            if let Some((a, b)) =
                pairs.find(|(a, b)| a.epoch >= b.epoch || a.start_offset >= b.start_offset)
            {
                let what = format!(
                    "epoch {} from {} is followed by epoch {} from {}: both must increase",
                    a.epoch, a.start_offset, b.epoch, b.start_offset
                );
                report.damage(&path, None, what, EPOCHS);
            }
            Ok(Some(lines))
        }
    }
}

/// Looks at the topic id of a partition. Whether it has one.
pub(super) fn topic_id(fs: &dyn FileSystem, dir: &Path, report: &mut Report) -> Result<bool> {
    let path = dir.join(partition_metadata::FILE);
    let Some(content) = read_small(fs, &path, report)? else {
        return Ok(false);
    };
    if let Err(e) = partition_metadata::parse(&content) {
        report.damage(&path, None, e.to_string(), STARTUP);
    }
    Ok(true)
}

/// Looks at a snapshot of producers.
pub(super) fn producers(fs: &dyn FileSystem, path: &Path, report: &mut Report) -> Result<()> {
    if let Some((file, len)) = open_upto(fs, path, snapshot::BYTES_MAX, report)?
        && let Err(e) =
            snapshot::read_entries(len, &mut |to, at| file.read_at(to, at), &mut |_| {})?
    {
        report.damage(path, None, e.to_string(), STATE);
    }
    Ok(())
}
