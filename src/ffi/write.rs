//! Atomic writes.

use std::ffi::{c_char, c_void};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use super::append::{give_result, push_packed, push_records};
use super::args::{array, bytes, check_output, check_required, text};
use super::config::put_handle;
use super::guard::{Call, guard};
use super::handles::{self, Access, Kind};
use super::table::key_offset;
use super::types::{
    klog_append_result, klog_error, klog_log, klog_manager, klog_record, klog_status, klog_table,
    klog_write_batch,
};
use crate::error::{Error, ErrorKind, Result};
use crate::format::packed::PackedReader;
use crate::io::sync::Mutex;
use crate::log::Log;
use crate::manager::{Manager, WriteBatch};
use crate::types::Offset;

pub(crate) struct OpenWriteBatch {
    pub(crate) batch: Mutex<WriteBatch>,
    pub(crate) manager: Weak<Manager>,
    pub(crate) poison: Arc<AtomicBool>,
}

/// Opens an empty write batch: appends, commits and conditions that klog_write applies together. Each is an item, numbered
/// from 0 in the order of the calls. A call that fails adds no item.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_open(
    manager: klog_manager,
    out: *mut klog_write_batch,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_open", err, |call| {
        check_required(out, "out")?;
        let opened = handles::with_manager(call, manager, Access::Look, |open| {
            handles::add_write_batch(OpenWriteBatch {
                batch: Mutex::default(),
                manager: Arc::downgrade(&open.manager),
                poison: Arc::clone(&open.poison),
            })
        });
        put_handle(out, opened, klog_write_batch { id: 0 })
    })
}

pub(super) fn add_item(
    call: &Call,
    batch: klog_write_batch,
    log: klog_log,
    add: impl FnOnce(&mut WriteBatch, &Arc<Log>) -> Result<()>,
) -> Result<()> {
    handles::with_write_batch(call, batch, Access::Look, |batch, _| {
        let len = batch.len();
        handles::with_log(call, log, Access::Look, |open| add(batch, &open.log))
            .inspect_err(|_| batch.truncate(len))
    })
}

/// Adds an append of records to a log, as one record batch with the topic's compression.type. The records are copied, and
/// klog_write validates them.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). records is required unless count is 0; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_append(
    batch: klog_write_batch,
    log: klog_log,
    records: *const klog_record,
    count: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_append", err, |call| {
        add_item(call, batch, log, |batch, log| {
            push_records(
                batch.append(log),
                array(records, count, "records")?,
                log.now(),
            )
        })
    })
}

/// Like klog_write_batch_append, but takes a packed buffer.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). packed is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_append_packed(
    batch: klog_write_batch,
    log: klog_log,
    packed: *const c_void,
    len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_append_packed", err, |call| {
        add_item(call, batch, log, |batch, log| {
            let mut reader = PackedReader::new(bytes(packed, len, "packed")?)?;
            push_packed(batch.append(log), &mut reader, log, log.now())
        })
    })
}

/// Adds a commit of the next offset that a group will read from a log, as klog_group_commit stores it. That log may be in any
/// directory of the manager. group_len may be KLOG_NTS.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). group is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_commit_offset(
    batch: klog_write_batch,
    log: klog_log,
    group: *const c_char,
    group_len: usize,
    offset: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_commit_offset", err, |call| {
        add_item(call, batch, log, |batch, log| {
            text(group, group_len, "group")
                .map(|group| batch.commit_offset(log, group, Offset(offset)))
        })
    })
}

/// Adds the condition that a log ends at offset before the write. Otherwise klog_write returns KLOG_ERR_LOG_END_MISMATCH, with
/// the log end offset in err->offset.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_expect_end(
    batch: klog_write_batch,
    log: klog_log,
    offset: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_expect_end", err, |call| {
        add_item(call, batch, log, |batch, log| {
            batch.expect_end(log, Offset(offset));
            Ok(())
        })
    })
}

/// Adds the condition of klog_table_append_if: before the write, the latest record of key is at expected_offset in log, or the
/// key is absent for KLOG_KEY_ABSENT. Otherwise klog_write returns KLOG_ERR_KEY_MISMATCH. The key is copied, and the batch keeps
/// the table's memory until it is cleared.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). key is required unless key_len is 0; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_expect_key(
    batch: klog_write_batch,
    table: klog_table,
    log: klog_log,
    key: *const c_void,
    key_len: usize,
    expected_offset: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_expect_key", err, |call| {
        let (key, expected) = (bytes(key, key_len, "key")?, key_offset(expected_offset)?);
        add_item(call, batch, log, |batch, log| {
            handles::with_table(call, table, |table, _| {
                batch.expect_key(table, log, key, expected);
                Ok(())
            })
        })
    })
}

/// Applies all items of a batch or none, across errors, kills and power loss. They are durable when the call returns, and
/// concurrent writes share one sync. The batch keeps its items until klog_write_batch_clear.
///
/// The logs of all appends and conditions must be in one log directory, and so must __consumer_offsets if there is a commit;
/// otherwise the call returns KLOG_ERR_INVALID_ARGUMENT. A write holds at most 64 MiB. failed_item receives the item that
/// caused a failure, or -1. A failed call stores nothing, except that after KLOG_ERR_KAFKA_STORAGE_ERROR reopening the manager
/// may complete the whole write.
///
/// Thread class T1 (one thread at a time), cost class C3 (may block on disk I/O). failed_item and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write(
    batch: klog_write_batch,
    failed_item: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write", err, |call| {
        let mut failed = None;
        let written = handles::with_write_batch(call, batch, Access::Change, |batch, manager| {
            let closed = || Error::new(ErrorKind::Closed, "the manager is closed");
            let written = manager.upgrade().ok_or_else(closed)?.write(batch);
            failed = batch.failed_item().and_then(|item| item.try_into().ok());
            written
        });
        if !failed_item.is_null() {
            // SAFETY: not null, and the header requires an int64_t there.
            unsafe { failed_item.write_unaligned(failed.unwrap_or(-1)) };
        }
        written
    })
}

/// Returns the offsets that the last klog_write has assigned to an item. Returns KLOG_ERR_INVALID_ARGUMENT if that write has
/// appended nothing for it.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_result(
    batch: klog_write_batch,
    item: usize,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_result", err, |call| {
        check_required(out, "out")?;
        check_output(out, "out")?;
        let found =
            handles::with_write_batch(
                call,
                batch,
                Access::Look,
                |batch, _| Ok(batch.result(item)),
            )?;
        let missing = || {
            Error::invalid_argument(format!(
                "item {item} has no result: it is not an append of records, or was not written"
            ))
        };
        found
            .map(|done| give_result(out, &done, 0))
            .ok_or_else(missing)
    })
}

/// Removes all items, and keeps the memory for the next ones.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_write_batch_clear(
    batch: klog_write_batch,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_write_batch_clear", err, |call| {
        handles::with_write_batch(call, batch, Access::Look, |batch, _| {
            batch.clear();
            Ok(())
        })
    })
}

/// Closes a write batch. It writes nothing.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_write_batch_close(batch: klog_write_batch) -> klog_status {
    guard("klog_write_batch_close", std::ptr::null_mut(), |_| {
        handles::remove(Kind::WriteBatch, batch.id).map(drop)
    })
}
