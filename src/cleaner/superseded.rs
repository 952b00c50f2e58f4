//! A bitmap with one bit for each offset of the dirty range. A bit is set if a later record has the same key.
//!
//! The mapping phase fills it while it stores each key's latest offset in the offset map. The copying phase then reads a bit instead of
//! hashing each key a second time. For a batch that the bitmap does not cover, it looks the keys up in the offset map. An unset bit never
//! causes a record to be dropped.

use crate::format::batch::BatchHeader;
use crate::types::{Offset, to_usize};

/// The bitmap takes at most 1/32 as much memory as the offset map. If that is too little, it covers only the start of the dirty range.
const MAP_BYTES_DIVISOR: u64 = 32;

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
        // A word has 64 bits and takes 8 bytes.
        let words = end
            .0
            .abs_diff(first.0)
            .div_ceil(64)
            .min((map_bytes / MAP_BYTES_DIVISOR).div_ceil(8));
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
            // The offsets did not increase, which can happen inside a replicated batch. A bit could then stand for two records, so disable
            // the bitmap. Once `words` is empty, `covers` is false for every batch.
            self.words.clear();
        }
        self.last_noted = offset;
        if let Some((word, bit)) = replaced.map(|offset| self.word_and_mask(offset))
            && let Some(word) = self.words.get_mut(word)
        {
            *word |= bit;
        }
    }

    /// Notes that all records of a batch were mapped.
    pub(super) fn note_batch_end(&mut self, header: &BatchHeader) {
        self.mapped_end = header.last_offset.saturating_next();
    }

    /// Returns whether the bitmap is valid for all records of a batch. That requires all of the following:
    /// - The batch has magic 2, because an older header lacks the base offset.
    /// - It is not transactional. Like Kafka, the mapping phase can mistake a committed batch for an aborted one and skip it
    ///   (tests/spec/cleaner.md 5.9). The bits of that batch then stay unset, even if later records supersede its records.
    /// - It is within the mapped range, `first..mapped_end`.
    /// - The bitmap is long enough to have a bit for its last offset.
    pub(super) fn covers(&self, header: &BatchHeader) -> bool {
        header.is_v2()
            && !header.attributes.is_transactional()
            && header.base_offset >= self.first
            && header.last_offset < self.mapped_end
            && self.word_and_mask(header.last_offset).0 < self.words.len()
    }

    /// Returns whether the record at `offset` is superseded.
    #[inline]
    pub(super) fn contains(&self, offset: Offset) -> bool {
        let (word, bit) = self.word_and_mask(offset);
        self.words.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Returns the index of the word for `offset`, and the mask of its bit.
    #[inline]
    fn word_and_mask(&self, offset: Offset) -> (usize, u64) {
        // An offset below `first` wraps around to an index beyond the end of the bitmap.
        let index = offset.0.wrapping_sub(self.first.0).cast_unsigned();
        (to_usize(index / 64), 1 << (index % 64))
    }
}
