//! Offset checkpoints of a log directory: text files of `topic partition offset` lines. Implements records.md 10.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;

use crate::error::{Error, ErrorKind, Result};
use crate::types::{Offset, TopicPartition};

/// Name of the file with the recovery points.
pub const RECOVERY_POINT_FILE: &str = "recovery-point-offset-checkpoint";
/// Name of the file with the log start offsets that differ from their first segment's base.
pub const LOG_START_FILE: &str = "log-start-offset-checkpoint";
/// Name of the file with the high watermarks.
pub const HIGH_WATERMARK_FILE: &str = "replication-offset-checkpoint";
/// Name of the file with the first dirty offsets.
pub const CLEANER_FILE: &str = "cleaner-offset-checkpoint";
/// Name of klog's file that lists the replicas. Its offsets are 0.
pub(crate) const REPLICA_FILE: &str = "klog.replica-checkpoint";

/// The entries of a checkpoint, sorted by topic, then partition.
pub type Offsets = BTreeMap<TopicPartition, Offset>;

/// Reads a checkpoint of offsets. Of two entries for one partition the last one counts (records.md 10.4).
pub fn parse(content: &[u8]) -> Result<Offsets> {
    let mut entries = Offsets::new();
    parse_lines(content, |fields, line| {
        let [topic, partition, offset] = fields else {
            return Err(malformed(line));
        };
        let entry = (
            parse_int(partition, line)?,
            Offset(parse_int(offset, line)?),
        );
        entries.insert(TopicPartition::new(*topic, entry.0), entry.1);
        Ok(())
    })?;
    Ok(entries)
}

/// Whether a checkpoint can have an entry for this topic. White space separates fields and lines, and cannot be escaped. No
/// valid topic has any, but a directory such as `Copy of orders-0` is loaded as a log.
pub(crate) fn can_name(topic: &str) -> bool {
    !topic.contains([' ', '\t', '\n', '\x0b', '\x0c', '\r'])
}

/// Writes a checkpoint of offsets. Omits topics with white space in their names, which would make the file unreadable.
#[must_use]
pub fn write(entries: &Offsets) -> Vec<u8> {
    let entries = entries.iter().filter(|(name, _)| can_name(&name.topic));
    let mut text = format!("0\n{}\n", entries.clone().count());
    for (partition, offset) in entries {
        let _ = writeln!(text, "{} {} {offset}", partition.topic, partition.partition);
    }
    text.into_bytes()
}

/// Sets or removes entries in `content`, which must come from [`write()`]. The result is what `write` would return. Only a few lines are
/// parsed for each change, so the cost of the other entries is that of copying them.
pub(crate) fn update(content: &str, changes: &[(&TopicPartition, Option<Offset>)]) -> Vec<u8> {
    let mut parts = content.splitn(3, '\n').skip(1);
    let mut count: usize = parts
        .next()
        .and_then(|count| count.parse().ok())
        .unwrap_or(0);
    let mut lines = parts.next().unwrap_or_default().to_owned();
    for (partition, offset) in changes.iter().filter(|(name, _)| can_name(&name.topic)) {
        let old = line_of(&lines, partition);
        let new = offset.map_or_else(String::new, |offset| {
            format!("{} {} {offset}\n", partition.topic, partition.partition)
        });
        count = count + usize::from(!new.is_empty()) - usize::from(!old.is_empty());
        lines.replace_range(old, &new);
    }
    format!("0\n{count}\n{lines}").into_bytes()
}

/// Finds a partition's line among sorted entries, by a binary search. Without one, returns the empty range at which it belongs.
fn line_of(lines: &str, partition: &TopicPartition) -> Range<usize> {
    let wanted = (&*partition.topic, Some(partition.partition));
    // Both ends are at the start of a line.
    let mut candidates = 0..lines.len();
    while !candidates.is_empty() {
        let middle = lines.floor_char_boundary(candidates.start.midpoint(candidates.end));
        let start = lines[..middle].rfind('\n').map_or(0, |at| at + 1);
        let end = lines[start..]
            .find('\n')
            .map_or(lines.len(), |at| start + at + 1);
        let mut fields = lines[start..end].split(' ');
        let topic = fields.next().unwrap_or_default();
        let number = fields.next().and_then(|number| number.parse().ok());
        match (topic, number).cmp(&wanted) {
            Ordering::Less => candidates.start = end,
            Ordering::Greater => candidates.end = start,
            Ordering::Equal => return start..end,
        }
    }
    candidates
}

