//! Keeps the relief reserve of a limit available to tombstones, whatever else has filled it.
//!
//! Only tombstones can free a table's values, so refusing them could leave the table full for ever. A tombstone may therefore be refused
//! only because earlier tombstones take the space, since those expire.
//!
//! A directory may already be too large when it is opened. Its *excess* is the amount by which it is. There, a tombstone that deletes a
//! value is not refused even because of earlier tombstones.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::memory::Memory;
use crate::error::Result;
use crate::format::batch::Batch;
use crate::format::decoder::RecordDecoder;
use crate::format::record::Record;
use crate::io::Usage;
use crate::log::{CursorOptions, Log};
use crate::manager::dirs::LogDir;
use crate::manager::registry::Registry;
use crate::types::Offset;

/// The bytes of a log's tombstones, when it had this end and size.
#[derive(Clone, Copy)]
pub(super) struct TombstoneCount {
    end: Offset,
    log_bytes: u64,
    tombstone_bytes: u64,
}

/// Lets tombstones use the directory's excess, if one of these `tombstones` deletes a value. Each item is a log and an encoded batch for
/// it. Tombstones that delete nothing would only enlarge the directory.
///
/// This reads the logs, without the planner's lock. Once a deleted value is found, later calls return at once.
pub(super) fn check_for_deleted_value(
    dir: &LogDir,
    registry: &Registry,
    tombstones: &[(&Log, &[u8])],
) {
    let space = dir.health().space();
    let is_withheld = |usage: Usage| usage.excess > 0 && !usage.tombstones_free_records;
    if tombstones.is_empty() || !space.usage().is_some_and(is_withheld) {
        return;
    }
    let logs = registry.logs();
    let deletes = |&(log, batch): &(&Log, &[u8])| {
        let registered = logs
            .iter()
            .find(|other| std::ptr::eq(&raw const ***other, log));
        // A log that cannot be read may have the value, and refusing could leave it full for good.
        registered.is_some_and(|log| deletes_value(log, batch).unwrap_or(true))
    };
    if tombstones.iter().any(deletes) {
        space.note_freed_record();
    }
}

/// Whether the latest record of a key in `batch` has a value.
fn deletes_value(log: &Arc<Log>, batch: &[u8]) -> Result<bool> {
    let (batch, mut decoder) = (Batch::new(batch)?, RecordDecoder::new());
    let mut has_value = BTreeMap::new();
    decoder.begin(&batch)?;
    while let Some(record) = decoder.next(&batch)? {
        has_value.extend(record.key.map(|key| (key.to_vec(), false)));
    }
    for_each_record(log, Offset::ZERO, |record, _| {
        if let Some(known) = record.key.and_then(|key| has_value.get_mut(key)) {
            *known = record.value.is_some();
        }
    })?;
    Ok(has_value.into_values().any(|has| has))
}

/// Gives tombstones a new reserve on top of what `dir` now holds apart from tombstones. It is the last resort before a tombstone is
/// refused. `logs` are the logs of `dir`. Returns whether tombstones have gained space.
pub(super) fn renew_reserve(dir: &LogDir, logs: &[Arc<Log>], memory: &mut Memory) -> bool {
    let mut bytes = 0;
    for log in logs
        .iter()
        .filter(|log| log.config().cleanup_policy.compact)
    {
        let (end, log_bytes) = (log.end_offset(), log.info().bytes);
        let counted = &mut memory.of(log).counted;
        if counted.is_none_or(|known| (known.end, known.log_bytes) != (end, log_bytes)) {
            *counted = Some(TombstoneCount {
                end,
                log_bytes,
                // A log that cannot be read may have any number.
                tombstone_bytes: bytes_from(log, Offset::ZERO).unwrap_or(log_bytes),
            });
        }
        bytes += counted.map_or(0, |known| known.tombstone_bytes);
    }
    // Tombstones may have caused rolls, whose files take up to as much again.
    dir.health().space().renew_reserve(2 * bytes)
}

/// The bytes of the tombstones from an offset on.
pub(super) fn bytes_from(log: &Arc<Log>, from: Offset) -> Result<u64> {
    let mut total = 0;
    for_each_record(log, from, |record, bytes| {
        total += u64::from(record.value.is_none()) * bytes;
    })?;
    Ok(total)
}

/// Calls `visit` with each record from an offset on, and its share of the bytes of its batch.
fn for_each_record(
    log: &Arc<Log>,
    from: Offset,
    mut visit: impl FnMut(&Record<'_>, u64),
) -> Result<()> {
    let (mut next, end) = (from.max(log.start_offset()), log.end_offset());
    let mut cursor = log.unwatched_cursor(next, CursorOptions::stored());
    while next < end {
        let records = cursor.next_records(1000)?;
        if records.is_empty() {
            break;
        }
        for (index, record) in records.iter().enumerate() {
            next = record.offset.next();
            let bytes = records.batch_of(index).map_or(0, |batch| {
                let count = batch.record_count.unsigned_abs().max(1);
                batch.size_bytes.div_ceil(count)
            });
            visit(&record, bytes.into());
        }
    }
    Ok(())
}
