//! A *history* is a copy that keeps more than its source. An update only appends to its logs, and deletes by their own `retention.ms`.
//!
//! The file `klog.history` marks the directory, so that no later copy follows the source's retention. A copy or an archive of a history
//! is marked too. Compacted logs follow their source all the same, because a history of them would bring deleted keys back.
//!
//! A history has consumer groups of its own, unless it is a *backup*: a copy of another history for which nobody has chosen `keep`.
//!
//! A log of a history has its own segments, which are larger than those of a small source. An update reads only the batches after its
//! end. They are staged and installed as those of any copy (`stage.rs`, `install.rs`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::compare::{Existing, Layout};
use super::stage::{Staged, Stager, is_reused, loading, staged_path};
use super::state::{Entries, LogState};
use super::target::{STAGED, TAIL, Target};
use super::{BackupOptions, Copied, Run, has_positions};
use crate::config::{ConfigSet, LogConfig, TopicOverrides, TopicSettings};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::BatchHeader;
use crate::format::log_properties::{self, LogProperties, StoredTopic};
use crate::format::manifest::LostSegment;
use crate::format::names::{CLUSTER_METADATA_TOPIC, SegmentFileKind};
use crate::format::uuid::Uuid;
use crate::format::{epoch_checkpoint, history, store_file};
use crate::inspect::view::View;
use crate::io::{
    FileSystem, OpenMode, SystemClock, append_range, exists, modes, read_file, replace_file,
};
use crate::log::manifest_file::{Evidence, describe_losses, lost_segments};
use crate::log::{DirHealth, Isolation, Log, PropertiesFile, Shutdown, manifest_file, with_limits};
use crate::segment::{Consumer, Segment, Step, path_of, sync_if_exists};
use crate::types::{Offset, TimestampMs};

/// A segment of a history takes further segments of the source up to this size.
const SEGMENT_BYTES: u64 = 128 << 20;
/// The `config.id` of a history's own settings. It tells them from those that a plain copy has taken from its source.
const SETTINGS_ID: Uuid = Uuid(*b"klog.history.set");

/// The settings of the topics in a history.
pub(super) struct History {
    /// The real file system, through which the source is synced.
    fs: Arc<dyn FileSystem>,
    /// The `retention.ms` that the caller has chosen. Without one, each topic keeps its own.
    keep_ms: Option<i64>,
    /// Whether the history had logs before this run. It is then expected to get each new log from its first record.
    is_update: bool,
    /// Whether an update only deletes what has expired, and copies nothing.
    only_expires: bool,
    topics: BTreeMap<String, Topic>,
}

#[derive(Clone)]
struct Topic {
    stored: StoredTopic,
    config: Arc<LogConfig>,
}

/// Batches that follow each other in a segment of the source. One without bytes only carries the log end offset.
struct Piece {
    segment: Arc<Segment>,
    bytes: Range<u64>,
    offsets: Range<Offset>,
    first_time: TimestampMs,
}

/// A segment of the history, and the pieces that it gets.
struct Planned {
    base: Offset,
    bytes: u64,
    first_time: TimestampMs,
    pieces: Vec<Piece>,
}

