//! Finds out whether the log directories belong to a Kafka broker, and reads the configuration of its topics from its KRaft metadata log.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use super::metadata_log;
use crate::config::{BrokerConfig, DynamicDefaults, Provenance, TopicOverrides};
use crate::error::{Error, ErrorKind, Result};
use crate::format::cluster_metadata::ClusterMetadata;
use crate::format::names::{CLUSTER_METADATA_TOPIC, REMOTE_INDEX_CACHE};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::uuid::Uuid;
use crate::format::{meta_properties, partition_metadata};
use crate::io::{FileSystem, exists, read_file};
use crate::types::TopicPartition;

/// What a broker's metadata says about `__consumer_offsets`.
#[derive(Clone, Copy, Debug)]
pub(in crate::manager) struct BrokerOffsets {
    pub(in crate::manager) partitions: i32,
    /// Whether the cluster has other brokers, which may hold replicas.
    pub(in crate::manager) is_shared: bool,
}

/// What the broker that owns some log directories knows about a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BrokerTopic {
    /// No broker owns them, or its metadata has no such topic.
    None,
    /// The broker's metadata cannot be read, for this reason.
    Unknown(String),
    /// The cluster has the topic.
    #[non_exhaustive]
    Known {
        /// Its number of partitions.
        partitions: i32,
        /// Whether the cluster has other brokers, which may hold replicas.
        is_shared: bool,
    },
}

impl BrokerTopic {
    /// Fails if the cluster gives `topic` more partitions than the `local` ones, so that a key may be on another broker.
    pub fn check_is_local(&self, topic: &str, local: usize) -> Result<()> {
        match *self {
            Self::Known { partitions, .. }
                if usize::try_from(partitions).is_ok_and(|all| all > local) =>
            {
                let text = format!(
                    "topic {topic} has {partitions} partitions in the cluster, not {local}; name all log directories, or one partition"
                );
                Err(Error::new(ErrorKind::InvalidPartitions, text))
            }
            _ => Ok(()),
        }
    }
}

/// The signs of a broker in a set of log directories, and its metadata.
#[derive(Debug)]
pub(crate) struct BrokerView {
    metadata: Metadata,
    /// The number of replicas of each partition of this broker. A crash can leave a defect at the end of the metadata log, so this has
    /// what precedes one.
    replica_counts: BTreeMap<TopicPartition, usize>,
    /// The directory of the metadata log, if one was found.
    metadata_dir: Option<PathBuf>,
    /// Whether a log directory holds `remote-log-index-cache`, which is a sign of tiered storage.
    has_remote_cache: bool,
    /// The first failure to find out whether a broker's file exists.
    failure: Option<Error>,
}

#[derive(Debug)]
enum Metadata {
    /// There is neither a metadata log nor a `meta.properties`.
    NoBroker,
    /// A directory has a `meta.properties`, but no metadata log was found.
    Absent,
    /// The metadata log was found, but cannot be read or is incomplete.
    Unusable(Error),
    Intact {
        /// The id and the overrides of each topic, by name.
        topics: HashMap<String, (Uuid, Result<TopicOverrides>)>,
        /// The topic defaults that were set for the cluster or for this broker at run time.
        defaults: DynamicDefaults,
        partition_counts: HashMap<Uuid, i32>,
        is_shared: bool,
    },
}

impl BrokerView {
    /// Looks for signs of a broker in `dirs`, and reads its metadata log. That log may be in `metadata.log.dir`, in `dirs`, or in the first
    /// of `log.dirs`. A failure is recorded in the result.
    pub(crate) fn read(fs: &dyn FileSystem, dirs: &[PathBuf], config: &BrokerConfig) -> Self {
        // A path that cannot be examined is assumed to exist, and the first such error is kept.
        let failure = OnceCell::new();
        let is_there = |path: &PathBuf| {
            exists(fs, path).unwrap_or_else(|e| {
                failure.get_or_init(|| e);
                true
            })
        };
        let any_holds = |name: &str| dirs.iter().any(|dir| is_there(&dir.join(name)));
        let is_formatted = any_holds(meta_properties::FILE);
        let mut first_log_dir = None;
        if is_formatted {
            first_log_dir = config.log_dirs.iter().flatten().next();
        }
        let candidates = config
            .metadata_log_dir
            .iter()
            .chain(dirs)
            .chain(first_log_dir);
        let found = candidates
            .map(|dir| dir.join(format!("{CLUSTER_METADATA_TOPIC}-0")))
            .find(is_there);
        let mut replica_counts = BTreeMap::new();
        let metadata = match &found {
            Some(path) => {
                let (mut cluster, mut outcome) = read_for_node(fs, dirs, path);
                if outcome.is_err() {
                    // One retry, because a live broker may have been appending, or deleting a snapshot.
                    (cluster, outcome) = read_for_node(fs, dirs, path);
                }
                replica_counts = hosted(&cluster);
                let parsed = outcome.and_then(|()| parse(&cluster));
                parsed.unwrap_or_else(|e| Metadata::Unusable(e.context(path.display())))
            }
            None if is_formatted => Metadata::Absent,
            None => Metadata::NoBroker,
        };
        Self {
            metadata,
            replica_counts,
            metadata_dir: found,
            has_remote_cache: any_holds(REMOTE_INDEX_CACHE),
            failure: failure.into_inner(),
        }
    }

