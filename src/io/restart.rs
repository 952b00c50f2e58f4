//! Repeats system calls that a signal has interrupted, so that no caller sees EINTR.
//!
//! On FUSE and network file systems any call can fail with EINTR, despite `SA_RESTART`, and the server may have executed it all the
//! same. So a call that changes a name has its own function here, which recognizes the effect of an interrupted attempt.
//!
//! `close` is never repeated, because the descriptor is released even if it fails.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::platform::{checked, renumbers_files};
use super::thread::with_signals_blocked;

/// After this many repetitions, signals are blocked during the call. A periodic signal could otherwise interrupt a slow call every time.
const PLAIN_REPETITIONS: u32 = 3;
/// A file system that reports EINTR this often without any signal is broken.
const REPETITIONS_MAX: u32 = 1000;

/// Runs a call that has the same result however often it is executed.
#[inline]
pub(super) fn call<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    match call() {
        Err(e) if e.kind() == ErrorKind::Interrupted => repeat(&mut call),
        outcome => outcome,
    }
}

#[cold]
fn repeat<T>(call: &mut dyn FnMut() -> io::Result<T>) -> io::Result<T> {
    for repetition in 0..REPETITIONS_MAX {
        let outcome = if repetition < PLAIN_REPETITIONS {
            call()
        } else {
            with_signals_blocked(&mut *call)
        };
        if !matches!(&outcome, Err(e) if e.kind() == ErrorKind::Interrupted) {
            return outcome;
        }
    }
    Err(unknown_outcome())
}

/// Unlike EINTR, this error counts as a failure of the disk, after which klog assumes nothing about the call's effect.
fn unknown_outcome() -> io::Error {
    io::Error::from_raw_os_error(libc::EIO)
}

/// As [`call`], for a C function that returns a negative number and sets `errno`.
pub(super) fn raw<T: Default + PartialOrd>(mut function: impl FnMut() -> T) -> io::Result<T> {
    call(|| checked(function()))
}

/// Runs a call that fails if it is executed twice. After an interruption, an error that `shows_effect` accepts means success.
pub(super) fn once(
    mut change: impl FnMut() -> io::Result<()>,
    shows_effect: impl FnOnce(&io::Error) -> bool,
) -> io::Result<()> {
    match change() {
        Err(e) if e.kind() == ErrorKind::Interrupted => {}
        outcome => return outcome,
    }
    match call(change) {
        Err(e) if shows_effect(&e) => Ok(()),
        outcome => outcome,
    }
}

pub(super) fn stat(path: &Path) -> io::Result<Metadata> {
    call(|| fs::metadata(path))
}

/// As [`stat`], but does not follow a symbolic link.
pub(super) fn lstat(path: &Path) -> io::Result<Metadata> {
    call(|| fs::symlink_metadata(path))
}

pub(super) fn fstat(file: &File) -> io::Result<Metadata> {
    call(|| file.metadata())
}

pub(super) fn create_dir(path: &Path, mode: u32) -> io::Result<()> {
    let exists = |e: &io::Error| {
        e.kind() == ErrorKind::AlreadyExists && lstat(path).is_ok_and(|found| found.is_dir())
    };
    once(|| fs::DirBuilder::new().mode(mode).create(path), exists)
}

pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    once(|| fs::remove_file(path), is_not_found)
}

pub(super) fn remove_dir(path: &Path) -> io::Result<()> {
    once(|| fs::remove_dir(path), is_not_found)
}

pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    rename_by(|| fs::rename(from, to), to)
}

/// Runs a call that renames a file to `to`.
pub(super) fn rename_by(rename: impl FnMut() -> io::Result<()>, to: &Path) -> io::Result<()> {
    once(rename, |e| is_not_found(e) && lstat(to).is_ok())
}

/// Runs a call that swaps the name `one` with another. A second swap would undo the first, so signals are blocked. If it fails
/// with EINTR all the same, it is repeated only if the inode number proves that `one` still names the same file.
pub(super) fn exchange_by(
    mut exchange: impl FnMut() -> io::Result<()>,
    one: &Path,
) -> io::Result<()> {
    let before = lstat(one)?.ino();
    call(|| match with_signals_blocked(&mut exchange) {
        Err(e) if e.kind() != ErrorKind::Interrupted => Err(e),
        Err(_) if renumbers_files(one) => Err(unknown_outcome()),
        Err(_) if lstat(one)?.ino() != before => Ok(()),
        outcome => outcome,
    })
}

fn is_not_found(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::thread::tests::is_blocked;

    /// Returns a call whose first three attempts report EINTR. Of these, only the one with the number `effective` is executed.
    fn interrupted(
        effective: usize,
        real: impl Fn() -> io::Result<()>,
    ) -> impl FnMut() -> io::Result<()> {
        let mut attempt = 0;
        move || {
            attempt += 1;
            if attempt > 3 {
                return real();
            }
            if attempt == effective {
                let _ = real();
            }
            Err(ErrorKind::Interrupted.into())
        }
    }

    #[test]
    fn a_call_that_is_always_interrupted_ends() {
        let slower_than_a_timer = || {
            if is_blocked(libc::SIGALRM) {
                Ok(())
            } else {
                Err(ErrorKind::Interrupted.into())
            }
        };
        call(slower_than_a_timer).unwrap();
        assert!(!is_blocked(libc::SIGALRM));
        let broken = call::<()>(|| Err(ErrorKind::Interrupted.into()));
        assert_eq!(broken.unwrap_err().raw_os_error(), Some(libc::EIO));
    }

    #[test]
    fn an_interrupted_change_of_names_takes_effect_exactly_once() {
        for effective in 0..=3 {
            let dir = tempfile::tempdir().unwrap();
            let [a, b, c] = ["a", "b", "c"].map(|name| dir.path().join(name));
            fs::write(&a, "a").unwrap();
            fs::write(&b, "b").unwrap();
            let swap = || {
                fs::rename(&a, &c)?;
                fs::rename(&b, &a)?;
                fs::rename(&c, &b)
            };
            exchange_by(interrupted(effective, swap), &a).unwrap();
            assert_eq!(fs::read(&a).unwrap(), b"b");

            rename_by(interrupted(effective, || fs::rename(&a, &b)), &b).unwrap();
            assert_eq!(fs::read(&b).unwrap(), b"b");
            // A missing source stays an error.
            let missing = rename_by(interrupted(effective, || fs::rename(&a, &c)), &c);
            assert!(is_not_found(&missing.unwrap_err()));
            assert!(is_not_found(&rename(&a, &b).unwrap_err()));
        }
    }
}
