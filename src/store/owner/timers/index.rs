//! Keeps the index of the pending timers up to date with their log, and reads the timers that it names.
//!
//! A *timer* is a send for later. Its record has the target topic and an id as its key; the latest record of a key counts, and a
//! tombstone deletes it. The index maps a hash of that key to the due time and the record's offset. No write changes the index directly.
//! Each use first reads the new records, so it is right even after a write whose outcome is unknown.
//!
//! The index is sorted by wall time. After a step of the clock it reads all records again, and keeps only when it first saw each.

use std::collections::{BTreeMap, BTreeSet};

use super::TimerLog;
use super::due::{DueEntry, DueIndex, TimerHash};
use super::largest::LargeTimers;
use super::pending::PendingTimer;
use super::timing::Timing;
use crate::error::Result;
use crate::format::record::Record;
use crate::format::timer::{self, TOPIC, Timer};
use crate::log::{Cursor, CursorOptions};
use crate::store::Message;
use crate::store::owner::clock::{Now, Step, StepDetector};
use crate::store::owner::space::stored_bytes;
use crate::types::Offset;

/// One step reads this many records, so that a load can be interrupted.
const STEP_RECORDS: usize = 16_384;

#[derive(Default)]
pub(super) struct Index {
    pub(super) due: DueIndex,
    /// The topic and the original due time of each timer whose send has failed, by the offset of its record. `due` holds the time of its
    /// retry instead, so the metrics need this to report how late it is.
    pub(super) postponed: BTreeMap<Offset, (String, i64)>,
    /// The claimed timers that a round is storing again without firing them. Their delays go on elapsing.
    pub(super) continuing: BTreeSet<TimerHash>,
    large: LargeTimers,
    /// The offsets of the records of schedules.
    pub(super) schedules: BTreeSet<Offset>,
    /// The index reflects the records below this offset.
    position: Offset,
    steps: StepDetector,
    /// The records below this offset were stored before the clock last moved far forward.
    before_jump: Offset,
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
        let end = log.last_stable_offset();
        // The log was truncated.
        if self.position > end {
            *self = Self::default();
        }
        if let Some(step) = self.steps.observe(timer_log.now()) {
            if step == Step::FarForward {
                self.before_jump = end;
            }
            self.position = Offset::ZERO;
        }
        if self.position == end {
            return Ok(true);
        }
        let start = self.position.max(log.start_offset());
        let mut cursor = log.unwatched_cursor(start, CursorOptions::stored());
        let mut count = 0;
        while count < STEP_RECORDS && self.position < end {
            let records = match cursor.next_records(1024) {
                // Compaction has raised the start meanwhile.
                Err(_) if start < log.start_offset() => return Ok(false),
                records => records?,
            };
            let now = timer_log.now();
            count += records.len();
            let is_empty = records.is_empty();
            for record in records.iter() {
                self.apply(timer_log, &record, now);
            }
            self.position = if is_empty { end } else { cursor.position() };
        }
        Ok(self.position >= end)
    }

    fn apply(&mut self, timer_log: &TimerLog<'_>, record: &Record<'_>, now: Now) {
        let Some((key, (topic, _))) = record
            .key
            .and_then(|key| Some((key, timer::parse_key(key)?)))
        else {
            return;
        };
        let hash = timer_log.timers.hash(key);
        let known = self.due.get(hash).map(|known| known.offset);
        // After a step of the clock, the earlier records of a timer are read again too.
        if known > Some(record.offset) {
            return;
        }
        let timer = match record.value.map(Timer::parse) {
            None => None,
            Some(Ok(timer)) => Some(timer),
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
        if let Some(offset) = &known {
            self.postponed.remove(offset);
            self.schedules.remove(offset);
        }
        self.large
            .set(hash, timer.as_ref().map_or(0, |_| stored_bytes(record)));
        let Some(timer) = timer else {
            return self.due.remove(topic, hash);
        };
        if timer.when.is_schedule() {
            self.schedules.insert(record.offset);
        }
        let is_same = known == Some(record.offset) || self.continuing.contains(&hash);
        let seen = self.due.first_seen(hash).filter(|_| is_same);
        let seen = seen.unwrap_or(now.first_seen());
        let timing = Timing::new(
            &timer,
            record.timestamp.0,
            seen,
            record.offset < self.before_jump,
        );
        let entry = DueEntry {
            at_ms: timing.next_check_ms(now),
            offset: record.offset,
        };
        self.due.set(topic, hash, entry, seen);
    }

    /// Sets when the store next looks at a timer. The caller has claimed it.
    pub(super) fn move_to(&mut self, timer: &PendingTimer, at_ms: i64) {
        if let Some(seen) = self.due.first_seen(timer.hash) {
            let entry = DueEntry {
                at_ms,
                ..timer.entry
            };
            self.due.set(&timer.topic, timer.hash, entry, seen);
        }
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
            cursor: log.unwatched_cursor(log.start_offset(), CursorOptions::stored()),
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
            index.postponed.remove(&entry.offset);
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
        let hash = self.timer_log.timers.hash(key);
        let index = self.timer_log.timers.index.lock();
        let seen = index.due.first_seen(hash);
        let seen = seen.unwrap_or_else(|| self.timer_log.now().first_seen());
        let precedes_jump = record.offset < index.before_jump;
        drop(index);
        let mut send = Message::copy_of(timer.key, timer.value, record.headers, None);
        let is_unique = timer::take_unique(&mut send.headers);
        Ok(Some(PendingTimer {
            topic: topic.to_owned(),
            id: id.to_owned(),
            hash,
            entry,
            timing: Timing::new(&timer, record.timestamp.0, seen, precedes_jump),
            record: send,
            is_unique,
            when: timer.when,
        }))
    }
}
