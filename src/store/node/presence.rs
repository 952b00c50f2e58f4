//! A handle's session file. Its lock proves to any owner that the process lives, and it holds the receipts of the handle's calls.
//!
//! It also ties the handle to its directory. A restore puts other files at the same paths, and none of them is this file.
//! A restore that deletes nothing leaves this file, but replaces `klog.store`. Only the owner can tell that from its own change.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::store_file::{FILE, session_lock};
use crate::io::sync::Mutex;
use crate::io::{
    Clock, File, FileIdentity, FileLock, FileOperation, FileSystem, FileWatch, OpenMode,
    borrowing_reserve,
};
use crate::store::protocol::Ticket;
use crate::types::TimestampMs;

/// How long the session file must be missing before it is created again. A restore may be about to remove the rest.
const DOUBT_MS: i64 = 2000;

#[derive(Debug)]
pub(super) struct Presence {
    fs: Arc<dyn FileSystem>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    path: PathBuf,
    state: Mutex<State>,
    places: Mutex<Places>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` before the handle has an owner, and while a full disk has no space for the file.
    held: Option<Held>,
    /// Since when that file has not had its name, in monotonic time.
    missing_since: Option<TimestampMs>,
    /// The inode of the directory and the identity of `klog.store`, as of the last renewal.
    dir: Option<u64>,
    marker: Option<FileIdentity>,
    /// The identity of `klog.store` while this handle is the owner and has not replaced that file.
    owned_marker: Option<FileIdentity>,
    /// The owner keeps that file open, because exFAT and some other file systems give a closed file a new identity.
    open_marker: Option<Arc<dyn File>>,
    is_replaced: bool,
}

#[derive(Debug)]
struct Held {
    identity: FileIdentity,
    _lock: Box<dyn FileLock>,
}

/// The parts of the file that running calls have for their receipts.
#[derive(Debug, Default)]
struct Places {
    last_id: u64,
    /// From start to end.
    taken: BTreeMap<u64, u64>,
}

/// A place for a receipt, which is free again once this is dropped.
pub(super) struct Reservation<'p> {
    presence: &'p Presence,
    pub(super) ticket: Ticket,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.presence
            .places
            .lock()
            .taken
            .remove(&self.ticket.position);
    }
}

impl Presence {
    pub(super) fn new(
        fs: &Arc<dyn FileSystem>,
        clock: &Arc<dyn Clock>,
        dir: &Path,
        session: u64,
    ) -> Arc<Self> {
        Arc::new(Self {
            fs: Arc::clone(fs),
            clock: Arc::clone(clock),
            dir: dir.to_owned(),
            path: dir.join(session_lock(session)),
            state: Mutex::default(),
            places: Mutex::default(),
        })
    }

    /// Whether `path` is certain not to be what `is_same` accepts. Another error than ENOENT proves nothing.
    fn differs(&self, path: &Path, is_same: impl FnOnce(FileIdentity) -> bool) -> bool {
        self.fs
            .stat(path)
            .map_or_else(|e| e.is_not_found(), |found| !is_same(found.identity))
    }

    /// Fails, now and from now on, if the directory was removed or replaced.
    pub(super) fn check(&self) -> Result<()> {
        self.check_state(&mut self.state.lock())
    }

    fn check_state(&self, state: &mut State) -> Result<()> {
        let held = state.held.as_ref().map(|held| held.identity);
        if let Some(marker) = state.owned_marker {
            state.is_replaced |= self.differs(&self.dir.join(FILE), |found| found == marker);
        }
        if !state.is_replaced
            && held.is_none_or(|held| self.differs(&self.path, |found| found == held))
        {
            // Without a session file, a change of the size limit could not be told from a restore.
            let marker = state.marker.filter(|_| held.is_some());
            state.is_replaced = state
                .dir
                .is_some_and(|inode| self.differs(&self.dir, |found| found.inode == inode))
                || marker.is_some_and(|marker| {
                    self.differs(&self.dir.join(FILE), |found| found == marker)
                });
            if held.is_some() {
                state
                    .missing_since
                    .get_or_insert_with(|| self.clock.monotonic());
            }
        } else {
            state.missing_since = None;
        }
        if !state.is_replaced {
            return Ok(());
        }
        let text = format!(
            "the directory {} was removed or replaced while the store was open; close the store and open it again",
            self.dir.display()
        );
        Err(Error::new(ErrorKind::DirOffline, text).in_file(&self.dir))
    }

    pub(super) fn note_replaced(&self) {
        self.state.lock().is_replaced = true;
    }

    /// While this handle is the owner, no other process changes `klog.store`.
    pub(super) fn set_owner(&self, is_owner: bool) {
        let (mut opened, mut identity) = (None, None);
        if is_owner {
            let path = self.dir.join(FILE);
            opened = self.fs.open(&path, OpenMode::Read).ok();
            identity = self.fs.stat(&path).ok().map(|found| found.identity);
        }
        let mut state = self.state.lock();
        state.open_marker = opened;
        state.owned_marker = identity;
    }

    /// As [`Self::check`]. Returns false while the session file has just gone missing, and no recovery should start.
    pub(super) fn is_settled(&self) -> Result<bool> {
        let mut state = self.state.lock();
        self.check_state(&mut state)?;
        Ok(self.has_no_doubt(&state))
    }

    fn has_no_doubt(&self, state: &State) -> bool {
        state
            .missing_since
            .is_none_or(|since| self.clock.monotonic().0 - since.0 >= DOUBT_MS)
    }

    /// As [`Self::check`], and creates the session file if it is missing. A full disk is not an error.
    pub(super) fn renew(&self) -> Result<()> {
        let mut state = self.state.lock();
        self.check_state(&mut state)?;
        if !self.has_no_doubt(&state) {
            return Ok(());
        }
        let created = if state.held.is_none() || state.missing_since.is_some() {
            // The old file is still open, so the new one gets another inode.
            self.create(state.dir.is_none())
                .map(|held| (state.held, state.missing_since) = (Some(held), None))
        } else {
            Ok(())
        };
        let identity_of = |path: &Path| self.fs.stat(path).ok().map(|found| found.identity);
        state.dir = identity_of(&self.dir).map(|dir| dir.inode).or(state.dir);
        state.marker = identity_of(&self.dir.join(FILE)).or(state.marker);
        // A full disk must not keep consumers out. The connection proves the same, until the owner changes.
        created.or_else(|e| if e.lacks_space() { Ok(()) } else { Err(e) })
    }

    /// Only the first attempt `may_borrow` the reserve of a full disk, which another program could take meanwhile.
    fn create(&self, may_borrow: bool) -> Result<Held> {
        // The owner locks such a file for a moment to see whether it is stale.
        let take = || self.fs.lock(&self.path);
        let lock = loop {
            let taken = if may_borrow {
                borrowing_reserve(&self.fs, &self.dir, None, 1, take)
            } else {
                take()
            };
            if let Some(lock) = taken? {
                break lock;
            }
        };
        // This second attempt only gives the directory's users access to the file, whatever the umask is.
        drop(self.fs.lock_existing(&self.path));
        Ok(Held {
            identity: self.fs.stat(&self.path)?.identity,
            _lock: lock,
        })
    }

    /// Sets `bytes` aside for a receipt. Returns `None` if there is no session file.
    pub(super) fn reserve(&self, bytes: u64) -> Option<Reservation<'_>> {
        let inode = self.state.lock().held.as_ref()?.identity.inode;
        let mut places = self.places.lock();
        let mut position = 0;
        for (&start, &end) in &places.taken {
            if position + bytes <= start {
                break;
            }
            position = end;
        }
        places.taken.insert(position, position + bytes);
        places.last_id += 1;
        let ticket = Ticket {
            id: places.last_id,
            inode,
            position,
            bytes,
            is_repeated: false,
        };
        Some(Reservation {
            presence: self,
            ticket,
        })
    }

    /// Removes the session file.
    pub(super) fn end(&self) {
        self.state.lock().held = None;
    }
}

impl FileWatch for Presence {
    fn before(&self, operation: FileOperation, path: &Path) -> Result<()> {
        self.check()?;
        // The new `klog.store` has a temporary name until then. The owner retires after the change.
        if operation == FileOperation::Rename && path.file_stem() == Some(FILE.as_ref()) {
            self.set_owner(false);
        }
        Ok(())
    }
}
