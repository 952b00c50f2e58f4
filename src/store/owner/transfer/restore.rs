//! Turns the logs that `klog pull` has copied from a cluster into a store: it declares their topics, and sets their groups' progress.
//!
//! A pull makes its calls in this order:
//!
//! 1. `lift_limit`, before it opens the log manager.
//! 2. `begin`, which puts a marker in `klog.incomplete`. That keeps applications out, because they would find groups without offsets
//!    and repeat all jobs.
//! 3. `prepare_topic` for each topic and, for a log that has records already, `is_continued_by`. The pull then copies the records.
//! 4. `declare` for each topic, and then `set_group` for each group in each log.
//! 5. `identify`, and `finish`, which removes the marker.
//!
//! A pull can be repeated in the same directory, to resume after an interruption or to update a backup. It then meets the records and
//! the two size limits of the earlier restore: that of the whole store, and each topic's own `retention.bytes`.

use std::path::Path;
use std::sync::Arc;

use super::{Declaration, GroupProgress, Unfinished};
use crate::config::{ConfigSet, Declared, TopicKind, segment_bytes_within};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{MARKS, Marks, Phase};
use crate::format::incomplete::{FILE, Incomplete, RESTORE};
use crate::format::store_file::StoreFile;
use crate::io::{FileSystem, remove_file_if_exists, replace_file};
use crate::log::Log;
use crate::manager::{
    CreateOptions, History, Manager, ManagerOptions, read_incomplete, read_store_file,
};
use crate::store::owner::commits::marks_in;
use crate::store::owner::queue::SourceState;
use crate::store::owner::topics::TABLE_BATCH_BYTES;
use crate::store::owner::views::identity;
use crate::types::{Offset, TopicPartition};

/// Declares copied logs and their groups, between [`Self::begin`] and [`Self::finish`].
#[derive(Debug)]
pub struct Restore<'a> {
    manager: &'a Manager,
}

fn change_marker(
    fs: &dyn FileSystem,
    dir: &Path,
    change: impl FnOnce(&mut Incomplete),
) -> Result<()> {
    let mut marker = read_incomplete(fs, dir)?;
    change(&mut marker);
    let path = dir.join(FILE);
    if marker.is_empty() {
        remove_file_if_exists(fs, &path)?;
    } else {
        replace_file(fs, &path, &marker.write())?;
    }
    fs.sync_dir(dir)
}

/// Fails if a restore into `dir` has not finished. Its groups would start from the beginning.
pub(crate) fn check_finished(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    if !Restore::is_unfinished(fs, dir)? {
        return Ok(());
    }
    let text = format!(
        "`klog pull` has not finished restoring the store {}; run it again",
        dir.display()
    );
    Err(Error::new(ErrorKind::CorruptState, text))
}

/// A get in a compressed history reads a whole batch.
const HISTORY_BATCH_BYTES: usize = 4 << 10;

/// How a store divides the records of a topic.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// The size at which a segment rolls.
    pub segment_bytes: u64,
    /// The size at which a batch ends, if that is less than the topic's limit.
    pub batch_bytes: Option<usize>,
}

/// Creates and declares the `partitions` of one topic before their records are copied, but without its size limit. `max_bytes` is
/// the limit of the store.
pub fn prepare_topic(
    manager: &Manager,
    partitions: &[TopicPartition],
    declaration: &Declaration,
    max_bytes: Option<u64>,
) -> Result<Layout> {
    let initial = declaration.kind.map(TopicKind::initial_overrides);
    let create = |name| {
        manager.get_or_create_with(
            name,
            &CreateOptions::default(),
            initial.as_ref(),
            History::Unknown,
        )
    };
    let logs = partitions.iter().map(create).collect::<Result<Vec<_>>>()?;
    let Some(first) = logs.first() else {
        return Err(Error::invalid_argument("a topic needs a partition"));
    };
    let restore = Restore::new(manager);
    restore.configure(&logs, declaration)?;
    let within_store = max_bytes.map_or(u32::MAX, segment_bytes_within);
    let layout = Layout {
        segment_bytes: first.config().roll_bytes().min(within_store).into(),
        batch_bytes: match declaration.kind {
            Some(TopicKind::Table) => Some(TABLE_BATCH_BYTES),
            Some(TopicKind::History) => Some(HISTORY_BATCH_BYTES),
            _ => None,
        },
    };
    restore.lift_topic_limit(first).map(|()| layout)
}

/// Reads the `klog.store` of a directory. A missing one is empty.
pub fn store_file_of(fs: &dyn FileSystem, dir: &Path) -> Result<StoreFile> {
    read_store_file(fs, dir)
}

/// Replaces the `klog.store` of a directory that is being restored.
pub fn identify(manager: &Manager, dir: &Path, file: &StoreFile) -> Result<()> {
    manager.write_store_file(dir, file)
}

impl<'a> Restore<'a> {
    /// Whether a restore into `dir` is running or was interrupted.
    pub fn is_unfinished(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
        Ok(read_incomplete(fs, dir)?
            .names()
            .any(|name| name == RESTORE))
    }

    /// Keeps applications from opening the store until [`Self::finish`], also after a crash. The caller owns `dir`.
    pub fn begin(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        change_marker(fs, dir, |marker| marker.add(RESTORE, 0))
    }

    /// Makes a manager ignore the size limit that an earlier restore has stored for the whole store. A copied table can exceed it
    /// until it is compacted.
    pub fn lift_limit(options: &mut ManagerOptions) {
        Arc::make_mut(&mut options.config).broker.ignore_dir_limit();
    }

