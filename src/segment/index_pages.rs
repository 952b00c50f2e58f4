//! Searches a large index file one page at a time, through the manager's cache.
//!
//! The first search reads the whole file once, to check the order of its entries. Only the first entry and a CRC of each page stay in
//! memory, which is under 1% of the file. Each later search needs one page. The file is never mapped, because an unreadable sector
//! would then raise SIGBUS.

use std::sync::Arc;

use once_cell::sync::OnceCell;

use super::entries::Around;
use crate::error::{Error, ErrorKind, Result};
use crate::format::crc::crc32c;
use crate::io::{CachedPages, File, PAGE_BYTES};
use crate::types::Offset;

/// Decides whether consecutive entries are in order, and point into their segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryCheck {
    pub(super) is_sane: fn(entries: &[u8], base_offset: Offset, log_bytes: u64) -> bool,
    pub(super) base_offset: Offset,
    pub(super) log_bytes: u64,
}

impl EntryCheck {
    pub(super) fn accepts(&self, entries: &[u8]) -> bool {
        (self.is_sane)(entries, self.base_offset, self.log_bytes)
    }
}

/// The first `count` entries of an index file, of `N` bytes each.
///
/// Invalid entries fail a search with CORRUPT_INDEX. If the file has changed since it was opened, [`Error::is_changed_meanwhile`] is
/// true as well.
#[derive(Debug)]
pub(super) struct IndexPages<const N: usize> {
    file: Arc<dyn File>,
    count: usize,
    /// The last entry when the file was opened.
    last: [u8; N],
    check: EntryCheck,
    checked: OnceCell<Checked<N>>,
}

/// The result of the first search's check of the whole file: a summary of each page, and the file's place in the cache.
#[derive(Debug)]
struct Checked<const N: usize> {
    pages: Vec<PageSummary<N>>,
    cached: CachedPages,
}

#[derive(Debug)]
struct PageSummary<const N: usize> {
    first: [u8; N],
    /// Another process may rewrite the file after it was checked, and only this CRC detects that.
    crc: u32,
}

impl<const N: usize> IndexPages<N> {
    /// The distance between the first entries of two pages. A page also has the first two entries of the next one, because a search
    /// returns two entries beyond the one that it finds ([`Around`]). The overlap also lets the check cover the order between pages.
    const STEP: usize = PAGE_BYTES / N - 2;

    pub(super) fn new(file: Arc<dyn File>, count: usize, last: [u8; N], check: EntryCheck) -> Self {
        Self {
            file,
            count,
            last,
            check,
            checked: OnceCell::new(),
        }
    }

    /// Searches the entries. Those that satisfy `is_before` must precede all others.
    pub(super) fn around(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        let Checked { pages, cached } = self.checked()?;
        // The search ends in the last page whose first entry satisfies the predicate, or else in the first page.
        let next_page = pages.partition_point(|page| is_before(&page.first));
        let page = next_page.saturating_sub(1);
        cached.with_page(
            page,
            |bytes| self.read_again(page, &pages[page], bytes),
            |bytes| Around::search_slice(self.entries_of(page, bytes), &is_before),
        )
    }

    /// Returns the last entry that satisfies `is_before`, by a binary search directly in the file. Checks nothing.
    pub(super) fn unchecked_floor(
        &self,
        is_before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<Option<[u8; N]>> {
        let mut candidates = 0..self.count;
        let mut found = None;
        while !candidates.is_empty() {
            // The entry is usually close to the end, so the distance from there doubles until the search has passed it.
            let from_end = (2 * candidates.end).saturating_sub(self.count + 1);
            let probe = from_end.max(candidates.start.midpoint(candidates.end));
            let mut entry = [0; N];
            read_exact(&*self.file, &mut entry, probe * N)?;
            if is_before(&entry) {
                found = Some(entry);
                candidates.start = probe + 1;
            } else {
                candidates.end = probe;
            }
        }
        Ok(found)
    }

    /// Reads all entries, without using the cache.
    pub(super) fn to_vec(&self) -> Result<Vec<[u8; N]>> {
        let pages = &self.checked()?.pages;
        let mut all = Vec::with_capacity(self.count);
        let mut bytes = [0; PAGE_BYTES];
        for (page, summary) in pages.iter().enumerate() {
            self.read_again(page, summary, &mut bytes)?;
            all.extend(self.entries_of(page, &bytes).iter().take(Self::STEP));
        }
        debug_assert_eq!(all.len(), self.count, "each entry is in one page");
        Ok(all)
    }

    #[inline]
    fn checked(&self) -> Result<&Checked<N>> {
        self.checked.get_or_try_init(|| self.check_all())
    }

    /// Reads the whole file, checks its entries, and summarizes each page.
    #[cold]
    fn check_all(&self) -> Result<Checked<N>> {
        let page_count = self.count.div_ceil(Self::STEP);
        // A corrupt file can have any length, so memory is taken only for pages that have passed.
        let mut pages = Vec::new();
        let mut bytes = [0; PAGE_BYTES];
        for page in 0..page_count {
            let crc = self.read(page, &mut bytes)?;
            let entries = self.entries_of(page, &bytes);
            if page + 1 == page_count && entries.last() != Some(&self.last) {
                return Err(changed_meanwhile());
            }
            if !self.check.accepts(entries.as_flattened()) {
                let text = "an index has entries that are out of order or outside their segment";
                return Err(Error::new(ErrorKind::CorruptIndex, text));
            }
            let first = entries[0];
            pages.push(PageSummary { first, crc });
        }
        pages.shrink_to_fit();
        let cached = CachedPages::new(self.file.page_cache(), page_count);
        Ok(Checked { pages, cached })
    }

    /// Reads a page, and returns its CRC.
    fn read(&self, page: usize, bytes: &mut [u8; PAGE_BYTES]) -> Result<u32> {
        let len = self.entries_of(page, bytes).len() * N;
        read_exact(&*self.file, &mut bytes[..len], page * Self::STEP * N)?;
        Ok(crc32c(&bytes[..len]))
    }

    /// Reads a page that must be as it was when it was checked.
    fn read_again(
        &self,
        page: usize,
        summary: &PageSummary<N>,
        bytes: &mut [u8; PAGE_BYTES],
    ) -> Result<()> {
        if self.read(page, bytes)? != summary.crc {
            return Err(changed_meanwhile());
        }
        Ok(())
    }

    /// Returns the entries in the bytes of a page. The last pages are not full.
    fn entries_of<'b>(&self, page: usize, bytes: &'b [u8; PAGE_BYTES]) -> &'b [[u8; N]] {
        let entries = bytes.as_chunks().0;
        &entries[..entries.len().min(self.count - page * Self::STEP)]
    }
}

/// Reads bytes that an index file is known to have had.
pub(super) fn read_exact(file: &dyn File, bytes: &mut [u8], position: usize) -> Result<()> {
    if file.read_at(bytes, position as u64)? < bytes.len() {
        return Err(changed_meanwhile());
    }
    Ok(())
}

fn changed_meanwhile() -> Error {
    let text = "another process has changed an index file that was in use";
    Error::new(ErrorKind::CorruptIndex, text).as_cut_meanwhile()
}
