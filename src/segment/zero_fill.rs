//! Writes zeros after the last batch of the active segment, so that later appends need not allocate blocks or extend the file.
//!
//! As in Kafka, `preallocate` only sets the file length, which leaves a hole. That hole is filled in large steps, which is cheaper than
//! allocating a block for each append. Zeros are only written after the last batch.
//!
//! [`ZeroFill::prepare`] does that before an append. The writer can also ask for a range of zeros directly, with or without
//! `preallocate` ([`ZeroFill::fill`], [`ZeroFill::try_fill`]).

use std::ops::Range;

use crate::error::Result;
use crate::io::{File, Pages, file_size_limit, write_zeros};

/// A preallocated file is filled up to the next multiple of this size.
const STEP_BYTES: u64 = 256 * 1024;
/// A preallocated file is filled only once its batches reach this size. Among thousands of logs most may stay small, and they should
/// take no more disk space than their batches.
const FILL_FROM_BYTES: u64 = 16 * 1024;

/// Tracks how far a segment file has been filled with zeros.
#[derive(Debug, Default)]
pub(super) struct ZeroFill {
    /// The file length that `preallocate` has set, or 0 if the hole is not to be filled.
    preallocated: u64,
    /// The position at which the written zeros end.
    filled: u64,
    /// Filling up to this position failed for lack of space, and is not tried again.
    failed_upto: u64,
}

impl ZeroFill {
    pub(super) fn preallocated(preallocated: u64) -> Self {
        Self {
            preallocated,
            ..Self::default()
        }
    }

    pub(super) fn filled(&self) -> u64 {
        self.filled
    }

    /// Fills the part of a range that has not been filled yet. The range must not overlap a batch. `pages` sets the size of each write.
    pub(super) fn fill(&mut self, file: &dyn File, zeros: Range<u64>, pages: Pages) -> Result<()> {
        write_zeros(file, zeros.start.max(self.filled)..zeros.end, pages)?;
        self.filled = self.filled.max(zeros.end);
        Ok(())
    }

    /// As [`Self::fill`], but a lack of space is not an error. The file is then truncated to remove any zeros that this call wrote.
    /// Does nothing if the range has failed before, or exceeds the process's file size limit.
    pub(super) fn try_fill(
        &mut self,
        file: &dyn File,
        zeros: Range<u64>,
        pages: Pages,
    ) -> Result<()> {
        if zeros.end <= self.failed_upto || zeros.end > file_size_limit() {
            return Ok(());
        }
        match self.fill(file, zeros.clone(), pages) {
            Err(e) if e.is_no_space() => {
                // Do not retry this range, and stop `prepare` from filling. Keep the batches and the zeros of earlier calls.
                self.failed_upto = zeros.end;
                self.preallocated = 0;
                file.set_len(zeros.start.max(self.filled))
            }
            filled => filled,
        }
    }

    /// Called before an append writes the positions `write`. Fills a preallocated file up to the next multiple of [`STEP_BYTES`], if the
    /// append would otherwise write into the hole.
    #[inline]
    pub(super) fn prepare(&mut self, file: &dyn File, write: &Range<u64>) {
        // Do nothing if the write ends beyond the hole or within the written zeros, or if the segment is still small. A large write
        // needs no zeros either, because it allocates many blocks at once.
        if write.end > self.preallocated
            || write.end <= self.filled
            || write.start < FILL_FROM_BYTES
            || write.end - write.start >= STEP_BYTES / 4
        {
            return;
        }
        let end = write
            .end
            .next_multiple_of(STEP_BYTES)
            .min(self.preallocated);
        debug_assert!(end >= write.end, "the zeros must cover the write");
        if self.fill(file, write.start..end, Pages::Large).is_err() {
            // Stop filling this file, and ignore the error. A disk that is too full for the zeros may still have space for the append.
            // If not, the append's own write fails.
            self.preallocated = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::io::sim::{Fault, OpKind};
    use crate::io::{FileSystem, OpenMode, SimFs, read_file};
    use crate::types::to_usize;

    fn preallocated(bytes: u64) -> (SimFs, Arc<dyn File>, ZeroFill) {
        let disk = SimFs::new();
        let file = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
        file.set_len(bytes).unwrap();
        (disk, file, ZeroFill::preallocated(bytes))
    }

    proptest! {
        #[test]
        fn filling_preserves_the_content_and_length_and_writes_each_step_once(
            len in prop_oneof![Just(0), 0..4 * STEP_BYTES],
            sizes in proptest::collection::vec(prop_oneof![9 => 1u64..30_000, 1 => 1..2 * STEP_BYTES], 1..50),
        ) {
            // `len` is the preallocated length, and `sizes` are those of the appends. Each append writes bytes with the value 7.
            let (disk, file, mut zero_fill) = preallocated(len);
            let (mut end, mut fills) = (0, 0);
            for size in sizes {
                let before = disk.counts().writes;
                zero_fill.prepare(&*file, &(end..end + size));
                fills += disk.counts().writes - before;
                file.write_at(&vec![7; to_usize(size)], end).unwrap();
                end += size;
            }
            let mut expected = vec![7; to_usize(end)];
            expected.resize(to_usize(end.max(len)), 0);
            prop_assert!(read_file(&disk, Path::new("/f")).unwrap() == Some(expected));
            prop_assert!(fills <= end.min(len).div_ceil(STEP_BYTES));
        }
    }

    #[test]
    fn filling_is_not_retried_after_the_disk_was_full() {
        let (disk, file, mut zero_fill) = preallocated(4 * STEP_BYTES);
        disk.inject(Fault::once(OpKind::Write, "/f", libc::ENOSPC));
        zero_fill.prepare(&*file, &(FILL_FROM_BYTES..FILL_FROM_BYTES + 1));
        let writes = disk.counts().writes;
        zero_fill.prepare(&*file, &(STEP_BYTES..STEP_BYTES + 1));
        assert_eq!(disk.counts().writes, writes);
    }
}
