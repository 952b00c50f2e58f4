//! Recovers a segment: rebuilds everything that is derived from its `.log` file, and ends the segment before the first corrupt byte.
//!
//! Recovery has three steps, so that the caller can act before any bytes are lost:
//! 1. [`Segment::verify`] scans the batches and builds the indexes in memory.
//! 2. [`Segment::accept`] adopts that result and rewrites the transaction index.
//! 3. [`SegmentWriter::finish`] truncates the `.log` file and writes the offset and time indexes.
//!
//! Implements tests/spec/log.md 2.15, 2.16 and tests/spec/hard-cases.md HC13.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::index::Indexes;
use super::prefix::Prefix;
use super::time::MaxTimestamp;
use super::write::SegmentWriter;
use super::{BatchReader, BatchScan, Consumer, Corruption, Segment, Step};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::format::txn_index::AbortedTxn;
use crate::types::Offset;

/// The number of transaction index entries that are written at a time.
const ABORTED_AT_ONCE: usize = 4096;

/// Receives the batches of a segment during recovery, so that the log can rebuild its state from them.
pub trait RecoverySink {
    /// Called for each valid batch, in order. `control` holds the bytes of a producer's control batch. If the batch ends an aborted
    /// transaction, returns the entry for the segment's transaction index.
    fn batch(
        &mut self,
        header: &BatchHeader,
        control: Option<&Batch<'_>>,
    ) -> Result<Option<AbortedTxn>>;
}

/// The result of a recovery.
#[derive(Clone, Debug)]
pub struct Recovery {
    /// The number of bytes after the last valid batch, which will be truncated.
    pub truncated_bytes: u64,
    /// Why these bytes are invalid.
    pub reason: Option<String>,
}

/// The result of checking the batches of a segment. Nothing has been changed yet.
#[derive(Debug)]
pub struct Verified {
    /// The index entries of the valid batches.
    indexes: Indexes,
    max_timestamp: MaxTimestamp,
    /// The position after the last valid batch.
    valid_bytes: u64,
    /// Whether the scan has not synced the file, because the batches end exactly at the last synced offset, and at most zeros follow.
    pub(crate) skipped_sync: bool,
    /// The corruption that ended the valid batches before the end of the file, if any.
    pub(crate) corruption: Option<Box<Corruption>>,
}

impl Segment {
    /// Recovers the segment, and returns a writer that can append to it.
    ///
    /// The `.log` file and the offset and time index files stay unchanged until [`SegmentWriter::finish`], so the caller can first do
    /// whatever must precede a truncation. An I/O error truncates nothing (tests/spec/hard-cases.md HC22). An offset outside the
    /// segment's range fails with SEGMENT_OVERFLOW, and truncates nothing either.
    pub fn recover(
        self: Arc<Self>,
        sink: &mut dyn RecoverySink,
    ) -> Result<(SegmentWriter, Recovery)> {
        let mut aborted = Vec::new();
        let verified = self.verify(|header, control| {
            aborted.extend(sink.batch(header, control)?);
            Ok(())
        })?;
        self.accept(verified, &aborted)
    }

