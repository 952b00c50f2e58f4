//! Group commit: many small appends of many threads in few batches.

use std::ffi::c_void;
use std::sync::Arc;
use std::time::Duration;

use super::append::{give_result, push_packed, push_records};
use super::args::{
    array, bytes, check_flags, check_output, check_required, check_reserved, read_input, size,
};
use super::cancel::{patience, token};
use super::config::put_handle;
use super::constants::*;
use super::guard::guard;
use super::handles::{self, Access, Kind, Object, Removed};
use super::many::shared_options;
use super::types::{
    klog_append_result, klog_appender, klog_appender_options, klog_cancel, klog_error, klog_log,
    klog_record, klog_status,
};
use crate::error::{Error, Result};
use crate::format::packed::PackedReader;
use crate::io::Deadline;
use crate::io::sync::Mutex;
use crate::service::{Appender, AppenderOptions, AppenderThread, Leftover, Ticket, WeakAppender};

/// The appenders of a manager, and their thread, which the first one starts if the program wants library threads.
#[derive(Default)]
pub(crate) struct Appending {
    state: Mutex<ThreadState>,
    appenders: Mutex<Vec<WeakAppender>>,
    has_panicked: Arc<std::sync::atomic::AtomicBool>,
}

#[derive(Default)]
enum ThreadState {
    #[default]
    Unwanted,
    NotStarted,
    Runs(Arc<AppenderThread>),
}

impl Appending {
    /// With a thread, or without; a panic in it sets `has_panicked`.
    pub(crate) fn new(
        has_thread: bool,
        has_panicked: Arc<std::sync::atomic::AtomicBool>,
    ) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(if has_thread {
                ThreadState::NotStarted
            } else {
                ThreadState::Unwanted
            }),
            appenders: Mutex::default(),
            has_panicked,
        })
    }

    fn thread(&self) -> Result<Option<Arc<AppenderThread>>> {
        let mut state = self.state.lock();
        if matches!(*state, ThreadState::NotStarted) {
            let thread = AppenderThread::start(Arc::clone(&self.has_panicked))?;
            *state = ThreadState::Runs(Arc::new(thread));
        }
        Ok(match &*state {
            ThreadState::Runs(thread) => Some(Arc::clone(thread)),
            _ => None,
        })
    }

    fn add(&self, appender: &Appender) {
        let mut appenders = self.appenders.lock();
        if appenders.len() == appenders.capacity() {
            appenders.retain(|appender| !appender.is_dropped());
        }
        appenders.push(WeakAppender::of(appender));
    }

    /// Closes every appender and appends its queue. Returns the first failure after trying all.
    pub(crate) fn drain(&self) -> Result<()> {
        let appenders = std::mem::take(&mut *self.appenders.lock());
        let mut first = Ok(());
        for appender in &appenders {
            first = first.and(appender.drain());
        }
        first
    }

    /// Ends the thread, for good.
    pub(crate) fn end(&self) {
        let state = std::mem::replace(&mut *self.state.lock(), ThreadState::Unwanted);
        if let ThreadState::Runs(thread) = state {
            thread.stop();
        }
    }
}

/// Opens an appender, which combines small appends from many threads into larger batches for higher throughput. With
/// KLOG_DURABILITY_FSYNC they share one fsync (group commit). Records reach the log in ticket order.
///
/// A caller that waits for a ticket, flushes or finds the queue full appends all pending records, unless another thread
/// is already doing so. If the manager has background threads, a library thread also appends batches when they are full
/// or after opts->linger_us. Otherwise, records that nobody waits for stay queued until the queue is full, or the
/// appender or its manager is closed.
///
/// With KLOG_APPEND_HAS_PRODUCER, sequence numbers start at base_sequence and continue across batches. A rejected batch
/// uses none.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O). opts and err are nullable; out is required, null
/// on failure. KLOG_ERR_INVALID_ARGUMENT with KLOG_APPEND_IF_LOG_END, record_errors or another origin than
/// KLOG_ORIGIN_CLIENT.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_appender_open(
    log: klog_log,
    opts: *const klog_appender_options,
    out: *mut klog_appender,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_appender_open", err, |call| {
        check_required(out, "out")?;
        let opened = (|| {
            let options = options(&read_input(opts)?)?;
            handles::with_log(call, log, Access::Change, |open| {
                open.log.check_open()?;
                let options = AppenderOptions {
                    thread: open.appending.thread()?,
                    ..options
                };
                let appender = Appender::open(&open.log, options)?;
                open.appending.add(&appender);
                handles::add_appender(appender, Arc::clone(&open.poison))
            })
        })();
        put_handle(out, opened, klog_appender { id: 0 })
    })
}

fn options(given: &klog_appender_options) -> Result<AppenderOptions> {
    check_flags(given.flags, 0, "opts.flags")?;
    check_reserved(&given.reserved, "opts")?;
    let linger_us = u64::try_from(given.linger_us).map_err(|_| {
        Error::invalid_argument(format!(
            "opts.linger_us is {}; it must not be negative",
            given.linger_us
        ))
    })?;
    let default = AppenderOptions::default();
    let bytes = |value, name, default| match value {
        0 => Ok(default),
        value => size(value, name),
    };
    Ok(AppenderOptions {
        append: shared_options(&read_input(given.append)?)?,
        batch_bytes: bytes(given.batch_bytes, "opts.batch_bytes", default.batch_bytes)?,
        queue_bytes: bytes(given.queue_bytes, "opts.queue_bytes", default.queue_bytes)?,
        linger: Duration::from_micros(linger_us),
        thread: None,
    })
}

