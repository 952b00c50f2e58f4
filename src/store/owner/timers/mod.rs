//! Sends for later. Each pending one is a *timer*: a record in an internal, compacted topic. One atomic write deletes that record and
//! makes the send, so a crash neither loses nor repeats it. A *schedule* is a timer that stores its next time instead.
//!
//! An index in memory finds the timers by id and by due time. No writer updates it. It reads the new records of the log before each
//! use, so it is right even after a write whose outcome is unknown.
//!
//! A write first *claims* the ids of its timers. A claim is a lock on one id, which keeps a timer from firing while it is cancelled.
//! It is held until the write is synced, and is taken before the locks of groups and topics, which rules out a deadlock. The lock of
//! the index is never held across a sync, so that writes of different ids can share one.
//!
//! | File | Job |
//! |---|---|
//! | `pending`, `timing` | A timer's record, and when it is due |
//! | `index`, `due` | The index, and how it follows the log |
//! | `largest` | The space that is kept to fire them |
//! | `change` | Setting and cancelling, in a transaction |
//! | `fire`, `thread`, `send` | Making the sends that are due |
//! | `manage`, `erase` | Listing, sending early and discarding, for an operator |
//!
//! A caller learns whether an id is pending before its write, which has that answer as a condition. So a repeated call needs no
//! stored result.
//!
//! The thread `klog-timers` exists only in a store that has had a timer. It wakes at least once a second while any is pending,
//! because the clock may be set.

mod change;
mod due;
mod erase;
mod fire;
mod index;
mod largest;
mod manage;
mod pending;
mod send;
mod thread;
mod timing;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use siphasher::sip128::SipHasher13;

use crate::error::Result;
use crate::format::timer::TOPIC;
use crate::format::uuid::Uuid;
use crate::io::sync::{Mutex, MutexGuard};
use crate::log::lock_order::{Held, Level};
use crate::store::calendar::Calendar;
use crate::store::owner::claims::Claims;
use crate::store::owner::clock::Now;
use crate::store::owner::context::Context;
use crate::store::owner::sends::Sends;
use crate::store::owner::topics::{Catalog, Topic};
use crate::store::owner::unique::Uniques;
use crate::store::owner::upkeep::Upkeep;

use due::TimerHash;
pub(crate) use erase::erase_timers;
use fire::Backoffs;
use index::Index;
use largest::HeldFiring;
pub(crate) use thread::TimerThread;

/// The most that one write fires or discards.
const WRITE_BYTES: u64 = 1 << 20;
/// Under a size limit, such a write takes at most 1/512 of it, and on a full disk as much of the store. A full store keeps only a small
/// reserve for the writes that free space, and this one must fit there.
const LIMIT_PER_WRITE_BYTE: u64 = 512;
/// A send for later may take at most 1/32 of the size limit, because the store keeps twice the largest one free to make it.
const LIMIT_PER_RECORD_BYTE: u64 = 32;

pub(crate) struct Timers {
    context: Arc<Context>,
    upkeep: Arc<Upkeep>,
    catalog: Arc<Catalog>,
    sends: Arc<Sends>,
    uniques: Arc<Uniques>,
    /// It has a random key, so that nobody can choose ids that collide.
    hasher: SipHasher13,
    calendar: Calendar,
    claims: Claims<TimerHash>,
    index: Mutex<Index>,
    /// A leaf lock.
    held_firing: Mutex<HeldFiring>,
    /// The topics that have refused their sends, and are left alone for a while. Locked for a whole round of firing.
    backoffs: Mutex<Backoffs>,
    /// Whether the store has the timers' topic. A store without it pays nothing for timers.
    is_in_use: AtomicBool,
    /// Whether the thread is still building the index after the start. The metrics do not wait for that.
    is_loading: AtomicBool,
}

