//! Keeps the latest entries of a small, busy run in a hash map, so that a get need not read and search a block.
//!
//! A run never changes, so the map needs no updates. The record itself is still read and verified.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use once_cell::race::OnceBox;

use super::merge::Sorted;
use super::range::Span;
use super::run::Run;
use crate::format::key_index::{Locator, offset_of, stem_of};
use crate::types::Offset;

/// A get decodes the run, and must not take long.
const RUN_BYTES_MAX: u64 = 1 << 20;
/// A run is decoded once its gets have cost about as much as that does.
const RUN_BYTES_PER_GET: u64 = 2048;
const GETS_MIN: u64 = 64;
/// The memory of all maps in the process.
const BUDGET_BYTES: usize = 16 << 20;
/// What an entry takes beside its key, with the map's spare slots.
const ENTRY_BYTES: usize = 128;

static USED_BYTES: AtomicUsize = AtomicUsize::new(0);

#[derive(Default)]
pub(super) struct Decoded {
    gets: AtomicU64,
    entries: OnceBox<LatestEntries>,
}

#[derive(Default)]
pub(super) struct LatestEntries {
    by_stem: HashMap<Box<[u8]>, (Offset, Locator)>,
    /// Its part of [`USED_BYTES`].
    bytes: usize,
}

impl Decoded {
    /// Counts a get in `run`, and returns its map if it has one.
    pub(super) fn for_get(&self, run: &Run) -> Option<&LatestEntries> {
        if self.entries.get().is_none() && run.bytes() <= RUN_BYTES_MAX {
            // After a failure, the next attempt waits twice as long.
            let gets = self.gets.fetch_add(1, Relaxed);
            if gets.is_power_of_two() && gets >= GETS_MIN.max(run.bytes() / RUN_BYTES_PER_GET) {
                drop(self.entries.set(Box::new(LatestEntries::read(run)?)));
            }
        }
        self.entries.get()
    }
}

impl LatestEntries {
    /// Returns `None` beyond the budget, or if the run is unreadable. A search then finds that out.
    fn read(run: &Run) -> Option<Self> {
        let mut latest = Self::default();
        let mut entries = run.read(Span {
            from: Vec::new(),
            below: None,
        });
        let mut sort_key = Vec::new();
        while let Some(locator) = entries.next(&mut sort_key).ok()? {
            let stem = stem_of(&sort_key);
            // The entries of a key are sorted from the latest on.
            if latest.by_stem.contains_key(stem) {
                continue;
            }
            let bytes = stem.len() + ENTRY_BYTES;
            latest.bytes += bytes;
            if USED_BYTES.fetch_add(bytes, Relaxed) > BUDGET_BYTES {
                return None;
            }
            latest
                .by_stem
                .insert(stem.into(), (offset_of(&sort_key), locator));
        }
        Some(latest)
    }

    pub(super) fn get(&self, stem: &[u8]) -> Option<(Offset, Locator)> {
        self.by_stem.get(stem).copied()
    }
}

impl Drop for LatestEntries {
    fn drop(&mut self) {
        USED_BYTES.fetch_sub(self.bytes, Relaxed);
    }
}