/// The entries of a checkpoint that many logs change one after the other. Rewriting the file for each change would cost
/// quadratic time, so a change that is safe to lose waits until a sixteenth of the entries have changed.
#[derive(Debug, Default)]
pub(crate) struct Buffered {
    entries: Offsets,
    unwritten: usize,
}

impl Buffered {
    /// Starts with the entries that the file holds.
    pub(crate) fn new(entries: Offsets) -> Self {
        Self {
            entries,
            unwritten: 0,
        }
    }

    pub(crate) fn entries(&self) -> &Offsets {
        &self.entries
    }

    pub(crate) fn get(&self, partition: &TopicPartition) -> Option<Offset> {
        self.entries.get(partition).copied()
    }

    /// Sets or removes an entry, and returns the old one.
    pub(crate) fn set(
        &mut self,
        partition: &TopicPartition,
        offset: Option<Offset>,
    ) -> Option<Offset> {
        let old = match offset {
            Some(offset) => self.entries.insert(partition.clone(), offset),
            None => self.entries.remove(partition),
        };
        self.unwritten += usize::from(old != offset);
        old
    }

    /// Whether one more change would still not make the file due.
    pub(crate) fn has_room(&self) -> bool {
        (self.unwritten + 1) * 16 <= self.entries.len()
    }

    /// Whether enough entries have changed to pay for rewriting the file.
    pub(crate) fn is_due(&self) -> bool {
        self.unwritten * 16 > self.entries.len()
    }

    /// Passes the content of the file to `store`, if it has changed since that last succeeded.
    pub(crate) fn flush(&mut self, store: impl FnOnce(Vec<u8>) -> Result<()>) -> Result<()> {
        if self.unwritten > 0 {
            store(write(&self.entries))?;
            self.unwritten = 0;
        }
        Ok(())
    }
}

/// Walks the lines of a checkpoint with one more field a line than blanks between them. An empty file, and one with
/// only the version, has no entries. Lines are as Java's reader sees them: they end in LF, CR LF or CR.
pub(super) fn parse_lines(
    content: &[u8],
    mut entry: impl FnMut(&[&str], usize) -> Result<()>,
) -> Result<()> {
    let text = std::str::from_utf8(content).map_err(|e| {
        corrupt(
            1,
            format_args!("it is not UTF-8 at byte {}", e.valid_up_to()),
        )
    })?;
    let mut lines = java_lines(text).zip(1..);
    let Some((version, line)) = lines.next() else {
        return Ok(());
    };
    let version: i32 = parse_int(version, line)?;
    if version != 0 {
        return Err(corrupt(
            line,
            format_args!("its version is {version}, only 0 is known"),
        ));
    }
    let Some((count, line)) = lines.next() else {
        return Ok(());
    };
    let count: i32 = parse_int(count, line)?;
    let expected = usize::try_from(count)
        .map_err(|_| corrupt(line, format_args!("the number of entries is {count}")))?;
    let mut found = 0;
    for (text, line) in lines {
        // Java's split on runs of blanks: a leading one gives an empty first field, trailing ones give none.
        let is_blank = |c: char| matches!(c, ' ' | '\t' | '\x0b' | '\x0c');
        if text.is_empty() || text.starts_with(is_blank) {
            return Err(malformed(line));
        }
        let fields: Vec<&str> = text
            .split(is_blank)
            .filter(|field| !field.is_empty())
            .collect();
        entry(&fields, line)?;
        found += 1;
    }
    if found == expected {
        Ok(())
    } else {
        Err(corrupt(
            2,
            format_args!("expected {expected} entries, found {found}"),
        ))
    }
}

fn java_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let end = rest.find(['\n', '\r']).unwrap_or(rest.len());
        let (line, tail) = rest.split_at(end);
        rest = tail
            .strip_prefix("\r\n")
            .or_else(|| tail.strip_prefix(['\n', '\r']))
            .unwrap_or(tail);
        Some(line)
    })
}

/// A decimal number with an optional sign, as Java's `parseInt` and `parseLong` read it.
pub(super) fn parse_int<T: std::str::FromStr>(text: &str, line: usize) -> Result<T> {
    text.parse()
        .map_err(|_| corrupt(line, format_args!("{text:?} is not a number")))
}

