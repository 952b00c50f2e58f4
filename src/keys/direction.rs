//! The two orders in which a lookup can read.
//!
//! A *cut* is a position between sort keys, named by a byte string: the lower sort keys are on one side, and all others on the other.
//! The bounds of spans and gaps are cuts, so they mean the same in both directions.

use std::cmp::Ordering;

use super::range::after_stem;
use crate::format::key_index::Gap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// From the lowest key or offset to the highest.
    Forward,
    Reverse,
}

impl Direction {
    pub(crate) fn reverse_if(is_reverse: bool) -> Self {
        if is_reverse {
            Self::Reverse
        } else {
            Self::Forward
        }
    }

    pub(super) fn opposite(self) -> Self {
        Self::reverse_if(self == Self::Forward)
    }

    /// Takes the item that comes first in this direction.
    pub(super) fn next<I: DoubleEndedIterator>(self, ascending: &mut I) -> Option<I::Item> {
        match self {
            Self::Forward => ascending.next(),
            Self::Reverse => ascending.next_back(),
        }
    }

    /// The items in this direction.
    pub(super) fn order<I: DoubleEndedIterator>(
        self,
        mut ascending: I,
    ) -> impl Iterator<Item = I::Item> {
        std::iter::from_fn(move || self.next(&mut ascending))
    }

    /// The one that comes first is the greater, so that it is the top of a heap.
    pub(super) fn priority(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Self::Forward => other.cmp(one),
            Self::Reverse => one.cmp(other),
        }
    }

    /// Whether a reader reaches `sort_key` before `cut`.
    pub(super) fn is_before(self, sort_key: &[u8], cut: &[u8]) -> bool {
        (sort_key < cut) == (self == Self::Forward)
    }

    /// The cut at which a reader reaches the entries of a key.
    pub(super) fn before_key(self, stem: &[u8]) -> Vec<u8> {
        match self {
            Self::Forward => stem.to_vec(),
            Self::Reverse => after_stem(stem),
        }
    }

    /// The cut at which a reader leaves the entries of a key.
    pub(super) fn after_key(self, stem: &[u8]) -> Vec<u8> {
        self.opposite().before_key(stem)
    }

    /// The cut at which a reader reaches a gap.
    pub(super) fn before_gap(self, gap: &Gap) -> &[u8] {
        match self {
            Self::Forward => &gap.from,
            Self::Reverse => &gap.below,
        }
    }

    /// The cut at which a reader leaves a gap.
    pub(super) fn after_gap(self, gap: &Gap) -> &[u8] {
        self.opposite().before_gap(gap)
    }
}
