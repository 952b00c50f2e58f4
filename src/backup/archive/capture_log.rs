//! What an archive takes from one log: its open segments, and in memory the small files that fit them.

use std::ffi::OsStr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::backup::sources::Sources;
use crate::backup::state::{Entries, KraftFiles, LogState, SnapshotSource};
use crate::backup::{failure, transactions};
use crate::error::{Error, ErrorKind, Result};
use crate::format::crc::crc32c;
use crate::format::group_file::{self, Slot};
use crate::format::manifest::{self, LostSegment, Manifest};
use crate::format::names::{
    CLUSTER_METADATA_TOPIC, FileState, SegmentFile, SegmentFileKind, is_disguised,
};
use crate::format::writer_history::{self, WriterHistory};
use crate::format::{epoch_checkpoint, log_properties, partition_metadata};
use crate::inspect::verify::kraft::{QUORUM_STATE, check_snapshot};
use crate::inspect::view::{Lineage, View};
use crate::io::{
    EntryKind, File, FileSystem, OpenMode, OverlayFs, SMALL_FILE_BYTES_MAX, read_file,
};
use crate::log::manifest_file::describe_losses;
use crate::log::{Finding, FindingKind, Log, PropertiesFile, with_limits};
use crate::types::{Offset, ProducerId, TimestampMs, TopicPartition, to_usize};

/// How much of a file's end is compared to detect a truncation.
const TAIL_BYTES: u64 = 4096;

/// A log as it will be archived.
pub(super) struct CapturedLog {
    /// The index of its log directory.
    pub(super) from: usize,
    pub(super) partition: TopicPartition,
    pub(super) dir: PathBuf,
    /// In a running broker, a producer whose transaction was in progress.
    pub(super) transaction: Option<ProducerId>,
    /// The time of its latest change.
    pub(super) modified: TimestampMs,
    pub(super) files: Vec<(String, Content)>,
    /// `None` for the metadata log, for which Kafka keeps no checkpoints.
    pub(super) checkpoints: Option<CheckpointEntries>,
    pub(super) lineage: Lineage,
    /// A truncation below this offset may overwrite bytes of `files`.
    pub(super) end: Offset,
}

pub(super) struct CheckpointEntries {
    pub(super) recovery_point: Option<Offset>,
    pub(super) others: Entries,
}

pub(super) enum Content {
    Memory(Vec<u8>),
    Open(OpenFile),
}

/// A file of the source, which is read only when it is sent.
pub(super) struct OpenFile {
    pub(super) file: Arc<dyn File>,
    pub(super) len: u64,
    pub(super) modified: TimestampMs,
    /// The offsets that its batches may have, if they are still to be verified.
    pub(super) offsets: Option<Range<Offset>>,
    /// Whether its batches must reach the end of `offsets`, unless the log has gaps between batches too.
    pub(super) is_full: bool,
    /// The checksum of its last bytes when it was opened, if they could be read.
    tail: Option<u32>,
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Memory(content) => content.len() as u64,
            Self::Open(open) => open.len,
        }
    }
}

impl OpenFile {
    fn new(file: Arc<dyn File>, len: u64, modified: TimestampMs) -> Result<Self> {
        Ok(Self {
            tail: tail_checksum(&*file, len)?,
            file,
            len,
            modified,
            offsets: None,
            is_full: false,
        })
    }

    /// Whether it still ends as it did. This detects a truncation even if the log has since been deleted or moved.
    pub(super) fn has_same_tail(&self) -> Result<bool> {
        let now = tail_checksum(&*self.file, self.len)?;
        Ok(self.tail.zip(now).is_none_or(|(then, now)| then == now))
    }
}

fn tail_checksum(file: &dyn File, len: u64) -> Result<Option<u32>> {
    let start = len.saturating_sub(TAIL_BYTES);
    let mut tail = vec![0; to_usize(len - start)];
    match file.read_at(&mut tail, start) {
        Ok(read) => Ok(Some(crc32c(&tail[..read]))),
        Err(e) if is_bad_sector(&e) => Ok(None),
        Err(e) => Err(e),
    }
}

