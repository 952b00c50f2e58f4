//! A cache of file pages with a fixed budget (`klog.index.cache.bytes`). All indexes of a manager share one.
//!
//! Each file gets a range of page numbers that is never reused, and a page is kept in the slot `number % slots`. So files that are
//! opened one after another do not compete until they exceed the budget, and a page simply replaces the one in its slot. A better
//! policy would gain little, because a miss costs one `pread`.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use once_cell::race::OnceBox;

use super::sync::RwLock;
use crate::error::Result;
use crate::types::to_usize;

pub(crate) const PAGE_BYTES: usize = 2048;

type Slot = RwLock<Option<Box<Page>>>;

struct Page {
    number: u64,
    bytes: [u8; PAGE_BYTES],
}

/// The cached pages of all files of a manager.
pub struct PageCache {
    slot_count: usize,
    /// Allocated on first use, because many programs never search a large index.
    slots: OnceBox<Vec<Slot>>,
    next_number: AtomicU64,
}

impl PageCache {
    /// Returns `None` if the budget is too small for one page.
    pub(crate) fn new(budget_bytes: u64) -> Option<Arc<Self>> {
        let slot_count = to_usize(budget_bytes) / (size_of::<Slot>() + size_of::<Page>());
        (slot_count > 0).then(|| {
            Arc::new(Self {
                slot_count,
                slots: OnceBox::new(),
                next_number: AtomicU64::new(0),
            })
        })
    }

    fn slot(&self, number: u64) -> &Slot {
        let empty = || Box::new((0..self.slot_count).map(|_| Slot::default()).collect());
        &self.slots.get_or_init(empty)[to_usize(number) % self.slot_count]
    }
}

impl fmt::Debug for PageCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PageCache of {} slots", self.slot_count)
    }
}

/// The pages of one file, which must not change. Dropping this frees them.
#[derive(Debug)]
pub(crate) struct CachedPages {
    /// Without a cache, every use of a page reads it.
    cache: Option<Arc<PageCache>>,
    numbers: Range<u64>,
}

impl CachedPages {
    pub(crate) fn new(cache: Option<Arc<PageCache>>, pages: usize) -> Self {
        let pages = pages as u64;
        let first = match &cache {
            Some(cache) => cache.next_number.fetch_add(pages, Ordering::SeqCst),
            None => 0,
        };
        Self {
            cache,
            numbers: first..first + pages,
        }
    }

    /// Calls `inspect` with a page of the file. If it is not cached, `read` fetches it first, with no lock held.
    #[inline]
    pub(crate) fn with_page<T>(
        &self,
        page: usize,
        read: impl FnOnce(&mut [u8; PAGE_BYTES]) -> Result<()>,
        inspect: impl FnOnce(&[u8; PAGE_BYTES]) -> T,
    ) -> Result<T> {
        let number = self.numbers.start + page as u64;
        debug_assert!(number < self.numbers.end, "the page must be in the file");
        let slot = self.cache.as_ref().map(|cache| cache.slot(number));
        if let Some(slot) = slot
            && let Some(cached) = &*slot.read()
            && cached.number == number
        {
            return Ok(inspect(&cached.bytes));
        }
        let mut bytes = [0; PAGE_BYTES];
        read(&mut bytes)?;
        if let Some(slot) = slot {
            match &mut *slot.write() {
                Some(replaced) => **replaced = Page { number, bytes },
                empty => *empty = Some(Box::new(Page { number, bytes })),
            }
        }
        Ok(inspect(&bytes))
    }
}

impl Drop for CachedPages {
    fn drop(&mut self) {
        let Some(cache) = &self.cache else { return };
        for number in self.numbers.clone() {
            // A busy slot is skipped, and a later page replaces its content. In a forked child it would stay busy for ever.
            if let Some(mut slot) = cache.slot(number).try_write() {
                slot.take_if(|page| page.number == number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held_bytes(cache: &PageCache) -> usize {
        let slots = cache.slots.get().unwrap();
        slots.iter().filter(|slot| slot.read().is_some()).count() * size_of::<Page>()
    }

    /// Uses all ten pages of a file whose page `n` is filled with `mark + n`. Returns how many had to be read.
    fn misses(file: &CachedPages, mark: u8) -> usize {
        let mut misses = 0;
        for page in 0..10 {
            let read = |bytes: &mut [u8; PAGE_BYTES]| {
                misses += 1;
                bytes.fill(mark + page);
                Ok(())
            };
            let found = file.with_page(page.into(), read, |bytes| bytes[7]);
            assert_eq!(found.unwrap(), mark + page);
        }
        misses
    }

    #[test]
    fn files_share_one_budget_and_never_see_each_others_pages() {
        const BUDGET: usize = 26 * PAGE_BYTES;
        let cache = PageCache::new(BUDGET as u64).unwrap();
        let files = [(); 3].map(|()| CachedPages::new(Some(Arc::clone(&cache)), 10));
        assert_eq!((misses(&files[0], 0), misses(&files[1], 50)), (10, 10));
        assert_eq!((misses(&files[0], 0), misses(&files[1], 50)), (0, 0));
        // With their overhead, 25 pages fit.
        assert_eq!((misses(&files[2], 100), misses(&files[0], 0)), (10, 5));
        assert!(held_bytes(&cache) <= BUDGET);
        drop(files);
        assert_eq!(held_bytes(&cache), 0);
    }

    #[test]
    fn without_a_budget_every_use_reads() {
        let file = CachedPages::new(PageCache::new(0), 10);
        assert_eq!((misses(&file, 0), misses(&file, 0)), (10, 10));
    }
}
