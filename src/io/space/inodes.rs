//! `.klog.reserve.N`: empty files that hold inodes for essential writes. They are never read.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::io::FileSystem;

/// The start of their names in the log directory.
pub(crate) const PREFIX: &str = ".klog.reserve.";
/// Enough for the first commit, which creates the offsets log.
const COUNT: usize = 8;

#[derive(Debug)]
pub(super) struct Inodes {
    fs: Arc<dyn FileSystem>,
    paths: [PathBuf; COUNT],
    is_short: AtomicBool,
}

impl Inodes {
    pub(super) fn new(fs: &Arc<dyn FileSystem>, dir: &Path) -> Self {
        Self {
            fs: Arc::clone(fs),
            paths: std::array::from_fn(|n| dir.join(format!("{PREFIX}{n}"))),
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

    /// Frees one inode. Returns false if none is left.
    pub(super) fn draw(&self) -> bool {
        let is_freed = self
            .paths
            .iter()
            .any(|path| self.fs.remove_file(path).is_ok());
        self.is_short.fetch_or(is_freed, SeqCst);
        is_freed
    }
}
