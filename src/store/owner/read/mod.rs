//! Reading a log for a *session*, one open store handle: where it starts, how far it may see, and how many records a range has.

mod cursors;
mod max_age;

use std::ops::Range;

use crate::error::{Error, ErrorKind, Result};
use crate::log::{Isolation, Log, TimeTarget};
use crate::manager::Manager;
use crate::store::Start;
use crate::store::owner::sessions::Session;
use crate::types::Offset;

pub(crate) use cursors::{Bounds, Cursors, OnCorruption};
pub(crate) use max_age::MaxAge;

/// The offset below which a session may see records.
pub(crate) fn visible_end(log: &Log, session: &Session) -> Offset {
    let end = log.readable_end(Isolation::TxnCommitted);
    // A consumer must not act on a record that a power cut can still undo, unless its session has accepted that by deferring syncs.
    // A *followed* log is open read-only, and cannot know what the writing process has synced.
    if session.defers_sync() || log.has_read_only_manager() {
        end
    } else {
        end.min(log.published().durable_offset())
    }
}

/// Fails if an open transaction stops a reader at `position`. The kind is BUSY, because WOULD_BLOCK tells a subscription to wait.
pub(crate) fn check_no_open_transaction(log: &Log, position: Offset) -> Result<()> {
    log.check_decided(position).map_err(|open| {
        let text = open.message().trim_end_matches(", or state an isolation");
        Error::new(ErrorKind::Busy, text.to_owned()).at_offset(position)
    })
}

/// The offset at which a new subscription starts.
pub(crate) fn start_of(log: &Log, start: Start) -> Result<Offset> {
    let end = log.readable_end(Isolation::TxnCommitted);
    Ok(match start {
        Start::Earliest => log.start_offset(),
        Start::Latest => end,
        Start::Offset(offset) => offset.min(end),
        Start::Time(time) => log
            .offset_for_timestamp(TimeTarget::At(time))?
            .map_or(end, |found| found.offset.min(end)),
    })
}

/// As [`start_of`], but a corrupt batch that may have the time is the start. The read then fails there or skips it, as its options say.
pub(crate) fn first_to_read(log: &Log, start: Start) -> Result<Offset> {
    start_of(log, start).or_else(|e| match e.offset() {
        Some(offset) if e.is_corrupt_data() => Ok(Offset(offset)),
        _ => Err(e),
    })
}

/// The offset of the first record that is neither deleted nor expired. Counts start there.
///
/// It comes from the time index, so a record with an older timestamp than an earlier one counts until that one has expired too.
pub(crate) fn live_start(log: &Log) -> Offset {
    let unexpired = MaxAge::length_ms(log)
        .map(|_| MaxAge::of(log).oldest())
        .filter(|oldest| oldest.0 > 0)
        .and_then(|oldest| start_of(log, Start::Time(oldest)).ok());
    unexpired.unwrap_or_default().max(log.start_offset())
}

/// The number of offsets from one to the other, or 0 if they are in the wrong order.
pub(crate) fn distance(from: Offset, to: Offset) -> u64 {
    u64::try_from(to.0.saturating_sub(from.0)).unwrap_or(0)
}

/// The number of records in a range, without the gaps that compaction has left. If a segment cannot be read, all offsets count.
pub(crate) fn count_records(manager: &Manager, log: &Log, offsets: Range<Offset>) -> u64 {
    let records = manager.count_records(log, offsets.clone());
    records.unwrap_or_else(|_| distance(offsets.start, offsets.end))
}
