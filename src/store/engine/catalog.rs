//! The topics of a store, each with all its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed, Ordering::SeqCst};

use parking_lot::{ReentrantMutex, RwLock};

use super::group::Groups;
use super::quota::Quota;
use super::upkeep::Signal;
use crate::config::{Declared, LogConfig, TopicKind, TopicOverrides};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::check_topic;
use crate::format::store_file::DEAD_LETTERS;
use crate::io::changes::AsOf;
use crate::keys::{KeyIndex, lane_of};
use crate::log::Log;
use crate::manager::{Access, Manager};
use crate::types::Offset;

pub(in crate::store) fn dead_letters_of(topic: &str, group: &str) -> String {
    [topic, DEAD_LETTERS, group].concat()
}

/// The topic and the group, if this is the name of a dead-letter queue.
pub(in crate::store) fn source_of(name: &str) -> Option<(&str, &str)> {
    name.split_once(DEAD_LETTERS)
}

pub(super) fn is_internal(name: &str) -> bool {
    name.starts_with("__")
}

/// Tells a log from a later one of its partition. It is 0 unless klog has created the log.
pub(super) fn log_id(log: &Log) -> Result<u64> {
    let identity = log.identity()?;
    let id = identity.and_then(|identity| identity.log_id?.0.first_chunk().copied());
    Ok(id.map_or(0, u64::from_le_bytes))
}

fn has_keys(kind: Option<TopicKind>) -> bool {
    !matches!(kind, Some(TopicKind::Queue | TopicKind::Ring))
}

pub(super) struct Topic {
    pub(super) name: String,
    /// Never empty. Only an undeclared topic may have gaps in its partition numbers.
    pub(super) logs: Vec<Arc<Log>>,
    /// Differs from that of any other topic that had this name.
    pub(super) instance: u64,
    pub(super) signal: Arc<Signal>,
    pub(super) quota: Quota,
    pub(super) groups: Groups,
    /// Only a topic that may have keys to look up has one.
    keys: Option<Arc<KeyIndex>>,
    unkeyed_sends: AtomicUsize,
    /// For each lane, the offset after the last send that has returned without a sync.
    deferred_ends: Vec<AtomicI64>,
}

impl Topic {
    pub(super) fn config(&self) -> Arc<LogConfig> {
        self.logs[0].config()
    }

    pub(super) fn kind(&self) -> Option<TopicKind> {
        self.config().kind()
    }

    pub(super) fn has_timers(&self) -> bool {
        self.name == crate::format::timer::TOPIC
    }

    pub(super) fn bytes(&self) -> u64 {
        self.logs.iter().map(|log| log.size_bytes()).sum()
    }

    pub(super) fn lane_of(&self, key: &[u8]) -> usize {
        lane_of(key, self.logs.len())
    }

    /// The partitions take turns with the records that have no key.
    pub(super) fn next_lane(&self) -> usize {
        self.unkeyed_sends.fetch_add(1, Relaxed) % self.logs.len()
    }

    /// Must precede the reply to a send that ends at `end` and is not synced.
    pub(super) fn note_deferred(&self, lane: usize, end: Offset) {
        self.deferred_ends[lane].fetch_max(end.0, SeqCst);
    }

    /// The offset from which the sends to a lane have not returned yet.
    pub(super) fn returned_below(&self, lane: usize) -> Offset {
        let deferred = Offset(self.deferred_ends[lane].load(SeqCst));
        deferred.max(self.logs[lane].published().durable_offset())
    }

    /// Its key index, unless it is a queue or a ring.
    pub(super) fn keys_if_any(&self) -> Option<&Arc<KeyIndex>> {
        // It may have got its kind after it was loaded.
        self.keys.as_ref().filter(|_| has_keys(self.kind()))
    }

    pub(super) fn keys(&self) -> Result<&Arc<KeyIndex>> {
        self.keys_if_any().ok_or_else(|| {
            Error::invalid_argument(format!(
                "topic {} is a {}, and only a table or a history has get, scan and count",
                self.name,
                self.kind().unwrap_or(TopicKind::Queue)
            ))
        })
    }

    /// Catches up with the owner, if the store is read-only.
    pub(super) fn refresh(&self, log: &Log) -> Result<()> {
        if log.is_followed() {
            let end = log.end_offset();
            log.poll_owner(AsOf::Now)?;
            if log.end_offset() != end {
                self.signal.wake();
            }
        }
        Ok(())
    }
}

pub(super) struct Catalog {
    manager: Arc<Manager>,
    loaded: RwLock<BTreeMap<String, Arc<Topic>>>,
    /// Held while a topic is loaded, created, configured or deleted.
    changing: ReentrantMutex<()>,
    /// See [`super::Host::index_tail_bytes`].
    index_tail_bytes: u64,
}

impl Catalog {
    pub(super) fn new(manager: &Arc<Manager>, index_tail_bytes: u64) -> Self {
        Self {
            manager: Arc::clone(manager),
            loaded: RwLock::default(),
            changing: ReentrantMutex::new(()),
            index_tail_bytes,
        }
    }

    pub(super) fn block_changes(&self) -> impl Sized {
        self.changing.lock()
    }

