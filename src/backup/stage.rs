//! Writes what the copy of a log lacks into files beside it. No load uses them, so the copy does not change.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::compare::{Existing, Layout, Part, Prefix, Verified};
use super::continuity::{Extent, Shortfall, shortfall};
use super::deleted::Replaced;
use super::sources::lost_tail;
use super::state::{LogState, SnapshotSource};
use super::target::{STAGED, TAIL, Target};
use super::{Copied, OVERWRITE, Run, failure, shortened, transactions};
use crate::config::{LogConfig, TopicKind};
use crate::error::{Error, ErrorKind, Result};
use crate::format::manifest::LostSegment;
use crate::format::names::SegmentFileKind;
use crate::format::writer_history::{WriterHistory, WrittenBy};
use crate::format::{partition_metadata, store_file};
use crate::inspect::view::View;
use crate::io::{
    FileIdentity, FileSystem, ManualClock, OverlayFs, SMALL_FILE_BYTES_MAX, copy_to_file, exists,
    modes, read_parsed,
};
use crate::log::manifest_file::{Evidence, describe_losses, lost_segments};
use crate::log::shell_word;
use crate::log::{
    DirHealth, Finding, FindingKind, HighWatermark, LoadOptions, Log, LogPlace, Shutdown,
    check_link, manifest_file, open_all, proven_end, read_writer_history, settle_swaps,
};
use crate::manager::{check_topic_case, stored_log_id};
use crate::segment::{Segment, path_of};
use crate::types::{Offset, TimestampMs, TopicPartition, to_usize};

/// An update that is ready to be installed. It no longer depends on the source.
pub(super) struct Staged {
    pub(super) copied: Copied,
    /// The directory with the staged files.
    pub(super) dir: PathBuf,
    /// Whether the target lacks the log, so that `dir` is a scratch directory.
    pub(super) is_new: bool,
    /// The deleted topic whose name the log takes.
    pub(super) replaces: Option<Replaced>,
    /// Whether the update removes records that neither retention nor compaction has deleted from the source.
    pub(super) overwrites: bool,
    /// The corruption at which the copy ends early.
    pub(super) corruption: Option<Error>,
    pub(super) layout: Layout,
    pub(super) source: u32,
    pub(super) config: Arc<LogConfig>,
    /// Its `snapshots` have moved to the field below.
    pub(super) state: LogState,
    /// The offsets that only the source's recovery point shows as lost. The copy's own recovery point is its end.
    pub(super) lost_tail: Option<Range<Offset>>,
    pub(super) snapshots: Vec<(Offset, Snapshot)>,
    /// The offsets that the source has deleted before its history took them, and that no run has reported.
    pub(super) missed: Vec<Range<Offset>>,
}

/// A larger snapshot is staged in a file. A smaller one costs no write if the copy has it already.
const HELD_BYTES_MAX: u64 = 64 << 10;

/// Where a staged producer snapshot is.
pub(super) enum Snapshot {
    Memory(Vec<u8>),
    File(PathBuf),
}

pub(super) fn staged_path(dir: &Path, base: Offset, suffix: &str) -> PathBuf {
    path_of(dir, base, SegmentFileKind::Log).with_extension(suffix)
}

/// Where and how a log is loaded outside a manager. At time 0 no producer expires.
pub(super) fn loading(
    fs: Arc<dyn FileSystem>,
    mut health: DirHealth,
    dir: &Path,
    partition: &TopicPartition,
    config: &Arc<LogConfig>,
) -> (LogPlace, LoadOptions) {
    // The comparison reads both sides. A broker's logs are still scanned, because their leader epochs may be stored late.
    if config.kind().is_some() {
        health.leave_verifying_to_caller();
    }
    let place = LogPlace {
        partition: partition.clone(),
        dir: dir.to_path_buf(),
        fs,
        clock: Arc::new(ManualClock::new(TimestampMs(0))),
        health: Arc::new(health),
    };
    let options = LoadOptions {
        shutdown: Shutdown::Unclean,
        recovery_point: Offset::ZERO,
        log_start: Offset::ZERO,
        config: Arc::clone(config),
        producer_expiration_ms: i64::MAX,
        high_watermark: HighWatermark::FollowsEnd,
        is_replica: false,
        progress: None,
        spare_threads: Arc::default(),
        new_name: None,
    };
    (place, options)
}

