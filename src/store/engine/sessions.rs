//! The handles that use the store, in this process and others, and whether their subscriptions live.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Host;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::format::store_file::{is_session_lock, session_lock};
use crate::io::{File, FileSystem, Holder, OpenMode};
use crate::store::protocol::{Hello, WARNING};
use crate::types::TimestampMs;

const MEMBERS_MAX: usize = 4096;
/// How long a suspect keeps those of other groups from starting in its session. Its handler may be waiting for one of them.
const SOLO_MS: i64 = 10_000;

/// The other end of a session.
pub(in crate::store) trait Peer: Send + Sync {
    /// Tells it to repeat the requests that wait for a topic or for space. Never blocks.
    fn wake(&self, channel: &str);

    /// Whether it is another handle than the owner's, and so may outlive the engine.
    fn is_remote(&self) -> bool {
        false
    }

    /// Whether it has ended its connection, by which it gives up all its calls. Never blocks.
    fn is_gone(&self) -> bool {
        false
    }
}

pub(in crate::store) struct Session {
    pub(super) id: u64,
    pub(super) defers_sync: bool,
    pub(super) peer: Arc<dyn Peer>,
    members: Mutex<BTreeSet<u32>>,
    /// The suspect that runs in it, and since when.
    solo: Mutex<(Weak<()>, i64)>,
    /// Its session file with its inode, once a call has needed a receipt.
    file: Mutex<Option<(u64, Arc<dyn File>)>>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Session({:016x})", self.id)
    }
}

impl Session {
    /// Has its handle log a warning. The handle bounds the rate of each `kind`, which is one word.
    pub(super) fn warn(&self, kind: &str, text: impl std::fmt::Display) {
        self.peer.wake(&format!("{WARNING}{kind} {text}"));
    }

    pub(super) fn add_member(&self, number: u32) -> Result<()> {
        let mut members = self.members.lock();
        if members.len() >= MEMBERS_MAX {
            return Err(Error::new(
                ErrorKind::Limit,
                format!(
                    "the store handle has {MEMBERS_MAX} subscriptions with a group; close some"
                ),
            ));
        }
        members.insert(number);
        Ok(())
    }

    pub(super) fn has_member(&self, member: MemberId) -> bool {
        member.session == self.id && self.members.lock().contains(&member.number)
    }

    /// The right to run a suspect, until the result is dropped.
    pub(super) fn claim_solo(&self, now: TimestampMs) -> Option<Arc<()>> {
        let mut solo = self.solo.lock();
        let claim = (solo.0.strong_count() == 0 || now.0 - solo.1 > SOLO_MS).then(Arc::default)?;
        *solo = (Arc::downgrade(&claim), now.0);
        Some(claim)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Liveness {
    Attached,
    /// Its process holds its lock, but has no connection to this owner.
    Detached,
    Left,
    Dead,
}

pub(super) struct Sessions {
    dir: PathBuf,
    fs: Arc<dyn FileSystem>,
    attached: Mutex<BTreeMap<u64, Arc<Session>>>,
    /// Rises whenever an attached member may have gone.
    changes: AtomicU64,
    /// The changes as of the last search for the files of dead clients.
    swept: AtomicU64,
}

impl Sessions {
    pub(super) fn new(host: &Host) -> Self {
        Self {
            dir: host.dir.clone(),
            fs: Arc::clone(&host.fs),
            attached: Mutex::default(),
            changes: AtomicU64::new(0),
            swept: AtomicU64::new(0),
        }
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes.load(SeqCst)
    }

    pub(super) fn attach(&self, hello: &Hello, peer: Arc<dyn Peer>) -> Option<Arc<Session>> {
        let mut attached = self.attached.lock();
        if attached.contains_key(&hello.session) {
            return None;
        }
        let members = Mutex::new(hello.members.iter().copied().take(MEMBERS_MAX).collect());
        let session = Arc::new(Session {
            id: hello.session,
            defers_sync: hello.defers_sync,
            peer,
            members,
            solo: Mutex::default(),
            file: Mutex::default(),
        });
        attached.insert(session.id, Arc::clone(&session));
        self.changes.fetch_add(1, SeqCst);
        Some(session)
    }

    pub(super) fn wake_all(&self, channel: &str) {
        let sessions: Vec<_> = self.attached.lock().values().cloned().collect();
        for session in sessions {
            session.peer.wake(channel);
        }
    }

    /// The session's file. Fails unless that has this inode.
    pub(super) fn file_of(&self, session: &Session, inode: u64) -> Result<Arc<dyn File>> {
        let mut kept = session.file.lock();
        if let Some((_, file)) = kept.as_ref().filter(|(known, _)| *known == inode) {
            return Ok(Arc::clone(file));
        }
        let path = self.dir.join(session_lock(session.id));
        let file = self.fs.open(&path, OpenMode::ReadWrite)?;
        if file.identity()?.inode != inode {
            let text = format!("{} was replaced", path.display());
            return Err(Error::new(ErrorKind::CorruptState, text).in_file(&path));
        }
        *kept = Some((inode, Arc::clone(&file)));
        Ok(file)
    }

    /// Returns whether it had members.
    pub(super) fn detach(&self, session: &Arc<Session>) -> bool {
        self.attached
            .lock()
            .retain(|_, other| !Arc::ptr_eq(other, session));
        self.changes.fetch_add(1, SeqCst);
        !session.members.lock().is_empty()
    }

    pub(super) fn remove_member(&self, session: &Session, number: u32) {
        session.members.lock().remove(&number);
        self.changes.fetch_add(1, SeqCst);
    }

    pub(super) fn liveness(&self, member: MemberId) -> Liveness {
        if let Some(session) = self.attached.lock().get(&member.session) {
            return if session.has_member(member) {
                Liveness::Attached
            } else {
                Liveness::Left
            };
        }
        match self
            .fs
            .is_locked(&self.dir.join(session_lock(member.session)))
        {
            Ok(false) => Liveness::Dead,
            // Without proof of its death, its records stay with it.
            Ok(true) | Err(_) => Liveness::Detached,
        }
    }

    /// The id of a session's process, if this one may inspect that.
    pub(super) fn process_of(&self, session: u64) -> Option<u32> {
        Holder::of(&self.dir.join(session_lock(session))).map(|holder| holder.pid)
    }

    /// As [`Self::remove_stale_locks`], if a session has come or gone since the last call.
    pub(super) fn remove_stale_locks_if_changed(&self) {
        let changes = self.changes();
        if self.swept.swap(changes, SeqCst) != changes {
            self.remove_stale_locks();
        }
    }

    /// Removes the session files of dead processes. A lock removes its file when it is dropped.
    pub(super) fn remove_stale_locks(&self) {
        for entry in self.fs.list(&self.dir).unwrap_or_default() {
            if entry.name.to_str().is_some_and(is_session_lock) {
                drop(self.fs.lock(&self.dir.join(entry.name)));
            }
        }
    }
}
