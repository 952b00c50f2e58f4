//! SIGTERM, SIGINT and SIGHUP. They end the process at once, except where that would lose input that was read, or leave a transaction
//! that blocks `read_committed` consumers until its timeout.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, LazyLock};

use klog::error::{Error, ErrorKind, Result};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::{flag, low_level};

/// Whether a signal has its default effect.
static IS_DEADLY: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(true.into()));
/// The signal that was deferred, or 0.
static PENDING: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);

pub(crate) fn install() -> Result<()> {
    let install = |signal: i32| {
        flag::register_conditional_default(signal, Arc::clone(&IS_DEADLY))?;
        flag::register_usize(signal, Arc::clone(&PENDING), signal.unsigned_abs() as usize)?;
        // A second signal does not wait.
        flag::register(signal, Arc::clone(&IS_DEADLY)).map(drop)
    };
    [SIGTERM, SIGINT, SIGHUP]
        .into_iter()
        .filter(|signal| !is_ignored(*signal))
        .try_for_each(install)
        .map_err(|e| Error::new(ErrorKind::Limit, format!("cannot handle signals: {e}")))
}

/// Whether the parent has told this process to ignore a signal, as `nohup` does.
fn is_ignored(signal: i32) -> bool {
    // SAFETY: zero is a value of every field.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action, the call only writes the present one.
    unsafe { libc::sigaction(signal, std::ptr::null(), &raw mut action) };
    action.sa_sigaction == libc::SIG_IGN
}

/// Makes a write beyond the limit on file sizes fail with an error, instead of ending the process.
pub(crate) fn ignore_file_size_limit() {
    // SAFETY: ignoring a signal runs no code.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
}

/// Runs `work`. A signal that arrives meanwhile ends the process afterwards.
pub(crate) fn deferred<T>(work: impl FnOnce() -> T) -> T {
    IS_DEADLY.store(false, SeqCst);
    let done = work();
    IS_DEADLY.store(true, SeqCst);
    if let Ok(signal @ 1..) = PENDING.load(SeqCst).try_into() {
        let _ = low_level::emulate_default_handler(signal);
    }
    done
}

/// Whether a signal is waiting for [`deferred`] to return.
pub(crate) fn is_pending() -> bool {
    PENDING.load(SeqCst) != 0
}
