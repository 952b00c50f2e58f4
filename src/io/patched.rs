//! A file for reading, with bytes from memory in place of some of its own or after its end.

use std::ops::Range;
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use delegate::delegate;

use super::{File, FileIdentity, FileSystem, PinMemory, PinnedBytes, Stat, pin};
use crate::error::Result;
use crate::types::to_usize;

#[derive(Debug)]
pub(crate) struct Patch {
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
}

impl Patch {
    pub(crate) fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}

/// The patches of one file, in ascending order.
#[derive(Debug)]
pub(crate) struct Patches {
    pub(crate) file: FileIdentity,
    pub(crate) list: Vec<Patch>,
    /// The file that they come from. They apply only while it is unchanged.
    pub(crate) source: (PathBuf, Stat),
}

#[derive(Debug)]
struct PatchedFile {
    base: Arc<dyn File>,
    fs: Arc<dyn FileSystem>,
    patches: Arc<Patches>,
    has_expired: AtomicBool,
}

/// Adds to an open file of `fs` its patches, if `all` has any.
pub(super) fn patched(
    base: Arc<dyn File>,
    fs: &Arc<dyn FileSystem>,
    all: &[Arc<Patches>],
) -> Result<Arc<dyn File>> {
    if all.is_empty() {
        return Ok(base);
    }
    let identity = base.identity()?;
    Ok(match all.iter().find(|patches| patches.file == identity) {
        Some(patches) => Arc::new(PatchedFile {
            base,
            fs: Arc::clone(fs),
            patches: Arc::clone(patches),
            has_expired: AtomicBool::new(false),
        }),
        None => base,
    })
}

impl PatchedFile {
    /// Call this before reading the base, which has the bytes itself once the patches expire.
    fn patches(&self) -> Result<&[Patch]> {
        let (path, stat) = &self.patches.source;
        if !self.has_expired.load(SeqCst) {
            match self.fs.stat(path) {
                Ok(now) if now == *stat => return Ok(&self.patches.list),
                Err(e) if !e.is_not_found() => return Err(e),
                _ => self.has_expired.store(true, SeqCst),
            }
        }
        Ok(&[])
    }

    fn patched_end(&self) -> Result<u64> {
        Ok(self.patches()?.last().map_or(0, Patch::end))
    }
}

impl File for PatchedFile {
    delegate! {
        to self.base {
            fn write_at(&self, buf: &[u8], position: u64) -> Result<()>;
            fn set_len(&self, len: u64) -> Result<()>;
            fn sync(&self) -> Result<()>;
            fn is_unlinked(&self) -> bool;
        }
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        let (patches, end) = (self.patches()?, position.saturating_add(buf.len() as u64));
        let mut read = self.base.read_at(buf, position)?;
        for patch in patches
            .iter()
            .filter(|p| p.position < end && p.end() > position)
        {
            let shared = patch.position.max(position)..patch.end().min(end);
            let from = |origin| to_usize(shared.start - origin)..to_usize(shared.end - origin);
            let to = from(position);
            buf[read.min(to.start)..to.start].fill(0);
            read = read.max(to.end);
            buf[to].copy_from_slice(&patch.bytes[from(patch.position)]);
        }
        Ok(read)
    }

    fn len(&self) -> Result<u64> {
        Ok(self.patched_end()?.max(self.base.len()?))
    }

    fn written_from(&self, position: u64) -> Result<Option<u64>> {
        if position < self.patched_end()? {
            return Ok(Some(position));
        }
        self.base.written_from(position)
    }

    fn pin(&self, range: Range<u64>, memory: PinMemory) -> Result<PinnedBytes> {
        if self
            .patches()?
            .first()
            .is_some_and(|first| first.position < range.end)
        {
            return pin::read_range(self, range).map(PinnedBytes::copied);
        }
        self.base.pin(range, memory)
    }

    fn identity(&self) -> Result<FileIdentity> {
        Ok(self.patches.file)
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
