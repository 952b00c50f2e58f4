//! The catalog: which topics a store has. It loads a topic at its first use, and deletes topics.
//!
//! The manager knows only logs, so a change of a topic takes several steps. The catalog's lock keeps others from seeing them half
//! done, and their order makes a crash harmless.
//!
//! The *owner* is the one process that writes the store. *Declaring* a topic stores its partition count and its *kind*: queue, ring,
//! history or table.

mod counters;
mod declare;
mod groups;
mod names;
mod pins;
mod quota;
mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::config::{Declared, TopicKind, TopicOverrides};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::check_topic;
use crate::io::sync::{ReentrantMutex, RwLock};
use crate::log::Log;
use crate::log::lock_order::{Held, Level};
use crate::store::owner::context::Context;
use crate::store::protocol::Reader;

pub(crate) use counters::Counters;
pub(crate) use declare::{ANY_RECORD_BYTES, declare, ensure_dead_letters, ensure_own_topic};
pub(crate) use names::{
    check_group, check_work_group, dead_letter_origin, dead_letters_of, is_internal,
    is_own_dead_letters,
};
pub(crate) use pins::Pin;
pub(crate) use quota::{Claim, TopicWrite};
pub(crate) use topic::{Topic, log_id};

/// The size of a table's batches. A get verifies the whole batch of its record, unless that is large and uncompressed.
pub(crate) const TABLE_BATCH_BYTES: usize = 1024;

pub(crate) struct Catalog {
    context: Arc<Context>,
    loaded: RwLock<BTreeMap<String, Arc<Topic>>>,
    /// Held while a topic is loaded, created, configured or deleted.
    changing: ReentrantMutex<()>,
    /// How many bytes of a topic may be missing from its key index before an index file is written.
    index_tail_bytes: u64,
}

/// Whether a log belongs to a topic whose deletion has begun. Such a topic is declared with no partitions.
fn is_marked_deleted(log: &Log) -> bool {
    log.config().declared_partitions() == Some(0)
}

impl Catalog {
    pub(crate) fn new(context: &Arc<Context>, index_tail_bytes: u64) -> Self {
        Self {
            context: Arc::clone(context),
            loaded: RwLock::default(),
            changing: ReentrantMutex::new(()),
            index_tail_bytes,
        }
    }

    /// Keeps other threads from loading or changing any topic, until the result is dropped.
    pub(crate) fn block_changes(&self) -> impl Sized {
        (Held::enter(Level::Catalog), self.changing.lock())
    }

    /// The topics that have been used.
    pub(crate) fn loaded(&self) -> Vec<Arc<Topic>> {
        self.loaded.read().values().cloned().collect()
    }

    /// Has all waiting subscriptions repeat their requests.
    pub(crate) fn wake_all(&self) {
        self.loaded().iter().for_each(|topic| topic.signal().wake());
    }

