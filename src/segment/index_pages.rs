//! Searches a large index file one page at a time, through the manager's cache.
//!
//! The first few searches bisect the file, and check only the page in which they end. The next one reads the whole file once, to check
//! the order of all entries. Only the first entry and a CRC of each page then stay in memory, which is under 1% of the file, and each later
//! search needs one page. The file is never mapped, because an unreadable sector would then raise SIGBUS.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use once_cell::sync::OnceCell;

use super::entries::Around;
use crate::error::{Error, ErrorKind, Result};
use crate::format::crc::crc32c;
use crate::io::{CachedPages, File, PAGE_BYTES};
use crate::types::Offset;

/// So many searches cover one lookup by time, for which reading whole indexes from the disk would be most of the work.
const BISECTIONS_MAX: u32 = 8;
/// A file of up to this many pages is checked at its first search, because read-ahead fetches most of it anyway.
const CHECKED_AT_ONCE_PAGES: usize = 64;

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
    /// The number of searches before the whole file was checked.
    bisections: AtomicU32,
    checked: OnceCell<Checked<N>>,
}

/// The result of the check of the whole file: a summary of each page, and the file's place in the cache.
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
            bisections: AtomicU32::new(0),
            checked: OnceCell::new(),
        }
    }

    /// Searches the entries. Those that satisfy `is_before` must precede all others.
    pub(super) fn around(&self, is_before: impl Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        if self.checked.get().is_none()
            && self.count > CHECKED_AT_ONCE_PAGES * Self::STEP
            && self.bisections.fetch_add(1, Ordering::Relaxed) < BISECTIONS_MAX
        {
            return self.bisect(&is_before);
        }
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

    /// As [`Self::around`], but checks only the page that has the result, and that the file still ends as it did.
    #[cold]
    fn bisect(&self, is_before: &dyn Fn(&[u8; N]) -> bool) -> Result<Around<[u8; N]>> {
        let floor = self.unchecked_floor(is_before)?;
        let page = floor.map_or(0, |(number, _)| number / Self::STEP);
        let mut bytes = [0; PAGE_BYTES];
        self.read(page, &mut bytes)?;
        if self.entry(self.count - 1)? != self.last {
            return Err(changed_meanwhile());
        }
        let entries = self.entries_of(page, &bytes);
        self.check_order(entries)?;
        Ok(Around::search_slice(entries, is_before))
    }

    /// Returns the number and the content of the last entry that satisfies `is_before`, by a binary search directly in the file. Checks
    /// nothing.
    pub(super) fn unchecked_floor(
        &self,
        is_before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<Option<(usize, [u8; N])>> {
        let mut candidates = 0..self.count;
        let mut found = None;
        while !candidates.is_empty() {
            // The entry is usually close to the end, so the distance from there doubles until the search has passed it.
            let from_end = (2 * candidates.end).saturating_sub(self.count + 1);
            let probe = from_end.max(candidates.start.midpoint(candidates.end));
            let entry = self.entry(probe)?;
            if is_before(&entry) {
                found = Some((probe, entry));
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

    /// Fails unless all entries are in order.
    pub(super) fn check_file(&self) -> Result<()> {
        self.checked().map(drop)
    }

    fn entry(&self, number: usize) -> Result<[u8; N]> {
        let mut entry = [0; N];
        read_exact(&*self.file, &mut entry, number * N)?;
        Ok(entry)
    }

    fn check_order(&self, entries: &[[u8; N]]) -> Result<()> {
        if self.check.accepts(entries.as_flattened()) {
            return Ok(());
        }
        let text = "an index has entries that are out of order or outside their segment";
        Err(Error::new(ErrorKind::CorruptIndex, text))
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
            self.check_order(entries)?;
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
