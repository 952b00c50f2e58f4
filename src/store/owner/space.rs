//! The kinds of write in a nearly full store, and how far each may fill it. The same kinds hold for the store's limit, a topic's limit
//! and the disk.
//!
//! The jobs of a queue must store their output before their records are freed, and the *handlers' share* is kept for that. Beyond it
//! is the *reserve*, for the writes that *settle*: they free at least what they add. Whatever such a write takes is thus matched by
//! garbage, and when the reserve runs low, the write compacts and continues.
//!
//! For example, a queue of 10 MB under a limit of 16 MB refuses sends once less than 2 MB are free beside the reserve. A transaction that
//! turns a small job into a large result may use those 2 MB. One that turns a large job into a small result may also use the reserve.

use std::ops::{Add, Range};
use std::sync::Arc;

use crate::config::TopicKind;
use crate::error::Result;
use crate::format::batch::{BatchHeader, HEADER_BYTES};
use crate::format::record::{Header, Record};
use crate::format::store_file::DEAD_LETTERS;
use crate::io::{Margin, Rank};
use crate::keys::Found;
use crate::log::{CursorOptions, Log};
use crate::manager::Manager;
use crate::store::Message;
use crate::store::owner::read::MaxAge;
use crate::types::Offset;

/// What the smallest record takes beside its key, value and headers.
const RECORD_OVERHEAD: usize = 7;
pub(crate) const BATCH_OVERHEAD: u64 = HEADER_BYTES as u64;

/// What a write does to the live data, in bytes. It counts only what it certainly frees.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effect {
    pub(crate) added: u64,
    pub(crate) freed: u64,
    /// What stays for a time although it is not live: its tombstones for present keys, and the files of further segments.
    pub(crate) retained: u64,
}

impl Add for Effect {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            added: self.added + other.added,
            freed: self.freed + other.freed,
            retained: self.retained + other.retained,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// It adds data.
    Adds,
    /// A handler's plain send that adds data. It leaves half of the share, because its job is not finished yet.
    HandlerSend,
    /// A transaction that acknowledges records, and adds more than it frees.
    HandlerTransaction,
    /// It frees the live data that it adds, but not what it retains: it deletes values that are smaller than their tombstones, or
    /// replaces values by equally large ones.
    SettlesLater,
    Settles,
}

impl WriteKind {
    /// The kind of a write with this `effect`. `self` is what it would be if it freed nothing, which follows from who makes it.
    pub(crate) fn with(self, effect: Effect) -> Self {
        if effect.freed >= effect.added + effect.retained {
            Self::Settles
        } else if effect.freed >= effect.added {
            Self::SettlesLater
        } else {
            self
        }
    }

    /// The rank with which the manager stores the write if it finds no ordinary space.
    pub(crate) fn rank(self, only_deletes: bool) -> Rank {
        match self {
            Self::Settles if only_deletes => Rank::Relief { loan: 0 },
            Self::Settles => Rank::Settle { loan: 0 },
            Self::SettlesLater => Rank::Retained,
            Self::Adds | Self::HandlerSend | Self::HandlerTransaction => Rank::Plain,
        }
    }

    /// What the write leaves of the handlers' share. `own_bytes` is the size of the queue that it adds to.
    ///
    /// A producer leaves the whole share of its queue. Any other plain send leaves half of the share of all queues, because a program
    /// that receives records in its own loop stores its results that way.
    pub(crate) fn margin(self, manager: &Manager, own_bytes: u64) -> Margin {
        let half = || queued_bytes(&manager.logs());
        match self {
            Self::Adds => Margin {
                whole: own_bytes,
                half: half(),
            },
            Self::HandlerSend => Margin {
                whole: 0,
                half: half(),
            },
            Self::HandlerTransaction | Self::SettlesLater | Self::Settles => Margin::default(),
        }
    }

    /// How far the write may fill a topic with this `limit`. In a queue the handlers' share is a sixteenth.
    pub(crate) fn topic_ceiling(self, topic: TopicKind, limit: u64) -> u64 {
        match (topic, self) {
            (TopicKind::Queue, Self::Adds) => limit - limit / 16,
            (TopicKind::Queue, Self::HandlerSend) => limit - limit / 32,
            _ => limit,
        }
    }
}