pub(super) fn malformed(line: usize) -> Error {
    corrupt(
        line,
        format_args!("the line does not have the expected fields"),
    )
}

pub(super) fn corrupt(line: usize, what: std::fmt::Arguments<'_>) -> Error {
    Error::new(
        ErrorKind::CorruptState,
        format!("malformed checkpoint, line {line}: {what}"),
    )
    .with_kafka_code(56)
    .at_record(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(entries: &[(&str, i32, i64)]) -> Offsets {
        entries
            .iter()
            .map(|(t, p, o)| (TopicPartition::new(*t, *p), Offset(*o)))
            .collect()
    }

    #[test]
    fn the_goldens_of_records_md_10_2_are_written_and_read() {
        let entries = of(&[("orders", 0, 1234), ("a.b_c-d", 12, 0)]);
        assert_eq!(
            parse(b"0\n2\norders 0 1234\na.b_c-d 12 0\n").unwrap(),
            entries
        );
        assert_eq!(write(&entries), b"0\n2\na.b_c-d 12 0\norders 0 1234\n");
        assert_eq!(write(&Offsets::new()), b"0\n0\n");
        assert_eq!(parse(b"0\n0\n").unwrap(), Offsets::new());
    }

    #[test]
    fn an_update_equals_a_rewrite_for_every_set_of_entries() {
        let names = [
            ("a", 2),
            ("a", 10),
            ("a-1", 0),
            ("b", 0),
            ("\u{e9}", 1),
            ("with space", 0),
        ];
        let names = names.map(|(topic, number)| TopicPartition::new(topic, number));
        for present in 0..1 << names.len() {
            let mut before = Offsets::new();
            for (n, name) in names.iter().enumerate() {
                if present >> n & 1 == 1 {
                    before.insert(name.clone(), Offset(99));
                }
            }
            let content = String::from_utf8(write(&before)).unwrap();
            for set in &names {
                for removed in &names {
                    let mut after = before.clone();
                    after.insert(set.clone(), Offset(100));
                    after.remove(removed);
                    let changes = [(set, Some(Offset(100))), (removed, None)];
                    assert_eq!(update(&content, &changes), write(&after));
                }
            }
        }
    }

    #[test]
    fn an_empty_file_and_one_with_only_a_version_have_no_entries() {
        for content in [&b""[..], b"0", b"0\n"] {
            assert_eq!(parse(content).unwrap(), Offsets::new());
        }
    }

    #[test]
    fn what_kafka_accepts_is_accepted() {
        let one = of(&[("t", 0, 5)]);
        for content in [
            "0\r\n1\r\nt 0 5\r\n",
            "0\n1\nt\t0   5\n",
            "0\n1\nt 0 5 \n",
            "0\n1\nt 0 5",
            "0\n1\nt +0 +5\n",
            "0\r1\rt 0 5\r",
        ] {
            assert_eq!(parse(content.as_bytes()).unwrap(), one, "{content:?}");
        }
        assert_eq!(
            parse(b"0\n2\nt 0 1\nt 0 5\n").unwrap(),
            one,
            "the last one counts"
        );
        assert_eq!(parse(b"0\n1\nt 0 -7\n").unwrap(), of(&[("t", 0, -7)]));
    }

    #[test]
    fn what_kafka_refuses_is_refused_with_its_line() {
        for (content, line) in [
            ("x\n0\n", 1),
            ("1\n0\n", 1),
            ("0\nx\n", 2),
            ("0\n-1\n", 2),
            ("0\n2\nt 0 5\n", 2),
            ("0\n0\nt 0 5\n", 2),
            ("0\n1\nt 0\n", 3),
            ("0\n1\nt 0 5 6\n", 3),
            ("0\n1\n t 0 5\n", 3),
            ("0\n1\nt 0 5\n\n", 4),
            ("0\n1\nt x 5\n", 3),
            ("0\n1\nt 0 9223372036854775808\n", 3),
            ("\0\0\0\0", 1),
        ] {
            let error = parse(content.as_bytes()).unwrap_err();
            assert_eq!(
                (error.kind(), error.record_index()),
                (ErrorKind::CorruptState, Some(line)),
                "{content:?}"
            );
        }
        assert!(parse(b"0\n1\nt\xff 0 5\n").is_err());
    }
}
