//! Lists a log's segments for the application.

use std::path::PathBuf;

use crate::error::Result;
use crate::format::names::SegmentFileKind;
use crate::log::Log;
use crate::segment::{Segment, path_of};
use crate::types::{Offset, TimestampMs};

/// A segment of a log at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentInfo {
    /// No record of the segment has a lower offset. In the first segment, it may be below the log start offset.
    pub base_offset: Offset,
    /// The base offset of the next segment or, for the active segment, the log end offset.
    pub end_offset: Offset,
    /// The size of its batches. A preallocated file is longer.
    pub bytes: u64,
    /// The largest timestamp of its records, or `None` if they have none.
    pub max_timestamp: Option<TimestampMs>,
    /// Its `.log` file.
    pub path: PathBuf,
    /// Whether it receives the appends. Only the last segment does.
    pub is_active: bool,
}

impl Log {
    /// Returns the segments as of one moment, by ascending offset. Retention, compaction, a truncation or a move may change their
    /// files afterwards.
    pub fn segment_infos(&self) -> Result<Vec<SegmentInfo>> {
        // The append lock keeps the size, the timestamp and the end of the active segment consistent.
        let writer = self.writer.lock();
        self.check_open()?;
        let (segments, dir, log_end) = (self.segments(), self.dir(), self.end_offset());
        let describe = |segment: &Segment, next_base: Option<Offset>| {
            let max_timestamp = segment.max_timestamp()?.timestamp;
            Result::Ok(SegmentInfo {
                base_offset: segment.base_offset(),
                end_offset: next_base.unwrap_or(log_end),
                bytes: segment.size_bytes(),
                max_timestamp: max_timestamp.is_some().then_some(max_timestamp),
                path: path_of(&dir, segment.base_offset(), SegmentFileKind::Log),
                is_active: next_base.is_none(),
            })
        };
        let active = segments.last().map(|active| describe(active, None));
        // The first use of a closed segment's timestamp reads its time index, which must not delay appends.
        drop(writer);
        let mut infos = Vec::with_capacity(segments.len());
        for (segment, next) in segments.iter().zip(segments.iter().skip(1)) {
            infos.push(describe(segment, Some(next.base_offset()))?);
        }
        infos.extend(active.transpose()?);
        Ok(infos)
    }
}
