//! The operations of a store as plain values. The owner's own calls pass them directly, and other processes through [`wire`].
//!
//! No operation waits for records or space. It replies [`Reply::Empty`] or [`Reply::Full`], and the owner later wakes the session,
//! which then repeats it. A timeout or a cancellation therefore never leaves an operation behind. Only a wait for a key is
//! remembered singly, until [`Request::EndKeyWaits`].

mod call;
pub(super) mod receipt;
#[cfg(test)]
mod tests;
pub(super) mod wire;

use std::sync::Arc;
use std::time::Duration;

use super::{
    Delivery, JobFilter, JobPage, Message, Nack, Position, Status, SubscribeOptions, Token,
    TopicOptions, When,
};
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::format::uuid::Uuid;
use crate::keys::{Direction, KeyRange, Page, PageSize};
use crate::types::Offset;

pub(super) use call::{Call, Contender, DeferredSends, OwnedCall, Sender, Stretch, Ticket, View};

/// The version of the greeting and the hello.
pub(super) const VERSION: u32 = 1;
/// The revision of all other frames, which any change to them raises. Processes of two revisions refuse each other.
pub(super) const REVISION: u32 = 4;
/// The most memory that one request may take.
pub(super) const REQUEST_BYTES_MAX: usize = 32 << 20;
/// What a session is woken with when space may be free. Otherwise it is woken with the name of a topic.
pub(super) const SPACE: &str = "";
/// What a session is woken with if the owner's directory was replaced. No topic has this name.
pub(super) const REPLACED: &str = "!replaced";
/// What precedes the kind and the text of a warning for a session.
pub(super) const WARNING: &str = "!warning ";
/// What a session is woken with after records were skipped, which its subscriptions in order may have read ahead.
pub(super) const SKIPPED: &str = "!skipped";
/// What precedes the number of a wait for a key in its wake-up.
const KEY: &str = "!key";
/// How long a transaction keeps the others from a contended key.
pub(super) const TURN: Duration = Duration::from_millis(50);

/// What a session is woken with when a [`Contender`] gets its turn.
pub(super) fn turn_channel(number: u64) -> String {
    format!("!turn {number}")
}

/// What a session is woken with when the [`KeyWait`] of this number may have its record.
pub(super) fn key_channel(number: u64) -> String {
    format!("{KEY} {number}")
}

/// The inverse of [`key_channel`].
pub(super) fn key_wait_of(channel: &str) -> Option<u64> {
    channel.strip_prefix(KEY)?.trim_start().parse().ok()
}

/// The owner's first frame. `version` stays its first field.
#[derive(Debug)]
pub(super) struct Greeting {
    pub(super) version: u32,
    pub(super) process: u32,
    /// The inode of the directory. A copy made of hard links has the same socket.
    pub(super) directory: u64,
    pub(super) is_full: bool,
}

/// A client's first frame. Each later one is a number and a [`Call`].
#[derive(Debug)]
pub(super) struct Hello {
    pub(super) version: u32,
    pub(super) session: u64,
    pub(super) defers_sync: bool,
    /// The subscriptions that it had under an earlier owner.
    pub(super) members: Vec<u32>,
}

/// The owner's later frames.
#[derive(Debug)]
pub(super) enum Response {
    Reply(u64, Result<Reply>),
    Wake(String),
    /// The last frame. The requests without a reply were not executed.
    Goodbye,
}

/// A subscription. Each of its requests carries all of it, so that any owner can serve them.
#[derive(Clone, Debug)]
pub(super) struct Reader {
    pub(super) id: MemberId,
    pub(super) topic: String,
    /// Tells the topic from a later one of its name.
    pub(super) instance: u64,
    pub(super) group: Option<String>,
    pub(super) options: SubscribeOptions,
}

/// How far a subscription in order has read a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// The index of the partition among the topic's logs.
    pub(super) log_index: u32,
    pub(super) offset: Offset,
    /// Where it stops.
    pub(super) end: Offset,
    /// What the next record reports.
    pub(super) missed: u64,
}

