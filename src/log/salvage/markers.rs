//! Reconstructs the transaction markers that a corrupt range may have held.
//!
//! A transaction that has lost its marker would seem to stay open, and its producer's next marker would commit or abort it too. The size
//! and the CRC of the range may show that it held no marker, or restore the marker. Otherwise the transaction index may prove the outcome.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::outcome::{self, Outcome};
use crate::error::Result;
use crate::format::batch::{Batch, MAGIC_AT, PREFIX_AND_MAGIC_BYTES, PREFIX_BYTES, SIZE_AT, stamp};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::control::{self, END_MARKER_BYTES};
use crate::io::FileSystem;
use crate::log::replay::OpenTxn;
use crate::segment::{Corruption, Segment};
use crate::types::{LeaderEpoch, Offset};

/// What the bytes of a corrupt range show about the transaction markers in it.
pub(in crate::log) enum LostMarkers {
    /// The range held no marker.
    None,
    /// The range held this marker and nothing else. It is placed at the first lost offset.
    Restored(Vec<u8>),
    /// The range may have held any number of markers.
    Unknown,
}

impl LostMarkers {
    /// Examines the corrupt range `lost` of `segment`. It is read only if it has the size of a marker.
    pub(in crate::log) fn of(segment: &Segment, lost: &Corruption) -> Result<Self> {
        // A marker takes an offset, so a range without offsets held none.
        if lost.offsets.is_empty() {
            return Ok(Self::None);
        }
        let len = u32::try_from(lost.bytes.end - lost.bytes.start).unwrap_or(u32::MAX);
        // A single batch of another size is not a marker. Several batches may include any number of markers.
        if !END_MARKER_BYTES.contains(&len) {
            return Ok(if lost.is_one_batch {
                Self::None
            } else {
                Self::Unknown
            });
        }
        let mut bytes = vec![0; len as usize];
        segment.file().read_at(&mut bytes, lost.bytes.start)?;
        // The CRC does not cover the base offset, the leader epoch, the length and the magic, so set them to valid values.
        stamp(&mut bytes, lost.offsets.start, LeaderEpoch::NONE);
        // The length field excludes the first 12 bytes: the base offset and the field itself.
        bytes[SIZE_AT..PREFIX_BYTES].copy_from_slice(&(len - 12).to_be_bytes());
        bytes[MAGIC_AT] = 2;
        // The corruption may be a single flipped bit. A marker is so short that its CRC identifies that bit, so it can be repaired. Try the
        // bytes as they are (the mask 0), then with each bit flipped in turn, until the CRC matches.
        let flips = (PREFIX_AND_MAGIC_BYTES..bytes.len())
            .flat_map(|at| (0..8).map(move |bit| (at, 1 << bit)));
        for (at, mask) in std::iter::once((0, 0)).chain(flips) {
            bytes[at] ^= mask;
            let batch = Batch::new(&bytes)?;
            if batch.compute_crc() == batch.header().crc {
                // The batch is intact now. It is a marker if it is a control batch with a single offset. Otherwise it merely has the size
                // of one.
                let is_marker =
                    control::is_marker(batch.header()) && batch.header().last_offset_delta() == 0;
                return Ok(if is_marker {
                    Self::Restored(bytes)
                } else {
                    Self::None
                });
            }
            bytes[at] ^= mask;
        }
        Ok(Self::Unknown)
    }
}

/// Builds a marker for each of `txns` that the transaction index of `segment` proves to have ended in the `lost` offsets.
pub(in crate::log) fn proven_markers(
    fs: &dyn FileSystem,
    dir: &Path,
    segment: &Arc<Segment>,
    txns: Vec<OpenTxn>,
    lost: &Range<Offset>,
) -> Result<Vec<Vec<u8>>> {
    let outcomes = outcome::of_txns(fs, dir, std::slice::from_ref(segment), txns, lost)?;
    let marker = |(txn, outcome)| match outcome {
        Outcome::AbortedAt(offset) => Some(end_marker(&txn, false, offset)),
        // The index lists only aborts, so the offset of a commit marker is unknown. The first lost offset is used.
        Outcome::Committed => Some(end_marker(&txn, true, lost.start)),
        Outcome::Unknown | Outcome::StillOpen => None,
    };
    outcomes.into_iter().filter_map(marker).collect()
}

/// Builds the commit or abort marker that ends `txn` at `offset`. It has no leader epoch.
pub(in crate::log) fn end_marker(txn: &OpenTxn, commit: bool, offset: Offset) -> Result<Vec<u8>> {
    let options = BatchOptions {
        base_offset: offset,
        producer_id: txn.producer_id,
        producer_epoch: txn.epoch,
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new();
    // The coordinator epoch is negative if no earlier marker of this producer is known.
    let coordinator_epoch = txn.coordinator_epoch.max(0);
    let marker = control::write_end_marker(
        &mut builder,
        commit,
        coordinator_epoch,
        txn.timestamp,
        &options,
    )?;
    Ok(marker.to_vec())
}