/// The attempts to stage one log.
pub(super) struct Stager<'a> {
    pub(super) target: &'a Target,
    pub(super) partition: &'a TopicPartition,
    pub(super) dir: PathBuf,
    pub(super) is_new: bool,
    replaces: Option<Replaced>,
    may_overwrite: bool,
    /// The result of [`synced_end`].
    pub(super) synced_end: Offset,
    pub(super) source: u32,
    /// The target as a load would find it.
    pub(super) held_fs: Arc<dyn FileSystem>,
    pub(super) held: Vec<Arc<Segment>>,
    /// What earlier attempts have read and written, so that a long log is copied in spite of retention.
    verified: Verified,
    written: BTreeMap<PathBuf, (FileIdentity, u64)>,
}

impl Run<'_> {
    /// Stages a log of source `from` in target `to`. Returns `None` if that source no longer has it.
    pub(super) fn stage(
        &mut self,
        from: usize,
        to: usize,
        partition: &TopicPartition,
    ) -> Result<Option<Staged>> {
        let (target, name) = (&self.targets[to], partition.to_string());
        if let Some(loss) = self.sources.loss_of(partition)
            && target.has_entry(&name)
        {
            let dir = target.dir_of(partition);
            let text = format!(
                "{} is unchanged because the source is damaged: {loss}",
                dir.display()
            );
            return Err(Error::new(ErrorKind::CorruptState, text));
        }
        let replaces = self.replaced(from, to, partition)?;
        let was_same_topic = replaces.is_none();
        let staged = self.stage_replacing(from, to, partition, replaces);
        // The topic may have been created again just before it was read.
        if staged.is_err()
            && was_same_topic
            && let Ok(Some(old)) = self.replaced(from, to, partition)
        {
            return self.stage_replacing(from, to, partition, Some(old));
        }
        staged
    }

    fn stage_replacing(
        &mut self,
        from: usize,
        to: usize,
        partition: &TopicPartition,
        replaces: Option<Replaced>,
    ) -> Result<Option<Staged>> {
        let (target, source) = (&self.targets[to], self.sources.dirs[from].hash);
        let root = &self.sources.selection.dirs[from];
        let synced_end = synced_end(&self.targets, partition)?;
        let stager = Stager::new(
            target,
            partition,
            replaces,
            self.options.overwrite,
            synced_end,
            source,
        );
        let (started, mut transaction) = (self.sources.started, None);
        let staged = stager.and_then(|mut stager| {
            self.sources.read(from, partition, |view, loaded| {
                let staged = loaded.and_then(|(log, notes)| {
                    transaction = transactions::in_progress(view, &log, started);
                    let staged = match &mut self.history {
                        Some(history) if stager.is_kept(&log)? => {
                            stager.attempt_history(view, &log, history, &self.targets)?
                        }
                        _ => stager.attempt(view, &log)?,
                    };
                    Ok((staged, notes))
                });
                view.check().inspect_err(|_| stager.forget()).and(staged)
            })
        });
        let Ok(Some((staged, notes))) = staged else {
            target.discard(partition);
            return staged.map(|_| None);
        };
        let loss = describe_losses(&staged.state.lost).map(|text| (FindingKind::Failed, text));
        let notes = notes
            .notes
            .into_iter()
            .chain(loss)
            .filter(|_| staged.state.kraft.is_none());
        self.done.findings.extend(notes.map(|(kind, text)| Finding {
            kind,
            dir: root.clone(),
            partition: Some(partition.clone()),
            status: (kind == FindingKind::Failed).then_some(ErrorKind::CorruptState),
            text,
        }));
        if let Some(producer) = transaction.filter(|_| !self.options.allow_transactions) {
            let text = format!(
                "the copy is written, but may have half a transaction: that of producer {producer} was in progress; stop the \
                 transactional producers or the broker and copy again, or accept this with `klog copy --allow-transactions`"
            );
            let error = Error::new(ErrorKind::Busy, text);
            self.done
                .findings
                .push(failure(root, Some(partition), &error));
        }
        Ok(Some(staged))
    }
}

