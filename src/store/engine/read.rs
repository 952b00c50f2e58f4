//! Reads records for subscriptions. The owner keeps nothing for a reader, apart from a few cursors that all share.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Session;
use crate::error::{ErrorKind, Result};
use crate::log::{Cursor, CursorOptions, Isolation, Log, TimeTarget};
use crate::store::protocol::Place;
use crate::store::state::KeyHash;
use crate::store::{Delivery, Start};
use crate::types::{Offset, TimestampMs};

const CURSORS_MAX: usize = 32;

/// The cursors that were used last, each with what it has read ahead.
#[derive(Default)]
#[expect(clippy::vec_box, reason = "they move in and out")]
pub(super) struct Cursors(Mutex<Vec<Box<Cursor>>>);

/// What a read may return.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) end: Offset,
    pub(super) records: usize,
    pub(super) skips_corrupt: bool,
    pub(super) max_age: MaxAge,
}

/// A topic's `max_age` at one moment. Retention deletes only whole segments, and only from time to time, so reads apply it too.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store) struct MaxAge {
    /// The lowest timestamp that has not expired.
    oldest_ms: i64,
}

impl MaxAge {
    /// A topic without a kind has Kafka's retention, which hides no record.
    pub(super) fn length_ms(log: &Log) -> Option<i64> {
        let config = log.config();
        config.kind().and(config.retention_ms)
    }

    pub(super) fn of(log: &Log) -> Self {
        Self::length_ms(log).map_or_else(Self::default, |length_ms| Self::at(log.now(), length_ms))
    }

    pub(in crate::store) fn at(now: TimestampMs, length_ms: i64) -> Self {
        Self {
            oldest_ms: now.0.saturating_sub(length_ms),
        }
    }

    pub(super) fn oldest(self) -> TimestampMs {
        TimestampMs(self.oldest_ms)
    }

    /// A negative timestamp stands for none.
    pub(in crate::store) fn has_passed(self, timestamp: Option<i64>) -> bool {
        timestamp.is_some_and(|time| (0..self.oldest_ms).contains(&time))
    }
}

pub(super) fn distance(from: Offset, to: Offset) -> u64 {
    u64::try_from(to.0.saturating_sub(from.0)).unwrap_or(0)
}

/// Advances `place` over records that were read up to `next` and have gaps. It stops at offsets that salvage has dropped, so that
/// they count as missed before the following record.
fn pass_gaps(log: &Log, place: &mut Place, next: Offset, read: &mut Vec<Delivery>) -> Result<()> {
    let Some(lost) = log.first_salvaged(&(place.offset..next))? else {
        place.offset = next;
        return Ok(());
    };
    read.retain(|record| record.offset < lost.start);
    if read.is_empty() {
        place.missed = place.missed.saturating_add(distance(lost.start, lost.end));
        place.offset = lost.end;
    } else {
        place.offset = lost.start;
    }
    Ok(())
}

/// Removes the expired records from `from` on, which count as missed. As that count precedes a record, a read ends before them.
fn pass_expired(max_age: MaxAge, place: &mut Place, read: &mut Vec<Delivery>, from: usize) {
    let is_expired = |record: &Delivery| max_age.has_passed(record.timestamp);
    let leading = read[from..]
        .iter()
        .take_while(|record| is_expired(record))
        .count();
    read.drain(from..from + leading);
    place.missed = place.missed.saturating_add(leading as u64);
    if let Some(at) = read[from..].iter().position(is_expired) {
        place.offset = read[from + at].offset;
        read.truncate(from + at);
    }
}

impl Cursors {
    /// Adds the next records at `place` to `out`, and advances it. Adds none only at the end.
    pub(super) fn read(
        &self,
        log: &Arc<Log>,
        place: &mut Place,
        bounds: Bounds,
        out: &mut Vec<Delivery>,
    ) -> Result<()> {
        log.check_open()?;
        let (end, before) = (bounds.end.min(place.end), out.len());
        while place.offset < end && out.len() == before {
            let start = log.start_offset();
            if place.offset < start {
                // Compaction raises the start too, and loses nothing.
                let is_lost = log.config().cleanup_policy.delete;
                place.missed = place.missed.saturating_add(if is_lost {
                    distance(place.offset, start)
                } else {
                    0
                });
                place.offset = start;
                continue;
            }
            let mut cursor = self.take(log, place.offset);
            match cursor.next_records(
                bounds
                    .records
                    .min(crate::types::to_usize(distance(place.offset, end))),
            ) {
                Ok(records) => {
                    let visible = records.iter().take_while(|record| record.offset < end);
                    out.reserve(records.len());
                    out.extend(
                        visible.map(|record| Delivery::of(log.partition().partition, &record)),
                    );
                    let next = if out.len() == before {
                        end
                    } else {
                        cursor.position().min(end)
                    };
                    self.put(cursor);
                    if distance(place.offset, next) == (out.len() - before) as u64 {
                        place.offset = next;
                    } else {
                        let mut read = out.split_off(before);
                        pass_gaps(log, place, next, &mut read)?;
                        out.append(&mut read);
                    }
                    pass_expired(bounds.max_age, place, out, before);
                }
                Err(e) => match e.resume_offset().map(Offset) {
                    Some(resume) if e.is_log_truncation() => {
                        place.offset = resume.min(place.offset);
                        break;
                    }
                    Some(resume) if bounds.skips_corrupt && resume > place.offset => {
                        place.missed = place.missed.saturating_add(distance(place.offset, resume));
                        place.offset = resume;
                    }
                    _ if e.kind() == ErrorKind::OffsetOutOfRange
                        && place.offset < log.start_offset() => {}
                    _ => return Err(e),
                },
            }
        }
        if let Some(first) = out.get_mut(before) {
            first.missed = std::mem::take(&mut place.missed);
        }
        Ok(())
    }

