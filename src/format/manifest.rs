//! The manifest of a store's partition: the segments that must exist, and those that were found missing.
//!
//! The name is that of a deleted index which no segment can have. Kafka and earlier releases therefore remove the file when they
//! load the log. That matters: they would not update it when they delete a segment.

use std::fmt::{self, Write};
use std::ops::Range;

use super::checksum_line;
use crate::sorted::SortedSet;
use crate::types::Offset;

/// The name of the file.
pub(crate) const FILE: &str = "09223372036854775807.timeindex.deleted";

const HEAD: &str = "# Written by klog: the segments of this log. Do not delete.\nversion=1\n";

/// Segments that the log's owner has not deleted, and that are gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostSegment {
    /// Those of one segment. If no later one was left, the range ends at [`Offset::MAX`], and the log reuses its offsets.
    pub offsets: Range<Offset>,
    /// Whether a repair has accepted the loss. It is then no longer reported, but still protects the log's copies.
    pub is_accepted: bool,
}

impl fmt::Display for LostSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offsets {
            Range {
                start,
                end: Offset::MAX,
            } => write!(f, "the segments from offset {start} on"),
            Range { start, end } => write!(f, "the segment with offsets {start}..{}", end + -1),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// Base offsets.
    pub(crate) segments: SortedSet<Offset>,
    pub(crate) lost: Vec<LostSegment>,
}

impl Manifest {
    /// Makes a loss of each listed segment that is not `present`. A stored loss stays even if its file returns, because groups and
    /// compaction may have passed it since. If it is lost again, it gets a second entry, because a copy may have it by then.
    pub(crate) fn reconcile(&mut self, present: &SortedSet<Offset>) {
        let missing: Vec<_> = self.segments.difference(present).copied().collect();
        for start in missing {
            let next_in =
                |bases: &SortedSet<Offset>| bases.iter().copied().find(|base| *base > start);
            let end = match next_in(present) {
                Some(next) => next_in(&self.segments).map_or(next, |listed| listed.min(next)),
                None => Offset::MAX,
            };
            self.lost.push(LostSegment {
                offsets: start..end,
                is_accepted: false,
            });
            if end == Offset::MAX {
                break;
            }
        }
        self.segments.retain(|base| present.contains(base));
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        let mut text = HEAD.to_owned();
        for base in &self.segments {
            let _ = writeln!(text, "{base}");
        }
        for LostSegment {
            offsets,
            is_accepted,
        } in &self.lost
        {
            let state = if *is_accepted { "accepted" } else { "lost" };
            let _ = writeln!(text, "{} {} {state}", offsets.start, offsets.end);
        }
        checksum_line::append(&text)
    }

    /// Returns `None` if the file is corrupt or of another version. It then counts as absent.
    pub(crate) fn parse(content: &[u8]) -> Option<Self> {
        let body = str::from_utf8(checksum_line::verify(content).ok()?).ok()?;
        let offset = |text: &str| {
            text.parse()
                .ok()
                .map(Offset)
                .filter(|offset| *offset >= Offset::ZERO)
        };
        let mut manifest = Self::default();
        for line in body.strip_prefix(HEAD)?.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                [base] => _ = manifest.segments.insert(offset(base)?),
                [start, end, state @ ("lost" | "accepted")] => manifest.lost.push(LostSegment {
                    offsets: offset(start)?..offset(end)?,
                    is_accepted: state == "accepted",
                }),
                _ => return None,
            }
        }
        Some(manifest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/manifest-v1");

    #[test]
    fn version_1_is_read_and_written() {
        let mut expected = Manifest {
            segments: [0, 10, 20, 30].map(Offset).into(),
            lost: Vec::new(),
        };
        expected.reconcile(&[10, 30].map(Offset).into());
        expected.lost[0].is_accepted = true;
        assert_eq!(expected.write(), STORED);
        assert_eq!(Manifest::parse(STORED), Some(expected));
    }
}
