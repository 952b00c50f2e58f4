//! `klog.writers` in a partition directory: the offset at which each writer started to append. Kafka ignores the file.
//!
//! A *writer* is one period of appends, from opening or truncating a log to the next. It has a random id and never reuses an
//! offset. So if an offset has the same writer as before, all records up to it are the same, even after they were deleted.
//! The writer that created the log has no entry.
//!
//! Each entry is a line, and three patterns have a special meaning:
//!
//! - **Two consecutive lines with one id** mark a gap: a truncation, or a follower append that rolled, has skipped the offsets
//!   between them. `klog verify` does not report those as lost. If a truncation cannot write the lines, as on a full disk, the next
//!   append starts a new segment.
//! - **A third line before them** starts a *hole*: offsets before the gap that were already empty, as after a compaction. For
//!   example, lines at 2, 5 and 8 mean that the last batch ends before 2, and that a truncation to 8 removed a batch that started at
//!   5. Offsets 2 to 4 keep their earlier writer.
//! - **The zero id at offset 0** stands for dropped lines. It appears twice if they included a gap, or were lost with a corrupt file.

use super::checksum_line;
use super::uuid::Uuid;
use crate::error::{Error, ErrorKind, Result};
use crate::types::Offset;

/// The name of the file.
pub(crate) const FILE: &str = "klog.writers";

const HEAD: &str =
    "# Written by klog. `klog push` uses it to detect replaced records.\nversion=1\n";
/// Each change rewrites the file, so its size is bounded.
const ENTRIES_MAX: usize = 1000;
/// Stands for entries that were dropped or lost. Two of them stand for entries that may have included a gap.
const FORGOTTEN: (Offset, Uuid) = (Offset::ZERO, Uuid::ZERO);

/// Who appended at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WrittenBy {
    /// The writer that created the log, or software that keeps no history.
    Creator,
    /// The later writer with this id.
    Writer(Uuid),
    /// The entry was dropped or lost.
    Unknown,
}

/// The first offset and the id of each writer, oldest first. After a truncation the offsets do not ascend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriterHistory(Vec<(Offset, Uuid)>);

impl WriterHistory {
    /// The history of a log that keeps none.
    pub(crate) fn forgotten() -> Self {
        Self(vec![FORGOTTEN])
    }

    /// The history of a log whose file cannot be used. It may have had gaps.
    pub(crate) fn lost() -> Self {
        Self(vec![FORGOTTEN; 2])
    }

    /// Whether the earliest entries are missing because the file was corrupt. A history that was trimmed instead is full.
    pub(crate) fn is_lost(&self) -> bool {
        self.0.starts_with(&[FORGOTTEN; 2]) && self.0.len() < ENTRIES_MAX
    }

    /// The entries without the starts of holes.
    fn starts(&self) -> impl DoubleEndedIterator<Item = &(Offset, Uuid)> {
        let starts_hole =
            |at: usize| matches!(self.0.get(at..), Some([a, b, c, ..]) if a.1 == b.1 && b.1 == c.1);
        let entries = self.0.iter().enumerate();
        entries.filter_map(move |(at, entry)| (!starts_hole(at)).then_some(entry))
    }

    /// The latest writer that started at or before `offset`.
    #[must_use]
    pub fn writer_of(&self, offset: Offset) -> WrittenBy {
        match self.starts().rfind(|(start, _)| *start <= offset) {
            None => WrittenBy::Creator,
            Some(&FORGOTTEN) => WrittenBy::Unknown,
            Some(&(_, id)) => WrittenBy::Writer(id),
        }
    }

    /// The writer that started last.
    pub(crate) fn last_writer(&self) -> WrittenBy {
        self.writer_of(Offset::MAX)
    }

    /// The id of the first writer after the creator. It is the zero id if that entry was dropped or lost.
    pub(crate) fn first_id(&self) -> Option<Uuid> {
        self.0.first().map(|(_, id)| *id)
    }

    /// The lowest offset at which a writer started after `writer`. Returns `None` if there is none, or if it is not known.
    #[must_use]
    pub fn first_offset_after(&self, writer: WrittenBy) -> Option<Offset> {
        if writer == WrittenBy::Unknown {
            return None;
        }
        self.starts_after(writer)?.min()
    }

    /// The offset below which no record was replaced since `writer` appended. Returns `None` if the history lacks it.
    pub(crate) fn unchanged_below(&self, writer: WrittenBy) -> Option<Offset> {
        Some(self.starts_after(writer)?.min().unwrap_or(Offset::MAX))
    }

    /// The offset at which a writer with an id started.
    pub(crate) fn start_of(&self, writer: WrittenBy) -> Option<Offset> {
        let WrittenBy::Writer(id) = writer else {
            return None;
        };
        let entry = self.starts().find(|entry| entry.1 == id);
        entry.map(|(start, _)| *start)
    }

