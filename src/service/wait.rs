//! Waiting until something is in a log: for an offset, or for enough bytes to read.

use std::sync::Arc;
use std::time::Duration;

use super::patience::{Look, Patience, wait_for};
use crate::error::{Error, ErrorKind, Result};
use crate::io::changes::{self, AsOf};
use crate::io::{Bell, Deadline};
use crate::log::{
    Condition, Cursor, Isolation, Log, ReadOptions, ReadResult, RecordSlice, View, WaitKind, Watch,
};
use crate::types::Offset;

/// Sleeps until the file system reports that the owner has changed one of these read-only logs since its last refresh. Some
/// changes are not reported, so the caller refreshes the logs after the `timeout` too.
#[doc(hidden)]
pub fn wait_for_owner<'l>(logs: impl IntoIterator<Item = &'l Arc<Log>>, timeout: Duration) {
    let bell = Arc::new(Bell::default());
    let heard = bell.listen();
    if !logs.into_iter().any(|log| log.wake_on_change(&bell)) {
        changes::sleep(&bell, heard, Deadline::within(timeout));
    }
}

/// Waits until a condition holds, and answers where the end is then that was waited for. A read-only log is refreshed
/// meanwhile.
///
/// TIMED_OUT, CANCELLED, CLOSED by `patience`. CLOSED and UNKNOWN_TOPIC_OR_PARTITION once the log is closed or deleted,
/// OFFSET_OUT_OF_RANGE once it is cut below the offset, DIR_OFFLINE once its directory is out of use and the condition does not
/// hold.
///
/// ```
/// use klog::{AppendOptions, BatchBuilder, Condition, ConfigSet, CreateOptions, ErrorKind, Manager, ManagerOptions};
/// use klog::{Offset, Patience, TimestampMs, TopicPartition, WaitKind, wait};
///
/// # fn main() -> klog::Result<()> {
/// # let temporary = tempfile::tempdir().expect("a temporary directory");
/// # let data_dir = temporary.path().to_path_buf();
/// let config = std::sync::Arc::new(ConfigSet::broker().resolve()?);
/// let manager = Manager::open(ManagerOptions::new(vec![data_dir], config))?;
/// let log = manager.get_or_create_log(&TopicPartition::new("orders", 0), &CreateOptions::default())?;
/// let first = Condition { kind: WaitKind::LogEnd, offset: Offset(0), min_bytes: 0 };
/// assert_eq!(wait(&log, first, &Patience::NONE).unwrap_err().kind(), ErrorKind::TimedOut);
/// std::thread::scope(|scope| {
///     let waits = scope.spawn(|| wait(&log, first, &Patience::ENDLESS));
///     let mut builder = BatchBuilder::new();
///     builder.push(TimestampMs(1), None, Some(b"an order"), [].into_iter())?;
///     log.append(&mut builder, &AppendOptions::default())?;
///     assert_eq!(waits.join().expect("no panic")?, Offset(1));
///     Ok::<_, klog::Error>(())
/// })?;
/// # manager.close()
/// # }
/// ```
pub fn wait(log: &Log, condition: Condition, patience: &Patience<'_>) -> Result<Offset> {
    wait_until(log, log.published().watch(condition), patience)
}

fn wait_until(log: &Log, mut watch: Watch, patience: &Patience<'_>) -> Result<Offset> {
    let (watched, mut as_of) = (watch.clone(), AsOf::Now);
    wait_for(
        patience,
        "the log did not reach the offset",
        |bell| {
            log.wake_on_change(bell);
            log.published().enlist(&watched, Arc::clone(bell) as _)
        },
        || {
            let found = log.published().check_watch(&mut watch)?;
            if found.is_none() && log.has_read_only_manager() && !patience.is_none() {
                if as_of == AsOf::Now || log.next_poll().has_passed() {
                    log.poll_owner(std::mem::replace(&mut as_of, AsOf::LastCheck))?;
                }
                let again = Look::Watching(log.next_poll());
                return Ok(log
                    .published()
                    .check_watch(&mut watch)?
                    .map_or(again, Look::There));
            }
            Ok(found.map_or(Look::NotYet, Look::There))
        },
    )
}

/// What a reader of an isolation waits for.
#[must_use]
pub const fn kind_of(isolation: Isolation) -> WaitKind {
    match isolation {
        Isolation::LogEnd => WaitKind::LogEnd,
        Isolation::HighWatermark => WaitKind::HighWatermark,
        Isolation::TxnCommitted => WaitKind::LastStable,
        Isolation::Decided => WaitKind::Decided,
    }
}

