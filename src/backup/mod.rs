//! Backups of logs, also while their owner runs. Each copy is a verified prefix of its log, shut down cleanly.
//!
//! A log is read through a stable view and compared with its copy (`compare`). What is new is written beside the copy
//! (`stage`), and only then becomes part of it (`install`), in an `order` that keeps the logs consistent with each other.
//! Beside atomic writes, all logs end at one `instant`. An inventory of the target's `contents` is written last.

pub(crate) mod archive;
mod checkpoints;
mod compare;
mod contents;
pub(crate) mod continuity;
mod deleted;
pub(crate) mod ends;
mod history;
mod indexes;
mod install;
mod instant;
mod kraft;
mod links;
pub(crate) mod local;
mod moves;
mod order;
mod own_groups;
mod shortened;
mod sources;
mod stage;
mod state;
mod target;
mod tombstones;
mod transactions;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::config::Resolved;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::Offsets;
use crate::format::names::CLUSTER_METADATA_TOPIC;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::{dir_limit, meta_properties, store_file};
use crate::inspect::view::{holders, partitions};
use crate::inspect::{Selection, ensure_is_dir, is_within};
use crate::io::{EntryKind, FileSystem, absolute, exists, read_file};
use crate::log::{Finding, FindingKind, Log, WriteDurability, check_link};
use crate::manager::{link_siblings, read_store_file};
use crate::types::{Offset, TopicPartition};

use history::{History, is_any_history};
pub(crate) use local::check_is_local;
use sources::Sources;
use stage::Staged;
use state::DirFile;
use target::Target;

/// How each error names the choice to overwrite.
const OVERWRITE: &str = "--force, or the library's overwrite option";
/// How often the logs are copied until they end at one instant.
const ROUNDS_MAX: usize = 5;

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

/// What a backup may destroy in its target. By default it only follows the source's retention and compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupOptions {
    /// Replace a log that is another log of the same name, or that holds records which the source lacks. Also discard the
    /// offsets that consumers have committed in the target.
    pub overwrite: bool,
    /// Remove the logs that the source does not have, if everything else succeeds.
    pub prune: bool,
    /// Succeed even if a running broker had a transaction in progress, of which the copy may have only a part.
    pub allow_transactions: bool,
    /// Make the target a *history*: its logs keep their records for this long, whatever the source deletes. [`Duration::MAX`] keeps
    /// them forever. The target stores the choice, so later backups need not repeat it. Compacted logs still follow their source.
    pub keep: Option<Duration>,
}

/// What a backup has done. It is complete only if no finding is [`FindingKind::Failed`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Backup {
    /// The logs that were copied or found up to date.
    pub copied: Vec<Copied>,
    /// The logs that were pruned.
    pub removed: Vec<TopicPartition>,
    /// Failures, warnings, and what recovery would do to the source.
    pub findings: Vec<Finding>,
}

impl Backup {
    fn is_complete(&self) -> bool {
        self.findings
            .iter()
            .all(|found| found.kind != FindingKind::Failed)
    }

    /// Adds the work of an earlier round.
    fn after(mut self, earlier: Self) -> Self {
        self.removed.extend(earlier.removed);
        for before in earlier.copied {
            if let Ok(at) = self
                .copied
                .binary_search_by(|log| log.partition.cmp(&before.partition))
            {
                self.copied[at].bytes_copied += before.bytes_copied;
                self.copied[at].segments_copied += before.segments_copied;
            }
        }
        self
    }
}

impl Selection {
    /// Copies the selected logs into `targets`, which are created if necessary. Logs that a target holds are brought up to date; others
    /// in it are left alone. If no log is named, a broker's metadata is copied too. One failed log does not stop the others.
    ///
    /// Directories and `targets` are paired in order. If a log has moved, its copy follows it. With fewer or more targets than
    /// directories, it stays in the target that holds it.
    pub fn copy(
        &self,
        fs: &Arc<dyn FileSystem>,
        targets: &[PathBuf],
        config: &Resolved,
        options: BackupOptions,
    ) -> Result<Backup> {
        self.copy_for_group(fs, targets, config, options, None)
    }

