//! Copies single records into the caller's memory.

use std::ffi::c_void;

use super::args::{self, buffer};
use super::cursor::{lend, lend_header, record_at};
use super::guard::guard;
use super::handles::{self, Access};
use super::types::{klog_error, klog_header, klog_log, klog_record, klog_status};
use crate::error::{Error, ErrorKind, Result};
use crate::format::packed::{HEAD_BYTES, PackedWriter};
use crate::format::record::Record;
use crate::types::Offset;

/// Copies the record at offset or, with KLOG_OFFSET_LAST, the last record into buf, without waiting. The key, value and
/// headers of *record point into buf. If record is null, buf receives a packed buffer (docs/reference/format.md) instead.
/// isolation is a KLOG_ISOLATION_ constant. Checksums are verified.
///
/// Returns KLOG_ERR_END at the log end, and if the record was compacted away, is a control record or is hidden by the
/// isolation. Returns KLOG_ERR_OFFSET_OUT_OF_RANGE outside the log. With the default isolation, returns
/// KLOG_ERR_WOULD_BLOCK from the first offset of an open transaction on, and for the last record. *needed receives the
/// buffer size that the record needs; if cap is less, returns KLOG_ERR_BUFFER_TOO_SMALL.
///
/// The manager keeps the batches of its last 16 gets, up to 8 MiB, so another get from one of them needs no I/O.
/// Gets of consecutive offsets read ahead, as a cursor does.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O). buf may be null with cap 0; record, needed and err are
/// nullable.
///
/// # Safety
///
/// Each pointer that is not null must be valid for writing; buf for cap bytes.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_get(
    log: klog_log,
    offset: i64,
    isolation: u32,
    buf: *mut c_void,
    cap: usize,
    record: *mut klog_record,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_get", err, |call| {
        let output = RecordOutput::new(buf, cap, record)?;
        let isolation = args::isolation(isolation)?;
        handles::with_log(call, log, Access::Look, |open| {
            open.log.check_open()?;
            open.gets
                .with_cursor(&open.log, isolation, Offset(offset), |cursor| {
                    let found = record_at(cursor, offset)?;
                    if !needed.is_null() {
                        // SAFETY: not null, and the header requires a size_t there.
                        unsafe { needed.write_unaligned(output.bytes_needed(&found)) };
                    }
                    output.write(&found)
                })
        })
    })
}

/// The caller's memory for a record. The buffer is borrowed only after the lookup, because a table's key may be stored in it.
pub(super) struct RecordOutput {
    buf: *mut c_void,
    cap: usize,
    /// Null if the caller wants a packed buffer.
    record: *mut klog_record,
}

impl RecordOutput {
    pub(super) fn new(buf: *mut c_void, cap: usize, record: *mut klog_record) -> Result<Self> {
        buffer(buf, cap, "buf")?;
        Ok(Self { buf, cap, record })
    }

    pub(super) fn bytes_needed(&self, record: &Record<'_>) -> usize {
        if self.record.is_null() {
            return HEAD_BYTES + PackedWriter::entry_bytes(record);
        }
        record.payload_bytes()
            + align_of::<klog_header>()
            + record.headers.len() * size_of::<klog_header>()
    }

    pub(super) fn write(&self, record: &Record<'_>) -> Result<()> {
        let needed = self.bytes_needed(record);
        let cap = self.cap;
        if cap < needed {
            let text = format!("the record needs a buffer of {needed} bytes, but it has {cap}");
            return Err(Error::new(ErrorKind::BufferTooSmall, text).at_position(needed as u64));
        }
        let buffer = buffer(self.buf, needed, "buf")?;
        if self.record.is_null() {
            return pack(record, buffer);
        }
        let (payload, rest) = buffer.split_at_mut(record.payload_bytes());
        let copy = record.copy_into(payload);
        // SAFETY: every bit pattern is a klog_header.
        let (_, headers, _) = unsafe { rest.align_to_mut::<klog_header>() };
        for (place, header) in headers.iter_mut().zip(copy.headers) {
            *place = lend_header(header);
        }
        // SAFETY: not null, and the header requires a klog_record there.
        unsafe { self.record.write_unaligned(lend(&copy, headers)) };
        Ok(())
    }
}

fn pack(record: &Record<'_>, buffer: &mut [u8]) -> Result<()> {
    let writer = PackedWriter::new(buffer, record.offset.0);
    let written = writer.and_then(|mut writer| writer.push(record).then(|| writer.finish()));
    written.map(drop).ok_or_else(|| {
        Error::new(
            ErrorKind::TooLarge,
            "the record is too large for a packed buffer",
        )
    })
}
