//! When a record has expired.
//!
//! Retention deletes only whole segments, and only from time to time. So every read applies the topic's `max_age` itself, and a
//! record is invisible from the moment at which it is too old.

use std::ops::Range;

use crate::log::Log;
use crate::types::TimestampMs;

/// A topic's `max_age` at one moment. With the default, nothing has expired.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MaxAge {
    /// The lowest timestamp that has not expired.
    oldest_ms: i64,
}

impl MaxAge {
    /// The `max_age` of a log's topic. A topic without a *kind*, such as queue or table, has Kafka's retention, which hides no record.
    pub(crate) fn length_ms(log: &Log) -> Option<i64> {
        let config = log.config();
        config.kind().and(config.retention_ms)
    }

    /// Applies the `max_age` of a log's topic to the present time.
    pub(crate) fn of(log: &Log) -> Self {
        Self::length_ms(log).map_or_else(Self::default, |length_ms| Self::at(log.now(), length_ms))
    }

    pub(crate) fn at(now: TimestampMs, length_ms: i64) -> Self {
        Self {
            oldest_ms: now.0.saturating_sub(length_ms),
        }
    }

    pub(crate) fn oldest(self) -> TimestampMs {
        TimestampMs(self.oldest_ms)
    }

    /// The timestamps that have expired. A negative one stands for none, and never expires.
    pub(crate) fn expired(self) -> Range<i64> {
        0..self.oldest_ms
    }

    pub(crate) fn has_passed(self, timestamp: Option<i64>) -> bool {
        timestamp.is_some_and(|time| self.expired().contains(&time))
    }
}
