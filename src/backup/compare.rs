//! Compares a log with its copy before anything is written: what is new, and whether the copy would lose records.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::batch::BatchHeader;
use crate::format::check;
use crate::io::FileIdentity;
use crate::log::{Log, is_filler, with_limits};
use crate::segment::{BatchReader, Consumer, IndexCheck, Scanned, Segment, Step};
use crate::types::Offset;

/// A segment of the source.
pub(super) struct Part {
    pub(super) segment: Arc<Segment>,
    pub(super) read: Read,
}

/// What reading a segment and its copy has shown.
#[derive(Clone, Copy)]
pub(super) struct Read {
    /// The bytes before its first corrupt range, and the offset after them.
    pub(super) valid_bytes: u64,
    end: Offset,
    /// The bytes at its start that the copy holds intact, and the offset after them.
    pub(super) same_bytes: u64,
    same_end: Offset,
    /// Whether the other valid bytes have a record for every offset, so that compaction has removed none.
    is_dense: bool,
    /// Whether the copy lacks some batches, and has the right indexes for the others.
    can_extend_indexes: bool,
}

/// The intact source segments that were read, by base offset, with their identity and size.
pub(super) type Verified = BTreeMap<Offset, ((FileIdentity, u64), Read)>;

/// How the segments of a copy change. The lists hold base offsets in ascending order.
#[derive(Default)]
pub(super) struct Layout {
    /// All segments that the copy has afterwards, apart from empty ones.
    pub(super) kept: Vec<Offset>,
    /// The segments of the copy after the end of the source.
    pub(super) beyond: Vec<Offset>,
    /// The last segment of the copy, if records are appended to it.
    pub(super) extended: Option<Offset>,
    /// Its length before that.
    pub(super) extended_from: u64,
    /// Whether its indexes are intact.
    pub(super) can_extend_indexes: bool,
    /// The new segments with the records that follow those.
    pub(super) appended: Vec<Offset>,
    /// The segments that replace everything between the first and the last of them in one swap.
    pub(super) swapped: Vec<Offset>,
    /// Obsolete segments at the ends of the swap, which empty ones replace so that the swap covers them.
    pub(super) bounds: Vec<Offset>,
    /// Whether the lowest of them precedes the source's first segment, so that it would hide the deletion behind a gap.
    pub(super) drops_lowest: bool,
    /// The other segments that the source no longer has.
    pub(super) obsolete: Vec<Offset>,
    /// The offset after the last batch that both sides have in the same place.
    pub(super) shared_below: Offset,
    /// The highest recovery point that is valid throughout the change.
    pub(super) intact_below: Offset,
    /// Whether the log is kept as a history, so that nothing below `intact_below` is read again.
    pub(super) is_history: bool,
}

impl Layout {
    pub(super) fn is_staged(&self, base: Offset) -> bool {
        self.swapped.binary_search(&base).is_ok() || self.appended.binary_search(&base).is_ok()
    }

    pub(super) fn is_unchanged(&self) -> bool {
        let lists = [&self.beyond, &self.appended, &self.swapped, &self.obsolete];
        self.extended.is_none() && lists.iter().all(|list| list.is_empty())
    }
}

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
    /// The offset after its last record, unless there is a `conflict` before that.
    pub(super) end: Offset,
    /// Whether a batch is in both logs.
    pub(super) overlaps: bool,
    /// Which of its records the source's segments contradict.
    pub(super) conflict: Option<String>,
}

impl Prefix {
    /// Verifies every batch of `log`, and those of the segments `held` by the copy that should be the same.
    pub(super) fn of(log: &Log, held: &[Arc<Segment>], verified: &mut Verified) -> Result<Self> {
        let mut prefix = Self {
            parts: Vec::new(),
            start: log.start_offset(),
            end: log.end_offset(),
            corruption: None,
        };
        for (segment, limit) in with_limits(log.segments().as_slice(), log.end_offset()) {
            let base = segment.base_offset();
            let version = (segment.file().identity()?, segment.size_bytes());
            let read = match verified.get(&base) {
                Some((known, read)) if *known == version => *read,
                _ => prefix.verify(segment, limit, twin(held, base))?,
            };
            let segment = Arc::clone(segment);
            prefix.parts.push(Part { segment, read });
            if prefix.corruption.is_some() {
                break;
            }
            verified.insert(base, (version, read));
        }
        Ok(prefix)
    }

