//! One open handle of a store. It is the owner or a client of the owner, and changes between the two unnoticed by its callers.

mod client;
mod connection;
mod inbox;
mod link;
mod owner;
mod server;
#[cfg(feature = "sim")]
pub(super) mod sim;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock};

use super::api::Member;
use super::engine::{Host, Warnings, is_brokers};
use super::protocol::{Hello, Reply, Request, VERSION, outcome_unknown, random_id};
use super::{Setting, StoreOptions};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::format::store_file::{OWNER_LOCK, session_lock};
use crate::io::fork::{forks, watch_forks};
use crate::io::{Deadline, FileLock, Holder, Stopwatch, changes, create_dir_all, thread};
use crate::manager::read_stored_limit;
use crate::service::Patience;

pub(super) use inbox::{Attempt, Inbox};
use link::{Limit, Link, Outcome};
pub(super) use link::{Sockets, Transport};
pub(super) use owner::{Election, Vote};

/// The pauses between attempts to find an owner grow with the time waited.
const PAUSE_MIN: Duration = Duration::from_micros(250);
const PAUSE_MAX: Duration = Duration::from_millis(50);

pub(super) struct Node {
    pub(super) host: Host,
    pub(super) inbox: Arc<Inbox>,
    options: StoreOptions,
    transport: Box<dyn Transport>,
    warnings: Arc<Warnings>,
    session: u64,
    forks: u64,
    /// Each call holds it shared. It has no link before the open and after the close.
    link: RwLock<Option<Arc<dyn Link>>>,
    /// Held while the link is replaced.
    election: Mutex<Election>,
    members: Mutex<BTreeMap<u32, Weak<Member>>>,
    next_member: AtomicU32,
    /// Proves to any owner that this process lives.
    presence: Mutex<Option<Box<dyn FileLock>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

pub(super) fn pause(waited: &Stopwatch) -> Duration {
    (waited.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

impl Node {
    pub(super) fn open(
        host: Host,
        transport: Box<dyn Transport>,
        options: &StoreOptions,
        patience: &Patience<'_>,
    ) -> Result<Arc<Self>> {
        watch_forks();
        patience.check()?;
        let options = StoreOptions {
            read_only: options.read_only || is_brokers(&*host.fs, &host.dir),
            ..options.clone()
        };
        if let Setting::Limit(limit) = options.max_bytes {
            crate::io::check_limit(&host.dir, None, limit)?;
        }
        if !options.read_only {
            create_dir_all(&*host.fs, &host.dir)?;
        } else if !crate::io::exists(&*host.fs, &host.dir)? {
            let text = format!(
                "{} does not exist, and a read-only store creates nothing; check the path",
                host.dir.display()
            );
            return Err(Error::new(ErrorKind::LogDirNotFound, text).in_file(&host.dir));
        }
        let inbox = Inbox::new(&options, &host.bell)?;
        let receiver = Arc::clone(&inbox);
        let node = Arc::new(Self {
            warnings: Arc::new(Warnings(Box::new(move |text| receiver.warn(text)))),
            session: random_id()?,
            forks: forks(),
            link: RwLock::default(),
            election: Mutex::default(),
            members: Mutex::default(),
            next_member: AtomicU32::new(1),
            presence: Mutex::default(),
            thread: Mutex::default(),
            host,
            inbox,
            options,
            transport,
        });
        node.start(patience)
            .inspect_err(|_| drop(node.close(true)))?;
        Ok(node)
    }

    fn start(self: &Arc<Self>, patience: &Patience<'_>) -> Result<()> {
        let (limit, waited) = (self.options.max_bytes, Stopwatch::start());
        let stored = (limit != Setting::Keep)
            .then(|| read_stored_limit(&*self.host.fs, &self.host.dir).ok()?)
            .flatten();
        // A command may have the directory for any length of time.
        let mut overall = Limit::unbounded(patience);
        while !self.relink(limit, &mut Limit::new(patience))? {
            overall.check().map_err(|e| self.no_owner(e))?;
            thread::sleep(pause(&waited));
        }
        if self.host.has_threads {
            let node = Arc::clone(self);
            *self.thread.lock() = Some(thread::spawn("klog-store", move || node.run())?);
        }
        if limit != Setting::Keep {
            self.call(&Request::SetLimit(limit.or(None)), patience)?;
        }
        if let (Some(stored), Setting::Limit(stated)) = (stored, limit)
            && stated < stored
        {
            self.warnings.warn(format_args!("the size limit is lowered from {stored} to {stated} bytes, as this program states; omit it to keep an operator's"));
        }
        Ok(())
    }

    fn no_owner(&self, error: Error) -> Error {
        let dir = &self.host.dir;
        error.because(format_args!(
            "the owner of the store {} takes no requests{}",
            dir.display(),
            Holder::clause(&dir.join(OWNER_LOCK))
        ))
    }

    /// Keeps the store owned, and runs the owner's syncs and timers.
    fn run(&self) {
        let (bell, mut waited) = (&self.host.bell, Stopwatch::start());
        loop {
            let heard = bell.listen();
            if self.inbox.ending.check().is_err() {
                return;
            }
            let Some(next) = self.maintain(false) else {
                match self.relink(
                    Setting::Keep,
                    &mut Limit::new(&Patience::ENDLESS.ended_by(&self.inbox.ending)),
                ) {
                    Ok(true) => continue,
                    Ok(false) => bell.sleep(heard, Deadline::within(pause(&waited))),
                    // The next call meets the same error, and returns it.
                    Err(_) => bell.sleep(bell.listen(), Deadline::within(Duration::from_secs(1))),
                }
                continue;
            };
            if self.options.read_only {
                changes::sleep(bell, heard, next);
            } else {
                bell.sleep(heard, next);
            }
            waited = Stopwatch::start();
        }
    }

    /// Returns `None` if there is no owner.
    fn maintain(&self, is_forced: bool) -> Option<Deadline> {
        self.link
            .read()
            .as_ref()
            .filter(|link| link.is_up())
            .map(|link| link.maintain(is_forced))
    }

    /// Tries once to replace a link that is down. Returns whether there is one now.
    fn relink(&self, size_limit: Setting, limit: &mut Limit<'_>) -> Result<bool> {
        let Some(mut election) = self.election.try_lock() else {
            return Ok(false);
        };
        self.check_open()?;
        if self.link.read().as_ref().is_some_and(|link| link.is_up()) {
            return Ok(true);
        }
        let old = self.link.write().take();
        if let Some(Err(error)) = old
            .inspect(|_| self.inbox.wake_all())
            .map(|old| old.close(true))
        {
            self.warnings.warn(error);
        }
        let hello = Hello {
            version: VERSION,
            session: self.session,
            defers_sync: self.options.defer_sync,
            members: self.members.lock().keys().copied().collect(),
        };
        let link = owner::find(self, &mut election, &hello, size_limit, limit)?;
        let is_found = link.is_some();
        if is_found {
            *self.link.write() = link;
            self.host.bell.ring();
        }
        Ok(is_found)
    }

    pub(super) fn is_inherited(&self) -> bool {
        self.forks != forks()
    }

    pub(super) fn check_open(&self) -> Result<()> {
        if self.is_inherited() {
            return Err(Error::new(
                ErrorKind::Forked,
                "the store was opened before this process was forked; open it again",
            ));
        }
        self.inbox
            .ending
            .check()
            .map_err(|_| Error::new(ErrorKind::Closed, "the store is closed"))
    }

    /// Has the present or the next owner execute a request.
    pub(super) fn call(&self, request: &Request, patience: &Patience<'_>) -> Result<Reply> {
        let (mut limit, mut waited, mut is_repeated) = (Limit::new(patience), None, false);
        loop {
            self.check_open()?;
            let outcome = self
                .link
                .read()
                .as_ref()
                .map_or(Outcome::NotExecuted, |link| link.call(request, &mut limit));
            match outcome {
                // The first request has ended the attempt.
                Outcome::Replied(Err(e))
                    if is_repeated
                        && e.kind() == ErrorKind::NotHeld
                        && matches!(request, Request::Answer(_, _, Some(_))) =>
                {
                    return Ok(Reply::Done);
                }
                Outcome::Replied(reply) => return reply,
                Outcome::Lost(cause) | Outcome::Abandoned(cause) if !request.is_repeatable() => {
                    return Err(outcome_unknown(cause));
                }
                Outcome::Abandoned(cause) => return Err(cause),
                Outcome::Lost(_) => is_repeated = true,
                Outcome::NotExecuted => {}
            }
            limit.check().map_err(|e| self.no_owner(e))?;
            if !self.relink(Setting::Keep, &mut limit)? {
                thread::sleep(pause(waited.get_or_insert_with(Stopwatch::start)));
            }
        }
    }

    /// Takes a lock that other threads hold during their calls, without waiting longer for a hanging owner than a call would.
    pub(super) fn lock_for_call<'m, T>(
        &self,
        mutex: &'m Mutex<T>,
        patience: &Patience<'_>,
    ) -> Result<MutexGuard<'m, T>> {
        let mut limit = Limit::new(patience);
        loop {
            if let Some(guard) = mutex.try_lock_for(PAUSE_MAX) {
                return Ok(guard);
            }
            if self
                .link
                .read()
                .as_ref()
                .is_none_or(|link| !link.is_owner())
            {
                limit.check().map_err(|e| self.no_owner(e))?;
            }
        }
    }

    /// Numbers a subscription. One with a group counts as open, also for later owners, until [`Self::remove_member`].
    pub(super) fn add_member(&self, has_group: bool) -> Result<MemberId> {
        self.check_open()?;
        let number = self.next_member.fetch_add(1, SeqCst);
        if has_group && !self.options.read_only {
            self.prove_presence()?;
            self.members.lock().insert(number, Weak::new());
        }
        Ok(MemberId {
            session: self.session,
            number,
        })
    }

    fn prove_presence(&self) -> Result<()> {
        let (fs, path, mut presence) = (
            &self.host.fs,
            self.host.dir.join(session_lock(self.session)),
            self.presence.lock(),
        );
        // The owner locks such a file for a moment to see whether it is stale.
        while presence.is_none() {
            match fs.lock(&path) {
                // A full disk must not keep consumers out. The connection proves the same, until the owner changes.
                Err(e) if e.lacks_space() => break,
                locked => *presence = locked?,
            }
            // This second attempt only gives the directory's users access to the file, whatever the umask is.
            drop(fs.lock_existing(&path));
        }
        Ok(())
    }

    pub(super) fn register(&self, number: u32, member: &Arc<Member>) {
        self.members
            .lock()
            .entry(number)
            .and_modify(|known| *known = Arc::downgrade(member));
    }

    pub(super) fn remove_member(&self, number: u32) -> bool {
        self.members.lock().remove(&number).is_some()
    }

    pub(super) fn members(&self) -> Vec<Arc<Member>> {
        self.members
            .lock()
            .values()
            .filter_map(Weak::upgrade)
            .collect()
    }

    /// The subscription that has received a token.
    pub(super) fn member(&self, id: MemberId) -> Result<Arc<Member>> {
        self.check_open()?;
        if id.session != self.session {
            return Err(Error::invalid_argument(
                "the record cannot be acknowledged: no subscription with a group has received it from this store handle",
            ));
        }
        let member = self.members.lock().get(&id.number).and_then(Weak::upgrade);
        member.ok_or_else(|| {
            Error::new(
                ErrorKind::Closed,
                "the record's subscription is closed; answer each record before closing it",
            )
        })
    }

    /// Waits for the running calls. Unless `is_clean`, it ends as a killed process would.
    pub(super) fn close(&self, is_clean: bool) -> Result<()> {
        self.inbox.close();
        let thread = self.thread.lock().take();
        drop(thread.map(JoinHandle::join));
        let (_no_election, link) = (self.election.lock(), self.link.write().take());
        let closed = link.map_or(Ok(()), |link| link.close(is_clean));
        *self.presence.lock() = None;
        closed
    }
}
