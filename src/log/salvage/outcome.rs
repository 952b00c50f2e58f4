//! Determines the outcome of a transaction that was open before a corrupt range, from transaction indexes and producer snapshots.
//!
//! An outcome is reported only if these files prove it. Corrupt files prove nothing.

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::error::{ErrorKind, Result};
use crate::format::names::{FileState, SegmentFileKind};
use crate::format::snapshot;
use crate::io::{FileSystem, open_bounded};
use crate::log::load::list_segment_files;
use crate::log::replay::OpenTxn;
use crate::segment::Segment;
use crate::types::{Offset, ProducerId};

/// What happened to a transaction in a corrupt range. The order of the variants is the order in which salvage assigns offsets to new
/// markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// Its ABORT marker was in the range, at this offset.
    AbortedAt(Offset),
    /// It ended without an entry in the transaction index, so it was committed.
    Committed,
    /// Nothing proves how it ended, or whether it did.
    Unknown,
    /// It was still open after the range.
    StillOpen,
}

/// Returns the outcome of each of `txns`. The first of `segments` is the one that has lost the offsets `lost`.
pub(super) fn of_txns(
    fs: &dyn FileSystem,
    dir: &Path,
    segments: &[Arc<Segment>],
    txns: Vec<OpenTxn>,
    lost: &Range<Offset>,
) -> Result<Vec<(OpenTxn, Outcome)>> {
    if txns.is_empty() {
        return Ok(Vec::new());
    }
    // If a snapshot after the range still lists the transaction as open, the range did not hold its marker.
    let open_later = open_in_snapshot(fs, dir, lost.end)?;
    let with_outcome = |txn: OpenTxn| match open_later.get(&txn.producer_id) {
        Some(first) if *first <= txn.first_offset => Ok((txn, Outcome::StillOpen)),
        _ => Ok((txn, from_txn_indexes(segments, &txn, lost)?)),
    };
    txns.into_iter().map(with_outcome).collect()
}

/// Searches the transaction indexes for the first abort, at or after `lost`, that shows what happened to `txn`.
fn from_txn_indexes(
    segments: &[Arc<Segment>],
    txn: &OpenTxn,
    lost: &Range<Offset>,
) -> Result<Outcome> {
    for (i, segment) in segments.iter().enumerate() {
        let entries = match segment.aborted_txns() {
            Err(e) if e.kind() == ErrorKind::CorruptIndex => continue,
            entries => entries?,
        };
        for entry in entries
            .iter()
            .filter(|entry| entry.last_offset >= lost.start)
        {
            // Each entry describes one abort, and its `last_offset` is that of the ABORT marker. A later transaction of the same producer
            // has a higher first offset, so `is_own` is true only for the abort of `txn` itself.
            let is_own =
                entry.producer_id == txn.producer_id && entry.first_offset <= txn.first_offset;
            if is_own && entry.last_offset < lost.end {
                return Ok(Outcome::AbortedAt(entry.last_offset));
            }
            // There are two proofs that the transaction outlived the range: its own abort comes after the range, or at another abort after
            // the range, the last stable offset was still at its first offset.
            if is_own
                || (entry.last_offset >= lost.end && entry.last_stable_offset == txn.first_offset)
            {
                return Ok(Outcome::StillOpen);
            }
            if entry.last_stable_offset > txn.first_offset {
                // The last stable offset had passed the transaction, so it had ended, and no abort entry was found for it. That proves a
                // commit only if this entry is in the index of the corrupt segment itself. If it is in a later index, an earlier file may
                // have been lost or truncated, together with the abort entry.
                return Ok(if i == 0 {
                    Outcome::Committed
                } else {
                    Outcome::Unknown
                });
            }
        }
    }
    Ok(Outcome::Unknown)
}

/// Returns the first offset of each open transaction in the first producer snapshot at or after `offset`. The result is empty if
/// there is no such snapshot, or if it is corrupt.
fn open_in_snapshot(
    fs: &dyn FileSystem,
    dir: &Path,
    offset: Offset,
) -> Result<HashMap<ProducerId, Offset>> {
    let mut open = HashMap::new();
    let mut files = list_segment_files(fs, dir)?.into_iter();
    let first = files.find(|f| {
        f.kind == SegmentFileKind::Snapshot && f.state == FileState::Live && f.offset >= offset
    });
    if let Some(first) = first
        && let Some(Ok((file, len))) =
            open_bounded(fs, &dir.join(first.name()), snapshot::BYTES_MAX)?
    {
        let read =
            snapshot::read_entries(len, &mut |to, at| file.read_at(to, at), &mut |stored| {
                let entry = stored.entry();
                if let Some(first) = entry.txn_first_offset {
                    open.insert(entry.producer_id, first);
                }
            })?;
        // The snapshot is corrupt, so the entries that were read prove nothing.
        if read.is_err() {
            open.clear();
        }
    }
    Ok(open)
}
