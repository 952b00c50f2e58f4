//! Which of the cluster's records belong to a store's log. Unlike a state, this is stored with each transaction.

use klog::unstable::format::uuid::Uuid;
use klog::{Offset, Result};
use serde_json::{Value, json};

use super::ranges::{Counts, Gaps, RangeSet, number};
use super::state::texts;

/// Records that a log has lost after they were pushed, and whose place in the cluster is not known yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostTail {
    /// The local offset of the first.
    pub(crate) from: Offset,
    /// How many local offsets they had.
    pub(crate) offsets: u64,
    /// The cluster's offset after the last.
    pub(crate) target_end: i64,
}

/// What follows the last record that the progress has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum End {
    /// The marker of its transaction, sooner or later.
    #[default]
    Marked,
    /// Nothing of this source.
    Unmarked,
    /// Perhaps more of the log's records: a push without transactions is running, or was interrupted.
    Open,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// Random. It changes whenever a local offset may come to mean another record.
    pub(crate) id: String,
    /// The earlier records are not from this log.
    pub(crate) floor: i64,
    /// The source has sent nothing to the partition before this offset, for this log or an earlier one of its name.
    pub(crate) began: i64,
    pub(crate) counts: Counts,
    pub(crate) gaps: Gaps,
    /// In ascending order. Finding them takes the ACL Read, so the next push with states does that.
    pub(crate) lost: Vec<LostTail>,
    /// The cluster's offsets of a table's corrections. They are the log's records, but not in its order.
    pub(crate) corrected: RangeSet,
    /// Local offsets that the log no longer had when their records were undone with a lost tail. An older backup may bring them back.
    pub(crate) dropped: RangeSet,
    pub(crate) end: End,
    /// Below this offset, a restore has given the local records the cluster's offsets.
    pub(crate) restored_below: Offset,
    /// The ids of the lost logs that it was restored from.
    pub(crate) replaced: Vec<String>,
    /// Whether the cluster has records that the log has lost, or may lack some that it has had.
    pub(crate) has_diverged: bool,
    /// Whether the pusher of the latest records was also sending states.
    pub(crate) has_states: bool,
}

impl Lineage {
    /// For a log whose first record will be sent to `floor` or beyond.
    pub(crate) fn starting_at(floor: i64) -> Result<Self> {
        Ok(Self {
            floor,
            counts: Counts::ZERO,
            ..Self::unknown_below(floor)?
        })
    }

    /// For a log that may have any of the records below `end`.
    pub(crate) fn unknown_below(end: i64) -> Result<Self> {
        Ok(Self {
            id: Uuid::random()?.to_string(),
            began: end,
            gaps: Gaps::known_from(end),
            ..Self::default()
        })
    }

    /// Makes this new lineage the successor of an `earlier` one in the same partition.
    pub(crate) fn after(self, earlier: Self) -> Self {
        Self {
            began: self.began.min(earlier.began),
            counts: Counts {
                sent: earlier.counts.sent,
                ..self.counts
            },
            end: earlier.end,
            replaced: earlier.replaced,
            ..self
        }
    }

    /// The lineage after the log has lost its `tail`, and reuses those offsets.
    pub(crate) fn without(mut self, tail: LostTail) -> Result<Self> {
        self.id = Uuid::random()?.to_string();
        self.restored_below = self.restored_below.min(tail.from);
        self.lost.retain(|earlier| earlier.from < tail.from);
        self.lost.push(tail);
        if self.lost.len() > super::ranges::RANGES_MAX {
            self.lost.remove(0);
            self.has_diverged = true;
        }
        Ok(self)
    }

    /// The log's records end at the cluster's offset `end`.
    pub(super) fn encode(&self, end: i64) -> Value {
        let mut value = json!({
            "id": self.id,
            "floor": self.floor,
            "restored_below": self.restored_below.0,
            "replaced": self.replaced,
            "diverged": self.has_diverged,
            "states": self.has_states,
        });
        if self.began != self.floor {
            value["began"] = self.began.into();
        }
        self.counts.encode(&mut value);
        self.gaps.encode(end, &mut value);
        for (key, ranges) in [("corrected", &self.corrected), ("dropped", &self.dropped)] {
            if ranges.iter().next().is_some() {
                value[key] = ranges.encode();
            }
        }
        match self.end {
            End::Marked => {}
            End::Unmarked => value["end"] = "unmarked".into(),
            End::Open => value["end"] = "open".into(),
        }
        if !self.lost.is_empty() {
            let lists = self
                .lost
                .iter()
                .map(|tail| json!([tail.from.0, tail.offsets, tail.target_end]));
            value["lost"] = lists.collect();
        }
        value
    }

    pub(super) fn decode(value: &Value, target_next: i64) -> Option<Self> {
        let floor = value["floor"].as_i64()?;
        let tail = |list: &Value| {
            Some(LostTail {
                from: Offset(number(&list[0])?),
                offsets: list[1].as_u64()?,
                target_end: number(&list[2])?,
            })
        };
        let ranges = |key| {
            value
                .get(key)
                .map_or(Some(RangeSet::default()), RangeSet::decode)
        };
        let lost = value["lost"].as_array().into_iter().flatten();
        Some(Self {
            id: value["id"].as_str()?.to_owned(),
            floor,
            began: value["began"].as_i64().unwrap_or(floor),
            counts: Counts::decode(value),
            gaps: Gaps::decode(value, target_next.max(floor))?,
            lost: lost.map(tail).collect::<Option<_>>()?,
            end: match value["end"].as_str() {
                None => End::Marked,
                Some("unmarked") => End::Unmarked,
                Some(_) => End::Open,
            },
            corrected: ranges("corrected")?,
            dropped: ranges("dropped")?,
            restored_below: Offset(value["restored_below"].as_i64()?),
            replaced: texts(&value["replaced"])?,
            has_diverged: value["diverged"].as_bool()?,
            has_states: value["states"].as_bool()?,
        })
    }
}
