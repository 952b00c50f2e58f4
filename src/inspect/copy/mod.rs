//! Backups of logs, also while their owner runs. Each copy is a verified prefix of its log, shut down cleanly.
//!
//! Both sides are read and compared first (`compare`); only what is new is written (`log`). If the owner deletes or replaces
//! segments meanwhile, that log is copied again. Finally the copy is recovered, which builds its indexes.

mod checkpoints;
mod compare;
mod kraft;
mod log;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;

use crate::config::Resolved;
use crate::error::{Error, ErrorKind, Result};
use crate::format::marker;
use crate::io::{FileSystem, PooledFs, create_dir_all, remove_file_if_exists};
use crate::log::{Finding, FindingKind};
use crate::manager::{Manager, ManagerOptions};
use crate::types::{Offset, TopicPartition};

use checkpoints::Checkpoints;

/// What became of a log's copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copied {
    /// Which log.
    pub partition: TopicPartition,
    /// Where the copy starts.
    pub start: Offset,
    /// Where it ends.
    pub end: Offset,
    /// Segments of it.
    pub segments: usize,
    /// Segments that travelled, whole or their end.
    pub segments_copied: usize,
    /// Bytes that travelled.
    pub bytes_copied: u64,
}

/// What to do when the target holds another log of the same name, or records that the source lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnConflict {
    /// Leave that log unchanged and report a failure.
    Refuse,
    /// Replace it, unless the source is corrupt.
    Overwrite,
}

/// Copies the logs of `source`, or those named, into `target`, which is created if necessary. Logs that `target` holds are
/// brought up to date; others in it are left alone. Without names, a broker's metadata is copied too.
///
/// The backup is complete only if no finding is [`FindingKind::Failed`]: one failed log does not stop the others.
pub fn copy(
    fs: &Arc<dyn FileSystem>,
    source: &Path,
    target: &Path,
    only: &[TopicPartition],
    config: &Arc<Resolved>,
) -> Result<(Vec<Copied>, Vec<Finding>)> {
    copy_with(fs, source, target, only, config, OnConflict::Refuse)
}

/// As [`copy`], with a choice for conflicts.
pub fn copy_with(
    fs: &Arc<dyn FileSystem>,
    source: &Path,
    target: &Path,
    only: &[TopicPartition],
    config: &Arc<Resolved>,
    on_conflict: OnConflict,
) -> Result<(Vec<Copied>, Vec<Finding>)> {
    let from = super::open_for_reading(fs, source, only, config)?;
    only.iter()
        .try_for_each(|partition| from.log(partition).map(drop))?;
    create_dir_all(&**fs, target)?;
    if fs.canonicalize(source)? == fs.canonicalize(target)? {
        return Err(Error::invalid_argument(
            "a directory cannot be copied onto itself",
        ));
    }
    let lock = super::lock(&**fs, target)?;
    // The source has a pool of its own.
    let pooled: Arc<dyn FileSystem> = Arc::new(PooledFs::new(Arc::clone(fs), 8));
    let run = Run {
        checkpoints: RefCell::new(Checkpoints::read(&pooled, source, target, from.logs())?),
        fs: pooled,
        source,
        target,
        on_conflict,
        has_written: Cell::new(false),
    };
    let mut findings = from.report().to_vec();
    let mut done = Vec::new();
    for log in from.logs() {
        let failure = match run.copy_log(&log, || from.refresh_log(&log)) {
            Ok((copied, corruption)) => {
                let end = copied.end;
                done.push(copied);
                corruption.map(|e| {
                    e.context(format_args!(
                        "the copy is incomplete and ends at offset {end}"
                    ))
                })
            }
            // Its owner deleted it meanwhile.
            Err(e) if e.kind() == ErrorKind::UnknownTopicOrPartition && only.is_empty() => None,
            Err(e) => Some(e),
        };
        findings.extend(failure.map(|e| run.failure(Some(log.partition()), &e)));
    }
    run.checkpoints.borrow_mut().finish()?;
    // The copy needs as many descriptors, and as much memory.
    drop(from);
    if only.is_empty() {
        findings.extend(
            run.copy_metadata(config)
                .err()
                .map(|e| run.failure(None, &e)),
        );
        run.checkpoints.borrow_mut().finish()?;
    }
    // Opening takes it again.
    drop(lock);
    if run.has_written.get()
        || findings
            .iter()
            .all(|finding| finding.kind != FindingKind::Failed)
    {
        let copy = Manager::open(ManagerOptions {
            fs: Arc::clone(fs),
            ..super::load_options(vec![target.to_path_buf()], config)
        })?;
        findings.extend(
            copy.report()
                .iter()
                .filter(|finding| finding.status.is_some())
                .cloned(),
        );
        for copied in &mut done {
            let info = copy.log(&copied.partition)?.info();
            if info.log_end_offset < copied.end {
                let text = format!(
                    "the copy ends at offset {}, not {}; copy it again",
                    info.log_end_offset, copied.end
                );
                findings.push(run.failure(Some(&copied.partition), &Error::corrupt(text)));
            }
            (copied.start, copied.end, copied.segments) =
                (info.log_start_offset, info.log_end_offset, info.segments);
        }
        copy.close()?;
    }
    Ok((done, findings))
}

struct Run<'a> {
    fs: Arc<dyn FileSystem>,
    source: &'a Path,
    target: &'a Path,
    on_conflict: OnConflict,
    has_written: Cell<bool>,
    checkpoints: RefCell<Checkpoints>,
}

impl Run<'_> {
    fn failure(&self, partition: Option<&TopicPartition>, error: &Error) -> Finding {
        Finding {
            kind: FindingKind::Failed,
            dir: self.target.to_path_buf(),
            partition: partition.cloned(),
            status: Some(error.kind()),
            text: error.to_string(),
        }
    }

    /// Removes the clean-shutdown marker of the target before its first change.
    fn begin_writing(&self) -> Result<()> {
        if !self.has_written.replace(true)
            && remove_file_if_exists(&*self.fs, &self.target.join(marker::FILE))?
        {
            self.fs.sync_dir(self.target)?;
        }
        Ok(())
    }
}
