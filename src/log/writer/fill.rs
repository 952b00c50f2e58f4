//! Decides when to fill the active segment with zeros ahead of the appends, and how far. Two kinds of log benefit:
//!
//! - A log that is synced often, because a sync that does not change the file's length is faster.
//! - A log with memory-mapped appends (`klog.append.mmap`), because a write to a mapping must not find the disk full.
//!
//! The zeros are written in *steps*, whose size follows the rate of appends. A mapped append stores the batch's length field last. Until
//! then that field is zero, so other processes see either the end of the log or a whole batch.

use super::append::Stamped;
use super::{State, WriterGuard};
use crate::config::LogConfig;
use crate::error::Result;
use crate::io::{Clock, Pages};
use crate::types::TimestampMs;

/// How many syncs a log must have had since its last step before it gets the next one.
const SYNCS_PER_STEP: u32 = 8;
/// The period by which the step size adapts. The next step is twice as large as the last if it comes within one period, as large if it
/// comes in the second, half as large in the third, and so on.
const STEP_MS: i64 = 10_000;
const STEP_BYTES_MIN: u64 = 4 << 10;
const STEP_BYTES_MAX: u64 = 256 << 10;
/// With `klog.dir.max.bytes`, a step is at most that limit divided by this number.
const LIMIT_PARTS: u64 = 256;
/// A log is *busy* once its active segment has this size. Until then, an atomic write reserves only the space that it needs.
const BUSY_BYTES: u64 = 16 << 10;
/// An append that is larger than this gains nothing from zeros or from a mapping.
const APPEND_BYTES_MAX: u64 = 32 << 10;

/// A log's recent syncs and its last step of zeros, which determine the next step.
#[derive(Debug, Default)]
pub(super) struct FillHistory {
    syncs_since_step: u32,
    /// Whether there was a sync since the last call of `fill_and_store`. With `klog.append.mmap`, every ordinary append calls that.
    has_new_sync: bool,
    /// The size of the last step in bytes, and its time on the monotonic clock.
    last_step: Option<(u64, TimestampMs)>,
}

impl FillHistory {
    /// Returns the size of a step at `now`, and records it as the last step.
    fn next_step(&mut self, now: TimestampMs) -> u64 {
        let mut step = STEP_BYTES_MIN;
        if let Some((last_bytes, at)) = self.last_step {
            // The upper bound keeps the shift from overflowing.
            let periods = (now.0.saturating_sub(at.0) / STEP_MS).clamp(0, 32);
            step = ((2 * last_bytes) >> periods).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
        }
        self.last_step = Some((step, now));
        step
    }
}

impl State {
    /// Writes batches at the end of the active segment, after a step of zeros if one is due.
    #[inline]
    pub(super) fn store(
        &mut self,
        stamped: &Stamped<'_>,
        config: &LogConfig,
        clock: &dyn Clock,
    ) -> Result<()> {
        if config.maps_appends || self.fills.syncs_since_step >= SYNCS_PER_STEP {
            return self.fill_and_store(stamped, config, clock);
        }
        self.active.store(stamped.bytes)
    }

    /// The slow path of [`Self::store`], for a log that maps its appends or has had enough syncs for a step.
    #[inline(never)]
    fn fill_and_store(
        &mut self,
        stamped: &Stamped<'_>,
        config: &LogConfig,
        clock: &dyn Clock,
    ) -> Result<()> {
        let bytes = stamped.bytes.len() as u64;
        // An append right after a sync does not use the mapping. Its first store to a mapped page would cause a page fault, which costs
        // more than a write call.
        let follows_sync = std::mem::take(&mut self.fills.has_new_sync);
        let is_small = bytes <= APPEND_BYTES_MAX;
        // A mapped append makes its batch visible by storing one length field, so it takes only a single batch.
        let maps = config.maps_appends && is_small && !follows_sync && stamped.headers.len() == 1;
        // Write the next step once the zeros run out. `fills_for_syncs` is false only if the configuration states `preallocate=false`.
        if is_small && !self.active.has_zeros_for(bytes) {
            if maps {
                // Large pages of the page cache are faster to map, and small ones are faster to sync.
                self.fill(bytes, config, clock, Pages::Large)?;
            } else if self.fills.syncs_since_step >= SYNCS_PER_STEP && config.fills_for_syncs {
                self.fill(bytes, config, clock, Pages::Small)?;
            }
        }
        // `fill` may have written nothing. The append then falls back to a write call.
        if maps && self.active.has_zeros_for(bytes) {
            return self.active.store_mapped(stamped.bytes);
        }
        self.active.store(stamped.bytes)
    }

    /// Writes a step of zeros that covers an append of `bytes`. Does nothing if the segment would exceed its roll size with that
    /// append, or if the directory has no space to spare.
    #[cold]
    fn fill(
        &mut self,
        bytes: u64,
        config: &LogConfig,
        clock: &dyn Clock,
        pages: Pages,
    ) -> Result<()> {
        self.fills.syncs_since_step = 0;
        let space = self.limits.space();
        let end = self.active.segment().size_bytes() + bytes;
        let mut step = self.fills.next_step(clock.monotonic());
        if let Some(limit) = space.limit() {
            // The cap is rounded down to a power of two.
            step = step.min(1 << (limit / LIMIT_PARTS).max(1).ilog2());
        }
        debug_assert!(
            step.is_power_of_two(),
            "a step of {step} bytes is not a power of two"
        );
        // The zeros end at the next multiple of the step size, or at the size at which the segment rolls.
        let upto = end.next_multiple_of(step).min(config.roll_bytes().into());
        if upto < end {
            return Ok(());
        }
        // The zeros only add speed, so they are skipped if they would take reserved space.
        let filled = space.if_spare(upto - end, || self.active.try_fill(upto, pages));
        filled.unwrap_or(Ok(()))
    }

    /// Reserves space for the batches of an atomic write. If the directory has no size limit, a busy log reserves more, for the writes
    /// that follow.
    pub(super) fn reserve(
        &mut self,
        bytes: u64,
        config: &LogConfig,
        clock: &dyn Clock,
    ) -> Result<()> {
        if !self.active.has_zeros_for(bytes)
            && self.active.segment().size_bytes() >= BUSY_BYTES
            && self.limits.space().limit().is_none()
        {
            self.fill(bytes, config, clock, Pages::Small)?;
        }
        self.active.reserve(bytes)
    }
}

impl WriterGuard<'_> {
    /// Truncates the zeros from the active segment, which frees their space for the records of other logs.
    pub(crate) fn trim_zeros(&mut self) -> Result<()> {
        self.check_writable()?;
        self.state.fills = FillHistory::default();
        self.state
            .active
            .truncate_file()
            .map_err(|e| self.local.record_error(e))
    }

    /// Undoes [`Self::count_sync`] for a sync that zeros need not speed up.
    pub(crate) fn uncount_sync(&mut self) {
        let history = &mut self.state.fills;
        history.syncs_since_step = history.syncs_since_step.saturating_sub(1);
    }

    /// Records a sync of the active segment.
    pub(crate) fn count_sync(&mut self) {
        let history = &mut self.state.fills;
        history.syncs_since_step = history.syncs_since_step.saturating_add(1);
        history.has_new_sync = true;
    }
}
