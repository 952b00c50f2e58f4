//! Refreshes a read-only log, whose directory its owner may be writing.
//!
//! A read-only log writes nothing and does not lock the directory. It is loaded on an overlay file system, which keeps changes in
//! memory, so it shows what recovery would leave.
//!
//! A refresh reads only what the owner has changed since the last one: appended batches ([`replay`]), new, deleted and replaced
//! segments, and the log start offset. After a truncation, or if the active segment was replaced, the log is loaded again
//! ([`reload`]), and its cursors learn which records were removed ([`lineage`]).
//!
//! Two things reveal changes:
//! - The writer history shows reused offsets.
//! - The *watch* ([`watch`]) turns inotify events into version numbers: one for the entries of the partition directory, one for those of
//!   its parent, which holds the checkpoint files, and one for the content of the active segment.
//!
//! Without an event, the directory's modification time decides whether it is listed again. That time advances in *ticks*, so two changes
//! within one tick leave the same time. A listing is therefore trusted only if it started at least one tick after the last change.
//!
//! Readers can continue in a deleted file as long as it is open. A file that was closed meanwhile is never mistaken for a new file with the
//! same name: the reader refreshes the log and tries again.

mod corruption;
mod lineage;
mod listing;
mod release;
mod reload;
mod replay;
mod watch;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use super::load::{HighWatermark, LoadOptions, Loaded, Source};
use super::local::{LocalLog, LogPlace};
use super::lock_order::{Held, Level};
use super::manifest_file;
use super::published::Published;
use super::segments::segment_options;
use super::writer::Writer;
use crate::error::{Error, ErrorKind, Result};
use crate::format::uuid::Uuid;
use crate::format::{checkpoint, epoch_checkpoint, log_properties};
use crate::io::changes::Versions;
use crate::io::sync::Mutex;
use crate::io::{
    Clock, FileIdentity, FileSystem, OverlayFs, SMALL_FILE_BYTES_MAX, Stat, SystemClock,
    read_parsed,
};
use crate::segment::{IndexFiles, Scanned, Segment};
use crate::state::epochs::EpochCache;
use crate::types::{Offset, TimestampMs};

pub(crate) use lineage::FileVersion;
use lineage::{Ids, Writers};
use listing::{Difference, Listing};
use replay::Progress;
use watch::Watching;

/// The most times that a refresh, or the loading of a log, starts again because the owner has changed files meanwhile.
pub(super) const ATTEMPTS_MAX: usize = 20;
/// The tick of a file system's clock, if it stores whole seconds. A directory can change twice within one tick, so its modification
/// time is trusted only after a second listing this much later.
const TICK_MS: i64 = 2000;
/// Replaces [`TICK_MS`] on a file system that stores fractions of a second.
const FINE_TICK_MS: i64 = 50;

/// A log's entries in its owner's checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// From the recovery-point checkpoint; 0 without an entry.
    pub recovery_point: Offset,
    /// From the log-start checkpoint; 0 without an entry.
    pub log_start: Offset,
    /// From the high-watermark checkpoint. Used only if the high watermark does not follow the log end.
    pub high_watermark: Option<Offset>,
}

/// The result of a refresh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refreshed {
    /// The log is up to date.
    UpToDate,
    /// The log was deleted, replaced by another one, or moved out of the manager's directories.
    Gone,
}

/// Refreshes a read-only log.
#[derive(Debug)]
pub(super) struct Refresher {
    local: Arc<LocalLog>,
    published: Arc<Published>,
    /// The state behind the append lock. Here it writes nothing, and only mirrors what the owner has written.
    writer: Arc<Writer>,
    producer_expiration_ms: i64,
    /// Held during a refresh. In the lock order it takes the place of the flush lock.
    seen: Mutex<Seen>,
    /// What `is_overwritten` saw when it last found no reused offset: the versions of the writer history and the leader epoch checkpoint,
    /// and the identity of the file with the active segment's name. No other lock is taken while this one is held.
    last_clean_check: Mutex<Option<([FileVersion; 2], FileIdentity)>>,
    /// Whether `klog.properties`, which has the log's id and topic settings, may have changed since the manager read it.
    has_new_properties: AtomicBool,
    /// See [`Self::current_at`].
    current_at: AtomicI64,
    watching: Mutex<Watching>,
}

