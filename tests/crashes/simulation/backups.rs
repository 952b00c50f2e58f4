//! Backups, restores and `verify`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::copying::{OnConflict, copy_with};
use klog::BackupOptions;
use klog::unstable::inspect::Selection;
use klog::{
    Access, Deadline, Error, ErrorKind, FileSystem, Finding, FindingKind, Isolation, Job, Log,
    Manager, Resolved, SimFs, TopicPartition,
};

use super::appends::resend;
use super::corruption::{OFFSETS_LOG, describe};
use super::defaults::check_no_loss_is_reported;
use super::machine::{BACKUP, Process, VOLUMES, clear};
use super::model::{Ids, LogModel, Seen};
use super::reads::{check_position, scan};
use super::restarts::KEEPS_PRODUCERS;
use super::rules::{Checked, Rule};
use super::script::{GROUPS, Op};
use super::world::{Outcome, TOPICS, World, partition};

const INCOMPLETE: &str = "klog.incomplete";

/// A backup that has run during this step.
struct Run {
    dir: usize,
    overwrites: bool,
    prunes: bool,
    /// What it reported, if it succeeded.
    findings: Option<Vec<Finding>>,
}

#[derive(Default)]
pub(super) struct Backups {
    /// What the backup holds.
    logs: Vec<Option<LogModel>>,
    /// The states that each log has had during this step, if the step has a backup.
    versions: Vec<Vec<Option<LogModel>>>,
    /// The other states that a power cut may leave, because an update has failed before it synced its changes.
    unsynced: Vec<Vec<Option<LogModel>>>,
    runs: Vec<Run>,
    /// Whether the backup may hold records that the source has lost.
    may_conflict: bool,
    /// Whether a first run, an overwriting one or one with atomic writes has failed, after
    /// which the backup may say that it is incomplete.
    may_be_incomplete: bool,
}

impl Backups {
    pub(super) fn new(logs: usize) -> Self {
        Self {
            logs: vec![None; logs],
            versions: vec![Vec::new(); logs],
            unsynced: vec![Vec::new(); logs],
            ..Self::default()
        }
    }

    /// Whether the backup has this log, or any log for `None`.
    pub(super) fn has(&self, log: Option<usize>) -> bool {
        log.map_or(self.logs.iter().any(Option::is_some), |log| {
            self.logs[log].is_some()
        })
    }

    pub(super) fn logs(&self) -> &[Option<LogModel>] {
        &self.logs
    }

    /// The directories that this step has backed up, unless a run has failed.
    pub(super) fn copied_dirs(&self) -> Vec<usize> {
        let dirs = self
            .runs
            .iter()
            .map(|run| run.findings.as_ref().map(|_| run.dir));
        dirs.collect::<Option<_>>().unwrap_or_default()
    }

    /// The backup may lack the markers for which a cursor has skipped records of `source`.
    pub(super) fn note_aborts(&mut self, log: usize, source: &LogModel) {
        let aborted: Ids = source
            .entries
            .values()
            .filter(|e| e.was_aborted)
            .map(|e| e.id)
            .collect();
        for entry in self.logs[log]
            .iter_mut()
            .flat_map(|model| model.entries.values_mut())
        {
            entry.was_aborted |= aborted.contains(&entry.id);
        }
    }

    pub(super) fn note_removal(&mut self) {
        self.may_conflict = true;
    }

    pub(super) fn note_versions(&mut self, ops: &[Op], logs: &[Option<LogModel>]) {
        if ops.iter().any(|op| op.is_backup()) {
            for (versions, log) in self.versions.iter_mut().zip(logs) {
                if let (Some(None), Some(created)) = (versions.last(), log) {
                    // An append creates its log before it writes to it.
                    let mut empty = created.clone();
                    empty.lose_tail(0);
                    versions.push(Some(empty));
                }
                versions.push(log.clone());
            }
        }
    }
}

