//! Writes and reads the headers of dead letters.
//!
//! A *job* is a record that a group of workers processes. If it fails for good, a copy, its *letter*, is appended to the group's
//! dead-letter queue, with headers that give the job's origin and its last failure. An operator can *requeue* a letter to run it again.

use std::str::FromStr;

use crate::store::{Delivery, Message};
use crate::types::Offset;

const TOPIC: &str = "klog.topic";
const PARTITION: &str = "klog.partition";
const OFFSET: &str = "klog.offset";
const ATTEMPTS: &str = "klog.attempts";
const ERROR: &str = "klog.error";
/// The first offset in the id of a restored letter. A double still holds such numbers exactly.
const RESTORED_IDS: i64 = 1_000_000_000_000_000;

/// The number of attempts and the last error of a dead letter's job.
pub(crate) struct LastFailure {
    pub(crate) attempts: u32,
    pub(crate) error: Option<String>,
}

/// Creates the letter for a record of the topic `origin`. For a requeued letter that has failed again, `origin` is `None`, so the headers
/// keep naming the original record.
pub(super) fn dead_letter(
    record: Delivery,
    origin: Option<&str>,
    attempts: u32,
    reason: &str,
) -> Message {
    let mut added = Vec::new();
    if let Some(topic) = origin {
        added.extend([
            (TOPIC, topic.to_owned()),
            (PARTITION, record.partition.to_string()),
            (OFFSET, record.offset.to_string()),
        ]);
    }
    added.extend([(ATTEMPTS, attempts.to_string()), (ERROR, reason.to_owned())]);
    let mut letter = record.message;
    // Older values are replaced, so that a letter does not grow each time it is requeued and fails.
    letter
        .headers
        .retain(|(key, _)| added.iter().all(|(name, _)| name.as_bytes() != key));
    letter.headers.extend(
        added
            .into_iter()
            .map(|(name, value)| (name.into(), Some(value.into()))),
    );
    letter
}

/// Replaces a requeued letter's position in the dead-letter queue by the partition and offset of the original record. A worker could
/// otherwise mistake it for another record of the topic.
pub(crate) fn restore_identity(letter: &mut Delivery) {
    if let Some((partition, offset)) = number(letter, PARTITION).zip(number(letter, OFFSET)) {
        letter.partition = partition;
        letter.offset = Offset(offset);
    }
}

/// The name and value of the header that gives a letter a new id when it is restored from a cluster, where it has this `offset`.
///
/// The restored jobs have the cluster's offsets, so the letter's old id may be another job's. No log reaches the new one.
#[must_use]
pub fn restored_letter_header(offset: Offset) -> (&'static str, String) {
    (OFFSET, RESTORED_IDS.saturating_add(offset.0).to_string())
}

pub(crate) fn last_failure(letter: &Message) -> LastFailure {
    LastFailure {
        attempts: number(letter, ATTEMPTS).unwrap_or(0),
        error: letter
            .header(ERROR)
            .map(|text| String::from_utf8_lossy(text).into_owned()),
    }
}

fn number<T: FromStr>(letter: &Message, header: &str) -> Option<T> {
    str::from_utf8(letter.header(header)?).ok()?.parse().ok()
}
