//! A *timer* is a send for later. While it is pending, it is the latest record of its topic and id in the timers' log.

use super::due::{DueEntry, TimerHash};
use super::timing::Timing;
use crate::error::Result;
use crate::format::timer::{self, Provisional, Timer};
use crate::store::calendar::Calendar;
use crate::store::owner::clock::Now;
use crate::store::{Message, When};

/// A timer as it is stored.
pub(super) struct PendingTimer {
    pub(super) topic: String,
    pub(super) id: String,
    pub(super) hash: TimerHash,
    pub(super) entry: DueEntry,
    pub(super) when: When,
    pub(super) timing: Timing,
    /// What it sends to `topic`.
    pub(super) record: Message,
    pub(super) is_unique: bool,
}

impl PendingTimer {
    /// The record that deletes it.
    pub(super) fn tombstone(&self) -> Message {
        Message::tombstone(timer::write_key(&self.topic, &self.id))
    }

    /// The record that stores it with these times.
    pub(super) fn with_times(&self, due_ms: i64, provisional: Option<Provisional>) -> Message {
        let key = timer::write_key(&self.topic, &self.id);
        let mut record = timer_record(key, &self.when, due_ms, provisional, &self.record);
        timer::set_unique(&mut record.headers, self.is_unique);
        record
    }

    /// The record that stores it with the same due time, and with a provisional time if the clock needs one.
    pub(super) fn stored_again(&self, calendar: &Calendar, now: Now) -> Result<Message> {
        let provisional_ms = match self.timing.provisional_ms(now) {
            Some(kept_ms) => kept_ms,
            None => calendar.first(&self.when, now.wall_ms)?,
        };
        let provisional = self.timing.provisional_at(provisional_ms, now);
        Ok(self.with_times(self.timing.due_ms, provisional))
    }

    /// The record that stores a schedule after it has fired. A suspect clock advances only the provisional time.
    pub(super) fn after_firing(&self, calendar: &Calendar, now: Now) -> Result<Message> {
        let next_ms = calendar.next(&self.when, self.timing.fires_ms(now), now.wall_ms)?;
        Ok(match self.timing.provisional_at(next_ms, now) {
            None => self.with_times(next_ms, None),
            provisional => self.with_times(self.timing.due_ms, provisional),
        })
    }

    /// Whether its next write deletes it.
    pub(super) fn ends_by(&self, now: Now) -> bool {
        !self.when.is_schedule() && self.timing.fires_ms(now) <= now.wall_ms
    }
}

/// The record that stores the send of `record`.
pub(super) fn timer_record(
    key: Vec<u8>,
    when: &When,
    due_ms: i64,
    provisional: Option<Provisional>,
    record: &Message,
) -> Message {
    let timer = Timer {
        due_ms,
        provisional,
        when: when.clone(),
        key: record.key.as_deref(),
        value: record.value.as_deref(),
    };
    Message {
        headers: record.headers.clone(),
        ..Message::new(key, timer.write())
    }
}
