//! The cleaner's map from a key to its latest offset. A memory limit determines how many keys it can store.
//!
//! The map stores a keyed 128-bit hash in place of each key. Each map draws a new random secret for the hash and never persists it. A
//! producer therefore cannot craft two colliding keys, which would make the cleaner drop a live record.
//!
//! The table uses linear probing, and its used slots are sorted by hash. A key's *home*, the first slot that is probed, increases with
//! its hash. A key is stored at its home, or after it if keys with smaller hashes are in the way. This order lets the table grow in
//! place, so it takes only the memory that the keys need, and does not have to build a second table.
//!
//! Probing does not wrap around. Keys that are pushed past the last home are stored in *overflow slots* at the end of the table. The
//! memory limit bounds only the number of homes, so the overflow slots can exceed it slightly.
//!
//! Implements tests/spec/cleaner.md 7 and docs/reference/compatibility.md D80.

use siphasher::sip128::SipHasher24;

use crate::error::{Error, ErrorKind, Result};
use crate::types::{Offset, to_usize};

/// The size of a slot, which holds a hash and an offset.
pub const SLOT_BYTES: u64 = 24;

/// The initial number of slots.
const FIRST_SLOTS: usize = 1024;
/// The number of overflow slots that are added when probing runs past the end of the table.
const EXTENSION_SLOTS: usize = 64;
/// A table that is below its maximum size grows when more than this fraction (numerator, denominator) is used.
const USED_BEFORE_GROWTH: (usize, usize) = (7, 10);

/// Marks a free slot: no record has this offset.
const FREE: i64 = i64::MIN;

/// The hash of a record key. It is valid only for the map that computed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyHash {
    high: u64,
    low: u64,
}

impl KeyHash {
    /// Returns whether this hash is smaller than the one in `slot`.
    const fn is_below(self, slot: &Slot) -> bool {
        self.high < slot.high || (self.high == slot.high && self.low < slot.low)
    }
}

/// The two halves of a key's hash, and the key's latest offset. The offset is [`FREE`] if the slot is unused.
#[derive(Clone, Copy, Debug)]
struct Slot {
    high: u64,
    low: u64,
    offset: i64,
}

impl Slot {
    const EMPTY: Self = Self {
        high: 0,
        low: 0,
        offset: FREE,
    };

    const fn is_free(&self) -> bool {
        self.offset == FREE
    }
}

/// The slot in which a key is stored, or in which it belongs.
enum Place {
    /// The key is in this slot.
    Taken(usize),
    /// The key is absent, and belongs in this free slot. The slot may be just past the end of the table.
    Free(usize),
    /// The key is absent, and belongs before this slot, which has a larger hash.
    Before(usize),
}

/// A map from the hash of a key to its latest offset.
#[derive(Debug)]
pub struct OffsetMap {
    hasher: SipHasher24,
    /// The number of slots that the memory limit allows.
    slots_max: usize,
    /// The number of keys at which the map is full.
    keys_max: usize,
    /// The number of slots that can be a key's home. Overflow slots may follow them.
    homes: usize,
    slots: Vec<Slot>,
    /// The number of used slots.
    keys: usize,
    /// The offset up to which the log has been mapped, inclusive.
    latest_offset: Offset,
}

impl OffsetMap {
    /// Creates a map with at most `memory_bytes` of slots, not counting overflow slots. The fraction `load_factor` of them may be used.
    /// Fails with INVALID_CONFIG if the factor is invalid or not even one key fits (tests/spec/cleaner.md 3.11).
    pub fn new(memory_bytes: u64, load_factor: f64) -> Result<Self> {
        let mut key = [0; 16];
        getrandom::fill(&mut key).map_err(|e| {
            Error::new(
                ErrorKind::KafkaStorage,
                format!("cannot get random bytes: {e}"),
            )
        })?;
        Self::with_key(memory_bytes, load_factor, &key)
    }

