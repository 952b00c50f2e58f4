//! The encoding of the protocol. A frame is a 32-bit little-endian length and one value. Integers, lengths and the tags of variants
//! are varlongs, and fields follow each other.
//!
//! A client's first request states its *revision*, and both sides refuse any other than their own.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::time::Duration;

use super::receipt::{Appended, Intent, Sent};
use super::{
    Admin, Call, Condition, Contender, DeferredSends, Greeting, Hello, JobsRequest, KeyWait,
    KeysRequest, OwnedCall, Place, Progress, Reader, RecordIndex, Reply, Request, Response, Sender,
    Stretch, Take, Ticket, TimerAction, TimerChange, View, Write,
};
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::format::uuid::Uuid;
use crate::format::varint::{read_varlong, write_varlong};
use crate::format::writer_history::WrittenBy;
use crate::keys::{KeyRange, Page, PageSize};
use crate::store::{
    Delivery, GroupStatus, JobFilter, JobInfo, JobPage, JobState, Message, Nack, Position, Retries,
    Setting, Start, Status, SubscribeOptions, Token, TopicOptions, TopicStatus, When,
};
use crate::types::{Offset, TimestampMs};

pub(crate) const HEADER_BYTES: usize = 4;
/// Stands in place of a request's tag, before the other fields of a [`Call`] and then the request.
const CALL_TAG: i64 = -1;
/// As [`CALL_TAG`], which it precedes, for the sender of a write.
const SENDER_TAG: i64 = -2;
/// Stands in place of the number of a write's sends, before its timers and then its other fields.
const TIMERS_TAG: i64 = -1;
/// As [`TIMERS_TAG`], which it precedes, for the unique sends.
const UNIQUES_TAG: i64 = -2;

pub(crate) struct Input<'a> {
    bytes: &'a [u8],
    /// The memory that the value may still take. A few bytes can stand for a large element.
    budget: usize,
}

impl Input<'_> {
    fn charge(&mut self, bytes: usize) -> Option<()> {
        self.budget = self.budget.checked_sub(bytes)?;
        Some(())
    }

    fn count(&mut self, element_bytes: usize) -> Option<usize> {
        let count = usize::get(self).filter(|count| *count <= self.bytes.len())?;
        self.charge(count.checked_mul(element_bytes)?)
            .map(|()| count)
    }

    /// Reads a list that follows its `tag`, and that is left out if it is empty.
    fn list_after<T: Wire>(&mut self, tag: i64) -> Option<Vec<T>> {
        let whole = self.bytes;
        if i64::get(self)? == tag {
            return Wire::get(self);
        }
        self.bytes = whole;
        Some(Vec::new())
    }
}

pub(crate) trait Wire: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn get(input: &mut Input<'_>) -> Option<Self>;
}

/// Appends a frame with what `put` writes.
pub(crate) fn frame(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len() + HEADER_BYTES;
    out.resize(start, 0);
    put(out);
    let len = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start - HEADER_BYTES..start].copy_from_slice(&len.to_le_bytes());
}

/// The size of the first frame with its header, once the header has arrived.
pub(crate) fn frame_bytes(bytes: &[u8]) -> Option<usize> {
    Some(HEADER_BYTES + u32::from_le_bytes(*bytes.first_chunk()?) as usize)
}

/// The value of a frame and the memory that it takes. `None` if it is malformed or exceeds the `budget`.
pub(crate) fn decode<T: Wire>(frame: &[u8], budget: usize) -> Option<(T, usize)> {
    let mut input = Input {
        bytes: frame.get(HEADER_BYTES..)?,
        budget,
    };
    let value = T::get(&mut input).filter(|_| input.bytes.is_empty())?;
    Some((value, budget - input.budget))
}

/// The first field of a frame, which is a version or the number of a request.
pub(crate) fn first_number(frame: &[u8]) -> Option<u64> {
    u64::get(&mut Input {
        bytes: frame.get(HEADER_BYTES..)?,
        budget: 0,
    })
}

impl Wire for i64 {
    fn put(&self, out: &mut Vec<u8>) {
        write_varlong(out, *self);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let (value, len) = read_varlong(input.bytes).ok()?;
        input.bytes.split_off(..len).map(|_| value)
    }
}

