//! Looking at log directories without changing anything.
//!
//! Every look is an ordinary load on an overlay (design.md): it answers exactly what a load would leave, takes no lock
//! and writes nothing, so the directory may be a live broker's. Implements fixtures/README.md 2.

mod batch_text;
mod disk_use;
mod dump;
mod groups;
pub(crate) mod inventory;
mod level;
mod list;
mod retention;
mod selection;
mod space;
pub mod stat;
mod state_lines;
mod transactions;
pub mod verify;
pub(crate) mod view;

pub use batch_text::Print;
pub use disk_use::{FileUse, Taken};
pub use dump::{DumpOptions, dump, log_text};
pub use groups::{compacted_below, group_file, has_consumer, holding_groups};
pub use level::check_level;
pub use list::LogLine;
pub use retention::explain_retention;
pub use selection::Selection;
pub use space::{LimitUse, explain_limit, limit_use};
pub use state_lines::{
    print_aborted, print_open, print_producers, producer_lines, stable_line, time_line,
};
pub use transactions::{OpenTransaction, open_transactions, transactional_ids};

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::Resolved;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{self, Offsets};
use crate::io::{
    Clock, EntryKind, FileLock, FileSystem, OverlayFs, PooledFs, SMALL_FILE_BYTES_MAX,
    default_max_open, read_parsed,
};
use crate::log::{Custody, Finding, FindingKind, Log};
use crate::manager::{FailedLog, Manager, ManagerOptions, check_restored};

/// How often a directory is looked at whose files go away meanwhile.
const LOOKS_MAX: usize = 5;

/// A manager over a directory that changes nothing on disk.
struct Look {
    manager: Manager,
    fs: Arc<OverlayFs>,
}

impl Look {
    /// Loads the selected logs. A running owner may remove or truncate files between the listing and the reading, so this may take
    /// several attempts.
    fn of(
        base: &Arc<dyn FileSystem>,
        clock: &Arc<dyn Clock>,
        selection: &Selection,
        config: &Arc<Resolved>,
    ) -> Result<Self> {
        let look = Self::settled(base, clock, selection, config)?;
        let has_groups = |log: &Arc<Log>| !log.config().retention_groups.is_empty();
        if selection.only.is_empty() || !look.manager.logs().iter().any(has_groups) {
            return Ok(look);
        }
        // What may be deleted from these logs depends on committed offsets.
        drop(look);
        Self::settled(base, clock, &selection.with_offsets(&**base)?, config)
    }

    fn settled(
        base: &Arc<dyn FileSystem>,
        clock: &Arc<dyn Clock>,
        selection: &Selection,
        config: &Arc<Resolved>,
    ) -> Result<Self> {
        let base = &selection.narrow(base)?;
        let mut looks = 0;
        loop {
            let look = Self::once(base, clock, &selection.dirs, config)?;
            looks += 1;
            let failed = look.manager.failed_logs();
            if looks == LOOKS_MAX || !failed.iter().any(|log| log.error.is_changed_meanwhile()) {
                return Ok(look);
            }
        }
    }

    fn once(
        base: &Arc<dyn FileSystem>,
        clock: &Arc<dyn Clock>,
        dirs: &[PathBuf],
        config: &Arc<Resolved>,
    ) -> Result<Self> {
        // What a load makes is as old as the clock says: at a stated time, a look at one directory always gives the same.
        let fs = Arc::new(OverlayFs::with_clock(pooled(base), Arc::clone(clock)).showing_locks());
        for dir in dirs {
            // A running owner completes its own writes, and may still fail the last one.
            let journal = crate::io::absolute(dir)?.join(crate::format::journal::FILE);
            if base.stat(&journal).is_err() || base.is_locked(&dir.join(".lock"))? {
                fs.hide(&journal);
            }
        }
        let options = ManagerOptions {
            fs: Arc::clone(&fs) as Arc<dyn FileSystem>,
            clock: Arc::clone(clock),
            ..load_options(dirs.to_vec(), config)
        };
        Ok(Self {
            manager: Manager::open_with(options, Custody::DryRun(Arc::clone(&fs)))?,
            fs,
        })
    }

