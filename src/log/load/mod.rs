//! Loads one log from its directory: repairs the files that a crash left, and recovers the unflushed records.
//! Implements tests/spec/log.md 8.
//!
//! Any error leaves the log unopened, and an I/O error never truncates data. The steps are:
//!
//! 1. Check that no listed segment is lost (`losses.rs`). Complete or undo an interrupted swap of segments, and
//!    remove `.cleaned` and `.deleted` files (`leftovers.rs`).
//! 2. Open the segments and rebuild missing or invalid indexes. If the checkpoint of the log start offsets is malformed, also remove the
//!    producer snapshots that omit a transaction which was open at their offset (`lost_start.rs`).
//! 3. After a crash, recover every segment from the recovery point. After a clean shutdown, check the last segment from its last
//!    index entry. Then check that the log reaches its recovery point. `src/log/verdict.rs` decides what happens at any damage.
//! 4. Trim the leader epochs. Load the newest producer snapshot and replay the batches after it.
//! 5. Create an active segment if there is none.
//!
//! Recovered segments are synced and checkpointed, so an interrupted recovery resumes. The syncs are needed because a killed process may
//! leave bytes that are readable but only in the page cache.
//!
//! Recovery skips the syncs if the log has no producer state and its records are known to be durable already. That takes two facts:
//! - The log ends at its checkpointed recovery point. A recovery point is normally checkpointed after a sync.
//! - The last segment has an offset index. This rules out the exception: a truncation lowers the checkpoint without syncing the records
//!   below it, but it removes that index first.
//!
//! The files of such a log are *inherited*: they are used as the previous process left them. The log's directory is synced before the
//! first change, and a clean shutdown syncs only the files that have changed since loading (`src/log/writer/close.rs`).
//!
//! Some repairs make loading start again from step 1. A *split* divides a segment whose offsets overflow its index (`split.rs`). A salvage
//! drops corrupt batches, and accepts what is missing.
//!
//! Another process may load the log while its owner runs, read-only or as a dry run, and changes nothing on the disk. `Custody` says who is
//! loading; `Custody::Quarantine` is the owner. A *store* is klog's API for applications, whose logs differ from Kafka's in a few rules. A
//! log that *follows Kafka* (`rules.follows_kafka`) behaves as a broker's does, and has the same files.
//!
//! The *quarantine* is a subdirectory that keeps the bytes which loading removes. The `limit` of a segment is the base offset of the next
//! one, or `Offset::MAX` for the last.

mod ahead;
mod corruption;
mod entries;
mod layout;
mod leftovers;
mod losses;
mod lost_start;
mod progress;
mod quarantine;
mod recover;
mod sink;
mod split;
mod synced;
mod threads;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

pub(crate) use entries::check_link;
pub(super) use layout::check_layout;
pub(crate) use layout::open_all;
pub(crate) use leftovers::{settle_swaps, start_marker};
pub(crate) use losses::{missing_tail, truncate_at_loss};
pub(crate) use lost_start::{incomplete_snapshots, remove_snapshots};
pub(crate) use quarantine::copy_quarantine;
pub use threads::SpareThreads;

use super::corruption_rules::{CorruptionRules, Custody};
use super::dir::NewDirEntry;
use super::epoch_file::{EpochFile, EpochFileState};
use super::producer_log::{Durability, ProducerLog, RebuildRange, Shutdown};
use super::report::{FindingKind, LoadNotes};
use super::segments::{SegmentList, preallocation, segment_options, with_limits};
use super::verdict::Policy;
use super::{manifest_file, marker_file};
use crate::config::{LogConfig, OnCorruption};
use crate::error::{Error, ErrorKind, Result};
use crate::format::manifest::{self, Manifest};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::format::uuid::Uuid;
use crate::format::{epoch_checkpoint, roll_marker};
use crate::io::{Clock, FileSystem, OverlayFs};
use crate::segment::{Consumer, IndexFiles, Scanned, Segment, SegmentWriter, rename_files};
use crate::state::epochs::EpochCache;
use crate::types::{Offset, TimestampMs};
pub(super) use entries::list_segment_files;
use entries::{note_foreign_entries, read_topic_id, segment_files};

pub use progress::RecoveryProgress;

/// How the high watermark of a log advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum HighWatermark {
    /// The high watermark is the log end offset after every append.
    #[default]
    FollowsEnd,
    /// The caller moves the high watermark. It starts at the given offset, or with `None` at the log start offset.
    SetByCaller(Option<Offset>),
}

