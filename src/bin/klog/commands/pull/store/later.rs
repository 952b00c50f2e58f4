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
use crate::cluster::fault::{Activity, Outcome};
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

/// Passes over the records of a table's state, in order, and completes its [`LaterKeys`].
struct Search<'a> {
    plan: &'a LogPlan<'a>,
    later: LaterKeys,
    hasher: RandomState,
    recent: HashSet<u64>,
    /// The records before the later ones.
    count: u64,
}

impl<'a> Search<'a> {
    /// Reads the later keys from the cluster. Returns `None` if the log is no table, or has no later records.
    fn begin(client: &Client, plan: &'a LogPlan<'a>) -> Outcome<Option<Self>> {
        if !plan.is_table() || plan.later.is_empty() {
            return Ok(None);
        }
        let mut later = LaterKeys::default();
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
        Ok(Some(Self {
            plan,
            later,
            hasher: RandomState::new(),
            recent: HashSet::new(),
            count: 0,
        }))
    }

    fn add(&mut self, offset: Offset, key: Option<&[u8]>) {
        let key = key.unwrap_or_default();
        if let Some(latest) = self.later.keys.get_mut(key) {
            *latest = Some(offset);
        }
        if offset.0 >= self.plan.later.start {
            return;
        }
        self.count += 1;
        // A compaction that has reached the later values leaves one record for each key before them.
        self.later.is_uncompacted =
            self.later.is_uncompacted || !self.recent.insert(self.hasher.hash_one(key));
        if self.recent.len() > RECENT_KEYS_MAX {
            self.recent.clear();
        }
    }

    fn end(mut self) -> LaterKeys {
        self.later.is_uncompacted |= Some(self.count) == self.plan.state.records;
        self.later
    }
}

impl LaterKeys {
    /// What [`Self::read`] would find if the table were copied now. `is_wanted` tells by its key whether a record would be copied.
    pub(super) fn predict(
        client: &Client,
        plan: &LogPlan<'_>,
        is_wanted: impl Fn(Option<&[u8]>) -> bool,
        activity: &Activity,
    ) -> Outcome<Self> {
        let Some(mut search) = Search::begin(client, plan)? else {
            return Ok(Self::default());
        };
        let (is_selected, end) = (plan.filter(false), plan.offsets.end);
        let from = plan.offsets.start.0.max(client.range(&plan.target)?.0);
        if from < end.0 {
            client.scan(&plan.target, rdkafka::Offset::Offset(from), |record| {
                let offset = Offset(record.offset());
                if offset < end && is_selected(offset) && is_wanted(record.key()) {
                    search.add(offset, record.key());
                    if search.count % 1000 == 0 {
                        activity.advance(0, end - offset);
                    }
                }
                Ok(offset.next() < end)
            })?;
        }
        Ok(search.end())
    }

    /// `log` was just copied whole, and is not compacted yet.
    pub(super) fn read(client: &Client, plan: &LogPlan<'_>, log: &Arc<Log>) -> Outcome<Self> {
        let Some(mut search) = Search::begin(client, plan)? else {
            return Ok(Self::default());
        };
        let mut cursor = committed_cursor(log, log.start_offset());
        loop {
            let records = cursor.next_records(1000)?;
            if records.is_empty() {
                return Ok(search.end());
            }
            for record in records.iter() {
                search.add(record.offset, record.key);
            }
        }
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
