//! The CSV that `--export` prints and `--from-file` reads.

use std::collections::BTreeMap;
use std::path::Path;

use csv::{ReaderBuilder, StringRecord};
use klog::unstable::types::to_usize;
use klog::{Error, Offset, Result, TopicPartition};

use crate::select;

/// The offsets of a file, by group and partition.
pub(super) type Listed = BTreeMap<(String, TopicPartition), Option<Offset>>;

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
        let row =
            text[start..end].trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let Some(line) = row.split_terminator(['\r', '\n']).next() else {
            continue;
        };
        let refuse = |why: &str| invalid(end - row.len(), &format!("is {line:?}; {why}"));
        let malformed = || {
            refuse("expected GROUP,TOPIC,PARTITION,OFFSET, or TOPIC,PARTITION,OFFSET with --group")
        };
        let fields: Vec<_> = record.iter().collect();
        // The crate accepts quotes anywhere, and would read `"1"2` as 12.
        let is_in_row = |field: &&str| row.contains(&unpadded(field).replace('"', "\"\""));
        if row.matches('"').count() % 2 == 1 || !fields.iter().all(is_in_row) {
            return Err(malformed());
        }
        let (before, [topic, number, offset]) = fields.split_last_chunk().ok_or_else(malformed)?;
        let partition = TopicPartition::new(
            unpadded(topic),
            unpadded(number).parse().map_err(|_| malformed())?,
        );
        let offset = Offset(unpadded(offset).parse().map_err(|_| malformed())?);
        let group = match (before, only) {
            ([], Some(group)) => group,
            ([group], _) => {
                // Only blanks within the quotes are part of the name.
                let is_exact = row.starts_with(&quoted(group));
                let group = if is_exact { group } else { unpadded(group) };
                // A program that quotes every field also quotes its row numbers.
                let is_deliberate = row.starts_with('"') && !row.contains(&quoted(unpadded(topic)));
                if looks_garbled(group) && !is_deliberate && !is_known(group) {
                    return Err(refuse(
                        "its first field is no known group; remove row numbers and comments, or put only that field in double quotes to create the group",
                    ));
                }
                group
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

/// A field without the blanks around it. The crate leaves the quotes of a field that starts with a blank.
fn unpadded(field: &str) -> &str {
    field
        .trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
        .trim_matches('"')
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
