//! Open transactions, and the transactional ids of their producers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::error::Result;
use crate::format::schema::Bytes;
use crate::format::schema::transaction::TRANSACTION_LOG_VALUE;
use crate::log::{CursorOptions, Log};
use crate::types::{Offset, ProducerId, TimestampMs};

/// Producers or records that are examined at a time.
const PAGE: usize = 1000;

/// A transaction without a commit or abort marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct OpenTransaction {
    /// The offset of its first record.
    pub first_offset: Offset,
    /// Its producer.
    pub producer_id: ProducerId,
    /// The timestamp of the producer's last write.
    pub last_write: TimestampMs,
}

impl OpenTransaction {
    /// How long the producer has been idle.
    pub fn age_ms(&self, now: TimestampMs) -> i64 {
        now.0.saturating_sub(self.last_write.0)
    }

    /// Its `open` line, without a line ending.
    pub fn line(&self, now: TimestampMs) -> String {
        format!(
            "open producer={} first={} ts={} age_ms={}",
            self.producer_id,
            self.first_offset,
            self.last_write,
            self.age_ms(now)
        )
    }
}

/// The open transactions of a log, by first offset.
pub fn open_transactions(log: &Log) -> Vec<OpenTransaction> {
    let (mut open, mut after) = (Vec::new(), None);
    loop {
        let page = log.producers_after(after, PAGE);
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        open.extend(page.iter().filter_map(|(id, producer)| {
            Some(OpenTransaction {
                first_offset: producer.txn_first_offset?,
                producer_id: *id,
                last_write: producer.last_timestamp,
            })
        }));
    }
    open.sort();
    open
}

/// Looks producers up in a partition of `__transaction_state`. An id that has expired is found until it is compacted away.
pub fn transactional_ids(
    state: &Arc<Log>,
    wanted: &BTreeSet<ProducerId>,
) -> Result<BTreeMap<ProducerId, String>> {
    let mut cursor = state.unwatched_cursor(state.start_offset(), CursorOptions::stored());
    let mut found = BTreeMap::new();
    loop {
        let records = cursor.next_records(PAGE)?;
        if records.is_empty() {
            return Ok(found);
        }
        let ids = records
            .iter()
            .filter_map(|record| decode(record.key?, record.value?));
        for (producer, id) in ids.filter(|(producer, _)| wanted.contains(producer)) {
            found.insert(producer, String::from_utf8_lossy(id).into_owned());
        }
    }
}

fn decode<'a>(key: &'a [u8], value: &[u8]) -> Option<(ProducerId, &'a [u8])> {
    let (mut key, mut value) = (Bytes::new(key), Bytes::new(value));
    if key.int16().ok()? != 0 || value.int16().ok()? > TRANSACTION_LOG_VALUE.highest {
        return None;
    }
    let len = key.int16().ok()?;
    Some((ProducerId(value.int64().ok()?), key.slice(len.into()).ok()?))
}
