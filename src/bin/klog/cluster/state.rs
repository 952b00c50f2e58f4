//! A *state*: what a store held at one instant, apart from the records.
//!
//! It is stored in the progress topic, in the transaction that completes its records. It is split into *parts* of bounded size, each
//! with its own key, so that only the changed ones are sent.
//!
//! Each part is a JSON object with `"version":2`. Keys start with the source and a space.
//!
//! | Key | Fields |
//! |---|---|
//! | `store` | `time`, `max_bytes`; the named topics (`selection`); the `--local-group` (`own_group`); `lacks_timers`; `lacks_topics`, if any names collide; the store's `id` and `generation`; `offsets_logs`, with the `id`, `lost_segments` and `durable_end` of each log of committed offsets, which count only in their `generation`; `digest`, the SipHash-1-3 of the other parts in key order, with a newline after each key and value |
//! | `store LOG` | The topic's `kind`, overrides (`config`) and `listed` groups; the local `start` and `end`; the cluster's `target`, `target_id`, `target_floor` and `target_end`; the `lineage` id, and its counts and ranges; any `lost_segments`, as pairs of a local start and end |
//! | `store LOG group GROUP` | The local `next` and `requeued`; `paused`; and the offset that was `committed` in the cluster |
//! | `store LOG jobs PAGE GROUP` | The unfinished records below `next`, as pairs of a local offset and a count: `due`, `dead` and `letters` |
//! | `store LOG runs PAGE` | `runs`, each a local start, a local end, an offset in the cluster, and a count of consecutive records |
//!
//! A page covers 8,192 local offsets. For example, the run `[10,15,40,3]` puts the local offsets 10 to 12 at 40 to 42, and says that
//! 13 and 14 have no record in the cluster.
//!
//! The timers are pushed to `PROGRESS-TOPIC-timers-SOURCE`. If compaction may have removed an unsent tombstone, all are sent again,
//! and the floor moves to the new series.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::ops::Range;

use klog::unstable::Identity;
use klog::unstable::admin::{Declaration, GroupProgress, LogSnapshot, Unfinished};
use klog::unstable::format::names::parse_topic_partition;
use klog::unstable::format::uuid::Uuid;
use klog::{Clock, Offset, SystemClock, TimestampMs, TopicKind, TopicPartition};
use serde_json::{Value, json};
use siphasher::sip::SipHasher13;

use super::offset_map::{OffsetMap, Place, Run};
use super::offsets_logs::{self, OffsetsLogs};
use super::ranges::{Counts, Gaps, number};
use crate::output::units;

const VERSION: i64 = 2;
/// The name of the first part, and the first word of the others. No log has this name.
pub(crate) const HEAD: &str = "store";
/// A part has the runs or the jobs of this many local offsets.
const PAGE_OFFSETS: i64 = 8192;
/// The most unfinished jobs that a group can have, generously.
const JOBS_MAX: usize = 1 << 21;
const REASONS: [(&str, Unfinished); 3] = [
    ("due", Unfinished::Due),
    ("dead", Unfinished::Dead),
    ("letters", Unfinished::Letter),
];

/// The values by their keys, without the source.
pub(crate) type Parts = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) time: TimestampMs,
    /// The store that it belongs to, with the generation that may replace it.
    pub(crate) identity: Option<Identity>,
    pub(crate) max_bytes: Option<u64>,
    /// The topics that the push has named. The timers of others are not sent.
    pub(crate) selection: Vec<String>,
    /// The group of `--local-group`.
    pub(crate) own_group: Option<String>,
    /// Whether the store has timers that could not be sent.
    pub(crate) lacks_timers: bool,
    /// The topics that the cluster can never take under their names.
    pub(crate) lacks_topics: Vec<String>,
    pub(crate) logs: BTreeMap<TopicPartition, LogState>,
    /// The logs that the committed offsets were read from.
    pub(crate) offsets_logs: OffsetsLogs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogState {
    /// In local offsets. It starts at the first record that a restore needs.
    pub(crate) snapshot: LogSnapshot,
    /// The cluster's topic.
    pub(crate) target: String,
    pub(crate) target_id: Option<Uuid>,
    /// The id of the [`Lineage`](super::lineage::Lineage) that `map` belongs to.
    pub(crate) lineage: String,
    /// Holds all offsets that `snapshot` names, apart from its end.
    pub(crate) map: OffsetMap,
    /// The cluster's offsets of the local offset 0, and of the end.
    pub(crate) target_floor: i64,
    pub(crate) target_end: i64,
    pub(crate) counts: Counts,
    pub(crate) gaps: Gaps,
    /// The local offsets of the segments that the log had lost.
    pub(crate) lost: Vec<Range<Offset>>,
    /// By group, the offset that the cluster has with this state. A higher one is from a consumer.
    pub(crate) committed: BTreeMap<String, i64>,
}

