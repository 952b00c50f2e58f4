//! Prints the operations, errors and file system calls of one run, to explain a failure.

use std::fmt::Arguments;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::script::Script;

static IS_ON: AtomicBool = AtomicBool::new(false);

/// Runs a script again with the trace on, if `KLOG_TRACE` is set. Use it with one seed, because all threads share the trace.
pub(super) fn replay(script: &Script) {
    if std::env::var_os("KLOG_TRACE").is_some() {
        IS_ON.store(true, SeqCst);
        let _ = super::shrink::run(script);
        IS_ON.store(false, SeqCst);
    }
}

pub(super) fn is_on() -> bool {
    IS_ON.load(SeqCst)
}

pub(super) fn line(text: Arguments<'_>) {
    if is_on() {
        eprintln!("{text}");
    }
}
