//! Tables, and appends on the condition that a key is unchanged.

use std::ffi::{c_char, c_void};
use std::sync::Arc;

use super::append::{prepare, push_packed, push_records, with_builder};
use super::args::{
    self, array, bytes, check_flags, check_output, check_required, check_reserved, copy_growable,
    read_input,
};
use super::cancel::token;
use super::config::put_handle;
use super::constants::*;
use super::get::RecordOutput;
use super::guard::{Call, guard};
use super::handles::{self, Access, Kind};
use super::tokens::Held;
use super::types::*;
use crate::error::{Error, ErrorKind, Result};
use crate::format::builder::BatchBuilder;
use crate::format::packed::PackedReader;
use crate::log::{Blocking, Log};
use crate::log_table::{TableCursor, TableRecord};
use crate::service::TableOptions;
use crate::types::{Offset, TopicPartition, to_usize};

pub(crate) struct OpenTableCursor {
    cursor: TableCursor,
    /// The record that did not fit the caller's buffer.
    undelivered: Option<TableRecord>,
}

/// Reads a partition, or a whole topic for KLOG_ALL_PARTITIONS, and indexes its keys in memory. Nothing is written.
/// Every later call on the table sees all appends that the manager has acknowledged or, if it is read-only, refreshed.
/// A key whose latest record is a tombstone is absent. Records without a key, and those of open and aborted
/// transactions, are ignored. See docs/using/tables.md.
///
/// Returns KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if there is no such log, and KLOG_ERR_CANCELLED if opts->cancel fires.
/// This and every later call return KLOG_ERR_LIMIT if the keys exceed opts->max_bytes, and KLOG_ERR_CORRUPT_MESSAGE if a
/// corrupt batch may hold the result.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). opts and err are nullable; topic and out are
/// required; out is null on failure.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_table_open(
    manager: klog_manager,
    topic_name: *const c_char,
    topic_len: usize,
    partition: i32,
    opts: *const klog_table_options,
    out: *mut klog_table,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_table_open", err, |call| {
        check_required(out, "out")?;
        let open = || {
            let (topic, given) = (args::topic(topic_name, topic_len)?, read_input(opts)?);
            check_flags(given.flags, 0, "opts.flags")?;
            check_reserved(&given.reserved, "opts")?;
            let held = token(given.cancel)?;
            let options = TableOptions {
                max_bytes: to_usize(given.max_bytes),
                cancel: held.as_ref().map(Held::token),
            };
            handles::with_manager(call, manager, Access::Look, |open| {
                let table = match partition {
                    KLOG_ALL_PARTITIONS => open.manager.table(topic, &options),
                    _ => open
                        .manager
                        .log(&TopicPartition::new(topic, partition))?
                        .table(&options),
                };
                handles::add_table(table?, Arc::clone(&open.poison))
            })
        };
        put_handle(out, open(), klog_table { id: 0 })
    })
}

/// Copies the latest record of a key into buf. The key, value and headers of *record point into buf. If record is null,
/// buf receives a packed buffer (docs/reference/format.md) instead.
///
/// Returns KLOG_ERR_END if the key is absent. Returns KLOG_ERR_BUFFER_TOO_SMALL, and writes out, if cap is less than
/// out->bytes_needed.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) after a truncation or a
/// move, when it reads the log again. key is required unless key_len is 0; buf may be null with cap 0; record, out and
/// err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_table_get(
    table: klog_table,
    key: *const c_void,
    key_len: usize,
    buf: *mut c_void,
    cap: usize,
    record: *mut klog_record,
    out: *mut klog_table_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_table_get", err, |call| {
        let output = Output::new(buf, cap, record, out)?;
        let key = bytes(key, key_len, "key")?;
        let found = handles::with_table(call, table, |table, _| table.get(key))?;
        output.write(&found.ok_or_else(|| Error::fixed(ErrorKind::End, "the key is absent"))?)
    })
}

/// Returns the number of keys.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) after a truncation, a move
/// or compaction, when it may read the log again. count is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_table_count(
    table: klog_table,
    count: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_table_count", err, |call| {
        check_required(count, "count")?;
        let keys = handles::with_table(call, table, |table, _| table.count())?;
        // SAFETY: not null, and the header requires a uint64_t there.
        unsafe { count.write_unaligned(keys) };
        Ok(())
    })
}

/// Like klog_append, but only if the latest record of key is at expected_offset, or the key is absent for
/// KLOG_KEY_ABSENT. log is one of the table's logs, and all writers of the key must use the same one. The records may
/// have any keys. Appends of other keys never make it fail.
///
/// Returns KLOG_ERR_KEY_MISMATCH otherwise, with the key's offset or -1 in err->offset. Returns
/// KLOG_ERR_INVALID_TXN_STATE while an open transaction has a later record of the key.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, as klog_table_get and klog_append, C3 (may block on
/// disk I/O). key is required unless key_len is 0; records is required unless count is 0; opts, out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_table_append_if(
    table: klog_table,
    log: klog_log,
    key: *const c_void,
    key_len: usize,
    expected_offset: i64,
    records: *const klog_record,
    count: usize,
    opts: *const klog_append_options,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_table_append_if", err, |call| {
        let records = array(records, count, "records")?;
        let condition = (bytes(key, key_len, "key")?, expected_offset);
        append_if(call, table, log, condition, opts, out, |builder, log| {
            push_records(builder, records, log.now())
        })
    })
}