impl Wire for Vec<u8> {
    fn put(&self, out: &mut Vec<u8>) {
        self.len().put(out);
        out.extend_from_slice(self);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let len = input.count(1)?;
        input.bytes.split_off(..len).map(Self::from)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.len().put(out);
        for element in self {
            element.put(out);
        }
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let count = input.count(size_of::<T>())?;
        let mut all = Self::with_capacity(count);
        for _ in 0..count {
            all.push(T::get(input)?);
        }
        Some(all)
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        Some((A::get(input)?, B::get(input)?))
    }
}

impl<T: Wire> Wire for Arc<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (**self).put(out);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        input.charge(size_of::<T>())?;
        T::get(input).map(Self::new)
    }
}

impl Wire for Error {
    fn put(&self, out: &mut Vec<u8>) {
        (self.kind().status(), self.message().to_owned()).put(out);
        self.os_errno().put(out);
        self.path()
            .map(|path| path.as_os_str().as_bytes().to_vec())
            .put(out);
        (
            (self.partition(), self.offset()),
            (self.position(), self.record_index()),
        )
            .put(out);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let mut error = Self::new(
            ErrorKind::from_status(Wire::get(input)?)?,
            <String as Wire>::get(input)?,
        )
        .with_os_errno(Wire::get(input)?);
        if let Some(path) = Option::<Vec<u8>>::get(input)? {
            error = error.in_file(OsStr::from_bytes(&path).as_ref());
        }
        error = Option::get(input)?
            .into_iter()
            .fold(error, Self::in_partition);
        error = Option::<i64>::get(input)?
            .into_iter()
            .fold(error, Self::at_offset);
        error = Option::get(input)?
            .into_iter()
            .fold(error, Self::at_position);
        Some(Option::get(input)?.into_iter().fold(error, Self::at_record))
    }
}

impl Call<'_> {
    /// Writes what [`OwnedCall`] decodes.
    pub(in crate::store) fn put(&self, out: &mut Vec<u8>) {
        if let Some(sender) = self.sender {
            SENDER_TAG.put(out);
            sender.put(out);
        }
        if !self.is_plain() {
            CALL_TAG.put(out);
            self.ticket.put(out);
            self.views.len().put(out);
            self.views.iter().for_each(|view| view.put(out));
            self.wants_view.put(out);
            self.is_in_handler.put(out);
            self.contender.put(out);
        }
        self.request.put(out);
    }
}

impl Wire for OwnedCall {
    fn put(&self, out: &mut Vec<u8>) {
        self.as_call().put(out);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let (mut whole, mut tag, mut sender) = (input.bytes, i64::get(input)?, None);
        if tag == SENDER_TAG {
            sender = Some(Sender::get(input)?);
            whole = input.bytes;
            tag = i64::get(input)?;
        }
        if tag == CALL_TAG {
            return Some(Self {
                sender,
                ticket: Wire::get(input)?,
                views: Wire::get(input)?,
                wants_view: Wire::get(input)?,
                is_in_handler: Wire::get(input)?,
                contender: Wire::get(input)?,
                request: Wire::get(input)?,
            });
        }
        input.bytes = whole;
        Some(Self {
            ticket: None,
            views: Vec::new(),
            wants_view: false,
            is_in_handler: false,
            contender: None,
            sender,
            request: Wire::get(input)?,
        })
    }
}

impl Wire for Write {
    fn put(&self, out: &mut Vec<u8>) {
        if !self.uniques.is_empty() {
            UNIQUES_TAG.put(out);
            self.uniques.put(out);
        }
        if !self.timers.is_empty() {
            TIMERS_TAG.put(out);
            self.timers.put(out);
        }
        self.sends.put(out);
        self.conditions.put(out);
        self.acks.put(out);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        Some(Self {
            uniques: input.list_after(UNIQUES_TAG)?,
            timers: input.list_after(TIMERS_TAG)?,
            sends: Wire::get(input)?,
            conditions: Wire::get(input)?,
            acks: Wire::get(input)?,
        })
    }
}