    /// The other nodes that hold a replica of the partition, or `None` if the metadata does not say.
    pub(crate) fn other_replicas(
        &self,
        fs: &dyn FileSystem,
        dirs: &[PathBuf],
        partition: &TopicPartition,
    ) -> Option<Vec<i32>> {
        let own = node_id(fs, dirs)?;
        let mut metadata = ClusterMetadata::default();
        metadata.watched = Some(partition.clone());
        metadata_log::read(fs, self.metadata_dir.as_ref()?, &mut metadata).ok()?;
        let replicas = metadata.replicas;
        (!replicas.is_empty()).then(|| replicas.into_iter().filter(|node| *node != own).collect())
    }

    /// Whether another broker has a replica of the partition. That is assumed if a defect in the metadata hides the answer.
    pub(super) fn is_replicated(&self, partition: &TopicPartition) -> bool {
        match self.replica_counts.get(partition) {
            Some(replicas) => *replicas > 1,
            // After a failure the metadata log is only assumed to exist, and the logs may be no broker's at all.
            None => matches!(self.metadata, Metadata::Unusable(_)) && self.failure.is_none(),
        }
    }

    /// The partitions that the metadata log in `dir` assigns to the broker whose log directories are `dirs`. Empty if it cannot be read.
    pub(crate) fn assigned(
        fs: &dyn FileSystem,
        dirs: &[PathBuf],
        dir: &Path,
    ) -> Vec<TopicPartition> {
        match read_for_node(fs, dirs, dir) {
            (metadata, Ok(())) => hosted(&metadata).into_keys().collect(),
            (_, Err(_)) => Vec::new(),
        }
    }

    /// Whether the log in `partition_dir` is tiered: its topic's configuration says so or, where that is unknown, a log
    /// directory holds `remote-log-index-cache`. For an open log, see `LogConfig::tiered`.
    pub(crate) fn is_tiered(&self, fs: &dyn FileSystem, partition_dir: &Path, topic: &str) -> bool {
        match self.provenance(topic, self.topic_id(fs, partition_dir), false) {
            Provenance::Broker(overrides, _) => overrides
                .get("remote.storage.enable")
                .is_some_and(|on| on == "true"),
            _ => self.has_remote_cache,
        }
    }

    pub(super) fn has_remote_cache(&self) -> bool {
        self.has_remote_cache
    }

    pub(in crate::manager) fn failure(&self) -> Option<&Error> {
        self.failure.as_ref()
    }

    /// What the metadata says about `__consumer_offsets`, if it has that topic.
    pub(super) fn offsets(&self) -> Option<BrokerOffsets> {
        match self.topic(OFFSETS_TOPIC) {
            BrokerTopic::Known {
                partitions,
                is_shared,
            } if partitions > 0 => Some(BrokerOffsets {
                partitions,
                is_shared,
            }),
            _ => None,
        }
    }

    pub(crate) fn topic(&self, topic: &str) -> BrokerTopic {
        match &self.metadata {
            Metadata::NoBroker => BrokerTopic::None,
            Metadata::Absent | Metadata::Unusable(_) => {
                BrokerTopic::Unknown(self.explain_mismatch(topic, None))
            }
            Metadata::Intact {
                topics,
                partition_counts,
                is_shared,
                ..
            } => match topics.get(topic) {
                Some((id, _)) => BrokerTopic::Known {
                    partitions: partition_counts.get(id).copied().unwrap_or(0),
                    is_shared: *is_shared,
                },
                None => BrokerTopic::None,
            },
        }
    }

    /// Reads a log's topic id, if there is metadata to compare it with.
    pub(super) fn topic_id(&self, fs: &dyn FileSystem, partition_dir: &Path) -> Option<Uuid> {
        if matches!(self.metadata, Metadata::NoBroker | Metadata::Absent) {
            return None;
        }
        let content = read_file(fs, &partition_dir.join(partition_metadata::FILE)).ok()??;
        partition_metadata::parse(&content).ok()
    }

