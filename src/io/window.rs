//! Writes to a file through a mapping of the part around the last write (`klog.append.mmap`).

use std::fs;
use std::ops::Range;
use std::sync::atomic::{Ordering, fence};

use memmap2::{MmapOptions, MmapRaw};

use super::mapping::MAPPINGS;
use super::permit::Permit;
use super::platform::SYNC_COVERS_MAPPINGS;
use super::revoked::RevokedInChild;
use crate::types::to_usize;

/// The size of a mapping. It may reach beyond the end of the file, where it is not touched.
const WINDOW_BYTES: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Window {
    range: Range<u64>,
    /// `None` if the range could not be mapped.
    map: Option<(RevokedInChild<MmapRaw>, Permit)>,
}

impl Window {
    /// As [`super::File::write_mapped`]. Returns false if the caller must write the bytes itself.
    #[inline]
    pub(super) fn write(
        &mut self,
        file: &fs::File,
        buf: &[u8],
        position: u64,
        last: Range<usize>,
    ) -> bool {
        if !self.range.contains(&position) {
            self.move_to(file, position);
        }
        let fits = buf.len() as u64 <= self.range.end - position;
        let Some((map, _)) = self
            .map
            .as_ref()
            .filter(|(map, _)| fits && !map.is_revoked())
        else {
            return false;
        };
        let start = to_usize(position - self.range.start);
        let copy = |part: Range<usize>| {
            let (at, bytes) = (start + part.start, &buf[part]);
            // SAFETY: all of `buf` fits in the mapping from `start` on, and no reference to this mapping's memory exists.
            unsafe {
                let to = map.as_mut_ptr().add(at);
                to.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
            }
        };
        copy(0..last.start);
        copy(last.end..buf.len());
        // Pairs with the reads of other processes.
        fence(Ordering::Release);
        copy(last);
        true
    }

    #[cold]
    fn move_to(&mut self, file: &fs::File, position: u64) {
        let start = position - position % WINDOW_BYTES;
        (self.range, self.map) = (start..start + WINDOW_BYTES, None);
        let permit = MAPPINGS.take().filter(|_| SYNC_COVERS_MAPPINGS);
        self.map = permit.and_then(|permit| {
            let mut options = MmapOptions::new();
            options.offset(start).len(to_usize(WINDOW_BYTES));
            let map = RevokedInChild::new(|| options.map_raw(file));
            Some((map.ok()?, permit))
        });
    }
}
