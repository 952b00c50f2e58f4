//! Tells corruption from a write in progress, and lets a read-only log stop at it or continue after it.

use std::sync::Arc;

use crate::config::OnCorruption;
use crate::error::Result;
use crate::format::batch::Batch;
use crate::format::names::SegmentFileKind;
use crate::log::replay::open_txns;
use crate::log::salvage::{LostMarkers, end_marker, known_end};
use crate::log::{LoadNotes, Log};
use crate::segment::{BatchReader, BatchScan, Consumer, Corruption, Segment, Step};
use crate::types::Offset;

impl Log {
    /// Fails if a read-only log ends early because of corruption.
    pub(crate) fn check_not_blocked(&self) -> Result<()> {
        let blocked = self
            .follower
            .as_ref()
            .and_then(|follower| follower.blocked.lock().clone());
        blocked.map_or(Ok(()), Err)
    }

    /// Handles invalid bytes at the known end of the active segment. The owner has written the offsets below `written`.
    /// Returns whether the log continues after the bytes.
    pub(super) fn pass_corruption(
        &self,
        segment: &Segment,
        mut lost: Corruption,
        written: Offset,
    ) -> Result<bool> {
        if lost.is_tail && lost.offsets.start >= written {
            return Ok(false);
        }
        // The owner may have been writing the batch. It has written later ones, so a second read is final.
        let again = BatchScan::headers(
            Arc::clone(segment.file()),
            lost.bytes.start..segment.file().len()?,
        );
        let mut again = BatchReader::new(again, lost.offsets.clone(), Consumer::Recovery)
            .with_recovery_point(written);
        let (Step::Corrupt(_), Some(follower)) = (again.step()?, &self.follower) else {
            return Ok(false);
        };
        lost.offsets.end = known_end(&lost, segment, written);
        if self.health().monitor().corruption.policy != OnCorruption::Salvage {
            let error = lost
                .error(&segment.path(SegmentFileKind::Log))
                .resuming_at(None);
            let advice = "the log ends early; open it read-only with klog.on.corruption=salvage to read further";
            *follower.blocked.lock() = Some(error.context(advice));
            return Ok(false);
        }
        let markers = LostMarkers::of(segment, &lost)?;
        let writer = &mut *self.lock_writer();
        let markers = match markers {
            LostMarkers::None => Vec::new(),
            LostMarkers::Restored(marker) => vec![marker],
            // The producer's next COMMIT must not commit them.
            LostMarkers::Unknown => open_txns(writer.producers.producers())
                .map(|txn| end_marker(&txn, false, lost.offsets.start))
                .collect::<Result<_>>()?,
        };
        for marker in &markers {
            let batch = Batch::new(marker)?;
            writer.replay(batch.header(), Some(&batch), &mut LoadNotes::default());
        }
        writer.active.skip_to(lost.bytes.end);
        writer.end = lost.offsets.end;
        writer.follow_end();
        self.publish(writer);
        Ok(true)
    }
}
