//! Cursors: many records a call.

use std::ffi::c_void;
use std::sync::Arc;

use super::args::{
    array_mut, buffer, check_output, check_required, copy_growable, isolation, read_input,
};
use super::config::put_handle;
use super::constants::*;
use super::guard::{Call, guard};
use super::handles::{self, Access, Kind, Object, OpenCursor, OpenLog, Removed};
use super::read::{Waits, check_read_options, expected_epoch, offsets_of};
use super::types::{
    klog_cursor, klog_error, klog_header, klog_log, klog_read_options, klog_read_result,
    klog_record, klog_status,
};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{BatchHeader, TimestampType};
use crate::format::packed::{BATCH_ENTRY_BYTES, HEAD_BYTES, PackedWriter};
use crate::format::record::{BatchFacts, Header, Record, RecordParts};
use crate::log::{ControlRecords, Cursor, CursorOptions, Isolation, RecordSink, RecordSlice};
use crate::service::{Ending, next_records_waiting};
use crate::types::{Offset, to_usize};

/// Records that a packed call takes from the cursor at a time.
const PACKED_RECORDS_MAX: usize = 4096;

/// Opens a cursor at start_offset, which may be inside a batch. The offset is checked by the first read. The options
/// apply to every read: with a nonzero timeout_ms the cursor waits for new records. opts->cancel applies for as long as
/// the token is open. start_offset may also be a KLOG_OFFSET_ constant.
///
/// If the cursor lags so far that compaction removes a tombstone which it has yet to read, one read returns
/// KLOG_ERR_OFFSET_OUT_OF_RANGE. The next read continues at the same position.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O) or, with KLOG_OFFSET_LAST, C2 (page cache I/O).
/// opts and err are nullable; out is required, null on failure.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_open(
    log: klog_log,
    start_offset: i64,
    opts: *const klog_read_options,
    out: *mut klog_cursor,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_open", err, |call| {
        open_cursor(call, log, opts, out, |open, options| {
            let mut cursor = open.log.cursor(Offset::ZERO, options);
            seek(&mut cursor, start_offset)?;
            Ok(cursor)
        })
    })
}

/// Moves to an offset or a KLOG_OFFSET_ constant.
fn seek(cursor: &mut Cursor, offset: i64) -> Result<()> {
    match offset {
        KLOG_OFFSET_EARLIEST => cursor.seek_to_earliest(),
        KLOG_OFFSET_LATEST => cursor.seek_to_latest(),
        KLOG_OFFSET_LAST => cursor.seek_to_last()?,
        _ => cursor.seek(Offset(offset)),
    }
    Ok(())
}

/// Opens a handle for the cursor that `start` returns.
pub(super) fn open_cursor(
    call: &Call,
    log: klog_log,
    opts: *const klog_read_options,
    out: *mut klog_cursor,
    start: impl FnOnce(&OpenLog, CursorOptions) -> Result<Cursor>,
) -> Result<()> {
    check_required(out, "out")?;
    let made = (|| {
        let options = read_input(opts)?;
        check_read_options(
            &options,
            KLOG_READ_CONTROL | KLOG_READ_BATCH_INFO | KLOG_READ_IN_PLACE,
        )?;
        let waits = Waits::new(&options)?;
        handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            let cursor = start(
                open,
                CursorOptions {
                    read_bytes: to_usize(options.max_bytes),
                    control_records: if options.flags & KLOG_READ_CONTROL == 0 {
                        ControlRecords::Hide
                    } else {
                        ControlRecords::Show
                    },
                    isolation: isolation(options.isolation)?,
                    ..CursorOptions::default()
                },
            )?;
            let max_records = match options.max_records {
                0 => usize::MAX,
                limit => limit as usize,
            };
            let open_cursor = OpenCursor {
                cursor,
                log: Arc::clone(&open.log),
                max_records,
                batches: (options.flags & KLOG_READ_BATCH_INFO != 0).then(ToldBatches::default),
                // With a limit on the records, most of such a read would be dropped.
                allows_in_place: options.flags & KLOG_READ_IN_PLACE != 0
                    && max_records >= PACKED_RECORDS_MAX,
                waits,
                epoch: expected_epoch(&options),
                headers: Vec::new(),
            };
            handles::add_cursor(open_cursor, Arc::clone(&open.poison))
        })
    })();
    put_handle(out, made, klog_cursor { id: 0 })
}