    /// Whose log this is, which decides where its configuration comes from. `is_created` says that klog created the log.
    pub(super) fn provenance(
        &self,
        topic: &str,
        topic_id: Option<Uuid>,
        is_created: bool,
    ) -> Provenance<'_> {
        match &self.metadata {
            Metadata::NoBroker | Metadata::Absent if is_created => Provenance::Created,
            Metadata::NoBroker => Provenance::Found,
            Metadata::Absent => Provenance::MetadataAbsent,
            // A broker never takes over a log without a topic id.
            Metadata::Unusable(_) if is_created && topic_id.is_none() => Provenance::Created,
            Metadata::Unusable(_) => Provenance::MetadataDisagrees,
            Metadata::Intact {
                topics, defaults, ..
            } => match topics.get(topic) {
                Some((id, Ok(overrides))) if topic_id == Some(*id) => {
                    Provenance::Broker(overrides, defaults)
                }
                None if is_created => Provenance::Created,
                _ => Provenance::MetadataDisagrees,
            },
        }
    }

    /// Explains why the metadata does not describe a log of this topic.
    pub(super) fn explain_mismatch(&self, topic: &str, topic_id: Option<Uuid>) -> String {
        match &self.metadata {
            Metadata::NoBroker | Metadata::Absent => format!(
                "the broker's {CLUSTER_METADATA_TOPIC}-0 was not found (set metadata.log.dir if it is elsewhere)"
            ),
            Metadata::Unusable(error) => format!("cannot use the broker's metadata: {error}"),
            Metadata::Intact { topics, .. } => match topics.get(topic) {
                None => format!("the broker's metadata has no topic {topic}"),
                Some((_, Err(error))) => {
                    format!("cannot use the broker's metadata for topic {topic}: {error}")
                }
                Some((id, Ok(_))) => format!(
                    "topic {topic} has the id {id} in the broker's metadata, but its log has {}",
                    topic_id.map_or_else(|| "none".to_owned(), |id| id.to_string())
                ),
            },
        }
    }
}

/// The first `node.id` in a `meta.properties` of `dirs`.
fn node_id(fs: &dyn FileSystem, dirs: &[PathBuf]) -> Option<i32> {
    dirs.iter().find_map(|dir| {
        let content = read_file(fs, &dir.join(meta_properties::FILE)).ok()??;
        meta_properties::parse(&content).ok()?.node_id
    })
}

/// Reads the metadata log in `dir` up to any defect, with the partitions of the broker whose log directories are `dirs`.
fn read_for_node(
    fs: &dyn FileSystem,
    dirs: &[PathBuf],
    dir: &Path,
) -> (ClusterMetadata, Result<()>) {
    let mut metadata = ClusterMetadata::default();
    metadata.node = node_id(fs, dirs);
    let outcome = metadata_log::read(fs, dir, &mut metadata);
    (metadata, outcome)
}

/// The partitions of the broker for which `metadata` was read, each with the number of its replicas.
fn hosted(metadata: &ClusterMetadata) -> BTreeMap<TopicPartition, usize> {
    let mut found = BTreeMap::new();
    for (id, topic) in &metadata.topics {
        for (index, replicas) in metadata.hosted.get(id).into_iter().flatten() {
            found.insert(TopicPartition::new(topic.as_str(), *index), *replicas);
        }
    }
    found
}

/// Extracts the topics' overrides, and the dynamic defaults of the broker for which `metadata` was read.
fn parse(metadata: &ClusterMetadata) -> Result<Metadata> {
    let (brokers, node_id) = (&metadata.broker_configs, metadata.node);
    if node_id.is_none() && brokers.keys().any(|name| !name.is_empty()) {
        return Err(Error::new(
            ErrorKind::CorruptState,
            "it has keys for single brokers, but no meta.properties states this broker's node.id",
        ));
    }
    // A broker's own keys are stored under its id, and those of the whole cluster under the empty name.
    let own = node_id.and_then(|id| brokers.get(&id.to_string()));
    let defaults = DynamicDefaults::parse(
        own.into_iter().flatten(),
        brokers.get("").into_iter().flatten(),
    )?;
    let overrides = |topic: &str| {
        let mut overrides = TopicOverrides::default();
        // Like a broker, ignore the keys that later versions removed.
        for (key, value) in metadata.topic_configs.get(topic).into_iter().flatten() {
            overrides.set_recorded(key, value)?;
        }
        Ok(overrides)
    };
    let topics = metadata
        .topics
        .iter()
        .map(|(id, name)| (name.clone(), (*id, overrides(name))));
    let counts = metadata.partition_counts.iter();
    Ok(Metadata::Intact {
        partition_counts: counts.map(|(id, count)| (*id, *count)).collect(),
        is_shared: metadata.brokers.len() > 1,
        topics: topics.collect(),
        defaults,
    })
}
