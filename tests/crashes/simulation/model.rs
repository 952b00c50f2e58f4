//! What a log must hold, and which of its records may be missing.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::LazyLock;

use klog::{BatchBuilder, Header, Isolation, Record, TimestampMs};

use super::rules::{Checked, Rule};
use super::script::{GROUPS, NULL_KEY};
use crate::crash::Random;

/// The `delete.retention.ms` of all topics.
pub(super) const TOMBSTONE_MS: i64 = 1000;
pub(super) const IDEMPOTENT_PRODUCER: i64 = 7;

/// Larger values are random, so that no codec shrinks them.
const COMPRESSIBLE_BYTES_MAX: usize = 350;
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| Random::new(0).bytes(4 << 20));

pub(super) fn key_name(key: usize) -> Vec<u8> {
    format!("k{key}").into_bytes()
}

/// The ids of records.
pub(super) type Ids = BTreeSet<u64>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Committed,
    Open,
    Aborted,
}

/// A record or a transaction marker.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    /// Unique in a run, and stored in the record.
    pub(super) id: u64,
    pub(super) key: usize,
    pub(super) size: usize,
    pub(super) timestamp: i64,
    /// The base offset of its batch.
    pub(super) batch: i64,
    /// At least its share of the batch's bytes.
    pub(super) bytes: u64,
    /// The producer of its transaction.
    pub(super) producer: Option<i64>,
    /// For a marker, whether it commits.
    pub(super) marker: Option<bool>,
    pub(super) state: State,
    /// Whether it was ever aborted. A truncation can remove the marker after a reader has skipped the record.
    pub(super) was_aborted: bool,
    /// It may be missing from a log that has the offset stored here, such as that of a later record with its key.
    pub(super) removable_by: Option<i64>,
    pub(super) is_corrupt: bool,
    pub(super) is_erased: bool,
}

/// A record as a reader got it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) offset: i64,
    pub(super) id: u64,
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

impl Seen {
    pub(super) fn of(record: Record<'_>) -> Self {
        let mut headers = record.headers;
        let id = headers.next().and_then(|header| header.value);
        Self {
            offset: record.offset.0,
            id: id.map_or(0, |id| u64::from_be_bytes(id.try_into().unwrap())),
            timestamp: record.timestamp.0,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
        }
    }
}

impl Entry {
    fn key(&self) -> Option<Vec<u8>> {
        (self.key != NULL_KEY).then(|| key_name(self.key))
    }

    fn value(&self) -> Option<Cow<'static, [u8]>> {
        if self.size > COMPRESSIBLE_BYTES_MAX {
            let at = usize::try_from(self.id).unwrap() * 1_000_003 % (NOISE.len() - self.size);
            return Some(NOISE[at..][..self.size].into());
        }
        let bytes = self.id.to_le_bytes().into_iter().cycle();
        (self.size > 0).then(|| bytes.take(self.size).collect())
    }

    pub(super) fn push_into(&self, builder: &mut BatchBuilder) -> klog::Result<()> {
        let id = self.id.to_be_bytes();
        let header = Header {
            key: b"id",
            value: Some(&id),
        };
        let (time, key, value) = (TimestampMs(self.timestamp), self.key(), self.value());
        builder.push(time, key.as_deref(), value.as_deref(), [header].into_iter())
    }

    pub(super) fn is(&self, seen: &Seen) -> bool {
        (self.id, self.timestamp) == (seen.id, seen.timestamp)
            && self.key() == seen.key
            && self.value().as_deref() == seen.value.as_deref()
    }

    /// Whether a reader must get it, if it reads that far.
    pub(super) fn is_due(&self, isolation: Isolation) -> bool {
        self.marker.is_none()
            && self.removable_by.is_none()
            && (isolation != Isolation::TxnCommitted || self.state != State::Aborted)
    }
}

/// The configuration of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Config(pub(super) BTreeMap<&'static str, &'static str>);

impl Config {
    pub(super) fn has_policy(&self, policy: &str) -> bool {
        self.0["cleanup.policy"].contains(policy)
    }

    /// The value of a retention limit, if it applies.
    pub(super) fn limit(&self, key: &str) -> Option<i64> {
        let limit = self.0.get(key)?.parse().ok();
        limit.filter(|&limit| limit >= 0 && self.has_policy("delete"))
    }

    /// Whether `klog.dir.max.bytes` deletes unread records.
    pub(super) fn is_ring(&self) -> bool {
        self.has_policy("delete") && self.0.get("klog.on.full") == Some(&"delete")
    }

