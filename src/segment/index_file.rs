//! An index file of a closed segment. Its entries have `N` bytes each, and their order is checked when the file is opened.
//!
//! A small file is read into memory, and a large one is mapped. Inspection tools, read-only logs and `KLOG_OPEN_NO_MMAP` use no
//! mappings. For them a large file is divided into *pages* of 256 entries. Only the first entry of each page stays in memory, and a
//! search reads one page. A process that reads a terabyte therefore does not need all its indexes in memory. See
//! docs/reference/c-abi.md.

use std::sync::Arc;

use super::entries::Around;
use crate::error::{Error, ErrorKind, Result};
use crate::format::crc::crc32c;
use crate::io::{File, Mapping};
use crate::types::to_usize;

/// A file up to this size is read into memory. A mapping would take more memory, and a file descriptor.
const READ_WHOLE_BYTES: u64 = 4096;
/// The number of entries in a page.
const PAGE_ENTRIES: usize = 256;
/// A page is read together with the first two entries of the next page. A search returns the last entry that satisfies its predicate
/// and the two entries after it ([`Around`]), and those two may be in the next page.
const READ_ENTRIES: usize = PAGE_ENTRIES + 2;

/// The entries of an index that no longer grows.
#[derive(Debug)]
pub(super) enum IndexFile<const N: usize> {
    /// All entries are in memory.
    InMemory(Vec<u8>),
    /// The file is mapped. It stays open so that its length can be checked.
    Mapped(Mapping, Arc<dyn File>),
    /// The file is read one page at a time.
    Paged(Box<Paged<N>>),
}

impl<const N: usize> IndexFile<N> {
    /// Returns `None` unless the file consists of whole entries and `is_sane` accepts all of them. For a paged file, `is_sane` is called
    /// for each page and the start of the next, so that it also checks the order between pages.
    pub(super) fn open(
        file: Arc<dyn File>,
        is_sane: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Self>> {
        let len = file.len()?;
        if !len.is_multiple_of(N as u64) {
            return Ok(None);
        }
        if len <= READ_WHOLE_BYTES {
            let mut bytes = vec![0; to_usize(len)];
            let read = file.read_at(&mut bytes, 0)?;
            bytes.truncate(read);
            return Ok(is_sane(&bytes).then_some(Self::InMemory(bytes)));
        }
        // `map` returns `None` if this file system uses no mappings.
        let Some(mapping) = file.map(len)? else {
            let paged = Paged::open(file, to_usize(len) / N, is_sane)?;
            return Ok(paged.map(|paged| Self::Paged(Box::new(paged))));
        };
        Ok(is_sane(still_mapped(&mapping, &*file)?).then_some(Self::Mapped(mapping, file)))
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Self::InMemory(bytes) => bytes.len() / N,
            Self::Mapped(mapping, _) => mapping.len() / N,
            Self::Paged(paged) => paged.count,
        }
    }

    /// Searches the index. The entries that satisfy `is_before` must precede all others.
    pub(super) fn around(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        let bytes = match self {
            Self::InMemory(bytes) => bytes,
            Self::Mapped(mapping, file) => still_mapped(mapping, &**file)?,
            Self::Paged(paged) => return paged.around(is_before),
        };
        Ok(Around::within(bytes.as_chunks().0, is_before))
    }

    /// A copy of all entries.
    pub(super) fn to_vec(&self) -> Result<Vec<[u8; N]>> {
        let bytes = match self {
            Self::InMemory(bytes) => bytes,
            Self::Mapped(mapping, file) => still_mapped(mapping, &**file)?,
            Self::Paged(paged) => return paged.to_vec(),
        };
        Ok(bytes.as_chunks().0.to_vec())
    }
}

/// Returns the mapped bytes after checking that the file is still long enough. Another process may have truncated it, and touching a
/// page beyond its end would kill this process with SIGBUS (tests/spec/hard-cases.md HC42 (b)). The check is skipped if the user has
/// accepted the risk of SIGBUS ([`File::trusts_mappings`]).
fn still_mapped<'m>(mapping: &'m Mapping, file: &dyn File) -> Result<&'m [u8]> {
    if file.trusts_mappings() || file.len()? >= mapping.len() as u64 {
        return Ok(mapping);
    }
    Err(Error::new(
        ErrorKind::CorruptIndex,
        format!(
            "an index file of {} bytes was cut by someone else while it was in use",
            mapping.len()
        ),
    ))
}

/// An index file that is read one page at a time. A read returns the entries that the file had when it was opened, or fails with an
/// error for which [`Error::is_changed_meanwhile`] is true.
#[derive(Debug)]
pub(super) struct Paged<const N: usize> {
    file: Arc<dyn File>,
    /// The number of entries in the file.
    count: usize,
    pages: Vec<Page<N>>,
}

#[derive(Debug)]
struct Page<const N: usize> {
    first: [u8; N],
    /// The CRC of the page when it was checked. The process that writes the log may rewrite the file, and only this CRC detects that.
    crc: u32,
}

