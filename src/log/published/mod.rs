//! What readers see of a log, and the waiters for it. Implements log.md 1.
//!
//! This is the only file that changes the segment list, the log start offset, the recovery point and the truncation counter.
//! Readers take no lock. They read an immutable segment list up to the published end, and start again if the truncation
//! counter has changed meanwhile.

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
use parking_lot::Mutex;

use super::load::{LoadOptions, Loaded};
use super::local::LocalLog;
use super::segments::SegmentList;
use crate::error::{Error, Result};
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
    /// Counts the starts and ends of [`Truncation`]s, so it is odd during one.
    truncations: AtomicU64,
    /// Changes only while `truncations` is odd.
    history: Mutex<History>,
    /// Odd during a rewrite of segments. Changes only while `rewrites` is locked.
    rewrite_count: AtomicU64,
    rewrites: Mutex<Rewrites>,
    start: AtomicI64,
    /// The offsets that the log start offset has passed since they were last taken. Boxed, because it is rarely set.
    passed: Mutex<Option<Box<Range<Offset>>>>,
    /// The log start offset in the checkpoint, and the local one, when the log was loaded.
    starts_at_load: (Offset, Offset),
    recovery_point: AtomicI64,
    /// The journal of atomic writes has made the log durable below this offset.
    journaled_below: AtomicI64,
    /// Recovery has made the log durable below this offset, so the checkpoint may be that high (compatibility.md D90).
    recovered_below: AtomicI64,
    /// The highest recovery point that may be checkpointed while files are spilled.
    checkpoint_limit: AtomicI64,
    /// Present from the load until the program says who moves the high watermark.
    loaded_watermark: Mutex<Option<LoadedWatermark>>,
    /// Whether the high watermark is manual only because it was so in an earlier run. It changes under the append lock.
    is_watermark_held: AtomicBool,
    /// The corruption at which a read-only log ends early.
    blocked: Mutex<Option<Error>>,
    waits: Arc<WaitList>,
}

/// The checkpointed high watermark of a log that was loaded with its high watermark at the end.
#[derive(Clone, Copy, Debug)]
struct LoadedWatermark {
    checkpointed: Offset,
    log_end: Offset,
}

