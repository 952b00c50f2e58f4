//! Moves a cursor to either end of its log, and reads single records.

use crate::error::{ErrorKind, Result};
use crate::format::record::Record;
use crate::log::Cursor;
use crate::types::Offset;

impl Cursor {
    /// Moves to the log start offset.
    pub fn seek_to_earliest(&mut self) {
        self.seek(self.log().resolve_start(Offset::EARLIEST));
    }

    /// Moves to the log end offset, or to the end of what a stated isolation can read, so that the cursor returns only new records.
    pub fn seek_to_latest(&mut self) {
        self.seek(self.log().latest_offset(self.isolation()));
    }

    /// Moves to the last record that the cursor can return. Without one, acts as [`Self::seek_to_latest`].
    pub fn seek_to_last(&mut self) -> Result<()> {
        let end = self.log().readable_end(self.isolation());
        // Markers, aborted records and gaps may precede the end, so ever longer ranges are searched.
        let (mut upto, mut length, mut last) = (end, 1_i64, None);
        while last.is_none() && upto > self.log().start_offset() {
            let from = (upto + -length).max(self.log().start_offset());
            match self.last_between(from, upto) {
                Err(e) if e.is_log_truncation() => return self.seek_to_last(),
                // Retention ran meanwhile.
                Err(e)
                    if e.kind() == ErrorKind::OffsetOutOfRange
                        && from < self.log().start_offset() => {}
                found => (last, upto, length) = (found?, from, length.saturating_mul(4)),
            }
        }
        self.seek(last.unwrap_or(end));
        Ok(())
    }

    fn last_between(&mut self, from: Offset, upto: Offset) -> Result<Option<Offset>> {
        self.seek(from);
        let mut last = None;
        while self.position() < upto {
            match self.next_records(1).map(|records| records.get(0)) {
                Ok(Some(record)) => last = Some(record.offset),
                Err(e) if e.kind() != ErrorKind::WouldBlock => return Err(e),
                _ => break,
            }
        }
        Ok(last)
    }

    /// Returns the record at `offset`; the cursor continues after it. Returns `None` at the log end, and if the record
    /// was compacted away or is hidden by the cursor's options. Fails with OFFSET_OUT_OF_RANGE outside the log, and as
    /// [`Self::next_records`] after an open transaction. A record in the same batch as the last one needs no I/O.
    pub fn get(&mut self, offset: Offset) -> Result<Option<Record<'_>>> {
        let found = loop {
            self.seek_for_get(offset);
            match self.next_records(1) {
                Ok(records) => break records.get(0).map(|record| record.offset),
                // The read has passed `offset`, which therefore has no record.
                Err(e) if e.kind() == ErrorKind::WouldBlock && e.offset() > Some(offset.0) => {
                    break None;
                }
                // The truncation overlapped this call, which depends on no earlier record.
                Err(e) if e.is_log_truncation() => {}
                Err(e) => return Err(e),
            }
        };
        if found.is_some_and(|found| found != offset) {
            self.give_back(0);
        }
        Ok(self.given_last().get(0))
    }
}
