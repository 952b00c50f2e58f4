//! Managers: log directories that are open.

use std::ffi::c_char;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use once_cell::sync::OnceCell;

use super::appender::Appending;
use super::args::{
    array, check_flags, check_output, check_required, check_reserved, copy_growable, give_text,
    path, read_input, size, text,
};
use super::config::{config_of_options, put_handle};
use super::constants::*;
use super::guard::{Call, guard};
use super::handles::{self, Access, OpenManager};
use super::metrics::Opening;
use super::types::{
    klog_config, klog_error, klog_log, klog_manager, klog_manager_info, klog_manager_options,
    klog_status,
};
use crate::config::{ConfigSet, Resolved};
use crate::error::{Error, ErrorKind, Result};
use crate::format::uuid::Uuid;
use crate::io::{Clock, Deadline, ManualClock, SystemClock, UnmappedFs};
use crate::log::Log;
use crate::log::escape;
use crate::manager::{self, DirInfo, HighWatermarks, Manager, ManagerOptions, MissingDir};
use crate::service::{Background, WarningPrinter};
use crate::types::TimestampMs;

/// Locks the log directories, then loads and recovers their logs. A directory or log that fails to load is left
/// unchanged and listed by klog_manager_report; the others are served. With KLOG_OPEN_READ_ONLY nothing is locked or
/// written. Another thread can watch with klog_manager_open_progress. Retention does not run here, so the
/// program can first pass each log's configuration to klog_log_open.
///
/// Only a stated limit deletes records. Background threads sync, retain and compact the logs, unless the manager has
/// KLOG_OPEN_NO_BACKGROUND or a manual clock, or only reads. Warnings go to standard error, unless it has KLOG_OPEN_QUIET.
///
/// Each directory stores a stated klog.dir.max.bytes. Later opens keep to it, until one states another value or -1.
///
/// Fails, and changes nothing, if no directory is usable (KLOG_ERR_LOG_DIR_NOT_FOUND, KLOG_ERR_KAFKA_STORAGE_ERROR) or
/// if another manager or a broker has locked one (KLOG_ERR_DIR_LOCKED).
///
/// Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). opts and out are required; out is
/// null on failure; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_open(
    opts: *const klog_manager_options,
    out: *mut klog_manager,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_open", err, |_| {
        check_required(opts, "opts")?;
        check_required(out, "out")?;
        let made = read_input(opts)
            .and_then(|options| open(&options))
            .and_then(handles::add_manager);
        put_handle(out, made, klog_manager { id: 0 })
    })
}