    /// The start offsets of the writers after `writer`, or `None` if the history lacks it.
    fn starts_after(&self, writer: WrittenBy) -> Option<impl Iterator<Item = Offset>> {
        let skipped = match writer {
            WrittenBy::Creator if self.0.contains(&FORGOTTEN) => return None,
            WrittenBy::Creator => 0,
            WrittenBy::Writer(id) => self.0.iter().rposition(|entry| entry.1 == id)? + 1,
            WrittenBy::Unknown => self.0.iter().rposition(|entry| *entry == FORGOTTEN)? + 1,
        };
        // A gap holds no record that could differ.
        let starts_gap = |at: usize, id| self.0.get(at + 1).is_some_and(|next| next.1 == id);
        let later = self.0.iter().enumerate().skip(skipped);
        let later = later.filter(move |(at, entry)| !starts_gap(*at, entry.1));
        Some(later.map(|(_, entry)| entry.0))
    }

    /// Whether the log has skipped offsets up to `end`, or may have done so in the part that is forgotten.
    pub(crate) fn may_have_gap_until(&self, end: Offset) -> bool {
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let mut ends = pairs.filter(|(a, b)| a.1 == b.1).map(|(_, b)| b.0);
        let is_forgotten = self.writer_of(end) == WrittenBy::Unknown;
        ends.any(|known| known == end || is_forgotten)
    }

    /// Whether a record at or after `offset` is known to have been flushed. The recovery point also covers gaps and deleted
    /// records, which need no bytes on the disk.
    pub(crate) fn has_flushed_from(
        &self,
        offset: Offset,
        log_start: Offset,
        recovery_point: Offset,
    ) -> bool {
        let mut first = offset.max(log_start);
        // One gap may follow another.
        while self.skip_gap(first) > first {
            first = self.skip_gap(first);
        }
        first < recovery_point
    }

    /// The end of the gap that `offset` is known to be in, or else `offset`.
    fn skip_gap(&self, offset: Offset) -> Offset {
        let at = self.0.iter().rposition(|(start, _)| *start <= offset);
        match at.and_then(|at| self.0.get(at..)) {
            Some([(_, id), (end, same), later @ ..]) if id == same => {
                later.iter().fold(*end, |end, (start, _)| end.min(*start))
            }
            _ => offset,
        }
    }

    /// The offset at which the writer of `offset` started.
    pub(crate) fn start_of_writer(&self, offset: Offset) -> Offset {
        let entry = self.starts().rfind(|(start, _)| *start <= offset);
        entry.map_or(Offset::ZERO, |(start, _)| *start)
    }

    /// The first offset that is known to have another writer in the history `later`.
    pub(crate) fn first_difference(&self, later: &Self) -> Option<Offset> {
        let starts = self.0.iter().chain(&later.0).map(|(start, _)| *start);
        let differs = |at: &Offset| match (self.writer_of(*at), later.writer_of(*at)) {
            (_, WrittenBy::Unknown) | (WrittenBy::Unknown, WrittenBy::Creator) => false,
            (before, now) => before != now,
        };
        starts.filter(differs).min()
    }

    /// Adds the latest writer, and drops the oldest if there are too many.
    pub(crate) fn add(&mut self, start: Offset, id: Uuid) {
        self.0.push((start, id));
        if self.0.len() <= ENTRIES_MAX {
            return;
        }
        let first_kept = self.0.len() - ENTRIES_MAX + 1;
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let drops_gap = pairs.take(first_kept).any(|(a, b)| a.1 == b.1);
        if drops_gap {
            self.0.splice(..=first_kept, Self::lost().0);
        } else {
            self.0.splice(..first_kept, [FORGOTTEN]);
        }
    }

    /// Encodes the file.
    pub(crate) fn write(&self) -> Vec<u8> {
        let lines = self.0.iter().map(|(start, id)| format!("{start} {id}\n"));
        let body = HEAD.to_owned() + &lines.collect::<Vec<_>>().concat();
        checksum_line::append(&body)
    }

    /// Decodes the file. Fails with CORRUPT_STATE if it is corrupt, and with UNSUPPORTED if a later release wrote it.
    pub(crate) fn parse(content: &[u8]) -> Result<Self> {
        let body = String::from_utf8_lossy(checksum_line::verify(content)?);
        let entry = |line: &str| {
            let (start, id) = line.split_once(' ')?;
            Some((Offset(start.parse().ok()?), Uuid::parse(id).ok()?))
        };
        body.strip_prefix(HEAD)
            .and_then(|lines| lines.lines().map(entry).collect())
            .map(Self)
            .ok_or_else(|| Error::new(ErrorKind::Unsupported, "the file is not of version 1"))
    }
}

#[cfg(test)]
mod tests {
    use super::WrittenBy::{Creator, Unknown, Writer};
    use super::*;
    use crate::format::crc::crc32c;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.writers");

    fn id(number: u128) -> Uuid {
        Uuid(number.to_be_bytes())
    }

