//! The pending timers of a store in memory, by due time and by id. A timer is a send for later, and a record in the timers' log.
//!
//! Its id and what it sends stay in that record, so the index takes the same few bytes for each.

use std::collections::{BTreeMap, BTreeSet};

use crate::store::owner::clock::FirstSeen;
use crate::types::Offset;

/// 96 bits of a keyed hash of a timer's topic and id.
pub(super) type TimerHash = [u8; 12];

/// Where the index has a timer. Entries sort in the order of firing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DueEntry {
    /// When the store next looks at the timer. That is its due time, unless it has failed or the clock was set.
    pub(super) at_ms: i64,
    /// The offset of the timer's record in the timers' log.
    pub(super) offset: Offset,
}

/// What the index has for an id, without padding.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
struct ById {
    entry: DueEntry,
    seen: FirstSeen,
}

/// Trees grow in small steps, so a million timers take about 90 bytes each and no insertion pauses.
#[derive(Debug, Default)]
pub(super) struct DueIndex {
    by_id: BTreeMap<TimerHash, ById>,
    /// No topic has an empty set.
    by_topic: BTreeMap<String, BTreeSet<DueEntry>>,
}

impl DueIndex {
    /// The pending timer with this topic and id.
    pub(super) fn get(&self, hash: TimerHash) -> Option<DueEntry> {
        self.by_id.get(&hash).map(|found| found.entry)
    }

    pub(super) fn first_seen(&self, hash: TimerHash) -> Option<FirstSeen> {
        self.by_id.get(&hash).map(|found| found.seen)
    }

    /// Sets or replaces a timer.
    pub(super) fn set(&mut self, topic: &str, hash: TimerHash, entry: DueEntry, seen: FirstSeen) {
        if let Some(old) = self.by_id.insert(hash, ById { entry, seen }) {
            self.remove_entry(topic, old.entry);
        }
        match self.by_topic.get_mut(topic) {
            Some(all) => _ = all.insert(entry),
            None => _ = self.by_topic.insert(topic.to_owned(), [entry].into()),
        }
    }

    pub(super) fn remove(&mut self, topic: &str, hash: TimerHash) {
        if let Some(old) = self.by_id.remove(&hash) {
            self.remove_entry(topic, old.entry);
        }
    }

    /// Removes a timer from the order of firing only. That needs no hash, which is unknown once the timer's record is gone.
    pub(super) fn remove_entry(&mut self, topic: &str, entry: DueEntry) {
        if let Some(all) = self.by_topic.get_mut(topic)
            && all.remove(&entry)
            && all.is_empty()
        {
            self.by_topic.remove(topic);
        }
    }

    /// The timers of a topic from `first` on.
    pub(super) fn of(&self, topic: &str, first: DueEntry) -> impl Iterator<Item = DueEntry> {
        let all = self.by_topic.get(topic).into_iter();
        all.flat_map(move |all| all.range(first..)).copied()
    }

    /// Each topic that has timers, with its first one and their number.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&str, DueEntry, usize)> {
        let all = self.by_topic.iter();
        all.filter_map(|(topic, all)| Some((topic.as_str(), *all.first()?, all.len())))
    }
}
