//! Putting a damaged log directory in order: what recovery would do, known before it is done, and nothing thrown away.
//!
//! A plan is a whole recovery of the damaged logs on an overlay: the list of its changes. Applying it copies every byte that
//! will go into a quarantine folder outside of the directory, makes that durable, and then recovers for real. Whatever
//! interrupts that, the directory is one that was not closed in order, as after a crash.

mod accept;
mod gaps;
mod guard;
mod mend;
mod scope;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::{LogConfig, Resolved};
use crate::error::{Error, Result};
use crate::format::marker;
use crate::inspect::verify::Verdict;
use crate::inspect::{Selection, lock};
use crate::io::{
    File, FileSystem, OpenMode, OverlayFs, absolute, copy_to_file, create_dir_all, exists, modes,
    replace_file, sync_name,
};
use crate::log::verdict::Policy;
use crate::log::{Custody, Finding};
use crate::manager::{Manager, ManagerOptions};
use crate::types::{TopicPartition, to_usize};

/// Files are compared and copied in pieces of this size.
const PIECE_BYTES: usize = 1 << 20;

/// What becomes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It goes.
    Removed,
    /// It loses its end, from here on.
    Cut(u64),
    /// It gets another content.
    Rewritten,
    /// It comes.
    Made,
}

/// A file that a repair changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its path below the directory.
    pub path: PathBuf,
    /// What becomes of it.
    pub fate: Fate,
    /// Its bytes now.
    pub bytes_before: u64,
    /// Its bytes then.
    pub bytes_after: u64,
}

impl Change {
    /// The bytes that go to the quarantine, as a range of the file as it is now.
    #[must_use]
    pub fn quarantined(&self) -> std::ops::Range<u64> {
        match self.fate {
            Fate::Removed | Fate::Rewritten => 0..self.bytes_before,
            Fate::Cut(from) => from..self.bytes_before,
            Fate::Made => 0..0,
        }
    }

    /// The name of its piece in the quarantine.
    #[must_use]
    pub fn piece(&self) -> PathBuf {
        match self.fate {
            Fate::Cut(from) => {
                let mut name = self.path.as_os_str().to_owned();
                name.push(format!(".from-{from}"));
                PathBuf::from(name)
            }
            _ => self.path.clone(),
        }
    }
}

/// What a repair would do.
#[derive(Clone, Debug)]
pub struct Plan {
    /// What is damaged.
    pub verdict: Verdict,
    /// The files that change, by name.
    pub changes: Vec<Change>,
    /// What recovery says of them.
    pub findings: Vec<Finding>,
}

/// What a repair did.
#[derive(Clone, Debug)]
pub struct Repaired {
    /// The plan that was carried out.
    pub plan: Plan,
    /// Where the bytes are that went; none if none did.
    pub quarantine: Option<PathBuf>,
    /// What is still damaged: recovery brings no lost records back.
    pub left: Verdict,
}

/// How a repair treats a corrupt batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Method {
    /// Ends the log before it. A replica then fetches the rest from its leader.
    Truncate,
    /// Drops it and keeps all other batches at their offsets.
    Salvage,
    /// Truncates a replica, a broker's partition and a log with `klog.defaults=kafka`. Salvages any other log.
    ByLog,
}

impl Method {
    fn journal_policy(self) -> Policy {
        match self {
            Self::Truncate => Policy::Kafka,
            Self::Salvage | Self::ByLog => Policy::Salvage,
        }
    }

    /// The policy that accepts the losses of a log with this `config`.
    fn policy(self, config: &LogConfig, is_replica: bool) -> Policy {
        match (self, Policy::of(None, config, is_replica)) {
            (Self::Salvage, _) => Policy::Salvage,
            (Self::ByLog, Policy::Kafka) => Policy::Kafka,
            _ if is_replica => Policy::Refetch,
            (Self::ByLog, _) => Policy::Salvage,
            (Self::Truncate, _) => Policy::Kafka,
        }
    }
}

/// The records that each method loses of one log. An unreadable offset counts as one record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cost {
    /// The log.
    pub partition: TopicPartition,
    /// The loss with [`Method::Truncate`].
    pub truncate_records: u64,
    /// The loss with [`Method::Salvage`], including transactions that it has to abort.
    pub salvage_records: u64,
    /// What salvage does about each corrupt range and each transaction that may have lost its marker.
    pub notes: Vec<String>,
}

