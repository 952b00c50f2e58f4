//! An index file of a closed segment: entries of `N` bytes, found to be in order when it was opened.
//!
//! A small one is read, a large one mapped. Where there are no mappings (a look, a follower, `KLOG_OPEN_NO_MMAP`) only every
//! 256th entry is held, and a search reads the one page between two of those: the memory of who reads a terabyte is not that
//! of its indexes. Implements c-abi.md.

use std::sync::Arc;

use super::entries::Around;
use crate::error::{Error, ErrorKind, Result};
use crate::format::crc::crc32c;
use crate::io::{File, Mapping};
use crate::types::to_usize;

/// A file of so many bytes is read: a mapping of it would take more memory, and a descriptor.
const READ_WHOLE_BYTES: u64 = 4096;
/// From the first entry of a page to that of the next.
const PAGE_ENTRIES: usize = 256;
/// A page is read with the first two entries of the next: a search tells of two behind its place.
const READ_ENTRIES: usize = PAGE_ENTRIES + 2;

/// The entries of an index that does not grow.
#[derive(Debug)]
pub(super) enum IndexFile<const N: usize> {
    Own(Vec<u8>),
    Mapped(Mapping, Arc<dyn File>),
    Paged(Box<Paged<N>>),
}

impl<const N: usize> IndexFile<N> {
    /// `None` unless `is_sane` holds of all of it. That may be asked of parts, which overlap.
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
            return Ok(is_sane(&bytes).then_some(Self::Own(bytes)));
        }
        let Some(mapping) = file.map(len)? else {
            let paged = Paged::open(file, to_usize(len) / N, is_sane)?;
            return Ok(paged.map(|paged| Self::Paged(Box::new(paged))));
        };
        Ok(is_sane(still_mapped(&mapping, &*file)?).then_some(Self::Mapped(mapping, file)))
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Self::Own(bytes) => bytes.len() / N,
            Self::Mapped(mapping, _) => mapping.len() / N,
            Self::Paged(paged) => paged.count,
        }
    }

    /// The place behind the first entries, of which `is_before` holds.
    pub(super) fn around(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        let bytes = match self {
            Self::Own(bytes) => bytes,
            Self::Mapped(mapping, file) => still_mapped(mapping, &**file)?,
            Self::Paged(paged) => return paged.around(is_before),
        };
        Ok(Around::within(bytes.as_chunks().0, is_before))
    }

    /// A copy of all entries.
    pub(super) fn to_vec(&self) -> Result<Vec<[u8; N]>> {
        let bytes = match self {
            Self::Own(bytes) => bytes,
            Self::Mapped(mapping, file) => still_mapped(mapping, &**file)?,
            Self::Paged(paged) => return paged.to_vec(),
        };
        Ok(bytes.as_chunks().0.to_vec())
    }
}

/// The bytes, after a look whether the file still has them: another process may have cut it, and touching a page behind its
/// end would kill this one (hard-cases.md HC42 (b)).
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

/// A file that is read page by page. It gives what it had when it was opened, or [`Error::is_changed_meanwhile`].
#[derive(Debug)]
pub(super) struct Paged<const N: usize> {
    file: Arc<dyn File>,
    count: usize,
    pages: Vec<Page<N>>,
}

#[derive(Debug)]
struct Page<const N: usize> {
    first: [u8; N],
    /// Of what was checked: the owner of a log may write its index anew, and nothing else would tell.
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
        let mut room = [[0; N]; READ_ENTRIES];
        for number in 0..count.div_ceil(PAGE_ENTRIES) {
            let entries = paged.read(number, &mut room)?;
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
        let behind = self.pages.partition_point(|page| is_before(&page.first));
        let mut room = [[0; N]; READ_ENTRIES];
        let entries = self.read(behind.saturating_sub(1), &mut room)?;
        Ok(Around::within(entries, is_before))
    }

    fn to_vec(&self) -> Result<Vec<[u8; N]>> {
        let mut all = Vec::with_capacity(self.count);
        let mut room = [[0; N]; READ_ENTRIES];
        for number in 0..self.pages.len() {
            all.extend(self.read(number, &mut room)?.iter().take(PAGE_ENTRIES));
        }
        Ok(all)
    }

    fn read<'r>(
        &self,
        number: usize,
        room: &'r mut [[u8; N]; READ_ENTRIES],
    ) -> Result<&'r [[u8; N]]> {
        let first = number * PAGE_ENTRIES;
        let entries = &mut room[..READ_ENTRIES.min(self.count - first)];
        let (bytes, position) = (entries.as_flattened_mut(), (first * N) as u64);
        let is_whole = self.file.read_at(bytes, position)? == bytes.len();
        let known = self.pages.get(number);
        if is_whole && known.is_none_or(|page| page.crc == crc32c(bytes)) {
            return Ok(entries);
        }
        let what = "an index file was changed by someone else while it was in use";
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

    fn file_of(entries: &[[u8; 8]]) -> Arc<dyn File> {
        let fs = UnmappedFs::new(Arc::new(SimFs::new()));
        let file = fs.open(Path::new("/index"), OpenMode::Create).unwrap();
        file.write_at(entries.as_flattened(), 0).unwrap();
        file
    }

    fn rising(count: u64) -> Vec<[u8; 8]> {
        (1..=count).map(u64::to_be_bytes).collect()
    }

    fn open(file: &Arc<dyn File>) -> Option<IndexFile<8>> {
        let rises = |bytes: &[u8]| bytes.as_chunks::<8>().0.is_sorted_by(|a, b| a < b);
        IndexFile::open(Arc::clone(file), rises).unwrap()
    }

    #[test]
    fn pages_answer_what_the_whole_does() {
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
    fn disorder_is_found_wherever_it_is() {
        for at in 1..770 {
            let mut entries = rising(770);
            entries[at] = entries[at - 1];
            assert!(open(&file_of(&entries)).is_none(), "{at}");
        }
    }

    #[test]
    fn what_was_changed_or_cut_after_the_check_is_not_believed() {
        let file = file_of(&rising(1000));
        let index = open(&file).unwrap();
        file.write_at(&[9], 7).unwrap();
        file.set_len(7992).unwrap();
        for is_before in [false, true] {
            let error = index.around(|_| is_before).unwrap_err();
            assert!(error.is_changed_meanwhile(), "{error}");
        }
    }
}