/// The state of the log's files as of the last refresh.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Seen {
    /// The identity of the partition directory.
    dir: FileIdentity,
    log_id: Option<Uuid>,
    /// The version of `klog.properties`.
    properties: FileVersion,
    /// The writer history.
    writers: Writers,
    /// When the directory was listed. `Listed::NEVER` makes the next attempt list it again.
    listed: Listed,
    listing: Listing,
    /// The identities of the `.log` files for which the watch has reported no change since their last `stat`.
    identities: BTreeMap<Offset, FileIdentity>,
    /// Whether the active segment has bytes after its last batch, such as zeros.
    has_tail: bool,
    /// The overlay file system on which the log was last loaded.
    overlay: Arc<OverlayFs>,
    /// The result of the last refresh; `None` if it has failed.
    outcome: Option<Refreshed>,
    /// Whether the log has not been refreshed since it was loaded. It may lack changes that the owner made during loading.
    is_new: bool,
    /// Whether the checkpointed log start offset has decreased, which a truncation can cause.
    is_start_lowered: bool,
    /// Whether a cursor has read the log after its deletion. No writer history covers those records, so a restored copy must be
    /// treated as a different log.
    was_read_after_deletion: bool,
    /// The last known batch of the active segment. If the file has a different header there now, the log was truncated.
    last: Option<Scanned>,
    /// The checkpointed offsets.
    stored: Stored,
}

/// When the directory was listed. This decides whether its modification time can prove that it is unchanged.
#[derive(Clone, Copy, Debug)]
struct Listed {
    /// The modification time of the directory at the last listing.
    modified: TimestampMs,
    /// The monotonic times of the first and the last listing with this modification time.
    first: TimestampMs,
    last: TimestampMs,
    /// The wall-clock time just before the last listing.
    wall: TimestampMs,
}

impl Listed {
    /// A value that is never current. With an `Option` instead, the optimizer compares the uninitialized fields of `None`, which
    /// valgrind reports.
    const NEVER: Self = Self {
        modified: TimestampMs::NONE,
        first: TimestampMs::NONE,
        last: TimestampMs::NONE,
        wall: TimestampMs::NONE,
    };

    /// Returns the state after one more listing, which starts at the monotonic time `now`.
    fn relisted(self, modified: TimestampMs, now: TimestampMs) -> Self {
        let is_same = self.modified == modified;
        Self {
            modified,
            first: if is_same { self.first } else { now },
            last: now,
            wall: SystemClock.now(),
        }
    }

    /// Whether the directory's present modification time proves that the last listing is still valid. The time must be unchanged, and that
    /// listing must have started at least one tick after the change. There are two ways to know this:
    /// - An earlier listing, at least one tick before it, already saw the same modification time.
    /// - By the wall clock, the modification time was at least one tick old. This needs a local file system (`is_local`), because a remote
    ///   one has its own clock.
    fn is_current(&self, modified: TimestampMs, is_local: bool) -> bool {
        let apart = self.last.0.saturating_sub(self.first.0);
        let age = if is_local {
            self.wall.0.saturating_sub(modified.0)
        } else {
            0
        };
        // A time in whole seconds suggests a file system that stores no fractions.
        let tick = if modified.0 % 1000 == 0 {
            TICK_MS
        } else {
            FINE_TICK_MS
        };
        // A file system without modification times reports 0, which proves nothing.
        self.modified == modified && modified.0 > 0 && apart.max(age) >= tick
    }
}

/// The result of one attempt to refresh.
enum Attempt {
    /// The log is up to date.
    Done,
    /// The listing is out of date, so another attempt is needed.
    Again,
    /// The log must be loaded again. The records below this offset are known to be valid, and need no recovery. With `Offset::ZERO`, none
    /// are known to be.
    Reload(Offset),
    /// The log no longer exists, or its directory holds a different log.
    Gone,
}