/// Whether another writer has used an offset since it was copied.
pub(super) fn is_reused([then, now]: &[WriterHistory; 2], offset: Offset) -> bool {
    match (then.writer_of(offset), now.writer_of(offset)) {
        (WrittenBy::Unknown, _) | (_, WrittenBy::Unknown | WrittenBy::Creator) => false,
        (then, now) => then != now,
    }
}

/// The offset below which any of the `targets` is known to have had synced records of a log.
fn synced_end(targets: &[Target], partition: &TopicPartition) -> Result<Offset> {
    let mut end = Offset::ZERO;
    for target in targets {
        end = end.max(
            target
                .checkpoints
                .recovery_point(partition)
                .unwrap_or_default(),
        );
        if target.holds(partition) {
            end = proven_end(
                &manifest_file::read(&*target.fs, &target.dir_of(partition))?,
                end,
            );
        }
    }
    Ok(end)
}

impl<'a> Stager<'a> {
    fn new(
        target: &'a Target,
        partition: &'a TopicPartition,
        replaces: Option<Replaced>,
        may_overwrite: bool,
        synced_end: Offset,
        source: u32,
    ) -> Result<Self> {
        check_topic_case(&*target.fs, &target.path, &partition.topic)?;
        let held_fs: Arc<dyn FileSystem> = Arc::new(OverlayFs::new(Arc::clone(&target.fs)));
        let (mut dir, mut held) = (target.dir_of(partition), Vec::new());
        let is_new = replaces.is_some() || !exists(&*target.fs, &dir)?;
        if is_new {
            if target.holds(partition) {
                let (name, kind) = (partition.to_string().into(), crate::io::EntryKind::Other);
                check_link(
                    &*target.fs,
                    &target.path,
                    &crate::io::DirEntry { name, kind },
                )?;
            }
            dir = target.scratch_dir(partition);
        } else {
            target.remove_staged(&dir)?;
            settle_swaps(&*held_fs, &dir)?;
            held = open_all(&held_fs, &dir.as_path().into())?;
        }
        Ok(Self {
            target,
            partition,
            dir,
            is_new,
            replaces,
            may_overwrite,
            synced_end,
            source,
            held_fs,
            held,
            verified: Verified::new(),
            written: BTreeMap::new(),
        })
    }

    /// Drops what was read of a log that has been truncated.
    fn forget(&mut self) {
        self.verified.clear();
        self.written.clear();
    }

    fn attempt(&mut self, view: &View<'_>, log: &Log) -> Result<Staged> {
        let fs = &*self.target.fs;
        let mut state = LogState::read(view, log)?;
        let prefix = Prefix::of(log, &self.held, &mut self.verified)?;
        if prefix.corruption.is_some() {
            state.limit_to(view, log, prefix.start..prefix.end)?;
        }
        let lost_tail = lost_tail(view, log)?;
        let overwrites = self.approve(view, log, &prefix, &state.lost, lost_tail.as_ref())?;
        let layout = prefix.layout(&self.held, overwrites);
        if self.is_new {
            fs.create_dir_with_mode(&self.dir, modes::of_copy_in(fs, &self.target.path)?)?;
        }
        let mut copied = Copied {
            partition: self.partition.clone(),
            start: prefix.start,
            end: prefix.end,
            segments: prefix.parts.len(),
            segments_copied: 0,
            bytes_copied: 0,
        };
        for part in &prefix.parts {
            let base = part.segment.base_offset();
            let (from, suffix) = match base {
                _ if layout.extended == Some(base) => (part.read.same_bytes, TAIL),
                _ if layout.is_staged(base) => (0, STAGED),
                _ => continue,
            };
            self.write(part, from, staged_path(&self.dir, base, suffix))?;
            copied.segments_copied += 1;
            copied.bytes_copied += part.read.valid_bytes - from;
        }
        let snapshots = self.write_snapshots(log, std::mem::take(&mut state.snapshots))?;
        if let Some(kraft) = &state.kraft {
            kraft.stage(view, fs, &self.dir, self.may_overwrite)?;
        }
        Ok(Staged {
            copied,
            dir: self.dir.clone(),
            is_new: self.is_new,
            replaces: self.replaces.clone(),
            overwrites,
            layout,
            source: self.source,
            config: log.config(),
            state,
            lost_tail,
            snapshots,
            corruption: prefix.corruption,
            missed: Vec::new(),
        })
    }

