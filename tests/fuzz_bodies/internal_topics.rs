//! Offset commits and KRaft metadata. The manager has its own parsers for both, and must agree with the table-driven decoder
//! of `klog dump-log`, which other tests compare with Kafka.

use std::collections::BTreeMap;

use klog::SimFs;
use klog::unstable::config::Suspension;
use klog::unstable::format::partition_metadata;
use klog::unstable::format::schema::{Bytes, Json, Message, Reading, group, metadata};
use klog::unstable::inspect::Selection;
use klog::{
    ConfigEntry, ConfigSet, ConfigSource, CreateOptions, ErrorKind, Manager, Offset,
    TopicPartition, Uuid, WriteDurability,
};

use super::Choices;
use super::disk::{
    DIR, LOG_DIR, RECORDS, batch, log_of, open, partition, put, put_segment, with_length,
};

const TOPIC_ID: Uuid = Uuid([7; 16]);
const RECORDS_MAX: usize = 32;

/// The fields of a decoded message, by name. Null fields are absent.
#[derive(Default)]
struct Fields {
    name: String,
    ints: BTreeMap<String, i64>,
    texts: BTreeMap<String, String>,
    ids: BTreeMap<String, Uuid>,
}

impl Fields {
    fn decode(message: &'static Message, version: i16, bytes: &mut Bytes<'_>) -> Option<Self> {
        if !(message.lowest..=message.highest).contains(&version) {
            return None;
        }
        let mut fields = Self::default();
        let reading = Reading::new(message, version, version);
        reading.message(bytes, &mut fields).ok()?;
        Some(fields)
    }
}

impl Json for Fields {
    fn raw(&mut self, text: &str) {
        if text.starts_with(char::is_alphabetic) {
            text.clone_into(&mut self.name);
        }
    }

    fn int(&mut self, value: i64) {
        self.ints.insert(self.name.clone(), value);
    }

    fn string(&mut self, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes).into_owned();
        self.texts.insert(self.name.clone(), text);
    }

    fn uuid(&mut self, uuid: &[u8; 16]) {
        self.ids.insert(self.name.clone(), Uuid(*uuid));
    }

    fn binary(&mut self, _: &[u8]) {}

    fn float(&mut self, _: f64) {}
}

/// A disk with one log, which has a topic id.
fn disk_with_log() -> SimFs {
    let disk = SimFs::new();
    put_segment(&disk, LOG_DIR, 0);
    let content = partition_metadata::write(TOPIC_ID);
    put(&disk, &format!("{LOG_DIR}/partition.metadata"), &content);
    disk
}

/// Offset, commit time and metadata, by group and partition.
type Commits = BTreeMap<(String, TopicPartition), (i64, i64, String)>;

/// Applies a record of `__consumer_offsets`. Returns `None` if it is malformed.
fn replay_commit(commits: &mut Commits, key: &[u8], value: Option<&[u8]>) -> Option<()> {
    let mut bytes = Bytes::new(key);
    if !matches!(bytes.int16().ok()?, 0 | 1) {
        return Some(());
    }
    let key = Fields::decode(&group::OFFSET_COMMIT_KEY, 0, &mut bytes)?;
    let number = i32::try_from(key.ints["partition"]).unwrap();
    let place = (
        key.texts["group"].clone(),
        TopicPartition::new(&*key.texts["topic"], number),
    );
    commits.remove(&place);
    let Some(mut bytes) = value.map(Bytes::new) else {
        return Some(());
    };
    let value = Fields::decode(&group::OFFSET_COMMIT_VALUE, bytes.int16().ok()?, &mut bytes)?;
    let is_of_predecessor =
        place.1 == partition() && value.ids.get("topicId").is_some_and(|id| *id != TOPIC_ID);
    let (offset, time) = (value.ints["offset"], value.ints["commitTimestamp"]);
    if offset >= 0 && !is_of_predecessor {
        commits.insert(place, (offset, time, value.texts["metadata"].clone()));
    }
    Some(())
}