    /// As [`Self::new`], with `key` as the secret of the hash function.
    fn with_key(memory_bytes: u64, load_factor: f64, key: &[u8; 16]) -> Result<Self> {
        let slots_max = slots_of(memory_bytes);
        let keys_max = keys_max(slots_max, load_factor);
        if load_factor.is_nan() || load_factor <= 0.0 || load_factor > 1.0 || keys_max < 1 {
            return Err(Error::new(
                ErrorKind::InvalidConfig,
                format!(
                    "an offset map of {memory_bytes} bytes with the load factor {load_factor} has room for {keys_max} keys; it needs 24 bytes for each slot, a factor above 0 and up to 1, and room for a key"
                ),
            ));
        }
        let mut map = Self {
            hasher: SipHasher24::new_with_key(key),
            slots_max: to_usize(slots_max),
            keys_max: to_usize(keys_max),
            homes: 0,
            slots: Vec::new(),
            keys: 0,
            latest_offset: Offset::NONE,
        };
        map.resize(map.slots_max.min(FIRST_SLOTS))?;
        Ok(map)
    }

    /// Returns the number of slots that fit in the memory limit.
    #[must_use]
    pub fn slots(&self) -> u64 {
        self.slots_max as u64
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.keys as u64
    }

    /// Returns whether the map has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys == 0
    }

    /// Returns whether the map has reached its load factor, and accepts no more puts.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.keys >= self.keys_max
    }

    /// Returns the offset that was mapped last, or -1 if there is none (tests/spec/cleaner.md 5.4).
    #[must_use]
    pub fn latest_offset(&self) -> Offset {
        self.latest_offset
    }

    /// Records that all records up to and including `offset` have been mapped.
    pub fn set_latest_offset(&mut self, offset: Offset) {
        self.latest_offset = offset;
    }

    /// Returns the number of bytes that the table has allocated.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.slots.capacity() as u64 * SLOT_BYTES
    }

    /// Returns the hash that identifies a key in this map.
    #[must_use]
    pub fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = self.hasher.hash(key);
        KeyHash {
            high: hash.h1,
            low: hash.h2,
        }
    }

    /// Prefetches the slots of the keys that will be looked up next. The cache misses then overlap, whereas separate lookups would wait
    /// for each in turn.
    pub fn warm(&self, hashes: impl Iterator<Item = KeyHash>) {
        let homes = hashes.map(|hash| self.home_of(hash.high));
        let seen = homes.fold(0, |seen, home| {
            // Also touch the slot two places on, because a probe often continues into the next cache line.
            let high = |at| self.slots.get(at).map_or(0, |slot: &Slot| slot.high);
            seen ^ high(home) ^ high(home + 2)
        });
        // The value is meaningless. Using it keeps the compiler from removing the loads.
        std::hint::black_box(seen);
    }

    /// Returns the offset of a key, or `None` if the key is absent.
    #[must_use]
    pub fn get(&self, hash: KeyHash) -> Option<Offset> {
        match self.place_of(hash) {
            Place::Taken(at) => self.slots.get(at).map(|slot| Offset(slot.offset)),
            Place::Free(_) | Place::Before(_) => None,
        }
    }

    /// Maps a key to an offset. The new offset replaces the previous one even if the new one is smaller.
    ///
    /// Fails if the map is full, even if the key is already in the map and would need no new slot. This matches Kafka, whose cleaner
    /// stops adding records as soon as its map is full (tests/spec/cleaner.md 5.3).
    pub fn put(&mut self, hash: KeyHash, offset: Offset) -> Result<()> {
        self.replace(hash, offset).map(drop)
    }

    /// As [`Self::put`]. Returns the key's previous offset.
    #[inline]
    pub(super) fn replace(&mut self, hash: KeyHash, offset: Offset) -> Result<Option<Offset>> {
        if self.is_full() {
            return Err(Error::new(
                ErrorKind::Bug,
                format!("the offset map is full with {} keys", self.keys),
            ));
        }
        self.latest_offset = offset;
        let place = self.place_of(hash);
        if let Place::Taken(at) = place {
            let slot = self.slots.get_mut(at);
            return Ok(slot.map(|slot| Offset(std::mem::replace(&mut slot.offset, offset.0))));
        }
        self.insert(hash, offset, place).map(|()| None)
    }

    /// Stores a key that is not in the map yet. `place` is where it belongs unless the table has to grow first.
    fn insert(&mut self, hash: KeyHash, offset: Offset, place: Place) -> Result<()> {
        let (numerator, denominator) = USED_BEFORE_GROWTH;
        let can_grow = self.homes < self.slots_max;
        let is_crowded = (self.keys + 1) * denominator > self.homes * numerator;
        let place = if can_grow && is_crowded {
            self.grow()?;
            self.place_of(hash)
        } else {
            place
        };
        let slot = Slot {
            high: hash.high,
            low: hash.low,
            offset: offset.0,
        };
        match place {
            // `Taken` cannot occur, because the key is absent.
            Place::Taken(at) | Place::Free(at) => {
                // Probing has run past the end of the table, so the key needs a new overflow slot.
                if at >= self.slots.len() {
                    self.extend()?;
                }
                self.store(at, slot);
            }
            Place::Before(at) => self.insert_before(at, slot)?,
        }
        self.keys += 1;
        debug_assert!(
            self.keys <= self.keys_max,
            "the map must not exceed its load factor"
        );
        Ok(())
    }

    /// Returns the home of a key. `high` is the upper half of its hash.
    fn home_of(&self, high: u64) -> usize {
        // Scales the hash to `0..homes`. The upper half of the product is always below `homes`.
        to_usize(((u128::from(high) * self.homes as u128) >> 64) as u64)
    }

    /// Probes from the key's home on. The used slots are sorted, so a free slot or a larger hash shows that the key is absent.
    fn place_of(&self, hash: KeyHash) -> Place {
        let home = self.home_of(hash.high);
        let from_home = self.slots.get(home..).unwrap_or_default();
        for (i, slot) in from_home.iter().enumerate() {
            if slot.is_free() {
                return Place::Free(home + i);
            }
            if slot.high == hash.high && slot.low == hash.low {
                return Place::Taken(home + i);
            }
            if hash.is_below(slot) {
                return Place::Before(home + i);
            }
        }
        Place::Free(self.slots.len())
    }

    /// Inserts a slot at `at`, after shifting the slots from there up to the next free one by one place.
    fn insert_before(&mut self, at: usize, slot: Slot) -> Result<()> {
        let rest = self.slots.get(at..).unwrap_or_default();
        let free = at + rest.iter().position(Slot::is_free).unwrap_or(rest.len());
        if free >= self.slots.len() {
            self.extend()?;
        }
        self.slots.copy_within(at..free, at + 1);
        self.store(at, slot);
        Ok(())
    }

    /// Adds a few overflow slots at the end of the table.
    fn extend(&mut self) -> Result<()> {
        self.set_len(self.slots.len() + EXTENSION_SLOTS)
    }

    fn set_len(&mut self, len: usize) -> Result<()> {
        // Reserve the exact size, because a vector that doubles would exceed the memory limit.
        self.slots
            .try_reserve_exact(len.saturating_sub(self.slots.len()))
            .map_err(|_| {
                Error::new(
                    ErrorKind::NoMemory,
                    format!("no memory for an offset map of {len} slots"),
                )
            })?;
        self.slots.resize(len, Slot::EMPTY);
        Ok(())
    }

    /// Doubles the number of homes, up to the memory limit.
    fn grow(&mut self) -> Result<()> {
        let wanted = (self.homes * 2).min(self.slots_max);
        // If the doubled size is within a factor of 1.5 of the maximum, grow to the maximum now and save a small last step.
        if wanted * 3 / 2 >= self.slots_max {
            return self.resize(self.slots_max);
        }
        self.resize(wanted)
    }

    /// Grows the table in place to `homes` home slots.
    ///
    /// The keys are first packed at the end of the longer table, in order. They are then spread out to their new slots, smallest hash
    /// first. The table is long enough for all new slots, so spreading never moves a key to the right. It therefore cannot overwrite a
    /// key that is still packed.
    fn resize(&mut self, homes: usize) -> Result<()> {
        let old_len = self.slots.len();
        self.homes = homes;
        // Find the length that the keys need, including overflow slots. This simulates the spreading below: each key takes its new home
        // or the slot after the previous key, and `needed` is the index after the last slot taken.
        let mut needed = 0;
        for slot in self.slots.iter().filter(|slot| !slot.is_free()) {
            needed = needed.max(self.home_of(slot.high)) + 1;
        }
        let len = homes.max(needed);
        self.set_len(len)?;
        // Pack the keys at the end of the table. They then occupy `first..len`.
        let mut first = len;
        for at in (0..old_len).rev() {
            if let Some(slot) = self.slots.get(at).copied().filter(|slot| !slot.is_free()) {
                first -= 1;
                debug_assert!(
                    first >= at,
                    "packing must not overwrite a key that has not moved yet"
                );
                self.store(at, Slot::EMPTY);
                self.store(first, slot);
            }
        }
        // Spread the keys out: each moves to its home, or to the slot after the previous key.
        let mut next = 0;
        for at in first..len {
            if let Some(slot) = self.slots.get(at).copied() {
                let place = next.max(self.home_of(slot.high));
                debug_assert!(
                    place <= at,
                    "spreading must not overwrite a key that has not moved yet"
                );
                self.store(at, Slot::EMPTY);
                self.store(place, slot);
                next = place + 1;
            }
        }
        Ok(())
    }

    fn store(&mut self, at: usize, slot: Slot) {
        debug_assert!(
            at < self.slots.len(),
            "a slot outside the table would lose its key"
        );
        if let Some(place) = self.slots.get_mut(at) {
            *place = slot;
        }
    }
}

