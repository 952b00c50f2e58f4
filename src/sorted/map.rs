//! An ordered map: a vector of entries, and their [`Order`].
#![allow(missing_docs, reason = "the methods behave as those of `BTreeMap`")]

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::ops::{Bound, Index, RangeBounds};

use super::order::{Order, Place, Slots, Target};

/// A map that shrinks keeps the memory for this many entries.
const KEPT_CAPACITY: usize = 16;

/// A replacement for `BTreeMap` with much less code for each pair of types.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// In any order. An index here is a slot.
    entries: Vec<(K, V)>,
    /// Lists each slot once, by increasing key.
    order: Order,
}

impl<K, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        Self {
            entries: Vec::new(),
            order: Order::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn clear(&mut self) {
        self.order.clear();
        self.entries.clear();
        self.entries.shrink_to(KEPT_CAPACITY);
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        self.between(Place::FIRST, self.order.end())
    }

    /// Takes linear time, even if the caller stops early.
    pub fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = (&K, &mut V)> {
        self.arrange();
        self.entries.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> Values<'_, K, V> {
        self.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub fn into_keys(self) -> IntoKeys<K, V> {
        self.into_iter().map(|(key, _)| key)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    fn between(&self, front: Place, back: Place) -> Iter<'_, K, V> {
        Iter {
            entries: &self.entries,
            slots: self.order.between(front, back),
        }
    }

    /// Sorts the vector of entries.
    fn arrange(&mut self) {
        self.order.arrange(&mut |a, b| self.entries.swap(a, b));
    }

    fn value_at(&mut self, place: Place) -> &mut V {
        &mut self.entries[self.order.slot(place)].1
    }

    fn insert_at(&mut self, place: Place, key: K, value: V) -> &mut V {
        let slot = self.entries.len();
        self.entries.push((key, value));
        self.order.insert(place, slot);
        &mut self.entries[slot].1
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let place = self.search(key).ok()?;
        Some(&self.entries[self.order.slot(place)].1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let place = self.search(key).ok()?;
        Some(self.value_at(place))
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(place) => Some(std::mem::replace(self.value_at(place), value)),
            Err(place) => {
                self.insert_at(place, key, value);
                None
            }
        }
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { map: self, key }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let place = self.search(key).ok()?;
        let ((_, value), _) = self.remove_at(place);
        Some(value)
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.remove_at(Place::FIRST).0)
    }

    /// A range whose start is beyond its end is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let front = match range.start_bound() {
            Bound::Included(key) => self.order.before(&self.target(key)),
            Bound::Excluded(key) => self.order.after(&self.target(key)),
            Bound::Unbounded => Place::FIRST,
        };
        let back = match range.end_bound() {
            Bound::Included(key) => self.order.after(&self.target(key)),
            Bound::Excluded(key) => self.order.before(&self.target(key)),
            Bound::Unbounded => self.order.end(),
        };
        self.between(front, back)
    }

    /// Unlike that of `BTreeMap`, this removes the entries before it returns.
    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut is_wanted: impl FnMut(&K, &mut V) -> bool,
    ) -> std::vec::IntoIter<(K, V)> {
        let candidates = self.range(range).slots;
        let mut place = candidates.front;
        let mut extracted = Vec::new();
        for _ in 0..candidates.count() {
            let (key, value) = &mut self.entries[self.order.slot(place)];
            if is_wanted(key, value) {
                let (entry, following) = self.remove_at(place);
                extracted.push(entry);
                place = following;
            } else {
                place = self.order.next(place);
            }
        }
        extracted.into_iter()
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.extract_if(.., |key, value| !keep(key, value));
    }

    #[must_use]
    pub fn split_off(&mut self, from: &K) -> Self {
        self.extract_if(from.., |_, _| true).collect()
    }

    /// Returns the entry, and the place of the following one. The vector's last entry moves into the free slot.
    fn remove_at(&mut self, place: Place) -> ((K, V), Place) {
        let slot = self.order.slot(place);
        let last = self.entries.len() - 1;
        if slot != last {
            let moved = self.order.before(&self.target(&self.entries[last].0));
            debug_assert_eq!(self.order.slot(moved), last);
            self.order.set_slot(moved, slot);
        }
        let following = self.order.remove(place);
        let entry = self.entries.swap_remove(slot);
        if self.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to(KEPT_CAPACITY.max(2 * self.len()));
        }
        (entry, following)
    }

    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        self.order.search(&self.target(key))
    }

    fn target<'a, Q: ?Sized>(&'a self, key: &'a Q) -> KeyTarget<'a, K, V, Q> {
        KeyTarget {
            entries: &self.entries,
            key,
        }
    }
}

struct KeyTarget<'a, K, V, Q: ?Sized> {
    entries: &'a [(K, V)],
    key: &'a Q,
}

impl<K: Borrow<Q>, V, Q: Ord + ?Sized> Target for KeyTarget<'_, K, V, Q> {
    fn compare(&self, slot: usize) -> Ordering {
        self.entries[slot].0.borrow().cmp(self.key)
    }
}

pub struct Entry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
}

impl<'a, K: Ord, V> Entry<'a, K, V> {
    pub fn and_modify(self, change: impl FnOnce(&mut V)) -> Self {
        if let Some(value) = self.map.get_mut(&self.key) {
            change(value);
        }
        self
    }

    /// Inserts nothing if `create` fails.
    pub fn or_try_insert_with<E>(
        self,
        create: impl FnOnce() -> Result<V, E>,
    ) -> Result<&'a mut V, E> {
        match self.map.search(&self.key) {
            Ok(place) => Ok(self.map.value_at(place)),
            Err(place) => Ok(self.map.insert_at(place, self.key, create()?)),
        }
    }

    pub fn or_insert_with(self, create: impl FnOnce() -> V) -> &'a mut V {
        match self.map.search(&self.key) {
            Ok(place) => self.map.value_at(place),
            Err(place) => self.map.insert_at(place, self.key, create()),
        }
    }

    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

pub struct Iter<'a, K, V> {
    entries: &'a [(K, V)],
    slots: Slots<'a>,
}

pub(super) type Keys<'a, K, V> = std::iter::Map<Iter<'a, K, V>, fn((&'a K, &'a V)) -> &'a K>;
type Values<'a, K, V> = std::iter::Map<Iter<'a, K, V>, fn((&'a K, &'a V)) -> &'a V>;
pub(super) type IntoKeys<K, V> = std::iter::Map<std::vec::IntoIter<(K, V)>, fn((K, V)) -> K>;

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self {
            entries: self.entries,
            slots: self.slots.clone(),
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let (key, value) = &self.entries[self.slots.next()?];
        Some((key, value))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let (key, value) = &self.entries[self.slots.next_back()?];
        Some((key, value))
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(mut self) -> Self::IntoIter {
        self.arrange();
        self.entries.into_iter()
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the caller knows that the key exists")
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}
