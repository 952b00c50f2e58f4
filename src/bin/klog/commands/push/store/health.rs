//! What `klog push --status` finds wrong with a store's latest state: no later one follows, or the cluster has deleted its records.
//!
//! A pusher that has died reports nothing, so this compares the directory with the cluster and relies on no message from it.

use std::path::Path;
use std::time::Duration;

use klog::unstable::admin::{LogSnapshot, Snapshot, TIMERS_TOPIC};
use klog::{Clock, RealFs, SystemClock, TimeTarget, TimestampMs, TopicPartition};
use rdkafka::message::Message;

use super::trim;
use crate::cluster::client::{Client, POLL};
use crate::cluster::fault::{Fault, Outcome, Stopwatch};
use crate::cluster::state::{LogState, NoState, State};
use crate::commands::push::resume::Known;
use crate::commands::push::stream::Stream;
use crate::commands::push::{Pusher, Stuck, is_blank};

/// How long `--check` waits for the next state. That of an idle store is old, and a follower renews it a moment after a change.
const RENEWAL_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(in crate::commands::push) struct Health {
    /// Why no later state follows.
    pub(in crate::commands::push) stopped: Option<String>,
    /// What the cluster has deleted of the latest state.
    pub(in crate::commands::push) deleted: Option<String>,
}

impl Health {
    pub(in crate::commands::push) fn findings(&self) -> impl Iterator<Item = &String> {
        self.stopped.iter().chain(&self.deleted)
    }
}

impl Pusher<'_> {
    /// The `streams` have been resumed, and `reader` reads committed records. Without `--check`, a fault only causes a warning.
    pub(in crate::commands::push) fn health(
        &self,
        known: &Known<'_>,
        reader: &Client,
        streams: &[Stream],
        failed: &Stuck,
    ) -> Outcome<Health> {
        let Some(dir) = crate::store::dir_of(&self.dirs) else {
            return Ok(Health::default());
        };
        let state = match State::decode(&known.ledger.state_of(known.source)) {
            Ok(state) => state,
            // A store may be pushed without states on purpose.
            Err(NoState::Absent) if !self.args.check => return Ok(Health::default()),
            Err(why) => {
                return Ok(Health {
                    stopped: Some(why.describe(known.source)),
                    deleted: None,
                });
            }
        };
        let or_warn = |found: Outcome<Option<String>>| match found {
            Err(fault) if !self.args.check => {
                eprintln!("klog: warning: cannot check the store's state: {fault}");
                Ok(None)
            }
            found => found,
        };
        let deleted = or_warn(self.deleted_records(known.client, &state))?;
        let why = match or_warn(self.obstacle(known, &state, streams, failed))? {
            None => or_warn(self.overdue_change(dir, &state, streams))?,
            why => why,
        };
        let is_renewed = why.is_some() && self.args.check && self.await_renewal(known, reader)?;
        let stopped = why.filter(|_| !is_renewed).map(|why| {
            format!(
                "the store's states have stopped at {}: {why}",
                state.describe_time()
            )
        });
        Ok(Health { stopped, deleted })
    }

    /// What keeps a push from sending a later state, however recent the latest one is.
    fn obstacle(
        &self,
        known: &Known<'_>,
        state: &State,
        streams: &[Stream],
        failed: &Stuck,
    ) -> Outcome<Option<String>> {
        let streams = streams
            .iter()
            .filter(|stream| is_selected(state, stream.log.partition()));
        let stuck = streams
            .clone()
            .filter(|stream| stream.problems.stuck.is_some())
            .map(|stream| stream.log.partition());
        if let Some(name) = stuck
            .chain(failed.keys().filter(|name| is_selected(state, name)))
            .next()
        {
            return Ok(Some(format!("{name} cannot be pushed")));
        }
        for stream in streams.filter(|stream| !is_blank(&stream.log)) {
            let target = &*stream.target.topic;
            // The pusher may have a `--rename` that this command lacks.
            let pushed = state.logs.get(stream.log.partition());
            if !known.ids.contains_key(target) && pushed.is_none_or(|log| log.target == target) {
                return Ok(Some(format!(
                    "the cluster has no topic {target}; `klog push --create --groups` creates it"
                )));
            }
        }
        let mut entries = known.ledger.entries();
        let without_states = entries.find(|entry| {
            let lineage = entry.progress.lineage.as_ref();
            entry.source == known.source
                && lineage.is_some_and(|lineage| !lineage.has_states)
                && (state.logs.iter())
                    .any(|(name, log)| log.target == entry.target && name.to_string() == entry.log)
        });
        if let Some(entry) = without_states {
            return Ok(Some(format!(
                "the latest records of {} were pushed without states; push with --groups, and without --at-least-once",
                entry.log
            )));
        }
        // A status of some topics does not mean that the pusher gives up the others.
        if state.logs.keys().any(|name| self.is_left_out(name)) {
            return Ok(None);
        }
        match self.check_replacement(known.ledger, known.source, false) {
            Err(Fault::Fatal(refusal)) => Ok(Some(refusal.to_string())),
            checked => checked.map(|_| None),
        }
    }

    /// Describes a change that the `state` lacks, if that is older than `--max-state-age`.
    fn overdue_change(
        &self,
        dir: &Path,
        state: &State,
        streams: &[Stream],
    ) -> Outcome<Option<String>> {
        if Duration::from_millis(state.age_ms()) < self.args.max_state_age {
            return Ok(None);
        }
        let changed = match Snapshot::take(&self.manager, &RealFs, dir)? {
            Some(snapshot) => first_change(state, snapshot, streams).map(|name| name.to_string()),
            // Only a store that is being written has no snapshot.
            None => Some("the store".to_owned()),
        };
        Ok(changed.map(|what| {
            format!(
                "{what} has changed since then. Check that `klog push --groups` runs and keeps up, and read its warnings"
            )
        }))
    }

    /// Whether the cluster gets a later state within a short time.
    fn await_renewal(&self, known: &Known<'_>, reader: &Client) -> Outcome<bool> {
        let (waiting, mut read_to) = (Stopwatch::start(), None);
        loop {
            let end = reader.range(&self.progress_log)?.1;
            if read_to.replace(end) != Some(end) {
                let ledger = self.ledger(known.client, reader)?;
                if ledger.head_of(known.source) != known.ledger.head_of(known.source) {
                    return Ok(true);
                }
            }
            if waiting.elapsed() >= RENEWAL_MAX.min(self.args.max_state_age) {
                return Ok(false);
            }
            std::thread::park_timeout(5 * POLL);
        }
    }

    /// Describes the records that a restore of the `state` needs, and that the cluster no longer has.
    fn deleted_records(&self, client: &Client, state: &State) -> Outcome<Option<String>> {
        let logs = state.logs.iter();
        let logs = logs.filter(|(_, log)| !log.snapshot.offsets.is_empty());
        let ids = client.topic_ids(logs.clone().map(|(_, log)| &*log.target))?;
        let mut parts = Vec::new();
        for (name, log) in logs {
            if ids.get(&log.target) != Some(&log.target_id) {
                parts.push(format!("topic {}", log.target));
                continue;
            }
            let target = TopicPartition::new(&*log.target, name.partition);
            let needed = log.place_of(log.snapshot.offsets.start).offset;
            let start = client.range(&target)?.0.min(log.target_end);
            if needed < start && !self.has_all_unexpired(client, name, log, &target)? {
                parts.push(format!("offsets {needed}..{} of {target}", start - 1));
            }
        }
        parts.dedup();
        Ok((!parts.is_empty()).then(|| {
            format!(
                "the cluster has deleted records that the store's state needs: {}. Raise the retention in the cluster, and push the store again with a new --source NAME",
                parts.join(", ")
            )
        }))
    }

    /// Whether a topic has a maximum age, and the cluster has deleted only older records. A log keeps those until their whole
    /// segment has expired, but the store no longer delivers them.
    fn has_all_unexpired(
        &self,
        client: &Client,
        name: &TopicPartition,
        state: &LogState,
        target: &TopicPartition,
    ) -> Outcome<bool> {
        let Ok(log) = self.manager.log(name) else {
            return Ok(false);
        };
        let config = log.config();
        let Some(max_age) = config.kind().and(config.retention_ms) else {
            return Ok(false);
        };
        let cutoff = TimestampMs(SystemClock.now().0.saturating_sub(max_age));
        let oldest = log.offset_for_timestamp(TimeTarget::At(cutoff))?;
        let Some(oldest) = oldest.filter(|oldest| oldest.offset < state.snapshot.offsets.end)
        else {
            return Ok(true);
        };
        if oldest.offset <= state.snapshot.offsets.start {
            return Ok(false);
        }
        let mut first = None;
        client.scan(target, rdkafka::Offset::Beginning, |record| {
            first = record.timestamp().to_millis();
            Ok(false)
        })?;
        Ok(first.is_some_and(|first| first <= oldest.timestamp.0))
    }
}

