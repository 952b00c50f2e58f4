//! Limits a repair to some logs of a directory.
//!
//! The recovery cannot open the other logs. A manager leaves a log that fails to load untouched, and keeps its entries in the
//! checkpoints.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{DirKind, classify_dir};
use crate::io::{FileOperation, FileSystem, FileWatch, WatchedFs};
use crate::types::TopicPartition;

#[derive(Debug)]
struct Scope {
    dir: PathBuf,
    only: HashSet<TopicPartition>,
}

/// Returns a file system that refuses every operation in the logs of `dir` other than `only`.
pub(super) fn limited(
    base: &Arc<dyn FileSystem>,
    dir: &Path,
    only: &[TopicPartition],
) -> Arc<dyn FileSystem> {
    let scope = Scope {
        dir: dir.to_path_buf(),
        only: only.iter().cloned().collect(),
    };
    Arc::new(WatchedFs::new(Arc::clone(base), Arc::new(scope)))
}

impl FileWatch for Scope {
    fn before(&self, _: FileOperation, path: &Path) -> Result<()> {
        let inside = path.strip_prefix(&self.dir).ok();
        match inside
            .and_then(|inside| inside.iter().next())
            .map(classify_dir)
        {
            Some(DirKind::Log(log) | DirKind::Future(log)) if !self.only.contains(&log) => {
                let text = format!("{log} is not part of this repair");
                Err(Error::new(ErrorKind::Cancelled, text))
            }
            _ => Ok(()),
        }
    }
}
