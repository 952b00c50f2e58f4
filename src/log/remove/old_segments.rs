//! The segments that a deletion, a truncation or a rewrite takes out of its log.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use super::Remover;
use crate::format::names::SegmentFileKind;
use crate::io::{Deadline, KeptCounted, thread};
use crate::segment::Segment;

/// How long a removal under a size limit waits for the reads that began before it. A slower read must not hold up the writers.
const READ_WAIT_MAX: Duration = Duration::from_millis(250);
const READ_POLL: Duration = Duration::from_micros(100);

/// Their files count against a size limit until this is dropped, which closes them. So the operation must hold no other reference to
/// the segments by then, such as the log's old segment list.
#[derive(Debug)]
pub(crate) struct OldSegments {
    /// This field comes first, so that it is dropped first.
    segments: Vec<Arc<Segment>>,
    /// The files of each segment.
    counted: Vec<KeptCounted>,
}

impl Deref for OldSegments {
    type Target = [Arc<Segment>];

    fn deref(&self) -> &Self::Target {
        &self.segments
    }
}

impl Drop for OldSegments {
    /// A running read has the whole segment list, and so keeps every file of it open.
    fn drop(&mut self) {
        let deadline = Deadline::within(READ_WAIT_MAX);
        for (segment, counted) in self.segments.iter().zip(&self.counted) {
            while counted.has_removed_under_limit()
                && Arc::strong_count(segment) > 1
                && !deadline.has_passed()
            {
                thread::sleep(READ_POLL);
            }
        }
    }
}

impl Remover {
    /// Must precede the removal of the files of `segments`.
    pub(crate) fn old_segments(&self, segments: Vec<Arc<Segment>>) -> OldSegments {
        let mut counted = Vec::new();
        for segment in &segments {
            let files = SegmentFileKind::OF_SEGMENT.map(|kind| segment.path(kind));
            counted.push(KeptCounted::new(self.local.shared().spaces(), &files));
        }
        OldSegments { segments, counted }
    }
}