    fn verify(&mut self, segment: &Segment, limit: Offset, twin: Option<&Segment>) -> Result<Read> {
        let mut reader = segment.reader(limit, Consumer::Inspection);
        let shorter = twin.filter(|twin| twin.size_bytes() < segment.size_bytes());
        let mut indexes = shorter.map(|_| IndexCheck::new(segment));
        let mut twin = twin.map(|twin| twin.reader(limit, Consumer::Inspection));
        let mut read = Read {
            valid_bytes: 0,
            end: segment.base_offset(),
            same_bytes: 0,
            same_end: segment.base_offset(),
            is_dense: true,
            can_extend_indexes: false,
        };
        loop {
            match reader.step()? {
                Step::Batch(batch) => {
                    let (header, end) = (batch.header, batch.header.last_offset.next());
                    match twin.as_mut().map(BatchReader::step).transpose()? {
                        Some(Step::Batch(held)) if held.header == header => {
                            (read.same_bytes, read.same_end) = (batch.end(), end);
                            if let Some(indexes) = &mut indexes {
                                indexes.add(&held);
                            }
                        }
                        _ => {
                            twin = None;
                            read.is_dense &= i64::from(header.record_count) == end - read.end;
                        }
                    }
                    (read.valid_bytes, read.end) = (batch.end(), end);
                }
                Step::Corrupt(lost) => {
                    self.end = lost.offsets.start;
                    self.start = self.start.min(self.end);
                    self.corruption = Some(segment.error_of(&lost));
                    return Ok(read);
                }
                Step::End => {
                    if let Some((indexes, twin)) = indexes.zip(shorter) {
                        read.can_extend_indexes = indexes.matches(twin)?;
                    }
                    return Ok(read);
                }
            }
        }
    }

    /// Plans the change from the segments `held` to these.
    pub(super) fn layout(&self, held: &[Arc<Segment>], overwrites: bool) -> Layout {
        let base = |part: &Part| part.segment.base_offset();
        let has_twin_of = |part: &Part, bytes| {
            twin(held, base(part)).is_some_and(|twin| twin.size_bytes() == bytes)
        };
        let shared = self.parts.iter().filter(|part| part.read.same_bytes > 0);
        let mut layout = Layout {
            shared_below: shared
                .map(|part| part.read.same_end)
                .max()
                .unwrap_or(Offset::NONE),
            intact_below: self.end,
            kept: self
                .parts
                .iter()
                .filter(|part| part.read.valid_bytes > 0)
                .map(base)
                .collect(),
            ..Layout::default()
        };
        // A part of the new records is a state of the source only if compaction has removed none of them.
        let last_held = held.last().map(|segment| segment.base_offset());
        let at = self
            .parts
            .iter()
            .position(|part| Some(base(part)) == last_held);
        let (mut head, tail) = self.parts.split_at(at.unwrap_or(self.parts.len()));
        match tail {
            [first, rest @ ..]
                if !overwrites
                    && has_twin_of(first, first.read.same_bytes)
                    && tail.iter().all(|part| part.read.is_dense)
                    && tail
                        .iter()
                        .zip(rest)
                        .all(|(part, next)| part.read.end == base(next)) =>
            {
                layout.extended =
                    Some(base(first)).filter(|_| first.read.valid_bytes > first.read.same_bytes);
                layout.extended_from = first.read.same_bytes;
                layout.can_extend_indexes = first.read.can_extend_indexes;
                layout.appended = rest.iter().map(base).collect();
                layout.intact_below = first.read.same_end;
            }
            _ => head = &self.parts,
        }
        let (first, last) = (self.parts.first().map(base), self.parts.last().map(base));
        let is_same = |part: &Part| {
            has_twin_of(part, part.read.valid_bytes)
                && part.read.same_bytes == part.read.valid_bytes
        };
        let mut changed = Vec::new();
        for gone in held.iter().map(|segment| segment.base_offset()) {
            if self.part(gone).is_some() {
                continue;
            }
            if Some(gone) > last && gone >= self.end {
                layout.beyond.push(gone);
            } else {
                layout.obsolete.push(gone);
                // Retention can be followed segment by segment.
                if Some(gone) > first || head.first().is_some_and(|part| !is_same(part)) {
                    changed.push(gone);
                }
            }
        }
        changed.extend(head.iter().filter(|part| !is_same(part)).map(base));
        if let (Some(&low), Some(&high)) = (changed.iter().min(), changed.iter().max()) {
            let swapped = head
                .iter()
                .filter(|part| (low..=high).contains(&base(part)));
            let reach = swapped.clone().map(|part| part.read.end).max();
            layout.swapped = swapped.map(base).collect();
            layout.bounds = [low, high].into();
            layout.bounds.dedup();
            layout
                .bounds
                .retain(|at| self.part(*at).is_none() && (*at == low || Some(*at) >= reach));
            layout.drops_lowest = Some(low) < first;
            layout.intact_below = layout.intact_below.min(low);
        }
        layout
    }