/// Returns up to min(cap, max_records) records. Their keys, values and headers are valid until the next call on the
/// cursor. out->records is the number of records, and out->next_offset the cursor's new position.
///
/// At the end of the readable data, returns KLOG_ERR_END if timeout_ms is 0, or KLOG_ERR_WOULD_BLOCK if an open
/// transaction stops the default isolation there. Otherwise it waits for opts->min_bytes; when the timeout expires it
/// returns the available records, or KLOG_ERR_TIMED_OUT if there are none. out is written in all these cases. A wait
/// can also end with KLOG_ERR_CANCELLED or KLOG_ERR_CLOSED. The cursor keeps its position.
///
/// Checksums are verified. Corruption is reported once, after the records that precede it, and the next call resumes
/// after it.
///
/// A truncation drops the records that the cursor has read ahead. If it removed records below the cursor's position,
/// one call returns KLOG_ERR_OFFSET_OUT_OF_RANGE with KLOG_ERRF_LOG_TRUNCATED, even if cap is 0. err->offset is then the
/// first offset that was removed, and the next call resumes at out->next_offset.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). records
/// is required unless cap is 0; out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_next(
    cursor: klog_cursor,
    records: *mut klog_record,
    cap: usize,
    out: *mut klog_read_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_next", err, |call| {
        check_output(out, "out")?;
        let places = array_mut(records, cap, "records")?;
        handles::with_cursor(call, cursor, |open, ending| {
            open.log.check_open()?;
            let max = places.len().min(open.max_records);
            if open.waits.is_none() {
                check_call(open, ending)?;
                let mut sink = Lending { places, count: 0 };
                let taken = open.cursor.take_plain_batches(&mut sink, max);
                if let Some(taken) = taken.inspect_err(|e| note_failure(open, out, e))? {
                    let first = taken.first_offset.map(|offset| offset.0);
                    return finish(open, out, taken.count, first, 0);
                }
            }
            take(open, ending, out, max)?;
            let given = open.cursor.given_last();
            let unused = lend_header(Header {
                key: &[],
                value: None,
            });
            open.headers.resize(given.header_count(), unused);
            lend_all(given, places, &mut open.headers);
            let (count, first) = (given.len(), given.get(0).map(|record| record.offset.0));
            finish(open, out, count, first, 0)
        })
    })
}

/// Fills the caller's array with the records of plain batches. Those with headers are left to [`lend_all`].
struct Lending<'p> {
    places: &'p mut [klog_record],
    count: usize,
}

impl RecordSink for Lending<'_> {
    type Mark = usize;

    #[inline]
    fn push(&mut self, parts: &RecordParts, source: &[u8], _: usize, facts: BatchFacts) -> bool {
        match self.places.get_mut(self.count) {
            Some(place) if parts.header_count() == 0 => {
                *place = lend(&parts.of(source, &facts), &[]);
                self.count += 1;
                true
            }
            _ => false,
        }
    }

    fn mark(&self) -> usize {
        self.count
    }

    fn rewind(&mut self, mark: usize) {
        self.count = mark;
    }
}

/// Fails if the leader epoch has changed, or the call is cancelled.
#[inline]
fn check_call(open: &OpenCursor, ending: &Ending) -> Result<()> {
    open.log.check_leader_epoch(open.epoch)?;
    open.waits.patience()?.ended_by(ending).check()
}

/// Fills `places` with the records, whose headers point into `headers`. That has one place for each header.
#[inline(never)]
pub(super) fn lend_all(
    given: RecordSlice<'_>,
    places: &mut [klog_record],
    mut headers: &mut [klog_header],
) {
    if headers.is_empty() {
        let mut places = places;
        for batch in given.batches() {
            let records = batch.parts();
            let own = places.split_off_mut(..records.len()).unwrap_or_default();
            for (place, parts) in own.iter_mut().zip(records) {
                *place = lend(&parts.of(batch.source, &batch.facts), &[]);
            }
        }
        return;
    }
    for (place, record) in places.iter_mut().zip(given.iter()) {
        let own = headers
            .split_off_mut(..record.headers.len())
            .unwrap_or_default();
        for (place, header) in own.iter_mut().zip(record.headers) {
            *place = lend_header(header);
        }
        *place = lend(&record, own);
    }
}

