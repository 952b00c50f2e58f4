//! The *gaps* of a partition: ranges in which every key is deleted, so that a scan can skip their entries.
//!
//! The tombstones themselves stay in the index, because gets and conditions need their offsets.
//!
//! The bounds of a gap name keys, and a run inherits its gaps from the earlier runs. A name must not outlast the entries of its key,
//! so the upkeep rebuilds the runs from [`first_with_removed_key`] on.
//!
//! - A run stores the 256 largest gaps as of its end. Its builder follows the deleted keys from the earlier gaps, from those that
//!   scans have found, and from a sample of its tombstones. A merge keeps the gaps of its last run.
//! - In memory, a value that joins the tail splits its gap. A scan that has read 32 entries of deleted keys in a row adds a gap. That
//!   excludes a key whose tombstone still waits for its sync, because other callers see its value.
//! - If a key may be in several partitions, scans use no gaps: a tombstone in one partition can hide a value in another.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use super::merge::Merged;
use super::range::{Span, after_stem, stem_of_bound};
use super::run::Run;
use super::{Direction, Outcome};
use crate::format::key_index::{Gap, stem_of};

/// Fewer entries are as cheap to read as to skip.
pub(super) const GAP_ENTRIES_MIN: u64 = 32;
/// A run stores only its largest gaps, because a load reads all footers and the next run checks each gap again.
pub(super) const STORED_GAPS_MAX: usize = 256;
const STORED_GAP_BYTES_MAX: usize = 32 << 10;

/// Gaps that do not overlap, by their start. Each covers either all entries of a key or none.
#[derive(Clone, Default)]
pub(super) struct Gaps(BTreeMap<Vec<u8>, Gap>);

impl Gaps {
    pub(super) fn of<'a>(gaps: impl IntoIterator<Item = &'a Gap>) -> Self {
        let by_start = gaps.into_iter().map(|gap| (gap.from.clone(), gap.clone()));
        Self(by_start.collect())
    }

    pub(super) fn holding(&self, sort_key: &[u8]) -> Option<&Gap> {
        let mut earlier = self.0.range::<[u8], _>((Unbounded, Included(sort_key)));
        let (_, gap) = earlier.next_back()?;
        (*sort_key < *gap.below).then_some(gap)
    }

    /// The gaps that overlap `span`, in order.
    pub(super) fn within<'a>(&'a self, span: &'a Span) -> impl DoubleEndedIterator<Item = &'a Gap> {
        let gaps = (!span.is_empty()).then(|| {
            let later = (Excluded(&*span.from), span.bounds().1);
            let later = self.0.range::<[u8], _>(later).map(|(_, gap)| gap);
            self.holding(&span.from).into_iter().chain(later)
        });
        gaps.into_iter().flatten()
    }

    /// Adds a gap, and joins it with those that it overlaps.
    pub(super) fn insert(&mut self, mut gap: Gap) {
        let span = Span::of_gap(&gap);
        let overlapped: Vec<_> = self.within(&span).map(|old| old.from.clone()).collect();
        for old in overlapped.iter().filter_map(|from| self.0.remove(from)) {
            gap.from = gap.from.min(old.from);
            gap.below = gap.below.max(old.below);
            gap.entries = gap.entries.max(old.entries);
        }
        self.0.insert(gap.from.clone(), gap);
    }

    /// Takes a key out of its gap, if it is in one.
    pub(super) fn exclude(&mut self, stem: &[u8]) {
        let Some(gap) = self.holding(stem).cloned() else {
            return;
        };
        self.0.remove(&gap.from);
        // Either part may have nearly all entries, so neither is dropped.
        let entries = (gap.entries / 2).max(GAP_ENTRIES_MIN);
        for (from, below) in [(gap.from, stem.to_vec()), (after_stem(stem), gap.below)] {
            if from < below {
                let part = Gap {
                    from,
                    below,
                    entries,
                };
                self.0.insert(part.from.clone(), part);
            }
        }
    }
}

/// Those of the `gaps` that a run stores, in order.
pub(super) fn largest(mut gaps: Vec<Gap>) -> Vec<Gap> {
    gaps.sort_by_key(|gap| Reverse(gap.entries));
    let mut bytes_left = STORED_GAP_BYTES_MAX;
    gaps.retain(|gap| {
        let left = bytes_left.checked_sub(gap.from.len() + gap.below.len());
        left.inspect(|left| bytes_left = *left).is_some()
    });
    gaps.truncate(STORED_GAPS_MAX);
    gaps.sort_by(|a, b| a.from.cmp(&b.from));
    gaps
}

/// The index of the first of the `runs` with a gap whose bound names a key that none of them has an entry for.
pub(super) fn first_with_removed_key(runs: &[Arc<Run>]) -> Outcome<Option<usize>> {
    let mut first_runs = BTreeMap::new();
    let mut entries = Merged::new(Direction::Forward);
    for (index, run) in runs.iter().enumerate() {
        let gaps = run.footer.gaps.iter();
        for bound in gaps.flat_map(|gap| [&gap.from, &gap.below]) {
            first_runs.entry(stem_of_bound(bound)).or_insert(index);
        }
        entries.add((), Box::new(run.read(Span::default())))?;
    }
    let mut found = Vec::new();
    for (stem, index) in first_runs {
        entries.skip_to(stem)?;
        let next = entries.peek();
        if next.is_none_or(|next| stem_of(&next.sort_key) != stem) {
            found.push(index);
        }
    }
    Ok(found.into_iter().min())
}
