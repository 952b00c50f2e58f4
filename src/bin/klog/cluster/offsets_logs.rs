//! What a state notes about the logs of a store's committed offsets, so that a push notices when the store has lost commits.

use std::collections::BTreeMap;
use std::ops::Range;

use klog::unstable::format::names::parse_topic_partition;
use klog::unstable::{Evidence, Extent, lost_segments};
use klog::{Manager, Offset, RealFs, Result, TopicPartition};
use serde_json::{Value, json};

use super::continuity::Writers;
use super::ranges::number;
use super::state::{decode_lost, encode_lost};
use crate::select::OFFSETS_TOPIC;

pub(crate) type OffsetsLogs = BTreeMap<TopicPartition, OffsetsLog>;

#[derive(Clone, Debug, Default, Eq)]
pub(crate) struct OffsetsLog {
    id: Option<String>,
    lost: Vec<Range<Offset>>,
    /// No power cut takes the commits below this offset, so a log that ends earlier has returned to a backup.
    pub(crate) durable_end: Offset,
}

/// The durable end also rises in an idle store, and is no reason for a new state.
impl PartialEq for OffsetsLog {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.lost == other.lost
    }
}

impl OffsetsLog {
    /// A state has only the latest commits, which may be at any offset of their log.
    pub(crate) fn extent(&self) -> Extent {
        Extent {
            id: self.id.clone(),
            offsets: Offset::ZERO..Offset::MAX,
            lost: self.lost.clone(),
        }
    }
}

pub(crate) fn extents(logs: &OffsetsLogs) -> impl Iterator<Item = (TopicPartition, Extent)> {
    logs.iter().map(|(name, log)| (name.clone(), log.extent()))
}

/// The logs that have, or have lost, committed offsets.
pub(crate) fn read(manager: &Manager) -> Result<OffsetsLogs> {
    let mut found = BTreeMap::new();
    for log in manager.logs() {
        if &*log.partition().topic != OFFSETS_TOPIC {
            continue;
        }
        let lost = lost_segments(&RealFs, &log.dir(), Evidence::Manifest)?;
        if log.end_offset() > Offset::ZERO || !lost.is_empty() {
            let noted = OffsetsLog {
                id: Writers::new(&log)?.log_id(&log),
                lost: lost.into_iter().map(|lost| lost.offsets).collect(),
                durable_end: log.recovery_point().min(log.end_offset()),
            };
            found.insert(log.partition().clone(), noted);
        }
    }
    Ok(found)
}

/// Adds them to the first part of a state, which must have its generation.
pub(super) fn encode(logs: &OffsetsLogs, head: &mut Value) {
    for (name, log) in logs {
        head["offsets_logs"][name.to_string()] = json!({
            "generation": head["generation"],
            "id": log.id,
            "lost_segments": encode_lost(&log.lost),
            "durable_end": log.durable_end.0,
        });
    }
}

/// A take-over starts new logs, and that of klog 0.6.0 leaves the entries of the old ones. So only one generation counts.
pub(super) fn decode(head: &Value) -> Option<OffsetsLogs> {
    let mut logs = BTreeMap::new();
    for (name, log) in head["offsets_logs"].as_object().into_iter().flatten() {
        if log["generation"] == head["generation"] {
            let noted = OffsetsLog {
                id: log["id"].as_str().map(str::to_owned),
                lost: decode_lost(&log["lost_segments"])?,
                durable_end: Offset(number(&log["durable_end"]).unwrap_or(0)),
            };
            logs.insert(parse_topic_partition(name)?, noted);
        }
    }
    Some(logs)
}
