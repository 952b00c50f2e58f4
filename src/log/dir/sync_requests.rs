//! The syncs that logs request from the manager. The manager runs them in `tick`, which the application or the background thread calls.
//! There are two kinds: the syncs of deferred rolls, and flushes for `flush.ms`.
//!
//! `writer/sync_state.rs` describes deferred rolls and the roll marker.
//!
//! The first unflushed append schedules a flush of its log, `flush.ms` later. If `log.flush.scheduler.interval.ms` is set, nothing is
//! scheduled, and Kafka's periodic check applies instead. Without either key the delay is [`SyncRequests::default_delay_ms`].

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::config::{BrokerConfig, LogConfig};
use crate::io::Bell;
use crate::io::sync::Mutex;
use crate::types::{TimestampMs, TopicPartition};

/// The bounds of the *default delay*: that of a flush for a log which does not set `flush.ms`.
const DEFAULT_FLUSH_MS_MIN: i64 = 1000;
const DEFAULT_FLUSH_MS_MAX: i64 = 30_000;
/// The default delay is this long for each log that waits for a flush, so a manager runs about 40 such flushes a second.
const DEFAULT_FLUSH_MS_PER_LOG: i64 = 25;

/// The sync requests of all logs of a manager. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct SyncRequests {
    unsynced_segments_max: usize,
    /// `klog.roll.defer.min.bytes`.
    defer_bytes_min: u64,
    /// The logs that have a rolled segment to sync, or need a roll marker.
    roll_requests: Mutex<BTreeSet<TopicPartition>>,
    /// False if `log.flush.scheduler.interval.ms` is set.
    schedules_flushes: bool,
    /// The scheduled flushes, ordered by the time at which they are due.
    flushes: Mutex<BTreeSet<(TimestampMs, TopicPartition)>>,
    /// The shortest `flush.ms` that any log has had.
    shortest_flush_ms: Mutex<Option<i64>>,
    wake: Arc<Bell>,
}

impl SyncRequests {
    pub(super) fn new(broker: &BrokerConfig) -> Self {
        Self {
            unsynced_segments_max: broker.roll_max_unsynced_segments as usize,
            defer_bytes_min: u64::from(broker.roll_defer_min_bytes),
            schedules_flushes: !broker.has_flush_scheduler_interval,
            ..Self::default()
        }
    }

    /// Returns the signal that wakes the background thread when there is a new request.
    pub(crate) fn wake(&self) -> &Arc<Bell> {
        &self.wake
    }

    /// Returns `klog.roll.max.unsynced.segments`.
    pub(crate) fn unsynced_segments_max(&self) -> usize {
        self.unsynced_segments_max
    }

    /// Whether deferring the roll of a segment of this size is worth the cost of creating a roll marker. It always is in a log that
    /// `deletes_at_rolls`, whose segments are small because of its limit.
    pub(crate) fn is_worth_deferring(
        &self,
        segment_bytes: u64,
        deletes_at_rolls: impl FnOnce() -> bool,
    ) -> bool {
        self.unsynced_segments_max > 0
            && (segment_bytes >= self.defer_bytes_min || deletes_at_rolls())
    }

    /// Requests the sync of a rolled segment, or the creation of a roll marker.
    pub(crate) fn request_roll_sync(&self, partition: &TopicPartition) {
        self.keep_roll_request(partition);
        self.wake.ring();
    }

    /// Adds a roll request without waking the background thread. After a failed sync, this leaves the retry to the next tick.
    pub(crate) fn keep_roll_request(&self, partition: &TopicPartition) {
        self.roll_requests.lock().insert(partition.clone());
    }

    /// Removes and returns the logs that have requested a roll sync.
    pub(crate) fn take_roll_requests(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.roll_requests.lock())
    }

    /// Records the shortest delay of a log's flush, for [`Self::horizon`].
    pub(crate) fn note_flush_interval(&self, config: &LogConfig) {
        let flush_ms = if config.has_default_flush {
            DEFAULT_FLUSH_MS_MIN
        } else {
            config.flush_ms
        };
        if self.schedules_flushes && flush_ms < i64::MAX {
            let mut shortest = self.shortest_flush_ms.lock();
            *shortest = Some(shortest.map_or(flush_ms, |ms| ms.min(flush_ms)));
        }
    }

    /// Returns the delay of a flush for a log that does not set `flush.ms`. It grows with the number of scheduled flushes, because the
    /// syncs of many busy logs would otherwise occupy the disk.
    pub(crate) fn default_delay_ms(&self) -> i64 {
        let waiting = i64::try_from(self.flushes.lock().len()).unwrap_or(i64::MAX);
        let delay_ms = waiting.saturating_mul(DEFAULT_FLUSH_MS_PER_LOG);
        delay_ms.clamp(DEFAULT_FLUSH_MS_MIN, DEFAULT_FLUSH_MS_MAX)
    }

    /// Schedules a flush of the log of `partition`. Wakes the background thread if it is due before all others.
    pub(crate) fn schedule_flush(&self, partition: &TopicPartition, due: TimestampMs) {
        if self.schedules_flushes {
            let mut flushes = self.flushes.lock();
            if flushes.first().is_none_or(|(first, _)| due < *first) {
                self.wake.ring();
            }
            flushes.insert((due, partition.clone()));
        }
    }

    /// Removes and returns the logs whose flush is due at `now`.
    pub(crate) fn take_due(&self, now: TimestampMs) -> Vec<TopicPartition> {
        let mut flushes = self.flushes.lock();
        let mut due = Vec::new();
        while flushes.first().is_some_and(|(at, _)| *at <= now) {
            due.extend(flushes.pop_first().map(|(_, partition)| partition));
        }
        due
    }

    /// Returns when the first scheduled flush is due.
    pub(crate) fn first_due(&self) -> Option<TimestampMs> {
        self.flushes.lock().first().map(|(due, _)| *due)
    }

    /// Returns the earliest time at which an append after `now` can make a flush due. An append cannot wake an application that calls
    /// `tick` itself, so that application must call it again by then.
    pub(crate) fn horizon(&self, now: TimestampMs) -> TimestampMs {
        let shortest_flush_ms = self.shortest_flush_ms.lock().unwrap_or(i64::MAX);
        TimestampMs(now.0.saturating_add(shortest_flush_ms.max(1)))
    }
}
