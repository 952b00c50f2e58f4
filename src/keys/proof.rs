//! Decides whether a log still has the records from which a run was built. Any program may have changed it since.
//!
//! | Change | What differs |
//! |---|---|
//! | Compaction, erasure, salvage | The size of a segment, or the position of the last batch |
//! | A truncation or a restore | The last batch; after one by klog, also the identity |

use std::ops::Range;
use std::sync::Arc;

use crate::error::Result;
use crate::format::commit_identity::{CommitIdentity, LogIdentity};
use crate::format::key_index::{BATCH_HEAD_BYTES, Footer, Proof, SegmentSize};
use crate::log::{Log, SegmentList};
use crate::segment::Segment;
use crate::types::Offset;

/// The segments that may have records at `offsets`.
pub(super) fn holding<'s>(
    segments: &'s SegmentList,
    offsets: &Range<Offset>,
) -> &'s [Arc<Segment>] {
    let all = segments.as_slice();
    let above = all.partition_point(|segment| segment.base_offset() <= offsets.start);
    let end = all.partition_point(|segment| segment.base_offset() < offsets.end);
    all.get(above.saturating_sub(1)..end).unwrap_or_default()
}

fn size_of(segment: &Arc<Segment>) -> SegmentSize {
    SegmentSize {
        base: segment.base_offset(),
        bytes: segment.size_bytes(),
    }
}

fn batch_head(segment: &Segment, position: u64) -> Result<Vec<u8>> {
    let mut head = vec![0; BATCH_HEAD_BYTES];
    let read = segment.file().read_at(&mut head, position)?;
    head.truncate(read);
    Ok(head)
}

/// The proof for a run of these `offsets`. The `segments` must have been listed before its records were read: a compaction
/// meanwhile then makes the run stale.
pub(super) fn of(log: &Log, segments: &SegmentList, offsets: &Range<Offset>) -> Result<Proof> {
    let Some((last, earlier)) = holding(segments, offsets).split_last() else {
        return Ok(Proof::default());
    };
    let Some(batch) = last.translate(offsets.end + -1, last.size_bytes())? else {
        return Ok(Proof::default());
    };
    let covered = SegmentSize {
        base: last.base_offset(),
        bytes: batch.position + u64::from(batch.size_bytes),
    };
    // Only a file needs the identity.
    let identity = if log.has_read_only_manager() {
        None
    } else {
        log.identity()?
    };
    let identity = identity.map(|identity| CommitIdentity::new(&identity, offsets.end).to_string());
    Ok(Proof {
        identity: identity.unwrap_or_default().into_bytes(),
        segments: earlier.iter().map(size_of).chain([covered]).collect(),
        last_batch_position: batch.position,
        last_batch_head: batch_head(last, batch.position)?,
    })
}

/// Whether the `segments` are those of the run, apart from the first ones that retention has deleted.
pub(super) fn matches_segments(footer: &Footer, segments: &SegmentList) -> Result<bool> {
    let proof = &footer.proof;
    let (Some((last, earlier)), Some((covered, recorded))) = (
        holding(segments, &footer.offsets).split_last(),
        proof.segments.split_last(),
    ) else {
        return Ok(false);
    };
    let first = segments.first().map(|first| first.base_offset());
    let kept = recorded.iter().filter(|size| Some(size.base) >= first);
    Ok(earlier.iter().map(size_of).eq(kept.copied())
        && last.base_offset() == covered.base
        && last.size_bytes() >= covered.bytes
        && batch_head(last, proof.last_batch_position)? == proof.last_batch_head)
}

/// Whether the writer history of a log allows that its records below the end of the run are the same.
pub(super) fn matches_identity(footer: &Footer, log: &LogIdentity) -> bool {
    let end = footer.offsets.end;
    let text = str::from_utf8(&footer.proof.identity).ok();
    text.and_then(CommitIdentity::parse)
        .is_some_and(|identity| identity.valid_below(log, end) == Some(end))
}
