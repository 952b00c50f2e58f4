//! Compares a log directory that `copy` has written with its [`Inventory`].
//!
//! An owner changes files without updating the inventory, but first deletes the [`MARKER`] of each log that it loads. So:
//!
//! - A log is compared only while it has its marker.
//! - The set of logs and the directory's own files are compared only while every listed log that exists has its marker.
//!
//! An interrupted upload or download can lack markers too. A log counts as marked if [`Comparison::is_cut_off`] shows that.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use super::verify::kraft::{BOOTSTRAP, QUORUM_STATE, snapshot_end};
use crate::error::{ErrorKind, Result};
use crate::format::checkpoint::{
    CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE, REPLICA_FILE,
};
use crate::format::crc::crc32c_append;
use crate::format::inventory::{FILE, Inventory, Item, MARKER};
use crate::format::names::{
    DirKind, SegmentFile, SegmentFileKind, classify_dir, parse_topic_partition,
};
use crate::format::{
    dir_limit, epoch_checkpoint, group_file, history, journal, log_properties, meta_properties,
    partition_metadata, store_file, writer_history,
};
use crate::io::{EntryKind, FileSystem, OpenMode, exists, read_parsed};
use crate::segment::{BatchReader, Consumer};
use crate::types::{Offset, TopicPartition, to_usize};

/// Enough for about four million files.
const BYTES_MAX: u64 = 256 << 20;
const PIECE_BYTES: u64 = 256 << 10;

/// The files of a log directory itself that an inventory lists. The clean-shutdown marker is left out, because it only saves time.
pub(crate) const DIR_FILES: [&str; 11] = [
    BOOTSTRAP,
    CLEANER_FILE,
    HIGH_WATERMARK_FILE,
    LOG_START_FILE,
    RECOVERY_POINT_FILE,
    REPLICA_FILE,
    history::FILE,
    journal::USED_FILE,
    dir_limit::FILE,
    meta_properties::FILE,
    store_file::FILE,
];

/// How a directory differs from its inventory.
#[derive(Default)]
pub(crate) struct Differences {
    pub(crate) losses: Vec<Difference>,
    /// Files and logs that are not part of the backup, usually those of an earlier one. Readers must ignore them.
    pub(crate) unlisted: Vec<Difference>,
    /// Why an intact inventory was not used.
    pub(crate) unsupported: Option<String>,
}

pub(crate) struct Difference {
    pub(crate) path: PathBuf,
    pub(crate) partition: Option<TopicPartition>,
    pub(crate) text: String,
}

/// Returns `None` if `dir` has no inventory. The inner error is that of its content.
pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Result<Inventory>>> {
    let path = dir.join(FILE);
    if !exists(fs, &path)? {
        return Ok(None);
    }
    read_parsed(fs, &path, BYTES_MAX, Inventory::parse)
}

/// Whether no owner has loaded the log in the partition directory `dir` since it was copied.
pub(crate) fn has_marker(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    exists(fs, &dir.join(MARKER))
}

fn is_log(name: &str) -> bool {
    let kind = classify_dir(OsStr::new(name));
    matches!(kind, DirKind::Log(_) | DirKind::ClusterMetadata) && !name.contains(['/', '\n', '\r'])
}

/// The names of the partition directories in `dir` that an inventory can list.
pub(crate) fn log_names(fs: &dyn FileSystem, dir: &Path) -> Result<BTreeSet<String>> {
    let entries = fs.list(dir)?.into_iter();
    let dirs = entries.filter(|entry| entry.kind == EntryKind::Dir);
    let names = dirs.filter_map(|entry| entry.name.into_string().ok());
    Ok(names.filter(|name| is_log(name)).collect())
}

/// The names of the files in the partition directory `dir` that loading the log may use.
pub(crate) fn file_names(fs: &dyn FileSystem, dir: &Path) -> Result<BTreeSet<String>> {
    const NAMES: [&str; 6] = [
        QUORUM_STATE,
        epoch_checkpoint::FILE,
        log_properties::FILE,
        log_properties::NEW_FILE,
        partition_metadata::FILE,
        writer_history::FILE,
    ];
    let is_used = |name: &OsStr| {
        NAMES.map(OsStr::new).contains(&name)
            || SegmentFile::parse(name).is_some() && name != MARKER
            || group_file::group_of(name).is_some()
            || snapshot_end(name).is_some()
    };
    let entries = fs.list(dir)?.into_iter();
    let files = entries.filter(|entry| entry.kind == EntryKind::File && is_used(&entry.name));
    Ok(files
        .filter_map(|entry| entry.name.into_string().ok())
        .collect())
}