/// All places of such a subscription, in the order of their turns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// With another epoch than its group's, it starts again from the committed offsets.
    pub(super) epoch: u64,
    pub(super) places: Vec<Place>,
}

/// A worker's request for records.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Take {
    pub(super) serial: u64,
    /// The last request whose reply it has seen. It does not hold the records of later ones.
    pub(super) confirmed: u64,
    pub(super) max: u32,
}

/// The latest offset of a key, or its absence. The offset -1 means that it has no record, not even one with a null value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Condition {
    pub(super) topic: String,
    pub(super) key: Vec<u8>,
    pub(super) offset: Option<Offset>,
}

/// A send or a transaction.
#[derive(Debug, Default)]
pub(super) struct Write {
    pub(super) sends: Vec<(String, Vec<Message>)>,
    pub(super) conditions: Vec<Condition>,
    pub(super) acks: Vec<(Arc<Reader>, Token)>,
    /// No two have the same topic and id.
    pub(super) timers: Vec<TimerChange>,
    /// The records that are dropped if a job of their key is still to start. The reply gives those the offset -1.
    pub(super) uniques: Vec<RecordIndex>,
}

/// Names one record in the sends of a [`Write`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordIndex {
    pub(super) send: usize,
    pub(super) record: usize,
}

/// What a write does to one send for later.
#[derive(Debug)]
pub(super) struct TimerChange {
    pub(super) topic: String,
    /// Without one, the owner chooses a new one.
    pub(super) id: Option<String>,
    /// What the caller was told about that id, which must still hold.
    pub(super) was_pending: Option<bool>,
    pub(super) action: TimerAction,
}

#[derive(Debug)]
pub(super) enum TimerAction {
    Keep,
    Cancel,
    /// A schedule whose rule is unchanged keeps its next time.
    Set(When, Message),
    /// A cancellation and then a `Set`, so a schedule starts again.
    Restart(When, Message),
}

impl TimerAction {
    /// The send that it stores.
    pub(super) fn send(&self) -> Option<(&When, &Message)> {
        match self {
            Self::Keep | Self::Cancel => None,
            Self::Set(when, record) | Self::Restart(when, record) => Some((when, record)),
        }
    }
}

/// A request about the jobs of one topic.
#[derive(Debug)]
pub(super) enum JobsRequest {
    /// Counts the pending sends with this id.
    IsPending {
        id: String,
    },
    /// The page may have fewer than `max` jobs, or none, even before the end.
    List {
        filter: JobFilter,
        /// The `next` of the previous page.
        after: Option<String>,
        max: u32,
    },
    Retry(JobFilter),
    Discard(JobFilter),
    Pause {
        group: String,
        is_paused: bool,
    },
    Rename {
        group: String,
        new_name: String,
    },
}

/// A request about the keys of one topic.
#[derive(Debug)]
pub(super) enum KeysRequest {
    Scan {
        range: KeyRange,
        size: PageSize,
    },
    Count(KeyRange),
    /// The records of a key, from an offset on.
    Read {
        key: Vec<u8>,
        start: Offset,
        size: PageSize,
    },
    ScanReverse {
        range: KeyRange,
        size: PageSize,
    },
    /// The records of a key below an offset, from the latest on.
    ReadReverse {
        key: Vec<u8>,
        before: Offset,
        size: PageSize,
    },
}

impl KeysRequest {
    pub(super) fn scan(range: KeyRange, direction: Direction, size: PageSize) -> Self {
        match direction {
            Direction::Forward => Self::Scan { range, size },
            Direction::Reverse => Self::ScanReverse { range, size },
        }
    }

    pub(super) fn read(key: Vec<u8>, start: Offset, direction: Direction, size: PageSize) -> Self {
        match direction {
            Direction::Forward => Self::Read { key, start, size },
            Direction::Reverse => Self::ReadReverse {
                key,
                before: start,
                size,
            },
        }
    }

