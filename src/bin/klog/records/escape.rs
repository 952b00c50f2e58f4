//! Bytes as text that a person can read and a program can take back.
//!
//! UTF-8 stands as it is but for control characters and the backslash; every other byte is `\xNN`. Null is `\N`.

use std::io::Write;

use hex::FromHex;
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

/// Writes bytes or null. The bytes of `also` are escaped too.
#[inline]
pub(super) fn write(
    out: &mut impl Write,
    bytes: Option<&[u8]>,
    also: &[u8],
) -> std::io::Result<()> {
    let Some(bytes) = bytes else {
        return out.write_all(NULL);
    };
    let (plain, rest) = bytes.split_at(plain_len(bytes, also));
    out.write_all(plain)?;
    if rest.is_empty() {
        return Ok(());
    }
    match str::from_utf8(rest) {
        Ok(_) if is_printable_text(rest, also) => out.write_all(rest),
        Ok(text) => write_text(out, text, also),
        Err(_) => write_binary(out, rest, also),
    }
}

/// The fast path for text that is not ASCII. The byte 0xc2 starts the C1 controls, and a few printable characters.
fn is_printable_text(bytes: &[u8], also: &[u8]) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    let is_doubtful = |byte: u8| byte < b' ' || byte == b'\\' || byte == 0x7f || byte == 0xc2;
    !bytes
        .iter()
        .fold(false, |found, byte| found | is_doubtful(*byte))
        && !also.iter().any(|byte| bytes.contains(byte))
}

fn write_text(out: &mut impl Write, mut text: &str, also: &[u8]) -> std::io::Result<()> {
    let mut at = 0;
    while let Some(next) = text[at..].chars().next() {
        let encoded = &text.as_bytes()[at..at + next.len_utf8()];
        if next.is_control() || next == '\\' || also.iter().any(|byte| encoded.contains(byte)) {
            if at > 0 {
                out.write_all(&text.as_bytes()[..at])?;
            }
            for byte in encoded {
                write_escape(out, *byte)?;
            }
            (text, at) = (&text[at + encoded.len()..], 0);
        } else {
            at += encoded.len();
        }
        if text.as_bytes().get(at).is_some_and(u8::is_ascii) {
            at += plain_len(&text.as_bytes()[at..], also);
        }
    }
    out.write_all(text.as_bytes())
}

/// As [`write_text`], for bytes that are not UTF-8. Splitting them with `utf8_chunks` would take a third longer.
fn write_binary(out: &mut impl Write, mut rest: &[u8], also: &[u8]) -> std::io::Result<()> {
    let mut at = plain_len(rest, also);
    while let Some(&byte) = rest.get(at) {
        if let Some(encoded) = leading_char(&rest[at..], also) {
            at += encoded.len();
        } else {
            if at > 0 {
                out.write_all(&rest[..at])?;
            }
            write_escape(out, byte)?;
            (rest, at) = (&rest[at + 1..], 0);
        }
        if rest.get(at).is_some_and(u8::is_ascii) {
            at += plain_len(&rest[at..], also);
        }
    }
    out.write_all(rest)
}

#[inline]
fn write_escape(out: &mut impl Write, byte: u8) -> std::io::Result<()> {
    match byte {
        b'\t' => out.write_all(b"\\t"),
        b'\n' => out.write_all(b"\\n"),
        b'\r' => out.write_all(b"\\r"),
        b'\\' => out.write_all(b"\\\\"),
        _ => {
            let mut escape = *br"\x00";
            hex::encode_to_slice([byte], &mut escape[2..]).map_err(std::io::Error::other)?;
            out.write_all(&escape)
        }
    }
}

/// The first character, if it has several bytes and needs no escape.
#[inline]
fn leading_char<'a>(bytes: &'a [u8], also: &[u8]) -> Option<&'a [u8]> {
    let [first, second, ..] = *bytes else {
        return None;
    };
    if u16::from_be_bytes([first, second]) & 0xc0c0 != 0xc080 {
        return None;
    }
    let encoded = bytes.get(..first.leading_ones() as usize)?;
    let is_printable = !str::from_utf8(encoded).ok()?.starts_with(char::is_control);
    (is_printable && !also.iter().any(|byte| encoded.contains(byte))).then_some(encoded)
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
            Some(b'x') => {
                let digits = rest.get(at + 2..at + 4).unwrap_or_default();
                let [byte] = <[u8; 1]>::from_hex(digits).map_err(|_| bad(rest, at))?;
                (byte, 4)
            }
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
    fn the_fast_scan_agrees_with_its_definition() {
        for (byte, at) in (0..=255_u8).flat_map(|byte| (0..19).map(move |at| (byte, at))) {
            let mut text = [b' '; 19];
            text[at] = byte;
            let is_plain = (0x20..0x7f).contains(&byte) && !b"\\,".contains(&byte);
            assert_eq!(plain_len(&text, b",\xc3"), if is_plain { 19 } else { at });
        }
    }

    #[test]
    fn only_controls_and_invalid_bytes_are_escaped() {
        let mut text = Vec::new();
        let bytes = b"\xc3\xa9\xc2\x85\xc2\xa0\x7f\xed\xa0\x80a\xc3";
        write(&mut text, Some(bytes), b"").unwrap();
        let expected = "\u{e9}\\xc2\\x85\u{a0}\\x7f\\xed\\xa0\\x80a\\xc3";
        assert_eq!(text, expected.as_bytes());
    }

    #[test]
    fn binary_is_written_like_its_valid_parts_with_the_other_bytes_escaped() {
        let alphabet = b"a,\\\n\x7f\x80\x85\xa0\xbf\xc2\xc3\xe0\xe2\xed\xf0\xf4\xff";
        let mut state = 1_usize;
        for len in 0..3000 {
            let mut bytes = Vec::new();
            for _ in 0..len % 150 {
                state = (state * 48_271) % 0x7fff_ffff;
                bytes.push(alphabet[state % alphabet.len()]);
            }
            let (mut text, mut expected) = (Vec::new(), Vec::new());
            write_binary(&mut text, &bytes, b",\xbf").unwrap();
            for chunk in bytes.utf8_chunks() {
                write_text(&mut expected, chunk.valid(), b",\xbf").unwrap();
                write!(expected, "{}", chunk.invalid().escape_ascii()).unwrap();
            }
            assert_eq!(text, expected, "{bytes:x?}");
        }
    }

    #[test]
    fn what_is_no_escape_is_refused() {
        for text in [&b"\\"[..], b"\\q", b"\\x1", b"\\xzz", b"a\\N"] {
            assert!(read(text).is_err(), "{text:?}");
        }
    }
}
