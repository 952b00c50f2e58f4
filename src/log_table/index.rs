//! A hash table from a key's hash and a partition to an offset.
//!
//! It uses linear probing with the entries sorted by hash. It can therefore grow in place, in small steps, and the entries of
//! one key in several partitions are adjacent. Between 64 and 80 % of its slots are used, which is 30 to 38 bytes per entry.

use siphasher::sip128::SipHasher13;

use crate::error::{Error, ErrorKind, Result};
use crate::types::Offset;

const HOMES_MIN: usize = 16;
/// Slots after the last home, for entries that are displaced past it. More are added if these run out.
const SPARE_SLOTS: usize = 16;
const TOMBSTONE: u32 = 1 << 31;

/// 96 bits of a key's SipHash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hash(u64, u32);

/// Hashes keys with a random secret, so that nobody can choose keys that collide.
#[derive(Clone, Copy)]
pub(super) struct Hasher(SipHasher13);

impl Hasher {
    pub(super) fn new() -> Result<Self> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).map_err(|e| {
            Error::new(
                ErrorKind::KafkaStorage,
                format!("cannot get random bytes: {e}"),
            )
        })?;
        Ok(Self(SipHasher13::new_with_key(&secret)))
    }

    pub(super) fn hash(&self, key: &[u8]) -> Hash {
        let hash = self.0.hash(key);
        Hash(hash.h1.min(Entry::EMPTY.high - 1), (hash.h2 >> 32) as u32)
    }
}

/// The latest record of a key in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    high: u64,
    low: u32,
    /// The partition, and [`TOMBSTONE`].
    tag: u32,
    pub(super) offset: Offset,
}

impl Entry {
    /// Sorts after every entry.
    const EMPTY: Self = Self {
        high: u64::MAX,
        low: 0,
        tag: 0,
        offset: Offset::NONE,
    };

    pub(super) fn new(hash: Hash, partition: i32, offset: Offset, is_tombstone: bool) -> Self {
        let tag = partition.cast_unsigned() | if is_tombstone { TOMBSTONE } else { 0 };
        Self {
            high: hash.0,
            low: hash.1,
            tag,
            offset,
        }
    }

    pub(super) fn hash(&self) -> Hash {
        Hash(self.high, self.low)
    }

    pub(super) fn partition(&self) -> i32 {
        (self.tag & !TOMBSTONE).cast_signed()
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.tag & TOMBSTONE != 0
    }

    fn is_used(&self) -> bool {
        self.high != Self::EMPTY.high
    }
}

#[derive(Default)]
pub(super) struct Index {
    slots: Vec<Entry>,
    /// The number of slots that hashes map to. An entry is stored at its home or later, with no empty slot in between.
    homes: usize,
    len: usize,
    tombstones: usize,
    has_shared_keys: bool,
}

#[allow(
    clippy::cast_possible_truncation,
    reason = "the result is below `homes`"
)]
fn home(high: u64, homes: usize) -> usize {
    ((u128::from(high) * homes as u128) >> 64) as usize
}

impl Index {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn tombstones(&self) -> usize {
        self.tombstones
    }

    /// Whether a key may have entries in several partitions.
    pub(super) fn has_shared_keys(&self) -> bool {
        self.has_shared_keys
    }

    pub(super) fn bytes(&self) -> usize {
        self.slots.capacity() * size_of::<Entry>()
    }

    /// Loads the homes of these entries into the CPU cache. The loads overlap, unlike those of successive insertions.
    pub(super) fn prefetch(&self, entries: impl Iterator<Item = Entry>) {
        let load = |at: usize| self.slots.get(at).map_or(0, |slot| slot.high);
        let homes = entries.map(|entry| home(entry.high, self.homes));
        std::hint::black_box(homes.fold(0, |sum, at| sum ^ load(at) ^ load(at + 2) ^ load(at + 5)));
    }

