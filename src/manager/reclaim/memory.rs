//! What earlier attempts to free space have learned about each log, so that no compaction or split is repeated in vain.
//!
//! The parent module defines surveys, plans and splits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use super::tombstones::TombstoneCount;
use crate::error::Result;
use crate::log::Log;
use crate::manager::on_roll::has_active_records;
use crate::types::{Offset, TimestampMs, TopicPartition};

/// How long the finding that a pass or a split would free nothing stays valid. Even an unchanged log can shrink later, because its
/// producers expire, and their empty batches with them.
const SETTLED_MS_MAX: i64 = 3_600_000;

#[derive(Default)]
pub(super) struct Memory {
    logs: BTreeMap<TopicPartition, LogMemory>,
    /// The bytes that were appended to all logs.
    appended: u64,
}

/// What is known about one log. A *pass* is a compaction that the planner has run on it.
#[derive(Default)]
pub(super) struct LogMemory {
    /// The log and its truncation count. The other fields are valid only while both are the same.
    log: Weak<Log>,
    truncations: u64,
    /// The bytes that were appended to this log.
    appended: u64,
    /// The value of [`Memory::appended`] when this log last grew.
    total_at_last_append: u64,
    /// The base offsets of the segments that cannot be split, because they are corrupt.
    corrupt: BTreeSet<Offset>,
    /// A split that was found to take more space than the following compaction would free: when that finding expires, the segment's base
    /// offset, and the byte position of the split.
    useless_split: Option<(TimestampMs, (Offset, u64))>,
    /// The size of the log's cleanable segments after the last pass.
    clean_bytes: u64,
    has_shrunk: bool,
    /// A time and an offset. Until that time the log is *settled*: a pass up to that offset would free nothing.
    settled: Option<(TimestampMs, Offset)>,
    tombstone_bytes: u64,
    /// When a survey first found a future-dated segment.
    wrong_clock_at: Option<TimestampMs>,
    /// The last count of the bytes of all its tombstones, for `tombstones::renew_reserve`.
    pub(super) counted: Option<TombstoneCount>,
    /// For a queue, how far its consumers had come at the last survey, and when a survey last found that changed.
    progress: Option<Progress>,
    progressed_at: Option<TimestampMs>,
}

/// What changes when the consumers of a queue finish a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    /// All groups have finished the records below this offset.
    pub(super) spent_below: Offset,
    /// The finished bytes in sparse segments. `None` while whole segments can be deleted, because it is not measured then.
    pub(super) finished_bytes: Option<u64>,
    /// The log end offset.
    pub(super) end: Offset,
}

impl Memory {
    /// What is known about a log. It is reset if the log was replaced or truncated.
    pub(super) fn of(&mut self, log: &Arc<Log>) -> &mut LogMemory {
        let known = self.logs.entry(log.partition().clone()).or_default();
        if (known.log.as_ptr(), known.truncations) != (Arc::as_ptr(log), log.truncation_count()) {
            *known = LogMemory {
                log: Arc::downgrade(log),
                truncations: log.truncation_count(),
                ..LogMemory::default()
            };
        }
        known
    }

    pub(super) fn forget_deleted(&mut self) {
        self.logs.retain(|_, known| known.log.strong_count() > 0);
    }

    /// Whether the log is still being written: some of the last `bytes` that were appended to any log went to this one. Also adds the log's
    /// appends since the last call to the totals. Records in a loaded active segment count as appended when the manager was opened.
    pub(super) fn is_active(&mut self, log: &Arc<Log>, bytes: u64) -> bool {
        let appended = log.counts().bytes_in;
        let known = self.of(log);
        let mut total_at_last_append = known.total_at_last_append;
        if appended > known.appended {
            self.appended += appended - known.appended;
            total_at_last_append = self.appended;
            let known = self.of(log);
            (known.appended, known.total_at_last_append) = (appended, total_at_last_append);
        }
        (appended > 0 || has_active_records(log)) && self.appended - total_at_last_append <= bytes
    }
}

