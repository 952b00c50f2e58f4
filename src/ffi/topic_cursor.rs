//! Cursors over all partitions of a topic.

use std::ffi::{c_char, c_int, c_void};
use std::sync::Arc;

use super::append::write_durability;
use super::args::{
    NTS, array_mut, buffer, check_flags, check_required, check_reserved, isolation, read_input,
    text, topic,
};
use super::cancel::{patience, token};
use super::config::put_handle;
use super::constants::*;
use super::cursor::{lend_all, lend_header};
use super::guard::guard;
use super::handles::{self, Access, Kind, Object, Removed};
use super::types::{
    klog_cancel, klog_error, klog_header, klog_manager, klog_record, klog_status,
    klog_topic_cursor, klog_topic_cursor_options,
};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::check_topic;
use crate::format::packed::{HEAD_BYTES, PackedWriter};
use crate::format::record::Header;
use crate::io::Deadline;
use crate::service::{Ending, TopicCursor, TopicCursorOptions, TopicRecords, TopicStart};
use crate::types::{TimestampMs, to_usize};

pub(crate) struct OpenTopicCursor {
    cursor: TopicCursor,
    /// The headers of the records that were lent last.
    headers: Vec<klog_header>,
}

// SAFETY: the pointers in `headers` lead into memory that `cursor` owns, and only the caller that got the records reads them.
unsafe impl Send for OpenTopicCursor {}

/// Opens a cursor over all partitions of a topic. It returns each partition's records in offset order, and finds new
/// partitions within a second, also in a read-only manager. By default it starts at the log start offsets, and the
/// partitions take turns.
///
/// With KLOG_CURSOR_MERGE it returns the record with the lowest timestamp among those that are next in their
/// partitions. It never waits for an idle partition, so a record that arrives late is returned late.
///
/// With KLOG_CURSOR_FOLLOW, *fd receives a descriptor for poll, select or epoll; do not read, write or close it.
/// After a read has returned KLOG_ERR_TIMED_OUT, it becomes readable when it is time for the next. Otherwise *fd is -1.
///
/// Returns KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the topic has no partition. With a group it fails as
/// klog_cursor_resume does.
///
/// Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O). topic and out are required; opts may be
/// null; out is null on failure; fd and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_topic_cursor_open(
    manager: klog_manager,
    topic_name: *const c_char,
    topic_len: usize,
    opts: *const klog_topic_cursor_options,
    out: *mut klog_topic_cursor,
    fd: *mut c_int,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_topic_cursor_open", err, |call| {
        check_required(out, "out")?;
        let open = || {
            let (topic, options) = (
                topic(topic_name, topic_len)?,
                options_of(&read_input(opts)?)?,
            );
            check_topic(topic)?;
            handles::with_manager(call, manager, Access::Look, |open| {
                let cursor = TopicCursor::open(&open.manager, topic, options)?;
                let raw_fd = cursor.raw_fd().unwrap_or(-1);
                let cursor = OpenTopicCursor {
                    cursor,
                    headers: Vec::new(),
                };
                let handle = handles::add_topic_cursor(cursor, Arc::clone(&open.poison))?;
                write_if_given(fd, raw_fd);
                Ok(handle)
            })
        };
        put_handle(out, open(), klog_topic_cursor { id: 0 })
    })
}

