//! Bytes as text that a person can read and a program can take back.
//!
//! UTF-8 stands as it is but for control characters and the backslash; every other byte is `\xNN`. Null is `\N`.

use std::io::Write;

use klog::unstable::format::record::Headers;
use klog::{Error, Result};

/// Null.
const NULL: &[u8] = b"\\N";

/// The number of leading bytes that are printable ASCII, other than the backslash and the bytes of `also`.
#[inline]
pub(super) fn plain_len(bytes: &[u8], also: &[u8]) -> usize {
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        // Each term sets the top bit of one kind of byte. Carries affect only the bytes after the first match.
        let word = u64::from_le_bytes(*word);
        let equal = |byte: u8| (word ^ each(byte)).wrapping_sub(each(1));
        let fixed =
            word | word.wrapping_sub(each(b' ')) | word.wrapping_add(each(1)) | equal(b'\\');
        let ascii = also.iter().filter(|byte| byte.is_ascii());
        let found = ascii.fold(fixed, |found, byte| found | equal(*byte)) & each(0x80);
        if found != 0 {
            return index * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    let is_plain = |byte: &&u8| {
        matches!(byte, b' '..=b'[' | b']'..=b'~') && also.iter().all(|other| other != *byte)
    };
    words.len() * 8 + tail.iter().take_while(is_plain).count()
}

/// The length of the leading multi-byte character, unless it is invalid UTF-8 or a C1 control.
#[inline]
pub(super) fn printable_len(bytes: &[u8]) -> Option<usize> {
    match bytes {
        [0xc2, 0xa0..=0xbf, ..] | [0xc3..=0xdf, 0x80..=0xbf, ..] => Some(2),
        // Overlong forms, surrogates, and values above U+10FFFF.
        [0xe0, 0..0xa0, ..]
        | [0xed, 0xa0..=0xff, ..]
        | [0xf0, 0..0x90, ..]
        | [0xf4, 0x90..=0xff, ..] => None,
        [0xe0..=0xef, 0x80..=0xbf, 0x80..=0xbf, ..] => Some(3),
        [0xf0..=0xf4, 0x80..=0xbf, 0x80..=0xbf, 0x80..=0xbf, ..] => Some(4),
        _ => None,
    }
}

/// The two hexadecimal digits of a byte.
pub(super) fn hex_digits(byte: u8) -> [u8; 2] {
    [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)])
}

/// Writes bytes or null. The bytes of `also` are escaped too.
#[inline]
pub(super) fn write(
    out: &mut impl Write,
    bytes: Option<&[u8]>,
    also: &[u8],
) -> std::io::Result<()> {
    let Some(mut rest) = bytes else {
        return out.write_all(NULL);
    };
    let mut at = plain_len(rest, also);
    while let Some(&byte) = rest.get(at) {
        if let Some(len) =
            printable_len(&rest[at..]).filter(|_| also.iter().all(|other| *other != byte))
        {
            at += len;
        } else {
            if at > 0 {
                out.write_all(&rest[..at])?;
            }
            let [high, low] = hex_digits(byte);
            match byte {
                b'\t' => out.write_all(b"\\t")?,
                b'\n' => out.write_all(b"\\n")?,
                b'\r' => out.write_all(b"\\r")?,
                b'\\' => out.write_all(b"\\\\")?,
                _ => out.write_all(&[b'\\', b'x', high, low])?,
            }
            (rest, at) = (&rest[at + 1..], 0);
        }
        if rest.get(at).is_some_and(u8::is_ascii) {
            at += plain_len(&rest[at..], also);
        }
    }
    out.write_all(rest)
}

/// Reads what [`write`] wrote.
pub(super) fn read(text: &[u8]) -> Result<Option<Vec<u8>>> {
    if text == NULL {
        return Ok(None);
    }
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.iter().position(|b| *b == b'\\') {
        bytes.extend_from_slice(rest.get(..at).unwrap_or_default());
        let (byte, len) = match rest.get(at + 1) {
            Some(b't') => (b'\t', 2),
            Some(b'n') => (b'\n', 2),
            Some(b'r') => (b'\r', 2),
            Some(b'\\') => (b'\\', 2),
            Some(b'x') => (
                hex(rest.get(at + 2..at + 4)).ok_or_else(|| bad(rest, at))?,
                4,
            ),
            _ => return Err(bad(rest, at)),
        };
        bytes.push(byte);
        rest = rest.get(at + len..).unwrap_or_default();
    }
    bytes.extend_from_slice(rest);
    Ok(Some(bytes))
}

