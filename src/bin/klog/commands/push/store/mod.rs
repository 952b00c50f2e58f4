//! `klog push --groups` of a store: sends it as a series of consistent [states](crate::cluster::state).
//!
//! A round sends each log up to its end in a [`Snapshot`], and the transaction that reaches all ends also has the state. A backlog
//! may take several transactions, of which only the last has one.

pub(super) mod belonging;
mod commits;
pub(super) mod health;
pub(super) mod leftovers;
pub(super) mod lost_tail;
mod replacement;
pub(super) mod scope;
pub(super) mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use klog::unstable::Identity;
use klog::unstable::admin::{GroupProgress, LogSnapshot, Snapshot};
use klog::{Error, ErrorKind, Offset, RealFs, TimestampMs, TopicPartition};

use super::Pusher;
use super::args::Loss;
use super::search::locate;
use super::stream::{Needs, Stream};
use crate::cluster::client::Client;
use crate::cluster::fault::{Fault, Outcome, Stopwatch};
use crate::cluster::ledger::Ledger;
use crate::cluster::native::Operation;
use crate::cluster::offsets_logs;
use crate::cluster::ranges::overlap;
use crate::cluster::sender::Sender;
use crate::cluster::state::{LogState, Parts, State, drops_finished, named_offsets};
use crate::cluster::topics::TopicConfig;
use crate::output::terminal::warn_once;
use commits::Commits;
use scope::Scope;

/// A snapshot is taken after this time even if no log has grown, for limits and for consumer processes. If none can be taken for so
/// long, the records are sent without a state.
const PATIENCE: Duration = Duration::from_secs(5);
/// A single push ends without a state after this many snapshots, which take longer than [`PATIENCE`].
const ATTEMPTS_MAX: u32 = 100;
/// The pause after a snapshot is at least this many times what it took, and far longer if no log has grown.
const PAUSE_PER_COST: u32 = 3;
const IDLE_PAUSE_PER_COST: u32 = 200;
/// How many of the latest runs a state has, and how many stay in memory, beside those that the state needs.
const RUNS_STORED: usize = 16;
const RUNS_KEPT: usize = 4096;

/// A snapshot that is being sent.
struct Goal {
    snapshot: Snapshot,
    /// Whether it will be a state. Otherwise it only keeps the transactions of the store whole.
    is_whole: bool,
}

/// When the last snapshot was taken.
struct Taken {
    at: Stopwatch,
    cost: Duration,
    /// The ends of all logs just before.
    ends: Vec<Offset>,
}

pub(super) struct States {
    /// Reads committed records.
    client: Client,
    /// The latest state that was sent, and its parts.
    latest: Option<State>,
    parts: Parts,
    goal: Option<Goal>,
    taken: Option<Taken>,
    /// Since when no snapshot has succeeded.
    failing: Option<Stopwatch>,
    /// The snapshots since the cluster was last known to have the latest state.
    attempts: u32,
    /// Why the last snapshot could not be read or mapped.
    error: Option<Error>,
    scope: Scope,
    identity: Option<Identity>,
    /// By target, the offsets that may have records of each other source.
    others: BTreeMap<TopicPartition, Vec<Range<i64>>>,
    commits: Commits,
}

impl States {
    /// Continues after `latest`, the state that `ledger` has. The streams have been resumed.
    pub(super) fn new(
        client: Client,
        (ledger, source): (&Ledger, &str),
        latest: Option<State>,
        streams: &mut [Stream],
        scope: Scope,
        identity: Option<Identity>,
    ) -> Outcome<Self> {
        let parts = ledger.state_of(source);
        let mut others = BTreeMap::new();
        for stream in streams {
            let feeding = ledger.others_in(source, &stream.target, stream.progress.target_id);
            others.insert(
                stream.target.clone(),
                feeding.into_iter().map(|(_, offsets)| offsets).collect(),
            );
            let name = stream.log.partition();
            let stored = latest.as_ref().and_then(|state| state.logs.get(name));
            stream.begin_tracking(stored);
            stream.state.bound = stream.progress.next;
            if let Some(timers) = &mut stream.state.timers {
                timers.topics.clone_from(&scope.selection);
                // Only a state tells which topics a series of timers has, and a take-over continues that series.
                let is_continued = stream.progress.lineage.as_ref().is_some_and(|lineage| {
                    lineage.lost.is_empty()
                        && (lineage.restored_below > Offset::ZERO
                            || stored.is_some_and(|stored| stored.lineage == lineage.id))
                });
                if !is_continued
                    || latest.as_ref().map(|state| &state.selection) != Some(&scope.selection)
                {
                    stream.restart()?;
                }
            }
        }
        let shared = ledger.targets_of_others(source);
        Ok(Self {
            client,
            latest,
            parts,
            goal: None,
            taken: None,
            failing: None,
            attempts: 0,
            error: None,
            scope,
            identity,
            others,
            commits: Commits::new(shared.into_iter().map(str::to_owned).collect()),
        })
    }

