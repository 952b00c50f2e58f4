//! Validates a batch that is stored as it was sent, which Kafka calls in-place validation.
//!
//! The records are checked but not encoded again. The stored copy differs only in its base offset, its timestamp type, its max
//! timestamp and the CRC over those. Implements tests/spec/state.md 3.6-3.8.

#![allow(clippy::inline_always)] // These functions run for every record.

use super::records::{Rules, Violations};
use crate::error::{Error, Result};
use crate::format::batch::{Batch, set_max_timestamp, stamp};
use crate::format::control::read_control_batch;
use crate::format::decoder::RecordDecoder;
use crate::format::skim::skim;
use crate::types::{Offset, TimestampMs};

/// Which offsets the records of the batch must have (tests/spec/state.md 3.7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetRule {
    /// The base offset plus the offset delta must be 0, 1, 2 and so on.
    FromZero,
    /// Any offsets are accepted. This applies to a coordinator's uncompressed batch if the topic has no codec of its own.
    Any,
}

/// A summary of the records so far. Invalid records go into a separate [`Violations`], so that the summary fits in registers.
struct Summary {
    /// The index of the next record.
    index: i64,
    max_timestamp: TimestampMs,
    /// The index of the first record whose offset differs from its index.
    misplaced: Option<i64>,
}

impl Summary {
    const START: Self = Self {
        index: 0,
        max_timestamp: TimestampMs::NONE,
        misplaced: None,
    };

    /// Checks the next record, and adds it to the summary.
    #[inline(always)]
    fn add(
        &mut self,
        has_key: bool,
        timestamp: TimestampMs,
        offset: Offset,
        checks: &Checks<'_>,
        violations: &mut Violations,
    ) {
        let violation = checks
            .rules
            .violation(has_key, timestamp, checks.declares_append_time);
        if let Some(violation) = violation {
            let index = to_index(self.index);
            violations.add(violation, index, timestamp, offset, checks.rules);
        }
        if offset.0 != self.index && self.misplaced.is_none() {
            self.misplaced = Some(self.index);
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.index += 1;
    }
}

fn to_index(index: i64) -> usize {
    usize::try_from(index).unwrap_or(0)
}

/// The topic's rules, and whether the batch has the timestamp type LogAppendTime.
struct Checks<'r> {
    rules: &'r Rules,
    declares_append_time: bool,
}

/// Validates the records of `batch`. Returns a copy with base offset 0, and with the timestamp type and max timestamp that the
/// topic requires.
pub(super) fn validate_in_place(
    batch: &Batch<'_>,
    offsets: OffsetRule,
    rules: &Rules,
    decoder: &mut RecordDecoder,
) -> Result<Vec<u8>> {
    let header = batch.header();
    debug_assert!(
        header.is_v2(),
        "only a batch of magic 2 is stored as it was sent"
    );
    let checks = Checks {
        rules,
        declares_append_time: header.attributes.is_log_append_time(),
    };
    let summary = if header.attributes.is_compressed() {
        check_compressed(batch, &checks, decoder)?
    } else {
        check_uncompressed(batch, &checks)?
    };
    // The leader derives the base offset from the last offset. With a wrong delta, the batch would cover offsets of other batches.
    if i64::from(header.last_offset_delta()) + 1 != summary.index {
        return Err(Error::invalid_record(format!(
            "a batch of {} records has the last offset delta {}",
            summary.index,
            header.last_offset_delta()
        )));
    }
    if let Some(index) = summary.misplaced
        && offsets == OffsetRule::FromZero
    {
        return Err(Error::invalid_record(format!(
            "the offset of record {index} is not {index} within its batch"
        ))
        .at_record(to_index(index)));
    }
    // Reject a malformed transaction marker here, because producer state could not be rebuilt from it later (tests/spec/state.md 4.9).
    if header.attributes.is_control() && header.has_producer_id() {
        read_control_batch(batch, decoder)?;
    }
    let mut copy = batch.bytes().to_vec();
    stamp(&mut copy, Offset::ZERO, header.leader_epoch);
    let append_time = rules.append_time();
    let max_timestamp = append_time.unwrap_or(summary.max_timestamp);
    set_max_timestamp(&mut copy, append_time.is_some(), max_timestamp);
    Ok(copy)
}

fn check_uncompressed(batch: &Batch<'_>, checks: &Checks<'_>) -> Result<Summary> {
    let header = *batch.header();
    let mut summary = Summary::START;
    let mut violations = Violations::default();
    skim(batch.records_bytes(), header.record_count, |brief| {
        let timestamp = brief.timestamp(&header);
        let offset = brief.offset(&header);
        summary.add(brief.has_key, timestamp, offset, checks, &mut violations);
        true
    })?;
    violations.into_result()?;
    Ok(summary)
}

fn check_compressed(
    batch: &Batch<'_>,
    checks: &Checks<'_>,
    decoder: &mut RecordDecoder,
) -> Result<Summary> {
    let mut summary = Summary::START;
    let mut violations = Violations::default();
    decoder.begin(batch)?;
    while let Some(record) = decoder.next(batch)? {
        let has_key = record.key.is_some();
        summary.add(
            has_key,
            record.timestamp,
            record.offset,
            checks,
            &mut violations,
        );
    }
    violations.into_result()?;
    Ok(summary)
}
