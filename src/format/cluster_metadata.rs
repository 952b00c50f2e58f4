//! Replays KRaft metadata records into the topics and configurations that they describe.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::schema::{self, Bytes, Thrown, metadata};
use super::uuid::Uuid;
use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

/// The level of `metadata.version` 4.4-IV2, the last of Kafka 4.4.
const METADATA_VERSION_MAX: i16 = 33;
const FRAME_VERSION: i32 = 1;
const REPLICAS_TAG: i32 = 2;
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;

/// Keys and values by resource name.
pub(crate) type Configs = BTreeMap<String, BTreeMap<String, String>>;

/// The part of a cluster's metadata that configures logs. It has no `Debug`, because broker keys can hold secrets.
#[derive(Default)]
pub(crate) struct ClusterMetadata {
    pub(crate) topics: HashMap<Uuid, String>,
    pub(crate) partition_counts: HashMap<Uuid, i32>,
    /// The node ids of the registered brokers.
    pub(crate) brokers: BTreeSet<i32>,
    pub(crate) topic_configs: Configs,
    /// By node id. The empty name holds the cluster-wide defaults.
    pub(crate) broker_configs: Configs,
    /// The one partition whose replicas are tracked. A large cluster has too many to hold all.
    pub(crate) watched: Option<TopicPartition>,
    /// The node ids of its replicas.
    pub(crate) replicas: Vec<i32>,
    /// The node whose partitions are tracked.
    pub(crate) node: Option<i32>,
    /// The partitions that have a replica on it, by topic id, each with the number of its replicas.
    pub(crate) hosted: HashMap<Uuid, BTreeMap<i32, usize>>,
    /// The records of an open metadata transaction, which take effect at its end.
    transaction: Option<Vec<Change>>,
}

enum Change {
    Topic(String, Uuid),
    RemoveTopic(Uuid),
    Broker(i32),
    RemoveBroker(i32),
    Config {
        kind: i8,
        resource: String,
        key: String,
        value: Option<String>,
    },
    Replicas(Uuid, i32, Vec<i32>),
    Begin,
    End,
    Abort,
}

impl ClusterMetadata {
    /// Applies the value of one record. Fails if the record is malformed or of an unknown type or version.
    pub(crate) fn replay(&mut self, value: &[u8]) -> Result<()> {
        let change = decode(value).map_err(|thrown| {
            let what = thrown
                .message
                .as_deref()
                .unwrap_or("the record is truncated");
            Error::new(ErrorKind::CorruptState, what)
        })?;
        if let Some(change) = change {
            self.apply(change);
        }
        Ok(())
    }

    fn apply(&mut self, change: Change) {
        match (change, &mut self.transaction) {
            (Change::Begin, open) => *open = Some(Vec::new()),
            (Change::Abort, open) => *open = None,
            (Change::End, open) => {
                for change in open.take().unwrap_or_default() {
                    self.apply(change);
                }
            }
            (change, Some(open)) => open.push(change),
            (Change::Topic(name, id), None) => {
                self.topics.insert(id, name);
            }
            (Change::Replicas(id, index, replicas), None) => {
                let is_watched = |watched: &TopicPartition| {
                    watched.partition == index
                        && self
                            .topics
                            .get(&id)
                            .is_some_and(|name| **name == *watched.topic)
                };
                if self.node.is_some_and(|node| replicas.contains(&node)) {
                    let hosted = self.hosted.entry(id).or_default();
                    hosted.insert(index, replicas.len());
                } else if let Some(hosted) = self.hosted.get_mut(&id) {
                    hosted.remove(&index);
                }
                if self.watched.as_ref().is_some_and(is_watched) {
                    self.replicas = replicas;
                }
                let count = self.partition_counts.entry(id).or_default();
                *count = index.saturating_add(1).max(*count);
            }
            (Change::Broker(id), None) => {
                self.brokers.insert(id);
            }
            (Change::RemoveBroker(id), None) => {
                self.brokers.remove(&id);
            }
            (Change::RemoveTopic(id), None) => {
                self.partition_counts.remove(&id);
                self.hosted.remove(&id);
                if let Some(name) = self.topics.remove(&id) {
                    self.topic_configs.remove(&name);
                }
            }
            (
                Change::Config {
                    kind,
                    resource,
                    key,
                    value,
                },
                None,
            ) => {
                let configs = match kind {
                    TOPIC_RESOURCE => self.topic_configs.entry(resource).or_default(),
                    BROKER_RESOURCE => self.broker_configs.entry(resource).or_default(),
                    _ => return,
                };
                match value {
                    Some(value) => configs.insert(key, value),
                    None => configs.remove(&key),
                };
            }
        }
    }
}