    pub(super) fn direction(&self) -> Direction {
        Direction::reverse_if(matches!(
            self,
            Self::ScanReverse { .. } | Self::ReadReverse { .. }
        ))
    }
}

/// One attempt of a wait for a key's record.
#[derive(Debug)]
pub(super) struct KeyWait {
    pub(super) topic: String,
    pub(super) key: Vec<u8>,
    /// Only a record beyond this offset ends the wait. It is -1 for any record.
    pub(super) after: Offset,
    /// What the first attempt was told. It tells the topic from a later one of its name, and the record at `after` from a later one at
    /// its offset.
    pub(super) view: Option<View>,
    /// Identifies the wait within its session. Without it, the session is not woken.
    pub(super) number: Option<u64>,
}

/// A change by the command to one topic.
#[derive(Debug)]
pub(super) enum Admin {
    Append {
        partition: i32,
        /// Already encoded.
        batch: Vec<u8>,
        /// Whether all its records are tombstones.
        only_deletes: bool,
    },
    Create {
        partition: i32,
    },
    /// Sets keys to their values. `None` deletes a key.
    Configure {
        keys: Vec<(String, Option<String>)>,
    },
    /// Sets a group's offsets by partition. `None` deletes an offset.
    Reset {
        group: String,
        offsets: Vec<(i32, Option<Offset>)>,
    },
    /// Finishes all that a group has below these positions.
    Skip {
        group: String,
        below: Vec<Position>,
    },
    DeleteRecords {
        below: Vec<Position>,
    },
}

/// All that a handle can ask of the owner.
#[derive(Debug)]
pub(super) enum Request {
    Declare {
        topic: String,
        kind: Option<TopicKind>,
        options: TopicOptions,
    },
    Write(Write),
    Get {
        topic: String,
        key: Vec<u8>,
    },
    Join(Arc<Reader>),
    Fetch {
        reader: Arc<Reader>,
        progress: Progress,
    },
    Take {
        reader: Arc<Reader>,
        take: Take,
    },
    /// Acknowledges a record, unless there is a `nack`.
    Answer {
        reader: Arc<Reader>,
        token: Token,
        nack: Option<Nack>,
    },
    Leave(Arc<Reader>),
    Status,
    Metrics,
    DeleteTopic {
        topic: String,
    },
    DeleteGroup {
        topic: String,
        group: String,
    },
    Requeue {
        topic: String,
        group: String,
    },
    SetLimit {
        max_bytes: Option<u64>,
    },
    Admin {
        topic: String,
        change: Admin,
    },
    /// A client's first request. The reply counts the owner's revision.
    Negotiate {
        revision: u32,
    },
    /// Makes all deferred sends and acknowledgements durable. The reply counts the listed sends that a disk failure has lost.
    Sync(Vec<DeferredSends>),
    /// If loading or reading a log has found corruption, recovers the files again with salvage.
    Salvage,
    /// A worker holds only these records, each given by the log index and the offset of its token.
    Holds {
        reader: Arc<Reader>,
        held: Vec<(u32, Offset)>,
    },
    Jobs {
        topic: String,
        request: JobsRequest,
    },
    Keys {
        topic: String,
        request: KeysRequest,
    },
    EndOffsets {
        topic: String,
    },
    /// The reply counts 1 if the worker still holds the record. The owner first ends the time limits that have passed.
    IsHeld {
        reader: Arc<Reader>,
        token: Token,
    },
    /// Takes back the count of a running attempt, so that it is not the job's last.
    SpareAttempt {
        reader: Arc<Reader>,
        token: Token,
    },
    /// Acknowledges jobs and takes others, in one write. The reply is `Records`, which may have none. It fails with NOT_HELD, and
    /// acknowledges nothing, if one of the jobs will be delivered again.
    Exchange {
        reader: Arc<Reader>,
        acks: Vec<Token>,
        take: Take,
    },
    /// The reply is `Found` with a record, or `NoRecordIn`.
    WaitForKey(KeyWait),
    /// The waits with these numbers have ended without their records.
    EndKeyWaits(Vec<u64>),
}

