//! Scans, counts, and reads of one key and waits for it.

use std::ffi::{c_char, c_void};

use super::transaction::with_txn;
use super::{records, waiting, with_store};
use crate::error::{Error, Result};
use crate::ffi::args;
use crate::ffi::constants::KLOG_CALL_REVERSE;
use crate::ffi::guard::guard;
use crate::ffi::types::*;
use crate::keys::Direction;
use crate::service::Patience;
use crate::store::{Delivery, KeyRange, Topic};
use crate::types::Offset;

fn read_range(range: *const klog_key_range) -> Result<KeyRange> {
    let given = args::read_input(range)?;
    args::check_flags(given.flags, 0, "range.flags")?;
    args::check_reserved(&given.reserved, "range")?;
    let key = |pointer: *const c_void, len: u64, name: &str| -> Result<Option<Vec<u8>>> {
        let bytes = args::bytes(pointer, args::size(len, name)?, name)?;
        Ok((!pointer.is_null()).then(|| bytes.to_vec()))
    };
    Ok(KeyRange {
        prefix: key(given.prefix, given.prefix_len, "range.prefix")?.unwrap_or_default(),
        start: key(given.start, given.start_len, "range.start")?,
        end: key(given.end, given.end_len, "range.end")?,
        after: key(given.after, given.after_len, "range.after")?,
    })
}

fn direction_of(call: *const klog_call) -> Result<Direction> {
    let call = args::array(call, usize::from(!call.is_null()), "call")?;
    let is_reverse = call.iter().any(|call| call.flags & KLOG_CALL_REVERSE != 0);
    Ok(Direction::reverse_if(is_reverse))
}

/// Returns what klog_store_get would for the first max keys in a range, in the order of their bytes. count receives their
/// number, which is below max only at the end. To continue, set range->after to the last key. The pointers are valid until
/// this thread's next klog_store_scan, klog_store_read_key or klog_txn_read_key returns.
///
/// With KLOG_CALL_REVERSE in call->flags, it starts at the highest key of the range, and continues below range->after.
///
/// A scan holds up no writer. It returns once each key that exists throughout it, with a record that was its latest
/// meanwhile.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, out and count are required; range, call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_scan(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    range: *const klog_key_range,
    call: *const klog_call,
    out: *mut klog_message,
    max: usize,
    count: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_scan", err, |_| {
        with_store(store, call, |store, patience| {
            records::give_listed(out, max, count, || {
                let topic = store.named(args::topic(topic, topic_len)?);
                topic.scan_in(&read_range(range)?, direction_of(call)?, max, patience)
            })
        })
    })
}

/// As klog_store_scan, but writes a packed buffer, and for each of its records an entry of out. It may return fewer than
/// max records before the end, but at least one. more receives 1 if further records follow, and otherwise 0. With
/// KLOG_ERR_BUFFER_TOO_SMALL, err->position is the size needed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, out, buf and more are required; range, call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_scan_packed(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    range: *const klog_key_range,
    call: *const klog_call,
    out: *mut klog_delivery,
    max: usize,
    buf: *mut c_void,
    cap: usize,
    more: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_scan_packed", err, |_| {
        with_store(store, call, |store, patience| {
            records::pack_page(out, max, buf, cap, more, |size| {
                let topic = store.named(args::topic(topic, topic_len)?);
                topic.scan_page(read_range(range)?, direction_of(call)?, size, patience)
            })
        })
    })
}

/// Counts the keys that klog_store_scan would return, without reading their records.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and count are required; range, call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_count_keys(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    range: *const klog_key_range,
    call: *const klog_call,
    count: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_count_keys", err, |_| {
        with_store(store, call, |store, patience| {
            let out = args::array_mut(count, 1, "count")?;
            let topic = store.named(args::topic(topic, topic_len)?);
            out.fill(topic.count_keys(&read_range(range)?, patience)?);
            Ok(())
        })
    })
}

/// Returns the first max records of a key in a history, in order, from the offset start on. Records with a null value are
/// included. count and the pointers are as for klog_store_scan.
///
/// With KLOG_CALL_REVERSE in call->flags, it returns the last max records below the offset start, the latest first. Pass
/// INT64_MAX to start at the latest record, and the offset of the last record returned to continue.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out and count are required; call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_read_key(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    start: i64,
    call: *const klog_call,
    out: *mut klog_message,
    max: usize,
    count: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_read_key", err, |_| {
        with_store(store, call, |store, patience| {
            records::give_listed(out, max, count, || {
                let topic = store.named(args::topic(topic, topic_len)?);
                let key = args::bytes(key, key_len, "key")?;
                topic.read_key_in(key, Offset(start), direction_of(call)?, max, patience)
            })
        })
    })
}

