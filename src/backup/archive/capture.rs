//! Fixes what an archive will hold, before its first byte is written.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use super::capture_log::{CapturedLog, Content, capture_log, corruption_in};
use crate::backup::instant::Bounds;
use crate::backup::sources::Sources;
use crate::backup::state::DirFile;
use crate::backup::{ROUNDS_MAX, failure, has_positions};
use crate::config::Resolved;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{self, LOG_START_FILE, Offsets};
use crate::format::journal::USED_FILE;
use crate::format::names::{
    CLUSTER_METADATA_TOPIC, REMOTE_INDEX_CACHE, SegmentFile, SegmentFileKind,
};
use crate::format::store_file::StoreFile;
use crate::format::{dir_limit, incomplete, meta_properties};
use crate::inspect::verify::kraft::check_snapshot;
use crate::inspect::view::{holders, partitions};
use crate::inspect::{Selection, ensure_is_dir};
use crate::io::{EntryKind, FileSystem, absolute, exists, make_room_for_files, read_file};
use crate::log::{Finding, check_link};
use crate::types::{ProducerId, TopicPartition};

/// Log directories as they were at one instant. Their segments are open, so their owner may delete or replace them.
pub struct Capture {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dirs: Vec<CapturedDir>,
    /// In the order in which they were read.
    pub(super) logs: Vec<CapturedLog>,
    pub(super) findings: Vec<Finding>,
}

/// What a log directory has besides its logs and checkpoints.
pub(super) struct CapturedDir {
    pub(super) path: PathBuf,
    pub(super) files: Vec<(String, Content)>,
    /// The recovery points of the logs that it has lost.
    pub(super) lost_ends: Offsets,
    /// The folder marks the logs as tiered where the broker's metadata is stored elsewhere.
    pub(super) has_remote_index_cache: bool,
}

impl Capture {
    /// Chooses the ends of all logs in `dirs`, and opens their segments. Raises the process's soft limit on descriptors.
    pub fn take(fs: &Arc<dyn FileSystem>, dirs: &[PathBuf], config: &Resolved) -> Result<Self> {
        let selection = Selection::new(resolve(&**fs, dirs)?, Vec::new());
        if fs.uses_descriptors() {
            make_room_for_files(count_segments(&**fs, &selection.dirs)?)
                .map_err(|e| e.context("a backup keeps every segment open until it is written"))?;
        }
        for round in 1..=ROUNDS_MAX {
            let (mut sources, findings) = Sources::open(fs, &selection, config)?;
            sources.keep_segments_open();
            let mut capture = Self {
                fs: Arc::clone(&sources.fs),
                dirs: Vec::new(),
                logs: Vec::new(),
                findings,
            };
            sources.report(&mut capture.findings)?;
            sources.choose_instant(round > 1, &mut capture.findings)?;
            capture.add_logs(&mut sources)?;
            let is_one_instant = sources.is_one_instant();
            if is_one_instant || !has_atomic_writes(&sources)? {
                for from in 0..selection.dirs.len() {
                    capture.add_dir(&mut sources, from)?;
                }
                return Ok(capture);
            }
        }
        let text = "the archive would hold part of an atomic write, because logs were moved, truncated or compacted, or their \
                    owner was restarted, during each attempt; run the backup again";
        Err(Error::new(ErrorKind::Busy, text))
    }