    /// Whether more rounds will probably give the cluster a later state.
    pub(super) fn is_expected(&self) -> bool {
        (self.taken.is_none() || self.attempts > 0) && !self.is_overdue() && self.error.is_none()
    }

    /// Whether so many snapshots have not become a state that the user must know.
    fn is_overdue(&self) -> bool {
        self.attempts > ATTEMPTS_MAX
    }

    /// Why the cluster gets no state, although all logs can be pushed.
    pub(super) fn obstacle(&self) -> Option<Error> {
        let text = "a queue deletes its jobs before they can be read, which --local-group prevents, or the store's owner has died and no application has opened it since";
        let overdue = self.is_overdue().then(|| Error::new(ErrorKind::Busy, text));
        self.error.clone().or(overdue)
    }

    /// The instant up to which the streams are being sent.
    pub(super) fn instant(&self) -> Option<TimestampMs> {
        self.goal.as_ref().map(|goal| goal.snapshot.time)
    }

    /// Sets the bounds of the streams for the next transaction. `is_whole` tells after a refresh whether they are all the logs.
    pub(super) fn prepare(
        &mut self,
        pusher: &Pusher<'_>,
        dir: &Path,
        streams: &mut [Stream],
        configs: &BTreeMap<String, TopicConfig>,
        is_whole: impl Fn() -> bool,
    ) -> Outcome<()> {
        for stream in streams
            .iter_mut()
            .filter(|stream| stream.must_restart_timers())
        {
            stream.restart()?;
        }
        if self.goal.is_none() && self.is_snapshot_due(pusher) {
            self.take_snapshot(pusher, dir, streams, is_whole);
        }
        let Some(goal) = self.goal.as_mut().filter(|goal| goal.is_whole) else {
            return Ok(());
        };
        for stream in streams {
            let snapshot = &goal.snapshot.logs[stream.log.partition()];
            if stream.needs_dropped() {
                stream
                    .send_again("it has gone back to records that an earlier state has given up")?;
            }
            match map_pushed(
                &self.client,
                stream,
                &configs[&*stream.target.topic],
                snapshot,
            ) {
                Err(Fault::Fatal(error)) => {
                    // Retention has overtaken the snapshot, and the next one starts later.
                    if error.kind() != ErrorKind::OffsetOutOfRange {
                        self.error = Some(error);
                    }
                    goal.is_whole = false;
                }
                mapped => mapped?,
            }
            for group in &snapshot.groups {
                let start = stream.progress.target_range().start;
                (self.commits).probe(pusher.settings, &group.group, &stream.target, start)?;
            }
        }
        Ok(())
    }

    fn is_snapshot_due(&self, pusher: &Pusher<'_>) -> bool {
        self.taken.as_ref().is_none_or(|taken| {
            let pause = taken.at.elapsed();
            let is_wanted = self.is_expected()
                || pause >= PATIENCE.max(taken.cost * IDLE_PAUSE_PER_COST)
                || taken.ends != ends_of(pusher);
            is_wanted && pause >= taken.cost * PAUSE_PER_COST
        })
    }

