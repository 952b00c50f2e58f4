//! When the active segment is filled with zeros ahead of the appends: for a log that is synced often, because a sync that does
//! not change the file's length is faster, and for mapped appends, which must not find the disk full.

use super::append::Stamped;
use super::{State, WriterGuard};
use crate::config::LogConfig;
use crate::error::Result;
use crate::io::{Pages, is_essential};

/// The syncs that earn a log its next step of zeros.
const SYNCS_PER_STEP: u32 = 8;
/// A step grows with the segment between these bounds, because most of many logs stay small.
const STEP_BYTES_MIN: u64 = 64 << 10;
const STEP_BYTES_MAX: u64 = 256 << 10;
/// Under `klog.dir.max.bytes`, a step takes at most one part in this many.
const LIMIT_PARTS: u64 = 256;
/// A larger append gains nothing.
const APPEND_BYTES_MAX: u64 = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Syncs {
    since_fill: u32,
    /// Whether there was one since the last append that could be mapped.
    is_recent: bool,
}

impl State {
    /// Writes batches after the end of the active segment.
    #[inline]
    pub(super) fn store(&mut self, stamped: &Stamped<'_>, config: &LogConfig) -> Result<()> {
        if config.maps_appends || self.syncs.since_fill >= SYNCS_PER_STEP {
            return self.fill_and_store(stamped, config);
        }
        self.active.store(stamped.bytes)
    }

    #[inline(never)]
    fn fill_and_store(&mut self, stamped: &Stamped<'_>, config: &LogConfig) -> Result<()> {
        let bytes = stamped.bytes.len() as u64;
        // After a sync, the first store to a page faults, which costs more than a write.
        let follows_sync = std::mem::take(&mut self.syncs.is_recent);
        let is_small = bytes <= APPEND_BYTES_MAX;
        let maps = config.maps_appends && is_small && !follows_sync && stamped.headers.len() == 1;
        if is_small && !self.active.has_zeros_for(bytes) {
            if maps {
                self.fill(bytes, config, Pages::Large)?;
            } else if self.syncs.since_fill >= SYNCS_PER_STEP && config.fills_for_syncs {
                self.fill(bytes, config, Pages::Small)?;
            }
        }
        if maps && self.active.has_zeros_for(bytes) {
            return self.active.store_mapped(stamped.bytes);
        }
        self.active.store(stamped.bytes)
    }

    #[cold]
    fn fill(&mut self, bytes: u64, config: &LogConfig, pages: Pages) -> Result<()> {
        self.syncs.since_fill = 0;
        let space = self.limits.space();
        let end = self.active.segment().size_bytes() + bytes;
        let step = end
            .next_power_of_two()
            .clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
        let step = space.limit().map_or(step, |limit| {
            step.min(1 << (limit / LIMIT_PARTS).max(1).ilog2())
        });
        let upto = end.next_multiple_of(step).min(config.roll_bytes().into());
        // Zeros must not take the space that is kept for commits and deletions.
        if upto < end || is_essential() || space.claim(upto - end).is_err() {
            return Ok(());
        }
        let filled = self.active.try_fill(upto, pages);
        space.release(upto - end);
        filled
    }
}

impl WriterGuard<'_> {
    pub(crate) fn count_sync(&mut self) {
        self.state.syncs.since_fill = self.state.syncs.since_fill.saturating_add(1);
        self.state.syncs.is_recent = true;
    }
}
