//! Unique sends.

use std::ffi::{c_char, c_void};

use super::jobs::{give, only};
use super::transaction::with_txn;
use super::{records, with_store};
use crate::error::Result;
use crate::ffi::args;
use crate::ffi::guard::guard;
use crate::ffi::types::*;
use crate::store::Message;

fn from_pointer(record: *const klog_record) -> Result<Message> {
    args::check_required(record, "record")?;
    only(records::from_array(record, 1)?)
}

/// Stores a job in a queue, unless one of its key is still to start: waiting or delayed in every group. Either way, a job
/// of that key will start after the call. stored receives 1, or 0 if the record was dropped. A running or dead job does
/// not count, and in doubt the record is stored.
///
/// The record needs a key. The call waits and fails as klog_store_send does.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and record are required; call, stored and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_send_unique(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    record: *const klog_record,
    call: *const klog_call,
    stored: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_send_unique", err, |_| {
        with_store(store, call, |store, patience| {
            let topic = store.named(args::topic(topic, topic_len)?);
            let record = from_pointer(record)?;
            give(stored, "stored", || topic.send_unique(record, patience))
        })
    })
}

/// As klog_store_send_unique, for a packed buffer with one record.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and buf are required; call, stored and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_send_unique_packed(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    buf: *const c_void,
    len: usize,
    call: *const klog_call,
    stored: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_send_unique_packed", err, |_| {
        with_store(store, call, |store, patience| {
            let topic = store.named(args::topic(topic, topic_len)?);
            let record = only(records::from_packed(buf, len)?)?;
            give(stored, "stored", || topic.send_unique(record, patience))
        })
    })
}

/// Copies a record into the transaction, as for klog_store_send_unique. The commit decides whether it is stored, and
/// klog_txn_positions then gives a dropped record the offset -1. The job that starts sees all that the transaction stores.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and record are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_send_unique(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    record: *const klog_record,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_send_unique", err, |_| {
        with_txn(txn, |txn| {
            let topic = txn.topic(args::topic(topic, topic_len)?);
            txn.send_unique(&topic, from_pointer(record)?)
        })
    })
}

/// As klog_txn_send_unique, for a packed buffer with one record.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and buf are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_send_unique_packed(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    buf: *const c_void,
    len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_send_unique_packed", err, |_| {
        with_txn(txn, |txn| {
            let topic = txn.topic(args::topic(topic, topic_len)?);
            txn.send_unique(&topic, only(records::from_packed(buf, len)?)?)
        })
    })
}
