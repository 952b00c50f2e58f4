//! A *timer* is a send for later. While it is pending, it is the latest record of its topic and id in the timers' log.

use super::due::{DueEntry, TimerHash};
use crate::format::timer::{self, Timer};
use crate::store::{Message, When};

/// A clock that shows this much less than the time at which a timer was set counts as corrected, as in cron.
pub(super) const CORRECTION_MS: i64 = 3 * 3_600_000;

/// A timer as it is stored.
pub(super) struct PendingTimer {
    pub(super) topic: String,
    pub(super) id: String,
    pub(super) hash: TimerHash,
    pub(super) entry: DueEntry,
    pub(super) when: When,
    pub(super) due_ms: i64,
    /// When it was stored.
    pub(super) set_ms: i64,
    /// What it sends to `topic`.
    pub(super) record: Message,
}

impl PendingTimer {
    /// The record that deletes it.
    pub(super) fn tombstone(&self) -> Message {
        Message::tombstone(timer::write_key(&self.topic, &self.id))
    }

    /// The record that replaces it, as after a schedule has fired.
    pub(super) fn with_due_time(&self, due_ms: i64) -> Message {
        let key = timer::write_key(&self.topic, &self.id);
        timer_record(key, &self.when, due_ms, &self.record)
    }
}

/// Whether a due time was computed from a clock that has since been corrected, and so must be computed again. A time
/// that the program has given as a date does not depend on the clock.
pub(super) fn is_misdated(when: &When, set_ms: i64, now_ms: i64) -> bool {
    !matches!(when, When::At(_)) && set_ms > now_ms.saturating_add(CORRECTION_MS)
}

/// The record that stores the send of `record`.
pub(super) fn timer_record(key: Vec<u8>, when: &When, due_ms: i64, record: &Message) -> Message {
    let timer = Timer {
        due_ms,
        when: when.clone(),
        key: record.key.as_deref(),
        value: record.value.as_deref(),
    };
    Message {
        headers: record.headers.clone(),
        ..Message::new(key, timer.write())
    }
}