/// Returns the number of slots that fit in `memory_bytes`.
#[must_use]
pub fn slots_of(memory_bytes: u64) -> u64 {
    memory_bytes / SLOT_BYTES
}

/// Returns the number of keys that a map accepts: `slots` times `load_factor`, rounded down.
#[allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "as Kafka computes it; slots are fewer than 2^52, and a negative factor gives 0"
)]
fn keys_max(slots: u64, load_factor: f64) -> u64 {
    (slots as f64 * load_factor) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    /// Creates a map with a fixed secret, so that the test is deterministic.
    fn map(slots: u64, load_factor: f64) -> OffsetMap {
        OffsetMap::with_key(slots * SLOT_BYTES, load_factor, &[7; 16]).unwrap()
    }

    /// Maps each number, as a key, to the offset with the same value.
    fn fill(map: &mut OffsetMap, keys: std::ops::Range<u64>) {
        for key in keys {
            let hash = map.hash(&key.to_be_bytes());
            map.put(hash, Offset(key.cast_signed())).unwrap();
        }
    }

    #[test]
    fn every_key_is_found_with_its_last_offset_while_the_table_grows() {
        let mut map = map(100_000, 0.9);
        for round in 0..2 {
            for key in 0u64..45_000 {
                let hash = map.hash(&key.to_be_bytes());
                map.put(hash, Offset((2 * key + round).cast_signed()))
                    .unwrap();
            }
        }
        assert_eq!(map.len(), 45_000);
        for key in 0u64..45_000 {
            let hash = map.hash(&key.to_be_bytes());
            assert_eq!(map.get(hash), Some(Offset((2 * key + 1).cast_signed())));
        }
        let absent = map.hash(b"no such key");
        assert_eq!(map.get(absent), None);
    }

    #[test]
    fn the_map_is_full_exactly_at_the_load_factor() {
        for (slots, factor, keys) in [
            (5, 0.9, 4),
            (100, 0.75, 75),
            (4, 0.75, 3),
            (1000, 1.0, 1000),
        ] {
            let mut map = map(slots, factor);
            assert_eq!(map.slots(), slots);
            fill(&mut map, 0..keys - 1);
            assert!(!map.is_full(), "{slots} slots");
            fill(&mut map, keys - 1..keys);
            assert!(map.is_full(), "{slots} slots");
            let hash = map.hash(b"x");
            assert!(map.put(hash, Offset(1)).is_err());
            for key in 0..keys {
                let hash = map.hash(&key.to_be_bytes());
                assert_eq!(map.get(hash), Some(Offset(key.cast_signed())));
            }
        }
    }

    #[test]
    fn memory_grows_with_the_keys_and_stays_within_the_limit() {
        let mut map = map(1_000_000, 0.9);
        assert!(map.memory_bytes() <= 1024 * SLOT_BYTES);
        fill(&mut map, 0..10_000);
        assert!(map.memory_bytes() < 40_000 * SLOT_BYTES);
        fill(&mut map, 10_000..900_000);
        assert!(map.is_full());
        // The limit allows 1,000,000 homes. The overflow slots are not counted against it, and take a little extra memory.
        assert!(map.memory_bytes() < 1_050_000 * SLOT_BYTES);
    }

    #[test]
    fn hc5_too_little_memory_or_an_invalid_load_factor_is_rejected() {
        // A slot takes 24 bytes. The first three maps are too small for one key, and the others have an invalid load factor.
        for (bytes, factor) in [
            (0, 0.9),
            (23, 1.0),
            (24, 0.9),
            (2400, 0.0),
            (2400, -1.0),
            (2400, 1.1),
            (2400, f64::NAN),
        ] {
            let error = OffsetMap::new(bytes, factor).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{bytes} {factor}");
        }
    }

    #[test]
    fn cleaner_md_7_2_the_latest_offset_is_that_of_the_last_put_or_set() {
        let mut map = map(10, 0.9);
        assert_eq!(map.latest_offset(), Offset::NONE);
        let (a, b) = (map.hash(b"a"), map.hash(b""));
        map.put(a, Offset(5)).unwrap();
        map.put(b, Offset(3)).unwrap();
        assert_eq!(map.latest_offset(), Offset(3));
        map.put(a, Offset(0)).unwrap();
        assert_eq!((map.get(a), map.get(b)), (Some(Offset(0)), Some(Offset(3))));
        assert_eq!(map.len(), 2);
        map.set_latest_offset(Offset(9));
        assert_eq!(map.latest_offset(), Offset(9));
    }

    #[test]
    fn two_maps_hash_the_same_key_differently() {
        let (one, other) = (
            OffsetMap::new(240, 0.9).unwrap(),
            OffsetMap::new(240, 0.9).unwrap(),
        );
        assert_ne!(one.hash(b"key"), other.hash(b"key"));
    }

    proptest! {
        #[test]
        fn the_map_returns_the_same_offsets_as_a_hash_map(
            slots in 2u64..300,
            factor in 0.5f64..=1.0,
            puts in proptest::collection::vec((0u16..200, 0i64..1000), 0..400),
        ) {
            let mut map = map(slots.max(4), factor);
            let mut model = HashMap::new();
            for (key, offset) in puts {
                if map.is_full() {
                    break;
                }
                let hash = map.hash(&key.to_be_bytes());
                map.put(hash, Offset(offset)).unwrap();
                model.insert(key, offset);
            }
            prop_assert_eq!(map.len(), model.len() as u64);
            for key in 0u16..220 {
                let hash = map.hash(&key.to_be_bytes());
                prop_assert_eq!(map.get(hash).map(|o| o.0), model.get(&key).copied());
            }
        }
    }
}
