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
    if memchr::memchr(0, content).is_some() && !expects(0) {
        return Err(Error::invalid_argument(
            r"the line has a NUL byte; escape it, or convert UTF-16 text with `iconv -f UTF-16 -t UTF-8`",
        ));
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

/// Such a line is either binary data, or text in an encoding that consumers do not expect.
pub(super) fn warn_unless_utf8(line: &[u8], number: u64) {
    if std::str::from_utf8(line).is_err() {
        warn_once(
            "UTF-8",
            format_args!("line {number} is not valid UTF-8; its bytes are stored unchanged"),
        );
    }
}