    fn take_snapshot(
        &mut self,
        pusher: &Pusher<'_>,
        dir: &Path,
        streams: &mut [Stream],
        is_whole: impl Fn() -> bool,
    ) {
        let ends = ends_of(pusher);
        let began = Stopwatch::start();
        let snapshot = Snapshot::take(&pusher.manager, &RealFs, dir);
        self.error = snapshot.as_ref().err().cloned();
        self.taken = Some(Taken {
            at: Stopwatch::start(),
            cost: began.elapsed(),
            ends,
        });
        // A backlog outdates snapshots for as long as it has gaps.
        let has_backlog = streams
            .iter()
            .any(|stream| stream.state.is_outdated && stream.unsent() > 0);
        self.attempts = self.attempts.saturating_add((!has_backlog).into());
        let is_whole = is_whole() && streams.iter().all(|stream| stream.problems.stuck.is_none());
        let Ok(Some(mut snapshot)) = snapshot else {
            if snapshot.is_err() || self.failing.get_or_insert(began).elapsed() >= PATIENCE {
                for stream in streams {
                    stream.state.bound = Offset::MAX;
                }
            }
            return;
        };
        self.failing = None;
        let mut is_whole = snapshot.has_groups && is_whole;
        for stream in streams {
            stream.state.is_outdated = false;
            let log = snapshot.logs.get_mut(stream.log.partition());
            stream.state.bound = log.as_ref().map_or(Offset::ZERO, |log| log.offsets.end);
            is_whole &= log.is_some() && stream.progress.next <= stream.state.bound;
            if let Some(log) = log {
                trim(log, pusher.args.local_group.as_deref());
                let may_skip = pusher.args.continue_after.contains(&Loss::Deleted)
                    && stream.state.timers.is_none();
                stream.state.needs = Some(Needs::of(log, stream.log.truncation_count(), may_skip));
                if let Some(map) = &mut stream.state.map
                    && map.len() > named_offsets(log).count() + 4 * RUNS_KEPT
                {
                    *map = map.reduced(named_offsets(log), RUNS_KEPT);
                }
            }
        }
        self.goal = Some(Goal { snapshot, is_whole });
    }

    /// Ends the goal if the streams have reached it, or if it is outdated. Returns its state, unless the cluster has an equal one.
    pub(super) fn reach(&mut self, pusher: &Pusher<'_>, streams: &[Stream]) -> Option<State> {
        let is_outdated = streams.iter().any(|stream| stream.state.is_outdated);
        let is_reached = streams.iter().all(|stream| stream.unsent() == 0);
        let mut goal = self.goal.take_if(|_| is_outdated || is_reached)?;
        let is_at_end = |stream: &Stream| {
            stream.problems.stuck.is_none() && stream.progress.next == stream.state.bound
        };
        if is_outdated || !goal.is_whole || !streams.iter().all(is_at_end) {
            return None;
        }
        let mut logs = BTreeMap::new();
        for stream in streams {
            let (name, snapshot) = goal.snapshot.logs.remove_entry(stream.log.partition())?;
            logs.insert(name, self.log_state(stream, snapshot)?);
        }
        let offsets_logs = offsets_logs::read(&pusher.manager)
            .map_err(|error| self.error = Some(error))
            .ok()?;
        self.attempts = 0;
        let mut state = State {
            offsets_logs,
            time: self
                .latest
                .as_ref()
                .map_or(TimestampMs::NONE, |state| state.time),
            identity: self.identity,
            max_bytes: goal.snapshot.max_bytes,
            selection: self.scope.selection.clone(),
            own_group: pusher.args.local_group.clone(),
            lacks_timers: self.scope.lacks_timers,
            lacks_topics: self.scope.lacks_topics.clone(),
            logs,
        };
        if self.latest.as_ref() == Some(&state) {
            return None;
        }
        state.time = goal.snapshot.time;
        Some(state)
    }

