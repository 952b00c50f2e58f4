//! Finds the keys of a pulled log whose tombstones expired in the cluster before they were pulled.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use klog::{Clock, Log, Offset, Result, SystemClock, TimestampMs, TopicPartition};
use rdkafka::message::Message;
use siphasher::sip128::SipHasher13;

use super::local_copy::LocalCopy;
use crate::cluster::client::Client;
use crate::cluster::fault::Outcome;
use crate::cluster::fingerprint::committed_cursor;
use crate::cluster::fingerprint::last_record;
use crate::cluster::settings::Settings;
use crate::cluster::tombstones::{Misses, may_have_expired};
use crate::output::units;

/// Limits how often a topic with a very short `delete.retention.ms` is read again.
const AUDIT_PAUSE_MS: i64 = 15_000;

/// Compares the keys of pulled partitions with the cluster's when a tombstone may have been missed. A consumer cannot tell
/// compacted offsets from transaction markers, so a gap alone proves nothing.
#[derive(Default)]
pub(super) struct Audits(BTreeMap<TopicPartition, Audit>);

struct Audit {
    /// Each tombstone from before this time was copied or reported.
    complete_at: TimestampMs,
    not_before: TimestampMs,
    /// The highest offset that was reported.
    reported: Option<Offset>,
}

impl Audits {
    /// Starts to watch a log, unless that was done before.
    pub(super) fn add(&mut self, log: &Arc<Log>) -> Result<()> {
        if !self.0.contains_key(log.partition()) {
            let mut complete_at = SystemClock.now();
            if let Some((last, segment)) = last_record(log)?.zip(log.segments().last()) {
                complete_at = segment.modified()?.min(TimestampMs(last.timestamp));
            }
            let audit = Audit {
                complete_at,
                not_before: TimestampMs(0),
                reported: None,
            };
            self.0.insert(log.partition().clone(), audit);
        }
        Ok(())
    }

    /// Records that the log has all that the cluster had at `time`.
    pub(super) fn set_complete(&mut self, log: &Log, time: TimestampMs) {
        if let Some(audit) = self.0.get_mut(log.partition()) {
            audit.complete_at = audit.complete_at.max(time);
        }
    }

    /// Must be called before `copy` continues at `offset`, so that an interrupted audit is repeated.
    pub(super) fn before(
        &mut self,
        settings: &Settings,
        misses: &Misses,
        copy: &mut LocalCopy,
        offset: Offset,
    ) -> Outcome<()> {
        if offset <= copy.next || !copy.may_compact {
            return Ok(());
        }
        let (now, retention_ms) = (SystemClock.now(), copy.log.config().delete_retention_ms);
        let Some(audit) = self.0.get_mut(copy.log.partition()).filter(|audit| {
            now >= audit.not_before && may_have_expired(audit.complete_at, retention_ms)
        }) else {
            return Ok(());
        };
        copy.write_to(copy.next)?;
        let missed = missed_deletions(&Client::new(settings, &[])?, &copy.log)?;
        if missed.last().copied() != audit.reported && !missed.is_empty() {
            let first: Vec<_> = missed.iter().take(10).map(ToString::to_string).collect();
            misses.report(&format!(
                "{}: the copy keeps {} that the cluster has deleted, because the tombstones expired before they were pulled (first offsets: {}). To drop them, pull into a new directory; to prevent it, pull more often than delete.retention.ms ({})",
                copy.log.partition(),
                units::counted(missed.len() as u64, "key", "keys"),
                first.join(", "),
                units::duration(retention_ms.unsigned_abs())
            ));
        }
        *audit = Audit {
            complete_at: now,
            not_before: TimestampMs(SystemClock.now().0 + AUDIT_PAUSE_MS),
            reported: missed.last().copied(),
        };
        Ok(())
    }
}

/// The offsets of the pulled records whose keys the cluster has deleted without a trace. Reads both partitions whole.
fn missed_deletions(client: &Client, log: &Arc<Log>) -> Outcome<Vec<Offset>> {
    let hash = |key: &[u8]| SipHasher13::new().hash(key).as_bytes();
    let (mut live, mut cursor) = (HashMap::new(), committed_cursor(log, log.start_offset()));
    loop {
        let records = cursor.next_records(1000)?;
        if records.is_empty() {
            break;
        }
        for record in records.iter() {
            match (record.key, record.value) {
                (Some(key), Some(_)) => live.insert(hash(key), record.offset),
                (Some(key), None) => live.remove(&hash(key)),
                (None, _) => None,
            };
        }
    }
    if live.is_empty() {
        return Ok(Vec::new());
    }
    client.scan(log.partition(), rdkafka::Offset::Beginning, |record| {
        if let Some(key) = record.key() {
            live.remove(&hash(key));
        }
        Ok(!live.is_empty())
    })?;
    // Retention is no deletion of a key.
    let start = Offset(client.range(log.partition())?.0);
    let mut missed: Vec<_> = live.into_values().filter(|at| *at >= start).collect();
    missed.sort_unstable();
    Ok(missed)
}
