//! Where an archive is written. A file appears whole or not at all.
#![allow(
    clippy::disallowed_methods,
    reason = "an archive is a stream, and may go to a pipe or a device"
)]

use std::fs::{File, OpenOptions, TryLockError};
use std::io::IsTerminal;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use klog::unstable::io::sync_name;
use klog::unstable::{inherit_mode, is_null_device, shell_word, was_closed};
use klog::{Error, ErrorKind, FileSystem, RealFs, Result};

use crate::output::Failure;
use crate::output::target::Target;

/// The extensions of compressed files, each with its compressor.
const COMPRESSORS: [(&str, &str); 7] = [
    ("gz", "gzip"),
    ("tgz", "gzip"),
    ("zst", "zstd"),
    ("tzst", "zstd"),
    ("xz", "xz"),
    ("bz2", "bzip2"),
    ("lz4", "lz4"),
];

pub(crate) struct Destination {
    file: File,
    /// The name in errors.
    name: PathBuf,
    /// `None` for a stream, and once the file has its final name.
    pending: Option<Pending>,
}

/// A file that is written under a temporary name.
struct Pending {
    /// `FILE.partial`. It is locked, so two backups never write one file, and the next backup replaces what a killed one has left.
    partial: PathBuf,
    path: PathBuf,
    may_replace: bool,
}

impl Destination {
    /// Checks what was typed and opens it, before the logs of `dirs` are read.
    pub(crate) fn open(
        fs: &dyn FileSystem,
        dirs: &[PathBuf],
        typed: &Path,
        may_replace: bool,
    ) -> std::result::Result<Self, Failure> {
        klog::unstable::check_is_local(typed)?;
        let (name, opened) = match Target::of(fs, dirs, typed)? {
            Target::File(path) => {
                check_not_compressed(typed).map_err(Failure::Usage)?;
                return Ok(Self::create(path, may_replace)?);
            }
            Target::Special(path) => (path.clone(), OpenOptions::new().write(true).open(path)),
            // Not `Stdout`, which searches each write for a line end.
            Target::Stdout => {
                let descriptor = std::io::stdout().as_fd().try_clone_to_owned();
                ("standard output".into(), descriptor.map(File::from))
            }
        };
        let file = opened.map_err(|e| Error::from_io("open", &name, &e))?;
        if let Some(problem) = problem_of_stream(&file) {
            let text = format!(
                "{} {problem}; name a file with -o, or use a pipe",
                name.display()
            );
            return Err(Failure::Usage(Error::invalid_argument(text)));
        }
        let pending = None;
        Ok(Self {
            file,
            name,
            pending,
        })
    }

    fn create(path: PathBuf, may_replace: bool) -> Result<Self> {
        check_is_free(&path, may_replace)?;
        let partial = path.with_added_extension("partial");
        if is_taken(&partial) {
            // A killed backup has left it, and others may have it open.
            let _locked = Self::lock_partial(&partial, &path)?;
            RealFs.remove_file(&partial)?;
        }
        Ok(Self {
            file: Self::lock_partial(&partial, &path)?,
            name: partial.clone(),
            pending: Some(Pending {
                partial,
                path,
                may_replace,
            }),
        })
    }

    /// Opens and locks the file that becomes `path`. A new one is for its user alone.
    fn lock_partial(partial: &Path, path: &Path) -> Result<File> {
        let failed = |e| Error::from_io("create", partial, &e);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false);
        options.mode(0o600).custom_flags(libc::O_NOFOLLOW);
        let file = options.open(partial).map_err(failed)?;
        let is_locked = match file.try_lock() {
            Ok(()) => true,
            Err(TryLockError::WouldBlock) => false,
            Err(TryLockError::Error(e)) => return Err(failed(e)),
        };
        // Another backup may have renamed the file just before it released the lock.
        let inode = file.metadata().map_err(failed)?.ino();
        if !is_locked || !std::fs::metadata(partial).is_ok_and(|named| named.ino() == inode) {
            let text = format!(
                "another backup is writing {}; wait for it, or choose another name",
                path.display()
            );
            return Err(Error::new(ErrorKind::Busy, text));
        }
        file.set_len(0).map_err(failed)?;
        Ok(file)
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    pub(crate) fn name(&self) -> &Path {
        &self.name
    }

    /// Makes a complete archive durable, and returns the name of its file. That of a damaged source replaces no file.
    pub(crate) fn finish(&mut self, is_damaged: bool) -> Result<Option<PathBuf>> {
        // A pipe cannot be synced, but a stream may be a file or a disk.
        let kind = self.file.metadata().map(|found| found.file_type());
        if kind.is_ok_and(|kind| kind.is_file() || kind.is_block_device()) {
            let synced = self.file.sync_all();
            synced.map_err(|e| Error::from_sync(&self.name, &e))?;
        }
        let Some(pending) = &self.pending else {
            return Ok(None);
        };
        let path = if is_damaged {
            unused_name(&pending.path.with_added_extension("damaged"))
        } else {
            check_is_free(&pending.path, pending.may_replace)?;
            inherit_mode(&RealFs, &pending.path, &pending.partial)?;
            pending.path.clone()
        };
        RealFs.rename(&pending.partial, &path)?;
        self.pending = None;
        sync_name(&RealFs, &path)?;
        Ok(Some(path))
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if let Some(pending) = &self.pending {
            let _ = RealFs.remove_file(&pending.partial);
        }
    }
}

fn check_not_compressed(name: &Path) -> Result<()> {
    let extension = name.extension().unwrap_or_default();
    match COMPRESSORS
        .iter()
        .find(|(known, _)| extension.eq_ignore_ascii_case(known))
    {
        None => Ok(()),
        Some((_, compressor)) => Err(Error::invalid_argument(format!(
            "an archive is not compressed; name it FILE.tar, or run `(umask 077; set -o pipefail; klog backup DIR -o - | {compressor} > {})`",
            shell_word(name)
        ))),
    }
}

/// Says why a stream would not deliver an intact archive.
fn problem_of_stream(stream: &File) -> Option<&'static str> {
    if stream.is_terminal() {
        return Some("is a terminal");
    }
    if is_null_device(stream) {
        return was_closed(stream).then_some("is closed, or is /dev/null");
    }
    let errors = File::from(std::io::stderr().as_fd().try_clone_to_owned().ok()?);
    let (found, errors) = (stream.metadata().ok()?, errors.metadata().ok()?);
    ((found.dev(), found.ino()) == (errors.dev(), errors.ino()))
        .then_some("is also standard error, so a warning would corrupt the archive")
}

fn is_taken(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

fn check_is_free(path: &Path, may_replace: bool) -> Result<()> {
    if may_replace || !is_taken(path) {
        return Ok(());
    }
    Err(Error::invalid_argument(format!(
        "{} exists; choose another name, or replace it with --force",
        path.display()
    )))
}

/// Returns `path`, with a number added if it is taken.
fn unused_name(path: &Path) -> PathBuf {
    let (mut name, mut number) = (path.to_owned(), 1);
    while is_taken(&name) {
        number += 1;
        name = path.with_added_extension(number.to_string());
    }
    name
}