#[derive(Debug)]
pub(super) enum Reply {
    Done,
    /// There is no record yet, or it is not the turn of a transaction.
    Empty,
    /// There is no space yet.
    Full(Error),
    /// The record is finished, and what its subscription has read ahead is void.
    Reset,
    Stored(Vec<Position>),
    Found(Option<Delivery>),
    Joined {
        /// Tells the topic from a later one of its name.
        instance: u64,
        progress: Progress,
    },
    Records {
        records: Vec<Delivery>,
        progress: Progress,
    },
    Status(Status),
    Text(String),
    Count(u64),
    /// As `Found`, for a call that wants a view.
    FoundIn {
        found: Option<Delivery>,
        view: View,
    },
    /// As `Records`, for a call that wants a view.
    RecordsIn {
        records: Vec<Delivery>,
        progress: Progress,
        view: View,
        /// That of the topic, so that the handle can drop the records that expire while it holds them.
        max_age_ms: Option<i64>,
    },
    /// The call was not executed, because its receipt cannot be written. It may be repeated without a ticket.
    NoReceipt,
    /// As `Stored`, for a call that wants a view and whose records are not synced yet.
    Deferred {
        positions: Vec<Position>,
        stretch: Stretch,
    },
    Jobs(JobPage),
    Page(Page<Delivery>),
    /// As `Page`, for a read of one key that wants a view.
    PageIn {
        page: Page<Delivery>,
        /// The offset of the key's latest record.
        latest: Option<Offset>,
        view: View,
    },
    Positions(Vec<Position>),
    /// As `Deferred`, for a unique send that is dropped in favour of the record at `offset`, which is not synced yet.
    Absorbed {
        offset: Offset,
        stretch: Stretch,
    },
    /// A wait for a key has found no record yet, in this instance of its topic.
    NoRecordIn(View),
}

