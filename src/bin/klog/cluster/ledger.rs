//! The progress topic: how far each source was pushed, and which pusher may continue.
//!
//! It is compacted, so progress never expires. Values are JSON with a `version`. The key `SOURCE` holds the claim of
//! the latest pusher, and `SOURCE LOG TARGET` holds a [`Progress`]. Keys that start with `SOURCE store` hold the
//! [state](super::state) of a store. Other records are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use klog::unstable::format::uuid::Uuid;
use klog::{Error, ErrorKind, FileSystem, Offset, RealFs, Result, TimestampMs, TopicPartition};
use rdkafka::message::{BorrowedMessage, Message};
use serde_json::{Value, json};

use crate::cluster::client::{Client, Event, POLL};
use crate::cluster::fault::{Fault, Outcome, Stopwatch};
use crate::cluster::fingerprint::Fingerprint;
use crate::cluster::lineage::{End, Lineage};
use crate::cluster::new_topic;
use crate::cluster::state::{self, Parts, State};
use crate::output::terminal::warn_once;

const VERSION: i64 = 1;
/// How long the open transaction of a killed pusher can hide later records: its timeout and the broker's check interval.
pub(crate) const BLOCKED_MAX: Duration = Duration::from_secs(75);
/// With small segments, a progress topic holds fewer obsolete records than this.
const OBSOLETE_MAX: usize = 50_000;

/// How far one log was pushed to one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) log_id: Option<String>,
    /// Every committed record before this offset was sent.
    pub(crate) next: Offset,
    /// The last of them.
    pub(crate) last: Option<Fingerprint>,
    /// The leader epoch of that record.
    pub(crate) epoch: Option<i32>,
    /// The writer of the offset before `next`.
    pub(crate) writer: Option<Uuid>,
    /// The offset after the last record in the cluster.
    pub(crate) target_next: i64,
    /// The id of the cluster's topic.
    pub(crate) target_id: Option<Uuid>,
    /// When the log last had no unsent record, or else when its first push began.
    pub(crate) complete_at: Option<TimestampMs>,
    /// Present for the log of a store. klog 0.5.0 has it only with states.
    pub(crate) lineage: Option<Lineage>,
}

/// The key of a [`Progress`].
pub(crate) fn progress_key(source: &str, log: impl std::fmt::Display, target: &str) -> String {
    format!("{source} {log} {target}")
}

impl Progress {
    /// That of a log of which nothing was sent.
    pub(crate) fn new(log_id: Option<String>, next: Offset) -> Self {
        Self {
            log_id,
            next,
            last: None,
            epoch: None,
            writer: None,
            target_next: 0,
            target_id: None,
            complete_at: None,
            lineage: None,
        }
    }

    /// The cluster's offsets that may have records of the log.
    pub(crate) fn target_range(&self) -> Range<i64> {
        let floor = self.lineage.as_ref().map_or(0, |lineage| lineage.floor);
        floor..self.target_next.max(floor)
    }

    /// `place` is the host and path of the source.
    pub(crate) fn encode(&self, place: &str) -> String {
        let last = self.last.map(
            |last| json!({"offset": last.offset.0, "timestamp": last.timestamp, "hash": last.hash}),
        );
        let mut value = json!({"version": VERSION, "place": place, "log_id": self.log_id, "next": self.next.0, "last": last, "target_next": self.target_next});
        for (key, id) in [("target_id", self.target_id), ("writer", self.writer)] {
            if let Some(id) = id {
                value[key] = id.to_string().into();
            }
        }
        if let Some(epoch) = self.epoch {
            value["epoch"] = epoch.into();
        }
        if let Some(time) = self.complete_at {
            value["complete_at"] = time.0.into();
        }
        if let Some(lineage) = &self.lineage {
            value["lineage"] = lineage.encode(self.target_range().end);
        }
        value.to_string()
    }

    fn decode(value: &Value) -> Option<(Self, String)> {
        let last = match &value["last"] {
            Value::Null => None,
            last => Some(Fingerprint {
                offset: Offset(last["offset"].as_i64()?),
                timestamp: last["timestamp"].as_i64()?,
                hash: last["hash"].as_u64()?,
            }),
        };
        let id = |key: &str| value[key].as_str().map(Uuid::parse).transpose().ok();
        let progress = Self {
            log_id: value["log_id"].as_str().map(str::to_owned),
            next: Offset(value["next"].as_i64()?),
            last,
            target_next: value["target_next"].as_i64()?,
            target_id: id("target_id")?,
            epoch: value["epoch"]
                .as_i64()
                .map(i32::try_from)
                .transpose()
                .ok()?,
            writer: id("writer")?,
            complete_at: value["complete_at"].as_i64().map(TimestampMs),
            lineage: Lineage::decode(&value["lineage"], value["target_next"].as_i64()?),
        };
        Some((progress, value["place"].as_str()?.to_owned()))
    }
}