    /// Removes the size limit that an earlier restore has declared for the log's topic. [`Self::declare`] sets the limit again.
    pub fn lift_topic_limit(&self, log: &Log) -> Result<()> {
        if log.config().kind().is_none() || log.config().retention_bytes.is_none() {
            return Ok(());
        }
        let mut set = ConfigSet::topic();
        set.set("retention.bytes", "-1")?;
        let topic = &log.partition().topic;
        self.manager
            .alter_topic_config(topic, &set.topic_overrides()?, &[])
    }

    /// Creates a restore that works on the logs of `manager`.
    #[must_use]
    pub fn new(manager: &'a Manager) -> Self {
        Self { manager }
    }

    /// Declares the topic whose partitions are `logs`, and compacts it if it is a table.
    ///
    /// That stores the topic's *kind* (queue, ring, history or table), its partition count, its configuration and the names of its
    /// groups. A topic without a kind gets only its configuration.
    pub fn declare(&self, logs: &[Arc<Log>], declaration: &Declaration) -> Result<()> {
        self.configure(logs, declaration)?;
        for log in logs.iter().filter(|log| log.size_bytes() > 0) {
            match declaration.kind {
                // The cluster may still have far more old values than the limit allows.
                Some(TopicKind::Table) => self.manager.compact_fully(log)?,
                // A copy has offsets without a record, such as those of transaction markers. They must not count as records.
                Some(_) => self.manager.note_gaps(log)?,
                None => {}
            }
        }
        Ok(())
    }

    fn configure(&self, logs: &[Arc<Log>], declaration: &Declaration) -> Result<()> {
        let Some(topic) = logs.first().map(|log| &*log.partition().topic) else {
            return Ok(());
        };
        let mut set = ConfigSet::topic();
        for (key, value) in &declaration.config {
            set.set(key, value)?;
        }
        let overrides = set.topic_overrides()?;
        let Some(kind) = declaration.kind else {
            return self.manager.alter_topic_config(topic, &overrides, &[]);
        };
        // All partitions must be durable before their count is stored. A declared topic that lacks one is reported as corrupt.
        logs.iter().try_for_each(|log| log.flush())?;
        let declared = Declared {
            kind,
            partitions: logs.len().try_into().unwrap_or(u32::MAX),
        };
        self.manager.declare_topic(topic, declared, &overrides)?;
        self.manager.set_store_groups(topic, &declaration.groups)
    }

    /// Whether a group can go from the progress that an earlier restore has stored in `log` to the progress `wanted`.
    ///
    /// The earlier copy of a queue may lack the records that were finished then. So the result is false if the group is new, or if
    /// `wanted` has not finished one of those records. The caller must then copy the log again.
    pub fn is_continued_by(&self, log: &Log, wanted: &GroupProgress) -> Result<bool> {
        if self.manager.committed_offset(log, &wanted.group)?.is_none() {
            return Ok(false);
        }
        let offsets = log.start_offset()..log.end_offset();
        let stored = GroupProgress::read(self.manager, log, &wanted.group, &offsets)?;
        let is_kept = |(offset, _): &(Offset, Unfinished)| {
            let listed = stored.unfinished.binary_search_by_key(offset, |job| job.0);
            *offset >= stored.next || listed.is_ok()
        };
        Ok(wanted.next >= stored.next && wanted.unfinished.iter().all(is_kept))
    }

    /// Replaces the progress of a group in one log. Its unfinished jobs start again with no attempt counted.
    ///
    /// The committed offset becomes the first unfinished record. The rest is stored beside it in *notes*, which only klog reads: the
    /// state of each job (a `SourceState`), and the group's *marks*, which say whether it is paused.
    pub fn set_group(&self, log: &Log, progress: &GroupProgress) -> Result<()> {
        let noted = self.manager.noted(log, &progress.group)?;
        let mut state = SourceState::new(progress.first_unfinished(), &noted.notes);
        for &(offset, why) in &progress.unfinished {
            let phase = match why {
                Unfinished::Due => Phase::Waiting,
                Unfinished::Dead => Phase::Failed,
                Unfinished::Letter => Phase::Letter,
            };
            state.push_in(offset, phase);
        }
        // In a dead-letter queue, the records between `next` and `requeued` were requeued, and the group has not read them yet.
        let requeued = Some(progress.requeued).filter(|end| *end > progress.next);
        state.read_up_to(progress.next);
        state.requeue_below(requeued.unwrap_or_default());
        let mut notes = state.changes(&[], &*identity(log)?).notes;
        if marks_in(&noted).is_paused != progress.is_paused {
            let marks = Marks {
                is_paused: progress.is_paused,
                renaming: None,
            };
            notes.push((MARKS, marks.write()));
        }
        let position = Some(state.first_unfinished());
        self.manager
            .commit_noted(log, &progress.group, position, &notes)
            .map(drop)
    }

    /// Syncs the logs, stores `max_bytes` as the size limit of the whole store, and lets applications in.
    pub fn finish(self, fs: &dyn FileSystem, dir: &Path, max_bytes: Option<u64>) -> Result<()> {
        self.manager.flush_all()?;
        self.manager.checkpoint()?;
        self.manager.store_limit(dir, max_bytes)?;
        change_marker(fs, dir, |marker| marker.remove(RESTORE))
    }
}