/// Whether a log is a queue's, and has records that its consumers will finish. Nothing consumes a dead-letter queue unless an operator
/// says so.
pub(crate) fn has_jobs(log: &Log) -> bool {
    // A queue needs its records from the position of its slowest group on.
    let first_needed = || {
        log.holding_group()
            .map_or(log.start_offset(), |(position, _)| position)
    };
    log.config().kind() == Some(TopicKind::Queue)
        && !log.partition().topic.contains(DEAD_LETTERS)
        && first_needed() < log.end_offset()
}

/// The size of those of the `logs` that have jobs.
pub(crate) fn queued_bytes(logs: &[Arc<Log>]) -> u64 {
    let queues = logs.iter().filter(|log| has_jobs(log));
    queues.map(|log| log.size_bytes()).sum()
}

fn record_bytes<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = Header<'a>>,
) -> u64 {
    let len = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
    let headers = headers.map(|header| 2 + header.key.len() + len(header.value));
    (RECORD_OVERHEAD + len(key) + len(value) + headers.sum::<usize>()) as u64
}

/// What a record adds to its batch.
pub(crate) fn added_bytes(record: &Message) -> u64 {
    record_bytes(
        record.key.as_deref(),
        record.value.as_deref(),
        record.header_refs(),
    )
}

/// The same for a record that is stored.
pub(crate) fn stored_bytes(record: &Record<'_>) -> u64 {
    record_bytes(record.key, record.value, record.headers)
}

/// What the removal of a stored record frees.
pub(crate) struct Freed(pub(crate) u64);

impl Freed {
    fn of(record: &Record<'_>, batch: Option<&BatchHeader>) -> Self {
        let bytes = stored_bytes(record);
        Self(batch.map_or(bytes, |batch| {
            let count = u64::from(batch.record_count.max(1).unsigned_abs());
            let alone = bytes + u64::from(count == 1) * BATCH_OVERHEAD;
            if batch.attributes.is_compressed() {
                alone.min(u64::from(batch.size_bytes) / count)
            } else {
                alone
            }
        }))
    }
}

impl Found for Freed {
    const NEEDS_BATCH: bool = true;

    fn copy_of(_: i32, record: &Record<'_>, batch: Option<&BatchHeader>) -> Option<Self> {
        Some(Self::of(record, batch))
    }

    fn bytes(&self) -> usize {
        0
    }
}

/// What retention frees of the records at the start of `offsets`, as far as they have expired. Counting stops at `enough`.
pub(crate) fn freed_by_expiry(log: &Arc<Log>, offsets: Range<Offset>, enough: u64) -> Result<u64> {
    let max_age = MaxAge::of(log);
    let mut cursor = log.cursor(offsets.start, CursorOptions::default());
    let mut freed = 0;
    while freed < enough {
        let records = cursor.next_records(1)?;
        let is_freed = |record: &Record<'_>| {
            record.offset < offsets.end && max_age.has_passed(Some(record.timestamp.0))
        };
        let Some(record) = records.get(0).filter(is_freed) else {
            break;
        };
        freed += Freed::of(&record, records.batch_of(0)).0;
    }
    Ok(freed)
}

/// What it frees if `group` finishes the records of a log in these `ranges`. Only the last group of a queue frees a record.
pub(crate) fn freed_by_finishing(
    manager: &Manager,
    log: &Arc<Log>,
    group: &str,
    ranges: impl Iterator<Item = Range<Offset>>,
) -> Result<u64> {
    if log.config().kind() != Some(TopicKind::Queue) {
        return Ok(0);
    }
    let needed = manager.needed_by_others(log, group)?;
    let mut cursor = log.cursor(log.start_offset(), CursorOptions::default());
    let mut freed = 0;
    for range in ranges {
        cursor.seek(range.start.max(log.start_offset()));
        while cursor.position() < range.end {
            let count = usize::try_from(range.end - cursor.position()).unwrap_or(1);
            let records = cursor.next_records(count)?;
            if records.is_empty() {
                break;
            }
            for (index, record) in records.iter().enumerate() {
                if record.offset < range.end && !needed.contains(record.offset) {
                    freed += Freed::of(&record, records.batch_of(index)).0;
                }
            }
        }
    }
    Ok(freed)
}
