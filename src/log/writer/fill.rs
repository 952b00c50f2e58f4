//! When the active segment is filled with zeros ahead of the appends: for a log that is synced often, because a sync that does
//! not change the file's length is faster, and for mapped appends, which must not find the disk full.
//!
//! A mapped append stores the batch's length last, so other processes see either the end of the log or a whole batch.

use super::append::Stamped;
use super::{State, WriterGuard};
use crate::config::LogConfig;
use crate::error::Result;
use crate::io::{Clock, Pages};
use crate::types::TimestampMs;

/// The syncs that earn a log its next step of zeros.
const SYNCS_PER_STEP: u32 = 8;
/// The step doubles if the log has used up the last one within this time, and halves for each such time that it took.
const STEP_MS: i64 = 10_000;
const STEP_BYTES_MIN: u64 = 4 << 10;
const STEP_BYTES_MAX: u64 = 256 << 10;
/// Under `klog.dir.max.bytes`, a step takes at most one part in this many.
const LIMIT_PARTS: u64 = 256;
/// In a smaller segment, an atomic write takes only the space that it needs.
const BUSY_BYTES: u64 = 16 << 10;
/// A larger append gains nothing.
const APPEND_BYTES_MAX: u64 = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Syncs {
    since_fill: u32,
    /// Whether there was one since the last append that could be mapped.
    is_recent: bool,
    /// The size of the last step, and its time on the monotonic clock.
    last_step: Option<(u64, TimestampMs)>,
}

impl Syncs {
    fn next_step(&mut self, now: TimestampMs) -> u64 {
        let step = self.last_step.map_or(0, |(bytes, at)| {
            (2 * bytes) >> (now.0.saturating_sub(at.0) / STEP_MS).clamp(0, 32)
        });
        self.last_step
            .insert((step.clamp(STEP_BYTES_MIN, STEP_BYTES_MAX), now))
            .0
    }
}

impl State {
    /// Writes batches after the end of the active segment.
    #[inline]
    pub(super) fn store(
        &mut self,
        stamped: &Stamped<'_>,
        config: &LogConfig,
        clock: &dyn Clock,
    ) -> Result<()> {
        if config.maps_appends || self.syncs.since_fill >= SYNCS_PER_STEP {
            return self.fill_and_store(stamped, config, clock);
        }
        self.active.store(stamped.bytes)
    }

    #[inline(never)]
    fn fill_and_store(
        &mut self,
        stamped: &Stamped<'_>,
        config: &LogConfig,
        clock: &dyn Clock,
    ) -> Result<()> {
        let bytes = stamped.bytes.len() as u64;
        // After a sync, the first store to a page faults, which costs more than a write.
        let follows_sync = std::mem::take(&mut self.syncs.is_recent);
        let is_small = bytes <= APPEND_BYTES_MAX;
        let maps = config.maps_appends && is_small && !follows_sync && stamped.headers.len() == 1;
        if is_small && !self.active.has_zeros_for(bytes) {
            if maps {
                self.fill(bytes, config, clock, Pages::Large)?;
            } else if self.syncs.since_fill >= SYNCS_PER_STEP && config.fills_for_syncs {
                self.fill(bytes, config, clock, Pages::Small)?;
            }
        }
        if maps && self.active.has_zeros_for(bytes) {
            return self.active.store_mapped(stamped.bytes);
        }
        self.active.store(stamped.bytes)
    }

    #[cold]
    fn fill(
        &mut self,
        bytes: u64,
        config: &LogConfig,
        clock: &dyn Clock,
        pages: Pages,
    ) -> Result<()> {
        self.syncs.since_fill = 0;
        let space = self.limits.space();
        let end = self.active.segment().size_bytes() + bytes;
        let step = self.syncs.next_step(clock.monotonic());
        let step = space.limit().map_or(step, |limit| {
            step.min(1 << (limit / LIMIT_PARTS).max(1).ilog2())
        });
        let upto = end.next_multiple_of(step).min(config.roll_bytes().into());
        if upto < end {
            return Ok(());
        }
        let filled = space.if_spare(upto - end, || self.active.try_fill(upto, pages));
        filled.unwrap_or(Ok(()))
    }

    /// Takes the space for the batches of an atomic write. Without a limit, a busy log takes more, for the writes that follow.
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
    /// Frees the zeros for the records of other logs.
    pub(crate) fn trim_zeros(&mut self) -> Result<()> {
        self.check_writable()?;
        self.state.syncs = Syncs::default();
        self.state
            .active
            .cut_back()
            .map_err(|e| self.local.record_error(e))
    }

    pub(crate) fn count_sync(&mut self) {
        self.state.syncs.since_fill = self.state.syncs.since_fill.saturating_add(1);
        self.state.syncs.is_recent = true;
    }
}