    /// As [`Self::copy`]. With a `group`, it then commits the end of each copied log in its source, so that `klog.retention.groups`
    /// releases those records.
    pub fn copy_for_group(
        &self,
        fs: &Arc<dyn FileSystem>,
        targets: &[PathBuf],
        config: &Resolved,
        options: BackupOptions,
        group: Option<&str>,
    ) -> Result<Backup> {
        let resolve = |dirs: &[PathBuf]| {
            dirs.iter()
                .map(|dir| absolute(dir))
                .collect::<Result<Vec<_>>>()
        };
        targets.iter().try_for_each(|path| check_is_local(path))?;
        self.dirs
            .iter()
            .try_for_each(|dir| ensure_is_dir(&**fs, dir))?;
        let selection = Self::new(resolve(&self.dirs)?, self.only.clone());
        let targets = resolve(targets)?;
        let done =
            selection.copy_in_rounds(fs, &targets, config, options, group, &Offsets::new())?;
        let misplaced = selection.misplaced_copies(&**fs, &targets, &done.copied)?;
        // A history stays where it is, because the source no longer has all its records.
        if misplaced.is_empty() || is_any_history(&**fs, &targets)? {
            return Ok(done);
        }
        let moved = selection.copy_in_rounds(fs, &targets, config, options, group, &misplaced)?;
        Ok(moved.after(done))
    }

    /// Commits the end of each copied log for `group`. A failure becomes a finding.
    fn commit_copied(
        &self,
        fs: &Arc<dyn FileSystem>,
        config: &Resolved,
        group: &str,
        done: &mut Backup,
    ) {
        let commit_all = || {
            let (manager, mut outcome) = (self.open_consumer(fs, config)?, Ok(()));
            for Copied { partition, end, .. } in &done.copied {
                if !has_positions(partition) && *partition.topic != *CLUSTER_METADATA_TOPIC {
                    // Losing a commit only keeps the records until the next one.
                    let commit = |log: Arc<Log>| {
                        manager.commit_offset(&log, group, *end, WriteDurability::PageCache)
                    };
                    outcome = outcome.and(manager.log(partition).and_then(commit));
                }
            }
            outcome.and(manager.close())
        };
        if let Err(error) = commit_all() {
            let error = error.context(format_args!(
                "the copy is written, but group {group} is not committed"
            ));
            done.findings.push(failure(&self.dirs[0], None, &error));
        }
    }

    /// Copies until the logs end at one instant. All paths are absolute.
    fn copy_in_rounds(
        &self,
        fs: &Arc<dyn FileSystem>,
        targets: &[PathBuf],
        config: &Resolved,
        options: BackupOptions,
        group: Option<&str>,
        misplaced: &Offsets,
    ) -> Result<Backup> {
        let (mut done, mut round) = (Backup::default(), 0);
        loop {
            round += 1;
            let mut run = Run::start(fs, self, targets, config, options, misplaced)?;
            let is_atomic = run.finish(round > 1)?;
            if !is_atomic && round == ROUNDS_MAX && run.has_atomic_writes {
                let text = "the copy would hold part of an atomic write, because logs were moved, truncated or compacted, or \
                            their owner was restarted, during each attempt; copy again";
                run.fail(0, None, &Error::new(ErrorKind::Busy, text));
            }
            done = run.done.after(done);
            if is_atomic || run.has_failed || round == ROUNDS_MAX {
                if let Some(group) = group {
                    self.commit_copied(fs, config, group, &mut done);
                }
                // This comes last, so that nothing keeps the caller from getting the gaps.
                let gaps: Vec<_> = done.findings.iter().filter(|found| is_gap(found)).collect();
                for target in &mut run.targets {
                    target.mark_reported(gaps.iter().filter_map(|gap| gap.partition.as_ref()))?;
                }
                return Ok(done);
            }
        }
    }

