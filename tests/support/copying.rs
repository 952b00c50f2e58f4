//! Copies one directory, as `klog copy` does.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::backup::Copied;
use klog::unstable::inspect::Selection;
use klog::{BackupOptions, FileSystem, Finding, Resolved, Result, TopicPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnConflict {
    Refuse,
    Overwrite,
}

pub fn copy(
    fs: &Arc<dyn FileSystem>,
    source: &Path,
    target: &Path,
    only: &[TopicPartition],
    config: &Resolved,
) -> Result<(Vec<Copied>, Vec<Finding>)> {
    copy_with(fs, source, target, only, config, OnConflict::Refuse)
}

pub fn copy_with(
    fs: &Arc<dyn FileSystem>,
    source: &Path,
    target: &Path,
    only: &[TopicPartition],
    config: &Resolved,
    on_conflict: OnConflict,
) -> Result<(Vec<Copied>, Vec<Finding>)> {
    let mut options = BackupOptions::default();
    options.overwrite = on_conflict == OnConflict::Overwrite;
    let done = Selection::in_dir(source, only).copy(fs, &[target.to_owned()], config, options)?;
    Ok((done.copied, done.findings))
}