impl Request {
    /// What needs it to continue, if that waits for records. Without a timeout, it then waits for the owner without a limit.
    pub(super) fn waiter(&self) -> Option<&'static str> {
        match self {
            Self::Join(_)
            | Self::Fetch { .. }
            | Self::Take { .. }
            | Self::Answer { .. }
            | Self::Exchange { .. }
            | Self::Holds { .. } => Some("a subscription"),
            Self::Write(write) if !write.acks.is_empty() => Some("a subscription"),
            Self::WaitForKey(_) => Some("a wait for a key"),
            _ => None,
        }
    }

    /// Whether it waits while the store cannot recover its files. The others report that at once.
    pub(super) fn awaits_recovery(&self) -> bool {
        !matches!(
            self,
            Self::Status | Self::Metrics | Self::Leave(_) | Self::Sync(_)
        )
    }

    /// Whether executing it twice has the effect of executing it once.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn is_repeatable(&self) -> bool {
        match self {
            Self::Write(write) => {
                let only_checks = |timer: &TimerChange| matches!(timer.action, TimerAction::Keep);
                write.sends.is_empty()
                    && write.acks.is_empty()
                    && write.timers.iter().all(only_checks)
            }
            // Only its id selects a schedule, which each retry would send again.
            Self::Jobs {
                request: JobsRequest::Retry(filter),
                ..
            } => filter.id.is_none() || filter.group_in_use().is_some(),
            Self::DeleteTopic { .. }
            | Self::DeleteGroup { .. }
            | Self::Requeue { .. }
            | Self::Admin {
                change:
                    Admin::Append { .. }
                    | Admin::Create { .. }
                    | Admin::Configure { .. }
                    | Admin::Reset { .. }
                    | Admin::DeleteRecords { .. },
                ..
            }
            | Self::Jobs {
                request: JobsRequest::Rename { .. },
                ..
            } => false,
            Self::Declare { .. }
            | Self::Get { .. }
            | Self::Join(_)
            | Self::Fetch { .. }
            | Self::Take { .. }
            | Self::Answer { .. }
            | Self::Leave(_)
            | Self::Status
            | Self::Metrics
            | Self::SetLimit { .. }
            | Self::Admin {
                change: Admin::Skip { .. },
                ..
            }
            | Self::Negotiate { .. }
            | Self::Sync(_)
            | Self::Salvage
            | Self::Holds { .. }
            | Self::Jobs {
                request:
                    JobsRequest::IsPending { .. }
                    | JobsRequest::List { .. }
                    | JobsRequest::Discard(_)
                    | JobsRequest::Pause { .. },
                ..
            }
            | Self::Keys {
                request:
                    KeysRequest::Scan { .. }
                    | KeysRequest::Count(_)
                    | KeysRequest::Read { .. }
                    | KeysRequest::ScanReverse { .. }
                    | KeysRequest::ReadReverse { .. },
                ..
            }
            | Self::EndOffsets { .. }
            | Self::IsHeld { .. }
            | Self::Exchange { .. }
            | Self::WaitForKey(_)
            | Self::EndKeyWaits(_)
            | Self::SpareAttempt { .. } => true,
        }
    }

    /// Whether it usually ends within microseconds.
    pub(super) fn is_quick(&self) -> bool {
        matches!(
            self,
            Self::Get { .. }
                | Self::WaitForKey(_)
                | Self::Fetch { .. }
                | Self::Take { .. }
                | Self::Answer { .. }
                | Self::Exchange { .. }
        )
    }

    pub(super) fn only_reads(&self) -> bool {
        match self {
            Self::Declare { options, .. } => {
                *options
                    == TopicOptions {
                        partitions: options.partitions,
                        ..TopicOptions::default()
                    }
            }
            Self::Join(reader) | Self::Fetch { reader, .. } => reader.group.is_none(),
            // An abandoned attempt could be enlisted after the end of its wait, and would stay.
            Self::WaitForKey(wait) => wait.number.is_none(),
            Self::Get { .. }
            | Self::Keys { .. }
            | Self::EndKeyWaits(_)
            | Self::EndOffsets { .. }
            | Self::IsHeld { .. }
            | Self::Status
            | Self::Metrics
            | Self::Negotiate { .. }
            | Self::Jobs {
                request: JobsRequest::IsPending { .. } | JobsRequest::List { .. },
                ..
            } => true,
            _ => false,
        }
    }
}

impl Write {
    /// Fails if the write could not cross a socket, so that it does not matter which process is the owner.
    pub(super) fn check_size(&self) -> Result<()> {
        let records = self
            .sends
            .iter()
            .flat_map(|(_, all)| all)
            .chain(
                self.timers
                    .iter()
                    .filter_map(|timer| Some(timer.action.send()?.1)),
            )
            .map(|one| one.bytes() + size_of::<Message>() * (1 + one.headers.len()));
        let keys = self.conditions.iter().map(|condition| condition.key.len());
        let bytes = records.chain(keys).sum::<usize>()
            + size_of_val(&self.uniques[..])
            + 512
                * (self.sends.len()
                    + self.conditions.len()
                    + 2 * (self.acks.len() + self.timers.len()));
        if bytes <= REQUEST_BYTES_MAX {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::RecordListTooLarge,
            format!(
                "the write takes {bytes} bytes, and at most {REQUEST_BYTES_MAX} are allowed; send fewer records at once"
            ),
        ))
    }
}

pub(super) fn unexpected_reply() -> Error {
    Error::new(ErrorKind::Bug, "the owner's reply does not fit the request")
}

pub(super) fn outcome_unknown(cause: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::OutcomeUnknown,
        format!("the write may or may not be stored: {cause}"),
    )
}

/// The id of a session or an epoch. All have the same encoded size, which keeps a simulation repeatable.
pub(super) fn random_id() -> Result<u64> {
    let bits = Uuid::random()?
        .0
        .first_chunk()
        .map_or(0, |bytes| u64::from_le_bytes(*bytes));
    Ok(bits >> 2 | 1 << 62)
}
