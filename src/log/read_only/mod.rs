//! Refreshes a read-only log, whose directory another process may own.
//!
//! Nothing is written, and the directory is not locked. The log is loaded on an overlay, so it shows what recovery would leave.
//! A refresh reads only what the owner has changed since: appended batches ([`replay`]), new, deleted and replaced segments,
//! and the log start offset. After a truncation, or if the active segment was replaced, the log is loaded again ([`reload`]),
//! and its cursors learn which records were removed ([`lineage`]).
//!
//! Readers continue in a deleted file while it is open. One that was closed meanwhile is never mistaken for another of its
//! name; the reader refreshes the log and tries again.

mod corruption;
mod lineage;
mod listing;
mod release;
mod reload;
mod replay;
mod watch;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::load::{HighWatermark, LoadOptions, Loaded, Source};
use super::local::{LocalLog, LogPlace};
use super::lock_order::{Held, Level};
use super::published::Published;
use super::segments::segment_options;
use super::writer::Writer;
use crate::error::{Error, ErrorKind, Result};
use crate::format::uuid::Uuid;
use crate::format::{checkpoint, epoch_checkpoint, log_properties};
use crate::io::changes::Versions;
use crate::io::{
    Clock, FileIdentity, FileSystem, OverlayFs, SMALL_FILE_BYTES_MAX, Stat, SystemClock,
    read_parsed,
};
use crate::segment::{IndexFiles, Scanned, Segment};
use crate::sorted::SortedMap;
use crate::state::epochs::EpochCache;
use crate::types::{Offset, TimestampMs};

pub(crate) use lineage::FileVersion;
use lineage::{Ids, Writers};
use listing::{Below, Listing};
use replay::Progress;
use watch::Watching;

/// How often one call starts again because files changed meanwhile.
pub(super) const ATTEMPTS_MAX: usize = 20;
/// A directory can change twice within one tick of the file system's clock. Its modification time is trusted only after a
/// second listing this much later.
const TICK_MS: i64 = 2000;
/// The same for a file system that stores fractions of a second.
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
    /// It is up to date.
    UpToDate,
    /// The log was deleted, replaced by another one, or moved out of the manager's directories.
    Gone,
}

/// Refreshes a read-only log.
#[derive(Debug)]
pub(super) struct Refresher {
    local: Arc<LocalLog>,
    published: Arc<Published>,
    writer: Arc<Writer>,
    producer_expiration_ms: i64,
    /// Held during a refresh. In the lock order it takes the place of the flush lock.
    seen: Mutex<Seen>,
    /// Versions of the writer history and the leader epoch checkpoint that reuse no known offset, and the file that had the
    /// name of the active segment then. A leaf lock.
    harmless: Mutex<Option<([FileVersion; 2], FileIdentity)>>,
    /// Whether `klog.properties` may have changed since the manager read it.
    has_new_properties: AtomicBool,
    watching: Mutex<Watching>,
}

/// What the last refresh saw.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Seen {
    dir: FileIdentity,
    log_id: Option<Uuid>,
    properties: FileVersion,
    writers: Writers,
    listed: Listed,
    listing: Listing,
    /// The `.log` files for which the watch has reported no change since their last `stat`.
    identities: SortedMap<Offset, FileIdentity>,
    /// Whether the active segment has bytes after its last batch, such as zeros.
    has_tail: bool,
    /// The file system of the last load.
    overlay: Arc<OverlayFs>,
    /// The result of the last refresh; `None` if it has failed.
    outcome: Option<Refreshed>,
    /// Whether the log was loaded and not refreshed since. It may lack changes made during the load.
    is_new: bool,
    /// Whether the checkpointed log start offset has fallen, which a truncation causes.
    has_start_fallen: bool,
    /// Whether a cursor has read the log after its deletion. No history covers those records, so a restored copy is another log.
    was_read_deleted: bool,
    /// The last batch of the active segment. If it differs now, the log was truncated.
    last: Option<Scanned>,
    stored: Stored,
}

/// When a directory was listed.
#[derive(Clone, Copy, Debug)]
struct Listed {
    /// Its modification time then.
    modified: TimestampMs,
    /// The first and the last listing with this modification time.
    first: TimestampMs,
    last: TimestampMs,
    /// The wall time before the last one.
    wall: TimestampMs,
}