/// Writes headers: `name=value,name=value`.
pub(super) fn write_headers(
    out: &mut impl Write,
    headers: Headers<'_>,
    separator: Option<u8>,
) -> std::io::Result<()> {
    let also = [b'=', b',', separator.unwrap_or(b',')];
    for (i, header) in headers.enumerate() {
        if i > 0 {
            out.write_all(b",")?;
        }
        write(out, Some(header.key), &also)?;
        out.write_all(b"=")?;
        write(out, header.value, &also[1..])?;
    }
    Ok(())
}

/// Headers of a line: names with their values.
pub(super) type OwnHeaders = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Reads what [`write_headers`] wrote.
pub(super) fn read_headers(text: &[u8]) -> Result<OwnHeaders> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    text.split(|b| *b == b',')
        .map(|header| {
            let at = header.iter().position(|b| *b == b'=').ok_or_else(|| {
                Error::invalid_argument(format!(
                    "the header {:?} has no `=`: expected NAME=VALUE,NAME=VALUE",
                    String::from_utf8_lossy(header)
                ))
            })?;
            let name = read(header.get(..at).unwrap_or_default())?
                .ok_or_else(|| Error::invalid_argument("a header's name cannot be null"))?;
            Ok((name, read(header.get(at + 1..).unwrap_or_default())?))
        })
        .collect()
}

fn hex(digits: Option<&[u8]>) -> Option<u8> {
    let digits =
        std::str::from_utf8(digits.filter(|d| d.iter().all(u8::is_ascii_hexdigit))?).ok()?;
    u8::from_str_radix(digits, 16).ok()
}

fn bad(text: &[u8], at: usize) -> Error {
    let shown = text.get(at..(at + 4).min(text.len())).unwrap_or_default();
    Error::invalid_argument(format!(
        "invalid escape {:?}: use \\t \\n \\r \\\\ \\xNN, or \\N alone for null; --template %V stores lines verbatim",
        String::from_utf8_lossy(shown)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_come_back() {
        let all: Vec<u8> = (0..=255).chain("\u{3c0}\\N".bytes()).collect();
        for bytes in [None, Some(&b""[..]), Some(b"\\N"), Some(&all)] {
            let mut text = Vec::new();
            write(&mut text, bytes, b"=,").unwrap();
            assert!(std::str::from_utf8(&text).is_ok());
            assert!(!text.iter().any(|b| b"\t\n\r=,".contains(b)));
            assert_eq!(read(&text).unwrap().as_deref(), bytes);
        }
    }

    #[test]
    fn the_fast_scans_agree_with_their_definitions() {
        for (byte, at) in (0..=255_u8).flat_map(|byte| (0..19).map(move |at| (byte, at))) {
            let mut text = [b' '; 19];
            text[at] = byte;
            let is_plain = (0x20..0x7f).contains(&byte) && !b"\\,".contains(&byte);
            assert_eq!(plain_len(&text, b",\xc3"), if is_plain { 19 } else { at });
        }
        for start in 0x8000..=u16::MAX {
            for end in [[0x80, 0xbf], [0xbf, 0xc0], [0x7f, 0x80]] {
                let bytes = [start.to_be_bytes(), end].concat();
                let first = bytes.utf8_chunks().next().unwrap().valid().chars().next();
                assert_eq!(
                    printable_len(&bytes),
                    first.filter(|c| !c.is_control()).map(char::len_utf8)
                );
            }
        }
    }

    #[test]
    fn what_is_no_escape_is_refused() {
        for text in [&b"\\"[..], b"\\q", b"\\x1", b"\\xzz", b"a\\N"] {
            assert!(read(text).is_err(), "{text:?}");
        }
    }
}
