//! Brings an index file of a growing segment up to date. Normally that only appends the new entries.

use super::Segment;
use super::entries::Entries;
use super::index_file::READ_WHOLE_BYTES;
use crate::error::Result;
use crate::format::names::SegmentFileKind;
use crate::io::OpenMode;
use crate::types::to_usize;

/// How much of an index is known to be in its file; by default nothing. Every log has two of these, so the fields are small.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StoredIndex {
    /// The length of the valid start of the file. Unless it is 0, these bytes hold all entries that were loaded from the file, and then
    /// `added` newer ones.
    bytes: u32,
    /// How many of the entries that were added since loading are in the file.
    added: u32,
    /// Whether the file was rewritten after a search had found it unusable.
    is_repaired: bool,
}

impl StoredIndex {
    /// Describes the file from which `entries` were just loaded.
    pub(super) fn of<const N: usize>(entries: &Entries<N>) -> Self {
        Self::new(entries.loaded().count() * N, 0, false)
    }

    /// Describes a file with `bytes` valid bytes. If a number overflows its field, as in no valid index, nothing counts as stored.
    fn new(bytes: usize, added: usize, is_repaired: bool) -> Self {
        match (bytes.try_into(), added.try_into()) {
            (Ok(bytes), Ok(added)) => Self {
                bytes,
                added,
                is_repaired,
            },
            _ => Self::default(),
        }
    }

    /// Whether the whole file must be rewritten: its loaded entries were replaced with ones in memory, and it was not rewritten since.
    pub(super) fn needs_repair<const N: usize>(&self, entries: &Entries<N>) -> bool {
        !self.is_repaired && entries.loaded().is_replaced()
    }

    /// Whether the file is too large to be read into memory when it is opened.
    pub(super) fn is_large(&self) -> bool {
        self.bytes as usize > READ_WHOLE_BYTES
    }
}

/// The content that an index file must have.
pub(super) struct IndexWrite<'e, const N: usize> {
    pub(super) kind: SegmentFileKind,
    pub(super) entries: &'e Entries<N>,
    /// The entry that ends the time index of a closed segment. It does not count as stored: if appends continue, another entry takes
    /// its place.
    pub(super) final_entry: Option<[u8; N]>,
}

impl<const N: usize> IndexWrite<'_, N> {
    /// Writes the entries that `stored` lacks, and updates it. Sets `has_written` before it changes the file.
    pub(super) fn run(
        self,
        segment: &Segment,
        stored: &mut StoredIndex,
        has_written: &mut bool,
    ) -> Result<()> {
        let file = segment
            .fs
            .open(&segment.path(self.kind), OpenMode::Create)?;
        let len = to_usize(file.len()?);
        let needs_repair = stored.needs_repair(self.entries);
        // A file that is too short may have been deleted to free space on a full disk.
        if needs_repair || len < stored.bytes as usize {
            stored.bytes = 0;
        }
        let from = stored.bytes as usize;
        let mut missing = if from == 0 {
            // If the loaded entries cannot be read, `with_indexes` derives them.
            segment.with_indexes(|_| self.entries.to_vec())?
        } else {
            self.entries.added_after(stored.added as usize)
        };
        let valid_bytes = from + missing.len() * N;
        missing.extend(self.final_entry);
        let end = from + missing.len() * N;
        if len > end {
            *has_written = true;
            file.set_len(end as u64)?;
        }
        if !missing.is_empty() {
            *has_written = true;
            file.write_at(missing.as_flattened(), from as u64)?;
        }
        let is_repaired = stored.is_repaired || needs_repair;
        *stored = StoredIndex::new(valid_bytes, self.entries.added_count(), is_repaired);
        Ok(())
    }
}