/// As klog_store_read_key, with the result of klog_store_scan_packed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out, buf and more are required; call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_read_key_packed(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    start: i64,
    call: *const klog_call,
    out: *mut klog_delivery,
    max: usize,
    buf: *mut c_void,
    cap: usize,
    more: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_read_key_packed", err, |_| {
        with_store(store, call, |store, patience| {
            records::pack_page(out, max, buf, cap, more, |size| {
                let topic = store.named(args::topic(topic, topic_len)?);
                let key = args::bytes(key, key_len, "key")?;
                topic.read_key_page(key, Offset(start), direction_of(call)?, size, patience)
            })
        })
    })
}

fn wait_for_key(
    topic: &Topic,
    key: &[u8],
    after: i64,
    wait_id: u64,
    patience: &Patience<'_>,
) -> Result<Option<Delivery>> {
    if wait_id == 0 && patience.notifies() {
        return Err(Error::invalid_argument(
            "wait_id is 0; with KLOG_CALL_NOTIFY, give each open wait another number",
        ));
    }
    let id = (wait_id != 0).then_some(wait_id);
    topic
        .wait_for_key_as(id, key, Offset(after), patience)
        .map(Some)
}

/// Returns what klog_store_get would, as soon as the key has a record beyond the offset after. Pass -1 for any record.
/// A deletion does not end the wait, and neither does a takeover. Records of other keys do not wake it. The pointers are as
/// for klog_store_get, and both calls end the validity of earlier ones.
///
/// Returns KLOG_ERR_TIMED_OUT at the timeout, KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION if the topic is deleted, and
/// KLOG_ERR_READ_ONLY in a read-only store. A restore can change offsets, so do not store after.
///
/// wait_id is 0, unless an event loop uses KLOG_CALL_NOTIFY. It is then a number that no other open wait of this store
/// has. After KLOG_ERR_WOULD_BLOCK the wait stays open: repeat the call with the same wait_id after its "key" event. Finish
/// each such wait with klog_store_end_wait, which is optional after a record or a timeout.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, key and out are required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_wait_for_key(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    after: i64,
    wait_id: u64,
    call: *const klog_call,
    out: *mut klog_message,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_wait_for_key", err, |_| {
        with_store(store, call, |store, patience| {
            records::give_found(out, || {
                let topic = store.named(args::topic(topic, topic_len)?);
                let key = args::bytes(key, key_len, "key")?;
                wait_for_key(&topic, key, after, wait_id, patience)
            })
        })
    })
}

/// As klog_store_wait_for_key, with the result of klog_store_get_packed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, key, out and buf are required; call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_wait_for_key_packed(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    after: i64,
    wait_id: u64,
    call: *const klog_call,
    out: *mut klog_delivery,
    buf: *mut c_void,
    cap: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_wait_for_key_packed", err, |_| {
        with_store(store, call, |store, patience| {
            records::pack_found(out, buf, cap, || {
                let topic = store.named(args::topic(topic, topic_len)?);
                let key = args::bytes(key, key_len, "key")?;
                wait_for_key(&topic, key, after, wait_id, patience)
            })
        })
    })
}

/// Ends a wait for which klog_store_wait_for_key has returned KLOG_ERR_WOULD_BLOCK, and frees it in the store's owner. It
/// does nothing if no such wait is open, and does not wait for the owner. No call with this wait_id may be running.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_end_wait(
    store: klog_store,
    wait_id: u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_end_wait", err, |_| {
        with_store(store, std::ptr::null(), |store, _| store.end_wait(wait_id))
    })
}

/// As klog_store_read_key. The commit fails if the key has got another record by then, and the call takes turns as
/// klog_txn_get does. It returns only stored records, and not the transaction's own sends.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key, out and count are required; call and err
/// are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_read_key(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    start: i64,
    call: *const klog_call,
    out: *mut klog_message,
    max: usize,
    count: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_read_key", err, |_| {
        with_txn(txn, |txn| {
            records::give_listed(out, max, count, || {
                let topic = txn.topic(args::topic(topic, topic_len)?);
                let key = args::bytes(key, key_len, "key")?;
                waiting(call, |patience| {
                    txn.read_key_in(
                        &topic,
                        key,
                        Offset(start),
                        direction_of(call)?,
                        max,
                        patience,
                    )
                })
            })
        })
    })
}

/// As klog_txn_read_key, with the result of klog_store_scan_packed.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key, out, buf and more are required; call and
/// err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_read_key_packed(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    start: i64,
    call: *const klog_call,
    out: *mut klog_delivery,
    max: usize,
    buf: *mut c_void,
    cap: usize,
    more: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_read_key_packed", err, |_| {
        with_txn(txn, |txn| {
            records::pack_page(out, max, buf, cap, more, |size| {
                let topic = txn.topic(args::topic(topic, topic_len)?);
                let key = args::bytes(key, key_len, "key")?;
                waiting(call, |patience| {
                    txn.read_key_page(
                        &topic,
                        key,
                        Offset(start),
                        direction_of(call)?,
                        size,
                        patience,
                    )
                })
            })
        })
    })
}
