//! Reads several sorted sources of entries as one.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::Outcome;
use crate::format::key_index::Locator;

/// Entries in ascending order of their sort keys.
pub(super) trait Sorted {
    /// Writes the next sort key, and returns its locator. It is not called again after `None`.
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>>;
}

impl Sorted for std::slice::Iter<'_, (Vec<u8>, Locator)> {
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>> {
        Ok(Iterator::next(self).map(|(next, locator)| {
            sort_key.clone_from(next);
            *locator
        }))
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
        if let Some(mut top) = self.0.peek_mut() {
            let head = &mut *top;
            match head.rest.next(&mut head.sort_key)? {
                Some(locator) => head.locator = locator,
                None => drop(PeekMut::pop(top)),
            }
        }
        Ok(())
    }
}
