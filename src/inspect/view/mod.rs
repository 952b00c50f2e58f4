//! Stable views of a log directory that another process may own. Verify and copy read through them.
//!
//! A [`View`] shows one partition directory as a crash at one instant would have left it: a fixed listing, open files of
//! fixed lengths, and checkpoint entries that fit them. Appends, rolls, retention and compaction do not change it.
//! [`LiveDir::read`] runs a reader on a view, and again on a new one if the log was truncated or moved meanwhile.
//!
//! Each attempt has these steps:
//!
//! 1. It lists the directory, opens the files and fixes their lengths. It starts again unless a second listing agrees.
//! 2. It reads the log's checkpoint entries before and after that, and uses the lower ones.
//! 3. If the directory is locked, it completes a swap in memory, by the rules of a load, and hides a batch that is being written.
//! 4. After the reader has run, it compares the writer history and the leader epochs, to detect reused offsets.

mod bound;
mod files;
mod lineage;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{
    CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE, REPLICA_FILE,
};
use crate::format::marker;
use crate::format::names::{DirKind, SegmentFile, SegmentFileKind, classify_dir};
use crate::io::{EntryKind, FileIdentity, FileSystem, exists};
use crate::log::settle_swaps;
use crate::manager::{ForeignCheckpoint, has_moved};
use crate::types::{Offset, TopicPartition};

pub(crate) use bound::{Bound, Listing};
pub(crate) use files::{Base, Files};
pub(crate) use lineage::Lineage;

/// How often a directory is listed until two listings agree.
const LISTINGS_MAX: usize = 200;
/// How often a reader starts again.
const READS_MAX: usize = 20;

/// A log directory, with its checkpoints as they were last read.
pub(crate) struct LiveDir<'a> {
    base: Base<'a>,
    path: PathBuf,
    /// Whether the caller knows that nobody else writes, and may hold the lock itself.
    is_idle: bool,
    recovery_points: ForeignCheckpoint,
    log_starts: ForeignCheckpoint,
    first_dirty: ForeignCheckpoint,
    high_watermarks: ForeignCheckpoint,
    replicas: ForeignCheckpoint,
    /// The views that [`Self::hold`] took, until they are read.
    held: BTreeMap<PathBuf, View<'a>>,
}

/// What the log directory says about one log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    /// Whether an owner is running, so that a change may be half done.
    pub(crate) is_live: bool,
    /// Whether the last owner has shut down cleanly.
    pub(crate) is_clean: bool,
    pub(crate) recovery_point: Option<Offset>,
    pub(crate) log_start: Option<Offset>,
    /// Whether the log start offset checkpoint is malformed.
    pub(crate) has_lost_log_starts: bool,
    pub(crate) first_dirty: Option<Offset>,
    pub(crate) high_watermark: Option<Offset>,
    /// Present if the directory lists the log as a replica.
    pub(crate) replica: Option<Offset>,
}

/// One partition directory at one instant.
pub(crate) struct View<'a> {
    pub(crate) dir: PathBuf,
    /// A file system in which `dir` does not change.
    pub(crate) files: Arc<Files<'a>>,
    pub(crate) facts: Facts,
    pub(crate) lineage: Lineage,
}

impl<'a> LiveDir<'a> {
    pub(crate) fn new(base: Base<'a>, path: &Path, is_idle: bool) -> Self {
        let checkpoint = |name| ForeignCheckpoint::new(path.join(name));
        Self {
            base,
            path: path.to_path_buf(),
            is_idle,
            recovery_points: checkpoint(RECOVERY_POINT_FILE),
            log_starts: checkpoint(LOG_START_FILE),
            first_dirty: checkpoint(CLEANER_FILE),
            high_watermarks: checkpoint(HIGH_WATERMARK_FILE),
            replicas: checkpoint(REPLICA_FILE),
            held: BTreeMap::new(),
        }
    }

    /// Whether an owner is running.
    pub(crate) fn is_live(&self) -> Result<bool> {
        Ok(!self.is_idle && self.base.fs().is_locked(&self.path.join(".lock"))?)
    }

