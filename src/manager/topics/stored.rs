//! The stored configuration of every topic, assembled from the `klog.properties` of its partitions.
//!
//! Each partition holds a full copy, so the configuration moves, is copied and is deleted with the logs. The settings have a random id, and
//! a *revision* that rises with each change. A crash can interrupt a change between two partitions: the highest revision wins, and the
//! other files are then rewritten.
//!
//! A new log's file has a provisional name until its first flush (`is_new`), and may be incomplete after power loss.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;

use super::broker::{BrokerOffsets, BrokerTopic, BrokerView};
use crate::config::{
    LogConfig, LogFacts, Provenance, Purpose, Resolved, TopicOverrides, TopicSettings,
};
use crate::error::{Error, ErrorKind, Result};
use crate::format::log_properties::{self, FILE, LogProperties, RemovedTombstones, StoredTopic};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::uuid::Uuid;
use crate::io::FileSystem;
use crate::log::PropertiesFile;
use crate::types::{TimestampMs, TopicPartition};

/// The random id of the log in `partition_dir`, or `None` if klog did not create the log.
pub fn stored_log_id(fs: &dyn FileSystem, partition_dir: &Path) -> Result<Option<Uuid>> {
    let Some(file) = PropertiesFile::read(fs, partition_dir)? else {
        return Ok(None);
    };
    match log_properties::parse(&file.content) {
        Ok(properties) => Ok(properties.log_id),
        Err(_) if file.is_new => Ok(None),
        Err(e) => Err(e
            .context(partition_dir.display())
            .in_file(&partition_dir.join(FILE))),
    }
}

/// Every topic that has a partition in the log directories.
#[derive(Debug)]
pub(crate) struct StoredTopics {
    broker: BrokerView,
    by_name: HashMap<String, Topic>,
}

/// One topic: its settings, and the state of each partition's file.
#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    /// The newest settings of any partition, with their id and revision. `None` if no partition stores any.
    stored: Option<StoredTopic>,
    /// Whether partitions hold different settings, and nothing says which are newer.
    has_conflict: bool,
    /// Whether this program has opened one of its logs.
    pub(super) is_opened: bool,
    /// The partitions, by number.
    members: BTreeMap<i32, Member>,
    /// The last configuration resolved, which partitions share.
    shared: Option<Arc<LogConfig>>,
}

/// One partition of a topic: what its `klog.properties` says, or must say.
#[derive(Clone, Debug)]
struct Member {
    log_id: Option<Uuid>,
    is_replica: bool,
    removed_tombstones: Option<RemovedTombstones>,
    topic_id: Option<Uuid>,
    file: FileState,
}

impl Member {
    fn file_content(&self, topic: Option<&StoredTopic>) -> Vec<u8> {
        log_properties::write(&LogProperties {
            log_id: self.log_id,
            is_replica: self.is_replica,
            removed_tombstones: self.removed_tombstones,
            topic: topic.cloned(),
        })
    }
}

/// What is known about a partition's `klog.properties` on disk.
#[derive(Clone, Debug)]
enum FileState {
    /// The file holds the topic's settings with this id and revision. `None` if it holds no settings, or does not exist.
    Holds(Option<(Uuid, u64)>),
    /// It must be written, whatever it holds.
    Stale,
    /// It could not be read. It is left unchanged, and protects the log from deletion.
    Unreadable(Box<Error>),
}

/// Stands in for settings that cannot be read. Any real revision replaces it.
fn placeholder() -> StoredTopic {
    StoredTopic {
        id: Uuid::ZERO,
        revision: 0,
        settings: TopicSettings::lost(),
    }
}

/// The id and the revision of the settings.
fn version(stored: Option<&StoredTopic>) -> Option<(Uuid, u64)> {
    stored.map(|stored| (stored.id, stored.revision))
}

