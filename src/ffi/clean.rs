//! Compaction: passes, their progress, pauses.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::args::{
    check_flags, check_output, check_required, check_reserved, copy_growable, read_input,
};
use super::constants::*;
use super::guard::guard;
use super::handles::{self, Access};
use super::maintain::manager_of;
use super::types::{
    klog_cancel, klog_clean_options, klog_clean_progress, klog_clean_result, klog_error, klog_log,
    klog_manager, klog_status,
};
use crate::cleaner::filter::Fate;
use crate::cleaner::watch::{CancelCheck, Phase};
use crate::error::{Error, ErrorKind, Result};
use crate::io::{Clock, SystemClock};
use crate::log::Log;
use crate::manager::{CleanOptions, CleanedLog, Manager, Pass, Roll, total};
use crate::types::{Offset, TimestampMs};

/// Compacts one log in a single pass, whatever its dirty ratio. With a null log (id 0), compacts all managed logs that
/// are dirty enough, dirtiest first. With KLOG_DRY_RUN, examines each log once and changes nothing.
///
/// Errors: KLOG_ERR_INVALID_CONFIG if cleanup.policy does not include compact; KLOG_ERR_CLEAN_PAUSED;
/// KLOG_ERR_CLEAN_ABORTED if the log was truncated, deleted or paused during the pass;
/// KLOG_ERR_CORRUPT_MESSAGE for a corrupt batch, which leaves the log unchanged. With several logs, the first
/// error is returned after the others are compacted. After KLOG_ERR_TIMED_OUT or KLOG_ERR_CANCELLED, completed work is
/// kept.
///
/// The call waits for another pass over a named log. It returns KLOG_ERR_BUSY instead for a broker's partition, and
/// with klog.defaults=kafka.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). opts, out and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_clean(
    manager: klog_manager,
    only: klog_log,
    opts: *const klog_clean_options,
    out: *mut klog_clean_result,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_clean", err, |call| {
        if !out.is_null() {
            check_output(out, "out")?;
        }
        let options = read_input(opts)?;
        check_options(&options, only.id != 0)?;
        let named: Option<Arc<Log>> = match only.id {
            0 => None,
            _ => Some(handles::with_log(call, only, Access::Look, |open| {
                Ok(Arc::clone(&open.log))
            })?),
        };
        let started = SystemClock.monotonic();
        let in_time = go_on(options.cancel, options.timeout_ms)?;
        let (passes, end) = handles::with_manager(call, manager, Access::Change, |open| {
            let passes = run(&open.manager, named.as_ref(), &options, &in_time)?;
            let end = named.and_then(|log| new_first_dirty(&open.manager, &log, &passes, &options));
            Ok((passes, end))
        })?;
        if !out.is_null() {
            copy_growable(out, result_of(&passes, end, started));
        }
        match passes.into_iter().find_map(|pass| pass.outcome.err()) {
            Some(first) => Err(first),
            None => Ok(()),
        }
    })
}

fn check_options(options: &klog_clean_options, is_named: bool) -> Result<()> {
    let of_one = KLOG_CLEAN_ROLL | KLOG_CLEAN_HAS_FIRST_DIRTY;
    check_flags(options.flags, KLOG_DRY_RUN | of_one, "opts.flags")?;
    check_reserved(&options.reserved, "opts")?;
    check_reserved(&[u64::from(options.reserved0)], "opts")?;
    if options.flags & of_one != 0 && !is_named {
        return Err(Error::invalid_argument(
            "opts.flags: KLOG_CLEAN_ROLL and KLOG_CLEAN_HAS_FIRST_DIRTY need a log",
        ));
    }
    if !(0.0..=1.0).contains(&options.min_dirty_ratio) {
        return Err(Error::invalid_argument(format!(
            "opts.min_dirty_ratio is {}; expected a ratio from 0 to 1",
            options.min_dirty_ratio
        )));
    }
    if options.timeout_ms < 0 {
        return Err(Error::invalid_argument(format!(
            "opts.timeout_ms is {}; it must not be negative, and 0 means no limit",
            options.timeout_ms
        )));
    }
    Ok(())
}

