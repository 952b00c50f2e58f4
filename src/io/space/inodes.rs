//! `.klog.reserve.N`: empty files that hold inodes for essential writes. They are never read.
//!
//! XFS creates a file only if about 200 KiB are free, however many inodes are. It still links and renames, so there a file of the
//! reserve can take the place of a new one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::RESERVE_FILE;
use crate::io::platform::rename_new;
use crate::io::{FileSystem, free_bytes, parent_of, restart};

/// The start of their names in the log directory.
pub(crate) const PREFIX: &str = ".klog.reserve.";
/// Enough for the first commit, which creates the offsets log.
const COUNT: usize = 8;
/// With less free space, a file system may refuse to create a file.
const CREATE_BYTES: u64 = 1 << 20;

/// Their paths in a log directory.
fn paths(dir: &Path) -> [PathBuf; COUNT] {
    std::array::from_fn(|n| dir.join(format!("{PREFIX}{n}")))
}

/// Moves one of the files of `dir` to `path`, unless that exists. Returns whether it did.
pub(super) fn hand_over(fs: &dyn FileSystem, dir: &Path, path: &Path) -> bool {
    super::is_on_xfs(fs, dir)
        && paths(dir)
            .iter()
            .any(|spare| restart::rename_by(|| rename_new(spare, path), path).is_ok())
}

/// On a full disk, turns an empty file in a log directory into one that the reserve lacks. Returns whether it did.
pub(in crate::io) fn return_inode(path: &Path) -> bool {
    parent_of(path)
        .filter(|dir| free_bytes(dir).is_some_and(|free| free < CREATE_BYTES))
        .filter(|dir| restart::stat(&dir.join(RESERVE_FILE)).is_ok())
        .and_then(|dir| {
            paths(dir)
                .into_iter()
                .find(|spare| restart::stat(spare).is_err())
        })
        .is_some_and(|spare| restart::rename(path, &spare).is_ok())
}

#[derive(Debug)]
pub(super) struct Inodes {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    paths: [PathBuf; COUNT],
    /// Whether free blocks decide if a file can be created, so that removing one of these rarely helps.
    is_on_xfs: bool,
    is_short: AtomicBool,
}

impl Inodes {
    pub(super) fn new(fs: &Arc<dyn FileSystem>, dir: &Path) -> Self {
        Self {
            fs: Arc::clone(fs),
            dir: dir.to_owned(),
            paths: paths(dir),
            is_on_xfs: super::is_on_xfs(&**fs, dir),
            is_short: AtomicBool::new(false),
        }
    }

    /// Whether a file is known to be missing.
    pub(super) fn is_short(&self) -> bool {
        self.is_short.load(SeqCst)
    }

    /// Creates the missing files as far as possible. An append that needs no inode does not depend on them.
    pub(super) fn refill(&self) {
        let mut missing = self.paths.iter().filter(|path| self.fs.stat(path).is_err());
        let created = missing.try_for_each(|path| self.fs.allocate(path, 0));
        self.is_short
            .store(created.is_err_and(|e| e.kind().is_retriable()), SeqCst);
    }

    /// Frees one inode, where that may be all that a new file needs. Returns whether it did.
    pub(super) fn draw_first(&self) -> bool {
        !self.is_on_xfs && self.draw()
    }

    /// Helps on XFS after the reserve's blocks have not: provides the `file`, or else frees an inode. Returns whether it did.
    pub(super) fn draw_last(&self, file: Option<&Path>) -> bool {
        let Some(file) = file else {
            return self.is_on_xfs && self.draw();
        };
        let is_provided = hand_over(&*self.fs, &self.dir, file);
        self.is_short.fetch_or(is_provided, SeqCst);
        is_provided
    }

    /// Frees one inode. Returns false if none is left.
    fn draw(&self) -> bool {
        let is_freed = self
            .paths
            .iter()
            .any(|path| self.fs.remove_file(path).is_ok());
        self.is_short.fetch_or(is_freed, SeqCst);
        is_freed
    }
}