    /// Fails if the logs cannot be copied to `targets`.
    fn check_targets(
        &self,
        fs: &dyn FileSystem,
        targets: &[PathBuf],
        options: BackupOptions,
    ) -> Result<()> {
        let invalid = |text: String| Err(Error::invalid_argument(text));
        if self.dirs.is_empty() || targets.is_empty() {
            return invalid("a copy needs a source and a target directory".to_owned());
        }
        if options.prune && (!self.only.is_empty() || partitions(fs, &self.dirs)?.is_empty()) {
            return invalid(
                "cannot prune: that needs a whole source with at least one log".to_owned(),
            );
        }
        for source in &self.dirs {
            for target in targets {
                let (from, to) = (source.display(), target.display());
                let holds_source = exists(fs, target)? && is_within(fs, source, target)?;
                match (is_within(fs, target, source)?, holds_source) {
                    (true, true) => {
                        return invalid("a directory cannot be copied onto itself".to_owned());
                    }
                    (true, false) => {
                        return invalid(format!(
                            "{to} is inside the log directory {from}, where it would be taken for a partition or stop a broker; choose a target outside it"
                        ));
                    }
                    (false, true) if options.prune => {
                        return invalid(format!(
                            "cannot prune {to}, because it contains the source {from}"
                        ));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// Whether a log has the positions of consumer groups or of share groups, which must not be ahead of the records.
fn has_positions(partition: &TopicPartition) -> bool {
    [OFFSETS_TOPIC, "__share_group_state"].contains(&&*partition.topic)
}

/// Whether a finding reports records that a history has missed. The update of that log has succeeded all the same.
fn is_gap(found: &Finding) -> bool {
    found.kind == FindingKind::Failed && found.status == Some(ErrorKind::OffsetOutOfRange)
}

/// A finding that does not fail the backup.
fn warning(dir: &Path, partition: Option<&TopicPartition>, text: &str) -> Finding {
    Finding {
        kind: FindingKind::Ignored,
        dir: dir.to_path_buf(),
        partition: partition.cloned(),
        status: None,
        text: text.to_owned(),
    }
}

/// A finding that fails the backup.
fn failure(dir: &Path, partition: Option<&TopicPartition>, error: &Error) -> Finding {
    Finding {
        kind: FindingKind::Failed,
        status: Some(error.kind()),
        ..warning(dir, partition, &error.to_string())
    }
}

/// One copy.
struct Run<'a> {
    sources: Sources<'a>,
    options: BackupOptions,
    targets: Vec<Target>,
    /// Present if the targets keep more than their source.
    history: Option<History>,
    /// The copies that this run moves to another target (`moves.rs`), and their ends.
    misplaced: &'a Offsets,
    /// For each source: whether it has a target of its own that receives all its logs.
    is_mirrored: Vec<bool>,
    /// The logs that were staged or have failed.
    found: BTreeSet<TopicPartition>,
    /// Whether a source has ever had an atomic write, as of the last staged log.
    has_atomic_writes: bool,
    has_failed: bool,
    done: Backup,
}

impl<'a> Run<'a> {
    /// Checks the arguments, locks the targets, and marks those that start from nothing as incomplete.
    fn start(
        base: &Arc<dyn FileSystem>,
        selection: &'a Selection,
        paths: &[PathBuf],
        config: &'a Resolved,
        options: BackupOptions,
        misplaced: &'a Offsets,
    ) -> Result<Self> {
        let Selection { dirs, only } = selection;
        selection.check_targets(&**base, paths, options)?;
        let (mut sources, mut findings) = Sources::open(base, selection, config)?;
        let mut targets: Vec<Target> = Vec::new();
        for (index, path) in paths.iter().enumerate() {
            if index < dirs.len() || exists(&**base, path)? {
                targets.push(Target::open(base, path, options.overwrite, &mut findings)?);
            }
        }
        let history = History::open(base, dirs, &mut targets, options)?;
        if !targets[0].takes_groups {
            sources.planned.retain(|log| !has_positions(log));
        }
        // A history is no mirror: it takes neither the limit nor the identity of its source.
        let is_mirrored = only.is_empty() && dirs.len() <= paths.len() && history.is_none();
        let mut run = Self {
            sources,
            options,
            history,
            targets,
            misplaced,
            is_mirrored: vec![is_mirrored; dirs.len()],
            found: BTreeSet::new(),
            has_atomic_writes: false,
            has_failed: false,
            done: Backup {
                findings,
                ..Backup::default()
            },
        };
        run.announce()?;
        Ok(run)
    }

    /// Records in each target what it lacks until this run has finished.
    fn announce(&mut self) -> Result<()> {
        let (fs, dirs) = (Arc::clone(&self.sources.fs), &self.sources.selection.dirs);
        let mut missing = vec![Vec::new(); self.targets.len()];
        let mut is_update = vec![false; self.targets.len()];
        for partition in &self.sources.planned {
            let from = holders(&*fs, dirs, partition)?.first().copied();
            let to = self.target_for(from.unwrap_or(0), partition);
            is_update[to] |= self.targets[to].holds(partition);
            let Some(from) = from else { continue };
            self.is_mirrored[from] &= to == from;
            if !self.targets[to].holds(partition) {
                missing[to].push((partition.to_string(), self.sources.dirs[from].hash));
            }
            self.targets[to].checkpoints.expect(partition);
        }
        for (from, source) in self.sources.dirs.iter().enumerate() {
            let to = from % self.targets.len();
            let has_meta = |dir: &Path| exists(&*fs, &dir.join(meta_properties::FILE));
            if self.is_mirrored[from]
                && has_meta(&dirs[from])?
                && !has_meta(&self.targets[to].path)?
            {
                missing[to].push((meta_properties::FILE.to_owned(), source.hash));
            }
            let inherited = source
                .unfinished
                .names()
                .map(|name| (name.to_owned(), source.hash));
            self.targets[to].mark_incomplete(inherited)?;
            // A target that has its own copy keeps that, and so lacks nothing.
            let is_lacking = |name: &&String| !self.targets.iter().any(|held| held.has_entry(name));
            let lacking = source.losses.keys().filter(is_lacking);
            let lacking = lacking.map(|name| (name.clone(), source.hash)).collect();
            self.targets[to].inherit_losses(lacking)?;
            for (partition, end) in &source.lost_ends {
                if !self.targets.iter().any(|target| target.holds(partition)) {
                    self.targets[to]
                        .checkpoints
                        .store_end(partition, *end, Offset::ZERO)?;
                }
            }
        }
        for ((target, missing), is_update) in self.targets.iter_mut().zip(missing).zip(is_update) {
            // After an interrupted update, a missing log is part of the earlier state.
            if !is_update || target.is_incomplete() {
                target.mark_incomplete(missing)?;
            }
        }
        Ok(())
    }

    /// A copy in another target than the source's own is updated there, and may be moved afterwards (`moves.rs`).
    fn target_for(&self, source: usize, partition: &TopicPartition) -> usize {
        let own = source % self.targets.len();
        if self.misplaced.contains_key(partition) {
            return own;
        }
        let mut others = (0..self.targets.len()).filter(|to| *to != own);
        others
            .find(|to| self.targets[*to].holds(partition))
            .unwrap_or(own)
    }

    /// Copies the logs. Returns false if another round is needed.
    fn finish(&mut self, has_owner_changed: bool) -> Result<bool> {
        self.sources.report(&mut self.done.findings)?;
        self.sources
            .choose_instant(has_owner_changed, &mut self.done.findings)?;
        let is_atomic = self.copy_logs()?;
        for target in &mut self.targets {
            self.done.findings.append(&mut target.kept_groups);
        }
        self.expire_if_full()?;
        if self.sources.selection.only.is_empty() {
            for from in 0..self.sources.dirs.len() {
                if let Err(e) = self.copy_dir_files(from) {
                    self.fail(from % self.targets.len(), None, &e);
                }
            }
            if self.history.is_none() {
                self.report_deleted()?;
            }
        }
        let is_whole = self.sources.selection.only.is_empty()
            && !self.has_failed
            && (is_atomic || !self.has_atomic_writes);
        for target in &mut self.targets {
            target.finish(&self.sources.dirs, is_whole)?;
        }
        let paths: Vec<_> = self
            .targets
            .iter()
            .map(|target| target.path.clone())
            .collect();
        link_siblings(&*self.targets[0].fs, &paths, &paths)?;
        self.done
            .copied
            .sort_by(|a, b| a.partition.cmp(&b.partition));
        Ok(is_atomic)
    }

    fn copy_dir_files(&mut self, from: usize) -> Result<()> {
        for file in DirFile::ALL {
            match file {
                DirFile::MetaProperties => self.copy_metadata(from)?,
                // These are copied with the broker's metadata, with the logs, and before them.
                DirFile::Bootstrap | DirFile::AtomicWrites | DirFile::History => {}
                DirFile::Store => self.copy_store_file(from)?,
                DirFile::Limit => self.copy_limit(from)?,
            }
        }
        Ok(())
    }

    /// Makes the copy of a store a store with the same size limit and identity. After a failure the target may be another store, and keeps its own.
    fn copy_store_file(&mut self, from: usize) -> Result<()> {
        let source = &self.sources.selection.dirs[from];
        if !self.is_mirrored[from] || !exists(&*self.sources.fs, &source.join(store_file::FILE))? {
            return Ok(());
        }
        let target = &mut self.targets[from];
        let (fs, path) = (&*target.fs, target.path.join(store_file::FILE));
        if self.has_failed && exists(fs, &path)? {
            return Ok(());
        }
        target.contents.void()?;
        install::store(
            fs,
            &path,
            &read_store_file(&*self.sources.fs, source)?.write(),
        )
    }

    /// Gives the copy the `klog.limit` of its source, or none. A corrupt one is no limit.
    fn copy_limit(&mut self, from: usize) -> Result<()> {
        if !self.is_mirrored[from] {
            return Ok(());
        }
        let source = self.sources.selection.dirs[from].join(dir_limit::FILE);
        let content = read_file(&*self.sources.fs, &source)?;
        let content = content.filter(|content| dir_limit::parse(content).is_ok());
        let target = &mut self.targets[from];
        let (fs, path) = (&*target.fs, target.path.join(dir_limit::FILE));
        if read_file(fs, &path)? == content {
            return Ok(());
        }
        target.contents.void()?;
        match content {
            Some(content) => install::store(fs, &path, &content),
            None => fs.remove_file(&path),
        }
    }

    /// Stages a log from whichever directory holds it. Returns the index of its target, or `None` if it has failed or was
    /// deleted.
    fn stage_log(&mut self, partition: &TopicPartition) -> Option<(usize, Staged)> {
        let (fs, dirs) = (Arc::clone(&self.sources.fs), &self.sources.selection.dirs);
        let mut to = self.target_for(0, partition);
        let mut follow = || {
            while let Some(&from) = holders(&*fs, dirs, partition)?.first() {
                to = self.target_for(from, partition);
                if let Some(staged) = self.stage(from, to, partition)? {
                    return Ok(Some(staged));
                }
            }
            let (name, kind) = (partition.to_string().into(), EntryKind::Other);
            let entry = crate::io::DirEntry { name, kind };
            for dir in dirs {
                if fs.list(dir)?.contains(&entry) {
                    check_link(&*fs, dir, &entry)?;
                }
            }
            if self.sources.selection.only.is_empty() {
                return Ok(None);
            }
            let text = format!("the log {partition} was deleted meanwhile");
            Err(Error::new(ErrorKind::UnknownTopicOrPartition, text))
        };
        let staged = follow().transpose()?;
        self.found.insert(partition.clone());
        let staged = staged.map_err(|e| self.fail(to, Some(partition), &e));
        Some((to, staged.ok()?))
    }

    fn install(&mut self, to: usize, staged: &Staged) {
        let partition = &staged.copied.partition;
        match self.targets[to].install(staged) {
            Ok(copied) => {
                if let Some(e) = staged.corruption.clone() {
                    let e = e.context(format_args!(
                        "the copy is incomplete and ends at offset {}",
                        copied.end
                    ));
                    self.fail(to, Some(partition), &e);
                }
                for Range { start, end } in &staged.missed {
                    let text = format!(
                        "the history lacks offsets {start}..{}, which are corrupt in the source, or which it deleted before they \
                         were copied; against that, copy more often, or list the copy's group in klog.retention.groups",
                        *end + -1
                    );
                    let error = Error::new(ErrorKind::OffsetOutOfRange, text);
                    // The gap is stored as accepted, and does not keep the other logs from being updated.
                    let found = failure(&self.targets[to].path, Some(partition), &error);
                    self.done.findings.push(found);
                }
                if let Err(e) = self.remove_old_copy(to, &copied) {
                    self.fail(to, Some(partition), &e);
                }
                self.done.copied.push(copied);
            }
            Err(e) => self.fail(to, Some(partition), &e),
        }
    }

    fn fail(&mut self, to: usize, partition: Option<&TopicPartition>, error: &Error) {
        self.has_failed = true;
        let found = failure(&self.targets[to].path, partition, error);
        self.done.findings.push(found);
    }

    fn warn(&mut self, dir: &Path, partition: Option<&TopicPartition>, text: &str) {
        self.done.findings.push(warning(dir, partition, text));
    }
}