impl History {
    /// Returns `None` for a plain copy. Otherwise durably marks all `targets` as a history.
    pub(super) fn open(
        fs: &Arc<dyn FileSystem>,
        sources: &[impl AsRef<Path>],
        targets: &mut [Target],
        options: BackupOptions,
    ) -> Result<Option<Self>> {
        let has_history = targets.iter().any(|target| target.is_history);
        if options.keep.is_none() && !has_history && !is_any_history(&**fs, sources)? {
            return Ok(None);
        }
        let to = targets[0].path.display();
        if options.overwrite || options.prune {
            return Err(Error::invalid_argument(format!(
                "cannot overwrite or prune {to}, because it is a history; use `klog delete-topic`, or start a new history in another \
                 directory"
            )));
        }
        // Such logs have the limits of their source.
        if let Some(plain) = targets.iter().find(|t| !t.is_history && t.has_logs()) {
            return Err(Error::invalid_argument(format!(
                "cannot make {} a history, because it has logs; copy them to a new directory with --keep, and update that",
                plain.path.display()
            )));
        }
        for source in sources.iter().map(AsRef::as_ref) {
            if exists(&**fs, &source.join(store_file::FILE))? {
                return Err(Error::invalid_argument(format!(
                    "cannot keep a history of the store {}; declare a topic as a history instead, and copy the store to another directory than {to}",
                    source.display()
                )));
            }
        }
        let mut is_backup = options.keep.is_none();
        for source in sources {
            is_backup &= read_marker(&**fs, source.as_ref())?.is_some();
        }
        for target in &*targets {
            is_backup &= read_marker(&**fs, &target.path)?.unwrap_or(!target.is_history);
        }
        let keep_ms = options.keep.map(retention_ms).transpose()?;
        let is_update = targets.iter().any(Target::has_logs);
        for target in targets {
            let (path, content) = (target.path.join(history::FILE), history::write(is_backup));
            let held = read_file(&*target.fs, &path)?;
            if held.as_ref() != Some(&content) {
                // Without the file, only the inventory marks the directory.
                if held.is_some() {
                    target.contents.void()?;
                }
                replace_file(&*target.fs, &path, &content)?;
            }
            target.is_history = true;
            target.takes_groups = is_backup;
            target.fs.sync_dir(&target.path)?;
        }
        Ok(Some(Self {
            fs: Arc::clone(fs),
            keep_ms,
            is_update,
            only_expires: false,
            topics: BTreeMap::new(),
        }))
    }

    /// The settings that all partitions of a topic get in this update.
    fn topic(&mut self, name: &str, targets: &[Target]) -> Result<Topic> {
        if let Some(topic) = self.topics.get(name) {
            return Ok(topic.clone());
        }
        let mut found = Vec::new();
        for target in targets {
            for dir in target.dirs_of_topic(name) {
                found.extend(own_settings(&*target.fs, &dir)?);
            }
        }
        let latest = found.into_iter().max_by_key(|stored| stored.revision);
        let defaults = ConfigSet::broker().resolve()?;
        let config_of = |stored: &StoredTopic| -> Result<Arc<LogConfig>> {
            let resolved = defaults.with_topic(name, &stored.settings.overrides)?;
            Ok(Arc::clone(resolved.log_config(name)))
        };
        // An owner may have replaced the settings. Only its `retention.ms` stays.
        let earlier = latest.as_ref().map(config_of).transpose()?;
        let keep_ms = self
            .keep_ms
            .or(earlier.and_then(|config| config.retention_ms));
        let settings = settings_for(keep_ms.unwrap_or(-1))?;
        let stored = match latest {
            Some(latest) if latest.settings == settings => latest,
            latest => StoredTopic {
                id: SETTINGS_ID,
                revision: latest.map_or(1, |latest| latest.revision + 1),
                settings,
            },
        };
        let config = config_of(&stored)?;
        let topic = Topic { stored, config };
        self.topics.insert(name.to_owned(), topic.clone());
        Ok(topic)
    }

    /// Makes the `pieces` of the log in `dir` durable in the source. Power loss could otherwise take them, and reuse their offsets.
    fn sync_source(&self, dir: &Path, pieces: &[Piece], is_first_copy: bool) -> Result<()> {
        if pieces.is_empty() {
            return Ok(());
        }
        let fs = &*self.fs;
        sync_if_exists(fs, &dir.join(log_properties::NEW_FILE))?;
        for piece in pieces {
            sync_if_exists(
                fs,
                &path_of(dir, piece.segment.base_offset(), SegmentFileKind::Log),
            )?;
        }
        fs.sync_dir(dir)?;
        if is_first_copy && let Some(parent) = dir.parent() {
            fs.sync_dir(parent)?;
        }
        Ok(())
    }
}

/// Whether the history in `dir` is a backup. Returns `None` if the directory lacks the file.
fn read_marker(fs: &dyn FileSystem, dir: &Path) -> Result<Option<bool>> {
    let path = dir.join(history::FILE);
    let parsed = read_file(fs, &path)?.map(|content| history::parse(&content));
    parsed
        .transpose()
        .map_err(|e| e.context(dir.display()).in_file(&path))
}

