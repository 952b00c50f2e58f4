//! A locked directory that receives copies: its clean-shutdown marker, and its record of what is unfinished.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::checkpoints::Checkpoints;
use super::contents::Contents;
use super::sources::Source;
use crate::error::Result;
use crate::format::incomplete::{self, Incomplete};
use crate::format::marker;
use crate::format::names::{DirKind, classify_dir, marked_dir_name};
use crate::format::uuid::Uuid;
use crate::io::{
    EntryKind, FileLock, FileSystem, PoolOptions, PooledFs, exists, modes, remove_file_if_exists,
    replace_file,
};
use crate::log::Finding;
use crate::log::verdict::Policy;
use crate::manager::{read_incomplete, remove_tree};
use crate::types::TopicPartition;

/// The suffix of a staged segment.
pub(super) const STAGED: &str = "staged";
/// The suffix of the staged bytes that extend a segment.
pub(super) const TAIL: &str = "tail";

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Target {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) path: PathBuf,
    pub(super) checkpoints: Checkpoints,
    pub(super) contents: Contents,
    /// Whether it keeps more than its source (`history.rs`).
    pub(super) is_history: bool,
    /// Whether it gets the consumer groups of its source. The targets of one copy agree in this.
    pub(super) takes_groups: bool,
    /// Whether the update may discard what was written to it.
    pub(super) may_overwrite: bool,
    /// A failure for each commit that a consumer has made here, and that the update has left (`own_groups.rs`).
    pub(super) kept_groups: Vec<Finding>,
    logs: BTreeSet<TopicPartition>,
    /// The entries that are not shut down cleanly.
    unclean: BTreeSet<PathBuf>,
    has_marker: bool,
    incomplete: Incomplete,
    /// The entries that stay incomplete, because the source has lost them or a part of them.
    inherited_losses: BTreeMap<String, u32>,
    /// Whether the file lags behind `incomplete`.
    has_completed: bool,
    _lock: Box<dyn FileLock>,
}

impl Target {
    /// Creates the directory if necessary, and locks it. Only a copy that may `overwrite` accepts a corrupt journal in it. Adds what the
    /// journal has lost to `findings`.
    pub(super) fn open(
        base: &Arc<dyn FileSystem>,
        path: &Path,
        overwrite: bool,
        findings: &mut Vec<Finding>,
    ) -> Result<Self> {
        modes::create_private_dir(&**base, path, modes::FOR_USER)?;
        let lock = crate::inspect::lock(&**base, path)?;
        let options = PoolOptions {
            owns_files: true,
            page_cache: None,
        };
        // The source has a pool of its own.
        let fs: Arc<dyn FileSystem> =
            Arc::new(PooledFs::with_options(Arc::clone(base), 8, options));
        // A later replay would write to the logs that this copy replaces.
        let policy = if overwrite {
            Policy::Salvage
        } else {
            Policy::FailIfProven
        };
        let replayed = crate::log::complete_writes(&*fs, path, policy)?;
        findings.extend(replayed.into_iter().filter(|found| found.status.is_some()));
        let has_marker = exists(&*fs, &path.join(marker::FILE))?;
        let (mut logs, mut unclean) = (BTreeSet::new(), BTreeSet::new());
        let scratch = format!(".{:032}-delete", 0);
        for entry in fs.list(path)? {
            let (dir, kind) = (path.join(&entry.name), classify_dir(&entry.name));
            if !has_marker && matches!(kind, DirKind::Log(_) | DirKind::Future(_)) {
                unclean.insert(dir.clone());
            }
            match kind {
                DirKind::Log(partition) if entry.kind != EntryKind::File => {
                    _ = logs.insert(partition);
                }
                _ if entry.name.to_string_lossy().ends_with(&scratch) => remove_tree(&*fs, &dir)?,
                _ => {}
            }
        }
        let contents = Contents::read(&fs, path)?;
        let is_history =
            contents.lists_history || exists(&*fs, &path.join(crate::format::history::FILE))?;
        Ok(Self {
            checkpoints: Checkpoints::read(&fs, path)?,
            contents,
            incomplete: read_incomplete(&*fs, path)?,
            inherited_losses: BTreeMap::new(),
            is_history,
            takes_groups: true,
            may_overwrite: overwrite,
            kept_groups: Vec::new(),
            fs,
            path: path.to_path_buf(),
            logs,
            unclean,
            has_marker,
            has_completed: false,
            _lock: lock,
        })
    }

    pub(super) fn has_logs(&self) -> bool {
        !self.logs.is_empty()
    }

    pub(super) fn holds(&self, partition: &TopicPartition) -> bool {
        self.logs.contains(partition)
    }

    /// Whether the directory has a complete log or file of this name.
    pub(super) fn has_entry(&self, name: &str) -> bool {
        self.fs.stat(&self.path.join(name)).is_ok() && !self.incomplete.contains(name)
    }

    /// Durably marks entries as incomplete, even if they are installed later.
    pub(super) fn inherit_losses(&mut self, entries: Vec<(String, u32)>) -> Result<()> {
        self.inherited_losses.extend(entries.iter().cloned());
        self.mark_incomplete(entries)
    }

    pub(super) fn logs_other_than(&self, others: &BTreeSet<TopicPartition>) -> Vec<TopicPartition> {
        self.logs.difference(others).cloned().collect()
    }

    pub(super) fn dir_of(&self, partition: &TopicPartition) -> PathBuf {
        self.path.join(partition.to_string())
    }