/// The latest pusher of a source.
pub(crate) struct Claim {
    /// Its place and a random id.
    pusher: String,
    /// Whether it uses no transactions, and has fenced its predecessor that did.
    pub(crate) is_plain: bool,
}

impl Claim {
    pub(crate) fn place(&self) -> &str {
        self.pusher.rsplit_once(' ').map_or("", |(place, _)| place)
    }
}

/// The host and path of a directory.
pub(crate) fn place_of(dir: &Path) -> Result<String> {
    let host = hostname::get().unwrap_or_default();
    let path = RealFs.canonicalize(dir)?;
    Ok(format!("{}:{}", host.display(), path.display()))
}

/// Identifies a process in its claim.
pub(crate) fn claim_id(place: &str) -> Result<String> {
    Ok(format!("{place} {}", Uuid::random()?))
}

pub(crate) fn encode_claim(pusher: &str, is_plain: bool) -> String {
    let mut value = json!({"version": VERSION, "pusher": pusher});
    if is_plain {
        value["transactional"] = false.into();
    }
    value.to_string()
}

/// Why the latest record of a key is not used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unreadable {
    Foreign,
    LaterVersion,
}

/// The progress of one log, with the parts of its key.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) source: &'a str,
    pub(crate) log: &'a str,
    pub(crate) target: &'a str,
    pub(crate) place: &'a str,
    pub(crate) progress: &'a Progress,
}

/// The latest value of each key.
#[derive(Default)]
pub(crate) struct Ledger {
    claims: BTreeMap<String, Claim>,
    progress: BTreeMap<String, (Progress, String)>,
    unreadable: BTreeMap<String, Unreadable>,
    /// By source.
    states: BTreeMap<String, Parts>,
    /// The sources that have records after another producer's open transaction.
    unconfirmed: BTreeSet<String>,
    records: usize,
}

impl Ledger {
    /// Reads the committed records with `reader`. An open transaction hides the later ones from it, so `client` reads those,
    /// except for the progress in that transaction.
    pub(crate) fn read(
        client: &Client,
        reader: &Client,
        partition: &TopicPartition,
    ) -> Outcome<Self> {
        let (mut ledger, end) = (Self::default(), client.range(partition)?.1);
        let (start, stable) = reader.range(partition)?;
        if start < stable {
            reader.scan(partition, rdkafka::Offset::Beginning, |record| {
                // A marker precedes `stable`, so the scan may reach the first record of a later transaction. Half of one is no progress.
                if record.offset() < stable {
                    ledger.replay(record);
                }
                Ok(record.offset() + 1 < stable)
            })?;
        }
        if stable < end {
            let mut blocker = None;
            client.scan(partition, rdkafka::Offset::Offset(stable), |record| {
                let key = String::from_utf8_lossy(record.key().unwrap_or_default());
                let source = key.split(' ').next().unwrap_or_default();
                if blocker.get_or_insert_with(|| source.to_owned()) != source {
                    ledger.unconfirmed.insert(source.to_owned());
                    ledger.replay(record);
                } else if key == source {
                    ledger.replay(record);
                }
                Ok(record.offset() + 1 < end)
            })?;
        }
        Ok(ledger)
    }

    /// Reads up to the pusher's own claim, which proves that nothing committed before it was missed.
    pub(crate) fn read_to(
        client: &Client,
        partition: &TopicPartition,
        claim_offset: i64,
    ) -> Outcome<Self> {
        client.assign(&[(partition, rdkafka::Offset::Beginning)])?;
        let (mut ledger, mut idle) = (Self::default(), Stopwatch::start());
        while idle.elapsed() < client.timeout + BLOCKED_MAX {
            if let Event::Record(record) = client.poll(POLL)? {
                ledger.replay(&record);
                if record.offset() >= claim_offset {
                    return Ok(ledger);
                }
                idle = Stopwatch::start();
            }
        }
        Err(Fault::Transient(format!(
            "timed out reading {partition}; an open transaction may block it"
        )))
    }

