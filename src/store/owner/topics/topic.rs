//! One loaded topic: its logs, and what the owner keeps in memory for it.
//!
//! A *log index* is the position of a partition among the topic's logs. It equals the partition number, except in a topic that was
//! never declared, which may lack some numbers.
//!
//! The *owner* is the one process that writes the store, and a *session* is one open store handle. Declaring a topic gives it a *kind*:
//! queue, ring, history or table.

use std::any::Any;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use super::counters::GroupCounters;
use super::pins::Pins;
use super::quota::{self, Claim, Quota, TopicWrite};
use crate::config::{LogConfig, TopicKind};
use crate::error::{Error, Result};
use crate::format::timer;
use crate::io::changes::AsOf;
use crate::keys::{KeyIndex, lane_of};
use crate::log::Log;
use crate::manager::Manager;
use crate::store::owner::space::{Backlog, WriteKind};
use crate::store::owner::upkeep::Signal;
use crate::types::Offset;

pub(crate) struct Topic {
    name: String,
    logs: Vec<Arc<Log>>,
    instance: u64,
    signal: Arc<Signal>,
    quota: Quota,
    pins: Pins,
    counters: GroupCounters,
    /// The index for lookups by key. A queue has one only if it takes unique sends, and a ring has none.
    keys: OnceLock<Arc<KeyIndex>>,
    index_tail_bytes: u64,
    unkeyed_sends: AtomicUsize,
    /// For each log, the offset after the last send that has returned without a sync.
    deferred_ends: Vec<AtomicI64>,
    groups: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// Tells a log from a later one of its partition. It is 0 unless klog has created the log.
pub(crate) fn log_id(log: &Log) -> Result<u64> {
    let identity = log.identity()?;
    let id = identity.and_then(|identity| identity.log_id?.0.first_chunk().copied());
    Ok(id.map_or(0, u64::from_le_bytes))
}

fn has_keys(kind: Option<TopicKind>) -> bool {
    !matches!(kind, Some(TopicKind::Queue | TopicKind::Ring))
}

impl Topic {
    /// The `logs` are sorted by partition, and there is at least one.
    pub(super) fn new(name: &str, logs: Vec<Arc<Log>>, index_tail_bytes: u64) -> Result<Self> {
        let topic = Self {
            name: name.to_owned(),
            instance: log_id(&logs[0])? ^ logs.len() as u64,
            deferred_ends: logs.iter().map(|_| AtomicI64::new(0)).collect(),
            keys: OnceLock::new(),
            index_tail_bytes,
            quota: Quota::new(&logs),
            logs,
            signal: Signal::new(name),
            pins: Pins::default(),
            counters: GroupCounters::default(),
            unkeyed_sends: AtomicUsize::new(0),
            groups: OnceLock::new(),
        };
        // The files of an index must lose the keys of removed records, whether it is still searched or not.
        if has_keys(topic.kind()) || topic.logs.iter().any(|log| log.key_files().is_present()) {
            topic.key_index();
        }
        Ok(topic)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// In the order of their partitions. There is at least one.
    pub(crate) fn logs(&self) -> &[Arc<Log>] {
        &self.logs
    }

    /// The log that stands for the topic in what all its partitions share, such as the configuration.
    pub(crate) fn first_log(&self) -> &Arc<Log> {
        &self.logs[0]
    }

    /// An id that changes if the topic is re-created under the same name, or gets another partition count.
    pub(crate) fn instance(&self) -> u64 {
        self.instance
    }

    /// The signal that wakes the sessions that wait for the topic's records.
    pub(crate) fn signal(&self) -> &Arc<Signal> {
        &self.signal
    }

    pub(crate) fn counters(&self) -> &GroupCounters {
        &self.counters
    }

    pub(crate) fn pins(&self) -> &Pins {
        &self.pins
    }

    pub(crate) fn config(&self) -> Arc<LogConfig> {
        self.first_log().config()
    }

    /// `None` if it was never declared, such as a topic that the log API or a broker has written.
    pub(crate) fn kind(&self) -> Option<TopicKind> {
        self.config().kind()
    }

    /// Whether it is the internal topic that holds the sends for later.
    pub(crate) fn is_for_timers(&self) -> bool {
        self.name == timer::TOPIC
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.logs.iter().map(|log| log.size_bytes()).sum()
    }

    /// Sets space aside within the topic's own limit, after freeing what its kind allows. Fails with LOG_FULL.
    pub(crate) fn claim_space(&self, manager: &Manager, write: TopicWrite) -> Result<Claim<'_>> {
        self.quota.claim(manager, &self.logs, write)
    }

