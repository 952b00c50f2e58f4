//! Erases the delayed sends with a given message key, from the files of a stopped store. This is part of `klog erase`.
//!
//! Each is a *timer*: a record whose own key is the target topic and an id, and whose value holds the key and value to send. A later
//! record of the same id replaces it, or deletes it if it has no value. Until compaction, the earlier ones are still in the files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cleaner::erase::Erased;
use crate::error::Result;
use crate::format::record::Record;
use crate::format::timer::{self, Timer};
use crate::log::{CursorOptions, Log};
use crate::manager::{Manager, Pass};

/// Removes every timer in `log` that sends `key` to one of the `topics`, pending or not. With `Pass::DryRun`, it only counts them.
pub(crate) fn erase_timers(
    manager: &Manager,
    log: &Arc<Log>,
    topics: &[&str],
    key: &[u8],
    pass: Pass,
) -> Result<Erased> {
    manager.check_quarantine(log, key)?;
    let has_key = |record: &Record<'_>| {
        let target = record.key.and_then(timer::parse_key);
        let timer = record.value.and_then(|value| Timer::parse(value).ok());
        target.is_some_and(|(topic, _)| topics.contains(&topic))
            && timer.is_some_and(|timer| timer.key == Some(key))
    };
    // For each id that has had the key, whether its latest record is a send with another key.
    let mut is_reused = BTreeMap::new();
    let mut cursor = log.unwatched_cursor(log.start_offset(), CursorOptions::stored());
    loop {
        let records = cursor.next_records(1024)?;
        if records.is_empty() {
            break;
        }
        for record in records.iter() {
            let id = record.key.unwrap_or_default();
            if has_key(&record) {
                is_reused.insert(id.to_vec(), false);
            } else if let Some(is_reused) = is_reused.get_mut(id) {
                *is_reused = record.value.is_some();
            }
        }
    }
    // Such an id loses only its records with the key. Any other loses all, because erasing only its latest would make an earlier
    // send of that id pending again. For the same reason, the manager erases the oldest segments first.
    let ended = is_reused.iter().filter(|(_, is_reused)| !**is_reused);
    let ended: BTreeSet<&[u8]> = ended.map(|(id, _)| id.as_slice()).collect();
    let is_erased =
        |record: &Record<'_>| has_key(record) || record.key.is_some_and(|id| ended.contains(id));
    manager.erase_records(log, &is_erased, pass, None)
}
