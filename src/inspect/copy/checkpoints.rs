//! The checkpoints of both sides of a copy. Each file is read once and rewritten a few times, however many logs there are.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::Result;
use crate::format::checkpoint::{Buffered, CLEANER_FILE, LOG_START_FILE, RECOVERY_POINT_FILE};
use crate::format::names::SegmentFileKind;
use crate::inspect::read_offsets;
use crate::io::{FileSystem, replace_file};
use crate::log::Log;
use crate::manager::ForeignCheckpoint;
use crate::segment::path_of;
use crate::types::{Offset, TopicPartition};

/// A checkpoint in the target, which the copy has locked.
struct Own {
    path: PathBuf,
    offsets: Buffered,
}

impl Own {
    fn read(fs: &dyn FileSystem, path: PathBuf) -> Result<Self> {
        let offsets = Buffered::new(read_offsets(fs, &path)?);
        Ok(Self { path, offsets })
    }

    fn flush(&mut self, fs: &dyn FileSystem) -> Result<()> {
        let write = |content: Vec<u8>| replace_file(fs, &self.path, &content);
        self.offsets.flush(write)
    }

    /// Sets an entry. The write may wait, unless the old entry is above `limit` and so claims too much of the new copy.
    fn set(
        &mut self,
        fs: &dyn FileSystem,
        partition: &TopicPartition,
        offset: Option<Offset>,
        limit: Option<Offset>,
    ) -> Result<()> {
        if self.offsets.set(partition, offset) > limit || self.offsets.is_due() {
            self.flush(fs)?;
        }
        Ok(())
    }
}

pub(super) struct Checkpoints {
    fs: Arc<dyn FileSystem>,
    target: PathBuf,
    source_starts: ForeignCheckpoint,
    source_cleaned: ForeignCheckpoint,
    starts: Own,
    cleaned: Own,
    recovery_points: Own,
    /// The logs to copy, until their recovery points have been lowered in advance.
    upcoming: Vec<Arc<Log>>,
    /// The former recovery points of those logs whose copies have not changed since.
    unchanged: BTreeMap<TopicPartition, Offset>,
}

impl Checkpoints {
    pub(super) fn read(
        fs: &Arc<dyn FileSystem>,
        source: &Path,
        target: &Path,
        logs: Vec<Arc<Log>>,
    ) -> Result<Self> {
        let own = |name| Own::read(&**fs, target.join(name));
        Ok(Self {
            fs: Arc::clone(fs),
            target: target.to_path_buf(),
            source_starts: ForeignCheckpoint::new(source.join(LOG_START_FILE)),
            source_cleaned: ForeignCheckpoint::new(source.join(CLEANER_FILE)),
            starts: own(LOG_START_FILE)?,
            cleaned: own(CLEANER_FILE)?,
            recovery_points: own(RECOVERY_POINT_FILE)?,
            upcoming: logs,
            unchanged: BTreeMap::new(),
        })
    }

    pub(super) fn source_first_dirty(&mut self, log: &Log) -> Result<Option<Offset>> {
        self.source_cleaned.get(&*self.fs, log.partition())
    }

    pub(super) fn target_start(&self, log: &Log) -> Option<Offset> {
        self.starts.offsets.get(log.partition())
    }

    /// Makes the next load recover the copy of `log` from `offset` on. This is durable before the copy changes, so the first
    /// write also lowers the recovery points of the other logs that are likely to change.
    pub(super) fn recover_from(&mut self, log: &Log, offset: Offset) -> Result<()> {
        if self.lower_recovery_point(log, offset).is_some() {
            for other in std::mem::take(&mut self.upcoming) {
                if let Some(offset) = self.first_resized(&other)
                    && let Some(former) = self.lower_recovery_point(&other, offset)
                {
                    self.unchanged.insert(other.partition().clone(), former);
                }
            }
        }
        self.unchanged.remove(log.partition());
        self.recovery_points.flush(&*self.fs)
    }

    /// Returns the former recovery point, if it was above `offset`.
    fn lower_recovery_point(&mut self, log: &Log, offset: Offset) -> Option<Offset> {
        let points = &mut self.recovery_points.offsets;
        points.get(log.partition()).filter(|old| *old > offset)?;
        points.set(log.partition(), Some(offset))
    }

    /// The base offset of the first segment that the target lacks, or holds with another size.
    fn first_resized(&self, log: &Log) -> Option<Offset> {
        let dir = self.target.join(log.partition().to_string());
        let segments = log.segments();
        let resized = segments.iter().find(|segment| {
            let copy = path_of(&dir, segment.base_offset(), SegmentFileKind::Log);
            self.fs.stat(&copy).ok().map(|stat| stat.len) != Some(segment.size_bytes())
        });
        resized.map(|segment| segment.base_offset())
    }

    /// Records where the finished copy of `log` starts and how far it is compacted. `first` is its first base offset.
    pub(super) fn store(
        &mut self,
        log: &Log,
        first: Option<Offset>,
        offsets: std::ops::Range<Offset>,
    ) -> Result<()> {
        let (fs, partition) = (&*self.fs, log.partition());
        let start = if log.config().tiered {
            // The log starts in remote storage.
            self.source_starts.get(fs, partition)?
        } else {
            Some(offsets.start).filter(|start| Some(*start) > first)
        };
        let limit = start.or(Some(offsets.start));
        self.starts.set(fs, partition, start, limit)?;
        let cleaned = self.source_cleaned.get(fs, partition)?;
        let cleaned = cleaned.map(|offset| offset.min(offsets.end));
        self.cleaned.set(fs, partition, cleaned, cleaned)
    }

    /// Releases the source's logs, restores the recovery points that were lowered needlessly, and writes what has waited.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.upcoming.clear();
        for (partition, point) in std::mem::take(&mut self.unchanged) {
            self.recovery_points.offsets.set(&partition, Some(point));
        }
        [
            &mut self.starts,
            &mut self.cleaned,
            &mut self.recovery_points,
        ]
        .into_iter()
        .try_for_each(|file| file.flush(&*self.fs))
    }
}