/// Copies as `klog copy` does.
fn copy(
    fs: &Arc<dyn FileSystem>,
    (from, to): (usize, usize),
    only: &[TopicPartition],
    config: &Arc<Resolved>,
    on_conflict: OnConflict,
) -> klog::Result<Vec<Finding>> {
    let (from, to) = (Path::new(VOLUMES[from]), Path::new(VOLUMES[to]));
    let (_, findings) = copy_with(fs, from, to, only, config, on_conflict)?;
    unless_failed(findings)
}

/// Turns the failures into one error, with a line for each.
fn unless_failed(findings: Vec<Finding>) -> klog::Result<Vec<Finding>> {
    // A copy beside an open transaction of a broker is complete, and is checked like any other.
    let is_failure =
        |f: &&Finding| f.kind == FindingKind::Failed && !f.text.contains("half a transaction");
    let failed = || findings.iter().filter(is_failure);
    let lines: Vec<_> = failed().map(describe).collect();
    match failed().next() {
        Some(first) => Err(Error::new(
            first.status.unwrap_or(ErrorKind::Bug),
            lines.join("\n"),
        )),
        None => Ok(findings),
    }
}

fn finish(job: klog::Result<Job>) -> klog::Result<Vec<Finding>> {
    let job = job?;
    let waited = job.wait(Deadline::NEVER);
    let findings = unless_failed(job.findings().to_vec());
    assert!(
        waited.is_err() || findings.is_ok(),
        "the job succeeds despite {findings:?}"
    );
    findings.and_then(|findings| waited.map(|()| findings))
}

fn backup_job(fs: Arc<dyn FileSystem>, dir: usize) -> klog::Result<Vec<Finding>> {
    finish(Job::backup(
        fs,
        Path::new(VOLUMES[dir]),
        Path::new(VOLUMES[BACKUP]),
    ))
}

/// The model of a copy that has the same records as `source`, up to where it ends.
fn model_of_copy(copy: &Arc<Log>, source: &LogModel) -> Checked<LogModel> {
    let mut model = source.clone();
    let (start, end) = (copy.start_offset().0, copy.end_offset().0);
    if end > model.end {
        return Rule::Backup.broken(format!("it ends at {end}, beyond {}", model.end));
    }
    if source.has_corruption() {
        // The copy stops at the corruption and says so. It lacks what compaction removed for later records.
        model.truncate(end);
    } else {
        model.lose_tail(end);
    }
    (model.start, model.lowest_start) = (start, start);
    for isolation in [Isolation::LogEnd, Isolation::TxnCommitted] {
        let checked = scan(copy, isolation).and_then(|read| read.check(&model));
        checked.or_else(|v| Rule::Backup.broken(v.text))?;
    }
    Ok(model)
}

/// Without `--force`, a backup loses records only to the retention and compaction of its source.
fn check_nothing_is_overwritten(old: &LogModel, new: &LogModel) -> Checked {
    let kept: Ids = new.ids_below(new.end).collect();
    match old.first_missed(old.start.max(new.start)..old.end, Isolation::LogEnd, |e| {
        kept.contains(&e.id) || old.has_lost_writers || new.has_lost_writers
    }) {
        Some(lost) => Rule::Backup.broken(format!("offset {lost} is overwritten without --force")),
        None => Ok(()),
    }
}

/// An update that keeps a log which was deleted before it must say so.
fn check_deleted_is_reported(
    copy: &Arc<Log>,
    versions: &[Option<LogModel>],
    runs: &[Run],
) -> Checked {
    let (
        [None, later @ ..],
        [
            Run {
                findings: Some(findings),
                ..
            },
        ],
    ) = (versions, runs)
    else {
        return Ok(());
    };
    let is_reported = findings
        .iter()
        .any(|found| found.partition.as_ref() == Some(copy.partition()));
    if is_reported
        || later
            .iter()
            .flatten()
            .any(|log| model_of_copy(copy, log).is_ok())
    {
        return Ok(());
    }
    Rule::Backup.broken("it keeps a deleted log without a warning")
}

/// Whether a log takes the idempotent producer's last batch for a new one.
fn stores_a_retry(log: &Arc<Log>, model: &LogModel) -> bool {
    let end = log.end_offset();
    resend(model).is_some_and(|resend| resend(log).is_ok()) && log.end_offset() > end
}

