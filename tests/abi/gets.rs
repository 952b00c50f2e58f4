//! `klog_get`, and the cursors that it keeps between calls.

use std::ptr::{null, null_mut};

use klog::unstable::ffi::append::*;
use klog::unstable::ffi::constants::*;
use klog::unstable::ffi::get::*;
use klog::unstable::ffi::log::*;
use klog::unstable::ffi::offsets::*;
use klog::unstable::ffi::truncate::*;
use klog::unstable::ffi::types::*;

use crate::calls::*;

/// Appends a batch of ten records, whose values are `prefix` and their offsets.
fn append_ten(t: klog_log, prefix: &str) {
    let first = end_offset(t);
    let values: Vec<_> = (first..first + 10)
        .map(|offset| format!("{prefix}{offset}"))
        .collect();
    let records: Vec<_> = values.iter().map(|v| record(b"k", v.as_bytes())).collect();
    ok(|e| unsafe { klog_append(t, records.as_ptr(), 10, null(), null_mut(), e) });
}

/// Asks for the size of a record, and then for its value.
fn get(t: klog_log, offset: i64) -> Result<String, klog_status> {
    let mut found = record(b"", b"");
    let mut get_into = |buffer: &mut [u8]| {
        let mut needed = 0;
        let buf = buffer.as_mut_ptr().cast();
        let cap = buffer.len();
        // SAFETY: all pointers are null or writable.
        let status = unsafe {
            klog_get(
                t,
                offset,
                0,
                buf,
                cap,
                &raw mut found,
                &raw mut needed,
                null_mut(),
            )
        };
        (status, needed)
    };
    let (status, needed) = get_into(&mut []);
    if status != KLOG_ERR_BUFFER_TOO_SMALL {
        return Err(status);
    }
    let mut buffer = vec![0; needed];
    assert_eq!(get_into(&mut buffer), (KLOG_OK, needed));
    let start = found.value.addr() - buffer.as_ptr().addr();
    let value = &buffer[start..start + found.value_len as usize];
    Ok(String::from_utf8(value.to_vec()).unwrap())
}

#[test]
fn a_get_returns_what_the_log_has_now() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let t = log(owner, "t");
    assert_eq!(get(t, KLOG_OFFSET_LAST), Err(KLOG_ERR_END));
    append_ten(t, "old");
    assert_eq!(get(t, 3).unwrap(), "old3");
    assert_eq!(get(t, KLOG_OFFSET_LAST).unwrap(), "old9");
    assert_eq!(get(t, 10), Err(KLOG_ERR_END));
    assert_eq!(get(t, 11), Err(KLOG_ERR_OFFSET_OUT_OF_RANGE));
    assert_eq!(get(t, 3).unwrap(), "old3");

    ok(|e| unsafe { klog_truncate_to(t, 0, null_mut(), e) });
    append_ten(t, "new");
    assert_eq!(get(t, 4).unwrap(), "new4");
    ok(|e| unsafe { klog_delete_records(t, 6, null_mut(), e) });
    assert_eq!(get(t, 5), Err(KLOG_ERR_OFFSET_OUT_OF_RANGE));
    assert_eq!(get(t, KLOG_OFFSET_EARLIEST).unwrap(), "new6");
    close(owner);
    assert_eq!(get(t, 7), Err(KLOG_ERR_CLOSED));
    assert_eq!(klog_log_close(t), KLOG_OK);
}

#[test]
fn more_readers_than_spare_cursors_each_get_their_own_records() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let logs: Vec<_> = (0..10).map(|n| log(owner, &format!("t{n}"))).collect();
    for (n, &t) in logs.iter().enumerate() {
        (0..20).for_each(|_| append_ten(t, &format!("{n}:")));
    }
    std::thread::scope(|scope| {
        for reader in 0..30 {
            let n = reader % logs.len();
            let t = logs[n];
            scope.spawn(move || {
                for step in 0..400 {
                    let offset = (reader as i64 * 31 + step) % 200;
                    assert_eq!(get(t, offset).unwrap(), format!("{n}:{offset}"));
                }
            });
        }
    });
    for t in logs {
        assert_eq!(klog_log_close(t), KLOG_OK);
    }
    close(owner);
}

#[test]
fn the_timestamp_zero_means_now_in_a_single_append() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let t = log(owner, "t");
    let before = klog::Clock::now(&klog::SystemClock).0;
    ok(|e| unsafe { klog_append_one(t, null(), 0, null(), 0, 0, null_mut(), e) });
    let (mut found, mut buffer) = (record(b"", b""), [0u8; 100]);
    let buf = buffer.as_mut_ptr().cast();
    // SAFETY: all pointers are null or writable.
    ok(|e| unsafe { klog_get(t, 0, 0, buf, 100, &raw mut found, null_mut(), e) });
    assert!(found.timestamp_ms >= before);
    close(owner);
}
