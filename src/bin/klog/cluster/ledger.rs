//! The progress topic: how far each source was pushed, and which pusher may continue.
//!
//! It is compacted, so progress never expires. Values are JSON with a `version`. The key `SOURCE` holds the claim of
//! the latest pusher, and `SOURCE LOG TARGET` holds a [`Progress`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klog::error::{Error, ErrorKind, Result};
use klog::format::uuid::Uuid;
use klog::types::{Offset, TopicPartition};
use rdkafka::message::{BorrowedMessage, Message};
use serde_json::{Value, json};

use super::client::{Client, Event, POLL};
use super::fault::{Fault, Outcome, Stopwatch};
use super::fingerprint::Fingerprint;

const VERSION: i64 = 1;
/// How long the open transaction of a killed pusher can hide later records: its timeout and the broker's check interval.
const BLOCKED_MAX: Duration = Duration::from_secs(75);

/// How far one log was pushed to one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) log_id: Option<String>,
    /// Every committed record before this offset was sent.
    pub(super) next: Offset,
    /// The last of them.
    pub(super) last: Option<Fingerprint>,
    /// The leader epoch of that record.
    pub(super) epoch: Option<i32>,
    /// The writer of the offset before `next`.
    pub(super) writer: Option<Uuid>,
    /// The offset after the last record in the cluster.
    pub(super) target_next: i64,
    /// The id of the cluster's topic.
    pub(super) target_id: Option<Uuid>,
}

impl Progress {
    /// `place` is the host and path of the source.
    pub(super) fn encode(&self, place: &str) -> String {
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
        };
        Some((progress, value["place"].as_str()?.to_owned()))
    }
}

pub(super) fn encode_claim(pusher: &str) -> String {
    json!({"version": VERSION, "pusher": pusher}).to_string()
}

/// The latest value of each key.
#[derive(Default)]
pub(super) struct Ledger {
    claims: BTreeMap<String, String>,
    progress: BTreeMap<String, (Progress, String)>,
}

impl Ledger {
    /// Reads all that `client` can see now.
    pub(super) fn read(client: &Client, partition: &TopicPartition) -> Outcome<Self> {
        let (mut ledger, (start, end)) = (Self::default(), client.range(partition)?);
        if start < end {
            client.scan(partition, rdkafka::Offset::Beginning, |record| {
                ledger.replay(record)?;
                Ok(record.offset() + 1 < end)
            })?;
        }
        Ok(ledger)
    }

