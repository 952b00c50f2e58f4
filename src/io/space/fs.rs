//! The file system through which a manager writes, so that every change is counted and may use the reserve.

use std::ops::Range;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use delegate::delegate;

use super::ledger::{Entry, Ledger};
use super::{Space, Spaces};
use crate::error::Result;
use crate::io::{
    DirEntry, File, FileIdentity, FileLock, FileSystem, Mapping, OpenMode, PageCache, Permissions,
    PinMemory, PinnedBytes, Stat,
};
use crate::types::TimestampMs;

#[derive(Debug)]
pub(crate) struct SpaceFs {
    base: Arc<dyn FileSystem>,
    spaces: Arc<Spaces>,
}

impl SpaceFs {
    pub(crate) fn new(base: Arc<dyn FileSystem>, spaces: &Arc<Spaces>) -> Self {
        let spaces = Arc::clone(spaces);
        Self { base, spaces }
    }

    fn ledger(&self, path: &Path) -> Option<&Arc<Ledger>> {
        self.spaces.holding(path)?.ledger.get()
    }

    /// Creates a file or directory that the ledger does not have, if it fits.
    fn create<T>(
        space: &Space,
        ledger: &Ledger,
        path: &Path,
        is_dir: bool,
        create: impl FnOnce() -> Result<T>,
    ) -> Result<(T, Arc<Entry>)> {
        let entry = ledger.add_new(path, is_dir)?;
        let created = space.keep_to_limit().and_then(|()| create());
        let created = created.inspect_err(|_| ledger.remove(path))?;
        Ok((created, entry))
    }

    fn open_counted(
        &self,
        space: &Space,
        ledger: &Ledger,
        path: &Path,
        mode: OpenMode,
        open: impl FnOnce() -> Result<Arc<dyn File>>,
    ) -> Result<(Arc<dyn File>, Arc<Entry>)> {
        let (file, entry) = match ledger.find(path) {
            Some(entry) => (open()?, entry),
            None => match self.base.stat(path) {
                Ok(found) => (open()?, ledger.add_found(path, found.len)),
                Err(_) if mode == OpenMode::ReadWrite => (open()?, ledger.add_found(path, 0)),
                Err(_) => Self::create(space, ledger, path, false, open)?,
            },
        };
        if mode.truncates() {
            ledger.shrink(&entry, 0);
        }
        Ok((file, entry))
    }

    fn renamed(&self, from: &Path, to: &Path, is_exchange: bool) {
        match (self.ledger(from), self.ledger(to)) {
            (Some(one), Some(other)) if Arc::ptr_eq(one, other) => {
                one.rename(from, to, is_exchange);
            }
            (one, other) => {
                for (ledger, path) in [(one, from), (other, to)] {
                    if let Some(ledger) = ledger {
                        ledger.remove(path);
                        // The rename is done. What cannot be counted now is counted when it is opened.
                        let _ = ledger.count(&*self.base, path);
                    }
                }
            }
        }
    }

    fn removing(&self, path: &Path, outcome: Result<()>) -> Result<()> {
        let Some(space) = self.spaces.holding(path) else {
            return outcome;
        };
        if let Some(ledger) = space.ledger.get()
            && outcome
                .as_ref()
                .err()
                .is_none_or(crate::Error::is_not_found)
        {
            ledger.remove(path);
        }
        outcome.inspect(|()| {
            space.removals.fetch_add(1, SeqCst);
            self.spaces.waiters().wake();
        })
    }
}

