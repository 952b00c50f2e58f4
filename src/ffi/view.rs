//! Views: stored batches without a copy.

use super::args::{check_output, check_required, copy_growable, read_input};
use super::config::put_handle;
use super::constants::*;
use super::guard::guard;
use super::handles::{self, Access, Kind};
use super::read::{Waits, batch_options, check_read_options, expected_epoch};
use super::types::{
    klog_error, klog_log, klog_read_options, klog_status, klog_view, klog_view_info,
};
use crate::log::View;
use crate::service::{view_unchecked_waiting, view_waiting};
use crate::types::Offset;

/// Opens a zero-copy view of the batches that klog_read would return, up to max_bytes (0: the end of the segment). info
/// describes them as memory, and as a file region for sendfile. Both stay valid until klog_view_close, even if the log
/// is truncated, compacted or deleted, or the manager is closed. At the end of the log the view has len 0 and must
/// still be closed.
///
/// To end before a batch whose length or offsets are corrupt, the call reads every batch header. KLOG_READ_UNCHECKED
/// saves that time.
///
/// The memory is a read-only mapping, so an I/O error raises SIGBUS. With KLOG_OPEN_NO_MMAP, or where mapping is
/// unsupported, it is a copy. Checksums are not verified; klog_decode does that. With KLOG_ISOLATION_TXN_COMMITTED,
/// call klog_aborted_txns from start_offset to info->next_offset. Each view holds a file descriptor.
///
/// With a nonzero opts->timeout_ms, waits like klog_read and can return KLOG_ERR_TIMED_OUT, KLOG_ERR_CANCELLED,
/// KLOG_ERR_CLOSED or KLOG_ERR_DIR_OFFLINE.
///
/// Other errors: KLOG_ERR_OFFSET_OUT_OF_RANGE, KLOG_ERR_NO_FILES, KLOG_ERR_NO_MEMORY.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O) or, with opts->timeout_ms, C4 (may wait). opts and err
/// are nullable; out, null on failure, and info are required.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_view_open(
    log: klog_log,
    start_offset: i64,
    opts: *const klog_read_options,
    out: *mut klog_view,
    info: *mut klog_view_info,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_view_open", err, |call| {
        check_required(out, "out")?;
        let made = (|| {
            check_output(info, "info")?;
            let options = read_input(opts)?;
            check_read_options(
                &options,
                KLOG_READ_NO_MIN_ONE | KLOG_READ_SLICE | KLOG_READ_UNCHECKED,
            )?;
            let open_view = if options.flags & KLOG_READ_UNCHECKED == 0 {
                view_waiting
            } else {
                view_unchecked_waiting
            };
            let waits = Waits::new(&options)?;
            let view = handles::with_log(call, log, Access::Look, |open| {
                open.log.check_leader_epoch(expected_epoch(&options))?;
                open_view(
                    &open.log,
                    Offset(start_offset),
                    &batch_options(&options)?,
                    waits.min_bytes,
                    &waits.patience()?.ended_by(&open.ending),
                )
            })?;
            let seen = info_of(&view);
            let handle = handles::add_view(view)?;
            copy_growable(info, seen);
            Ok(handle)
        })();
        put_handle(out, made, klog_view { id: 0 })
    })
}

fn info_of(view: &View) -> klog_view_info {
    let bytes = view.bytes();
    klog_view_info {
        struct_size: 0,
        flags: if view.is_first_larger() {
            KLOG_READF_FIRST_INCOMPLETE
        } else {
            0
        },
        data: if bytes.is_empty() {
            std::ptr::null()
        } else {
            bytes.as_ptr().cast()
        },
        len: bytes.len() as u64,
        first_offset: view.first_offset().0,
        next_offset: view.next_offset().0,
        segment_base_offset: view.segment_base_offset().0,
        position: view.position(),
        fd: view.fd().unwrap_or(-1),
        reserved0: 0,
        reserved: [0; 3],
    }
}

/// Releases a view's memory and descriptor. It may be called after the log is deleted or the manager is closed.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O) or, if it frees the last reference to a deleted segment, C3
/// (may block on disk I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_view_close(view: klog_view) -> klog_status {
    guard("klog_view_close", std::ptr::null_mut(), |_| {
        handles::remove(Kind::View, view.id).map(drop)
    })
}