    /// Writes the valid bytes of a segment from the position `from` on, unless an earlier attempt has.
    fn write(&mut self, part: &Part, from: u64, path: PathBuf) -> Result<()> {
        let (file, end) = (part.segment.file(), part.read.valid_bytes);
        let version = (file.identity()?, end);
        if self.written.remove(&path) != Some(version) {
            copy_to_file(&*self.target.fs, &**file, from..end, &path, None)?;
        }
        self.written.insert(path, version);
        Ok(())
    }

    pub(super) fn write_snapshots(
        &self,
        log: &Log,
        sources: Vec<SnapshotSource>,
    ) -> Result<Vec<(Offset, Snapshot)>> {
        let (fs, mut staged) = (&*self.target.fs, Vec::new());
        for (offset, own) in sources {
            let path = staged_path(&self.dir, offset, &format!("snapshot.{STAGED}"));
            match own {
                Some(file) if file.len()? <= HELD_BYTES_MAX => {
                    let mut content = vec![0; to_usize(file.len()?)];
                    file.read_at(&mut content, 0)?;
                    staged.push((offset, Snapshot::Memory(content)));
                    continue;
                }
                Some(file) => copy_to_file(fs, &*file, 0..file.len()?, &path, None)?,
                None => log.write_producer_snapshot(fs, &path)?,
            }
            staged.push((offset, Snapshot::File(path)));
        }
        Ok(staged)
    }

    /// Returns whether the update loses records of the copy, or fails if it may not.
    fn approve(
        &self,
        view: &View<'_>,
        log: &Log,
        prefix: &Prefix,
        lost: &[LostSegment],
        lost_tail: Option<&Range<Offset>>,
    ) -> Result<bool> {
        let mut conflict = None;
        if !self.is_new {
            conflict = self.conflict(view, log, prefix, lost)?;
        }
        // The records may be lost, but their offsets were given out.
        let source_end = lost_tail.map_or(prefix.end, |lost| lost.end);
        if self.synced_end > source_end && self.replaces.is_none() {
            let last = self.synced_end + -1;
            conflict.get_or_insert(format!(
                "it had the offsets {source_end}..{last}, which are beyond the end of the source and would be used again"
            ));
        }
        let home = self.target.dir_of(self.partition);
        let to = home.display();
        match (conflict, &prefix.corruption) {
            (None, _) => Ok(false),
            (Some(_), Some(corruption)) => Err(corruption.clone().context(format_args!(
                "{to} is unchanged because the source is corrupt"
            ))),
            (Some(_), None) if self.may_overwrite => Ok(!self.is_new),
            (Some(conflict), None) if self.target.is_history => {
                Err(Error::invalid_argument(format!(
                    "{to} is unchanged because {conflict}; remove it with `klog delete-topic`, or start a new history in another directory"
                )))
            }
            (Some(conflict), None) => Err(Error::invalid_argument(format!(
                "{to} is unchanged because {conflict}; check the order of source and target. To restore from it, run \
                 `klog copy {} NEW_DIR`. Otherwise copy to a new directory, or overwrite it with {OVERWRITE}",
                shell_word(&self.target.path)
            ))),
        }
    }

