//! What takes the room of a log directory, file by file, whether a log knows of the file or not.

use std::collections::BTreeMap;
use std::path::Path;

use super::{Selection, ensure_is_dir};
use crate::error::Result;
use crate::format::names::{DirKind, FileState, SegmentFile, SegmentFileKind, classify_dir};
use crate::io::{EntryKind, FileSystem};

/// What files are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileUse {
    /// `.log` files of logs.
    Segments,
    /// Offset, time and transaction indexes.
    Indexes,
    /// Snapshots of producers.
    Snapshots,
    /// Marked as deleted, and not removed yet.
    Deleted,
    /// In directories that no broker reads any more, or not yet: `-stray`, `-future`.
    Marked,
    /// KRaft's own log: `__cluster_metadata`.
    ClusterMetadata,
    /// All else: checkpoints, what is not Kafka's.
    Other,
}

/// Files of one use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// How many.
    pub files: u64,
    /// Their lengths.
    pub bytes: u64,
    /// What they take on the disk: files with holes take less than their lengths.
    pub allocated_bytes: u64,
}

impl Selection {
    /// Sums up the sizes of all files in the directories, by their use. Nothing is read.
    pub fn disk_use(&self, fs: &dyn FileSystem) -> Result<BTreeMap<FileUse, Taken>> {
        let mut sum = BTreeMap::new();
        self.dirs
            .iter()
            .try_for_each(|dir| add_dir(fs, dir, &mut sum))?;
        Ok(sum)
    }
}

fn add_dir(fs: &dyn FileSystem, dir: &Path, found: &mut BTreeMap<FileUse, Taken>) -> Result<()> {
    ensure_is_dir(fs, dir)?;
    for entry in fs.list(dir)? {
        let path = dir.join(&entry.name);
        if entry.kind != EntryKind::Dir {
            add(fs, &path, FileUse::Other, found)?;
            continue;
        }
        let kind = classify_dir(&entry.name);
        let files = match fs.list(&path) {
            // A live owner removes what it has deleted.
            Err(e) if e.is_not_found() => continue,
            files => files?,
        };
        for file in files {
            let what = match kind {
                DirKind::Delete => FileUse::Deleted,
                DirKind::Stray | DirKind::Future(_) => FileUse::Marked,
                _ if file.name == crate::format::inventory::MARKER => FileUse::Other,
                DirKind::Log(_) if !crate::format::names::is_disguised(&file.name) => {
                    use_of(SegmentFile::parse(&file.name))
                }
                DirKind::ClusterMetadata => FileUse::ClusterMetadata,
                _ => FileUse::Other,
            };
            let path = path.join(&file.name);
            add(fs, &path, what, found)?;
            if file.name == crate::format::key_index::DIR {
                let is_live = matches!(kind, DirKind::Log(_));
                let what = if is_live { FileUse::Indexes } else { what };
                // Its owner may remove it at any time.
                for run in fs.list(&path).unwrap_or_default() {
                    add(fs, &path.join(&run.name), what, found)?;
                }
            }
        }
    }
    Ok(())
}

fn use_of(file: Option<SegmentFile>) -> FileUse {
    match file {
        None => FileUse::Other,
        Some(file) if file.state == FileState::Deleted => FileUse::Deleted,
        Some(file) => match file.kind {
            SegmentFileKind::Log => FileUse::Segments,
            SegmentFileKind::Snapshot => FileUse::Snapshots,
            _ => FileUse::Indexes,
        },
    }
}

fn add(
    fs: &dyn FileSystem,
    path: &Path,
    what: FileUse,
    found: &mut BTreeMap<FileUse, Taken>,
) -> Result<()> {
    match fs.stat(path) {
        Ok(stat) if stat.kind == EntryKind::File => {
            let taken = found.entry(what).or_default();
            taken.files += 1;
            taken.bytes += stat.len;
            taken.allocated_bytes += stat.allocated;
            Ok(())
        }
        Ok(_) => Ok(()),
        Err(e) if e.is_not_found() => Ok(()),
        Err(e) => Err(e),
    }
}
