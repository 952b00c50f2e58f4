//! Waiting for one log, and readiness of many on one descriptor.

use std::ffi::c_int;
use std::sync::Arc;

use super::args::{array_mut, check_required, check_reserved, read_input};
use super::cancel::{patience, token};
use super::config::put_handle;
use super::constants::*;
use super::guard::guard;
use super::handles::{self, Access, Kind, Object, Removed};
use super::types::{
    klog_cancel, klog_error, klog_log, klog_manager, klog_ready, klog_status, klog_wait_options,
    klog_waiter,
};
use crate::error::{Error, Result};
use crate::io::Deadline;
use crate::log::{Condition, WaitKind};
use crate::service::{Ready, Waiter, wait, wait_for_space};
use crate::types::Offset;

/// Waits until the offset selected by opts->kind is greater than opts->offset and opts->min_bytes are available, then
/// writes its value to *offset.
///
/// A reader passes the next offset that it wants to read; an offset beyond the log end is allowed too. By the time the
/// call returns, the log may have grown or been truncated. In a read-only manager the log is refreshed
/// during the wait.
///
/// Errors: KLOG_ERR_TIMED_OUT; KLOG_ERR_CANCELLED; KLOG_ERR_CLOSED if the handle or manager is closed;
/// KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the log is deleted; KLOG_ERR_OFFSET_OUT_OF_RANGE if truncation removes
/// opts->offset during the wait (err->offset is the offset truncated to); KLOG_ERR_DIR_OFFLINE.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). opts is required; offset and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_wait(
    log: klog_log,
    opts: *const klog_wait_options,
    offset: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_wait", err, |call| {
        check_required(opts, "opts")?;
        let options = read_input(opts)?;
        let condition = condition(&options)?;
        let deadline = Deadline::after(options.timeout_ms)?;
        let token = token(options.cancel)?;
        handles::with_log(call, log, access(condition), |open| {
            let patience = patience(deadline, token.as_ref()).ended_by(&open.ending);
            let reached = match condition {
                Some(condition) => wait(&open.log, condition, &patience)?,
                None => wait_for_space(&open.log, options.min_bytes, &patience)
                    .map(|()| open.log.end_offset())?,
            };
            if !offset.is_null() {
                // SAFETY: not null, and the header requires an int64_t there.
                unsafe { offset.write_unaligned(reached.0) };
            }
            Ok(())
        })
    })
}

/// Waits until the log has space for an append of this many stored bytes. 0 stands for its last append or atomic write
/// that failed with KLOG_ERR_LOG_FULL or KLOG_ERR_NO_SPACE. The call frees space as that write would. Commits, deletions and
/// compactions wake it; it notices expiry and the changes of other processes within 500 ms. A waiter takes KLOG_WAIT_SPACE.
/// Another writer may take the space first, so append in a loop.
///
/// timeout_ms: 0 does not wait, -1 waits indefinitely.
///
/// Errors: KLOG_ERR_TIMED_OUT; KLOG_ERR_CANCELLED; KLOG_ERR_CLOSED if the handle or manager is closed;
/// KLOG_ERR_RECORD_LIST_TOO_LARGE if the append can never fit; KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION; KLOG_ERR_READ_ONLY;
/// KLOG_ERR_DIR_OFFLINE.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). cancel and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_wait_for_space(
    log: klog_log,
    bytes: u64,
    timeout_ms: i64,
    cancel: klog_cancel,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_wait_for_space", err, |call| {
        let deadline = Deadline::after(timeout_ms)?;
        let token = token(cancel)?;
        handles::with_log(call, log, Access::Change, |open| {
            let patience = patience(deadline, token.as_ref()).ended_by(&open.ending);
            wait_for_space(&open.log, bytes, &patience)
        })
    })
}

fn access(condition: Option<Condition>) -> Access {
    condition.map_or(Access::Change, |_| Access::Look)
}

/// Returns `None` for a wait for space.
fn condition(options: &klog_wait_options) -> Result<Option<Condition>> {
    check_reserved(&options.reserved, "opts")?;
    if options.offset < 0 {
        return Err(Error::invalid_argument(format!(
            "opts.offset is {}; an offset is 0 or more",
            options.offset
        )));
    }
    Ok(Some(Condition {
        kind: match options.kind {
            KLOG_WAIT_LOG_END => WaitKind::LogEnd,
            KLOG_WAIT_HIGH_WATERMARK => WaitKind::HighWatermark,
            KLOG_WAIT_LAST_STABLE => WaitKind::LastStable,
            KLOG_WAIT_DURABLE => WaitKind::Durable,
            KLOG_WAIT_DECIDED => WaitKind::Decided,
            KLOG_WAIT_SPACE if options.offset == 0 => return Ok(None),
            KLOG_WAIT_SPACE => {
                return Err(Error::invalid_argument(format!(
                    "opts.offset must be 0 with KLOG_WAIT_SPACE, not {}",
                    options.offset
                )));
            }
            other => {
                return Err(Error::invalid_argument(format!(
                    "opts.kind {other} is not a KLOG_WAIT_ constant"
                )));
            }
        },
        offset: Offset(options.offset),
        min_bytes: options.min_bytes,
    }))
}

