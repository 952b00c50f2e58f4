//! Logs of a manager.

use std::ffi::c_char;
use std::sync::Arc;

use super::args::{
    check_flags, check_output, check_required, check_reserved, copy_growable, path, read_input,
    size, topic,
};
use super::config::{config_of_options, put_handle};
use super::constants::*;
use super::guard::guard;
use super::handles::{self, Access, Kind, Object, OpenLog, Removed};
use super::manager::absolute;
use super::types::{
    klog_config, klog_error, klog_log, klog_log_info, klog_log_options, klog_manager, klog_status,
    klog_timestamp_offset,
};
use crate::config::ConfigSet;
use crate::error::{Error, Result};
use crate::format::names::{check_partition, check_topic};
use crate::format::uuid::Uuid;
use crate::log::{Log, TimeTarget};
use crate::manager::{CreateOptions, History};
use crate::types::{Offset, TopicPartition};

/// The flags with which klog_log_open creates a log.
const CREATING_FLAGS: u32 = KLOG_LOG_CREATE | KLOG_LOG_NEW;

/// Opens a log, or creates it with KLOG_LOG_CREATE. All handles of a partition share one log. A new log survives power
/// loss once it has been flushed (even if empty) or the manager has been closed. Returns
/// KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the log does not exist, or the error with which it failed to load. Creating
/// __cluster_metadata returns KLOG_ERR_INVALID_TOPIC_EXCEPTION.
///
/// While a log directory is offline, a log that is not loaded may be in it. The call then returns KLOG_ERR_DIR_OFFLINE, or
/// with KLOG_LOG_CREATE KLOG_ERR_KAFKA_STORAGE_ERROR. A caller that knows the log to be new passes KLOG_LOG_NEW.
///
/// opts->config replaces the topic's overrides, as klog_log_set_config does. Retention runs for this log before its first
/// append and after each roll, unless klog.retention.on.roll is false. Logs that the program does not open wait for the
/// first periodic pass.
///
/// The call syncs if it changes the topic's stored overrides, gives an existing log a topic id, or
/// creates a log whose predecessor left committed offsets.
///
/// Thread class T2 (thread-safe, serialized), cost class C2 (page cache I/O) or, if it syncs, C3 (may block on disk
/// I/O). topic and out are required; opts may be null; out is null on failure; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_open(
    manager: klog_manager,
    topic_name: *const c_char,
    topic_len: usize,
    partition: i32,
    opts: *const klog_log_options,
    out: *mut klog_log,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_open", err, |call| {
        check_required(out, "out")?;
        let made = (|| {
            let options = read_input(opts)?;
            check_flags(
                options.flags,
                CREATING_FLAGS | KLOG_LOG_HAS_TOPIC_ID | KLOG_LOG_MANUAL_HW | KLOG_LOG_DIR_ID,
                "opts.flags",
            )?;
            check_reserved(&options.reserved, "opts")?;
            let topic = topic(topic_name, topic_len)?;
            check_topic(topic)?;
            check_partition(partition)?;
            let partition = TopicPartition::new(topic, partition);
            let access = if options.flags & CREATING_FLAGS == 0 {
                Access::Look
            } else {
                Access::Change
            };
            handles::with_manager(call, manager, access, |open| {
                let log = open_log(&open.manager, &partition, &options)?;
                handles::add_log(OpenLog {
                    log,
                    manager: Arc::downgrade(&open.manager),
                    poison: Arc::clone(&open.poison),
                    appending: Arc::clone(&open.appending),
                    ending: Arc::default(),
                    gets: Arc::clone(&open.gets),
                })
            })
        })();
        put_handle(out, made, klog_log { id: 0 })
    })
}

/// Retries loading a log that failed at startup, with recovery. Call it after fixing the cause or resolving a duplicate
/// partition. Returns KLOG_OK if the log is already loaded, KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if it does not exist,
/// or the new load error.
///
/// Thread class T2 (thread-safe, serialized), cost class C3 (may block on disk I/O). topic is required; err is
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_retry(
    manager: klog_manager,
    topic_name: *const c_char,
    topic_len: usize,
    partition: i32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_retry", err, |call| {
        let topic = topic(topic_name, topic_len)?;
        check_topic(topic)?;
        check_partition(partition)?;
        let partition = TopicPartition::new(topic, partition);
        handles::with_manager(call, manager, Access::Change, |open| {
            open.manager.retry_log(&partition).map(|_| ())
        })
    })
}

