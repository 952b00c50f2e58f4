//! Cutting logs.

use super::guard::guard;
use super::handles::{self, Access};
use super::maintain::manager_of;
use super::types::{klog_error, klog_log, klog_status};
use crate::types::Offset;

/// Durably truncates the log, so that offset is the next one assigned. The high watermark, recovery point and log start
/// offset are lowered if necessary. *truncated is 1 if anything was removed, otherwise 0.
///
/// An offset inside a batch is refused, as by klog_truncate_exactly. Only a replica, or a log under
/// klog.defaults=kafka, loses that whole batch. Until its next append, a restart then moves its log end offset back to
/// the end of the last remaining batch.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). truncated and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_truncate_to(
    log: klog_log,
    offset: i64,
    truncated: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_truncate_to", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            let was_cut = manager_of(open)?.truncate_to(&open.log, Offset(offset))?;
            if !truncated.is_null() {
                // SAFETY: not null, and the header requires a uint32_t there.
                unsafe { truncated.write_unaligned(u32::from(was_cut)) };
            }
            Ok(())
        })
    })
}

/// As klog_truncate_to, but never removes a record before offset, even in a replica. If the batch that contains offset
/// has one, changes nothing and returns KLOG_ERR_OFFSET_OUT_OF_RANGE, with the batch's first offset in err->offset.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). truncated and err are nullable.
///
/// # Safety
///
/// truncated and err must be null or writable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_truncate_exactly(
    log: klog_log,
    offset: i64,
    truncated: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_truncate_exactly", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            let has_removed = manager_of(open)?.truncate_exactly(&open.log, Offset(offset))?;
            if !truncated.is_null() {
                // SAFETY: not null, and the header requires a uint32_t there.
                unsafe { truncated.write_unaligned(u32::from(has_removed)) };
            }
            Ok(())
        })
    })
}

/// Durably deletes all records and restarts the log at new_offset. The log start offset becomes log_start_offset, or
/// new_offset if that is -1. A follower passes a higher one if its leader's log starts inside a batch.
///
/// As in Kafka, a restart raises a lower start to new_offset, and a log end offset that is still below the start to that.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_truncate_fully(
    log: klog_log,
    new_offset: i64,
    log_start_offset: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_truncate_fully", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            let start = (log_start_offset != -1).then_some(Offset(log_start_offset));
            manager_of(open)?.truncate_fully(&open.log, Offset(new_offset), start)
        })
    })
}