fn options_of(given: &klog_topic_cursor_options) -> Result<TopicCursorOptions> {
    check_flags(
        given.flags,
        KLOG_CURSOR_FOLLOW | KLOG_CURSOR_MERGE,
        "opts.flags",
    )?;
    check_reserved(&given.reserved, "opts")?;
    check_reserved(&[given.reserved0.into()], "opts")?;
    let start = match given.from_ms {
        0 | KLOG_OFFSET_EARLIEST => TopicStart::Earliest,
        KLOG_OFFSET_LATEST => TopicStart::Latest,
        1.. => TopicStart::Time(TimestampMs(given.from_ms)),
        other => {
            let text = format!("opts.from_ms is {other}; expected a time, 0 or KLOG_OFFSET_LATEST");
            return Err(Error::invalid_argument(text));
        }
    };
    if given.until_ms < 0 {
        let text = format!("opts.until_ms is {}; expected a time or 0", given.until_ms);
        return Err(Error::invalid_argument(text));
    }
    let mut group = None;
    if !given.group.is_null() {
        group = Some(text(given.group, NTS, "opts.group")?.to_owned());
    }
    Ok(TopicCursorOptions {
        start,
        until: (given.until_ms > 0).then_some(TimestampMs(given.until_ms)),
        group,
        follows: given.flags & KLOG_CURSOR_FOLLOW != 0,
        merges: given.flags & KLOG_CURSOR_MERGE != 0,
        isolation: isolation(given.isolation)?,
        memory_bytes: to_usize(given.memory_bytes),
    })
}

fn write_if_given<T>(place: *mut T, value: T) {
    if !place.is_null() {
        // SAFETY: not null, and the header requires a value of this type there.
        unsafe { place.write_unaligned(value) };
    }
}

/// Returns up to cap records, and writes their number to *count. partitions receives the partition of each. Their
/// keys, values and headers are valid until the next read of the cursor.
///
/// Returns KLOG_ERR_END at the end of all partitions. A cursor that follows waits there for up to timeout_ms (0: do not
/// wait, -1: no limit), and then returns KLOG_ERR_TIMED_OUT. A wait can also end with KLOG_ERR_CANCELLED or
/// KLOG_ERR_CLOSED.
///
/// An error of one partition has err->partition, and the next call continues. Records that retention has deleted before
/// they were read fail one call with KLOG_ERR_OFFSET_OUT_OF_RANGE; err->offset is the first of them, and
/// err->position their count. Corruption, truncations and open transactions are reported as by klog_cursor_next.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). records,
/// partitions and count are required; cancel and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_topic_cursor_next(
    cursor: klog_topic_cursor,
    records: *mut klog_record,
    partitions: *mut i32,
    cap: usize,
    count: *mut usize,
    timeout_ms: i64,
    cancel: klog_cancel,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_topic_cursor_next", err, |call| {
        let numbers = outputs(partitions, cap, count)?;
        let places = array_mut(records, cap, "records")?;
        handles::with_topic_cursor(call, cursor, |open, ending| {
            let read = next(&mut open.cursor, cap, (timeout_ms, cancel, ending))?;
            // Most records have no headers, and need only one pass.
            let header_count = lend_runs(read, places, numbers, &mut []);
            if header_count > 0 {
                let unused = lend_header(Header {
                    key: &[],
                    value: None,
                });
                open.headers.resize(header_count, unused);
                lend_runs(read, places, numbers, &mut open.headers);
            }
            write_if_given(count, read.len());
            Ok(())
        })
    })
}

/// Fills `places` and `numbers`, and returns the number of headers. The result is complete if `headers` has that many places.
fn lend_runs(
    records: TopicRecords<'_>,
    mut places: &mut [klog_record],
    mut numbers: &mut [i32],
    mut headers: &mut [klog_header],
) -> usize {
    let mut header_count = 0;
    for (number, run) in records.runs() {
        let own_count = run.header_count();
        header_count += own_count;
        let own_places = places.split_off_mut(..run.len()).unwrap_or_default();
        if let Some(own_headers) = headers.split_off_mut(..own_count) {
            lend_all(run, own_places, own_headers);
        }
        numbers
            .split_off_mut(..run.len())
            .unwrap_or_default()
            .fill(number);
    }
    header_count
}