fn open_log(
    manager: &crate::manager::Manager,
    partition: &TopicPartition,
    options: &klog_log_options,
) -> Result<Arc<Log>> {
    let topic_id = (options.flags & KLOG_LOG_HAS_TOPIC_ID != 0).then_some(Uuid(options.topic_id));
    let set = config_of_options(options.config, options.properties, ConfigSet::topic)?;
    let overrides = set.map(|set| set.topic_overrides()).transpose()?;
    let is_manual = options.flags & KLOG_LOG_MANUAL_HW != 0;
    // Checked before anything is made.
    if let Some(overrides) = &overrides {
        manager.config().topic_defaults.overlaid(overrides)?;
    }
    let log = if options.flags & CREATING_FLAGS == 0 {
        let options = CreateOptions {
            topic_id,
            is_watermark_manual: is_manual,
            ..CreateOptions::default()
        };
        manager.open_log(partition, &options)?
    } else {
        let mut create = CreateOptions {
            topic_id,
            is_watermark_manual: is_manual,
            ..CreateOptions::default()
        };
        if options.flags & KLOG_LOG_DIR_ID != 0 {
            create.directory_id = Some(directory_id(options)?);
        } else if !options.dir.is_null() || options.dir_len != 0 {
            let len = size(options.dir_len, "opts.dir_len")?;
            create.dir = Some(absolute(&path(options.dir, len, "opts.dir")?)?);
        }
        let history = match options.flags & KLOG_LOG_NEW {
            0 => History::Unknown,
            _ => History::IsNew,
        };
        manager.get_or_create_with(partition, &create, overrides.as_ref(), history)?
    };
    if let Some(overrides) = overrides {
        manager.set_topic_config(&partition.topic, &overrides)?;
    }
    manager.log_opened(&log);
    Ok(log)
}

fn directory_id(options: &klog_log_options) -> Result<Uuid> {
    if options.dir_len != 16 {
        return Err(Error::invalid_argument(format!(
            "opts.dir_len is {}; with KLOG_LOG_DIR_ID, opts.dir must point to an id of 16 bytes",
            options.dir_len
        )));
    }
    check_required(options.dir, "opts.dir")?;
    // SAFETY: not null, and the header requires dir_len bytes there.
    Ok(Uuid(unsafe { options.dir.cast::<[u8; 16]>().read() }))
}

/// Replaces all overrides of the log's topic with the given topic config. They apply to every partition of the topic,
/// which becomes managed, and are durable on KLOG_OK. If they omit cleanup.policy=compact or a longer retention, the
/// topic gets limits of -1, so that no inherited limit starts deleting (docs/reference/topic-configuration.md). A limit of
/// -1 stays if they omit it. klog_log_alter_config changes single keys.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable. KLOG_ERR_INVALID_CONFIG if
/// they contradict each other.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_set_config(
    log: klog_log,
    overrides: klog_config,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_set_config", err, |call| {
        let overrides = handles::with_config(overrides, |set| set.topic_overrides())?;
        handles::with_log(call, log, Access::Change, |open| {
            super::maintain::manager_of(open)?
                .set_topic_config(&open.log.partition().topic, &overrides)
        })
    })
}

/// Returns the log end offset: the next offset to be assigned.
///
/// Thread class T0 (thread-safe), cost class C0 (lock-free). out is required.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_end_offset(log: klog_log, out: *mut i64) -> klog_status {
    guard("klog_log_end_offset", std::ptr::null_mut(), |call| {
        check_required(out, "out")?;
        handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            // SAFETY: not null, and the header requires an int64_t there.
            unsafe { out.write_unaligned(open.log.end_offset().0) };
            Ok(())
        })
    })
}