    /// The groups in `klog.retention.groups`.
    pub(super) fn groups(&self) -> impl Iterator<Item = usize> {
        (0..GROUPS.len()).filter(|&group| self.0["klog.retention.groups"].contains(GROUPS[group]))
    }

    /// Whether `retention.bytes` refuses appends.
    pub(super) fn refuses(&self) -> bool {
        self.0.get("klog.on.full") == Some(&"refuse") && self.limit("retention.bytes").is_some()
    }

    /// Whether `klog.retention.groups` keeps a record. `consumed` has what each group has passed.
    pub(super) fn holds(&self, entry: &Entry, consumed: &[Ids]) -> bool {
        let is_waiting = |(group, consumed): (&&str, &Ids)| {
            self.0["klog.retention.groups"].contains(group) && !consumed.contains(&entry.id)
        };
        GROUPS.iter().zip(consumed).any(is_waiting)
    }
}

/// How `klog.dir.max.bytes` may act on a log during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    None,
    /// Consumed records may be deleted, because the disk may be full.
    Far,
    /// The topic's choice applies too.
    Near,
}

/// The lowest offsets that a group may have in a log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Commit {
    pub(super) acknowledged: i64,
    pub(super) synced: i64,
}

/// The last batch of a producer.
#[derive(Clone, Debug, Default)]
pub(super) struct Producer {
    pub(super) epoch: i16,
    pub(super) next_sequence: i32,
    pub(super) last_batch: Range<i64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct LogModel {
    /// By offset, including those below the log start offset.
    pub(super) entries: BTreeMap<i64, Entry>,
    pub(super) start: i64,
    pub(super) end: i64,
    /// The log start offset never falls below this, except by a truncation.
    pub(super) lowest_start: i64,
    /// The program has asked to delete the records below this offset.
    pub(super) deletable_below: i64,
    /// Retention may delete the records below this offset during this step.
    pub(super) expired_below: i64,
    /// The records below this offset survive a power cut. `None` if the log itself may not.
    pub(super) durable_below: Option<i64>,
    /// The time of each acknowledged append, by its end offset.
    pub(super) appended_at: BTreeMap<i64, i64>,
    pub(super) commits: [Commit; GROUPS.len()],
    /// The producers whose state the log must have. Any other starts a new epoch.
    pub(super) producers: BTreeMap<i64, Producer>,
    /// Whether the owner has reported that its configuration is not stored.
    pub(super) awaits_config: bool,
    /// The index of its log directory.
    pub(super) dir: usize,
    /// How many producers have written one batch each.
    pub(super) single_producers: u64,
    /// Whether a bit has flipped in one of its files other than the segments.
    pub(super) has_corrupt_file: bool,
    /// Without its writer history, a group, a backup or another process cannot always notice that records were replaced.
    pub(super) has_lost_writers: bool,
}

impl LogModel {
    pub(super) fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.entries.insert(self.end, entry.clone());
            self.end += 1;
        }
        self.resolve_transactions();
    }

    /// Removes the offsets from `end` on. Records that compaction may have removed for them stay removable.
    pub(super) fn truncate(&mut self, end: i64) {
        self.allow_loss_from(end);
        self.lose_tail(end);
    }

    /// Lets the records from `end` on be missing, and those that compaction may have removed for them.
    pub(super) fn allow_loss_from(&mut self, end: i64) {
        // A record that may be gone for good cannot stand in for an earlier one either.
        let mut gone = std::collections::BTreeSet::new();
        for (&offset, entry) in self.entries.iter_mut().rev() {
            let is_gone = |by| by < 0 || by >= end || by == offset || gone.contains(&by);
            if offset >= end || entry.removable_by.is_some_and(is_gone) {
                entry.removable_by = Some(-1);
                gone.insert(offset);
            }
        }
    }

    /// Notes that compaction has emptied the offsets of `gap`, so that what they replaced stays removable without them.
    pub(super) fn drop_gap(&mut self, gap: Range<i64>) {
        for entry in self.entries.values_mut() {
            if entry.removable_by.is_some_and(|by| gap.contains(&by)) {
                entry.removable_by = Some(-1);
            }
        }
    }

    /// Removes the offsets from `end` on. Compaction must not have relied on them.
    pub(super) fn lose_tail(&mut self, end: i64) {
        if !self.entries.split_off(&end).is_empty() {
            self.producers.clear();
        }
        for entry in self.entries.values_mut() {
            entry.removable_by = entry.removable_by.filter(|&by| by < end);
        }
        self.end = end;
        self.appended_at.retain(|&appended, _| appended <= end);
        self.deletable_below = self.deletable_below.min(end);
        self.expired_below = self.expired_below.min(end);
        self.durable_below = self.durable_below.map(|below| below.min(end));
        self.lower_commits(end);
        self.resolve_transactions();
    }

    /// Removes all entries, and continues at `offset`.
    pub(super) fn restart_at(&mut self, offset: i64) {
        self.truncate(0);
        (self.start, self.lowest_start, self.end) = (offset, offset, offset);
        self.set_durable_below(offset);
    }

    pub(super) fn lower_commits(&mut self, to: i64) {
        for commit in &mut self.commits {
            commit.acknowledged = commit.acknowledged.min(to);
            commit.synced = commit.synced.min(to);
        }
    }

    pub(super) fn set_durable_below(&mut self, offset: i64) {
        self.durable_below = self.durable_below.max(Some(offset.min(self.end)));
    }

    fn resolve_transactions(&mut self) {
        let mut outcomes = BTreeMap::new();
        for entry in self.entries.values_mut().rev() {
            let Some(producer) = entry.producer else {
                continue;
            };
            outcomes.extend(entry.marker.map(|commit| (producer, commit)));
            entry.state = match outcomes.get(&producer) {
                None => State::Open,
                Some(true) => State::Committed,
                Some(false) => State::Aborted,
            };
            entry.was_aborted |= entry.state == State::Aborted;
        }
    }

    /// The offset that a reader must reach.
    pub(super) fn readable_end(&self, isolation: Isolation) -> i64 {
        // A corrupt batch may belong to an open transaction whose first records were deleted.
        let mut deleted = self.entries.range(..self.start);
        let may_hide = deleted.any(|(_, e)| e.state == State::Open);
        let mut remaining = self.entries.range(self.start..);
        match remaining.find(|(_, e)| e.state == State::Open || may_hide && e.is_corrupt) {
            Some((&first, _)) if isolation == Isolation::TxnCommitted => first,
            _ => self.end,
        }
    }

    /// Whether an open transaction has a record between the log start offset and that of another manager.
    pub(super) fn has_open_between_starts(&self, start: i64) -> bool {
        let mut between = self
            .entries
            .range(start.min(self.start)..start.max(self.start));
        between.any(|(_, entry)| entry.state == State::Open)
    }

    /// The offset after the last batch that must be stored. No file records a gap between it and the end.
    pub(super) fn stored_end(&self) -> i64 {
        let mut stored = self.entries.range(self.start..).rev();
        let last = stored.find(|(_, e)| e.marker.is_none() && e.removable_by.is_none());
        last.map_or(0, |(offset, _)| offset + 1)
    }

    pub(super) fn has_corruption(&self) -> bool {
        self.entries.values().any(|entry| entry.is_corrupt)
    }

    /// Marks the records that compaction may remove under `config`.
    pub(super) fn allow_compaction(&mut self, config: &Config, consumed: &[Ids], now: i64) {
        if !config.has_policy("compact") {
            return;
        }
        let (mut next_of_key, mut next_marker) = (BTreeMap::new(), BTreeMap::new());
        for (&offset, entry) in self.entries.iter_mut().rev() {
            let is_expired = entry.size == 0 && now - entry.timestamp >= TOMBSTONE_MS;
            let by = match (entry.marker, entry.state) {
                (Some(_), _) => {
                    next_marker.insert(entry.producer, offset);
                    None
                }
                // Deleted records hold back no compaction. They are visible again if the log start offset is lost.
                (_, State::Open) if offset >= self.start => None,
                _ if entry.key == NULL_KEY => Some(-1),
                (_, State::Open) => is_expired
                    .then_some(offset)
                    .or(next_of_key.get(&entry.key).copied()),
                (_, State::Aborted) => next_marker.get(&entry.producer).copied(),
                (_, State::Committed) => {
                    let marker = next_marker.get(&entry.producer).copied();
                    let later = next_of_key.insert(entry.key, marker.unwrap_or(offset));
                    is_expired.then_some(offset).or(later)
                }
            };
            if !config.holds(entry, consumed) {
                entry.removable_by = [entry.removable_by, by].into_iter().flatten().min();
            }
        }
    }

    /// Marks the records that retention may delete under `config`, by raising `expired_below`. Unless the log `follows_kafka`, its
    /// limits keep open transactions, and `retention.bytes` keeps unconsumed records unless `klog.on.full` is stated.
    pub(super) fn allow_retention(
        &mut self,
        config: &Config,
        consumed: &[Ids],
        now: i64,
        dir_limit: Limit,
        follows_kafka: bool,
    ) {
        let deletes = config.has_policy("delete");
        let gives_way = dir_limit == Limit::Near && config.is_ring();
        let frees_consumed = deletes
            && (dir_limit > Limit::None || config.refuses())
            && !config.0["klog.retention.groups"].is_empty();
        let keeps_unconsumed = !follows_kafka && !config.0.contains_key("klog.on.full");
        // A corrupt batch hides its transaction.
        let keeps_open = !follows_kafka && !self.has_corruption();
        let mut bytes_after: u64 = self.entries.range(self.start..).map(|(_, e)| e.bytes).sum();
        let mut below = self.end;
        for (&offset, entry) in self.entries.range(self.start..) {
            bytes_after -= entry.bytes;
            let is_beyond_size = |limit: i64| {
                let is_kept = config.refuses() || keeps_unconsumed && config.holds(entry, consumed);
                !is_kept && bytes_after >= limit.unsigned_abs()
            };
            let is_old = |limit| now - entry.timestamp > limit && !config.holds(entry, consumed);
            let is_open = keeps_open && entry.state == State::Open && !entry.was_aborted;
            let is_expired = !is_open
                && (config.limit("retention.bytes").is_some_and(is_beyond_size)
                    || config.limit("retention.ms").is_some_and(is_old));
            if offset >= self.deletable_below.max(self.expired_below)
                && entry.is_due(Isolation::LogEnd)
                && !gives_way
                && (!frees_consumed || config.holds(entry, consumed))
                && !is_expired
            {
                below = offset;
                break;
            }
        }
        self.expired_below = self.expired_below.max(below);
    }

    /// Checks that a reader may get a record.
    pub(super) fn check_record(&self, seen: &Seen, isolation: Isolation) -> Checked {
        let offset = seen.offset;
        match self.entries.get(&offset).filter(|entry| entry.is(seen)) {
            None => Rule::NoRemovedRecord.broken(format!("got a removed record at {offset}")),
            Some(e) if isolation == Isolation::TxnCommitted && e.state != State::Committed => {
                let text = format!(
                    "a committed read got offset {offset}, which is {:?}",
                    e.state
                );
                Rule::OnlyCommitted.broken(text)
            }
            Some(_) => Ok(()),
        }
    }

    /// The first offset in `offsets` whose record a reader must have got, unless `is_excused`.
    pub(super) fn first_missed(
        &self,
        offsets: Range<i64>,
        isolation: Isolation,
        is_excused: impl Fn(&Entry) -> bool,
    ) -> Option<i64> {
        let entries = self.entries.range(offsets.start..);
        entries
            .take_while(|(offset, _)| **offset < offsets.end)
            .find(|(_, entry)| entry.is_due(isolation) && !is_excused(entry))
            .map(|(&offset, _)| offset)
    }

    /// Checks that no key has an old value whose tombstone is missing.
    pub(super) fn check_tombstones(&self, seen: &[Seen], below: i64) -> Checked {
        let latest = seen
            .iter()
            .map(|seen| (seen.offset, &self.entries[&seen.offset]));
        let latest =
            latest.filter(|(_, entry)| entry.state == State::Committed && entry.key != NULL_KEY);
        let latest: BTreeMap<_, _> = latest
            .map(|(offset, e)| (e.key, (offset, e.size)))
            .collect();
        for (key, (offset, _)) in latest.into_iter().filter(|(_, (_, size))| *size > 0) {
            let mut later = self
                .entries
                .range(offset + 1..)
                .filter(|(at, _)| **at < below);
            let is_tombstone = |e: &Entry| {
                (e.marker, e.state, e.key, e.size) == (None, State::Committed, key, 0)
                    && !e.was_aborted
            };
            if let Some((at, _)) = later.find(|(_, entry)| is_tombstone(entry)) {
                let text = format!("offset {offset} has outlived its tombstone at {at}");
                return Rule::NoRemovedRecord.broken(text);
            }
        }
        Ok(())
    }

    /// Notes that salvage may have aborted the transactions without a marker below `gap`.
    pub(super) fn allow_aborts_at(&mut self, gap: i64) {
        let mut ended = BTreeSet::new();
        for (_, entry) in self.entries.range_mut(..gap).rev() {
            ended.extend(entry.marker.and(entry.producer));
            entry.was_aborted |= entry.producer.is_some_and(|id| !ended.contains(&id));
        }
    }

    /// The ids of all entries below `offset`.
    pub(super) fn ids_below(&self, offset: i64) -> impl Iterator<Item = u64> {
        self.entries.range(..offset).map(|(_, entry)| entry.id)
    }
}
