//! Runs a verification or a backup in its own thread, with progress and cancellation.
//!
//! Both come from the file system that the work runs on: it counts bytes, and fails every operation once the job is
//! cancelled. So a cancelled backup leaves what a killed one would, and the next backup completes it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use crate::backup::BackupOptions;
use crate::config::ConfigSet;
use crate::error::{Error, ErrorKind, Result};
use crate::inspect::verify::Severity;
use crate::inspect::{Selection, check_level, ensure_is_dir};
use crate::io::sync::Mutex;
use crate::io::{
    Bell, Deadline, EntryKind, FileOperation, FileSystem, FileWatch, WatchedFs, thread,
};
use crate::log::{Finding, FindingKind};

/// A running or finished verification or backup. Dropping it cancels it.
#[derive(Debug)]
pub struct Job {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// How far a job is, in bytes of segment files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobProgress {
    /// The size of the source when the job started.
    pub total_bytes: u64,
    /// A verification reads about `total_bytes`. A backup reads both sides, partly more than once.
    pub read_bytes: u64,
    /// A backup writes what the target lacks.
    pub written_bytes: u64,
}

#[derive(Debug, Default)]
struct Shared {
    total_bytes: AtomicU64,
    read_bytes: AtomicU64,
    written_bytes: AtomicU64,
    is_cancelled: AtomicBool,
    outcome: OnceLock<Result<Vec<Finding>>>,
    finished: Bell,
}

impl Shared {
    fn check(&self) -> Result<()> {
        if self.is_cancelled.load(Ordering::SeqCst) {
            return Err(Error::new(ErrorKind::Cancelled, "the job was cancelled"));
        }
        Ok(())
    }
}

impl FileWatch for Shared {
    fn before(&self, _: FileOperation, _: &Path) -> Result<()> {
        self.check()
    }

    fn transferred(&self, operation: FileOperation, path: &Path, bytes: usize) {
        if is_segment(path) {
            let counter = if operation == FileOperation::Write {
                &self.written_bytes
            } else {
                &self.read_bytes
            };
            counter.fetch_add(bytes as u64, Ordering::SeqCst);
        }
    }
}

fn is_segment(path: &Path) -> bool {
    // A staged snapshot has two suffixes.
    let has_one_suffix = || path.with_extension("").extension().is_none();
    path.extension()
        .is_some_and(|suffix| suffix == "log" || suffix == "staged" && has_one_suffix())
}

/// Sums the segments that can be listed. The work itself reports the others.
fn segment_bytes(fs: &dyn FileSystem, dir: &Path) -> u64 {
    let list = |dir: PathBuf, kind| {
        let entries = fs.list(&dir).unwrap_or_default().into_iter();
        entries
            .filter(move |entry| entry.kind == kind)
            .map(move |entry| dir.join(entry.name))
    };
    list(dir.to_path_buf(), EntryKind::Dir)
        .flat_map(|partition| list(partition, EntryKind::File))
        .filter(|path| is_segment(path))
        .map(|path| fs.stat(&path).map_or(0, |stat| stat.len))
        .sum()
}

/// The working directory may change while a job runs.
fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path).map_err(|e| {
        Error::invalid_argument(format!("invalid directory \"{}\": {e}", path.display()))
    })
}

impl Job {
    /// Starts to check every file of a log directory, which may be in use. Corruption is a [`FindingKind::Failed`]
    /// finding with the status CORRUPT_MESSAGE, and a harmless oddity is [`FindingKind::Ignored`].
    pub fn verify(fs: Arc<dyn FileSystem>, dir: &Path) -> Result<Self> {
        Self::start(fs, dir, |fs, dir| {
            let verdict = Selection::in_dir(dir, None).verify(&*crate::inspect::pooled(fs))?;
            let finding = |is_damage: bool, partition, text| Finding {
                kind: if is_damage {
                    FindingKind::Failed
                } else {
                    FindingKind::Ignored
                },
                dir: dir.to_path_buf(),
                partition,
                status: is_damage.then_some(ErrorKind::CorruptMessage),
                text,
            };
            let listed = verdict.flaws.iter().map(|flaw| {
                finding(
                    flaw.severity == Severity::Damage,
                    flaw.partition.clone(),
                    flaw.to_string(),
                )
            });
            let more = format!("{} more findings are not listed", verdict.unlisted);
            Ok(listed
                .chain((verdict.unlisted > 0).then(|| finding(true, None, more)))
                .collect())
        })
    }

