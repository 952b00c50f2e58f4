//! A *session*: one open store handle, in this process or another. The *owner*, the process that executes all requests, keeps this.
//!
//! Each of the handle's subscriptions with a group is a *member* of that group, and has a number within the session.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::format::store_file::session_lock;
use crate::io::sync::Mutex;
use crate::io::{File, FileSystem, OpenMode};
use crate::store::protocol::{Hello, WARNING};

const MEMBERS_MAX: usize = 4096;

/// The other end of a session.
pub(crate) trait Peer: Send + Sync {
    /// Tells it to repeat the requests that wait on `channel`, which names a topic or stands for space. Never blocks.
    fn wake(&self, channel: &str);

    /// Whether it is connected through the socket, and so may outlive the owner.
    fn is_remote(&self) -> bool {
        false
    }

    /// Whether it has ended its connection, by which it gives up all its calls. Never blocks.
    fn is_gone(&self) -> bool {
        false
    }
}

pub(crate) struct Session {
    id: u64,
    defers_sync: bool,
    peer: Arc<dyn Peer>,
    /// The numbers of its open subscriptions with a group.
    members: Mutex<BTreeSet<u32>>,
    /// Opened by the first call that needs a *receipt*: a record of a change, by which a repeated call avoids making it twice.
    file: Mutex<Option<SessionFile>>,
}

struct SessionFile {
    inode: u64,
    file: Arc<dyn File>,
}

impl Session {
    pub(super) fn new(hello: &Hello, peer: Arc<dyn Peer>) -> Self {
        Self {
            id: hello.session,
            defers_sync: hello.defers_sync,
            peer,
            members: Mutex::new(hello.members.iter().copied().take(MEMBERS_MAX).collect()),
            file: Mutex::default(),
        }
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Whether its sends return before they are synced. Such a session also reads records that are not synced yet.
    pub(crate) fn defers_sync(&self) -> bool {
        self.defers_sync
    }

    pub(crate) fn peer(&self) -> &dyn Peer {
        &*self.peer
    }

    /// Has its handle log a warning. The handle bounds the rate of each `kind`, which is one word.
    pub(crate) fn warn(&self, kind: &str, text: impl fmt::Display) {
        self.peer.wake(&format!("{WARNING}{kind} {text}"));
    }

    pub(crate) fn add_member(&self, number: u32) -> Result<()> {
        let mut members = self.members.lock();
        if members.len() >= MEMBERS_MAX {
            let text = format!(
                "the store handle has {MEMBERS_MAX} subscriptions with a group; close some"
            );
            return Err(Error::new(ErrorKind::Limit, text));
        }
        members.insert(number);
        Ok(())
    }

    pub(super) fn remove_member(&self, number: u32) {
        self.members.lock().remove(&number);
    }

    pub(crate) fn has_member(&self, member: MemberId) -> bool {
        member.session == self.id && self.members.lock().contains(&member.number)
    }

    pub(super) fn has_members(&self) -> bool {
        !self.members.lock().is_empty()
    }

    /// Its file in the store's directory, which takes the receipts of its calls. Fails unless the file has this inode: the client
    /// reads the file that it has locked, so a receipt in a restored copy would prove nothing.
    pub(crate) fn file(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        inode: u64,
    ) -> Result<Arc<dyn File>> {
        let mut kept = self.file.lock();
        if let Some(kept) = kept.as_ref().filter(|kept| kept.inode == inode) {
            return Ok(Arc::clone(&kept.file));
        }
        let path = dir.join(session_lock(self.id));
        let file = fs.open(&path, OpenMode::ReadWrite)?;
        if file.identity()?.inode != inode {
            let text = format!("{} was replaced", path.display());
            return Err(Error::new(ErrorKind::CorruptState, text).in_file(&path));
        }
        *kept = Some(SessionFile {
            inode,
            file: Arc::clone(&file),
        });
        Ok(file)
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({:016x})", self.id)
    }
}
