//! What transaction indexes and producer snapshots prove about a transaction that was open before a corrupt range.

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

/// In the order in which transactions get an offset for their marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// Its ABORT marker was in the range, at this offset.
    AbortedAt(Offset),
    Committed,
    Unknown,
    /// It continued after the range.
    StillOpen,
}

/// Returns the outcome of each transaction. `segments` start with the one that has lost these offsets.
pub(super) fn of_each(
    fs: &dyn FileSystem,
    dir: &Path,
    segments: &[Arc<Segment>],
    txns: Vec<OpenTxn>,
    lost: &Range<Offset>,
) -> Result<Vec<(OpenTxn, Outcome)>> {
    if txns.is_empty() {
        return Ok(Vec::new());
    }
    let open_later = open_in_snapshot(fs, dir, lost.end)?;
    let judge = |txn: OpenTxn| match open_later.get(&txn.producer_id) {
        Some(first) if *first <= txn.first_offset => Ok((txn, Outcome::StillOpen)),
        _ => Ok((txn, by_indexes(segments, &txn, lost)?)),
    };
    txns.into_iter().map(judge).collect()
}

fn by_indexes(segments: &[Arc<Segment>], txn: &OpenTxn, lost: &Range<Offset>) -> Result<Outcome> {
    for (i, segment) in segments.iter().enumerate() {
        let entries = match segment.aborted_txns() {
            Err(e) if e.kind() == ErrorKind::CorruptIndex => continue,
            entries => entries?,
        };
        for entry in entries
            .iter()
            .filter(|entry| entry.last_offset >= lost.start)
        {
            let is_own =
                entry.producer_id == txn.producer_id && entry.first_offset <= txn.first_offset;
            if is_own && entry.last_offset < lost.end {
                return Ok(Outcome::AbortedAt(entry.last_offset));
            }
            if is_own
                || (entry.last_offset >= lost.end && entry.last_stable_offset == txn.first_offset)
            {
                return Ok(Outcome::StillOpen);
            }
            if entry.last_stable_offset > txn.first_offset {
                // It had ended by then without an entry. That proves a commit only within one file: another index may
                // have been lost or truncated.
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

/// Returns the open transactions of the first producer snapshot at or after `offset`.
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
                open.extend(
                    entry
                        .txn_first_offset
                        .map(|first| (entry.producer_id, first)),
                );
            })?;
        if read.is_err() {
            open.clear();
        }
    }
    Ok(open)
}