/// Whether the push that has sent `state` would put a log into the next one.
fn is_selected(state: &State, name: &TopicPartition) -> bool {
    match &*name.topic {
        TIMERS_TOPIC => !state.lacks_timers,
        topic if state.selection.is_empty() => !topic.starts_with("__"),
        topic => state.selection.iter().any(|named| named == topic),
    }
}

/// The first log that differs between the `state` and the store. A later start alone is no change that a restore would miss.
fn first_change(state: &State, mut now: Snapshot, streams: &[Stream]) -> Option<TopicPartition> {
    now.logs.retain(|name, _| is_selected(state, name));
    for log in now.logs.values_mut() {
        trim(log, state.own_group.as_deref());
    }
    let is_changed = |name: &&TopicPartition| match (state.logs.get(name), now.logs.get(name)) {
        (Some(LogState { snapshot: old, .. }), Some(new)) => {
            old.offsets.end != new.offsets.end
                || old.declaration != new.declaration
                || old.groups != new.groups
        }
        (None, Some(new)) => is_declared_or_written(new),
        _ => true,
    };
    // A re-created log can end at the same offset.
    let is_renumbered = |stream: &&Stream| {
        let old = state.logs.get(stream.log.partition());
        let lineage = stream.progress.lineage.as_ref();
        old.zip(lineage)
            .is_some_and(|(old, lineage)| old.lineage != lineage.id)
    };
    let mut names = now.logs.keys().chain(state.logs.keys());
    let changed = names.find(is_changed);
    changed
        .or_else(|| Some(streams.iter().find(is_renumbered)?.log.partition()))
        .cloned()
}

fn is_declared_or_written(log: &LogSnapshot) -> bool {
    log.declaration.kind.is_some() || log.offsets.end.0 > 0
}