/// The counters of all groups follow the topics, in the order of the groups.
impl Wire for Status {
    fn put(&self, out: &mut Vec<u8>) {
        (self.bytes, self.max_bytes).put(out);
        self.owner.put(out);
        self.topics.put(out);
        self.full_thousandths.put(out);
        let groups = self.topics.iter().flat_map(|topic| &topic.groups);
        groups.clone().count().put(out);
        for group in groups {
            (group.oldest_due_ms, group.finished_jobs).put(out);
            (group.failed_attempts, group.dead_letters).put(out);
        }
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let mut status = Self {
            bytes: Wire::get(input)?,
            max_bytes: Wire::get(input)?,
            owner: Wire::get(input)?,
            topics: Wire::get(input)?,
            full_thousandths: Wire::get(input)?,
        };
        let count = usize::get(input)?;
        let groups = status.topics.iter_mut().flat_map(|topic| &mut topic.groups);
        for group in groups.take(count) {
            (group.oldest_due_ms, group.finished_jobs) = Wire::get(input)?;
            (group.failed_attempts, group.dead_letters) = Wire::get(input)?;
        }
        Some(status)
    }
}

impl Wire for Uuid {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend(self.0);
    }

    fn get(input: &mut Input<'_>) -> Option<Self> {
        let bytes = input.bytes.split_off(..size_of::<Self>())?;
        bytes.try_into().ok().map(Self)
    }
}

/// Types that are encoded as another.
macro_rules! converted {
    ($($name:ty as $other:ty: $value:ident => $to:expr, $from:expr;)*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                let $value = self;
                <$other as Wire>::put(&$to, out);
            }

            fn get(input: &mut Input<'_>) -> Option<Self> {
                let $value = <$other as Wire>::get(input)?;
                $from
            }
        }
    )*};
}

macro_rules! structs {
    ($($name:ident { $($field:ident),* $(; ..$rest:expr)? })*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)*
            }

            fn get(input: &mut Input<'_>) -> Option<Self> {
                Some(Self { $($field: Wire::get(input)?,)* $(..$rest)? })
            }
        }
    )*};
}

/// The fields of a variant are encoded in the order in which they are listed here, whether they have names or not.
macro_rules! enums {
    ($($name:ident $(<$of:ident>)? {
        $($tag:literal $variant:ident $(($($field:ident),*))? $({ $($named:ident),* })?),* $(,)?
    })*) => {$(
        impl$(<$of: Wire>)? Wire for $name$(<$of>)? {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($field),*))? $({ $($named),* })? => {
                        write_varlong(out, $tag);
                        $($($field.put(out);)*)?
                        $($($named.put(out);)*)?
                    })*
                }
            }

            fn get(input: &mut Input<'_>) -> Option<Self> {
                match i64::get(input)? {
                    $($tag => {
                        $($(let $field = Wire::get(input)?;)*)?
                        $($(let $named = Wire::get(input)?;)*)?
                        Some(Self::$variant $(($($field),*))? $({ $($named),* })?)
                    })*
                    _ => None,
                }
            }
        }
    )*};
}

converted! {
    u64 as i64: n => n.cast_signed(), Some(n.cast_unsigned());
    usize as u64: n => *n as u64, n.try_into().ok();
    u32 as i64: n => (*n).into(), n.try_into().ok();
    i32 as i64: n => (*n).into(), n.try_into().ok();
    bool as i64: n => (*n).into(), Some(n != 0);
    Offset as i64: n => n.0, Some(Self(n));
    TimestampMs as i64: n => n.0, Some(Self(n));
    Duration as u64: n => n.as_millis().try_into().unwrap_or(u64::MAX), Some(Self::from_millis(n));
    String as Vec<u8>: text => text.as_bytes().to_vec(), Self::from_utf8(text).ok();
}

type RecordPage = Page<Delivery>;

