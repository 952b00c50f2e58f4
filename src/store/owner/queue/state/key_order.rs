//! Keeps the jobs of one key in order: only the first may run, and the others wait until it finishes or fails for good. A *job* is a record
//! that a group of workers has read and not finished.
//!
//! A group may have a million jobs, so there is no list for each key. The jobs of a key are linked in a ring, and a hash table finds
//! the last. That gives both ends, because the first follows the last.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::source::Slot;

const SLOT_BITS: u32 = 20;
/// The most logs that a [`JobSlot`] can name.
pub(crate) const SOURCES_MAX: usize = 1 << (u32::BITS - SLOT_BITS);

/// Where a job is in memory, in four bytes: the number of its log, its *source*, and its slot among the jobs of that log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct JobSlot(u32);

impl JobSlot {
    pub(super) fn new(source: usize, slot: Slot) -> Self {
        Self(u32::try_from(source).unwrap_or(0) << SLOT_BITS | slot)
    }

    pub(super) fn source(self) -> usize {
        (self.0 >> SLOT_BITS) as usize
    }

    pub(super) fn slot(self) -> Slot {
        self.0 & ((1 << SLOT_BITS) - 1)
    }
}

/// The hash of a record's key. A collision is harmless: the records merely wait for each other. The default, zero, stands for no key. It is
/// a byte array because a `u64` would add padding to each `Link`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyHash([u8; 8]);

impl KeyHash {
    pub(crate) fn of(key: Option<&[u8]>) -> Self {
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
    /// The next job of the same key. The last job points to the first.
    next: JobSlot,
}

#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    /// By source and slot.
    links: Vec<Vec<Link>>,
    /// The last job of each key. Its link has the key, which must not change before the job leaves.
    last: HashTable<JobSlot>,
}

fn key_at(links: &[Vec<Link>], job: JobSlot) -> KeyHash {
    links[job.source()][job.slot() as usize].key
}

impl KeyOrder {
    fn link(&self, job: JobSlot) -> Link {
        self.links[job.source()][job.slot() as usize]
    }

    fn last_of(&self, key: KeyHash) -> Option<JobSlot> {
        let has_key = |job: &JobSlot| self.link(*job).key == key;
        self.last.find(key.bits(), has_key).copied()
    }

    fn entry(&mut self, key: KeyHash) -> Entry<'_, JobSlot> {
        let key_of = |job: &JobSlot| key_at(&self.links, *job);
        self.last.entry(
            key.bits(),
            |job| key_of(job) == key,
            |job| key_of(job).bits(),
        )
    }

    fn set_next(&mut self, job: JobSlot, next: JobSlot) {
        self.links[job.source()][job.slot() as usize].next = next;
    }

    /// Records the key of a new job. Must precede the other calls for that job.
    pub(super) fn set(&mut self, job: JobSlot, key: KeyHash) {
        let slot = job.slot() as usize;
        self.links
            .resize_with(self.links.len().max(job.source() + 1), Vec::new);
        let links = &mut self.links[job.source()];
        links.resize(links.len().max(slot + 1), Link::default());
        links[slot].key = key;
    }

    /// Puts a job after the others of its key.
    pub(super) fn join(&mut self, job: JobSlot) {
        let key = self.link(job).key;
        if key == KeyHash::default() {
            return;
        }
        self.set_next(job, job);
        let previous = self.last_of(key);
        self.entry(key).insert(job);
        if let Some(previous) = previous {
            self.set_next(job, self.link(previous).next);
            self.set_next(previous, job);
        }
    }

    /// Whether no earlier job has its key. A job without a key is always first.
    pub(super) fn is_first(&self, job: JobSlot) -> bool {
        let last = self.last_of(self.link(job).key);
        last.is_none_or(|last| self.link(last).next == job)
    }

    /// Removes a job from the ring of its key. If it was the first, returns the job that is now the first.
    pub(super) fn leave(&mut self, job: JobSlot) -> Option<JobSlot> {
        let Link { key, next } = self.link(job);
        let last = self.last_of(key)?;
        // The ring has no links back. The job is usually the first, so the search ends at once.
        let mut previous = last;
        while self.link(previous).next != job {
            previous = self.link(previous).next;
            if previous == last {
                return None;
            }
        }
        self.set_next(previous, next);
        match self.entry(key) {
            Entry::Occupied(only) if next == job => _ = only.remove(),
            Entry::Occupied(entry) if last == job => *entry.into_mut() = previous,
            _ => return (previous == last).then_some(next),
        }
        None
    }
}
