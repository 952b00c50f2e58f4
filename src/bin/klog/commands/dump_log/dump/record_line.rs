//! The line of one record, for every magic and size.

use super::batches::timestamp_type;
use super::file_name::FileName;
use super::frame::Part;
use super::java::decode_utf8;
use super::run::Dump;
use super::stop::Result;
use klog::unstable::format::batch::BatchHeader;
use klog::unstable::format::record::Headers;

/// What is printed of a record.
pub(crate) struct Shown<'a> {
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key_size: i32,
    pub(crate) value_size: i32,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

impl Dump<'_> {
    /// Notes where offsets do not follow each other.
    pub(crate) fn gap(
        &mut self,
        offset: i64,
        last_offset: &mut i64,
        name: &FileName,
    ) -> Result<()> {
        if offset != last_offset.wrapping_add(1) {
            self.summary.gaps.of(name)?.push(*last_offset, offset)?;
        }
        *last_offset = offset;
        Ok(())
    }

    /// Prints a record of magic 2.
    pub(crate) fn record(
        &mut self,
        header: &BatchHeader,
        shown: &Shown<'_>,
        sequence: i32,
        headers: Headers<'_>,
    ) -> Result<()> {
        let keys = headers.map(|header| header.key);
        self.record_head(header, shown, sequence, keys)?;
        if self.options.prints_contents && !header.attributes.is_control() {
            self.contents(shown.offset, Ok(shown.key), Ok(shown.value))?;
        }
        self.console.out.line_end();
        Ok(())
    }

    /// Prints what stands in front of key and value.
    pub(crate) fn record_head<'a>(
        &mut self,
        header: &BatchHeader,
        shown: &Shown<'_>,
        sequence: i32,
        header_keys: impl Iterator<Item = &'a [u8]>,
    ) -> Result<()> {
        if !self.options.skips_record_metadata {
            self.record_metadata(timestamp_type(header.attributes), shown);
            let out = &mut self.console.out;
            out.text(" sequence: ").int(sequence).text(" headerKeys: [");
            for (i, key) in header_keys.enumerate() {
                if i > 0 {
                    out.text(",");
                }
                decode_utf8(key, |piece| {
                    out.bytes(piece);
                });
            }
            out.text("]");
            if header.attributes.is_control() {
                self.control(shown.key, shown.value)?;
            }
        }
        Ok(())
    }

    pub(crate) fn record_metadata(&mut self, timestamp_type: &str, shown: &Shown<'_>) {
        let out = &mut self.console.out;
        out.text("| offset: ").int(shown.offset);
        out.text(" ")
            .text(timestamp_type)
            .text(": ")
            .int(shown.timestamp);
        out.text(" keySize: ").int(shown.key_size);
        out.text(" valueSize: ").int(shown.value_size);
    }

    /// Prints key and value in the way that was asked for.
    pub(crate) fn contents(&mut self, offset: i64, key: Part<'_>, value: Part<'_>) -> Result<()> {
        let prefix = if self.options.skips_record_metadata {
            "| "
        } else {
            " "
        };
        self.options
            .parser
            .print(&mut self.console.out, prefix, offset, key, value)
    }
}
