//! The batches of a log file as Kafka's file reader walks over them: by their sizes, looking at nothing else.

use super::file_name::FileName;
use super::source::Source;
use super::stop::{Result, Thrown};
use klog::unstable::format::batch::{
    Attributes, HEADER_BYTES, MIN_SIZE_FIELD, PREFIX_AND_MAGIC_BYTES, PREFIX_BYTES,
};
use klog::unstable::format::bytes::{i32_at, i64_at};
use klog::unstable::format::codec::Codec;

/// Where a batch is, and what its first bytes say.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchAt {
    pub(crate) position: u64,
    pub(crate) offset: i64,
    /// All bytes of the batch.
    pub(crate) size: u64,
    pub(crate) magic: i8,
}

/// A walk over a stretch of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Walk {
    position: u64,
    end: u64,
}

impl Walk {
    pub(crate) fn new(position: u64, end: u64) -> Self {
        Self { position, end }
    }

    /// Where the next batch begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The next batch; `None` where less than a whole one is left.
    pub(crate) fn next(&mut self, source: &mut Source, name: &FileName) -> Result<Option<BatchAt>> {
        if self.position + (PREFIX_AND_MAGIC_BYTES as u64) >= self.end {
            return Ok(None);
        }
        let front = source.at(self.position, PREFIX_AND_MAGIC_BYTES)?;
        let front: [u8; PREFIX_AND_MAGIC_BYTES] = front.try_into().map_err(|_| {
            Thrown::corrupt_record("Unexpected EOF while attempting to read the next batch")
        })?;
        let size = i32_at(&front, 8).unwrap_or_default();
        if size < MIN_SIZE_FIELD {
            return Err(Thrown::corrupt_record(format!(
                "Found record size {size} smaller than minimum record overhead ({MIN_SIZE_FIELD}) in file {name}."
            ))
            .into());
        }
        let size = u64::from(size.unsigned_abs()) + PREFIX_BYTES as u64;
        if self.position + size > self.end {
            return Ok(None);
        }
        let batch = BatchAt {
            position: self.position,
            offset: i64_at(&front, 0).unwrap_or_default(),
            size,
            magic: front[16].cast_signed(),
        };
        self.position += size;
        Ok(Some(batch))
    }
}

impl BatchAt {
    /// The first `n` bytes, which may reach behind the batch, but not behind the file.
    pub(crate) fn header<'s>(
        &self,
        source: &'s mut Source,
        name: &FileName,
        n: usize,
    ) -> Result<&'s [u8]> {
        let bytes = source.at(self.position, n)?;
        if bytes.len() < n {
            return Err(Thrown::kafka(format!(
                "Failed to load record batch at position {} from FileRecords(size={}, file={name}, start=0, end=2147483647)",
                self.position,
                self.size,
            ))
            .into());
        }
        Ok(bytes)
    }

    /// The last offset.
    pub(crate) fn last_offset(&self, source: &mut Source, name: &FileName) -> Result<i64> {
        if self.magic < 2 {
            return Ok(self.offset);
        }
        let header = self.header(source, name, HEADER_BYTES)?;
        let delta = i32_at(header, 23).unwrap_or_default();
        Ok(self.offset.wrapping_add(delta.into()))
    }
}

pub(crate) fn timestamp_type(attributes: Attributes) -> &'static str {
    if attributes.is_log_append_time() {
        "LogAppendTime"
    } else {
        "CreateTime"
    }
}

pub(crate) fn codec(attributes: Attributes) -> std::result::Result<Codec, Thrown> {
    attributes.codec().map_err(|_| {
        Thrown::illegal_argument(format!("Unknown compression type id: {}", attributes.0 & 7))
    })
}

/// Unlike the engine's function, this overflows as Kafka's does for the negative delta of a corrupt batch.
pub(crate) fn increment_sequence(sequence: i32, increment: i32) -> i32 {
    if sequence > i32::MAX.wrapping_sub(increment) {
        increment
            .wrapping_sub(i32::MAX.wrapping_sub(sequence))
            .wrapping_sub(1)
    } else {
        sequence.wrapping_add(increment)
    }
}

pub(crate) fn position(batch: &BatchAt) -> i64 {
    i64::try_from(batch.position).unwrap_or(i64::MAX)
}

pub(crate) fn size(batch: &BatchAt) -> i64 {
    i64::try_from(batch.size).unwrap_or(i64::MAX)
}
