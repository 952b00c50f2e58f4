//! Recovery of a segment: everything that is derived from its log is made anew, and the log ends in front of the first
//! bytes that are wrong. Implements log.md 2.15, 2.16, hard-cases.md HC13.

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

/// How many entries of a transaction index are written at a time.
const ABORTED_AT_ONCE: usize = 4096;

/// What the log that a segment belongs to learns from its batches.
pub trait RecoverySink {
    /// A valid batch, in order; a control batch of a producer comes with its bytes. An aborted transaction that ends with
    /// it goes into the segment's index.
    fn batch(
        &mut self,
        header: &BatchHeader,
        control: Option<&Batch<'_>>,
    ) -> Result<Option<AbortedTxn>>;
}

/// What a recovery did.
#[derive(Clone, Debug)]
pub struct Recovery {
    /// Bytes behind the last good batch, to be cut off.
    pub truncated_bytes: u64,
    /// What was wrong with them.
    pub reason: Option<String>,
}

/// What a look at every batch of a segment found. Nothing has changed yet.
#[derive(Debug)]
pub struct Verified {
    indexes: Indexes,
    max_timestamp: MaxTimestamp,
    valid_bytes: u64,
    /// Whether the batches end exactly where a sync is known to have reached, and only zeros follow.
    pub(crate) is_synced: bool,
    /// What ended the valid batches before the end of the file.
    pub(crate) corruption: Option<Box<Corruption>>,
}

impl Segment {
    /// Recovers the segment up to the files of its log and indexes, which are as they were until
    /// [`SegmentWriter::finish`] cuts and writes them: what has to be in order before bytes go comes in between. It can be
    /// appended to afterwards. An I/O error cuts nothing (hard-cases.md HC22). An offset that does not fit the segment's
    /// range is SEGMENT_OVERFLOW and cuts nothing either.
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

