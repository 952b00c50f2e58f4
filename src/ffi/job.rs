//! Verification and online backup.

use std::ffi::c_char;
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use super::args::{
    check_flags, check_output, check_required, copy_growable, give_text, path, text,
};
use super::config::put_handle;
use super::constants::{KLOG_BACKUP_OVERWRITE, KLOG_BACKUP_PRUNE};
use super::guard::guard;
use super::handles::{self, Kind, Removed};
use super::manager::lines;
use super::types::{klog_error, klog_job, klog_job_progress, klog_status};
use crate::backup::BackupOptions;
use crate::error::{Error, Result};
use crate::io::{Deadline, RealFs};
use crate::long_call::Job;

/// Starts a job that checks every file of a log directory, as `klog verify` does. It writes nothing and takes no lock,
/// so the directory may be open. klog_job_wait returns KLOG_ERR_CORRUPT_MESSAGE if any file is corrupt.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir and out are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_verify_start(
    dir: *const c_char,
    dir_len: usize,
    out: *mut klog_job,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_verify_start", err, |_| {
        check_required(out, "out")?;
        let job = path(dir, dir_len, "dir").and_then(|dir| Job::verify(Arc::new(RealFs), &dir));
        put_handle(out, job.and_then(handles::add_job), klog_job { id: 0 })
    })
}

/// Starts a job that backs up a log directory, as `klog copy` does. dir may be open and take appends. target is
/// created, or brought up to date, and then holds at least the records appended before this call. A log in target that
/// holds other records is left unchanged, and fails the job. The next backup completes a cancelled one.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir, target and out are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_backup_start(
    dir: *const c_char,
    dir_len: usize,
    target: *const c_char,
    target_len: usize,
    out: *mut klog_job,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_backup_start", err, |_| {
        start_backup(
            (dir, dir_len),
            (target, target_len),
            0,
            0,
            (ptr::null(), 0),
            out,
        )
    })
}

/// As klog_backup_start, with KLOG_BACKUP_* flags. klog_job_report names each log that only target has: as "ignored",
/// or as "repaired" if it was pruned.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir, target and out are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_backup_start_with(
    dir: *const c_char,
    dir_len: usize,
    target: *const c_char,
    target_len: usize,
    flags: u32,
    out: *mut klog_job,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_backup_start_with", err, |_| {
        start_backup(
            (dir, dir_len),
            (target, target_len),
            flags,
            0,
            (ptr::null(), 0),
            out,
        )
    })
}

/// As klog_backup_start_with, for a target that keeps more than dir, as `klog copy --keep --group` does.
///
/// A positive keep_ms makes target a history: its logs keep their records for that long, whatever dir deletes, and with -1
/// forever. target stores the choice, and 0 leaves it as it is. Compacted logs still follow their source. Records that dir
/// has deleted before they were copied fail one job with KLOG_ERR_OFFSET_OUT_OF_RANGE.
///
/// With a group, the job then commits the end of each copied log for it in dir. A topic that lists the group in
/// klog.retention.groups keeps the records that are not copied yet.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). dir, target and out are required; group and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_backup_start_keeping(
    dir: *const c_char,
    dir_len: usize,
    target: *const c_char,
    target_len: usize,
    flags: u32,
    keep_ms: i64,
    group: *const c_char,
    group_len: usize,
    out: *mut klog_job,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_backup_start_keeping", err, |_| {
        start_backup(
            (dir, dir_len),
            (target, target_len),
            flags,
            keep_ms,
            (group, group_len),
            out,
        )
    })
}

fn start_backup(
    dir: (*const c_char, usize),
    target: (*const c_char, usize),
    flags: u32,
    keep_ms: i64,
    group: (*const c_char, usize),
    out: *mut klog_job,
) -> Result<()> {
    check_required(out, "out")?;
    let start = || {
        check_flags(flags, KLOG_BACKUP_OVERWRITE | KLOG_BACKUP_PRUNE, "flags")?;
        let keep = match keep_ms {
            0 => None,
            -1 => Some(Duration::MAX),
            1.. => Some(Duration::from_millis(keep_ms.unsigned_abs())),
            _ => {
                return Err(Error::invalid_argument(format!(
                    "keep_ms is {keep_ms}; expected -1, 0 or more"
                )));
            }
        };
        let group_len = if group.0.is_null() { 0 } else { group.1 };
        let group = Some(text(group.0, group_len, "group")?).filter(|group| !group.is_empty());
        let options = BackupOptions {
            keep,
            overwrite: flags & KLOG_BACKUP_OVERWRITE != 0,
            prune: flags & KLOG_BACKUP_PRUNE != 0,
            ..BackupOptions::default()
        };
        let (dir, target) = (
            path(dir.0, dir.1, "dir")?,
            path(target.0, target.1, "target")?,
        );
        Job::backup_for_group(Arc::new(RealFs), &dir, &target, options, group)
    };
    put_handle(out, start().and_then(handles::add_job), klog_job { id: 0 })
}

/// Waits for a job. Returns KLOG_OK only if the directory is intact or the backup is complete, and otherwise the first
/// failure. Returns KLOG_ERR_TIMED_OUT after timeout_ms (0: do not wait, -1: no limit) while the job continues.
/// progress is written in all these cases.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). progress and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_job_wait(
    job: klog_job,
    timeout_ms: i64,
    progress: *mut klog_job_progress,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_job_wait", err, |_| {
        if !progress.is_null() {
            check_output(progress, "progress")?;
        }
        let deadline = Deadline::after(timeout_ms)?;
        let held = handles::hold(Kind::Job, job.id)?;
        let (outcome, now) = (held.job()?.wait(deadline), held.job()?.progress());
        if !progress.is_null() {
            let now = klog_job_progress {
                struct_size: 0,
                flags: 0,
                bytes_total: now.total_bytes,
                bytes_read: now.read_bytes,
                bytes_written: now.written_bytes,
                reserved: [0; 4],
            };
            copy_growable(progress, now);
        }
        outcome
    })
}

/// Returns everything that a finished job found, in the format of klog_manager_report. The kind is "failed",
/// "ignored" for a warning, or "repaired" for a pruned log. The text is empty while the job runs.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_job_report(
    job: klog_job,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_job_report", err, |_| {
        let held = handles::hold(Kind::Job, job.id)?;
        give_text(
            &lines(held.job()?.findings().iter().map(ToString::to_string)),
            buf,
            cap,
            needed,
        )
    })
}

/// Closes a job. A running job is cancelled first, and calls that wait for it return KLOG_ERR_CANCELLED.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_job_close(job: klog_job) -> klog_status {
    guard("klog_job_close", std::ptr::null_mut(), |_| {
        if let Removed::Own(taken) = handles::remove(Kind::Job, job.id)? {
            taken.job()?.cancel();
        }
        Ok(())
    })
}