pub(super) fn is_any_history(
    fs: &dyn FileSystem,
    dirs: impl IntoIterator<Item = impl AsRef<Path>>,
) -> Result<bool> {
    for dir in dirs {
        if exists(fs, &dir.as_ref().join(history::FILE))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The `retention.ms` for [`BackupOptions::keep`].
fn retention_ms(keep: Duration) -> Result<i64> {
    match i64::try_from(keep.as_millis()) {
        Ok(0) => Err(Error::invalid_argument(
            "a history must keep its records for at least 1 ms",
        )),
        Ok(ms) => Ok(ms),
        Err(_) => Ok(-1),
    }
}

/// Settings under which nothing but `retention.ms` deletes, whichever limits an owner's manager has.
fn settings_for(retention_ms: i64) -> Result<TopicSettings> {
    let mut overrides = TopicOverrides::default();
    overrides.set_recorded("cleanup.policy", "delete")?;
    overrides.set_recorded("retention.ms", &retention_ms.to_string())?;
    overrides.lift_size_limit();
    Ok(TopicSettings::of(&overrides))
}

/// The `klog.properties` in a partition directory, if it has an intact one.
fn properties_in(fs: &dyn FileSystem, dir: &Path) -> Result<Option<LogProperties>> {
    let file = PropertiesFile::read(fs, dir)?;
    Ok(file.and_then(|file| log_properties::parse(&file.content).ok()))
}

/// The settings in a partition directory, if they are a history's own.
fn own_settings(fs: &dyn FileSystem, dir: &Path) -> Result<Option<StoredTopic>> {
    let stored = properties_in(fs, dir)?.and_then(|properties| properties.topic);
    Ok(stored.filter(|stored| stored.id == SETTINGS_ID))
}

impl Run<'_> {
    /// After a failure for lack of space, deletes what has expired. An update does that only once it has stored the new records, so the
    /// disk would otherwise stay full.
    pub(super) fn expire_if_full(&mut self) -> Result<()> {
        let is_full = self
            .done
            .findings
            .iter()
            .any(|found| found.status == Some(ErrorKind::NoSpace));
        let Some(history) = self.history.as_mut().filter(|_| is_full) else {
            return Ok(());
        };
        history.only_expires = true;
        // The caller gets the result of the update itself.
        let done = std::mem::take(&mut self.done);
        for partition in self.sources.planned.clone() {
            let target = &self.targets[self.target_for(0, &partition)];
            if own_settings(&*target.fs, &target.dir_of(&partition))?.is_some()
                && let Some((to, staged)) = self.stage_log(&partition)
            {
                self.install(to, &staged);
            }
        }
        self.done = done;
        Ok(())
    }
}

impl Stager<'_> {
    /// Whether a history keeps more of `log` than its source. A log that it has kept so far stays so if the source becomes compacted.
    pub(super) fn is_kept(&self, log: &Log) -> Result<bool> {
        if *self.partition.topic == *CLUSTER_METADATA_TOPIC || has_positions(self.partition) {
            return Ok(false);
        }
        Ok(!log.config().cleanup_policy.compact
            || !self.is_new && own_settings(&*self.held_fs, &self.dir)?.is_some())
    }

    /// Stages the batches of `log` that its history lacks.
    pub(super) fn attempt_history(
        &self,
        view: &View<'_>,
        log: &Log,
        history: &mut History,
        targets: &[Target],
    ) -> Result<Staged> {
        let topic = history.topic(&self.partition.topic, targets)?;
        let mut state = LogState::read(view, log)?;
        // The source may yet get such records back, so the history must not pass them.
        self.check_no_loss(
            "the source is damaged",
            state.lost.clone(),
            Some(log.start_offset()),
        )?;
        let held = (!self.is_new).then(|| self.load_held(&topic.config));
        let held = held.transpose()?;
        let held_end = held.as_ref().map(Log::end_offset);
        self.check_reaches_synced_end(held_end.unwrap_or_default())?;
        if let Some(held) = &held {
            self.check_continues(view, log, held)?;
        }
        // A history is never truncated, so it takes no record that a replica may still lose.
        let upto = state.entries.committed_end(log);
        let mut from = held_end.unwrap_or_default();
        let (mut pieces, mut corruption) = (Vec::new(), None);
        if !history.only_expires {
            from = from.max(log.start_offset());
            (pieces, corruption) = read_pieces(log, from..upto)?;
            // The history ends at this corrupt range. It becomes a gap, or the source would delete the intact records after it too.
            if held.is_some()
                && pieces.is_empty()
                && let Some(resume) = corruption.as_ref().and_then(Error::resume_offset)
                && Offset(resume) < upto
            {
                from = Offset(resume);
                (pieces, corruption) = read_pieces(log, from..upto)?;
            }
        }
        let mut end = pieces.last().map_or(from, |last| last.offsets.end);
        if corruption.is_none() && !history.only_expires && upto == log.end_offset() {
            end = log.end_offset();
        } else {
            state.limit_to(view, log, from..end)?;
        }

        let held_segments = held.as_ref().map(Log::segments).unwrap_or_default();
        let expired = held
            .as_ref()
            .map_or(Ok(0), |held| held.expired().map(|v| v.segments))?;
        let (obsolete, kept) = held_segments.as_slice().split_at(expired);
        let reached = pieces.last().map(|last| last.offsets.end);
        if reached.or(held_end.filter(|_| !kept.is_empty())) != Some(end) {
            pieces.extend(log.segments().last().map(|last| Piece::empty(last, end)));
        }
        let expected = held_end.or(history.is_update.then_some(Offset::ZERO));
        // The first batch may begin before the log start offset. Any later gap has never had records, or the source has accepted it.
        let first = pieces
            .first()
            .map_or(from, |first| first.offsets.start.min(from));
        let gap = Some(expected.unwrap_or(first)..first).filter(|gap| !gap.is_empty());
        if let Some(held) = held.as_ref().filter(|_| gap.is_some()) {
            self.check_is_decided(held)?;
        }
        history.sync_source(&view.dir, &pieces, self.is_new)?;

        let last_held = kept.last().zip(held_end);
        let planned = plan_segments(last_held, pieces, &topic.config)?;
        let mut layout = self.layout_of(kept, &planned)?;
        layout.obsolete = obsolete.iter().map(|s| s.base_offset()).collect();
        layout.intact_below = held_end.unwrap_or(from);
        let first_base = kept.first().map_or(planned[0].base, |s| s.base_offset());
        let start = held
            .as_ref()
            .map_or(from, Log::start_offset)
            .max(first_base);
        let copied = self.write_segments(&planned, &layout, start..end)?;

        // The history takes over the losses that the source has accepted among the new records.
        state
            .lost
            .retain(|lost| lost.is_accepted && (from..end).contains(&(lost.offsets.end + -1)));
        self.keep_own_state(&mut state, &topic, gap.clone(), start)?;
        let mut unreported = Vec::from_iter(gap);
        if !self.is_new && !self.target.has_entry(&self.partition.to_string()) {
            // The last update did not finish, and may have stored a gap.
            unreported = state.lost.iter().map(|lost| lost.offsets.clone()).collect();
        }
        state.entries = Entries {
            log_start: (start > first_base).then_some(start),
            first_dirty: None,
            high_watermark: end,
            replica: None,
        };
        // The other snapshots are at offsets where the history has no segment, or has its own snapshot.
        let mut snapshots = std::mem::take(&mut state.snapshots);
        snapshots.retain(|(offset, _)| *offset == end || self.is_new && *offset == first_base);
        Ok(Staged {
            copied,
            dir: self.dir.clone(),
            is_new: self.is_new,
            replaces: None,
            overwrites: false,
            corruption,
            layout,
            source: self.source,
            config: topic.config,
            snapshots: self.write_snapshots(log, snapshots)?,
            state,
            lost_tail: None,
            missed: unreported,
        })
    }

    /// Fails if the history's log, which ends at `end`, has lost records that were synced.
    fn check_reaches_synced_end(&self, end: Offset) -> Result<()> {
        if end >= self.synced_end {
            return Ok(());
        }
        let lost = LostSegment {
            offsets: end..Offset::MAX,
            is_accepted: false,
        };
        self.check_no_loss("it is damaged", vec![lost], None)
    }

    /// Loads the history's log as recovery would leave it, without changing it. It ends before any corruption, such as the
    /// torn tail of an interrupted update.
    fn load_held(&self, config: &Arc<LogConfig>) -> Result<Log> {
        let lost = lost_segments(&*self.held_fs, &self.dir, Evidence::Manifest)?;
        let first = self.held.first().map(|first| first.base_offset());
        self.check_no_loss("it is damaged", lost, first)?;
        let (fs, checkpoints) = (Arc::clone(&self.held_fs), &self.target.checkpoints);
        let health = DirHealth::new(self.target.path.clone());
        let (mut place, mut options) = loading(fs, health, &self.dir, self.partition, config);
        place.clock = Arc::new(SystemClock);
        options.recovery_point = checkpoints
            .recovery_point(self.partition)
            .unwrap_or_default();
        options.log_start = checkpoints.starts.get(self.partition).unwrap_or_default();
        if self.target.is_clean(&self.dir) {
            options.shutdown = Shutdown::Clean;
        }
        let (held, _) = Log::follow(place, &options)?;
        Ok(held)
    }

    /// Fails if nobody has accepted a loss beyond the offset `start`. Operators free a disk by removing the segments before it.
    fn check_no_loss(
        &self,
        whose: &str,
        mut lost: Vec<LostSegment>,
        start: Option<Offset>,
    ) -> Result<()> {
        lost.retain(|lost| Some(lost.offsets.end) > start);
        let Some(loss) = describe_losses(&lost) else {
            return Ok(());
        };
        let home = self.target.dir_of(self.partition);
        let text = format!("{} is unchanged because {whose}: {loss}", home.display());
        Err(Error::new(ErrorKind::CorruptState, text))
    }

    /// Fails if the history has an open transaction. After a gap that may hold its marker, its records could pass for committed ones.
    fn check_is_decided(&self, held: &Log) -> Result<()> {
        let first = held.readable_end(Isolation::Decided);
        if first >= held.end_offset() {
            return Ok(());
        }
        Err(Error::invalid_argument(format!(
            "{} is unchanged because deleted or corrupt records of the source may have ended the transaction at offset {first}; \
             start a new history in another directory",
            self.dir.display()
        )))
    }

    /// Fails unless the records of `log` are the continuation of those that the history has.
    fn check_continues(&self, view: &View<'_>, log: &Log, held: &Log) -> Result<()> {
        let end = held.end_offset();
        let last = end + -1;
        let own = batch_at(held, last)?.and_then(fingerprint);
        let other = batch_at(log, last)?.and_then(fingerprint);
        let existing = Existing {
            // A history without records still has its end offset, which means nothing in another log.
            has_batches: end > Offset::ZERO,
            overlaps: held.size_bytes() == 0 || own.is_some() && own == other,
            ..Existing::default()
        };
        let conflict = if let Some(conflict) = self.identity_conflict(view, log, &existing)? {
            conflict
        } else if log.end_offset() < end {
            format!(
                "it ends at offset {end}, and the source at {}",
                log.end_offset()
            )
        } else if own.zip(other).is_some_and(|(own, other)| own != other)
            || is_reused(&self.writer_histories(view)?, last)
        {
            format!("the source has other records than it at offset {last}")
        } else {
            return Ok(());
        };
        Err(Error::invalid_argument(format!(
            "{} is unchanged because {conflict}. The source was restored, truncated or created again; start a new history in \
             another directory",
            self.dir.display()
        )))
    }

    /// How the `planned` segments change the `kept` ones. The first of the former may be the last of the latter.
    fn layout_of(&self, kept: &[Arc<Segment>], planned: &[Planned]) -> Result<Layout> {
        let held = kept.iter().filter(|segment| segment.size_bytes() > 0);
        let filled = planned.iter().filter(|planned| planned.bytes > 0);
        let mut layout = Layout {
            kept: held.map(|segment| segment.base_offset()).collect(),
            shared_below: Offset::NONE,
            is_history: true,
            ..Layout::default()
        };
        layout.kept.extend(filled.map(|planned| planned.base));
        layout.kept.dedup();
        let mut added = planned;
        if let Some(last) = kept.last() {
            let (base, bytes) = (last.base_offset(), last.size_bytes());
            // An interrupted update may have left a part of a batch, which the extension removes.
            let path = path_of(&self.dir, base, SegmentFileKind::Log);
            if planned[0].bytes > bytes || self.target.fs.stat(&path)?.len > bytes {
                layout.extended = Some(base);
            }
            (layout.extended_from, layout.can_extend_indexes) = (bytes, true);
            added = &planned[1..];
        }
        let bases = added.iter().map(|planned| planned.base).collect();
        if self.is_new {
            layout.swapped = bases;
        } else {
            layout.appended = bases;
        }
        Ok(layout)
    }

    /// Writes the staged files, after which the history has these `offsets`.
    fn write_segments(
        &self,
        planned: &[Planned],
        layout: &Layout,
        offsets: Range<Offset>,
    ) -> Result<Copied> {
        let fs = &*self.target.fs;
        if self.is_new {
            fs.create_dir_with_mode(&self.dir, modes::of_copy_in(fs, &self.target.path)?)?;
        }
        let mut copied = Copied {
            partition: self.partition.clone(),
            start: offsets.start,
            end: offsets.end,
            segments: layout.kept.len(),
            segments_copied: 0,
            bytes_copied: 0,
        };
        for Planned { base, pieces, .. } in planned {
            let suffix = match *base {
                _ if layout.extended == Some(*base) => TAIL,
                _ if layout.is_staged(*base) => STAGED,
                _ => continue,
            };
            let file = fs.open(&staged_path(&self.dir, *base, suffix), OpenMode::Truncate)?;
            for piece in pieces {
                append_range(&**piece.segment.file(), piece.bytes.clone(), &*file)?;
                copied.bytes_copied += piece.bytes.end - piece.bytes.start;
            }
            copied.segments_copied += 1;
        }
        Ok(copied)
    }

    /// Replaces what `state` says of the source's settings and leader epochs by what holds for the history, and adds its losses from
    /// `start` on.
    fn keep_own_state(
        &self,
        state: &mut LogState,
        topic: &Topic,
        gap: Option<Range<Offset>>,
        start: Offset,
    ) -> Result<()> {
        let source = state.properties.as_ref();
        let source = source.and_then(|file| log_properties::parse(&file.content).ok());
        let mut log_id = source.and_then(|source| source.log_id);
        if !self.is_new {
            let (fs, dir) = (&*self.held_fs, &*self.dir);
            log_id = log_id.or(properties_in(fs, dir)?.and_then(|held| held.log_id));
            // Recovery adds the epochs of the new batches.
            let epochs = read_file(fs, &dir.join(epoch_checkpoint::FILE))?;
            state.epochs = epochs.unwrap_or_else(|| epoch_checkpoint::write(&[]));
            let mut lost = manifest_file::read(fs, dir)?.lost;
            lost.retain(|own| !state.lost.contains(own));
            state.lost.splice(..0, lost);
        }
        state.lost.retain(|lost| lost.offsets.end >= start);
        if let Some(offsets) = gap {
            // An interrupted update may have stored this gap when it was shorter.
            state
                .lost
                .retain(|lost| lost.offsets.start != offsets.start);
            state.lost.push(LostSegment {
                offsets,
                is_accepted: true,
            });
        }
        let properties = LogProperties {
            log_id,
            topic: Some(topic.stored.clone()),
            ..LogProperties::default()
        };
        state.properties = Some(PropertiesFile {
            content: log_properties::write(&properties),
            is_new: false,
        });
        Ok(())
    }
}

