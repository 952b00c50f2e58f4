//! Validates the records of an append and encodes them as a new batch, to change the codec or to convert magic 0 and 1 to magic 2.
//!
//! Errors keep Kafka's order: a record that breaks a rule of the topic is reported before any failure to build the new batch.
//! Implements tests/spec/state.md 3.9 and 3.10.

use super::leader::Target;
use super::records::{Rules, Violation, Violations};
use super::scratch::Scratch;
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader, TimestampType};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::codec::Codec;
use crate::format::decoder::RecordDecoder;
use crate::format::record::Record;
use crate::types::{ProducerId, TimestampMs};

/// Decodes all records of all batches, only to check their structure. Kafka does this to compute the size before it converts
/// messages, so a malformed record anywhere is reported before a record that breaks a rule.
pub(super) fn check_structure<'a>(
    batches: impl Iterator<Item = Result<Batch<'a>>>,
    decoder: &mut RecordDecoder,
) -> Result<()> {
    for batch in batches {
        let batch = batch?;
        decoder.begin(&batch)?;
        while decoder.advance(&batch)?.is_some() {}
    }
    Ok(())
}

/// Validates the records of all `batches`, and encodes them as one batch. Its producer fields and its transactional flag are those
/// of the `first` batch.
pub(super) fn rebuild<'a>(
    batches: impl Iterator<Item = Result<Batch<'a>>>,
    first: &BatchHeader,
    target: Target,
    rules: &Rules,
    max_message_bytes: u32,
    scratch: &mut Scratch,
) -> Result<Vec<u8>> {
    let Scratch { decoder, builder } = scratch;
    let mut new = NewBatch {
        builder,
        codec: target.codec,
        max_message_bytes,
        rejected: None,
        is_too_large: false,
    };
    for batch in batches {
        let batch = batch?;
        let mut violations = Violations::default();
        let mut index = 0;
        decoder.begin(&batch)?;
        while let Some(parts) = decoder.advance(&batch)? {
            let record = decoder.view(&batch, &parts);
            // A foreign record is an inner message whose magic differs from that of its wrapper.
            let violation = if decoder.is_foreign() {
                Some(Violation::Magic)
            } else {
                let is_append_time = record.timestamp_type == TimestampType::LogAppendTime;
                rules.violation(record.key.is_some(), record.timestamp, is_append_time)
            };
            match violation {
                Some(violation) => {
                    violations.add(violation, index, record.timestamp, record.offset, rules);
                }
                None if violations.is_empty() => new.push(index, &record)?,
                // The append will fail, so the remaining records are only checked.
                None => {}
            }
            index += 1;
        }
        // As in Kafka, record errors end the append after their batch, and later batches are not checked (tests/spec/state.md 3.5).
        violations.into_result()?;
    }
    if let Some(error) = new.rejected {
        return Err(error);
    }
    check_producer(first)?;
    if new.is_too_large {
        let text = format!(
            "a batch is larger than {max_message_bytes} bytes once it is uncompressed (max.message.bytes)"
        );
        return Err(Error::new(ErrorKind::MessageTooLarge, text));
    }
    let options = BatchOptions {
        codec: target.codec,
        level: target.level,
        log_append_time: rules.append_time(),
        producer_id: first.producer_id,
        producer_epoch: first.producer_epoch,
        base_sequence: first.base_sequence,
        transactional: first.attributes.is_transactional(),
        ..BatchOptions::default()
    };
    Ok(new.builder.finish(&options)?.to_vec())
}

/// Checks the producer fields. Kafka's validation accepts these combinations, but its batch builder rejects them.
fn check_producer(first: &BatchHeader) -> Result<()> {
    let has_producer = first.producer_id != ProducerId::NONE;
    let what = if !has_producer && first.attributes.is_transactional() {
        "is transactional without a producer id"
    } else if has_producer && first.producer_epoch == -1 {
        "has a producer id without an epoch"
    } else if has_producer && first.base_sequence < 0 {
        "has a producer id without a sequence"
    } else {
        return Ok(());
    };
    Err(Error::invalid_record(format!(
        "a batch that must be rebuilt {what}"
    )))
}

/// The batch that is being built.
struct NewBatch<'b> {
    builder: &'b mut BatchBuilder,
    codec: Codec,
    max_message_bytes: u32,
    /// The error of the first record that cannot be encoded. It is deferred, because violations of the topic's rules take precedence.
    rejected: Option<Error>,
    /// Whether the batch has exceeded `max.message.bytes`. No more records are added then. Never set if the batch will be
    /// compressed, because its size is known only at the end.
    is_too_large: bool,
}

impl NewBatch<'_> {
    fn push(&mut self, index: usize, record: &Record<'_>) -> Result<()> {
        if self.rejected.is_some() {
            return Ok(());
        }
        if record.timestamp < TimestampMs::NONE {
            self.rejected = Some(negative_timestamp(index, record.timestamp));
        } else if !self.is_too_large {
            self.builder
                .push(record.timestamp, record.key, record.value, record.headers)?;
            // Stop at the limit. Otherwise a small compressed input could expand to any amount of memory.
            let size_bytes = self.builder.uncompressed_bytes();
            self.is_too_large =
                self.codec == Codec::None && size_bytes > self.max_message_bytes as usize;
        }
        Ok(())
    }
}

#[cold]
fn negative_timestamp(index: usize, timestamp: TimestampMs) -> Error {
    Error::new(
        ErrorKind::InvalidTimestamp,
        format!(
            "record {index} of a batch that must be rebuilt has the negative timestamp {timestamp}; only -1 (no timestamp) \
             is allowed"
        ),
    )
    .at_record(index)
}
