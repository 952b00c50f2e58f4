//! Reads several sorted sources of entries as one.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::Outcome;
use crate::format::key_index::Locator;

/// A skip reads so many entries of a source before it seeks, because a seek in a run reads a block again.
const STEPS_BEFORE_SEEK: u64 = 16;

/// Entries in ascending order of their sort keys.
pub(super) trait Sorted {
    /// Writes the next sort key, and returns its locator. It is not called again after `None`.
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>>;

    /// Continues at `sort_key`, which is above the last one that it has returned.
    fn seek(&mut self, sort_key: &[u8]);
}

impl<K: AsRef<[u8]>> Sorted for std::slice::Iter<'_, (K, Locator)> {
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>> {
        Ok(Iterator::next(self).map(|(next, locator)| {
            next.as_ref().clone_into(sort_key);
            *locator
        }))
    }

    fn seek(&mut self, sort_key: &[u8]) {
        let rest = self.as_slice();
        *self = rest[rest.partition_point(|(key, _)| key.as_ref() < sort_key)..].iter();
    }
}

/// The next entry of a source.
pub(super) struct Head<'a, T> {
    pub(super) sort_key: Vec<u8>,
    pub(super) locator: Locator,
    /// What the source was added with.
    pub(super) tag: T,
    rest: Box<dyn Sorted + 'a>,
}

impl<T> Head<'_, T> {
    /// Returns false at the end of the source.
    fn advance(&mut self) -> Outcome<bool> {
        let next = self.rest.next(&mut self.sort_key)?;
        Ok(next.inspect(|locator| self.locator = *locator).is_some())
    }
}

/// The lowest sort key is the greatest, so that it is the top of a heap.
impl<T> Ord for Head<'_, T> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.sort_key.cmp(&self.sort_key)
    }
}

impl<T> PartialOrd for Head<'_, T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for Head<'_, T> {
    fn eq(&self, other: &Self) -> bool {
        self.sort_key == other.sort_key
    }
}

impl<T> Eq for Head<'_, T> {}

pub(super) struct Merged<'a, T>(BinaryHeap<Head<'a, T>>);

impl<'a, T> Merged<'a, T> {
    pub(super) fn new() -> Self {
        Self(BinaryHeap::new())
    }

    pub(super) fn add(&mut self, tag: T, mut source: impl Sorted + 'a) -> Outcome<()> {
        let mut sort_key = Vec::new();
        if let Some(locator) = source.next(&mut sort_key)? {
            self.0.push(Head {
                sort_key,
                locator,
                tag,
                rest: Box::new(source),
            });
        }
        Ok(())
    }

    pub(super) fn peek(&self) -> Option<&Head<'a, T>> {
        self.0.peek()
    }

    pub(super) fn advance(&mut self) -> Outcome<()> {
        if let Some(mut top) = self.0.peek_mut()
            && !top.advance()?
        {
            PeekMut::pop(top);
        }
        Ok(())
    }

    /// Moves past the entries before `sort_key`. Returns their number, unless they were too many to read.
    pub(super) fn skip_to(&mut self, sort_key: &[u8]) -> Outcome<Option<u64>> {
        let mut passed = Some(0);
        while let Some(mut top) = self.0.peek_mut().filter(|top| *top.sort_key < *sort_key) {
            let mut steps = 0;
            let mut has_entry = true;
            while has_entry && *top.sort_key < *sort_key {
                if steps == STEPS_BEFORE_SEEK {
                    top.rest.seek(sort_key);
                    passed = None;
                }
                has_entry = top.advance()?;
                steps += 1;
            }
            passed = passed.map(|passed| passed + steps);
            if !has_entry {
                PeekMut::pop(top);
            }
        }
        Ok(passed)
    }
}
