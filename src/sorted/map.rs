//! An ordered map in a list of short sorted chunks.
//!
//! A lookup is two binary searches, and a change moves the entries of one chunk. A single sorted vector would be simpler, but filling it
//! with the partitions of a large broker would take quadratic time.
#![allow(missing_docs, reason = "the methods behave as those of `BTreeMap`")]

use std::borrow::Borrow;
use std::fmt;
use std::ops::{Bound, Index, RangeBounds};

/// A chunk is split when it reaches this length.
const SPLIT_LENGTH: usize = 64;
/// A shorter chunk is merged with a neighbour, so that memory follows the number of entries.
const MIN_LENGTH: usize = SPLIT_LENGTH / 4;

/// A replacement for `BTreeMap` with much less code for each pair of types.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// The keys increase through all chunks. Only a sole chunk may be shorter than [`MIN_LENGTH`]. It stays when it is empty, so that a
    /// map whose entries come and go does not allocate each time.
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    chunk: usize,
    index: usize,
}

impl Place {
    const FIRST: Self = Self { chunk: 0, index: 0 };

    fn following(mut self) -> Self {
        self.index += 1;
        self
    }
}

impl<K, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        Self {
            chunks: Vec::new(),
            len: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Keeps the memory of one chunk.
    pub fn clear(&mut self) {
        self.len = 0;
        self.chunks.truncate(1);
        if let Some(chunk) = self.chunks.first_mut() {
            chunk.clear();
        }
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        self.between(Place::FIRST, self.end())
    }

    pub fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = (&K, &mut V)> {
        let entries = self.chunks.iter_mut().flatten();
        entries.map(|(key, value)| (&*key, value))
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

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.remove_at(Place::FIRST))
    }

    fn end(&self) -> Place {
        Place {
            chunk: self.chunks.len(),
            index: 0,
        }
    }

    /// Carries an index beyond its chunk over to the following chunks. The result is the place of an entry, or the end.
    fn normalized(&self, mut place: Place) -> Place {
        while let Some(chunk) = self.chunks.get(place.chunk)
            && place.index >= chunk.len()
        {
            place.index -= chunk.len();
            place.chunk += 1;
        }
        place
    }

    fn between(&self, front: Place, back: Place) -> Iter<'_, K, V> {
        Iter {
            map: self,
            front: self.normalized(front),
            back: self.normalized(back),
        }
    }

    fn value_at(&mut self, place: Place) -> &mut V {
        &mut self.chunks[place.chunk][place.index].1
    }

    fn insert_at(&mut self, place: Place, key: K, value: V) -> &mut V {
        if self.chunks.is_empty() {
            self.chunks.push(Vec::new());
        }
        self.chunks[place.chunk].insert(place.index, (key, value));
        self.len += 1;
        self.split_if_long(place.chunk);
        self.value_at(self.normalized(place))
    }

    fn remove_at(&mut self, place: Place) -> (K, V) {
        let entry = self.chunks[place.chunk].remove(place.index);
        self.len -= 1;
        if self.chunks.len() > 1 && self.chunks[place.chunk].len() < MIN_LENGTH {
            let left = place.chunk.saturating_sub(1);
            let mut right = self.chunks.remove(left + 1);
            self.chunks[left].append(&mut right);
            self.split_if_long(left);
        }
        entry
    }

    fn split_if_long(&mut self, chunk: usize) {
        let length = self.chunks[chunk].len();
        if length >= SPLIT_LENGTH {
            let right = self.chunks[chunk].split_off(length / 2);
            self.chunks.insert(chunk + 1, right);
        }
    }

    #[cfg(test)]
    pub(super) fn assert_balanced(&self) {
        let least = if self.chunks.len() > 1 { MIN_LENGTH } else { 0 };
        for chunk in &self.chunks {
            assert!((least..SPLIT_LENGTH).contains(&chunk.len()));
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let place = self.search(key).ok()?;
        Some(&self.chunks[place.chunk][place.index].1)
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
        Some(self.remove_at(place).1)
    }

    /// A range whose start is beyond its end is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let front = match range.start_bound() {
            Bound::Included(key) => self.place_before(key),
            Bound::Excluded(key) => self.place_after(key),
            Bound::Unbounded => Place::FIRST,
        };
        let back = match range.end_bound() {
            Bound::Included(key) => self.place_after(key),
            Bound::Excluded(key) => self.place_before(key),
            Bound::Unbounded => self.end(),
        };
        self.between(front, back)
    }

    /// Unlike that of `BTreeMap`, this removes the entries before it returns.
    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut is_wanted: impl FnMut(&K, &mut V) -> bool,
    ) -> std::vec::IntoIter<(K, V)> {
        let candidates = self.range(range);
        let mut place = candidates.front;
        let mut extracted = Vec::new();
        for _ in 0..candidates.count() {
            let (key, value) = &mut self.chunks[place.chunk][place.index];
            if is_wanted(key, value) {
                let removed = place;
                // A merge can move entries into the previous chunk, so the next place is counted from the start of that.
                if place.chunk > 0 {
                    place.chunk -= 1;
                    place.index += self.chunks[place.chunk].len();
                }
                extracted.push(self.remove_at(removed));
            } else {
                place = place.following();
            }
            place = self.normalized(place);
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

    fn place_before<Q: Ord + ?Sized>(&self, key: &Q) -> Place
    where
        K: Borrow<Q>,
    {
        self.search(key).unwrap_or_else(|place| place)
    }

    fn place_after<Q: Ord + ?Sized>(&self, key: &Q) -> Place
    where
        K: Borrow<Q>,
    {
        match self.search(key) {
            Ok(place) => place.following(),
            Err(place) => place,
        }
    }

    /// Returns the place of a key, or as the error the place at which to insert it.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        let [_, later @ ..] = &self.chunks[..] else {
            return Err(Place::FIRST);
        };
        let chunk = later.partition_point(|chunk| chunk[0].0.borrow().cmp(key).is_le());
        match self.chunks[chunk].binary_search_by(|(other, _)| other.borrow().cmp(key)) {
            Ok(index) => Ok(Place { chunk, index }),
            Err(index) => Err(Place { chunk, index }),
        }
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

/// The entries from `front` up to, but not including, `back`. Both places are normalized.
pub struct Iter<'a, K, V> {
    map: &'a SortedMap<K, V>,
    front: Place,
    back: Place,
}

pub(super) type Keys<'a, K, V> = std::iter::Map<Iter<'a, K, V>, fn((&'a K, &'a V)) -> &'a K>;
type Values<'a, K, V> = std::iter::Map<Iter<'a, K, V>, fn((&'a K, &'a V)) -> &'a V>;
pub(super) type IntoKeys<K, V> = std::iter::Map<std::vec::IntoIter<(K, V)>, fn((K, V)) -> K>;

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        let (key, value) = &self.map.chunks[self.front.chunk][self.front.index];
        self.front = self.map.normalized(self.front.following());
        Some((key, value))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        if self.back.index == 0 {
            self.back.chunk -= 1;
            self.back.index = self.map.chunks[self.back.chunk].len();
        }
        self.back.index -= 1;
        let (key, value) = &self.map.chunks[self.back.chunk][self.back.index];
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

    fn into_iter(self) -> Self::IntoIter {
        let mut chunks = self.chunks.into_iter();
        let mut entries = chunks.next().unwrap_or_default();
        for mut chunk in chunks {
            entries.append(&mut chunk);
        }
        entries.into_iter()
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
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}