/// Input: a group name, then the keys and values of records. An empty value is a tombstone.
pub(super) fn offset_commit(data: &[u8]) {
    let mut choices = Choices(data);
    let group = String::from_utf8_lossy(choices.long_bytes());
    let disk = disk_with_log();
    let manager = open(&disk);
    let offsets = TopicPartition::new("__consumer_offsets", 0);
    let offsets = manager
        .get_or_create_log(&offsets, &CreateOptions::default())
        .unwrap();
    let (mut expected, mut is_intact) = (Commits::new(), true);
    for _ in 0..RECORDS_MAX {
        if choices.is_empty() {
            break;
        }
        let key = choices.long_bytes();
        let value = Some(choices.long_bytes()).filter(|value| !value.is_empty());
        offsets.append_one(Some(key), value).unwrap();
        is_intact &= replay_commit(&mut expected, key, value).is_some();
    }

    match manager.group_offsets(None) {
        Ok(rows) => {
            assert!(is_intact, "a malformed commit was not reported");
            let found = rows.into_iter().map(|row| {
                (
                    (row.group, row.partition),
                    (row.offset.0, row.commit_time.0, row.metadata),
                )
            });
            assert_eq!(found.collect::<Commits>(), expected);
        }
        Err(error) => assert!(
            !is_intact && error.kind() == ErrorKind::InvalidRecord,
            "{error:?}"
        ),
    }

    // A new commit is read back after a restart, whatever precedes it.
    let position = Offset(RECORDS - 1);
    let committed =
        manager.commit_offset(&log_of(&manager), &group, position, WriteDurability::Synced);
    if group.is_empty() {
        assert_eq!(committed.unwrap_err().kind(), ErrorKind::InvalidArgument);
        return;
    }
    committed.unwrap();
    manager.abandon();
    let manager = open(&disk.after_kill());
    assert_eq!(
        manager.committed_offset(&log_of(&manager), &group).unwrap(),
        Some(position)
    );
}

pub(super) fn commit_seeds() -> Vec<Vec<u8>> {
    let key = |kind: u8, group: &str, topic: &str| {
        let names = [group, topic].map(|name| with_length(name.as_bytes()));
        [&[0, kind], &*names.concat(), &[0; 4]].concat()
    };
    let (offset, epoch, time) = (2_i64.to_be_bytes(), [0xff; 4], 1234_i64.to_be_bytes());
    let note = with_length(b"note");
    let v1 = [&[0, 1][..], &offset, &note, &time, &time].concat();
    let v3 = [&[0, 3][..], &offset, &epoch, &note, &time].concat();
    let v4 = |tags: &[&[u8]]| {
        [
            &[0, 4][..],
            &offset,
            &epoch,
            &compact("note"),
            &time,
            &tags.concat(),
        ]
        .concat()
    };
    let seed = |group: &str, records: &[(Vec<u8>, Vec<u8>)]| {
        let fields = records.iter().flat_map(|(key, value)| [key, value]);
        let fields = fields.flat_map(|field| with_length(field));
        with_length(group.as_bytes())
            .into_iter()
            .chain(fields)
            .collect()
    };
    vec![
        seed("g", &[(key(1, "g", "a"), v3.clone())]),
        seed(
            "\u{e9}\t",
            &[(key(0, "g", "b"), v1), (key(2, "g", ""), vec![9])],
        ),
        seed("g", &[(key(1, "h", "a"), v3), (key(1, "h", "a"), vec![])]),
        seed("g", &[(key(1, "h", "a"), v4(&[&[1, 0, 16], &TOPIC_ID.0]))]),
        seed("g", &[(key(1, "h", "a"), v4(&[&[1, 0, 16], &[8; 16]]))]),
        // The id of another topic, after an unknown tag.
        seed(
            "g",
            &[(key(1, "h", "a"), v4(&[&[2, 5, 1, 0, 0, 16], &[8; 16]]))],
        ),
    ]
}

/// Encodes a short compact string.
fn compact(text: &str) -> Vec<u8> {
    [&[u8::try_from(text.len() + 1).unwrap()], text.as_bytes()].concat()
}

/// What metadata records say about the topic of the log.
#[derive(Clone, Default)]
struct Topic {
    /// The ids under which its name is registered. Kafka never writes more than one.
    ids: Vec<Uuid>,
    overrides: BTreeMap<String, String>,
    /// Whether there are broker keys, which may be invalid.
    has_broker_keys: bool,
}

