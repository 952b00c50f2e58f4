//! Describes a range of a segment file that holds no valid batch.
//!
//! [`super::BatchReader`] finds such ranges. The methods here build the error for a reader, and help to distinguish real corruption
//! from a torn write or from the zeros that are preallocated after the last batch.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::{BatchScan, Scanned};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{BatchHeader, HEADER_BYTES, SIZE_AT};
use crate::format::check::{self, Defect};
use crate::format::control::END_MARKER_BYTES;
use crate::io::{File, written_end};
use crate::types::{Offset, to_usize};

/// A batch can itself end in zeros. When a corrected size field is tried, at most this many zeros count as part of the batch. This
/// bounds the bytes that are checksummed in a preallocated file.
const BATCH_ZEROS_MAX: u64 = 4096;
/// A disk writes this many bytes atomically.
const SECTOR_BYTES: u64 = 512;

/// The bytes between two valid batches, or between a valid batch and the end of the file.
#[derive(Clone, Debug)]
pub(crate) struct Corruption {
    /// The defect at the start of the range.
    pub(crate) defect: Defect,
    /// Positions in the file.
    pub(crate) bytes: Range<u64>,
    /// The offsets of the records that the range may have contained. Ends at [`Offset::MAX`] if nothing bounds them.
    pub(crate) offsets: Range<Offset>,
    /// The header at the start of the range, if its size field matches the range exactly.
    pub(crate) header: Option<BatchHeader>,
    /// Whether the range is known to be a single batch.
    pub(crate) is_one_batch: bool,
    /// Whether the range may contain a batch with a matching CRC.
    pub(crate) has_intact_bytes: bool,
    /// Whether the range reaches the end of the file.
    pub(crate) is_tail: bool,
}

impl Corruption {
    /// Returns the error for a reader: the file, the position and the offset to resume at.
    #[cold]
    pub(crate) fn error(&self, path: &Path) -> Error {
        self.error_of_kind(ErrorKind::CorruptMessage, path)
    }

    pub(super) fn error_of_kind(&self, kind: ErrorKind, path: &Path) -> Error {
        let mut text = format!("{}: {self}", path.display());
        let resume = Some(self.offsets.end).filter(|end| *end < Offset::MAX);
        if let Some(resume) = resume {
            text = format!("{text}; resume at offset {resume}");
        }
        Error::new(kind, text)
            .in_file(path)
            .at_position(self.bytes.start)
            .at_offset(self.offsets.start)
            .resuming_at(resume.map(i64::from))
    }

    /// Returns whether the range looks like preallocated space. It must reach the end of the file and hold only zeros. It must also be
    /// large enough for a batch header, or end at a page boundary.
    pub(crate) fn is_zero_tail(&self, file: &dyn File) -> Result<bool> {
        let Range { start, end } = self.bytes;
        let is_space = end - start >= HEADER_BYTES as u64 || end.is_multiple_of(4096);
        Ok(self.is_tail && is_space && written_end(file)? <= start)
    }

    /// Returns whether a torn write, of which only some sectors reached the disk before a crash, can explain the range.
    ///
    /// A sector that was not written contains only zeros, and a sector that was written only in part ends in zeros. If a batch has no
    /// such sector and an intact batch follows it, the batch was stored completely and was corrupted later. For the end of the file, or
    /// a range of several batches, a torn write cannot be ruled out.
    pub(crate) fn may_be_torn(&self, file: &dyn File) -> Result<bool> {
        if self.is_tail || !self.is_one_batch {
            return Ok(true);
        }
        let mut at = self.bytes.start;
        let mut part = Vec::new();
        while at < self.bytes.end {
            let sector_end = (at + 1).next_multiple_of(SECTOR_BYTES);
            part.resize(to_usize(sector_end.min(self.bytes.end) - at), 0);
            file.read_at(&mut part, at)?;
            let ends_sector_with_zero = sector_end <= self.bytes.end && part.ends_with(&[0]);
            if ends_sector_with_zero || part.iter().all(|&byte| byte == 0) {
                return Ok(true);
            }
            at = sector_end;
        }
        Ok(false)
    }

    /// Narrows a range at the end of the file to its first batch, if only zeros follow that batch and the batch covers all offsets of
    /// the range below `end`. No record is then missing, so the zeros are preallocated space, not corruption.
    pub(crate) fn without_zeros(mut self, file: &Arc<dyn File>, end: Offset) -> Result<Self> {
        if self.is_tail
            && !self.is_one_batch
            && let Some(batch) = self.batch_before_zeros(file)?
            && end - self.offsets.start <= check::width(&batch.header).max(1)
        {
            debug_assert!(
                batch.end() <= self.bytes.end,
                "narrowing must not extend the range"
            );
            self.bytes.end = batch.end();
            self.header = Some(batch.header);
            self.is_one_batch = true;
        }
        Ok(self)
    }

    /// Returns the first batch of the range, if only zeros follow it. If the CRC matches with one bit of the size field flipped, the
    /// batch is returned with the corrected size.
    fn batch_before_zeros(&self, file: &Arc<dyn File>) -> Result<Option<Scanned>> {
        let position = self.bytes.start;
        // The position after the last non-zero byte of the file.
        let written = written_end(&**file)?;
        if written <= position || self.bytes.end - position < HEADER_BYTES as u64 {
            return Ok(None);
        }
        let mut head = [0; HEADER_BYTES];
        file.read_at(&mut head, position)?;
        // Parses a header, and returns its batch only if no non-zero byte follows that batch.
        let framed = |head: [u8; HEADER_BYTES]| {
            let header = check::frame(&head, self.bytes.end - position).ok()?;
            Some(Scanned { position, header }).filter(|batch| batch.end() >= written)
        };
        let mut scan = BatchScan::headers(Arc::clone(file), self.bytes.clone());
        // Try each of the 32 bits of the size field.
        for bit in 0..32 {
            let mut flipped = head;
            flipped[SIZE_AT + bit / 8] ^= 1 << (bit % 8);
            if let Some(batch) = framed(flipped)
                && batch.end() - written <= BATCH_ZEROS_MAX
                && scan.has_valid_crc(&batch)?
            {
                return Ok(Some(batch));
            }
        }
        // No flipped bit gives a valid CRC, so use the size as it is stored. A control batch must also have the size of a transaction
        // marker, so that a marker with a corrupt size is not mistaken for a data batch.
        Ok(framed(head).filter(|Scanned { header, .. }| {
            !header.attributes.is_control() || END_MARKER_BYTES.contains(&header.size_bytes)
        }))
    }

    /// Describes the offsets that cannot be read.
    pub(crate) fn loss(&self) -> String {
        let Range { start, end } = self.offsets;
        if end == Offset::MAX {
            format!("nothing is readable from offset {start} on")
        } else if start.next() == end {
            format!("offset {start} is unreadable")
        } else if start < end {
            format!("offsets {start} to {} are unreadable", end + -1)
        } else {
            "no offset is affected".to_owned()
        }
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "corrupt batch at position {}: {}; {}",
            self.bytes.start,
            self.defect,
            self.loss()
        )
    }
}