fn open(options: &klog_manager_options) -> Result<OpenManager> {
    let known = KLOG_OPEN_MANUAL_CLOCK
        | KLOG_OPEN_HAS_BROKER_EPOCH
        | KLOG_OPEN_CREATE_DIRS
        | KLOG_OPEN_HW_FROM_CHECKPOINT
        | KLOG_OPEN_READ_ONLY
        | KLOG_OPEN_NO_MMAP
        | KLOG_OPEN_CONSUMER
        | KLOG_OPEN_APPLICATION
        | KLOG_OPEN_NO_BACKGROUND
        | KLOG_OPEN_QUIET;
    check_flags(options.flags, known, "opts.flags")?;
    check_reserved(&options.reserved, "opts")?;
    let mut dirs = Vec::new();
    for &dir in array(
        options.dirs,
        size(options.dir_count, "opts.dir_count")?,
        "opts.dirs",
    )? {
        dirs.push(path(dir, super::args::NTS, "a path of opts.dirs")?);
    }
    let config = resolve(options)?;
    if dirs.is_empty() {
        dirs = config.broker.log_dirs.clone().unwrap_or_default();
    }
    if dirs.is_empty() {
        return Err(Error::invalid_argument(
            "no log directory was given: neither opts.dirs nor log.dirs of the config",
        ));
    }
    let access = options.flags & (KLOG_OPEN_READ_ONLY | KLOG_OPEN_CONSUMER);
    let open = match access {
        0 | KLOG_OPEN_READ_ONLY => Manager::open,
        KLOG_OPEN_CONSUMER => Manager::open_consumer,
        _ => {
            return Err(Error::invalid_argument(
                "a manager cannot be both read-only, which writes nothing, and a consumer, which commits; choose one",
            ));
        }
    };
    let is_read_only = access != 0;
    let manual = options.flags & KLOG_OPEN_MANUAL_CLOCK != 0;
    let clock = manual.then(|| Arc::new(ManualClock::new(TimestampMs(options.now_ms))));
    let has_thread = wants_background(options)? && !is_read_only;
    let prints = options.flags & KLOG_OPEN_QUIET == 0;
    let opening = Opening::begin();
    let mut defaults = ManagerOptions::new(dirs, config);
    #[cfg(feature = "test-hooks")]
    {
        defaults.fs = super::testing::watched(defaults.fs);
    }
    if options.flags & KLOG_OPEN_NO_MMAP != 0 {
        defaults.fs = Arc::new(UnmappedFs::new(defaults.fs));
    }
    let manager = open(ManagerOptions {
        progress: Some(opening.progress()),
        missing_dir: if options.flags & KLOG_OPEN_CREATE_DIRS == 0 {
            MissingDir::Refuse
        } else {
            MissingDir::Create
        },
        access: if is_read_only {
            manager::Access::ReadOnly
        } else {
            manager::Access::Own
        },
        clock: clock.clone().map_or_else(
            || Arc::new(SystemClock) as Arc<dyn Clock>,
            |c| c as Arc<dyn Clock>,
        ),
        recovery_threads: Some(options.recovery_threads as usize).filter(|&threads| threads > 0),
        broker_epoch: if options.flags & KLOG_OPEN_HAS_BROKER_EPOCH == 0 {
            -1
        } else {
            options.broker_epoch
        },
        high_watermarks: if options.flags & KLOG_OPEN_HW_FROM_CHECKPOINT == 0 {
            HighWatermarks::FollowEnd
        } else {
            HighWatermarks::FromCheckpoint
        },
        ..defaults
    })?;
    let manager = Arc::new(manager);
    let poison = Arc::new(AtomicBool::new(false));
    let printer = prints.then(|| WarningPrinter::start(&manager));
    let background = has_thread.then(|| Background::start(&manager, Arc::clone(&poison)));
    Ok(OpenManager {
        manager,
        _printer: printer.transpose()?,
        appending: Appending::new(has_thread, Arc::clone(&poison)),
        gets: Arc::default(),
        poison,
        clock,
        background: crate::io::sync::Mutex::new(background.transpose()?),
        closing: OnceCell::new(),
    })
}

fn resolve(options: &klog_manager_options) -> Result<Arc<Resolved>> {
    let set = config_of_options(options.config, options.properties, ConfigSet::broker)?;
    Ok(Arc::new(set.unwrap_or_else(ConfigSet::broker).resolve()?))
}

fn wants_background(options: &klog_manager_options) -> Result<bool> {
    let is_requested = options.background_threads > 0;
    if is_requested && options.flags & KLOG_OPEN_NO_BACKGROUND != 0 {
        return Err(Error::invalid_argument(
            "opts.background_threads is not 0, but opts.flags has KLOG_OPEN_NO_BACKGROUND; choose one",
        ));
    }
    let is_declined = options.flags & (KLOG_OPEN_NO_BACKGROUND | KLOG_OPEN_MANUAL_CLOCK) != 0;
    Ok(is_requested || !is_declined)
}

/// Refreshes a read-only manager with the changes that the owning process has made since the last refresh, for one log
/// or, with a null log (id 0), for all. An unchanged log costs no I/O, among the first 4,096. A partly written batch is
/// not yet visible. A log is refreshed automatically while it is waited for, and by a read that is beyond its end or whose
/// segment has been deleted. New partitions and changes of the stored topic configuration need this call.
///
/// Handles stay valid, also when the log moves between the manager's directories. Cursors keep their position unless
/// the log was truncated below it; see klog_cursor_next. Handles of a deleted log return
/// KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION, even if it was re-created. If one log fails, the others are still refreshed and
/// the first error is returned. On a writable manager the call does nothing.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) if a new or truncated log
/// must be loaded. err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_refresh(
    manager: klog_manager,
    only: klog_log,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_refresh", err, |call| {
        let named: Option<Arc<Log>> = match only.id {
            0 => None,
            _ => Some(handles::with_log(call, only, Access::Look, |open| {
                Ok(Arc::clone(&open.log))
            })?),
        };
        handles::with_manager(call, manager, Access::Change, |open| match &named {
            Some(log) => open.manager.refresh_log(log),
            None => open.manager.refresh(),
        })
    })
}

