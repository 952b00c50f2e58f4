//! Writes and finds the zeros at the end of a file.

use std::ops::Range;

use super::File;
use crate::error::Result;
use crate::types::to_usize;

const READ_BYTES: u64 = 64 << 10;

/// What the zeros are for. Linux caches a large write in large pages, which are faster to map, but slower
/// for small writes and syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pages {
    Small = 16 << 10,
    Large = 256 << 10,
}

pub(crate) fn write_zeros(file: &dyn File, mut range: Range<u64>, pages: Pages) -> Result<()> {
    // A `static mut` takes no space in the library's file.
    static mut ZEROS: [u8; Pages::Large as usize] = [0; _];
    let zeros = &raw const ZEROS;
    // SAFETY: nothing writes to it.
    let zeros = unsafe { &*zeros };
    while !range.is_empty() {
        let end = (range.start + 1)
            .next_multiple_of(pages as u64)
            .min(range.end);
        file.write_at(&zeros[..to_usize(end - range.start)], range.start)?;
        range.start = end;
    }
    Ok(())
}

/// The position after the last byte that is not zero. A segment may end in preallocated space.
pub fn written_end(file: &dyn File) -> Result<u64> {
    let (mut low, mut end) = (0, file.len()?);
    while end - low > READ_BYTES {
        let middle = low.midpoint(end);
        match file.written_from(middle)? {
            Some(_) => low = middle,
            None => end = middle,
        }
    }
    while end > 0 {
        let start = end.saturating_sub(READ_BYTES);
        let mut chunk = vec![0; to_usize(end - start)];
        file.read_at(&mut chunk, start)?;
        if let Some(last) = chunk.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}