/// Replays metadata records. Returns `None` if one is malformed or from a later version of Kafka.
fn replay_metadata(values: &[&[u8]]) -> Option<Topic> {
    let (mut committed, mut pending) = (Topic::default(), None);
    for value in values {
        let mut bytes = Bytes::new(value);
        let [frame, id, version] = [(); 3].map(|()| bytes.varint().ok());
        let (_, name, message) = metadata::RECORDS
            .iter()
            .find(|(known, ..)| frame == Some(1) && id == Some(i32::from(*known)))?;
        let fields = Fields::decode(message, version?.try_into().ok()?, &mut bytes)?;
        let text = |name: &str| fields.texts.get(name).map(String::as_str);
        let topic = pending.as_mut().unwrap_or(&mut committed);
        match *name {
            "BEGIN_TRANSACTION_RECORD" => pending = Some(committed.clone()),
            "END_TRANSACTION_RECORD" => committed = pending.take().unwrap_or(committed),
            "ABORT_TRANSACTION_RECORD" => pending = None,
            "TOPIC_RECORD" => {
                topic.ids.retain(|id| *id != fields.ids["topicId"]);
                topic
                    .ids
                    .extend((text("name") == Some("a")).then_some(fields.ids["topicId"]));
            }
            "REMOVE_TOPIC_RECORD" if topic.ids.contains(&fields.ids["topicId"]) => {
                topic.ids.retain(|id| *id != fields.ids["topicId"]);
                topic.overrides.clear();
            }
            "CONFIG_RECORD" => match (
                fields.ints["resourceType"],
                text("resourceName"),
                text("value"),
            ) {
                (2, Some("a"), Some(value)) => {
                    topic
                        .overrides
                        .insert(fields.texts["name"].clone(), value.to_owned());
                }
                (2, Some("a"), None) => {
                    topic.overrides.remove(&fields.texts["name"]);
                }
                (kind, ..) => topic.has_broker_keys |= kind == 4,
            },
            "FEATURE_LEVEL_RECORD"
                if text("name") == Some("metadata.version") && fields.ints["featureLevel"] > 33 =>
            {
                return None;
            }
            _ => {}
        }
    }
    Some(committed)
}

const METADATA_DIR: &str = "/data/__cluster_metadata-0";

/// A broker's directory with the first `split` records in a snapshot and the rest in the log. `flip` selects a bit to
/// corrupt in one of the two files.
fn broker_disk(values: &[&[u8]], split: usize, flip: Option<usize>) -> SimFs {
    let disk = disk_with_log();
    put(
        &disk,
        &format!("{DIR}/meta.properties"),
        b"version=1\nnode.id=1\ncluster.id=JgxuGe9URy-E-ceaL04lEw\n",
    );
    let batches = |base: i64, values: &[&[u8]]| -> Vec<u8> {
        let numbered = (base..).zip(values);
        numbered
            .flat_map(|(offset, value)| batch(offset, None, value, false))
            .collect()
    };
    let end = i64::try_from(split).unwrap();
    let mut files = vec![(format!("{end:020}.log"), batches(end, &values[split..]))];
    if split > 0 {
        let footer = batch(end, Some(&[0, 0, 0, 4]), &[0, 0, 0], true);
        let snapshot = [batches(0, &values[..split]), footer].concat();
        files.push((format!("{end:020}-0000000001.checkpoint"), snapshot));
    }
    let total: usize = files.iter().map(|(_, content)| content.len()).sum();
    let mut bytes = files.iter_mut().flat_map(|(_, content)| content);
    if let Some(bit) = flip
        && let Some(byte) = bytes.nth(bit / 8 % total.max(1))
    {
        *byte ^= 1 << (bit % 8);
    }
    for (name, content) in files {
        put(&disk, &format!("{METADATA_DIR}/{name}"), &content);
    }
    disk
}

/// The log's configuration, or `None` if the manager does not trust the metadata for it.
fn trusted_config(manager: &Manager) -> Option<Vec<ConfigEntry>> {
    let config = log_of(manager).config();
    let is_default = |entry: &ConfigEntry| entry.source == ConfigSource::Default;
    let age = config.entry("retention.ms").unwrap();
    if age.suspended == Some(Suspension::NoMetadata) {
        assert!(config.entries().iter().all(is_default));
        return None;
    }
    Some(config.entries())
}

