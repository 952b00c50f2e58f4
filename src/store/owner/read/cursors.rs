//! Reads records from a log, and counts those that the reader has *missed*: deleted unread, expired, or lost to corruption.
//!
//! The process that owns the store keeps nothing for a reader, so that its successor can serve the next request. The reader brings a
//! `Place` instead: its next `offset` in one log, the `end` at which it stops for good, and a count of `missed` records to report.
//!
//! All readers share the cursors. A reader that continues where it has stopped usually finds its cursor again, with what that has
//! read ahead.

use std::ops::Range;
use std::sync::Arc;

use super::{MaxAge, distance};
use crate::error::{ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::log::{Cursor, CursorOptions, Isolation, Log};
use crate::store::protocol::Place;
use crate::store::{Delivery, SubscribeOptions};
use crate::types::{Offset, to_usize};

/// So many of the latest cursors are always kept.
const RECENT_CURSORS: usize = 32;
/// Older ones are kept within these bounds if they are amid what they have read, which would otherwise be read again.
const OLDER_CURSORS_MAX: usize = 224;
const OLDER_BYTES_MAX: usize = 48 << 20;

/// The cursors that were used last, oldest first.
#[derive(Default)]
#[expect(clippy::vec_box, reason = "they move in and out")]
pub(crate) struct Cursors(Mutex<Vec<Box<Cursor>>>);

/// What a read does at a corrupt batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnCorruption {
    Fail,
    /// Its records count as missed.
    Skip,
}

impl OnCorruption {
    pub(crate) fn of(options: &SubscribeOptions) -> Self {
        if options.skip_corrupt {
            Self::Skip
        } else {
            Self::Fail
        }
    }
}

/// What a read may return.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// The end of what the reader may see at present, such as the synced records. The read stops here or at the end of its `Place`.
    pub(crate) end: Offset,
    pub(crate) records: usize,
    pub(crate) on_corruption: OnCorruption,
    pub(crate) max_age: MaxAge,
}

impl Cursors {
    /// Adds the next records at `place` to `out`, and advances `place`. Adds none only at the end, or after a truncation of the log.
    ///
    /// The first of them reports how many were missed before it. If there is none, that count stays in `place`.
    pub(crate) fn read(
        &self,
        log: &Arc<Log>,
        place: &mut Place,
        bounds: Bounds,
        out: &mut Vec<Delivery>,
    ) -> Result<()> {
        log.check_open()?;
        let end = bounds.end.min(place.end);
        let before = out.len();
        while place.offset < end && out.len() == before {
            let start = log.start_offset();
            if place.offset < start {
                // Compaction raises the start too, but loses nothing.
                if log.config().cleanup_policy.delete {
                    place.missed = place.missed.saturating_add(distance(place.offset, start));
                }
                place.offset = start;
                continue;
            }
            let mut cursor = self.take(log, place.offset);
            let records_max = bounds.records.min(to_usize(distance(place.offset, end)));
            match cursor.next_records(records_max) {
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
                    // If every offset has its record, none was lost, which saves the search in `pass_gaps`.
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
                    // The log was truncated under the cursor. The next read starts no later than the point of truncation.
                    Some(resume) if e.is_log_truncation() => {
                        place.offset = resume.min(place.offset);
                        break;
                    }
                    Some(resume)
                        if bounds.on_corruption == OnCorruption::Skip && resume > place.offset =>
                    {
                        place.missed = place.missed.saturating_add(distance(place.offset, resume));
                        place.offset = resume;
                    }
                    // Retention has deleted the records meanwhile. The next round counts them.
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
    pub(crate) fn read_one(
        &self,
        log: &Arc<Log>,
        offset: Offset,
        on_corruption: OnCorruption,
    ) -> Result<Option<Delivery>> {
        self.read_first(log, offset..offset.saturating_next(), on_corruption)
    }

    /// The first record in a range. It may be expired.
    pub(crate) fn read_first(
        &self,
        log: &Arc<Log>,
        offsets: Range<Offset>,
        on_corruption: OnCorruption,
    ) -> Result<Option<Delivery>> {
        Ok(self.read_some(log, offsets, 1, on_corruption)?.pop())
    }

    /// The first records in a range, as many as one read yields. They may be expired.
    pub(crate) fn read_range(
        &self,
        log: &Arc<Log>,
        offsets: Range<Offset>,
        on_corruption: OnCorruption,
    ) -> Result<Vec<Delivery>> {
        self.read_some(log, offsets, usize::MAX, on_corruption)
    }

    fn read_some(
        &self,
        log: &Arc<Log>,
        offsets: Range<Offset>,
        records: usize,
        on_corruption: OnCorruption,
    ) -> Result<Vec<Delivery>> {
        let end = offsets.end.min(log.end_offset());
        let mut place = Place {
            log_index: 0,
            offset: offsets.start,
            end,
            missed: 0,
        };
        let bounds = Bounds {
            end,
            records,
            on_corruption,
            max_age: MaxAge::default(),
        };
        let mut found = Vec::new();
        self.read(log, &mut place, bounds, &mut found)?;
        Ok(found)
    }

    /// Drops all cursors. Those of a deleted log would keep its files open, and so their space in use.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    fn take(&self, log: &Arc<Log>, offset: Offset) -> Box<Cursor> {
        let mut all = self.0.lock();
        let is_there =
            |cursor: &Cursor| Arc::ptr_eq(cursor.log(), log) && cursor.position() == offset;
        if let Some(at) = all.iter().rposition(|cursor| is_there(cursor)) {
            return all.remove(at);
        }
        let options = CursorOptions {
            isolation: Isolation::TxnCommitted,
            ..CursorOptions::default()
        };
        Box::new(log.unwatched_cursor(offset, options))
    }

    fn put(&self, cursor: Box<Cursor>) {
        let mut all = self.0.lock();
        all.push(cursor);
        let Some(last_older) = all.len().checked_sub(RECENT_CURSORS + 1) else {
            return;
        };
        if !all[last_older].has_buffered_records() {
            all.remove(last_older);
            return;
        }
        let mut bytes = 0;
        let mut kept = 0;
        for older in all[..=last_older].iter().rev().take(OLDER_CURSORS_MAX) {
            bytes += older.memory_bytes();
            kept += usize::from(bytes <= OLDER_BYTES_MAX);
        }
        all.drain(..last_older + 1 - kept);
    }
}

/// Advances `place` over records that were read up to `next` and have gaps. Most gaps come from compaction and lose nothing.
///
/// *Salvage*, the repair of a corrupt log, does lose records, and `first_salvaged` returns the first range of offsets that it has
/// dropped. The read ends before that range, so that it counts as missed before the following record.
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

/// Removes the expired records at the start of `read[from..]`, which count as missed. Only a read's first record reports such a
/// count, so the read ends before any later expired record.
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
