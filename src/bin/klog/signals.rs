//! SIGTERM, SIGINT and SIGHUP. They end the process at once, except where that would lose input that was read, or leave a transaction
//! that blocks `read_committed` consumers until its timeout.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use klog::{Error, ErrorKind, Result};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::{flag, low_level};

/// Whether a signal has its default effect.
#[cfg(feature = "cluster")]
static IS_DEADLY: LazyLock<Arc<std::sync::atomic::AtomicBool>> =
    LazyLock::new(|| Arc::new(true.into()));
/// The signal that was deferred, or 0.
static PENDING: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);

/// How long [`with_grace`] lets its work continue after a signal, and how often it looks for one.
const GRACE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(200);

#[cfg(feature = "cluster")]
pub(crate) fn install() -> Result<()> {
    install_each([SIGTERM, SIGINT], |signal| {
        flag::register_conditional_default(signal, Arc::clone(&IS_DEADLY))?;
        flag::register_usize(signal, Arc::clone(&PENDING), signal.unsigned_abs() as usize)?;
        // A second signal does not wait.
        flag::register(signal, Arc::clone(&IS_DEADLY)).map(drop)
    })
}

fn install_each(
    signals: impl IntoIterator<Item = i32>,
    install: impl Fn(i32) -> std::io::Result<()>,
) -> Result<()> {
    signals
        .into_iter()
        .try_for_each(install)
        .map_err(|e| Error::new(ErrorKind::Limit, format!("cannot handle signals: {e}")))
}

/// Runs `work`, which must be the rest of the command. A signal ends the process afterwards, or after a few seconds if the work is
/// stuck. A second signal changes nothing, because `timeout` sends each one twice.
pub(crate) fn with_grace<T>(work: impl FnOnce() -> T) -> Result<T> {
    let mut signals = vec![SIGTERM, SIGINT, SIGHUP];
    signals.retain(|signal| !klog::unstable::is_signal_ignored(*signal));
    install_each(signals, |signal| {
        flag::register_usize(signal, Arc::clone(&PENDING), signal.unsigned_abs() as usize).map(drop)
    })?;
    let watch = || {
        while !is_pending() {
            std::thread::park_timeout(POLL);
        }
        std::thread::park_timeout(GRACE);
        end_if_pending();
    };
    if let Err(e) = std::thread::Builder::new().spawn(watch) {
        return Err(Error::new(
            ErrorKind::NoMemory,
            format!("cannot start the thread that watches for signals: {e}"),
        ));
    }
    let done = work();
    end_if_pending();
    Ok(done)
}

fn end_if_pending() {
    if let Ok(signal @ 1..) = PENDING.load(SeqCst).try_into() {
        let _ = low_level::emulate_default_handler(signal);
    }
}

/// Runs `work`. A signal that arrives meanwhile ends the process afterwards.
#[cfg(feature = "cluster")]
pub(crate) fn deferred<T>(work: impl FnOnce() -> T) -> T {
    IS_DEADLY.store(false, SeqCst);
    let done = work();
    IS_DEADLY.store(true, SeqCst);
    end_if_pending();
    done
}

/// Whether a signal is waiting for the work to end.
pub(crate) fn is_pending() -> bool {
    PENDING.load(SeqCst) != 0
}
