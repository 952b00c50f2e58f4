//! How a table's records reach the caller's memory.

use std::ffi::c_void;
use std::ptr::{null, null_mut};

use klog::unstable::ffi::constants::*;
use klog::unstable::ffi::table::*;
use klog::unstable::ffi::types::*;

use crate::calls::*;

#[test]
fn a_record_fits_the_reported_size_at_any_alignment() {
    let dir = tempfile::tempdir().unwrap();
    let owner = manager(dir.path());
    let (log, key, mut table) = (
        log(owner, "t"),
        b"key".as_ptr().cast(),
        klog_table { id: 0 },
    );
    ok(|e| unsafe {
        klog_table_open(
            owner,
            c"t".as_ptr(),
            NTS,
            KLOG_ALL_PARTITIONS,
            null(),
            &raw mut table,
            e,
        )
    });
    let header = klog_header {
        key: c"name".as_ptr(),
        key_len: 4,
        value: null(),
        value_len: 0,
    };
    let sent = klog_record {
        headers: &raw const header,
        header_count: 1,
        ..record(b"key", b"value")
    };
    let append = |expected, e| unsafe {
        klog_table_append_if(
            table,
            log,
            key,
            3,
            expected,
            &raw const sent,
            1,
            null(),
            null_mut(),
            e,
        )
    };
    refused(KLOG_ERR_INVALID_ARGUMENT, "KLOG_KEY_ABSENT", |e| {
        append(-2, e)
    });
    assert_eq!(
        refused(KLOG_ERR_KEY_MISMATCH, "is absent in t-0", |e| append(0, e)).offset,
        -1
    );
    ok(|e| append(KLOG_KEY_ABSENT, e));
    let (mut got, mut result) = (sent, init!(klog_table_result));
    refused(KLOG_ERR_END, "the key is absent", |e| unsafe {
        klog_table_get(table, key, 2, null_mut(), 0, &raw mut got, null_mut(), e)
    });
    refused(KLOG_ERR_BUFFER_TOO_SMALL, "needs a buffer of", |e| unsafe {
        klog_table_get(
            table,
            key,
            3,
            null_mut(),
            0,
            &raw mut got,
            &raw mut result,
            e,
        )
    });
    let needed = result.bytes_needed as usize;
    for shift in 0..8 {
        let mut buffer = vec![7_u8; shift + needed + 1];
        let buf = buffer[shift..].as_mut_ptr().cast();
        ok(|e| unsafe { klog_table_get(table, key, 3, buf, needed, &raw mut got, null_mut(), e) });
        let part = |at: *const c_void, len: u64| {
            &buffer[at.addr() - buffer.as_ptr().addr()..][..len as usize]
        };
        assert!(got.header_count == 1 && got.headers.is_aligned());
        // SAFETY: the call has stored one header there, in `buffer`.
        let header = unsafe { *got.headers };
        let parts = [
            part(got.key, got.key_len),
            part(got.value, got.value_len),
            part(header.key.cast(), header.key_len),
        ];
        assert_eq!(
            (&parts.concat()[..], header.value, buffer.last()),
            (&b"keyvaluename"[..], null(), Some(&7))
        );
    }
    assert_eq!(klog_table_close(table), KLOG_OK);
    close(owner);
}

#[test]
fn an_append_through_a_table_refuses_to_be_nonblocking() {
    let mut options = init!(klog_append_options);
    options.flags = KLOG_APPEND_NONBLOCK;
    let (table, log, key) = (
        klog_table { id: 0 },
        klog_log { id: 0 },
        b"key".as_ptr().cast(),
    );
    let sent = record(b"key", b"value");
    refused(
        KLOG_ERR_INVALID_ARGUMENT,
        "KLOG_APPEND_NONBLOCK",
        |e| unsafe {
            klog_table_append_if(
                table,
                log,
                key,
                3,
                KLOG_KEY_ABSENT,
                &raw const sent,
                1,
                &raw const options,
                null_mut(),
                e,
            )
        },
    );
}
