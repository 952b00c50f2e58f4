//! Checks the header and the checksum of each batch in an append, without decoding records. This applies to every origin, like
//! Kafka's `analyzeAndValidateRecords`. Implements tests/spec/state.md 2.

use std::ops::Range;

use super::Origin;
use crate::error::{Error, ErrorKind, RecordFlaws, Result};
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES, Next, next_in_memory};
use crate::format::codec::Codec;
use crate::types::{LeaderEpoch, Offset};

/// A summary of the accepted batches of an append (tests/spec/state.md 2.5).
#[derive(Clone, Debug, PartialEq)]
pub(in crate::log) struct Analysis {
    /// The total size of the accepted batches, which are a prefix of the input.
    pub(in crate::log) valid_bytes: usize,
    /// The byte range in the input and the header of each accepted batch, in order.
    pub(in crate::log) batches: Vec<(Range<usize>, BatchHeader)>,
    /// The last offset of the last batch.
    pub(in crate::log) last_offset: Offset,
    /// The codec of the last compressed batch.
    pub(in crate::log) source_codec: Codec,
}

impl Analysis {
    const NOTHING: Self = Self {
        valid_bytes: 0,
        batches: Vec::new(),
        last_offset: Offset::NONE,
        source_codec: Codec::None,
    };

    /// Adds an accepted batch.
    fn add(&mut self, range: Range<usize>, header: BatchHeader, codec: Codec) {
        debug_assert_eq!(
            range.start, self.valid_bytes,
            "the accepted batches are a prefix of the input"
        );
        self.valid_bytes = range.end;
        self.last_offset = header.last_offset;
        if codec != Codec::None {
            self.source_codec = codec;
        }
        self.batches.push((range, header));
    }
}

/// Checks the header and the checksum of each batch in `bytes`. An error in any batch rejects the whole append. Bytes after the
/// last whole batch are ignored, and input without a batch is not an error.
///
/// `leader_epoch` is the epoch of the append. A follower *skips* the first batch with a newer epoch, and all batches after it: they are
/// left out of the result, without an error.
pub(in crate::log) fn analyze(
    bytes: &[u8],
    origin: Origin,
    leader_epoch: Option<LeaderEpoch>,
    max_message_bytes: u32,
) -> Result<Analysis> {
    let mut found = Analysis::NOTHING;
    let mut at = 0;
    let mut is_skipping = false;
    loop {
        let rest = bytes.get(at..).unwrap_or_default();
        let Next::Batch(size) = next_in_memory(rest)? else {
            return Ok(found);
        };
        let Some(batch) = rest.get(..size as usize) else {
            return Ok(found);
        };
        let range = at..at + batch.len();
        at = range.end;
        // A skipped batch must still have a valid size and magic, which `next_in_memory` has just checked.
        if is_skipping {
            continue;
        }
        let header = parse(batch)?;
        let epoch = header.leader_epoch;
        let is_later = leader_epoch.is_some_and(|leader_epoch| epoch > leader_epoch);
        if origin == Origin::Replication && epoch != LeaderEpoch::NONE && is_later {
            is_skipping = true;
            continue;
        }
        // An offset that does not increase is reported last, after the errors of `check` and an unknown codec.
        let is_rising = found.last_offset < header.last_offset;
        check(batch, &header, origin, leader_epoch, max_message_bytes)?;
        let codec = header.attributes.codec()?;
        if !is_rising && origin.has_assigned_offsets() {
            return Err(out_of_order(&header, found.last_offset));
        }
        found.add(range, header, codec);
    }
}

/// Parses the header of `batch`. If the batch is shorter than a header, the missing bytes are read as zeros. [`check`]
/// rejects such a batch, but errors in its first fields take precedence.
fn parse(batch: &[u8]) -> Result<BatchHeader> {
    if let Some(header) = BatchHeader::parse(batch) {
        return Ok(header);
    }
    let mut padded = [0; HEADER_BYTES];
    for (target, &byte) in padded.iter_mut().zip(batch) {
        *target = byte;
    }
    BatchHeader::parse(&padded).ok_or_else(|| too_short(batch))
}

/// Checks one batch, in Kafka's order: leader epoch, offsets, size limit, checksum (tests/spec/state.md 2.3, steps 1, 2, 5, 7 and 8).
fn check(
    batch: &[u8],
    header: &BatchHeader,
    origin: Origin,
    leader_epoch: Option<LeaderEpoch>,
    max_message_bytes: u32,
) -> Result<()> {
    if origin == Origin::RaftLeader
        && let Some(leader_epoch) = leader_epoch
    {
        ensure_leader_epoch(header, leader_epoch)?;
    }
    if origin == Origin::Client && header.is_v2() && header.base_offset != Offset::ZERO {
        return Err(Error::invalid_record(format!(
            "the batch of a producer has the base offset {}, not 0",
            header.base_offset
        )));
    }
    // A corrupt batch of magic 2 may be shorter than a header. Its last offset may then come from the zeros that `parse` has added, so
    // that offset is not checked.
    let is_whole = !header.is_v2() || batch.len() >= HEADER_BYTES;
    if origin.has_assigned_offsets() && is_whole && header.last_offset < header.base_offset {
        return Err(Error::corrupt(format!(
            "a batch has the base offset {} and the last offset {}",
            header.base_offset, header.last_offset
        ))
        .at_offset(header.base_offset));
    }
    // A follower is exempt from `max.message.bytes`.
    if origin != Origin::Replication {
        ensure_batch_size(header.size_bytes, max_message_bytes)?;
    }
    if !is_whole {
        return Err(too_short(batch).with_flaws(WRONG_CHECKSUM));
    }
    Batch::new(batch)?
        .ensure_valid()
        .map_err(|e| e.with_flaws(WRONG_CHECKSUM))
}

/// Fails with INVALID_RECORD unless the batch of a Raft leader has that leader's epoch.
pub(in crate::log) fn ensure_leader_epoch(
    header: &BatchHeader,
    leader_epoch: LeaderEpoch,
) -> Result<()> {
    if header.leader_epoch == leader_epoch {
        return Ok(());
    }
    Err(Error::invalid_record(format!(
        "a batch has the leader epoch {}, that of the leader is {leader_epoch}; state the same epoch for the batch and its append",
        header.leader_epoch
    ))
    .at_offset(header.base_offset))
}

/// One checksum error, for Kafka's metrics of invalid records. Kafka counts a batch that is too short as a checksum error too.
const WRONG_CHECKSUM: RecordFlaws = RecordFlaws {
    no_key: 0,
    magic: 0,
    checksum: 1,
    offset_or_sequence: 0,
};

/// Fails with MESSAGE_TOO_LARGE if a batch, including its header, is larger than `max.message.bytes`.
pub(in crate::log) fn ensure_batch_size(size_bytes: u32, max_message_bytes: u32) -> Result<()> {
    if size_bytes <= max_message_bytes {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::MessageTooLarge,
        format!(
            "a batch of {size_bytes} bytes, at most {max_message_bytes} are allowed (max.message.bytes)"
        ),
    ))
}

#[cold]
fn too_short(batch: &[u8]) -> Error {
    Error::corrupt(format!(
        "a batch of magic 2 has {} bytes, fewer than its header of {HEADER_BYTES}",
        batch.len()
    ))
}

#[cold]
fn out_of_order(header: &BatchHeader, previous: Offset) -> Error {
    Error::new(
        ErrorKind::OffsetsOutOfOrder,
        format!(
            "a batch with the last offset {} follows one with {previous}",
            header.last_offset
        ),
    )
    .at_offset(header.last_offset)
}
