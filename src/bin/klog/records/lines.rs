//! Line endings, byte-order marks and encodings of the input of `klog append`.

use klog::{Error, Result};

use super::{BOM, Template};
use crate::output::terminal::warn_once;

/// Returns line `number` without what an editor adds to it. A verbatim template loses only the LF.
pub(super) fn content<'a>(
    line: &'a [u8],
    number: u64,
    template: Option<&Template>,
) -> Result<&'a [u8]> {
    let expects = |byte| template.is_some_and(|template| template.has_literal(byte));
    if number == 1 {
        check_encoding(line, expects(0))?;
    }
    let mut content = line.strip_suffix(b"\n").unwrap_or(line);
    if template.is_some_and(Template::is_verbatim) {
        if content.ends_with(b"\r") && !expects(b'\r') {
            warn_once(
                "CR",
                format_args!(
                    "line {number} ends with CR, which %K and %V keep; `tr -d '\\r'` removes it"
                ),
            );
        }
        if content.starts_with(BOM) {
            warn_once(
                "BOM",
                format_args!("line {number} starts with a byte-order mark, which %K and %V keep"),
            );
        }
        return Ok(content);
    }
    // Concatenated files have several marks, but in a template a later one may be data.
    if number == 1 || template.is_none() {
        content = content.strip_prefix(BOM).unwrap_or(content);
    }
    if expects(b'\r') {
        return Ok(content);
    }
    while let Some(rest) = content.strip_suffix(b"\r") {
        content = rest;
    }
    if number == 1 && !line.ends_with(b"\n") && content.contains(&b'\r') {
        return Err(Error::invalid_argument(
            r"the lines end with CR alone; convert them with `tr '\r' '\n'`",
        ));
    }
    Ok(content)
}

fn check_encoding(start: &[u8], expects_nul: bool) -> Result<()> {
    let encoding = match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => "UTF-32",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "UTF-16",
        [9..=126, 0, 9..=126, 0, ..] | [9..=126, 0, b'\n'] if !expects_nul => "UTF-16LE",
        [0, 9..=126, 0, 9..=126, ..] if !expects_nul => "UTF-16BE",
        _ => return Ok(()),
    };
    Err(Error::invalid_argument(format!(
        "the input is {encoding}; convert it with `iconv -f {encoding} -t UTF-8`"
    )))
}

/// Such a line is either binary data, or text in an encoding that consumers do not expect.
pub(super) fn warn_unless_utf8(line: &[u8], number: u64) {
    if std::str::from_utf8(line).is_err() {
        warn_once(
            "UTF-8",
            format_args!("line {number} is not valid UTF-8; its bytes are stored unchanged"),
        );
    }
}
