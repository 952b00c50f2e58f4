//! The store handles that are connected to this owner, and whether a subscription with a group, a *member*, is still alive.
//!
//! The *owner* is the process that executes the requests of all handles, and another takes over when it ends. Each handle is a
//! *session*, and locks a file of its own in the store's directory. A lost connection proves nothing, because every client loses it
//! when the owner changes. Only an unlocked file proves that a process has died.

mod isolation;
mod session;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use crate::format::group_notes::MemberId;
use crate::format::store_file::{session_lock, session_of_lock};
use crate::io::sync::Mutex;
use crate::io::{FileSystem, Holder};
use crate::store::owner::context::Host;
use crate::store::protocol::Hello;

pub(crate) use isolation::{Admission, GroupName, Isolations, Suspect, Task, hold_ms};
pub(crate) use session::{Peer, Session};

/// What has become of a subscription with a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Liveness {
    /// It is open, and its session is connected.
    Attached,
    /// Its process holds its lock, but has no connection to this owner.
    Detached,
    /// It was closed.
    Left,
    /// Its process has ended without closing it.
    Dead,
}

pub(crate) struct Sessions {
    dir: PathBuf,
    fs: Arc<dyn FileSystem>,
    attached: Mutex<BTreeMap<u64, Arc<Session>>>,
    version: AtomicU64,
    /// The version as of the last search for the files of dead clients.
    swept_version: AtomicU64,
    isolations: Isolations,
}

impl Sessions {
    pub(crate) fn new(host: &Host) -> Self {
        Self {
            dir: host.dir.clone(),
            fs: Arc::clone(&host.fs),
            attached: Mutex::default(),
            version: AtomicU64::new(0),
            swept_version: AtomicU64::new(0),
            isolations: Isolations::default(),
        }
    }

    pub(crate) fn isolations(&self) -> &Isolations {
        &self.isolations
    }

    /// Rises whenever an attached member may have gone. While it stays the same, a group need not check its members.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(SeqCst)
    }

    /// Returns `None` while the session has an earlier connection.
    pub(crate) fn attach(&self, hello: &Hello, peer: Arc<dyn Peer>) -> Option<Arc<Session>> {
        let mut attached = self.attached.lock();
        if attached.contains_key(&hello.session) {
            return None;
        }
        let session = Arc::new(Session::new(hello, peer));
        attached.insert(session.id(), Arc::clone(&session));
        self.version.fetch_add(1, SeqCst);
        Some(session)
    }

    /// Returns whether the session had members.
    pub(crate) fn detach(&self, session: &Arc<Session>) -> bool {
        self.attached
            .lock()
            .retain(|_, other| !Arc::ptr_eq(other, session));
        self.version.fetch_add(1, SeqCst);
        session.has_members()
    }

    pub(crate) fn remove_member(&self, session: &Session, number: u32) {
        session.remove_member(number);
        self.version.fetch_add(1, SeqCst);
    }

    pub(crate) fn wake_all(&self, channel: &str) {
        let sessions: Vec<_> = self.attached.lock().values().cloned().collect();
        for session in sessions {
            session.peer().wake(channel);
        }
    }

    pub(crate) fn liveness(&self, member: MemberId) -> Liveness {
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
            // Without proof of its death, its records stay with it. Otherwise two workers could run one job.
            Ok(true) | Err(_) => Liveness::Detached,
        }
    }

    /// Whether a subscription is open, as far as this owner can know.
    pub(crate) fn is_alive(&self, member: MemberId) -> bool {
        matches!(
            self.liveness(member),
            Liveness::Attached | Liveness::Detached
        )
    }

    /// The id of a session's process, if the owner is allowed to inspect that process.
    pub(crate) fn process_of(&self, session: u64) -> Option<u32> {
        Holder::of(&self.dir.join(session_lock(session))).map(|holder| holder.pid)
    }

    /// As [`Self::remove_stale_locks`], if a session has come or gone since the last call.
    pub(crate) fn remove_stale_locks_if_changed(&self) {
        let version = self.version();
        if self.swept_version.swap(version, SeqCst) != version {
            self.remove_stale_locks();
        }
    }

    /// Removes the session files of dead processes.
    pub(crate) fn remove_stale_locks(&self) {
        for entry in self.fs.list(&self.dir).unwrap_or_default() {
            let Some(session) = entry.name.to_str().and_then(session_of_lock) else {
                continue;
            };
            // The end of a connection causes another search, so a connected session needs no check.
            let is_attached = self.attached.lock().contains_key(&session);
            if !is_attached {
                // Only a dead session's lock can be taken, and dropping a lock removes its file.
                drop(self.fs.lock(&self.dir.join(entry.name)));
            }
        }
    }
}
