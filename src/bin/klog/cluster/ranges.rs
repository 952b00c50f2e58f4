//! Which offsets of a cluster's partition hold the records of one local log.
//!
//! The pusher learns the offset of each record that it sends. The log has all offsets from its first record to its last, apart from the
//! ranges that are listed here. A transaction marker is no record, so the gap of one needs no entry.
//!
//! The progress record of a store's log has a `lineage`, which says which of the cluster's records are the log's. They are those from
//! `floor` to the record's `target_next`, apart from the ranges `undone` and `foreign`.
//!
//! | Field | Meaning | Default |
//! |---|---|---|
//! | `id` | Random. It changes when local offsets are reused | |
//! | `floor`, `began` | The offsets in the cluster at which this log's records start, and those of any log of this source | `began`: `floor` |
//! | `records`, `kept` | The number of records sent, and of those outside `undone` and `foreign` | `kept`: `records` |
//! | `undone` | Pairs of a start and an end: records that a restore has left out, or that the log has lost | |
//! | `foreign` | The offsets of other producers and aborted transactions, as the differences between all bounds. `[20,3,7,1]` is 20 to 22, and 30 | None |
//! | `known_from` | The offset from which `foreign` is complete | The end |
//! | `checked_below` | The end of the partition at the last take-over, which has corrected a table's keys | 0 |
//! | `lost` | Lost tails that are not in `undone` yet: the first local offset, the number of offsets, and the end in the cluster | None |
//! | `corrected` | Pairs as in `undone`: the records with which a table has corrected its lost keys | None |
//! | `dropped` | Pairs of local offsets that were undone with a lost tail, because the log no longer had them | None |
//! | `end` | `open` if a round without a transaction is being sent or was interrupted, and `unmarked` after it | A transaction marker follows |
//! | `restored_below` | Below this offset, a restore has given the records the cluster's offsets | |
//! | `replaced` | The ids of the logs that take-overs have replaced | |
//! | `diverged`, `states` | Whether the cluster's records may differ from the log's, and whether it was last pushed with states | |
//!
//! A state (`state.rs`) also has the table's fields from `records` to `checked_below`.

use std::ops::Range;

use serde_json::{Value, json};

/// The most ranges of each kind. Each progress record and each state has them all.
pub(crate) const RANGES_MAX: usize = 512;

/// Ascending ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RangeSet(Vec<Range<i64>>);

impl RangeSet {
    pub(crate) fn insert(&mut self, range: Range<i64>) {
        match self.0.last_mut() {
            _ if range.is_empty() => return,
            // A pusher does this for each record.
            Some(last) if last.end == range.start => return last.end = range.end,
            _ => {}
        }
        let first = self.0.partition_point(|known| known.end < range.start);
        let end = self.0.partition_point(|known| known.start <= range.end);
        let union = |a: Range<i64>, b: &Range<i64>| a.start.min(b.start)..a.end.max(b.end);
        let merged = self.0[first..end].iter().fold(range, union);
        self.0.splice(first..end, [merged]);
    }

    pub(crate) fn contains(&self, offset: i64) -> bool {
        let at = self.0.partition_point(|range| range.end <= offset);
        self.0.get(at).is_some_and(|range| range.start <= offset)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Range<i64>> {
        self.0.iter().cloned()
    }

    /// The parts of the ranges that are inside `offsets`.
    pub(crate) fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = Range<i64>> {
        let inside =
            move |range: Range<i64>| range.start.max(offsets.start)..range.end.min(offsets.end);
        self.iter().map(inside).filter(|range| !range.is_empty())
    }

    /// The parts of `offsets` that are in no range.
    pub(crate) fn missing_in(&self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let (mut missing, mut next) = (Vec::new(), offsets.start);
        for range in self.within(offsets.clone()) {
            missing.push(next..range.start);
            next = range.end;
        }
        missing.push(next..offsets.end);
        missing.retain(|range| !range.is_empty());
        missing
    }

    pub(super) fn encode(&self) -> Value {
        self.iter()
            .map(|range| json!([range.start, range.end]))
            .collect()
    }

    pub(super) fn decode(pairs: &Value) -> Option<Self> {
        let range = |pair: &Value| Some(number(&pair[0])?..number(&pair[1])?);
        pairs.as_array()?.iter().map(range).collect()
    }

    /// Keeps the last `count` ranges. Returns the end of those that it has dropped.
    pub(crate) fn keep_last(&mut self, count: usize) -> Option<i64> {
        let mut dropped = self.0.drain(..self.0.len().saturating_sub(count));
        dropped.next_back().map(|range| range.end)
    }
}

impl Extend<Range<i64>> for RangeSet {
    fn extend<T: IntoIterator<Item = Range<i64>>>(&mut self, ranges: T) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
}

impl FromIterator<Range<i64>> for RangeSet {
    fn from_iter<T: IntoIterator<Item = Range<i64>>>(ranges: T) -> Self {
        let mut set = Self::default();
        set.extend(ranges);
        set
    }
}

/// The offsets among a log's records in the cluster that are not the log's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Gaps {
    /// Records that the source has sent, and that the log no longer has: a restore has undone them, or the log has lost its tail.
    pub(crate) undone: RangeSet,
    /// What other producers have written, and aborted transactions.
    pub(crate) foreign: RangeSet,
    /// `foreign` is complete from this offset on. klog 0.5.0 does not keep it.
    pub(crate) known_from: i64,
    /// A take-over has sent a table's keys again for all gaps below this offset, so their records make the cluster compact no value away.
    pub(crate) checked_below: i64,
}