fn kind_number(condition: Condition) -> u32 {
    match condition.kind {
        _ if condition.offset == Offset::NONE => KLOG_WAIT_SPACE,
        WaitKind::LogEnd => KLOG_WAIT_LOG_END,
        WaitKind::HighWatermark => KLOG_WAIT_HIGH_WATERMARK,
        WaitKind::LastStable => KLOG_WAIT_LAST_STABLE,
        WaitKind::Durable => KLOG_WAIT_DURABLE,
        WaitKind::Decided => KLOG_WAIT_DECIDED,
    }
}

/// Opens a waiter, which waits for thousands of logs at once. Register logs with klog_waiter_arm and collect the ready
/// ones with klog_waiter_poll.
///
/// *fd receives a descriptor for poll, select or epoll; do not read, write or close it. It is readable while
/// klog_waiter_poll would return entries (including expired ones) or KLOG_ERR_CLOSED. It is an epoll descriptor that
/// contains an eventfd and a timer.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O). out is required, null on failure; fd and err are
/// nullable. KLOG_ERR_NO_FILES without descriptors left.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_waiter_open(
    manager: klog_manager,
    out: *mut klog_waiter,
    fd: *mut c_int,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_waiter_open", err, |call| {
        check_required(out, "out")?;
        let opened = handles::with_manager(call, manager, Access::Look, |open| {
            let waiter = Waiter::open(&open.manager)?;
            let raw_fd = waiter.raw_fd();
            let handle = handles::add_waiter(waiter, Arc::clone(&open.poison))?;
            if !fd.is_null() {
                // SAFETY: not null, and the header requires an int there.
                unsafe { fd.write_unaligned(raw_fd) };
            }
            Ok(handle)
        });
        put_handle(out, opened, klog_waiter { id: 0 })
    })
}

/// Registers a one-shot wait. When klog_wait with these options would return, klog_waiter_poll returns an entry with
/// user_data. After opts->timeout_ms (-1: no limit) the entry has KLOG_ERR_TIMED_OUT, so 0 produces an entry at the
/// next poll. A log may be armed several times and may belong to another manager.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O) or, with min_bytes above 1, C2 (page cache I/O). opts is
/// required; opts->cancel must be null (to cancel, close the waiter or the log handle); err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_waiter_arm(
    waiter: klog_waiter,
    log: klog_log,
    opts: *const klog_wait_options,
    user_data: u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_waiter_arm", err, |call| {
        check_required(opts, "opts")?;
        let options = read_input(opts)?;
        let condition = condition(&options)?;
        let deadline = Deadline::after(options.timeout_ms)?;
        if options.cancel.id != 0 {
            return Err(Error::invalid_argument(
                "opts.cancel must be null: a waiter entry cannot be cancelled",
            ));
        }
        handles::with_waiter(call, waiter, |waiter| {
            handles::with_log(call, log, access(condition), |open| {
                let ending = Some(Arc::clone(&open.ending));
                let tag = (log, user_data);
                match condition {
                    Some(condition) => waiter.arm(&open.log, condition, deadline, tag, ending),
                    None => {
                        waiter.arm_for_space(&open.log, options.min_bytes, deadline, tag, ending)
                    }
                }
            })
        })
    })
}

/// Returns as many ready entries as fit, oldest first, and writes their number to *count. Waits up to timeout_ms for
/// the first (0: do not wait, -1: no limit). Each entry has the status and offset that klog_wait would return, and is
/// no longer armed.
///
/// Returns KLOG_ERR_TIMED_OUT if no entry is ready, and KLOG_ERR_CLOSED once the waiter or manager is closed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). buf is required unless cap is 0; count and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_waiter_poll(
    waiter: klog_waiter,
    buf: *mut klog_ready,
    cap: usize,
    count: *mut usize,
    timeout_ms: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_waiter_poll", err, |call| {
        let places = array_mut(buf, cap, "buf")?;
        let deadline = Deadline::after(timeout_ms)?;
        let taken = handles::with_waiter(call, waiter, |waiter| {
            waiter.poll(places.len(), &patience(deadline, None))
        })?;
        for (place, ready) in places.iter_mut().zip(&taken) {
            *place = entry(ready);
        }
        if !count.is_null() {
            // SAFETY: not null, and the header requires a size_t there.
            unsafe { count.write_unaligned(taken.len()) };
        }
        Ok(())
    })
}

fn entry(ready: &Ready<(klog_log, u64)>) -> klog_ready {
    let (log, user_data) = ready.tag;
    let (offset, status) = match &ready.outcome {
        Ok(offset) => (offset.0, KLOG_OK),
        Err(e) => (-1, e.kind().status()),
    };
    klog_ready {
        log,
        user_data,
        offset,
        kind: kind_number(ready.condition),
        status,
    }
}

/// Closes the waiter and its descriptor, and drops its entries. Calls waiting on it return KLOG_ERR_CLOSED.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_waiter_close(waiter: klog_waiter) -> klog_status {
    guard("klog_waiter_close", std::ptr::null_mut(), |_| {
        if let Removed::Own(taken) = handles::remove(Kind::Waiter, waiter.id)?
            && let Object::Waiter(waiter, _) = taken.object()
        {
            waiter.close();
        }
        Ok(())
    })
}