structs! {
    Greeting { version, process, directory, is_full }
    Hello { version, session, defers_sync, members }
    MemberId { session, number }
    Reader { id, topic, instance, group, options }
    Place { log_index, offset, end, missed }
    Progress { epoch, places }
    Take { serial, confirmed, max }
    Condition { topic, key, offset }
    RecordIndex { send, record }
    TimerChange { topic, id, was_pending, action }
    JobFilter { group, state, key, id }
    JobInfo { id, state, key, value, attempts, due_ms, holder, error, schedule }
    JobPage { jobs, next }
    KeyRange { prefix, start, end, after }
    PageSize { records, bytes }
    RecordPage { records, is_last }
    Ticket { id, inode, position, bytes, is_repeated }
    View { instance, writers }
    Contender { number, may_wait }
    Sender { timeout_ms, job, has_waited }
    Stretch { instance, log_index, writer }
    DeferredSends { topic, stretch, last }
    Sent { instance, partitions, unkeyed, appended }
    Appended { partition, first, end, writer }
    Message { key, value, headers, timestamp }
    Delivery { message, partition, offset, attempt, missed, token }
    Token { member, log_index, offset, serial }
    Position { partition, offset }
    TopicOptions { partitions, max_bytes, max_age_ms, groups, config }
    SubscribeOptions { start, work, stop_at_end, skip_corrupt }
    KeyWait { topic, key, after, view, number }
    Retries { attempts, delays, time_limit }
    TopicStatus { name, kind, partitions, bytes, records, max_bytes, max_age_ms, error, groups; ..TopicStatus::default() }
    GroupStatus { name, members, lag, waiting, running, delayed, dead, oldest_age_ms, blocked; ..GroupStatus::default() }
}

enums! {
    Option<T> { 0 None, 1 Some(a) }
    Result<T> { 0 Ok(a), 1 Err(a) }
    TopicKind { 1 Queue, 2 Ring, 3 History, 4 Table }
    Setting { 0 Keep, 1 Unlimited, 2 Limit(a) }
    Start { 0 Earliest, 1 Latest, 2 Offset(a), 3 Time(a) }
    Nack { 0 Retry(a), 1 Reject(a), 2 Postpone(a), 3 AwaitSpace(a) }
    Admin {
        0 Append { partition, batch, only_deletes },
        1 Configure { keys },
        2 Reset { group, offsets },
        3 DeleteRecords { below },
        4 Create { partition },
        5 Skip { group, below },
    }
    Request {
        0 Declare { topic, kind, options },
        1 Write(a),
        2 Get { topic, key },
        3 Join(a),
        4 Fetch { reader, progress },
        5 Take { reader, take },
        6 Answer { reader, token, nack },
        7 Leave(a),
        9 Metrics,
        10 DeleteTopic { topic },
        11 DeleteGroup { topic, group },
        12 Requeue { topic, group },
        13 SetLimit { max_bytes },
        14 Admin { topic, change },
        15 Negotiate { revision },
        16 Sync(a),
        17 Salvage,
        18 Holds { reader, held },
        19 Jobs { topic, request },
        20 Keys { topic, request },
        21 EndOffsets { topic },
        22 IsHeld { reader, token },
        23 SpareAttempt { reader, token },
        24 Exchange { reader, acks, take },
        25 WaitForKey(a),
        26 EndKeyWaits(a),
        27 Status,
    }
    Reply {
        0 Done,
        1 Empty,
        2 Full(a),
        3 Reset,
        4 Stored(a),
        5 Found(a),
        6 Joined { instance, progress },
        7 Records { records, progress },
        9 Text(a),
        10 Count(a),
        11 FoundIn { found, view },
        12 RecordsIn { records, progress, view, max_age_ms },
        13 NoReceipt,
        14 Deferred { positions, stretch },
        15 Jobs(a),
        16 Page(a),
        17 PageIn { page, latest, view },
        18 Positions(a),
        19 NoRecordIn(a),
        20 Absorbed { offset, stretch },
        21 Status(a),
    }
    When { 0 At(a), 1 After(a), 2 Every(a), 3 Cron(a, b) }
    TimerAction { 0 Keep, 1 Cancel, 2 Set(a, b), 3 Restart(a, b) }
    JobState { 1 Scheduled, 2 Waiting, 3 Running, 4 Delayed, 5 Dead }
    JobsRequest {
        0 IsPending { id },
        1 List { filter, after, max },
        2 Retry(a),
        3 Discard(a),
        4 Pause { group, is_paused },
        5 Rename { group, new_name },
    }
    KeysRequest {
        0 Scan { range, size },
        1 Count(a),
        2 Read { key, start, size },
        3 ScanReverse { range, size },
        4 ReadReverse { key, before, size },
    }
    WrittenBy { 0 Creator, 1 Writer(a), 2 Unknown }
    Intent {
        0 Write(a),
        1 DeleteTopic { log_id, below },
        2 Requeue { below, count },
        3 Change,
        4 WriteExcept { sends, absorbed },
    }
    Response { 0 Reply(a, b), 1 Wake(a), 2 Goodbye }
}