impl Listed {
    /// Never current. With an `Option`, the optimiser compares the unset fields of `None`, which valgrind reports.
    const NEVER: Self = Self {
        modified: TimestampMs::NONE,
        first: TimestampMs::NONE,
        last: TimestampMs::NONE,
        wall: TimestampMs::NONE,
    };

    /// Adds a listing that starts now.
    fn again(before: Option<Self>, modified: TimestampMs) -> Self {
        Self::again_at(before, modified, SystemClock.monotonic())
    }

    fn again_at(before: Option<Self>, modified: TimestampMs, now: TimestampMs) -> Self {
        let before = before.filter(|before| before.modified == modified);
        Self {
            modified,
            first: before.map_or(now, |before| before.first),
            last: now,
            wall: SystemClock.now(),
        }
    }

    /// Whether the modification time proves that the listing is still valid. Only a local file system shares the wall clock.
    fn is_current(&self, modified: TimestampMs, is_local: bool) -> bool {
        let apart = self.last.0.saturating_sub(self.first.0);
        let age = if is_local {
            self.wall.0.saturating_sub(modified.0)
        } else {
            0
        };
        let tick = if modified.0 % 1000 == 0 {
            TICK_MS
        } else {
            FINE_TICK_MS
        };
        self.modified == modified && modified.0 > 0 && apart.max(age) >= tick
    }
}

/// The result of one attempt to refresh.
enum Attempt {
    Done,
    /// The listing is out of date.
    Again,
    /// The log must be loaded again. It is known to be valid below this offset.
    Reload(Offset),
    /// The directory holds another log.
    Gone,
}