    pub(super) fn part(&self, base: Offset) -> Option<&Part> {
        let at = self
            .parts
            .binary_search_by_key(&base, |part| part.segment.base_offset());
        self.parts.get(at.ok()?)
    }

    /// Accounts for each intact batch that an update would remove from the copy.
    /// `is_reused` says whether another writer has used an offset since the copy.
    pub(super) fn compare(
        &self,
        held: &[Arc<Segment>],
        is_compacted: bool,
        is_reused: impl Fn(Offset) -> bool,
    ) -> Result<Existing> {
        let mut existing = Existing::default();
        let mut source = Headers {
            parts: &self.parts,
            reader: None,
            current: None,
        };
        for (segment, limit) in with_limits(held, Offset::MAX) {
            let read = self.part(segment.base_offset()).map(|part| part.read);
            let same_bytes = read.map_or(0, |read| read.same_bytes);
            if let Some(read) = read.filter(|_| same_bytes > 0) {
                existing.end = read.same_end;
            }
            existing.has_batches |= segment.size_bytes() > 0;
            existing.overlaps |= same_bytes > 0;
            if same_bytes == segment.size_bytes() {
                continue;
            }
            let mut reader = segment.reader(limit, Consumer::Recovery);
            while let Some(Scanned { header: old, .. }) = reader.next_intact()? {
                if old.record_count > 0 {
                    existing.end = old.last_offset.saturating_next();
                }
                let new = source
                    .reaching(old.base_offset)?
                    .filter(|new| new.base_offset <= old.last_offset);
                let problem = match new {
                    Some(new) if (new.last_offset, new.crc) == (old.last_offset, old.crc) => {
                        existing.overlaps = true;
                        continue;
                    }
                    _ if old.last_offset < self.start || old.record_count == 0 => continue,
                    _ if old.last_offset >= self.end => return Ok(existing),
                    Some(new) if is_filler(&new) => "were lost to corruption in the source",
                    Some(new) if is_compaction_of(&new, &old) && !is_reused(old.last_offset) => {
                        continue;
                    }
                    Some(_) => "differ from those of the source",
                    None if is_compacted && is_reused(old.last_offset) => {
                        "were truncated in the source"
                    }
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

fn twin(held: &[Arc<Segment>], base: Offset) -> Option<&Segment> {
    let at = held.binary_search_by_key(&base, |segment| segment.base_offset());
    at.ok().map(|at| &*held[at])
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
                let Some(Part { segment, read }) = self.parts.split_off_first() else {
                    break;
                };
                let room = segment.base_offset()..Offset::MAX;
                self.reader = Some(BatchReader::of_file(
                    segment.file(),
                    read.valid_bytes,
                    room,
                    Consumer::Lookup,
                ));
            }
        }
        Ok(self.current)
    }
}