impl Timers {
    pub(crate) fn new(
        context: &Arc<Context>,
        upkeep: &Arc<Upkeep>,
        catalog: &Arc<Catalog>,
        sends: &Arc<Sends>,
        uniques: &Arc<Uniques>,
    ) -> Result<Self> {
        // A topic that has failed to load counts too, so that its error is reported.
        let logs = catalog.logs_of(TOPIC);
        let is_in_use = !logs.as_ref().is_ok_and(Vec::is_empty);
        // Until the index is built, the timers may be as large as their log allows.
        let largest = logs
            .iter()
            .flatten()
            .map(|log| log.size_bytes())
            .sum::<u64>();
        let largest = largest.min(
            context
                .limit()
                .map_or(WRITE_BYTES, |limit| limit / LIMIT_PER_RECORD_BYTE),
        );
        Ok(Self {
            context: Arc::clone(context),
            upkeep: Arc::clone(upkeep),
            catalog: Arc::clone(catalog),
            sends: Arc::clone(sends),
            uniques: Arc::clone(uniques),
            hasher: SipHasher13::new_with_key(&Uuid::random()?.0),
            calendar: Calendar::default(),
            claims: Claims::default(),
            index: Mutex::default(),
            held_firing: Mutex::new(HeldFiring::new(context.manager().space(), largest)),
            backoffs: Mutex::default(),
            is_in_use: AtomicBool::new(is_in_use),
            is_loading: AtomicBool::new(false),
        })
    }

    /// About how much of the timers' log is freed by the sends to `topic` within this time. A schedule stays, and frees nothing.
    pub(crate) fn bytes_due_within(&self, topic: &str, within_ms: i64) -> u64 {
        let Ok(Some(timer_log)) = self.log() else {
            return 0;
        };
        let Ok(index) = timer_log.index() else {
            return 0;
        };
        let until_ms = timer_log.now().wall_ms.saturating_add(within_ms);
        let pending: usize = index.due.topics().map(|(.., count)| count).sum();
        let due = index
            .due
            .of(topic, due::DueEntry::default())
            .take_while(|entry| entry.at_ms <= until_ms);
        let single = due.filter(|entry| !index.schedules.contains(&entry.offset));
        single.count() as u64 * (timer_log.topic.bytes() / pending.max(1) as u64)
    }

    fn is_in_use(&self) -> bool {
        self.is_in_use.load(SeqCst)
    }

    fn hash(&self, key: &[u8]) -> TimerHash {
        let bytes = self.hasher.hash(key).as_bytes();
        bytes.first_chunk().copied().unwrap_or_default()
    }

    /// Returns `None` if the store has never had a timer.
    fn log(&self) -> Result<Option<TimerLog<'_>>> {
        // In a read-only store, the writing process may have created the topic since.
        if !self.is_in_use() && !self.context.is_read_only() {
            return Ok(None);
        }
        let topic = self.catalog.find(TOPIC)?;
        // Creating a topic stores its *kind*, here "table", last. So a topic without one remains of an interrupted creation, and is empty.
        let topic = topic.filter(|topic| topic.kind().is_some());
        Ok(topic.map(|topic| TimerLog {
            timers: self,
            topic,
        }))
    }
}

/// The timers of a store that has their topic.
struct TimerLog<'a> {
    timers: &'a Timers,
    topic: Arc<Topic>,
}

impl<'a> TimerLog<'a> {
    fn now(&self) -> Now {
        Now::of(&self.timers.context)
    }

    fn write_bytes(&self) -> u64 {
        let scale = self.timers.context.manager().space().scale();
        scale.map_or(WRITE_BYTES, |scale| {
            WRITE_BYTES.min(scale / LIMIT_PER_WRITE_BYTE)
        })
    }

    /// The index, as of every write that has ended.
    fn index(&self) -> Result<MutexGuard<'a, Index>> {
        let _order = Held::enter(Level::TopicState);
        let mut index = self.timers.index.lock();
        // Each call reads some new records, and returns whether it has reached the end of the log.
        while !index.follow(self)? {}
        Ok(index)
    }
}