    pub(crate) fn replay(&mut self, record: &BorrowedMessage<'_>) {
        self.records += 1;
        let key = String::from_utf8_lossy(record.key().unwrap_or_default());
        if self.apply(&key, record.payload()) == Err(Unreadable::Foreign) {
            warn_once(
                "foreign progress",
                format_args!(
                    "offset {} of {} is not a progress record, and is ignored; only klog push should write to that topic",
                    record.offset(),
                    record.topic()
                ),
            );
        }
    }

    pub(crate) fn apply(
        &mut self,
        key: &str,
        value: Option<&[u8]>,
    ) -> std::result::Result<(), Unreadable> {
        if let Some((source, part)) = key.split_once(' ')
            && part.split(' ').next() == Some(state::HEAD)
        {
            let parts = self.states.entry(source.to_owned()).or_default();
            match value {
                Some(value) => parts.insert(part.to_owned(), String::from_utf8_lossy(value).into()),
                None => parts.remove(part),
            };
            return Ok(());
        }
        self.unreadable.remove(key);
        let Some(value) = value else {
            self.claims.remove(key);
            self.progress.remove(key);
            return Ok(());
        };
        let value = serde_json::from_slice::<Value>(value).unwrap_or_default();
        let why = match (value["version"].as_i64(), value["pusher"].as_str()) {
            (Some(VERSION..), Some(pusher)) => {
                let claim = Claim {
                    pusher: pusher.to_owned(),
                    is_plain: value["transactional"] == false,
                };
                self.claims.insert(key.to_owned(), claim);
                return Ok(());
            }
            (Some(VERSION), None) => match Progress::decode(&value) {
                Some(progress) => {
                    self.progress.insert(key.to_owned(), progress);
                    return Ok(());
                }
                None => Unreadable::Foreign,
            },
            (Some(VERSION..), None) => Unreadable::LaterVersion,
            _ => Unreadable::Foreign,
        };
        self.unreadable.insert(key.to_owned(), why);
        Err(why)
    }

    /// The latest readable progress of a key, and the place that it was pushed from.
    pub(crate) fn progress(&self, key: &str) -> Option<(&Progress, &str)> {
        self.progress
            .get(key)
            .map(|(progress, place)| (progress, &**place))
    }

    /// The parts of a source's state.
    pub(crate) fn state_of(&self, source: &str) -> Parts {
        self.states.get(source).cloned().unwrap_or_default()
    }

    /// A source's state, if it has one that can be read.
    pub(crate) fn latest_state(&self, source: &str) -> Option<State> {
        State::decode(self.states.get(source)?).ok()
    }

    /// The first part of a source's state, if it has one.
    pub(crate) fn head_of(&self, source: &str) -> Option<&str> {
        self.states
            .get(source)?
            .get(state::HEAD)
            .map(String::as_str)
    }