/// The checkpointed state and the settings with which a log is loaded.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// Whether its log directory was shut down cleanly.
    pub shutdown: Shutdown,
    /// The checkpointed recovery point, or 0 if there is none.
    pub recovery_point: Offset,
    /// The checkpointed log start offset, or 0 if there is none.
    pub log_start: Offset,
    /// The log's configuration.
    pub config: Arc<LogConfig>,
    /// `producer.id.expiration.ms`: how long a producer is remembered after its last batch.
    pub producer_expiration_ms: i64,
    /// How the high watermark advances.
    pub high_watermark: HighWatermark,
    /// Receives the progress of a recovery.
    pub progress: Option<Arc<dyn RecoveryProgress>>,
    /// Threads that may help to recover segments.
    pub spare_threads: Arc<SpareThreads>,
    /// Present if the partition directory was just created. Its directory entries then need not be durable before the first flush.
    pub new_name: Option<NewDirEntry>,
    /// Whether the log can fetch lost records again, from its leader.
    pub is_replica: bool,
}

/// What power loss may still do to the files of a loaded log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoadedFiles {
    /// Power loss changes nothing. One exception is a log that has just been created, which becomes durable at its first flush. The other
    /// is what recovery leaves to the next roll or shutdown: the active segment's indexes, the removal of its preallocated zeros, and an
    /// empty producer snapshot.
    Durable,
    /// The records are durable, so recovery has synced nothing. The directory entries, the length of the last segment and its
    /// indexes may be as a killed owner has left them.
    Inherited,
}

/// The result of loading a log.
pub(super) struct Loaded {
    pub(super) segments: SegmentList,
    pub(super) writer: SegmentWriter,
    pub(super) end: Offset,
    pub(super) log_start: Offset,
    pub(super) recovery_point: Offset,
    /// The records below this offset were recovered and are durable, and [`LoadOptions::progress`] has been notified of that.
    pub(super) recovered_below: Offset,
    pub(super) files: LoadedFiles,
    pub(super) producers: ProducerLog,
    pub(super) epochs: EpochFile,
    pub(super) topic_id: Option<Uuid>,
    /// Whether the partition directory has the subdirectory of a key index.
    pub(super) has_key_files: bool,
    /// Whether the log maintains a manifest, the klog file that lists the segments which must exist.
    pub(super) has_manifest: bool,
    /// Describes the segments that are missing although klog has not deleted them.
    pub(super) loss: Option<String>,
    pub(super) notes: LoadNotes,
    /// The base offsets of the segments that loading renamed to `.deleted`.
    pub(super) retired: Vec<Offset>,
}

/// The directory to load, and how.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) fs: &'a Arc<dyn FileSystem>,
    pub(super) clock: &'a dyn Clock,
    pub(super) dir: &'a Arc<Path>,
    pub(super) options: &'a LoadOptions,
    pub(super) rules: &'a CorruptionRules,
    /// Whether the log start offset checkpoint was malformed, so that deleted records may be readable again.
    pub(super) has_lost_log_starts: bool,
}

impl Source<'_> {
    fn policy(&self) -> Policy {
        Policy::of(
            self.rules.stated,
            &self.options.config,
            self.options.is_replica,
        )
    }
}

/// The end of the error for a damaged log that the running command does not work on.
const SPARED_ADVICE: &str = "this command does not recover the log, so it is unchanged; run `klog repair` to see the choices";

/// Loads a log. If recovery finds a segment with offsets too far from its base offset, it splits that segment, and loading starts
/// again (tests/spec/log.md 8.6).
pub(super) fn load(source: Source<'_>) -> Result<Loaded> {
    let loaded = match &source.rules.custody {
        Custody::DryRun(overlay) => load_dry_run(source, overlay),
        _ => load_with_restarts(source),
    };
    if let Some(progress) = &source.options.progress {
        progress.ends();
    }
    loaded
}

/// Loads the log for a dry run, whose changes go to the in-memory `overlay`. Discards them and starts again if the running owner removes
/// or shortens a file. Fails with "not found" only if the whole log is gone.
fn load_dry_run(source: Source<'_>, overlay: &OverlayFs) -> Result<Loaded> {
    const LOADS_MAX: usize = 20;
    let mut loads = 0;
    loop {
        loads += 1;
        match load_with_restarts(source) {
            // `revert_dir` discards the changes, and returns false if the directory no longer exists.
            Err(e) if e.is_changed_meanwhile() && overlay.revert_dir(source.dir)? => {
                if loads == LOADS_MAX {
                    let text = format!(
                        "the log keeps changing; try again when its owner is less busy: {e}"
                    );
                    return Err(Error::new(ErrorKind::Busy, text).as_cut_meanwhile());
                }
            }
            outcome => return outcome,
        }
    }
}