/// Reads a whole file, and returns its length and checksum.
pub(crate) fn measure(fs: &dyn FileSystem, path: &Path) -> Result<Item> {
    measure_from(fs, path, 0, 0)
}

/// As [`measure`], without reading the bytes before the position `start`, whose checksum is `crc32c`.
pub(crate) fn measure_from(
    fs: &dyn FileSystem,
    path: &Path,
    start: u64,
    mut crc32c: u32,
) -> Result<Item> {
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.len()?;
    let mut piece = vec![0; to_usize(len.saturating_sub(start).min(PIECE_BYTES))];
    for at in (start..len).step_by(to_usize(PIECE_BYTES)) {
        let read = file.read_at(&mut piece, at)?;
        crc32c = crc32c_append(crc32c, &piece[..read]);
    }
    Ok(Item::File { len, crc32c })
}

/// Compares `only` these logs of `dir` with its inventory, or everything if none is named. `is_live` says whether another process has
/// locked the directory.
pub(crate) fn compare(
    fs: &dyn FileSystem,
    dir: &Path,
    only: &[TopicPartition],
    is_live: &dyn Fn() -> Result<bool>,
) -> Result<Differences> {
    // Whoever changes the directory first removes the inventory or a marker.
    let state = || -> Result<Option<_>> {
        let identity = match fs.stat(&dir.join(FILE)) {
            Err(e) if e.is_not_found() => return Ok(None),
            stat => stat?.identity,
        };
        if is_live()? {
            return Ok(None);
        }
        let mut logs = BTreeMap::new();
        for name in log_names(fs, dir)? {
            // The readers of a log report that it is inaccessible.
            let is_marked = has_marker(fs, &dir.join(&name)).unwrap_or(false);
            logs.insert(name, is_marked);
        }
        Ok(Some((identity, logs)))
    };
    let before = state()?;
    let Some((_, logs)) = &before else {
        return Ok(Differences::default());
    };
    let mut comparison = Comparison {
        fs,
        dir,
        found: Differences::default(),
    };
    let compared = comparison.run(logs, only);
    if state()? != before {
        return Ok(Differences::default());
    }
    compared.map(|()| comparison.found)
}

struct Comparison<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
    found: Differences,
}

