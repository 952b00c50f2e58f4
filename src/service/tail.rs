//! Finds the last records of a log.
//!
//! Markers, aborted records and compaction leave offsets without a record, so subtracting from the log end offset is wrong. The search
//! reads backwards in windows of doubling size. It keeps no records, so its memory does not depend on their number.

use std::ops::Range;

use crate::error::{ErrorKind, Result};
use crate::format::record::Record;
use crate::log::Cursor;
use crate::types::Offset;

/// The number of records that the search takes from the cursor at once.
const RECORDS_AT_ONCE: usize = 1000;

impl Cursor {
    /// Moves to the first of the last `count` records that the cursor can return, or to the log start offset if there are fewer.
    /// Corrupt records are not counted, and the read that reaches them reports them. After a failure the position is unchanged.
    pub fn seek_to_tail(&mut self, count: u64) -> Result<()> {
        // A consumer's cursor would refresh its log at the known end, and then return more records than asked for.
        self.log().refresh_at_end()?;
        let before = self.position();
        let found = loop {
            let end = self.log().readable_end(self.isolation());
            match start_of_tail(self, Offset::ZERO..end, count, &|_| true) {
                Err(e) if e.is_log_truncation() => {}
                // The log was truncated between two windows.
                Err(e)
                    if e.kind() == ErrorKind::OffsetOutOfRange && self.log().end_offset() < end => {
                }
                found => break found,
            }
        };
        self.seek(*found.as_ref().unwrap_or(&before));
        found.map(drop)
    }
}

/// Returns the offset of the first of the last `count` wanted records in `range`. If there are fewer, returns the first offset of the
/// range that the log still has. Moves the cursor.
pub fn start_of_tail(
    cursor: &mut Cursor,
    range: Range<Offset>,
    count: u64,
    is_wanted: &dyn Fn(&Record<'_>) -> bool,
) -> Result<Offset> {
    let lowest = |cursor: &Cursor| {
        range
            .start
            .max(cursor.log().resolve_start(Offset::EARLIEST))
    };
    let (mut upto, mut missing) = (range.end, count);
    let mut width = i64::try_from(count).unwrap_or(i64::MAX);
    while missing > 0 && upto > lowest(cursor) {
        let from = Offset(upto.0.saturating_sub(width)).max(lowest(cursor));
        match search_window(cursor, from..upto, missing, is_wanted) {
            Ok(Searched::Found(offset)) => return Ok(offset),
            Ok(Searched::Passed(records)) => missing = missing.saturating_sub(records),
            // Retention has deleted a part of the window meanwhile.
            Err(e) if e.kind() == ErrorKind::OffsetOutOfRange && from < lowest(cursor) => continue,
            Err(e) => return Err(e),
        }
        upto = from;
        width = width.saturating_mul(2);
    }
    Ok(upto.max(lowest(cursor)))
}

/// The outcome of a search in one window of offsets.
enum Searched {
    /// The offset of the record.
    Found(Offset),
    /// The window has only this many wanted records.
    Passed(u64),
}

/// Finds the first of the last `count` wanted records in `window`.
fn search_window(
    cursor: &mut Cursor,
    window: Range<Offset>,
    count: u64,
    is_wanted: &dyn Fn(&Record<'_>) -> bool,
) -> Result<Searched> {
    loop {
        let total = match find_by_index(cursor, &window, u64::MAX, is_wanted)? {
            Searched::Passed(total) if total >= count => total,
            too_few => return Ok(too_few),
        };
        // This finds nothing only if compaction has removed records since they were counted.
        if let found @ Searched::Found(_) =
            find_by_index(cursor, &window, total - count, is_wanted)?
        {
            return Ok(found);
        }
    }
}

/// Finds the wanted record that has `index` wanted records before it in `window`.
fn find_by_index(
    cursor: &mut Cursor,
    window: &Range<Offset>,
    index: u64,
    is_wanted: &dyn Fn(&Record<'_>) -> bool,
) -> Result<Searched> {
    cursor.seek(window.start);
    let mut passed = 0;
    while cursor.position() < window.end {
        let offsets_left = usize::try_from(window.end - cursor.position()).unwrap_or(usize::MAX);
        let records = match cursor.next_records(offsets_left.min(RECORDS_AT_ONCE)) {
            Ok(records) if records.is_empty() => break,
            Ok(records) => records,
            Err(e) if e.kind() == ErrorKind::WouldBlock => break,
            Err(e) if e.is_log_truncation() => return Err(e),
            Err(e) => {
                let after_corruption = e.resume_offset().ok_or(e)?;
                cursor.seek(Offset(after_corruption));
                continue;
            }
        };
        for record in records.iter() {
            if record.offset < window.end && is_wanted(&record) {
                if passed == index {
                    return Ok(Searched::Found(record.offset));
                }
                passed += 1;
            }
        }
    }
    Ok(Searched::Passed(passed))
}
