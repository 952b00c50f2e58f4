//! Lets a *get*, the read of one record by its offset, reuse the batch that the cursor has already read, verified and perhaps decompressed.
//! A get of the offset at which the cursor continues reads ahead as a scan does, because more are likely to follow.
//!
//! The result must be the same as that of a new read. So the batch is reused only if the log has removed no record since it was read,
//! and if the log start offset and the cursor's isolation still allow the record to be read.

use super::{Cursor, set_limits};
use crate::format::batch::Batch;
use crate::types::Offset;

impl Cursor {
    /// Whether `offset` is in the batch of the last returned record.
    pub(crate) fn holds(&self, offset: Offset) -> bool {
        self.batch_infos.last().is_some_and(|info| {
            !self.decoded.is_empty()
                && (info.header.base_offset..=info.header.last_offset).contains(&offset)
        })
    }

    /// Whether `offset` follows the last returned record, so that the cursor need not move for it.
    pub(crate) fn continues_at(&self, offset: Offset) -> bool {
        !self.decoded.is_empty() && self.position() == offset && !self.has_reported_end
    }

    /// As [`Self::seek`], but without another read if the cursor holds the batch of `offset`. The caller reads at once, because the
    /// offset is checked now.
    pub(crate) fn seek_for_get(&mut self, offset: Offset) {
        self.note_jump();
        let is_there = if self.continues_at(offset) {
            self.is_batch_current(offset)
        } else {
            self.holds(offset) && self.is_batch_current(offset) && self.move_within_batch(offset)
        };
        if !is_there {
            self.seek(offset);
        }
    }

    /// Whether a read at `offset` would now return the batch that the cursor holds.
    fn is_batch_current(&self, offset: Offset) -> bool {
        let log = &*self.log;
        // The owner of a read-only log may have overwritten the batch. The refresh then changes the truncation counter.
        if self.deferred_error.is_some()
            || log.local.check_open().is_err()
            || (log.refresher.is_some() && log.refresh_if_overwritten().is_err())
        {
            return false;
        }
        let (end, watermarks) = log.published.ends();
        let readable_upto = self.options.isolation.limit(end, watermarks);
        // The cursor continues with the rest of a batch without another check, so all of that must be readable.
        let batch_end = self.current.map_or(offset, |batch| batch.next_offset);
        let next_offset = batch_end.max(offset.saturating_next());
        offset >= log.start_offset()
            && next_offset <= readable_upto
            && log.published.is_unchanged_since(self.truncations)
            && log.published.has_no_rewrite_since(self.rewrites)
    }

    /// Makes the next record the first one at or after `offset`, which is in the held batch. Returns false if the batch must be read again.
    fn move_within_batch(&mut self, offset: Offset) -> bool {
        // Later batches in the buffer were not checked against the isolation.
        self.filled = self.next_batch_at;
        // A caller asks for the same record again if its buffer was too small.
        if matches!(self.decoded[..], [last] if last.parts.offset == offset) {
            self.returned = 0;
            return true;
        }
        let Some(current) = self.current else {
            return false;
        };
        // The decoder only moves forward, so it starts the batch again for an earlier record.
        if offset < self.next {
            let batch = Batch::new(&self.buffer[current.start..current.end]);
            if batch.and_then(|batch| self.decoder.begin(&batch)).is_err() {
                return false;
            }
        }
        self.skip_below = offset;
        self.next = offset;
        self.decoded.clear();
        self.returned = 0;
        true
    }

    /// Applies the log's present limit on decompression, for a cursor that is kept between unrelated calls.
    pub(crate) fn update_limits(&mut self) {
        set_limits(&mut self.decoder, &self.log, self.options);
    }

    /// Returns how many bytes the cursor's buffers have allocated.
    pub(crate) fn capacity_bytes(&self) -> usize {
        self.buffer.capacity() + self.decoder.capacity_bytes()
    }
}