/// Returns what repairing `only` these logs of `dir`, or all if none is named, would do, and the cost for each log that has corrupt
/// batches. Writes nothing.
pub fn plan(
    base: &Arc<dyn FileSystem>,
    dir: &Path,
    only: &[TopicPartition],
    config: &Arc<Resolved>,
    method: Method,
) -> Result<(Plan, Vec<Cost>)> {
    dry_run(base, dir, only, config, method).map(|(plan, costs, _)| (plan, costs))
}

/// Also returns the files that the repair writes without changing them in the end.
fn dry_run(
    base: &Arc<dyn FileSystem>,
    dir: &Path,
    only: &[TopicPartition],
    config: &Arc<Resolved>,
    method: Method,
) -> Result<(Plan, Vec<Cost>, BTreeSet<PathBuf>)> {
    let mut plan = Plan {
        verdict: Selection::in_dir(dir, only).verify_idle(&**base)?,
        changes: Vec::new(),
        findings: Vec::new(),
    };
    let mut scratch = BTreeSet::new();
    if !plan.verdict.is_damaged() {
        return Ok((plan, Vec::new(), scratch));
    }
    // The overlay knows a file by its path, and the manager uses absolute paths.
    let dir = &absolute(dir)?;
    let overlay = Arc::new(OverlayFs::new(crate::inspect::pooled(base)));
    let fs: Arc<dyn FileSystem> = Arc::clone(&overlay) as Arc<dyn FileSystem>;
    let was_clean = exists(&*fs, &dir.join(marker::FILE))?;
    let completed = crate::log::complete_writes(&*fs, dir, method.journal_policy())?;
    let costs = accept::prepare(
        &fs,
        &Selection::in_dir(dir, only),
        &plan.verdict,
        &completed,
        config,
        method,
        Some(&overlay),
    )?;
    plan.findings = recover(&fs, dir, only, config, was_clean)?;
    plan.findings.extend(completed);
    for path in overlay.changed_paths() {
        let Ok(inside) = path.strip_prefix(dir) else {
            continue;
        };
        if let Some(change) = change(&**base, &*overlay, &path, inside)? {
            plan.changes.push(change);
        } else {
            scratch.insert(path);
        }
    }
    Ok((plan, costs, scratch))
}

/// Carries out the [`plan`]. No file of another log changes. The old bytes are saved in `quarantine`, which must not exist yet and must
/// be outside `dir`.
pub fn apply(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    only: &[TopicPartition],
    config: &Arc<Resolved>,
    quarantine: &Path,
    method: Method,
) -> Result<(Repaired, Vec<Cost>)> {
    let lock = lock(&**fs, dir)?;
    let (plan, costs, scratch) = dry_run(fs, dir, only, config, method)?;
    if !plan.verdict.is_damaged() {
        let left = plan.verdict.clone();
        return Ok((
            Repaired {
                plan,
                quarantine: None,
                left,
            },
            costs,
        ));
    }
    ensure_outside(&**fs, dir, quarantine)?;
    crate::manager::take_into_use(&**fs, dir)?;
    let kept = keep(&**fs, dir, quarantine, &plan)?;
    let root = &absolute(dir)?;
    let guarded = guard::guarded(fs, root, &plan.changes, scratch);
    let was_clean = exists(&**fs, &root.join(marker::FILE))?;
    let completed = crate::log::complete_writes(&**fs, root, method.journal_policy())?;
    accept::prepare(
        &crate::inspect::pooled(&guarded),
        &Selection::in_dir(root, only),
        &plan.verdict,
        &completed,
        config,
        method,
        None,
    )?;
    // The recovery takes it anew.
    drop(lock);
    let findings = recover(&guarded, root, only, config, was_clean)?;
    let has_failed = |findings: &[Finding], log: &Option<TopicPartition>| {
        findings
            .iter()
            .any(|f| f.status.is_some() && f.partition == *log)
    };
    for finding in findings {
        if let Some(kind) = finding.status
            && !has_failed(&plan.findings, &finding.partition)
        {
            return Err(Error::new(kind, finding.text));
        }
    }
    let quarantine = kept.then(|| quarantine.to_path_buf());
    let left = Selection::in_dir(dir, only).verify_idle(&**fs)?;
    Ok((
        Repaired {
            plan,
            quarantine,
            left,
        },
        costs,
    ))
}

