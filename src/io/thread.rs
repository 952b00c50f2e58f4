//! Threads of the library: named, small, and with every signal blocked, so that the signals of the program that loads klog
//! reach its own threads only. Implements c-abi.md.

use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{Builder, JoinHandle, ScopedJoinHandle};

use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;

const STACK_BYTES: usize = 512 * 1024;

/// A builder of a thread; to be spawned inside of [`with_signals_blocked`].
pub fn builder(name: impl Into<String>) -> Builder {
    let bytes = STACK_BYTES.saturating_add(super::platform::stack_overhead());
    Builder::new().name(name.into()).stack_size(bytes)
}

/// Spawns a thread. LIMIT if the system gives none.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    spawn_boxed(name, Box::new(work))
}

/// Not generic, because each kind of closure would get its own copy of the code that starts a thread.
fn spawn_boxed(name: &str, work: Box<dyn FnOnce() + Send>) -> Result<JoinHandle<()>> {
    with_signals_blocked(|| builder(name).spawn(work)).map_err(|e| {
        Error::new(
            ErrorKind::Limit,
            format!("cannot start the thread {name}: {e}"),
        )
    })
}

/// Does something while the calling thread takes no signals: threads that it starts meanwhile never take any. Signals that
/// come meanwhile come afterwards.
pub fn with_signals_blocked<T>(work: impl FnOnce() -> T) -> T {
    /// Puts the mask back, also after a panic.
    struct Restore(libc::sigset_t);
    impl Drop for Restore {
        fn drop(&mut self) {
            // SAFETY: a set that the system filled; this thread's mask alone is changed.
            unsafe {
                libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.0, std::ptr::null_mut())
            };
        }
    }
    // SAFETY: both sets are filled before they are read; this thread's mask alone is changed.
    let before = unsafe {
        let (mut all, mut before) = (std::mem::zeroed(), std::mem::zeroed());
        libc::sigfillset(&raw mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const all, &raw mut before);
        before
    };
    let _restore = Restore(before);
    work()
}

/// What one thread sleeps on. A [`Bell`](super::Bell) would hold two descriptors on macOS.
#[derive(Debug, Default)]
pub(crate) struct Permit {
    /// Atomic, because the thread sanitizer does not see a contended standard mutex.
    is_given: AtomicBool,
    /// Held by the sleeper from its check of `is_given` until it sleeps.
    checking: std::sync::Mutex<()>,
    given: std::sync::Condvar,
}

impl Permit {
    pub(crate) fn give(&self) {
        self.is_given.store(true, Ordering::SeqCst);
        drop(self.checking.lock());
        self.given.notify_one();
    }

    /// Waits until it has been given. Returns false if the deadline passes first.
    pub(crate) fn take(&self, deadline: super::Deadline) -> bool {
        let checking = self.checking.lock().unwrap_or_else(PoisonError::into_inner);
        let is_missing = |(): &mut ()| !self.is_given.load(Ordering::SeqCst);
        match deadline.left() {
            Some(left) => drop(self.given.wait_timeout_while(checking, left, is_missing)),
            None => drop(self.given.wait_while(checking, is_missing)),
        }
        self.is_given.swap(false, Ordering::SeqCst)
    }
}

/// Identifies a thread. Unlike `std::thread::current`, this works in the thread's key destructors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ThreadId(u64);

impl ThreadId {
    pub(crate) fn current() -> Self {
        static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
        thread_local! {
            static OWN: u64 = NEXT.fetch_add(1, Ordering::Relaxed);
        }
        Self(OWN.with(|own| *own))
    }
}

/// Whether the caller runs on `thread`.
#[allow(
    clippy::cast_possible_truncation,
    reason = "a `pthread_t` is an address"
)]
pub(crate) fn is_current<T>(thread: &JoinHandle<T>) -> bool {
    let other = std::os::unix::thread::JoinHandleExt::as_pthread_t(thread);
    // SAFETY: the call has no preconditions.
    let own = unsafe { libc::pthread_self() };
    other as usize == own as usize
}

/// Sleeps between two checks of what another process does, which wakes nobody.
pub(crate) fn sleep(duration: std::time::Duration) {
    std::thread::sleep(duration);
}

/// Joins the threads of a scope, and passes a panic on.
///
/// The scope alone would return before they have exited. It would also park the caller's thread, as a blocking receive from a
/// standard channel does. On macOS a forked child crashes if it parks a thread that was parked in its parent.
pub(crate) fn join_all<'s>(threads: impl IntoIterator<Item = ScopedJoinHandle<'s, ()>>) {
    let panics: Vec<_> = threads
        .into_iter()
        .filter_map(|thread| thread.join().err())
        .collect();
    if let Some(panic) = panics.into_iter().next()
        && !std::thread::panicking()
    {
        std::panic::resume_unwind(panic);
    }
}

/// Whether `work` parks this thread, which uses up a token that was left for it. See [`join_all`].
#[cfg(test)]
pub(crate) fn parks(work: impl FnOnce()) -> bool {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
    std::thread::current().unpark();
    work();
    let deadline = super::Deadline::within(TIMEOUT);
    std::thread::park_timeout(TIMEOUT);
    deadline.has_passed()
}

/// Applies `work` to all `items` on up to so many `threads`, including this one. Returns the results in the order of the items.
pub(crate) fn map_in_parallel<T: Sync, R: Send>(
    name: &str,
    threads: usize,
    items: &[T],
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let results = Mutex::new(Vec::with_capacity(items.len()));
    for_each_index(name, threads, items.len(), &|index| {
        let result = work(&items[index]);
        results.lock().push((index, result));
    });
    let mut results = results.into_inner();
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Calls `work` once with each index below `count`. It is not generic for the same reason as [`spawn_boxed`].
fn for_each_index(name: &str, threads: usize, count: usize, work: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let run = || loop {
        let index = next.fetch_add(1, Ordering::SeqCst);
        if index >= count {
            return;
        }
        work(index);
    };
    std::thread::scope(|scope| {
        let spawn = |number| {
            builder(format!("{name}-{number}"))
                .spawn_scoped(scope, run)
                .ok()
        };
        // The threads that have started do all the work.
        let numbers = 1..threads.min(count);
        let started: Vec<_> = with_signals_blocked(|| numbers.map_while(spawn).collect());
        run();
        join_all(started);
    });
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn is_blocked(signal: libc::c_int) -> bool {
        // SAFETY: the mask of this thread is read into a set of its own.
        unsafe {
            let mut mask = std::mem::zeroed();
            libc::pthread_sigmask(libc::SIG_BLOCK, std::ptr::null(), &raw mut mask);
            libc::sigismember(&raw const mask, signal) == 1
        }
    }

    #[test]
    fn a_thread_takes_no_signal_and_who_started_it_takes_them_as_before() {
        let (tell, told) = std::sync::mpsc::channel();
        let thread = spawn("klog-test", move || {
            let name = std::thread::current().name().map(str::to_owned);
            let all = [
                libc::SIGTERM,
                libc::SIGUSR1,
                libc::SIGALRM,
                libc::SIGCHLD,
                libc::SIGPROF,
            ];
            tell.send((name, all.map(is_blocked))).unwrap();
        });
        let (name, blocked) = told.recv().unwrap();
        thread.unwrap().join().unwrap();
        assert_eq!((name.as_deref(), blocked), (Some("klog-test"), [true; 5]));
        assert!(!is_blocked(libc::SIGTERM));
    }
}
