//! The entries that an index file had when it was opened. They have `N` bytes each.
//!
//! A small file is read into memory. Of a large one only the last two entries are read at first. They are enough to load a log, append
//! to it, read its end and apply retention. Any other search goes to the file's [pages](super::index_pages).

use std::sync::Arc;

use super::entries::Around;
use super::index_pages::{EntryCheck, IndexPages, read_exact};
use crate::error::Result;
use crate::io::File;
use crate::io::sync::RwLock;
use crate::types::to_usize;

/// A file up to this size is read into memory, which saves its descriptor.
pub(super) const READ_WHOLE_BYTES: usize = 4096;

/// The loaded entries of one index. A clone shares a large file with its original.
#[derive(Clone, Debug)]
pub(super) enum IndexFile<const N: usize> {
    InMemory(Box<[[u8; N]]>),
    Large(Arc<Large<N>>),
}

/// An index file that is too large to be read into memory when it is opened.
#[derive(Debug)]
pub(super) struct Large<const N: usize> {
    count: usize,
    /// The last two entries.
    tail: [[u8; N]; 2],
    source: RwLock<Source<N>>,
}

/// Where all entries of a large file are. Each source ends with [`Large::tail`]'s last entry.
#[derive(Debug)]
enum Source<const N: usize> {
    File(IndexPages<N>),
    /// The file is damaged, or is being removed.
    Memory(Vec<[u8; N]>),
}

impl<const N: usize> IndexFile<N> {
    pub(super) fn in_memory(encoded: &[u8]) -> Self {
        Self::InMemory(encoded.as_chunks().0.into())
    }

    /// Returns `None` if the file ends in a partial entry, or if `check` rejects the entries that are read now.
    pub(super) fn open(file: &Arc<dyn File>, check: EntryCheck) -> Result<Option<Self>> {
        let len = to_usize(file.len()?);
        if !len.is_multiple_of(N) {
            return Ok(None);
        }
        let count = len / N;
        if len <= READ_WHOLE_BYTES {
            let mut entries = vec![[0; N]; count];
            read_exact(&**file, entries.as_flattened_mut(), 0)?;
            let is_sane = check.accepts(entries.as_flattened());
            return Ok(is_sane.then(|| Self::InMemory(entries.into())));
        }
        let mut tail = [[0; N]; 2];
        read_exact(&**file, tail.as_flattened_mut(), len - 2 * N)?;
        if !check.accepts(tail.as_flattened()) {
            return Ok(None);
        }
        let pages = IndexPages::new(Arc::clone(file), count, tail[1], check);
        Ok(Some(Self::Large(Arc::new(Large {
            count,
            tail,
            source: RwLock::new(Source::File(pages)),
        }))))
    }

    /// Returns the number of entries that the file had.
    #[inline]
    pub(super) fn count(&self) -> usize {
        match self {
            Self::InMemory(entries) => entries.len(),
            Self::Large(large) => large.count,
        }
    }

    pub(super) fn last(&self) -> Option<[u8; N]> {
        match self {
            Self::InMemory(entries) => entries.last().copied(),
            Self::Large(large) => Some(large.tail[1]),
        }
    }

    /// Searches the index. The entries that satisfy `is_before` must precede all others.
    pub(super) fn around(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        let source;
        let entries: &[_] = match self {
            Self::InMemory(entries) => entries,
            // The result is among the last two entries, so the file need not be read.
            Self::Large(large) if is_before(&large.tail[0]) => &large.tail,
            Self::Large(large) => {
                source = large.source.read();
                match &*source {
                    Source::File(pages) => return pages.around(is_before),
                    Source::Memory(entries) => entries,
                }
            }
        };
        Ok(Around::search_slice(entries, &is_before))
    }