impl Published {
    /// The state after loading. The writer publishes the end before any reader exists.
    pub(super) fn new(local: &Arc<LocalLog>, loaded: &Loaded, options: &LoadOptions) -> Self {
        Self {
            local: Arc::clone(local),
            segments: ArcSwap::from_pointee(loaded.segments.clone()),
            end: PublishedEnd::default(),
            truncations: AtomicU64::new(0),
            history: Mutex::default(),
            rewrite_count: AtomicU64::new(0),
            rewrites: Mutex::default(),
            start: AtomicI64::new(loaded.log_start.0),
            passed: Mutex::default(),
            starts_at_load: (options.log_start, loaded.log_start),
            recovery_point: AtomicI64::new(loaded.recovery_point.0),
            journaled_below: AtomicI64::new(0),
            recovered_below: AtomicI64::new(loaded.recovered_below.0),
            checkpoint_limit: AtomicI64::new(options.recovery_point.0),
            loaded_watermark: Mutex::default(),
            is_watermark_held: AtomicBool::new(false),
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

    #[inline]
    pub(super) fn ends(&self) -> (LogEnd, Watermarks) {
        self.end.load_all()
    }

    pub(super) fn end_offset(&self) -> Offset {
        self.end.offset()
    }

    /// Publishes a new end, under the append lock.
    pub(super) fn publish_end(&self, end: LogEnd, watermarks: Watermarks) {
        self.end.publish(end, watermarks);
        self.notify();
    }

    #[inline]
    pub(super) fn start_offset(&self) -> Offset {
        Offset(self.start.load(SeqCst))
    }

    /// Hides the records below `start`. Returns whether the log start offset rose; the caller then publishes the end.
    pub(super) fn raise_start(&self, start: Offset) -> bool {
        let before = Offset(self.start.fetch_max(start.0, SeqCst));
        if before < start {
            self.recovery_point.fetch_max(start.0, SeqCst);
            let mut passed = self.passed.lock();
            passed.get_or_insert_with(|| Box::new(before..start)).end = start;
        }
        before < start
    }

    /// The offsets that [`Self::raise_start`] has hidden since the last call.
    pub(super) fn take_passed(&self) -> Option<Range<Offset>> {
        self.passed.lock().take().map(|range| *range)
    }

    /// Sets the log start offset of a read-only log that was just loaded.
    pub(super) fn mirror_start(&self, start: Offset) {
        self.start.store(start.0, SeqCst);
    }

    /// The checkpoint entry to keep for a log that may start in remote storage, if its local start is still `start`.
    pub(crate) fn remote_start(&self, start: Offset) -> Option<Offset> {
        let ((stored, local), config) = (self.starts_at_load, self.local.config());
        let is_kept = config.tiered
            || config.deletion.may_be_tiered && stored > Offset::ZERO && stored < local;
        (is_kept && start == local && stored <= local).then_some(stored)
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

    /// The offset below which the records survive power loss.
    pub(crate) fn durable_offset(&self) -> Offset {
        self.recovery_point()
            .max(Offset(self.journaled_below.load(SeqCst)))
    }

    /// Whether an atomic write has made the log durable up to `offset` at least.
    pub(crate) fn is_journaled_below(&self, offset: Offset) -> bool {
        self.journaled_below.load(SeqCst) >= offset.0.max(1)
    }

    /// Records that the journal covers the log below `end`, which is published already.
    pub(super) fn raise_journaled(&self, end: Offset) {
        self.journaled_below.store(end.0, SeqCst);
        self.notify();
    }

    /// Sets the recovery point of a read-only log from its owner's checkpoint.
    pub(super) fn mirror_recovery_point(&self, point: Offset) {
        self.recovery_point.store(point.0, SeqCst);
    }

    /// The recovery point for the checkpoint file.
    pub(super) fn stored_recovery_point(&self) -> Offset {
        let recovered_below = Offset(self.recovered_below.load(SeqCst));
        let point = self.recovery_point().max(recovered_below);
        if self.local.has_spilled_files() {
            return point.min(Offset(self.checkpoint_limit.load(SeqCst)));
        }
        point
    }

    /// Keeps [`Self::stored_recovery_point`] at its present value for as long as files are spilled.
    pub(super) fn limit_checkpoint(&self) {
        self.checkpoint_limit
            .store(self.stored_recovery_point().0, SeqCst);
    }

    /// Keeps the checkpoint's entry after a load, in case the program opens the log with a manual high watermark.
    pub(crate) fn keep_loaded_watermark(&self, checkpointed: Option<Offset>) {
        let (end, watermarks) = self.ends();
        let checkpointed = checkpointed
            .unwrap_or(Offset::ZERO)
            .max(self.start_offset());
        if checkpointed < watermarks.high_watermark {
            *self.loaded_watermark.lock() = Some(LoadedWatermark {
                checkpointed,
                log_end: end.offset,
            });
        }
    }

    pub(super) fn is_watermark_held(&self) -> bool {
        self.is_watermark_held.load(SeqCst)
    }

    pub(super) fn set_watermark_held(&self, is_held: bool) {
        self.is_watermark_held.store(is_held, SeqCst);
    }

    pub(crate) fn forget_loaded_watermark(&self) {
        *self.loaded_watermark.lock() = None;
    }

    /// The high watermark for the checkpoint file. That is the loaded one until the program opens or extends the log.
    pub(crate) fn stored_high_watermark(&self) -> Offset {
        // A truncation publishes its end under this lock, and a manual high watermark is published before the loaded one is forgotten.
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
        let blocked = self
            .local
            .is_read_only()
            .then(|| self.blocked.lock().clone());
        blocked.flatten().map_or(Ok(()), Err)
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

    /// The first offset below `position` that a truncation has removed since the counter was `truncations`.
    pub(super) fn first_removed_below(&self, position: Offset, truncations: u64) -> Option<Offset> {
        let history = self.history.lock();
        history.lower(position, truncations, |removed| removed.first)
    }

    /// Makes readers start again until the result is dropped. The caller holds the append lock.
    pub(super) fn begin_truncation(&self) -> Truncation<'_> {
        self.truncations.fetch_add(1, SeqCst);
        Truncation(self)
    }
}

/// A change that invalidates what readers have seen: a truncation, a move, or the reload of a read-only log.
pub(super) struct Truncation<'a>(&'a Published);

impl Truncation<'_> {
    /// Records for cursors and waiters that the offsets from `first` on are removed, and that the log will end at `target`.
    /// Precedes the publication of that end.
    pub(super) fn record(&self, first: Offset, target: Offset) {
        let removed = Removed {
            first: first.min(target),
            target,
            old_end: self.0.end_offset(),
        };
        self.0.history.lock().add(self.0.truncations() + 1, removed);
    }

    /// Shortens the log. No offset is stable until the writer has rebuilt the producers, because markers may be deleted.
    pub(super) fn shorten(
        &self,
        segments: SegmentList,
        start: Offset,
        end: LogEnd,
        high_watermark: Offset,
    ) {
        let mut loaded = self.0.loaded_watermark.lock();
        let untouched = loaded.filter(|loaded| loaded.log_end == self.0.end_offset());
        *loaded = untouched.map(|loaded| LoadedWatermark {
            checkpointed: loaded.checkpointed.min(end.offset),
            log_end: end.offset,
        });
        self.0.recovery_point.fetch_min(end.offset.0, SeqCst);
        self.0.journaled_below.fetch_min(end.offset.0, SeqCst);
        self.0.recovered_below.fetch_min(end.offset.0, SeqCst);
        self.0.start.store(start.0, SeqCst);
        self.0.segments.store(Arc::new(segments));
        let first_unstable = Some(start);
        self.0.end.publish(
            end,
            Watermarks {
                high_watermark,
                first_unstable,
            },
        );
    }

    /// Switches to the files of a copy that has the same records.
    pub(super) fn move_to(&self, copy: &Published) {
        self.0.segments.store(copy.segments());
        self.0.local.move_to(&copy.local);
        self.0.recovery_point.store(copy.recovery_point().0, SeqCst);
        self.0
            .recovered_below
            .store(copy.recovered_below.load(SeqCst), SeqCst);
    }

    /// Switches to a new load of a read-only log.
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