/// Loads the log, and starts again after a split or a salvage. The same cause twice in a row is an error, so that the loop ends.
fn load_with_restarts(source: Source<'_>) -> Result<Loaded> {
    let Source {
        fs, dir, options, ..
    } = source;
    let mut notes = LoadNotes::default();
    let mut last_restart = None;
    let mut rules = source.rules.of_log(dir);
    loop {
        if let Some(progress) = &options.progress {
            progress.begins();
        }
        let mut attempt = source;
        attempt.rules = &rules;
        let restart = match load_once(attempt) {
            Ok(mut loaded) => {
                // The findings of the splits and salvages precede those of the last attempt.
                notes.notes.append(&mut loaded.notes.notes);
                loaded.notes.notes = notes.notes;
                loaded.notes.bytes_truncated += notes.bytes_truncated;
                return Ok(loaded);
            }
            Err(Interrupt::Restart(restart, _)) if last_restart != Some(restart) => restart,
            Err(Interrupt::Restart(_, error) | Interrupt::Failed(error)) => return Err(error),
        };
        last_restart = Some(restart);
        match restart {
            Restart::Split(base) => split_segment(source, base, &mut notes)?,
            Restart::Refetch(from) => {
                truncate_at_loss(fs, dir, from, rules.custody.is_owner())?;
                let text = format!(
                    "the replica has lost records at offset {from}, so it is truncated there"
                );
                notes.note(FindingKind::Recovered, text);
            }
            Restart::Salvage { is_flushed } => {
                match corruption::salvage(fs, dir, options, &rules.custody, &mut notes) {
                    // The disk is too full to salvage, and the corrupt bytes were never flushed, as after power loss. They are truncated
                    // instead: the log must open, because only an open log can free space.
                    Err(e) if e.is_no_space() && !is_flushed => {
                        let text = format!(
                            "salvage needs space, so the unflushed end is truncated instead: {e}"
                        );
                        notes.note(FindingKind::Recovered, text);
                        rules.stated = Some(OnCorruption::Truncate);
                    }
                    salvaged => salvaged?,
                }
            }
        }
    }
}

/// Splits the segment at `base`, whose offsets overflow its index, and adds a finding.
fn split_segment(source: Source<'_>, base: Offset, notes: &mut LoadNotes) -> Result<()> {
    let (fs, dir) = (source.fs, source.dir);
    // The segment is removed from the manifest, because its first part is shorter than the size that may be stored there.
    manifest_file::unlist(&**fs, dir, base, true)?;
    let parts = split::split(fs, dir, base, segment_options(&source.options.config))?;
    let parts: Vec<String> = parts.iter().map(ToString::to_string).collect();
    let text = format!(
        "split segment {base}, which holds offsets too far from its base, at {}",
        parts.join(", ")
    );
    notes.note(FindingKind::Repaired, text);
    Ok(())
}

/// What has to be done to the files before loading starts again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restart {
    /// Split the segment with this base offset.
    Split(Offset),
    /// Salvage the log. `is_flushed` says whether the corrupt bytes had been flushed.
    Salvage { is_flushed: bool },
    /// Truncate a replica at this offset, from which it has lost records, so that it fetches them from its leader again.
    Refetch(Offset),
}

/// Why an attempt to load a log has ended early.
enum Interrupt {
    Failed(Error),
    /// Loading can start again after a repair. The error is the result if that repair has been tried already.
    Restart(Restart, Error),
}

impl From<Error> for Interrupt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The result of a step that may ask for a restart.
type LoadResult<T> = std::result::Result<T, Interrupt>;

