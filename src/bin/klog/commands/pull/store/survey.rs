//! Finds a store's latest state in the cluster, and what has happened there since.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klog::unstable::admin::TIMERS_TOPIC;
use klog::unstable::format::uuid::Uuid;
use klog::unstable::home_topic;
use klog::{Offset, TopicPartition};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::Message;

use super::copy::await_offset;
use crate::cluster::client::{Client, POLL};
use crate::cluster::fault::{Fault, Outcome, Stopwatch};
use crate::cluster::ledger::{BLOCKED_MAX, Entry, Ledger};
use crate::cluster::state::{LogState, State};

/// How long the markers of a committed transaction may take.
const SETTLE: std::time::Duration = std::time::Duration::from_secs(2);

/// The result, or why no store can be restored.
pub(super) type Verdict<T> = Result<T, String>;

pub(super) fn target_of(name: &TopicPartition, log: &LogState) -> TopicPartition {
    TopicPartition::new(&*log.target, name.partition)
}

/// Reads the progress topic, once the transactions that have written to it so far have ended. An open one of `source` was never
/// committed, and hides nothing.
pub(super) fn read_ledger(
    (uncommitted, client): (&Client, &Client),
    log: &TopicPartition,
    source: Option<&str>,
) -> Outcome<Ledger> {
    let end = uncommitted.range(log)?.1;
    let waiting = Stopwatch::start();
    loop {
        while client.range(log)?.1 < end && waiting.elapsed() < SETTLE {
            std::thread::park_timeout(POLL);
        }
        let ledger = Ledger::read(uncommitted, client, log)?;
        if source.is_none_or(|source| !ledger.is_unconfirmed(source)) {
            return Ok(ledger);
        }
        if waiting.elapsed() >= BLOCKED_MAX {
            return Err(Fault::Transient(format!(
                "an open transaction blocks {log}"
            )));
        }
        std::thread::park_timeout(SETTLE);
    }
}

/// The source of the store that has fed all `topics`. Returns `None` if no store has fed any.
pub(super) fn choose_source(ledger: &Ledger, topics: &[String]) -> Option<Verdict<String>> {
    let is_named = |target: &str| topics.is_empty() || topics.iter().any(|topic| topic == target);
    let entries = ledger.entries();
    let sends_states = |entry: &Entry<'_>| {
        let lineage = entry.progress.lineage.as_ref();
        ledger.head_of(entry.source).is_some() || lineage.is_some_and(|lineage| lineage.has_states)
    };
    let stores = entries.filter(|entry| sends_states(entry) && is_named(entry.target));
    let stores: BTreeMap<_, _> = stores.map(|entry| (entry.source, entry.place)).collect();
    let (first, _) = stores.first_key_value()?;
    if stores.len() == 1 {
        return Some(Ok((*first).to_owned()));
    }
    let listed = stores
        .iter()
        .take(20)
        .map(|(source, place)| format!("{source} ({place})"));
    Some(Err(format!(
        "{} stores were pushed here; choose one with --source: {}",
        stores.len(),
        listed.collect::<Vec<_>>().join(", ")
    )))
}

/// The state of `source`, with only the logs that the named `topics` need.
pub(super) fn state_of(ledger: &Ledger, source: &str, topics: &[String]) -> Verdict<State> {
    let mut state = State::decode(&ledger.state_of(source)).map_err(|why| why.describe(source))?;
    if topics.is_empty() {
        return Ok(state);
    }
    let mut names = BTreeSet::from([TIMERS_TOPIC.to_owned()]);
    for topic in topics {
        let (name, _) =
            (state.logs.iter().find(|(_, log)| log.target == *topic)).ok_or_else(|| {
                format!("the latest state of the source {source} has no topic {topic}")
            })?;
        names.insert(name.topic.to_string());
    }
    state
        .logs
        .retain(|log, _| names.contains(home_topic(&log.topic)) || names.contains(&*log.topic));
    Ok(state)
}

/// The ends and committed offsets of the cluster. They are read before the progress, so whatever is beyond that is not the pusher's.
#[derive(Default)]
pub(super) struct Observed {
    ends: BTreeMap<TopicPartition, i64>,
    /// The targets that were deleted or re-created, with their former ids.
    gone: BTreeMap<String, Option<Uuid>>,
    committed: BTreeMap<String, BTreeMap<TopicPartition, i64>>,
}

impl Observed {
    pub(super) fn read(client: &Client, state: &State) -> Outcome<Self> {
        let mut observed = Self::default();
        let ids = client.topic_ids(state.logs.values().map(|log| &*log.target))?;
        for (name, log) in &state.logs {
            if ids.get(&log.target) != Some(&log.target_id) {
                observed.gone.insert(log.target.clone(), log.target_id);
                continue;
            }
            let target = target_of(name, log);
            observed
                .ends
                .insert(target.clone(), client.range(&target)?.1);
            for group in log.snapshot.groups.iter().map(|group| &group.group) {
                if !observed.committed.contains_key(group) {
                    observed
                        .committed
                        .insert(group.clone(), committed_offsets(client, group)?);
                }
            }
        }
        Ok(observed)
    }

    pub(super) fn is_gone(&self, log: &LogState) -> bool {
        self.gone.get(&log.target) == Some(&log.target_id)
    }

    pub(super) fn committed(&self, group: &str, target: &TopicPartition) -> Option<Offset> {
        self.committed.get(group)?.get(target).copied().map(Offset)
    }

    /// Waits for the transactions that were open in the foreign ranges of a state, and returns whether there may have been any. Only
    /// their progress tells whether they are another source's.
    pub(super) fn await_open_gaps(&self, client: &Client, state: &State) -> Outcome<bool> {
        let mut has_waited = false;
        for (name, log) in state.logs.iter().filter(|(_, log)| !self.is_gone(log)) {
            let target = target_of(name, log);
            if log
                .gaps
                .foreign
                .within(self.end_of(&target)..i64::MAX)
                .next()
                .is_some()
            {
                await_offset(client, &target, log.target_end)?;
                has_waited = true;
            }
        }
        Ok(has_waited)
    }

    pub(super) fn end_of(&self, target: &TopicPartition) -> i64 {
        self.ends.get(target).copied().unwrap_or(0)
    }

    /// The offsets from `from` on, if they have any committed record. `is_marked` says that one of them is a marker.
    pub(super) fn records_from(
        &self,
        client: &Client,
        target: &TopicPartition,
        from: i64,
        is_marked: bool,
    ) -> Outcome<Option<Range<i64>>> {
        let end = self.end_of(target);
        let mut has_record = false;
        if from + i64::from(is_marked) < end {
            let from = from.max(client.range(target)?.0);
            client.scan(target, rdkafka::Offset::Offset(from), |record| {
                has_record = record.offset() < end;
                Ok(false)
            })?;
        }
        Ok(has_record.then_some(from..end))
    }
}

fn committed_offsets(client: &Client, group: &str) -> Outcome<BTreeMap<TopicPartition, i64>> {
    match client.offsets_of_group(group) {
        Ok(offsets) => Ok(offsets),
        // The state has the group's position too. A share group of the same name has no such offsets.
        Err(Code::GroupAuthorizationFailed | Code::GroupIdNotFound) => Ok(BTreeMap::new()),
        Err(code) => Err(Fault::of(
            format_args!("get the offsets of group {group}"),
            &KafkaError::AdminOp(code),
        )),
    }
}
