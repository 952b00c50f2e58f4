//! The list of a log's segments, sorted by base offset, and the creation of a segment from the log's configuration.
//!
//! A list is immutable. Readers keep using the list that they hold, while a roll or a deletion publishes a new one. Implements
//! tests/spec/log.md 2.25.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::config::LogConfig;
use crate::error::Result;
use crate::io::FileSystem;
use crate::io::sync::Mutex;
use crate::segment::{Segment, SegmentOptions, SegmentWriter};
use crate::types::{Offset, TimestampMs};

/// Returns the settings that are fixed when a segment is created.
pub(super) fn segment_options(config: &LogConfig) -> SegmentOptions {
    SegmentOptions {
        index_interval_bytes: u64::from(config.index_interval_bytes),
        index_bytes_max: u64::from(config.segment_index_bytes),
    }
}

/// Creates an empty active segment.
pub(super) fn create_segment(
    fs: &Arc<dyn FileSystem>,
    dir: &Arc<Path>,
    base: Offset,
    config: &LogConfig,
    now: TimestampMs,
) -> Result<SegmentWriter> {
    Segment::create(
        fs,
        dir,
        base,
        segment_options(config),
        preallocation(config),
        now,
    )
}

/// Returns the initial size of a segment file, if `preallocate` is set.
pub(super) fn preallocation(config: &LogConfig) -> Option<u64> {
    Some(config.initial_file_bytes()).filter(|&bytes| bytes > 0)
}

/// An immutable list of segments with distinct base offsets, in ascending order. Cloning it is cheap.
#[derive(Clone, Debug, Default)]
pub struct SegmentList(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    segments: Box<[Arc<Segment>]>,
    /// A cache for [`SegmentList::first_reaching`]: entry `i` is the largest timestamp in the segments `0..=i`. It grows as far as
    /// lookups need. It never covers the last segment, which is still appended to, and ends before the first segment without
    /// timestamps.
    max_timestamps: Mutex<Vec<TimestampMs>>,
}

impl SegmentList {
    /// Creates a list from segments in any order. If two have the same base offset, the later one is used.
    #[must_use]
    pub fn new(segments: impl IntoIterator<Item = Arc<Segment>>) -> Self {
        let segments: Vec<_> = segments.into_iter().collect();
        // Fast path: the segments are usually sorted already.
        if segments.is_sorted_by(|a, b| a.base_offset() < b.base_offset()) {
            return Self::of_sorted(segments.into());
        }
        let by_base: BTreeMap<_, _> = segments
            .into_iter()
            .map(|segment| (segment.base_offset(), segment))
            .collect();
        Self::of_sorted(by_base.into_values().collect())
    }

    fn of_sorted(segments: Box<[Arc<Segment>]>) -> Self {
        debug_assert!(
            segments.is_sorted_by(|a, b| a.base_offset() < b.base_offset()),
            "base offsets must be distinct and ascending"
        );
        Self(Arc::new(Inner {
            segments,
            max_timestamps: Mutex::default(),
        }))
    }

