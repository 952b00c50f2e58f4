//! Replays the batches that were appended to a read-only log since its last refresh, and follows its rolls.
//!
//! Each batch is validated as in recovery before readers can see it. An incomplete batch is left for a later refresh.
//!
//! Two habits of the owner need special handling:
//! - It may preallocate the active segment, which then ends in zeros, and append through a memory mapping. Such an append stores the
//!   batch's length field last, so a length of zero marks the end of the written batches.
//! - It may roll without syncing the old segment at once. After a crash, that segment may lack its last batches although a later segment
//!   exists.

use std::sync::Arc;

use super::{Refresher, Seen, overlay};
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES, SIZE_AT};
use crate::format::names::SegmentFileKind;
use crate::log::marker_file;
use crate::log::segments::segment_options;
use crate::segment::{
    BatchReader, BatchScan, Consumer, Scanned, Segment, Step, path_of, proven_end,
};
use crate::types::Offset;

/// The most batches that are published each time the append lock is taken.
const BATCHES_MAX: usize = 512;
/// The most length fields that [`first_unwritten`] reads in search of the end of the written batches.
const PROBES_MAX: usize = 32;

/// The result of a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The replay has reached the end of the log.
    AtEnd,
    /// The replay has reached the end of the listing. The owner has rolled, so there may be more segments.
    Rolled,
    /// The data after the known end is not a valid continuation of the log, so the log must be loaded again.
    Diverged,
}

/// What follows the last valid batch of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tail {
    /// The end of the file.
    Nothing,
    /// Bytes that are not a valid batch. The owner may still be writing them.
    Unfinished,
    /// A batch whose offsets are too far from the segment's base offset to be stored as relative offsets.
    Overflow,
}

/// A valid batch that is not published yet, with its bytes if it is a transaction marker.
struct PendingBatch {
    scanned: Scanned,
    control: Option<Vec<u8>>,
}

impl Refresher {
    /// Replays the rest of the active segment, and then the later segments in the listing.
    pub(super) fn replay(&self, seen: &mut Seen) -> Result<Progress> {
        let mut has_rolled = false;
        loop {
            let active = Arc::clone(self.writer.lock().active());
            let tail = self.replay_segment(&active, seen)?;
            seen.has_tail = tail != Tail::Nothing;
            if tail != Tail::Unfinished {
                // No invalid bytes follow, so clear any corruption error at which an earlier refresh ended the log.
                self.published.set_blocked(None);
            }
            if tail == Tail::Overflow {
                return Ok(Progress::Diverged);
            }
            match seen.listing.base_above(active.base_offset()) {
                // Do not move to the next segment while this one ends in invalid bytes.
                Some(_) if tail == Tail::Unfinished => break,
                // Do not cross an offset gap if this segment may be unsynced, because the gap may be batches that a crash has lost.
                Some(base)
                    if base > self.published.end_offset()
                        && self.may_lack_tail(active.base_offset())? =>
                {
                    break;
                }
                Some(base) if base >= self.published.end_offset() => {
                    self.roll_to(base)?;
                    seen.last = None;
                    has_rolled = true;
                }
                Some(base) => {
                    // The next segment starts below the log end offset. If it is empty, it is a harmless leftover of a failed roll, which
                    // loading removes.
                    let path = path_of(&self.local.dir(), base, SegmentFileKind::Log);
                    return Ok(if self.local.fs().stat(&path)?.len == 0 {
                        Progress::AtEnd
                    } else {
                        Progress::Diverged
                    });
                }
                None => break,
            }
        }
        Ok(if has_rolled {
            Progress::Rolled
        } else {
            Progress::AtEnd
        })
    }

    /// Validates and publishes the batches after the known size of the active `segment`. Returns what follows them.
    fn replay_segment(&self, segment: &Arc<Segment>, seen: &mut Seen) -> Result<Tail> {
        let position = segment.size_bytes();
        // This is not the file's present length, but the one that the overlay file system last saw: when this refresh checked for a
        // truncation, or when the segment was opened.
        let len = segment.file().len()?;
        if len <= position {
            return Ok(Tail::Nothing);
        }
        let base = segment.base_offset();
        let next_base = seen.listing.base_above(base);
        // The owner is known to have written all offsets below this one: it has rolled there, or has checkpointed it as flushed.
        let written_below = next_base.unwrap_or(seen.stored.recovery_point);
        let next_offset = self.published.end_offset();
        // If the file ended in zeros at the last refresh, find the end of its batches from their length fields, so that not every refresh
        // scans all the zeros. This takes the first zero length for the end of the log and would miss corruption there, so it is not done
        // right after loading, while the log is blocked, or if the owner is known to have written more.
        let is_steady = !seen.is_new && self.published.check_not_blocked().is_ok();
        let zeros_start = if is_steady && written_below <= next_offset && seen.has_tail {
            first_unwritten(segment, position..len)?
        } else {
            None
        };
        if zeros_start == Some(position) {
            return Ok(Tail::Unfinished);
        }
        let bytes = position..zeros_start.unwrap_or(len);
        let scan = BatchScan::new(Arc::clone(segment.file()), bytes);
        let offsets = next_offset..next_base.unwrap_or(Offset::MAX);
        // No CRC covers the base offset of a batch, and no later batch confirms that of the last one. So the last batch is checked against
        // an offset at which a batch is proven to end, if there is one. The proof uses the real files, because the indexes on the overlay
        // are the ones that loading has rebuilt.
        let batch_end = if written_below > next_offset {
            let range = base..offsets.end;
            proven_end(self.local.fs(), &self.local.dir(), &range, written_below)?
        } else {
            Offset::NONE
        };
        let mut reader =
            BatchReader::new(scan, offsets, Consumer::Recovery).with_recovery_point(batch_end);
        let mut pending: Vec<PendingBatch> = Vec::new();
        loop {
            let step = reader.step()?;
            let is_acceptable_batch = matches!(&step, Step::Batch(batch) if batch.header.last_offset.relative_to(base).is_some());
            if (!is_acceptable_batch || pending.len() == BATCHES_MAX)
                && let Some(last) = pending.last()
            {
                seen.last = Some(last.scanned);
                self.publish_batches(&pending)?;
                pending.clear();
            }
            match step {
                Step::Batch(scanned) if is_acceptable_batch => {
                    let control = reader
                        .marker_of(&scanned)?
                        .map(|marker| marker.bytes().to_vec());
                    pending.push(PendingBatch { scanned, control });
                }
                Step::Batch(_) => return Ok(Tail::Overflow),
                Step::Corrupt(lost) => {
                    // At the end of the last segment, invalid bytes may be a write in progress. At the end of a segment that was not synced
                    // at its roll, they may be a torn write. Only flushed offsets must then be intact.
                    let may_be_unfinished =
                        lost.is_tail && (next_base.is_none() || self.may_lack_tail(base)?);
                    let written_below = if may_be_unfinished {
                        self.flushed_below(seen, lost.offsets.start)?
                    } else {
                        written_below
                    };
                    if !self.try_skip_corruption(segment, *lost, written_below)? {
                        return Ok(Tail::Unfinished);
                    }
                }
                // The scan has stopped at the zeros, before the end of the file.
                Step::End if zeros_start.is_some() => return Ok(Tail::Unfinished),
                Step::End => return Ok(Tail::Nothing),
            }
        }
    }

