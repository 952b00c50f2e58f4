//! A file of the pool, which takes a descriptor when it is used.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::{Closable, Handle, LEAST_OPEN, Pool, Slot, evict};
use crate::error::Result;
use crate::io::{File, FileIdentity, FileSystem, Mapping, PageCache, PinMemory, PinnedBytes};

#[derive(Debug)]
pub(super) struct PooledFile {
    pub(super) slot: Arc<Slot>,
    pub(super) pool: Arc<Pool>,
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) maps_reads: bool,
}

impl PooledFile {
    /// As [`Self::handle`], without touching the reference count of an open file.
    #[inline]
    fn with_handle<T>(&self, work: impl FnOnce(&Handle) -> Result<T>) -> Result<T> {
        self.with_handle_by(Self::handle, work)
    }

    #[inline]
    fn with_handle_by<T>(
        &self,
        open: impl FnOnce(&Self) -> Result<Arc<Handle>>,
        work: impl FnOnce(&Handle) -> Result<T>,
    ) -> Result<T> {
        let (loaded, reopened);
        loaded = self.slot.handle.load();
        let handle = if let Some(handle) = &*loaded {
            self.slot.is_touched.store(true, Ordering::Relaxed);
            handle
        } else {
            reopened = open(self)?;
            &reopened
        };
        work(handle)
    }

    /// As [`Self::with_handle`], with a descriptor that is within the limits and so may become dirty.
    #[inline]
    fn with_writable<T>(&self, work: impl FnOnce(&Handle) -> Result<T>) -> Result<T> {
        self.with_handle_by(Self::writable_handle, |handle| {
            self.repay();
            work(handle)
        })
    }

    #[inline]
    fn repay(&self) {
        if self.slot.is_borrowed.load(Ordering::SeqCst) {
            self.pool.repay(&self.slot);
        }
    }

    #[inline]
    fn mark_dirty(&self) {
        if !self.slot.is_dirty.load(Ordering::SeqCst) {
            self.slot.is_dirty.store(true, Ordering::SeqCst);
        }
    }

    #[inline]
    fn write_by(&self, write: impl FnOnce(&dyn File) -> Result<()>) -> Result<()> {
        self.with_writable(|handle| {
            self.mark_dirty();
            let written = write(&*handle.file);
            // A concurrent sync may have cleared the flag without covering this write.
            self.mark_dirty();
            written
        })
    }

    fn handle(&self) -> Result<Arc<Handle>> {
        self.pool.handle_of(&self.slot, &*self.fs, Closable::Clean)
    }

    fn writable_handle(&self) -> Result<Arc<Handle>> {
        let handle = self
            .pool
            .handle_of(&self.slot, &*self.fs, self.slot.closable_by_writes)?;
        self.repay();
        Ok(handle)
    }
}

impl Drop for PooledFile {
    fn drop(&mut self) {
        // Waits for an eviction sync that is running, and prevents a later one.
        let failed = self.slot.sync_by(|| Ok(()));
        let mut state = self.pool.state.lock();
        if let Err(error) = failed
            && self.slot.failed_in_eviction.load(Ordering::SeqCst)
        {
            state
                .unreported
                .insert(PathBuf::clone(&self.slot.path.load()), error);
        }
        state.release(&self.slot);
        state.forget_name(&self.slot);
        // Small files come and go; what is left of them must not pile up.
        if state.ring.len() + state.dirty.len() > 2 * state.open + LEAST_OPEN {
            let is_evictable = |weak: &Weak<Slot>| evict::evictable(weak).is_some();
            state.ring.retain(is_evictable);
            state.dirty.retain(is_evictable);
        }
    }
}

impl File for PooledFile {
    fn keep_open(&self) -> Result<crate::io::KeptOpen> {
        Ok(Some(self.writable_handle()?))
    }

    fn keep_if_open(&self) -> Option<crate::io::KeptOpen> {
        let handle = self.slot.handle.load_full()?;
        let is_borrowed = self.slot.is_borrowed.load(Ordering::SeqCst);
        (!is_borrowed).then_some(Some(handle))
    }

    fn ready(&self) -> Result<()> {
        // A dirty file is not closed before its sync, and the write that made it dirty has made room for it.
        if self.slot.is_dirty.load(Ordering::SeqCst) {
            return Ok(());
        }
        self.with_writable(|_| Ok(()))
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        self.with_handle(|handle| handle.file.read_at(buf, position))
    }

    fn read_mapped(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        if !self.maps_reads {
            return self.read_at(buf, position);
        }
        self.with_handle(|handle| handle.mapped.read_at(&*handle.file, buf, position))
    }

    fn page_cache(&self) -> Option<Arc<PageCache>> {
        self.pool.options.page_cache.clone()
    }

    fn trusts_mappings(&self) -> bool {
        self.maps_reads
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        self.write_by(|file| file.write_at(buf, position))
    }

    fn write_mapped(&self, buf: &[u8], position: u64, last: Range<usize>) -> Result<()> {
        self.write_by(|file| file.write_mapped(buf, position, last))
    }

    fn len(&self) -> Result<u64> {
        self.handle()?.file.len()
    }

    fn written_from(&self, position: u64) -> Result<Option<u64>> {
        self.handle()?.file.written_from(position)
    }

    fn identity(&self) -> Result<FileIdentity> {
        self.handle()?.file.identity()
    }

    fn refresh_len(&self) -> Result<u64> {
        self.handle()?.file.refresh_len()
    }

    fn set_len(&self, len: u64) -> Result<()> {
        let handle = self.writable_handle()?;
        self.slot.is_dirty.store(true, Ordering::SeqCst);
        let cut = handle.mapped.set_len(&*handle.file, len);
        self.slot.is_dirty.store(true, Ordering::SeqCst);
        cut
    }

    fn sync(&self) -> Result<()> {
        let handle = self.handle()?;
        self.slot.sync_by(|| handle.file.sync())
    }

    /// Keeps a failure for the next sync.
    fn start_sync(&self) -> Result<()> {
        // A closed file is clean, and a locked one is being synced.
        if let Some(handle) = self.slot.handle.load_full()
            && let Some(mut failed) = self.slot.failed_sync.try_lock()
            && failed.is_none()
        {
            *failed = handle.file.start_sync().err();
        }
        Ok(())
    }

    fn drop_cache(&self) -> Result<()> {
        let handle = self.handle()?;
        self.slot.sync_by(|| handle.file.drop_cache())
    }

    fn map(&self, len: u64) -> Result<Option<Mapping>> {
        self.handle()?.file.map(len)
    }

    fn pin(&self, range: Range<u64>, memory: PinMemory) -> Result<PinnedBytes> {
        self.with_handle(|handle| handle.file.pin(range, memory))
    }

    fn is_pinned_beyond(&self, len: u64) -> Result<bool> {
        self.handle()?.file.is_pinned_beyond(len)
    }

    fn rest(&self) {
        self.pool.close(&self.slot);
    }

    fn raw_fd(&self) -> Option<std::os::fd::RawFd> {
        self.pool.pin(&self.slot, &*self.fs).ok()?;
        self.handle().ok()?.file.raw_fd()
    }
}
