//! The pending timers of a store, by due time and by id. Their ids and payloads stay on disk.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::Offset;

/// 96 bits of a keyed hash of a timer's topic and id.
pub(in crate::store) type TimerHash = [u8; 12];

/// A timer, in the order of firing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) struct Appointment {
    /// When the store next looks at the timer. That is its due time, unless it has failed or the clock was corrected.
    pub(in crate::store) at_ms: i64,
    pub(in crate::store) offset: Offset,
}

/// Trees grow in small steps, so a million timers take about 80 bytes each and no insertion pauses.
#[derive(Debug, Default)]
pub(in crate::store) struct Agenda {
    by_id: BTreeMap<TimerHash, Appointment>,
    /// No topic has an empty set.
    by_topic: BTreeMap<String, BTreeSet<Appointment>>,
}

impl Agenda {
    pub(in crate::store) fn get(&self, hash: TimerHash) -> Option<Appointment> {
        self.by_id.get(&hash).copied()
    }

    /// Sets, replaces or removes a timer.
    pub(in crate::store) fn set(&mut self, topic: &str, hash: TimerHash, new: Option<Appointment>) {
        let old = match new {
            Some(new) => self.by_id.insert(hash, new),
            None => self.by_id.remove(&hash),
        };
        old.inspect(|old| self.drop_appointment(topic, *old));
        match (new, self.by_topic.get_mut(topic)) {
            (Some(new), Some(all)) => _ = all.insert(new),
            (Some(new), None) => _ = self.by_topic.insert(topic.to_owned(), [new].into()),
            (None, _) => {}
        }
    }

    /// For a timer whose record is gone, so that its hash is unknown.
    pub(in crate::store) fn drop_appointment(&mut self, topic: &str, appointment: Appointment) {
        if let Some(all) = self.by_topic.get_mut(topic)
            && all.remove(&appointment)
            && all.is_empty()
        {
            self.by_topic.remove(topic);
        }
    }

    /// The timers of a topic from `first` on.
    pub(in crate::store) fn of(
        &self,
        topic: &str,
        first: Appointment,
    ) -> impl Iterator<Item = Appointment> {
        let all = self.by_topic.get(topic).into_iter();
        all.flat_map(move |all| all.range(first..)).copied()
    }

    /// Each topic that has timers, with its first one and their number.
    pub(in crate::store) fn topics(&self) -> impl Iterator<Item = (&str, Appointment, usize)> {
        let all = self.by_topic.iter();
        all.filter_map(|(topic, all)| Some((topic.as_str(), *all.first()?, all.len())))
    }
}