    /// Returns the number of segments.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.segments.len()
    }

    /// Whether the list has no segments.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.segments.is_empty()
    }

    /// Iterates over the segments, by ascending base offset.
    pub fn iter(&self) -> std::slice::Iter<'_, Arc<Segment>> {
        self.0.segments.iter()
    }

    /// Returns the segments, by ascending base offset.
    #[must_use]
    pub fn as_slice(&self) -> &[Arc<Segment>] {
        &self.0.segments
    }

    /// Returns the segment with the lowest base offset.
    #[must_use]
    pub fn first(&self) -> Option<&Arc<Segment>> {
        self.0.segments.first()
    }

    /// Returns the segment with the highest base offset, which is the active segment.
    #[must_use]
    pub fn last(&self) -> Option<&Arc<Segment>> {
        self.0.segments.last()
    }

    /// Returns the segment that [`Self::floor`] finds, and all later ones. The result is empty if there is no such segment.
    #[must_use]
    pub fn from_floor(&self, offset: Offset) -> &[Arc<Segment>] {
        let segments = self.as_slice();
        match segments.partition_point(|s| s.base_offset() <= offset) {
            0 => &[],
            above => segments.get(above - 1..).unwrap_or_default(),
        }
    }

    /// Returns the segment with the greatest base offset at or below `offset`.
    #[must_use]
    pub fn floor(&self, offset: Offset) -> Option<&Arc<Segment>> {
        self.from_floor(offset).first()
    }

    /// Returns the segments that may hold offsets in `[from, to)`. They start at the floor of `from`, or at the first segment if it
    /// has none, and end with the last one whose base offset is below `to`.
    #[must_use]
    pub fn range(&self, from: Offset, to: Offset) -> &[Arc<Segment>] {
        range(self.as_slice(), from, to)
    }

    /// Returns the first segment whose largest timestamp ([`Segment::max_timestamp`]) is `target` or later. The timestamps are
    /// cached, so repeated lookups rarely examine a segment again. No segment after the result is examined.
    pub fn first_reaching(&self, target: TimestampMs) -> Result<Option<&Arc<Segment>>> {
        let segments = &self.0.segments;
        let (cached_count, mut largest) = {
            let cached = self.0.max_timestamps.lock();
            let largest = cached.last().copied().unwrap_or(TimestampMs::NONE);
            if !cached.is_empty() && largest >= target {
                return Ok(segments.get(cached.partition_point(|&max| max < target)));
            }
            (cached.len(), largest)
        };
        // These are collected without the cache's lock.
        let mut new_entries = Vec::new();
        let mut found = None;
        for (i, segment) in segments.iter().enumerate().skip(cached_count) {
            let mut max = segment.max_timestamp()?.timestamp;
            if max < target {
                max = segment.proven_max_timestamp()?.timestamp;
            }
            // Entry `i` of the cache covers the segments `0..=i`, so no segment can be added after one that was left out.
            let is_next = i == cached_count + new_entries.len();
            let is_closed = i + 1 < segments.len();
            if is_next && is_closed && max.is_some() {
                largest = largest.max(max);
                new_entries.push(largest);
            }
            if max >= target {
                found = Some(segment);
                break;
            }
        }
        let mut cached = self.0.max_timestamps.lock();
        // Another thread may have extended the cache meanwhile.
        if cached.len() == cached_count {
            cached.append(&mut new_entries);
        }
        debug_assert!(
            cached.is_empty() || cached.len() < segments.len(),
            "the cache must not cover the active segment"
        );
        Ok(found)
    }

    /// Returns a copy of the list with `segment` added. It replaces a segment with the same base offset.
    #[must_use]
    pub fn with(&self, segment: Arc<Segment>) -> Self {
        Self::new(self.0.segments.iter().cloned().chain([segment]))
    }

    /// Returns a copy of the list without the segments whose base offset is above `base`.
    #[must_use]
    pub fn without_above(&self, base: Offset) -> Self {
        let kept = self.iter().filter(|s| s.base_offset() <= base);
        Self::of_sorted(kept.cloned().collect())
    }
}

/// As [`SegmentList::range`], for a slice that is sorted by base offset.
pub(super) fn range(segments: &[Arc<Segment>], from: Offset, to: Offset) -> &[Arc<Segment>] {
    let above = segments.partition_point(|s| s.base_offset() <= from);
    let end = segments.partition_point(|s| s.base_offset() < to);
    segments
        .get(above.saturating_sub(1)..end)
        .unwrap_or_default()
}

/// Pairs each segment with the offset that bounds it: the base offset of the next one, or `end` for the last.
pub(crate) fn with_limits(
    segments: &[Arc<Segment>],
    end: Offset,
) -> impl Iterator<Item = (&Arc<Segment>, Offset)> {
    let limits = segments.iter().skip(1).map(|next| next.base_offset());
    segments.iter().zip(limits.chain([end]))
}

impl<'a> IntoIterator for &'a SegmentList {
    type Item = &'a Arc<Segment>;
    type IntoIter = std::slice::Iter<'a, Arc<Segment>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