    /// Returns `None` if the record was deleted or compacted. It may be expired.
    pub(super) fn read_one(
        &self,
        log: &Arc<Log>,
        offset: Offset,
        skips_corrupt: bool,
    ) -> Result<Option<Delivery>> {
        Ok(self
            .read_range(log, offset..offset.saturating_next(), skips_corrupt)?
            .pop())
    }

    /// The first records in a range, as many as one read yields. They may be expired.
    pub(super) fn read_range(
        &self,
        log: &Arc<Log>,
        offsets: Range<Offset>,
        skips_corrupt: bool,
    ) -> Result<Vec<Delivery>> {
        let end = offsets.end.min(log.end_offset());
        let mut place = Place {
            lane: 0,
            offset: offsets.start,
            end,
            missed: 0,
        };
        let bounds = Bounds {
            end,
            records: usize::MAX,
            skips_corrupt,
            max_age: MaxAge::default(),
        };
        let mut found = Vec::new();
        self.read(log, &mut place, bounds, &mut found)
            .map(|()| found)
    }

    fn take(&self, log: &Arc<Log>, offset: Offset) -> Box<Cursor> {
        let mut all = self.0.lock();
        if let Some(at) = all
            .iter()
            .rposition(|cursor| Arc::ptr_eq(cursor.log(), log) && cursor.position() == offset)
        {
            return all.remove(at);
        }
        Box::new(log.cursor(
            offset,
            CursorOptions {
                isolation: Isolation::TxnCommitted,
                ..CursorOptions::default()
            },
        ))
    }

    fn put(&self, cursor: Box<Cursor>) {
        let mut all = self.0.lock();
        if all.len() == CURSORS_MAX {
            all.remove(0);
        }
        all.push(cursor);
    }

    /// Lets go of deleted logs.
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

/// The keys of the records at ascending `offsets`, in one forward scan. A missing record has none; it fails when it is delivered.
pub(super) fn read_keys(
    log: &Arc<Log>,
    offsets: impl Iterator<Item = Offset>,
) -> Result<Vec<KeyHash>> {
    let mut offsets = offsets.peekable();
    let mut keys = Vec::new();
    let mut cursor = log.cursor(log.start_offset(), CursorOptions::default());
    while let Some(wanted) = offsets.peek().copied() {
        let from = wanted.max(log.start_offset());
        if cursor.position() < from && !cursor.has_read_ahead() {
            cursor.seek(from);
        }
        let position = cursor.position();
        let passed = match cursor.next_records(1024) {
            Ok(records) if records.is_empty() => Offset::MAX,
            Ok(records) => {
                for record in records.iter() {
                    while let Some(offset) = offsets.next_if(|offset| *offset <= record.offset) {
                        keys.push(KeyHash::of(record.key.filter(|_| offset == record.offset)));
                    }
                }
                continue;
            }
            Err(e) => match e.resume_offset().map(Offset).max(Some(log.start_offset())) {
                Some(resume) if resume > position => {
                    cursor.seek(resume);
                    resume
                }
                _ => return Err(e),
            },
        };
        while offsets.next_if(|offset| *offset < passed).is_some() {
            keys.push(KeyHash::default());
        }
    }
    Ok(keys)
}

/// The offset below which a session may see records.
pub(super) fn visible_end(log: &Log, session: &Session) -> Offset {
    let end = log.readable_end(Isolation::TxnCommitted);
    if session.defers_sync || log.is_followed() {
        end
    } else {
        end.min(log.published().durable_offset())
    }
}

pub(super) fn start_of(log: &Log, start: Start) -> Result<Offset> {
    let end = log.readable_end(Isolation::TxnCommitted);
    Ok(match start {
        Start::Earliest => log.start_offset(),
        Start::Latest => end,
        Start::Offset(offset) => offset.min(end),
        Start::Time(time) => log
            .offset_for_timestamp(TimeTarget::At(time))?
            .map_or(end, |found| found.offset.min(end)),
    })
}
