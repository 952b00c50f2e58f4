//! The topics of a store.

use std::ffi::{c_char, c_void};

use super::{records, setting, with_store};
use crate::config::{TopicKind, parse_properties};
use crate::error::{Error, Result};
use crate::ffi::args;
use crate::ffi::constants::*;
use crate::ffi::guard::guard;
use crate::ffi::types::*;
use crate::service::Patience;
use crate::store::{Message, Topic, TopicOptions};

/// Creates a topic of a KLOG_TOPIC_ kind, or changes what opts states. Call it at each start. Another kind or partition
/// count than the stored one is KLOG_ERR_INVALID_CONFIG. With KLOG_TOPIC_EXISTING the topic must exist, and may have any
/// kind or none.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic is required; opts, call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_declare(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    kind: u32,
    opts: *const klog_topic_options,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_declare", err, |_| {
        with_store(store, call, |store, patience| {
            let kind = match kind {
                KLOG_TOPIC_EXISTING => None,
                KLOG_TOPIC_QUEUE => Some(TopicKind::Queue),
                KLOG_TOPIC_RING => Some(TopicKind::Ring),
                KLOG_TOPIC_HISTORY => Some(TopicKind::History),
                KLOG_TOPIC_TABLE => Some(TopicKind::Table),
                _ => {
                    return Err(Error::invalid_argument(format!(
                        "kind {kind} is not a KLOG_TOPIC_ constant"
                    )));
                }
            };
            store
                .declare(
                    args::topic(topic, topic_len)?,
                    kind,
                    &topic_options(&args::read_input(opts)?)?,
                    patience,
                )
                .map(drop)
        })
    })
}

fn topic_options(given: &klog_topic_options) -> Result<TopicOptions> {
    args::check_reserved(&given.reserved, "opts")?;
    let text = |text: *const c_char, name| {
        args::text(text, if text.is_null() { 0 } else { args::NTS }, name)
    };
    let config = parse_properties(text(given.config, "opts.config")?.as_bytes())?;
    Ok(TopicOptions {
        partitions: Some(given.partitions).filter(|count| *count > 0),
        max_bytes: setting(given.max_bytes, "max_bytes")?,
        max_age_ms: setting(given.max_age_ms, "max_age_ms")?,
        groups: text(given.groups, "opts.groups")?
            .split_terminator(',')
            .map(|group| group.trim().to_owned())
            .collect(),
        config: config
            .into_iter()
            .map(|line| (line.key, line.value))
            .collect(),
    })
}

/// Stores all records or none, durably. Keys choose the partitions. In a table a null value deletes its key. positions
/// receives one entry for each record.
///
/// The call waits while the store is full. It returns KLOG_ERR_LOG_FULL, or KLOG_ERR_NO_SPACE for a full disk, at the
/// timeout, and at once if no consumer or expiry can free space. After KLOG_ERR_OUTCOME_UNKNOWN the records may be
/// stored; after any other error they are not.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and records are required; call, positions and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_send(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    records: *const klog_record,
    count: usize,
    call: *const klog_call,
    positions: *mut klog_position,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_send", err, |_| {
        with_store(store, call, |store, patience| {
            send(
                &store.named(args::topic(topic, topic_len)?),
                records::from_array(records, count)?,
                patience,
                positions,
            )
        })
    })
}

/// As klog_store_send, for a packed buffer.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and buf are required; call, positions and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_send_packed(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    buf: *const c_void,
    len: usize,
    call: *const klog_call,
    positions: *mut klog_position,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_send_packed", err, |_| {
        with_store(store, call, |store, patience| {
            send(
                &store.named(args::topic(topic, topic_len)?),
                records::from_packed(buf, len)?,
                patience,
                positions,
            )
        })
    })
}

fn send(
    topic: &Topic,
    all: Vec<Message>,
    patience: &Patience<'_>,
    out: *mut klog_position,
) -> Result<()> {
    let out = args::array_mut(out, if out.is_null() { 0 } else { all.len() }, "positions")?;
    for (place, at) in out.iter_mut().zip(topic.send_all(all, patience)?) {
        *place = records::position(at);
    }
    Ok(())
}

/// Returns the latest record of a key in a table or a history. If the key is absent, out->record.value is null. The
/// pointers are valid until this thread's next klog_store_get or klog_txn_get returns.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, key and out are required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_get(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    call: *const klog_call,
    out: *mut klog_message,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_get", err, |_| {
        with_store(store, call, |store, patience| {
            records::give_found(out, || {
                store
                    .named(args::topic(topic, topic_len)?)
                    .get(args::bytes(key, key_len, "key")?, patience)
            })
        })
    })
}

/// As klog_store_get, but writes a packed buffer with one record, whose value is null if the key is absent. With
/// KLOG_ERR_BUFFER_TOO_SMALL, err->position is the size needed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out and buf are required; call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_get_packed(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    call: *const klog_call,
    out: *mut klog_delivery,
    buf: *mut c_void,
    cap: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_get_packed", err, |_| {
        with_store(store, call, |store, patience| {
            records::pack_found(out, buf, cap, || {
                store
                    .named(args::topic(topic, topic_len)?)
                    .get(args::bytes(key, key_len, "key")?, patience)
            })
        })
    })
}

/// Writes for each partition the offset after its last record. That covers every send that has returned before the call.
/// count receives the number of partitions, also with KLOG_ERR_BUFFER_TOO_SMALL.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and buf are required; call, count and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_end_offsets(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    call: *const klog_call,
    buf: *mut klog_position,
    cap: usize,
    count: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_end_offsets", err, |_| {
        with_store(store, call, |store, patience| {
            let topic = store.named(args::topic(topic, topic_len)?);
            records::give_positions(&topic.end_offsets(patience)?, buf, cap, count)
        })
    })
}

/// Deletes a topic with its records, groups and dead letters. For the dead-letter queue of an existing group,
/// TOPIC.dead.GROUP, it deletes only the records.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic is required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_delete_topic(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_delete_topic", err, |_| {
        with_store(store, call, |store, patience| {
            store.delete_topic(args::topic(topic, topic_len)?, patience)
        })
    })
}

/// Deletes a group of a topic, so that a queue no longer keeps records for it. Its dead letters stay. Its subscriptions
/// fail with KLOG_ERR_CLOSED. Returns KLOG_ERR_LOG_FULL if a full store has no space for the letters of its dead jobs.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and group are required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_delete_group(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    group: *const c_char,
    group_len: usize,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_delete_group", err, |_| {
        with_store(store, call, |store, patience| {
            store
                .named(args::topic(topic, topic_len)?)
                .delete_group(args::text(group, group_len, "group")?, patience)
        })
    })
}

/// Puts the dead letters of a group back for its workers, with new attempts. count receives their number.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and group are required; call, count and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_requeue(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    group: *const c_char,
    group_len: usize,
    call: *const klog_call,
    count: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_requeue", err, |_| {
        with_store(store, call, |store, patience| {
            let out = args::array_mut(count, usize::from(!count.is_null()), "count")?;
            store
                .named(args::topic(topic, topic_len)?)
                .requeue(args::text(group, group_len, "group")?, patience)
                .map(|count| out.fill(count))
        })
    })
}