/// Runs the steps of loading once.
fn load_once(source: Source<'_>) -> LoadResult<Loaded> {
    let Source { fs, dir, .. } = source;
    let mut notes = LoadNotes::default();
    let topic_id = read_topic_id(&**fs, dir, &mut notes)?;
    let entries = fs.list(dir)?;
    entries::check_links(&**fs, dir, &entries)?;
    note_foreign_entries(&entries, &mut notes);
    let has_manifest_file = entries.iter().any(|entry| entry.name == manifest::FILE);
    let manifest = if has_manifest_file {
        manifest_file::read(&**fs, dir)?
    } else {
        Manifest::default()
    };
    // A malformed checkpoint gives the log start offset 0. Any other value has not come from it.
    let has_lost_start = source.has_lost_log_starts && source.options.log_start == Offset::ZERO;
    let mut files = segment_files(&entries);
    let mut options = source.options.clone();
    options.log_start = losses::log_start(source, &manifest)?;
    // An interrupted deletion can leave gaps before the segment that it has made the first one. Recovery must not take them for losses.
    if files.contains(&SegmentFile::live(manifest.log_start, SegmentFileKind::Log)) {
        options.recovery_point = options.recovery_point.max(manifest.log_start);
    }
    let options = &options;
    let source = Source { options, ..source };
    if options.shutdown == Shutdown::Unclean {
        // A killed owner may have been changing `klog.properties`, the log's stored configuration. This makes that change durable.
        super::properties::PropertiesFile::finish_change(&**fs, dir, &entries)?;
    }
    let evidence = losses::evidence_of_losses(source, has_manifest_file);
    // The log maintains a manifest if it was checked for lost segments, and loading may change its files.
    let has_manifest = evidence.is_some() && source.rules.custody.is_owner();
    let loss = match evidence {
        Some(evidence) => losses::check_segments(source, &manifest, &files, evidence)?,
        None => None,
    };
    if let Some(text) = &loss {
        notes.note(FindingKind::Ignored, text);
    }
    let mut dir_changed = leftovers::clean_up(&**fs, dir, files.clone(), &mut notes)?;
    if dir_changed {
        files = list_segment_files(&**fs, dir)?;
    }

    let (mut epochs, epoch_state) = EpochFile::open(fs, dir)?;
    if options.new_name.is_none() && may_never_have_been_flushed(options) {
        // The leader epoch file may be unsynced, so it is written again even if its epochs do not change.
        epochs.mark_loose();
    }
    let mut loader = Loader {
        source,
        fs,
        dir,
        options,
        now: source.clock.now(),
        epochs,
        notes,
        segments: Vec::new(),
        snapshots: None,
        outdated_snapshots: BTreeSet::new(),
        retired: Vec::new(),
        had_segments: false,
        has_manifest,
        has_listed_segments: !manifest.segments.is_empty(),
        stopped_at_corruption: false,
        recovered_below: Offset::ZERO,
        files: LoadedFiles::Durable,
        resumed_at: None,
        synced_snapshot: None,
        last_indexed_base: None,
        unsynced_from: Offset::MAX,
        rules: source.rules,
        has_lost_start,
        has_truncated_corruption: false,
    };
    dir_changed |= loader.open_segments(files)?;
    // A store writes the first leader epoch of a new log in advance. Loading drops an epoch without records, which would rewrite the file.
    // If the log has never had a record, `forget_first` drops the epoch only from the cache, which saves that write.
    if !options.config.rules.follows_kafka
        && let [only] = &loader.segments[..]
        && only.base_offset() == Offset::ZERO
        && only.size_bytes() == 0
    {
        loader.epochs.forget_first();
    }
    let has_roll_marker = entries.iter().any(|entry| entry.name == roll_marker::FILE);
    if has_roll_marker && options.shutdown == Shutdown::Unclean {
        loader.unsynced_from = marker_file::unsynced_from(&**fs, dir)?.unwrap_or(Offset::MAX);
        // The directory entries of these segments may be unsynced too. They must be durable before the recovery point passes them.
        fs.sync_dir(dir)?;
    }
    let (writer, segments) = loader.recover_log(&mut dir_changed)?;
    if has_roll_marker {
        marker_file::remove(&**fs, dir)?;
    }
    let mut loaded = loader.finish(segments, writer, topic_id, &epoch_state, dir_changed)?;
    loaded.loss = loss;
    loaded.has_key_files = entries
        .iter()
        .any(|entry| entry.name == crate::format::key_index::DIR);
    Ok(loaded)
}

/// Whether the last owner may have been killed before the log's first flush, so that none of its files is known to be durable.
fn may_never_have_been_flushed(options: &LoadOptions) -> bool {
    options.shutdown == Shutdown::Unclean && options.recovery_point <= options.log_start
}