impl World {
    pub(super) fn back_up(&mut self, dir: usize, overwrites: bool) -> Checked {
        let ((process, fs), config) = (self.machine.spawn(), self.broker_config());
        // A job loads logs in several threads, whose calls have no fixed order.
        let is_first = self.is_first_backup(dir);
        let is_alone = self.running.ops.len() == 1;
        let result = self.call(&process, || match overwrites {
            true => copy(&fs, (dir, BACKUP), &[], &config, OnConflict::Overwrite),
            false if is_alone => backup_job(fs, dir),
            false => copy(&fs, (dir, BACKUP), &[], &config, OnConflict::Refuse),
        })?;
        let is_expected = |world: &Self, e: &Error| world.explains_failed_backup(overwrites, e);
        let result = result.map_err(|e| {
            if is_alone {
                e
            } else {
                e.context("beside the owner")
            }
        });
        let findings = match self.judge(&process, result, is_expected)? {
            Outcome::Done(findings) => Some(findings),
            _ => None,
        };
        self.backups.may_be_incomplete |=
            findings.is_none() && (overwrites || is_first || self.has_written_atomically);
        self.backups.runs.push(Run {
            dir,
            overwrites,
            prunes: false,
            findings,
        });
        Ok(())
    }

    pub(super) fn prune(&mut self) -> Checked {
        let ((process, fs), config) = (self.machine.spawn(), self.broker_config());
        let mut options = BackupOptions::default();
        options.prune = true;
        options.allow_transactions = true;
        let is_first = self.is_first_backup(0) && self.is_first_backup(1);
        let all = Selection::new(
            VOLUMES[..BACKUP].iter().map(PathBuf::from).collect(),
            Vec::new(),
        );
        let result = self.call(&process, || {
            unless_failed(
                all.copy(&fs, &[VOLUMES[BACKUP].into()], &config, options)?
                    .findings,
            )
        })?;
        let is_expected = |world: &Self, e: &Error| {
            world.explains_failed_backup(false, e)
                || e.message().contains("at least one log")
                    && world
                        .running
                        .ops
                        .iter()
                        .any(|op| matches!(op, Op::Delete(_)))
        };
        let findings = match self.judge(&process, result, is_expected)? {
            Outcome::Done(findings) => Some(findings),
            _ => None,
        };
        self.backups.may_be_incomplete |=
            findings.is_none() && (is_first || self.has_written_atomically);
        self.backups.runs.extend([0, 1].map(|dir| Run {
            dir,
            overwrites: false,
            prunes: true,
            findings: findings.clone(),
        }));
        Ok(())
    }

    fn is_first_backup(&self, dir: usize) -> bool {
        let holds = |volume: usize, log| self.exists(volume, &partition(log).to_string());
        !(0..self.logs.len()).any(|log| holds(dir, log) && holds(BACKUP, log))
    }

    /// Each log that has failed needs a reason of its own.
    fn explains_failed_backup(&self, overwrites: bool, error: &Error) -> bool {
        // The source may be torn or shorter than its backup, which the model learns only after the restart.
        let is_recovering = matches!(self.running.ops[0], Op::PowerCut(_));
        let faults = &self.running.faults;
        let has_reason = |line: &str| {
            let is_errno = |errno| line.contains(&format!("(os error {errno})"));
            !overwrites && (self.backups.may_conflict || is_recovering) && line.contains("--force")
                || self.names_corruption(None, line)
                || is_errno(libc::ENOSPC) && self.machine.was_full()
                || is_errno(libc::EMFILE) && faults.no_descriptors
                || is_errno(libc::EIO) && faults.io_error
        };
        error.message().lines().all(has_reason)
            || is_recovering && error.kind() == ErrorKind::CorruptMessage
    }

    fn is_all_corruption(&self, error: &Error) -> bool {
        error
            .message()
            .lines()
            .all(|line| self.names_corruption(None, line))
    }

    fn exists(&self, volume: usize, name: &str) -> bool {
        let path = Path::new(VOLUMES[volume]).join(name);
        self.machine.disk.stat(&path).is_ok()
    }