    /// The other sources that feed a partition of the topic with `id`, each with the offsets that may have its records.
    pub(crate) fn others_in(
        &self,
        source: &str,
        target: &TopicPartition,
        id: Option<Uuid>,
    ) -> Vec<(&str, Range<i64>)> {
        let suffix = format!("-{}", target.partition);
        let feeds = |entry: &Entry<'_>| {
            let is_same_topic = id.zip(entry.progress.target_id).is_none_or(|(a, b)| a == b);
            entry.source != source
                && entry.target == &*target.topic
                && entry.log.ends_with(&suffix)
                && is_same_topic
        };
        let offsets = |progress: &Progress| match &progress.lineage {
            Some(lineage) if lineage.end == End::Open => lineage.began..i64::MAX,
            Some(lineage) => lineage.began..progress.target_next,
            None => 0..progress.target_next,
        };
        let others = self
            .entries()
            .filter(feeds)
            .map(|entry| (entry.source, offsets(entry.progress)));
        others.filter(|(_, offsets)| !offsets.is_empty()).collect()
    }

    /// Takes the progress of all sources but `source` from a `newer` ledger.
    pub(crate) fn update_others(&mut self, source: &str, newer: Self) {
        let is_other = |(key, _): &(String, _)| key.split(' ').next() != Some(source);
        self.progress
            .extend(newer.progress.into_iter().filter(is_other));
    }

    pub(crate) fn unreadable(&self, key: &str) -> Option<Unreadable> {
        self.unreadable.get(key).copied()
    }

    /// Whether the latest records of `source` may be uncommitted.
    pub(crate) fn is_unconfirmed(&self, source: &str) -> bool {
        self.unconfirmed.contains(source)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.progress.iter().filter_map(|(key, (progress, place))| {
            let (source, rest) = key.split_once(' ')?;
            let (log, target) = rest.rsplit_once(' ')?;
            Some(Entry {
                source,
                log,
                target,
                place,
                progress,
            })
        })
    }

    /// The topics that `source` has pushed to.
    pub(crate) fn targets_of(&self, source: &str) -> BTreeSet<&str> {
        let own = self.entries().filter(|entry| entry.source == source);
        own.map(|entry| entry.target).collect()
    }

    /// The topics to which another source than `source` has sent records.
    pub(crate) fn targets_of_others(&self, source: &str) -> BTreeSet<&str> {
        let others = self
            .entries()
            .filter(|entry| entry.source != source && entry.progress.last.is_some());
        others.map(|entry| entry.target).collect()
    }

    pub(crate) fn claim(&self, source: &str) -> Option<&Claim> {
        self.claims.get(source)
    }

    /// Fails if another pusher has claimed the source since `pusher` did.
    pub(crate) fn check_claim(&self, source: &str, pusher: &str) -> Result<()> {
        match self.claim(source).filter(|latest| latest.pusher != pusher) {
            Some(Claim { pusher: other, .. }) => Err(Error::new(
                ErrorKind::ProducerFenced,
                format!("fenced: another klog push ({other}) has taken over the source {source}"),
            )),
            None => Ok(()),
        }
    }

    /// Warns of a topic that an earlier release or an operator created with large segments.
    pub(crate) fn warn_if_bloated(&self, topic: &str) {
        let parts: usize = self.states.values().map(Parts::len).sum();
        if self.records > OBSOLETE_MAX + 4 * (self.progress.len() + self.claims.len() + parts) {
            warn_once(
                "bloated progress",
                format_args!(
                    "each start reads the {} records of {topic}, most of them obsolete. To keep it small, run: kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic {topic} --add-config {}",
                    self.records,
                    new_topic::joined(&new_topic::of_progress()[0])
                ),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_read_and_written_and_later_versions_are_refused() {
        let (mut ledger, stored) = (
            Ledger::default(),
            include_str!("../../../../tests/data/push-progress-v1.txt"),
        );
        for (key, value) in stored.lines().filter_map(|line| line.split_once('\t')) {
            ledger.apply(key, Some(value.as_bytes())).unwrap();
            let later = value.replace("\"version\":1", "\"version\":2");
            if key.contains(' ') {
                assert_eq!(
                    ledger.apply("k", Some(later.as_bytes())),
                    Err(Unreadable::LaterVersion)
                );
                assert_eq!(
                    ledger.apply("k", Some(&value.as_bytes()[1..])),
                    Err(Unreadable::Foreign)
                );
            }
        }
        assert!(ledger.progress("k").is_none());
        let progress = ledger.progress("shop orders-0 all").unwrap().0;
        assert_eq!((progress.next, progress.target_next), (Offset(12), 40));
        assert!(
            stored.contains(&progress.encode("host:/data"))
                && stored.contains(&encode_claim("a", false))
        );
        let with_id = ledger.progress("shop orders-1 all").unwrap().0;
        assert_eq!(
            [progress, with_id].map(|progress| progress.target_id),
            [None, Some(Uuid([0xff; 16]))]
        );
        assert!(stored.contains(&with_id.encode("host:/data")));
        let with_writer = ledger.progress("shop orders-2 all").unwrap().0;
        assert_eq!(
            (with_writer.epoch, with_writer.writer),
            (Some(7), Some(Uuid([0xff; 16])))
        );
        assert!(stored.contains(&with_writer.encode("host:/data")));
        let with_time = ledger.progress("shop orders-3 all").unwrap().0;
        assert_eq!(with_time.complete_at, Some(TimestampMs(1_767_000_000_001)));
        assert!(stored.contains(&with_time.encode("host:/data")));
        let of_store = ledger.progress("shop orders-4 all").unwrap().0;
        assert_eq!(of_store.target_range(), 7..40);
        assert!(stored.contains(&of_store.encode("host:/data")));
        let claims = ["shop", "till"].map(|source| ledger.claim(source).unwrap());
        assert_eq!(claims.map(|claim| claim.is_plain), [false, true]);
        assert_eq!(claims[1].place(), "host:/my data");
        assert!(stored.contains(&encode_claim("host:/my data b", true)));
        assert!(
            ledger.check_claim("shop", "a").is_ok() && ledger.check_claim("shop", "b").is_err()
        );
    }
}
