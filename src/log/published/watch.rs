//! The condition of a waiter: one of the log's ends has passed an offset, with enough bytes in between. Nothing here sleeps.
//! Implements log.md 1.1 and klog_wait_options of klog.h.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{LogEnd, Published};
use crate::error::{ErrorKind, Result};
use crate::types::Offset;

/// Which end of a log is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum WaitKind {
    /// The log end: something was appended.
    #[default]
    LogEnd,
    /// The high watermark.
    HighWatermark,
    /// The last stable offset.
    LastStable,
    /// The recovery point: records below survive a power cut.
    Durable,
}

impl WaitKind {
    /// All of them.
    pub(crate) const ALL: [Self; 4] = [
        Self::LogEnd,
        Self::HighWatermark,
        Self::LastStable,
        Self::Durable,
    ];
}

/// What is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Which end.
    pub kind: WaitKind,
    /// The end must be above this offset.
    pub offset: Offset,
    /// The minimum size of the batches from the one that holds the offset to the end. 0 and 1 accept any.
    pub min_bytes: u64,
}

/// A condition and its progress.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    condition: Condition,
    /// Whether the offset was ever at or below the log end offset. If it is beyond the end later, the log was truncated. Clones
    /// share this, so that a sleeping waiter learns of it.
    was_inside: Arc<AtomicBool>,
    /// Where bytes are counted from.
    from: Option<Place>,
}

/// The position of a batch, valid until the next truncation.
#[derive(Clone, Copy, Debug)]
struct Place {
    truncations: u64,
    segment_base: Offset,
    position: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The end has passed the offset, and has this value.
    Passed(Offset),
    /// The log was truncated below the offset.
    Truncated,
    NotYet,
}

fn verdict(offset: Offset, value: Offset, log_end: Offset, was_inside: bool) -> Verdict {
    if value > offset {
        Verdict::Passed(value)
    } else if was_inside && offset > log_end {
        Verdict::Truncated
    } else {
        Verdict::NotYet
    }
}

impl Watch {
    pub(crate) fn condition(&self) -> &Condition {
        &self.condition
    }

    /// Records a log end offset that was reached during the wait.
    pub(super) fn saw_end(&self, log_end: Offset) {
        if self.condition.offset <= log_end {
            self.was_inside.store(true, Ordering::SeqCst);
        }
    }

    /// Whether [`Published::look_for`] would return an offset or a truncation. May run under the append lock.
    pub(super) fn is_due(&mut self, log: &Published) -> bool {
        let (end, value) = log.ends_of(self.condition.kind);
        match self.verdict(value, end.offset) {
            Verdict::Passed(value) => self.has_bytes(log, end, value),
            Verdict::Truncated => true,
            Verdict::NotYet => false,
        }
    }

    fn verdict(&self, value: Offset, log_end: Offset) -> Verdict {
        self.saw_end(log_end);
        let was_inside = self.was_inside.load(Ordering::SeqCst);
        verdict(self.condition.offset, value, log_end, was_inside)
    }

    /// Whether there are enough bytes between the offset and `upto`. An error counts as enough, so that the read reports it.
    fn has_bytes(&mut self, log: &Published, end: LogEnd, upto: Offset) -> bool {
        let enough = self.condition.min_bytes;
        if enough <= 1 || self.condition.offset < log.start_offset() {
            return true;
        }
        let truncations = log.truncations();
        let known = self.from.filter(|place| place.truncations == truncations);
        let Ok(from) = known.map_or_else(|| Place::of(log, self.condition.offset, end), Ok) else {
            return true;
        };
        self.from = Some(from);
        log.bytes_between(from, end, upto, enough)
            .map_or(true, |bytes| bytes >= enough)
    }
}

impl Place {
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
        let end = self.ends().0;
        let from = if condition.min_bytes > 1 && condition.offset <= end.offset {
            Place::of(self, condition.offset, end).ok()
        } else {
            None
        };
        Watch {
            condition,
            was_inside: Arc::new(AtomicBool::new(condition.offset <= end.offset)),
            from,
        }
    }

    /// Returns the awaited end once the condition holds, and `None` until then. Fails if the log is closed, deleted or offline,
    /// and with OFFSET_OUT_OF_RANGE and the log end offset if it was truncated below the offset.
    pub(crate) fn look_for(&self, watch: &mut Watch) -> Result<Option<Offset>> {
        self.local.check_open()?;
        let (end, value) = self.ends_of(watch.condition.kind);
        match watch.verdict(value, end.offset) {
            Verdict::Passed(value) if watch.has_bytes(self, end, value) => {
                return Ok(Some(value));
            }
            Verdict::Truncated => {
                let text = format!(
                    "the log {} was truncated: it ends at {}, below the awaited offset {}",
                    self.local.partition(),
                    end.offset,
                    watch.condition.offset
                );
                return Err(self
                    .local
                    .error(ErrorKind::OffsetOutOfRange, text)
                    .at_offset(end.offset));
            }
            Verdict::Passed(_) | Verdict::NotYet => {}
        }
        self.local.health().check()?;
        Ok(None)
    }

    pub(super) fn end_of(&self, kind: WaitKind) -> Offset {
        self.ends_of(kind).1
    }

    /// The log end, and the end of a kind.
    fn ends_of(&self, kind: WaitKind) -> (LogEnd, Offset) {
        let (end, watermarks) = self.ends();
        let value = match kind {
            WaitKind::LogEnd => end.offset,
            WaitKind::HighWatermark => watermarks.high_watermark,
            WaitKind::LastStable => watermarks.last_stable_offset(),
            WaitKind::Durable => self.recovery_point(),
        };
        (end, value)
    }

    /// Counts the bytes from `from` to the batch that holds `upto`, stopping at `enough`.
    fn bytes_between(&self, from: Place, end: LogEnd, upto: Offset, enough: u64) -> Result<u64> {
        let mut bytes = 0u64;
        for segment in self.segments().from_floor(from.segment_base) {
            if segment.base_offset() >= upto || bytes >= enough {
                break;
            }
            let complete = end.bytes_of(segment);
            let below = if upto >= end.offset {
                complete
            } else {
                segment.position_of(upto, complete)?.unwrap_or(complete)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_passes_an_offset_when_it_is_above_and_a_cut_shows_only_to_who_was_inside() {
        let of = |value, end, inside| verdict(Offset(10), Offset(value), Offset(end), inside);
        assert_eq!(of(11, 11, true), Verdict::Passed(Offset(11)));
        assert_eq!(of(10, 10, true), Verdict::NotYet);
        // The high watermark may be behind.
        assert_eq!(of(3, 12, true), Verdict::NotYet);
        assert_eq!(of(9, 9, true), Verdict::Truncated);
        // Who waits for what is to come is not cut.
        assert_eq!(of(9, 9, false), Verdict::NotYet);
        // A recovery point may lie above the end.
        assert_eq!(of(11, 9, true), Verdict::Passed(Offset(11)));
    }
}