    /// Whether the backup says that it is incomplete, and names a log.
    fn is_unfinished(&self, log: usize) -> bool {
        let path = Path::new(VOLUMES[BACKUP]).join(INCOMPLETE);
        let content = klog::unstable::io::read_file(&self.machine.disk, &path).unwrap();
        String::from_utf8_lossy(&content.unwrap_or_default()).contains(&partition(log).to_string())
    }

    /// Starts over with an empty backup.
    pub(super) fn clear_backup(&mut self) {
        clear(&self.machine.disk, Path::new(VOLUMES[BACKUP]));
        self.backups = Backups::new(self.logs.len());
    }

    /// Opens a copy of the backup, so that the checks do not change it.
    fn open_backup(&self, disk: SimFs) -> Checked<Manager> {
        // The operator accepts what the backup has.
        let _ = disk.remove_file(&Path::new(VOLUMES[BACKUP]).join(INCOMPLETE));
        let mut options = self.options(Arc::new(disk), &VOLUMES[BACKUP..], Access::Own);
        let mut config = klog::ConfigSet::broker();
        config.set(KEEPS_PRODUCERS.0, KEEPS_PRODUCERS.1).unwrap();
        // The backup has the limit of its source, which is too small for the blocks of this disk.
        config.set("klog.dir.max.bytes", "-1").unwrap();
        options.config = Arc::new(config.resolve().unwrap());
        let manager = Manager::open(options)
            .or_else(|e| Rule::Backup.broken(format!("it does not open: {e:?}")))?;
        check_no_loss_is_reported(manager.report()).map_err(|v| v.context("the backup"))?;
        Ok(manager)
    }

    fn cuts_power(&self) -> bool {
        let mut ops = self.running.ops.iter();
        ops.any(|op| matches!(op, Op::PowerCut(_)))
    }

    /// Checks the backup after a step that has updated it or cut the power.
    pub(super) fn check_backup(&mut self) -> Checked {
        let runs = std::mem::take(&mut self.backups.runs);
        let versions: Vec<_> = self
            .backups
            .versions
            .iter_mut()
            .map(std::mem::take)
            .collect();
        for findings in runs.iter().filter_map(|run| run.findings.as_ref()) {
            check_no_loss_is_reported(findings).map_err(|v| v.context("the update"))?;
        }
        if runs.is_empty() && !(self.cuts_power() && self.backups.has(None)) {
            return Ok(());
        }
        let manager = self.open_backup(self.machine.disk.after_kill())?;
        let state = match runs.iter().any(|run| run.findings.is_none()) {
            true => "after a failed update",
            false if self.running.inner_count > 0 => "after an update beside the owner",
            false => "after an update",
        };
        if self.exists(BACKUP, INCOMPLETE) && !self.backups.may_be_incomplete {
            return Rule::Backup.broken(format!("it is marked as incomplete {state}"));
        }
        let was_overwriting = runs
            .iter()
            .any(|run| run.overwrites && run.findings.is_none());
        for (log, versions) in versions.iter().enumerate() {
            if was_overwriting && self.backups.has(Some(log)) && self.is_unfinished(log) {
                self.clear_backup();
                break;
            }
            let checked = self.check_copy(&manager, log, versions, &runs);
            let what = format!("the backup of {} {state}", partition(log));
            if self.tolerate(checked.map_err(|v| v.context(what)))? {
                self.clear_backup();
                break;
            }
        }
        Ok(())
    }

