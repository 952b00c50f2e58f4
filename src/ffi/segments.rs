//! Lists the segments of a log.

use std::os::unix::ffi::OsStrExt;

use super::args::{buffer, check_required};
use super::guard::guard;
use super::handles::{self, Access};
use super::types::{klog_error, klog_log, klog_segment, klog_status};
use crate::error::{Error, ErrorKind};
use crate::log::SegmentInfo;

/// Lists the log's segments as of one moment, by ascending offset. buf receives *count entries, followed by their paths,
/// so cap and *needed are in bytes. If cap is less than *needed, returns KLOG_ERR_BUFFER_TOO_SMALL. The log may roll
/// before the next call, so repeat until the list fits.
///
/// Retention, compaction, a truncation or a move may change the files afterwards. klog_clean_pause prevents the first
/// two, and klog_flush makes the files durable.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O), and waits for the log's append lock. buf may be null
/// with cap 0; count is required; needed and err are nullable.
///
/// # Safety
///
/// Each pointer that is not null must be valid for writing; buf for cap bytes.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_segments(
    log: klog_log,
    buf: *mut klog_segment,
    cap: usize,
    count: *mut usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_segments", err, |call| {
        check_required(count, "count")?;
        // SAFETY: not null, and the header requires a size_t there.
        unsafe { count.write_unaligned(0) };
        let output = buffer(buf.cast(), cap, "buf")?;
        let segments = handles::with_log(call, log, Access::Look, |open| open.log.segment_infos())?;
        let path_bytes = |segment: &SegmentInfo| segment.path.as_os_str().len() + 1;
        let entry_bytes = segments.len() * size_of::<klog_segment>();
        let total = entry_bytes + segments.iter().map(path_bytes).sum::<usize>();
        if !needed.is_null() {
            // SAFETY: not null, and the header requires a size_t there.
            unsafe { needed.write_unaligned(total) };
        }
        if cap < total {
            let text =
                format!("the list of segments needs a buffer of {total} bytes, but it has {cap}");
            return Err(Error::new(ErrorKind::BufferTooSmall, text).at_position(total as u64));
        }
        let (entries, mut paths) = output.split_at_mut(entry_bytes);
        for (place, segment) in entries
            .chunks_exact_mut(size_of::<klog_segment>())
            .zip(&segments)
        {
            let (path, rest) = paths.split_at_mut(path_bytes(segment));
            paths = rest;
            let entry = to_entry(segment, path);
            let place = place.as_mut_ptr();
            // SAFETY: `place` has the size of a klog_segment.
            unsafe { place.cast::<klog_segment>().write_unaligned(entry) };
        }
        // SAFETY: as above.
        unsafe { count.write_unaligned(segments.len()) };
        Ok(())
    })
}

/// Converts a segment, and copies its path and a NUL into `path`, which has exactly that size.
fn to_entry(segment: &SegmentInfo, path: &mut [u8]) -> klog_segment {
    let text = segment.path.as_os_str().as_bytes();
    let (place, nul) = path.split_at_mut(text.len());
    place.copy_from_slice(text);
    nul.fill(0);
    klog_segment {
        base_offset: segment.base_offset.0,
        end_offset: segment.end_offset.0,
        bytes: segment.bytes,
        max_timestamp_ms: segment.max_timestamp.map_or(-1, |time| time.0),
        path: path.as_ptr().cast(),
        path_len: text.len() as u64,
        is_active: u32::from(segment.is_active),
        reserved0: 0,
        reserved: [0; 2],
    }
}
