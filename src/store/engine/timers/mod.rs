//! Sends for later. Each pending one is a [timer](crate::format::timer) on disk, and one atomic write deletes it and makes its send.
//!
//! The [`Index`] only follows the timers' log, so it is right after any failure. Whoever writes a timer's id first [claims](Claims)
//! it. A claim comes before the locks of groups and the catalog, and is held across the sync. The index never is.

mod calendar;
mod change;
mod claims;
mod erase;
mod fire;
mod index;
mod manage;
mod thread;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::{Mutex, MutexGuard};
use siphasher::sip128::SipHasher13;

use super::Parts;
use super::catalog::Topic;
use crate::error::Result;
use crate::format::timer::{self, TOPIC, Timer};
use crate::format::uuid::Uuid;
use crate::store::state::{Appointment, TimerHash};
use crate::store::{Message, When};

use calendar::Calendar;
pub(super) use change::prepare;
use claims::Claims;
pub(in crate::store) use erase::erase_timers;
use fire::Rests;
pub(super) use fire::fire_all_due;
use index::Index;
pub(super) use manage::{discard, discard_all, is_pending, list, send_now, write_metrics};

/// A clock that shows this much less than the time at which a timer was set counts as corrected, as in cron.
const CORRECTION_MS: i64 = 3 * 3_600_000;

/// What one write of timers may take. Under a size limit it is less, so that the write fits in the reserve for relief.
const WRITE_BYTES: u64 = 1 << 20;
const LIMIT_PER_WRITE_BYTE: u64 = 512;

pub(super) struct Timers {
    hasher: SipHasher13,
    calendar: Calendar,
    claims: Claims,
    index: Mutex<Index>,
    /// Held for a round of firing.
    rests: Mutex<Rests>,
    /// Whether the store has the timers' topic. A store without it pays nothing for timers.
    is_in_use: AtomicBool,
    /// Whether the owner's thread is still reading them.
    is_loading: AtomicBool,
}

impl Timers {
    pub(super) fn new(is_in_use: bool) -> Result<Self> {
        Ok(Self {
            hasher: SipHasher13::new_with_key(&Uuid::random()?.0),
            calendar: Calendar::default(),
            claims: Claims::default(),
            index: Mutex::default(),
            rests: Mutex::default(),
            is_in_use: AtomicBool::new(is_in_use),
            is_loading: AtomicBool::new(false),
        })
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.is_in_use.load(SeqCst)
    }

    fn hash(&self, key: &[u8]) -> TimerHash {
        let bytes = self.hasher.hash(key).as_bytes();
        bytes.first_chunk().copied().unwrap_or_default()
    }
}

/// The timers' topic, and what reads it.
struct Book<'a> {
    parts: &'a Parts,
    topic: Arc<Topic>,
}

impl<'a> Book<'a> {
    /// Returns `None` if the store has never had a timer.
    fn find(parts: &'a Parts) -> Result<Option<Self>> {
        if !parts.timers.is_in_use() && !parts.is_read_only() {
            return Ok(None);
        }
        let topic = parts.catalog.find(TOPIC)?;
        let topic = topic.filter(|topic| topic.kind().is_some());
        Ok(topic.map(|topic| Self { parts, topic }))
    }

    fn now_ms(&self) -> i64 {
        self.parts.manager.clock().now().0
    }

    fn write_bytes(&self) -> u64 {
        let usage = self.parts.manager.usage();
        usage.map_or(WRITE_BYTES, |usage| {
            WRITE_BYTES.min(usage.budget.limit / LIMIT_PER_WRITE_BYTE)
        })
    }

    /// The index, as of every write that has ended.
    fn index(&self) -> Result<MutexGuard<'a, Index>> {
        let mut index = self.parts.timers.index.lock();
        while !index.follow(self)? {}
        Ok(index)
    }
}

/// A timer as it is stored.
struct Pending {
    topic: String,
    id: String,
    hash: TimerHash,
    appointment: Appointment,
    when: When,
    due_ms: i64,
    /// When it was stored.
    set_ms: i64,
    record: Message,
}

impl Pending {
    fn tombstone(&self) -> Message {
        Message::tombstone(timer::write_key(&self.topic, &self.id))
    }

    fn with_due_time(&self, due_ms: i64) -> Message {
        let key = timer::write_key(&self.topic, &self.id);
        timer_record(key, &self.when, due_ms, &self.record)
    }
}

/// Whether a due time was computed from a clock that has since been corrected, and so must be computed again.
fn is_misdated(when: &When, set_ms: i64, now_ms: i64) -> bool {
    !matches!(when, When::At(_)) && set_ms > now_ms.saturating_add(CORRECTION_MS)
}

/// The record that stores the send of `record`.
fn timer_record(key: Vec<u8>, when: &When, due_ms: i64, record: &Message) -> Message {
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
