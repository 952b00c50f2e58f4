//! One open handle of a store. It is the owner or a client of the owner, and changes between the two unnoticed by its callers.

mod call;
mod client;
mod connection;
mod election;
mod inbox;
mod inquiry;
mod key_waits;
mod link;
mod owner;
mod presence;
mod relay;
mod server;
#[cfg(feature = "sim")]
pub(super) mod sim;
mod throttle;
mod unsynced;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use super::api::Member;
use super::owner::{Host, Warnings, is_brokers};
use super::protocol::{Hello, Request, VERSION};
use super::{Setting, StoreOptions};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::format::store_file::OWNER_LOCK;
use crate::io::fork::{forks, watch_forks};
use crate::io::sync::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};
use crate::io::{Deadline, FileSystem, Holder, Stopwatch, WatchedFs, changes, modes, thread};
use crate::manager::read_stored_limit;
use crate::service::Patience;

pub(super) use election::{Election, Vote};
pub(super) use inbox::{Attempt, Inbox};
pub(super) use inquiry::ask_owner;
use link::{Limit, Link};
pub(super) use link::{Sockets, Transport};
use presence::Presence;
use unsynced::Unsynced;

/// The pauses between attempts to find an owner grow with the time waited.
const PAUSE_MIN: Duration = Duration::from_micros(250);
const PAUSE_MAX: Duration = Duration::from_millis(50);

pub(super) struct Node {
    /// Its file system refuses every path once the directory was replaced.
    pub(super) host: Host,
    /// The file system without that check.
    pub(super) disk: Arc<dyn FileSystem>,
    pub(super) inbox: Arc<Inbox>,
    pub(super) unsynced: Unsynced,
    options: StoreOptions,
    transport: Box<dyn Transport>,
    warnings: Arc<Warnings>,
    session: u64,
    forks: u64,
    /// Each call holds it shared. It has no link before the open and after the close.
    link: RwLock<Option<Arc<dyn Link>>>,
    /// How many links it has had.
    links: AtomicU64,
    /// Held while the link is replaced.
    election: Mutex<Election>,
    members: Mutex<BTreeMap<u32, Weak<Member>>>,
    /// Whether the handle has begun to close. A subscription that opens from then on would never leave its group.
    is_closing: AtomicBool,
    /// Held shared while a subscription leaves its group.
    leaving: RwLock<()>,
    next_member: AtomicU32,
    next_transaction: AtomicU64,
    presence: Arc<Presence>,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// A recent [`Self::owner_clause`], and when it is outdated. Finding the process takes milliseconds, and thousands of calls may
    /// time out together.
    silent_owner: Mutex<(String, Deadline)>,
}

/// The result of one attempt to replace a link.
enum Relinked {
    Up,
    NotYet,
    /// This process cannot become the owner now, and no other is.
    Failed(Error),
}