    /// The slots that hold `hash`. An empty range is the place to insert it.
    #[inline]
    fn find(&self, hash: Hash) -> std::ops::Range<usize> {
        let from = home(hash.0, self.homes);
        let is_before = |slot: &&Entry| (slot.high, slot.low) < (hash.0, hash.1);
        let start = from + self.slots[from..].iter().take_while(is_before).count();
        start
            ..start
                + self.slots[start..]
                    .iter()
                    .take_while(|slot| slot.hash() == hash)
                    .count()
    }

    /// The entries of a key, one per partition.
    pub(super) fn get(&self, hash: Hash) -> &[Entry] {
        &self.slots[self.find(hash)]
    }

    /// The entries of each key.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[Entry]> {
        self.slots
            .chunk_by(|a, b| a.hash() == b.hash())
            .filter(|entries| entries[0].is_used())
    }

    /// Stores an entry, unless its key has a later one in that partition. Fails with LIMIT, and changes nothing, if the index
    /// would exceed `bytes_max`.
    pub(super) fn put(&mut self, entry: Entry, bytes_max: usize) -> Result<()> {
        let mut found = self.find(entry.hash());
        if let Some(old) = self.slots[found.clone()]
            .iter_mut()
            .find(|old| old.partition() == entry.partition())
        {
            if old.offset < entry.offset {
                self.tombstones = self.tombstones + usize::from(entry.is_tombstone())
                    - usize::from(old.is_tombstone());
                *old = entry;
            }
            return Ok(());
        }
        if self.len >= self.homes / 5 * 4 {
            self.grow(self.len + 1, bytes_max)?;
            found = self.find(entry.hash());
        }
        if self.slots.last().is_some_and(Entry::is_used) {
            self.extend(SPARE_SLOTS, bytes_max)?;
        }
        self.has_shared_keys |= !found.is_empty();
        let mut displaced = entry;
        for slot in &mut self.slots[found.end..] {
            std::mem::swap(slot, &mut displaced);
            if !displaced.is_used() {
                break;
            }
        }
        self.len += 1;
        self.tombstones += usize::from(entry.is_tombstone());
        Ok(())
    }

    /// Removes the entry that a tombstone supersedes.
    pub(super) fn remove(&mut self, tombstone: Entry) {
        let is_superseded = |old: &Entry| {
            old.partition() == tombstone.partition() && old.offset <= tombstone.offset
        };
        let Some(mut at) = self
            .find(tombstone.hash())
            .find(|&at| is_superseded(&self.slots[at]))
        else {
            return;
        };
        self.len -= 1;
        self.tombstones -= usize::from(self.slots[at].is_tombstone());
        while let Some(&next) = self
            .slots
            .get(at + 1)
            .filter(|next| next.is_used() && home(next.high, self.homes) <= at)
        {
            self.slots[at] = next;
            at += 1;
        }
        self.slots[at] = Entry::EMPTY;
    }

    /// Removes the entries that `keep` rejects. Their slots are kept for new entries, unless none remains.
    pub(super) fn retain(&mut self, keep: impl Fn(&Entry) -> bool) {
        (self.len, self.tombstones) = (0, 0);
        let mut free = 0;
        for at in 0..self.slots.len() {
            let entry = std::mem::replace(&mut self.slots[at], Entry::EMPTY);
            if entry.is_used() && keep(&entry) {
                free = free.max(home(entry.high, self.homes)) + 1;
                self.slots[free - 1] = entry;
                self.len += 1;
                self.tombstones += usize::from(entry.is_tombstone());
            }
        }
        self.has_shared_keys = self.has_shared_keys && self.keys().any(|entries| entries.len() > 1);
        if self.len == 0 {
            *self = Self::default();
        }
    }

    /// Makes space for the keys of `other`, before they are inserted. They arrive sorted by hash, and would pile up at the
    /// start of a smaller index.
    pub(super) fn reserve_for(&mut self, other: &Self, bytes_max: usize) -> Result<()> {
        let len = self.len
            + other
                .keys()
                .filter(|entries| self.get(entries[0].hash()).is_empty())
                .count();
        if len > self.homes / 5 * 4 {
            self.grow(len, bytes_max)?;
        }
        Ok(())
    }

    /// Adds a quarter more homes, or what `bytes_max` allows, and in any case enough for `len` entries.
    #[cold]
    fn grow(&mut self, len: usize, bytes_max: usize) -> Result<()> {
        let spare = (self.slots.len() - self.homes).max(SPARE_SLOTS);
        let allowed = (bytes_max / size_of::<Entry>()).saturating_sub(spare);
        let homes = (self.homes + self.homes / 4)
            .max(HOMES_MIN)
            .min(allowed)
            .max(len.div_ceil(4) * 5);
        let old_slots = self.slots.len();
        self.extend(homes + spare - old_slots, bytes_max)?;
        self.homes = homes;
        // Packs the entries at the end, then moves each down to its place. None moves up by more than the added slots.
        let slots = self.slots.as_mut_slice();
        let mut packed = slots.len();
        for at in (0..old_slots).rev() {
            let entry = std::mem::replace(&mut slots[at], Entry::EMPTY);
            slots[packed - 1] = entry;
            packed -= usize::from(entry.is_used());
        }
        let mut free = 0;
        for at in packed..slots.len() {
            let entry = std::mem::replace(&mut slots[at], Entry::EMPTY);
            free = free.max(home(entry.high, homes)) + 1;
            slots[free - 1] = entry;
        }
        Ok(())
    }

    fn extend(&mut self, slots: usize, bytes_max: usize) -> Result<()> {
        let bytes = (self.slots.len() + slots) * size_of::<Entry>();
        if bytes > bytes_max {
            return Err(Error::new(ErrorKind::Limit, "the index is full"));
        }
        self.slots.try_reserve_exact(slots).map_err(|_| {
            Error::new(
                ErrorKind::NoMemory,
                format!("no memory for a table index of {bytes} bytes"),
            )
        })?;
        self.slots.resize(self.slots.len() + slots, Entry::EMPTY);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const HASHER: fn() -> Hasher = || Hasher(SipHasher13::new());

    #[test]
    fn it_agrees_with_a_map_however_the_hashes_cluster() {
        let spreads: [fn(u64) -> Hash; 3] = [
            |key| HASHER().hash(&key.to_le_bytes()),
            |key| Hash(key / 4, key as u32),
            |key| Hash(u64::MAX - 1 - key, 0),
        ];
        for spread in spreads {
            let (mut index, mut map) = (Index::default(), BTreeMap::new());
            for offset in 0..6000_i64 {
                let Hash(random, choice) = HASHER().hash(&offset.to_be_bytes());
                let (key, partition) = (random % 500, (choice % 2) as i32);
                let entry = Entry::new(spread(key), partition, Offset(offset), choice % 3 == 0);
                if choice % 9 == 0 {
                    index.remove(entry);
                    map.remove(&(key, partition));
                } else {
                    index.put(entry, usize::MAX).unwrap();
                    map.insert((key, partition), entry);
                }
                if offset % 1500 == 0 {
                    index.retain(|entry| entry.offset.0 > offset - 700);
                    map.retain(|_, entry| entry.offset.0 > offset - 700);
                }
                if offset % 50 == 0 {
                    assert!(
                        map.values()
                            .all(|entry| index.get(entry.hash()).contains(entry))
                    );
                    assert_eq!(
                        (index.len(), index.keys().flatten().count()),
                        (map.len(), map.len())
                    );
                    assert_eq!(
                        index.tombstones(),
                        map.values().filter(|entry| entry.is_tombstone()).count()
                    );
                }
            }
        }
    }

    #[test]
    fn an_entry_takes_at_most_40_bytes_and_the_limit_is_used_up() {
        let mut index = Index::default();
        let entry =
            |key: usize| Entry::new(HASHER().hash(&key.to_le_bytes()), 0, Offset::ZERO, false);
        while index.put(entry(index.len()), 1_000_000).is_ok() {
            assert!(index.bytes() <= 40 * index.len().max(1000));
        }
        assert!(
            index.len() > 33_000 && index.bytes() <= 1_000_000,
            "{}",
            index.len()
        );
    }
}