/// Loads a log without changing its files. Also returns the initial state for its [`Refresher`].
pub(super) fn load(source: Source<'_>) -> Result<(Loaded, Seen)> {
    let identity = source.fs.stat(source.dir)?.identity;
    let options = source.options;
    let load = reload::load(source)?;
    let seen = Seen {
        dir: identity,
        log_id: None,
        properties: FileVersion::MISSING,
        writers: load.writers,
        listed: Listed::NEVER,
        identities: BTreeMap::new(),
        has_tail: false,
        listing: load.listing,
        overlay: load.overlay,
        outcome: Some(Refreshed::UpToDate),
        is_new: true,
        is_start_lowered: false,
        was_read_after_deletion: false,
        last: load.last,
        stored: Stored {
            recovery_point: options.recovery_point,
            log_start: options.log_start,
            high_watermark: match options.high_watermark {
                HighWatermark::FollowsEnd => None,
                HighWatermark::SetByCaller(at) => at,
            },
        },
    };
    Ok((load.loaded, seen))
}

impl Refresher {
    pub(super) fn new(
        local: &Arc<LocalLog>,
        published: &Arc<Published>,
        writer: &Arc<Writer>,
        options: &LoadOptions,
        seen: Seen,
    ) -> Self {
        Self {
            local: Arc::clone(local),
            published: Arc::clone(published),
            writer: Arc::clone(writer),
            producer_expiration_ms: options.producer_expiration_ms,
            watching: Mutex::new(Watching::new(seen.dir)),
            seen: Mutex::new(seen),
            last_clean_check: Mutex::default(),
            has_new_properties: AtomicBool::new(false),
            current_at: AtomicI64::new(local.clock().now().0),
        }
    }

    /// When the log was last known to match its files: the time of its loading, or the start of its last complete refresh.
    pub(super) fn current_at(&self) -> TimestampMs {
        TimestampMs(self.current_at.load(Ordering::Acquire))
    }