/// Like klog_topic_cursor_next, but writes the records as a packed buffer of at most size bytes. If the first record does
/// not fit, returns KLOG_ERR_BUFFER_TOO_SMALL, and err->position is the size that it needs.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). buf,
/// partitions and count are required; cancel and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_topic_cursor_next_packed(
    cursor: klog_topic_cursor,
    buf: *mut c_void,
    size: usize,
    partitions: *mut i32,
    cap: usize,
    count: *mut usize,
    timeout_ms: i64,
    cancel: klog_cancel,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_topic_cursor_next_packed", err, |call| {
        let numbers = outputs(partitions, cap, count)?;
        check_required(buf, "buf")?;
        let buffer = buffer(buf, size, "buf")?;
        handles::with_topic_cursor(call, cursor, |open, ending| {
            let read = next(&mut open.cursor, cap, (timeout_ms, cancel, ending))?;
            let first_bytes = read
                .iter()
                .next()
                .map_or(0, |(_, first)| PackedWriter::entry_bytes(&first));
            let written =
                PackedWriter::new(buffer, 0).map_or(0, |writer| pack(writer, read, numbers));
            open.cursor.give_back(written);
            if written == 0 {
                let needed = HEAD_BYTES + first_bytes;
                let text =
                    format!("the next record needs a buffer of {needed} bytes, but it has {size}");
                return Err(Error::new(ErrorKind::BufferTooSmall, text).at_position(needed as u64));
            }
            write_if_given(count, written);
            Ok(())
        })
    })
}

/// Checks the outputs that both reads have, and returns the array of partitions.
fn outputs<'a>(partitions: *mut i32, cap: usize, count: *mut usize) -> Result<&'a mut [i32]> {
    check_required(count, "count")?;
    write_if_given(count, 0);
    if cap == 0 {
        return Err(Error::invalid_argument(
            "cap is 0; a read needs space for a record",
        ));
    }
    array_mut(partitions, cap, "partitions")
}

/// Returns at least one record.
fn next<'c>(
    cursor: &'c mut TopicCursor,
    max: usize,
    (timeout_ms, cancel, ending): (i64, klog_cancel, &Ending),
) -> Result<TopicRecords<'c>> {
    let (deadline, token) = (Deadline::after(timeout_ms)?, token(cancel)?);
    let records = cursor.next_records(max, &patience(deadline, token.as_ref()).ended_by(ending))?;
    if records.is_empty() {
        return Err(Error::fixed(
            ErrorKind::End,
            "the topic has no more records to read for now",
        ));
    }
    Ok(records)
}

/// Writes records and their partitions as long as they fit. Returns their number.
fn pack(mut writer: PackedWriter<'_>, records: TopicRecords<'_>, mut numbers: &mut [i32]) -> usize {
    let mut written = 0;
    'runs: for (number, run) in records.runs() {
        for batch in run.batches() {
            let pushed = writer.push_decoded(batch.parts(), batch.source, batch.facts);
            numbers
                .split_off_mut(..pushed)
                .unwrap_or_default()
                .fill(number);
            written += pushed;
            if pushed < batch.parts().len() {
                break 'runs;
            }
        }
    }
    let _bytes = writer.finish();
    written
}

/// Commits for the cursor's group the positions after the records that it has returned, in all partitions. Those records
/// stay valid. durability and the errors are those of klog_group_commit.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with KLOG_DURABILITY_FSYNC, C3 (may block
/// on disk I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_topic_cursor_commit(
    cursor: klog_topic_cursor,
    durability: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_topic_cursor_commit", err, |call| {
        let durability = write_durability(durability)?;
        handles::with_topic_cursor(call, cursor, |open, _| open.cursor.commit(durability))
    })
}

/// Closes the cursor and its descriptor, and invalidates its records. It commits nothing. A call waiting on it returns
/// KLOG_ERR_CLOSED.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_topic_cursor_close(cursor: klog_topic_cursor) -> klog_status {
    guard("klog_topic_cursor_close", std::ptr::null_mut(), |_| {
        if let Removed::Own(taken) = handles::remove(Kind::TopicCursor, cursor.id)?
            && let Object::TopicCursor(slot) = taken.object()
        {
            slot.ending.come();
        }
        Ok(())
    })
}
