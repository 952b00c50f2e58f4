//! The definition of a valid stored batch, and the defects that a batch can have.
//!
//! The CRC of magic 2 does not cover the base offset, the length, the leader epoch or the magic. The base offset is
//! therefore checked against the neighbouring batches and the range of the segment.

use std::fmt;
use std::ops::Range;

use super::batch::{BatchHeader, MIN_SIZE_FIELD, PREFIX_AND_MAGIC_BYTES, SIZE_AT, total_size};
use super::bytes::i32_at;
use crate::types::Offset;

/// Why stored bytes are not the next batch of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// The remaining bytes, this many, are less than a whole batch.
    Torn(u64),
    /// The size field is too small for any batch of its format.
    Length(i32),
    /// The magic is not 0, 1 or 2.
    Magic(i8),
    /// The content does not have the stored CRC.
    Crc(u32),
    /// The first and last offset do not follow those of the previous batch.
    OffsetOrder(Offset, Offset),
    /// The base offset leaves a gap, and the next batch, the index or the end of the segment contradicts it.
    Displaced(Offset),
    /// The last offset belongs to a later segment or is beyond the log end offset.
    OutsideSegment(Offset),
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Torn(bytes) => write!(f, "the remaining {bytes} bytes are not a whole batch"),
            Self::Length(size) => write!(f, "the size field {size} is too small for a batch"),
            Self::Magic(magic) => write!(f, "unknown magic {magic}, expected 0, 1 or 2"),
            Self::Crc(crc) => write!(f, "the batch does not match its checksum {crc:08x}"),
            Self::OffsetOrder(first, last) => write!(
                f,
                "the offsets {first}..{last} of the batch are out of order"
            ),
            Self::Displaced(base) => write!(
                f,
                "the base offset {base} contradicts the offsets around the batch"
            ),
            Self::OutsideSegment(last) => {
                write!(f, "the batch has offsets up to {last}, outside the segment")
            }
        }
    }
}

/// Parses the header of the batch that starts with `head`, when `rest` bytes of the file remain.
#[inline(always)]
#[allow(clippy::inline_always)] // Walks over small batches use only a few fields of the header.
pub(crate) fn frame(head: &[u8], rest: u64) -> Result<BatchHeader, Defect> {
    if head.len() <= PREFIX_AND_MAGIC_BYTES {
        return Err(Defect::Torn(rest));
    }
    let field = i32_at(head, SIZE_AT).unwrap_or(0);
    match total_size(field) {
        _ if field < MIN_SIZE_FIELD => Err(Defect::Length(field)),
        Some(size) if u64::from(size) <= rest => {
            BatchHeader::parse(head.get(..size as usize).unwrap_or(head))
                .ok_or(Defect::Length(field))
        }
        _ => Err(Defect::Torn(rest)),
    }
}

/// Returns the defect in the fields that no CRC covers, for a batch whose offsets must be within `room`.
#[inline]
pub(crate) fn placement(header: &BatchHeader, room: &Range<Offset>) -> Option<Defect> {
    if !header.follows(room.start) {
        Some(Defect::OffsetOrder(header.base_offset, header.last_offset))
    } else if header.last_offset >= room.end {
        Some(Defect::OutsideSegment(header.last_offset))
    } else if !(0..=2).contains(&header.magic) {
        Some(Defect::Magic(header.magic))
    } else {
        None
    }
}

/// Returns whether the offsets of a batch can be trusted from its header alone: it starts exactly at the start of `room`,
/// and its record count confirms its last offset. This is the fast path of reads.
#[inline]
pub(crate) fn is_dense(header: &BatchHeader, room: &Range<Offset>) -> bool {
    header.magic == 2
        && header.base_offset == room.start
        && header.record_count > 0
        && i64::from(header.record_count) == width(header)
        && room.contains(&header.last_offset)
}

/// Returns how many offsets a batch covers; 1 for a wrapper of magic 0 or 1, whose header does not say.
#[inline]
pub(crate) fn width(header: &BatchHeader) -> i64 {
    i64::from(header.last_offset_delta()) + 1
}

/// Returns how many offsets of `room` remain if the batch is placed in it; negative if it does not fit.
pub(crate) fn slack(header: &BatchHeader, room: &Range<Offset>) -> i64 {
    room.end
        .0
        .saturating_sub(room.start.0)
        .saturating_sub(width(header))
}
