//! Decides which process owns a store.
//!
//! The owner lock is taken before the directory's own lock and released after it. So if the owner lock is held, there is or will be
//! someone to talk to or to succeed, and it is right to wait. If only the directory is locked, its holder shares it with nobody.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::link::{Limit, Link};
use super::owner::Owner;
use super::{Node, Relinked};
use crate::error::{Error, ErrorKind, Result};
use crate::format::store_file::{OWNER_LOCK, SOCKET};
use crate::io::{Deadline, FileLock, FileSystem, Holder, borrowing_reserve, remove_file_if_exists};
use crate::store::backoff::Backoff;
use crate::store::owner::Engine;
use crate::store::{Setting, StoreOptions};

/// A killed process loses its socket and its locks one after the other. What contradicts itself for longer is final.
const SETTLE: Duration = Duration::from_secs(5);

/// What the attempts to find an owner have seen.
#[derive(Default)]
pub(in crate::store) struct Election {
    /// When a socket that refuses connections, although the owner lock is held, counts as unreachable.
    unreachable_at: Option<Deadline>,
    /// The failures of this process as the owner, and of its attempts to become that.
    backoff: Backoff,
    has_warned: bool,
    /// The owner lock, while this process recovers the files again for a client that asks for salvage.
    salvage_lock: Option<Box<dyn FileLock>>,
}

pub(in crate::store) enum Vote<T> {
    Connected(T),
    /// The caller may open the directory. It has the owner lock, unless the disk is too full for that.
    Won(Option<Box<dyn FileLock>>),
    Undecided,
}

pub(super) fn locked(dir: &Path, why: &str) -> Error {
    let text = format!(
        "another process has the store {} open, {why}{}",
        dir.display(),
        Holder::clause(&dir.join(OWNER_LOCK))
    );
    Error::new(ErrorKind::DirLocked, text).in_file(dir)
}

impl Election {
    /// Takes the result of an attempt to connect, and tries the owner lock if nobody listens.
    pub(in crate::store) fn vote<T>(
        &mut self,
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        connected: Result<Option<T>>,
    ) -> Result<Vote<T>> {
        let unreachable_at = self.unreachable_at.take();
        let error = match connected {
            Ok(found) => return Ok(found.map_or(Vote::Undecided, Vote::Connected)),
            Err(e) if !e.is_io() || e.kind().is_retriable() => return Err(e),
            Err(e) => e,
        };
        let is_denied = error.os_errno() == Some(libc::EACCES);
        let denied = |e: Error| {
            e.because("a user who cannot write the files of a store must open it read-only")
        };
        let path = dir.join(OWNER_LOCK);
        match borrowing_reserve(fs, dir, None, 1, || fs.lock(&path)) {
            Ok(Some(lock)) => {
                if remove_file_if_exists(&**fs, &dir.join(SOCKET))? {
                    let settled = Deadline::within(SETTLE / 5);
                    while fs.is_locked(&dir.join(".lock"))? && !settled.has_passed() {
                        crate::io::thread::sleep(Duration::from_millis(1));
                    }
                }
                Ok(Vote::Won(Some(lock)))
            }
            Ok(None) if error.is_not_found() => Ok(Vote::Undecided),
            Ok(None) if unreachable_at.is_some_and(|at| at.has_passed()) => Err(if is_denied {
                denied(error)
            } else {
                // macOS refuses connections once the backlog of a stopped owner is full.
                let advice = "use one machine and one mount, or continue it if it is stopped";
                locked(dir, &format!("but is out of reach ({error}); {advice}"))
            }),
            Ok(None) => {
                self.unreachable_at = unreachable_at.or_else(|| Some(Deadline::within(SETTLE)));
                Ok(Vote::Undecided)
            }
            Err(e) if e.lacks_space() => Ok(Vote::Won(None)),
            Err(e) if matches!(e.os_errno(), Some(libc::EACCES | libc::EROFS)) => Err(denied(e)),
            Err(e) => Err(e),
        }
    }

    /// Closes a link that is down.
    pub(super) fn unlink(&mut self, node: &Node, link: &dyn Link) {
        let lock = link.take_lock_for_salvage();
        match link.close(true) {
            Ok(()) => self.salvage_lock = lock,
            Err(error) => self.fail(node, error),
        }
    }

    fn fail(&mut self, node: &Node, error: Error) {
        let error = error.context(format_args!(
            "the store {} is recovering from an error",
            node.host.dir.display()
        ));
        if self
            .backoff
            .fail(error.clone(), node.host.clock.monotonic())
            && node.presence.check().is_ok()
        {
            node.warnings.warn(error);
            self.has_warned = true;
        }
    }

    /// Replaces a link that was lost. After a failure, this process tries to become the owner again only after a delay.
    pub(super) fn find_again(&mut self, node: &Node, limit: &mut Limit<'_>) -> Result<Relinked> {
        let is_settled = node.presence.is_settled()?;
        let pending = self.backoff.pending(node.host.clock.monotonic()).cloned();
        let found = if is_settled && pending.is_none() || !node.heals() {
            self.find(node, Setting::Keep, limit)
        } else {
            // Another process may have a working owner.
            node.connect(limit)
                .or_else(|e| if e.is_io() { Ok(None) } else { Err(e) })
        };
        match found {
            Ok(Some(link)) => {
                if std::mem::take(&mut self.has_warned) {
                    node.warnings.warn(format_args!(
                        "the store {} has recovered",
                        node.host.dir.display()
                    ));
                }
                Ok(node.install(link))
            }
            Ok(None) => Ok(pending.map_or(Relinked::NotYet, Relinked::Failed)),
            // The call has ended while it waited for a hanging owner.
            Err(e)
                if matches!(
                    e.kind(),
                    ErrorKind::TimedOut | ErrorKind::Cancelled | ErrorKind::Closed
                ) =>
            {
                Err(e)
            }
            Err(error) => {
                node.presence.check()?;
                self.fail(node, error.clone());
                Ok(Relinked::Failed(error))
            }
        }
    }

    /// Connects to the owner, or becomes it. Returns `None` if neither is possible yet.
    pub(super) fn find(
        &mut self,
        node: &Node,
        size_limit: Setting,
        limit: &mut Limit<'_>,
    ) -> Result<Option<Arc<dyn Link>>> {
        let host = &node.host;
        let options = StoreOptions {
            salvage: node.options.salvage || self.salvage_lock.is_some(),
            ..node.options.clone()
        };
        let vote = if node.heals() && self.salvage_lock.is_none() {
            self.vote(&host.fs, &host.dir, node.connect(limit))?
        } else {
            Vote::Won(self.salvage_lock.take())
        };
        let lock = match vote {
            Vote::Connected(client) => return Ok(Some(client)),
            Vote::Undecided => return Ok(None),
            Vote::Won(lock) => lock,
        };
        let open = || Engine::open(host, &options, size_limit, &node.warnings);
        let engine = match open() {
            Err(e) if host.has_threads && e.kind() == ErrorKind::DirLocked => {
                // An owner that was killed before it listened may be about to lose this lock too.
                crate::io::thread::sleep(SETTLE / 50);
                open()
            }
            opened => opened,
        }?;
        Ok(Some(Owner::start(node, engine, lock)?))
    }
}
