//! The metadata of an offset commit that klog writes: which log, and which of its records, the offset refers to.
//!
//! The writer of the offset before the committed one identifies all records up to it (see `writer_history`). The log's ids
//! identify the writer that created the log, which has no entry in the history. A log without ids goes by the id of its first
//! entry. It cannot be given a `log.id`, which says that klog created it, and so subjects it to the default retention.

use std::fmt;

use super::uuid::Uuid;
use super::writer_history::{WriterHistory, WrittenBy};
use crate::types::Offset;

/// The first field, which holds the version.
const HEAD: &str = "klog1";
/// Stands for a missing id, and for the writer that created the log.
const NONE: &str = "-";
/// How many earlier writers a commit names. They locate the last common record in a backup that predates the latest writer.
const EARLIER_MAX: usize = 2;

/// What identifies the records of a log.
#[derive(Debug)]
pub(crate) struct LogIdentity {
    /// The id in `klog.properties`, or the zero id if that file is corrupt.
    pub(crate) log_id: Option<Uuid>,
    pub(crate) topic_id: Option<Uuid>,
    pub(crate) history: WriterHistory,
}

/// What identifies the records below a committed offset.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CommitIdentity {
    log_id: Option<Uuid>,
    topic_id: Option<Uuid>,
    /// The writer of the offset before the committed one.
    writer: WrittenBy,
    /// The writers before it, latest first, each with the offset at which its records end.
    earlier: [Option<(Offset, WrittenBy)>; EARLIER_MAX],
}

impl CommitIdentity {
    /// The identity of the records below `offset`.
    pub(crate) fn new(log: &LogIdentity, offset: Offset) -> Self {
        let writer_before = |offset: Offset| log.history.writer_of(offset + -1);
        let writer = writer_before(offset);
        let (mut earlier, mut later) = ([None; EARLIER_MAX], writer);
        for slot in &mut earlier {
            let start = log.history.start_of(later);
            let Some(start) = start.filter(|start| *start > Offset::ZERO) else {
                break;
            };
            later = writer_before(start);
            *slot = Some((start, later));
        }
        let first_writer = log.history.first_id();
        let first_writer = first_writer.filter(|id| log.topic_id.is_none() && *id != Uuid::ZERO);
        Self {
            log_id: log.log_id.or(first_writer),
            topic_id: log.topic_id,
            writer,
            earlier,
        }
    }

    /// The highest offset, up to the committed `offset`, below which `log` has no other records than at the commit.
    /// Returns `None` if no record is known to be the same. A history that was trimmed or lost does not lower the offset.
    pub(crate) fn valid_below(&self, log: &LogIdentity, offset: Offset) -> Option<Offset> {
        let unchanged = |end: Offset, writer| Some(log.history.unchanged_below(writer)?.min(end));
        if let WrittenBy::Writer(_) = self.writer
            && let Some(valid) = unchanged(offset, self.writer)
        {
            return Some(valid);
        }
        let is_same_log = self.is_same_log(log);
        match (self.writer, log.history.writer_of(offset + -1)) {
            _ if is_same_log == Some(false) => None,
            (_, WrittenBy::Unknown) => Some(offset),
            (WrittenBy::Unknown, _) => unchanged(offset, self.writer).or(Some(offset)),
            (WrittenBy::Creator, _) => unchanged(offset, self.writer),
            (WrittenBy::Writer(_), _) => {
                let mut earlier = self.earlier.iter().flatten();
                earlier.find_map(|&(end, writer)| match writer {
                    WrittenBy::Writer(_) => unchanged(end, writer),
                    WrittenBy::Creator => is_same_log.and_then(|_| unchanged(end, writer)),
                    WrittenBy::Unknown => None,
                })
            }
        }
    }

    /// Whether the history of `log` became corrupt after the commit of `offset`, and so cannot show a truncation since then.
    pub(crate) fn has_lost_writer(&self, log: &LogIdentity, offset: Offset) -> bool {
        self.writer != WrittenBy::Unknown
            && log.history.is_lost()
            && log.history.writer_of(offset + -1) == WrittenBy::Unknown
    }

    /// Compares the ids. Returns `None` if they do not decide.
    fn is_same_log(&self, log: &LogIdentity) -> Option<bool> {
        let same_topic = self.topic_id.zip(log.topic_id).map(|(a, b)| a == b);
        match (self.log_id, log.log_id) {
            _ if same_topic == Some(false) => same_topic,
            (Some(Uuid::ZERO), _) | (_, Some(Uuid::ZERO)) | (None, None) => same_topic,
            (Some(then), Some(now)) => Some(then == now),
            (Some(_), None) if log.history.first_id() == self.log_id => Some(true),
            (Some(_), None) if log.history.first_id() == Some(Uuid::ZERO) => same_topic,
            // A broker that moves a log to another directory keeps only its topic id.
            (Some(_), None) | (None, Some(_)) => same_topic.or(Some(false)),
        }
    }

    /// Returns `None` for any other text, including that of a later version.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let id = |field: &str| match field {
            NONE => Some(None),
            _ => Uuid::parse(field).ok().map(Some),
        };
        let writer = |field: &str| {
            Some(match id(field)? {
                None => WrittenBy::Creator,
                Some(Uuid::ZERO) => WrittenBy::Unknown,
                Some(id) => WrittenBy::Writer(id),
            })
        };
        let mut fields = text.strip_prefix(HEAD)?.strip_prefix(' ')?.split(' ');
        let mut identity = Self {
            log_id: id(fields.next()?)?,
            topic_id: id(fields.next()?)?,
            writer: writer(fields.next()?)?,
            earlier: [None; EARLIER_MAX],
        };
        for slot in &mut identity.earlier {
            let Some(end) = fields.next() else { break };
            let end = end.parse().ok().filter(|end| *end >= 0)?;
            *slot = Some((Offset(end), writer(fields.next()?)?));
        }
        fields.next().is_none().then_some(identity)
    }
}

