//! The condition that a waiter waits for: one of the log's ends has passed an offset, with enough bytes in between. This file only
//! evaluates the condition, and never sleeps. `waits.rs` wakes the waiters.
//!
//! Implements tests/spec/log.md 1.1, and `klog_wait_options` of the C API.

use super::{LogEnd, Published};
use crate::error::{ErrorKind, Result};
use crate::types::Offset;

/// Which end of a log to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum WaitKind {
    /// The log end offset, which every append raises.
    #[default]
    LogEnd,
    /// The high watermark.
    HighWatermark,
    /// The last stable offset.
    LastStable,
    /// The offset below which the records survive power loss. This is normally the recovery point. It can be higher after an *atomic
    /// write* (one append to several logs), because a journal makes those records durable without a flush.
    Durable,
    /// The first offset of the oldest open transaction, or else the log end offset. A cursor stops there by default.
    Decided,
}

impl WaitKind {
    /// All kinds, in the order of their discriminants.
    pub(crate) const ALL: [Self; 5] = [
        Self::LogEnd,
        Self::HighWatermark,
        Self::LastStable,
        Self::Durable,
        Self::Decided,
    ];
}

/// The condition that ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The end to wait for.
    pub kind: WaitKind,
    /// The end must be above this offset.
    pub offset: Offset,
    /// The minimum size of the batches between the one that holds `offset` and that end. With 0 or 1, any size is enough.
    pub min_bytes: u64,
}

/// A condition, with the state that is kept between its checks.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    condition: Condition,
    /// The log's truncation counter when the wait began. Each truncation changes the counter.
    truncations: u64,
    /// The position of the awaited offset, from which the bytes for `min_bytes` are counted.
    from: Option<BatchPlace>,
}

/// The position of a batch in a segment file. It is valid while the truncation counter equals `truncations`.
#[derive(Clone, Copy, Debug)]
struct BatchPlace {
    truncations: u64,
    segment_base: Offset,
    position: u64,
}

impl Watch {
    pub(crate) fn condition(&self) -> &Condition {
        &self.condition
    }

    /// Makes the watch also report earlier truncations: all since the counter was `truncations`.
    pub(crate) fn since(self, truncations: u64) -> Self {
        Self {
            truncations,
            ..self
        }
    }

    /// Whether [`Published::check_watch`] would return an offset or report a truncation. This may run under the append lock.
    pub(super) fn is_due(&mut self, log: &Published) -> bool {
        self.end_if_met(log).is_some() || self.truncated_to(log).is_some()
    }

    /// Returns the value of the awaited end, if the condition holds.
    fn end_if_met(&mut self, log: &Published) -> Option<Offset> {
        let (end, value) = log.ends_of(self.condition.kind);
        (value > self.condition.offset && self.has_min_bytes(log, end, value)).then_some(value)
    }

    /// If the log was truncated below the awaited offset during the wait, returns the lowest target, even if the log has grown again.
    fn truncated_to(&self, log: &Published) -> Option<Offset> {
        if log.truncations() == self.truncations {
            return None;
        }
        let offset = self.condition.offset;
        let history = log.history.lock();
        history.lower(offset, self.truncations, |removed| removed.target)
    }

    /// Whether there are at least `min_bytes` between the awaited offset and `upto`. An error counts as enough, so that the waiter
    /// wakes up and its read reports the error.
    fn has_min_bytes(&mut self, log: &Published, end: LogEnd, upto: Offset) -> bool {
        let enough = self.condition.min_bytes;
        // If the awaited offset is deleted, the waiter must wake up too, because its read will fail.
        if enough <= 1 || self.condition.offset < log.start_offset() {
            return true;
        }
        let truncations = log.truncations();
        // A truncation may have moved the awaited offset, so the cached position is used only if there has been none.
        let from = match self.from {
            Some(known) if known.truncations == truncations => Ok(known),
            _ => BatchPlace::of(log, self.condition.offset, end),
        };
        let Ok(from) = from else {
            return true;
        };
        self.from = Some(from);
        log.bytes_between(from, end, upto, enough)
            .map_or(true, |bytes| bytes >= enough)
    }
}

