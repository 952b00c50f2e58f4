//! Reads several sorted sources of entries as one.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::{Direction, Outcome};
use crate::format::key_index::Locator;

/// A skip reads so many entries of a source before it seeks, because a seek in a run reads a block again.
const STEPS_BEFORE_SEEK: u64 = 16;

/// Entries in the order of their sort keys, in one direction.
pub(super) trait Sorted {
    /// Writes the next sort key, and returns its locator. It is not called again after `None`.
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>>;

    /// Continues at `cut`, which comes after the last entry that it has returned. `direction` is its own.
    fn seek(&mut self, cut: &[u8], direction: Direction);
}

impl<K: AsRef<[u8]>> Sorted for std::slice::Iter<'_, (K, Locator)> {
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>> {
        Ok(Iterator::next(self).map(|(next, locator)| {
            next.as_ref().clone_into(sort_key);
            *locator
        }))
    }

    fn seek(&mut self, cut: &[u8], direction: Direction) {
        let rest = self.as_slice();
        let passed = rest.partition_point(|(key, _)| direction.is_before(key.as_ref(), cut));
        *self = rest[passed..].iter();
    }
}

/// The next entry of a source.
pub(super) struct Head<'a, T> {
    pub(super) sort_key: Vec<u8>,
    pub(super) locator: Locator,
    /// What the source was added with.
    pub(super) tag: T,
    rest: Box<dyn Sorted + 'a>,
    direction: Direction,
}

impl<T> Head<'_, T> {
    /// Returns false at the end of the source.
    fn advance(&mut self) -> Outcome<bool> {
        let next = self.rest.next(&mut self.sort_key)?;
        Ok(next.inspect(|locator| self.locator = *locator).is_some())
    }
}

impl<T> Ord for Head<'_, T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.direction.priority(&self.sort_key, &other.sort_key)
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

pub(super) struct Merged<'a, T> {
    heads: BinaryHeap<Head<'a, T>>,
    /// That of every source.
    pub(super) direction: Direction,
}

impl<'a, T> Merged<'a, T> {
    pub(super) fn new(direction: Direction) -> Self {
        Self {
            heads: BinaryHeap::new(),
            direction,
        }
    }

    pub(super) fn add(&mut self, tag: T, mut source: Box<dyn Sorted + 'a>) -> Outcome<()> {
        let mut sort_key = Vec::new();
        if let Some(locator) = source.next(&mut sort_key)? {
            self.heads.push(Head {
                sort_key,
                locator,
                tag,
                rest: source,
                direction: self.direction,
            });
        }
        Ok(())
    }

    pub(super) fn peek(&self) -> Option<&Head<'a, T>> {
        self.heads.peek()
    }

    pub(super) fn advance(&mut self) -> Outcome<()> {
        if let Some(mut top) = self.heads.peek_mut()
            && !top.advance()?
        {
            PeekMut::pop(top);
        }
        Ok(())
    }

    /// Moves past the entries before `cut`. Returns their number, unless they were too many to read.
    pub(super) fn skip_to(&mut self, cut: &[u8]) -> Outcome<Option<u64>> {
        let direction = self.direction;
        let is_before = |head: &Head<'a, T>| direction.is_before(&head.sort_key, cut);
        let mut passed = Some(0);
        while let Some(mut top) = self.heads.peek_mut().filter(|top| is_before(top)) {
            let mut steps = 0;
            let mut has_entry = true;
            while has_entry && is_before(&top) {
                if steps == STEPS_BEFORE_SEEK {
                    top.rest.seek(cut, direction);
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
