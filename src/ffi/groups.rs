//! The committed offsets of consumer groups, and Kafka's partitioner.

use std::ffi::{c_char, c_void};

use super::append::write_durability;
use super::args::{bytes, check_required, give_text, text};
use super::constants::*;
use super::cursor::open_cursor;
use super::guard::guard;
use super::handles::{self, Access};
use super::maintain::manager_of;
use super::manager::lines;
use super::types::{
    klog_cursor, klog_error, klog_log, klog_manager, klog_read_options, klog_status,
};
use crate::error::Error;
use crate::format::partitioner::partition_for_key;
use crate::log::escape;
use crate::manager::OffsetReset;
use crate::types::Offset;

/// Stores the next offset that a consumer group will read from the log. group is any UTF-8 name; group_len may be
/// KLOG_NTS. durability is a KLOG_DURABILITY_ constant; KLOG_DURABILITY_FSYNC syncs the records below the offset too.
/// The first commit creates the topic __consumer_offsets, and an occasional one compacts it.
///
/// Returns KLOG_ERR_OFFSET_OUT_OF_RANGE for an offset that is negative or beyond the log end, and KLOG_ERR_UNSUPPORTED
/// in a directory of a cluster with several brokers. Returns KLOG_ERR_BUSY if another manager with KLOG_OPEN_CONSUMER
/// has the group in this log. Such a manager syncs only its commit, not the records.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). group is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_group_commit(
    log: klog_log,
    group: *const c_char,
    group_len: usize,
    offset: i64,
    durability: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_group_commit", err, |call| {
        let (group, durability) = (
            text(group, group_len, "group")?,
            write_durability(durability)?,
        );
        handles::with_log(call, log, Access::Change, |open| {
            manager_of(open)?.commit_offset(&open.log, group, Offset(offset), durability)
        })
    })
}

/// Returns a group's committed offset in the log, or -1 if it has none. If a power cut or a truncation has shortened
/// the log, the offset is lowered with it.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
/// replays __consumer_offsets. group and offset are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_group_fetch(
    log: klog_log,
    group: *const c_char,
    group_len: usize,
    offset: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_group_fetch", err, |call| {
        check_required(offset, "offset")?;
        let group = text(group, group_len, "group")?;
        let found = handles::with_log(call, log, Access::Look, |open| {
            manager_of(open)?.committed_offset(&open.log, group)
        })?;
        // SAFETY: not null, and the header requires an int64_t there.
        unsafe { offset.write_unaligned(found.unwrap_or(Offset::NONE).0) };
        Ok(())
    })
}

/// Durably deletes a group's committed offset in the log, if it has one.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). group is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_group_delete(
    log: klog_log,
    group: *const c_char,
    group_len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_group_delete", err, |call| {
        let group = text(group, group_len, "group")?;
        handles::with_log(call, log, Access::Change, |open| {
            manager_of(open)?.delete_offset(&open.log, group)
        })
    })
}

/// Lists all committed offsets, sorted: group TAB topic TAB partition TAB offset TAB log end offset LF. The log end
/// offset is -1 if the manager does not have the partition. Names are escaped as in klog_manager_report.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
/// replays __consumer_offsets. buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_group_list(
    manager: klog_manager,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_group_list", err, |call| {
        let rows = handles::with_manager(call, manager, Access::Look, |open| {
            open.manager.group_offsets(None)
        })?;
        let text = lines(rows.iter().map(|row| {
            format!(
                "{}\t{}\t{}\t{}\t{}",
                escape(&row.group),
                escape(&row.partition.topic),
                row.partition.partition,
                row.offset,
                row.log_end.unwrap_or(Offset::NONE)
            )
        }));
        give_text(&text, buf, cap, needed)
    })
}

/// Like klog_cursor_open, but starts at a group's committed offset. reset is the KLOG_RESET_ constant that applies if
/// the group has none, or retention has deleted it; klog_cursor_skipped then returns how many offsets it has lost.
/// Reading commits nothing: call klog_group_commit. With KLOG_OPEN_CONSUMER the call refreshes the log and may
/// block on disk I/O, and returns KLOG_ERR_BUSY if another consumer has the group in this log.
///
/// If compaction has removed a tombstone that the group has not read, one call returns KLOG_ERR_OFFSET_OUT_OF_RANGE:
/// this one, or a read of the cursor. The group keeps its position, and the next call continues there. State that was
/// built from the log may still have the deleted key, so rebuild it from the log start. A broker's partition, and any
/// log with klog.defaults=kafka, does not report this.
///
/// Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first
/// call, which replays __consumer_offsets. opts and err are nullable; group and out are required; out is null on
/// failure.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_cursor_resume(
    log: klog_log,
    group: *const c_char,
    group_len: usize,
    reset: u32,
    opts: *const klog_read_options,
    out: *mut klog_cursor,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_cursor_resume", err, |call| {
        open_cursor(call, log, opts, out, |open, options| {
            let reset = match reset {
                KLOG_RESET_EARLIEST => OffsetReset::Earliest,
                KLOG_RESET_LATEST => OffsetReset::Latest,
                KLOG_RESET_ERROR => OffsetReset::Error,
                _ => {
                    return Err(Error::invalid_argument(format!(
                        "reset {reset} is not a KLOG_RESET_ constant"
                    )));
                }
            };
            manager_of(open)?.resume(&open.log, text(group, group_len, "group")?, reset, options)
        })
    })
}

/// Returns the partition that Kafka's Java producer chooses for a key in a topic with that many partitions.
/// Returns KLOG_ERR_INVALID_PARTITIONS if there is not at least one.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). key is required unless key_len is 0; out is required; err is
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_partition_for_key(
    key: *const c_void,
    key_len: usize,
    partitions: i32,
    out: *mut i32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_partition_for_key", err, |_| {
        check_required(out, "out")?;
        let partition = partition_for_key(bytes(key, key_len, "key")?, partitions)?;
        // SAFETY: not null, and the header requires an int32_t there.
        unsafe { out.write_unaligned(partition) };
        Ok(())
    })
}
