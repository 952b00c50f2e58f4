//! The order of a map's entries, as a list of their slots. Nothing here is generic, so all maps share this code.
//!
//! The list is kept in short chunks: a lookup is two binary searches, and a change moves the slots of one chunk. A single vector would
//! be simpler, but filling it with the partitions of a large broker would take quadratic time.

use std::cmp::Ordering;

use super::sort::permute;

/// A chunk is split when it reaches this length.
const SPLIT_LENGTH: usize = 128;
/// A shorter chunk is merged with a neighbour, so that memory follows the number of entries.
const MIN_LENGTH: usize = SPLIT_LENGTH / 4;

/// What a search looks for.
pub(super) trait Target {
    /// How the key in a slot compares with this.
    fn compare(&self, slot: usize) -> Ordering;
}

#[derive(Clone)]
pub(super) struct Order {
    /// Only a sole chunk may be shorter than [`MIN_LENGTH`]. It stays when it is empty, so that a map whose entries come and go does not
    /// allocate each time.
    chunks: Vec<Vec<usize>>,
}

/// A position in the order. It is valid until the next insertion or removal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    chunk: usize,
    index: usize,
}

impl Place {
    pub(super) const FIRST: Self = Self { chunk: 0, index: 0 };
}

impl Order {
    pub(super) const fn new() -> Self {
        Self { chunks: Vec::new() }
    }

    pub(super) fn clear(&mut self) {
        self.chunks.truncate(1);
        if let Some(chunk) = self.chunks.first_mut() {
            chunk.clear();
        }
    }

    /// Returns the place of a key, or as the error the place at which to insert it.
    #[inline(never)]
    pub(super) fn search(&self, target: &dyn Target) -> Result<Place, Place> {
        let [_, later @ ..] = &self.chunks[..] else {
            return Err(Place::FIRST);
        };
        let chunk = later.partition_point(|chunk| target.compare(chunk[0]).is_le());
        match self.chunks[chunk].binary_search_by(|slot| target.compare(*slot)) {
            Ok(index) => Ok(Place { chunk, index }),
            Err(index) => Err(Place { chunk, index }),
        }
    }

    pub(super) fn before(&self, target: &dyn Target) -> Place {
        self.search(target).unwrap_or_else(|place| place)
    }

    pub(super) fn after(&self, target: &dyn Target) -> Place {
        match self.search(target) {
            Ok(place) => self.next(place),
            Err(place) => place,
        }
    }

    pub(super) fn end(&self) -> Place {
        Place {
            chunk: self.chunks.len(),
            index: 0,
        }
    }

    pub(super) fn next(&self, mut place: Place) -> Place {
        place.index += 1;
        self.normalized(place)
    }

    pub(super) fn slot(&self, place: Place) -> usize {
        self.chunks[place.chunk][place.index]
    }

    pub(super) fn set_slot(&mut self, place: Place, slot: usize) {
        self.chunks[place.chunk][place.index] = slot;
    }

    #[inline(never)]
    pub(super) fn between(&self, front: Place, back: Place) -> Slots<'_> {
        Slots {
            order: self,
            front: self.normalized(front),
            back: self.normalized(back),
        }
    }

    #[inline(never)]
    pub(super) fn insert(&mut self, place: Place, slot: usize) {
        if self.chunks.is_empty() {
            self.chunks = vec![Vec::new()];
        }
        self.chunks[place.chunk].insert(place.index, slot);
        self.split_if_long(place.chunk);
    }

    /// Returns the place of the following slot.
    #[inline(never)]
    pub(super) fn remove(&mut self, mut place: Place) -> Place {
        self.chunks[place.chunk].remove(place.index);
        if self.chunks.len() > 1 && self.chunks[place.chunk].len() < MIN_LENGTH {
            if place.chunk > 0 {
                place.chunk -= 1;
                place.index += self.chunks[place.chunk].len();
            }
            let mut right = self.chunks.remove(place.chunk + 1);
            self.chunks[place.chunk].append(&mut right);
            self.split_if_long(place.chunk);
        }
        self.normalized(place)
    }

    /// Has `swap` move the entries until each slot equals its position in the order.
    #[inline(never)]
    pub(super) fn arrange(&mut self, swap: &mut dyn FnMut(usize, usize)) {
        permute(self.chunks.concat(), swap);
        for (position, slot) in self.chunks.iter_mut().flatten().enumerate() {
            *slot = position;
        }
    }

    /// Carries an index beyond its chunk over to the following chunks. The result is the place of a slot, or the end.
    fn normalized(&self, mut place: Place) -> Place {
        while let Some(chunk) = self.chunks.get(place.chunk)
            && place.index >= chunk.len()
        {
            place.index -= chunk.len();
            place.chunk += 1;
        }
        place
    }

    fn split_if_long(&mut self, chunk: usize) {
        let length = self.chunks[chunk].len();
        if length >= SPLIT_LENGTH {
            let right = self.chunks[chunk].split_off(length / 2);
            self.chunks.insert(chunk + 1, right);
        }
        let least = if self.chunks.len() > 1 { MIN_LENGTH } else { 0 };
        debug_assert!((least..SPLIT_LENGTH).contains(&self.chunks[chunk].len()));
    }
}

/// The slots from `front` up to, but not including, `back`. Both places are normalized.
#[derive(Clone)]
pub(super) struct Slots<'a> {
    order: &'a Order,
    pub(super) front: Place,
    back: Place,
}

impl Iterator for Slots<'_> {
    type Item = usize;

    #[inline(never)]
    fn next(&mut self) -> Option<usize> {
        if self.front >= self.back {
            return None;
        }
        let slot = self.order.slot(self.front);
        self.front = self.order.next(self.front);
        Some(slot)
    }
}

impl DoubleEndedIterator for Slots<'_> {
    #[inline(never)]
    fn next_back(&mut self) -> Option<usize> {
        if self.front >= self.back {
            return None;
        }
        if self.back.index == 0 {
            self.back.chunk -= 1;
            self.back.index = self.order.chunks[self.back.chunk].len();
        }
        self.back.index -= 1;
        Some(self.order.slot(self.back))
    }
}
