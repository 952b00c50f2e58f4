//! Divides an uncompressed batch into pieces of whole records, each of which can be verified and decoded alone.

use super::batch::{Batch, BatchHeader, HEADER_BYTES};
use super::crc::crc32c;
use super::decoder::Places;
use super::record::{BatchFacts, Body, Record, parse_body};
use super::varint::read_varint;
use crate::types::Offset;

/// A piece ends with the record that takes it beyond this size.
const PIECE_BYTES: usize = 2048;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    /// That of its last record.
    offset_delta: i32,
    /// Its position in the batch.
    pub(crate) position: u32,
    pub(crate) len: u32,
    checksum: u32,
}

pub(crate) fn can_divide(header: &BatchHeader) -> bool {
    header.is_v2() && !header.attributes.is_compressed()
}

/// Decodes the record at `position`. Returns it and the position after it.
fn record_at(bytes: &[u8], position: usize) -> Option<(Body, usize)> {
    let (len, len_bytes) = read_varint(bytes.get(position..)?).ok()?;
    let start = position + len_bytes;
    let end = start.checked_add(len.try_into().ok()?)?;
    Some((parse_body(bytes.get(start..end)?, start).ok()?, end))
}

/// Returns `None` unless the batch has records, and they are valid and in order.
pub(crate) fn divide(batch: &Batch<'_>) -> Option<Vec<Piece>> {
    let bytes = batch.bytes();
    let mut pieces = Vec::new();
    let mut start = HEADER_BYTES;
    let mut end = start;
    let mut last_delta = -1;
    for _ in 0..batch.header().record_count {
        let (record, next) =
            record_at(bytes, end).filter(|(record, _)| record.offset_delta > last_delta)?;
        last_delta = record.offset_delta;
        end = next;
        if end - start >= PIECE_BYTES || end == bytes.len() {
            pieces.push(Piece {
                offset_delta: last_delta,
                position: start.try_into().ok()?,
                len: (end - start).try_into().ok()?,
                checksum: crc32c(bytes.get(start..end)?),
            });
            start = end;
        }
    }
    pieces.shrink_to_fit();
    (can_divide(batch.header()) && start == bytes.len() && !pieces.is_empty()).then_some(pieces)
}

/// The only piece that may have the record at `offset`.
pub(crate) fn holding<'p>(
    pieces: &'p [Piece],
    header: &BatchHeader,
    offset: Offset,
) -> Option<&'p Piece> {
    let delta = offset - header.base_offset;
    pieces.get(pieces.partition_point(|piece| i64::from(piece.offset_delta) < delta))
}

impl Piece {
    /// Returns the record at `offset`, if `bytes` are still this piece and have it.
    pub(crate) fn find<'b>(
        &self,
        bytes: &'b [u8],
        header: &BatchHeader,
        offset: Offset,
    ) -> Option<Record<'b>> {
        if crc32c(bytes) != self.checksum {
            return None;
        }
        let mut position = 0;
        loop {
            let (record, next) = record_at(bytes, position)?;
            if i64::from(record.offset_delta) == offset - header.base_offset {
                let parts = Places::of(header).parts(record);
                return Some(parts.of(bytes, &BatchFacts::of(header)));
            }
            position = next;
        }
    }
}