    /// The total size of the logs' files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.logs.iter().map(CapturedLog::bytes).sum()
    }

    /// For each log of a running broker, a producer whose transaction was in progress. The archive may have only a part of it.
    #[must_use]
    pub fn transactions(&self) -> Vec<(TopicPartition, ProducerId)> {
        let mut found = Vec::new();
        for log in &self.logs {
            if let Some(producer_id) = log.transaction {
                found.push((log.partition.clone(), producer_id));
            }
        }
        found
    }

    /// The committed offsets are read before all other logs, so they are never ahead of a record.
    fn add_logs(&mut self, sources: &mut Sources<'_>) -> Result<()> {
        let bounded = sources.bounds.iter().flat_map(Bounds::keys);
        let all = sources.planned.iter().chain(bounded).cloned();
        let (offsets, mut others): (BTreeSet<_>, BTreeSet<_>) = all.partition(has_positions);
        for partition in &offsets {
            self.add_log(sources, partition)?;
        }
        if sources.bounds.is_none() {
            // Those offsets may rely on records in a log that was created since the start.
            let now = partitions(&*self.fs, &sources.selection.dirs)?;
            others.extend(
                now.into_iter()
                    .filter(|partition| !has_positions(partition)),
            );
        }
        for partition in &others {
            self.add_log(sources, partition)?;
        }
        Ok(())
    }

    /// Reads a log from whichever directory holds it. One that was deleted meanwhile is left out.
    fn add_log(&mut self, sources: &mut Sources<'_>, partition: &TopicPartition) -> Result<()> {
        let dirs = &sources.selection.dirs;
        while let Some(&from) = holders(&*self.fs, dirs, partition)?.first() {
            if self.add_log_of(sources, from, partition)? {
                return Ok(());
            }
        }
        let link = crate::io::DirEntry {
            name: partition.to_string().into(),
            kind: EntryKind::Other,
        };
        for dir in dirs {
            if self.fs.list(dir)?.contains(&link)
                && let Err(e) = check_link(&*self.fs, dir, &link)
            {
                self.findings.push(failure(dir, Some(partition), &e));
            }
        }
        Ok(())
    }

    /// Returns false if the directory `from` does not have the log.
    fn add_log_of(
        &mut self,
        sources: &mut Sources<'_>,
        from: usize,
        partition: &TopicPartition,
    ) -> Result<bool> {
        let captured = capture_log(sources, from, partition).map_err(|e| e.context(partition))?;
        let Some((log, findings)) = captured else {
            return Ok(false);
        };
        self.logs.push(log);
        self.findings.extend(findings);
        Ok(true)
    }

    /// Follows the logs, so that the broker's metadata and the store's file know all of them.
    fn add_dir(&mut self, sources: &mut Sources<'_>, from: usize) -> Result<()> {
        let path = &sources.selection.dirs[from];
        let metadata = TopicPartition::new(CLUSTER_METADATA_TOPIC, 0);
        if exists(&*self.fs, &path.join(metadata.to_string()))? {
            self.add_log_of(sources, from, &metadata)?;
        }
        let fs = &*sources.fs;
        // Without this checkpoint, deleted records return.
        let log_starts = read_file(fs, &path.join(LOG_START_FILE))?.unwrap_or_default();
        let log_starts = checkpoint::parse(&log_starts);
        let mut damage = Vec::from_iter(corruption_in(LOG_START_FILE.as_ref(), log_starts));
        let mut files = Vec::new();
        for file in DirFile::ALL {
            let name = file.name();
            let Some(content) = read_file(fs, &path.join(name))? else {
                continue;
            };
            let checked = match file {
                DirFile::MetaProperties => meta_properties::parse(&content).map(drop),
                DirFile::Bootstrap => check_snapshot(fs, &path.join(name)),
                DirFile::AtomicWrites | DirFile::History => Ok(()),
                DirFile::Store => StoreFile::parse(&content).map(drop),
                DirFile::Limit => dir_limit::parse(&content).map(drop),
            };
            damage.extend(corruption_in(name.as_ref(), checked));
            files.push((name.to_owned(), Content::Memory(content)));
        }
        let failures = damage.iter().map(|e| failure(path, None, e));
        self.findings.extend(failures);
        // As in a copy, the restored directory goes on saying what it lacks.
        let source = &sources.dirs[from];
        let mut unfinished = source.unfinished.clone();
        for name in source.losses.keys() {
            if exists(fs, &path.join(name))? {
                unfinished.add(name, source.hash);
            } else {
                unfinished.add_lost(name);
            }
        }
        if !unfinished.is_empty() {
            let content = Content::Memory(unfinished.write());
            files.push((incomplete::FILE.to_owned(), content));
        }
        self.dirs.push(CapturedDir {
            path: path.clone(),
            files,
            lost_ends: source.lost_ends.clone(),
            has_remote_index_cache: exists(fs, &path.join(REMOTE_INDEX_CACHE))?,
        });
        Ok(())
    }
}

/// Returns the absolute paths of existing, distinct directories.
fn resolve(fs: &dyn FileSystem, dirs: &[PathBuf]) -> Result<Vec<PathBuf>> {
    if dirs.is_empty() {
        return Err(Error::invalid_argument("a backup needs a log directory"));
    }
    let mut seen = BTreeSet::new();
    for dir in dirs {
        ensure_is_dir(fs, dir)?;
        if !seen.insert(fs.canonicalize(dir)?) {
            let text = format!("{} is named twice; name it once", dir.display());
            return Err(Error::invalid_argument(text));
        }
    }
    dirs.iter().map(|dir| absolute(dir)).collect()
}

fn count_segments(fs: &dyn FileSystem, dirs: &[PathBuf]) -> Result<usize> {
    let mut count = 0;
    for dir in dirs {
        for log in fs.list(dir)? {
            // Reading the log reports a folder that cannot be listed.
            for entry in fs.list(&dir.join(log.name)).unwrap_or_default() {
                let file = SegmentFile::parse(&entry.name);
                count += usize::from(file.is_some_and(|file| file.kind == SegmentFileKind::Log));
            }
        }
    }
    Ok(count)
}

/// Whether the logs fit together only at one instant. Ask after reading them: the first atomic write may come meanwhile.
fn has_atomic_writes(sources: &Sources<'_>) -> Result<bool> {
    for dir in &sources.selection.dirs {
        if exists(&*sources.fs, &dir.join(USED_FILE))? {
            return Ok(true);
        }
    }
    Ok(false)
}
