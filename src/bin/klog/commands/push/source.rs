//! Recognises a directory that was pushed before, so that it continues as the same source.

use std::collections::BTreeSet;

use klog::error::{Error, Result};

use super::stream::Stream;
use crate::cluster::fingerprint::in_range;
use crate::cluster::ledger::{Entry, Ledger};

/// Names the source of the directory at `place`. Two pushers that start together on new logs derive the same name.
///
/// Log ids survive a move, and the place survives re-creation. Logs without ids are recognised by their last pushed record.
pub(super) fn name(
    ledger: &Ledger,
    log_ids: &BTreeSet<String>,
    place: &str,
    streams: &[Stream],
) -> Result<String> {
    let has_log = |entry: &Entry<'_>| {
        let progress = entry.progress;
        let replaced = progress
            .lineage
            .iter()
            .flat_map(|lineage| &lineage.replaced);
        progress
            .log_id
            .iter()
            .chain(replaced)
            .any(|id| log_ids.contains(id))
    };
    let has_record = |entry: &Entry<'_>| {
        streams
            .iter()
            .any(|stream| has_last_record(stream, entry) == Some(true))
    };
    let tests: [&dyn Fn(&Entry<'_>) -> bool; 4] = [
        &|entry| has_log(entry) && entry.place == place,
        &has_log,
        &|entry| entry.place == place,
        &has_record,
    ];
    for test in tests {
        let sources: BTreeSet<_> = ledger
            .entries()
            .filter(test)
            .map(|entry| entry.source)
            .collect();
        match sources.first() {
            Some(source) if sources.len() == 1 => return Ok((*source).to_owned()),
            Some(_) => {
                return Err(Error::invalid_argument(format!(
                    "these logs were pushed as the sources {sources:?}; choose one with --source"
                )));
            }
            None => {}
        }
    }
    let hash = siphasher::sip::SipHasher13::new().hash(place.as_bytes());
    Ok(log_ids
        .first()
        .cloned()
        .unwrap_or_else(|| format!("{hash:016x}")))
}

/// For a log that is new to `source`: fails if another source has sent it. Returns a warning if one may have.
pub(super) fn check_others(
    ledger: &Ledger,
    source: &str,
    stream: &Stream,
) -> Result<Option<String>> {
    let (name, target) = (stream.log.partition(), &stream.target.topic);
    let mut warning = None;
    for entry in ledger.entries().filter(|entry| entry.target == &**target) {
        let Entry {
            source: other,
            place,
            progress,
            ..
        } = entry;
        let is_same = match (&stream.progress.log_id, &progress.log_id) {
            _ if progress.last.is_none() => Some(false),
            (Some(own), Some(id)) => Some(own == id),
            _ => has_last_record(stream, &entry),
        };
        match is_same {
            Some(true) => {
                return Err(Error::invalid_argument(format!(
                    "{name} was already pushed to {target} by the source {other}, but the other logs belong to the source {source}. To continue it, push it separately with --source {other}; to send it again, pass --source {source}"
                )));
            }
            Some(false) => {}
            None => {
                warning = Some(format!(
                    "{name} has no log id, and is sent from its start. If it was moved here from {place}, that repeats records; push it with --source {other} instead"
                ));
            }
        }
    }
    Ok(warning)
}

/// Whether `entry` is about a log without an id, and the stream's log holds its last record. Returns `None` if that record
/// was deleted or compacted away.
fn has_last_record(stream: &Stream, entry: &Entry<'_>) -> Option<bool> {
    let Stream { log, target, .. } = stream;
    let last = entry.progress.last.filter(|last| {
        entry.progress.log_id.is_none()
            && last.offset < log.end_offset()
            && entry.target == &*target.topic
            && entry.log == log.partition().to_string()
    });
    let Some(last) = last else { return Some(false) };
    let found = in_range(log, last.offset..last.offset.next()).next();
    match found {
        Some(found) => Some(found.is_ok_and(|found| found == last)),
        None => stream.progress.log_id.is_some().then_some(false),
    }
}