impl Comparison<'_> {
    /// `logs` says for each partition directory whether it has its marker.
    fn run(&mut self, logs: &BTreeMap<String, bool>, only: &[TopicPartition]) -> Result<()> {
        let inventory = match read(self.fs, self.dir)? {
            None => return Ok(()),
            Some(Ok(inventory)) => inventory,
            Some(Err(_)) if !logs.values().any(|is_marked| *is_marked) => return Ok(()),
            Some(Err(e)) if e.kind() == ErrorKind::Unsupported => {
                self.found.unsupported = Some(format!("{FILE} is not used: {e}"));
                return Ok(());
            }
            Some(Err(e)) => {
                self.lose(FILE, format!("{FILE} is corrupt: {e}"));
                return Ok(());
            }
        };
        let listed: BTreeSet<&str> = inventory.folders().filter(|name| is_log(name)).collect();
        let named: BTreeSet<_> = only.iter().map(ToString::to_string).collect();
        let (mut has_marked, mut has_unmarked) = (false, false);
        for (name, is_marked) in logs {
            if !listed.contains(&name.as_str()) {
                continue;
            }
            let is_marked = *is_marked || self.is_cut_off(&inventory, name)?;
            has_unmarked |= !is_marked;
            // klog never loads the metadata log, so its marker says nothing about the other logs.
            has_marked |= is_marked && is_partition(name);
            if is_marked && (only.is_empty() || named.contains(name)) {
                self.compare_log(&inventory, name)?;
            }
        }
        let is_unopened = has_marked || self.lacks(&inventory, RECOVERY_POINT_FILE)?;
        if !only.is_empty() || has_unmarked || !is_unopened {
            return Ok(());
        }
        for name in listed.iter().filter(|name| !logs.contains_key(**name)) {
            self.lose(name, format!("{name} is missing, but {FILE} lists it"));
        }
        for (name, is_marked) in logs {
            if has_marked && *is_marked && is_partition(name) && !listed.contains(&name.as_str()) {
                self.ignore(name);
            }
        }
        for name in DIR_FILES {
            if let Some(item) = inventory.items.get(name) {
                self.compare_file(name, *item);
            }
        }
        Ok(())
    }

    /// Whether a file is listed and missing.
    fn lacks(&self, inventory: &Inventory, name: &str) -> Result<bool> {
        Ok(inventory.items.contains_key(name) && !exists(self.fs, &self.dir.join(name))?)
    }

    /// Whether a log lacks its marker because a transfer has stopped. Every owner leaves a recovery point checkpoint. One that
    /// leaves it unchanged also leaves the leader epoch checkpoints, which follow the markers in the order of names.
    fn is_cut_off(&self, inventory: &Inventory, log: &str) -> Result<bool> {
        if self.lacks(inventory, RECOVERY_POINT_FILE)? {
            return Ok(true);
        }
        let Some(listed) = inventory.items.get(RECOVERY_POINT_FILE) else {
            return Ok(false);
        };
        Ok(
            self.lacks(inventory, &format!("{log}/{}", epoch_checkpoint::FILE))?
                && measure(self.fs, &self.dir.join(RECOVERY_POINT_FILE))? == *listed,
        )
    }

    fn compare_log(&mut self, inventory: &Inventory, log: &str) -> Result<()> {
        let dir = self.dir.join(log);
        let mut unlisted = file_names(self.fs, &dir)?;
        let mut segments = Vec::new();
        for (name, item) in inventory.files_in(log) {
            // A consumer commits to its group file without loading the log as an owner.
            if !unlisted.remove(name) || group_file::group_of(OsStr::new(name)).is_none() {
                self.compare_file(&format!("{log}/{name}"), item);
            }
            segments.extend(segment_base(name).map(|base| (base, name)));
        }
        segments.sort();
        // The consumers of a history create their files between its updates.
        if exists(self.fs, &self.dir.join(history::FILE))? {
            unlisted.retain(|name| group_file::group_of(OsStr::new(name)).is_none());
        }
        let mut listed_end = None;
        for name in &unlisted {
            let path = format!("{log}/{name}");
            if let Some(base) = segment_base(name) {
                let end = *listed_end.get_or_insert_with(|| {
                    let (base, last) = *segments.last()?;
                    // If this fails, the segment has been reported above.
                    let end = self.end_of(&dir.join(last), base).ok()?;
                    Some(end.unwrap_or(base))
                });
                if let Some(end) = end
                    && self.end_of(&dir.join(name), base)? > Some(end)
                {
                    let text = format!(
                        "{path} has records beyond offset {end}, where the log ends according to {FILE}"
                    );
                    self.lose(&path, text);
                }
            }
            self.ignore(&path);
        }
        Ok(())
    }

    /// The offset after the last batch of a segment, if it has any.
    fn end_of(&self, path: &Path, base: Offset) -> Result<Option<Offset>> {
        let file = self.fs.open(path, OpenMode::Read)?;
        let mut reader =
            BatchReader::of_file(&file, file.len()?, base..Offset::MAX, Consumer::Lookup);
        let mut end = None;
        while let Some(batch) = reader.next_intact()? {
            end = Some(batch.header.last_offset.saturating_next());
        }
        Ok(end)
    }

    fn compare_file(&mut self, name: &str, listed: Item) {
        let Item::File { len, .. } = listed else {
            return;
        };
        let path = self.dir.join(name);
        let problem = match self.fs.stat(&path) {
            Err(e) if e.is_not_found() => format!("is missing, but {FILE} lists it"),
            Ok(stat) if stat.len != len => {
                format!("has {} bytes, but {FILE} lists {len}", stat.len)
            }
            _ => match measure(self.fs, &path) {
                Ok(found) if found == listed => return,
                Ok(_) => format!("does not have the checksum that {FILE} lists"),
                Err(e) => format!("cannot be compared with {FILE}: {e}"),
            },
        };
        self.lose(name, format!("{name} {problem}"));
    }

    fn lose(&mut self, name: &str, text: String) {
        let difference = self.difference(name, text);
        self.found.losses.push(difference);
    }

    fn ignore(&mut self, name: &str) {
        let text = format!("{name} is not part of the backup: {FILE} does not list it");
        let difference = self.difference(name, text);
        self.found.unlisted.push(difference);
    }

    /// `name` is a path below the log directory.
    fn difference(&self, name: &str, text: String) -> Difference {
        let first = name.split('/').next().filter(|first| is_log(first));
        Difference {
            path: self.dir.join(name),
            partition: first.and_then(parse_topic_partition),
            text,
        }
    }
}

fn is_partition(name: &str) -> bool {
    matches!(classify_dir(OsStr::new(name)), DirKind::Log(_))
}

fn segment_base(name: &str) -> Option<Offset> {
    let file = SegmentFile::parse(OsStr::new(name))?;
    (file == SegmentFile::live(file.offset, SegmentFileKind::Log)).then_some(file.offset)
}