/// Loads a log without changing it.
pub(super) fn load(source: Source<'_>) -> Result<(Loaded, Seen)> {
    let (identity, options) = (source.fs.stat(source.dir)?.identity, source.options);
    let reload::Load {
        loaded,
        listing,
        writers,
        overlay,
        last,
    } = reload::load(source)?;
    let seen = Seen {
        dir: identity,
        log_id: None,
        properties: FileVersion::MISSING,
        writers,
        listed: Listed::NEVER,
        identities: SortedMap::new(),
        has_tail: false,
        listing,
        overlay,
        outcome: Some(Refreshed::UpToDate),
        is_new: true,
        has_start_fallen: false,
        was_read_deleted: false,
        last,
        stored: Stored {
            recovery_point: options.recovery_point,
            log_start: options.log_start,
            high_watermark: match options.high_watermark {
                HighWatermark::FollowsEnd => None,
                HighWatermark::SetByCaller(at) => at,
            },
        },
    };
    Ok((loaded, seen))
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
            harmless: Mutex::default(),
            has_new_properties: AtomicBool::new(false),
        }
    }

    /// Applies the owner's changes since the last refresh, with its checkpoints if they were read again. If the log's
    /// directory has disappeared, the log is searched in `places`.
    ///
    /// `before` has the versions of the files. That of the parent directory is 0 unless `stored` was read afterwards.
    pub(super) fn refresh(
        &self,
        stored: Option<&Stored>,
        mut before: Option<Versions>,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<Refreshed> {
        let _order = Held::enter(Level::Flush);
        let seen = &mut *self.seen.lock();
        if seen.outcome == Some(Refreshed::Gone) {
            return Ok(Refreshed::Gone);
        }
        let (settled, end) = (self.settled(), self.published.end_offset());
        if let Some(before) = before
            .as_mut()
            .filter(|before| before.parent == 0 || stored.is_none())
        {
            let kept = settled.filter(|_| stored.is_none_or(|stored| *stored == seen.stored));
            before.parent = kept.map_or(0, |kept| kept.parent);
        }
        seen.has_start_fallen |= stored.is_some_and(|now| now.log_start < seen.stored.log_start);
        seen.stored = stored.copied().unwrap_or(seen.stored);
        seen.outcome = None;
        let is_complete = match before.zip(settled) {
            Some((now, then)) if now.has_entries_of(&then) => match self.refresh_tail(seen, now) {
                Ok(false) => self.refresh_all(seen, places),
                Err(e) if e.is_changed_meanwhile() => self.refresh_all(seen, places),
                outcome => outcome,
            },
            versions => {
                if versions.is_some_and(|(now, then)| now.entries != then.entries) {
                    seen.listed = Listed::NEVER;
                }
                self.refresh_all(seen, places)
            }
        };
        self.settle(
            seen,
            before.filter(|_| matches!(is_complete, Ok(true))),
            self.published.end_offset() > end,
        );
        is_complete.map(|_| *seen.outcome.get_or_insert(Refreshed::UpToDate))
    }

    /// Refreshes a log whose directory entries were unchanged at `before`. Returns whether that was enough.
    fn refresh_tail(&self, seen: &mut Seen, before: Versions) -> Result<bool> {
        let end = self.published.end_offset();
        let is_complete = !seen.has_start_fallen && !self.was_truncated(seen.last.as_ref())? && self.replay(seen)? == Progress::AtEnd
// The batches may be those of a writer that has just started.
&& (self.published.end_offset() == end || self.has_entries_of(Some(before)));
        if is_complete {
            self.apply_checkpoints(seen);
        }
        Ok(is_complete)
    }

    /// Returns whether the log is up to date. Whatever keeps changing is left to the next refresh.
    fn refresh_all(
        &self,
        seen: &mut Seen,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<bool> {
        // Counted apart, so that one failure after many rolls does not fail the refresh.
        let (mut steps, mut failures) = (0, 0);
        while steps < ATTEMPTS_MAX {
            let step = match self.stat_dir(seen)? {
                Some(stat) => self.refresh_once(seen, &stat, steps + failures == 0),
                None => self.relocate(seen, &places),
            };
            let step = match step {
                Ok(Attempt::Done) => return Ok(true),
                Ok(Attempt::Gone) => {
                    self.release_all(seen);
                    return Ok(false);
                }
                Ok(Attempt::Reload(valid_below)) => self.reload(seen, valid_below, None),
                other => other.map(drop),
            };
            match step {
                Ok(()) => (steps, failures) = (steps + 1, 0),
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

    /// Returns `None` if the log's directory was deleted or replaced.
    fn stat_dir(&self, seen: &Seen) -> Result<Option<Stat>> {
        match self.local.fs().stat(&self.local.dir()) {
            Ok(stat) => Ok(Some(stat).filter(|stat| stat.identity == seen.dir)),
            Err(e) if e.is_not_found() => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn refresh_once(&self, seen: &mut Seen, dir: &Stat, is_first: bool) -> Result<Attempt> {
        let mut is_relisted = false;
        let watch = self.watch();
        if !seen.listed.is_current(dir.modified, watch.is_some()) {
            let listed = Listed::again(Some(seen.listed), dir.modified);
            if !self.refresh_ids(seen)? {
                return Ok(Attempt::Gone);
            }
            let Some(listing) = Listing::settled(
                self.local.fs(),
                &self.local.dir(),
                watch.as_deref(),
                &mut seen.identities,
            )?
            else {
                return Ok(Attempt::Again);
            };
            // A load that finds the log start offset beyond the last batch rolls in memory, while the owner keeps its segment.
            let active = self.published.ends().0.segment_base;
            // Such a segment has no file to compare, so any change of the directory may concern it.
            if seen.listing.log(active).is_none()
                && (listing != seen.listing || is_first && !listing.is_replacing())
            {
                return Ok(Attempt::Reload(Offset::ZERO));
            }
            if let Some(next) = self.compare(seen, &listing)? {
                return Ok(next);
            }
            seen.listed = listed;
            seen.listing = listing;
            is_relisted = true;
        }
        // In this order, because a reload compares the writer history with the one from before the truncation.
        if self.starts_earlier(seen)
            || self.was_truncated(seen.last.as_ref())?
            || !self.refresh_writers(seen)?
        {
            return Ok(Attempt::Reload(Offset::ZERO));
        }
        let end = self.published.end_offset();
        let progress = self.replay(seen)?;
        // The batches may be those of a writer that has just started.
        if self.published.end_offset() > end && !self.refresh_writers(seen)? {
            return Ok(Attempt::Reload(Offset::ZERO));
        }
        if is_relisted
            && let Some(lines) = self.read_file(epoch_checkpoint::FILE, epoch_checkpoint::parse)?
        {
            let epochs = EpochCache::from_lines(&lines);
            self.writer
                .lock()
                .mirror_epochs(epochs, seen.stored.log_start);
        }
        if is_relisted {
            self.release_unused(seen);
        }
        self.apply_checkpoints(seen);
        (seen.is_new, seen.has_start_fallen) = (false, false);
        Ok(match progress {
            Progress::AtEnd => Attempt::Done,
            Progress::Rolled => {
                seen.listed = Listed::NEVER;
                Attempt::Again
            }
            Progress::Diverged => Attempt::Reload(Offset::ZERO),
        })
    }

    /// Updates the closed segments from a new listing. Returns the next step if that is not possible.
    fn compare(&self, seen: &Seen, now: &Listing) -> Result<Option<Attempt>> {
        let active = self.published.ends().0.segment_base;
        let first = |listing: &Listing| listing.bases_below(Offset::MAX).next();
        if first(now).is_some() && first(now) < first(&seen.listing) && !seen.listing.is_replacing()
        {
            // A restore has brought deleted segments back.
            return Ok(Some(Attempt::Reload(Offset::ZERO)));
        }
        let below = seen.listing.below(now, active);
        let is_unknown = below == Below::Unknown;
        if is_unknown && seen.listing.log(active) != now.log(active) {
            return Ok(Some(Attempt::Reload(Offset::ZERO)));
        }
        if !seen
            .listing
            .are_gone_since(now, active, self.local.fs(), &self.local.dir())?
        {
            return Ok(Some(Attempt::Again));
        }
        if is_unknown {
            return Ok(Some(Attempt::Reload(active)));
        }
        // The load has finished an interrupted swap in memory.
        let is_same = below == Below::Unchanged
            && (now.is_replacing() || now.has_bases(&self.published.segments(), active));
        if !is_same && !self.refresh_closed(seen, now, active)? {
            return Ok(Some(Attempt::Reload(active)));
        }
        Ok(None)
    }

    fn ids(&self, seen: &Seen) -> Ids {
        Ids {
            log: seen.log_id,
            topic: self.local.topic_id(),
        }
    }

    /// Learns the ids that the owner has stored. Returns false if they are those of another log.
    fn refresh_ids(&self, seen: &mut Seen) -> Result<bool> {
        let (fs, dir) = (self.local.fs(), self.local.dir());
        let mut properties = FileVersion::of(fs, &dir.join(log_properties::FILE))?;
        if properties == FileVersion::MISSING {
            // A new log has its configuration here until its first flush.
            properties = FileVersion::of(fs, &dir.join(log_properties::NEW_FILE))?;
        }
        let (known, found) = (self.ids(seen), Ids::read(fs, &dir)?);
        if known.matches(&found) == Some(false) {
            return Ok(false);
        }
        seen.log_id = known.log.or(found.log);
        if let (None, Some(id)) = (known.topic, found.topic) {
            self.local.mirror_topic_id(id);
        }
        if std::mem::replace(&mut seen.properties, properties) != properties {
            self.mark_properties_changed();
        }
        Ok(true)
    }

    /// Returns `None` if the file is missing or invalid, as it may be while the owner writes it.
    fn read_file<T>(&self, name: &str, parse: fn(&[u8]) -> Result<T>) -> Result<Option<T>> {
        let path = self.local.dir().join(name);
        Ok(read_parsed(self.local.fs(), &path, SMALL_FILE_BYTES_MAX, parse)?.and_then(Result::ok))
    }

    /// Lowers an `offset` that was read from the checkpoint file `name` to the present entry of the log in `dir`.
    fn confirmed(&self, dir: &Path, name: &str, offset: Offset) -> Result<Offset> {
        if offset <= Offset::ZERO {
            return Ok(offset);
        }
        let (fs, path) = (self.local.fs(), dir.with_file_name(name));
        let Some(Ok(entries)) = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?
        else {
            return Ok(offset);
        };
        let now = entries.get(self.local.partition()).copied();
        Ok(now.unwrap_or_default().clamp(Offset::ZERO, offset))
    }

    /// Whether records have come back below the log start offset. Their transactions are known only after a load.
    fn starts_earlier(&self, seen: &Seen) -> bool {
        let start = self.published.start_offset();
        seen.has_start_fallen
            && seen.stored.log_start < start
            && (self.published.segments().first()).is_some_and(|first| first.base_offset() < start)
    }

    /// Opens and removes closed segments to match the listing. Returns false if the files of one are incomplete.
    fn refresh_closed(&self, seen: &Seen, listing: &Listing, active: Offset) -> Result<bool> {
        let list = self.published.segments();
        let mut closed = Vec::new();
        for base in listing.bases_below(active) {
            let known = list.floor(base).filter(|s| s.base_offset() == base);
            let is_same = seen.listing.log(base) == listing.log(base);
            let segment = match known.filter(|_| is_same) {
                Some(known) => Arc::clone(known),
                None => match self.open_closed(base)? {
                    Some(opened) => opened,
                    None => return Ok(false),
                },
            };
            closed.push(segment);
        }
        // Before the segments are removed, so that a reader finds their records deleted and does not see a gap.
        if let Some(first) = closed
            .first()
            .or(list.iter().find(|s| s.base_offset() >= active))
        {
            self.writer.lock().raise_start(first.base_offset());
        }
        self.published
            .rewrite_segments(|s| s.base_offset() < active, &closed);
        // The files do not say why the owner replaced them.
        self.published.note_erasure();
        Ok(true)
    }

    /// Opens a closed segment and loads its transaction index, which may be replaced later. Returns `None` if its indexes are
    /// invalid.
    fn open_closed(&self, base: Offset) -> Result<Option<Arc<Segment>>> {
        let options = segment_options(&self.local.config());
        let fs = overlay(self.local.shared_fs());
        let segment = Segment::open(
            &fs,
            &self.local.dir(),
            base,
            options,
            self.local.clock().now(),
        )?;
        match segment.check_index_files() {
            Ok(IndexFiles::Sane) => Ok(Some(segment)),
            Ok(IndexFiles::OffsetIndexMissing | IndexFiles::Wrong) => Ok(None),
            Err(e) if e.kind() == ErrorKind::CorruptIndex => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Whether known bytes of the active segment are missing or different.
    fn was_truncated(&self, last: Option<&Scanned>) -> Result<bool> {
        let active = Arc::clone(self.writer.lock().active());
        if active.file().take_in_growth()? < active.size_bytes() {
            return Ok(true);
        }
        let Some(last) = last else { return Ok(false) };
        Ok(replay::header_at(&active, last)? != Some(last.header))
    }

    /// Sets the log start offset, the recovery point and the high watermark from the checkpoints, within the segments.
    fn apply_checkpoints(&self, seen: &Seen) {
        let stored = &seen.stored;
        let mut writer = self.writer.lock();
        let end = writer.end();
        let first = self
            .published
            .segments()
            .first()
            .map_or(end, |s| s.base_offset());
        let start = stored.log_start.min(end).max(first);
        if seen.is_new {
            self.published.mirror_start(start);
        }
        writer.raise_start(start);
        let start = self.published.start_offset();
        self.published
            .mirror_recovery_point(stored.recovery_point.min(end).max(start));
        match stored.high_watermark {
            Some(offset) if writer.is_watermark_manual() => {
                writer.set_high_watermark(offset);
            }
            _ => writer.publish(),
        }
    }
}

/// A file system that keeps the changes of a load in memory.
fn overlay(fs: &Arc<dyn FileSystem>) -> Arc<dyn FileSystem> {
    Arc::new(OverlayFs::new(Arc::clone(fs)))
}

pub(super) fn gone(dir: &Path) -> Error {
    let not_found = std::io::Error::from_raw_os_error(libc::ENOENT);
    Error::from_io("find the log of", dir, &not_found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_taken_for_unchanged_only_when_its_time_can_tell() {
        let at = |before, modified, now| {
            Some(Listed::again_at(
                before,
                TimestampMs(modified),
                TimestampMs(now),
            ))
        };
        let is_current = |listed: Option<Listed>, modified| {
            listed.is_some_and(|listed| listed.is_current(TimestampMs(modified), false))
        };
        // Its clock is another one than ours.
        let once = at(None, 77_000, 1000);
        assert!(!is_current(once, 77_000), "it may change within the tick");
        assert!(!is_current(at(once, 77_000, 2999), 77_000));
        let later = at(once, 77_000, 3000);
        assert!(is_current(later, 77_000));
        assert!(!is_current(later, 77_001));
        assert!(!is_current(at(later, 77_001, 9000), 77_001));
        // Without times of change, and with a clock that was set back.
        assert!(!is_current(at(at(None, 0, 1000), 0, 9000), 0));
        assert!(!is_current(at(once, 77_000, 10), 77_000));
    }
}