/// Returns a manager's statistics, including the work done by recovery.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_get_info(
    manager: klog_manager,
    out: *mut klog_manager_info,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_get_info", err, |call| {
        check_output(out, "out")?;
        handles::with_manager(call, manager, Access::Look, |open| {
            let dirs = open.manager.dirs();
            let online = dirs.iter().filter(|dir| dir.failure.is_none()).count();
            let counts = open.manager.open_counts();
            copy_growable(
                out,
                klog_manager_info {
                    struct_size: 0,
                    flags: 0,
                    logs: open.manager.logs().len() as u64,
                    segments_recovered: counts.segments_recovered,
                    bytes_truncated: counts.bytes_truncated,
                    indexes_rebuilt: counts.indexes_rebuilt,
                    dirs_online: u32::try_from(online).unwrap_or(u32::MAX),
                    dirs_offline: u32::try_from(dirs.len() - online).unwrap_or(u32::MAX),
                    open_handles: handles::open_count(),
                    pinned_bytes: open.manager.pinned_bytes(),
                    reserved: [0; 8],
                },
            );
            Ok(())
        })
    })
}

/// Returns the load report, one finding per line: kind TAB directory TAB topic-partition or "-" TAB status or "-" TAB
/// text LF. Kinds: recovered, repaired, ignored, config, failed. Tab, LF and backslash are escaped as \t, \n, \\.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_report(
    manager: klog_manager,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_report", err, |call| {
        let text = handles::with_manager(call, manager, Access::Look, |open| {
            Ok(lines(open.manager.report().iter().map(ToString::to_string)))
        })?;
        give_text(&text, buf, cap, needed)
    })
}

/// Lists all logs, sorted: topic-partition TAB directory TAB topic id or "-" TAB flags LF. flags is "-", "unmanaged"
/// (background retention and compaction skip it) or "failed" (the log failed to load).
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_list(
    manager: klog_manager,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_list", err, |call| {
        let text =
            handles::with_manager(call, manager, Access::Look, |open| Ok(list(&open.manager)))?;
        give_text(&text, buf, cap, needed)
    })
}

fn list(manager: &Manager) -> String {
    let mut logs: Vec<_> = manager
        .logs()
        .iter()
        .map(|log| {
            let id = log
                .topic_id()
                .map_or_else(|| "-".to_owned(), |id| id.to_string());
            let managed = manager.is_managed(log);
            (
                log.partition().clone(),
                log.dir().to_path_buf(),
                id,
                if managed { "-" } else { "unmanaged" },
            )
        })
        .collect();
    let failed = manager.failed_logs().into_iter();
    logs.extend(failed.map(|f| (f.partition, f.dir, "-".to_owned(), "failed")));
    logs.sort();
    self::lines(logs.iter().map(|(partition, dir, id, flags)| {
        format!(
            "{}\t{}\t{id}\t{flags}",
            escape(&partition.to_string()),
            escape(&dir.to_string_lossy())
        )
    }))
}

/// Lines as one text.
pub(crate) fn lines(lines: impl Iterator<Item = String>) -> String {
    lines.fold(String::new(), |text, line| text + &line + "\n")
}

/// Returns the path of the directory at index. *state is KLOG_OK, or the error that took it offline. Returns
/// KLOG_ERR_END after the last directory.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed, state and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_dir_info(
    manager: klog_manager,
    index: u32,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    state: *mut klog_status,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_dir_info", err, |call| {
        let dir = dir_at(call, manager, index)?;
        give_text(&dir.path.to_string_lossy(), buf, cap, needed)?;
        if !state.is_null() {
            let status = dir.failure.as_ref().map_or(KLOG_OK, |e| e.kind().status());
            // SAFETY: not null, and the header requires a status there.
            unsafe { state.write_unaligned(status) };
        }
        Ok(())
    })
}

/// Writes the id of the directory at index to the 16 bytes at id: the directory.id of its meta.properties. They are all
/// zero if it has none (klog_meta_create assigns one), or if that file could not be read. Returns KLOG_ERR_END after the
/// last directory.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). id is required; err is nullable.
///
/// # Safety
///
/// id must be valid for writing 16 bytes, and err null or valid for writing.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_dir_id(
    manager: klog_manager,
    index: u32,
    id: *mut u8,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_dir_id", err, |call| {
        check_required(id, "id")?;
        let found = dir_at(call, manager, index)?.meta.directory_id;
        // SAFETY: not null, and the header requires 16 bytes there.
        unsafe { id.cast::<[u8; 16]>().write(found.unwrap_or(Uuid::ZERO).0) };
        Ok(())
    })
}

