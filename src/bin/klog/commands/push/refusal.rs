//! Finds the record that the cluster refuses.
//!
//! A broker refuses whole batches. The offsets of a refused batch are sent again in ever smaller groups, until one record
//! is refused on its own. Each group has its own transaction, so that the search aborts or repeats nothing else.

use std::ops::Range;
use std::sync::Arc;

use klog::unstable::format::codec::Codec;
use klog::unstable::format::record::Record;
use klog::{Error, ErrorKind, Log, Offset, TopicPartition};

use crate::cluster::fingerprint::{Fingerprint, committed_cursor};
use crate::cluster::sender::Refusal;

/// Each step of the search splits the offsets into this many groups.
const GROUPS: i64 = 16;

/// Offsets of a log among which the cluster refuses a record.
#[derive(Clone)]
pub(super) struct Suspect {
    offsets: Range<Offset>,
    /// The record, once it was refused on its own, and the reason.
    verdict: Option<(Fingerprint, Error)>,
}

impl Suspect {
    pub(super) fn new(offsets: Range<Offset>) -> Self {
        Self {
            offsets,
            verdict: None,
        }
    }

    /// For a refusal of records of `log` only. They were compressed with `codec`.
    pub(super) fn of(log: &Arc<Log>, refusal: &Refusal, codec: &str) -> Self {
        let Range { start, end } = refusal.offsets;
        let verdict = || {
            let mut cursor = committed_cursor(log, start);
            let records = cursor.next_records(1).ok()?;
            let stored = records.batch_of(0)?.attributes.codec().ok()?;
            let record = records.get(0).filter(|record| record.offset == start)?;
            let error = explain(&refusal.error, &record, stored, codec);
            Some((Fingerprint::local(&record), error))
        };
        Self {
            offsets: start..end,
            verdict: (end == start.next()).then(verdict).flatten(),
        }
    }

    /// Makes the search ask the cluster again, whose configuration may have changed.
    pub(super) fn reopen(&mut self) {
        self.verdict = None;
    }

    pub(super) fn is_passed(&self, next: Offset) -> bool {
        next >= self.offsets.end
    }

    /// Whether the records from `next` on need a transaction of their own.
    pub(super) fn is_searching(&self, next: Offset) -> bool {
        self.verdict.is_none() && self.offsets.contains(&next)
    }

    /// The offset before which a transaction that starts at `next` must end.
    pub(super) fn limit(&self, next: Offset) -> Offset {
        let Range { start, end } = self.offsets;
        if self.is_searching(next) {
            end.min(next + ((end - start) / GROUPS).max(1))
        } else if self.verdict.is_none() && next < start {
            start
        } else {
            Offset::MAX
        }
    }

    /// The reason, if this is the refused record.
    pub(super) fn verdict_on(&self, record: &Record<'_>) -> Option<&Error> {
        let (refused, error) = self.verdict.as_ref()?;
        (refused.offset == record.offset && *refused == Fingerprint::local(record)).then_some(error)
    }
}

/// Why a record cannot be sent, where that is certain without an attempt.
pub(super) fn foresee(
    record: &Record<'_>,
    target: &TopicPartition,
    needs_key: bool,
) -> Option<Error> {
    let mut headers = record.headers;
    let why = if needs_key && record.key.is_none() {
        "the topic is compacted, so each record needs a key"
    } else if headers.any(|header| str::from_utf8(header.key).is_err()) {
        "a header name is not UTF-8"
    } else {
        return None;
    };
    Some(Error::invalid_record(format!(
        "cannot send offset {} to {target}: {why}",
        record.offset
    )))
}

/// Adds the record's size and codec to the error for a record that is too large.
fn explain(error: &Error, record: &Record<'_>, stored: Codec, sent: &str) -> Error {
    if error.kind() != ErrorKind::MessageTooLarge {
        return error.clone();
    }
    let bytes: usize = [record.key, record.value]
        .into_iter()
        .flatten()
        .map(<[u8]>::len)
        .sum();
    let advice = if stored == Codec::None || stored.name() == sent {
        String::new()
    } else {
        format!(
            ", but is stored with {0}; -X compression.type={0} may make it fit",
            stored.name()
        )
    };
    Error::new(
        error.kind(),
        format!(
            "{error}. The record has {} uncompressed. It was sent with the codec {sent}{advice}",
            crate::output::units::bytes(bytes as u64)
        ),
    )
}

/// Reports skipped records, with one line for each run of consecutive ones.
pub(super) struct Skipped<'a> {
    log: &'a TopicPartition,
    /// The first offset, the last one, and why the first was refused.
    run: Option<(Offset, Offset, Error)>,
}

impl<'a> Skipped<'a> {
    pub(super) fn new(log: &'a TopicPartition) -> Self {
        Self { log, run: None }
    }

    pub(super) fn add(&mut self, offset: Offset, error: Error) {
        match &mut self.run {
            Some((_, last, _)) if last.next() == offset => *last = offset,
            _ => {
                self.print();
                self.run = Some((offset, offset, error));
            }
        }
    }

    fn print(&mut self) {
        if let Some((first, last, error)) = self.run.take() {
            eprintln!(
                "klog: warning: {}: skipped offsets {first}..{last}: {error}",
                self.log
            );
        }
    }
}

impl Drop for Skipped<'_> {
    fn drop(&mut self) {
        self.print();
    }
}
