//! Decides, for each kind of code that reads stored batches, which defects it tolerates and which it reports.
//!
//! [`super::BatchReader`] detects the defects and consults this table. A "consumer" here is a part of klog, not a Kafka consumer.

use crate::format::check::Defect;

/// The part of klog that is reading stored batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// Log recovery, and the refresh of a read-only log.
    Recovery,
    /// Rebuilding indexes and state, and finding the position of an offset.
    Lookup,
    /// Reads and views, whose callers check CRCs when they decode.
    Read,
    /// A cursor.
    Cursor,
    /// The cleaner.
    Cleaner,
    /// Verify, repair, salvage and copy.
    Inspection,
}

/// What a consumer does about a defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Treats the batch as valid, as Kafka does.
    Accept,
    /// Checks for the defect only if the header is suspect, and then reports it.
    ReportIfInDoubt,
    /// Reports a corrupt range in place of the batch.
    Report,
}

impl Consumer {
    /// Returns whether this consumer delivers records to a caller. Such a consumer also checks offsets against the index, and gets a
    /// separate report for each corrupt batch whose offsets are known.
    pub(super) fn delivers(self) -> bool {
        matches!(self, Self::Read | Self::Cursor)
    }

    /// Returns the action for a defect. After a report, recovery applies `klog.on.corruption`, the cleaner and copy stop, and the other
    /// consumers can resume at the next valid batch.
    #[inline]
    pub(super) fn action(self, defect: Defect) -> Action {
        match (self, defect) {
            // Kafka recovers and serves any magic whose CRC matches, and its recovery allows segments to overlap.
            (Self::Recovery | Self::Lookup | Self::Read, Defect::Magic(_))
            | (Self::Recovery | Self::Lookup, Defect::OutsideSegment(_)) => Action::Accept,
            (Self::Lookup | Self::Read, Defect::Crc(_)) => Action::ReportIfInDoubt,
            _ => Action::Report,
        }
    }
}