impl fmt::Display for CommitIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write_id = |f: &mut fmt::Formatter<'_>, id: Option<Uuid>| {
            f.write_str(" ")?;
            match id {
                Some(id) => id.fmt(f),
                None => f.write_str(NONE),
            }
        };
        let id_of = |writer| match writer {
            WrittenBy::Creator => None,
            WrittenBy::Writer(id) => Some(id),
            WrittenBy::Unknown => Some(Uuid::ZERO),
        };
        f.write_str(HEAD)?;
        for id in [self.log_id, self.topic_id, id_of(self.writer)] {
            write_id(f, id)?;
        }
        for &(end, writer) in self.earlier.iter().flatten() {
            write!(f, " {end}")?;
            write_id(f, id_of(writer))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &str = include_str!("../../tests/data/commit-identity-v1.txt");

    fn id(number: u128) -> Uuid {
        Uuid(number.to_be_bytes())
    }

    /// A log with these ids, and the start offset and id of each writer.
    fn log(log_id: Option<u128>, topic_id: Option<u128>, writers: &[(i64, u128)]) -> LogIdentity {
        let mut history = WriterHistory::default();
        for &(start, number) in writers {
            history.add(Offset(start), id(number));
        }
        LogIdentity {
            log_id: log_id.map(id),
            topic_id: topic_id.map(id),
            history,
        }
    }

    fn valid_below(then: &LogIdentity, offset: i64, now: &LogIdentity) -> Option<i64> {
        let identity = CommitIdentity::new(then, Offset(offset));
        identity.valid_below(now, Offset(offset)).map(|at| at.0)
    }

    #[test]
    fn version_1_is_read_and_written() {
        let log = log(Some(9), None, &[(3, 1), (8, 2), (5, 3)]);
        let identity = CommitIdentity::new(&log, Offset(10));
        assert_eq!(identity.to_string(), STORED.trim_end());
        assert_eq!(CommitIdentity::parse(STORED.trim_end()), Some(identity));
        for other in [
            "",
            "klog2 - - -",
            "klog1 - -",
            "klog1 - - - 3",
            "klog1 - - - -1 -",
            "klog1 - - - 3 - 2 - 1 -",
        ] {
            assert_eq!(CommitIdentity::parse(other), None, "{other}");
        }
    }

    #[test]
    fn an_offset_is_valid_up_to_the_first_record_of_another_writer() {
        let with = |writers: &[_]| log(Some(9), None, writers);
        let then = with(&[(10, 1), (20, 2), (30, 3), (40, 4)]);
        let check = |offset, now: &[_]| valid_below(&then, offset, &with(now));
        assert_eq!(check(15, &[(10, 1), (15, 5)]), Some(15));
        assert_eq!(check(15, &[(10, 1), (12, 5), (7, 6), (30, 7)]), Some(7));
        assert_eq!(check(8, &[(10, 1), (4, 5)]), Some(4));
        // Backups that predate the writer.
        assert_eq!(check(25, &[]), Some(10));
        assert_eq!(check(45, &[(10, 1), (20, 2)]), Some(30));
        assert_eq!(check(45, &[(10, 1), (20, 2), (24, 5)]), Some(24));
        assert_eq!(check(45, &[(10, 1)]), None);
        // Trimmed histories.
        assert_eq!(check(15, &[(0, 0), (40, 4)]), Some(15));
        assert_eq!(check(15, &[(0, 0), (12, 5)]), None);
        let trimmed = with(&[(0, 0), (40, 4)]);
        assert_eq!(valid_below(&trimmed, 15, &then), Some(15));
        assert_eq!(valid_below(&trimmed, 15, &trimmed), Some(15));
        assert_eq!(valid_below(&trimmed, 15, &with(&[(0, 0), (9, 5)])), Some(9));
    }

    #[test]
    fn the_ids_decide_for_the_records_of_the_creator() {
        for (then, now, is_valid) in [
            ((Some(1), None), (Some(1), Some(7)), true),
            ((Some(1), None), (Some(2), None), false),
            ((Some(1), Some(7)), (Some(2), Some(7)), false),
            ((Some(1), None), (Some(0), None), true),
            ((Some(1), None), (None, Some(7)), false),
            ((Some(1), Some(7)), (None, Some(7)), true),
            ((None, Some(7)), (None, Some(8)), false),
            ((None, None), (Some(1), None), false),
            ((None, None), (None, Some(7)), true),
        ] {
            let (then, now) = (log(then.0, then.1, &[]), log(now.0, now.1, &[]));
            let expected = is_valid.then_some(5);
            assert_eq!(valid_below(&then, 5, &now), expected, "{then:?} {now:?}");
        }
        // A log without ids is identified by its writers.
        let (own, other) = (log(None, None, &[(3, 1)]), log(None, None, &[(3, 2)]));
        assert_eq!(valid_below(&own, 5, &own), Some(5));
        assert_eq!(valid_below(&own, 5, &other), None);
    }
}
