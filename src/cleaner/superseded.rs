//! One bit for each offset of the dirty range: whether a later record has the same key. The copy phase reads it instead of
//! hashing each key a second time. An unset bit keeps the record.

use crate::format::batch::BatchHeader;
use crate::types::{Offset, to_usize};

/// The bitmap may add this fraction to the memory of the offset map. Keys at offsets beyond it are hashed again.
const SHARE_OF_MAP: u64 = 32;

pub(super) struct Superseded {
    first: Offset,
    words: Vec<u64>,
    /// The offset after the last batch that was mapped completely.
    mapped_end: Offset,
    last_noted: Offset,
}

impl Superseded {
    /// For the offsets from `first` to before `end`.
    pub(super) fn new(first: Offset, end: Offset, map_bytes: u64) -> Self {
        let words = end
            .0
            .abs_diff(first.0)
            .div_ceil(64)
            .min((map_bytes / SHARE_OF_MAP).div_ceil(8));
        Self {
            first,
            words: vec![0; to_usize(words)],
            mapped_end: first,
            last_noted: Offset::NONE,
        }
    }

    /// Notes that the record at `offset` took the place of `replaced` in the offset map.
    #[inline]
    pub(super) fn note(&mut self, offset: Offset, replaced: Option<Offset>) {
        if offset <= self.last_noted {
            // A replicated batch may repeat offsets, which then do not identify records.
            self.words.clear();
        }
        self.last_noted = offset;
        if let Some((word, bit)) = replaced.map(|offset| self.place(offset))
            && let Some(word) = self.words.get_mut(word)
        {
            *word |= bit;
        }
    }

    pub(super) fn note_batch_end(&mut self, header: &BatchHeader) {
        self.mapped_end = header.last_offset.saturating_next();
    }

    /// Whether the bitmap answers for the records of a batch. As in Kafka, the mapping phase can skip a transactional
    /// batch that the copy phase keeps.
    pub(super) fn covers(&self, header: &BatchHeader) -> bool {
        header.is_v2()
            && !header.attributes.is_transactional()
            && header.base_offset >= self.first
            && header.last_offset < self.mapped_end
            && self.place(header.last_offset).0 < self.words.len()
    }

    #[inline]
    pub(super) fn contains(&self, offset: Offset) -> bool {
        let (word, bit) = self.place(offset);
        self.words.get(word).is_some_and(|word| word & bit != 0)
    }

    #[inline]
    fn place(&self, offset: Offset) -> (usize, u64) {
        let index = offset.0.wrapping_sub(self.first.0).cast_unsigned();
        (to_usize(index / 64), 1 << (index % 64))
    }
}
