//! The headers of a dead letter, which give its origin and its last failure.

use std::str::FromStr;

use crate::store::{Delivery, Message};
use crate::types::Offset;

const PARTITION: &str = "klog.partition";
const OFFSET: &str = "klog.offset";

/// Adds the headers. A dead letter that fails again has no `origin`, and keeps its first one.
pub(super) fn dead_letter(
    record: Delivery,
    origin: Option<&str>,
    attempts: u32,
    reason: &str,
) -> Message {
    let mut added = Vec::new();
    if let Some(topic) = origin {
        added.extend([
            ("klog.topic", topic.to_owned()),
            (PARTITION, record.partition.to_string()),
            (OFFSET, record.offset.to_string()),
        ]);
    }
    added.extend([
        ("klog.attempts", attempts.to_string()),
        ("klog.error", reason.to_owned()),
    ]);
    let mut letter = record.message;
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
pub(super) fn restore_identity(letter: &mut Delivery) {
    if let Some((partition, offset)) = number(letter, PARTITION).zip(number(letter, OFFSET)) {
        letter.partition = partition;
        letter.offset = Offset(offset);
    }
}

fn number<T: FromStr>(letter: &Message, header: &str) -> Option<T> {
    str::from_utf8(letter.header(header)?).ok()?.parse().ok()
}
