//! What a group has on disk: for each log a committed offset, and *notes* beside it in `__consumer_offsets`.
//!
//! The notes are small numbered values that only klog reads. They hold what Kafka's offset cannot: the state of unfinished jobs, the
//! members, which of them reads in order, and the group's *marks*, which say that it is paused or being renamed.

use std::sync::Arc;
use std::time::Duration;

use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{MARKS, MEMBERSHIP, Marks, Membership, Note, Renaming};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::Log;
use crate::manager::Noted;
use crate::store::owner::context::Context;
use crate::store::owner::topics::{Catalog, Topic, dead_letters_of};
use crate::store::owner::upkeep::Upkeep;
use crate::types::Offset;

/// How often a group's waiting subscriptions poll for changes that cause no wake-up, such as the death of a disconnected process.
pub(crate) const RECHECK: Duration = Duration::from_millis(50);

pub(crate) struct Commits {
    context: Arc<Context>,
    upkeep: Arc<Upkeep>,
    catalog: Arc<Catalog>,
}

impl Commits {
    pub(crate) fn new(
        context: &Arc<Context>,
        upkeep: &Arc<Upkeep>,
        catalog: &Arc<Catalog>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            upkeep: Arc::clone(upkeep),
            catalog: Arc::clone(catalog),
        }
    }

    pub(crate) fn of<'a>(&'a self, topic: &'a Topic, name: &'a str) -> StoredGroup<'a> {
        StoredGroup {
            commits: self,
            topic,
            name,
        }
    }
}

/// Reads and writes the stored state of one group in one topic. A writer must hold the group's lock.
#[derive(Clone, Copy)]
pub(crate) struct StoredGroup<'a> {
    commits: &'a Commits,
    topic: &'a Topic,
    name: &'a str,
}

impl<'a> StoredGroup<'a> {
    pub(crate) fn topic(self) -> &'a Topic {
        self.topic
    }

    pub(crate) fn name(self) -> &'a str {
        self.name
    }

    /// The committed offset and the notes in each partition.
    pub(crate) fn read(self) -> Result<Vec<Noted>> {
        self.topic
            .logs()
            .iter()
            .map(|log| self.read_in(log))
            .collect()
    }

    pub(crate) fn read_in(self, log: &Log) -> Result<Noted> {
        self.commits.context.manager().noted(log, self.name)
    }

    /// Stores notes, and with an `offset` a commit. Returns the offsets log, for a caller that must sync it at once.
    ///
    /// They survive a crash of the process from now on, and are synced soon. A power cut before that only repeats records.
    pub(crate) fn store(
        self,
        log: &Log,
        offset: Option<Offset>,
        notes: &[Note],
    ) -> Result<Arc<Log>> {
        let Commits {
            context, upkeep, ..
        } = self.commits;
        let offsets_log = context
            .manager()
            .commit_noted(log, self.name, offset, notes)?;
        upkeep.sync_soon(&offsets_log, None);
        // A queue can drop the records below the commit.
        if offset.is_some() {
            upkeep.space_changed();
        }
        Ok(offsets_log)
    }

    /// Syncs the commits and notes that this and all other groups have stored so far.
    pub(crate) fn sync_all(self) -> Result<()> {
        let logs = self.commits.catalog.logs_of(OFFSETS_TOPIC)?;
        logs.iter()
            .try_for_each(|log| log.flush_appended(log.end_offset()))
    }

    pub(crate) fn marks(self) -> Result<Marks> {
        Ok(marks_in(&self.read_in(self.topic.first_log())?))
    }

    /// Returns the log that the caller must sync.
    pub(crate) fn store_marks(self, marks: &Marks) -> Result<Arc<Log>> {
        self.store(self.topic.first_log(), None, &[(MARKS, marks.write())])
    }

    /// The group's dead-letter queue. It has one once it has had a worker. A topic of that name without a *kind* was not declared by
    /// the store, and is ignored.
    pub(crate) fn dead_letters(self) -> Result<Option<Arc<Topic>>> {
        match self
            .commits
            .catalog
            .find(&dead_letters_of(self.topic.name(), self.name))
        {
            // The name of a group that reads in order may be too long for one.
            Err(e) if e.kind() == ErrorKind::InvalidTopic => Ok(None),
            found => Ok(found?.filter(|dead| dead.kind().is_some())),
        }
    }

    /// Has the topic's waiting subscriptions repeat their requests now.
    pub(crate) fn wake(self) {
        self.topic.signal().wake();
    }

    /// As [`Self::wake`], at the latest after `time`.
    pub(crate) fn wake_within(self, time: Duration) {
        self.commits.upkeep.wake_within(self.topic.signal(), time);
    }

    /// Must follow a commit that was not made by [`Self::store`]. Wakes the writers that wait for space.
    pub(crate) fn note_commit(self) {
        self.commits.upkeep.space_changed();
    }

    /// The error for a group whose progress has moved to another name.
    pub(crate) fn renamed_error(self, renaming: &Renaming) -> Error {
        let text = format!(
            "group {} of topic {} was renamed to {}; use that name, and repeat the rename to remove the old one",
            self.name,
            self.topic.name(),
            renaming.to
        );
        Error::new(ErrorKind::Closed, text)
    }
}

/// As [`marks_in`], for the members.
pub(crate) fn membership_in(noted: &Noted) -> Membership {
    let note = noted.notes.get(&MEMBERSHIP);
    note.and_then(|note| Membership::parse(note))
        .unwrap_or_default()
}

/// The marks belong to the whole group, and are among the notes of its first partition.
pub(crate) fn marks_in(noted: &Noted) -> Marks {
    let note = noted.notes.get(&MARKS);
    note.and_then(|note| Marks::parse(note)).unwrap_or_default()
}
