//! A bitmap with one bit for each offset of the dirty range. A bit is set if a later record has the same key.
//!
//! The mapping phase fills it, and the copying phase reads it instead of hashing each key a second time. An unset bit never causes a
//! record to be dropped. Batches that the bitmap does not cover are looked up in the offset map.

use crate::format::batch::BatchHeader;
use crate::types::{Offset, to_usize};

/// The bitmap takes at most the offset map's memory divided by this. Keys at offsets beyond its end are hashed again.
const SHARE_OF_MAP: u64 = 32;

pub(super) struct Superseded {
    /// The offset of the first bit.
    first: Offset,
    words: Vec<u64>,
    /// The offset after the last batch that was mapped completely.
    mapped_end: Offset,
    /// The offset of the last record that was mapped.
    last_noted: Offset,
}

impl Superseded {
    /// Creates a bitmap for the offsets `first..end`, or for as many of them as its share of `map_bytes` allows.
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

    /// Notes that the record at `offset` was mapped. `replaced` is the previous offset of its key, which is now superseded.
    #[inline]
    pub(super) fn note(&mut self, offset: Offset, replaced: Option<Offset>) {
        if offset <= self.last_noted {
            // A replicated batch may repeat offsets. An offset then does not identify a record, so the bitmap is disabled.
            self.words.clear();
        }
        self.last_noted = offset;
        if let Some((word, bit)) = replaced.map(|offset| self.place(offset))
            && let Some(word) = self.words.get_mut(word)
        {
            *word |= bit;
        }
    }

    /// Notes that all records of a batch were mapped.
    pub(super) fn note_batch_end(&mut self, header: &BatchHeader) {
        self.mapped_end = header.last_offset.saturating_next();
    }

    /// Returns whether the bitmap is valid for all records of a batch. It never is for a transactional batch: as in Kafka, the mapping
    /// phase can skip one that the copying phase keeps.
    pub(super) fn covers(&self, header: &BatchHeader) -> bool {
        header.is_v2()
            && !header.attributes.is_transactional()
            && header.base_offset >= self.first
            && header.last_offset < self.mapped_end
            && self.place(header.last_offset).0 < self.words.len()
    }

    /// Returns whether the record at `offset` is superseded.
    #[inline]
    pub(super) fn contains(&self, offset: Offset) -> bool {
        let (word, bit) = self.place(offset);
        self.words.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Returns the index of the word for `offset`, and the mask of its bit.
    #[inline]
    fn place(&self, offset: Offset) -> (usize, u64) {
        let index = offset.0.wrapping_sub(self.first.0).cast_unsigned();
        (to_usize(index / 64), 1 << (index % 64))
    }
}
