//! What the unsynced records of a partition have replaced in the index, so that a get need not wait for their sync.

use std::collections::VecDeque;

use super::index::{Entry, Hash};
use crate::types::Offset;

/// Beyond this many, the oldest are forgotten. A get then waits for their sync.
const REPLACEMENTS_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Unsynced {
    /// In the order of their offsets.
    replacements: VecDeque<Replacement>,
    /// Every change of the index from this offset on is listed, unless it is durable.
    complete_from: Offset,
}

struct Replacement {
    new: Entry,
    old: Option<Entry>,
}

impl Unsynced {
    /// Records that `new`, which is not durable, takes the place of `old`.
    pub(super) fn add(&mut self, new: Entry, old: Option<Entry>) {
        if self.replacements.len() == REPLACEMENTS_MAX
            && let Some(oldest) = self.replacements.pop_front()
        {
            self.complete_from = self.complete_from.max(oldest.new.offset.saturating_next());
        }
        self.replacements.push_back(Replacement { new, old });
    }

    pub(super) fn forget_durable(&mut self, durable: Offset) {
        let count = self
            .replacements
            .partition_point(|one| one.new.offset < durable);
        self.replacements.drain(..count);
    }

    /// The index has changed below `end` in a way that is not listed.
    pub(super) fn forget_below(&mut self, end: Offset) {
        self.forget_durable(end);
        self.complete_from = self.complete_from.max(end);
    }

    /// Takes the records from `end` on out of the `entries` of a key. Returns the offset after the key's last unsynced record that
    /// remains, or 0. Returns `None`, and changes nothing, unless all changes from `durable` on are listed.
    pub(super) fn rewind(
        &self,
        entries: &mut Vec<Entry>,
        hash: Hash,
        durable: Offset,
        end: Offset,
    ) -> Option<Offset> {
        if self.complete_from > durable {
            return None;
        }
        let mut decided_below = Offset::ZERO;
        for Replacement { new, old } in self
            .replacements
            .iter()
            .filter(|one| one.new.hash() == hash)
        {
            if new.offset >= end {
                entries.retain(|entry| entry.partition() != new.partition());
                entries.extend(*old);
                break;
            }
            decided_below = new.offset.saturating_next();
        }
        Some(decided_below)
    }
}
