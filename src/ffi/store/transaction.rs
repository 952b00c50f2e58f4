//! The transactions of a store.

use std::ffi::{c_char, c_void};

use super::{records, waiting, with_store};
use crate::error::Result;
use crate::ffi::args;
use crate::ffi::config::put_handle;
use crate::ffi::constants::*;
use crate::ffi::guard::guard;
use crate::ffi::handles::{self, Kind};
use crate::ffi::types::*;
use crate::io::sync::Mutex;
use crate::store::Transaction;

pub(super) fn with_txn<T>(
    txn: klog_txn,
    work: impl FnOnce(&mut Transaction) -> Result<T>,
) -> Result<T> {
    handles::with_opaque(Kind::Transaction, txn.id, |open: &Mutex<Transaction>| {
        let busy = || handles::busy(Kind::Transaction);
        work(&mut *open.try_lock().ok_or_else(busy)?)
    })
}

/// Begins a transaction: gets, sends and acknowledgements that klog_txn_commit stores as one atomic write. It holds no
/// lock.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_begin(
    store: klog_store,
    out: *mut klog_txn,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_begin", err, |_| {
        args::check_required(out, "out")?;
        let begun = with_store(store, std::ptr::null(), |store, _| {
            handles::add_opaque(Kind::Transaction, Mutex::new(store.begin()))
        });
        put_handle(out, begun.map(|id| klog_txn { id }), klog_txn { id: 0 })
    })
}

/// As klog_store_get. It sees the transaction's own sends, with the offset -1. The commit fails if the key has changed by
/// then. After such conflicts, transactions take turns with the key: without KLOG_CALL_NOTIFY, the call waits up to 50 ms
/// for each earlier one.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key and out are required; call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_get(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    key: *const c_void,
    key_len: usize,
    call: *const klog_call,
    out: *mut klog_message,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_get", err, |_| {
        with_txn(txn, |txn| {
            records::give_found(out, || {
                waiting(call, |patience| {
                    txn.get(
                        &txn.topic(args::topic(topic, topic_len)?),
                        args::bytes(key, key_len, "key")?,
                        patience,
                    )
                })
            })
        })
    })
}

/// As klog_txn_get, with the result of klog_store_get_packed.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). topic, key, out and buf are required; call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_get_packed(
    txn: klog_txn,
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
    guard("klog_txn_get_packed", err, |_| {
        with_txn(txn, |txn| {
            records::pack_found(out, buf, cap, || {
                waiting(call, |patience| {
                    txn.get(
                        &txn.topic(args::topic(topic, topic_len)?),
                        args::bytes(key, key_len, "key")?,
                        patience,
                    )
                })
            })
        })
    })
}

/// Copies records into the transaction. The commit checks them.
///
/// A record's timestamp_ms of 0 means now. With KLOG_RECORD_HAS_TIMESTAMP it means 1970.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and records are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_send(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    records: *const klog_record,
    count: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_send", err, |_| {
        with_txn(txn, |txn| {
            txn.send_all(
                &txn.topic(args::topic(topic, topic_len)?),
                records::from_array(records, count)?,
            )
        })
    })
}

/// As klog_txn_send, for a packed buffer.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). topic and buf are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_send_packed(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    buf: *const c_void,
    len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_send_packed", err, |_| {
        with_txn(txn, |txn| {
            txn.send_all(
                &txn.topic(args::topic(topic, topic_len)?),
                records::from_packed(buf, len)?,
            )
        })
    })
}

/// Adds an acknowledgement. The commit fails with KLOG_ERR_NOT_HELD if the record is finished or no longer held by then.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). delivery is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_ack(
    txn: klog_txn,
    delivery: *const klog_delivery,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_ack", err, |_| {
        with_txn(txn, |txn| txn.ack(records::token(delivery)?))
    })
}

/// Stores the transaction, and waits and fails as klog_store_send does. Returns KLOG_ERR_KEY_MISMATCH if a key that it
/// got has changed: run the transaction again. The transaction is empty afterwards and can be reused, except after
/// KLOG_ERR_WOULD_BLOCK, which keeps it for another commit. flags are KLOG_TXN_ bits.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_commit(
    txn: klog_txn,
    flags: u32,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_commit", err, |_| {
        args::check_flags(flags, KLOG_TXN_DISCARD, "flags")?;
        with_txn(txn, |txn| {
            waiting(call, |patience| {
                if flags == 0 {
                    txn.commit(patience)
                } else {
                    txn.discard(patience)
                }
            })
        })
    })
}

/// Writes where the last commit has stored its records, in the order in which they were added. There are none if it has
/// failed, and none for sends for later. count receives their number, also with KLOG_ERR_BUFFER_TOO_SMALL.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). buf is required; count and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_positions(
    txn: klog_txn,
    buf: *mut klog_position,
    cap: usize,
    count: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_positions", err, |_| {
        with_txn(txn, |txn| {
            records::give_positions(txn.positions(), buf, cap, count)
        })
    })
}

/// Closes a transaction, and drops what it has not committed.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_txn_close(txn: klog_txn) -> klog_status {
    guard("klog_txn_close", std::ptr::null_mut(), |_| {
        handles::remove(Kind::Transaction, txn.id).map(drop)
    })
}