impl Piece {
    fn empty(segment: &Arc<Segment>, at: Offset) -> Self {
        Self {
            segment: Arc::clone(segment),
            bytes: 0..0,
            offsets: at..at,
            first_time: TimestampMs::NONE,
        }
    }
}

/// What identifies a batch. There is none if erasing, compaction or a repair has removed some of its records.
fn fingerprint(header: BatchHeader) -> Option<(Offset, u32)> {
    let offsets = header.last_offset.0 - header.base_offset.0 + 1;
    let has_lost_records = header.is_v2() && i64::from(header.record_count) < offsets;
    (!has_lost_records).then_some((header.last_offset, header.crc))
}

/// The header of the intact batch that holds `offset`, if the log has one.
fn batch_at(log: &Log, offset: Offset) -> Result<Option<BatchHeader>> {
    let segments = log.segments();
    let Some(segment) = segments.floor(offset) else {
        return Ok(None);
    };
    let mut reader = segment.reader_from(offset, Offset::MAX, Consumer::Inspection)?;
    Ok(match reader.step_to(offset)? {
        Step::Batch(batch) if batch.header.base_offset <= offset => Some(batch.header),
        _ => None,
    })
}

/// Verifies the batches of `log` from the one that holds the first of the `offsets`, up to the last that ends within them. Also returns
/// the corruption at which they end early.
fn read_pieces(log: &Log, offsets: Range<Offset>) -> Result<(Vec<Piece>, Option<Error>)> {
    let from = offsets.start;
    let (segments, mut pieces) = (log.segments(), Vec::<Piece>::new());
    for (segment, limit) in with_limits(segments.from_floor(from), log.end_offset()) {
        let mut reader = segment.reader_from(from, limit, Consumer::Inspection)?;
        let earlier = pieces.len();
        loop {
            let batch = match reader.step_to(from)? {
                Step::Batch(batch) => batch,
                Step::Corrupt(lost) => return Ok((pieces, Some(segment.error_of(&lost)))),
                Step::End => break,
            };
            let (header, end) = (batch.header, batch.header.last_offset.next());
            if end > offsets.end {
                return Ok((pieces, None));
            }
            if let Some(piece) = pieces[earlier..].last_mut() {
                (piece.bytes.end, piece.offsets.end) = (batch.end(), end);
                continue;
            }
            // The header of a compressed batch in an old format has only its last offset, so `from` may be the lower one.
            let first = header.base_offset.min(from).max(segment.base_offset());
            pieces.push(Piece {
                segment: Arc::clone(segment),
                bytes: batch.position..batch.end(),
                offsets: first..end,
                first_time: header.max_timestamp,
            });
        }
    }
    Ok((pieces, None))
}