/// The offsets that a snapshot names, and that have no fixed place in the cluster.
pub(crate) fn named_offsets(snapshot: &LogSnapshot) -> impl Iterator<Item = Offset> {
    let of_groups = snapshot.groups.iter().flat_map(|group| {
        let unfinished = group.unfinished.iter().map(|(offset, _)| *offset);
        unfinished.chain([group.next, group.requeued])
    });
    let start = Some(snapshot.offsets.start).filter(|start| *start > Offset::ZERO);
    let all = start.into_iter().chain(of_groups);
    all.filter(|offset| *offset < snapshot.offsets.end)
}

/// Whether a topic deletes the records that all its groups have finished.
pub(crate) fn drops_finished(declaration: &Declaration) -> bool {
    let groups = declaration.config.get("klog.retention.groups");
    declaration.kind == Some(TopicKind::Queue) && groups.is_some_and(|names| !names.is_empty())
}

/// The records of a queue that some group has not finished: all from `from` on, and those of the `jobs`.
#[derive(Clone)]
pub(crate) struct Unconsumed {
    from: Offset,
    /// In ascending order.
    jobs: Vec<Offset>,
}

impl Unconsumed {
    pub(crate) fn all_from(from: Offset) -> Self {
        Self {
            from,
            jobs: Vec::new(),
        }
    }

    /// Without groups, there are none below `end`.
    pub(crate) fn of(groups: &[GroupProgress], end: Offset) -> Self {
        let unfinished = groups.iter().flat_map(|group| &group.unfinished);
        let mut jobs: Vec<_> = unfinished.map(|(offset, _)| *offset).collect();
        jobs.sort_unstable();
        let from = groups.iter().map(|group| group.next).min().unwrap_or(end);
        Self { from, jobs }
    }

    pub(crate) fn has_any_in(&self, offsets: &Range<Offset>) -> bool {
        let first = self.jobs.partition_point(|job| *job < offsets.start);
        offsets.end > self.from || self.jobs.get(first).is_some_and(|job| *job < offsets.end)
    }
}

impl LogState {
    /// Where a local offset of the snapshot is in the cluster.
    pub(crate) fn place_of(&self, local: Offset) -> Place {
        let without_record = |offset| Place {
            offset,
            has_record: false,
        };
        if local >= self.snapshot.offsets.end {
            return without_record(self.target_end);
        }
        self.map
            .get(local)
            .unwrap_or(without_record(self.target_floor))
    }

    /// The cluster's offsets that a restore needs, and in which other sources' records cannot be told from the log's.
    pub(crate) fn unknown_offsets(&self) -> Range<i64> {
        self.place_of(self.snapshot.offsets.start).offset..self.gaps.known_from.min(self.target_end)
    }

    fn encode(&self, name: &TopicPartition, parts: &mut Parts) {
        let LogSnapshot {
            offsets,
            declaration,
            groups,
        } = &self.snapshot;
        let mut log = json!({
            "version": VERSION,
            "kind": declaration.kind.map(TopicKind::name),
            "config": declaration.config,
            "listed": declaration.groups,
            "start": offsets.start.0,
            "end": offsets.end.0,
            "target": self.target,
            "target_id": self.target_id.map(|id| id.to_string()),
            "lineage": self.lineage,
            "target_floor": self.target_floor,
            "target_end": self.target_end,
        });
        if !self.lost.is_empty() {
            log["lost_segments"] = encode_lost(&self.lost);
        }
        self.counts.encode(&mut log);
        self.gaps.encode(self.target_end, &mut log);
        parts.insert(format!("{HEAD} {name}"), log.to_string());

        let runs: Vec<_> = self.map.runs().collect();
        for runs in runs.chunk_by(|a, b| page_of(a.local.start) == page_of(b.local.start)) {
            let fields = |run: &&Run| [run.local.start.0, run.local.end.0, run.target, run.records];
            let value = json!({
                "version": VERSION,
                "runs": runs.iter().map(fields).collect::<Vec<_>>(),
            });
            let page = page_of(runs[0].local.start);
            parts.insert(format!("{HEAD} {name} runs {page}"), value.to_string());
        }
        for group in groups {
            let position = json!({
                "version": VERSION,
                "next": group.next.0,
                "requeued": group.requeued.0,
                "paused": group.is_paused,
                "committed": self.committed.get(&group.group),
            });
            parts.insert(
                format!("{HEAD} {name} group {}", group.group),
                position.to_string(),
            );
            for jobs in (group.unfinished).chunk_by(|a, b| page_of(a.0) == page_of(b.0)) {
                let key = format!("{HEAD} {name} jobs {} {}", page_of(jobs[0].0), group.group);
                parts.insert(key, encode_jobs(jobs).to_string());
            }
        }
    }

