//! The manifest of a partition: its log start offset, the segments that must exist, and those that were found missing.
//!
//! The name is that of a deleted index which no segment can have. Kafka and earlier releases therefore remove the file when they
//! load the log. That matters: they would not update it when they delete a segment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::ops::Range;

use super::checksum_line;
use crate::types::Offset;

/// The name of the file.
pub(crate) const FILE: &str = "09223372036854775807.timeindex.deleted";

const HEAD: &str = "# Written by klog: the segments of this log. Do not delete.\n";

/// A segment that the log's owner has not deleted, and that is gone or has lost its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostSegment {
    /// Those of one segment. If no later one is left, the range ends at [`Offset::MAX`].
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
            Range { start, end } => write!(
                f,
                "all or part of the segment with offsets {start}..{}",
                end + -1
            ),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// The log start offset was at least this.
    pub(crate) log_start: Offset,
    /// Whether the owner may have deleted the oldest segments without unlisting them.
    pub(crate) may_lag: bool,
    /// The size of each segment, by base offset. It is 0 for a segment that may still grow.
    pub(crate) segments: BTreeMap<Offset, u64>,
    pub(crate) lost: Vec<LostSegment>,
}

impl Manifest {
    /// Lets the segments change their sizes. They must still exist.
    pub(crate) fn forget_sizes(&mut self) {
        for bytes in self.segments.values_mut() {
            *bytes = 0;
        }
    }

    /// If the list may lag, unlists the segments before `first`, the oldest one that exists.
    pub(crate) fn unlist_deleted(&mut self, first: Offset) {
        if self.may_lag {
            self.segments = self.segments.split_off(&first);
        }
    }

    /// Makes a loss of each listed segment that is not `present`, or that is `shortened`. A stored loss stays even if its file returns,
    /// because groups and compaction may have passed it since. If it is lost again, it gets a second entry, because a copy may have it by
    /// then.
    pub(crate) fn reconcile(&mut self, present: &BTreeSet<Offset>, shortened: &BTreeSet<Offset>) {
        let is_whole = |base: &Offset| present.contains(base) && !shortened.contains(base);
        let listed: Vec<Offset> = self.segments.keys().copied().collect();
        for (index, &start) in listed.iter().enumerate() {
            if is_whole(&start) {
                continue;
            }
            let end = match present.range(start.next()..).next() {
                Some(&next) => listed
                    .get(index + 1)
                    .map_or(next, |&listed| listed.min(next)),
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
        self.segments.retain(|base, _| is_whole(base));
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        let mut text = format!("{HEAD}version=2\n");
        if self.log_start > Offset::ZERO {
            let _ = writeln!(text, "start {}", self.log_start);
        }
        if self.may_lag {
            text.push_str("lagging\n");
        }
        for (base, bytes) in &self.segments {
            let _ = match bytes {
                0 => writeln!(text, "{base}"),
                _ => writeln!(text, "{base} {bytes}"),
            };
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
        let mut lines = body.strip_prefix(HEAD)?.lines();
        // Version 1 has no sizes and no start.
        if !matches!(lines.next()?, "version=1" | "version=2") {
            return None;
        }
        for line in lines {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["start", start] => manifest.log_start = offset(start)?,
                ["lagging"] => manifest.may_lag = true,
                [base] => _ = manifest.segments.insert(offset(base)?, 0),
                [base, bytes] => _ = manifest.segments.insert(offset(base)?, bytes.parse().ok()?),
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

    const VERSION_1: &[u8] = include_bytes!("../../tests/data/manifest-v1");
    const VERSION_2: &[u8] = include_bytes!("../../tests/data/manifest-v2");

    #[test]
    fn version_2_is_written_and_both_are_read() {
        let segments = [(0, 700), (10, 720), (20, 720), (30, 0)];
        let mut expected = Manifest {
            log_start: Offset(15),
            may_lag: false,
            segments: segments
                .map(|(base, bytes)| (Offset(base), bytes))
                .into_iter()
                .collect(),
            lost: Vec::new(),
        };
        expected.reconcile(&[10, 20, 30].map(Offset).into(), &[Offset(20)].into());
        expected.lost[0].is_accepted = true;
        assert_eq!(expected.write(), VERSION_2);
        assert_eq!(Manifest::parse(VERSION_2).as_ref(), Some(&expected));
        expected.forget_sizes();
        expected.log_start = Offset::ZERO;
        assert_eq!(Manifest::parse(VERSION_1), Some(expected));
    }

    #[test]
    fn only_a_lagging_manifest_forgets_its_oldest_segments() {
        for may_lag in [false, true] {
            let mut manifest = Manifest::parse(VERSION_2).unwrap();
            manifest.may_lag = may_lag;
            assert_eq!(Manifest::parse(&manifest.write()).as_ref(), Some(&manifest));
            manifest.unlist_deleted(Offset(30));
            assert_eq!(manifest.segments.len(), if may_lag { 1 } else { 2 });
        }
    }
}