    pub(super) fn loaded(&self) -> Vec<Arc<Topic>> {
        self.loaded.read().values().cloned().collect()
    }

    pub(super) fn wake_all(&self) {
        self.loaded().iter().for_each(|topic| topic.signal.wake());
    }

    /// Including the topics that failed to load.
    pub(super) fn names(&self) -> BTreeSet<String> {
        let failed = self
            .manager
            .failed_logs()
            .into_iter()
            .map(|log| log.partition.topic.to_string());
        let logs = self.manager.logs();
        logs.iter()
            .map(|log| log.partition().topic.to_string())
            .chain(failed)
            .filter(|name| !is_internal(name))
            .collect()
    }

    /// The logs that a topic has, which may be none. Fails if one could not be loaded.
    pub(super) fn logs_of(&self, name: &str) -> Result<Vec<Arc<Log>>> {
        check_topic(name)?;
        match self.manager.catalog().partitions(name) {
            Err(e) if e.kind() == ErrorKind::UnknownTopicOrPartition => Ok(Vec::new()),
            found => found,
        }
    }

    /// Catches up with the topics that the owner has created and deleted, if the store is read-only.
    pub(super) fn refresh(&self) -> Result<()> {
        if self.manager.access() == Access::ReadOnly {
            self.manager.refresh()?;
            self.wake_all();
            self.loaded.write().retain(|name, topic| {
                self.logs_of(name).is_ok_and(|logs| {
                    logs.iter()
                        .map(Arc::as_ptr)
                        .eq(topic.logs.iter().map(Arc::as_ptr))
                })
            });
        }
        Ok(())
    }

    pub(super) fn topic(&self, name: &str) -> Result<Arc<Topic>> {
        self.find(name)?.ok_or_else(|| {
            Error::new(
                ErrorKind::UnknownTopicOrPartition,
                match source_of(name) {
Some((topic, group)) => format!("there is no topic {name}: no worker of group {group} has subscribed to {topic} yet"),
None => format!("there is no topic {name}; declare it with a kind"),
},
            )
        })
    }

    pub(super) fn find(&self, name: &str) -> Result<Option<Arc<Topic>>> {
        let known = || self.loaded.read().get(name).cloned();
        if let found @ Some(_) = known() {
            return Ok(found);
        }
        let _no_change = self.changing.lock();
        if let found @ Some(_) = known() {
            return Ok(found);
        }
        Ok(self.load(name)?.inspect(|topic| {
            _ = self
                .loaded
                .write()
                .insert(name.to_owned(), Arc::clone(topic));
        }))
    }

    fn load(&self, name: &str) -> Result<Option<Arc<Topic>>> {
        let logs = self.logs_of(name)?;
        let Some(config) = logs
            .first()
            .map(|log| log.config())
            .filter(|config| config.declared_partitions() != Some(0))
        else {
            return Ok(None);
        };
        let numbers = logs
            .iter()
            .map(|log| log.partition().partition.unsigned_abs());
        if let Some(count) = config
            .declared_partitions()
            .filter(|count| !numbers.clone().eq(0..*count))
        {
            let found: Vec<_> = numbers.collect();
            let text = format!(
                "topic {name} has {count} partitions, but the directory holds {found:?}; restore a backup, or delete the topic"
            );
            return Err(Error::new(ErrorKind::CorruptState, text));
        }
        for log in logs
            .iter()
            .filter(|log| !log.is_followed() && log.published().durable_offset() < log.end_offset())
        {
            log.flush()?;
        }
        Ok(Some(Arc::new(Topic {
            name: name.to_owned(),
            instance: log_id(&logs[0])? ^ logs.len() as u64,
            deferred_ends: logs.iter().map(|_| AtomicI64::new(0)).collect(),
            keys: has_keys(config.kind())
                .then(|| Arc::new(KeyIndex::new(&logs, self.index_tail_bytes, 0))),
            logs,
            signal: Signal::new(name),
            quota: Quota::default(),
            groups: Groups::default(),
            unkeyed_sends: AtomicUsize::new(0),
        })))
    }

    /// Must follow a change of a topic's partitions.
    pub(super) fn forget(&self, name: &str) {
        let topic = self.loaded.write().remove(name);
        topic.inspect(|topic| topic.signal.wake());
    }

    /// Marks a topic first, so that a crash cannot leave some of its partitions in use.
    pub(super) fn delete(&self, name: &str) -> Result<()> {
        let _no_change = self.changing.lock();
        let logs = self.logs_of(name)?;
        if let [first, _, ..] = &logs[..] {
            let kind = first.config().kind().unwrap_or(TopicKind::History);
            self.manager.declare_topic(
                name,
                Declared {
                    kind,
                    partitions: 0,
                },
                &TopicOverrides::default(),
            )?;
        }
        let deleted = self.manager.delete_logs(
            &logs
                .iter()
                .map(|log| log.partition().clone())
                .collect::<Vec<_>>(),
        );
        self.forget(name);
        deleted
    }

    pub(super) fn complete_deletions(&self) -> Result<()> {
        let mut marked = self.manager.logs();
        marked.retain(|log| log.config().declared_partitions() == Some(0));
        marked
            .iter()
            .try_for_each(|log| self.delete(&log.partition().topic))
    }
}
