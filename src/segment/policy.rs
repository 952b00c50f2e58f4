//! Decides, for each kind of code that reads stored batches, which defects it tolerates and which it reports.
//!
//! [`super::BatchReader`] detects the defects and consults this table. A "consumer" here is a part of klog, not a Kafka consumer.

use crate::format::check::Defect;

/// The part of klog that is reading stored batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// Log recovery, and a read-only log that reads what the writing process has appended.
    Recovery,
    /// Rebuilding indexes and state, and finding the position of an offset.
    Lookup,
    /// Reads that return encoded batches, as a copy or as a zero-copy view. Their callers check the CRCs when they decode.
    Read,
    /// A cursor, klog's iterator over the records of a log.
    Cursor,
    /// The cleaner.
    Cleaner,
    /// The tools that verify, repair, salvage or copy a log.
    Inspection,
}

/// What a consumer does about a defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Treats the batch as valid, as Kafka does.
    Accept,
    /// Checks for the defect only if there is reason to doubt the header, for example if the next batch does not start at the next
    /// offset. Reports it if it is found.
    ReportIfInDoubt,
    /// Reports the bytes up to the next valid batch as corrupt.
    Report,
}

impl Consumer {
    /// Returns whether this consumer delivers records to a caller. Such a consumer also checks offsets against the index, and gets a
    /// separate report for each corrupt batch whose offsets are known.
    pub(super) fn delivers_records(self) -> bool {
        matches!(self, Self::Read | Self::Cursor)
    }

    /// Returns the action for a defect. After a report, recovery does what the setting `klog.on.corruption` says. The cleaner and the
    /// copy tool stop. The other consumers can resume at the next valid batch.
    #[inline]
    pub(super) fn action(self, defect: Defect) -> Action {
        match (self, defect) {
            // Kafka recovers and serves any magic whose CRC matches, and its recovery allows segments to overlap.
            (Self::Recovery | Self::Lookup | Self::Read, Defect::Magic(_))
            | (Self::Recovery | Self::Lookup, Defect::OutsideSegment(_)) => Action::Accept,
            // These consumers normally read only the headers, and a CRC check needs the whole batch.
            (Self::Lookup | Self::Read, Defect::Crc(_)) => Action::ReportIfInDoubt,
            _ => Action::Report,
        }
    }
}