    /// Reads up to the pusher's own claim, which proves that nothing committed before it was missed.
    pub(super) fn read_to(
        client: &Client,
        partition: &TopicPartition,
        claim_offset: i64,
    ) -> Outcome<Self> {
        client.assign(&[(partition, rdkafka::Offset::Beginning)])?;
        let (mut ledger, mut idle) = (Self::default(), Stopwatch::start());
        while idle.elapsed() < client.timeout + BLOCKED_MAX {
            if let Event::Record(record) = client.poll(POLL)? {
                ledger.replay(&record)?;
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

    pub(super) fn replay(&mut self, record: &BorrowedMessage<'_>) -> Result<()> {
        self.apply(record.key().unwrap_or_default(), record.payload()).ok_or_else(|| {
            let text = format!("offset {} of {} is not a progress record of version {VERSION}; upgrade klog, or check --progress-topic", record.offset(), record.topic());
            Error::new(ErrorKind::CorruptState, text)
        })
    }

    fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        let key = String::from_utf8_lossy(key).into_owned();
        let Some(value) = value else {
            self.claims.remove(&key);
            self.progress.remove(&key);
            return Some(());
        };
        let value = serde_json::from_slice::<Value>(value)
            .ok()
            .filter(|value| value["version"] == VERSION)?;
        if let Some(pusher) = value["pusher"].as_str() {
            self.claims.insert(key, pusher.to_owned());
        } else {
            self.progress.insert(key, Progress::decode(&value)?);
        }
        Some(())
    }

    pub(super) fn progress(&self, key: &str) -> Option<&Progress> {
        self.progress.get(key).map(|(progress, _)| progress)
    }

    /// The source, the target topic and the progress of everything that was pushed.
    fn entries(&self) -> impl Iterator<Item = (&str, &str, &Progress)> {
        self.progress.iter().filter_map(|(key, (progress, _))| {
            Some((key.split_once(' ')?.0, key.rsplit_once(' ')?.1, progress))
        })
    }

    /// The topics that `source` has pushed to.
    pub(super) fn targets_of(&self, source: &str) -> BTreeSet<&str> {
        let own = self.entries().filter(|entry| entry.0 == source);
        own.map(|(_, target, _)| target).collect()
    }

    /// The topics to which another source than `source` has sent records.
    pub(super) fn targets_of_others(&self, source: &str) -> BTreeSet<&str> {
        let others = self
            .entries()
            .filter(|(other, _, progress)| *other != source && progress.last.is_some());
        others.map(|(_, target, _)| target).collect()
    }

    /// A source that has sent records of this log to `target`.
    pub(super) fn sender_of(&self, log_id: &str, target: &str) -> Option<&str> {
        let found = self.entries().find(|(_, topic, progress)| {
            *topic == target
                && progress.last.is_some()
                && progress.log_id.as_deref() == Some(log_id)
        });
        found.map(|(source, ..)| source)
    }

    /// Fails if another pusher has claimed the source since `pusher` did.
    pub(super) fn check_claim(&self, source: &str, pusher: &str) -> Result<()> {
        match self.claims.get(source).filter(|latest| *latest != pusher) {
            Some(other) => Err(Error::new(
                ErrorKind::ProducerFenced,
                format!("fenced: another klog push ({other}) has taken over the source {source}"),
            )),
            None => Ok(()),
        }
    }

    /// Finds the source under which a directory was pushed. Log ids survive a move, and the place survives re-creation.
    pub(super) fn source_of(
        &self,
        log_ids: &BTreeSet<&String>,
        place: &str,
    ) -> Result<Option<String>> {
        let mut by_match = BTreeMap::<_, BTreeSet<_>>::new();
        for (key, (progress, known_place)) in &self.progress {
            let has_log = progress
                .log_id
                .as_ref()
                .is_some_and(|id| log_ids.contains(id));
            if has_log || known_place == place {
                by_match
                    .entry((has_log, known_place == place))
                    .or_default()
                    .extend(key.split(' ').next());
            }
        }
        let best = by_match.into_values().next_back().unwrap_or_default();
        if best.len() > 1 {
            return Err(Error::invalid_argument(format!(
                "these logs were pushed as the sources {best:?}; choose one with --source"
            )));
        }
        Ok(best.first().map(ToString::to_string))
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
            ledger
                .apply(key.as_bytes(), Some(value.as_bytes()))
                .unwrap();
            assert_eq!(
                ledger.apply(
                    b"k",
                    Some(value.replace("\"version\":1", "\"version\":2").as_bytes())
                ),
                None
            );
        }
        let progress = ledger.progress("shop orders-0 all").unwrap();
        assert_eq!((progress.next, progress.target_next), (Offset(12), 40));
        assert!(
            stored.contains(&progress.encode("host:/data")) && stored.contains(&encode_claim("a"))
        );
        let with_id = ledger.progress("shop orders-1 all").unwrap();
        assert_eq!(
            [progress, with_id].map(|progress| progress.target_id),
            [None, Some(Uuid([0xff; 16]))]
        );
        assert!(stored.contains(&with_id.encode("host:/data")));
        let with_writer = ledger.progress("shop orders-2 all").unwrap();
        assert_eq!(
            (with_writer.epoch, with_writer.writer),
            (Some(7), Some(Uuid([0xff; 16])))
        );
        assert!(stored.contains(&with_writer.encode("host:/data")));
        assert!(
            ledger.check_claim("shop", "a").is_ok() && ledger.check_claim("shop", "b").is_err()
        );
    }
}