fn dir_at(call: &Call, manager: klog_manager, index: u32) -> Result<DirInfo> {
    let dirs = handles::with_manager(call, manager, Access::Look, |open| Ok(open.manager.dirs()))?;
    dirs.into_iter().nth(index as usize).ok_or_else(|| {
        let text = format!("there is no directory number {index}");
        Error::new(ErrorKind::End, text)
    })
}

/// Writes a directory's meta.properties (version 1), so that a broker of that cluster accepts it. The library never
/// writes this file otherwise. dir is the index used by klog_manager_dir_info. directory_id has 16 bytes, or is null
/// for a random id. A matching file is left unchanged.
///
/// Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). cluster_id is required;
/// directory_id and err are nullable. Returns KLOG_ERR_INVALID_ARGUMENT if the existing file differs, or another
/// directory belongs to a different cluster or node.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_meta_create(
    manager: klog_manager,
    dir: u32,
    cluster_id: *const c_char,
    cluster_id_len: usize,
    node_id: i32,
    directory_id: *const u8,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_meta_create", err, |call| {
        let cluster_id = text(cluster_id, cluster_id_len, "cluster_id")?;
        let directory_id = if directory_id.is_null() {
            None
        } else {
            // SAFETY: not null, and the header requires 16 bytes there.
            Some(Uuid(unsafe { directory_id.cast::<[u8; 16]>().read() }))
        };
        handles::with_manager(call, manager, Access::Change, |open| {
            let dir = super::moving::dir_path(&open.manager, dir)?;
            open.manager
                .create_meta(&dir, cluster_id, node_id, directory_id)
        })
    })
}

/// Atomically changes broker keys at run time. They apply to the manager, and to topics that do not override them.
/// changes is a broker config that contains only the keys to change. If a log's cleanup policy loses compact, the call
/// waits for its running compaction to stop.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable. Returns
/// KLOG_ERR_INVALID_CONFIG for an invalid value or a key that is not dynamic.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_set_config(
    manager: klog_manager,
    changes: klog_config,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_set_config", err, |call| {
        let changes = handles::with_config(changes, |set| Ok(set.clone()))?;
        handles::with_manager(call, manager, Access::Change, |open| {
            open.manager.set_config(&changes)
        })
    })
}

/// Syncs every log to disk.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). flags is 0; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_flush_all(
    manager: klog_manager,
    flags: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_flush_all", err, |call| {
        check_flags(flags, 0, "flags")?;
        handles::with_manager(call, manager, Access::Change, |open| {
            open.manager.flush_all()
        })
    })
}

/// Writes the checkpoint files of all directories. Takes KLOG_CHECKPOINT_ bits; the files are always written together.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_checkpoint(
    manager: klog_manager,
    which: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_checkpoint", err, |call| {
        check_flags(
            which,
            KLOG_CHECKPOINT_RECOVERY_POINT | KLOG_CHECKPOINT_LOG_START,
            "which",
        )?;
        handles::with_manager(call, manager, Access::Change, |open| match which {
            0 => Ok(()),
            _ => open.manager.checkpoint(),
        })
    })
}

/// Shuts down cleanly: appends the records queued in appenders, flushes all logs, writes checkpoints and clean-shutdown
/// files, and unlocks the directories. With KLOG_CLOSE_ABANDON nothing is written and queued records are dropped.
/// Running calls finish first. Waiting calls, and later calls on the manager's logs, cursors, appenders and waiters,
/// return KLOG_ERR_CLOSED; an event stream first returns its unread warnings. The handle is closed even if an append or
/// a write fails, and the first error is returned. After a failed write the next open runs recovery. A directory that
/// went offline after the open returns its error again; one that was offline from the start does not.
///
/// Returns KLOG_ERR_TIMED_OUT after timeout_ms (0: only start the shutdown, -1: no limit). The shutdown then continues
/// in a library thread, and other calls return KLOG_ERR_CLOSED. Call this function again to wait for the result; flags
/// are then ignored.
///
/// Thread class T2 (thread-safe, serialized), cost class C4 (may wait). err is nullable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn klog_manager_close(
    manager: klog_manager,
    flags: u32,
    timeout_ms: i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_close", err, |call| {
        check_flags(flags, KLOG_CLOSE_ABANDON, "flags")?;
        super::closing::close(call, manager, flags, Deadline::after(timeout_ms)?)
    })
}

/// A directory that a log is to be made in.
pub(crate) fn absolute(dir: &Path) -> Result<PathBuf> {
    std::path::absolute(dir).map_err(|e| Error::from_io("resolve", dir, &e))
}