impl Topic {
    /// Takes the settings of one partition into account. The higher revision wins. Different settings conflict if neither is newer.
    fn merge(&mut self, found: StoredTopic) {
        match &self.stored {
            _ if self.has_conflict => {}
            // Revision 0 is the placeholder, which conflicts with nothing. Revisions can be compared only under the same id.
            Some(known)
                if known.revision.min(found.revision) > 0
                    && known.settings != found.settings
                    && (known.id != found.id || known.revision == found.revision) =>
            {
                self.has_conflict = true;
                self.stored = Some(placeholder());
            }
            Some(known) if known.revision >= found.revision => {}
            _ => self.stored = Some(found),
        }
    }

    /// Whether the settings are the [`placeholder`].
    fn is_lost(&self) -> bool {
        self.stored
            .as_ref()
            .is_some_and(|stored| stored.revision == 0)
    }

    pub(super) fn settings(&self) -> TopicSettings {
        self.stored
            .as_ref()
            .map(|stored| stored.settings.clone())
            .unwrap_or_default()
    }

    /// The settings after a replacement of all overrides.
    pub(super) fn replaced(&self, overrides: &TopicOverrides, config: &Resolved) -> TopicSettings {
        self.settings().replaced(overrides, &config.topic_defaults)
    }

    /// Makes `settings` the topic's, in memory. Corrupt and conflicting files may be overwritten from now on.
    pub(super) fn set_settings(&mut self, settings: TopicSettings) -> Result<()> {
        if self.is_lost() || settings != self.settings() {
            let (id, revision) = match version(self.stored.as_ref()) {
                Some((id, revision @ 1..)) => (id, revision.saturating_add(1)),
                _ => (Uuid::random()?, 1),
            };
            self.stored = Some(StoredTopic {
                id,
                revision,
                settings,
            });
        }
        self.has_conflict = false;
        for member in self.members.values_mut() {
            if matches!(&member.file, FileState::Unreadable(e) if e.kind() == ErrorKind::CorruptState)
            {
                member.file = FileState::Stale;
            }
        }
        Ok(())
    }

    /// Fails if a partition's file must not be overwritten: it is from a later release, or could not be read.
    pub(super) fn check_replaceable(&self) -> Result<()> {
        for member in self.members.values() {
            if let FileState::Unreadable(e) = &member.file
                && e.kind() != ErrorKind::CorruptState
            {
                return Err((**e).clone());
            }
        }
        Ok(())
    }
}

impl StoredTopics {
    pub(crate) fn new(broker: BrokerView) -> Self {
        Self {
            broker,
            by_name: HashMap::new(),
        }
    }

    pub(super) fn broker_offsets(&self) -> Option<BrokerOffsets> {
        self.broker.offsets()
    }

    /// Whether the partition is a broker's, and another broker has a replica of it.
    pub(crate) fn is_replicated_by_broker(&self, partition: &TopicPartition) -> bool {
        self.broker.is_replicated(partition) && self.facts(partition).provenance.is_brokers()
    }

    pub(super) fn broker_topic(&self, topic: &str) -> BrokerTopic {
        self.broker.topic(topic)
    }

    pub(super) fn get_mut(&mut self, topic: &str) -> Option<&mut Topic> {
        self.by_name.get_mut(topic)
    }

    /// Reads the `klog.properties` in `dir`, and adds its partition. If the file cannot be used, the partition gets the placeholder
    /// settings, and `Self::problem` reports why.
    pub(crate) fn read(&mut self, fs: &dyn FileSystem, partition: &TopicPartition, dir: &Path) {
        let lost = |log_id| LogProperties {
            log_id,
            topic: Some(placeholder()),
            ..LogProperties::default()
        };
        let unreadable = |e: Error, log_id| {
            let error = e.context(format_args!("cannot use {}", dir.join(FILE).display()));
            (lost(log_id), FileState::Unreadable(Box::new(error)))
        };
        let (properties, file) = match PropertiesFile::read(fs, dir) {
            Ok(None) => (LogProperties::default(), FileState::Holds(None)),
            Ok(Some(file)) => match log_properties::parse(&file.content) {
                Ok(properties) if file.is_new => (properties, FileState::Stale),
                Ok(properties) => {
                    let holds = version(properties.topic.as_ref());
                    (properties, FileState::Holds(holds))
                }
                // A power cut came before the log's first flush.
                Err(e) if file.is_new && e.kind() == ErrorKind::CorruptState => {
                    (lost(Uuid::random().ok()), FileState::Stale)
                }
                // The log id and the replica mark are rescued from a corrupt file if possible. Committed offsets name the id, so the file
                // that replaces this one must keep it.
                Err(e) if e.kind() == ErrorKind::CorruptState => {
                    let (mut properties, state) =
                        unreadable(e, log_properties::salvage_log_id(&file.content));
                    properties.is_replica = log_properties::salvage_is_replica(&file.content);
                    (properties, state)
                }
                Err(e) => unreadable(e, None),
            },
            Err(e) => unreadable(e, None),
        };
        let member = Member {
            log_id: properties.log_id,
            is_replica: properties.is_replica,
            removed_tombstones: properties.removed_tombstones,
            topic_id: self.broker.topic_id(fs, dir),
            file,
        };
        let topic = self.by_name.entry(partition.topic.to_string()).or_default();
        topic.members.insert(partition.partition, member);
        if let Some(found) = properties.topic {
            topic.merge(found);
        }
    }