/// Like klog_cursor_next, but writes a packed buffer of at most cap bytes. out->bytes is the size written. out->records
/// does not count the batch entries of KLOG_READ_BATCH_INFO. If the first record does not fit, returns
/// KLOG_ERR_BUFFER_TOO_SMALL and sets out->bytes_needed. The contents of buf are unspecified beyond out->bytes.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, with timeout_ms, C4 (may wait). buf and
/// out are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_next_packed(
    cursor: klog_cursor,
    buf: *mut c_void,
    cap: usize,
    out: *mut klog_read_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_next_packed", err, |call| {
        check_output(out, "out")?;
        check_required(buf, "buf")?;
        let buffer = buffer(buf, cap, "buf")?;
        handles::with_cursor(call, cursor, |open, ending| {
            open.log.check_open()?;
            let asked = open.cursor.position().0;
            let max = PACKED_RECORDS_MAX.min(open.max_records);
            if let Some(mut writer) = PackedWriter::new(buffer, asked)
                && open.batches.is_none()
                && open.waits.is_none()
            {
                check_call(open, ending)?;
                let packed = open
                    .cursor
                    .pack_plain_batches(&mut writer, max, open.allows_in_place);
                if let Some(packed) = packed.inspect_err(|e| note_failure(open, out, e))? {
                    let first = packed.first_offset.map(|offset| offset.0);
                    return finish(open, out, packed.count, first, writer.finish());
                }
            }
            take(open, ending, out, max)?;
            let given = open.cursor.given_last();
            let total = given.len();
            let first = given.get(0).map(|record| record.offset.0);
            let needed = needed_for_first(given, open.batches.as_ref());
            let (written, used) = PackedWriter::new(buffer, asked)
                .map_or((0, 0), |writer| pack(writer, given, open.batches.as_mut()));
            open.cursor.give_back(written);
            if total > 0 && written == 0 {
                let mut answer = offsets_of(&open.log, asked);
                answer.bytes_needed = needed as u64;
                copy_growable(out, answer);
                return Err(Error::new(
                    ErrorKind::BufferTooSmall,
                    format!("the next record needs a buffer of {needed} bytes, but it has {cap}"),
                )
                .at_position(needed as u64));
            }
            finish(open, out, written, first, used)
        })
    })
}

/// Which batch a cursor told of last, by its base offset: each is told of once.
#[derive(Debug)]
pub(crate) struct ToldBatches {
    last: Offset,
}

impl Default for ToldBatches {
    fn default() -> Self {
        // No batch begins there.
        Self {
            last: Offset(i64::MIN),
        }
    }
}

impl ToldBatches {
    fn is_new(&self, header: &BatchHeader) -> bool {
        self.last != header.base_offset
    }
}

/// The buffer that the first of these records needs.
fn needed_for_first(given: RecordSlice<'_>, batches: Option<&ToldBatches>) -> usize {
    let record = given
        .get(0)
        .map_or(0, |record| PackedWriter::entry_bytes(&record));
    let is_told = given
        .batch_of(0)
        .zip(batches)
        .is_some_and(|(header, told)| told.is_new(header));
    HEAD_BYTES + record + if is_told { BATCH_ENTRY_BYTES } else { 0 }
}

/// Writes records as long as they fit. Returns their number, and the bytes that they take.
fn pack(
    mut writer: PackedWriter<'_>,
    given: RecordSlice<'_>,
    mut told: Option<&mut ToldBatches>,
) -> (usize, usize) {
    let mut written = 0;
    for batch in given.batches() {
        let mark = writer.mark();
        let is_new = told.as_ref().is_some_and(|told| told.is_new(batch.header));
        if is_new && !writer.push_batch(batch.header) {
            break;
        }
        let pushed = writer.push_decoded(batch.parts(), batch.source, batch.facts);
        // A batch entry never comes without a record.
        if pushed == 0 {
            writer.rewind(mark);
            break;
        }
        if let Some(told) = &mut told {
            told.last = batch.header.base_offset;
        }
        written += pushed;
        if pushed < batch.parts().len() {
            break;
        }
    }
    (written, writer.finish())
}

