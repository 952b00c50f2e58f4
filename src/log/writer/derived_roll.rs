//! Decides when a log rolls under two rules of klog's own.
//!
//! With `derives_roll_size`, the roll size depends on the size of the closed segments. It grows if the log far exceeds `retention.bytes`,
//! so that a stalled consumer does not leave countless small segments. In a compacted log it is capped in proportion to the log's size.
//!
//! With `rolls_by_clock`, a segment rolls by age once both its timestamps and the clock have advanced by the roll age. The timestamps alone
//! would roll a backfill at each record. The clock alone would roll at each start of a program that appends late events, because no file
//! says when a loaded segment was started.

use super::roll::{RollInput, should_roll};
use super::{State, WriterGuard};
use crate::config::{LogConfig, compacted_roll_bytes};
use crate::error::Result;
use crate::log::local::LocalLog;
use crate::log::published::Published;
use crate::types::{Offset, TimestampMs};

#[derive(Debug)]
pub(super) struct DerivedRoll {
    /// A segment that starts below this offset had records when the log was loaded.
    loaded_below: Offset,
    /// The cached totals of the closed segments. `None` after a roll, until an append needs them.
    closed: Option<ClosedSegments>,
}

#[derive(Clone, Copy, Debug)]
struct ClosedSegments {
    /// The log start offset when they were counted. They are counted again once retention has raised it.
    log_start: Offset,
    count: usize,
    bytes: u64,
}

impl ClosedSegments {
    fn of(published: &Published) -> Self {
        let (log_start, segments) = (published.start_offset(), published.segments());
        let closed = segments.from_floor(log_start).iter().rev().skip(1);
        Self {
            log_start,
            count: closed.len(),
            bytes: closed.map(|segment| segment.size_bytes()).sum(),
        }
    }
}

impl DerivedRoll {
    pub(super) fn new(end: Offset) -> Self {
        Self {
            loaded_below: end,
            closed: None,
        }
    }

    pub(super) fn segment_started(&mut self, base: Offset) {
        self.loaded_below = self.loaded_below.min(base);
        self.closed = None;
    }

    fn closed_segments(&mut self, published: &Published) -> ClosedSegments {
        match self.closed {
            Some(closed) if closed.log_start == published.start_offset() => closed,
            _ => *self.closed.insert(ClosedSegments::of(published)),
        }
    }

    /// An eighth of the log. A directory's limit sizes the segments as if all logs were equally busy, and a busier one may roll here instead.
    #[inline(never)]
    pub(super) fn busy_roll_bytes(&mut self, config: &LogConfig, published: &Published) -> u64 {
        (self.closed_segments(published).bytes / 8).min(config.roll_bytes().into())
    }
}

impl State {
    /// As [`should_roll`], with the derived size and age.
    #[inline(never)]
    pub(super) fn is_derived_roll_due(
        &mut self,
        mut input: RollInput,
        config: &LogConfig,
        local: &LocalLog,
        published: &Published,
    ) -> bool {
        if config.rules.derives_roll_size {
            let closed = self.derived.closed_segments(published);
            let grown = config.grown_roll_bytes(closed.count, closed.bytes);
            if grown > input.max_size_bytes {
                let allowed = self.limits.space().roll_bytes(config.deletes_when_full());
                input.max_size_bytes = grown.min(allowed).max(input.max_size_bytes);
            }
            if config.cleanup_policy.compact {
                let derived = compacted_roll_bytes(closed.bytes).max(input.incoming_bytes);
                input.max_size_bytes = input.max_size_bytes.min(derived);
            }
        }
        // Without a timestamp, Kafka's rule uses the clock too.
        if let Some(first) = input.rolling_timestamp
            && first.is_some()
            && config.rules.rolls_by_clock
        {
            let age_ms = input.max_age_ms.max(0).unsigned_abs();
            let incoming = input.incoming_max_timestamp;
            if incoming.0.abs_diff(first.0) > age_ms {
                let now = local.clock().now();
                // An earlier timestamp does not delay the expiry of the segment. But if the first one is from a wrong clock, the new
                // records must not share its segment.
                let has_advanced = !incoming.is_some() || incoming > first || first > now;
                let started = self.start_time(first);
                if has_advanced && now.0.abs_diff(started.0) > age_ms {
                    return true;
                }
            }
            // The age is decided above, so `should_roll` must not apply Kafka's rule for it.
            input.max_age_ms = i64::MAX;
        }
        should_roll(&input).is_some()
    }

    /// Returns when the active segment was started. No file records that for a loaded segment, so `first`, the timestamp of its first
    /// batch, is used for it.
    fn start_time(&self, first: TimestampMs) -> TimestampMs {
        let active = self.active.segment();
        if active.base_offset() < self.derived.loaded_below {
            first
        } else {
            active.created()
        }
    }
}

impl WriterGuard<'_> {
    /// Whether a compacted log should roll without waiting for an append: its first record is due for compaction, or compaction has
    /// shrunk the log, and with that its roll size.
    pub(crate) fn is_roll_overdue(&mut self, config: &LogConfig) -> Result<bool> {
        let bytes = self.active().size_bytes();
        if bytes == 0 {
            return Ok(false);
        }
        if config.rules.derives_roll_size
            && bytes > compacted_roll_bytes(ClosedSegments::of(self.published).bytes)
        {
            return Ok(true);
        }
        let first = self.state.active.rolling_timestamp();
        let first = first.map_err(|e| self.local.record_error(e))?;
        let Some(first) = first.filter(|first| first.is_some()) else {
            return Ok(false);
        };
        let started = self.state.start_time(first).max(first);
        let age_ms = self.local.clock().now().0.saturating_sub(started.0);
        Ok(age_ms > config.max_segment_ms())
    }

    /// The timestamp of the active segment's first batch, if it has one and it is known without I/O.
    pub(crate) fn cached_rolling_timestamp(&self) -> Option<TimestampMs> {
        let first = self.state.active.cached_rolling_timestamp();
        first.filter(|first| first.is_some())
    }
}
