//! The methods that read a log. `read/mod.rs` does the reading, without a lock. This file repeats a read that a truncation or a
//! deletion has overlapped, so that every result describes one state of the log.
//!
//! A read that fails on a read-only log is repeated after a refresh.

use std::ops::Range;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::txn_index::AbortedTxn;
use crate::log::read::{Corrections, HeaderCheck};
use crate::log::{Log, ReadOptions, ReadResult, SegmentList, TimeTarget, View};
use crate::segment::RecordTime;
use crate::types::{Offset, TimestampMs};

impl Log {
    /// Reads whole batches of one segment into `buffer`, beginning with the batch that holds `start`. `start` may be
    /// [`Offset::EARLIEST`]. The result may be empty.
    ///
    /// Fails with OFFSET_OUT_OF_RANGE if `start` is outside the log. Fails with BUFFER_TOO_SMALL if the first batch does not fit; the
    /// error's position is then the size needed.
    ///
    /// CRCs are left to the decoder, but the result ends before a batch whose length or offsets are corrupt. A read that starts at
    /// such a batch fails with CORRUPT_MESSAGE, and [`Error::resume_offset`] says where to continue.
    pub fn read(
        &self,
        start: Offset,
        buffer: &mut [u8],
        options: &ReadOptions,
    ) -> Result<ReadResult> {
        let read = self.read_from(start, |start| {
            self.reader.read(start, buffer, options, None)
        })?;
        self.counters.count_read(read.bytes);
        Ok(read)
    }

    /// As [`Self::read`]. A read-committed read also returns the aborted transactions that overlap its batches, as of the same moment.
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
        self.counters.count_read(read.bytes);
        Ok((read, aborted))
    }

    /// Returns the batches that [`Log::read`] would return with an unlimited buffer, without copying them. For a read-committed read,
    /// also call [`Log::aborted_txns`] from `start` to [`View::next_offset`].
    pub fn view(&self, start: Offset, options: &ReadOptions) -> Result<View> {
        self.view_checking(start, options, HeaderCheck::All)
    }

    /// As [`Self::view`], but reads only the batch headers at both ends, as Kafka does for a fetch. The cost is then the same for any
    /// size. The view may contain a corrupt range, so its reader must validate the batches, and continue after its last valid one
    /// instead of at [`View::next_offset`].
    pub fn view_unchecked(&self, start: Offset, options: &ReadOptions) -> Result<View> {
        self.view_checking(start, options, HeaderCheck::Ends)
    }

    fn view_checking(
        &self,
        start: Offset,
        options: &ReadOptions,
        check: HeaderCheck,
    ) -> Result<View> {
        let view = self.read_from(start, |start| self.reader.view(start, options, check))?;
        self.counters.count_read(view.bytes().len());
        Ok(view)
    }

    /// Fails if `offset` is in a corrupt range, which the error then describes. Unlike a read, this checks CRCs.
    pub fn check_batch_at(&self, offset: Offset) -> Result<()> {
        self.consistently(|| self.reader.check_batch_at(offset))
    }

    /// Returns the aborted transactions that overlap `[from, upto)`, in index order; see [`ReadResult::aborted_upto`]. Fails with
    /// OFFSET_OUT_OF_RANGE if the segment that held `from` has been deleted since the read. [`Log::read_with_aborted`] avoids that
    /// race.
    pub fn aborted_txns(&self, from: Offset, upto: Offset) -> Result<Vec<AbortedTxn>> {
        self.read_from(from, |from| self.reader.aborted_txns(from, upto))
    }

    /// Returns what the transaction indexes get wrong about `offsets`.
    pub(crate) fn index_corrections(
        &self,
        segments: &SegmentList,
        offsets: Range<Offset>,
    ) -> Result<Corrections> {
        self.reader.index_corrections(segments, offsets)
    }

    /// Returns the first range within `offsets` whose records were dropped by salvage.
    pub(crate) fn first_salvaged(&self, offsets: &Range<Offset>) -> Result<Option<Range<Offset>>> {
        self.consistently(|| self.reader.find_salvaged(offsets))
    }

    /// Looks up an offset by time, as ListOffsets does. Returns `None` if no record qualifies. For the targets `Earliest` and
    /// `Latest`, the returned timestamp is -1.
    pub fn offset_for_timestamp(&self, target: TimeTarget) -> Result<Option<RecordTime>> {
        self.check_open()?;
        let (offset, leader_epoch) = match target {
            TimeTarget::MaxTimestamp => {
                let wait_for_append = || drop(self.writer.lock());
                return self.consistently(|| self.reader.find_max_timestamp(wait_for_append));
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
                    // The epoch is unknown if the earliest one starts after the log start offset.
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

    /// Runs `read` at the resolved `start`. If `start` is [`Offset::EARLIEST`] and a deletion has passed the resolved offset
    /// meanwhile, resolves it again and repeats the read.
    fn read_from<T>(&self, start: Offset, mut read: impl FnMut(Offset) -> Result<T>) -> Result<T> {
        loop {
            let resolved = self.resolve_start(start);
            match self.consistently(|| read(resolved)) {
                // `EARLIEST` now stands for another offset, so read again. Any other `start` always resolves to itself.
                Err(e)
                    if e.kind() == ErrorKind::OffsetOutOfRange
                        && resolved != self.resolve_start(start) => {}
                result => return result,
            }
        }
    }

    /// Whether a read may have failed because it saw an outdated state of the log. A concurrent deletion or truncation looks like a
    /// missing file or corrupt data. A read-only log may also not know the latest appends yet.
    #[cold]
    fn may_be_stale(&self, error: &Error) -> bool {
        // An offset that is out of range, but not below the log start offset, is beyond the known end.
        let is_beyond_end = self.refresher.is_some()
            && error.kind() == ErrorKind::OffsetOutOfRange
            && error.offset() >= Some(self.start_offset().0);
        error.is_not_found() || error.is_corrupt_data() || is_beyond_end
    }

    /// Runs `read`, and repeats it if a truncation has overlapped it, or if it failed on a segment list that has changed meanwhile. A
    /// read-only log is refreshed before such a failure is returned, for example for an offset beyond its known end.
    pub(super) fn consistently<T>(&self, mut read: impl FnMut() -> Result<T>) -> Result<T> {
        let mut refreshes = 0;
        loop {
            let truncations = self.published.truncations();
            let list = self.published.borrow_segments();
            let result = read();
            let may_be_stale = result.as_ref().is_err_and(|e| self.may_be_stale(e));
            let has_newer_list = may_be_stale && !Arc::ptr_eq(&list, &self.segments());
            let is_current = self.published.is_unchanged_since(truncations) && !has_newer_list;
            if is_current && !(may_be_stale && self.refresh_for_read(&mut refreshes)?) {
                return result;
            }
            std::hint::spin_loop();
        }
    }
}
