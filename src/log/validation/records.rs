//! Checks single records against a topic's rules for keys and timestamps, and builds the error that lists the invalid records.
//!
//! The messages are Kafka's. That of an append adds the first invalid timestamp and its limit.
//! Implements tests/spec/state.md 3.4 (checks 1, 3 and 4) and 3.5.

#![allow(clippy::inline_always)] // The check runs for every record.

use crate::config::{LogConfig, TimestampType};
use crate::error::{Error, ErrorKind, RecordError, RecordFlaws, Result};
use crate::format::builder::BatchBuilder;
use crate::format::skim::skim;
use crate::types::{Offset, TimestampMs};

/// The most record errors that are listed for one append. Kafka has no such limit. Without one, the list for a small compressed
/// batch could take a lot of memory.
const LISTED_MAX: usize = 10_000;

/// The rules that a topic applies to every record of one append.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    needs_key: bool,
    /// Whether the topic's timestamp type is CreateTime.
    keeps_create_time: bool,
    now: i64,
    /// `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`.
    before_max_ms: i64,
    after_max_ms: i64,
}

/// The reason why a record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// Its magic differs from that of the compressed wrapper message that contains it.
    Magic,
    /// It has no key, and the topic is compacted.
    NullKey,
    /// Its timestamp is too far from the current time.
    Timestamp,
    /// Its batch has the timestamp type LogAppendTime, which only the log may set.
    AppendTime,
}

impl Rules {
    pub(super) fn new(config: &LogConfig, now: TimestampMs) -> Self {
        Self {
            needs_key: config.cleanup_policy.compact,
            keeps_create_time: config.timestamp_type == TimestampType::CreateTime,
            now: now.0,
            before_max_ms: config.timestamp_before_max_ms,
            after_max_ms: config.timestamp_after_max_ms,
        }
    }

    /// Returns the timestamp that all records get if the topic uses LogAppendTime, otherwise `None`.
    pub(super) fn append_time(&self) -> Option<TimestampMs> {
        (!self.keeps_create_time).then_some(TimestampMs(self.now))
    }

    /// Returns the first rule that a record breaks, if any. `declares_append_time` says whether its batch has the type LogAppendTime.
    #[inline(always)]
    pub(super) fn violation(
        &self,
        has_key: bool,
        timestamp: TimestampMs,
        declares_append_time: bool,
    ) -> Option<Violation> {
        if self.needs_key && !has_key {
            return Some(Violation::NullKey);
        }
        if self.keeps_create_time && timestamp != TimestampMs::NONE {
            // The subtractions wrap on overflow, as in Kafka.
            let is_out_of_range = self.is_too_old(timestamp)
                || timestamp.0.wrapping_sub(self.now) > self.after_max_ms;
            return is_out_of_range.then_some(Violation::Timestamp);
        }
        // The topic uses LogAppendTime, or the record has no timestamp. As in Kafka, the timestamp type is checked only in these cases.
        declares_append_time.then_some(Violation::AppendTime)
    }

    #[inline(always)]
    fn is_too_old(&self, timestamp: TimestampMs) -> bool {
        self.now.wrapping_sub(timestamp.0) > self.before_max_ms
    }

    /// Explains a timestamp that is out of range: its value, the allowed range, and the key that it violates.
    fn explain_range(&self, timestamp: TimestampMs) -> String {
        let (side, limit) = if self.is_too_old(timestamp) {
            ("before", self.before_max_ms)
        } else {
            ("after", self.after_max_ms)
        };
        format!(
            "{timestamp} is outside the allowed range [{}, {}] of milliseconds since 1970 \
             (message.timestamp.{side}.max.ms={limit}); correct the timestamp, or raise that limit",
            self.now.saturating_sub(self.before_max_ms).max(0),
            self.now.saturating_add(self.after_max_ms)
        )
    }

    /// Returns Kafka's record error for `violation`. The caller sets its `index`.
    fn describe(
        &self,
        violation: Violation,
        timestamp: TimestampMs,
        offset: Offset,
    ) -> RecordError {
        let (kind, message) = match violation {
            Violation::Magic => (
                ErrorKind::InvalidRecord,
                format!("The magic of the message with offset {offset} does not match outer magic"),
            ),
            Violation::NullKey => (
                ErrorKind::InvalidRecord,
                "Compacted topic cannot accept message without key".to_owned(),
            ),
            Violation::Timestamp => (
                ErrorKind::InvalidTimestamp,
                format!(
                    "Timestamp {timestamp} of message with offset {offset} is out of range. \
                     The timestamp should be within [{}, {}]",
                    self.now.wrapping_sub(self.before_max_ms),
                    self.now.wrapping_add(self.after_max_ms)
                ),
            ),
            Violation::AppendTime => (
                ErrorKind::InvalidTimestamp,
                format!(
                    "Invalid timestamp type in message with offset {offset}. \
                     Producer should not set timestamp type to LogAppendTime"
                ),
            ),
        };
        RecordError {
            index: 0,
            kafka_code: kind.default_kafka_code(),
            message,
        }
    }
}

