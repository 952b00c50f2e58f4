//! The segments that a deletion, a truncation or a rewrite takes out of its log.

use std::ops::Deref;
use std::sync::Arc;

use super::Remover;
use crate::format::names::SegmentFileKind;
use crate::io::KeptCounted;
use crate::segment::Segment;

/// Their files count against a size limit until this is dropped, which closes them. So the operation must hold no other reference to
/// the segments by then, such as the log's old segment list.
#[derive(Debug)]
pub(crate) struct OldSegments {
    /// This field comes first, so that it is dropped first.
    segments: Vec<Arc<Segment>>,
    _counted: KeptCounted,
}

impl Deref for OldSegments {
    type Target = [Arc<Segment>];

    fn deref(&self) -> &Self::Target {
        &self.segments
    }
}

impl Remover {
    /// Must precede the removal of the files of `segments`.
    pub(crate) fn old_segments(&self, segments: Vec<Arc<Segment>>) -> OldSegments {
        let files = segments
            .iter()
            .flat_map(|segment| SegmentFileKind::OF_SEGMENT.map(|kind| segment.path(kind)));
        OldSegments {
            _counted: KeptCounted::new(self.local.shared().spaces(), files),
            segments,
        }
    }
}