    /// Returns the last entry that satisfies `is_before`, without any check of the file.
    pub(super) fn unchecked_floor(
        &self,
        is_before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<Option<[u8; N]>> {
        if let Self::Large(large) = self
            && !is_before(&large.tail[0])
            && let Source::File(pages) = &*large.source.read()
        {
            return Ok(pages.unchecked_floor(is_before)?.map(|(_, entry)| entry));
        }
        Ok(self.around(is_before)?.before)
    }

    /// Fails with CORRUPT_INDEX unless all entries are in order. Those in memory were checked when they were read.
    pub(super) fn check_order(&self) -> Result<()> {
        if let Self::Large(large) = self
            && let Source::File(pages) = &*large.source.read()
        {
            return pages.check_file();
        }
        Ok(())
    }

    /// Returns a copy of all entries.
    pub(super) fn to_vec(&self) -> Result<Vec<[u8; N]>> {
        match self {
            Self::InMemory(entries) => Ok(entries.to_vec()),
            Self::Large(large) => match &*large.source.read() {
                Source::File(pages) => pages.to_vec(),
                Source::Memory(entries) => Ok(entries.clone()),
            },
        }
    }

    /// Returns whether searches may read the file.
    pub(super) fn uses_file(&self) -> bool {
        matches!(self, Self::Large(large) if matches!(*large.source.read(), Source::File(_)))
    }

    /// Returns whether [`Self::replace`] has taken the place of the file.
    pub(super) fn is_replaced(&self) -> bool {
        matches!(self, Self::Large(_)) && !self.uses_file()
    }

    /// Closes a large file, and uses these valid `entries` of the same segment instead. The last entry stays, because it was checked
    /// against the log, and because a writer may have added others after it. Entries that cannot precede it are dropped.
    pub(super) fn replace(&self, mut entries: Vec<[u8; N]>, check: EntryCheck) {
        let Self::Large(large) = self else { return };
        let last = large.tail[1];
        entries.retain(|entry| check.accepts([*entry, last].as_flattened()));
        entries.push(last);
        *large.source.write() = Source::Memory(entries);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::error::ErrorKind;
    use crate::io::{FileSystem, OpenMode, SimFs};
    use crate::types::Offset;

    fn file_of(entries: &[[u8; 8]]) -> Arc<dyn File> {
        let file = SimFs::new().open(Path::new("/index"), OpenMode::Create);
        let file = file.unwrap();
        file.write_at(entries.as_flattened(), 0).unwrap();
        file
    }

    /// Returns `count` entries in increasing order.
    fn rising(count: u64) -> Vec<[u8; 8]> {
        (1..=count).map(u64::to_be_bytes).collect()
    }

    fn open(file: &Arc<dyn File>) -> Option<IndexFile<8>> {
        let check = EntryCheck {
            is_sane: |bytes, _, _| bytes.as_chunks::<8>().0.is_sorted_by(|a, b| a < b),
            base_offset: Offset::ZERO,
            log_bytes: 0,
        };
        IndexFile::open(file, check).unwrap()
    }

    #[test]
    fn a_paged_search_matches_a_search_in_memory() {
        // 513 entries are the fewest that are not read whole. The next counts end the file around a page boundary.
        for count in [513, 761, 762, 763, 764, 765, 1500] {
            let entries = rising(count);
            let index = open(&file_of(&entries)).unwrap();
            assert!(index.uses_file());
            assert_eq!(index.to_vec().unwrap(), entries);
            for target in 0..count + 3 {
                let is_before = |entry: &[u8; 8]| *entry < target.to_be_bytes();
                let whole = Around::search_slice(&entries, is_before);
                assert_eq!(index.around(is_before).unwrap(), whole, "{count} {target}");
                assert_eq!(index.unchecked_floor(is_before).unwrap(), whole.before);
            }
        }
    }

    #[test]
    fn the_first_searches_of_a_long_file_match_a_search_in_memory() {
        let entries = rising(20_000);
        let file = file_of(&entries);
        // Around the ends of the file, and around the boundaries of its pages.
        for target in (0..600).chain(19_400..20_003) {
            let is_before = |entry: &[u8; 8]| *entry < u64::to_be_bytes(target);
            let found = open(&file).unwrap().around(is_before).unwrap();
            assert_eq!(found, Around::search_slice(&entries, is_before), "{target}");
        }
    }

    #[test]
    fn disorder_in_a_long_file_fails_a_first_search_near_it_and_a_later_one_anywhere() {
        let mut entries = rising(20_000);
        entries[100] = entries[99];
        let file = file_of(&entries);
        let search =
            |index: &IndexFile<8>, target: u64| index.around(|entry| *entry < target.to_be_bytes());
        let error = search(&open(&file).unwrap(), 50).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::CorruptIndex);
        let index = open(&file).unwrap();
        let failure = (0..20).position(|_| search(&index, 15_000).is_err());
        assert_eq!(failure, Some(8));
        assert!(open(&file).unwrap().check_order().is_err());
    }

    #[test]
    fn an_entry_out_of_order_is_rejected_at_any_position() {
        for at in 1..770 {
            let mut entries = rising(770);
            entries[at] = entries[at - 1];
            let opened = open(&file_of(&entries));
            assert_eq!(opened.is_none(), at == 769);
            if let Some(index) = opened {
                let error = index.around(|_| false).unwrap_err();
                assert_eq!(error.kind(), ErrorKind::CorruptIndex, "{at}");
            }
        }
    }

    #[test]
    fn a_search_fails_if_the_file_was_changed_or_truncated_after_its_check() {
        let file = file_of(&rising(1000));
        let index = open(&file).unwrap();
        index.around(|_| false).unwrap();
        // Change the first entry, and truncate the last one.
        file.write_at(&[9], 7).unwrap();
        file.set_len(7992).unwrap();
        // These two searches read the first and the last page.
        for target in [0, 990].map(u64::to_be_bytes) {
            let error = index.around(|entry| *entry < target).unwrap_err();
            assert!(error.is_changed_meanwhile(), "{error}");
        }
    }
}
