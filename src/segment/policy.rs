//! What each consumer of stored batches does about each defect.

use crate::format::check::Defect;

/// Who reads stored batches.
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
    /// Looks for the defect only where the header is in doubt, and then reports it.
    ReportIfInDoubt,
    /// Receives a corrupt range in place of the batch.
    Report,
}

impl Consumer {
    /// Whether it delivers records to a caller. Such a consumer also checks offsets against the index, and gets one report for
    /// each corrupt batch whose offsets are known.
    pub(super) fn delivers(self) -> bool {
        matches!(self, Self::Read | Self::Cursor)
    }

    /// The table of actions. After a report, recovery applies `klog.on.corruption`, the cleaner and copy stop, and the
    /// others can resume at the next valid batch.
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
