//! Describes a range of a segment file that holds no valid batch.
//!
//! [`super::BatchReader`] finds such ranges. The methods here build the error for a reader, and help to distinguish real corruption
//! from two harmless causes:
//! - A *torn write*: only some sectors of an append reached the disk before a crash.
//! - *Preallocated space*: zeros after the last batch, which later appends overwrite.
//!
//! If the last batch of a preallocated file is corrupt, one range covers both that batch and the zeros after it.
//! [`Corruption::without_zeros`] separates the two, for which it must find the end of the batch. The batch's size field may itself be
//! the corrupt part. A single flipped bit in that field can be corrected, because the CRC then matches at the corrected size.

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

/// A batch can itself end in zeros, so it may end after the last non-zero byte of the file. A corrected size is tried only if it ends
/// the batch at most this many bytes after that byte. Otherwise each wrong guess could checksum most of a preallocated file.
const BATCH_ZEROS_MAX: u64 = 4096;
/// A disk writes this many bytes atomically.
const SECTOR_BYTES: u64 = 512;

/// The bytes between two valid batches, or between a valid batch and the end of the file.
#[derive(Clone, Debug)]
pub(crate) struct Corruption {
    /// The check that failed at the start of the range.
    pub(crate) defect: Defect,
    /// Positions in the file.
    pub(crate) bytes: Range<u64>,
    /// The offsets of the records that the range may have contained. Ends at [`Offset::MAX`] if nothing bounds them.
    pub(crate) offsets: Range<Offset>,
    /// The header at the start of the range, if its size field matches the range exactly.
    pub(crate) header: Option<BatchHeader>,
    /// Whether the range is known to be a single batch.
    pub(crate) is_one_batch: bool,
    /// Whether the range may contain data that is worth saving: a batch that was skipped although its CRC matches. That happens, for
    /// example, if only its base offset or its size field is corrupt, because the CRC covers neither.
    pub(crate) has_intact_bytes: bool,
    /// Whether the range reaches the end of the file. Stays true after [`Self::without_zeros`].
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
        let resume = (self.offsets.end < Offset::MAX).then_some(self.offsets.end);
        if let Some(resume) = resume {
            text = format!("{text}; resume at offset {resume}");
        }
        Error::new(kind, text)
            .in_file(path)
            .at_position(self.bytes.start)
            .at_offset(self.offsets.start)
            .resuming_at(resume.map(i64::from))
    }

    /// Returns whether the range looks like preallocated space: it reaches the end of the file and holds only zeros.
    ///
    /// A few stray zeros, too few for a batch header, do not count. The exception is a file that ends at a multiple of 4096 bytes. klog
    /// normally writes zeros up to such a position, and appends may have overwritten all but the last few.
    pub(crate) fn is_zero_tail(&self, file: &dyn File) -> Result<bool> {
        let Range { start, end } = self.bytes;
        let has_plausible_size = end - start >= HEADER_BYTES as u64 || end.is_multiple_of(4096);
        Ok(self.is_tail && has_plausible_size && written_end(file)? <= start)
    }

    /// Returns whether a torn write, of which only some sectors reached the disk before a crash, can explain the range.
    ///
    /// A torn write leaves zeros in one of three ways:
    /// - A sector never reached the disk. The batch's part of that sector is then all zeros.
    /// - A sector was written back when the append had filled only its start. The disk wrote it atomically, but it ends in zeros.
    /// - A mapped append stores the size field last, and its sector was written back before that.
    ///
    /// If a single batch shows no such sign and a valid batch follows it, it was stored completely and was corrupted later. For the end of
    /// the file, or a range of several batches, a torn write cannot be ruled out.
    pub(crate) fn may_be_torn(&self, file: &dyn File) -> Result<bool> {
        if self.is_tail || !self.is_one_batch {
            return Ok(true);
        }
        let mut size_field = [0; 4];
        file.read_at(&mut size_field, self.bytes.start + 8)?;
        if size_field == [0; 4] {
            return Ok(true);
        }
        let mut at = self.bytes.start;
        // The bytes of the batch that are in the current sector.
        let mut part = Vec::new();
        while at < self.bytes.end {
            let sector_end = (at + 1).next_multiple_of(SECTOR_BYTES);
            part.resize(to_usize(sector_end.min(self.bytes.end) - at), 0);
            file.read_at(&mut part, at)?;
            let is_all_zeros = part.iter().all(|&byte| byte == 0);
            // A sector may have been written half filled only if the batch reaches its end.
            let ends_sector_with_zero = sector_end <= self.bytes.end && part.ends_with(&[0]);
            if is_all_zeros || ends_sector_with_zero {
                return Ok(true);
            }
            at = sector_end;
        }
        Ok(false)
    }

    /// Removes preallocated space from a range that consists of one corrupt batch and then zeros up to the end of the file. Returns any
    /// other range unchanged.
    ///
    /// The zeros could also be batches that were lost. To rule that out, the caller passes `end`, the offset up to which the segment is
    /// known to have had records. The zeros are removed only if the corrupt batch accounts for all offsets of the range below `end`. For
    /// example, if the range starts at offset 10 and its batch has 5 offsets, they are removed if `end` is 15, but not if it is 16.
    pub(crate) fn without_zeros(mut self, file: &Arc<dyn File>, end: Offset) -> Result<Self> {
        // The header may be corrupt, so the batch is assumed to cover at least one offset.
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

    /// Returns the first batch of the range, if only zeros follow it.
    ///
    /// The size field says where the batch ends, but may be corrupt. Each size that differs from it in one bit is therefore tried first.
    /// If the CRC matches at one of them, that is the true size, and the batch is returned with it. Otherwise the stored size is used.
    fn batch_before_zeros(&self, file: &Arc<dyn File>) -> Result<Option<Scanned>> {
        let position = self.bytes.start;
        // The position after the last non-zero byte of the file.
        let written = written_end(&**file)?;
        // There is no batch if the range holds only zeros, or is too short for a header.
        if written <= position || self.bytes.end - position < HEADER_BYTES as u64 {
            return Ok(None);
        }
        let mut head = [0; HEADER_BYTES];
        file.read_at(&mut head, position)?;
        // Returns the batch of a header only if it fits in the range and only zeros follow it.
        let parse_if_last = |head: [u8; HEADER_BYTES]| {
            let header = check::frame(&head, self.bytes.end - position).ok()?;
            let batch = Scanned { position, header };
            (batch.end() >= written).then_some(batch)
        };
        let mut scan = BatchScan::headers(Arc::clone(file), self.bytes.clone());
        // The CRC check comes last, because it reads the whole batch.
        for bit in 0..32 {
            let mut flipped = head;
            flipped[SIZE_AT + bit / 8] ^= 1 << (bit % 8);
            if let Some(batch) = parse_if_last(flipped)
                && batch.end() - written <= BATCH_ZEROS_MAX
                && scan.has_valid_crc(&batch)?
            {
                return Ok(Some(batch));
            }
        }
        // No corrected size gives a valid CRC, so use the stored size, although it may be wrong. A control batch is returned only if that
        // is the size of a transaction marker. If it were returned with another size, callers would conclude that it was not a marker,
        // and could overlook that a marker was lost.
        Ok(parse_if_last(head).filter(|Scanned { header, .. }| {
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