    fn check_copy(
        &mut self,
        manager: &Manager,
        log: usize,
        versions: &[Option<LogModel>],
        runs: &[Run],
    ) -> Checked {
        let mut old = vec![self.backups.logs[log].take()];
        if self.cuts_power() {
            old.extend_from_slice(&self.backups.unsynced[log]);
        }
        let is_in = |dir| {
            versions
                .iter()
                .all(|v| v.as_ref().is_some_and(|v| v.dir == dir))
        };
        let succeeded = runs.iter().filter(|run| run.findings.is_some());
        let is_updated = succeeded.clone().any(|run| is_in(run.dir));
        let unsynced = &mut self.backups.unsynced[log];
        if runs.iter().any(|run| run.findings.is_none()) {
            unsynced.extend(
                versions
                    .iter()
                    .filter(|v| v.is_some())
                    .chain(&old[..1])
                    .cloned(),
            );
        } else if is_updated {
            unsynced.clear();
        }
        let is_prunable = runs.iter().any(|run| run.prunes) && versions.iter().any(Option::is_none);
        let copy = match manager.log(&partition(log)) {
            Ok(_)
                if succeeded.clone().any(|run| run.prunes)
                    && versions.iter().all(Option::is_none)
                    && !self.doubts[log].is_created =>
            {
                return Rule::Backup.broken("it is not pruned");
            }
            Err(_) if is_prunable => return Ok(()),
            Ok(copy) => copy,
            Err(_) if old.iter().any(Option::is_none) && !is_updated => return Ok(()),
            Err(e) => return Rule::Backup.broken(format!("it is missing: {e:?}")),
        };
        let newest_first = versions.iter().rev().flatten();
        let is_copied = |version: &LogModel| runs.iter().any(|run| run.dir == version.dir);
        let is_untouched = !newest_first.clone().any(is_copied);
        // Several states may fit the copy, and the first one becomes its model.
        let mut sources: Vec<_> = (old.iter().flatten().filter(|_| is_untouched))
            .chain(newest_first)
            .chain(old.iter().flatten().filter(|_| !is_updated))
            .collect();
        let (start, end) = (copy.start_offset().0, copy.end_offset().0);
        if sources
            .iter()
            .all(|source| end < source.stored_end() && !source.has_corruption())
        {
            return Rule::Backup.broken(format!("it ends early, at {end}"));
        }
        let starts_late = |source: &&LogModel| start > source.start.max(source.deletable_below);
        // An empty copy has no record that tells a deleted log from its successor.
        if start == end {
            sources.sort_by_key(starts_late);
        }
        if sources.iter().all(starts_late) {
            return Rule::Backup.broken(format!("it starts late, at {start}"));
        }
        let is_revived = |source: &&LogModel| {
            let deleted = start..source.lowest_start.min(end);
            source
                .first_missed(deleted, Isolation::LogEnd, |_| false)
                .is_some()
        };
        if sources.iter().all(is_revived) {
            return Rule::Backup.broken(format!("it has deleted records from {start} on"));
        }
        let models = sources.iter().map(|source| model_of_copy(&copy, source));
        let model = models
            .reduce(|first, next| first.or_else(|v| next.map_err(|_| v)))
            .unwrap()?;
        check_deleted_is_reported(&copy, versions, runs)?;
        if let [Some(old)] = &old[..]
            && !runs
                .iter()
                .any(|run| run.overwrites || run.prunes && is_prunable)
        {
            check_nothing_is_overwritten(old, &model)?;
        }
        let is_exact = is_updated && self.running.inner_count == 0;
        self.check_copied_offsets(manager, log, &model, is_exact)?;
        if is_exact && stores_a_retry(&copy, &model) {
            self.check_source_forgets_producer(log, &model)?;
        }
        let names_it = |finding: &Finding| finding.partition == Some(partition(log));
        let mut reports = succeeded.filter(|run| run.dir == model.dir);
        if versions.iter().all(Option::is_none)
            && reports.any(|run| !run.findings.iter().flatten().any(names_it))
        {
            self.tolerate(Rule::Backup.broken("the backup keeps a deleted log without a report"))?;
        }
        self.backups.logs[log] = Some(model);
        Ok(())
    }

