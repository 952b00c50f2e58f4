//! Tells a reader whether another process has changed a directory, and wakes it when that happens.
//!
//! The kernel queues a notice before the changing call returns. An empty queue therefore proves as much as a `stat` of every
//! file. The process has one queue and no thread for it: one of the sleeping readers waits on it, and wakes the others.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::fork::{PerProcess, forks};
use super::platform::{Notice, Notifier};
use super::{Bell, Deadline, FileIdentity, FileSystem, Heard, RealFs};
use crate::io::sync::{Mutex, MutexGuard};

/// How long the absence of notices is trusted. There is none when a higher directory is renamed, for example.
pub(crate) const PERIOD: Duration = Duration::from_secs(5);
/// Each log is read again after a period, so there is a further period for each this many.
const DIRS_PER_PERIOD: usize = 256;
/// All processes of a user share the kernel's limit of watches.
const DIRS_MAX: usize = 4096;
/// With more changed names than this, all count as changed.
const NAMES_MAX: usize = 256;
/// A file is no longer watched once its writes have woken the readers of other files this often.
const UNWANTED_MAX: u32 = 64;

const DIR: usize = 0;
const PARENT: usize = 1;
const FILE: usize = 2;

static HUB: PerProcess<Mutex<Weak<Hub>>> = PerProcess::new();

/// The versions of what a [`DirWatch`] covers. A version is never 0, and never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    /// Of the directory's entries.
    pub(crate) entries: u64,
    /// Of the parent directory's entries.
    pub(crate) parent: u64,
    /// Of the followed file's content, if one is watched.
    pub(crate) file: Option<u64>,
    /// The end of the present [`PERIOD`].
    pub(crate) expires: Deadline,
}

impl Versions {
    pub(crate) fn has_entries_of(&self, other: &Self) -> bool {
        (self.entries, self.expires) == (other.entries, other.expires)
    }
}

fn next_version() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::SeqCst)
}

#[derive(Debug)]
struct Hub {
    notifier: Notifier,
    forks: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    dirs: BTreeMap<u64, Watched>,
    /// The kernel's number of a watch, and the id of a directory that uses it.
    users: BTreeSet<(i32, u64)>,
    expires: Option<Deadline>,
    /// Whether a thread waits on the queue.
    has_leader: bool,
    /// The other sleeping threads.
    followers: Vec<Arc<Bell>>,
}

#[derive(Debug, Default)]
struct Watched {
    name: OsString,
    /// By [`DIR`], [`PARENT`] and [`FILE`].
    numbers: [Option<i32>; 3],
    versions: [u64; 3],
    /// The entries that have changed since [`DirWatch::take_names`]; `None` for all.
    names: Option<BTreeSet<OsString>>,
    /// Rung at the next change.
    bells: Vec<Weak<Bell>>,
    unwanted_writes: u32,
}

impl Watched {
    fn change(&mut self, target: usize) {
        self.versions[target] = next_version();
        self.bells
            .drain(..)
            .filter_map(|bell| bell.upgrade())
            .for_each(|bell| bell.ring());
    }

    /// Returns whether the watch of `target` is still useful.
    fn receive(&mut self, target: usize, notice: Notice<'_>, is_leader: bool) -> bool {
        match notice {
            // Each commit of a consumer may close its group file.
            Notice::Closed(name)
                if Path::new(name)
                    .extension()
                    .is_some_and(|end| end == "group") =>
            {
                return true;
            }
            Notice::Entry(name) if target == DIR => {
                self.names
                    .take_if(|names| names.insert(name.to_owned()) && names.len() > NAMES_MAX);
            }
            // The directory itself gets no notice if its name is a symbolic link.
            Notice::Entry(name) if name == self.name => self.change(DIR),
            Notice::Written if is_leader && self.bells.is_empty() => self.unwanted_writes += 1,
            Notice::Ended => return false,
            _ => {}
        }
        self.change(target);
        target != FILE || self.unwanted_writes < UNWANTED_MAX
    }
}

impl State {
    /// Replaces one of a directory's watches.
    fn assign(&mut self, notifier: &Notifier, id: u64, target: usize, number: Option<i32>) {
        let Some(dir) = self
            .dirs
            .get_mut(&id)
            .filter(|dir| dir.numbers[target] != number)
        else {
            return;
        };
        dir.unwanted_writes = 0;
        dir.change(target);
        self.users.extend(number.map(|new| (new, id)));
        if let Some(old) = std::mem::replace(&mut dir.numbers[target], number) {
            self.users.remove(&(old, id));
            if self
                .users
                .range((old, 0)..=(old, u64::MAX))
                .next()
                .is_none()
            {
                notifier.remove(old);
            }
        }
    }

    fn drain(&mut self, notifier: &Notifier, is_leader: bool) {
        let mut ended = Vec::new();
        notifier.drain(|number, notice| {
            if matches!(notice, Notice::Overflow) {
                ended.extend(self.dirs.keys().map(|id| (*id, DIR)));
            }
            for (_, id) in self.users.range((number, 0)..=(number, u64::MAX)) {
                if let Some(dir) = self.dirs.get_mut(id)
                    && let Some(target) = dir.numbers.iter().position(|own| *own == Some(number))
                    && !dir.receive(target, notice, is_leader)
                {
                    ended.push((*id, target));
                }
            }
        });
        for (id, target) in ended {
            self.assign(notifier, id, target, None);
        }
        self.expires.take_if(|at| at.has_passed());
    }
}

/// Whether a call first reads the kernel's queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AsOf {
    Now,
    LastCheck,
}

