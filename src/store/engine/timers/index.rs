//! Keeps the agenda up to date with the timers' log, and reads the timers that it names.

use std::collections::BTreeMap;

use super::{Book, CORRECTION_MS, Pending, is_misdated};
use crate::error::Result;
use crate::format::record::Record;
use crate::format::timer::{self, TOPIC, Timer};
use crate::log::{Cursor, CursorOptions};
use crate::store::state::{Agenda, Appointment, TimerHash};
use crate::store::{Message, When};
use crate::types::Offset;

/// One step reads this many records, so that a load can be interrupted.
const STEP_RECORDS: usize = 16_384;

#[derive(Default)]
pub(super) struct Index {
    pub(super) agenda: Agenda,
    /// The topic and the due time of each timer that the agenda has later, because it has failed.
    pub(super) postponed: BTreeMap<TimerHash, (String, i64)>,
    /// The agenda reflects the records below this offset.
    position: Offset,
    /// The latest time of the clock from which a due time in the agenda was computed.
    latest_set_ms: i64,
    has_warned: bool,
}

impl Index {
    /// Reads the next records. Returns whether it has reached the end.
    pub(super) fn follow(&mut self, book: &Book<'_>) -> Result<bool> {
        let log = &book.topic.logs[0];
        book.topic.refresh(log)?;
        let now_ms = book.now_ms();
        let end = log.last_stable_offset();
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
                self.apply(book, &record, now_ms);
            }
            self.position = if is_empty { end } else { cursor.position() };
        }
        Ok(self.position >= end)
    }

    fn apply(&mut self, book: &Book<'_>, record: &Record<'_>, now_ms: i64) {
        let Some((key, (topic, _))) = record
            .key
            .and_then(|key| Some((key, timer::parse_key(key)?)))
        else {
            return;
        };
        let set_ms = record.timestamp.0;
        let at_ms = match record.value.map(Timer::parse) {
            None => None,
            Some(Ok(timer)) if is_misdated(&timer.when, set_ms, now_ms) => Some(now_ms),
            Some(Ok(timer)) => {
                if !matches!(timer.when, When::At(_)) {
                    self.latest_set_ms = self.latest_set_ms.max(set_ms);
                }
                Some(timer.due_ms)
            }
            Some(Err(error)) => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    book.parts.warnings.warn(format_args!(
                        "the timer at offset {} of {TOPIC}-0 is kept, but does not fire: {error}",
                        record.offset
                    ));
                }
                None
            }
        };
        let offset = record.offset;
        let appointment = at_ms.map(|at_ms| Appointment { at_ms, offset });
        let hash = book.parts.timers.hash(key);
        self.postponed.remove(&hash);
        self.agenda.set(topic, hash, appointment);
    }
}

/// Reads timers for one operation. It must not outlive that, because it keeps records that may be compacted.
pub(super) struct Reading<'b> {
    book: &'b Book<'b>,
    cursor: Cursor,
}

impl<'b> Reading<'b> {
    pub(super) fn new(book: &'b Book<'b>) -> Self {
        let log = &book.topic.logs[0];
        Self {
            book,
            cursor: log.cursor(log.start_offset(), CursorOptions::default()),
        }
    }

    /// The pending timer with this id.
    pub(super) fn find(&mut self, topic: &str, id: &str) -> Result<Option<Pending>> {
        let hash = self.book.parts.timers.hash(&timer::write_key(topic, id));
        let appointment = self.book.index()?.agenda.get(hash);
        appointment.map_or(Ok(None), |appointment| self.read(topic, appointment))
    }

    /// Returns `None` if the record is gone. Compaction can remove a timer and its tombstone before the index has seen the tombstone.
    pub(super) fn read(
        &mut self,
        topic: &str,
        appointment: Appointment,
    ) -> Result<Option<Pending>> {
        let found = match self.read_at(appointment) {
            Err(_) if appointment.offset < self.cursor.log().start_offset() => None,
            found => found?,
        };
        if found.is_none() {
            let mut index = self.book.parts.timers.index.lock();
            index.agenda.drop_appointment(topic, appointment);
        }
        Ok(found)
    }

    fn read_at(&mut self, appointment: Appointment) -> Result<Option<Pending>> {
        if self.cursor.position() != appointment.offset {
            self.cursor.seek(appointment.offset);
        }
        let record = self.cursor.next_records(1)?.get(0);
        let Some(record) = record.filter(|record| record.offset == appointment.offset) else {
            return Ok(None);
        };
        let key = record.key.unwrap_or_default();
        let (topic, id) = timer::parse_key(key).unwrap_or_default();
        let timer = Timer::parse(record.value.unwrap_or_default())?;
        Ok(Some(Pending {
            topic: topic.to_owned(),
            id: id.to_owned(),
            hash: self.book.parts.timers.hash(key),
            appointment,
            due_ms: timer.due_ms,
            set_ms: record.timestamp.0,
            record: Message::copy_of(timer.key, timer.value, record.headers, None),
            when: timer.when,
        }))
    }
}

impl Book<'_> {
    /// Keeps the timers that are still pending as they were read. The caller has claimed them.
    pub(super) fn retain_unchanged(&self, timers: &mut Vec<Pending>) -> Result<()> {
        let index = self.index()?;
        timers.retain(|timer| {
            let now = index.agenda.get(timer.hash);
            now.is_some_and(|now| now.offset == timer.appointment.offset)
        });
        Ok(())
    }
}