    /// Describes why the existing copy does not continue in the source.
    fn conflict(
        &self,
        view: &View<'_>,
        log: &Log,
        prefix: &Prefix,
        lost: &[LostSegment],
    ) -> Result<Option<String>> {
        let is_compacted = view.facts.first_dirty.is_some() || log.config().cleanup_policy.compact;
        let writers = self.writer_histories(view)?;
        let is_reused = |offset| is_reused(&writers, offset);
        let mut existing = prefix.compare(&self.held, is_compacted, is_reused)?;
        if is_compacted && existing.conflict.is_none() {
            let held_first_dirty = self.target.checkpoints.first_dirty.get(self.partition);
            let first_dirty =
                [view.facts.first_dirty, held_first_dirty].map(Option::unwrap_or_default);
            let is_queue = log.config().kind() == Some(TopicKind::Queue);
            let lost = shortened::first_lost(prefix, &self.held, first_dirty, is_queue)?;
            existing.conflict = lost.map(|at| {
                format!("its records at offset {at} are missing from the end of a segment of the source, and compaction did not remove them")
            });
        }
        let start = self.target.checkpoints.starts.get(self.partition);
        let starts_later = start.filter(|start| existing.has_batches && *start > prefix.start);
        let conflict = self
            .identity_conflict(view, log, &existing)?
            .or(self.lacking(&existing, prefix, lost)?)
            .or(existing.conflict)
            .or_else(|| {
                starts_later.map(|start| {
                    format!(
                        "it has deleted the records below offset {start}, and the source has not"
                    )
                })
            });
        Ok(conflict)
    }

    /// The writer histories of the copy and of the source.
    pub(super) fn writer_histories(&self, view: &View<'_>) -> Result<[WriterHistory; 2]> {
        let then = read_writer_history(&*self.held_fs, &self.dir)?;
        Ok([then, read_writer_history(&*view.files, &view.dir)?])
    }

    /// Describes the first records of the copy that do not continue in the source, which has `lost` these segments.
    fn lacking(
        &self,
        existing: &Existing,
        prefix: &Prefix,
        lost: &[LostSegment],
    ) -> Result<Option<String>> {
        let extent = |offsets, lost: &[LostSegment]| Extent {
            id: None,
            offsets,
            lost: lost.iter().map(|lost| lost.offsets.clone()).collect(),
        };
        let first = self.held.first().map(|segment| segment.base_offset());
        let start = first
            .max(self.target.checkpoints.starts.get(self.partition))
            .unwrap_or_default();
        let known = lost_segments(&*self.held_fs, &self.dir, Evidence::Manifest)?;
        let (old, new) = (
            extent(start..existing.end, &known),
            extent(prefix.start..prefix.end, lost),
        );
        Ok(shortfall(&old, Some(&new))
            .first()
            .map(|first| match first {
                Shortfall::Segment(at) => {
                    format!("its records at offset {at} are in a segment that the source has lost")
                }
                Shortfall::Tail(at) => {
                    format!("its records at offset {at} are beyond the end of the source")
                }
                Shortfall::Missing | Shortfall::Replaced => "it is another log".to_owned(),
            }))
    }

    pub(super) fn identity_conflict(
        &self,
        view: &View<'_>,
        log: &Log,
        existing: &Existing,
    ) -> Result<Option<String>> {
        let (fs, path) = (&*self.held_fs, self.dir.join(partition_metadata::FILE));
        let topic_id = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, partition_metadata::parse)?;
        let log_id = |fs: &dyn FileSystem, dir: &Path| match stored_log_id(fs, dir) {
            Err(e) if e.is_io() => Err(e),
            id => Ok(id.ok().flatten()),
        };
        let ids = match topic_id.and_then(Result::ok).zip(log.topic_id()) {
            Some(ids) => Some(("topic", ids)),
            None if !existing.has_batches => return Ok(None),
            // A clean-up of old files takes this one first, and perhaps the manifest with it. A declaration does not restore the id.
            None if log_id(&*view.files, &view.dir)?.is_none()
                && log_id(fs, &self.dir)?.is_some()
                && exists(fs, &self.target.path.join(store_file::FILE))? =>
            {
                return Ok(Some("the source has lost its klog.properties".to_owned()));
            }
            None => log_id(fs, &self.dir)?
                .zip(log_id(&*view.files, &view.dir)?)
                .map(|ids| ("log", ids)),
        };
        Ok(match ids {
            Some((kind, (own, other))) => (own != other)
                .then(|| format!("it is another log: its {kind} id is {own}, not {other}")),
            None => (!existing.overlaps)
                .then(|| "it shares neither an id nor a batch with the source".to_owned()),
        })
    }
}
