//! Classifies the entries of a partition directory, and reads its topic id.
//!
//! Only names in Kafka's format are segment files. Unknown entries are reported and never changed. Implements
//! tests/spec/log.md 8.1, tests/spec/manager.md 1.7, and docs/reference/compatibility.md D38 and D54.

use std::path::Path;

use super::super::report::{FindingKind, LoadNotes};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{QUARANTINE_DIR, SegmentFile, SegmentFileKind, is_disguised};
use crate::format::uuid::Uuid;
use crate::format::{
    epoch_checkpoint, key_index, log_properties, partition_metadata, writer_history,
};
use crate::io::{DirEntry, EntryKind, FileSystem, SMALL_FILE_BYTES_MAX, read_parsed};

/// Lists the segment files in `dir`, including indexes and producer snapshots, sorted by offset and kind.
pub(in crate::log) fn list_segment_files(
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<Vec<SegmentFile>> {
    Ok(segment_files(&fs.list(dir)?))
}

/// Returns the segment files among `entries`, sorted by offset and kind. It omits klog's manifest and roll marker. These two are
/// *disguised*: they are named like deleted indexes, so that Kafka, which would not keep them up to date, removes them.
pub(super) fn segment_files(entries: &[DirEntry]) -> Vec<SegmentFile> {
    let mut files: Vec<SegmentFile> = entries
        .iter()
        .filter(|entry| entry.kind == EntryKind::File && !is_disguised(&entry.name))
        .filter_map(|entry| SegmentFile::parse(&entry.name))
        .collect();
    files.sort();
    files
}

/// Adds a finding for each entry that belongs neither to Kafka nor to klog. Loading ignores these (tests/spec/hard-cases.md HC21).
pub(super) fn note_foreign_entries(entries: &[DirEntry], notes: &mut LoadNotes) {
    let mut sorted: Vec<_> = entries.iter().collect();
    sorted.sort_by(|a, b| a.name.cmp(&b.name));
    for entry in sorted {
        let is_known = entry.kind == EntryKind::File
            && (SegmentFile::parse(&entry.name).is_some() || is_metadata_file(&entry.name));
        if !is_known && entry.name != QUARANTINE_DIR && entry.name != key_index::DIR {
            let text = format!("left {} alone: no file of Kafka's", entry.name.display());
            notes.note(FindingKind::Ignored, text);
        }
    }
}

/// Whether `name` is one of the checkpoint and metadata files of a partition, or the temporary file of one.
fn is_metadata_file(name: &std::ffi::OsStr) -> bool {
    let name = name.to_string_lossy();
    let plain = name.strip_suffix(".tmp").unwrap_or(&name);
    plain == epoch_checkpoint::FILE
        || plain == partition_metadata::FILE
        || plain == log_properties::FILE
        || plain == crate::format::manifest::FILE
        || plain == writer_history::FILE
        || plain == crate::format::outdated::FILE
        || crate::format::group_file::is_own(plain.as_ref())
        || plain == log_properties::NEW_FILE
        || name == partition_metadata::CORRUPT_FILE
}

/// Reads the topic id from `partition.metadata`. A malformed file is renamed to `.corrupt`, and the log then has no topic id
/// (docs/reference/compatibility.md D54).
pub(super) fn read_topic_id(
    fs: &dyn FileSystem,
    dir: &Path,
    notes: &mut LoadNotes,
) -> Result<Option<Uuid>> {
    let path = dir.join(partition_metadata::FILE);
    let read = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, partition_metadata::parse)?;
    let Some(parsed) = read else {
        return Ok(None);
    };
    match parsed {
        Ok(id) => Ok(Some(id)),
        Err(e) => {
            fs.rename(&path, &dir.join(partition_metadata::CORRUPT_FILE))?;
            fs.sync_dir(dir)?;
            let text = format!(
                "renamed {} to {}: {e}",
                partition_metadata::FILE,
                partition_metadata::CORRUPT_FILE
            );
            notes.note(FindingKind::Repaired, text);
            Ok(None)
        }
    }
}

/// Fails if a `.log` file is a dangling symbolic link. Loading would treat its records as deleted, and could reuse their offsets.
pub(super) fn check_links(fs: &dyn FileSystem, dir: &Path, entries: &[DirEntry]) -> Result<()> {
    for entry in entries {
        if entry.kind == EntryKind::Other
            && let Some(file) = SegmentFile::parse(&entry.name)
            && file == SegmentFile::live(file.offset, SegmentFileKind::Log)
        {
            check_link(fs, dir, entry)?;
        }
    }
    Ok(())
}

/// Fails if an entry of `dir` is a dangling symbolic link. A listing reports such a link as [`EntryKind::Other`].
pub(crate) fn check_link(fs: &dyn FileSystem, dir: &Path, entry: &DirEntry) -> Result<()> {
    if entry.kind != EntryKind::Other {
        return Ok(());
    }
    let path = dir.join(&entry.name);
    if fs.stat(&path).is_ok() {
        return Ok(());
    }
    let text = format!(
        "{} is a dangling symbolic link: mount or restore its target, or delete the link",
        path.display()
    );
    Err(Error::new(ErrorKind::KafkaStorage, text).in_file(&path))
}