/// Input: the number of records in the snapshot, a bit to corrupt, `quorum-state`, then the values of records.
pub(super) fn cluster_metadata(data: &[u8]) {
    let mut choices = Choices(data);
    let (split, flip) = (choices.u8(), u16::from_be_bytes(choices.array()));
    let quorum_state = choices.long_bytes();
    let mut values = Vec::new();
    while !choices.is_empty() && values.len() < RECORDS_MAX {
        values.push(choices.long_bytes());
    }
    let split = usize::from(split) % (values.len() + 1);
    let found = trusted_config(&open(&broker_disk(&values, split, None)));

    let Some(topic) = replay_metadata(&values).filter(|topic| topic.ids.contains(&TOPIC_ID)) else {
        assert_eq!(found, None, "the metadata does not describe the log");
        return;
    };
    if topic.ids.len() > 1 {
        return;
    }
    let mut expected = ConfigSet::topic();
    let mut overrides = topic.overrides.iter();
    if overrides.all(|(key, value)| expected.set(key, value).is_ok()) && !topic.has_broker_keys {
        for entry in found.as_ref().expect("valid metadata is used") {
            let is_set = topic.overrides.contains_key(entry.key);
            assert_eq!(entry.source == ConfigSource::Topic, is_set, "{entry}");
            if is_set {
                assert_eq!(
                    expected.get(entry.key).unwrap().as_ref(),
                    Some(&entry.value)
                );
            }
        }
    }

    // A corrupt file may make the metadata unusable, but never yields another configuration.
    let disk = broker_disk(&values, split, Some(flip.into()));
    let path = format!("{METADATA_DIR}/quorum-state");
    put(&disk, &path, quorum_state);
    let verdict = Selection::in_dir(DIR.as_ref(), None).verify(&disk).unwrap();
    let is_reported = verdict
        .flaws
        .iter()
        .any(|flaw| flaw.path.as_os_str() == &*path);
    if quorum_state == QUORUM_STATE {
        assert!(!is_reported);
    } else if !quorum_state.trim_ascii().ends_with(b"}") {
        assert!(is_reported, "a torn quorum-state was not reported");
    }
    let corrupted = trusted_config(&open(&disk));
    assert!(corrupted.is_none() || corrupted == found, "{corrupted:?}");
}

const QUORUM_STATE: &[u8] = br#"{"leaderId":1,"leaderEpoch":2,"votedId":-1,"data_version":0}"#;

pub(super) fn cluster_seeds() -> Vec<Vec<u8>> {
    // The frame version, the type, version 0, the fields, and no tags.
    let record = |kind: u8, fields: &[&[u8]]| [&[1, kind, 0], &*fields.concat(), &[0]].concat();
    let topic = record(2, &[&compact("a"), &TOPIC_ID.0]);
    let config = |kind: u8, resource: &str, key: &str, value: Option<&str>| {
        let value = value.map_or(vec![0], compact);
        record(4, &[&[kind], &compact(resource), &compact(key), &value])
    };
    let age = |value| config(2, "a", "retention.ms", value);
    let policy = config(2, "a", "cleanup.policy", Some("compact,delete"));
    let node = [2, 0, 0, 0, 1];
    let partition = record(3, &[&[0; 4], &TOPIC_ID.0, &node, &node, &[1, 1], &[0; 12]]);
    let new_replicas = [&[1, 5, 0, 0, 0, 0, 0][..], &TOPIC_ID.0, &[1, 2, 5], &node].concat();
    let level = record(12, &[&compact("metadata.version"), &[0, 33]]);
    let [begin, end, abort] = [23, 24, 25].map(|kind| record(kind, &[]));
    let remove = record(9, &[&TOPIC_ID.0]);
    let broker = |id| config(4, id, "log.retention.ms", Some("5000"));
    let seed = |split: u8, values: &[&Vec<u8>]| {
        let values = values.iter().flat_map(|value| with_length(value));
        [split, 2, 99]
            .into_iter()
            .chain(with_length(QUORUM_STATE))
            .chain(values)
            .collect()
    };
    vec![
        seed(0, &[&topic, &age(Some("1000"))]),
        seed(2, &[&level, &topic, &partition, &new_replicas, &policy]),
        seed(2, &[&topic, &age(Some("1000")), &age(None), &policy]),
        seed(
            1,
            &[
                &topic,
                &begin,
                &age(Some("-1")),
                &end,
                &begin,
                &policy,
                &abort,
            ],
        ),
        seed(
            3,
            &[&topic, &policy, &remove, &topic, &begin, &age(Some("1"))],
        ),
        seed(0, &[&topic, &broker("1"), &broker("")]),
    ]
}
