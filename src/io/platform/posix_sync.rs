//! Chooses between the full sync of macOS, which also flushes the drive's cache, and plain `fsync`, which does not.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use once_cell::race::OnceBool;

use super::os;
use crate::io::restart;

/// Whether `KLOG_PLAIN_FSYNC=1` was set at the first sync. It is a variable because it describes a machine, not a program or
/// its data: the same code must get full syncs in production. Any other value keeps them.
fn is_plain() -> bool {
    static IS_PLAIN: OnceBool = OnceBool::new();
    IS_PLAIN.get_or_init(|| std::env::var_os("KLOG_PLAIN_FSYNC").is_some_and(|value| value == "1"))
}

pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    sync(file, os::sync_data)
}

pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    sync(file, os::sync_all)
}

fn sync(file: &File, full: fn(&File) -> io::Result<()>) -> io::Result<()> {
    if !is_plain() {
        match full(file) {
            // Network file systems reject the full sync.
            Err(e) if matches!(e.raw_os_error(), Some(libc::ENOTSUP | libc::ENOTTY)) => {}
            outcome => return outcome,
        }
    }
    // SAFETY: the descriptor is open.
    restart::raw(|| unsafe { libc::fsync(file.as_raw_fd()) }).map(drop)
}