fn recover(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    only: &[TopicPartition],
    config: &Arc<Resolved>,
    was_clean: bool,
) -> Result<Vec<Finding>> {
    let options = ManagerOptions {
        fs: match only {
            [] => Arc::clone(fs),
            only => scope::limited(fs, dir, only),
        },
        ..crate::inspect::load_options(vec![dir.to_path_buf()], config)
    };
    let shutdown = marker::write(options.broker_epoch);
    let manager = Manager::open_with(options, Custody::Repair)?;
    let findings = Selection::in_dir(dir, only).relevant(manager.report().to_vec());
    let are_loaded = only.iter().all(|log| manager.log(log).is_ok());
    manager.close()?;
    // The close writes no marker beside logs that it could not load, but those are as clean as they were.
    if !only.is_empty() && was_clean && are_loaded {
        let _lock = lock(&**fs, dir)?;
        replace_file(&**fs, &dir.join(marker::FILE), &shutdown)?;
    }
    Ok(findings)
}

/// How a file of the overlay differs from that of the base; none if it does not.
fn change(
    base: &dyn FileSystem,
    overlay: &dyn FileSystem,
    path: &Path,
    inside: &Path,
) -> Result<Option<Change>> {
    let (before, after) = (open(base, path)?, open(overlay, path)?);
    let len = |file: &Option<Arc<dyn File>>| file.as_ref().map_or(Ok(0), |file| file.len());
    let (bytes_before, bytes_after) = (len(&before)?, len(&after)?);
    let fate = match (&before, &after) {
        (None, None) => return Ok(None),
        (None, Some(_)) => Fate::Made,
        (Some(_), None) => Fate::Removed,
        (Some(before), Some(after)) => {
            let common = bytes_before.min(bytes_after);
            if !is_same(&**before, &**after, common)? {
                Fate::Rewritten
            } else if bytes_after < bytes_before {
                Fate::Cut(bytes_after)
            } else if bytes_after > bytes_before {
                Fate::Rewritten
            } else {
                return Ok(None);
            }
        }
    };
    Ok(Some(Change {
        path: inside.to_path_buf(),
        fate,
        bytes_before,
        bytes_after,
    }))
}

/// A file; none if there is none of that name, or it is no file.
fn open(fs: &dyn FileSystem, path: &Path) -> Result<Option<Arc<dyn File>>> {
    match fs.stat(path) {
        Ok(stat) if stat.kind == crate::io::EntryKind::File => {
            fs.open(path, OpenMode::Read).map(Some)
        }
        Ok(_) => Ok(None),
        Err(e) if e.is_not_found() => Ok(None),
        Err(e) => Err(e),
    }
}

fn is_same(a: &dyn File, b: &dyn File, len: u64) -> Result<bool> {
    let mut pieces = (vec![0; PIECE_BYTES], vec![0; PIECE_BYTES]);
    let mut at = 0;
    while at < len {
        let n = to_usize(len - at).min(PIECE_BYTES);
        let (of_a, of_b) = (
            pieces.0.get_mut(..n).unwrap_or_default(),
            pieces.1.get_mut(..n).unwrap_or_default(),
        );
        if a.read_at(of_a, at)? != n || b.read_at(of_b, at)? != n || of_a != of_b {
            return Ok(false);
        }
        at += n as u64;
    }
    Ok(true)
}

fn ensure_outside(fs: &dyn FileSystem, dir: &Path, quarantine: &Path) -> Result<()> {
    let refuse = |why: &str| {
        Err(Error::invalid_argument(format!(
            "the quarantine {} {why}: name another with --quarantine",
            quarantine.display()
        )))
    };
    if exists(fs, quarantine)? {
        return refuse("is there already");
    }
    if crate::inspect::is_within(fs, quarantine, dir)? {
        return refuse("lies inside of the log directory");
    }
    Ok(())
}

/// Copies what will go. Whether anything will.
fn keep(fs: &dyn FileSystem, dir: &Path, quarantine: &Path, plan: &Plan) -> Result<bool> {
    let mut any = false;
    for change in &plan.changes {
        let range = change.quarantined();
        // An empty file is not worth a copy, unless it is one that goes.
        if range.is_empty() && change.fate != Fate::Removed {
            continue;
        }
        let to = quarantine.join(change.piece());
        if !any {
            modes::create_private_dir(fs, quarantine, modes::FOR_USER)?;
        }
        if let Some(parent) = to.parent() {
            create_dir_all(fs, parent)?;
        }
        let source = fs.open(&dir.join(&change.path), OpenMode::Read)?;
        copy_to_file(fs, &*source, range, &to, None)
            .map_err(|e| e.context(change.path.display()))?;
        sync_name(fs, &to)?;
        any = true;
    }
    Ok(any)
}
