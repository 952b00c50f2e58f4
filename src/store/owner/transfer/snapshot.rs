//! What a store holds at one instant, as a reader in another process sees it. `klog push` sends this, and [`super::Restore`]
//! builds a store from it.
//!
//! The *owner*, the process that runs the store, keeps writing meanwhile. So the logs are read in an order that cannot show an
//! acknowledgement without the sends before it.
//!
//! A group's progress in a log is its committed offset and its *notes*, which klog stores beside that offset. They hold the state of
//! each unfinished job (a `SourceState`), and the *marks* that say whether the group is paused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::backup::ends::refresh_to_one_instant;
use crate::config::TopicKind;
use crate::error::Result;
use crate::format::group_notes::Phase;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::FileSystem;
use crate::log::{Log, group_files};
use crate::manager::{Manager, read_stored_limit};
use crate::store::owner::commits::marks_in;
use crate::store::owner::queue::SourceState;
use crate::store::owner::topics::is_internal;
use crate::store::owner::views::identity;
use crate::types::{Offset, TimestampMs, TopicPartition};

const ATTEMPTS_MAX: usize = 5;

/// Why a record below a group's next offset is not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfinished {
    /// It waits, runs or awaits its next attempt.
    Due,
    /// It is out of attempts, and has no dead letter yet.
    Dead,
    /// It is a record of a dead-letter queue that stays dead, although a later one was requeued or discarded.
    Letter,
}

/// What a group has finished in one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupProgress {
    /// The group's name.
    pub group: String,
    /// The records below this offset are finished, unless they are listed.
    pub next: Offset,
    /// In a dead-letter queue, the end of the records that were requeued for new attempts. It is never below `next`.
    pub requeued: Offset,
    /// The unfinished records below `next`, in ascending order.
    pub unfinished: Vec<(Offset, Unfinished)>,
    /// Whether the group is paused. It is only set in the first partition.
    pub is_paused: bool,
}

/// What a store has stored about a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declaration {
    /// Whether the topic is a queue, a ring, a history or a table. `None` if it was never declared.
    pub kind: Option<TopicKind>,
    /// The overrides, including the limits and the groups of a queue.
    pub config: BTreeMap<String, String>,
    /// The groups of a topic other than a queue.
    pub groups: Vec<String>,
}

/// One log of a [`Snapshot`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSnapshot {
    /// The log's offsets. The start is read before the snapshot's instant, so the log may have started later by then.
    pub offsets: Range<Offset>,
    /// The declaration of the log's topic.
    pub declaration: Declaration,
    /// The progress of each group in this log. Its offsets are within `offsets`.
    pub groups: Vec<GroupProgress>,
}

/// A store at one instant: it has all or none of each transaction, and no acknowledgement is ahead of an earlier send.
///
/// Compaction may still remove a record that a later one supersedes, or that is finished later. A reader that may have missed
/// such a record needs a new snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// A time at or before the snapshot's instant.
    pub time: TimestampMs,
    /// The store's size limit.
    pub max_bytes: Option<u64>,
    /// All logs that have loaded, apart from the committed offsets.
    pub logs: BTreeMap<TopicPartition, LogSnapshot>,
    /// False if only the log end offsets are reliable and the groups' progress is not, as after the owner has died within a write.
    pub has_groups: bool,
}

impl GroupProgress {
    /// The offset that the group has committed.
    #[must_use]
    pub fn first_unfinished(&self) -> Offset {
        self.unfinished.first().map_or(self.next, |job| job.0)
    }

    pub(super) fn read(
        manager: &Manager,
        log: &Log,
        group: &str,
        offsets: &Range<Offset>,
    ) -> Result<Self> {
        let noted = manager.noted(log, group)?;
        let committed = noted.position.unwrap_or(offsets.start);
        let state = SourceState::load(committed, &noted.notes, &*identity(log)?, offsets.end);
        let state = state.unwrap_or_else(|| SourceState::new(committed, &noted.notes));
        let within = |offset: Offset| offset.max(offsets.start).min(offsets.end);
        let jobs = state.jobs().filter(|job| offsets.contains(&job.offset));
        let unfinished = jobs.map(|job| match job.phase {
            Phase::Failed => (job.offset, Unfinished::Dead),
            Phase::Letter => (job.offset, Unfinished::Letter),
            _ => (job.offset, Unfinished::Due),
        });
        Ok(Self {
            group: group.to_owned(),
            next: within(state.next()),
            requeued: within(state.requeued()),
            unfinished: unfinished.collect(),
            is_paused: marks_in(&noted).is_paused,
        })
    }

    /// Rewinds the group to `position`, if that is before its first unfinished record.
    fn lower_to(&mut self, position: Offset) {
        if position < self.first_unfinished() {
            self.next = position;
            self.requeued = position;
            self.unfinished.clear();
        }
    }
}

