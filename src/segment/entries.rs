//! The entries of one index, and the result of searching an index.
//!
//! [`Entries`] is append-only. It consists of the *loaded* entries, which come from a file, followed by those that were *added* since.

use once_cell::race::OnceBox;

use super::index_file::IndexFile;
use crate::error::Result;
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
    pub(super) fn search_slice(entries: &[T], is_before: impl Fn(&T) -> bool) -> Self {
        Self::search(entries.len(), |i| entries.get(i).copied(), is_before)
    }

    /// Searches the first `count` entries. `entry` returns the entry with a given number.
    fn search(
        count: usize,
        entry: impl Fn(usize) -> Option<T>,
        is_before: impl Fn(&T) -> bool,
    ) -> Self {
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

/// The entries of one index, in order. One thread adds entries while any number of threads search them.
#[derive(Debug)]
pub(super) struct Entries<const N: usize> {
    loaded: IndexFile<N>,
    /// The first push allocates this vector, because even an empty `boxcar::Vec` takes half a kilobyte, and most logs of a directory
    /// are idle.
    added: OnceBox<boxcar::Vec<[u8; N]>>,
}

impl<const N: usize> Entries<N> {
    pub(super) fn new(loaded: IndexFile<N>) -> Self {
        Self {
            loaded,
            added: OnceBox::new(),
        }
    }

    pub(super) fn loaded(&self) -> &IndexFile<N> {
        &self.loaded
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        self.loaded.count() + self.added_count()
    }

    #[inline]
    pub(super) fn added_count(&self) -> usize {
        self.added.get().map_or(0, boxcar::Vec::count)
    }

    #[inline]
    fn added(&self, i: usize) -> Option<[u8; N]> {
        self.added.get()?.get(i).copied()
    }

    /// Returns a copy of the added entries, without the first `skipped`.
    pub(super) fn added_after(&self, skipped: usize) -> Vec<[u8; N]> {
        let numbers = skipped..self.added_count();
        let mut entries = Vec::with_capacity(numbers.len() + 1);
        entries.extend(numbers.map_while(|i| self.added(i)));
        entries
    }

    /// Searches the entries as [`Around::search_slice`] does. Entries that are added during the search are ignored.
    pub(super) fn around(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        let added = Around::search(self.added_count(), |i| self.added(i), &is_before);
        if added.before.is_some() {
            return Ok(added);
        }
        // If the result reaches the end of the loaded entries, the first added ones continue it.
        let mut found = self.loaded.around(&is_before)?;
        if found.at.is_none() {
            (found.at, found.next) = (added.at, added.next);
        } else if found.next.is_none() {
            found.next = added.at;
        }
        Ok(found)
    }

    pub(super) fn last(&self) -> Option<[u8; N]> {
        match self.added_count().checked_sub(1) {
            Some(last) => self.added(last),
            None => self.loaded.last(),
        }
    }

    pub(super) fn push(&self, entry: [u8; N]) {
        self.added.get_or_init(Box::default).push(entry);
    }

    /// Returns a copy of all entries.
    pub(super) fn to_vec(&self) -> Result<Vec<[u8; N]>> {
        let mut all = self.loaded.to_vec()?;
        all.reserve_exact(self.added_count() + 1);
        all.extend((0..self.added_count()).map_while(|i| self.added(i)));
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loaded_and_pushed_entries_form_one_sequence() {
        for loaded in 0..4_u8 {
            let mut all: Vec<_> = (0..loaded).map(|n| [n]).collect();
            let entries = Entries::new(IndexFile::in_memory(all.as_flattened()));
            for n in loaded..loaded + 100 {
                assert_eq!(entries.last(), all.last().copied());
                assert_eq!(entries.count(), all.len());
                assert_eq!(entries.to_vec().unwrap(), all);
                for target in 0..n + 2 {
                    let is_before = |entry: &[u8; 1]| entry[0] < target;
                    let found = entries.around(is_before).unwrap();
                    assert_eq!(found, Around::search_slice(&all, is_before));
                }
                entries.push([n]);
                all.push([n]);
            }
            assert_eq!(entries.added_after(98), all[all.len() - 2..]);
        }
    }
}