/// Returns a consistent snapshot of a log's offsets, epoch and sizes. The first call for a directory reads its cleaner
/// checkpoint. Waits while another thread holds the log's append lock; klog_log_end_offset never does.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_get_info(
    log: klog_log,
    out: *mut klog_log_info,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_get_info", err, |call| {
        check_output(out, "out")?;
        handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            let info = open.log.info();
            copy_growable(
                out,
                klog_log_info {
                    struct_size: 0,
                    flags: if info.topic_id.is_some() {
                        KLOG_LOG_HAS_TOPIC_ID
                    } else {
                        0
                    },
                    partition: open.log.partition().partition,
                    latest_epoch: info.latest_epoch.map_or(-1, |epoch| epoch.0),
                    topic_id: info.topic_id.unwrap_or(Uuid::ZERO).0,
                    log_start_offset: info.log_start_offset.0,
                    high_watermark: info.high_watermark.0,
                    last_stable_offset: info.last_stable_offset.0,
                    log_end_offset: info.log_end_offset.0,
                    recovery_point: info.recovery_point.0,
                    first_dirty_offset: open
                        .manager
                        .upgrade()
                        .and_then(|manager| manager.first_dirty_offset(&open.log))
                        .map_or(-1, |offset| offset.0),
                    segments: info.segments as u64,
                    bytes: info.bytes,
                    producers: info.producers as u64,
                    reserved: [0; 8],
                },
            );
            Ok(())
        })
    })
}

/// Finds the first record at or after timestamp_ms. Special values: -1 latest, -2 and -4 earliest, -3 the largest
/// timestamp; -5 and -6 return KLOG_ERR_UNSUPPORTED. If no record matches, returns KLOG_OK with offset -1. Unlike in
/// Kafka, the search continues after a segment whose matching records were deleted or compacted.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_offset_for_timestamp(
    log: klog_log,
    timestamp_ms: i64,
    out: *mut klog_timestamp_offset,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_offset_for_timestamp", err, |call| {
        check_output(out, "out")?;
        let target = TimeTarget::from_kafka(timestamp_ms)?;
        handles::with_log(call, log, Access::Look, |open| {
            let found = open.log.offset_for_timestamp(target)?;
            copy_growable(
                out,
                klog_timestamp_offset {
                    struct_size: 0,
                    flags: 0,
                    timestamp_ms: found.map_or(-1, |f| f.timestamp.0),
                    offset: found.map_or(-1, |f| f.offset.0),
                    leader_epoch: found
                        .and_then(|f| f.leader_epoch)
                        .map_or(-1, |epoch| epoch.0),
                    reserved0: 0,
                },
            );
            Ok(())
        })
    })
}

/// Syncs all records below upto_offset (-1: the whole log) to disk and advances the recovery point. A failure takes the
/// log directory offline.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). flags is 0; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_flush(
    log: klog_log,
    upto_offset: i64,
    flags: u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_flush", err, |call| {
        check_flags(flags, 0, "flags")?;
        if upto_offset < -1 {
            return Err(Error::invalid_argument(format!(
                "upto_offset is {upto_offset}, -1 is the log end"
            )));
        }
        handles::with_log(call, log, Access::Change, |open| {
            open.log.check_open()?;
            if upto_offset == -1 {
                open.log.flush()
            } else {
                open.log.flush_to(Offset(upto_offset))
            }
        })
    })
}

/// Starts a new segment at the log end and writes its base offset to *new_base_offset.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). new_base_offset and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_roll(
    log: klog_log,
    new_base_offset: *mut i64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_roll", err, |call| {
        handles::with_log(call, log, Access::Change, |open| {
            let base = open.log.roll()?;
            if !new_base_offset.is_null() {
                // SAFETY: not null, and the header requires an int64_t there.
                unsafe { new_base_offset.write_unaligned(base.0) };
            }
            Ok(())
        })
    })
}

/// Closes the handle; the log stays open in its manager. Waits and waiter entries that use this handle end with
/// KLOG_ERR_CLOSED.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_log_close(log: klog_log) -> klog_status {
    guard("klog_log_close", std::ptr::null_mut(), |_| {
        if let Removed::Own(taken) = handles::remove(Kind::Log, log.id)?
            && let Object::Log(open) = taken.object()
        {
            open.ending.come();
        }
        Ok(())
    })
}
