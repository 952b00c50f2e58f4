//! Keeps the index of the pending timers up to date with their log, and reads the timers that it names.
//!
//! A *timer* is a send for later. Its record has the target topic and an id as its key; the latest record of a key counts, and a
//! tombstone deletes it. The index maps a hash of that key to the due time and the record's offset. No write changes the index directly.
//! Each use first reads the new records, so it is right even after a write whose outcome is unknown.
//!
//! A delay or a schedule gets its due time from the clock. If the clock was a year ahead and is corrected, such a timer would fire a
//! year late. So one that was set more than `CORRECTION_MS` (three hours) after the present time is *misdated*, and its due time is
//! computed again. A timer for a given date, `When::At`, does not depend on the clock.

use std::collections::BTreeMap;

use super::TimerLog;
use super::due::{DueEntry, DueIndex, TimerHash};
use super::largest::LargeTimers;
use super::pending::{CORRECTION_MS, PendingTimer, is_misdated};
use crate::error::Result;
use crate::format::record::Record;
use crate::format::timer::{self, TOPIC, Timer};
use crate::log::{Cursor, CursorOptions};
use crate::store::owner::space::stored_bytes;
use crate::store::{Message, When};
use crate::types::Offset;

/// One step reads this many records, so that a load can be interrupted.
const STEP_RECORDS: usize = 16_384;

#[derive(Default)]
pub(super) struct Index {
    pub(super) due: DueIndex,
    /// The topic and the original due time of each timer whose send has failed. `due` holds the time of its retry instead, so the
    /// metrics need this to report how late it is.
    pub(super) postponed: BTreeMap<TimerHash, (String, i64)>,
    large: LargeTimers,
    /// The index reflects the records below this offset.
    position: Offset,
    /// The latest time at which a delay or a schedule in the index was set. If the clock shows far less, it was corrected.
    latest_set_ms: i64,
    has_warned: bool,
}

impl Index {
    /// Reads the next records. Returns whether it has reached the end.
    pub(super) fn follow(&mut self, timer_log: &TimerLog<'_>) -> Result<bool> {
        let is_current = self.read_next(timer_log)?;
        if is_current {
            let timers = timer_log.timers;
            timers
                .held_firing
                .lock()
                .set(timers.context.manager().space(), self.large.largest());
        }
        Ok(is_current)
    }

    fn read_next(&mut self, timer_log: &TimerLog<'_>) -> Result<bool> {
        let log = timer_log.topic.first_log();
        // A read-only store must first see what the writing process has appended.
        timer_log.topic.refresh(log)?;
        let now_ms = timer_log.now_ms();
        let end = log.last_stable_offset();
        // After a truncation, or after the clock was set back far, the index is built again from the start.
        if self.position > end || self.latest_set_ms > now_ms.saturating_add(CORRECTION_MS) {
            *self = Self::default();
        }
        if self.position == end {
            return Ok(true);
        }
        let start = self.position.max(log.start_offset());
        let mut cursor = log.cursor(start, CursorOptions::default());
        let mut count = 0;
        while count < STEP_RECORDS && self.position < end {
            let records = match cursor.next_records(1024) {
                // Compaction has raised the start meanwhile.
                Err(_) if start < log.start_offset() => return Ok(false),
                records => records?,
            };
            count += records.len();
            let is_empty = records.is_empty();
            for record in records.iter() {
                self.apply(timer_log, &record, now_ms);
            }
            self.position = if is_empty { end } else { cursor.position() };
        }
        Ok(self.position >= end)
    }

