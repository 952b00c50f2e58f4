//! Writes the new segments that replace a group of old ones.
//!
//! The new files have the suffix `.cleaned` until the swap. They are complete and synced before that, and are deleted if the rewrite fails.
//!
//! Implements tests/spec/cleaner.md 4.5, 4.8, 4.9, 4.11 and docs/reference/compatibility.md D83, D86.

use std::sync::Arc;

use super::unchanged::Unchanged;
use crate::error::{Error, Result};
use crate::format::batch::BatchHeader;
use crate::format::names::SegmentFileKind;
use crate::format::txn_index::AbortedTxn;
use crate::log::Log;
use crate::segment::{Segment, SegmentWriter};
use crate::types::{MAX_RELATIVE_OFFSET, Offset, TimestampMs};

/// The largest size of a segment file: 2^31 - 1 bytes, the same number as the largest relative offset.
pub(super) const SEGMENT_BYTES_MAX: u64 = MAX_RELATIVE_OFFSET as u64;
/// Buffered batches are written once they reach this size.
const WRITE_BYTES: usize = 1024 * 1024;

/// The destination of the batches that are kept from a group.
pub(super) enum Output<'l> {
    /// The batches are written to new segments.
    Files(Box<Files<'l>>),
    /// Nothing is written yet, because the batches so far are those of the old segment.
    Unchanged(Box<Unchanged>),
    /// The batches are only counted, in a dry run.
    Nowhere,
}

/// The new segments of one group. Dropping this deletes their files, unless [`Self::hand_over`] was called.
pub(super) struct Files<'l> {
    log: &'l Log,
    /// The maximum size of a new segment.
    bytes_max: u64,
    /// The modification time to set on the new files. It is inherited from the old segments, so that a rewrite does not make the records
    /// look younger.
    modified: TimestampMs,
    /// The segments that are no longer written to.
    done: Vec<Arc<Segment>>,
    /// The current segment, or `None` after [`Self::finish`].
    writer: Option<SegmentWriter>,
    /// The batches that are not written yet.
    buffer: Vec<u8>,
    /// The headers of the batches in `buffer`.
    headers: Vec<BatchHeader>,
    /// The transaction index entries of the current segment.
    aborted: Vec<AbortedTxn>,
    /// Whether the log has taken the new segments, so that dropping this must not delete them.
    is_handed_over: bool,
}

impl<'l> Files<'l> {
    /// Creates the first segment. It exists even if no batch is added, because it takes the place of the old segments.
    pub(super) fn begin(
        log: &'l Log,
        base: Offset,
        modified: TimestampMs,
        bytes_max: u64,
    ) -> Result<Self> {
        Ok(Self {
            log,
            bytes_max,
            modified,
            done: Vec::new(),
            writer: Some(log.create_cleaned(base)?),
            buffer: Vec::new(),
            headers: Vec::new(),
            aborted: Vec::new(),
            is_handed_over: false,
        })
    }

    /// Adds a batch, with its transaction index entry if it is an abort marker. Starts another segment if the current one is full.
    /// Returns the number of bytes that this call wrote to disk, which is often 0 because batches are buffered.
    pub(super) fn add(&mut self, bytes: &[u8], aborted: Option<AbortedTxn>) -> Result<u64> {
        debug_assert!(
            self.writer.is_some(),
            "a batch that is added after the last segment is finished would be lost"
        );
        let header = BatchHeader::parse(bytes)
            .ok_or_else(|| Error::corrupt("a batch is too short for its format"))?;
        let mut written = 0;
        if let Some(writer) = &self.writer {
            let size = writer.segment().size_bytes() + self.buffer.len() as u64;
            let base = writer.segment().base_offset();
            // An empty segment is never full. A batch that is larger than `bytes_max` would not fit in the next segment either.
            let is_full = size > 0 && size + bytes.len() as u64 > self.bytes_max;
            if is_full {
                written += self.start_segment(header.base_offset)?;
            } else if header.last_offset - base > i64::from(MAX_RELATIVE_OFFSET) {
                // The indexes store offsets relative to the base offset, in 31 bits.
                return Err(Error::corrupt(format!(
                    "the offset {} is too far from its segment's base offset {base}",
                    header.last_offset
                ))
                .at_offset(header.last_offset));
            }
        }
        self.buffer.extend_from_slice(bytes);
        self.headers.push(header);
        self.aborted.extend(aborted);
        if self.buffer.len() >= WRITE_BYTES {
            written += self.write()?;
        }
        Ok(written)
    }

    /// Completes the current segment, and starts a new one at `base`. Returns the number of bytes that this call wrote.
    pub(super) fn start_segment(&mut self, base: Offset) -> Result<u64> {
        let written = self.finish()?;
        self.writer = Some(self.log.create_cleaned(base)?);
        Ok(written)
    }

    /// Appends the buffered batches to the current segment, and returns their size.
    fn write(&mut self) -> Result<u64> {
        let written = self.buffer.len() as u64;
        if let Some(writer) = &mut self.writer
            && written > 0
        {
            writer.store(&self.buffer)?;
            writer.commit(&self.headers);
        }
        self.buffer.clear();
        self.headers.clear();
        Ok(written)
    }

    /// Completes the current segment and syncs it. Returns the number of bytes that this call wrote.
    pub(super) fn finish(&mut self) -> Result<u64> {
        let written = self.write()?;
        let Some(mut writer) = self.writer.take() else {
            return Ok(written);
        };
        // Add the segment to `done` first, so that it is deleted if one of the next steps fails.
        self.done.push(Arc::clone(writer.segment()));
        writer.finish()?;
        writer
            .segment()
            .append_all_aborted(&std::mem::take(&mut self.aborted))?;
        writer.segment().sync_all()?;
        for kind in [
            SegmentFileKind::Log,
            SegmentFileKind::OffsetIndex,
            SegmentFileKind::TimeIndex,
        ] {
            writer.segment().set_modified(kind, self.modified)?;
            writer.segment().share_mode_with(kind)?;
        }
        writer.close();
        Ok(written)
    }

    /// Returns the new segments for the swap. From now on the log is responsible for their files.
    pub(super) fn hand_over(&mut self) -> &[Arc<Segment>] {
        debug_assert!(
            self.writer.is_none() && self.buffer.is_empty(),
            "the segments must be finished before the swap"
        );
        self.is_handed_over = true;
        &self.done
    }
}

/// Returns the transaction index entry whose abort marker is the batch with this header, if there is one. `aborted` is sorted by the
/// offset of the marker, as in the index.
pub(super) fn aborted_by(aborted: &[AbortedTxn], header: &BatchHeader) -> Option<AbortedTxn> {
    let found = aborted.binary_search_by_key(&header.last_offset, |txn| txn.last_offset);
    found.ok().map(|at| aborted[at])
}

impl Drop for Files<'_> {
    fn drop(&mut self) {
        if self.is_handed_over {
            return;
        }
        let open = self.writer.as_ref().map(SegmentWriter::segment);
        for segment in self.done.iter().chain(open) {
            self.log.discard_cleaned(segment.base_offset());
        }
    }
}
