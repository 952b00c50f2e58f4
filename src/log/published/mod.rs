//! The state of a log that readers see, and the threads that wait for it to change. Implements tests/spec/log.md 1.
//!
//! This is the only file that changes the segment list, the log start offset, the recovery point and the truncation counter. Readers take
//! no lock. They read an immutable segment list up to the published log end, and start again if the truncation counter has changed
//! meanwhile.
//!
//! The high watermark either follows the log end offset or is *manual*: set by the application. The application chooses when it opens
//! the log, which is after loading. Until then the checkpointed high watermark is remembered, because a manual one must resume from it.

mod end;
mod history;
mod version;
mod waits;
mod watch;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use arc_swap::{ArcSwap, Guard};

use super::load::{HighWatermark, LoadOptions, Loaded};
use super::local::LocalLog;
use super::segments::SegmentList;
use crate::error::{Error, Result};
use crate::io::sync::{Mutex, MutexGuard};
use crate::segment::Segment;
use crate::types::Offset;

use end::PublishedEnd;
pub use end::{LogEnd, Watermarks};
use history::{History, Removed};
use version::Rewrites;
pub(crate) use version::Version;
pub(crate) use waits::Enlisted;
use waits::WaitList;
pub(crate) use watch::Watch;
pub use watch::{Condition, WaitKind};

/// The segments and offsets of a log.
#[derive(Debug)]
pub(crate) struct Published {
    local: Arc<LocalLog>,
    segments: ArcSwap<SegmentList>,
    end: PublishedEnd,
    /// The truncation counter. It is incremented at the start and at the end of each [`Truncation`], so it is odd during one.
    truncations: AtomicU64,
    /// The recent truncations. Changes only while `truncations` is odd.
    history: Mutex<History>,
    /// Counts the rewrites (such as compactions) of closed segments, and is odd during one. Changes only while `rewrites` is locked.
    rewrite_count: AtomicU64,
    /// Which records the rewrites may have removed.
    rewrites: Mutex<Rewrites>,
    log_start: AtomicI64,
    /// The offsets that the log start offset has passed since the last [`Self::take_passed`], for the metric of records that were deleted
    /// unread. Boxed, because it is rarely set.
    passed: Mutex<Option<Box<Range<Offset>>>>,
    /// The log start offset in the checkpoint when the log was loaded.
    stored_start_at_load: Offset,
    /// The log start offset that loading derived from the local segments. With tiered storage, the checkpointed one may be lower.
    local_start_at_load: Offset,
    recovery_point: AtomicI64,
    /// The journal has made the log durable below this offset, without a flush.
    journaled_below: AtomicI64,
    /// Recovery has synced the log below this offset. As in Kafka, `recovery_point` may stay lower until the next flush, but the
    /// checkpoint gets the higher of the two (docs/reference/compatibility.md D90).
    recovered_below: AtomicI64,
    /// The highest recovery point that may be checkpointed while files are spilled. A crash loses those files, and recovery rebuilds them
    /// only from the checkpointed recovery point on.
    checkpoint_limit: AtomicI64,
    /// The highest recovery point that may be checkpointed during a truncation. A truncation can leave offsets without records before the
    /// log end. Until the writer history records that gap, a recovery point beyond the last batch would look like lost records.
    truncation_limit: AtomicI64,
    /// The highest recovery point that may be checkpointed while a deferred roll is incomplete (`writer/sync_state.rs`).
    roll_limit: AtomicI64,
    /// No checkpoint has a higher recovery point. A deferred roll holds the mutex until it has set `roll_limit`.
    checkpointed: Mutex<Offset>,
    /// Whether the application sets the high watermark. Otherwise it follows the log end offset, because klog is the only replica.
    is_watermark_manual: AtomicBool,
    /// The checkpointed high watermark. It is kept from loading until the application chooses whether the high watermark is manual.
    loaded_watermark: Mutex<Option<LoadedWatermark>>,
    /// The corruption that makes a read-only log end early, if there is any.
    blocked: Mutex<Option<Error>>,
    waits: Arc<WaitList>,
}