/// Lets the cursor take up to `max` records, when there are any to wait for within its options' time.
fn take(
    open: &mut OpenCursor,
    ending: &Ending,
    out: *mut klog_read_result,
    max: usize,
) -> Result<()> {
    open.log.check_leader_epoch(open.epoch)?;
    let patience = open.waits.patience()?.ended_by(ending);
    let taken = next_records_waiting(&mut open.cursor, max, open.waits.min_bytes, &patience);
    let taken = taken.map(|_| ());
    taken.inspect_err(|error| note_failure(open, out, error))
}

/// Writes the cursor's position after a truncation or a timeout.
fn note_failure(open: &mut OpenCursor, out: *mut klog_read_result, error: &Error) {
    if error.is_log_truncation()
        && let Some(told) = &mut open.batches
    {
        *told = ToldBatches::default();
    }
    if error.is_log_truncation()
        || matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock)
    {
        copy_growable(out, offsets_of(&open.log, open.cursor.position().0));
    }
}

/// Writes what a call gave; END if that was nothing.
fn finish(
    open: &OpenCursor,
    out: *mut klog_read_result,
    count: usize,
    first: Option<i64>,
    bytes: usize,
) -> Result<()> {
    let position = open.cursor.position().0;
    let mut answer = offsets_of(&open.log, first.unwrap_or(position));
    answer.records = u32::try_from(count).unwrap_or(u32::MAX);
    answer.next_offset = position;
    answer.bytes = bytes as u64;
    copy_growable(out, answer);
    if count == 0 {
        return Err(Error::fixed(
            ErrorKind::End,
            "the cursor has no more records to read for now",
        ));
    }
    Ok(())
}

pub(super) fn lend_header(header: Header<'_>) -> klog_header {
    klog_header {
        key: header.key.as_ptr().cast(),
        key_len: header.key.len() as u64,
        value: header.value.map_or(std::ptr::null(), |v| v.as_ptr().cast()),
        value_len: header.value.map_or(0, <[u8]>::len) as u64,
    }
}

#[inline]
pub(super) fn lend(record: &Record<'_>, headers: &[klog_header]) -> klog_record {
    let pointer = |bytes: Option<&[u8]>| bytes.map_or(std::ptr::null(), |b| b.as_ptr().cast());
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len) as u64;
    let bits = [
        (true, KLOG_RECORD_HAS_TIMESTAMP),
        (record.is_control, KLOG_RECORD_CONTROL),
        (record.is_transactional, KLOG_RECORD_TRANSACTIONAL),
        (
            record.timestamp_type == TimestampType::LogAppendTime,
            KLOG_RECORD_LOG_APPEND_TIME,
        ),
    ];
    klog_record {
        key: pointer(record.key),
        key_len: len(record.key),
        value: pointer(record.value),
        value_len: len(record.value),
        headers: if headers.is_empty() {
            std::ptr::null()
        } else {
            headers.as_ptr()
        },
        header_count: headers.len() as u64,
        offset: record.offset.0,
        timestamp_ms: record.timestamp.0,
        leader_epoch: record.leader_epoch.0,
        sequence: record.sequence,
        flags: bits
            .iter()
            .filter(|(on, _)| *on)
            .fold(0, |flags, (_, bit)| flags | bit),
        reserved: 0,
    }
}

/// Moves the cursor to offset, which is checked by the next read. Records returned earlier become invalid. offset may
/// also be a KLOG_OFFSET_ constant. Earlier truncations are no longer reported.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O) or, with KLOG_OFFSET_LAST, C2 (page cache I/O). err
/// is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_seek(
    cursor: klog_cursor,
    offset: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_seek", err, |call| {
        reposition(call, cursor, |cursor| seek(cursor, offset))
    })
}

