//! Repairs the producer snapshots of a log whose log start offset was lost with its checkpoint file.
//!
//! Without the checkpoint, the log start offset falls back to the first segment's base offset, and deleted records become readable again.
//! Suppose that the log start offset was 100, and a snapshot was rebuilt by replaying the log from there. That snapshot lacks a transaction
//! whose records are all below 100, and which is still open. Once they are readable again, a `read_committed` fetch would return them.
//!
//! Such an *incomplete* snapshot is deleted, and loading replays the log instead. That loses nothing: the snapshot itself derives from a
//! replay, which had already dropped the producers whose segments were deleted.
//!
//! Every other snapshot stays. It may be the only remaining record of a producer whose segments have been deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use super::list_segment_files;
use crate::error::Result;
use crate::format::names::{FileState, SegmentFileKind};
use crate::format::snapshot;
use crate::io::{FileSystem, open_bounded, remove_file_if_exists};
use crate::log::segments::with_limits;
use crate::segment::{BatchReader, Consumer, Segment, Step, path_of};
use crate::types::{Offset, ProducerId};

/// The first offset of each producer's open transaction.
type OpenTransactions = BTreeMap<ProducerId, Offset>;

/// Durably removes the [`incomplete_snapshots`].
pub(super) fn remove_incomplete_snapshots(
    fs: &dyn FileSystem,
    dir: &Path,
    segments: &[Arc<Segment>],
) -> Result<()> {
    let incomplete = incomplete_snapshots(fs, dir, segments)?;
    if incomplete.is_empty() {
        return Ok(());
    }
    remove_snapshots_at(fs, dir, incomplete)
}

/// Returns the offsets of the snapshots that lack a transaction which, according to the segments, was open at their offset.
pub(crate) fn incomplete_snapshots(
    fs: &dyn FileSystem,
    dir: &Path,
    segments: &[Arc<Segment>],
) -> Result<Vec<Offset>> {
    let mut unchecked = snapshot_offsets(fs, dir)?;
    let mut incomplete = Vec::new();
    let mut open = OpenTransactions::new();
    // Checks the snapshots up to the offset `end` against the `open` transactions. Returns whether later snapshots remain.
    let mut check_until = |end: Offset, open: &OpenTransactions| -> Result<bool> {
        while let Some(&offset) = unchecked.first()
            && offset <= end
        {
            unchecked.remove(&offset);
            if lacks_any(fs, &path_of(dir, offset, SegmentFileKind::Snapshot), open)? {
                incomplete.push(offset);
            }
        }
        Ok(!unchecked.is_empty())
    };
    'segments: for (segment, limit) in with_limits(segments, Offset::MAX) {
        let file = segment.file();
        let offsets = segment.base_offset()..limit;
        let mut reader =
            BatchReader::of_file(file, segment.size_bytes(), offsets, Consumer::Lookup);
        loop {
            let scanned = match reader.step()? {
                Step::Batch(scanned) => scanned,
                // Corrupt bytes may hide a transaction marker. So the transactions that were open here may have ended, and a later
                // snapshot that lacks them is not incomplete.
                Step::Corrupt(lost) => {
                    check_until(lost.offsets.start, &open)?;
                    open.clear();
                    continue;
                }
                Step::End => break,
            };
            let header = &scanned.header;
            // A snapshot describes the records before its offset, so it is checked before this batch changes `open`.
            if !check_until(header.base_offset, &open)? {
                break 'segments;
            }
            if !header.attributes.is_transactional() {
                continue;
            }
            // A batch with a wrong CRC may be any producer's marker, so it is treated like the corrupt bytes above.
            if !reader.has_valid_crc(&scanned)? {
                open.clear();
            } else if header.attributes.is_control() {
                open.remove(&header.producer_id);
            } else if header.record_count > 0 {
                // Only a batch with records opens a transaction. An empty one has none that a fetch could return.
                open.entry(header.producer_id).or_insert(header.base_offset);
            }
        }
    }
    check_until(Offset::MAX, &open)?;
    Ok(incomplete)
}

/// Durably removes all snapshots in `dir`. This is for a backup of a log, which gets the snapshots of its source instead.
pub(crate) fn remove_snapshots(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    remove_snapshots_at(fs, dir, snapshot_offsets(fs, dir)?)
}

fn remove_snapshots_at(
    fs: &dyn FileSystem,
    dir: &Path,
    offsets: impl IntoIterator<Item = Offset>,
) -> Result<()> {
    for offset in offsets {
        remove_file_if_exists(fs, &path_of(dir, offset, SegmentFileKind::Snapshot))?;
    }
    fs.sync_dir(dir)
}

fn snapshot_offsets(fs: &dyn FileSystem, dir: &Path) -> Result<BTreeSet<Offset>> {
    let files = list_segment_files(fs, dir)?.into_iter();
    let snapshots = files
        .filter(|file| file.kind == SegmentFileKind::Snapshot && file.state == FileState::Live);
    Ok(snapshots.map(|file| file.offset).collect())
}

/// Whether the snapshot at `path` omits one of the `open` transactions, or has it start too late. Returns false for a corrupt
/// snapshot, which loading reports later.
fn lacks_any(fs: &dyn FileSystem, path: &Path, open: &OpenTransactions) -> Result<bool> {
    if open.is_empty() {
        return Ok(false);
    }
    // The snapshot is missing (`None`), or too large to be valid (`Some(Err)`).
    let Some(Ok((file, len))) = open_bounded(fs, path, snapshot::BYTES_MAX)? else {
        return Ok(false);
    };
    // The number of `open` transactions that the snapshot has, with the same first offset or an earlier one.
    let mut matched = 0;
    let read = snapshot::read_entries(len, &mut |to, at| file.read_at(to, at), &mut |stored| {
        let entry = stored.entry();
        if let (Some(stored_first), Some(first)) =
            (entry.txn_first_offset, open.get(&entry.producer_id))
        {
            matched += usize::from(stored_first <= *first);
        }
    })?;
    Ok(read.is_ok() && matched < open.len())
}
