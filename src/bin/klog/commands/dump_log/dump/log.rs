//! Log files and metadata snapshots, batch by batch and record by record.

use super::batches::{BatchAt, Walk, codec, increment_sequence, position, size, timestamp_type};
use super::file_name::{FileName, parse_number};
use super::legacy;
use super::records::Records;
use super::run::{Dump, HELD_BYTES};
use super::source::Source;
use super::stop::{Result, Thrown};
use klog::unstable::format::batch::{BatchHeader, HEADER_BYTES};
use klog::unstable::inspect::verify::is_written_by_klog;
use klog::unstable::io::{RealFs, written_end};

/// How much of a batch is held at once for its checksum.
const STEP_BYTES: usize = 256 * 1024;

impl Dump<'_> {
    /// Prints a `.log` or `.checkpoint` file.
    pub(crate) fn log(&mut self, name: &FileName) -> Result<()> {
        self.log_head(name)?;
        let mut source = Source::open(name.path())?;
        let size = ensure_segment(&source, name)?;
        // klog fills a segment with zeros ahead without being asked to, so they are no error in its own logs.
        let is_own = is_written_by_klog(&RealFs, &name.path().with_file_name("")).unwrap_or(false);
        let written = if is_own {
            written_end(&*source.file())?
        } else {
            size
        };
        let max_bytes = self.options.max_bytes;
        let limit = u64::try_from(max_bytes).map_err(|_| {
            Thrown::illegal_argument(format!(
                "Invalid size: {max_bytes} in read from FileRecords(size={size}, file={name}, start=0, end=2147483647)"
            ))
        })?;
        let end = size.min(limit);
        let mut walk = Walk::new(0, end);
        let mut last_offset = -1;
        let mut records = Records::default();
        while walk.position() < written
            && let Some(batch) = walk.next(&mut source, name)?
        {
            // As one piece, where it may be held.
            if batch.size <= HELD_BYTES as u64 {
                source.at(batch.position, usize::try_from(batch.size).unwrap_or(0))?;
            }
            self.batch(&batch, &mut source, name)?;
            if self.options.is_deep() {
                if batch.magic < 2 {
                    legacy::records(self, &batch, &mut source, name, &mut last_offset)?;
                } else {
                    records.print(self, &batch, &mut source, name, &mut last_offset)?;
                }
            }
            self.console.out.check()?;
        }
        let trailing = end - walk.position();
        if trailing > 0 && walk.position() < written && max_bytes == i32::MAX {
            let out = &mut self.console.out;
            out.text("Found ").text(&trailing.to_string());
            out.text(" invalid bytes at the end of ")
                .text(name.name())
                .line_end();
        }
        Ok(())
    }

    fn log_head(&mut self, name: &FileName) -> Result<()> {
        let out = &mut self.console.out;
        if name.suffix() == Some(".log") {
            let offset = name.offset()?;
            out.text("Log starting offset: ").int(offset).line_end();
        } else if name.name() == "bootstrap.checkpoint" {
            out.text("KRaft bootstrap snapshot\n");
        } else {
            let (offset, epoch) = snapshot_id(name.name())?;
            out.text("Snapshot end offset: ").int(offset);
            out.text(", epoch: ").int(epoch).line_end();
        }
        Ok(())
    }

    fn batch(&mut self, batch: &BatchAt, source: &mut Source, name: &FileName) -> Result<()> {
        if batch.magic < 2 {
            return legacy::batch(self, batch, source, name);
        }
        let header = batch.header(source, name, HEADER_BYTES)?;
        let header = BatchHeader::parse(header).ok_or_else(Thrown::out_of_bounds)?;
        let is_valid = is_valid_v2(batch, header.crc, source)?;
        let out = &mut self.console.out;
        out.text("baseOffset: ").int(batch.offset);
        out.text(" lastOffset: ").int(header.last_offset.0);
        out.text(" count: ").int(header.record_count);
        out.text(" baseSequence: ").int(header.base_sequence);
        out.text(" lastSequence: ").int(match header.base_sequence {
            -1 => -1,
            base => increment_sequence(base, header.last_offset_delta()),
        });
        out.text(" producerId: ").int(header.producer_id.0);
        out.text(" producerEpoch: ").int(header.producer_epoch);
        out.text(" partitionLeaderEpoch: ")
            .int(header.leader_epoch.0);
        out.text(" isTransactional: ")
            .bool(header.attributes.is_transactional());
        out.text(" isControl: ")
            .bool(header.attributes.is_control());
        match header.delete_horizon() {
            Some(time) => out
                .text(" deleteHorizonMs: OptionalLong[")
                .int(time.0)
                .text("]"),
            None => out.text(" deleteHorizonMs: OptionalLong.empty"),
        };
        let codec = codec(header.attributes)?.name();
        out.text(" position: ").int(position(batch));
        out.text(" ")
            .text(timestamp_type(header.attributes))
            .text(": ")
            .int(header.max_timestamp.0);
        out.text(" size: ").int(size(batch));
        out.text(" magic: ").int(batch.magic);
        out.text(" compresscodec: ").text(codec);
        out.text(" crc: ").int(header.crc);
        out.text(" isvalid: ").bool(is_valid).line_end();
        Ok(())
    }
}

fn is_valid_v2(batch: &BatchAt, stored: u32, source: &mut Source) -> Result<bool> {
    if batch.size < HEADER_BYTES as u64 {
        return Ok(false);
    }
    let end = batch.position + batch.size;
    let mut at = batch.position + 21;
    let mut computed = 0;
    while at < end {
        let n = usize::try_from(end - at)
            .unwrap_or(usize::MAX)
            .min(STEP_BYTES);
        let piece = source.at(at, n)?;
        if piece.is_empty() {
            return Ok(false);
        }
        computed = klog::unstable::format::crc::crc32c_append(computed, piece);
        at += piece.len() as u64;
    }
    Ok(computed == stored)
}

/// Kafka opens no segment above the largest that it writes. The size of the file.
pub(crate) fn ensure_segment(source: &Source, name: &FileName) -> Result<u64> {
    let size = source.len();
    if size > u64::from(i32::MAX.unsigned_abs()) {
        return Err(Thrown::kafka(format!(
            "The size of segment {name} ({size}) is larger than the maximum allowed segment size of 2147483647"
        ))
        .into());
    }
    Ok(size)
}

/// Offset and epoch of a metadata snapshot: 20 and 10 digits.
fn snapshot_id(name: &str) -> std::result::Result<(i64, i32), Thrown> {
    let part = |from: usize, to: usize| {
        name.get(from..to).ok_or_else(|| {
            Thrown::new(
                "java.lang.StringIndexOutOfBoundsException",
                format!("begin {from}, end {to}, length {}", name.len()),
            )
        })
    };
    Ok((parse_number(part(0, 20)?)?, parse_number(part(21, 31)?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_wrap_to_zero() {
        assert_eq!(increment_sequence(5, 3), 8);
        assert_eq!(increment_sequence(i32::MAX, 1), 0);
        assert_eq!(increment_sequence(i32::MAX - 1, 3), 1);
    }

    #[test]
    fn the_name_of_a_snapshot_has_offset_and_epoch() {
        assert_eq!(
            snapshot_id("00000000000000000123-0000000007.checkpoint").unwrap(),
            (123, 7)
        );
        assert!(snapshot_id("short.checkpoint").is_err());
    }
}
