//! Retention, deletion, and what is to be done from time to time.

use std::sync::Arc;

use super::args::{check_flags, check_output, copy_growable};
use super::constants::*;
use super::guard::guard;
use super::handles::{self, Access, OpenLog};
use super::types::{
    klog_error, klog_log, klog_manager, klog_retain_result, klog_status, klog_tick_result,
};
use crate::error::{Error, ErrorKind, Result};
use crate::log::Log;
use crate::manager::{Manager, Pass, Retained};
use crate::types::{Offset, TimestampMs};

/// The manager that a log is of.
pub(crate) fn manager_of(open: &OpenLog) -> Result<Arc<Manager>> {
    open.log.check_open()?;
    open.manager
        .upgrade()
        .ok_or_else(|| Error::new(ErrorKind::Closed, "the manager of the log is closed"))
}

/// Applies retention to one log or, with a null log (id 0), to all managed logs that are not compacted. Deletes the
/// oldest segments that are below the log start offset or exceed retention.bytes or retention.ms. Files are renamed
/// immediately and removed after file.delete.delay.ms; reads in progress continue. KLOG_DRY_RUN deletes nothing.
///
/// docs/reference/topic-configuration.md defines which logs are managed. Retention applies to a named log even if it is
/// unmanaged. Only stated limits apply.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_retain(
    manager: klog_manager,
    only: klog_log,
    flags: u32,
    out: *mut klog_retain_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_retain", err, |call| {
        check_flags(flags, KLOG_DRY_RUN, "flags")?;
        if !out.is_null() {
            check_output(out, "out")?;
        }
        let pass = if flags & KLOG_DRY_RUN == 0 {
            Pass::Apply
        } else {
            Pass::DryRun
        };
        let named: Option<Arc<Log>> = match only.id {
            0 => None,
            _ => Some(handles::with_log(call, only, Access::Look, |open| {
                Ok(Arc::clone(&open.log))
            })?),
        };
        let done: Vec<Retained> =
            handles::with_manager(call, manager, Access::Change, |open| match &named {
                Some(log) => Ok(vec![open.manager.retain(log, pass)?]),
                None => open.manager.retain_all(pass),
            })?;
        if !out.is_null() {
            copy_growable(
                out,
                klog_retain_result {
                    struct_size: 0,
                    flags: 0,
                    segments_deleted: done.iter().map(|r| r.deleted.segments as u64).sum(),
                    bytes_deleted: done.iter().map(|r| r.deleted.bytes).sum(),
                    log_start_offset: match (&named, done.first()) {
                        (Some(_), Some(one)) => one.log_start.0,
                        _ => Offset::NONE.0,
                    },
                    reserved: [0; 4],
                },
            );
        }
        Ok(())
    })
}

/// Deletes a log. When the call returns, the name can be reused and the log's handles return
/// KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION; reads in progress continue. The files are removed by klog_tick after the
/// default file.delete.delay.ms, or by the next manager that opens the directory.
///
/// Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). flags is 0; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_delete(
    log: klog_log,
    flags: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_delete", err, |call| {
        check_flags(flags, 0, "flags")?;
        handles::with_log(call, log, Access::Change, |open| {
            manager_of(open)?.delete_log(open.log.partition())
        })
    })
}

/// Syncs rolled segments and runs the background tasks that are due, in the calling thread: retention, compaction,
/// syncs, checkpoints, file removal and producer expiry. A compaction pass can take long; with background threads
/// the cleaner threads run it instead. If a task fails, the others still run and the first error is returned. A
/// read-only manager only expires producers.
///
/// The intervals come from Kafka's configuration keys, and out->next_due_ms says when to call again. A flush.ms sync is
/// due that long after a log's first unsynced append, and next_due_ms is never more than the shortest flush.ms ahead,
/// so it also covers later appends. If log.flush.scheduler.interval.ms is set, flush.ms is checked only at that
/// interval. If neither is stated, the sync is due after 1 second, or up to 30 seconds with many active logs.
///
/// With KLOG_OPEN_MANUAL_CLOCK, the clock is first set to now_ms unless that is -1; otherwise now_ms must be -1.
/// budget_us must be 0.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_tick(
    manager: klog_manager,
    now_ms: i64,
    budget_us: i64,
    out: *mut klog_tick_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_tick", err, |call| {
        if !out.is_null() {
            check_output(out, "out")?;
        }
        if budget_us != 0 {
            return Err(Error::invalid_argument(format!(
                "budget_us must be 0, not {budget_us}: a tick does all that is due"
            )));
        }
        let done = handles::with_manager(call, manager, Access::Change, |open| {
            match (&open.clock, now_ms) {
                (_, -1) => {}
                (Some(clock), now_ms) => clock.set(TimestampMs(now_ms)),
                (None, _) => {
                    return Err(Error::invalid_argument(format!(
                        "now_ms must be -1, not {now_ms}: without KLOG_OPEN_MANUAL_CLOCK the manager uses the system clock"
                    )));
                }
            }
            open.manager.tick()
        })?;
        if !out.is_null() {
            copy_growable(
                out,
                klog_tick_result {
                    struct_size: 0,
                    tasks_run: u32::try_from(done.tasks.len()).unwrap_or(u32::MAX),
                    next_due_ms: done.next_due.map_or(i64::MAX, |due| due.0),
                    reserved: [0; 2],
                },
            );
        }
        Ok(())
    })
}