    /// The present log start offset of a log.
    pub(crate) fn start_of(&mut self, partition: &TopicPartition) -> Result<Offset> {
        let (fs, dir) = (self.base.fs(), self.path.join(partition.to_string()));
        let first = first_offset(fs, &dir)?;
        Ok(first.max(self.log_starts.get(fs, partition)?.unwrap_or_default()))
    }

    /// Takes the view for the next [`Self::read`] of a log now, so that later deletions and compactions do not affect it. The view
    /// starts at the log's earlier `start`. Returns false if segments since then are gone.
    pub(crate) fn hold(&mut self, partition: &TopicPartition, start: Offset) -> Result<bool> {
        let dir = self.path.join(partition.to_string());
        let Some(mut view) = self.view(&dir, partition)? else {
            return Ok(true);
        };
        view.facts.log_start = view.facts.log_start.min(Some(start));
        let is_whole = first_offset(&*view.files, &dir)? <= start;
        self.held.insert(dir, view);
        Ok(is_whole)
    }

    /// As [`View::is_compacted_since`], for the view that [`Self::hold`] has taken.
    pub(crate) fn is_held_compacted_since(
        &self,
        partition: &TopicPartition,
        earlier: &Listing,
    ) -> Result<bool> {
        let view = self.held.get(&self.path.join(partition.to_string()));
        view.map_or(Ok(false), |view| view.is_compacted_since(earlier))
    }

    pub(crate) fn release_held(&mut self) {
        self.held.clear();
    }

    /// Runs `reader` on a view of the log in the subdirectory `dir`, until it has seen one state throughout. Returns `None`
    /// if the log is no longer there.
    pub(crate) fn read<T>(
        &mut self,
        dir: &Path,
        partition: &TopicPartition,
        mut reader: impl FnMut(&mut View<'a>) -> Result<T>,
    ) -> Result<Option<T>> {
        let mut last: Option<Error> = None;
        for _ in 0..READS_MAX {
            let Some(mut view) = self.view(dir, partition)? else {
                return Ok(None);
            };
            let outcome = reader(&mut view);
            let error = match view.check().and(outcome) {
                Err(e) if e.is_changed_meanwhile() => e,
                outcome => return outcome.map(Some),
            };
            if !view.facts.is_live && last.is_some_and(|last| last.message() == error.message()) {
                return Err(error);
            }
            last = Some(error);
        }
        let why = last.map(|e| e.message().to_owned()).unwrap_or_default();
        Err(busy(dir, &why))
    }

    fn view(&mut self, dir: &Path, partition: &TopicPartition) -> Result<Option<View<'a>>> {
        if let Some(view) = self.held.remove(dir) {
            return Ok(Some(view));
        }
        let mut why = String::new();
        for _ in 0..LISTINGS_MAX {
            match self.try_view(dir, partition) {
                Err(e) if !e.is_changed_meanwhile() => return Err(e),
                Err(_) if !exists(self.base.fs(), dir)? => return Ok(None),
                Err(e) => e.message().clone_into(&mut why),
                Ok(view) => return Ok(Some(view)),
            }
        }
        Err(busy(dir, &why))
    }

    fn try_view(&mut self, dir: &Path, partition: &TopicPartition) -> Result<View<'a>> {
        let (before, marker_before) = self.facts(partition)?;
        let lineage = Lineage::read(self.base.fs(), dir)?;
        let files = Files::open(self.base.clone(), dir)?;
        let (after, marker_after) = self.facts(partition)?;
        files.confirm()?;
        let is_live = before.is_live || after.is_live || marker_before != marker_after;
        // An offset rises after the records that it covers were written, and falls before they are truncated.
        let facts = Facts {
            is_live,
            is_clean: after.is_clean && !is_live,
            recovery_point: before.recovery_point.min(after.recovery_point),
            log_start: before.log_start.min(after.log_start),
            has_lost_log_starts: before.has_lost_log_starts || after.has_lost_log_starts,
            first_dirty: after.first_dirty.or(before.first_dirty),
            high_watermark: before.high_watermark.min(after.high_watermark),
            replica: after.replica.or(before.replica),
        };
        if is_live {
            if files.has_swap() {
                settle_swaps(&files, dir)?;
            }
            let [start, point] =
                [facts.log_start, facts.recovery_point].map(Option::unwrap_or_default);
            files.hide_unfinished_append(|from| {
                lineage.writers.has_flushed_from(from, start, point)
            })?;
        }
        Ok(View {
            dir: dir.to_path_buf(),
            files: Arc::new(files),
            facts,
            lineage,
        })
    }

    /// Also returns the identity of the clean-shutdown marker, which every owner replaces.
    fn facts(&mut self, partition: &TopicPartition) -> Result<(Facts, Option<FileIdentity>)> {
        let (is_live, fs) = (self.is_live()?, self.base.fs());
        let marker = match fs.stat(&self.path.join(marker::FILE)) {
            Err(e) if e.is_not_found() => None,
            stat => Some(stat?.identity),
        };
        let facts = Facts {
            is_live,
            is_clean: marker.is_some(),
            recovery_point: self.recovery_points.get(fs, partition)?,
            log_start: self.log_starts.get(fs, partition)?,
            has_lost_log_starts: self.log_starts.is_malformed(),
            first_dirty: self.first_dirty.get(fs, partition)?,
            high_watermark: self.high_watermarks.get(fs, partition)?,
            replica: self.replicas.get(fs, partition)?,
        };
        Ok((facts, marker))
    }
}

