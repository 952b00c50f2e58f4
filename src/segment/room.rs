//! The room of a preallocated segment, which is filled with zeros a little ahead of the appends.
//!
//! `preallocate` only sets a length, as in Kafka: all of it is a hole, and each append has the file system find pages and blocks
//! for its few bytes. One large write finds them at half the cost, and a sync of bytes that have their blocks writes no journal.
//! No byte and no length of the file changes by it.

use std::ops::Range;

use crate::error::Result;
use crate::io::File;
use crate::types::to_usize;

/// How much is filled at a time, from a multiple of it on.
const STEP_BYTES: u64 = 256 * 1024;
/// A segment with less takes no more of the disk than it holds: of thousands of logs most may stay small.
const BUSY_BYTES: u64 = 16 * 1024;

/// What is still a hole of a file; nothing of one that is not preallocated, or was cut.
#[derive(Debug, Default)]
pub(super) struct Room {
    hole: Range<u64>,
    /// The file has its blocks up to this position, even if it is not preallocated.
    reserved: u64,
}

impl Room {
    pub(super) fn of_bytes(bytes: u64) -> Self {
        Self {
            hole: 0..bytes,
            reserved: 0,
        }
    }

    /// Takes the space for a write. If `may_exceed`, a busy segment takes more, for the writes that follow.
    pub(super) fn reserve(
        &mut self,
        file: &dyn File,
        write: &Range<u64>,
        may_exceed: bool,
    ) -> Result<()> {
        let from = self.reserved.max(self.hole.start).max(write.start);
        if from >= write.end {
            return Ok(());
        }
        let mut fill = |end: u64| {
            file.write_at(&vec![0; to_usize(end - from)], from)
                .map(|()| self.reserved = end)
        };
        let step = (write.start / 4).next_power_of_two().min(STEP_BYTES);
        if may_exceed && write.start >= BUSY_BYTES {
            match fill(write.end.next_multiple_of(step)) {
                Err(e) if e.is_no_space() => file.set_len(from)?,
                filled => return filled,
            }
        }
        fill(write.end)
    }

    /// Before these bytes are written, which lie behind all that count.
    pub(super) fn prepare(&mut self, file: &dyn File, write: &Range<u64>) {
        let Some(zeros) = to_fill(&self.hole, write) else {
            return;
        };
        self.hole.start = zeros.end;
        let filled = file.write_at(&vec![0; to_usize(zeros.end - zeros.start)], zeros.start);
        if filled.is_err() {
            // A disk that is too full for this may have room for the append, whose own write tells.
            *self = Self::default();
        }
    }
}

/// What is filled of a hole before a write. Nothing for one that is large enough by itself.
fn to_fill(hole: &Range<u64>, write: &Range<u64>) -> Option<Range<u64>> {
    let end = write.end.next_multiple_of(STEP_BYTES).min(hole.end);
    let is_worth_it = write.start >= BUSY_BYTES && write.end - write.start < STEP_BYTES / 4;
    Some(hole.start.max(write.start)..end).filter(|zeros| is_worth_it && !zeros.is_empty())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::io::sim::{Fault, OpKind};
    use crate::io::{FileSystem, OpenMode, SimFs, read_file};

    fn preallocated(bytes: u64) -> (SimFs, Arc<dyn File>, Room) {
        let disk = SimFs::new();
        let file = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
        file.set_len(bytes).unwrap();
        (disk, file, Room::of_bytes(bytes))
    }

    proptest! {
        #[test]
        fn no_byte_and_no_length_changes_and_nothing_is_filled_twice(
            len in prop_oneof![Just(0), 0..4 * STEP_BYTES],
            sizes in proptest::collection::vec(prop_oneof![9 => 1u64..30_000, 1 => 1..2 * STEP_BYTES], 1..50),
        ) {
            let (disk, file, mut room) = preallocated(len);
            let (mut end, mut fills) = (0, 0);
            for size in sizes {
                let before = disk.counts().writes;
                room.prepare(&*file, &(end..end + size));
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
    fn a_disk_that_is_too_full_for_zeros_is_not_asked_again() {
        let (disk, file, mut room) = preallocated(4 * STEP_BYTES);
        disk.inject(Fault::once(OpKind::Write, "/f", libc::ENOSPC));
        room.prepare(&*file, &(BUSY_BYTES..BUSY_BYTES + 1));
        let writes = disk.counts().writes;
        room.prepare(&*file, &(STEP_BYTES..STEP_BYTES + 1));
        assert_eq!(disk.counts().writes, writes);
    }
}