/// A checkpointed high watermark that is not in use, because loading has set the high watermark to the log end offset.
#[derive(Clone, Copy, Debug)]
struct LoadedWatermark {
    checkpointed: Offset,
    /// The log end offset after loading, or after a later truncation. `checkpointed` applies only while the log still ends there.
    log_end: Offset,
}

impl Published {
    /// Creates the state of a loaded log. The writer publishes the log end before any reader exists.
    pub(super) fn new(local: &Arc<LocalLog>, loaded: &Loaded, options: &LoadOptions) -> Self {
        Self {
            local: Arc::clone(local),
            segments: ArcSwap::from_pointee(loaded.segments.clone()),
            end: PublishedEnd::default(),
            truncations: AtomicU64::new(0),
            history: Mutex::default(),
            rewrite_count: AtomicU64::new(0),
            rewrites: Mutex::default(),
            log_start: AtomicI64::new(loaded.log_start.0),
            passed: Mutex::default(),
            stored_start_at_load: options.log_start,
            local_start_at_load: loaded.log_start,
            recovery_point: AtomicI64::new(loaded.recovery_point.0),
            journaled_below: AtomicI64::new(0),
            recovered_below: AtomicI64::new(loaded.recovered_below.0),
            checkpoint_limit: AtomicI64::new(options.recovery_point.0),
            truncation_limit: AtomicI64::new(Offset::MAX.0),
            roll_limit: AtomicI64::new(Offset::MAX.0),
            checkpointed: Mutex::new(options.recovery_point),
            is_watermark_manual: AtomicBool::new(
                options.high_watermark != HighWatermark::FollowsEnd,
            ),
            loaded_watermark: Mutex::default(),
            blocked: Mutex::default(),
            waits: Arc::default(),
        }
    }

    pub(super) fn segments(&self) -> Arc<SegmentList> {
        self.segments.load_full()
    }

    /// As [`Self::segments`], but cheaper for a short read.
    #[inline]
    pub(super) fn borrow_segments(&self) -> Guard<Arc<SegmentList>> {
        self.segments.load()
    }

    /// Replaces the segments that `is_old` selects with `new`. A new segment also replaces one with its base offset.
    pub(super) fn replace_segments(&self, is_old: impl Fn(&Segment) -> bool, new: &[Arc<Segment>]) {
        self.segments.rcu(|list| {
            let kept = list.iter().filter(|segment| !is_old(segment));
            SegmentList::new(kept.chain(new).cloned())
        });
    }

    pub(super) fn add_segment(&self, segment: &Arc<Segment>) {
        self.segments.rcu(|list| list.with(Arc::clone(segment)));
    }

    pub(super) fn remove_segments_below(&self, base: Offset) {
        self.replace_segments(|segment| segment.base_offset() < base, &[]);
    }

    /// Returns the log end and the watermarks, as of one moment.
    #[inline]
    pub(super) fn ends(&self) -> (LogEnd, Watermarks) {
        self.end.load_all()
    }

    pub(super) fn end_offset(&self) -> Offset {
        self.end.offset()
    }

    /// Publishes a new log end, and wakes the waiters whose condition now holds. The caller holds the append lock.
    pub(super) fn publish_end(&self, end: LogEnd, watermarks: Watermarks) {
        self.end.publish(end, watermarks);
        self.notify();
    }

    #[inline]
    pub(super) fn start_offset(&self) -> Offset {
        Offset(self.log_start.load(SeqCst))
    }

    /// Raises the log start offset to `start`. Returns whether it rose; the caller must then publish the log end again.
    pub(super) fn raise_start(&self, start: Offset) -> bool {
        let before = Offset(self.log_start.fetch_max(start.0, SeqCst));
        if before < start {
            // Deleted records need no flush.
            self.recovery_point.fetch_max(start.0, SeqCst);
            let mut passed = self.passed.lock();
            passed.get_or_insert_with(|| Box::new(before..start)).end = start;
        }
        before < start
    }