/// What a call asks between its steps whether to go on. `timeout_ms` is above 0, or there is no limit.
fn go_on(cancel: klog_cancel, timeout_ms: i64) -> Result<impl Fn() -> Result<()> + Sync> {
    let token = super::cancel::token(cancel)?;
    let started = SystemClock.monotonic();
    Ok(move || {
        if let Some(token) = &token {
            token.token().check()?;
        }
        ensure_in_time(started, timeout_ms)
    })
}

/// 0 is without end.
fn ensure_in_time(started: TimestampMs, timeout_ms: i64) -> Result<()> {
    if timeout_ms > 0 && SystemClock.monotonic().0.saturating_sub(started.0) >= timeout_ms {
        return Err(Error::new(
            ErrorKind::TimedOut,
            format!("timed out after {timeout_ms} ms"),
        ));
    }
    Ok(())
}

#[allow(
    clippy::cast_precision_loss,
    reason = "a rate above 2^53 bytes a second is none"
)]
fn run(
    manager: &Manager,
    named: Option<&Arc<Log>>,
    options: &klog_clean_options,
    in_time: CancelCheck<'_>,
) -> Result<Vec<CleanedLog>> {
    let is_dry = options.flags & KLOG_DRY_RUN != 0;
    let wanted = CleanOptions {
        held_bytes_max: None,
        map_bytes: Some(options.map_bytes).filter(|&bytes| bytes > 0),
        min_dirty_ratio: Some(options.min_dirty_ratio).filter(|&ratio| ratio > 0.0),
        first_dirty: (options.flags & KLOG_CLEAN_HAS_FIRST_DIRTY != 0)
            .then_some(Offset(options.first_dirty_offset)),
        roll: if options.flags & KLOG_CLEAN_ROLL == 0 {
            Roll::Leave
        } else {
            Roll::First
        },
        io_bytes_per_second: Some(options.io_bytes_per_second as f64).filter(|&rate| rate > 0.0),
        pass: is_dry.then_some(Pass::DryRun),
        cancel: Some(in_time),
    };
    if let Some(log) = named {
        let cleaned = manager.clean(log, &wanted)?;
        return Ok(cleaned
            .map(|cleaned| CleanedLog {
                partition: log.partition().clone(),
                outcome: Ok(cleaned),
            })
            .into_iter()
            .collect());
    }
    let mut passes = Vec::new();
    let mut seen = BTreeSet::new();
    while options.max_logs == 0 || passes.len() < options.max_logs as usize {
        in_time()?;
        let Some(pass) = manager.clean_filthiest(&wanted, &seen)? else {
            break;
        };
        if is_dry || pass.outcome.is_err() {
            seen.insert(pass.partition.clone());
        }
        passes.push(pass);
    }
    Ok(passes)
}

/// The first call after another pass, also one before the log was opened, reports that pass's offset. Otherwise a program
/// that cleans until it reaches the log end would never stop, if the background cleaner or a close has done the work.
fn new_first_dirty(
    manager: &Manager,
    log: &Log,
    passes: &[CleanedLog],
    options: &klog_clean_options,
) -> Option<Offset> {
    let is_news = options.flags & KLOG_DRY_RUN == 0 && !log.swap_pass_reported(true);
    match passes.last() {
        Some(pass) => pass.outcome.as_ref().ok().map(|cleaned| cleaned.end),
        None if is_news => manager.first_dirty_offset(log),
        None => None,
    }
}