    fn decode(value: &Value) -> Option<Self> {
        let offset = |value: &Value| number(value).map(Offset);
        let config = value["config"].as_object()?.iter();
        let declaration = Declaration {
            kind: match value["kind"].as_str() {
                Some(name) => Some(TopicKind::from_name(name)?),
                None => None,
            },
            config: config
                .map(|(key, value)| Some((key.clone(), text(value)?)))
                .collect::<Option<_>>()?,
            groups: texts(&value["listed"])?,
        };
        Some(Self {
            lost: decode_lost(&value["lost_segments"])?,
            snapshot: LogSnapshot {
                offsets: offset(&value["start"])?..offset(&value["end"])?,
                declaration,
                groups: Vec::new(),
            },
            target: text(&value["target"])?,
            target_id: value["target_id"]
                .as_str()
                .map(Uuid::parse)
                .transpose()
                .ok()?,
            lineage: text(&value["lineage"])?,
            map: OffsetMap::default(),
            target_floor: number(&value["target_floor"])?,
            target_end: number(&value["target_end"])?,
            counts: Counts::decode(value),
            gaps: Gaps::decode(value, number(&value["target_end"])?)?,
            committed: BTreeMap::new(),
        })
    }

    /// Adds another part, whose key continues with `rest` after the log's name. A group precedes its jobs.
    fn decode_part(&mut self, rest: &str, value: &Value) -> Option<()> {
        match rest.split_once(' ')? {
            ("group", name) => {
                let committed = number(&value["committed"]);
                self.committed
                    .extend(committed.map(|at| (name.to_owned(), at)));
                self.snapshot.groups.push(GroupProgress {
                    group: name.to_owned(),
                    next: Offset(number(&value["next"])?),
                    requeued: Offset(number(&value["requeued"])?),
                    unfinished: Vec::new(),
                    is_paused: value["paused"].as_bool()?,
                });
                Some(())
            }
            ("runs", _) => {
                for run in value["runs"].as_array()? {
                    self.map.insert(Run {
                        local: Offset(number(&run[0])?)..Offset(number(&run[1])?),
                        target: number(&run[2])?,
                        records: number(&run[3])?,
                    });
                }
                Some(())
            }
            ("jobs", page_and_name) => {
                let (_, name) = page_and_name.split_once(' ')?;
                let mut groups = self.snapshot.groups.iter_mut();
                let group = groups.find(|group| group.group == name)?;
                decode_jobs(value, &mut group.unfinished)
            }
            _ => None,
        }
    }
}

pub(super) fn encode_lost(lost: &[Range<Offset>]) -> Value {
    lost.iter()
        .map(|lost| json!([lost.start.0, lost.end.0]))
        .collect()
}

pub(super) fn decode_lost(value: &Value) -> Option<Vec<Range<Offset>>> {
    let pairs = value.as_array().into_iter().flatten();
    pairs
        .map(|pair| Some(Offset(number(&pair[0])?)..Offset(pair[1].as_i64()?)))
        .collect()
}

