//! Keeps the relief reserve of a limit available to tombstones, whatever else has filled it.
//!
//! Only tombstones free a table's values, so nothing but earlier tombstones may keep them out. Those expire.

use std::sync::Arc;

use super::memory::Memory;
use crate::error::Result;
use crate::log::{CursorOptions, Log};
use crate::manager::dirs::LogDir;
use crate::types::Offset;

/// The bytes of a log's tombstones, when it had this end and size.
#[derive(Clone, Copy)]
pub(super) struct Counted {
    end: Offset,
    log_bytes: u64,
    tombstone_bytes: u64,
}

/// For tombstones that no step can make fit. Returns whether they have gained space in `dir`, which has these `logs`.
pub(super) fn renew_reserve(dir: &LogDir, logs: &[Arc<Log>], memory: &mut Memory) -> bool {
    let mut bytes = 0;
    for log in logs
        .iter()
        .filter(|log| log.config().cleanup_policy.compact)
    {
        let (end, log_bytes) = (log.end_offset(), log.info().bytes);
        let counted = &mut memory.of(log).counted;
        if counted.is_none_or(|known| (known.end, known.log_bytes) != (end, log_bytes)) {
            *counted = Some(Counted {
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

/// The bytes of the tombstones from an offset on. Each counts for its share of its batch.
pub(super) fn bytes_from(log: &Arc<Log>, from: Offset) -> Result<u64> {
    let (mut next, end, mut bytes) = (from.max(log.start_offset()), log.end_offset(), 0);
    let mut cursor = log.cursor(next, CursorOptions::default());
    while next < end {
        let records = cursor.next_records(1000)?;
        if records.is_empty() {
            break;
        }
        for (index, record) in records.iter().enumerate() {
            next = record.offset.next();
            if record.value.is_none()
                && let Some(batch) = records.batch_of(index)
            {
                let count = batch.record_count.unsigned_abs().max(1);
                bytes += u64::from(batch.size_bytes.div_ceil(count));
            }
        }
    }
    Ok(bytes)
}