impl<const N: usize> Paged<N> {
    fn open(
        file: Arc<dyn File>,
        count: usize,
        is_sane: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Self>> {
        let mut paged = Self {
            file,
            count,
            pages: Vec::new(),
        };
        let mut buffer = [[0; N]; READ_ENTRIES];
        for number in 0..count.div_ceil(PAGE_ENTRIES) {
            let entries = paged.read(number, &mut buffer)?;
            if !is_sane(entries.as_flattened()) {
                return Ok(None);
            }
            paged.pages.push(Page {
                first: entries[0],
                crc: crc32c(entries.as_flattened()),
            });
        }
        paged.pages.shrink_to_fit();
        Ok(Some(paged))
    }

    fn around(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        // The search ends in the last page whose first entry satisfies the predicate, or in the first page if there is no such page.
        let next_page = self.pages.partition_point(|page| is_before(&page.first));
        let mut buffer = [[0; N]; READ_ENTRIES];
        let entries = self.read(next_page.saturating_sub(1), &mut buffer)?;
        Ok(Around::within(entries, is_before))
    }

    fn to_vec(&self) -> Result<Vec<[u8; N]>> {
        let mut all = Vec::with_capacity(self.count);
        let mut buffer = [[0; N]; READ_ENTRIES];
        for number in 0..self.pages.len() {
            all.extend(self.read(number, &mut buffer)?.iter().take(PAGE_ENTRIES));
        }
        Ok(all)
    }

    /// Reads one page and its overlap with the next. Checks the CRC, except while the file is being opened.
    fn read<'r>(
        &self,
        number: usize,
        buffer: &'r mut [[u8; N]; READ_ENTRIES],
    ) -> Result<&'r [[u8; N]]> {
        let first = number * PAGE_ENTRIES;
        debug_assert!(first < self.count, "the page must be within the file");
        let entries = &mut buffer[..READ_ENTRIES.min(self.count - first)];
        let bytes = entries.as_flattened_mut();
        let position = (first * N) as u64;
        let is_whole = self.file.read_at(bytes, position)? == bytes.len();
        // While the file is being opened, the page is not in `pages` yet, and has no CRC to compare with.
        let known = self.pages.get(number);
        if is_whole && known.is_none_or(|page| page.crc == crc32c(bytes)) {
            return Ok(entries);
        }
        let what = "an index file was changed by someone else while it was in use";
        // `as_cut_meanwhile` makes `is_changed_meanwhile` true for the error.
        Err(Error::new(ErrorKind::CorruptIndex, what)
            .at_position(position)
            .as_cut_meanwhile())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::io::{FileSystem, OpenMode, SimFs, UnmappedFs};

    /// Creates an index file on a file system that does not map files.
    fn file_of(entries: &[[u8; 8]]) -> Arc<dyn File> {
        let fs = UnmappedFs::new(Arc::new(SimFs::new()));
        let file = fs.open(Path::new("/index"), OpenMode::Create).unwrap();
        file.write_at(entries.as_flattened(), 0).unwrap();
        file
    }

    /// Returns `count` entries in increasing order.
    fn rising(count: u64) -> Vec<[u8; 8]> {
        (1..=count).map(u64::to_be_bytes).collect()
    }

    fn open(file: &Arc<dyn File>) -> Option<IndexFile<8>> {
        let rises = |bytes: &[u8]| bytes.as_chunks::<8>().0.is_sorted_by(|a, b| a < b);
        IndexFile::open(Arc::clone(file), rises).unwrap()
    }

    #[test]
    fn a_paged_search_matches_a_search_in_memory() {
        // 513 entries are the fewest that are not read whole. The other counts end the file around a page boundary.
        for count in [513, 514, 515, 767, 768, 769, 1500] {
            let entries = rising(count);
            let index = open(&file_of(&entries)).unwrap();
            assert!(matches!(index, IndexFile::Paged(_)));
            assert_eq!(index.to_vec().unwrap(), entries);
            for target in 0..count + 3 {
                let is_before = |entry: &[u8; 8]| *entry < target.to_be_bytes();
                let whole = Around::within(&entries, is_before);
                assert_eq!(index.around(is_before).unwrap(), whole, "{count} {target}");
            }
        }
    }

    #[test]
    fn an_entry_out_of_order_is_rejected_at_any_position() {
        for at in 1..770 {
            let mut entries = rising(770);
            entries[at] = entries[at - 1];
            assert!(open(&file_of(&entries)).is_none(), "{at}");
        }
    }

    #[test]
    fn a_search_fails_if_the_file_was_changed_or_truncated_after_opening() {
        let file = file_of(&rising(1000));
        let index = open(&file).unwrap();
        // Change the first entry, and truncate the last one.
        file.write_at(&[9], 7).unwrap();
        file.set_len(7992).unwrap();
        // These two searches read the first and the last page.
        for is_before in [false, true] {
            let error = index.around(|_| is_before).unwrap_err();
            assert!(error.is_changed_meanwhile(), "{error}");
        }
    }
}