    /// The application's topics, including those that failed to load.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        let manager = self.context.manager();
        let failed = manager
            .failed_logs()
            .into_iter()
            .map(|log| log.partition.topic.to_string());
        let logs = manager.logs();
        logs.iter()
            .map(|log| log.partition().topic.to_string())
            .chain(failed)
            .filter(|name| !is_internal(name))
            .collect()
    }

    /// The logs that a topic has, which may be none. Fails if one could not be loaded.
    pub(crate) fn logs_of(&self, name: &str) -> Result<Vec<Arc<Log>>> {
        check_topic(name)?;
        match self.context.manager().catalog().partitions(name) {
            Err(e) if e.kind() == ErrorKind::UnknownTopicOrPartition => Ok(Vec::new()),
            found => found,
        }
    }

    /// In a read-only store, catches up with the topics that the owner has created and deleted.
    pub(crate) fn refresh(&self) -> Result<()> {
        if self.context.is_read_only() {
            self.context.manager().refresh()?;
            self.wake_all();
            self.loaded.write().retain(|name, topic| {
                let known = topic.logs().iter().map(Arc::as_ptr);
                self.logs_of(name)
                    .is_ok_and(|logs| logs.iter().map(Arc::as_ptr).eq(known))
            });
        }
        Ok(())
    }

    /// As [`Self::find`], but fails if there is no such topic.
    pub(crate) fn topic(&self, name: &str) -> Result<Arc<Topic>> {
        self.find(name)?.ok_or_else(|| {
            let why = match dead_letter_origin(name) {
                Some((topic, group)) => {
                    format!(": no worker of group {group} has subscribed to {topic} yet")
                }
                None => "; declare it with a kind".to_owned(),
            };
            let text = format!("there is no topic {name}{why}");
            Error::new(ErrorKind::UnknownTopicOrPartition, text)
        })
    }

    /// The topic of a subscription. Fails if only a later one of that name exists, in which its offsets would mean other records.
    pub(crate) fn topic_of(&self, reader: &Reader) -> Result<Arc<Topic>> {
        let topic = self.find(&reader.topic)?;
        topic
            .filter(|topic| topic.instance() == reader.instance)
            .ok_or_else(|| {
                let text = format!(
                    "topic {} was deleted or has other partitions now; subscribe again",
                    reader.topic
                );
                Error::new(ErrorKind::UnknownTopicOrPartition, text)
            })
    }

    pub(crate) fn find(&self, name: &str) -> Result<Option<Arc<Topic>>> {
        let known = || self.loaded.read().get(name).cloned();
        if let Some(topic) = known() {
            return Ok(Some(topic));
        }
        let _no_change = self.block_changes();
        // Another thread may have loaded it while this one waited.
        if let Some(topic) = known() {
            return Ok(Some(topic));
        }
        let topic = self.load(name)?;
        if let Some(topic) = &topic {
            self.loaded
                .write()
                .insert(name.to_owned(), Arc::clone(topic));
        }
        Ok(topic)
    }

    fn load(&self, name: &str) -> Result<Option<Arc<Topic>>> {
        let logs = self.logs_of(name)?;
        let Some(first) = logs.first().filter(|log| !is_marked_deleted(log)) else {
            return Ok(None);
        };
        let numbers = logs
            .iter()
            .map(|log| log.partition().partition.unsigned_abs());
        // Without one of its partitions, the keys of a topic would silently go to other logs.
        if let Some(count) = first.config().declared_partitions()
            && !numbers.clone().eq(0..count)
        {
            let found: Vec<_> = numbers.collect();
            let text = format!(
                "topic {name} has {count} partitions, but the directory holds {found:?}; restore a backup, or delete the topic"
            );
            return Err(Error::new(ErrorKind::CorruptState, text));
        }
        // Most readers see only durable records, and nothing else would sync what an earlier owner has left. A *followed* log is read-only.
        for log in &logs {
            if !log.has_read_only_manager() && log.published().durable_offset() < log.end_offset() {
                log.flush()?;
            }
        }
        Ok(Some(Arc::new(Topic::new(
            name,
            logs,
            self.index_tail_bytes,
        )?)))
    }

    /// Must follow a change of a topic's partitions. Its subscriptions are woken, and find that they have ended.
    pub(crate) fn forget(&self, name: &str) {
        let topic = self.loaded.write().remove(name);
        topic.inspect(|topic| topic.signal().wake());
    }

    pub(crate) fn delete(&self, name: &str) -> Result<()> {
        let _no_change = self.block_changes();
        let manager = self.context.manager();
        let logs = self.logs_of(name)?;
        // A crash must not leave some of several partitions in use, so such a topic is marked first.
        if let [first, _, ..] = &logs[..] {
            let mark = Declared {
                kind: first.config().kind().unwrap_or(TopicKind::History),
                partitions: 0,
            };
            manager.declare_topic(name, mark, &TopicOverrides::default())?;
        }
        let partitions: Vec<_> = logs.iter().map(|log| log.partition().clone()).collect();
        let deleted = manager.delete_logs(&partitions);
        self.forget(name);
        deleted
    }

    /// Deletes the rest of the topics whose deletion was interrupted.
    pub(crate) fn complete_deletions(&self) -> Result<()> {
        let mut marked = self.context.manager().logs();
        marked.retain(|log| is_marked_deleted(log));
        marked
            .iter()
            .try_for_each(|log| self.delete(&log.partition().topic))
    }
}
