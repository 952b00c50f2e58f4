//! What a corrupt range itself shows about transaction markers in it.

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

/// The transaction markers of a corrupt range.
pub(in crate::log) enum LostMarkers {
    /// The range held none.
    None,
    /// The range held this marker and nothing else. It is placed at the first lost offset.
    Restored(Vec<u8>),
    /// The range may have held any number.
    Unknown,
}

impl LostMarkers {
    pub(in crate::log) fn of(segment: &Segment, lost: &Corruption) -> Result<Self> {
        if lost.offsets.is_empty() {
            return Ok(Self::None);
        }
        let len = u32::try_from(lost.bytes.end - lost.bytes.start).unwrap_or(u32::MAX);
        if !END_MARKER_BYTES.contains(&len) {
            return Ok(if lost.is_one_batch {
                Self::None
            } else {
                Self::Unknown
            });
        }
        let mut bytes = vec![0; len as usize];
        segment.file().read_at(&mut bytes, lost.bytes.start)?;
        stamp(&mut bytes, lost.offsets.start, LeaderEpoch::NONE);
        bytes[SIZE_AT..PREFIX_BYTES].copy_from_slice(&(len - 12).to_be_bytes());
        bytes[MAGIC_AT] = 2;
        // In so few bytes the CRC identifies a single flipped bit.
        let flips = (PREFIX_AND_MAGIC_BYTES..bytes.len())
            .flat_map(|at| (0..8).map(move |bit| (at, 1 << bit)));
        for (at, mask) in std::iter::once((0, 0)).chain(flips) {
            bytes[at] ^= mask;
            let batch = Batch::new(&bytes)?;
            if batch.compute_crc() == batch.header().crc {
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
    let outcomes = outcome::of_each(fs, dir, std::slice::from_ref(segment), txns, lost)?;
    let marker = |(txn, outcome)| match outcome {
        Outcome::AbortedAt(offset) => Some(end_marker(&txn, false, offset)),
        Outcome::Committed => Some(end_marker(&txn, true, lost.start)),
        Outcome::Unknown | Outcome::StillOpen => None,
    };
    outcomes.into_iter().filter_map(marker).collect()
}

/// Builds the marker that ends `txn` at `offset`, without a leader epoch.
pub(in crate::log) fn end_marker(txn: &OpenTxn, commit: bool, offset: Offset) -> Result<Vec<u8>> {
    let options = BatchOptions {
        base_offset: offset,
        producer_id: txn.producer_id,
        producer_epoch: txn.epoch,
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new();
    let coordinator_epoch = txn.coordinator_epoch.max(0);
    Ok(control::write_end_marker(
        &mut builder,
        commit,
        coordinator_epoch,
        txn.timestamp,
        &options,
    )?
    .to_vec())
}