/// Moves the cursor to the first of the last count records that it can return, or to the log start offset if there are
/// fewer. It counts records, so the offsets that compaction, markers and its isolation leave out do not matter. Corrupt
/// records are not counted, and the read that reaches them reports them. Otherwise it acts like klog_cursor_seek.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O). err is nullable.
///
/// # Safety
///
/// err must be null or valid for writing.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_seek_tail(
    cursor: klog_cursor,
    count: u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_seek_tail", err, |call| {
        reposition(call, cursor, |cursor| cursor.seek_to_tail(count))
    })
}

/// Moves a cursor with `seek`. It then reports the batch at its new position, even if it has done so before.
fn reposition(
    call: &Call,
    cursor: klog_cursor,
    seek: impl FnOnce(&mut Cursor) -> Result<()>,
) -> Result<()> {
    handles::with_cursor(call, cursor, |open, _| {
        open.log.check_open()?;
        seek(&mut open.cursor)?;
        if let Some(told) = &mut open.batches {
            *told = ToldBatches::default();
        }
        Ok(())
    })
}

/// Returns the offset at which the next read continues.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). offset is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_position(
    cursor: klog_cursor,
    offset: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_position", err, |call| {
        check_required(offset, "offset")?;
        handles::with_cursor(call, cursor, |open, _| {
            open.log.check_open()?;
            // SAFETY: not null, and the header requires an int64_t there.
            unsafe { offset.write_unaligned(open.cursor.position().0) };
            Ok(())
        })
    })
}

/// Returns how many offsets klog_cursor_resume skipped because retention had deleted the group's position. A group in
/// klog.retention.groups that has never committed counts from offset 0. For any other cursor the count is 0.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). count is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_skipped(
    cursor: klog_cursor,
    count: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_skipped", err, |call| {
        check_required(count, "count")?;
        handles::with_cursor(call, cursor, |open, _| {
            open.log.check_open()?;
            // SAFETY: not null, and the header requires a uint64_t there.
            unsafe { count.write_unaligned(open.cursor.skipped()) };
            Ok(())
        })
    })
}

/// Returns the record at offset or, with KLOG_OFFSET_LAST, the last record, without waiting. It is valid until the next
/// call on the cursor, which continues after it. Returns KLOG_ERR_END at the log end, and if the record was compacted
/// away or is hidden by the cursor's options. Returns KLOG_ERR_OFFSET_OUT_OF_RANGE outside the log, and
/// KLOG_ERR_WOULD_BLOCK as klog_get does. A record in the same batch as the last one needs no I/O.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O). record is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_get(
    cursor: klog_cursor,
    offset: i64,
    record: *mut klog_record,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_get", err, |call| {
        check_required(record, "record")?;
        handles::with_cursor(call, cursor, |open, _| {
            open.log.check_open()?;
            open.log.check_leader_epoch(open.epoch)?;
            let found = record_at(&mut open.cursor, offset)?;
            open.headers.clear();
            open.headers.extend(found.headers.map(lend_header));
            // SAFETY: not null, and the header requires a klog_record there.
            unsafe { record.write_unaligned(lend(&found, &open.headers)) };
            Ok(())
        })
    })
}

/// Returns the record at an offset or a KLOG_OFFSET_ constant, or else END.
pub(super) fn record_at(cursor: &mut Cursor, offset: i64) -> Result<Record<'_>> {
    let mut wanted = Offset(offset);
    if offset < 0 {
        seek(cursor, offset)?;
        wanted = cursor.position();
    }
    if offset == KLOG_OFFSET_LAST && cursor.isolation() == Isolation::Decided {
        // The last record may follow an open transaction.
        cursor.log().check_decided(cursor.log().end_offset() + -1)?;
    }
    cursor
        .get(wanted)?
        .ok_or_else(|| Error::new(ErrorKind::End, format!("no record has offset {wanted}")))
}

/// Closes the cursor and invalidates its records. A call waiting on it returns KLOG_ERR_CLOSED.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_cursor_close(cursor: klog_cursor) -> klog_status {
    guard("klog_cursor_close", std::ptr::null_mut(), |_| {
        if let Removed::Own(taken) = handles::remove(Kind::Cursor, cursor.id)?
            && let Object::Cursor(slot) = taken.object()
        {
            slot.ending.come();
        }
        Ok(())
    })
}