fn page_of(offset: Offset) -> i64 {
    offset.0 / PAGE_OFFSETS
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

pub(super) fn texts(value: &Value) -> Option<Vec<String>> {
    value.as_array()?.iter().map(text).collect()
}

/// Lists the jobs of each reason as pairs of a first offset and a count.
fn encode_jobs(jobs: &[(Offset, Unfinished)]) -> Value {
    let mut value = json!({"version": VERSION});
    for (name, reason) in REASONS {
        let ranges = jobs.chunk_by(|a, b| a.0.next() == b.0 && a.1 == b.1);
        let ranges: Vec<_> = ranges
            .filter(|range| range[0].1 == reason)
            .map(|range| json!([range[0].0.0, range.len()]))
            .collect();
        if !ranges.is_empty() {
            value[name] = ranges.into();
        }
    }
    value
}

fn decode_jobs(value: &Value, jobs: &mut Vec<(Offset, Unfinished)>) -> Option<()> {
    for (name, reason) in REASONS {
        for range in value[name].as_array().into_iter().flatten() {
            let first = number(&range[0])?;
            let count = number(&range[1]).filter(|count| *count <= PAGE_OFFSETS)?;
            jobs.extend((first..first + count).map(|offset| (Offset(offset), reason)));
            if jobs.len() > JOBS_MAX {
                return None;
            }
        }
    }
    Some(())
}

/// Reveals a part that is missing, or that belongs to another state.
fn digest(parts: &Parts) -> u64 {
    let mut hasher = SipHasher13::new();
    for (key, value) in parts.iter().filter(|(key, _)| *key != HEAD) {
        for field in [key, value] {
            hasher.write(field.as_bytes());
            hasher.write(b"\n");
        }
    }
    hasher.finish()
}

fn set_identity(head: &mut Value, identity: Option<Identity>) {
    if let Some(Identity { store, generation }) = identity {
        head["id"] = store.to_string().into();
        head["generation"] = generation.to_string().into();
    }
}

fn identity_in(head: &Value) -> Option<Identity> {
    let uuid = |key: &str| Uuid::parse(head[key].as_str()?).ok();
    Some(Identity {
        store: uuid("id")?,
        generation: uuid("generation")?,
    })
}

/// The identity in the first part of a state. It counts even if the other parts are unreadable.
pub(crate) fn identity_of(head: &str) -> Option<Identity> {
    identity_in(&serde_json::from_str(head).ok()?)
}

/// The first part of a state, for another generation and its `offsets_logs`. The digest does not cover it.
pub(crate) fn with_identity(
    head: &str,
    identity: Identity,
    offsets_logs: &OffsetsLogs,
) -> Option<String> {
    let mut head = Value::Object(serde_json::from_str(head).ok()?);
    set_identity(&mut head, Some(identity));
    offsets_logs::encode(offsets_logs, &mut head);
    Some(head.to_string())
}

/// Why the parts of a source are not a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoState {
    Absent,
    Corrupt,
    LaterVersion,
}

impl NoState {
    pub(crate) fn describe(self, source: &str) -> String {
        match self {
            Self::Absent => format!(
                "the cluster has no consistent state of the source {source}: no `klog push --groups` of it has caught up"
            ),
            Self::Corrupt => format!(
                "the state of the source {source} is incomplete; if it is being pushed, try again"
            ),
            Self::LaterVersion => {
                format!("a later release of klog has pushed the source {source}; upgrade klog")
            }
        }
    }
}

impl State {
    /// The time since its instant.
    pub(crate) fn age_ms(&self) -> u64 {
        SystemClock
            .now()
            .0
            .saturating_sub(self.time.0)
            .max(0)
            .unsigned_abs()
    }

    pub(crate) fn describe_time(&self) -> String {
        format!(
            "{}, {} ago",
            units::time(self.time.0),
            units::duration(self.age_ms())
        )
    }

    pub(crate) fn encode(&self) -> Parts {
        let mut parts = Parts::new();
        for (name, log) in &self.logs {
            log.encode(name, &mut parts);
        }
        let mut head = json!({
            "version": VERSION,
            "time": self.time.0,
            "max_bytes": self.max_bytes,
            "selection": self.selection,
            "own_group": self.own_group,
            "lacks_timers": self.lacks_timers,
            "digest": digest(&parts),
        });
        if !self.lacks_topics.is_empty() {
            head["lacks_topics"] = json!(self.lacks_topics);
        }
        set_identity(&mut head, self.identity);
        offsets_logs::encode(&self.offsets_logs, &mut head);
        parts.insert(HEAD.to_owned(), head.to_string());
        parts
    }

    pub(crate) fn decode(parts: &Parts) -> Result<Self, NoState> {
        let head = parts.get(HEAD).ok_or(NoState::Absent)?;
        let head: Value = serde_json::from_str(head).unwrap_or_default();
        if head["version"].as_i64() > Some(VERSION) {
            return Err(NoState::LaterVersion);
        }
        let state = Self::decode_parts(&head, parts);
        let is_whole = head["digest"] == digest(parts);
        state.filter(|_| is_whole).ok_or(NoState::Corrupt)
    }

