//! Process-wide state that stays usable in a forked child.
//!
//! A child has only the thread that forked, so a lock that another thread held stays locked for ever. A child also shares
//! its parent's open file descriptions, and with them the directory locks and the space of [deleted files](super::revoked).

use std::cell::RefCell;
use std::fs;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, TryLockError};

use super::revoked::Frozen;

static FORKS: AtomicU64 = AtomicU64::new(0);
static FORK_STEPS: AtomicU64 = AtomicU64::new(0);

/// The descriptors of all [`ParentOnlyFile`]s. Unlocking the standard mutex involves no other lock, so a child can do it.
static PARENT_ONLY: Mutex<Vec<RawFd>> = Mutex::new(Vec::new());

thread_local! {
    /// It has no destructor, so that it also works for a fork in an `atexit` handler. It is empty between forks.
    static FORKING: ManuallyDrop<RefCell<Option<Forking>>> = const { ManuallyDrop::new(RefCell::new(None)) };
}

/// The locks that a thread holds across its fork.
struct Forking {
    parent_only: MutexGuard<'static, Vec<RawFd>>,
    revoked: Frozen,
}

/// Locks a standard mutex in a way that the thread sanitizer sees. A `lock` that has to wait is not instrumented.
pub(super) fn lock<T>(mutex: &'static Mutex<T>) -> MutexGuard<'static, T> {
    loop {
        match mutex.try_lock() {
            Ok(guard) => return guard,
            Err(TryLockError::Poisoned(poisoned)) => return poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => drop(mutex.lock()),
        }
    }
}

fn parent_only() -> MutexGuard<'static, Vec<RawFd>> {
    lock(&PARENT_ONLY)
}

extern "C" fn before_fork() {
    FORK_STEPS.fetch_add(1, SeqCst);
    FORKING.with(|guard| {
        _ = guard.borrow_mut().get_or_insert_with(|| Forking {
            parent_only: parent_only(),
            revoked: Frozen::new(),
        });
    });
}

extern "C" fn in_parent() {
    FORK_STEPS.fetch_add(1, SeqCst);
    drop(FORKING.with(|guard| guard.take()));
}

extern "C" fn in_child() {
    FORK_STEPS.fetch_add(1, SeqCst);
    FORKS.fetch_add(1, SeqCst);
    if let Some(mut forking) = FORKING.with(|guard| guard.take()) {
        forking.revoked.revoke_all();
        for fd in forking.parent_only.drain(..) {
            // SAFETY: the descriptor is open, and its `ParentOnlyFile` does not close it in a child.
            unsafe { libc::close(fd) };
        }
    }
}

/// The number of forks between the first call of [`watch_forks`] and this process.
#[inline]
pub(crate) fn forks() -> u64 {
    FORKS.load(SeqCst)
}

/// Unlike [`forks`], this also changes in the parent, before and after each fork.
pub(super) fn fork_steps() -> u64 {
    FORK_STEPS.load(SeqCst)
}

/// Installs the fork handlers. They tolerate being installed twice: a `Once` would stay locked in a child that is forked meanwhile.
pub(crate) fn watch_forks() {
    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
    if !IS_INSTALLED.load(SeqCst) {
        // SAFETY: the child's handler uses only atomics, a futex and system calls. The library is linked never to be unloaded.
        unsafe { libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child)) };
        IS_INSTALLED.store(true, SeqCst);
    }
}

/// A static whose value starts from its default in every forked child. The inherited value is never dropped.
pub(crate) struct PerProcess<T>(AtomicPtr<Instance<T>>, PhantomData<T>);

struct Instance<T> {
    forks: u64,
    value: T,
    /// Keeps the inherited value reachable for leak checkers.
    _inherited: *mut Self,
}

impl<T> PerProcess<T> {
    pub(crate) const fn new() -> Self {
        Self(AtomicPtr::new(std::ptr::null_mut()), PhantomData)
    }
}

impl<T: Default> PerProcess<T> {
    #[cold]
    fn replace(&self, stale: *mut Instance<T>) {
        watch_forks();
        let fresh = Box::into_raw(Box::new(Instance {
            forks: forks(),
            value: T::default(),
            _inherited: stale,
        }));
        if self
            .0
            .compare_exchange(stale, fresh, SeqCst, SeqCst)
            .is_err()
        {
            // SAFETY: another thread was first, so this box was never shared.
            drop(unsafe { Box::from_raw(fresh) });
        }
    }
}

impl<T: Default> Deref for PerProcess<T> {
    type Target = T;

    fn deref(&self) -> &T {
        loop {
            let current = self.0.load(SeqCst);
            // SAFETY: the pointer is null or comes from a box that is never freed.
            match unsafe { current.as_ref() } {
                Some(own) if own.forks == forks() => return &own.value,
                _ => self.replace(current),
            }
        }
    }
}

/// A file that is closed in every forked child, so that a lock on it ends with the process that took it.
#[derive(Debug)]
pub(super) struct ParentOnlyFile {
    file: ManuallyDrop<fs::File>,
    forks: u64,
}

impl ParentOnlyFile {
    /// False in a forked child.
    pub(super) fn is_open(&self) -> bool {
        self.forks == forks()
    }

    /// Runs `open` while no thread can fork.
    pub(super) fn open(open: impl FnOnce() -> std::io::Result<fs::File>) -> std::io::Result<Self> {
        watch_forks();
        let mut descriptors = parent_only();
        let file = ManuallyDrop::new(open()?);
        descriptors.push(file.as_raw_fd());
        Ok(Self {
            file,
            forks: forks(),
        })
    }
}

impl Deref for ParentOnlyFile {
    type Target = fs::File;

    fn deref(&self) -> &fs::File {
        &self.file
    }
}

impl Drop for ParentOnlyFile {
    fn drop(&mut self) {
        if self.is_open() {
            let mut descriptors = parent_only();
            descriptors.retain(|fd| *fd != self.file.as_raw_fd());
            // SAFETY: the file is not used after this.
            unsafe { ManuallyDrop::drop(&mut self.file) };
        }
    }
}