    /// Returns the offsets that [`Self::raise_start`] has hidden since the last call.
    pub(super) fn take_passed(&self) -> Option<Range<Offset>> {
        self.passed.lock().take().map(|range| *range)
    }

    /// Sets the log start offset of a read-only log that was just loaded.
    pub(super) fn mirror_start(&self, start: Offset) {
        debug_assert!(
            self.local.is_read_only(),
            "only a read-only log mirrors its log start offset"
        );
        self.log_start.store(start.0, SeqCst);
    }

    /// Returns the log start offset that the checkpoint must keep for a log that may start in remote (tiered) storage. Writing the local
    /// log start offset `start` instead would hide the remote records from Kafka. Returns `None` if `start` is the value to write.
    pub(crate) fn remote_start(&self, start: Offset) -> Option<Offset> {
        let stored = self.stored_start_at_load;
        let local = self.local_start_at_load;
        let config = self.local.config();
        // The configuration may not say whether the log is tiered (`may_be_tiered`). A checkpointed start that is positive, but below the
        // first local record, is then taken as a sign that the records in between are remote.
        let is_tiered = config.tiered
            || (config.deletion.may_be_tiered && stored > Offset::ZERO && stored < local);
        // If the log start offset has changed since loading, the new value supersedes the stored one.
        let is_unchanged = start == local;
        // A stored start above the local one cannot refer to remote records, which precede the local ones.
        (is_tiered && is_unchanged && stored <= local).then_some(stored)
    }

    pub(super) fn recovery_point(&self) -> Offset {
        Offset(self.recovery_point.load(SeqCst))
    }

    /// Records that the log is durable below `to`. Returns whether the recovery point rose.
    pub(super) fn raise_recovery_point(&self, to: Offset) -> bool {
        let has_risen = self.recovery_point.fetch_max(to.0, SeqCst) < to.0;
        if has_risen {
            self.notify();
        }
        has_risen
    }

    /// Returns the offset below which the records survive power loss, because they are flushed or in the journal.
    pub(crate) fn durable_offset(&self) -> Offset {
        self.recovery_point()
            .max(Offset(self.journaled_below.load(SeqCst)))
    }

    /// Whether there has been an atomic write, and the journal has made the log durable below `offset`.
    pub(crate) fn is_journaled_below(&self, offset: Offset) -> bool {
        // The value is 0 until the first atomic write. `max(1)` makes the result false until then, even for offset 0.
        self.journaled_below.load(SeqCst) >= offset.0.max(1)
    }

    /// Records that the journal covers the log below `end`. The caller has already published that log end offset.
    pub(super) fn raise_journaled(&self, end: Offset) {
        self.journaled_below.store(end.0, SeqCst);
        self.notify();
    }

    /// Sets the recovery point of a read-only log from its owner's checkpoint.
    pub(super) fn mirror_recovery_point(&self, point: Offset) {
        debug_assert!(
            self.local.is_read_only(),
            "only a read-only log mirrors its recovery point"
        );
        self.recovery_point.store(point.0, SeqCst);
    }

    /// Returns the recovery point to write to the checkpoint file.
    pub(super) fn stored_recovery_point(&self) -> Offset {
        let recovered_below = Offset(self.recovered_below.load(SeqCst));
        // The limits are read last. A truncation or a roll sets its limit before the recovery point moves.
        let point = self.recovery_point().max(recovered_below);
        let point = point.min(Offset(self.truncation_limit.load(SeqCst)));
        let point = point.min(Offset(self.roll_limit.load(SeqCst)));
        if self.local.has_spilled_files() {
            return point.min(Offset(self.checkpoint_limit.load(SeqCst)));
        }
        point
    }

