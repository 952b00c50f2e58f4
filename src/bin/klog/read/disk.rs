//! The disk space that the entries of a log directory occupy.

use std::path::{Path, PathBuf};

use klog::unstable::format::names::{DirKind, classify_dir, parse_topic_partition};
use klog::unstable::io::EntryKind;
use klog::{FileSystem, RealFs, Result};

use crate::output::units;

/// Deeper than any of Kafka's or klog's files. It also ends a loop of symbolic links.
pub(crate) const DEPTH_MAX: usize = 4;

/// The space that the files at or below `path` occupy. Holes, as in preallocated indexes, occupy none.
pub(crate) fn allocated(path: &Path, depth: usize) -> Result<u64> {
    let bytes = RealFs.stat(path).and_then(|stat| {
        if stat.kind != EntryKind::Dir || depth == 0 {
            return Ok(stat.allocated);
        }
        RealFs
            .list(path)?
            .iter()
            .map(|entry| allocated(&path.join(&entry.name), depth - 1))
            .sum()
    });
    // A running broker deletes files.
    bytes.or_else(|e| if e.is_not_found() { Ok(0) } else { Err(e) })
}

/// Names the stray logs, which use space but are never loaded.
pub(crate) fn mention_strays(dirs: &[PathBuf]) {
    for dir in dirs {
        for entry in RealFs.list(dir).unwrap_or_default() {
            if classify_dir(&entry.name) == DirKind::Stray {
                let path = dir.join(entry.name);
                let size = allocated(&path, DEPTH_MAX).map_or_else(|e| e.to_string(), units::bytes);
                eprintln!(
                    "klog: {} ({size}) is a stray log and was skipped: the broker set it aside because its metadata does not assign it here",
                    path.display()
                );
            }
        }
    }
}

/// The deleted logs that await removal. A topic's name is shortened in them if it is very long.
pub(crate) fn deleted_logs(dirs: &[PathBuf]) -> Vec<(klog::TopicPartition, PathBuf)> {
    let mut found = Vec::new();
    for dir in dirs {
        for entry in RealFs.list(dir).unwrap_or_default() {
            if classify_dir(&entry.name) == DirKind::Delete
                && let Some((name, _)) = entry.name.to_string_lossy().rsplit_once('.')
            {
                found.extend(parse_topic_partition(name).map(|log| (log, dir.join(&entry.name))));
            }
        }
    }
    found.sort();
    found
}