impl Gaps {
    /// For a log of whose records below `offset` nothing is known.
    pub(crate) fn known_from(offset: i64) -> Self {
        Self {
            known_from: offset,
            ..Self::default()
        }
    }

    pub(crate) fn contains(&self, offset: i64) -> bool {
        self.undone.contains(offset) || self.foreign.contains(offset)
    }

    /// Notes the offsets that one transaction has `sent`. The log's earlier records end at `end`, and `is_marked` says that a
    /// transaction has sent the last of them.
    pub(crate) fn add_transaction(&mut self, end: i64, is_marked: bool, sent: &RangeSet) {
        // Its marker is among the next offsets. So a gap of one holds nothing else.
        let mut has_marker = is_marked && end > self.known_from.max(self.checked_below);
        let mut end = end.max(self.known_from);
        for range in sent.iter() {
            if range.start > end + i64::from(has_marker) {
                self.foreign.insert(end..range.start);
            }
            (end, has_marker) = (range.end, false);
        }
    }

    /// Keeps the last `count` foreign ranges.
    pub(crate) fn bound_foreign(&mut self, count: usize) {
        let dropped = self.foreign.keep_last(count);
        self.known_from = self.known_from.max(dropped.unwrap_or(0));
    }

    /// Returns false if it has had to forget the oldest undone range for the new ones.
    pub(crate) fn undo(&mut self, ranges: impl IntoIterator<Item = Range<i64>>) -> bool {
        self.undone.extend(ranges);
        self.undone.keep_last(RANGES_MAX).is_none()
    }

    /// Makes space by dropping the older foreign ranges that a restore would copy in any case. `others` has the offsets that other
    /// sources had written to after those ranges were noted. Returns whether it has dropped any.
    pub(crate) fn prune(&mut self, others: &[Range<i64>]) -> bool {
        let count = self.foreign.0.len();
        let Some(recent) = count
            .checked_sub(RANGES_MAX / 8)
            .map(|at| self.foreign.0[at].start)
        else {
            return false;
        };
        let undone = &self.undone;
        self.foreign.0.retain(|gap| {
            gap.start >= recent
                || others.iter().any(|offsets| overlap(offsets, gap))
                || undone.within(gap.clone()).next().is_some()
        });
        self.foreign.0.len() < count
    }

    pub(crate) fn foreign_count(&self) -> usize {
        self.foreign.0.len()
    }

    /// Whether older foreign ranges are being forgotten.
    pub(crate) fn is_full(&self) -> bool {
        self.foreign_count() >= RANGES_MAX
    }

    /// Adds its fields to `object`. The log's records end at `end`.
    pub(super) fn encode(&self, end: i64, object: &mut Value) {
        object["undone"] = self.undone.encode();
        if self.known_from != end {
            object["known_from"] = self.known_from.into();
        }
        if self.checked_below > 0 {
            object["checked_below"] = self.checked_below.into();
        }
        let mut last = 0;
        let bounds = self
            .foreign
            .iter()
            .flat_map(|range| [range.start, range.end]);
        let steps: Vec<_> = bounds
            .map(|bound| bound - std::mem::replace(&mut last, bound))
            .collect();
        if !steps.is_empty() {
            object["foreign"] = steps.into();
        }
    }