    /// As [`Self::stored_recovery_point`], for a caller that does write it.
    pub(super) fn recovery_point_for_checkpoint(&self) -> Offset {
        let mut checkpointed = self.checkpointed.lock();
        let point = self.stored_recovery_point();
        *checkpointed = point.max(*checkpointed);
        point
    }

    /// Returns the highest recovery point that a checkpoint may have. None gets a higher one while the guard exists.
    pub(super) fn hold_checkpointed(&self) -> MutexGuard<'_, Offset> {
        self.checkpointed.lock()
    }

    /// Caps [`Self::stored_recovery_point`] at `limit` during a truncation. `Offset::MAX` removes the cap.
    pub(super) fn limit_for_truncation(&self, limit: Offset) {
        self.truncation_limit.store(limit.0, SeqCst);
    }

    /// As [`Self::limit_for_truncation`], while a deferred roll is incomplete.
    pub(super) fn limit_for_rolls(&self, limit: Offset) {
        self.roll_limit.store(limit.0, SeqCst);
    }

    pub(super) fn has_incomplete_rolls(&self) -> bool {
        self.roll_limit.load(SeqCst) < Offset::MAX.0
    }

    /// Keeps [`Self::stored_recovery_point`] from rising above its current value while files are spilled.
    pub(super) fn limit_checkpoint(&self) {
        self.checkpoint_limit
            .store(self.stored_recovery_point().0, SeqCst);
    }

    #[inline]
    pub(crate) fn is_watermark_manual(&self) -> bool {
        self.is_watermark_manual.load(SeqCst)
    }

    /// Sets whether the application moves the high watermark. The caller holds the append lock.
    pub(super) fn set_watermark_manual(&self, is_manual: bool) {
        self.is_watermark_manual.store(is_manual, SeqCst);
    }

    /// Remembers the checkpointed high watermark after loading, in case the application opens the log with a manual high watermark.
    pub(crate) fn keep_loaded_watermark(&self, checkpointed: Option<Offset>) {
        let (end, watermarks) = self.ends();
        let checkpointed = checkpointed
            .unwrap_or(Offset::ZERO)
            .max(self.start_offset());
        // Only a lower value needs to be kept. In any other case the current high watermark is the value to resume from.
        if checkpointed < watermarks.high_watermark {
            *self.loaded_watermark.lock() = Some(LoadedWatermark {
                checkpointed,
                log_end: end.offset,
            });
        }
    }

    pub(crate) fn forget_loaded_watermark(&self) {
        *self.loaded_watermark.lock() = None;
    }

    /// Returns the high watermark to write to the checkpoint file. Until the application opens the log or appends to it, that is the
    /// value which loading found in the checkpoint.
    pub(crate) fn stored_high_watermark(&self) -> Offset {
        // The ends are read under this lock, so that they match `loaded`. Otherwise one of two changes could come in between:
        // - A truncation, which updates `loaded` and publishes its log end under this lock.
        // - The switch to a manual high watermark, which is published before `loaded` is cleared.
        let loaded = self.loaded_watermark.lock();
        let (end, watermarks) = self.ends();
        match *loaded {
            Some(loaded) if loaded.log_end == end.offset => {
                loaded.checkpointed.max(self.start_offset())
            }
            _ => watermarks.high_watermark,
        }
    }

    /// Sets or clears the corruption at which a read-only log ends.
    pub(super) fn set_blocked(&self, corruption: Option<Error>) {
        *self.blocked.lock() = corruption;
    }

    /// Fails if a read-only log ends early because of corruption.
    pub(crate) fn check_not_blocked(&self) -> Result<()> {
        if !self.local.is_read_only() {
            return Ok(());
        }
        self.blocked.lock().clone().map_or(Ok(()), Err)
    }

    #[inline]
    pub(super) fn truncations(&self) -> u64 {
        self.truncations.load(SeqCst)
    }

    /// Whether no truncation was running when the counter was `truncations`, and none has started since.
    #[inline]
    pub(super) fn is_unchanged_since(&self, truncations: u64) -> bool {
        truncations.is_multiple_of(2) && self.truncations() == truncations
    }

    /// Returns the first offset below `position` that a truncation has removed since the counter was `truncations`.
    pub(super) fn first_removed_below(&self, position: Offset, truncations: u64) -> Option<Offset> {
        let history = self.history.lock();
        history.lower(position, truncations, |removed| removed.first)
    }

    /// Starts a [`Truncation`]. Until the result is dropped, every read starts again. The caller holds the append lock.
    pub(super) fn begin_truncation(&self) -> Truncation<'_> {
        debug_assert!(
            self.truncations().is_multiple_of(2),
            "another truncation is still running"
        );
        self.truncations.fetch_add(1, SeqCst);
        Truncation(self)
    }
}