    /// No group may skip a record of the copy. If it `is_exact`, it has the offsets that are stored in the log's directory.
    fn check_copied_offsets(
        &self,
        backup: &Manager,
        log: usize,
        model: &LogModel,
        is_exact: bool,
    ) -> Checked {
        let copy = backup.log(&partition(log)).unwrap();
        let is_exact = is_exact
            && !self.exists(1 - model.dir, OFFSETS_LOG)
            && !self.has_corrupt_offsets
            && !self.has_corruption(log);
        for (group, name) in GROUPS.iter().enumerate() {
            let position = backup
                .committed_offset(&copy, name)
                .ok()
                .flatten()
                .map_or(0, |at| at.0);
            // A corrected position starts after the records that the source has deleted since this copy.
            let mut passed = self.consumed[group].clone();
            passed.extend(self.logs[log].iter().flat_map(|source| {
                model
                    .ids_below(source.start)
                    .chain(source.ids_below(source.start))
            }));
            check_position(model, group, position, &passed)?;
            let committed = model.commits[group].acknowledged.min(model.stored_end());
            if is_exact && position.max(model.start) < committed {
                return Rule::Backup
                    .broken(format!("group {name} is at {position}, not {committed}"));
            }
        }
        Ok(())
    }

    /// As in Kafka, a load forgets a producer whose snapshots are at or below the log start offset. Only then may a copy.
    fn check_source_forgets_producer(&self, log: usize, model: &LogModel) -> Checked {
        let mut options = self.options(
            Arc::new(self.machine.disk.after_kill()),
            &VOLUMES[..BACKUP],
            Access::Own,
        );
        options.config = self.broker_config_with(Some(-1));
        let crashed = Manager::open(options);
        match crashed.as_ref().map(|manager| manager.log(&partition(log))) {
            Ok(Ok(source)) if stores_a_retry(&source, model) => Ok(()),
            _ => Rule::Backup
                .broken("it has forgotten a producer that its source keeps across a crash"),
        }
    }

    pub(super) fn restore(&mut self, only: Option<usize>) -> Checked {
        self.close()?;
        self.stop();
        let dir = only
            .and_then(|log| self.logs[log].as_ref())
            .map_or(0, |model| model.dir);
        if only.is_none() {
            self.stored_limit = None;
            for volume in &VOLUMES[..2] {
                clear(&self.machine.disk, Path::new(volume));
            }
        }
        let ((_, fs), config) = (self.machine.spawn(), self.broker_config());
        let partitions = Vec::from_iter(only.map(partition));
        let restored = self.machine.with_space(|| {
            copy(
                &fs,
                (BACKUP, dir),
                &partitions,
                &config,
                OnConflict::Overwrite,
            )
        });
        if only.is_none() {
            self.machine.fit_reserve(dir);
        }
        let is_incomplete = self.exists(dir, INCOMPLETE);
        let says_so = |e: &Error| is_incomplete && e.message().contains("incomplete copy");
        match restored {
            Err(e) if !says_so(&e) && !self.is_all_corruption(&e) => {
                return Rule::Backup.broken(format!("the restore fails: {e:?}"));
            }
            Ok(_) if is_incomplete || only.is_none() && self.exists(BACKUP, INCOMPLETE) => {
                return Rule::Backup.broken("the restore of an incomplete backup succeeds");
            }
            Ok(findings) => check_no_loss_is_reported(&findings)?,
            Err(_) => {}
        }
        if is_incomplete {
            // The operator accepts what the backup has.
            let (disk, volume) = (&self.machine.disk, Path::new(VOLUMES[dir]));
            disk.remove_file(&volume.join(INCOMPLETE)).unwrap();
            disk.sync_dir(volume).unwrap();
        }
        for log in (0..self.logs.len()).filter(|&log| only.is_none_or(|only| only == log)) {
            self.forget(log);
            self.logs[log] = self.backups.logs[log].clone().map(|model| LogModel {
                durable_below: Some(model.end),
                commits: Default::default(),
                producers: std::collections::BTreeMap::new(),
                ..model
            });
        }
        self.readers.excuse(&self.readers.compacted.clone());
        let loss = self.start()?;
        (0..TOPICS.len()).try_for_each(|topic| self.restate_config(topic))?;
        self.observe(loss)
    }

    pub(super) fn run_verify(&mut self, dir: usize) -> Checked<(Arc<Process>, klog::Result<()>)> {
        let (process, fs) = self.machine.spawn();
        let verify = || finish(Job::verify(fs, Path::new(VOLUMES[dir]))).map(drop);
        let result = self.call(&process, verify)?;
        Ok((process, result))
    }

