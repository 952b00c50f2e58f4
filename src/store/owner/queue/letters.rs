//! The headers of a dead letter. It is a copy of its job's record, with headers that give the job's origin and its last failure.

use std::str::FromStr;

use crate::store::{Delivery, Message};
use crate::types::Offset;

const TOPIC: &str = "klog.topic";
const PARTITION: &str = "klog.partition";
const OFFSET: &str = "klog.offset";
const ATTEMPTS: &str = "klog.attempts";
const ERROR: &str = "klog.error";

/// How a job has ended.
pub(crate) struct LastFailure {
    pub(crate) attempts: u32,
    pub(crate) error: Option<String>,
}

/// Makes the letter for a record of the topic `origin`. A requeued letter that fails again has no `origin`, and keeps its first one.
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
    // Older values are replaced, so that a letter does not grow with each round.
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

/// Gives a requeued letter the partition and offset of its job, so that a handler cannot mistake it for another.
pub(crate) fn restore_identity(letter: &mut Delivery) {
    if let Some((partition, offset)) = number(letter, PARTITION).zip(number(letter, OFFSET)) {
        letter.partition = partition;
        letter.offset = Offset(offset);
    }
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