    pub(super) fn dirs_of_topic(&self, topic: &str) -> impl Iterator<Item = PathBuf> {
        let partitions = self.logs.iter().filter(move |log| *log.topic == *topic);
        partitions.map(|partition| self.dir_of(partition))
    }

    /// Whether the log in `dir` was shut down cleanly.
    pub(super) fn is_clean(&self, dir: &Path) -> bool {
        !self.unclean.contains(dir)
    }

    /// Where a log is while it is created or removed. Any load deletes a directory of this name.
    pub(super) fn scratch_dir(&self, partition: &TopicPartition) -> PathBuf {
        self.path
            .join(marked_dir_name(partition, Uuid::ZERO, "delete"))
    }

    pub(super) fn is_incomplete(&self) -> bool {
        !self.incomplete.is_empty()
    }

    /// Durably records that these entries are unfinished.
    pub(super) fn mark_incomplete(
        &mut self,
        names: impl IntoIterator<Item = (String, u32)>,
    ) -> Result<()> {
        let mut marked = self.incomplete.clone();
        for (name, source) in names {
            marked.add(&name, source);
        }
        if marked == self.incomplete {
            return Ok(());
        }
        self.incomplete = marked;
        self.store_incomplete()
    }

    /// Notes that an entry is finished. [`Self::store_incomplete`] makes that durable.
    pub(super) fn mark_complete(&mut self, name: &str) {
        self.has_completed |= self.is_incomplete();
        if !self.inherited_losses.contains_key(name) {
            self.incomplete.remove(name);
        }
    }

    /// Durably removes the marks of logs whose gaps are about to be reported.
    pub(super) fn mark_reported<'a>(
        &mut self,
        logs: impl Iterator<Item = &'a TopicPartition>,
    ) -> Result<()> {
        let before = self.incomplete.clone();
        for log in logs {
            self.incomplete.remove(&log.to_string());
        }
        if self.incomplete == before {
            return Ok(());
        }
        self.store_incomplete()
    }

    pub(super) fn store_incomplete(&mut self) -> Result<()> {
        let path = self.path.join(incomplete::FILE);
        if self.is_incomplete() {
            replace_file(&*self.fs, &path, &self.incomplete.write())?;
        } else if remove_file_if_exists(&*self.fs, &path)? {
            self.fs.sync_dir(&self.path)?;
        }
        self.has_completed = false;
        Ok(())
    }

    /// Removes the clean-shutdown marker before the log in `dir` changes. Returns whether the log was shut down cleanly.
    pub(super) fn begin_change(&mut self, dir: &Path) -> Result<bool> {
        if self.has_marker {
            remove_file_if_exists(&*self.fs, &self.path.join(marker::FILE))?;
            self.fs.sync_dir(&self.path)?;
            self.has_marker = false;
        }
        Ok(self.unclean.insert(dir.to_path_buf()))
    }

    pub(super) fn end_change(&mut self, dir: &Path) {
        self.unclean.remove(dir);
    }

    /// Removes the staged files in a partition directory.
    pub(super) fn remove_staged(&self, dir: &Path) -> Result<()> {
        for entry in self.fs.list(dir)? {
            let path = dir.join(entry.name);
            if path
                .extension()
                .is_some_and(|suffix| [STAGED, TAIL].map(OsStr::new).contains(&suffix))
            {
                self.fs.remove_file(&path)?;
            }
        }
        Ok(())
    }

    /// Frees the space of what was staged for a log. The next copy removes whatever is left.
    pub(super) fn discard(&self, partition: &TopicPartition) {
        let _ = remove_tree(&*self.fs, &self.scratch_dir(partition));
        let _ = self.remove_staged(&self.dir_of(partition));
    }

    /// Must precede [`Self::remove`] and [`Self::move_away`] for these logs.
    pub(super) fn begin_removal(&mut self, logs: &[TopicPartition]) -> Result<()> {
        if logs.is_empty() {
            return Ok(());
        }
        self.contents.void()?;
        self.checkpoints.drop_recovery_points(logs)
    }

    /// Durably gives a log's directory another name, under which it is no longer a log.
    pub(super) fn move_away(&mut self, partition: &TopicPartition, to: &Path) -> Result<()> {
        let dir = self.dir_of(partition);
        self.contents.unlist(&partition.to_string())?;
        self.fs.rename(&dir, to)?;
        self.fs.sync_dir(&self.path)?;
        self.logs.remove(partition);
        self.end_change(&dir);
        self.checkpoints.forget(partition)
    }

    /// Deletes a log.
    pub(super) fn remove(&mut self, partition: &TopicPartition) -> Result<()> {
        let scratch = self.scratch_dir(partition);
        self.move_away(partition, &scratch)?;
        self.mark_complete(&partition.to_string());
        remove_tree(&*self.fs, &scratch)
    }

    /// Stores what has waited. `is_whole` says that all of `sources` was copied.
    pub(super) fn finish(&mut self, sources: &[Source], is_whole: bool) -> Result<()> {
        self.checkpoints.finish()?;
        let before = self.incomplete.clone();
        for source in sources {
            if is_whole {
                self.incomplete.remove_source(source.hash);
            }
        }
        for source in sources {
            for name in source.unfinished.names() {
                self.incomplete.add(name, source.hash);
            }
        }
        for (name, source) in &self.inherited_losses {
            self.incomplete.add(name, *source);
        }
        if self.has_completed || self.incomplete != before {
            self.store_incomplete()?;
        }
        if !self.has_marker && self.unclean.is_empty() {
            replace_file(&*self.fs, &self.path.join(marker::FILE), &marker::write(-1))?;
        }
        self.contents.store(&self.unclean)
    }
}