/// Waits until there are `min_bytes` to be read from `start` on, one at least, or patience ends. What is less then is
/// enough for `read`, which comes in any case but for a call that was cancelled, and a log that was closed. A truncation
/// below `start` since the counter was `truncations` ends the wait too.
fn wait_to_read(
    log: &Log,
    truncations: u64,
    start: Offset,
    isolation: Isolation,
    min_bytes: u64,
    patience: &Patience<'_>,
) -> Result<Waited> {
    let condition = Condition {
        kind: kind_of(isolation),
        offset: start,
        min_bytes,
    };
    let watch = log.published().watch(condition).since(truncations);
    match wait_until(log, watch, patience) {
        Ok(_) => Ok(Waited::ItIsThere),
        Err(e) if e.kind() == ErrorKind::TimedOut => Ok(Waited::InVain),
        // Of a log that was cut the read tells.
        Err(e) if e.kind() == ErrorKind::OffsetOutOfRange => Ok(Waited::ItIsThere),
        Err(e) => Err(e),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Waited {
    ItIsThere,
    InVain,
}

fn nothing_came(start: Offset) -> Error {
    Error::new(
        ErrorKind::TimedOut,
        format!("no data arrived at offset {start} within the timeout"),
    )
    .at_offset(start)
}

/// Reads as `read` does, once there are `min_bytes` to be read from `start` on, or as many as it could give; what is less is
/// given when patience ends, and TIMED_OUT if that is nothing. With [`Patience::NONE`] it reads what is there, and nothing is no
/// error. `read` is called once or more: [`Log::read`] or one of its kin.
pub fn read_waiting<T>(
    log: &Log,
    start: Offset,
    options: &ReadOptions,
    min_bytes: u64,
    patience: &Patience<'_>,
    read: impl FnMut() -> Result<(ReadResult, T)>,
) -> Result<(ReadResult, T)> {
    let came_to = |(found, _): &(ReadResult, T)| Came {
        bytes: found.bytes,
        is_first_larger: found.is_first_larger,
        next_offset: found.next_offset,
        readable_upto: found.readable_upto(options.isolation),
    };
    take_waiting(log, start, options, min_bytes, patience, read, came_to)
}

/// Takes a view as [`Log::view`], and waits for it as [`read_waiting`].
pub fn view_waiting(
    log: &Log,
    start: Offset,
    options: &ReadOptions,
    min_bytes: u64,
    patience: &Patience<'_>,
) -> Result<View> {
    let take = || log.view(start, options);
    take_waiting(
        log,
        start,
        options,
        min_bytes,
        patience,
        take,
        Came::of_view,
    )
}

/// Takes a view as [`Log::view_unchecked`], and waits for it as [`read_waiting`].
pub fn view_unchecked_waiting(
    log: &Log,
    start: Offset,
    options: &ReadOptions,
    min_bytes: u64,
    patience: &Patience<'_>,
) -> Result<View> {
    let take = || log.view_unchecked(start, options);
    take_waiting(
        log,
        start,
        options,
        min_bytes,
        patience,
        take,
        Came::of_view,
    )
}

/// What an attempt to read came to.
struct Came {
    bytes: usize,
    next_offset: Offset,
    readable_upto: Offset,
    is_first_larger: bool,
}

impl Came {
    fn of_view(view: &View) -> Self {
        Self {
            bytes: view.bytes().len(),
            next_offset: view.next_offset(),
            readable_upto: view.readable_upto(),
            is_first_larger: view.is_first_larger(),
        }
    }
}

fn take_waiting<T>(
    log: &Log,
    start: Offset,
    options: &ReadOptions,
    min_bytes: u64,
    patience: &Patience<'_>,
    mut take: impl FnMut() -> Result<T>,
    came_to: impl Fn(&T) -> Came,
) -> Result<T> {
    patience.check()?;
    if patience.is_none() {
        return take();
    }
    // More than is asked for need not be there.
    let min_bytes = min_bytes.min(options.max_bytes as u64);
    let mut waited = Waited::ItIsThere;
    // Out of its range there is nothing to wait for.
    let truncations = log.truncation_count();
    let start = log.resolve_start(start);
    if start >= log.start_offset() && start <= log.end_offset() {
        waited = wait_to_read(
            log,
            truncations,
            start,
            options.isolation,
            min_bytes,
            patience,
        )?;
    }
    loop {
        let truncations = log.truncation_count();
        let taken = take()?;
        let came = came_to(&taken);
        let is_left_out =
            came.is_first_larger || options.max_bytes == 0 && came.next_offset < came.readable_upto;
        if came.bytes > 0 || is_left_out {
            return Ok(taken);
        }
        if waited == Waited::InVain {
            return Err(nothing_came(start));
        }
        // What is there was cleaned away, or left out by the bound: something must come behind it.
        let from = came.next_offset.max(came.readable_upto);
        waited = wait_to_read(log, truncations, from, options.isolation, 0, patience)?;
    }
}

/// Takes records from a cursor as [`Cursor::next_records`], once there are `min_bytes` of stored batches behind its place, or
/// records that it has read already; what is less is given when patience ends, and TIMED_OUT if that is nothing. With
/// [`Patience::NONE`] it is [`Cursor::next_records`]. A cancelled call leaves the cursor where it was.
pub fn next_records_waiting<'c>(
    cursor: &'c mut Cursor,
    max: usize,
    min_bytes: u64,
    patience: &Patience<'_>,
) -> Result<RecordSlice<'c>> {
    patience.check()?;
    if patience.is_none() || max == 0 {
        return cursor.next_records(max);
    }
    let (log, isolation) = (Arc::clone(cursor.log()), cursor.isolation());
    let start = cursor.position();
    let is_in_range = start >= log.start_offset() && start <= log.end_offset();
    let mut waited = Waited::ItIsThere;
    if min_bytes > 1 && !cursor.has_read_ahead() && is_in_range {
        waited = wait_to_read(
            &log,
            cursor.truncations(),
            start,
            isolation,
            min_bytes,
            patience,
        )?;
    }
    while cursor.next_readable(max)?.is_empty() {
        let place = cursor.position();
        if waited == Waited::InVain {
            let mut error = nothing_came(place);
            if isolation == Isolation::Decided
                && let Err(open_txn) = log.check_decided(place)
            {
                error = error.context(open_txn.message());
            }
            return Err(error);
        }
        waited = wait_to_read(&log, cursor.truncations(), place, isolation, 0, patience)?;
    }
    Ok(cursor.given_last())
}
