//! Snapshots of producers, and indexes of aborted transactions.

use super::file_name::FileName;
use super::run::Dump;
use super::source::Source;
use super::stop::{Result, Thrown};
use klog::unstable::format::batch::decrement_sequence;
use klog::unstable::format::bytes::{i16_at, i32_at, u32_at};
use klog::unstable::format::snapshot::StoredEntry;
use klog::unstable::format::txn_index::AbortedTxn;

/// Version, checksum and count.
const HEAD_BYTES: u64 = 10;
const ENTRY_BYTES: u64 = 46;
const ABORTED_BYTES: u64 = 34;
/// After so many entries of aborted transactions a hole is looked for.
const HOLE_ENTRIES: u64 = 4096;
/// How much is read at once for the checksum.
const STEP_BYTES: usize = 256 * 1024;
/// More entries than this no list of Kafka's has.
const ENTRIES_MAX: i32 = 1_000_000;

impl Dump<'_> {
    /// Prints a `.snapshot` file. One that is damaged is told of, and the next file goes on.
    pub(crate) fn producer_snapshot(&mut self, name: &FileName) -> Result<()> {
        let mut source = Source::open(name.path())?;
        let count = match check_snapshot(&mut source)? {
            Ok(count) => count,
            Err(flaw) => {
                self.console.complain(&flaw);
                return Ok(());
            }
        };
        for n in 0..u64::from(count) {
            let entry = source.at(HEAD_BYTES + n * ENTRY_BYTES, 46)?.to_vec();
            self.producer(&entry).ok_or_else(Thrown::out_of_bounds)?;
            self.console.out.check()?;
        }
        Ok(())
    }

    fn producer(&mut self, entry: &[u8]) -> Option<()> {
        let entry = StoredEntry(*entry.first_chunk()?).entry();
        let out = &mut self.console.out;
        out.text("producerId: ").int(entry.producer_id.0);
        out.text(" producerEpoch: ").int(entry.epoch);
        out.text(" coordinatorEpoch: ").int(entry.coordinator_epoch);
        out.text(" currentTxnFirstOffset: OptionalLong");
        match entry.txn_first_offset {
            Some(first) => out.text("[").int(first.0).text("]"),
            None => out.text(".empty"),
        };
        out.text(" lastTimestamp: ").int(entry.timestamp.0);
        if entry.last_offset.0 >= 0 {
            out.text(" firstSequence: ")
                .int(decrement_sequence(entry.last_sequence, entry.offset_delta));
            out.text(" lastSequence: ").int(entry.last_sequence);
            out.text(" lastOffset: ").int(entry.last_offset.0);
            out.text(" offsetDelta: ").int(entry.offset_delta);
            out.text(" timestamp: ").int(entry.timestamp.0);
        }
        out.line_end();
        Some(())
    }

    /// Prints a `.txnindex` file.
    pub(crate) fn transaction_index(&mut self, name: &FileName) -> Result<()> {
        name.offset()?;
        let mut source = match Source::open(name.path()) {
            Ok(source) => source,
            Err(super::stop::Stop::Thrown(_)) => return Ok(()),
            Err(e) => return Err(e),
        };
        let entries = source.len() / ABORTED_BYTES;
        // Kafka has all entries before it prints the first.
        let mut n = 0;
        while n < entries {
            let version = i16_at(source.at(n * ABORTED_BYTES, 34)?, 0).unwrap_or_default();
            if version != 0 {
                return Err(Thrown::kafka(format!(
                    "Unexpected aborted transaction version {version} in transaction index {}, supported version range is 0 to 0",
                    name.absolute()
                ))
                .into());
            }
            n += 1;
            // A hole is of version 0.
            if n % HOLE_ENTRIES == 0 {
                let written = source.written_from(n * ABORTED_BYTES)?;
                n = written.map_or(entries, |at| n.max(at / ABORTED_BYTES));
            }
        }
        for n in 0..entries {
            let entry = source.at(n * ABORTED_BYTES, 34)?;
            let txn = AbortedTxn::decode(entry).ok_or_else(Thrown::out_of_bounds)?;
            let out = &mut self.console.out;
            out.text("version: 0 producerId: ").int(txn.producer_id.0);
            out.text(" firstOffset: ").int(txn.first_offset.0);
            out.text(" lastOffset: ").int(txn.last_offset.0);
            out.text(" lastStableOffset: ")
                .int(txn.last_stable_offset.0)
                .line_end();
            out.check()?;
        }
        Ok(())
    }
}

/// How many entries a snapshot has, or what is wrong with it.
fn check_snapshot(source: &mut Source) -> Result<std::result::Result<u32, String>> {
    let head = source.at(0, 10)?;
    let schema = |what: &str| Ok(Err(format!("Snapshot failed schema validation: {what}")));
    let Some(version) = i16_at(head, 0) else {
        return schema("null");
    };
    if version != 1 {
        return schema(&format!(
            "Snapshot contained an unknown file version {version}"
        ));
    }
    let (Some(stored), Some(count)) = (u32_at(head, 2), i32_at(head, 6)) else {
        return schema("null");
    };
    let remaining = source.len() - HEAD_BYTES;
    let Ok(entries) = u32::try_from(count) else {
        return schema("non-nullable field producerEntries was serialized as null");
    };
    if u64::from(entries) > remaining {
        return schema(&format!(
            "Tried to allocate a collection of size {count}, but there are only {remaining} bytes remaining."
        ));
    }
    if count > ENTRIES_MAX {
        return schema(&format!(
            "Tried to read a collection of size {count}, which exceeds the maximum allowed size of {ENTRIES_MAX}."
        ));
    }
    if u64::from(entries) * ENTRY_BYTES > remaining {
        return schema("null");
    }
    let computed = checksum(source)?;
    if computed != stored {
        return Ok(Err(format!(
            "Snapshot is corrupt (CRC is no longer valid). Stored crc: {stored}. Computed crc: {computed}"
        )));
    }
    Ok(Ok(entries))
}

/// The checksum of all that lies behind the one that is stored.
fn checksum(source: &mut Source) -> Result<u32> {
    let zeros = vec![0; STEP_BYTES];
    let (mut computed, mut at) = (0, 6);
    while at < source.len() {
        // Gigabytes of a hole count as what they are, and need not be read.
        let written = source.written_from(at)?.unwrap_or(source.len());
        let is_hole = written > at;
        let end = if is_hole { written } else { source.len() };
        let n = usize::try_from(end - at).map_or(STEP_BYTES, |n| n.min(STEP_BYTES));
        let piece = if is_hole {
            zeros.get(..n).unwrap_or_default()
        } else {
            source.at(at, n)?
        };
        if piece.is_empty() {
            break;
        }
        computed = klog::unstable::format::crc::crc32c_append(computed, piece);
        at += piece.len() as u64;
    }
    Ok(computed)
}
