//! The kinds of write in a nearly full store, and how far each may fill it. The same kinds hold for the store's limit, a topic's limit
//! and the disk.
//!
//! The jobs of a queue must store their output before their records are freed, and the *handlers' share* is kept for that. Beyond it
//! is the *relief reserve*, for the writes that *settle*: they free at least what they add. The manual calls it the headroom for
//! freeing writes. Whatever such a write takes is thus matched by garbage, and when the reserve runs low, the write compacts and
//! continues. The reserve is larger than the garbage that no compaction can free: about one roll for each partition, or one block if
//! its compaction merges the last two segments.
//!
//! Each write leaves a *margin* of the share free, which is its *line*. A handler leaves no more than the backlog of the queue that it
//! adds to. So the last stage that has jobs can always write, and each stage then frees space for the one before it.
//!
//! A queue's *backlog* is its unfinished jobs and the timers that will soon add to them. It includes the backlog of the queues to
//! which settling transactions have moved its jobs.
//!
//! A record is freed only by its last group. If `mail` finishes a job that `audit` still needs, its transaction frees nothing. So
//! that `audit` can catch up, that job's sends to queues stop earlier: they leave up to five sixteenths of the share instead of a
//! quarter, and always three eighths if `mail` has fewer jobs left.
//!
//! If each of 500 handlers sends twice, their first sends could take all the space above the line. So when a group of workers has
//! waited for half a second without finishing a job, one of its jobs may pass the line, by at most a 32nd of the share.

use std::ops::{Add, Range};
use std::sync::Arc;

use crate::config::TopicKind;
use crate::error::Result;
use crate::format::batch::{BatchHeader, HEADER_BYTES};
use crate::format::record::{Header, Record};
use crate::format::timer;
use crate::io::Rank;
use crate::keys::Found;
use crate::log::{CursorOptions, Log};
use crate::manager::{Manager, Standing};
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

impl Effect {
    pub(crate) fn adding(added: u64) -> Self {
        Self {
            added,
            ..Self::default()
        }
    }
}

/// Who makes a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    /// A producer, the command or a schedule.
    Sender,
    /// A consumer, whose record cannot be freed until the write is stored.
    Handler,
    /// The store, which ends single timers. Their sends take the place of their records.
    Timer,
    /// The store, which moves a dead job to its dead-letter queue.
    Mover,
}

/// The jobs ahead of a write in the queue that it adds to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    pub(crate) bytes: u64,
    /// Whether the writer's own job is among them.
    pub(crate) is_own: bool,
    pub(crate) standing: Standing,
    /// Whether that job is the one that its waiting group must finish first.
    pub(crate) is_favoured: bool,
}

impl Backlog {
    pub(crate) const LARGEST: Self = Self::of(u64::MAX);

    pub(crate) const fn of(bytes: u64) -> Self {
        Self {
            bytes,
            is_own: false,
            is_favoured: false,
            standing: Standing::Last,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// It adds data.
    Adds,
    /// It adds data for a handler.
    Handles,
    /// It frees the live data that it adds, but not what it retains: it deletes values that are smaller than their tombstones, or
    /// replaces values by equally large ones.
    SettlesLater,
    Settles,
}

impl WriteKind {
    pub(crate) fn of(author: Author, effect: Effect) -> Self {
        if effect.freed >= effect.added + effect.retained {
            Self::Settles
        } else if effect.freed >= effect.added {
            Self::SettlesLater
        } else if author == Author::Handler {
            Self::Handles
        } else {
            Self::Adds
        }
    }

    pub(crate) fn settles(self) -> bool {
        matches!(self, Self::Settles | Self::SettlesLater)
    }

    /// The rank with which the manager stores the write if it finds no ordinary space.
    pub(crate) fn rank(self, only_deletes: bool) -> Rank {
        match self {
            Self::Settles if only_deletes => Rank::Relief { loan: 0 },
            Self::Settles => Rank::Settle { loan: 0 },
            Self::SettlesLater => Rank::Retained,
            Self::Handles => Rank::Urgent,
            Self::Adds => Rank::Plain,
        }
    }

    /// The three lines: what the write leaves of the handlers' `share`.
    pub(crate) fn margin(self, backlog: Backlog, share: u64) -> u64 {
        match self {
            // Half is open to a topic without jobs, because a receive loop may store its results without a mark.
            Self::Adds => backlog.bytes.clamp(share / 2, share),
            Self::Handles => {
                // Only a job's last group frees it, and in a cycle all need the same space. So those before it stop earlier.
                let most = match backlog.standing {
                    Standing::Ahead => return share / 8 * 3,
                    Standing::Behind { needing, others } => {
                        share / 4 + share / 16 / others * needing
                    }
                    Standing::Last => share / 4,
                };
                let favour = match backlog.standing {
                    _ if !backlog.is_favoured => 0,
                    Standing::Last => share / 32,
                    // Enough for one job's output, and less than the step to the next standing.
                    _ => share / 128,
                };
                let margin = backlog.bytes.min(most - favour);
                // Its own jobs must be able to continue after other handlers have filled its queue.
                if backlog.is_own { margin / 2 } else { margin }
            }
            Self::SettlesLater | Self::Settles => 0,
        }
    }

    /// Whether the consumers of the `backlog` can free space while the write waits.
    pub(crate) fn can_wait_for(self, backlog: Backlog) -> bool {
        !self.settles()
            && (backlog.standing == Standing::Ahead || backlog.bytes > 0 && !backlog.is_own)
    }
}

/// The handlers' share of the store: an eighth of its bound, and no more than the queues take.
pub(crate) fn share(manager: &Manager) -> u64 {
    queued_bytes(&manager.logs()).min(manager.space().margin_max())
}

/// Whether a log is a queue's, and has records that some group has not finished.
pub(crate) fn has_jobs(log: &Log) -> bool {
    // A queue needs its records from the position of its slowest group on.
    let first_needed = || {
        log.holding_group()
            .map_or(log.start_offset(), |(position, _)| position)
    };
    log.config().kind() == Some(TopicKind::Queue) && first_needed() < log.end_offset()
}

/// The size of those of the `logs` that have jobs. Dead letters and timers count, because they can become jobs in a full store.
pub(crate) fn queued_bytes(logs: &[Arc<Log>]) -> u64 {
    let queues = logs
        .iter()
        .filter(|log| has_jobs(log) || &*log.partition().topic == timer::TOPIC);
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
    let mut cursor = log.unwatched_cursor(offsets.start, CursorOptions::stored());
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
    let mut cursor = log.unwatched_cursor(log.start_offset(), CursorOptions::stored());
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
