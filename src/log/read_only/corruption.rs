//! Handles invalid bytes that a refresh finds in the active segment of a read-only log.
//!
//! The bytes may be a write in progress, which a later refresh reads again. They are corruption only if the owner is known to have written
//! past them. The log is then *blocked*: it ends before these bytes, and reports an error there. With `klog.on.corruption=salvage` it
//! continues after them instead. No file is changed.

use std::sync::Arc;

use super::{Refresher, Seen};
use crate::error::Result;
use crate::format::batch::Batch;
use crate::format::checkpoint;
use crate::format::names::SegmentFileKind;
use crate::log::read_writer_history;
use crate::log::replay::open_txns;
use crate::log::salvage::{LostMarkers, end_marker, known_end};
use crate::segment::{BatchReader, BatchScan, Consumer, Corruption, Segment, Step};
use crate::types::Offset;

impl Refresher {
    /// Returns the offset below which the owner is known to have flushed records, given that the tail of the log is invalid from
    /// the offset `from` on. A result above `from` means that the tail is corrupt.
    pub(super) fn flushed_below(&self, seen: &Seen, from: Offset) -> Result<Offset> {
        let point = seen.stored.recovery_point;
        if point <= from {
            return Ok(point);
        }
        // The recovery point suggests corruption, but it can mislead in two ways:
        // - A truncation may have lowered it since it was read. So read the checkpoint again.
        // - The offsets between `from` and the recovery point may be a gap that a truncation has left, in which no record was ever flushed.
        //   The writer history records such gaps.
        let fs = self.local.fs();
        let dir = self.local.dir();
        let point = self.recheck_offset(&dir, checkpoint::RECOVERY_POINT_FILE, point)?;
        let history = read_writer_history(fs, &dir)?;
        let has_flushed = history.has_flushed_from(from, seen.stored.log_start, point);
        Ok(if has_flushed { point } else { from })
    }

    /// Handles the invalid bytes `lost`, which follow the last replayed batch of the active segment. The owner is known to have written the
    /// offsets below `written`. Returns whether the log continues after these bytes.
    pub(super) fn try_skip_corruption(
        &self,
        segment: &Segment,
        mut lost: Corruption,
        written: Offset,
    ) -> Result<bool> {
        if lost.is_tail && lost.offsets.start >= written {
            // This may be a write in progress. An earlier refresh may have blocked the log with a recovery point from before a truncation.
            self.published.set_blocked(None);
            return Ok(false);
        }
        // The first read may have overlapped the owner's write of this batch. The owner is known to have written past it, so that write is
        // complete by now, and a second read is conclusive.
        let again = BatchScan::headers(
            Arc::clone(segment.file()),
            lost.bytes.start..segment.file().len()?,
        );
        let mut again = BatchReader::new(again, lost.offsets.clone(), Consumer::Recovery)
            .with_recovery_point(written);
        let Step::Corrupt(_) = again.step()? else {
            return Ok(false);
        };
        lost.offsets.end = known_end(&lost, segment, written);
        if !self.local.shared().corruption().reads_past_corruption {
            // The error names no offset at which a reader could resume, because the log ends here.
            let error = lost
                .error(&segment.path(SegmentFileKind::Log))
                .resuming_at(None);
            let advice = "the log ends early; open it read-only with klog.on.corruption=salvage to read further";
            self.published.set_blocked(Some(error.context(advice)));
            return Ok(false);
        }
        // Exclude preallocated zeros at the end of the file from the range to skip, because the owner's next appends overwrite them.
        let end = lost.offsets.end;
        let lost = lost.without_zeros(segment.file(), end)?;
        let markers = LostMarkers::of(segment, &lost)?;
        let mut writer = self.writer.lock();
        let markers = match markers {
            LostMarkers::None => Vec::new(),
            LostMarkers::Restored(marker) => vec![marker],
            // Abort the open transactions in memory, so that a producer's next COMMIT does not commit their records.
            LostMarkers::Unknown => open_txns(writer.producers())
                .map(|txn| end_marker(&txn, false, lost.offsets.start))
                .collect::<Result<_>>()?,
        };
        for marker in &markers {
            let batch = Batch::new(marker)?;
            writer.replay(batch.header(), Some(&batch));
        }
        writer.skip_to(lost.bytes.end, lost.offsets.end);
        Ok(true)
    }
}
