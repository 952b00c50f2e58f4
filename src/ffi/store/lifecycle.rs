//! Opening, observing and closing a store.

use std::ffi::c_char;

use super::{setting, waiting, with_store};
use crate::backup::BackupOptions;
use crate::ffi::args;
use crate::ffi::config::put_handle;
use crate::ffi::constants::*;
use crate::ffi::guard::guard;
use crate::ffi::handles::{self, Kind, Removed};
use crate::ffi::types::*;
use crate::store::{Store, StoreOptions};

/// Opens the store in dir, which is created and recovered as necessary. Several processes may open it at once. The call
/// waits while the command has the directory, and returns KLOG_ERR_DIR_LOCKED if a manager or an exclusive store has it.
/// A broker's directory opens read-only.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). dir and out are required; opts, call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_open(
    dir: *const c_char,
    dir_len: usize,
    opts: *const klog_store_options,
    call: *const klog_call,
    out: *mut klog_store,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_open", err, |_| {
        args::check_required(out, "out")?;
        let open = || {
            let given = args::read_input(opts)?;
            let known = KLOG_STORE_READ_ONLY
                | KLOG_STORE_DEFER_SYNC
                | KLOG_STORE_EXCLUSIVE
                | KLOG_STORE_SALVAGE
                | KLOG_STORE_EVENTS;
            args::check_flags(given.flags, known, "opts.flags")?;
            args::check_reserved(&given.reserved, "opts")?;
            let has = |flag| given.flags & flag != 0;
            let options = StoreOptions {
                max_bytes: setting(given.max_bytes, "max_bytes")?,
                read_only: has(KLOG_STORE_READ_ONLY),
                defer_sync: has(KLOG_STORE_DEFER_SYNC),
                exclusive: has(KLOG_STORE_EXCLUSIVE),
                salvage: has(KLOG_STORE_SALVAGE),
                has_events: has(KLOG_STORE_EVENTS),
                ..StoreOptions::default()
            };
            let dir = args::path(dir, dir_len, "dir")?;
            let store = waiting(call, |patience| Store::open_with(dir, &options, patience))?;
            handles::add_opaque(Kind::Store, store).map(|id| klog_store { id })
        };
        put_handle(out, open(), klog_store { id: 0 })
    })
}

/// Closes a store. Its subscriptions leave their groups, and waiting calls return KLOG_ERR_CLOSED. If other processes
/// have the store open, one of them takes over. The handle is closed even if the call fails. Handles of subscriptions and
/// transactions must still be closed.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O). err is nullable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn klog_store_close(store: klog_store, err: *mut klog_error) -> klog_status {
    guard("klog_store_close", err, |_| {
        if let Removed::Own(taken) = handles::remove(Kind::Store, store.id)? {
            taken.object().opaque::<Store>()?.close()?;
        }
        Ok(())
    })
}

/// Takes the events of a store that was opened with KLOG_STORE_EVENTS, and waits for the first one. Returns as many lines
/// as fit, or KLOG_ERR_BUFFER_TOO_SMALL if none does. A tab separates the fields, in which a backslash, tab or newline is
/// escaped. Ignore unknown lines.
///
/// - "warning", text: something to log.
/// - "records", topic: repeat the receives from that topic that returned KLOG_ERR_WOULD_BLOCK.
/// - "key", wait_id: repeat that call of klog_store_wait_for_key. The wait may have ended meanwhile.
/// - "space": repeat the sends and commits that returned KLOG_ERR_WOULD_BLOCK.
///
/// The event may come before such a call has returned. Returns KLOG_ERR_TIMED_OUT without events, and KLOG_ERR_CLOSED
/// after a close.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). buf may be null with cap 0; call, needed and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_events(
    store: klog_store,
    call: *const klog_call,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_events", err, |_| {
        with_store(store, call, |store, patience| {
            store.take_events(cap, patience, &|text| {
                args::give_text(text, buf, cap, needed)
            })
        })
    })
}

/// Returns a descriptor that is readable while klog_store_events has an event. Only poll it; the store closes it.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_fd(
    store: klog_store,
    out: *mut i32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_fd", err, |_| {
        let out = args::array_mut(out, 1, "out")?;
        with_store(store, std::ptr::null(), |store, _| {
            store.events_fd().map(|fd| out.fill(fd))
        })
    })
}

/// Describes the store, its topics and their groups, as lines in the form of klog_store_events. -1 means none. Later
/// releases may add lines and trailing fields. The text can grow between two calls.
///
/// - "store", bytes, max bytes, the owner's process id, how full it is in thousandths.
/// - "topic", name, kind (empty if undeclared), partitions, bytes, records, max bytes, max age in ms, error (or empty).
/// - "group", topic, name, members, lag, waiting, running, delayed, dead, age of the oldest unfinished record in ms,
///   what blocks it (or empty), how long its oldest waiting record has been due in ms, and its finished jobs, failed
///   attempts and dead letters since the owner started.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). buf may be null with cap 0; call, needed and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_status(
    store: klog_store,
    call: *const klog_call,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_status", err, |_| {
        with_store(store, call, |store, patience| {
            args::give_text(&store.status(patience)?.to_string(), buf, cap, needed)
        })
    })
}

/// Returns the metrics of the store and its logs as OpenMetrics text. The text can grow between two calls.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). buf may be null with cap 0; call, needed and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_metrics(
    store: klog_store,
    call: *const klog_call,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_metrics", err, |_| {
        with_store(store, call, |store, patience| {
            args::give_text(&store.metrics(patience)?, buf, cap, needed)
        })
    })
}

/// Copies the store to the directory target while it is in use, or brings an earlier backup up to date. The backup is a
/// store that can be opened. flags are KLOG_BACKUP_ bits. The next backup completes one that timed out or was cancelled.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). target is required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_backup(
    store: klog_store,
    target: *const c_char,
    target_len: usize,
    flags: u32,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_backup", err, |_| {
        with_store(store, call, |store, patience| {
            args::check_flags(flags, KLOG_BACKUP_OVERWRITE | KLOG_BACKUP_PRUNE, "flags")?;
            let options = BackupOptions {
                overwrite: flags & KLOG_BACKUP_OVERWRITE != 0,
                prune: flags & KLOG_BACKUP_PRUNE != 0,
                ..BackupOptions::default()
            };
            store.backup(args::path(target, target_len, "target")?, options, patience)
        })
    })
}

/// Checks every file of the store. Returns KLOG_ERR_CORRUPT_MESSAGE with the first corruption.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_verify(
    store: klog_store,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_verify", err, |_| {
        with_store(store, call, Store::verify)
    })
}
