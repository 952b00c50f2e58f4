//! The *rivals* of a table's state: the cluster's records that a restore leaves out, such as those that were pushed after the state.
//!
//! They make the cluster's compaction remove the state's earlier values of their keys. And once the state is restored, the cluster must
//! get those values again.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use klog::unstable::format::builder::BatchBuilder;
use klog::{AppendOptions, Log, Offset, Result};
use rdkafka::message::Message;

use super::copy::await_end;
use super::plan::LogPlan;
use crate::cluster::client::Client;
use crate::cluster::fault::{Activity, Outcome};
use crate::cluster::fingerprint::committed_cursor;

/// Two values of one key are noticed if at most about this many other keys are between them.
const RECENT_KEYS_MAX: usize = 1 << 20;

/// The rivals of one key.
#[derive(Clone, Copy)]
struct Rival {
    /// The offset of the last.
    last: Offset,
    /// Whether the store itself has sent one.
    is_own: bool,
}

#[derive(Default)]
pub(super) struct Rivals {
    keys: BTreeMap<Vec<u8>, Rival>,
    /// The offset of the first.
    first: Option<Offset>,
    /// Whether the cluster lacks some of the records after the state, so that `keys` may lack a deleted one.
    pub(super) is_incomplete: bool,
}

impl Rivals {
    /// Reads them from the cluster. Only a table has any.
    pub(super) fn read(client: &Client, plan: &LogPlan<'_>) -> Outcome<Self> {
        let mut rivals = Self::default();
        let from = plan.offsets.start.0.max(plan.state.gaps.checked_below);
        let ranges: Vec<_> = plan.excluded.within(from..plan.seen_end).collect();
        let Some((first, last)) = ranges
            .first()
            .zip(ranges.last())
            .filter(|_| plan.is_table())
        else {
            return Ok(rivals);
        };
        let start = first.start.max(await_end(client, plan)?.0);
        let mut later = 0;
        client.scan(&plan.target, rdkafka::Offset::Offset(start), |record| {
            let (at, last_end) = (record.offset(), last.end);
            if let Some(key) = record
                .key()
                .filter(|_| at < last_end && plan.excluded.contains(at))
            {
                let is_own = plan.gaps.undone.contains(at) && !plan.gaps.foreign.contains(at);
                let rival = rivals.keys.entry(key.to_vec()).or_insert(Rival {
                    last: Offset(at),
                    is_own,
                });
                *rival = Rival {
                    last: Offset(at),
                    is_own: rival.is_own || is_own,
                };
                rivals.first.get_or_insert(Offset(at));
                later += u64::from(is_own && at >= plan.state.target_end);
            }
            Ok(at + 1 < last_end)
        })?;
        let counts = plan.lineage.counts.sent.zip(plan.state.counts.sent);
        rivals.is_incomplete = counts.is_some_and(|(sent, in_state)| in_state + later < sent);
        Ok(rivals)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

/// The keys whose last record in the cluster is a rival.
#[derive(Default)]
pub(super) struct LaterKeys {
    keys: BTreeMap<Vec<u8>, LaterKey>,
    /// Whether the restored log shows that compaction has not reached the rivals.
    pub(super) is_uncompacted: bool,
    /// The number of restored records, if they were counted.
    pub(super) records: Option<u64>,
}

struct LaterKey {
    rival: Rival,
    /// The offset of its latest record in the restored log.
    latest: Option<Offset>,
}

/// Passes over the records of a table's state, in order, and completes its [`LaterKeys`].
struct Search<'a> {
    plan: &'a LogPlan<'a>,
    later: LaterKeys,
    hasher: RandomState,
    recent: HashSet<u64>,
    count: u64,
    /// Those of them that the state has counted.
    count_in_state: u64,
}

impl<'a> Search<'a> {
    /// Returns `None` if the log has no rivals.
    fn begin(plan: &'a LogPlan<'a>) -> Option<Self> {
        let keys = plan.rivals.keys.iter();
        let keys = keys.map(|(key, rival)| {
            (
                key.clone(),
                LaterKey {
                    rival: *rival,
                    latest: None,
                },
            )
        });
        (!plan.rivals.is_empty()).then(|| Self {
            plan,
            later: LaterKeys {
                keys: keys.collect(),
                ..LaterKeys::default()
            },
            hasher: RandomState::new(),
            recent: HashSet::new(),
            count: 0,
            count_in_state: 0,
        })
    }

    fn add(&mut self, offset: Offset, key: Option<&[u8]>) {
        let key = key.unwrap_or_default();
        if let Some(later) = self.later.keys.get_mut(key) {
            later.latest = Some(offset);
        }
        let is_own = !self.plan.gaps.foreign.contains(offset.0);
        self.count += 1;
        self.count_in_state += u64::from(is_own && offset.0 < self.plan.state.target_end);
        if Some(offset) > self.plan.rivals.first {
            return;
        }
        // A compaction that has reached a rival leaves one record for each key before that.
        self.later.is_uncompacted =
            self.later.is_uncompacted || !self.recent.insert(self.hasher.hash_one(key));
        if self.recent.len() > RECENT_KEYS_MAX {
            self.recent.clear();
        }
    }

    fn end(mut self) -> LaterKeys {
        self.later.is_uncompacted |= Some(self.count_in_state) == self.plan.state.counts.kept;
        self.later
            .keys
            .retain(|_, key| key.latest < Some(key.rival.last));
        self.later.records = Some(self.count);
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
        let Some(mut search) = Search::begin(plan) else {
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
    pub(super) fn read(plan: &LogPlan<'_>, log: &Arc<Log>) -> Result<Self> {
        let Some(mut search) = Search::begin(plan) else {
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
        keys.filter(|(_, key)| key.latest.is_none())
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
        for (key, LaterKey { rival, latest }) in &self.keys {
            // The key is another source's.
            if latest.is_none() && !rival.is_own {
                continue;
            }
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