    /// Whether reading the partition in `dir` again would change nothing: its files match what is in memory, including the topic's
    /// settings.
    pub(super) fn is_current(
        &self,
        fs: &dyn FileSystem,
        partition: &TopicPartition,
        dir: &Path,
    ) -> bool {
        let topic = self.by_name.get(&*partition.topic);
        let member = topic.and_then(|topic| topic.members.get(&partition.partition));
        let (Some(topic), Some(member), Ok(Some(file))) =
            (topic, member, PropertiesFile::read(fs, dir))
        else {
            return false;
        };
        let is_same_state = if file.is_new {
            matches!(member.file, FileState::Stale)
        } else {
            matches!(member.file, FileState::Holds(held) if held == version(topic.stored.as_ref()))
        };
        is_same_state
            && log_properties::parse(&file.content)
                .is_ok_and(|found| found.topic == topic.stored && found.log_id == member.log_id)
            && member.topic_id == self.broker.topic_id(fs, dir)
    }

    /// Adds a partition that klog creates, and returns the content of its file. A topic's first partition stores
    /// `initial`.
    pub(super) fn create(
        &mut self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        is_replica: bool,
        initial: TopicSettings,
    ) -> Result<Vec<u8>> {
        let log_id = Some(Uuid::random()?);
        let topic = self.by_name.entry(partition.topic.to_string()).or_default();
        if let Some(stored) = &topic.stored
            && let Some(count) = stored.settings.declared.map(|declared| declared.partitions)
            && partition.partition.unsigned_abs() >= count
        {
            let text = format!(
                "a store has declared topic {} with {count} partitions; use one of those, or another topic",
                partition.topic
            );
            return Err(Error::new(ErrorKind::InvalidPartitions, text));
        }
        if topic.members.is_empty() {
            topic.set_settings(initial)?;
        }
        let member = Member {
            log_id,
            is_replica,
            removed_tombstones: None,
            topic_id,
            file: FileState::Holds(version(topic.stored.as_ref())),
        };
        let content = member.file_content(topic.stored.as_ref());
        topic.members.insert(partition.partition, member);
        Ok(content)
    }

    pub(crate) fn is_replica(&self, partition: &TopicPartition) -> bool {
        self.member(partition)
            .is_some_and(|(_, member)| member.is_replica)
    }

    /// Marks a partition as a replica because its directory's list of replicas names it. Does nothing if the partition has a readable
    /// `klog.properties` with a log id, because that file then decides.
    pub(crate) fn take_listed_replica(&mut self, partition: &TopicPartition) {
        let lacks_file = self.member(partition).is_some_and(|(_, member)| {
            member.log_id.is_none() || matches!(member.file, FileState::Unreadable(_))
        });
        if lacks_file {
            self.set_replica(partition, true);
        }
    }

