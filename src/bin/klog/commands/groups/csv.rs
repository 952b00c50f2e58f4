//! The CSV that `--export` prints and `--from-file` reads.

use std::collections::BTreeMap;
use std::path::Path;

use csv::{ReaderBuilder, StringRecord};
use klog::unstable::types::to_usize;
use klog::{Error, Offset, Result, TopicPartition};

use crate::select;

/// The offsets of a file, by group and partition.
pub(super) type Listed = BTreeMap<(String, TopicPartition), Option<Offset>>;

struct Field<'r> {
    text: &'r str,
    is_quoted: bool,
}

/// Reads rows of `TOPIC,PARTITION,OFFSET`, which need `only`, or of `GROUP,TOPIC,PARTITION,OFFSET`.
pub(super) fn read(
    path: &Path,
    only: Option<&str>,
    is_known: impl Fn(&str) -> bool,
) -> Result<Listed> {
    let content = select::read_input(path, "offsets")?;
    let invalid = |position: usize, why: &str| {
        let before = String::from_utf8_lossy(&content[..position]).replace("\r\n", "\n");
        let line = 1 + before.matches(['\r', '\n']).count();
        Error::invalid_argument(format!("line {line} of {} {why}", path.display()))
    };
    let text = str::from_utf8(&content).map_err(|e| {
        invalid(e.valid_up_to(), "is not UTF-8; convert the file with `iconv -f WINDOWS-1252 -t UTF-8`, or with -f UTF-16")
    })?;
    let text = text.trim_start_matches('\u{feff}');
    let mut reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let (mut listed, mut record) = (Listed::new(), StringRecord::new());
    loop {
        let start = to_usize(reader.position().byte());
        if !reader
            .read_record(&mut record)
            .map_err(|e| invalid(start, &e.to_string()))?
        {
            return Ok(listed);
        }
        let end = to_usize(reader.position().byte());
        let row = text[start..end].trim_start_matches(['\r', '\n']);
        if row.trim_matches(is_blank).is_empty() {
            continue;
        }
        let line = row.split(['\r', '\n']).next().unwrap_or_default();
        let position = content.len() - text.len() + end - row.len();
        let refuse = |why: &str| invalid(position, &format!("is {line:?}; {why}"));
        let malformed = || {
            refuse("expected GROUP,TOPIC,PARTITION,OFFSET, or TOPIC,PARTITION,OFFSET with --group")
        };
        let fields = strict_fields(row, &record).ok_or_else(|| {
            refuse("a double quote may only enclose a whole field, without blanks around it")
        })?;
        let (before, [topic, number, offset]) = fields.split_last_chunk().ok_or_else(malformed)?;
        let partition =
            TopicPartition::new(topic.text, number.text.parse().map_err(|_| malformed())?);
        let offset = Offset(offset.text.parse().map_err(|_| malformed())?);
        let group = match (before, only) {
            ([], Some(group)) => group,
            ([group], _) => {
                // A program that quotes every field also quotes its row numbers.
                let is_deliberate = group.is_quoted && !topic.is_quoted;
                if looks_garbled(group.text) && !is_deliberate && !is_known(group.text) {
                    return Err(refuse(
                        "its first field is no known group; remove row numbers and comments, or put only that field in double quotes to create the group",
                    ));
                }
                group.text
            }
            _ => return Err(malformed()),
        };
        if only.is_none_or(|only| only == group) {
            listed.insert((group.to_owned(), partition), Some(offset));
        }
    }
}

fn quoted(field: &str) -> String {
    format!("\"{}\"", field.replace('"', "\"\""))
}

fn is_blank(character: char) -> bool {
    character.is_whitespace() || character == '\u{feff}'
}

/// Returns `None` unless `row` spells each field either in quotes or without any. The crate accepts quotes anywhere, and reads `"1"2`
/// as 12.
fn strict_fields<'r>(mut row: &str, record: &'r StringRecord) -> Option<Vec<Field<'r>>> {
    let mut fields = Vec::new();
    for field in record {
        let is_quoted = row.starts_with('"');
        let (text, rest) = match is_quoted {
            true => (field, row.strip_prefix(&quoted(field))?),
            false if field.contains('"') => return None,
            false => (field.trim_matches(is_blank), row.strip_prefix(field)?),
        };
        fields.push(Field { text, is_quoted });
        row = rest.strip_prefix(',').unwrap_or(rest);
    }
    Some(fields)
}

/// Whether a name may be a row number, a comment or the result of a wrong conversion.
fn looks_garbled(group: &str) -> bool {
    let after_digits = group.trim_start_matches(|c: char| c.is_ascii_digit());
    after_digits.is_empty()
        || after_digits != group && after_digits.starts_with(['.', ':', ')', ';', '|'])
        || group.starts_with(['#', '\'', '\u{201c}'])
        || group.contains(|c: char| {
            c.is_whitespace() || c.is_control() || "\"\u{feff}\u{fffd}\u{200b}".contains(c)
        })
}

/// One row for [`read`].
pub(super) fn row(group: Option<&str>, partition: &TopicPartition, offset: Offset) -> String {
    let group = group.map_or_else(String::new, |group| {
        if group.contains(',') || looks_garbled(group) {
            quoted(group) + ","
        } else {
            format!("{group},")
        }
    });
    format!(
        "{group}{},{},{offset}",
        partition.topic, partition.partition
    )
}
