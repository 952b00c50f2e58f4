//! The records that an operator's filter has selected in the logs of a group, its *sources*.

use std::ops::Range;

use super::Source;
use crate::types::Offset;

/// In the order of their sources and offsets.
#[derive(Default)]
pub(crate) struct Chosen(Vec<Part>);

/// Records of one source that are changed in one write. The group has read either all of them or none.
pub(super) struct Part {
    pub(super) source: Source,
    /// Ranges take little memory even if a whole backlog is selected. There is at least one.
    ranges: Vec<Range<Offset>>,
}

impl Part {
    pub(super) fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.ranges
            .iter()
            .flat_map(|range| range.start.0..range.end.0)
            .map(Offset)
    }

    /// From the first record to after the last.
    pub(super) fn span(&self) -> Range<Offset> {
        self.ranges[0].start..self.ranges[self.ranges.len() - 1].end
    }
}

impl Chosen {
    /// Adds a part. The `offsets` ascend, and follow those of the earlier parts.
    pub(crate) fn add(&mut self, source: Source, offsets: impl Iterator<Item = Offset>) {
        let mut ranges: Vec<Range<Offset>> = Vec::new();
        for offset in offsets {
            match ranges.last_mut().filter(|last| last.end == offset) {
                Some(last) => last.end = offset.next(),
                None => ranges.push(offset..offset.next()),
            }
        }
        if !ranges.is_empty() {
            self.0.push(Part { source, ranges });
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().flat_map(Part::offsets).count() as u64
    }

    pub(crate) fn offsets_in(&self, source: Source) -> impl Iterator<Item = Offset> {
        self.0
            .iter()
            .filter(move |part| part.source == source)
            .flat_map(Part::offsets)
    }

    pub(super) fn parts(&self) -> &[Part] {
        &self.0
    }
}