    /// Sets or clears a partition's replica mark, in memory. No file is created or repaired for this, but the next one that is written has
    /// the mark.
    pub(super) fn set_replica(&mut self, partition: &TopicPartition, is_replica: bool) {
        let Some(topic) = self.get_mut(&partition.topic) else {
            return;
        };
        let is_lost = topic.is_lost();
        if let Some(member) = topic.members.get_mut(&partition.partition) {
            let has_file = matches!(member.file, FileState::Holds(held) if held.is_some() || member.log_id.is_some());
            if has_file && !is_lost && member.is_replica != is_replica {
                member.file = FileState::Stale;
            }
            member.is_replica = is_replica;
        }
    }

    /// Records that compaction is about to remove tombstones. Returns what the log's file must say from now on.
    pub(super) fn note_removed_tombstones(
        &mut self,
        partition: &TopicPartition,
        mut removed: RemovedTombstones,
    ) -> Option<RemovedTombstones> {
        let topic = self.get_mut(&partition.topic)?;
        let member = topic.members.get_mut(&partition.partition)?;
        // No value may move backwards, and the times must be later than those of the earlier removal.
        if let Some(earlier) = member.removed_tombstones {
            removed.last_offset = removed.last_offset.max(earlier.last_offset);
            removed.time = removed.time.max(earlier.first_later_time());
            if let Some(gone_at) = &mut removed.values_gone_at {
                let earliest = match earlier.values_gone_at {
                    Some(time) => TimestampMs(time.0.saturating_add(1)),
                    // The values of an erasure were readable until now.
                    None => removed.time,
                };
                *gone_at = earliest.max(*gone_at);
            }
        }
        member.removed_tombstones = Some(removed);
        if matches!(member.file, FileState::Holds(_)) {
            member.file = FileState::Stale;
        }
        Some(removed)
    }

    /// Removes a partition. Returns whether it was the topic's last.
    pub(super) fn remove(&mut self, partition: &TopicPartition) -> bool {
        let Some(topic) = self.get_mut(&partition.topic) else {
            return false;
        };
        topic.members.remove(&partition.partition);
        topic.members.is_empty() && self.by_name.remove(&*partition.topic).is_some()
    }

    /// Removes a topic with all its partitions.
    pub(super) fn remove_topic(&mut self, name: &str) {
        self.by_name.remove(name);
    }

    /// Fails if a lack of file descriptors prevented reading the partition's file. The caller can then try again. If the log were loaded
    /// without its configuration instead, retention and compaction would skip it.
    pub(super) fn check_descriptors(&self, partition: &TopicPartition) -> Result<()> {
        match self.member(partition).map(|(_, member)| &member.file) {
            Some(FileState::Unreadable(e)) if e.kind() == ErrorKind::NoFiles => Err((**e).clone()),
            _ => Ok(()),
        }
    }

    /// Whether an I/O error prevented reading the partition's file.
    pub(super) fn is_unread(&self, partition: &TopicPartition) -> bool {
        let member = self.member(partition);
        member.is_some_and(
            |(_, member)| matches!(&member.file, FileState::Unreadable(e) if e.is_io()),
        )
    }

    /// Replaces a topic's stored overrides, in memory, with those that the program passed.
    pub(crate) fn accept_passed(&mut self, name: &str, config: &Resolved) -> Result<()> {
        if config.purpose() == Purpose::Program
            && let Some(topic) = self.get_mut(name)
            && let Some(passed) = config.overrides_for(name)
        {
            topic.set_settings(topic.replaced(passed, config))?;
        }
        Ok(())
    }

    /// Returns the topic's settings with `keys` as the manager keys, if that change must be stored. Returns `None` if the topic already has
    /// these keys, if this program has not opened it, if klog has neither created nor configured it, or if its settings cannot be read.
    pub(super) fn with_manager_keys(
        &self,
        name: &str,
        keys: TopicOverrides,
    ) -> Option<TopicSettings> {
        let topic = self.by_name.get(name).filter(|topic| topic.is_opened)?;
        let stored = topic
            .stored
            .as_ref()
            .map(|stored| &stored.settings.manager_keys);
        if stored.map_or(keys.is_empty(), |stored| *stored == keys) {
            return None;
        }
        let belongs_to_klog =
            stored.is_some() || topic.members.values().any(|member| member.log_id.is_some());
        let is_intact = |member: &Member| !matches!(member.file, FileState::Unreadable(_));
        if !belongs_to_klog || topic.is_lost() || !topic.members.values().all(is_intact) {
            return None;
        }
        Some(TopicSettings {
            manager_keys: keys,
            ..topic.settings()
        })
    }