fn result_of(
    passes: &[CleanedLog],
    end: Option<Offset>,
    started: TimestampMs,
) -> klog_clean_result {
    let stats = total(passes);
    let done = passes.iter().filter_map(|pass| pass.outcome.as_ref().ok());
    let elapsed_ms = SystemClock.monotonic().0.saturating_sub(started.0);
    klog_clean_result {
        struct_size: 0,
        flags: 0,
        logs_cleaned: done.count() as u64,
        bytes_read: stats.read_bytes,
        bytes_written: stats.written_bytes,
        records_read: stats.read_records,
        records_kept: stats.kept_records(),
        dropped_superseded: stats.records(Fate::DropSuperseded),
        dropped_tombstones: stats.records(Fate::DropTombstone),
        dropped_no_key: stats.records(Fate::DropNoKey),
        dropped_aborted: stats.records(Fate::DropAborted),
        dropped_markers: stats.records(Fate::DropMarker),
        map_slots: stats.map_slots,
        map_slots_used: stats.map_keys,
        elapsed_ms: u64::try_from(elapsed_ms).unwrap_or(0),
        throttled_ms: stats.throttled_ms,
        first_dirty_offset: end.map_or(-1, |end| end.0),
        reserved: [0; 4],
    }
}

/// Returns the progress of the cleaner pass on a log. The phase is KLOG_CLEAN_PHASE_IDLE if none is running.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). err is nullable; out is required.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_clean_get_progress(
    log: klog_log,
    out: *mut klog_clean_progress,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_clean_get_progress", err, |call| {
        check_required(out, "out")?;
        check_output(out, "out")?;
        handles::with_log(call, log, Access::Look, |open| {
            let running = manager_of(open)?.cleaning_progress(&open.log);
            let phase = running.map_or(Phase::Idle, |running| running.phase);
            copy_growable(
                out,
                klog_clean_progress {
                    struct_size: 0,
                    flags: 0,
                    phase: match phase {
                        Phase::Idle => KLOG_CLEAN_PHASE_IDLE,
                        Phase::Mapping => KLOG_CLEAN_PHASE_MAP,
                        Phase::Copying => KLOG_CLEAN_PHASE_COPY,
                        Phase::Swapping => KLOG_CLEAN_PHASE_SWAP,
                    },
                    reserved0: 0,
                    bytes_done: running.map_or(0, |running| running.bytes_done),
                    bytes_total: running.map_or(0, |running| running.bytes_total),
                    first_dirty_offset: running.map_or(-1, |running| running.first_dirty.0),
                    end_offset: running.map_or(-1, |running| running.end.0),
                    started_ms: running.map_or(-1, |running| running.started.0),
                    reserved: [0; 3],
                },
            );
            Ok(())
        })
    })
}

/// Pauses compaction and retention of a log; only a klog_retain that names the log still deletes from it. Aborts a running
/// pass and waits for it to stop. Pauses nest: each needs a klog_clean_resume. They end when the log is deleted or the
/// manager is closed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_clean_pause(log: klog_log, err: *mut klog_error) -> klog_status {
    guard("klog_clean_pause", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            manager_of(open)?.pause_log(&open.log)
        })
    })
}

/// Undoes one klog_clean_pause. Returns KLOG_ERR_INVALID_ARGUMENT if the log is not paused.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_clean_resume(log: klog_log, err: *mut klog_error) -> klog_status {
    guard("klog_clean_resume", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            manager_of(open)?.resume_log(&open.log)
        })
    })
}

/// Waits until the log's cleaner checkpoint has reached an offset. timeout_ms 0 does not wait, -1 waits indefinitely.
///
/// Errors: KLOG_ERR_TIMED_OUT, KLOG_ERR_CANCELLED. cancel may be null.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_clean_await(
    log: klog_log,
    offset: i64,
    timeout_ms: i64,
    cancel: klog_cancel,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_clean_await", err, |call| {
        if timeout_ms < -1 {
            return Err(Error::invalid_argument(format!(
                "timeout_ms is {timeout_ms}; use 0 to not wait, or -1 for no limit"
            )));
        }
        let in_time = go_on(cancel, timeout_ms)?;
        let go_on = || {
            if timeout_ms == 0 {
                return Err(Error::new(
                    ErrorKind::TimedOut,
                    format!("the log is not clean up to {offset} yet"),
                ));
            }
            in_time()
        };
        handles::with_log(call, log, Access::Look, |open| {
            manager_of(open)?.await_cleaned(&open.log, Offset(offset), &go_on)
        })
    })
}
