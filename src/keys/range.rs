//! Ranges of keys, as callers state them and as the index compares them.

use std::ops::Range;

use super::Direction;
use crate::format::key_index::{Gap, put_offset, put_prefix, put_stem};
use crate::types::Offset;

/// Selects the keys that match every field. Keys compare as unsigned bytes, and the default selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyRange {
    /// What they start with.
    pub prefix: Vec<u8>,
    /// The lowest key.
    pub start: Option<Vec<u8>>,
    /// The key before which the range ends.
    pub end: Option<Vec<u8>>,
    /// The key after which it starts. To resume a scan, pass the last key that it has returned. A reverse scan continues below it.
    pub after: Option<Vec<u8>>,
}

impl KeyRange {
    /// The keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        Self {
            prefix: prefix.into(),
            ..Self::default()
        }
    }
}

/// A range of sort keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Span {
    pub(super) from: Vec<u8>,
    pub(super) below: Option<Vec<u8>>,
}

fn escaped(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_prefix(&mut out, key);
    out
}

pub(super) fn stem(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 16);
    put_stem(&mut out, key);
    out
}

/// Sorts after the entries with this stem, and before those of any later key.
pub(super) fn after_stem(stem: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(stem.len() + 1);
    set_after_stem(&mut out, stem);
    out
}

/// As [`after_stem`], into an existing buffer.
pub(super) fn set_after_stem(out: &mut Vec<u8>, stem: &[u8]) {
    out.clear();
    out.extend_from_slice(stem);
    out.push(0xff);
}

/// The stem in the bound of a gap, which is a stem or the result of [`after_stem`].
pub(super) fn stem_of_bound(bound: &[u8]) -> &[u8] {
    bound.strip_suffix(&[0xff]).unwrap_or(bound)
}

/// The lowest byte string above `sort_key`.
pub(super) fn successor(sort_key: &[u8]) -> Vec<u8> {
    [sort_key, &[0]].concat()
}

/// The lowest byte string above all that start with `prefix`, if there is one.
fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

impl Span {
    pub(super) fn of(range: &KeyRange, direction: Direction) -> Self {
        let prefix = escaped(&range.prefix);
        let ends = [after_prefix(&prefix), range.end.as_deref().map(escaped)];
        let start = range.start.as_deref().map(escaped);
        let mut span = Self {
            from: start.into_iter().fold(prefix, Vec::max),
            below: ends.into_iter().flatten().min(),
        };
        if let Some(key) = &range.after {
            span.resume_at(direction.after_key(&stem(key)), direction);
        }
        span
    }

    /// The entries of one key, from the offset `lowest` on.
    pub(super) fn of_key(stem: &[u8], lowest: Offset) -> Self {
        let mut below = Vec::with_capacity(stem.len() + 9);
        below.extend_from_slice(stem);
        put_offset(&mut below, lowest);
        below.push(0);
        Self {
            from: stem.to_vec(),
            below: Some(below),
        }
    }

    /// The entries of one key with these offsets.
    pub(super) fn of_records(stem: &[u8], offsets: &Range<Offset>) -> Self {
        let mut span = Self::of_key(stem, offsets.start);
        put_offset(&mut span.from, offsets.end);
        span.from.push(0);
        span
    }

    pub(super) fn of_gap(gap: &Gap) -> Self {
        Self {
            from: gap.from.clone(),
            below: Some(gap.below.clone()),
        }
    }

    pub(super) fn ends_before(&self, sort_key: &[u8]) -> bool {
        self.below.as_deref().is_some_and(|below| below <= sort_key)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ends_before(&self.from)
    }

    /// Removes what a reader reaches before `cut`.
    pub(super) fn resume_at(&mut self, cut: Vec<u8>, direction: Direction) {
        match direction {
            Direction::Forward if cut > self.from => self.from = cut,
            Direction::Reverse if !self.ends_before(&cut) => self.below = Some(cut),
            _ => {}
        }
    }

    /// Removes what a reader reaches after `cut`.
    pub(super) fn stop_at(&mut self, cut: Vec<u8>, direction: Direction) {
        self.resume_at(cut, direction.opposite());
    }

    /// The cut at which a reader leaves it, if there is one.
    pub(super) fn end(&self, direction: Direction) -> Option<&[u8]> {
        match direction {
            Direction::Forward => self.below.as_deref(),
            Direction::Reverse => Some(&self.from),
        }
    }

    pub(super) fn bounds(&self) -> (std::ops::Bound<&[u8]>, std::ops::Bound<&[u8]>) {
        use std::ops::Bound::{Excluded, Included, Unbounded};
        (
            Included(&self.from),
            self.below.as_deref().map_or(Unbounded, Excluded),
        )
    }
}