pub(super) fn is_bad_sector(error: &Error) -> bool {
    error.os_errno() == Some(libc::EIO)
}

/// Whether an error is about the stored data. Any other error fails the backup, because a repetition may get everything.
pub(super) fn is_damage(error: &Error) -> bool {
    error.is_corrupt_data() || error.kind() == ErrorKind::CorruptState || is_bad_sector(error)
}

/// The error of a small file that cannot be parsed, unless a later release has written it.
pub(super) fn corruption_in<T>(path: &Path, parsed: Result<T>) -> Option<Error> {
    let error = parsed.err().filter(|e| e.kind() != ErrorKind::Unsupported);
    error.map(|e| e.context(path.display()))
}

/// Captures a log of the directory `from`, and returns it with its findings. Returns `None` if the log is no longer there.
pub(super) fn capture_log(
    sources: &mut Sources<'_>,
    from: usize,
    partition: &TopicPartition,
) -> Result<Option<(CapturedLog, Vec<Finding>)>> {
    let unpooled = Arc::clone(&sources.unpooled);
    let (root, started) = (&sources.selection.dirs[from], sources.started);
    sources.read(from, partition, |view, loaded| {
        let mut captured = CapturedLog::empty(view, from, partition)?;
        let mut findings = Vec::new();
        let read = loaded.and_then(|(log, notes)| {
            let has_lost_ends = notes.notes.iter().any(|note| note.0 == FindingKind::Failed);
            let damage = captured.add_loaded(view, &log, has_lost_ends, &unpooled)?;
            captured.transaction = transactions::in_progress(view, &log, started);
            Ok((notes.notes, damage))
        });
        match read {
            Ok((notes, damage)) => {
                // Every load of the metadata log is a recovery, which is not worth a note.
                if captured.checkpoints.is_some() {
                    findings.extend(notes.into_iter().map(|(kind, text)| Finding {
                        kind,
                        dir: root.clone(),
                        partition: Some(partition.clone()),
                        status: None,
                        text,
                    }));
                }
                findings.extend(damage.iter().map(|e| failure(root, Some(partition), e)));
            }
            Err(e) if is_damage(&e) => {
                captured = CapturedLog::empty(view, from, partition)?;
                captured.add_unloaded(view)?;
                findings.push(failure(root, Some(partition), &e));
            }
            Err(e) => return Err(e),
        }
        // A running owner's active segments are always scanned.
        findings.retain(|found| found.kind != FindingKind::Recovered || !view.facts.is_live);
        Ok((captured, findings))
    })
}