    fn log_state(&mut self, stream: &Stream, snapshot: LogSnapshot) -> Option<LogState> {
        let lineage = stream.progress.lineage.as_ref()?;
        let map = stream.state.map.as_ref()?;
        if named_offsets(&snapshot).any(|offset| map.get(offset).is_none()) {
            return None;
        }
        let pushed = stream.progress.target_range();
        let lost = replacement::lost_offsets(&stream.log);
        let mut log = LogState {
            lost: lost.map_err(|error| self.error = Some(error)).ok()?,
            target: stream.target.topic.to_string(),
            target_id: stream.progress.target_id,
            lineage: lineage.id.clone(),
            map: map.reduced(named_offsets(&snapshot), RUNS_STORED),
            target_floor: pushed.start,
            target_end: pushed.end,
            counts: lineage.counts,
            gaps: lineage.gaps.clone(),
            committed: BTreeMap::new(),
            snapshot,
        };
        let unknown = log.unknown_offsets();
        let mut others = self.others.get(&stream.target).into_iter().flatten();
        // Other sources may have begun since the start of this session.
        if log.gaps.is_full() && !unknown.is_empty()
            || others.any(|offsets| overlap(offsets, &unknown))
        {
            warn_once(
                &format!("interleaved {}", log.target),
                format_args!(
                    "other producers write to topic {} too, and the state cannot list the store's older records among theirs. `klog pull` refuses it if they are other sources of `klog push`; --rename gives the store a topic of its own",
                    log.target
                ),
            );
        }
        for group in &log.snapshot.groups {
            let offset = log.place_of(group.first_unfinished()).offset;
            let highest = self.commits.want(&group.group, &stream.target, offset);
            log.committed.insert(group.group.clone(), highest);
        }
        Some(log)
    }

    /// Adds a state to the open transaction. If that fails, this object must not be used again.
    pub(super) fn send(
        &mut self,
        state: State,
        sender: &Sender,
        progress_log: &TopicPartition,
        source: &str,
    ) -> Outcome<()> {
        self.scope.baseline.advance(&state)?;
        let before = self.latest.iter().flat_map(|latest| latest.logs.keys());
        for log in before.filter(|log| log.partition == 0 && !state.logs.contains_key(log)) {
            eprintln!(
                "klog: topic {} leaves the store's state; its records stay in the cluster",
                log.topic
            );
        }
        let parts = state.encode();
        for (key, value) in &parts {
            if self.parts.get(key) != Some(value) {
                sender.send_text(progress_log, &format!("{source} {key}"), value)?;
            }
        }
        for key in self.parts.keys().filter(|key| !parts.contains_key(*key)) {
            sender.send_tombstone(progress_log, format!("{source} {key}").as_bytes())?;
        }
        self.parts = parts;
        self.latest = Some(state);
        self.commits.send(&self.client, sender)
    }

    /// Commits the positions that the transactions could not take, and prints all that have changed.
    pub(super) fn settle_groups(&mut self, pusher: &Pusher<'_>) -> Outcome<()> {
        (self.commits).settle(pusher.settings, pusher.args.connect.follow)
    }
}

pub(super) fn warn_of_no_state(why: std::fmt::Arguments<'_>) {
    warn_once(
        &format!("no state {why}"),
        format_args!(
            "the store is being pushed without consistent states, so `klog pull` can restore at most an earlier one: {why}"
        ),
    );
}

fn ends_of(pusher: &Pusher<'_>) -> Vec<Offset> {
    let logs = pusher.manager.logs();
    logs.iter().map(|log| log.end_offset()).collect()
}

/// Removes the pusher's own group, and makes a queue start at its first unfinished record.
fn trim(log: &mut LogSnapshot, own_group: Option<&str>) {
    log.groups.retain(|group| Some(&*group.group) != own_group);
    if drops_finished(&log.declaration) {
        let needed = log.groups.iter().map(GroupProgress::first_unfinished);
        log.offsets.start = needed.min().unwrap_or(log.offsets.end);
    }
}

/// Adds to the stream's map the offsets of a snapshot that earlier transactions have sent.
fn map_pushed(
    client: &Client,
    stream: &mut Stream,
    config: &TopicConfig,
    snapshot: &LogSnapshot,
) -> Outcome<()> {
    let is_unknown = |stream: &Stream, offset: Offset| {
        let map = stream.state.map.as_ref();
        offset < stream.progress.next && map.is_some_and(|map| map.get(offset).is_none())
    };
    let unknown = named_offsets(snapshot).filter(|offset| is_unknown(stream, *offset));
    let unknown: BTreeSet<_> = unknown.collect();
    if !unknown.is_empty() {
        client.check_allowed(&stream.target.topic, &[Operation::Read])?;
    }
    for offset in unknown {
        if let Some(map) = stream
            .state
            .map
            .as_ref()
            .filter(|_| is_unknown(stream, offset))
        {
            let found = locate(client, stream, config, map, offset)?;
            stream.state.is_outdated |= found.has_gap;
            if let Some(map) = &mut stream.state.map {
                map.cover(found.local, found.target, found.runs);
            }
        }
    }
    Ok(())
}
