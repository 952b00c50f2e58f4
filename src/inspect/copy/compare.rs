//! Compares a log with its copy before anything is written: what is new, and whether the copy would lose records.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::batch::BatchHeader;
use crate::format::check;
use crate::io::FileIdentity;
use crate::log::{Log, is_filler, with_limits};
use crate::segment::{BatchReader, Consumer, Scanned, Segment, Step};
use crate::types::Offset;

/// A segment of the source.
pub(super) struct Part {
    pub(super) segment: Arc<Segment>,
    /// The bytes before its first corrupt range.
    pub(super) valid_bytes: u64,
    /// The bytes at its start that the copy holds intact.
    pub(super) same_bytes: u64,
}

/// The source segments that this run has verified and copied, with their sizes. A retry does not read them again.
pub(super) type Done = BTreeMap<Offset, (FileIdentity, u64)>;

/// The part of the source that can be copied.
pub(super) struct Prefix {
    pub(super) parts: Vec<Part>,
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The corruption at which the prefix ends early.
    pub(super) corruption: Option<Error>,
}

/// What the batches of an existing copy show.
#[derive(Default)]
pub(super) struct Existing {
    pub(super) has_batches: bool,
    /// Whether a batch is in both logs.
    pub(super) overlaps: bool,
    /// Why an update would lose records that neither retention nor compaction has deleted from the source.
    pub(super) conflict: Option<String>,
}

impl Prefix {
    /// Verifies every batch of `log`, and those of the segments `held` by the copy that should be the same.
    pub(super) fn of(log: &Log, held: &[Arc<Segment>], done: &Done) -> Result<Self> {
        let mut prefix = Self {
            parts: Vec::new(),
            start: log.start_offset(),
            end: log.end_offset(),
            corruption: None,
        };
        for (segment, limit) in with_limits(log.segments().as_slice(), log.end_offset()) {
            let (base, size) = (segment.base_offset(), segment.size_bytes());
            let mut part = Part {
                segment: Arc::clone(segment),
                valid_bytes: size,
                same_bytes: size,
            };
            if done.get(&base) != Some(&(segment.file().identity()?, size)) {
                let twin = held.binary_search_by_key(&base, |s| s.base_offset()).ok();
                prefix.verify(&mut part, limit, twin.map(|at| &*held[at]))?;
            }
            prefix.parts.push(part);
            if prefix.corruption.is_some() {
                break;
            }
        }
        Ok(prefix)
    }

    fn verify(&mut self, part: &mut Part, limit: Offset, twin: Option<&Segment>) -> Result<()> {
        let mut reader = part.segment.reader(limit, Consumer::Inspection);
        let mut twin = twin.map(|twin| twin.reader(limit, Consumer::Inspection));
        part.same_bytes = 0;
        loop {
            match reader.step()? {
                Step::Batch(batch) => match twin.as_mut().map(BatchReader::step).transpose()? {
                    Some(Step::Batch(held)) if held.header == batch.header => {
                        part.same_bytes = batch.end();
                    }
                    _ => twin = None,
                },
                Step::Corrupt(lost) => {
                    part.valid_bytes = lost.bytes.start;
                    self.end = lost.offsets.start;
                    self.start = self.start.min(self.end);
                    self.corruption = Some(part.segment.error_of(&lost));
                    return Ok(());
                }
                Step::End => return Ok(()),
            }
        }
    }

    pub(super) fn part(&self, base: Offset) -> Option<&Part> {
        let at = self
            .parts
            .binary_search_by_key(&base, |part| part.segment.base_offset());
        self.parts.get(at.ok()?)
    }

    /// Accounts for each intact batch that an update would remove from the copy.
    pub(super) fn compare(&self, held: &[Arc<Segment>], is_compacted: bool) -> Result<Existing> {
        let mut existing = Existing::default();
        let mut source = Headers {
            parts: &self.parts,
            reader: None,
            current: None,
        };
        for (segment, limit) in with_limits(held, Offset::MAX) {
            let same_bytes = self
                .part(segment.base_offset())
                .map_or(0, |part| part.same_bytes);
            existing.has_batches |= segment.size_bytes() > 0;
            existing.overlaps |= same_bytes > 0;
            if same_bytes == segment.size_bytes() {
                continue;
            }
            let mut reader = segment.reader(limit, Consumer::Recovery);
            while let Some(Scanned { header: old, .. }) = reader.next_intact()? {
                let new = source
                    .reaching(old.base_offset)?
                    .filter(|new| new.base_offset <= old.last_offset);
                let problem = match new {
                    Some(new) if (new.last_offset, new.crc) == (old.last_offset, old.crc) => {
                        existing.overlaps = true;
                        continue;
                    }
                    _ if old.last_offset < self.start || old.record_count == 0 => continue,
                    _ if old.last_offset >= self.end => "are beyond the end of the source",
                    Some(new) if is_filler(&new) => "were lost to corruption in the source",
                    Some(new) if is_compaction_of(&new, &old) => continue,
                    Some(_) => "differ from those of the source",
                    None if is_compacted => continue,
                    None => "are missing from the source, which is not compacted",
                };
                existing.conflict = Some(format!(
                    "its records at offset {} {problem}",
                    old.base_offset
                ));
                return Ok(existing);
            }
        }
        Ok(existing)
    }
}

/// Returns whether the cleaner could have turned `old` into `new`. It keeps the offset range and the producer of a batch.
fn is_compaction_of(new: &BatchHeader, old: &BatchHeader) -> bool {
    if !old.is_v2() {
        return new.magic >= old.magic
            && (new.magic > old.magic || new.size_bytes < old.size_bytes);
    }
    let kept = |h: &BatchHeader| {
        (
            h.base_offset,
            check::width(h),
            h.producer_id,
            h.producer_epoch,
            h.base_sequence,
        )
    };
    let gained_horizon = new.delete_horizon().is_some() && old.delete_horizon().is_none();
    kept(new) == kept(old) && (new.record_count < old.record_count || gained_horizon)
}

/// The batch headers of the source, in order.
struct Headers<'p> {
    /// The segments that have not been started.
    parts: &'p [Part],
    reader: Option<BatchReader<'static>>,
    current: Option<BatchHeader>,
}

impl Headers<'_> {
    /// Advances to the first batch that ends at or after `offset`.
    fn reaching(&mut self, offset: Offset) -> Result<Option<BatchHeader>> {
        let started = self
            .parts
            .partition_point(|part| part.segment.base_offset() <= offset);
        if started > 0 {
            (self.parts, self.reader, self.current) = (&self.parts[started - 1..], None, None);
        }
        while self
            .current
            .is_none_or(|header| header.last_offset < offset)
        {
            let next = self
                .reader
                .as_mut()
                .map(BatchReader::next_intact)
                .transpose()?
                .flatten();
            self.current = next.map(|batch| batch.header);
            if next.is_none() {
                let Some(Part {
                    segment,
                    valid_bytes,
                    ..
                }) = self.parts.split_off_first()
                else {
                    break;
                };
                let room = segment.base_offset()..Offset::MAX;
                self.reader = Some(BatchReader::of_file(
                    segment.file(),
                    *valid_bytes,
                    room,
                    Consumer::Lookup,
                ));
            }
        }
        Ok(self.current)
    }
}