    /// The logs that cannot be loaded. One that is gone is none of them.
    fn failed_logs(&self) -> impl Iterator<Item = FailedLog> {
        self.manager
            .failed_logs()
            .into_iter()
            .filter(|failed| !has_vanished(failed))
    }

    /// What loading found. That a log went away is told and no failure.
    fn findings(&self) -> Vec<Finding> {
        let vanished: Vec<_> = self
            .manager
            .failed_logs()
            .into_iter()
            .filter(has_vanished)
            .map(|f| f.partition)
            .collect();
        let mut findings = self.manager.report().to_vec();
        for finding in findings
            .iter_mut()
            .filter(|finding| finding.kind == FindingKind::Failed)
        {
            if finding
                .partition
                .as_ref()
                .is_some_and(|partition| vanished.contains(partition))
            {
                finding.kind = FindingKind::Ignored;
                finding.status = None;
                finding.text = format!("went away while it was looked at: {}", finding.text);
            }
        }
        findings
    }
}

/// The options for a manager that inspects, copies or repairs logs. `config` may be that of the program that owns them, but
/// this manager runs no retention on its own.
pub(crate) fn load_options(dirs: Vec<PathBuf>, config: &Resolved) -> ManagerOptions {
    let mut config = config.clone();
    config.broker.rules.leaves_upkeep_to_owner = true;
    config.broker.ignore_dir_limit();
    ManagerOptions::new(dirs, Arc::new(config))
}

/// What goes beneath an overlay: that keeps every file that it has seen, which may be more than a process has descriptors.
pub(crate) fn pooled(base: &Arc<dyn FileSystem>) -> Arc<dyn FileSystem> {
    Arc::new(PooledFs::new(Arc::clone(base), default_max_open()))
}

/// Whether a log could not be loaded because its files are gone.
fn has_vanished(failed: &FailedLog) -> bool {
    failed.error.is_not_found()
}

/// LOG_DIR_NOT_FOUND for what is no directory. Also fails for an unfinished restore.
pub(crate) fn ensure_is_dir(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    let what = match fs.stat(dir) {
        Ok(stat) if stat.kind == EntryKind::Dir => return check_restored(fs, dir),
        Ok(_) => "is not a directory",
        Err(e) if e.is_not_found() => "does not exist",
        Err(e) => return Err(e),
    };
    Err(Error::new(
        ErrorKind::LogDirNotFound,
        format!("the log directory {} {what}", dir.display()),
    )
    .in_file(dir))
}

/// Whether `path`, which need not exist, is the directory `dir` or lies below it.
pub(crate) fn is_within(fs: &dyn FileSystem, path: &Path, dir: &Path) -> Result<bool> {
    let path = crate::io::absolute(path)?;
    match path.ancestors().find(|above| fs.stat(above).is_ok()) {
        Some(above) => Ok(fs.canonicalize(above)?.starts_with(fs.canonicalize(dir)?)),
        None => Ok(false),
    }
}

/// Locks a log directory that is not an unfinished restore.
pub(crate) fn lock(fs: &dyn FileSystem, dir: &Path) -> Result<Box<dyn FileLock>> {
    check_restored(fs, dir)?;
    lock_dir(fs, dir)
}

pub(crate) fn lock_dir(fs: &dyn FileSystem, dir: &Path) -> Result<Box<dyn FileLock>> {
    fs.lock(&dir.join(".lock"))?.ok_or_else(|| {
        Error::new(
            ErrorKind::DirLocked,
            format!(
                "{} is in use by another process: stop the broker first{}",
                dir.display(),
                crate::io::Holder::clause(&dir.join(".lock"))
            ),
        )
        .in_file(dir)
    })
}

/// Reads an offset checkpoint. A missing or malformed file counts as empty.
pub(crate) fn read_offsets(fs: &dyn FileSystem, path: &Path) -> Result<Offsets> {
    let read = read_parsed(fs, path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?;
    Ok(read.and_then(Result::ok).unwrap_or_default())
}