    /// As [`Self::claim_space`], if nothing must be freed.
    pub(crate) fn try_claim_space(&self, write: TopicWrite) -> Option<Claim<'_>> {
        self.quota.try_claim(&self.logs, write)
    }

    #[cfg(feature = "sim")]
    pub(crate) fn recount_quota(&self) {
        self.quota.recount(&self.logs);
    }

    /// Fails if the topic's own limit can never take a plain send of this size.
    pub(crate) fn check_fits(&self, bytes: u64) -> Result<()> {
        let write = TopicWrite {
            bytes,
            kind: WriteKind::Adds,
            backlog: Backlog::LARGEST,
            only_deletes: false,
        };
        quota::check_fits(&self.name, &self.config(), write)
    }

    /// The index of the log that stores a key, by Kafka's partitioner.
    pub(crate) fn log_index_of(&self, key: &[u8]) -> usize {
        lane_of(key, self.logs.len())
    }

    /// The index of the log for a send's records without a key. The logs take turns.
    pub(crate) fn next_unkeyed_log(&self) -> usize {
        self.unkeyed_sends.fetch_add(1, Relaxed) % self.logs.len()
    }

    /// Must precede the reply to a send that ends at `end` and is not synced.
    pub(crate) fn note_deferred(&self, log_index: usize, end: Offset) {
        self.deferred_ends[log_index].fetch_max(end.0, SeqCst);
    }

    /// The offset below which all sends to a log have returned, or could have. A lookup must see those.
    pub(crate) fn returned_below(&self, log_index: usize) -> Offset {
        let deferred = Offset(self.deferred_ends[log_index].load(SeqCst));
        deferred.max(self.logs[log_index].published().durable_offset())
    }

    /// Its key index, unless it is a queue or a ring.
    pub(crate) fn keys_if_any(&self) -> Option<&Arc<KeyIndex>> {
        has_keys(self.kind()).then(|| self.key_index())
    }

    /// Its key index, whatever its kind. The first call creates it.
    pub(crate) fn key_index(&self) -> &Arc<KeyIndex> {
        let create = || Arc::new(KeyIndex::new(&self.logs, self.index_tail_bytes, 0));
        self.keys.get_or_init(create)
    }

    /// The key index that needs upkeep, if it has one.
    pub(crate) fn existing_key_index(&self) -> Option<&Arc<KeyIndex>> {
        self.keys.get()
    }

    pub(crate) fn keys(&self) -> Result<&Arc<KeyIndex>> {
        self.keys_if_any().ok_or_else(|| {
            Error::invalid_argument(format!(
                "topic {} is a {}, and only a table or a history has get, scan and count",
                self.name,
                self.kind().unwrap_or(TopicKind::Queue)
            ))
        })
    }

    /// In a read-only store, catches up with what the owner has written to one of the logs.
    pub(crate) fn refresh(&self, log: &Log) -> Result<()> {
        if log.has_read_only_manager() {
            let end = log.end_offset();
            log.poll_owner(AsOf::Now)?;
            if log.end_offset() != end {
                self.signal.wake();
            }
        }
        Ok(())
    }

    /// Keeps the groups that are in memory, without knowing their type. They thus end exactly with this instance of the topic,
    /// and a later topic of its name cannot inherit them. Only the part `groups` calls this.
    pub(crate) fn groups<T: Any + Default + Send + Sync>(&self) -> &T {
        let groups = self.groups.get_or_init(|| Box::new(T::default()));
        groups
            .downcast_ref()
            .expect("the only caller asks for one type")
    }
}