    /// Starts to copy a verified prefix of each log in `source`, which may be in use, to `target`. An earlier backup
    /// there is brought up to date. A log in `target` that holds other records is left unchanged, and fails the job.
    pub fn backup(fs: Arc<dyn FileSystem>, source: &Path, target: &Path) -> Result<Self> {
        Self::backup_with(fs, source, target, BackupOptions::default())
    }

    /// As [`Self::backup`], with choices. A log that only `target` has is a [`FindingKind::Ignored`] finding, or a
    /// [`FindingKind::Repaired`] one if it was pruned.
    pub fn backup_with(
        fs: Arc<dyn FileSystem>,
        source: &Path,
        target: &Path,
        options: BackupOptions,
    ) -> Result<Self> {
        Self::backup_for_group(fs, source, target, options, None)
    }

    /// As [`Self::backup_with`]. With a `group`, the job then commits the end of each copied log for it in `source`. A topic that lists
    /// the group in `klog.retention.groups` keeps the records that are not copied yet.
    pub fn backup_for_group(
        fs: Arc<dyn FileSystem>,
        source: &Path,
        target: &Path,
        options: BackupOptions,
        group: Option<&str>,
    ) -> Result<Self> {
        crate::backup::check_is_local(target)?;
        let group = group.map(str::to_owned);
        let (target, config) = (absolute(target)?, ConfigSet::broker().resolve()?);
        Self::start(fs, source, move |fs, source| {
            let targets = std::slice::from_ref(&target);
            let selection = Selection::in_dir(source, None);
            let mut done =
                selection.copy_for_group(fs, targets, &config, options, group.as_deref())?;
            // The others describe a recovery of the source that only happened in memory.
            done.findings.retain(|finding| {
                matches!(finding.kind, FindingKind::Failed | FindingKind::Ignored)
            });
            done.findings
                .extend(done.removed.into_iter().map(|partition| Finding {
                    kind: FindingKind::Repaired,
                    dir: target.clone(),
                    partition: Some(partition),
                    status: None,
                    text: "removed the log, which the source does not have".to_owned(),
                }));
            Ok(done.findings)
        })
    }

    fn start(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        work: impl FnOnce(&Arc<dyn FileSystem>, &Path) -> Result<Vec<Finding>> + Send + 'static,
    ) -> Result<Self> {
        let dir = absolute(dir)?;
        ensure_is_dir(&*fs, &dir)?;
        check_level(&*fs, &dir)?;
        let shared = Arc::new(Shared::default());
        let fs: Arc<dyn FileSystem> = Arc::new(WatchedFs::new(fs, shared.clone()));
        let own = Arc::clone(&shared);
        let thread = thread::spawn("klog-job", move || {
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                own.total_bytes
                    .store(segment_bytes(&*fs, &dir), Ordering::SeqCst);
                work(&fs, &dir)
            }));
            let outcome = outcome.unwrap_or_else(|_| {
                Err(Error::new(
                    ErrorKind::Panic,
                    "the job failed with an internal error",
                ))
            });
            own.outcome.get_or_init(|| own.check().and(outcome));
            own.finished.ring();
        })?;
        Ok(Self {
            shared,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// How far the job is.
    #[must_use]
    pub fn progress(&self) -> JobProgress {
        JobProgress {
            total_bytes: self.shared.total_bytes.load(Ordering::SeqCst),
            read_bytes: self.shared.read_bytes.load(Ordering::SeqCst),
            written_bytes: self.shared.written_bytes.load(Ordering::SeqCst),
        }
    }

    /// Waits for the job. Succeeds only if the directory is intact or the backup is complete; otherwise returns the
    /// first failure. After TIMED_OUT the job continues.
    pub fn wait(&self, deadline: Deadline) -> Result<()> {
        let findings = loop {
            let heard = self.shared.finished.listen();
            if let Some(outcome) = self.shared.outcome.get() {
                break outcome.as_ref().map_err(Error::clone)?;
            }
            if deadline.has_passed() {
                return Err(Error::new(ErrorKind::TimedOut, "the job is still running"));
            }
            self.shared.finished.sleep(heard, deadline);
        };
        match findings
            .iter()
            .find(|finding| finding.kind == FindingKind::Failed)
        {
            Some(first) => Err(Error::new(
                first.status.unwrap_or(ErrorKind::KafkaStorage),
                &first.text,
            )
            .in_file(&first.dir)),
            None => Ok(()),
        }
    }

    /// Everything that the job found. Empty until it has finished.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        self.shared
            .outcome
            .get()
            .and_then(|outcome| outcome.as_deref().ok())
            .unwrap_or_default()
    }

    /// Stops the job if it is running, and waits until it has released its files.
    pub fn cancel(&self) {
        self.shared.is_cancelled.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.lock().take() {
            let _ = thread.join();
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.cancel();
    }
}