/// The state of one attempt to load a log.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Loader<'a> {
    source: Source<'a>,
    fs: &'a Arc<dyn FileSystem>,
    dir: &'a Arc<Path>,
    options: &'a LoadOptions,
    now: TimestampMs,
    epochs: EpochFile,
    notes: LoadNotes,
    /// The segments that are open so far, by base offset.
    segments: Vec<Arc<Segment>>,
    /// Whether the log start offset may have fallen, because its checkpoint was malformed.
    has_lost_start: bool,
    /// The offsets of the producer snapshots, once the directory has been listed for them.
    snapshots: Option<BTreeSet<Offset>>,
    /// The producer snapshots that recovery has yet to remove. They are beyond the start of its scan, so they may describe records that
    /// it truncates.
    outdated_snapshots: BTreeSet<Offset>,
    /// See [`Loaded::retired`].
    retired: Vec<Offset>,
    /// Whether the log has kept any segment from the disk. False if it had none, or if all ended below the log start offset.
    had_segments: bool,
    /// See [`Loaded::has_manifest`].
    has_manifest: bool,
    /// Whether the manifest lists a segment, which shows that klog was the last owner.
    has_listed_segments: bool,
    /// Whether a read-only log ends early, at corruption. Its segments are then kept even if they end below the log start offset, because
    /// a later refresh reports or skips the corruption.
    stopped_at_corruption: bool,
    /// See [`Loaded::recovered_below`].
    recovered_below: Offset,
    files: LoadedFiles,
    /// The offset of the producer snapshot at which recovery started, if it skipped the start of the last segment (`synced.rs`).
    resumed_at: Option<Offset>,
    /// The offset of the producer snapshot that recovery has synced last.
    synced_snapshot: Option<Offset>,
    /// The base offset of the last segment that had an offset index file before loading. The module comment says what that proves.
    last_indexed_base: Option<Offset>,
    /// The base offset of the first segment that may have been rolled without a sync, or `MAX`. From there on, an offset gap before the
    /// next segment means that power loss has removed records.
    unsynced_from: Offset,
    rules: &'a CorruptionRules,
    /// Whether recovery has truncated flushed records, as the policy allows.
    has_truncated_corruption: bool,
}

