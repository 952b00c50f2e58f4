//! The order among the jobs of one key. The first has the key's *turn*, and the others wait for it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::lane::Slot;

const SLOT_BITS: u32 = 20;
/// The most lanes that a [`Place`] can name.
pub(in crate::store) const LANES_MAX: usize = 1 << (u32::BITS - SLOT_BITS);

/// A lane and a slot in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place(u32);

impl Place {
    pub(super) fn new(lane: usize, slot: Slot) -> Self {
        Self(u32::try_from(lane).unwrap_or(0) << SLOT_BITS | slot)
    }

    pub(super) fn lane(self) -> usize {
        (self.0 >> SLOT_BITS) as usize
    }

    pub(super) fn slot(self) -> Slot {
        self.0 & ((1 << SLOT_BITS) - 1)
    }
}

/// Records whose keys collide merely wait for each other. The default stands for no key. Bytes need no padding beside a place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::store) struct KeyHash([u8; 8]);

impl KeyHash {
    pub(in crate::store) fn of(key: Option<&[u8]>) -> Self {
        let hash = |key| {
            BuildHasherDefault::<DefaultHasher>::new()
                .hash_one(key)
                .max(1)
        };
        Self(key.map_or(0, hash).to_ne_bytes())
    }

    fn bits(self) -> u64 {
        u64::from_ne_bytes(self.0)
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    key: KeyHash,
    /// The jobs of a key form a ring, in which the first follows the last.
    next: Place,
}

#[derive(Debug, Default)]
pub(super) struct Keys {
    /// By lane and slot.
    links: Vec<Vec<Link>>,
    /// The last job of each key. Its link has the key, which must not change before the job leaves.
    last: HashTable<Place>,
}

fn key_at(links: &[Vec<Link>], place: Place) -> KeyHash {
    links[place.lane()][place.slot() as usize].key
}

impl Keys {
    fn link(&self, place: Place) -> Link {
        self.links[place.lane()][place.slot() as usize]
    }

    fn last_of(&self, key: KeyHash) -> Option<Place> {
        let has_key = |place: &Place| self.link(*place).key == key;
        self.last.find(key.bits(), has_key).copied()
    }

    fn entry(&mut self, key: KeyHash) -> Entry<'_, Place> {
        let key_of = |place: &Place| key_at(&self.links, *place);
        self.last.entry(
            key.bits(),
            |place| key_of(place) == key,
            |place| key_of(place).bits(),
        )
    }

    fn set_next(&mut self, place: Place, next: Place) {
        self.links[place.lane()][place.slot() as usize].next = next;
    }

    /// Must precede the other calls for a new job.
    pub(super) fn set(&mut self, place: Place, key: KeyHash) {
        let slot = place.slot() as usize;
        self.links
            .resize_with(self.links.len().max(place.lane() + 1), Vec::new);
        let links = &mut self.links[place.lane()];
        links.resize(links.len().max(slot + 1), Link::default());
        links[slot].key = key;
    }

    /// Puts a job after the others of its key.
    pub(super) fn join(&mut self, place: Place) {
        let key = self.link(place).key;
        if key == KeyHash::default() {
            return;
        }
        self.set_next(place, place);
        let previous = self.last_of(key);
        self.entry(key).insert(place);
        if let Some(previous) = previous {
            self.set_next(place, self.link(previous).next);
            self.set_next(previous, place);
        }
    }

    pub(super) fn has_turn(&self, place: Place) -> bool {
        let last = self.last_of(self.link(place).key);
        last.is_none_or(|last| self.link(last).next == place)
    }

    /// Undoes [`Self::join`]. Returns the job that gets the turn by that.
    pub(super) fn leave(&mut self, place: Place) -> Option<Place> {
        let Link { key, next } = self.link(place);
        let last = self.last_of(key)?;
        let mut previous = last;
        while self.link(previous).next != place {
            previous = self.link(previous).next;
            if previous == last {
                return None;
            }
        }
        self.set_next(previous, next);
        match self.entry(key) {
            Entry::Occupied(only) if next == place => _ = only.remove(),
            Entry::Occupied(entry) if last == place => *entry.into_mut() = previous,
            _ => return (previous == last).then_some(next),
        }
        None
    }
}
