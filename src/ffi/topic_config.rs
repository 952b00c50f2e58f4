//! Single keys of a topic's configuration.

use std::ffi::c_char;

use super::args::{give_text, text};
use super::guard::guard;
use super::handles::{self, Access};
use super::maintain::manager_of;
use super::manager::lines;
use super::types::{klog_config, klog_error, klog_log, klog_status};
use crate::config::Suspension;

/// Sets and deletes single overrides of the log's topic and keeps the others, like Kafka's incremental alter. set is a
/// topic config, possibly empty. delete_keys is a comma-separated list; a deleted key takes its inherited value.
/// delete_keys_len may be KLOG_NTS. On KLOG_OK the changes are durable and apply to all partitions; on failure none is
/// made. Returns KLOG_ERR_UNKNOWN_CONFIG for an unknown key, and KLOG_ERR_INVALID_CONFIG if the result is contradictory
/// or the topic is in a broker's metadata.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). delete_keys is required unless its length is
/// 0; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_alter_config(
    log: klog_log,
    set: klog_config,
    delete_keys: *const c_char,
    delete_keys_len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_alter_config", err, |call| {
        let set = handles::with_config(set, |set| set.topic_overrides())?;
        let keys = text(delete_keys, delete_keys_len, "delete_keys")?;
        let delete: Vec<&str> = keys.split_terminator(',').map(str::trim).collect();
        handles::with_log(call, log, Access::Change, |open| {
            manager_of(open)?.alter_topic_config(&open.log.partition().topic, &set, &delete)
        })
    })
}

/// Writes the log's effective configuration, one topic key a line: key TAB value TAB source TAB suspension LF.
/// The source is DYNAMIC_TOPIC_CONFIG, INTERNAL_TOPIC_CONFIG, DYNAMIC_BROKER_CONFIG, DYNAMIC_DEFAULT_BROKER_CONFIG,
/// STATIC_BROKER_CONFIG or DEFAULT_CONFIG. The suspension is "-", or says why background work does not apply a cleanup
/// policy or a retention limit: not-stated, built-in, unmanaged, no-metadata, unreadable or tiered.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_log_describe_config(
    log: klog_log,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_log_describe_config", err, |call| {
        let entries = handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            Ok(open.log.config().entries())
        })?;
        let text = lines(entries.iter().map(|entry| {
            let suspension = entry.suspended.map_or("-", Suspension::name);
            format!(
                "{}\t{}\t{}\t{suspension}",
                entry.key,
                entry.value,
                entry.source.name()
            )
        }));
        give_text(&text, buf, cap, needed)
    })
}