impl LogMemory {
    /// The place of a segment's timestamp in the order of deletion. One that is far in the future is from a clock that has been set back
    /// since. It counts as the time when that was first noticed, so that it goes after older records, but before newer ones.
    pub(super) fn date_of(&mut self, log: &Log, time: TimestampMs) -> i64 {
        let now = log.now();
        if time > now && time > log.config().latest_plausible(now) {
            return self.wrong_clock_at.get_or_insert(now).0;
        }
        time.0
    }

    /// Records how far the consumers of a queue have come. Returns the milliseconds since they were last seen to finish a record, or
    /// `u64::MAX` if that is unknown. `now` is monotonic.
    pub(super) fn note_progress(&mut self, progress: Progress, now: TimestampMs) -> u64 {
        if let Some(before) = self.progress.replace(progress) {
            let has_finished_more =
                before.finished_bytes.is_some() && progress.finished_bytes > before.finished_bytes;
            if progress.spent_below >= before.end {
                // The consumers have finished all records that existed at the last survey. That does not show whether they are working on
                // the newer ones.
                self.progressed_at = None;
            } else if progress.spent_below > before.spent_below || has_finished_more {
                self.progressed_at = Some(now);
            }
        }
        self.progressed_at
            .map_or(u64::MAX, |at| now.0.abs_diff(at.0))
    }

    pub(super) fn is_corrupt(&self, base: Offset) -> bool {
        self.corrupt.contains(&base)
    }

    pub(super) fn note_corrupt(&mut self, base: Offset) {
        self.corrupt.insert(base);
    }

    /// Whether a split of the segment at `base` near `position` was recently found not to pay, because the records before it are live.
    pub(super) fn is_useless_split(&self, base: Offset, position: u64, now: TimestampMs) -> bool {
        self.useless_split
            .is_some_and(|(until, place)| place == (base, position) && now < until)
    }

    pub(super) fn note_useless_split(&mut self, base: Offset, position: u64, now: TimestampMs) {
        let until = TimestampMs(now.0.saturating_add(SETTLED_MS_MAX));
        self.useless_split = Some((until, (base, position)));
    }

    pub(super) fn clean_bytes(&self) -> u64 {
        self.clean_bytes
    }

    /// Whether the last pass freed several times the space that a roll takes.
    pub(super) fn has_shrunk(&self) -> bool {
        self.has_shrunk
    }

    /// The size of the batches with tombstones or markers that await their delete horizon.
    pub(super) fn tombstone_bytes(&self) -> u64 {
        self.tombstone_bytes
    }

    /// Whether a pass up to `end` is known to free nothing at present.
    pub(super) fn is_settled(&self, log: &Log, end: Offset) -> bool {
        self.settled
            .is_some_and(|(until, upto)| upto == end && log.now() < until)
    }

    pub(super) fn note_pass(&mut self, clean_bytes: u64, has_shrunk: bool) {
        (self.clean_bytes, self.has_shrunk, self.settled) = (clean_bytes, has_shrunk, None);
    }

    /// Records that a pass up to `end`, which started at `time`, has changed nothing. The log is then settled until its first tombstone
    /// expires, or for `SETTLED_MS_MAX` at most. Also counts the bytes of the batches that wait for their delete horizon.
    pub(super) fn note_settled(&mut self, log: &Log, end: Offset, time: TimestampMs) -> Result<()> {
        let mut until = TimestampMs(time.0.saturating_add(SETTLED_MS_MAX));
        self.tombstone_bytes = 0;
        let segments = log.segments();
        for segment in segments.iter().take_while(|one| one.base_offset() < end) {
            for batch in segment.batches_in(0..segment.size_bytes()) {
                let header = batch?.header;
                if let Some(horizon) = header.delete_horizon()
                    && horizon > time
                {
                    until = until.min(horizon);
                    self.tombstone_bytes += u64::from(header.size_bytes);
                }
            }
        }
        self.settled = Some((until, end));
        Ok(())
    }
}
