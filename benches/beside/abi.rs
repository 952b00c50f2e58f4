//! A log opened through the C ABI. Timed calls go through opaque pointers, so that they are not inlined.
#![allow(
    clippy::undocumented_unsafe_blocks,
    reason = "each block is one call of the C ABI, with pointers to local values"
)]

use std::ffi::CString;
use std::hint::black_box;
use std::path::Path;
use std::ptr::{null, null_mut};

use klog::unstable::ffi::append::klog_append;
use klog::unstable::ffi::config::{klog_config_close, klog_config_create, klog_config_set};
use klog::unstable::ffi::constants::{KLOG_CONFIG_BROKER, KLOG_ERR_END, KLOG_LOG_CREATE, KLOG_OK};
use klog::unstable::ffi::cursor::{
    klog_cursor_close, klog_cursor_next, klog_cursor_open, klog_cursor_seek,
};
use klog::unstable::ffi::log::{klog_log_close, klog_log_open};
use klog::unstable::ffi::manager::{klog_manager_close, klog_manager_open};
use klog::unstable::ffi::types::{
    klog_append_options, klog_cursor, klog_log, klog_log_options, klog_manager,
    klog_manager_options, klog_read_result, klog_record, klog_status,
};

use super::data::Data;

/// A struct of the ABI with its size, all else zero.
pub(crate) fn sized<T: Copy>() -> T {
    // SAFETY: integers and pointers, for which zero is a value; each begins with its size.
    unsafe {
        let mut made: T = std::mem::zeroed();
        (&raw mut made).cast::<u32>().write(size_of::<T>() as u32);
        made
    }
}

pub(crate) fn must(status: klog_status) {
    assert_eq!(status, KLOG_OK);
}

/// Records that point into `data`.
pub(crate) fn records(data: &Data) -> Vec<klog_record> {
    // SAFETY: integers and pointers, for which zero is a value.
    let empty: klog_record = unsafe { std::mem::zeroed() };
    let all = data.records().iter().map(|(key, value)| klog_record {
        key: key.as_ptr().cast(),
        key_len: key.len() as u64,
        value: value.as_ptr().cast(),
        value_len: value.len() as u64,
        ..empty
    });
    all.collect()
}

pub(crate) struct Opened {
    pub(crate) manager: klog_manager,
    pub(crate) log: klog_log,
    cursor: klog_cursor,
}

impl Opened {
    /// Opens or creates the partition t-0, with Kafka's defaults and a background thread, but without its cleaner.
    pub(crate) fn at(dir: &Path, keys: &[(&str, &str)]) -> Self {
        let path = CString::new(dir.to_str().unwrap()).unwrap();
        let paths = [path.as_ptr()];
        let mut options = klog_manager_options {
            dirs: paths.as_ptr(),
            dir_count: 1,
            background_threads: 1,
            ..sized()
        };
        must(unsafe {
            klog_config_create(KLOG_CONFIG_BROKER, &raw mut options.config, null_mut())
        });
        for (key, value) in keys
            .iter()
            .chain(&[("log.cleaner.enable", "false"), ("klog.defaults", "kafka")])
        {
            must(unsafe {
                klog_config_set(
                    options.config,
                    key.as_ptr().cast(),
                    key.len(),
                    value.as_ptr().cast(),
                    value.len(),
                    null_mut(),
                )
            });
        }
        let (mut manager, mut log, mut cursor) = (
            klog_manager { id: 0 },
            klog_log { id: 0 },
            klog_cursor { id: 0 },
        );
        must(unsafe { klog_manager_open(&raw const options, &raw mut manager, null_mut()) });
        must(klog_config_close(options.config));
        let options = klog_log_options {
            flags: KLOG_LOG_CREATE,
            ..sized()
        };
        must(unsafe {
            klog_log_open(
                manager,
                c"t".as_ptr(),
                1,
                0,
                &raw const options,
                &raw mut log,
                null_mut(),
            )
        });
        must(unsafe { klog_cursor_open(log, 0, null(), &raw mut cursor, null_mut()) });
        Self {
            manager,
            log,
            cursor,
        }
    }

    pub(crate) fn append(&self, records: &[klog_record], options: *const klog_append_options) {
        let call: unsafe extern "C" fn(_, _, _, _, _, _) -> _ = klog_append;
        must(unsafe {
            black_box(call)(
                self.log,
                records.as_ptr(),
                records.len(),
                options,
                null_mut(),
                null_mut(),
            )
        });
    }

    pub(crate) fn seek(&self, offset: u64) {
        let call: unsafe extern "C" fn(_, _, _) -> _ = klog_cursor_seek;
        must(unsafe { black_box(call)(self.cursor, offset as i64, null_mut()) });
    }

    /// Returns the number of records, 0 at the log end.
    pub(crate) fn read(&self, places: &mut [klog_record]) -> u64 {
        let call: unsafe extern "C" fn(_, _, _, _, _) -> _ = klog_cursor_next;
        let mut result: klog_read_result = sized();
        let status = unsafe {
            black_box(call)(
                self.cursor,
                places.as_mut_ptr(),
                places.len(),
                &raw mut result,
                null_mut(),
            )
        };
        assert!(status == KLOG_OK || status == KLOG_ERR_END);
        u64::from(result.records)
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        must(klog_cursor_close(self.cursor));
        must(klog_log_close(self.log));
        must(unsafe { klog_manager_close(self.manager, 0, -1, null_mut()) });
    }
}