    pub(super) fn verify(&mut self, dir: usize) -> Checked {
        let inner_count = self.running.inner_count;
        let (process, result) = self.run_verify(dir)?;
        let Err(e) = result else { return Ok(()) };
        let faults = &self.running.faults;
        // A crashed directory is not healthy until it has been recovered.
        let is_excused = process.is_dead()
            || self.is_stopping()
            || self.is_all_corruption(&e)
            || faults.io_error
            || faults.no_descriptors && e.message().contains("os error 24");
        if !is_excused {
            let is_busy =
                self.running.inner_count > inner_count || self.running.ops[0] != Op::Verify(dir);
            let state = if is_busy { "a busy" } else { "an idle" };
            self.tolerate(Rule::Verify.broken(format!("it fails {state} directory: {e:?}")))?;
        }
        Ok(())
    }

    /// Checks that the owner, the follower and a new backup return the same records.
    pub(super) fn compare(&mut self) -> Checked {
        let disk = self.machine.disk.after_kill();
        clear(&disk, Path::new(VOLUMES[BACKUP]));
        for dir in 0..2 {
            if let Err(e) = backup_job(Arc::new(disk.clone()), dir) {
                if !self.is_all_corruption(&e) {
                    self.tolerate(Rule::Backup.broken(format!("a new backup fails: {e:?}")))?;
                }
                return Ok(());
            }
        }
        let backup = self.open_backup(disk)?;
        for log in 0..self.logs.len() {
            if self.logs[log].is_none() || self.has_corruption(log) {
                continue;
            }
            let own = self.log(log)?;
            let others = [
                ("the follower", self.followed(log)?),
                ("a new backup", backup.log(&partition(log)).ok()),
            ];
            for (name, other) in others {
                let model = self.model(log).clone();
                let files = self.machine.disk.files_below(&own.dir());
                let has_swap = files
                    .iter()
                    .any(|(path, _)| path.extension().is_some_and(|suffix| suffix == "swap"));
                let checked =
                    self.with_descriptors(|_| compare_logs(&own, other.as_ref(), &model, has_swap));
                let what = format!("{name} of {}", partition(log));
                self.tolerate(checked.map_err(|v| v.context(what)))?;
            }
        }
        Ok(())
    }
}

/// After a compaction has failed halfway (`has_swap`), the owner reads the old segments and a load the new ones.
fn compare_logs(
    own: &Arc<Log>,
    other: Option<&Arc<Log>>,
    model: &LogModel,
    has_swap: bool,
) -> Checked {
    let Some(other) = other else {
        return Rule::Agreement.broken("it lacks the log");
    };
    // A deletion that has failed may have moved the start offset in memory only, or in the checkpoint only.
    let start = other.start_offset().0;
    if start < model.lowest_start.min(other.end_offset().0)
        || start > model.start.max(model.deletable_below)
    {
        return Rule::Agreement.broken(format!(
            "it starts at {start}, the owner at {}",
            model.start
        ));
    }
    // An open transaction between the two start offsets holds back only one of the logs.
    let is_held = model.has_open_between_starts(start);
    let isolations = [Isolation::LogEnd, Isolation::TxnCommitted];
    for isolation in isolations.into_iter().take(if is_held { 1 } else { 2 }) {
        let read = |log| {
            let mut records = scan(log, isolation)?.records;
            records.retain(|seen| seen.offset >= start.max(model.start));
            let is_removable = |at| {
                model
                    .entries
                    .get(&at)
                    .is_some_and(|e| e.removable_by.is_some())
            };
            records.retain(|seen| !(has_swap && is_removable(seen.offset)));
            Ok(records)
        };
        let (expected, found) = (read(own)?, read(other)?);
        if found == expected {
            continue;
        }
        let offsets = |records: &[Seen]| records.iter().map(|seen| seen.offset).collect::<Vec<_>>();
        let (expected, found) = (offsets(&expected), offsets(&found));
        return Rule::Agreement.broken(format!(
            "with {isolation:?} it has {found:?}, the owner {expected:?}"
        ));
    }
    Ok(())
}