/// The invalid records of one batch.
#[derive(Default)]
pub(super) struct Violations {
    /// The errors of the first [`LISTED_MAX`] invalid records.
    listed: Vec<RecordError>,
    count: usize,
    /// The counts by cause, for Kafka's metrics of invalid records. Timestamp errors have no such metric.
    flaws: RecordFlaws,
    /// The explanation of the first timestamp error.
    timestamp_error: Option<String>,
}

impl Violations {
    /// Whether all records so far were valid.
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds the invalid record at `index` of its batch.
    #[cold]
    pub(super) fn add(
        &mut self,
        violation: Violation,
        index: usize,
        timestamp: TimestampMs,
        offset: Offset,
        rules: &Rules,
    ) {
        self.count += 1;
        match violation {
            Violation::Magic => self.flaws.magic += 1,
            Violation::NullKey => self.flaws.no_key += 1,
            Violation::Timestamp => {
                self.timestamp_error
                    .get_or_insert_with(|| rules.explain_range(timestamp));
            }
            Violation::AppendTime => {
                self.timestamp_error.get_or_insert_with(|| {
                    "the batch has the timestamp type LogAppendTime, which only the log may set; use CreateTime".to_owned()
                });
            }
        }
        if self.listed.len() < LISTED_MAX {
            let error = rules.describe(violation, timestamp, offset);
            self.listed.push(RecordError { index, ..error });
        }
    }

    /// Returns the error for the append if any record was invalid.
    pub(super) fn into_result(self) -> Result<()> {
        if self.count == 0 {
            return Ok(());
        }
        debug_assert_eq!(
            self.listed.len(),
            self.count.min(LISTED_MAX),
            "every invalid record is listed, up to the limit"
        );
        let error = if let Some(why) = self.timestamp_error {
            Error::new(
                ErrorKind::InvalidTimestamp,
                "One or more records have been rejected due to invalid timestamp",
            )
            .because(why)
        } else {
            let describe = |error: &RecordError| {
                format!(
                    "RecordError(batchIndex={}, message='{}')",
                    error.index, error.message
                )
            };
            let first_three: Vec<_> = self.listed.iter().take(3).map(describe).collect();
            Error::invalid_record(format!(
                "One or more records have been rejected due to {} record errors in total, and only showing the \
                 first three errors at most: [{}]",
                self.count,
                first_three.join(", ")
            ))
        };
        Err(error.with_flaws(self.flaws).with_record_errors(self.listed))
    }
}

/// Validates the records in `builder`. Usually its summary is enough: the lowest and highest timestamp, and whether a key is null.
/// The records are checked one by one only if the summary does not prove them valid.
pub(in crate::log) fn check_built(
    builder: &BatchBuilder,
    config: &LogConfig,
    now: TimestampMs,
) -> Result<()> {
    let rules = Rules::new(config, now);
    let extremes = [
        builder.min_timestamp().unwrap_or(TimestampMs::NONE),
        builder.max_timestamp(),
    ];
    // If the lowest and the highest timestamp are in range, all are, provided that no difference from `now` overflows. A builder has
    // no timestamp below -1, and -1 is not compared. So with `now >= 0` both operands are non-negative, and cannot overflow.
    let has_keys = !builder.has_null_key();
    let is_valid = |time| rules.violation(has_keys, time, false).is_none();
    if extremes.into_iter().all(is_valid) && now.0 >= 0 {
        return Ok(());
    }
    let mut violations = Violations::default();
    let mut index = 0;
    skim(builder.records_bytes(), builder.record_count(), |brief| {
        let base = builder.base_timestamp().0;
        let timestamp = TimestampMs(base.wrapping_add(brief.timestamp_delta));
        if let Some(violation) = rules.violation(brief.has_key, timestamp, false) {
            let offset = Offset(i64::from(brief.offset_delta));
            violations.add(violation, index, timestamp, offset, &rules);
        }
        index += 1;
        true
    })?;
    violations.into_result()
}
