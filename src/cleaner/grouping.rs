//! Divides segments into groups. The cleaner merges each group into one new segment.
//!
//! Grouping uses the sizes before cleaning. A group of several segments must stay within the size limits of one segment, and its
//! offsets must fit in the 31 bits of a relative offset. Implements tests/spec/cleaner.md 4.4.

use std::ops::Range;

use crate::types::{MAX_RELATIVE_OFFSET, Offset};

/// The sizes of a segment before it is cleaned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSize {
    /// The base offset.
    pub base: Offset,
    /// The size of the `.log` file.
    pub log_bytes: u64,
    /// The size of the entries in the offset index.
    pub offset_index_bytes: u64,
    /// The size of the entries in the time index.
    pub time_index_bytes: u64,
}

/// The size limits of a group. A group with only one segment may exceed them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLimits {
    /// `segment.bytes`.
    pub log_bytes: u64,
    /// `segment.index.bytes`, for either index.
    pub index_bytes: u64,
}

/// Divides consecutive segments into groups, and returns each group as a range of indexes. `first_uncleanable` is the offset at which
/// the log continues after the last segment.
#[must_use]
pub fn group_segments(
    segments: &[SegmentSize],
    limits: GroupLimits,
    first_uncleanable: Offset,
) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    // The base offset and the total sizes of the last group.
    let Some(mut sum) = segments.first().copied() else {
        return groups;
    };
    for (i, segment) in segments.iter().enumerate() {
        let next_base = segments
            .get(i + 1)
            .map_or(first_uncleanable, |next| next.base);
        match groups.last_mut() {
            Some(group) if fits(&sum, segment, next_base, limits) => {
                group.end = i + 1;
                sum.log_bytes += segment.log_bytes;
                sum.offset_index_bytes += segment.offset_index_bytes;
                sum.time_index_bytes += segment.time_index_bytes;
            }
            _ => {
                groups.push(i..i + 1);
                sum = *segment;
            }
        }
    }
    debug_assert_eq!(
        groups.iter().map(Range::len).sum::<usize>(),
        segments.len(),
        "each segment must be in one group"
    );
    groups
}

/// Returns whether a segment may join the group whose totals are `sum`. `next_base` is the base offset of the following segment. An empty
/// segment may join regardless of its offsets (KAFKA-12889).
fn fits(sum: &SegmentSize, segment: &SegmentSize, next_base: Offset, limits: GroupLimits) -> bool {
    let relative_offset_max = next_base.0.wrapping_sub(1).wrapping_sub(sum.base.0);
    sum.log_bytes + segment.log_bytes <= limits.log_bytes
        && sum.offset_index_bytes + segment.offset_index_bytes <= limits.index_bytes
        && sum.time_index_bytes + segment.time_index_bytes <= limits.index_bytes
        && (segment.log_bytes == 0 || relative_offset_max <= i64::from(MAX_RELATIVE_OFFSET))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: GroupLimits = GroupLimits {
        log_bytes: 1000,
        index_bytes: 80,
    };

    fn segment(base: i64, log_bytes: u64) -> SegmentSize {
        SegmentSize {
            base: Offset(base),
            log_bytes,
            offset_index_bytes: 0,
            time_index_bytes: 0,
        }
    }

    /// Returns the number of segments in each group, after checking that the groups cover all segments. `upto` is the first
    /// uncleanable offset.
    fn lengths(segments: &[SegmentSize], upto: i64) -> Vec<usize> {
        let groups = group_segments(segments, LIMITS, Offset(upto));
        let mut at = 0;
        for group in &groups {
            assert_eq!(group.start, at);
            at = group.end;
        }
        assert_eq!(at, segments.len());
        groups.iter().map(Range::len).collect()
    }

    #[test]
    fn a_group_stays_within_the_size_limit_unless_it_has_only_one_segment() {
        let of = |sizes: &[u64]| {
            let segments: Vec<_> = (0..)
                .zip(sizes)
                .map(|(i, &size)| segment(i, size))
                .collect();
            lengths(&segments, 100)
        };
        assert_eq!(of(&[500, 500, 1]), [2, 1]);
        assert_eq!(
            of(&[5000, 0, 5000]),
            [1, 1, 1],
            "no segment joins a group that is already too large"
        );
        assert_eq!(of(&[0, 0, 1000, 0]), [4]);
        assert_eq!(of(&[]), [0; 0]);
    }

    #[test]
    fn a_group_stays_within_the_index_size_limit() {
        // Groups two segments that both have these index sizes. The limit for each index is 80 bytes.
        let with = |offsets: u64, times: u64| {
            let big = SegmentSize {
                offset_index_bytes: offsets,
                time_index_bytes: times,
                ..segment(0, 1)
            };
            lengths(
                &[
                    big,
                    SegmentSize {
                        base: Offset(1),
                        ..big
                    },
                ],
                100,
            )
        };
        assert_eq!(with(40, 40), [2]);
        assert_eq!(with(48, 0), [1, 1]);
        assert_eq!(with(0, 48), [1, 1]);
    }

    #[test]
    fn hc9_and_cleaner_md_12_18_a_group_spans_no_more_than_31_bits() {
        let m = i64::from(MAX_RELATIVE_OFFSET);
        // The second segment ends before `n`. It joins the first only if its last offset is at most `m`.
        for (n, expected) in [(m + 1, vec![2, 1]), (m + 2, vec![1, 2])] {
            let segments = [segment(0, 1), segment(10, 1), segment(n, 1)];
            assert_eq!(lengths(&segments, n + 5), expected, "{n}");
        }
        assert_eq!(
            lengths(&[segment(0, 1), segment(5, 1), segment(m + 1, 1)], m + 3),
            [2, 1]
        );
        assert_eq!(lengths(&[segment(0, 1), segment(5, 1)], m + 2), [1, 1]);
        // Empty segments join regardless of their offsets.
        assert_eq!(
            lengths(&[segment(0, 1), segment(5, 0), segment(m + 9, 0)], m + 20),
            [3]
        );
    }
}
