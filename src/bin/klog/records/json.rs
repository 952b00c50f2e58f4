//! Prints a JSON object per record. Bytes that are not UTF-8 are base64, in a field whose name ends in `_base64`.

use std::io::{Result, Write};

use base64::engine::general_purpose::STANDARD;
use base64::write::EncoderWriter;
use klog::unstable::format::batch::BatchHeader;
use klog::unstable::format::codec::Codec;
use klog::unstable::format::record::Record;

use super::escape::plain_len;
use super::write_number;
use crate::output::terminal::Escaping;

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
    let Some(bytes) = bytes else {
        return out.write_all(br#"":null"#);
    };
    if plain_len(bytes, b"\"") == bytes.len() {
        out.write_all(br#"":""#)?;
        out.write_all(bytes)?;
        return out.write_all(b"\"");
    }
    let Ok(text) = str::from_utf8(bytes) else {
        out.write_all(br#"_base64":""#)?;
        let mut encoder = EncoderWriter::new(out, &STANDARD);
        encoder.write_all(bytes)?;
        return encoder.finish()?.write_all(b"\"");
    };
    out.write_all(br#"":"#)?;
    // serde_json leaves DEL and the C1 controls as they are, and these are their first bytes.
    if memchr::memchr2(0x7f, 0xc2, bytes).is_some() {
        return Ok(serde_json::to_writer(Escaping(out), text)?);
    }
    Ok(serde_json::to_writer(out, text)?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_character_comes_back_and_no_control_is_printed() {
        for character in ('\0'..'\u{900}').chain(['\u{1f600}']) {
            let (text, mut line) = (format!("a{character}"), b"{\"v".to_vec());
            super::finish_field(&mut line, Some(text.as_bytes())).unwrap();
            let line = String::from_utf8(line).unwrap() + "}";
            assert!(!line.contains(char::is_control), "{line:?}");
            let read: serde_json::Value = serde_json::from_str(&line).unwrap();
            assert_eq!(read["v"], text);
        }
    }
}