    fn decode_parts(head: &Value, parts: &Parts) -> Option<Self> {
        let mut logs = BTreeMap::new();
        // A log's key sorts before its other parts.
        for (key, value) in parts.iter().filter(|(key, _)| *key != HEAD) {
            let value = serde_json::from_str(value).ok()?;
            let mut words = key.splitn(3, ' ').skip(1);
            let name = parse_topic_partition(words.next()?)?;
            match words.next() {
                None => _ = logs.insert(name, LogState::decode(&value)?),
                Some(rest) => logs.get_mut(&name)?.decode_part(rest, &value)?,
            }
        }
        for group in logs.values_mut().flat_map(|log| &mut log.snapshot.groups) {
            group.unfinished.sort_unstable_by_key(|(offset, _)| *offset);
        }
        Some(Self {
            offsets_logs: offsets_logs::decode(head)?,
            time: TimestampMs(head["time"].as_i64()?),
            identity: identity_in(head),
            max_bytes: head["max_bytes"].as_u64(),
            selection: texts(&head["selection"])?,
            own_group: text(&head["own_group"]),
            lacks_timers: head["lacks_timers"].as_bool()?,
            lacks_topics: texts(&head["lacks_topics"]).unwrap_or_default(),
            logs,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fixture() -> Parts {
        let lines = include_str!("../../../../tests/data/push-state-v2.txt").lines();
        let pairs = lines.filter_map(|line| line.split_once('\t'));
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn version_2_is_read_and_written() {
        let state = State::decode(&fixture()).unwrap();
        assert_eq!(state.encode(), fixture());
        let log = &state.logs[&TopicPartition::new("jobs", 0)];
        let group = &log.snapshot.groups[0];
        let place = |(local, why): &(Offset, _)| (log.place_of(*local).offset, *why);
        let jobs: Vec<_> = group.unfinished.iter().map(place).collect();
        assert_eq!(
            jobs,
            [
                (8203, Unfinished::Due),
                (8204, Unfinished::Due),
                (8207, Unfinished::Dead)
            ]
        );
        assert_eq!(log.place_of(group.next).offset, 8210);
        assert_eq!(log.place_of(log.snapshot.offsets.end).offset, 8215);
    }

    #[test]
    fn the_identity_and_the_foreign_ranges_are_read_and_written() {
        let mut state = State::decode(&fixture()).unwrap();
        let log = state.logs.values_mut().next().unwrap();
        assert_eq!(
            (state.identity, log.gaps.known_from),
            (None, log.target_end)
        );
        log.gaps.foreign.extend([8020..8023, 8100..8101]);
        (log.gaps.known_from, log.gaps.checked_below) = (8000, 107);
        let identity = Identity {
            store: Uuid([1; 16]),
            generation: Uuid([2; 16]),
        };
        let mut parts = state.encode();
        parts.insert(
            HEAD.to_owned(),
            with_identity(&parts[HEAD], identity, &OffsetsLogs::new()).unwrap(),
        );
        for field in [
            r#""foreign":[8020,3,77,1]"#,
            r#""known_from":8000"#,
            r#""checked_below":107"#,
        ] {
            assert!(parts["store jobs-0"].contains(field), "{parts:?}");
        }
        assert!(
            parts[HEAD]
                .contains(r#""generation":"AgICAgICAgICAgICAgICAg","id":"AQEBAQEBAQEBAQEBAQEBAQ""#)
        );
        state.identity = Some(identity);
        assert_eq!(State::decode(&parts), Ok(state));
    }

    #[test]
    fn a_missing_or_changed_part_is_noticed() {
        for (key, value) in fixture() {
            let mut parts = fixture();
            parts.remove(&key);
            assert!(State::decode(&parts).is_err(), "{key}");
            for at in 0..value.len() {
                for replacement in ["", "-", "99999999999999999", "\""] {
                    let mut changed = value.clone();
                    changed.replace_range(at..=at, replacement);
                    let is_harmless = changed == value || key == HEAD;
                    parts.insert(key.clone(), changed);
                    assert!(State::decode(&parts).is_err() || is_harmless, "{key} {at}");
                }
            }
        }
        let later = [(HEAD.to_owned(), r#"{"version":3}"#.to_owned())].into();
        assert_eq!(State::decode(&later), Err(NoState::LaterVersion));
    }
}
