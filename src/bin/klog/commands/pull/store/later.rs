//! The keys of a table that were pushed after its store's latest state.
//!
//! Their later values make the cluster's compaction remove the state's. And once the state is restored, the cluster must get the
//! state's values again.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use klog::error::Result;
use klog::format::builder::BatchBuilder;
use klog::log::{AppendOptions, Log};
use klog::types::Offset;
use rdkafka::message::Message;

use super::plan::LogPlan;
use crate::cluster::client::Client;
use crate::cluster::fault::Outcome;
use crate::cluster::fingerprint::committed_cursor;

/// Two values of one key are noticed if at most about this many other keys are between them.
const RECENT_KEYS_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct LaterKeys {
    /// Each with the offset of its latest record in the restored log.
    keys: BTreeMap<Vec<u8>, Option<Offset>>,
    /// Whether the restored log shows that compaction has not reached the later values.
    is_uncompacted: bool,
    /// Whether the cluster lacks some of the later records, so that `keys` may lack a deleted one.
    pub(super) is_incomplete: bool,
}

impl LaterKeys {
    /// `log` was just copied whole, and is not compacted yet.
    pub(super) fn read(client: &Client, plan: &LogPlan<'_>, log: &Arc<Log>) -> Outcome<Self> {
        let mut later = Self::default();
        if !plan.is_table() || plan.later.is_empty() {
            return Ok(later);
        }
        let start = plan.later.start.max(client.range(&plan.target)?.0);
        let mut found = 0;
        client.scan(&plan.target, rdkafka::Offset::Offset(start), |record| {
            if let Some(key) = record.key().filter(|_| record.offset() < plan.later.end) {
                later.keys.insert(key.to_vec(), None);
                found += 1;
            }
            Ok(record.offset() + 1 < plan.later.end)
        })?;
        let counts = plan.lineage.records.zip(plan.state.records);
        later.is_incomplete = counts.is_some_and(|(sent, in_state)| in_state + found < sent);
        let mut cursor = committed_cursor(log, log.start_offset());
        let hasher = RandomState::new();
        let mut recent = HashSet::new();
        let mut count = 0;
        loop {
            let records = cursor.next_records(1000)?;
            if records.is_empty() {
                break;
            }
            for record in records.iter() {
                let key = record.key.unwrap_or_default();
                if let Some(latest) = later.keys.get_mut(key) {
                    *latest = Some(record.offset);
                }
                if record.offset.0 < plan.later.start {
                    count += 1;
                    // A compaction that has reached the later values leaves one record for each key before them.
                    later.is_uncompacted =
                        later.is_uncompacted || !recent.insert(hasher.hash_one(key));
                }
            }
            if recent.len() > RECENT_KEYS_MAX {
                recent.clear();
            }
        }
        later.is_uncompacted |= Some(count) == plan.state.records;
        Ok(later)
    }

    /// The keys that are either new, or have lost the state's value.
    pub(super) fn doubtful(&self) -> impl Iterator<Item = &[u8]> {
        let keys = self.keys.iter().filter(|_| !self.is_uncompacted);
        keys.filter(|(_, latest)| latest.is_none())
            .map(|(key, _)| &key[..])
    }

    /// Appends the restored value of each key, or a tombstone. The next push then corrects the cluster's table.
    pub(super) fn append_corrections(&self, log: &Arc<Log>) -> Result<()> {
        let mut builder = BatchBuilder::new();
        let batch_bytes = (log.config().max_message_bytes / 4).min(16 << 10) as usize;
        let append = |builder: &mut BatchBuilder| {
            if builder.record_count() > 0 {
                log.append(builder, &AppendOptions::default())?;
                builder.clear();
            }
            Result::Ok(())
        };
        for (key, latest) in &self.keys {
            let mut cursor = latest.map(|offset| committed_cursor(log, offset));
            let records = cursor
                .as_mut()
                .map(|cursor| cursor.next_records(1))
                .transpose()?;
            let record = records.as_ref().and_then(|records| records.get(0));
            let record = record.filter(|record| Some(record.offset) == *latest);
            let value_bytes = record
                .as_ref()
                .and_then(|record| record.value)
                .map_or(0, <[u8]>::len);
            if builder.uncompressed_bytes() + value_bytes > batch_bytes {
                append(&mut builder)?;
            }
            match record {
                Some(record) => {
                    builder.push(record.timestamp, record.key, record.value, record.headers)?;
                }
                None => builder.push(log.now(), Some(key), None, std::iter::empty())?,
            }
        }
        append(&mut builder)
    }
}
