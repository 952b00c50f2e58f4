//! The CSV that `--export` prints and `--from-file` reads.

use std::collections::BTreeMap;
use std::path::Path;

use klog::{Error, Offset, Result, TopicPartition};

use crate::select;

/// The offsets of a file, by group and partition.
pub(super) type Listed = BTreeMap<(String, TopicPartition), Option<Offset>>;

struct Field {
    text: String,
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
    let mut rest = str::from_utf8(&content).map_err(|e| {
        invalid(e.valid_up_to(), "is not UTF-8; convert the file with `iconv -f WINDOWS-1252 -t UTF-8`, or with -f UTF-16")
    })?;
    let mut listed = Listed::new();
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let Some(line) = rest.split_terminator(['\r', '\n']).next() else {
            return Ok(listed);
        };
        let position = content.len() - rest.len();
        let refuse = |why: &str| invalid(position, &format!("is {line:?}; {why}"));
        let malformed = || {
            refuse("expected GROUP,TOPIC,PARTITION,OFFSET, or TOPIC,PARTITION,OFFSET with --group")
        };
        let fields = take_row(&mut rest).ok_or_else(malformed)?;
        let (before, [topic, number, offset]) = fields.split_last_chunk().ok_or_else(malformed)?;
        let partition =
            TopicPartition::new(&*topic.text, number.text.parse().map_err(|_| malformed())?);
        let offset = Offset(offset.text.parse().map_err(|_| malformed())?);
        let group = match (before, only) {
            ([], Some(group)) => group,
            ([group], _) => {
                // A program that quotes every field also quotes its row numbers.
                let is_deliberate = group.is_quoted && !topic.is_quoted;
                if looks_garbled(&group.text) && !is_deliberate && !is_known(&group.text) {
                    return Err(refuse(
                        "its first field is no known group; remove row numbers and comments, or put only that field in double quotes to create the group",
                    ));
                }
                &group.text
            }
            _ => return Err(malformed()),
        };
        if only.is_none_or(|only| only == group) {
            listed.insert((group.to_owned(), partition), Some(offset));
        }
    }
}

/// Splits off the fields up to the end of a line. Returns `None` if the quotes are invalid.
fn take_row(rest: &mut &str) -> Option<Vec<Field>> {
    let mut fields = Vec::new();
    loop {
        *rest = rest.trim_start_matches([' ', '\t']);
        let mut quoted = Vec::new();
        while let Some(inside) = rest.strip_prefix('"') {
            let (part, after) = inside.split_once('"')?;
            quoted.push(part);
            *rest = after;
        }
        let (plain, after) = rest.split_at(rest.find([',', '\r', '\n']).unwrap_or(rest.len()));
        let is_quoted = !quoted.is_empty();
        let text = match plain.trim() {
            "" => quoted.join("\""),
            _ if is_quoted => return None,
            plain => plain.to_owned(),
        };
        fields.push(Field { text, is_quoted });
        *rest = after.strip_prefix(',').unwrap_or(after);
        if !after.starts_with(',') {
            return Some(fields);
        }
    }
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
            format!("\"{}\",", group.replace('"', "\"\""))
        } else {
            format!("{group},")
        }
    });
    format!(
        "{group}{},{},{offset}",
        partition.topic, partition.partition
    )
}