impl CapturedLog {
    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|(_, content)| content.len()).sum()
    }

    fn empty(view: &View<'_>, from: usize, partition: &TopicPartition) -> Result<Self> {
        let mut modified = TimestampMs(0);
        for entry in view.files.list(&view.dir)? {
            let file = SegmentFile::parse(&entry.name);
            if entry.kind == EntryKind::File
                && file.is_some_and(|f| f == SegmentFile::live(f.offset, SegmentFileKind::Log))
            {
                let path = view.dir.join(entry.name);
                modified = modified.max(view.files.stat(&path)?.modified);
            }
        }
        Ok(Self {
            from,
            partition: partition.clone(),
            dir: view.dir.clone(),
            transaction: None,
            modified,
            files: Vec::new(),
            checkpoints: None,
            lineage: view.lineage.clone(),
            end: Offset::MAX,
        })
    }

    fn is_metadata_log(&self) -> bool {
        *self.partition.topic == *CLUSTER_METADATA_TOPIC
    }

    fn add(&mut self, name: &str, content: Vec<u8>) {
        self.files.push((name.to_owned(), Content::Memory(content)));
    }

    /// Adds the files of a log that has loaded. Returns the damage that is known before its batches are read.
    fn add_loaded(
        &mut self,
        view: &View<'_>,
        log: &Log,
        has_lost_ends: bool,
        unpooled: &Arc<dyn FileSystem>,
    ) -> Result<Vec<Error>> {
        // Without `..`, so that a new field cannot be forgotten here. The topic id is taken as its file, which may be corrupt.
        let LogState {
            commits,
            lost,
            entries,
            topic_id: _,
            properties,
            writers,
            epochs,
            snapshots,
            kraft,
        } = LogState::read(view, log)?;
        self.end = log.end_offset();
        self.add_segments(view, log, &lost, &writers)?;
        let mut damage = self.add_ids(view, properties)?;
        if writers != WriterHistory::default() {
            self.add(writer_history::FILE, writers.write());
        }
        self.add(epoch_checkpoint::FILE, epochs);
        self.add_producer_snapshots(log, snapshots, unpooled)?;
        for (group, slot) in commits {
            if let Some(name) = group_file::name(&group) {
                // A file of zeros holds no commit.
                let empty = || vec![0; group_file::FILE_BYTES];
                self.add(&name, slot.as_ref().map_or_else(empty, Slot::write_file));
            }
        }
        if let Some(kraft) = kraft {
            damage.extend(self.add_kraft_files(view, kraft, &**unpooled)?);
            return Ok(damage);
        }
        self.checkpoints = Some(CheckpointEntries {
            // A higher one shows a loss, also in the restored directory.
            recovery_point: Some(self.end).max(view.facts.recovery_point.filter(|_| has_lost_ends)),
            others: entries,
        });
        damage.extend(describe_losses(&lost).map(|text| Error::new(ErrorKind::CorruptState, text)));
        if !lost.is_empty() {
            let manifest = Manifest {
                lost,
                ..Manifest::default()
            };
            self.add(manifest::FILE, manifest.write());
        }
        Ok(damage)
    }

    fn add_segments(
        &mut self,
        view: &View<'_>,
        log: &Log,
        lost: &[LostSegment],
        writers: &WriterHistory,
    ) -> Result<()> {
        let is_compacted = view.facts.first_dirty.is_some() || log.config().cleanup_policy.compact;
        for (segment, limit) in with_limits(log.segments().as_slice(), log.end_offset()) {
            let base = segment.base_offset();
            let name = SegmentFile::live(base, SegmentFileKind::Log).name();
            // After a crash, the segment may still have the name of an unfinished swap.
            let stat = view.files.stat(&view.dir.join(&name));
            let modified = stat.map_or(self.modified, |stat| stat.modified);
            let mut open = OpenFile::new(segment.file().clone(), segment.size_bytes(), modified)?;
            open.offsets = Some(base..limit);
            // These are the reasons for which `verify` accepts a gap before a segment.
            let may_end_early = is_compacted
                || limit <= log.start_offset()
                || limit.relative_to(base).is_none()
                || writers.may_have_gap_until(limit)
                || lost.iter().any(|lost| lost.offsets.end == limit);
            open.is_full = !may_end_early && base < log.ends().0.segment_base;
            self.files.push((name, Content::Open(open)));
        }
        Ok(())
    }

    /// Adds the ids and the configuration. Returns the errors of corrupt files, which no load can rebuild.
    fn add_ids(
        &mut self,
        view: &View<'_>,
        properties: Option<PropertiesFile>,
    ) -> Result<Vec<Error>> {
        let mut damage = Vec::new();
        let path = view.dir.join(partition_metadata::FILE);
        if let Some(content) = read_file(&*view.files, &path)? {
            damage.extend(corruption_in(&path, partition_metadata::parse(&content)));
            self.add(partition_metadata::FILE, content);
        }
        if let Some(file) = properties {
            let parsed = log_properties::parse(&file.content);
            // It is being written, or a power cut came before the first flush. Under its provisional name a load knows that.
            if file.is_new && parsed.is_err() {
                self.add(log_properties::NEW_FILE, file.content);
            } else {
                damage.extend(corruption_in(&view.dir.join(log_properties::FILE), parsed));
                self.add(log_properties::FILE, file.content);
            }
        }
        Ok(damage)
    }

    fn add_producer_snapshots(
        &mut self,
        log: &Log,
        snapshots: Vec<SnapshotSource>,
        base: &Arc<dyn FileSystem>,
    ) -> Result<()> {
        for (offset, own) in snapshots {
            let name = SegmentFile::live(offset, SegmentFileKind::Snapshot).name();
            let file = match own {
                Some(file) => file,
                None => snapshot_in_memory(log, base, &self.dir.join(&name))?,
            };
            let mut content = vec![0; to_usize(file.len()?)];
            file.read_at(&mut content, 0)?;
            self.add(&name, content);
        }
        Ok(())
    }

    /// Adds the metadata log's own snapshots and its quorum state. Returns the errors of corrupt snapshots.
    fn add_kraft_files(
        &mut self,
        view: &View<'_>,
        kraft: KraftFiles,
        unpooled: &dyn FileSystem,
    ) -> Result<Vec<Error>> {
        let mut damage = Vec::new();
        for name in &kraft.snapshots {
            match check_snapshot(&*view.files, &view.dir.join(name)) {
                Err(e) if is_damage(&e) => damage.push(e),
                checked => checked?,
            }
            self.add_whole_file(unpooled, name)?;
        }
        if let Some(content) = kraft.quorum_state {
            self.add(QUORUM_STATE, content);
        }
        Ok(damage)
    }

    /// Adds the files of a log that is too damaged to load, as they are, so that a restore can be repaired as the source could.
    fn add_unloaded(&mut self, view: &View<'_>) -> Result<()> {
        for entry in view.files.list(&view.dir)? {
            if entry.kind == EntryKind::File && is_needed_for_repair(&entry.name) {
                self.add_whole_file(&*view.files, &entry.name)?;
            }
        }
        if !self.is_metadata_log() {
            self.checkpoints = Some(CheckpointEntries {
                recovery_point: view.facts.recovery_point,
                others: Entries {
                    log_start: view.facts.log_start,
                    first_dirty: view.facts.first_dirty,
                    high_watermark: view.facts.high_watermark.unwrap_or_default(),
                    replica: view.facts.replica,
                },
            });
        }
        Ok(())
    }

    fn add_whole_file(&mut self, fs: &dyn FileSystem, name: &OsStr) -> Result<()> {
        let path = self.dir.join(name);
        let (file, stat) = (fs.open(&path, OpenMode::Read)?, fs.stat(&path)?);
        // A small file of an absurd size is corrupt. Its start is enough to fail the restored log in the same way.
        let is_small = SegmentFile::parse(name).is_none() || is_disguised(name);
        let len = if is_small {
            stat.len.min(SMALL_FILE_BYTES_MAX + 1)
        } else {
            stat.len
        };
        let open = OpenFile::new(file, len, stat.modified)?;
        let name = name.to_string_lossy().into_owned();
        self.files.push((name, Content::Open(open)));
        Ok(())
    }
}

/// Writes the log's producer state to a file that exists only in memory.
fn snapshot_in_memory(log: &Log, base: &Arc<dyn FileSystem>, path: &Path) -> Result<Arc<dyn File>> {
    let overlay = OverlayFs::new(Arc::clone(base));
    log.write_producer_snapshot(&overlay, path)?;
    overlay.open(path, OpenMode::Read)
}

/// Whether a file is neither an index nor about to be deleted, and has a name that an inventory can list.
fn is_needed_for_repair(name: &OsStr) -> bool {
    match SegmentFile::parse(name) {
        _ if is_disguised(name) => true,
        Some(file) => {
            matches!(file.kind, SegmentFileKind::Log | SegmentFileKind::Snapshot)
                && file.state != FileState::Deleted
        }
        None => name.to_str().is_some_and(super::receive::is_plain_name),
    }
}