    /// Checks every batch and builds the index entries in memory. Calls `on_batch` for each valid batch in order, with its bytes if it is a
    /// producer's control batch. Any thread may call this while nothing is appended.
    pub fn verify(
        &self,
        on_batch: impl FnMut(&BatchHeader, Option<&Batch<'_>>) -> Result<()>,
    ) -> Result<Verified> {
        self.verify_within(Offset::MAX, Offset::NONE, on_batch)
    }

    /// As [`Self::verify`], with two offsets that can reveal a corrupt base offset. `limit` is the base offset of the next segment,
    /// or [`Offset::MAX`] for the last segment. `recovery_point` is an offset at which a batch is known to end, or -1.
    pub(crate) fn verify_within(
        &self,
        limit: Offset,
        recovery_point: Offset,
        on_batch: impl FnMut(&BatchHeader, Option<&Batch<'_>>) -> Result<()>,
    ) -> Result<Verified> {
        self.verify_after(self.empty_prefix(), limit, recovery_point, None, on_batch)
    }

    /// As [`Self::verify_within`], but skips `prefix`: the first batches of the segment, whose index entries are already loaded.
    ///
    /// Recovery must not accept batches that are only in the page cache. After a failed sync, the cache can hold batches that the disk
    /// lacks. The file is therefore normally synced and dropped from the cache first, so that the batches are read from the disk.
    ///
    /// `synced_below` can save that work. The records below this offset are known to be on disk. If the batches end exactly there, no
    /// sync is needed. As soon as the scan finds otherwise, it syncs, drops the cache, and reads the remaining batches from the disk.
    pub(crate) fn verify_after(
        &self,
        prefix: Prefix,
        limit: Offset,
        recovery_point: Offset,
        mut synced_below: Option<Offset>,
        mut on_batch: impl FnMut(&BatchHeader, Option<&Batch<'_>>) -> Result<()>,
    ) -> Result<Verified> {
        // If the synced records end at or before the start of the scan, any batch that the scan finds is unsynced. So if a batch starts
        // there (the bytes are not all zeros), give up `synced_below` now. The scan would otherwise read that batch twice, before and after
        // the sync.
        if synced_below.is_some_and(|synced| synced <= prefix.offset) {
            let mut head = [0; HEADER_BYTES];
            self.file.read_at(&mut head, prefix.position)?;
            if head != [0; HEADER_BYTES] {
                synced_below = None;
            }
        }
        // From here on, `None` means that the file has been synced and dropped from the cache.
        if synced_below.is_none() {
            self.file.drop_cache()?;
        }
        let growing = &prefix.indexes;
        let mut entries = prefix.entries;
        // Creates a reader of the positions `bytes`, whose batches must not start below the offset `first`.
        let reader_of = |bytes, first: Offset| {
            let scan = BatchScan::new(Arc::clone(&self.file), bytes);
            BatchReader::new(scan, first..limit, Consumer::Recovery)
                .with_index_of(self)
                .with_recovery_point(recovery_point)
        };
        let mut reader = reader_of(prefix.position..self.size_bytes(), prefix.offset);
        let mut valid_bytes = prefix.position;
        // The positions that were last read a second time because another process had changed them.
        let mut retried = None;
        let corruption = loop {
            let next_offset = reader.next_offset();
            let step = reader.step();
            // The file does not end where the last sync did. Sync it, and repeat this step on what the disk holds.
            if let Some(synced) = synced_below
                && !self.agrees_with_sync(&step, next_offset, synced)?
            {
                synced_below = None;
                self.file.drop_cache()?;
                reader = reader_of(valid_bytes..self.size_bytes(), next_offset);
                continue;
            }
            // If this process only reads, another process may be writing the last segment. The scan can then stop at what only looks like
            // corruption or an error. If the file has changed there, read the rest again. Do so only once for the same range of bytes, so
            // that the loop ends.
            let has_stopped = !matches!(step, Ok(Step::Batch(_)));
            let is_last_segment = limit == Offset::MAX;
            if has_stopped && is_last_segment && self.adopt_changed_tail(&step, valid_bytes)? {
                let rest = valid_bytes..self.size_bytes();
                if retried.as_ref() != Some(&rest) {
                    retried = Some(rest.clone());
                    reader = reader_of(rest, next_offset);
                    continue;
                }
            }
            let scanned = match step? {
                Step::Batch(scanned) => scanned,
                Step::Corrupt(lost) => break Some(lost),
                Step::End => break None,
            };
            let last_offset = scanned.header.last_offset;
            // An index entry stores an offset as its distance from the base offset, in 31 bits.
            if last_offset.relative_to(self.base_offset).is_none() {
                let text = format!(
                    "segment {} holds the offset {}, which is too far from its base",
                    self.base_offset, last_offset
                );
                return Err(Error::new(ErrorKind::SegmentOverflow, text)
                    .at_offset(last_offset)
                    .at_position(scanned.position));
            }
            entries.add_batch(growing, &scanned.header, scanned.position);
            on_batch(&scanned.header, reader.marker_of(&scanned)?.as_ref())?;
            valid_bytes = scanned.end();
        };
        let max_timestamp = entries.finish(growing);
        Ok(Verified {
            indexes: Indexes::Growing(Box::new(prefix.indexes)),
            max_timestamp,
            valid_bytes,
            skipped_sync: synced_below.is_some(),
            corruption,
        })
    }

    /// Returns whether `step`, which started at the offset `from`, is consistent with a file that holds exactly the records below `synced`.
    fn agrees_with_sync(&self, step: &Result<Step>, from: Offset, synced: Offset) -> Result<bool> {
        Ok(match step {
            Ok(Step::Batch(scanned)) => scanned.header.last_offset < synced,
            // The batches must not end before the synced records do.
            Ok(Step::End) => from == synced,
            // The reader reports preallocated zeros after the last batch as corrupt. Here they count as the end of the file.
            Ok(Step::Corrupt(lost)) => from == synced && lost.is_zero_tail(&*self.file)?,
            // The caller reports the error.
            Err(_) => true,
        })
    }

    /// Returns whether `step` failed at `position` because another process, which writes the log, has truncated or overwritten the
    /// preallocated zeros after the last batch. If the file was truncated, adopts its new length.
    #[cold]
    fn adopt_changed_tail(&self, step: &Result<Step>, position: u64) -> Result<bool> {
        let rest = position..self.size_bytes();
        match step {
            // The read found bytes missing. That is harmless if the file now ends within `rest`, so that no valid batch was removed.
            Err(e) if e.is_changed_meanwhile() => {
                // This returns the current length of the file. A read-only open otherwise keeps the length that it saw first.
                let len = self.file.refresh_len()?;
                if rest.contains(&len) {
                    self.size_bytes.store(len, Ordering::SeqCst);
                }
                Ok(rest.contains(&len))
            }
            // Valid batches follow the corrupt bytes. The scan may have read these bytes before the writer stored a batch in them, and
            // the later ones afterwards. Assume so if a new read finds a batch with a valid CRC at `position`.
            Ok(Step::Corrupt(lost)) if !lost.is_tail => {
                let mut again = BatchScan::headers(Arc::clone(&self.file), rest);
                Ok(again.intact_at(position)?.is_some())
            }
            _ => Ok(false),
        }
    }

    /// Adopts the result of [`Self::verify`], and rewrites the transaction index with `aborted`. See [`Self::recover`].
    pub fn accept(
        self: Arc<Self>,
        verified: Verified,
        aborted: &[AbortedTxn],
    ) -> Result<(SegmentWriter, Recovery)> {
        debug_assert!(
            verified.valid_bytes <= self.size_bytes(),
            "the segment must not shrink between its check and this call"
        );
        let truncated_bytes = self.size_bytes() - verified.valid_bytes;
        self.size_bytes
            .store(verified.valid_bytes, Ordering::SeqCst);
        self.reset_txn_index()?;
        for txns in aborted.chunks(ABORTED_AT_ONCE) {
            self.append_all_aborted(txns)?;
        }
        *self.max_timestamp.lock() = Some(verified.max_timestamp);
        self.indexes.store(Arc::new(verified.indexes));
        let writer = SegmentWriter::new(self, false)?;
        let recovery = Recovery {
            truncated_bytes,
            reason: verified.corruption.map(|lost| lost.to_string()),
        };
        Ok((writer, recovery))
    }
}