    pub(super) fn decode(object: &Value, end: i64) -> Option<Self> {
        let or = |key: &str, default| object.get(key).map_or(Some(default), number);
        let mut gaps = Self {
            undone: RangeSet::decode(&object["undone"])?,
            foreign: RangeSet::default(),
            known_from: or("known_from", end)?,
            checked_below: or("checked_below", 0)?,
        };
        let mut last = 0_i64;
        for pair in object["foreign"]
            .as_array()
            .into_iter()
            .flat_map(|steps| steps.chunks(2))
        {
            let start = last.checked_add(number(pair.first()?)?)?;
            last = start.checked_add(number(pair.get(1)?)?)?;
            gaps.foreign.insert(start..last);
        }
        Some(gaps)
    }
}

/// How many records a source has sent for a log, as far as that is known. A restore finds out from these whether the cluster has
/// compacted any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) sent: Option<u64>,
    /// Those outside the gaps. A take-over counts them anew.
    pub(crate) kept: Option<u64>,
}

impl Counts {
    pub(crate) const ZERO: Self = Self {
        sent: Some(0),
        kept: Some(0),
    };

    pub(crate) fn add(&mut self, records: u64) {
        for count in [&mut self.sent, &mut self.kept].into_iter().flatten() {
            *count += records;
        }
    }

    pub(super) fn encode(self, object: &mut Value) {
        object["records"] = self.sent.into();
        if self.kept != self.sent {
            object["kept"] = self.kept.into();
        }
    }

    pub(super) fn decode(object: &Value) -> Self {
        let sent = object["records"].as_u64();
        Self {
            sent,
            kept: object.get("kept").map_or(sent, Value::as_u64),
        }
    }
}

pub(crate) fn overlap(a: &Range<i64>, b: &Range<i64>) -> bool {
    a.start.max(b.start) < a.end.min(b.end)
}

/// No offset is so high that adding another overflows.
pub(super) fn number(value: &Value) -> Option<i64> {
    value
        .as_i64()
        .filter(|number| (0..1 << 62).contains(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is an offset: `o` an own record, `|` the marker that ends an own transaction, and `x` anything else.
    fn gaps_of(partition: &str) -> Gaps {
        let (mut gaps, mut sent, mut end) = (Gaps::default(), RangeSet::default(), 0);
        for (offset, content) in (0..).zip(partition.chars()) {
            match content {
                'o' => sent.insert(offset..offset + 1),
                '|' => {
                    gaps.add_transaction(end, true, &sent);
                    end = std::mem::take(&mut sent)
                        .iter()
                        .last()
                        .map_or(end, |last| last.end);
                    gaps.bound_foreign(3);
                }
                _ => {}
            }
        }
        gaps
    }

    #[test]
    fn every_offset_that_is_known_is_told_apart() {
        // All partitions of this length.
        for number in 0..3_u32.pow(9) {
            let content = |place| ['o', '|', 'x'][(number / 3_u32.pow(place) % 3) as usize];
            let partition: String = (0..9).map(content).chain("o|".chars()).collect();
            let gaps = gaps_of(&partition);
            for (offset, content) in (0..).zip(partition.chars()) {
                let is_right = match content {
                    'o' => !gaps.contains(offset),
                    'x' => gaps.contains(offset) || offset < gaps.known_from,
                    _ => true,
                };
                assert!(is_right, "{partition} {offset} {gaps:?}");
            }
            let mut object = json!({});
            gaps.encode(10, &mut object);
            assert_eq!(Gaps::decode(&object, 10), Some(gaps));
        }
    }

    #[test]
    fn the_ranges_of_other_sources_outlast_those_of_clients() {
        let mut gaps = Gaps::default();
        let others = [100..105, 200..201];
        for start in (0..100_000).step_by(10) {
            gaps.foreign.insert(start..start + 5);
            if gaps.foreign_count() > RANGES_MAX / 2 {
                assert!(gaps.prune(&others));
            }
            gaps.bound_foreign(RANGES_MAX);
        }
        assert!(gaps.contains(104) && gaps.contains(200) && gaps.known_from == 0);
    }

    #[test]
    fn the_size_is_bounded() {
        assert_eq!(gaps_of(&"oo|".repeat(1000)), Gaps::default());
        let gaps = gaps_of(&"o|x".repeat(1000));
        assert_eq!((gaps.foreign.iter().count(), gaps.known_from), (3, 2988));
    }
}