fn decode(value: &[u8]) -> std::result::Result<Option<Change>, Thrown> {
    let mut bytes = Bytes::new(value);
    let (frame, id, version) = (bytes.varint()?, bytes.varint()?, bytes.varint()?);
    let known = metadata::RECORDS
        .iter()
        .find_map(|&(known, name, message)| {
            let version = i16::try_from(version).ok()?;
            let has_version = (message.lowest..=message.highest).contains(&version);
            (frame == FRAME_VERSION && i32::from(known) == id && has_version)
                .then_some((name, message, version))
        });
    let Some((name, message, version)) = known else {
        return Err(Thrown::runtime(format!(
            "unknown record: frame version {frame}, type {id}, version {version}"
        )));
    };
    let body = value.get(bytes.position()..).unwrap_or_default();
    schema::check(message, body, version, version)?;
    Ok(Some(match name {
        "TOPIC_RECORD" => Change::Topic(text(&mut bytes)?.unwrap_or_default(), Uuid(bytes.uuid()?)),
        "REMOVE_TOPIC_RECORD" => Change::RemoveTopic(Uuid(bytes.uuid()?)),
        "REGISTER_BROKER_RECORD" => Change::Broker(bytes.int32()?),
        "UNREGISTER_BROKER_RECORD" => Change::RemoveBroker(bytes.int32()?),
        "CONFIG_RECORD" => Change::Config {
            kind: bytes.int8()?,
            resource: text(&mut bytes)?.unwrap_or_default(),
            key: text(&mut bytes)?.unwrap_or_default(),
            value: text(&mut bytes)?,
        },
        "PARTITION_RECORD" | "PARTITION_CHANGE_RECORD" => {
            let (index, id) = (bytes.int32()?, Uuid(bytes.uuid()?));
            if name == "PARTITION_CHANGE_RECORD" && !seek_tag(&mut bytes, REPLICAS_TAG)? {
                return Ok(None);
            }
            let replicas = (1..bytes.varint()?)
                .map(|_| bytes.int32())
                .collect::<std::result::Result<Vec<_>, _>>()?;
            // Null means unchanged.
            if replicas.is_empty() {
                return Ok(None);
            }
            Change::Replicas(id, index, replicas)
        }
        "BEGIN_TRANSACTION_RECORD" => Change::Begin,
        "END_TRANSACTION_RECORD" => Change::End,
        "ABORT_TRANSACTION_RECORD" => Change::Abort,
        "FEATURE_LEVEL_RECORD" => {
            let (feature, level) = (text(&mut bytes)?, bytes.int16()?);
            if feature.as_deref() == Some("metadata.version") && level > METADATA_VERSION_MAX {
                return Err(Thrown::runtime(format!(
                    "unknown metadata.version {level}, expected at most {METADATA_VERSION_MAX}"
                )));
            }
            return Ok(None);
        }
        _ => return Ok(None),
    }))
}

/// Advances from the start of the tagged fields to the value of one. Returns whether it is present.
fn seek_tag(bytes: &mut Bytes<'_>, wanted: i32) -> std::result::Result<bool, Thrown> {
    for _ in 0..bytes.tag_count()? {
        let (tag, len) = (bytes.varint()?, bytes.varint()?);
        if tag == wanted {
            return Ok(true);
        }
        bytes.slice(len)?;
    }
    Ok(false)
}

/// A compact nullable string.
fn text(bytes: &mut Bytes<'_>) -> std::result::Result<Option<String>, Thrown> {
    let len = bytes.varint()?.wrapping_sub(1);
    if len < 0 {
        return Ok(None);
    }
    Ok(Some(
        String::from_utf8_lossy(bytes.slice(len)?).into_owned(),
    ))
}
