//! Reads, which start again after a truncation.

use std::ops::Range;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::txn_index::AbortedTxn;
use crate::log::{Log, ReadOptions, ReadResult, SegmentList, TimeTarget, View};
use crate::segment::RecordTime;
use crate::types::{Offset, TimestampMs};

impl Log {
    /// Reads whole batches of one segment into `buffer`, from the one that holds `start`, which may be [`Offset::EARLIEST`].
    /// The result may be empty.
    ///
    /// Fails with OFFSET_OUT_OF_RANGE outside the log, and with BUFFER_TOO_SMALL, whose position is the size needed, if the first
    /// batch does not fit. CRCs are left to the decoder, but the batches end before one whose length or offsets are corrupt. A
    /// read that starts there fails with CORRUPT_MESSAGE and [`Error::resume_offset`].
    pub fn read(
        &self,
        start: Offset,
        buffer: &mut [u8],
        options: &ReadOptions,
    ) -> Result<ReadResult> {
        let read = self.read_from(start, |start| {
            self.reader.read(start, buffer, options, None)
        })?;
        self.counters.gave(read.bytes);
        Ok(read)
    }

    /// As [`Self::read`]. A committed read also returns the aborted transactions of its batches, as of the same moment.
    pub fn read_with_aborted(
        &self,
        start: Offset,
        buffer: &mut [u8],
        options: &ReadOptions,
    ) -> Result<(ReadResult, Vec<AbortedTxn>)> {
        let mut aborted = Vec::new();
        let read = self.read_from(start, |start| {
            aborted.clear();
            self.reader.read(start, buffer, options, Some(&mut aborted))
        })?;
        self.counters.gave(read.bytes);
        Ok((read, aborted))
    }

    /// Returns the batches that [`Log::read`] would with a buffer of any size, without a copy. For a committed read, call
    /// [`Log::aborted_txns`] from `start` to [`View::next_offset`].
    pub fn view(&self, start: Offset, options: &ReadOptions) -> Result<View> {
        let view = self.read_from(start, |start| self.reader.view(start, options))?;
        self.counters.gave(view.bytes().len());
        Ok(view)
    }

    /// Fails with the corrupt range that holds `offset`, if any. Unlike a read, this checks CRCs.
    pub fn check_batch_at(&self, offset: Offset) -> Result<()> {
        self.consistently(|| self.reader.check_batch_at(offset))
    }

    /// The aborted transactions that overlap `[from, upto)`, in index order; see [`ReadResult::aborted_upto`]. Fails with
    /// OFFSET_OUT_OF_RANGE if the segment that held `from` was deleted, which cannot happen to [`Log::read_with_aborted`].
    pub fn aborted_txns(&self, from: Offset, upto: Offset) -> Result<Vec<AbortedTxn>> {
        self.read_from(from, |from| self.reader.aborted_txns(from, upto))
    }

    /// The aborted transactions that overlap `offsets` and are missing from the transaction indexes.
    pub(crate) fn unindexed_aborts(
        &self,
        segments: &SegmentList,
        offsets: Range<Offset>,
    ) -> Result<Vec<AbortedTxn>> {
        self.reader.unindexed_aborts(segments, offsets)
    }

    /// The first range within `offsets` whose records salvage has dropped.
    pub(crate) fn first_salvaged(&self, offsets: &Range<Offset>) -> Result<Option<Range<Offset>>> {
        self.consistently(|| self.reader.find_salvaged(offsets))
    }

    /// The offset for a time, or `None` if no record qualifies. For the ends of the log the timestamp is -1.
    pub fn offset_for_timestamp(&self, target: TimeTarget) -> Result<Option<RecordTime>> {
        self.check_open()?;
        let (offset, leader_epoch) = match target {
            TimeTarget::MaxTimestamp => {
                return self.consistently(|| self.reader.find_max_timestamp());
            }
            TimeTarget::At(time) => return self.consistently(|| self.reader.find_timestamp(time)),
            TimeTarget::Latest => {
                let writer = self.writer.lock();
                (writer.end(), writer.epochs().latest())
            }
            TimeTarget::Earliest => {
                let start = self.start_offset();
                let first = self.writer.lock().epochs().earliest();
                (
                    start,
                    first.filter(|e| e.start_offset <= start).map(|e| e.epoch),
                )
            }
        };
        Ok(Some(RecordTime {
            timestamp: TimestampMs::NONE,
            offset,
            leader_epoch,
        }))
    }

    /// Returns `start`, or the offset that [`Offset::EARLIEST`] stands for now.
    #[inline]
    pub(crate) fn resolve_start(&self, start: Offset) -> Offset {
        if start != Offset::EARLIEST {
            return start;
        }
        // A full truncation can leave the log start offset below the first segment.
        let first = self.segments().first().map(|first| first.base_offset());
        self.start_offset().max(first.unwrap_or_default())
    }

    /// Runs `read` at the resolved `start`, and again if a deletion has moved that meanwhile.
    fn read_from<T>(&self, start: Offset, mut read: impl FnMut(Offset) -> Result<T>) -> Result<T> {
        loop {
            let resolved = self.resolve_start(start);
            match self.consistently(|| read(resolved)) {
                Err(e)
                    if e.kind() == ErrorKind::OffsetOutOfRange
                        && resolved != self.resolve_start(start) => {}
                result => return result,
            }
        }
    }

    /// Whether a read may have failed because it saw an outdated state of the log.
    #[cold]
    fn may_be_stale(&self, error: &Error) -> bool {
        let is_beyond_end = self.refresher.is_some()
            && error.kind() == ErrorKind::OffsetOutOfRange
            && error.offset() >= Some(self.start_offset().0);
        error.is_not_found() || error.is_corrupt_data() || is_beyond_end
    }

    /// Repeats `read` until no truncation has overlapped it, and no file that it missed was deleted meanwhile. A read-only
    /// log is refreshed before an offset beyond its end is rejected.
    pub(super) fn consistently<T>(&self, mut read: impl FnMut() -> Result<T>) -> Result<T> {
        let mut refreshes = 0;
        loop {
            let truncations = self.published.truncations();
            let list = self.published.borrow_segments();
            let result = read();
            let lacks_data = result.as_ref().is_err_and(|e| self.may_be_stale(e));
            let is_outdated = lacks_data && !Arc::ptr_eq(&list, &self.segments());
            if self.published.is_unchanged_since(truncations)
                && !is_outdated
                && !(lacks_data && self.refresh_for_read(&mut refreshes)?)
            {
                return result;
            }
            std::hint::spin_loop();
        }
    }
}