impl Declaration {
    /// Returns the declaration of the log's topic.
    #[must_use]
    pub fn of(manager: &Manager, log: &Log) -> Self {
        let config = log.config();
        let overrides = &config.overrides;
        let pair = |key: &str| Some((key.to_owned(), overrides.get(key)?));
        Self {
            kind: config.kind(),
            config: overrides.keys().filter_map(pair).collect(),
            groups: manager.store_groups(&log.partition().topic),
        }
    }
}

impl Snapshot {
    /// Refreshes a read-only manager of the store in `dir`. Returns `None` if the owner keeps changing what is being read.
    pub fn take(manager: &Manager, fs: &dyn FileSystem, dir: &Path) -> Result<Option<Self>> {
        let mut found = None;
        for _ in 0..ATTEMPTS_MAX {
            match Self::attempt(manager, fs, dir) {
                Ok(Some(snapshot)) if snapshot.has_groups => return Ok(Some(snapshot)),
                Ok(snapshot) => found = snapshot.or(found),
                Err(e) if e.is_changed_meanwhile() => {}
                Err(e) => return Err(e),
            }
        }
        Ok(found)
    }

    fn attempt(manager: &Manager, fs: &dyn FileSystem, dir: &Path) -> Result<Option<Self>> {
        let time = manager.clock().now();
        manager.refresh()?;
        let logs = manager.logs();
        let read = Self::read(manager, fs, dir, &logs, time);
        // The attempt is void if the set of logs has changed. A commit that was read may rely on a record in a new log, and the
        // deletion of a log may have caused an error.
        manager.refresh()?;
        let now = manager.logs();
        let is_same = now.iter().map(Arc::as_ptr).eq(logs.iter().map(Arc::as_ptr));
        is_same.then_some(read).transpose()
    }

    fn read(
        manager: &Manager,
        fs: &dyn FileSystem,
        dir: &Path,
        logs: &[Arc<Log>],
        time: TimestampMs,
    ) -> Result<Self> {
        let (offsets_logs, logs): (Vec<_>, Vec<_>) = logs
            .iter()
            .partition(|log| &*log.partition().topic == OFFSETS_TOPIC);
        // The start offsets and the positions in files are read before the log end offsets. Read afterwards, either could reflect an
        // acknowledgement that is later than the instant.
        let starts: Vec<_> = logs.iter().map(|log| log.start_offset()).collect();
        let in_files = logs.iter().map(|log| positions_in_files(manager, fs, log));
        let in_files = in_files.collect::<Result<Vec<_>>>()?;

        let ends = refresh_to_one_instant(manager, fs, dir)?;
        let end_of = |log: &Log| ends.get(log.partition()).copied().unwrap_or_default();
        let mut committed = BTreeMap::<_, BTreeSet<_>>::new();
        for position in manager.group_offsets(None)? {
            let groups = committed.entry(position.partition).or_default();
            groups.insert(position.group);
        }
        let mut found = BTreeMap::new();
        for ((log, start), in_files) in logs.into_iter().zip(starts).zip(in_files) {
            let end = end_of(log).min(log.last_stable_offset());
            let offsets = start.min(end)..end;
            let declaration = Declaration::of(manager, log);
            let mut names = committed.remove(log.partition()).unwrap_or_default();
            if !is_internal(&log.partition().topic) {
                names.extend(log.config().retention_groups.iter().cloned());
                names.extend(declaration.groups.iter().cloned());
            }
            let mut groups = Vec::new();
            for name in names {
                let mut progress = GroupProgress::read(manager, log, &name, &offsets)?;
                if let Some(position) = in_files.get(&name) {
                    progress.lower_to(offsets.start.max(*position));
                }
                groups.push(progress);
            }
            let snapshot = LogSnapshot {
                offsets,
                declaration,
                groups,
            };
            found.insert(log.partition().clone(), snapshot);
        }
        Ok(Self {
            time,
            max_bytes: read_stored_limit(fs, dir).unwrap_or_default(),
            logs: found,
            // The groups were read up to the end of each offsets log, so they fit the instant only if those logs end there.
            has_groups: offsets_logs
                .iter()
                .all(|log| log.end_offset() == end_of(log)),
        })
    }
}

/// The positions of the consumers in other processes, which commit to files in the log's directory and not to the offsets log.
fn positions_in_files(
    manager: &Manager,
    fs: &dyn FileSystem,
    log: &Log,
) -> Result<BTreeMap<String, Offset>> {
    let mut positions = BTreeMap::new();
    for group in group_files::groups(&fs.list(&log.dir())?) {
        let position = manager.committed_offset(log, &group)?;
        positions.insert(group, position.unwrap_or_default());
    }
    Ok(positions)
}