/// Distributes the `pieces` over segments. The first one is the history's last, if that is given with the offset at which it ends.
fn plan_segments(
    last_held: Option<(&Arc<Segment>, Offset)>,
    pieces: Vec<Piece>,
    config: &LogConfig,
) -> Result<Vec<Planned>> {
    let (mut planned, mut reached) = (Vec::new(), None);
    if let Some((segment, end)) = last_held {
        reached = Some(end);
        planned.push(Planned {
            base: segment.base_offset(),
            bytes: segment.size_bytes(),
            first_time: segment
                .first_batch_timestamp()?
                .unwrap_or(TimestampMs::NONE),
            pieces: Vec::new(),
        });
    }
    // Retention deletes whole segments, so a record outlives `retention.ms` by the time that its segment spans.
    let span_ms = config.retention_ms.map_or(i64::MAX, |ms| ms / 8);
    for piece in pieces {
        let bytes = piece.bytes.end - piece.bytes.start;
        let fits = |last: &Planned| {
            last.bytes + bytes <= SEGMENT_BYTES
                && piece.offsets.end.relative_to(last.base).is_some()
                && piece.first_time.0.saturating_sub(last.first_time.0) <= span_ms
        };
        let follows = reached.replace(piece.offsets.end) == Some(piece.offsets.start);
        match planned.last_mut() {
            Some(last) if follows && (last.bytes == 0 || fits(last)) => {
                if last.bytes == 0 {
                    last.first_time = piece.first_time;
                }
                last.bytes += bytes;
                last.pieces.push(piece);
            }
            _ => planned.push(Planned {
                base: piece.offsets.start,
                bytes,
                first_time: piece.first_time,
                pieces: vec![piece],
            }),
        }
    }
    Ok(planned)
}