impl View<'_> {
    /// Fails with an error that [`Error::is_changed_meanwhile`] if the owner may have overwritten bytes of this view.
    pub(crate) fn check(&self) -> Result<()> {
        let now = Lineage::read(self.files.base(), &self.dir)?;
        match self.lineage.first_change(&now) {
            Some(offset) if !self.files.ends_by(offset)? => {
                Err(changed(&self.dir, "it was truncated or replaced"))
            }
            _ => Ok(()),
        }
    }
}

/// Where a log starts by its own files. The deletion of many segments stores its new start in the manifest before it removes any.
fn first_offset(fs: &dyn FileSystem, dir: &Path) -> Result<Offset> {
    let files = fs
        .list(dir)?
        .into_iter()
        .filter_map(|entry| SegmentFile::parse(&entry.name));
    let logs = files.filter(|file| *file == SegmentFile::live(file.offset, SegmentFileKind::Log));
    let first_base = logs.map(|file| file.offset).min().unwrap_or_default();
    Ok(first_base.max(crate::log::manifest_file::read(fs, dir)?.log_start))
}

fn changed(path: &Path, how: &str) -> Error {
    let text = format!("{} changed while it was read: {how}", path.display());
    Error::new(ErrorKind::KafkaStorage, text).as_cut_meanwhile()
}

fn busy(dir: &Path, why: &str) -> Error {
    let text = format!("the log keeps changing; try again when its owner is less busy: {why}");
    Error::new(ErrorKind::Busy, text).in_file(dir)
}

/// The partitions in `dirs`, including one that moves between them meanwhile.
pub(crate) fn partitions(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
) -> Result<BTreeSet<TopicPartition>> {
    let mut found = BTreeSet::new();
    // Twice, because a log may move to a directory that was just listed.
    for dir in dirs.iter().chain(dirs.iter().rev().skip(1)) {
        for entry in fs.list(dir)? {
            if let DirKind::Log(partition) = classify_dir(&entry.name)
                && entry.kind != EntryKind::File
            {
                found.insert(partition);
            }
        }
    }
    Ok(found)
}

/// The indexes of the directories that hold a partition now. The original of a finished move does not count.
pub(crate) fn holders(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    partition: &TopicPartition,
) -> Result<Vec<usize>> {
    let name = partition.to_string();
    let list = || -> Result<Vec<usize>> {
        let mut found = Vec::new();
        for (index, dir) in dirs.iter().enumerate() {
            if exists(fs, &dir.join(&name))? && found.iter().all(|&at: &usize| dirs[at] != *dir) {
                found.push(index);
            }
        }
        Ok(found)
    };
    let first = list()?;
    if first.len() == 1 {
        return Ok(first);
    }
    let mut moved = Vec::new();
    for index in first {
        if has_moved(fs, &dirs[index].join(&name))? {
            moved.push(index);
        }
    }
    // A move may have passed between two of the questions.
    let mut found = list()?;
    if found.len() > 1 {
        found.retain(|index| !moved.contains(index));
    }
    Ok(found)
}