impl BatchPlace {
    /// Returns the position of the first batch that reaches `offset`, or that of the log end if there is none.
    fn of(log: &Published, offset: Offset, end: LogEnd) -> Result<Self> {
        let place = |segment_base, position| Self {
            truncations: log.truncations(),
            segment_base,
            position,
        };
        if offset < end.offset {
            for segment in log.segments().from_floor(offset) {
                if let Some(position) = segment.position_of(offset, end.bytes_of(segment))? {
                    return Ok(place(segment.base_offset(), position));
                }
            }
        }
        Ok(place(end.segment_base, end.position))
    }
}

impl Published {
    /// Begins to watch for a condition.
    pub(crate) fn watch(&self, condition: Condition) -> Watch {
        let truncations = self.truncations();
        let (end, _) = self.ends();
        // The position is needed only to count bytes. If it cannot be found now, `has_min_bytes` looks it up later.
        let from = if condition.min_bytes > 1 && condition.offset <= end.offset {
            BatchPlace::of(self, condition.offset, end).ok()
        } else {
            None
        };
        Watch {
            condition,
            truncations,
            from,
        }
    }

    /// Returns the value of the awaited end once the condition holds, and `None` until then. Fails if the log is closed or deleted, or
    /// its directory is offline. If the log was truncated below the awaited offset, fails with OFFSET_OUT_OF_RANGE and the target of
    /// the truncation.
    pub(crate) fn check_watch(&self, watch: &mut Watch) -> Result<Option<Offset>> {
        self.local.check_open()?;
        if let Some(value) = watch.end_if_met(self) {
            return Ok(Some(value));
        }
        if let Some(target) = watch.truncated_to(self) {
            let text = format!(
                "the log {} was truncated to offset {target}, below the awaited offset {}",
                self.local.partition(),
                watch.condition.offset
            );
            let error = self.local.error(ErrorKind::OffsetOutOfRange, text);
            return Err(error.at_offset(target));
        }
        self.local.health().check()?;
        Ok(None)
    }

    pub(super) fn end_of(&self, kind: WaitKind) -> Offset {
        self.ends_of(kind).1
    }

    /// Returns the log end, and the value of the end that `kind` selects, as of one moment.
    fn ends_of(&self, kind: WaitKind) -> (LogEnd, Offset) {
        let (end, watermarks) = self.ends();
        let value = match kind {
            WaitKind::LogEnd => end.offset,
            WaitKind::HighWatermark => watermarks.high_watermark,
            WaitKind::LastStable => watermarks.last_stable_offset(),
            WaitKind::Durable => self.durable_offset(),
            WaitKind::Decided => watermarks.decided_offset(end.offset),
        };
        (end, value)
    }

    /// Counts the bytes from `from` to the batch that holds `upto`. Stops early once the count reaches `enough`.
    fn bytes_between(
        &self,
        from: BatchPlace,
        end: LogEnd,
        upto: Offset,
        enough: u64,
    ) -> Result<u64> {
        let mut bytes = 0u64;
        let segments = self.segments();
        let from_floor = segments.from_floor(from.segment_base);
        for (i, segment) in from_floor.iter().enumerate() {
            if segment.base_offset() >= upto || bytes >= enough {
                break;
            }
            let extent = end.extent_of(segment, from_floor.get(i + 1));
            // Count the segment's bytes below `upto`, without those before `from`.
            let below = if upto >= end.offset {
                extent.bytes
            } else {
                segment.bytes_below(upto, extent)?
            };
            let before = if segment.base_offset() == from.segment_base {
                from.position
            } else {
                0
            };
            bytes += below.saturating_sub(before);
        }
        Ok(bytes)
    }
}