/// Watches a directory, its parent and one file in it.
#[derive(Debug)]
pub(crate) struct DirWatch {
    hub: Arc<Hub>,
    id: u64,
}

impl DirWatch {
    /// Returns `None` unless the operating system has the directory `identity` at `path`, and reports all its changes.
    pub(crate) fn open(path: &Path, identity: FileIdentity) -> Option<Self> {
        let is_there = || {
            RealFs
                .stat(path)
                .is_ok_and(|stat| stat.identity == identity)
        };
        let parent = path.parent().filter(|_| is_there())?;
        let mut shared = HUB.lock();
        let hub = shared.upgrade().or_else(|| {
            Some(Arc::new(Hub {
                notifier: Notifier::new()?,
                forks: forks(),
                state: Mutex::default(),
            }))
        })?;
        *shared = Arc::downgrade(&hub);
        drop(shared);
        let watch = Self {
            hub,
            id: next_version(),
        };
        let mut state = watch.hub.state.lock();
        if state.dirs.len() >= DIRS_MAX {
            return None;
        }
        state.dirs.insert(
            watch.id,
            Watched {
                name: path.file_name()?.to_owned(),
                ..Watched::default()
            },
        );
        for (target, path) in [(DIR, path), (PARENT, parent)] {
            let notifier = &watch.hub.notifier;
            state.assign(notifier, watch.id, target, Some(notifier.add(path, true)?));
        }
        drop(state);
        is_there().then_some(watch)
    }

    /// A forked child must leave the queue to its parent.
    fn with_state<T>(&self, as_of: AsOf, work: impl FnOnce(&mut State) -> Option<T>) -> Option<T> {
        let mut state = (self.hub.forks == forks()).then(|| self.hub.state.lock())?;
        if as_of == AsOf::Now {
            state.drain(&self.hub.notifier, false);
        }
        work(&mut state)
    }

    /// Returns `None` once the watch has ended: the directory was renamed or removed, or notices were lost.
    pub(crate) fn versions(&self, as_of: AsOf) -> Option<Versions> {
        self.with_state(as_of, |state| {
            let Watched {
                numbers, versions, ..
            } = state.dirs.get(&self.id)?;
            let periods = u32::try_from(state.dirs.len().div_ceil(DIRS_PER_PERIOD)).ok()?;
            Some(Versions {
                entries: numbers[DIR].map(|_| versions[DIR])?,
                parent: numbers[PARENT].map(|_| versions[PARENT])?,
                file: numbers[FILE].map(|_| versions[FILE]),
                expires: *state
                    .expires
                    .get_or_insert_with(|| Deadline::within(PERIOD * periods)),
            })
        })
    }

    /// Watches the content of this file from now on, in place of any other.
    pub(crate) fn follow(&self, path: &Path) {
        let notifier = &self.hub.notifier;
        self.with_state(AsOf::LastCheck, |state| {
            state.assign(notifier, self.id, FILE, notifier.add(path, false));
            Some(())
        });
    }

    /// The entries that were created, removed or renamed since the last call; `None` if any may have been.
    pub(crate) fn take_names(&self) -> Option<BTreeSet<OsString>> {
        self.with_state(AsOf::Now, |state| {
            let dir = state.dirs.get_mut(&self.id)?;
            dir.numbers[DIR].and(dir.names.replace(BTreeSet::new()))
        })
    }

    /// Rings `bell` at the next change. Its thread must use [`sleep`].
    pub(crate) fn wake_on_change(&self, bell: &Arc<Bell>) {
        self.with_state(AsOf::LastCheck, |state| {
            let dir = state.dirs.get_mut(&self.id)?;
            dir.bells
                .retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(bell));
            dir.bells.push(Arc::downgrade(bell));
            dir.unwanted_writes = 0;
            Some(())
        });
    }
}

impl Drop for DirWatch {
    fn drop(&mut self) {
        self.with_state(AsOf::LastCheck, |state| {
            for target in [DIR, PARENT, FILE] {
                state.assign(&self.hub.notifier, self.id, target, None);
            }
            state.dirs.remove(&self.id)
        });
    }
}

fn hub() -> Option<Arc<Hub>> {
    HUB.lock().upgrade()
}

/// Reads the kernel's queue once for many calls with [`AsOf::LastCheck`].
pub(crate) fn check() {
    if let Some(hub) = hub() {
        hub.state.lock().drain(&hub.notifier, false);
    }
}

/// As [`Bell::sleep`], but ensures that a thread waits on the kernel's queue meanwhile.
pub(crate) fn sleep(bell: &Arc<Bell>, heard: Heard, deadline: Deadline) {
    let Some(hub) = hub() else {
        return bell.sleep(heard, deadline);
    };
    let mut state = hub.state.lock();
    let is_woken = || bell.has_rung_since(heard) || deadline.has_passed();
    while state.has_leader && !is_woken() {
        state.followers.push(Arc::clone(bell));
        let latest = bell.listen();
        if !is_woken() {
            MutexGuard::unlocked(&mut state, || bell.sleep(latest, deadline));
        }
        if let Some(own) = state
            .followers
            .iter()
            .position(|other| Arc::ptr_eq(other, bell))
        {
            state.followers.swap_remove(own);
        }
    }
    if !state.has_leader {
        state.has_leader = true;
        while !is_woken() {
            MutexGuard::unlocked(&mut state, || bell.sleep_on(&hub.notifier, heard, deadline));
            state.drain(&hub.notifier, true);
        }
        state.has_leader = false;
        if let Some(next) = state.followers.first() {
            next.nudge();
        }
    }
    state.expires.take_if(|at| at.has_passed());
}
