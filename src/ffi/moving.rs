//! Logs that change their directory, and partitions that are in several.

use std::ffi::c_char;

use super::args::topic;
use super::cancel::go_on;
use super::guard::guard;
use super::handles::{self, Access};
use super::maintain::manager_of;
use super::types::{klog_cancel, klog_error, klog_log, klog_manager, klog_status};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{check_partition, check_topic};
use crate::manager::Manager;
use crate::types::TopicPartition;

/// Moves a log to another directory of its manager, given by its index in klog_manager_dir_info. Appends and reads
/// continue, apart from a short pause at the end, and handles stay valid. The old files are removed after the default
/// file.delete.delay.ms.
///
/// After a timeout or cancellation the partial copy is kept and the next call resumes it; to abandon it, move the log
/// to its current directory. After other errors the log stays in place, unless only the old directory failed in the
/// last step, in which case it has moved.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). timeout_ms -1 is no limit; cancel may be null,
/// err is nullable. KLOG_ERR_BUSY if the log is being moved already; KLOG_ERR_LOG_DIR_NOT_FOUND if there is no such
/// directory.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_move(
    log: klog_log,
    to_dir: u32,
    timeout_ms: i64,
    cancel: klog_cancel,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_move", err, |call| {
        let go_on = go_on(cancel, timeout_ms)?;
        handles::with_log(call, log, Access::Change, |open| {
            let manager = manager_of(open)?;
            let to = dir_path(&manager, to_dir)?;
            manager.move_log(&open.log, &to, go_on)
        })
    })
}

/// Resolves a partition that exists in several directories by deleting the copy in the given one, as klog_log_delete
/// would. When one copy is left, load it with klog_log_retry.
///
/// Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). topic is required; err is
/// nullable. Returns KLOG_ERR_INVALID_ARGUMENT if the partition is not duplicated, is not in this directory, or this is
/// its last copy.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_resolve(
    manager: klog_manager,
    topic_name: *const c_char,
    topic_len: usize,
    partition: i32,
    drop_dir: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_resolve", err, |call| {
        let partition = named(topic_name, topic_len, partition)?;
        handles::with_manager(call, manager, Access::Change, |open| {
            let dir = dir_path(&open.manager, drop_dir)?;
            open.manager.resolve(&partition, &dir)
        })
    })
}

/// Promotes the future log of an unfinished move, when the source directory is lost or not part of this manager. The
/// promoted log may lack the most recent records.
///
/// Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). topic is required; err is
/// nullable. Returns KLOG_ERR_INVALID_ARGUMENT if there is no future log, or the original still exists.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_promote(
    manager: klog_manager,
    topic_name: *const c_char,
    topic_len: usize,
    partition: i32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_promote", err, |call| {
        let partition = named(topic_name, topic_len, partition)?;
        handles::with_manager(call, manager, Access::Change, |open| {
            open.manager.promote_future(&partition).map(drop)
        })
    })
}

fn named(topic_name: *const c_char, topic_len: usize, partition: i32) -> Result<TopicPartition> {
    let topic = topic(topic_name, topic_len)?;
    check_topic(topic)?;
    check_partition(partition)?;
    Ok(TopicPartition::new(topic, partition))
}

pub(crate) fn dir_path(manager: &Manager, index: u32) -> Result<std::path::PathBuf> {
    let dirs = manager.dirs();
    match dirs.get(index as usize) {
        Some(dir) => Ok(dir.path.clone()),
        None => Err(Error::new(
            ErrorKind::LogDirNotFound,
            format!(
                "there is no directory number {index}, the manager has {}",
                dirs.len()
            ),
        )),
    }
}
