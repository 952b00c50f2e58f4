//! Recognises a record by its content, in a local log and in the cluster.

use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use klog::unstable::format::record::{Header, Record};
use klog::{Cursor, CursorOptions, Isolation, Log, Offset, Result};
use rdkafka::message::{BorrowedMessage, Message};
use siphasher::sip::SipHasher13;

use super::native::headers_of;

/// A record's offset, timestamp and content hash. The progress topic stores it, so the hash must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    pub(crate) offset: Offset,
    pub(crate) timestamp: i64,
    pub(crate) hash: u64,
}

impl Fingerprint {
    pub(crate) fn local(record: &Record<'_>) -> Self {
        Self {
            offset: record.offset,
            timestamp: record.timestamp.0,
            hash: hash(record.key, record.value, record.headers),
        }
    }

    /// Unreadable headers count as none, which is how `klog pull` stores them.
    pub(crate) fn remote(record: &BorrowedMessage<'_>) -> Self {
        let headers = headers_of(record).unwrap_or_default();
        Self {
            offset: Offset(record.offset()),
            timestamp: record.timestamp().to_millis().unwrap_or(-1),
            hash: hash(record.key(), record.payload(), headers),
        }
    }
}

fn hash<'a>(
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: impl IntoIterator<Item = Header<'a>>,
) -> u64 {
    let mut hasher = SipHasher13::new();
    for part in [key, value].into_iter().chain(
        headers
            .into_iter()
            .flat_map(|header| [Some(header.key), header.value]),
    ) {
        hasher.write(
            &part
                .map_or(u64::MAX, |bytes| bytes.len() as u64)
                .to_be_bytes(),
        );
        hasher.write(part.unwrap_or_default());
    }
    hasher.finish()
}

pub(crate) fn committed_cursor(log: &Arc<Log>, from: Offset) -> Cursor {
    log.unwatched_cursor(
        from,
        CursorOptions {
            isolation: Isolation::TxnCommitted,
            ..CursorOptions::default()
        },
    )
}

/// The fingerprints of the committed records in a range of a local log.
pub(crate) fn in_range(
    log: &Arc<Log>,
    range: Range<Offset>,
) -> impl Iterator<Item = Result<Fingerprint>> + use<> {
    let mut cursor = committed_cursor(log, range.start.max(log.start_offset()));
    let next = move || {
        cursor
            .next_records(1)
            .map(|records| records.get(0).as_ref().map(Fingerprint::local))
            .transpose()
    };
    std::iter::from_fn(next)
        .take_while(move |found| !found.as_ref().is_ok_and(|found| found.offset >= range.end))
}

pub(crate) fn last_record(log: &Arc<Log>) -> Result<Option<Fingerprint>> {
    last_record_below(log, log.end_offset())
}

pub(crate) fn last_record_below(log: &Arc<Log>, mut end: Offset) -> Result<Option<Fingerprint>> {
    let mut step = 16_i64;
    while end > log.start_offset() {
        let from = Offset(end.0.saturating_sub(step));
        if let Some(last) = in_range(log, from..end).try_fold(None, |_, found| found.map(Some))? {
            return Ok(Some(last));
        }
        (end, step) = (from, step.saturating_mul(2));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_hash_is_stable() {
        assert_eq!(
            hash(
                None,
                Some(b"v"),
                [Header {
                    key: b"h",
                    value: Some(b"")
                }]
            ),
            0xe529_195b_1ea2_0418
        );
    }
}