/// A change that invalidates what readers have seen: a truncation, a move, or the reload of a read-only log.
pub(super) struct Truncation<'a>(&'a Published);

impl Truncation<'_> {
    /// Records, for cursors and waiters, that the offsets from `first` on are removed and that the log will end at `target`. Call this
    /// before that log end is published.
    pub(super) fn record(&self, first: Offset, target: Offset) {
        let removed = Removed {
            first: first.min(target),
            target,
            old_end: self.0.end_offset(),
        };
        // The entry has the value that the counter will have when this truncation ends.
        self.0.history.lock().add(self.0.truncations() + 1, removed);
    }

    /// Publishes the truncated log, whose log start offset is `start`.
    pub(super) fn shorten(
        &self,
        segments: SegmentList,
        start: Offset,
        end: LogEnd,
        high_watermark: Offset,
    ) {
        // The loaded high watermark stays valid, capped at the new end, only if nothing was appended since loading.
        let mut loaded = self.0.loaded_watermark.lock();
        let untouched = loaded.filter(|loaded| loaded.log_end == self.0.end_offset());
        *loaded = untouched.map(|loaded| LoadedWatermark {
            checkpointed: loaded.checkpointed.min(end.offset),
            log_end: end.offset,
        });
        self.0.recovery_point.fetch_min(end.offset.0, SeqCst);
        self.0.journaled_below.fetch_min(end.offset.0, SeqCst);
        self.0.recovered_below.fetch_min(end.offset.0, SeqCst);
        self.0.log_start.store(start.0, SeqCst);
        self.0.segments.store(Arc::new(segments));
        // The truncation may have deleted transaction markers, which reopens their transactions. So no offset is stable until the writer
        // has rebuilt the producer state.
        let watermarks = Watermarks {
            high_watermark,
            first_unstable: Some(start),
            first_undecided: Some(start),
        };
        self.0.end.publish(end, watermarks);
    }

    /// Ends a move between log directories: switches to the files of `copy`, the future log, which has the same records.
    pub(super) fn move_to(&self, copy: &Published) {
        self.0.segments.store(copy.segments());
        self.0.local.move_to(&copy.local);
        self.0.limit_for_rolls(Offset(copy.roll_limit.load(SeqCst)));
        self.0.recovery_point.store(copy.recovery_point().0, SeqCst);
        self.0
            .recovered_below
            .store(copy.recovered_below.load(SeqCst), SeqCst);
        // The new directory's checkpoint has the recovery point of the copy.
        self.0.recovery_point_for_checkpoint();
    }

    /// Switches to the segments and offsets of a read-only log that was loaded again.
    pub(super) fn reload(&self, loaded: &Loaded) {
        self.0.set_blocked(None);
        self.0.mirror_start(loaded.log_start);
        self.0.mirror_recovery_point(loaded.recovery_point);
        self.0.segments.store(Arc::new(loaded.segments.clone()));
    }
}

impl Drop for Truncation<'_> {
    fn drop(&mut self) {
        self.0.truncations.fetch_add(1, SeqCst);
    }
}