    /// Applies the `pending` batches to the producer state and the leader epochs, and makes them visible to readers.
    fn publish_batches(&self, pending: &[PendingBatch]) -> Result<()> {
        debug_assert!(
            (1..=BATCHES_MAX).contains(&pending.len()),
            "the append lock is taken for a bounded, non-empty group of batches"
        );
        let mut writer = self.writer.lock();
        for PendingBatch { scanned, control } in pending {
            let control = control.as_deref().map(Batch::new).transpose()?;
            writer.replay(&scanned.header, control.as_ref());
        }
        self.published.set_blocked(None);
        let headers: Vec<BatchHeader> = pending.iter().map(|batch| batch.scanned.header).collect();
        writer.mirror_append(&headers);
        Ok(())
    }

    /// Makes the segment at `base`, to which the owner has rolled, the active one. The previous segment has its index files by now,
    /// so it is reopened with them if they agree with the replay.
    fn roll_to(&self, base: Offset) -> Result<()> {
        let options = segment_options(&self.local.config());
        let now = self.local.clock().now();
        let fs = overlay(self.local.shared_fs());
        // Open the new segment as if it were empty. The replay adds its batches.
        let next = Segment::follow(&fs, &self.local.dir(), base, options, now)?;
        let before = Arc::clone(self.writer.lock().active());
        let aborts = |segment: &Segment| {
            let txns = segment.aborted_txns().ok()?;
            let keys = txns
                .iter()
                .map(|txn| (txn.producer_id, txn.first_offset, txn.last_offset));
            Some(keys.collect::<Vec<_>>())
        };
        // If reopening fails or the files disagree, the replayed segment stays in use.
        let closed = self
            .open_closed(before.base_offset())
            .unwrap_or_default()
            .filter(|closed| closed.size_bytes() == before.size_bytes())
            // The transaction index has no checksum, so it is used only if it matches the aborts that the replay has found.
            .filter(|closed| aborts(closed) == aborts(&before));
        self.writer.lock().mirror_roll(closed, next);
        Ok(())
    }

    /// Whether the segment at `base` may have lost its last batches in a crash, because the owner did not sync it when it rolled. A marker
    /// file names the first such segment.
    fn may_lack_tail(&self, base: Offset) -> Result<bool> {
        let from = marker_file::unsynced_from(self.local.fs(), &self.local.dir())?;
        Ok(from.is_some_and(|from| from <= base))
    }
}

/// Returns the position of the first batch in `bytes` whose length field is zero, if it is among the first [`PROBES_MAX`] batches.
/// An append through a memory mapping stores the length last, so that batch is not written yet.
fn first_unwritten(segment: &Segment, mut bytes: std::ops::Range<u64>) -> Result<Option<u64>> {
    for _ in 0..PROBES_MAX {
        let mut length = [0; 4];
        segment
            .file()
            .read_at(&mut length, bytes.start + SIZE_AT as u64)?;
        if length == [0; 4] {
            return Ok(Some(bytes.start));
        }
        bytes.start += (SIZE_AT + length.len()) as u64 + u64::from(u32::from_be_bytes(length));
        if bytes.is_empty() {
            break;
        }
    }
    Ok(None)
}

/// Reads the header at the position of a known batch again.
pub(super) fn header_at(segment: &Segment, known: &Scanned) -> Result<Option<BatchHeader>> {
    let mut head = [0; HEADER_BYTES];
    let size = HEADER_BYTES.min(known.header.size_bytes as usize);
    let head = head.get_mut(..size).unwrap_or_default();
    let read = segment.file().read_at(head, known.position)?;
    Ok(head.get(..read).and_then(BatchHeader::parse))
}