    /// Applies the owner's changes since the last refresh. `stored` has the owner's checkpoints, if the caller has read them again. If the
    /// log's directory has disappeared, the log is searched for in `places`.
    ///
    /// `versions` is what the watch reported before this call. A complete refresh records it, so that the next one can see what has
    /// changed since. Recording `versions.parent` claims that the checkpoints of that version were applied, so the caller must set it to 0
    /// (unknown) unless it has read `stored` after the versions.
    pub(super) fn refresh(
        &self,
        stored: Option<&Stored>,
        mut versions: Option<Versions>,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<Refreshed> {
        let _order = Held::enter(Level::Flush);
        let seen = &mut *self.seen.lock();
        if seen.outcome == Some(Refreshed::Gone) {
            return Ok(Refreshed::Gone);
        }
        let last_versions = self.last_versions();
        let old_end = self.published.end_offset();
        if let Some(versions) = &mut versions
            && (versions.parent == 0 || stored.is_none())
        {
            // This call cannot vouch for the version of the checkpoints. The last one stays valid while their values are the same.
            let has_same_checkpoints = stored.is_none_or(|stored| *stored == seen.stored);
            versions.parent = match last_versions {
                Some(last) if has_same_checkpoints => last.parent,
                _ => 0,
            };
        }
        if let Some(stored) = stored {
            seen.is_start_lowered |= stored.log_start < seen.stored.log_start;
            seen.stored = *stored;
        }
        seen.outcome = None;
        let started = self.local.clock().now();
        let is_complete = self.apply_changes(seen, versions, last_versions, places);
        if matches!(is_complete, Ok(true)) {
            self.current_at.store(started.0, Ordering::Release);
        } else {
            versions = None;
        }
        let has_grown = self.published.end_offset() > old_end;
        self.record_refresh(seen, versions, has_grown);
        is_complete?;
        Ok(*seen.outcome.get_or_insert(Refreshed::UpToDate))
    }

    /// Tries the fast path if the watch allows it, and otherwise runs a full refresh. Returns whether the log is up to date.
    fn apply_changes(
        &self,
        seen: &mut Seen,
        versions: Option<Versions>,
        last_versions: Option<Versions>,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<bool> {
        if let (Some(now), Some(last)) = (versions, last_versions) {
            if now.has_entries_of(&last) {
                match self.refresh_tail(seen, now) {
                    Ok(true) => return Ok(true),
                    Err(e) if !e.is_changed_meanwhile() => return Err(e),
                    _ => {}
                }
            } else if now.entries != last.entries {
                // An event overrules the directory's modification time.
                seen.listed = Listed::NEVER;
            }
        }
        self.refresh_all(seen, places)
    }

    /// The fast path of a refresh, for a directory whose entries were unchanged at `before`: replays only the appended batches.
    /// Returns false if a full refresh is needed.
    fn refresh_tail(&self, seen: &mut Seen, before: Versions) -> Result<bool> {
        let end = self.published.end_offset();
        // Either is a sign of a truncation, which only a full refresh handles.
        if seen.is_start_lowered || self.was_truncated(seen.last.as_ref())? {
            return Ok(false);
        }
        if self.replay(seen)? != Progress::AtEnd {
            return Ok(false);
        }
        // New batches may come from an owner that has just restarted or truncated. Such an owner replaces `klog.writers` before it appends,
        // which changes the directory's entries. So check them again.
        if self.published.end_offset() != end && !self.has_same_entries(Some(before)) {
            return Ok(false);
        }
        self.apply_checkpoints(seen)?;
        Ok(true)
    }

    /// A full refresh. Returns whether the log is up to date. If the files keep changing, the rest is left to the next refresh.
    fn refresh_all(
        &self,
        seen: &mut Seen,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<bool> {
        debug_assert!(
            seen.outcome.is_none(),
            "a running refresh has no outcome yet"
        );
        // `steps` counts the successful attempts that left more to do, as after a roll. `failures` counts the consecutive attempts that
        // failed because a file changed. They are separate, so that one failure after many rolls does not fail the refresh.
        let mut steps = 0;
        let mut failures = 0;
        while steps < ATTEMPTS_MAX {
            let is_first_attempt = steps + failures == 0;
            let attempt = match self.stat_dir(seen)? {
                Some(stat) => self.refresh_once(seen, &stat, is_first_attempt),
                None => self.relocate(seen, &places),
            };
            let step = match attempt {
                Ok(Attempt::Done) => return Ok(true),
                Ok(Attempt::Gone) => {
                    self.release_all(seen);
                    return Ok(false);
                }
                Ok(Attempt::Reload(valid_below)) => self.reload(seen, valid_below, None),
                Ok(Attempt::Again) => Ok(()),
                Err(e) => Err(e),
            };
            match step {
                Ok(()) => {
                    steps += 1;
                    failures = 0;
                }
                Err(e) if e.is_changed_meanwhile() && failures < ATTEMPTS_MAX => {
                    failures += 1;
                    seen.listed = Listed::NEVER;
                }
                Err(e) => return Err(e),
            }
        }
        Ok(false)
    }

    /// Waits for a running refresh, and returns whether the last one has failed.
    pub(super) fn has_failed(&self) -> bool {
        let _order = Held::enter(Level::Flush);
        self.seen.lock().outcome.is_none()
    }

    pub(super) fn mark_properties_changed(&self) {
        self.has_new_properties.store(true, Ordering::SeqCst);
    }

    /// Returns whether a refresh has found a new `klog.properties` since the last call.
    pub(super) fn take_properties_change(&self) -> bool {
        self.has_new_properties.swap(false, Ordering::SeqCst)
    }

    /// Returns the metadata of the log's directory, or `None` if the directory was deleted or replaced.
    fn stat_dir(&self, seen: &Seen) -> Result<Option<Stat>> {
        match self.local.fs().stat(&self.local.dir()) {
            Ok(stat) => Ok((stat.identity == seen.dir).then_some(stat)),
            Err(e) if e.is_not_found() => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// One attempt of a full refresh: lists the directory if it may have changed, checks for a truncation, and replays new batches.
    fn refresh_once(&self, seen: &mut Seen, dir: &Stat, is_first_attempt: bool) -> Result<Attempt> {
        let mut has_new_listing = false;
        let watch = self.watch();
        // Having a watch is taken to mean that the file system is local.
        if !seen.listed.is_current(dir.modified, watch.is_some()) {
            let listed = seen.listed.relisted(dir.modified, SystemClock.monotonic());
            if !self.refresh_ids(seen)? {
                return Ok(Attempt::Gone);
            }
            let Some(listing) = Listing::read_stable(
                self.local.fs(),
                &self.local.dir(),
                watch.as_deref(),
                &mut seen.identities,
            )?
            else {
                return Ok(Attempt::Again);
            };
            // The active segment may exist only in memory: if loading finds the log start offset beyond the last batch, it rolls on the
            // overlay, while the owner keeps its old segment. Only a reload can then apply the owner's changes. With an unchanged listing
            // only the first attempt reloads, or the refresh would never finish.
            let active = self.published.ends().0.segment_base;
            if seen.listing.log(active).is_none() {
                let reloads_anyway = is_first_attempt && !listing.has_swap_files();
                if reloads_anyway || listing != seen.listing {
                    return Ok(Attempt::Reload(Offset::ZERO));
                }
            }
            if let Some(next) = self.apply_listing(seen, &listing)? {
                return Ok(next);
            }
            seen.listed = listed;
            seen.listing = listing;
            has_new_listing = true;
        }
        // Each of these is a sign of a truncation. `refresh_writers` comes last because it updates the known history, and a reload needs
        // the one from before the truncation to find the removed records.
        if self.has_undeleted_records(seen)
            || self.was_truncated(seen.last.as_ref())?
            || !self.refresh_writers(seen)?
        {
            return Ok(Attempt::Reload(Offset::ZERO));
        }
        let end = self.published.end_offset();
        let progress = self.replay(seen)?;
        // The new batches may come from an owner that has just restarted or truncated, so check the writer history again.
        if self.published.end_offset() > end && !self.refresh_writers(seen)? {
            return Ok(Attempt::Reload(Offset::ZERO));
        }
        // The owner replaces the leader epoch checkpoint as a whole, which changes the directory. So it is read only after a new listing.
        if has_new_listing {
            if let Some(lines) = self.read_file(epoch_checkpoint::FILE, epoch_checkpoint::parse)? {
                let epochs = EpochCache::from_lines(&lines);
                self.writer
                    .lock()
                    .mirror_epochs(epochs, seen.stored.log_start);
            }
            self.release_unused(seen);
        }
        self.apply_checkpoints(seen)?;
        seen.is_new = false;
        seen.is_start_lowered = false;
        Ok(match progress {
            Progress::AtEnd => Attempt::Done,
            // More segments may follow the listed ones, so list the directory again.
            Progress::Rolled => {
                seen.listed = Listed::NEVER;
                Attempt::Again
            }
            Progress::Diverged => Attempt::Reload(Offset::ZERO),
        })
    }

    /// Updates the closed segments from the new listing `now`. Returns `None` on success, and otherwise what the refresh must do next.
    fn apply_listing(&self, seen: &Seen, now: &Listing) -> Result<Option<Attempt>> {
        let active = self.published.ends().0.segment_base;
        let first = |listing: &Listing| listing.bases_below(Offset::MAX).next();
        let has_earlier_segment = first(now).is_some() && first(now) < first(&seen.listing);
        // An earlier first segment means that a restore has brought deleted segments back. The exception is an old listing that was taken
        // during a swap, when the first segment may have had no `.log` file.
        if has_earlier_segment && !seen.listing.has_swap_files() {
            return Ok(Some(Attempt::Reload(Offset::ZERO)));
        }
        if seen.listing.log(active) != now.log(active) {
            // A replaced active segment puts the whole log in doubt.
            return Ok(Some(Attempt::Reload(Offset::ZERO)));
        }
        let difference = seen.listing.difference(now, active);
        // List again if a segment that seems deleted is only being renamed.
        if !seen
            .listing
            .confirms_deletions(now, active, self.local.fs(), &self.local.dir())?
        {
            return Ok(Some(Attempt::Again));
        }
        // The active segment is the same, so this is a swap. It changes only closed segments, and those need no recovery.
        if difference == Difference::Unknown {
            return Ok(Some(Attempt::Reload(active)));
        }
        let (fs, dir) = (self.local.fs(), self.local.dir());
        // A segment has disappeared, and the owner may not have deleted it. Reload, because loading decides how to treat a loss.
        if seen.listing.may_have_lost(now, active, fs, &dir)? {
            return Ok(Some(Attempt::Reload(active)));
        }
        // Even if the listing is unchanged, it can differ from the segments in memory: loading may have completed an interrupted swap on
        // the overlay only. So compare the two as well, unless the `.swap` files are still there.
        let is_same = difference == Difference::Unchanged
            && (now.has_swap_files() || now.has_bases(&self.published.segments(), active));
        // If a new closed segment lacks valid indexes, reload the log, which rebuilds them in memory.
        if !is_same && !self.refresh_closed(seen, now, active)? {
            return Ok(Some(Attempt::Reload(active)));
        }
        Ok(None)
    }

    /// Returns the ids that the log is known to have.
    fn ids(&self, seen: &Seen) -> Ids {
        Ids {
            log: seen.log_id,
            topic: self.local.topic_id(),
        }
    }

    /// Reads the log id and the topic id that the owner has stored. Returns false if they belong to a different log.
    fn refresh_ids(&self, seen: &mut Seen) -> Result<bool> {
        let fs = self.local.fs();
        let dir = self.local.dir();
        let mut properties = FileVersion::of(fs, &dir.join(log_properties::FILE))?;
        if properties == FileVersion::MISSING {
            // A new log keeps its properties under this name until its first flush.
            properties = FileVersion::of(fs, &dir.join(log_properties::NEW_FILE))?;
        }
        let known = self.ids(seen);
        let found = Ids::read(fs, &dir)?;
        if known.matches(&found) == Some(false) {
            return Ok(false);
        }
        // The owner may store an id only after creating the log, so adopt any id that was unknown.
        seen.log_id = known.log.or(found.log);
        if let (None, Some(id)) = (known.topic, found.topic) {
            self.local.mirror_topic_id(id);
        }
        if seen.properties != properties {
            seen.properties = properties;
            self.mark_properties_changed();
        }
        Ok(true)
    }

    /// Reads and parses a file of the partition directory. Returns `None` if it is missing or invalid, as it may be while the owner
    /// writes it.
    fn read_file<T>(&self, name: &str, parse: fn(&[u8]) -> Result<T>) -> Result<Option<T>> {
        let path = self.local.dir().join(name);
        Ok(read_parsed(self.local.fs(), &path, SMALL_FILE_BYTES_MAX, parse)?.and_then(Result::ok))
    }

    /// Reads the checkpoint file `name` again, from which `offset` was read earlier. Returns the present entry of the log in `dir`
    /// if that is lower, and otherwise `offset`.
    fn recheck_offset(&self, dir: &Path, name: &str, offset: Offset) -> Result<Offset> {
        if offset <= Offset::ZERO {
            return Ok(offset);
        }
        let fs = self.local.fs();
        // The checkpoint files are in the parent of the partition directory.
        let path = dir.with_file_name(name);
        let Some(Ok(entries)) = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?
        else {
            return Ok(offset);
        };
        let now = entries.get(self.local.partition()).copied();
        Ok(now.unwrap_or_default().clamp(Offset::ZERO, offset))
    }

    /// Whether records below the known log start offset have become readable again: the checkpointed offset has fallen below it, and a
    /// segment still holds such records. The state of their transactions can be rebuilt only by loading the log again.
    fn has_undeleted_records(&self, seen: &Seen) -> bool {
        let start = self.published.start_offset();
        seen.is_start_lowered
            && seen.stored.log_start < start
            && (self.published.segments().first()).is_some_and(|first| first.base_offset() < start)
    }

    /// Updates the list of closed segments to match `listing`. Returns false if the files of a segment are incomplete.
    fn refresh_closed(&self, seen: &Seen, listing: &Listing, active: Offset) -> Result<bool> {
        let list = self.published.segments();
        let mut closed = Vec::new();
        for base in listing.bases_below(active) {
            let known = list.floor(base).filter(|s| s.base_offset() == base);
            let is_same = seen.listing.log(base) == listing.log(base);
            let segment = match known {
                Some(known) if is_same => Arc::clone(known),
                _ => match self.open_closed(base)? {
                    Some(opened) => opened,
                    None => return Ok(false),
                },
            };
            closed.push(segment);
        }
        // Raise the log start offset before removing segments, so that a reader finds their records deleted instead of seeing a gap.
        let first_open = list.iter().find(|s| s.base_offset() >= active);
        if let Some(first) = closed.first().or(first_open) {
            self.writer.lock().raise_start(first.base_offset());
        }
        self.published
            .rewrite_segments(|s| s.base_offset() < active, &closed);
        // The files do not show why the owner replaced them. So assume the worst, an *erasure*: a rewrite that, unlike compaction, may have
        // removed the latest record of a key.
        self.published.note_erasure();
        Ok(true)
    }

    /// Opens a closed segment. Its transaction index is loaded at once, because the owner may replace the file later. Returns
    /// `None` if the segment's indexes are missing or invalid.
    fn open_closed(&self, base: Offset) -> Result<Option<Arc<Segment>>> {
        let options = segment_options(&self.local.config());
        let fs = overlay(self.local.shared_fs());
        let dir = self.local.dir();
        let segment = Segment::open(&fs, &dir, base, options, self.local.clock().now())?;
        match segment.check_index_files() {
            Ok(IndexFiles::Sane) => Ok(Some(segment)),
            Ok(IndexFiles::OffsetIndexMissing | IndexFiles::Wrong) => Ok(None),
            Err(e) if e.kind() == ErrorKind::CorruptIndex => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Whether the active segment's file is shorter than its known size, or no longer has the `last` known batch.
    fn was_truncated(&self, last: Option<&Scanned>) -> Result<bool> {
        let active = Arc::clone(self.writer.lock().active());
        if active.file().refresh_len()? < active.size_bytes() {
            return Ok(true);
        }
        let Some(last) = last else { return Ok(false) };
        Ok(replay::header_at(&active, last)? != Some(last.header))
    }

    /// Sets the log start offset, the recovery point and the high watermark from the checkpoints, limited to the range of the segments.
    fn apply_checkpoints(&self, seen: &Seen) -> Result<()> {
        let mut stored = seen.stored;
        // The log start offset is above the checkpointed one. Either loading took it from the manifest, and it stays, or a truncation has
        // lowered it in both files since. The present manifest shows which.
        if seen.is_new && stored.log_start < self.published.start_offset() {
            let manifest = manifest_file::read(self.local.fs(), &self.local.dir())?;
            stored.log_start = stored.log_start.max(manifest.log_start);
        }
        let mut writer = self.writer.lock();
        let end = writer.end();
        let first = self.published.segments().first().map(|s| s.base_offset());
        let start = stored.log_start.min(end).max(first.unwrap_or(end));
        // Only the first refresh after loading may lower the log start offset.
        if seen.is_new {
            self.published.mirror_start(start);
        }
        writer.raise_start(start);
        let start = self.published.start_offset();
        self.published
            .mirror_recovery_point(stored.recovery_point.min(end).max(start));
        match stored.high_watermark {
            Some(offset) if self.published.is_watermark_manual() => {
                writer.set_high_watermark(offset);
            }
            _ => writer.publish(),
        }
        Ok(())
    }
}

/// Returns a file system that reads from `fs` and keeps all changes in memory.
fn overlay(fs: &Arc<dyn FileSystem>) -> Arc<dyn FileSystem> {
    Arc::new(OverlayFs::new(Arc::clone(fs)))
}

/// Returns the "not found" error for a log that is no longer in `dir`.
pub(super) fn gone(dir: &Path) -> Error {
    let not_found = std::io::Error::from_raw_os_error(libc::ENOENT);
    Error::from_io("find the log of", dir, &not_found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_modification_time_is_trusted_only_after_a_second_listing_one_tick_later() {
        // Lists a directory with the modification time `modified` at the monotonic time `now`, both in ms. The tick is 2000 ms.
        let at = |before: Listed, modified, now| {
            before.relisted(TimestampMs(modified), TimestampMs(now))
        };
        let is_current = |listed: Listed, modified| listed.is_current(TimestampMs(modified), false);
        // The file system's clock differs from the local one.
        let once = at(Listed::NEVER, 77_000, 1000);
        assert!(!is_current(once, 77_000), "it may change within the tick");
        assert!(!is_current(at(once, 77_000, 2999), 77_000));
        let later = at(once, 77_000, 3000);
        assert!(is_current(later, 77_000));
        assert!(!is_current(later, 77_001));
        assert!(!is_current(at(later, 77_001, 9000), 77_001));
        // A file system without modification times, then a clock that was set back.
        assert!(!is_current(at(at(Listed::NEVER, 0, 1000), 0, 9000), 0));
        assert!(!is_current(at(once, 77_000, 10), 77_000));
    }
}