    fn member(&self, partition: &TopicPartition) -> Option<(&Topic, &Member)> {
        let topic = self.by_name.get(&*partition.topic)?;
        Some((topic, topic.members.get(&partition.partition)?))
    }

    /// What the effective configuration of a partition depends on, apart from the manager's own configuration.
    pub(super) fn facts<'a>(&'a self, partition: &'a TopicPartition) -> LogFacts<'a> {
        let (topic, member) = self.member(partition).unzip();
        let topic_id = member.and_then(|member| member.topic_id);
        let is_created = member.is_some_and(|member| member.log_id.is_some());
        LogFacts {
            topic: &partition.topic,
            provenance: self
                .broker
                .provenance(&partition.topic, topic_id, is_created),
            stored: topic
                .and_then(|topic| topic.stored.as_ref())
                .map(|stored| &stored.settings),
            is_unreadable: topic.is_some_and(|topic| topic.has_conflict)
                || member.is_some_and(|member| matches!(member.file, FileState::Unreadable(_))),
            has_remote_cache: self.broker.has_remote_cache(),
        }
    }

    /// The effective configuration of a partition.
    pub(crate) fn config(
        &mut self,
        partition: &TopicPartition,
        config: &Resolved,
    ) -> Arc<LogConfig> {
        let effective = config.effective(&self.facts(partition));
        let Some(topic) = self.get_mut(&partition.topic) else {
            return Arc::new(effective);
        };
        match &mut topic.shared {
            Some(shared) if **shared == effective => Arc::clone(shared),
            shared => Arc::clone(shared.insert(Arc::new(effective))),
        }
    }

    /// Returns the new content for a partition's file, if the file is out of date and may be rewritten. The file counts as up to date from
    /// now on, so the caller must store the content.
    pub(super) fn take_update(&mut self, partition: &TopicPartition) -> Option<Vec<u8>> {
        let facts = self.facts(partition);
        if facts.is_unreadable || matches!(facts.provenance, Provenance::Broker(..)) {
            return None;
        }
        let topic = self.get_mut(&partition.topic)?;
        let (current, is_lost) = (version(topic.stored.as_ref()), topic.is_lost());
        let member = topic.members.get_mut(&partition.partition)?;
        // A placeholder is not copied into the files of other partitions, because the file that caused it may be readable again next time.
        if matches!(member.file, FileState::Holds(held) if held == current || is_lost) {
            return None;
        }
        member.file = FileState::Holds(current);
        Some(member.file_content(topic.stored.as_ref()))
    }

    /// Why a partition's configuration is not fully known, and what follows from that.
    pub(crate) fn problem(&self, partition: &TopicPartition) -> Option<String> {
        const REMEDY: &str = "nothing is deleted until the topic's configuration is stated again";
        let (topic, member) = self.member(partition)?;
        match (self.facts(partition).provenance, &member.file) {
            (Provenance::Broker(..), _) => None,
            (_, FileState::Unreadable(e)) if &*partition.topic == OFFSETS_TOPIC => Some(format!(
                "{e}; the log is compacted with its built-in settings"
            )),
            (_, FileState::Unreadable(e)) if e.kind() == ErrorKind::CorruptState => {
                Some(format!("{e}; {REMEDY}"))
            }
            (_, FileState::Unreadable(e)) => Some(format!("{e}; nothing is deleted from this log")),
            _ if topic.has_conflict => Some(format!(
                "the partitions of {} have conflicting {FILE} files; {REMEDY}",
                partition.topic
            )),
            (Provenance::MetadataAbsent | Provenance::MetadataDisagrees, _) => Some(format!(
                "{}; only limits stated for a topic apply",
                self.broker
                    .explain_mismatch(&partition.topic, member.topic_id)
            )),
            (Provenance::Created | Provenance::Found, _) => None,
        }
    }
}