impl FileSystem for SpaceFs {
    delegate! {
        to self.base {
            fn list(&self, dir: &Path) -> Result<Vec<DirEntry>>;
            fn stat(&self, path: &Path) -> Result<Stat>;
            fn canonicalize(&self, path: &Path) -> Result<PathBuf>;
            fn sync_dir(&self, dir: &Path) -> Result<()>;
            fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()>;
            fn is_locked(&self, path: &Path) -> Result<bool>;
            fn permissions(&self, path: &Path) -> Result<Option<Permissions>>;
            fn link_count(&self, path: &Path) -> Result<u64>;
            fn set_mode(&self, path: &Path, mode: u32) -> Result<()>;
            fn uses_descriptors(&self) -> bool;
            fn release_below(&self, dir: &Path);
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let open = || self.base.open(path, mode);
        let space = (mode != OpenMode::Read).then(|| self.spaces.holding(path));
        let Some(space) = space.flatten() else {
            return open();
        };
        let open = || space.creating(Some(path), open);
        let (base, account) = match space.ledger.get() {
            None => (open()?, None),
            Some(ledger) => {
                let (file, entry) = self.open_counted(space, ledger, path, mode, open)?;
                let account = Account {
                    ledger: Arc::clone(ledger),
                    entry,
                    path: path.to_path_buf(),
                };
                (file, Some(Box::new(account)))
            }
        };
        let space = Arc::clone(space);
        Ok(Arc::new(SpaceFile {
            base,
            space,
            account,
        }))
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        self.create_dir_with_mode(path, crate::io::modes::FOR_ALL)
    }

    fn create_dir_with_mode(&self, path: &Path, mode: u32) -> Result<()> {
        let Some(space) = self.spaces.holding(path) else {
            return self.base.create_dir_with_mode(path, mode);
        };
        let create = || space.creating(None, || self.base.create_dir_with_mode(path, mode));
        match space.ledger.get() {
            Some(ledger) if ledger.find(path).is_none() => {
                Self::create(space, ledger, path, true, create).map(drop)
            }
            _ => create(),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let rename = || self.base.rename(from, to);
        // The new name may need another block of its directory.
        let space = self.spaces.holding(to);
        space.map_or_else(rename, |space| space.writing(0, rename))?;
        self.renamed(from, to, false);
        Ok(())
    }

    fn exchange(&self, one: &Path, other: &Path) -> Result<bool> {
        let is_done = self.base.exchange(one, other)?;
        if is_done {
            self.renamed(one, other, true);
        }
        Ok(is_done)
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.removing(path, self.base.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        self.removing(path, self.base.remove_dir(path))
    }

    fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        let lock = || self.base.lock(path);
        self.spaces
            .holding(path)
            .map_or_else(lock, |space| space.creating(Some(path), lock))
    }
}

/// A file of a log directory that is open for writing.
#[derive(Debug)]
struct SpaceFile {
    base: Arc<dyn File>,
    space: Arc<Space>,
    /// Present if the directory has a ledger.
    account: Option<Box<Account>>,
}

#[derive(Debug)]
struct Account {
    ledger: Arc<Ledger>,
    entry: Arc<Entry>,
    /// The name at opening, for messages.
    path: PathBuf,
}

impl SpaceFile {
    #[inline]
    fn grow(&self, len: u64) -> Result<()> {
        match &self.account {
            Some(account) if !account.entry.covers(len) => {
                account.ledger.grow(&account.entry, len, &account.path)?;
                self.space.keep_to_limit()
            }
            _ => Ok(()),
        }
    }
}

impl File for SpaceFile {
    delegate! {
        to self.base {
            fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize>;
            fn read_mapped(&self, buf: &mut [u8], position: u64) -> Result<usize>;
            fn page_cache(&self) -> Option<Arc<PageCache>>;
            fn trusts_mappings(&self) -> bool;
            fn write_mapped(&self, buf: &[u8], position: u64, last: Range<usize>) -> Result<()>;
            fn len(&self) -> Result<u64>;
            fn written_from(&self, position: u64) -> Result<Option<u64>>;
            fn identity(&self) -> Result<FileIdentity>;
            fn refresh_len(&self) -> Result<u64>;
            fn sync(&self) -> Result<()>;
            fn start_sync(&self) -> Result<()>;
            fn drop_cache(&self) -> Result<()>;
            fn map(&self, len: u64) -> Result<Option<Mapping>>;
            fn pin(&self, range: Range<u64>, memory: PinMemory) -> Result<PinnedBytes>;
            fn is_pinned_beyond(&self, len: u64) -> Result<bool>;
            fn keep_open(&self) -> Result<crate::io::KeptOpen>;
            fn keep_if_open(&self) -> Option<crate::io::KeptOpen>;
            fn ready(&self) -> Result<()>;
            fn rest(&self);
            fn raw_fd(&self) -> Option<RawFd>;
        }
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        let bytes = buf.len() as u64;
        self.grow(position.saturating_add(bytes))?;
        let write = || self.base.write_at(buf, position);
        self.space.writing(bytes, write)
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.grow(len)?;
        self.base.set_len(len)?;
        if let Some(account) = &self.account {
            account.ledger.shrink(&account.entry, len);
        }
        Ok(())
    }
}