    fn apply(&mut self, timer_log: &TimerLog<'_>, record: &Record<'_>, now_ms: i64) {
        let Some((key, (topic, _))) = record
            .key
            .and_then(|key| Some((key, timer::parse_key(key)?)))
        else {
            return;
        };
        let set_ms = record.timestamp.0;
        let at_ms = match record.value.map(Timer::parse) {
            None => None,
            // It is made due now. Firing then stores it with a corrected time, instead of sending it.
            Some(Ok(timer)) if is_misdated(&timer.when, set_ms, now_ms) => Some(now_ms),
            Some(Ok(timer)) => {
                if !matches!(timer.when, When::At(_)) {
                    self.latest_set_ms = self.latest_set_ms.max(set_ms);
                }
                Some(timer.due_ms)
            }
            // A later release may have written it, so it is not deleted.
            Some(Err(error)) => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    timer_log.timers.context.warn(format_args!(
                        "the timer at offset {} of {TOPIC}-0 is kept, but does not fire: {error}",
                        record.offset
                    ));
                }
                None
            }
        };
        let offset = record.offset;
        let entry = at_ms.map(|at_ms| DueEntry { at_ms, offset });
        let hash = timer_log.timers.hash(key);
        self.postponed.remove(&hash);
        self.large
            .set(hash, entry.map_or(0, |_| stored_bytes(record)));
        self.due.set(topic, hash, entry);
    }
}

/// Reads timers for one operation. It must not outlive that, because it keeps records that may be compacted.
pub(super) struct TimerReader<'b> {
    timer_log: &'b TimerLog<'b>,
    cursor: Cursor,
}

impl<'b> TimerReader<'b> {
    pub(super) fn new(timer_log: &'b TimerLog<'b>) -> Self {
        let log = timer_log.topic.first_log();
        Self {
            timer_log,
            cursor: log.cursor(log.start_offset(), CursorOptions::default()),
        }
    }

    /// The pending timer with this id. The hash has 96 bits and a secret key, so a collision is not checked for.
    pub(super) fn find(&mut self, topic: &str, id: &str) -> Result<Option<PendingTimer>> {
        let hash = self.timer_log.timers.hash(&timer::write_key(topic, id));
        let entry = self.timer_log.index()?.due.get(hash);
        entry.map_or(Ok(None), |entry| self.read(topic, entry))
    }

    /// Returns `None` if the record is gone. Compaction can remove a timer and its tombstone before the index has seen the tombstone.
    pub(super) fn read(&mut self, topic: &str, entry: DueEntry) -> Result<Option<PendingTimer>> {
        let found = match self.read_at(entry) {
            Err(_) if entry.offset < self.cursor.log().start_offset() => None,
            found => found?,
        };
        if found.is_none() {
            let mut index = self.timer_log.timers.index.lock();
            index.due.remove_entry(topic, entry);
        }
        Ok(found)
    }

    fn read_at(&mut self, entry: DueEntry) -> Result<Option<PendingTimer>> {
        if self.cursor.position() != entry.offset {
            self.cursor.seek(entry.offset);
        }
        let record = self.cursor.next_records(1)?.get(0);
        let Some(record) = record.filter(|record| record.offset == entry.offset) else {
            return Ok(None);
        };
        let key = record.key.unwrap_or_default();
        let (topic, id) = timer::parse_key(key).unwrap_or_default();
        let timer = Timer::parse(record.value.unwrap_or_default())?;
        Ok(Some(PendingTimer {
            topic: topic.to_owned(),
            id: id.to_owned(),
            hash: self.timer_log.timers.hash(key),
            entry,
            due_ms: timer.due_ms,
            set_ms: record.timestamp.0,
            record: Message::copy_of(timer.key, timer.value, record.headers, None),
            when: timer.when,
        }))
    }
}

impl TimerLog<'_> {
    /// Removes from `timers` those that were fired, cancelled or replaced since they were read. The caller must have locked their ids,
    /// so that the remaining ones cannot change afterwards.
    pub(super) fn retain_unchanged(&self, timers: &mut Vec<PendingTimer>) -> Result<()> {
        let index = self.index()?;
        timers.retain(|timer| {
            let now = index.due.get(timer.hash);
            now.is_some_and(|now| now.offset == timer.entry.offset)
        });
        Ok(())
    }
}
