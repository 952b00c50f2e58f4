//! Distinguishes a segment that has lost its end from one whose last records were compacted.
//!
//! If the cleaner checkpoint has risen since the last copy, compaction explains the missing records below it. The checkpoint proves nothing
//! else: it can lag, and a pass can remove records without raising it. So any other record counts as lost only if compaction could not
//! have removed it: it has a value, and neither side has a later record with its key.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::Arc;

use siphasher::sip::SipHasher13;

use super::compare::Prefix;
use crate::error::Result;
use crate::format::decoder::RecordDecoder;
use crate::format::record::Record;
use crate::log::with_limits;
use crate::segment::{BatchReader, Consumer, Scanned, Segment};
use crate::types::Offset;

/// A few lost keys are proof enough, so memory is spent on only this many.
const KEYS_MAX: usize = 100_000;
/// A larger batch is not decoded, and proves nothing.
const BATCH_BYTES_MAX: usize = 16 << 20;

/// Returns the offset of a record that the source has lost from the end of a segment, and that the segments `held` by its copy have.
/// The source is compacted up to `first_dirty`, and the copy up to `held_first_dirty`.
pub(super) fn first_lost(
    source: &Prefix,
    held: &[Arc<Segment>],
    [first_dirty, held_first_dirty]: [Offset; 2],
    is_queue: bool,
) -> Result<Option<Offset>> {
    let from = if is_queue || first_dirty > held_first_dirty {
        first_dirty.max(source.start)
    } else {
        source.start
    };
    // The last offset of each missing key, by the hash of the key.
    let mut missing = BTreeMap::new();
    for (segment, limit) in with_limits(held, Offset::MAX) {
        let Some(part) = source.part(segment.base_offset()) else {
            continue;
        };
        let kept_bytes = part.read.valid_bytes;
        if part.read.same_bytes < kept_bytes || kept_bytes == segment.size_bytes() || limit <= from
        {
            continue;
        }
        // The source may have split the segment.
        let bases = source.parts.iter().map(|part| part.segment.base_offset());
        let next = bases.filter(|base| *base > segment.base_offset()).min();
        let gap = from..next.unwrap_or(source.end);
        let mut reader = segment.reader(limit, Consumer::Recovery);
        while let Some(batch) = reader.next_intact()? {
            let header = batch.header;
            if batch.position < kept_bytes
                || !gap.contains(&header.base_offset)
                || header.record_count == 0
            {
                continue;
            }
            // A queue stores its checkpoint before it removes records.
            if is_queue {
                return Ok(Some(header.base_offset));
            }
            // The cleaner removes aborted records whatever their keys are.
            if header.attributes.is_transactional() {
                continue;
            }
            visit(&mut reader, &batch, &mut |record| match record.key {
                Some(key) if record.value.is_none() => _ = missing.remove(&hash(key)),
                Some(key) if missing.len() < KEYS_MAX || missing.contains_key(&hash(key)) => {
                    missing.insert(hash(key), record.offset);
                }
                _ => {}
            })?;
        }
    }
    let own: Vec<_> = source
        .parts
        .iter()
        .map(|part| Arc::clone(&part.segment))
        .collect();
    if !remove_superseded(&mut missing, &own)? || !remove_superseded(&mut missing, held)? {
        return Ok(None);
    }
    // An erased key leaves empty batches, which a pass may have removed since.
    let may_be_erased = |at: &Offset| missing.len() == 1 && *at < first_dirty;
    Ok(missing
        .values()
        .min()
        .copied()
        .filter(|at| !may_be_erased(at)))
}

/// Removes the keys that have a later record in `segments`. Returns false if a batch cannot be decoded, and so may have any key.
fn remove_superseded(
    missing: &mut BTreeMap<u64, Offset>,
    segments: &[Arc<Segment>],
) -> Result<bool> {
    let Some(lowest) = missing.values().min().copied() else {
        return Ok(true);
    };
    for (segment, limit) in with_limits(segments, Offset::MAX).filter(|(_, limit)| *limit > lowest)
    {
        let mut reader = segment.reader(limit, Consumer::Recovery);
        while !missing.is_empty()
            && let Some(batch) = reader.next_intact()?
        {
            let is_decoded = visit(&mut reader, &batch, &mut |record| {
                if let Some(key) = record.key.map(hash)
                    && missing.get(&key).is_some_and(|at| *at < record.offset)
                {
                    missing.remove(&key);
                }
            })?;
            if !is_decoded {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(key);
    hasher.finish()
}

/// Passes each record of a batch to `visitor`. Returns false if the batch cannot be decoded.
fn visit(
    reader: &mut BatchReader<'_>,
    scanned: &Scanned,
    visitor: &mut dyn FnMut(&Record<'_>),
) -> Result<bool> {
    if scanned.header.size_bytes as usize > BATCH_BYTES_MAX {
        return Ok(false);
    }
    let (batch, mut decoder) = (reader.bytes_of(scanned)?, RecordDecoder::new());
    decoder.bound_memory(BATCH_BYTES_MAX);
    let mut decode = || -> Result<()> {
        decoder.begin(&batch)?;
        while let Some(record) = decoder.next(&batch)? {
            visitor(&record);
        }
        Ok(())
    };
    Ok(decode().is_ok())
}
