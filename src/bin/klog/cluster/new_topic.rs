//! The configuration of the topics that `klog push` creates.

use std::collections::BTreeSet;

use klog::{ConfigEntry, ConfigSet, ConfigSource, Log};

use super::topics::{TopicConfig, is_portable};

pub(crate) type Pairs = Vec<(&'static str, String)>;

/// Limits under which a broker may refuse records that the log holds.
const REFUSING: [&str; 4] = [
    "max.message.bytes",
    "max.decompressed.message.bytes",
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
];
/// Prefixes of the keys that fit an application's log to its disk.
const LOCAL: [&str; 5] = ["segment.", "index.", "flush.", "file.", "preallocate"];

/// Splits a log's stored overrides into those for its new topic and those to omit. `defaults` is the configuration of a
/// topic that has none of these overrides.
pub(crate) fn of_log(log: &Log, defaults: &TopicConfig, follows: bool) -> (Pairs, Pairs) {
    // The log is a broker's, or was pulled from one. Otherwise its limits size a buffer.
    let config = log.config();
    let is_from_cluster = log.topic_id().is_some() && config.kind().is_none();
    let limit = |value: &str| value.parse::<u64>().unwrap_or(u64::MAX);
    let default_of = |key: &str| {
        defaults
            .get(key)
            .or_else(|| ConfigSet::topic().get(key).ok()?)
    };
    let is_copied = |(key, value): &(&str, String)| {
        let default = default_of(key);
        let is_lenient = default.is_none_or(|default| limit(value) >= limit(&default));
        match *key {
            "message.timestamp.type" => value == "CreateTime",
            "retention.bytes" => is_from_cluster || is_lenient,
            // A single push is a migration.
            "retention.ms" => is_from_cluster || is_lenient || !follows,
            _ if REFUSING.contains(key) => is_lenient,
            _ => is_from_cluster || !LOCAL.iter().any(|prefix| key.starts_with(prefix)),
        }
    };
    // The cluster's default must not delete the records of a log that has no such limit.
    let lifts_default = |entry: &ConfigEntry| {
        let is_unlimited = entry.value == "-1" && config.cleanup_policy.delete;
        match entry.key {
            "retention.ms" => is_unlimited,
            "retention.bytes" => {
                is_unlimited && default_of(entry.key).is_some_and(|bytes| bytes != "-1")
            }
            _ => false,
        }
    };
    let entries = config.entries().into_iter();
    entries
        .filter(|entry| entry.source == ConfigSource::Topic || lifts_default(entry))
        .filter(|entry| is_portable(entry.key))
        // The store sets this for a table's lookups.
        .filter(|entry| entry.key != "index.interval.bytes" || config.kind().is_none())
        .map(|entry| match entry.key {
            // Neither this limit nor the cluster's default may delete what the log keeps.
            "retention.bytes" if config.refuses_at_limit() => (entry.key, "-1".to_owned()),
            _ => (entry.key, entry.value),
        })
        .partition(is_copied)
}

/// The record sizes to try for a topic of klog's own, from `largest` down. They include the size that is `needed` now.
fn sizes_from(largest: u32, needed: u32) -> impl Iterator<Item = u32> {
    let powers = (21..31)
        .map(|bits| 1 << bits)
        .filter(|size| *size < largest);
    powers
        .chain([largest, needed])
        .collect::<BTreeSet<_>>()
        .into_iter()
        .rev()
}

/// The configurations to try for a dead-letter queue, which locally takes records of any size. The last has the cluster's default.
pub(crate) fn of_dead_letters(mut copied: Pairs) -> Vec<Pairs> {
    let mut configs = Vec::new();
    if let Some(at) = copied
        .iter()
        .position(|(key, _)| *key == "max.message.bytes")
    {
        let largest = copied[at].1.parse().unwrap_or(1 << 30);
        for size in sizes_from(largest, largest) {
            copied[at].1 = size.to_string();
            configs.push(copied.clone());
        }
        copied.remove(at);
    }
    configs.push(copied);
    configs
}

/// The same for a store's timers. The store's topics take records of up to `message_bytes` so far.
///
/// A later topic may take larger ones, and `push` may have no ACL to raise the limit. So the first is beyond the largest request that a
/// broker takes by default.
pub(crate) fn of_timers(message_bytes: u32) -> Vec<Pairs> {
    let compact = ("cleanup.policy", "compact".to_owned());
    let taking = |message_bytes: u32| {
        vec![
            compact.clone(),
            ("max.message.bytes", message_bytes.to_string()),
            ("segment.bytes", message_bytes.max(50 << 20).to_string()),
        ]
    };
    let needed = message_bytes.saturating_add(64 << 10).min(1 << 30);
    sizes_from(needed.max(128 << 20), needed)
        .map(taking)
        .chain([vec![compact.clone()]])
        .collect()
}

/// The configuration of the progress topic, and one for services that forbid it.
///
/// Each start of a pusher reads the topic whole. Only closed segments are compacted, and `delete.retention.ms` also keeps
/// the marker of each transaction.
pub(crate) fn of_progress() -> [Pairs; 2] {
    let compacted = |segment_bytes: u32| {
        vec![
            ("cleanup.policy", "compact".to_owned()),
            ("segment.bytes", segment_bytes.to_string()),
            ("delete.retention.ms", "600000".to_owned()),
        ]
    };
    [compacted(1 << 20), compacted(50 << 20)]
}

/// As `kafka-configs.sh --add-config` takes them.
pub(crate) fn joined(pairs: &[(&str, String)]) -> String {
    let pair = |(key, value): &(&str, String)| {
        if value.contains(',') {
            format!("{key}=[{value}]")
        } else {
            format!("{key}={value}")
        }
    };
    pairs.iter().map(pair).collect::<Vec<_>>().join(",")
}