impl Loader<'_> {
    /// Opens every segment and repairs its indexes (tests/spec/log.md 8.4). Returns whether the directory has changed.
    fn open_segments(&mut self, mut files: Vec<SegmentFile>) -> LoadResult<bool> {
        files
            .retain(|file| file.state == FileState::Live && file.kind != SegmentFileKind::Snapshot);
        let logs: Vec<Offset> = files
            .iter()
            .filter(|f| f.kind == SegmentFileKind::Log)
            .map(|f| f.offset)
            .collect();
        let indexes = files
            .iter()
            .filter(|f| f.kind == SegmentFileKind::OffsetIndex);
        self.last_indexed_base = indexes.map(|f| f.offset).max();
        let options = segment_options(&self.options.config);
        let open = |&base| Segment::open(self.fs, self.dir, base, options, self.now);
        let mut segments = logs.iter().map(open).collect::<Result<Vec<_>>>()?;
        // The empty segments that start within the offsets of an earlier one.
        let shadowed = check_layout(&segments)?;
        let mut dir_changed = !shadowed.is_empty();
        for segment in segments.extract_if(.., |segment| shadowed.contains(&segment.base_offset()))
        {
            let base = segment.base_offset();
            let text =
                format!("dropped the empty segment {base}: an earlier segment holds its offsets");
            self.notes.note(FindingKind::Repaired, text);
            self.retire(&segment)?;
            self.fs.sync_dir(self.dir)?;
        }
        for orphan in files
            .iter()
            .filter(|f| logs.binary_search(&f.offset).is_err())
        {
            let text = format!("removed {}: it has no .log file", orphan.name());
            self.notes.note(FindingKind::Repaired, text);
            self.fs.remove_file(&self.dir.join(orphan.name()))?;
            dir_changed = true;
        }
        if self.has_lost_start {
            lost_start::remove_incomplete_snapshots(&**self.fs, self.dir, &segments)?;
        }
        // After a crash, recovery starts at the segment that contains the recovery point, or else at the first one. It rebuilds the indexes
        // from there on, so only those of earlier segments are checked here.
        let recovery_point = self.options.recovery_point;
        let recovered_from = segments
            .partition_point(|s| s.base_offset() <= recovery_point)
            .saturating_sub(1);
        for (i, (segment, limit)) in with_limits(&segments, Offset::MAX).enumerate() {
            let mut segment = Arc::clone(segment);
            if self.options.shutdown == Shutdown::Clean || i < recovered_from {
                segment = self.repair_indexes(segment, limit)?;
            }
            self.segments.push(segment);
        }
        Ok(dir_changed)
    }

    /// Checks the indexes of a segment that is known to be flushed, and repairs them. `limit` is the next base offset, or `MAX` for the
    /// last segment. There are two repairs:
    ///
    /// - A rebuild derives the indexes from the batches, and never truncates. It is the usual repair for wrong indexes.
    /// - Recovery, as in Kafka, may truncate the segment. It is used in the other cases, such as a missing offset index.
    fn repair_indexes(&mut self, segment: Arc<Segment>, limit: Offset) -> LoadResult<Arc<Segment>> {
        let why = match segment.check_index_files() {
            Ok(IndexFiles::Sane) => return Ok(segment),
            // A rebuild is enough for a segment before the last, and for a last segment without corruption. `Consumer::Lookup` checks
            // the batches as a rebuild does, mostly by their headers.
            Ok(IndexFiles::Wrong)
                if limit < Offset::MAX
                    || !self.is_corrupt(&segment, limit, Consumer::Lookup)? =>
            {
                return Ok(self.rebuild_indexes(segment)?);
            }
            // The last segment is itself corrupt, which a rebuild would not repair.
            Ok(IndexFiles::Wrong) => "its indexes contradict it".to_owned(),
            Ok(IndexFiles::OffsetIndexMissing) => "its offset index is missing".to_owned(),
            Err(e) if e.kind() == ErrorKind::CorruptIndex => e.to_string(),
            Err(e) => return Err(e.into()),
        };
        // A read-only log must not truncate a segment before the last: that would leave an offset gap, which readers take for compaction.
        // So if recovery (which checks every CRC) would find corruption there, the indexes are only rebuilt.
        if matches!(self.rules.custody, Custody::ReadOnly)
            && limit < Offset::MAX
            && self.is_corrupt(&segment, limit, Consumer::Recovery)?
        {
            return Ok(self.rebuild_indexes(segment)?);
        }
        self.announce_scan(std::slice::from_ref(&segment));
        let mut writer = self.recover_segment(segment, limit, &why, None)?.writer;
        finish_recovered(&mut writer)?;
        Ok(writer.close())
    }

    /// Returns the recovery point if a batch is known to have ended there, and otherwise `Offset::NONE`. A scan checks the base offset of
    /// the last batch against it, because no CRC covers that field.
    fn proven_end(&self, segment: &Segment, limit: Offset) -> Result<Offset> {
        match self.options.shutdown {
            Shutdown::Clean => Ok(self.options.recovery_point),
            Shutdown::Unclean => segment.proven_end(limit, self.options.recovery_point),
        }
    }

    /// Whether a scan of the segment finds corruption. `consumer` selects how strictly the batches are checked.
    fn is_corrupt(&self, segment: &Segment, limit: Offset, consumer: Consumer) -> Result<bool> {
        let mut reader = segment
            .reader(limit, consumer)
            .with_recovery_point(self.proven_end(segment, limit)?);
        Ok(reader.next_corruption()?.is_some())
    }

    fn rebuild_indexes(&mut self, segment: Arc<Segment>) -> Result<Arc<Segment>> {
        let base = segment.base_offset();
        let text = format!("rebuilt the indexes of segment {base}");
        self.notes.note(FindingKind::Repaired, text);
        self.notes.indexes_rebuilt += 1;
        self.announce_scan(std::slice::from_ref(&segment));
        segment.rebuild_indexes()?;
        segment.sync_index_files()?;
        if let Some(progress) = &self.options.progress {
            progress.has_read(segment.size_bytes());
            progress.segment_done();
        }
        Ok(segment)
    }

    /// Reports to the progress listener that these segments will be scanned.
    fn announce_scan(&self, segments: &[Arc<Segment>]) {
        if let Some(progress) = &self.options.progress {
            let bytes = segments.iter().map(|segment| segment.size_bytes()).sum();
            progress.expects(segments.len() as u64, bytes);
        }
    }

    /// Recovers the unflushed segments after a crash, or an invalid end of the log after a clean shutdown (tests/spec/log.md 8.7, 8.11).
    /// Returns the writer of the active segment, and all segments. Sets `dir_changed` if a segment was removed or created.
    fn recover_log(&mut self, dir_changed: &mut bool) -> LoadResult<(SegmentWriter, SegmentList)> {
        let mut writer = match self.options.shutdown {
            Shutdown::Unclean => self.recover_unflushed(dir_changed)?,
            Shutdown::Clean => self.recover_bad_tail()?,
        };
        let end = match self.segments.last() {
            Some(last) => last.read_next_offset()?,
            None => self.options.log_start,
        };
        self.check_end(end)?;
        // If the log ends below its log start offset, all its records count as deleted, and it restarts empty at that offset. A read-only
        // log that has stopped at corruption is exempt, because its real end may be higher.
        if !self.stopped_at_corruption && end < self.options.log_start {
            let text = format!(
                "all segments end below the log start offset {}: the log begins anew there",
                self.options.log_start
            );
            self.notes.note(FindingKind::Recovered, text);
            for segment in std::mem::take(&mut self.segments) {
                self.retire(&segment)?;
            }
            self.fs.sync_dir(self.dir)?;
            *dir_changed = true;
            writer = None;
            let _ = self.epochs.cache_mut().clear();
            ProducerLog::open(self.fs, self.dir, self.options.producer_expiration_ms, None)?
                .restart_at(self.options.log_start)?;
        }
        self.had_segments = !self.segments.is_empty();
        let mut writer = match (writer, self.segments.last()) {
            // Recovery has opened the last segment for writing already.
            (Some(writer), _) => writer.unload_indexes()?,
            (None, Some(last)) => Arc::clone(last).into_writer()?,
            (None, None) => {
                *dir_changed = true;
                self.create_segment(self.options.log_start)?
            }
        };
        // The bytes since the last index entry count towards `index.interval.bytes`. Kafka restarts that count at 0, so short runs of a
        // program would never add an entry.
        if !self.options.config.rules.follows_kafka {
            writer.resume_index_interval()?;
        }
        // The list must end with the writer's segment, whether that replaces an entry or is new.
        self.segments
            .retain(|s| s.base_offset() != writer.segment().base_offset());
        self.segments.push(Arc::clone(writer.segment()));
        Ok((writer, SegmentList::new(self.segments.iter().cloned())))
    }

    fn create_segment(&self, base: Offset) -> Result<SegmentWriter> {
        // Preallocation fills the file with zeros. Below the checkpointed recovery point, they would look like corrupt flushed data.
        let may_preallocate = base >= self.options.recovery_point;
        let bytes = if may_preallocate {
            preallocation(&self.options.config)
        } else {
            None
        };
        let options = segment_options(&self.options.config);
        let mut writer = Segment::create(self.fs, self.dir, base, options, bytes, self.now)?;
        // Creates the index files now. Kafka creates them at the first read.
        writer.finish_indexes()?;
        Ok(writer)
    }

    /// Deletes a segment: its files and its producer snapshot are renamed to `.deleted` now, and removed later.
    fn retire(&mut self, segment: &Arc<Segment>) -> Result<()> {
        let base = segment.base_offset();
        self.unlist(base)?;
        let (fs, dir) = (&**self.fs, self.dir);
        rename_files(fs, dir, base, FileState::Live, FileState::Deleted)?;
        self.retired.push(base);
        let mut producers = self.producers()?;
        producers.retire(base)?;
        self.snapshots = Some(producers.into_snapshots());
        Ok(())
    }

    /// Removes a segment from the manifest before it is deleted or truncated. It would otherwise look lost.
    fn unlist(&self, base: Offset) -> Result<()> {
        if !self.has_manifest {
            return Ok(());
        }
        // The manifest is not known to be synced, so it is written even if it does not list the segment.
        manifest_file::unlist(&**self.fs, self.dir, base, false)
    }

    /// Returns an empty producer state. The directory is listed only if its snapshots are not known yet.
    fn producers(&mut self) -> Result<ProducerLog> {
        let known = self.snapshots.take();
        let expiration_ms = self.options.producer_expiration_ms;
        ProducerLog::open(self.fs, self.dir, expiration_ms, known)
    }

    /// Determines the log's offsets, and loads its leader epochs and producer state. `dir_changed` says whether loading has changed the
    /// directory, which then needs a sync.
    fn finish(
        mut self,
        segments: SegmentList,
        writer: SegmentWriter,
        topic_id: Option<Uuid>,
        epoch_state: &EpochFileState,
        dir_changed: bool,
    ) -> Result<Loaded> {
        let end = writer.segment().read_next_offset()?;
        if self.rules.verifies {
            self.verify_all(end)?;
        }
        let first_base = segments.first().map_or(end, |s| s.base_offset());
        // The checkpoint may be outside the offsets that the segments have now.
        let log_start = self.options.log_start.min(end).max(first_base);
        // The whole log is durable after a clean shutdown, and after recovery. But after recovery, only the owner of a store advances the
        // recovery point (`trusts_recovered`). Other logs leave that to the next flush, as in Kafka. They keep the checkpointed value,
        // within the log's offsets, and so does a log whose only segment has just been created.
        let is_known_durable = match self.options.shutdown {
            Shutdown::Clean => true,
            Shutdown::Unclean => self.rules.trusts_recovered && self.rules.custody.is_owner(),
        };
        let recovery_point = if self.had_segments && is_known_durable {
            end
        } else {
            self.options.recovery_point.min(end)
        };
        let recovery_point = recovery_point.max(log_start);

        if let EpochFileState::Malformed(problem) = epoch_state {
            let rebuilt = epochs_of(&segments)?;
            let text = format!("rebuilt {} from the log: {problem}", epoch_checkpoint::FILE);
            self.notes.note(FindingKind::Repaired, text);
            *self.epochs.cache_mut() = rebuilt;
        }
        if self.options.config.rules.follows_kafka {
            let epochs = self.epochs.cache_mut();
            let _ = epochs.truncate_from_end(end);
            // Like Kafka, this uses the checkpointed log start offset, not the first base offset (tests/spec/log.md 8.9).
            let _ = epochs.truncate_from_start(self.options.log_start);
        } else {
            if !self.epochs.raise_first(log_start) {
                let _ = self.epochs.cache_mut().truncate_from_start(log_start);
            }
            let _ = self.epochs.cache_mut().truncate_from_end(end);
        }
        self.epochs.store()?;

        let mut producers =
            ProducerLog::open(self.fs, self.dir, self.options.producer_expiration_ms, None)?;
        // The producer snapshots that are not `needed` are removed, except the newest if it is beyond all of those. The snapshots at base
        // offsets are needed. So is the one inside the last segment from which recovery has started (`resumed_at`): after a crash before
        // the next checkpoint, recovery starts there again.
        let bases = segments.iter().map(|s| s.base_offset());
        let mut needed: Vec<Offset> = bases.collect();
        if let Some(at) = self.resumed_at
            && needed.last() < Some(&at)
            && at < end
        {
            needed.push(at);
        }
        producers.remove_known_strays(&needed)?;
        let config = &self.options.config;
        let range = RebuildRange::new(config, segments.as_slice(), log_start..end, self.now);
        // After a clean shutdown, the rebuild follows Kafka and writes a snapshot even for a log without records. The next startup only
        // removes it again. An empty log that does not follow Kafka avoids that snapshot by rebuilding as after a crash.
        let omits_snapshot = !self.options.config.rules.follows_kafka && log_start == end;
        let shutdown = if omits_snapshot {
            Shutdown::Unclean
        } else {
            self.options.shutdown
        };
        producers.assume_durable(self.synced_snapshot);
        producers.rebuild_unsaved(segments.as_slice(), range, shutdown, &mut self.notes)?;
        if !producers.needs_no_snapshot(&self.options.config, segments.as_slice()) {
            producers.take_snapshot(Durability::Synced)?;
        }
        // A crash may have killed the producer of an open transaction, so the owner reports these transactions.
        if self.options.shutdown == Shutdown::Unclean
            && matches!(self.rules.custody, Custody::Quarantine)
        {
            for txn in super::replay::open_txns(producers.producers()) {
                let text = format!(
                    "producer {} (epoch {}) has an open transaction from offset {}; it blocks committed reads, and the producer's \
                     next commit would include it; abort it unless its coordinator will end it",
                    txn.producer_id, txn.epoch, txn.first_offset
                );
                self.notes.note(FindingKind::Ignored, text);
            }
        }
        if self.options.new_name.is_none() {
            // Close the files until their next use. Startup may load thousands of existing logs, and few are used soon. The pool of
            // descriptors searches from its newest file, so the reverse order is the fastest.
            for segment in segments.iter().rev() {
                segment.file().rest();
            }
        }
        // A log with inherited files syncs its directory before its first change. A new log syncs it at its first flush.
        let has_recovered = self.notes.segments_recovered > 0 && self.files == LoadedFiles::Durable;
        if (dir_changed || has_recovered) && self.options.new_name.is_none() {
            self.fs.sync_dir(self.dir)?;
        }
        Ok(Loaded {
            segments,
            writer,
            end,
            log_start,
            recovery_point,
            recovered_below: self.recovered_below,
            files: self.files,
            producers,
            epochs: self.epochs,
            has_key_files: false,
            has_manifest: self.has_manifest,
            loss: None,
            topic_id,
            notes: self.notes,
            retired: self.retired,
        })
    }
}

/// Writes the result of recovery to the segment's files, and syncs them. Otherwise power loss could restore truncated bytes after the
/// next append, or remove records that readers have seen.
fn finish_recovered(writer: &mut SegmentWriter) -> Result<()> {
    writer.finish()?;
    writer.segment().sync_all()
}

/// Rebuilds the leader epochs from the batch headers of a whole log (docs/reference/compatibility.md D53).
fn epochs_of(segments: &SegmentList) -> Result<EpochCache> {
    let mut epochs = EpochCache::default();
    for segment in segments {
        let mut reader = segment.reader(Offset::MAX, Consumer::Lookup);
        while let Some(Scanned { header, .. }) = reader.next_intact()? {
            if header.is_v2() {
                let _ = epochs.assign_recovered(header.leader_epoch, header.base_offset);
            }
        }
    }
    Ok(epochs)
}
