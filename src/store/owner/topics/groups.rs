//! Which groups a topic has.
//!
//! A group exists while it has a committed offset in any partition, or is *listed* in the topic's configuration. The list outlasts
//! a loss of the committed offsets, and a queue keeps its records until all listed groups have finished them.
//!
//! A topic's *kind* is queue, ring, history or table. A topic that the store has never declared has none.

use std::collections::BTreeSet;

use super::{Catalog, Topic};
use crate::config::{ConfigSet, TopicKind};
use crate::error::{Error, Result};
use crate::format::group_notes::read_jobs;
use crate::log::Log;
use crate::store::Start;
use crate::store::owner::read::{count_records, first_to_read, live_start};
use crate::store::owner::sessions::Session;

/// The key under which a queue lists its groups.
pub(super) const GROUPS_KEY: &str = "klog.retention.groups";
/// Bounds the configuration file of a topic other than a queue, where short-lived groups cost nothing else and may never be deleted.
const LISTED_GROUPS_MAX: usize = 100;

/// Reads and changes the topics' lists of groups.
#[derive(Clone, Copy)]
pub(crate) struct ListedGroups<'a>(&'a Catalog);

impl Catalog {
    pub(crate) fn groups(&self) -> ListedGroups<'_> {
        ListedGroups(self)
    }
}