/// Queues records to be appended atomically and in order. The records are copied and validated; errors that depend on
/// the log are reported by klog_appender_wait and reject only this add. *ticket identifies the records, and is 0 if
/// count is 0. Blocks only while the queue is full (opts->queue_bytes bytes are pending).
///
/// If the queue is full, this call drains it, unless another thread is doing so. In that case it returns
/// KLOG_ERR_QUEUE_FULL if timeout_ms is 0, or KLOG_ERR_TIMED_OUT after timeout_ms (-1: no limit). Returns
/// KLOG_ERR_CLOSED if the appender or manager is closed. After an error nothing has been queued.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). records is required unless count is 0; ticket and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_appender_add(
    appender: klog_appender,
    records: *const klog_record,
    count: usize,
    timeout_ms: i64,
    ticket: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_appender_add", err, |call| {
        let records = array(records, count, "records")?;
        let patience = patience(Deadline::after(timeout_ms)?, None);
        let added = handles::with_appender(call, appender, |appender| {
            let now = appender.now();
            appender.add(&patience, |builder| push_records(builder, records, now))
        })?;
        give_ticket(ticket, added);
        Ok(())
    })
}

/// Like klog_appender_add, but takes a packed buffer of len bytes (see docs/reference/format.md).
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). packed is required; ticket and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_appender_add_packed(
    appender: klog_appender,
    packed: *const c_void,
    len: usize,
    timeout_ms: i64,
    ticket: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_appender_add_packed", err, |call| {
        check_required(packed, "packed")?;
        let reader = PackedReader::new(bytes(packed, len, "packed")?)?;
        let patience = patience(Deadline::after(timeout_ms)?, None);
        let added = handles::with_appender(call, appender, |appender| {
            let now = appender.now();
            appender.add(&patience, |builder| {
                push_packed(builder, &mut reader.clone(), appender.log(), now)
            })
        })?;
        give_ticket(ticket, added);
        Ok(())
    })
}

fn give_ticket(out: *mut u64, ticket: Ticket) {
    if !out.is_null() {
        // SAFETY: not null, and the header requires a uint64_t there.
        unsafe { out.write_unaligned(ticket.0) };
    }
}

/// Waits until a ticket's records are appended and, with KLOG_DURABILITY_FSYNC, synced. out->first_offset, last_offset
/// and records describe the ticket; the other fields describe its batch. Any thread may wait for a ticket, repeatedly,
/// and after the manager is closed. At least the last 16000 results are kept.
///
/// Returns the error of the records' append, if any. After KLOG_ERR_TIMED_OUT (timeout_ms 0: do not wait, -1: no limit)
/// or KLOG_ERR_CANCELLED the records are still queued, and the caller can wait again. An append in progress is not
/// interrupted. Returns KLOG_ERR_CLOSED if KLOG_CLOSE_DISCARD or KLOG_CLOSE_ABANDON dropped the records, and
/// KLOG_ERR_INVALID_ARGUMENT for an unknown or expired ticket.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). cancel may be null; out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_appender_wait(
    appender: klog_appender,
    ticket: u64,
    timeout_ms: i64,
    cancel: klog_cancel,
    out: *mut klog_append_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_appender_wait", err, |call| {
        if !out.is_null() {
            check_output(out, "out")?;
        }
        let deadline = Deadline::after(timeout_ms)?;
        let token = token(cancel)?;
        let result = handles::with_appender(call, appender, |appender| {
            appender.wait(Ticket(ticket), &patience(deadline, token.as_ref()))
        })?;
        give_result(out, &result, 0);
        Ok(())
    })
}

/// Waits until all records added so far are appended and, with KLOG_DURABILITY_FSYNC, synced. Returns the first error
/// since the last flush, including errors of tickets that nobody waited for.
///
/// Returns KLOG_ERR_TIMED_OUT after timeout_ms (0: do not wait, -1: no limit). After the manager is closed, returns
/// KLOG_OK if every record was appended.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_appender_flush(
    appender: klog_appender,
    timeout_ms: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_appender_flush", err, |call| {
        let patience = patience(Deadline::after(timeout_ms)?, None);
        handles::with_appender(call, appender, |appender| appender.flush(&patience))
    })
}

/// Flushes and closes the appender. With KLOG_CLOSE_DISCARD, queued records are dropped and their waiters get
/// KLOG_ERR_CLOSED. If the flush fails, the handle is still closed and the error is returned. An appender may be closed
/// after its manager: klog_manager_close appends the queued records, except with KLOG_CLOSE_ABANDON.
///
/// Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O) or, if it syncs as klog_append does, C3
/// (may block on disk I/O). err is nullable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn klog_appender_close(
    appender: klog_appender,
    flags: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_appender_close", err, |call| {
        check_flags(flags, KLOG_CLOSE_DISCARD | KLOG_CLOSE_KEEP_RESULTS, "flags")?;
        let closing = if flags & KLOG_CLOSE_KEEP_RESULTS == 0 {
            handles::remove(Kind::Appender, appender.id)?
        } else {
            Removed::Own(handles::hold(Kind::Appender, appender.id)?)
        };
        match closing {
            Removed::Inherited => Ok(()),
            Removed::Own(taken) => match taken.object() {
                Object::Appender(appender, poison) => {
                    call.works_on(poison);
                    let is_poisoned = poison.load(std::sync::atomic::Ordering::SeqCst);
                    if flags & KLOG_CLOSE_DISCARD != 0 || is_poisoned {
                        appender.close(Leftover::Drop)
                    } else {
                        appender.close(Leftover::Append)
                    }
                }
                _ => Err(handles::wrong_object()),
            },
        }
    })
}