    #[test]
    fn version_1_is_read_and_written() {
        let history = WriterHistory::parse(STORED).unwrap();
        assert_eq!(history.write(), STORED);
        assert_eq!(
            [2, 3, 4, 5, 9].map(|offset| history.writer_of(Offset(offset))),
            [
                Creator,
                Writer(id(1)),
                Writer(id(1)),
                Writer(id(3)),
                Writer(id(3))
            ]
        );
        let writers = [1, 2, 3, 4].map(|number| Writer(id(number)));
        assert_eq!(
            writers.map(|writer| history.first_offset_after(writer)),
            [Some(Offset(5)), Some(Offset(5)), None, None]
        );
        assert_eq!(history.first_offset_after(Creator), Some(Offset(3)));
    }

    #[test]
    fn gaps_and_deleted_records_are_not_flushed_records() {
        let gaps = [(0, 1), (2, 1), (2, 2), (6, 2), (8, 3), (12, 3)];
        let history = WriterHistory(gaps.map(|(at, number)| (Offset(at), id(number))).into());
        let has_flushed =
            |(start, point)| history.has_flushed_from(Offset(0), Offset(start), Offset(point));
        assert_eq!(
            [(0, 6), (0, 7), (7, 12), (8, 12), (8, 13)].map(has_flushed),
            [false, true, true, false, true]
        );
    }

    #[test]
    fn a_hole_has_no_records_and_keeps_its_writer() {
        let history = WriterHistory([2, 5, 8].map(|at| (Offset(at), id(1))).into());
        let has_flushed = |from| history.has_flushed_from(Offset(from), Offset(0), Offset(8));
        assert_eq!([1, 2, 5].map(has_flushed), [true, false, false]);
        assert_eq!(
            [4, 5].map(|at| history.writer_of(Offset(at))),
            [Creator, Writer(id(1))]
        );
        assert_eq!(history.start_of(Writer(id(1))), Some(Offset(5)));
        assert_eq!(
            WriterHistory::default().first_difference(&history),
            Some(Offset(5))
        );
        assert_eq!(history.unchanged_below(Creator), Some(Offset(8)));
    }

    #[test]
    fn corruption_and_later_versions_are_refused() {
        for at in 0..STORED.len() {
            let mut flipped = STORED.to_vec();
            *flipped.get_mut(at).unwrap() ^= 1 << (at % 8);
            for content in [&flipped[..], STORED.get(..at).unwrap()] {
                let kind = WriterHistory::parse(content).unwrap_err().kind();
                assert_eq!(kind, ErrorKind::CorruptState, "byte {at}");
            }
        }
        let body = HEAD.replace("=1", "=2");
        let later = format!("{body}crc32c={:08x}\n", crc32c(body.as_bytes()));
        let kind = WriterHistory::parse(later.as_bytes()).unwrap_err().kind();
        assert_eq!(kind, ErrorKind::Unsupported);
    }

    #[test]
    fn a_gap_replaces_no_record_and_belongs_to_the_next_writer() {
        let mut history = WriterHistory::default();
        history.add(Offset(5), id(1));
        history.add(Offset(7), id(1));
        assert_eq!(history.unchanged_below(Creator), Some(Offset(7)));
        assert_eq!(
            history.start_of(history.writer_of(Offset(6))),
            Some(Offset(5))
        );
        assert_eq!(
            [5, 7].map(|end| history.may_have_gap_until(Offset(end))),
            [false, true]
        );
    }

    #[test]
    fn a_gap_stays_possible_after_its_entries_are_dropped_or_lost() {
        let mut with_gap = WriterHistory::default();
        with_gap.add(Offset(5), id(1));
        with_gap.add(Offset(7), id(1));
        let cases = [
            (with_gap, true),
            (WriterHistory::lost(), true),
            (WriterHistory::default(), false),
        ];
        for (mut history, is_possible) in cases {
            assert_eq!(history.is_lost(), history == WriterHistory::lost());
            for number in 10..1200 {
                history.add(Offset(number), id(number.unsigned_abs().into()));
                assert_eq!(history.may_have_gap_until(Offset(7)), is_possible);
                assert!(!history.may_have_gap_until(Offset(number)));
            }
            assert_eq!(history.0.len(), ENTRIES_MAX);
            assert!(history.unchanged_below(Unknown) > Some(Offset(200)));
            assert!(!history.is_lost());
        }
    }

    #[test]
    fn offsets_of_dropped_writers_are_unknown() {
        let mut history = WriterHistory::default();
        for number in 1..=1200 {
            history.add(Offset(number), id(number.unsigned_abs().into()));
        }
        assert_eq!(history.0.len(), ENTRIES_MAX);
        assert_eq!(
            [0, 201, 202].map(|offset| history.writer_of(Offset(offset))),
            [Unknown, Unknown, Writer(id(202))]
        );
        assert_eq!(history.first_offset_after(Creator), None);
        assert_eq!(WriterHistory::parse(&history.write()).unwrap(), history);
    }
}
