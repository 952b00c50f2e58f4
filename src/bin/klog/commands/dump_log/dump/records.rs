//! The records of a batch of magic 2, as they are printed.

use super::batches::{BatchAt, increment_sequence};
use super::file_name::FileName;
use super::record_line::Shown;
use super::run::{Dump, HELD_BYTES};
use super::source::Source;
use super::stop::{Result, Stop, Thrown, thrown};
use super::streamed;
use klog::unstable::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use klog::unstable::format::decoder::RecordDecoder;
use klog::unstable::format::record::{Record, RecordParts};

/// Prints the records of batches.
#[derive(Default)]
pub(crate) struct Records {
    decoder: RecordDecoder,
    collected: Vec<RecordParts>,
}

/// Whether all records of a batch were collected.
enum Collected {
    All,
    TooMany,
}

/// How many records are collected.
const COLLECTED_MAX: usize = 32 * 1024;

impl Records {
    pub(crate) fn print(
        &mut self,
        dump: &mut Dump<'_>,
        at: &BatchAt,
        source: &mut Source,
        name: &FileName,
        last_offset: &mut i64,
    ) -> Result<()> {
        if at.size < HEADER_BYTES as u64 {
            return Err(Thrown::out_of_bounds().into());
        }
        let header = at.header(source, name, HEADER_BYTES)?;
        let header = BatchHeader::parse(header).ok_or_else(Thrown::out_of_bounds)?;
        ensure_count(&header, at.magic)?;
        if header.record_count == 0 {
            return Ok(());
        }
        if at.size > HELD_BYTES as u64 {
            return streamed::print(dump, at, &header, source, name, last_offset);
        }
        let bytes = source.at(at.position, usize::try_from(at.size).unwrap_or(usize::MAX))?;
        let batch = Batch::new(bytes)?;
        self.decoder.bound_memory(HELD_BYTES);
        let mut print = |record: &Record<'_>| {
            let shown = shown(record);
            dump.gap(shown.offset, last_offset, name)?;
            // Kafka's arithmetic overflows for the negative offset delta of a corrupt record.
            let sequence = match i32::try_from(record.offset - batch.header().base_offset) {
                Ok(delta) if header.base_sequence >= 0 => {
                    increment_sequence(header.base_sequence, delta)
                }
                _ => record.sequence,
            };
            dump.record(&header, &shown, sequence, record.headers)?;
            dump.console.out.check()
        };
        // Kafka has all records of a compressed batch before it prints the first.
        if batch.header().attributes.is_compressed() {
            let known = match self.collect(&batch) {
                Ok(Collected::All) => {
                    for parts in &self.collected {
                        print(&parts.of(self.decoder.inflated(), self.decoder.facts()))?;
                    }
                    return Ok(());
                }
                Ok(Collected::TooMany) => self.walk(&batch, |_| Ok(())),
                Err(e) => Err(e),
            };
            if let Err(e) = known {
                if is_too_large(&e) {
                    return streamed::print(dump, at, &header, source, name, last_offset);
                }
                return Err(e);
            }
        }
        self.walk(&batch, print)
    }

    /// Collects the records of a compressed batch, if they are not too many for that.
    fn collect(&mut self, batch: &Batch<'_>) -> Result<Collected> {
        self.collected.clear();
        self.decoder.begin(batch).map_err(thrown)?;
        while let Some(parts) = self.decoder.next_parts(batch).map_err(thrown)? {
            self.collected.push(parts);
            if self.collected.len() == COLLECTED_MAX || self.decoder.inflated().len() > HELD_BYTES {
                return Ok(Collected::TooMany);
            }
        }
        Ok(Collected::All)
    }

    fn walk(
        &mut self,
        batch: &Batch<'_>,
        mut each: impl FnMut(&Record<'_>) -> Result<()>,
    ) -> Result<()> {
        self.decoder.begin(batch).map_err(thrown)?;
        while let Some(record) = self.decoder.next(batch).map_err(thrown)? {
            each(&record)?;
        }
        Ok(())
    }
}

fn shown<'a>(record: &Record<'a>) -> Shown<'a> {
    let size = |bytes: Option<&[u8]>| {
        bytes.map_or(-1, |bytes| i32::try_from(bytes.len()).unwrap_or(i32::MAX))
    };
    Shown {
        offset: record.offset.0,
        timestamp: record.timestamp.0,
        key_size: size(record.key),
        value_size: size(record.value),
        key: record.key,
        value: record.value,
    }
}

/// The text that the decoder gives a record above the limit.
fn is_too_large(stop: &Stop) -> bool {
    matches!(stop, Stop::Thrown(Thrown { message: Some(text), .. }) if text.contains("above the limit"))
}

fn ensure_count(header: &BatchHeader, magic: i8) -> Result<()> {
    if header.record_count < 0 {
        return Err(Thrown::invalid_record(format!(
            "Found invalid record count {} in magic v{magic} batch",
            header.record_count
        ))
        .into());
    }
    Ok(())
}

/// The largest time of the records of a batch, at least -1.
pub(crate) fn max_timestamp(at: &BatchAt, source: &mut Source, name: &FileName) -> Result<i64> {
    if at.magic < 2 {
        return super::legacy::max_timestamp(at, source);
    }
    if at.size < HEADER_BYTES as u64 {
        return Err(Thrown::out_of_bounds().into());
    }
    let header = at.header(source, name, HEADER_BYTES)?;
    let header = BatchHeader::parse(header).ok_or_else(Thrown::out_of_bounds)?;
    ensure_count(&header, at.magic)?;
    if at.size > HELD_BYTES as u64 {
        return streamed::max_timestamp(at, &header, source);
    }
    let bytes = source.at(at.position, usize::try_from(at.size).unwrap_or(usize::MAX))?;
    let batch = Batch::new(bytes)?;
    let mut records = Records::default();
    records.decoder.bound_memory(HELD_BYTES);
    let mut latest = -1;
    let walked = records.walk(&batch, |record| {
        latest = latest.max(record.timestamp.0);
        Ok(())
    });
    match walked {
        Err(e) if is_too_large(&e) => streamed::max_timestamp(at, &header, source),
        other => other.map(|()| latest),
    }
}