/// Like klog_table_append_if, but takes a packed buffer of len bytes, as klog_append_packed does.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, as klog_table_get and klog_append, C3 (may block on
/// disk I/O). key is required unless key_len is 0; packed is required; opts, out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_table_append_if_packed(
    table: klog_table,
    log: klog_log,
    key: *const c_void,
    key_len: usize,
    expected_offset: i64,
    packed: *const c_void,
    len: usize,
    opts: *const klog_append_options,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_table_append_if_packed", err, |call| {
        check_required(packed, "packed")?;
        let condition = (bytes(key, key_len, "key")?, expected_offset);
        let mut reader = PackedReader::new(bytes(packed, len, "packed")?)?;
        append_if(call, table, log, condition, opts, out, |builder, log| {
            push_packed(builder, &mut reader, log, log.now())
        })
    })
}

fn append_if(
    call: &Call,
    table: klog_table,
    log: klog_log,
    (key, expected): (&[u8], i64),
    opts: *const klog_append_options,
    out: *mut klog_append_result,
    fill: impl FnOnce(&mut BatchBuilder, &Log) -> Result<()>,
) -> Result<()> {
    let (prepared, expected) = (prepare(opts, out)?, key_offset(expected)?);
    if prepared.blocking == Blocking::Refused {
        return Err(Error::invalid_argument(
            "opts.flags has KLOG_APPEND_NONBLOCK, which an append through a table does not take",
        ));
    }
    handles::with_table(call, table, |table, _| {
        handles::with_log(call, log, Access::Change, |open| {
            let appended = with_builder(|builder| {
                fill(builder, &open.log)?;
                table.append_if(&open.log, key, expected, builder, &prepared.options)
            });
            prepared.give(out, appended)
        })
    })
}

/// An offset or KLOG_KEY_ABSENT.
pub(super) fn key_offset(expected: i64) -> Result<Option<Offset>> {
    match expected {
        KLOG_KEY_ABSENT => Ok(None),
        0.. => Ok(Some(Offset(expected))),
        _ => Err(Error::invalid_argument(format!(
            "invalid expected_offset {expected}: pass an offset or KLOG_KEY_ABSENT"
        ))),
    }
}

/// Closes a table. Its memory is freed once its cursors are closed too.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_table_close(table: klog_table) -> klog_status {
    guard("klog_table_close", std::ptr::null_mut(), |_| {
        handles::remove(Kind::Table, table.id).map(drop)
    })
}

/// Starts an iteration that returns one record for each key that the table has now. For a key that changes meanwhile it
/// returns the old record or a newer one, or none if the key was deleted. It takes 24 bytes per key.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable; out is required, null on
/// failure.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_table_cursor_open(
    table: klog_table,
    out: *mut klog_table_cursor,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_table_cursor_open", err, |call| {
        check_required(out, "out")?;
        let opened = handles::with_table(call, table, |table, poison| {
            handles::add_table_cursor(
                OpenTableCursor {
                    cursor: table.cursor()?,
                    undelivered: None,
                },
                Arc::clone(poison),
            )
        });
        put_handle(out, opened, klog_table_cursor { id: 0 })
    })
}

/// Returns the next record as klog_table_get does, or KLOG_ERR_END after the last one. After any error except
/// corruption, the next call returns the same key.
///
/// Thread class T1 (one thread at a time), cost class C2 (page cache I/O) or, as klog_table_get, C3 (may block on disk
/// I/O). buf may be null with cap 0; record, out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_table_cursor_next(
    cursor: klog_table_cursor,
    buf: *mut c_void,
    cap: usize,
    record: *mut klog_record,
    out: *mut klog_table_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_table_cursor_next", err, |call| {
        let output = Output::new(buf, cap, record, out)?;
        handles::with_table_cursor(call, cursor, |open| {
            let next = match open.undelivered.take() {
                None => open.cursor.next_record()?,
                undelivered => undelivered,
            };
            let next =
                next.ok_or_else(|| Error::fixed(ErrorKind::End, "the table has no more records"))?;
            output
                .write(&next)
                .inspect_err(|_| open.undelivered = Some(next))
        })
    })
}

/// Ends an iteration.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_table_cursor_close(cursor: klog_table_cursor) -> klog_status {
    guard("klog_table_cursor_close", std::ptr::null_mut(), |_| {
        handles::remove(Kind::TableCursor, cursor.id).map(drop)
    })
}

/// The caller's memory for a table's record and its result.
struct Output {
    record: RecordOutput,
    out: *mut klog_table_result,
}

impl Output {
    fn new(
        buf: *mut c_void,
        cap: usize,
        record: *mut klog_record,
        out: *mut klog_table_result,
    ) -> Result<Self> {
        let record = RecordOutput::new(buf, cap, record)?;
        if !out.is_null() {
            check_output(out, "out")?;
        }
        Ok(Self { record, out })
    }

    fn write(&self, found: &TableRecord) -> Result<()> {
        let record = found.record();
        if !self.out.is_null() {
            let result = klog_table_result {
                struct_size: 0,
                partition: found.partition(),
                bytes_needed: self.record.bytes_needed(&record) as u64,
                reserved: [0; 4],
            };
            copy_growable(self.out, result);
        }
        self.record.write(&record)
    }
}
