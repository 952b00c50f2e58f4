//! The in-memory entries of an index, and the result of searching an index.
//!
//! [`Entries`] is append-only. It consists of the entries that it was created with, followed by those that were pushed later.

use once_cell::race::OnceBox;

use crate::format::offset_index::floor;

/// The result of an index search: the entries around the partition point, which is the first entry that fails the predicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Around<T> {
    /// The last entry that satisfies the predicate.
    pub(super) before: Option<T>,
    /// The first entry that fails the predicate.
    pub(super) at: Option<T>,
    /// The entry after `at`.
    pub(super) next: Option<T>,
}

impl<T: Copy> Around<T> {
    /// Searches a slice. The entries that satisfy `is_before` must precede all others.
    pub(super) fn within(entries: &[T], is_before: impl Fn(&T) -> bool) -> Self {
        Self::among(entries.len(), |i| entries.get(i).copied(), is_before)
    }

    /// Searches the first `count` entries. `entry` returns the entry with a given number.
    fn among(
        count: usize,
        entry: impl Fn(usize) -> Option<T>,
        is_before: impl Fn(&T) -> bool,
    ) -> Self {
        // A binary search for the number of the last entry that satisfies the predicate.
        let last = floor(count, |i| entry(i).is_some_and(|entry| is_before(&entry)));
        let partition_point = last.map_or(0, |i| i + 1);
        let entry = |i| if i < count { entry(i) } else { None };
        Self {
            before: last.and_then(entry),
            at: entry(partition_point),
            next: entry(partition_point + 1),
        }
    }

    /// Converts each entry with `decode`.
    #[inline]
    pub(super) fn decoded<E>(self, decode: impl Fn(&T) -> Option<E>) -> Around<E> {
        Around {
            before: self.before.as_ref().and_then(&decode),
            at: self.at.as_ref().and_then(&decode),
            next: self.next.as_ref().and_then(&decode),
        }
    }
}

/// The entries of one index, in order. One thread appends entries while any number of threads read them without a lock.
#[derive(Debug)]
pub(super) struct Entries<T> {
    loaded: Box<[T]>,
    /// The entries that were pushed after loading. The first push allocates this vector, because even an empty `boxcar::Vec` takes half
    /// a kilobyte, and most logs of a directory are idle.
    added: OnceBox<boxcar::Vec<T>>,
}

impl<T: Copy> Entries<T> {
    pub(super) fn new(loaded: impl IntoIterator<Item = T>) -> Self {
        Self {
            loaded: loaded.into_iter().collect(),
            added: OnceBox::new(),
        }
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        self.loaded.len() + self.added.get().map_or(0, boxcar::Vec::count)
    }

    #[inline]
    pub(super) fn get(&self, i: usize) -> Option<T> {
        match i.checked_sub(self.loaded.len()) {
            None => self.loaded.get(i).copied(),
            Some(i) => self.added.get()?.get(i).copied(),
        }
    }

    /// Searches the entries as [`Around::within`] does. Entries that are added during the search are ignored.
    pub(super) fn around(&self, is_before: impl Fn(&T) -> bool) -> Around<T> {
        let count = self.count();
        // Nothing was pushed, so the slice can be searched directly.
        if count == self.loaded.len() {
            return Around::within(&self.loaded, is_before);
        }
        Around::among(count, |i| self.get(i), is_before)
    }

    pub(super) fn last(&self) -> Option<T> {
        self.get(self.count().checked_sub(1)?)
    }

    pub(super) fn push(&self, entry: T) {
        self.added.get_or_init(Box::default).push(entry);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = T> {
        let added = self.added.get().into_iter().flat_map(|added| added.iter());
        self.loaded
            .iter()
            .copied()
            .chain(added.map(|(_, entry)| *entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loaded_and_pushed_entries_form_one_sequence() {
        for loaded in 0..3_usize {
            let entries = Entries::new(0..loaded);
            assert_eq!(entries.last(), loaded.checked_sub(1));
            for n in loaded..loaded + 100 {
                entries.push(n);
                assert_eq!((entries.last(), entries.count()), (Some(n), n + 1));
            }
            assert!(entries.iter().eq(0..loaded + 100));
            assert!((0..loaded + 100).all(|n| entries.get(n) == Some(n)));
            assert_eq!(entries.get(loaded + 100), None);
            let all: Vec<_> = entries.iter().collect();
            for target in 0..loaded + 102 {
                let is_before = |n: &usize| *n < target;
                assert_eq!(entries.around(is_before), Around::within(&all, is_before));
            }
        }
    }
}