pub(super) fn pause(waited: &Stopwatch) -> Duration {
    (waited.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

impl Node {
    pub(super) fn open(
        mut host: Host,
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
        // The owner syncs the directory's name before it stores anything there.
        let exists = crate::io::exists(&*host.fs, &host.dir)?;
        if !exists && !options.read_only {
            modes::create_unsynced_dir(&*host.fs, &host.dir, modes::FOR_GROUP)?;
        } else if !exists {
            let text = format!(
                "{} does not exist, and a read-only store creates nothing; check the path",
                host.dir.display()
            );
            return Err(Error::new(ErrorKind::LogDirNotFound, text).in_file(&host.dir));
        }
        crate::manager::check_restored(&*host.fs, &host.dir)?;
        let inbox = Inbox::new(&options, &host.bell)?;
        let receiver = Arc::clone(&inbox);
        let session = transport.new_session()?;
        let disk = Arc::clone(&host.fs);
        let presence = Presence::new(&disk, &host.clock, &host.dir, session);
        if !options.read_only {
            host.fs = Arc::new(WatchedFs::of_paths(
                Arc::clone(&disk),
                Arc::clone(&presence) as _,
            ));
        }
        let node = Arc::new(Self {
            warnings: Arc::new(Warnings(Box::new(move |text| receiver.warn(text)))),
            session,
            forks: forks(),
            unsynced: Unsynced::default(),
            link: RwLock::default(),
            links: AtomicU64::new(0),
            election: Mutex::default(),
            members: Mutex::default(),
            is_closing: AtomicBool::new(false),
            leaving: RwLock::default(),
            next_member: AtomicU32::new(1),
            next_transaction: AtomicU64::new(0),
            presence,
            thread: Mutex::default(),
            silent_owner: Mutex::new((String::new(), Deadline::AT_ONCE)),
            host,
            disk,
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
        let link = loop {
            let found = self
                .election
                .lock()
                .find(self, limit, &mut Limit::new(patience))?;
            if let Some(link) = found {
                break link;
            }
            overall.check(|e| self.no_owner(e))?;
            thread::sleep(pause(&waited));
        };
        let is_owner = link.is_owner();
        self.install(link);
        if self.host.has_threads {
            let node = Arc::clone(self);
            *self.thread.lock() = Some(thread::spawn("klog-store", move || node.run())?);
        }
        if limit != Setting::Keep {
            self.call(
                &Request::SetLimit {
                    max_bytes: limit.or(None),
                },
                patience,
            )?;
        }
        if self.options.salvage && !is_owner {
            self.call(&Request::Salvage, patience)?;
        }
        if let (Some(stored), Setting::Limit(stated)) = (stored, limit)
            && stated < stored
        {
            self.warnings.warn(format_args!("the size limit is lowered from {stored} to {stated} bytes, as this program states; omit it to keep an operator's"));
        }
        Ok(())
    }

    /// Whether it takes part in elections and recovers from failures. A read-only handle and the command's do neither.
    fn heals(&self) -> bool {
        !self.options.read_only && !self.options.is_for_command
    }

    /// The end of a message that names the owner's process.
    fn owner_clause(&self) -> String {
        Holder::clause(&self.host.dir.join(OWNER_LOCK))
    }

    fn no_owner(&self, error: Error) -> Error {
        let (clause, outdated) = &mut *self.silent_owner.lock();
        if outdated.has_passed() {
            *clause = self.owner_clause();
            *outdated = Deadline::within(PAUSE_MAX);
        }
        error.because(format_args!(
            "the owner of the store {} takes no requests{clause}",
            self.host.dir.display()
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
                let until_closed = Patience::ENDLESS.ended_by(&self.inbox.ending);
                match self.relink(&mut Limit::new(&until_closed)) {
                    Ok(Relinked::Up) => {}
                    Ok(Relinked::NotYet) => bell.sleep(heard, Deadline::within(pause(&waited))),
                    Ok(Relinked::Failed(_)) => bell.sleep(heard, Deadline::within(PAUSE_MAX)),
                    // The next call meets the same error, and returns it.
                    Err(_) => bell.sleep(heard, Deadline::within(Duration::from_secs(1))),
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

    /// The link, which cannot be replaced until the result is dropped.
    fn link(&self) -> Option<MappedRwLockReadGuard<'_, dyn Link>> {
        RwLockReadGuard::try_map(self.link.read(), Option::as_deref).ok()
    }

    /// Rises before another link takes calls.
    pub(super) fn links(&self) -> u64 {
        self.links.load(SeqCst)
    }

    pub(super) fn is_linked(&self) -> bool {
        self.link().is_some_and(|link| link.is_up())
    }

    /// Whether this handle has a working engine.
    pub(super) fn is_owner(&self) -> bool {
        self.link()
            .is_some_and(|link| link.is_owner() && link.is_up())
    }

    /// See [`Link::give_up`]. The owner learns the open subscriptions from the next connection.
    pub(super) fn give_up(&self) {
        self.link().inspect(|link| link.give_up());
    }

    /// Returns `None` if there is no owner.
    fn maintain(&self, is_forced: bool) -> Option<Deadline> {
        let next = self
            .link()
            .filter(|link| link.is_up())?
            .maintain(self, is_forced);
        self.confirm_sends_if_due();
        self.report_ended_waits();
        self.inbox.report_omitted(is_forced);
        Some(next)
    }

    /// Tries once to replace a link that is down.
    fn relink(&self, limit: &mut Limit<'_>) -> Result<Relinked> {
        let Some(mut election) = self.election.try_lock() else {
            return Ok(Relinked::NotYet);
        };
        self.check_open()?;
        if self.is_linked() {
            return Ok(Relinked::Up);
        }
        self.unlink(&mut election);
        if self.inbox.is_replaced() {
            self.presence.note_replaced();
        }
        election.find_again(self, limit)
    }

    fn unlink(&self, election: &mut Election) {
        let old = self.link.write().take();
        if let Some(old) = old {
            self.inbox.wake_all();
            election.unlink(self, &*old);
        }
    }

    fn hello(&self) -> Hello {
        Hello {
            version: VERSION,
            session: self.session,
            defers_sync: self.options.defer_sync,
            members: self.members.lock().keys().copied().collect(),
        }
    }

    /// Returns `None` if the attempt must be repeated. Fails with ENOENT or ECONNREFUSED if no owner listens.
    fn connect(&self, limit: &mut Limit<'_>) -> Result<Option<Arc<dyn Link>>> {
        let hello = self.hello();
        let Some(client) = self
            .transport
            .connect(&self.host, &hello, &self.inbox, limit)?
        else {
            return Ok(None);
        };
        if self.options.exclusive {
            client.close(true)?;
            return Err(election::locked(
                &self.host.dir,
                "so it cannot be opened exclusively",
            ));
        }
        // While the owner hung, a subscription may have closed and given up telling it. It would stay a member.
        let open = self.hello().members;
        if hello
            .members
            .iter()
            .any(|number| open.binary_search(number).is_err())
        {
            return client.close(true).map(|()| None);
        }
        Ok(Some(client))
    }

    fn install(&self, link: Arc<dyn Link>) -> Relinked {
        if self.heals() {
            // Calls work without a session file, and a subscription with a group reports the error.
            let _ = self.presence.renew();
        }
        self.links.fetch_add(1, SeqCst);
        *self.link.write() = Some(link);
        self.unsynced.note_link();
        self.host.bell.ring();
        Relinked::Up
    }

    pub(super) fn defers_sync(&self) -> bool {
        self.options.defer_sync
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

    /// Fails if the directory was removed or replaced.
    pub(super) fn check_directory(&self) -> Result<()> {
        self.presence.check()
    }

    /// Numbers a subscription. One with a group counts as open, also for later owners, until [`Self::remove_member`].
    pub(super) fn add_member(&self, has_group: bool) -> Result<MemberId> {
        self.check_open()?;
        let number = self.next_member.fetch_add(1, SeqCst);
        if has_group && !self.options.read_only {
            self.presence.renew()?;
            self.members.lock().insert(number, Weak::new());
        }
        Ok(MemberId {
            session: self.session,
            number,
        })
    }

    pub(super) fn number_transaction(&self) -> u64 {
        self.next_transaction.fetch_add(1, SeqCst)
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

    /// Has all subscriptions leave their groups, and waits for those that other threads are closing. If the handle ended first, the
    /// owner would take it for dead, and count the attempts of its jobs.
    pub(super) fn close_members(&self) {
        self.is_closing.store(true, SeqCst);
        self.members().iter().for_each(|member| member.leave(self));
        drop(self.leaving.write());
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(SeqCst)
    }

    /// Makes [`Self::close_members`] wait until the result is dropped.
    pub(super) fn begin_leave(&self) -> RwLockReadGuard<'_, ()> {
        self.leaving.read()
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
        if is_clean {
            self.link().inspect(|link| link.prepare_close());
        }
        self.inbox.close();
        let thread = self.thread.lock().take();
        drop(thread.map(JoinHandle::join));
        let mut election = self.election.lock();
        *election = Election::default();
        let link = self.link.write().take();
        let closed = link.map_or(Ok(()), |link| link.close(is_clean));
        self.presence.end();
        closed
    }
}
