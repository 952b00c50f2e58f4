//! Finds the offset of a position, and visits the records in a window of offsets.

use std::ops::ControlFlow;
use std::sync::Arc;

use klog::unstable::format::record::Record;
use klog::{CursorOptions, Log, Offset, Result, TimeTarget, TimestampMs};

use crate::options::args::Place;
use crate::output::terminal::warn_once;
use crate::output::units;

/// Records that are taken from the log at once.
pub(crate) const RECORDS_AT_ONCE: usize = 1000;

/// The offset of a position. For a time, that of the first record or marker at or after it.
pub(crate) fn offset_of(log: &Log, place: Place) -> Result<Offset> {
    Ok(match place {
        Place::Start => log.start_offset(),
        Place::End => log.end_offset(),
        Place::Offset(offset) => {
            warn_if_time(log, offset);
            Offset(offset)
        }
        Place::BeforeEnd(n) => Offset(log.end_offset().0.saturating_sub(n)).max(log.start_offset()),
        Place::Time(ms) => log
            .offset_for_timestamp(TimeTarget::At(TimestampMs(ms)))?
            .map_or_else(|| log.end_offset(), |record| record.offset),
    })
}

/// Warns about an offset beyond the log end that would be between 2001 and 2096 as milliseconds or seconds since 1970.
fn warn_if_time(log: &Log, offset: i64) {
    let ms = match offset {
        1_000_000_000..4_000_000_000 => offset * 1000,
        1_000_000_000_000..4_000_000_000_000 => offset,
        _ => return,
    };
    if Offset(offset) > log.end_offset() {
        warn_once(
            &format!("offset {offset}"),
            format_args!(
                "{offset} looks like a time but is read as an offset, and {} ends at offset {}; for {}, write @{ms}",
                log.partition(),
                log.end_offset(),
                units::date(ms)
            ),
        );
    }
}

/// What a [`scan`] meets.
pub(crate) enum Seen<'a> {
    Record(&'a Record<'a>),
    /// A corrupt range that ends before this offset.
    CorruptUpTo(Offset),
}

/// Visits the records and corrupt ranges in a window of offsets.
pub(crate) fn scan(
    log: &Arc<Log>,
    options: CursorOptions,
    window: std::ops::Range<Offset>,
    mut visit: impl FnMut(Seen<'_>) -> ControlFlow<()>,
) -> Result<()> {
    let mut cursor = log.unwatched_cursor(window.start, options);
    while cursor.position() < window.end {
        let flow = match cursor.next_records(RECORDS_AT_ONCE) {
            Ok(records) if records.is_empty() => break,
            Ok(records) => records
                .iter()
                .take_while(|record| record.offset < window.end)
                .try_for_each(|record| visit(Seen::Record(&record))),
            Err(e) if e.is_log_truncation() => return Err(e),
            Err(e) => {
                let resume = Offset(e.resume_offset().ok_or(e)?);
                cursor.seek(resume);
                visit(Seen::CorruptUpTo(resume))
            }
        };
        if flow.is_break() {
            break;
        }
    }
    Ok(())
}