    /// Looks at every batch and makes the entries of the indexes, in memory. `tell` hears of each good batch, in order; a
    /// control batch of a producer comes with its bytes. Can be done by any thread while nothing is appended.
    pub fn verify(
        &self,
        tell: impl FnMut(&BatchHeader, Option<&Batch<'_>>) -> Result<()>,
    ) -> Result<Verified> {
        self.verify_within(Offset::MAX, Offset::NONE, tell)
    }

    /// As [`Self::verify`], with the base offset of the next segment and the recovery point as further evidence.
    pub(crate) fn verify_within(
        &self,
        limit: Offset,
        recovery_point: Offset,
        tell: impl FnMut(&BatchHeader, Option<&Batch<'_>>) -> Result<()>,
    ) -> Result<Verified> {
        self.verify_after(self.empty_prefix(), limit, recovery_point, None, tell)
    }

    /// As [`Self::verify_within`], for the batches after `prefix`. The file is synced, unless `synced_below` covers them all.
    pub(crate) fn verify_after(
        &self,
        prefix: Prefix,
        limit: Offset,
        recovery_point: Offset,
        mut synced_below: Option<Offset>,
        mut tell: impl FnMut(&BatchHeader, Option<&Batch<'_>>) -> Result<()>,
    ) -> Result<Verified> {
        // If only unsynced batches can follow, a read before the sync would be wasted.
        if synced_below.is_some_and(|synced| synced <= prefix.offset) {
            let mut head = [0; HEADER_BYTES];
            self.file.read_at(&mut head, prefix.position)?;
            synced_below = synced_below.filter(|_| head == [0; HEADER_BYTES]);
        }
        // After a failed sync the page cache may hold batches that the disk lacks.
        if synced_below.is_none() {
            self.file.drop_cache()?;
        }
        let (growing, mut entries) = (&prefix.indexes, prefix.entries);
        let reader_of = |bytes, first: Offset| {
            let scan = BatchScan::new(Arc::clone(&self.file), bytes);
            BatchReader::new(scan, first..limit, Consumer::Recovery)
                .with_index_of(self)
                .with_recovery_point(recovery_point)
        };
        let mut reader = reader_of(prefix.position..self.size_bytes(), prefix.offset);
        let (mut valid_bytes, mut resumed) = (prefix.position, None);
        let corruption = loop {
            let next_offset = reader.next_offset();
            let step = reader.step();
            if let Some(synced) = synced_below
                && !self.is_synced(&step, next_offset, synced)?
            {
                synced_below = None;
                self.file.drop_cache()?;
                reader = reader_of(valid_bytes..self.size_bytes(), next_offset);
                continue;
            }
            if !matches!(step, Ok(Step::Batch(_)))
                && limit == Offset::MAX
                && self.has_tail_changed(&step, valid_bytes)?
                && resumed != Some(valid_bytes..self.size_bytes())
            {
                let rest = resumed.insert(valid_bytes..self.size_bytes());
                reader = reader_of(rest.clone(), next_offset);
                continue;
            }
            let scanned = match step? {
                Step::Batch(scanned) => scanned,
                Step::Corrupt(lost) => break Some(lost),
                Step::End => break None,
            };
            if scanned
                .header
                .last_offset
                .relative_to(self.base_offset)
                .is_none()
            {
                return Err(Error::new(
                    ErrorKind::SegmentOverflow,
                    format!(
                        "segment {} holds the offset {}, which is too far from its base",
                        self.base_offset, scanned.header.last_offset
                    ),
                )
                .at_offset(scanned.header.last_offset)
                .at_position(scanned.position));
            }
            entries.batch(growing, &scanned.header, scanned.position);
            tell(&scanned.header, reader.marker_of(&scanned)?.as_ref())?;
            valid_bytes = scanned.end();
        };
        let max_timestamp = entries.finish(growing);
        Ok(Verified {
            indexes: Indexes::Growing(Box::new(prefix.indexes)),
            max_timestamp,
            valid_bytes,
            is_synced: synced_below.is_some(),
            corruption,
        })
    }

    /// Whether a `step` from `next_offset` has found what a sync of the records below `synced` has left.
    fn is_synced(&self, step: &Result<Step>, next_offset: Offset, synced: Offset) -> Result<bool> {
        Ok(match step {
            Ok(Step::Batch(scanned)) => scanned.header.last_offset < synced,
            Ok(Step::End) => next_offset == synced,
            Ok(Step::Corrupt(lost)) => next_offset == synced && lost.is_zero_tail(&*self.file)?,
            // The caller reports it.
            Err(_) => true,
        })
    }

    /// Whether `step` failed at `position` because a running owner has trimmed or overwritten the zeros after its last batch.
    /// Adopts the trimmed length.
    #[cold]
    fn has_tail_changed(&self, step: &Result<Step>, position: u64) -> Result<bool> {
        let rest = position..self.size_bytes();
        match step {
            Err(e) if e.is_changed_meanwhile() => {
                let len = self.file.take_in_growth()?;
                if rest.contains(&len) {
                    self.size_bytes.store(len, Ordering::SeqCst);
                }
                Ok(rest.contains(&len))
            }
            Ok(Step::Corrupt(lost)) if !lost.is_tail => {
                let mut again = BatchScan::headers(Arc::clone(&self.file), rest);
                Ok(again.intact_at(position)?.is_some())
            }
            _ => Ok(false),
        }
    }

    /// Takes over what [`Self::verify`] found, with the transactions that were found to be aborted: see [`Self::recover`].
    pub fn accept(
        self: Arc<Self>,
        verified: Verified,
        aborted: &[AbortedTxn],
    ) -> Result<(SegmentWriter, Recovery)> {
        let truncated_bytes = self.size_bytes() - verified.valid_bytes;
        self.size_bytes
            .store(verified.valid_bytes, Ordering::SeqCst);
        self.reset_txn_index()?;
        for txns in aborted.chunks(ABORTED_AT_ONCE) {
            self.append_all_aborted(txns)?;
        }
        *self.max_timestamp.lock() = Some(verified.max_timestamp);
        self.indexes.store(Arc::new(verified.indexes));
        Ok((
            SegmentWriter::new(self, false)?,
            Recovery {
                truncated_bytes,
                reason: verified.corruption.map(|lost| lost.to_string()),
            },
        ))
    }
}