impl ListedGroups<'_> {
    /// The list of a log's topic.
    pub(crate) fn of(self, log: &Log) -> Vec<String> {
        let config = log.config();
        match config.kind() {
            Some(TopicKind::Queue) | None => config.retention_groups.clone(),
            Some(_) => self
                .0
                .context
                .manager()
                .store_groups(&log.partition().topic),
        }
    }

    /// The listed groups, and any other that consumes the log, such as one of `klog cat`.
    pub(crate) fn all(self, log: &Log) -> Result<BTreeSet<String>> {
        let consuming = self.0.context.manager().groups_of(log)?;
        Ok(self.of(log).into_iter().chain(consuming).collect())
    }

    fn is_listed(self, log: &Log, group: &str) -> bool {
        self.of(log).iter().any(|listed| listed == group)
    }

    pub(crate) fn exists(self, topic: &str, group: &str) -> Result<bool> {
        let manager = self.0.context.manager();
        for log in self.0.logs_of(topic)? {
            if self.is_listed(&log, group) || manager.committed_offset(&log, group)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) fn check_exists(self, topic: &str, group: &str) -> Result<()> {
        if self.exists(topic, group)? {
            return Ok(());
        }
        Err(Error::invalid_argument(format!(
            "topic {topic} has no group {group}; the status lists its groups"
        )))
    }

    pub(crate) fn add(self, topic: &Topic, group: &str) -> Result<()> {
        let _no_change = self.0.block_changes();
        let mut groups = self.of(topic.first_log());
        if groups.iter().any(|listed| listed == group) {
            return Ok(());
        }
        groups.push(group.to_owned());
        if topic.kind() == Some(TopicKind::Queue) {
            return self.store(topic, &groups);
        }
        // No record of another kind depends on the list, so it is only kept as far as possible.
        if groups.len() > LISTED_GROUPS_MAX {
            return Ok(());
        }
        match self.store(topic, &groups) {
            // A full disk must not keep consumers out. The next subscription tries again.
            Err(e) if e.lacks_space() => Ok(()),
            stored => stored,
        }
    }

    /// Lists all groups of a queue that lists none, and so keeps even the records that they have finished.
    pub(crate) fn adopt_unlisted(self, topic: &Topic) -> Result<()> {
        let _no_change = self.0.block_changes();
        if topic.kind() != Some(TopicKind::Queue) || !self.of(topic.first_log()).is_empty() {
            return Ok(());
        }
        let mut groups = BTreeSet::new();
        for log in topic.logs() {
            groups.extend(self.all(log)?);
        }
        // The list could not keep the records of a group that it cannot name.
        if groups
            .iter()
            .any(|group| super::check_group(topic.name(), group).is_err())
        {
            return Ok(());
        }
        let groups = Vec::from_iter(groups);
        self.store(topic, &groups)?;
        self.0.context.warn(format_args!(
            "queue {} now keeps only the unread records of {}, so a later group may miss the others",
            topic.name(),
            groups.join(", ")
        ));
        Ok(())
    }

    pub(crate) fn remove(self, topic: &Topic, group: &str) -> Result<()> {
        let _no_change = self.0.block_changes();
        let mut groups = self.of(topic.first_log());
        topic.counters().remove(group);
        if groups.iter().all(|listed| listed != group) {
            return Ok(());
        }
        groups.retain(|listed| listed != group);
        if groups.is_empty() && topic.kind() == Some(TopicKind::Queue) {
            self.0.context.warn(format_args!(
                "queue {} has no group left, so it keeps all records for its next one; `klog delete-records` drops them",
                topic.name()
            ));
        }
        self.store(topic, &groups)
    }

    fn store(self, topic: &Topic, groups: &[String]) -> Result<()> {
        let manager = self.0.context.manager();
        match topic.kind() {
            // The configuration of a topic that was never declared is not the store's to change.
            None => Ok(()),
            Some(TopicKind::Queue) => {
                let mut set = ConfigSet::topic();
                set.set(GROUPS_KEY, &groups.join(","))?;
                manager.alter_topic_config(topic.name(), &set.topic_overrides()?, &[])
            }
            Some(_) => manager.set_store_groups(topic.name(), groups),
        }
    }

    /// Lists a group, and durably gives it a committed offset in each partition that lacks one.
    ///
    /// `start` applies only to a group that is not listed. A listed group without an offset has lost it, and restarts at the
    /// earliest record, which repeats records but skips none. `session`, the caller's store handle, receives any warning about a new group.
    pub(crate) fn ensure(
        self,
        session: &Session,
        topic: &Topic,
        group: &str,
        start: Start,
    ) -> Result<()> {
        let context = &self.0.context;
        let _no_change = self.0.block_changes();
        // A killed process may have listed the group without syncing the directory.
        topic
            .logs()
            .iter()
            .try_for_each(|log| log.sync_inherited_dir())?;
        let was_listed = self.is_listed(topic.first_log(), group);
        // With `Earliest` the group is listed before its commits, so that retention cannot delete the first records meanwhile. With any
        // other start it is listed last, because a crash in between would leave a listed group without offsets, which starts too early.
        if start == Start::Earliest {
            self.add(topic, group)?;
        }
        let from = if was_listed { Start::Earliest } else { start };
        let mut offsets_log = None;
        for log in topic.logs() {
            if context.manager().committed_offset(log, group)?.is_none() {
                let offset = first_to_read(log, from)?;
                offsets_log = Some(context.manager().commit_noted(
                    log,
                    group,
                    Some(offset),
                    &[],
                )?);
            }
        }
        if let Some(offsets_log) = offsets_log {
            offsets_log.flush()?;
            if from != start {
                context.warn(format_args!(
                    "group {group} of topic {} exists but lacks a committed offset, so it restarts at the earliest record; \
                     finished records may be repeated",
                    topic.name()
                ));
            } else if start == Start::Earliest && topic.kind() == Some(TopicKind::Queue) {
                self.warn_of_finished(session, topic, group)?;
            }
        }
        self.add(topic, group)
    }

    /// How many of the records that a new group would get another group has finished, also after an unfinished one.
    fn count_finished(self, log: &Log, group: &str) -> Result<u64> {
        let manager = self.0.context.manager();
        let noted = manager.noted(log, group)?;
        let start = live_start(log);
        let committed = noted.position.unwrap_or(start);
        let mut unfinished = 0;
        let head = read_jobs(committed, &noted.notes, |_, job| {
            unfinished += u64::from(job.offset >= start);
        });
        let (end, unfinished) = head.map_or((committed, 0), |head| (head.next, unfinished));
        Ok(count_records(manager, log, start..end.max(start)).saturating_sub(unfinished))
    }

    /// Warns if a new group starts with records that others have finished. It may be an old group under another name, whose jobs
    /// would silently run again.
    fn warn_of_finished(self, session: &Session, topic: &Topic, group: &str) -> Result<()> {
        let mut count = 0;
        for log in topic.logs() {
            let mut most = 0;
            for other in self.all(log)? {
                most = most.max(self.count_finished(log, &other)?);
            }
            count += most;
        }
        if count > 0 {
            let text = format_args!(
                "the new group {group} of topic {} starts with {count} records that other groups have finished; \
                 to skip those, delete the group and create it at a later start",
                topic.name()
            );
            session.warn("new-group", text);
        }
        Ok(())
    }
}
