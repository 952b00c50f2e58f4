//! Prints a JSON object per record. Bytes that are not UTF-8 are base64, in a field whose name ends in `_base64`.

use std::io::{Result, Write};

use base64::engine::general_purpose::STANDARD;
use base64::write::EncoderWriter;
use klog::unstable::format::batch::BatchHeader;
use klog::unstable::format::codec::Codec;
use klog::unstable::format::record::Record;

use super::escape::{hex_digits, plain_len, printable_len};
use super::write_number;

/// Writes the fields of a record and the closing brace.
pub(super) fn write(out: &mut impl Write, record: &Record<'_>, batch: &BatchHeader) -> Result<()> {
    out.write_all(br#""offset":"#)?;
    write_number(out, record.offset.0)?;
    out.write_all(br#","timestamp":"#)?;
    write_number(out, record.timestamp.0)?;
    out.write_all(br#","timestamp_type":""#)?;
    out.write_all(record.timestamp_type.name().as_bytes())?;
    out.write_all(br#"","key"#)?;
    finish_field(out, record.key)?;
    out.write_all(br#","value"#)?;
    finish_field(out, record.value)?;
    out.write_all(br#","headers":["#)?;
    for (i, header) in record.headers.enumerate() {
        out.write_all(if i == 0 { br#"{"key"# } else { br#",{"key"# })?;
        finish_field(out, Some(header.key))?;
        out.write_all(br#","value"#)?;
        finish_field(out, header.value)?;
        out.write_all(b"}")?;
    }
    out.write_all(br#"],"codec":""#)?;
    out.write_all(
        batch
            .attributes
            .codec()
            .unwrap_or(Codec::None)
            .name()
            .as_bytes(),
    )?;
    out.write_all(br#"","leader_epoch":"#)?;
    write_number(out, record.leader_epoch.0)?;
    if batch.has_producer_id() {
        out.write_all(br#","producer_id":"#)?;
        write_number(out, batch.producer_id.0)?;
        out.write_all(br#","producer_epoch":"#)?;
        write_number(out, batch.producer_epoch)?;
        out.write_all(br#","sequence":"#)?;
        write_number(out, record.sequence)?;
        out.write_all(br#","transactional":"#)?;
        out.write_all(if record.is_transactional {
            b"true"
        } else {
            b"false"
        })?;
    }
    out.write_all(b"}\n")
}

/// Completes the name of a field, which depends on the encoding, and writes its value.
fn finish_field(out: &mut impl Write, bytes: Option<&[u8]>) -> Result<()> {
    let Some(mut rest) = bytes else {
        return out.write_all(br#"":null"#);
    };
    let mut at = plain_len(rest, b"\"");
    if at < rest.len() && std::str::from_utf8(&rest[at..]).is_err() {
        out.write_all(br#"_base64":""#)?;
        let mut encoder = EncoderWriter::new(out, &STANDARD);
        encoder.write_all(rest)?;
        return encoder.finish()?.write_all(b"\"");
    }
    out.write_all(br#"":""#)?;
    while at < rest.len() {
        if let Some(len) = printable_len(&rest[at..]) {
            at += len;
        } else {
            out.write_all(&rest[..at])?;
            // The second byte of a C1 control is its code point.
            at += usize::from(rest[at] == 0xc2);
            match rest[at] {
                byte @ (b'"' | b'\\') => out.write_all(&[b'\\', byte])?,
                byte @ (8..=10 | 12 | 13) => {
                    out.write_all(&[b'\\', b"btnvfr"[usize::from(byte - 8)]])?;
                }
                byte => {
                    out.write_all(b"\\u00")?;
                    out.write_all(&hex_digits(byte))?;
                }
            }
            (rest, at) = (&rest[at + 1..], 0);
        }
        if rest.get(at).is_some_and(u8::is_ascii) {
            at += plain_len(&rest[at..], b"\"");
        }
    }
    out.write_all(rest)?;
    out.write_all(b"\"")
}

#[cfg(test)]
mod tests {
    #[test]
    fn strings_equal_those_of_serde_json_with_controls_escaped() {
        let text: String = ('\0'..'\u{900}').chain(['\u{1f600}', '"']).collect();
        let (mut ours, mut theirs) = (Vec::new(), b"\":".to_vec());
        super::finish_field(&mut ours, Some(text.as_bytes())).unwrap();
        serde_json::to_writer(crate::output::terminal::Escaping(&mut theirs), &text).unwrap();
        assert_eq!(ours, theirs);
    }
}
