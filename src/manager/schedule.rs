//! The periodic tasks, under Kafka's names, and when each is due. Implements manager.md 4.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use crate::config::BrokerConfig;
use crate::io::sync::Mutex;
use crate::types::TimestampMs;

/// A periodic task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Task {
    /// `kafka-log-retention`.
    Retention,
    /// `kafka-log-flusher`.
    Flusher,
    /// `kafka-recovery-point-checkpoint` and `kafka-log-start-offset-checkpoint`: klog writes both at once.
    Checkpoint,
    /// `kafka-delete-logs`.
    DeleteLogs,
    /// `delete-file`.
    DeleteFiles,
    /// `PeriodicProducerExpirationCheck`.
    ProducerExpiry,
    /// `highwatermark-checkpoint`.
    HighWatermarks,
    /// `kafka-log-cleaner`: compaction, and retention of the logs that are compacted.
    Cleaner,
}

impl Task {
    const ALL: [Self; 8] = [
        Self::Retention,
        Self::Flusher,
        Self::Checkpoint,
        Self::DeleteLogs,
        Self::DeleteFiles,
        Self::ProducerExpiry,
        Self::HighWatermarks,
        Self::Cleaner,
    ];

    /// Kafka's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Retention => "kafka-log-retention",
            Self::Flusher => "kafka-log-flusher",
            Self::Checkpoint => "kafka-recovery-point-checkpoint",
            Self::DeleteLogs => "kafka-delete-logs",
            Self::DeleteFiles => "delete-file",
            Self::ProducerExpiry => "PeriodicProducerExpirationCheck",
            Self::HighWatermarks => "highwatermark-checkpoint",
            Self::Cleaner => "kafka-log-cleaner",
        }
    }

    /// The delay before its first run and, if it repeats, its period.
    fn times_ms(self, broker: &BrokerConfig) -> (i64, Option<i64>) {
        let delay = broker.initial_task_delay_ms;
        let positive = |period: i64| Some(period).filter(|&period| period > 0);
        match self {
            Self::Retention => (delay, positive(broker.retention_check_interval_ms)),
            Self::Flusher => (delay, positive(broker.flush_scheduler_interval_ms)),
            Self::Checkpoint => {
                let shorter = broker
                    .flush_offset_checkpoint_interval_ms
                    .min(broker.flush_start_offset_checkpoint_interval_ms);
                (delay, positive(shorter))
            }
            // These two tasks reschedule themselves each time they run. The period only keeps them in the schedule.
            Self::DeleteLogs => (delay, Some(1)),
            Self::DeleteFiles => (0, Some(1)),
            Self::ProducerExpiry => {
                let period = broker.producer_id_expiration_check_interval_ms;
                (period, positive(period))
            }
            Self::HighWatermarks => {
                let period = broker.replica_high_watermark_checkpoint_interval_ms;
                (period, positive(period))
            }
            Self::Cleaner => (0, Some(broker.cleaner.backoff_ms.max(1))),
        }
    }
}

/// When each task is due, in monotonic time.
pub(super) struct Schedule {
    started: TimestampMs,
    entries: Mutex<Vec<Entry>>,
    /// How often the checkpoint task has run.
    checkpoints: AtomicI64,
}

struct Entry {
    task: Task,
    due: TimestampMs,
    period_ms: Option<i64>,
}

impl Schedule {
    /// The schedule of a manager that starts at `now`.
    pub(super) fn new(broker: &BrokerConfig, now: TimestampMs) -> Self {
        let entry = |task: Task| {
            let (delay_ms, period_ms) = task.times_ms(broker);
            Entry {
                task,
                due: later(now, delay_ms),
                period_ms,
            }
        };
        let is_on = |task: &Task| *task != Task::Cleaner || broker.cleaner.enable;
        let entries = Task::ALL.into_iter().filter(is_on).map(entry);
        Self {
            started: now,
            entries: Mutex::new(entries.collect()),
            checkpoints: AtomicI64::new(0),
        }
    }

    /// The first time after `now` that is a multiple of `period_ms` from the start. A task that is scheduled for such a time shares its
    /// wake-up with the periodic tasks.
    pub(super) fn next_multiple(&self, now: TimestampMs, period_ms: i64) -> TimestampMs {
        let passed_ms = now.0.saturating_sub(self.started.0).rem_euclid(period_ms);
        later(now, period_ms - passed_ms)
    }

    /// Returns a task that is due, and schedules it again one period later. Missed periods are skipped.
    pub(super) fn take_due(&self, now: TimestampMs) -> Option<Task> {
        let mut entries = self.entries.lock();
        let (at, entry) = entries
            .iter_mut()
            .enumerate()
            .filter(|(_, entry)| entry.due <= now)
            .min_by_key(|(_, entry)| entry.due)?;
        let task = entry.task;
        let next = entry.period_ms.map(|period_ms| {
            let on_time = later(entry.due, period_ms);
            later(if on_time > now { entry.due } else { now }, period_ms)
        });
        match next.filter(|&next| next > now) {
            Some(next) => entry.due = next,
            // The task runs only once, or its next time is beyond the range of the clock.
            None => drop(entries.remove(at)),
        }
        Some(task)
    }

    pub(super) fn reschedule(&self, task: Task, due: TimestampMs) {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.iter_mut().find(|entry| entry.task == task) {
            entry.due = due;
        }
    }

    /// Makes a task due at `due`, unless it is due earlier.
    pub(super) fn bring_forward(&self, task: Task, due: TimestampMs) {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.iter_mut().find(|entry| entry.task == task) {
            entry.due = entry.due.min(due);
        }
    }

    /// Counts a checkpoint, and returns how many came before it.
    pub(super) fn count_checkpoint(&self) -> i64 {
        self.checkpoints.fetch_add(1, Relaxed)
    }

    pub(super) fn cancel(&self, task: Task) {
        self.entries.lock().retain(|entry| entry.task != task);
    }

    pub(super) fn next_due(&self) -> Option<TimestampMs> {
        self.entries.lock().iter().map(|entry| entry.due).min()
    }
}

pub(super) fn later(time: TimestampMs, ms: i64) -> TimestampMs {
    TimestampMs(time.0.saturating_add(ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConfigSet;

    fn schedule(keys: &[(&str, &str)]) -> Schedule {
        let mut set = ConfigSet::broker();
        for (key, value) in keys {
            set.set(key, value).unwrap();
        }
        Schedule::new(&set.resolve().unwrap().broker, TimestampMs(1000))
    }

    fn due(schedule: &mut Schedule, now: i64) -> Vec<&'static str> {
        let mut names = Vec::new();
        while let Some(task) = schedule.take_due(TimestampMs(now)) {
            if !matches!(task, Task::DeleteFiles | Task::DeleteLogs | Task::Cleaner) {
                names.push(task.name());
            }
        }
        names
    }

    #[test]
    fn manager_md_4_first_delays_and_periods_are_kafkas() {
        let mut s = schedule(&[]);
        assert_eq!(due(&mut s, 5999), [""; 0]);
        assert_eq!(due(&mut s, 6000), ["highwatermark-checkpoint"]);
        assert_eq!(due(&mut s, 30_999), ["highwatermark-checkpoint"]);
        let mut at_30_s = due(&mut s, 31_000);
        at_30_s.sort_unstable();
        assert_eq!(
            at_30_s,
            [
                "kafka-log-flusher",
                "kafka-log-retention",
                "kafka-recovery-point-checkpoint"
            ]
        );
        assert!(!due(&mut s, 330_999).contains(&"kafka-log-retention"));
        assert!(due(&mut s, 331_000).contains(&"kafka-log-retention"));
        assert!(due(&mut s, 601_000).contains(&"PeriodicProducerExpirationCheck"));
    }

    #[test]
    fn the_cleaner_comes_at_once_and_after_its_backoff_if_it_is_on() {
        let cleans = |s: &mut Schedule, now| {
            let mut tasks = Vec::new();
            while let Some(task) = s.take_due(TimestampMs(now)) {
                tasks.push(task);
            }
            tasks.contains(&Task::Cleaner)
        };
        let mut on = schedule(&[]);
        assert_eq!(
            [1000, 15_999, 16_000].map(|now| cleans(&mut on, now)),
            [true, false, true]
        );
        let mut off = schedule(&[("log.cleaner.enable", "false")]);
        assert!(!cleans(&mut off, 100_000));
    }

    #[test]
    fn periods_that_were_missed_are_not_made_up_for() {
        let mut s = schedule(&[("log.retention.check.interval.ms", "100")]);
        let _ = due(&mut s, 31_000);
        let names = due(&mut s, 10_000_000);
        let count = names
            .iter()
            .filter(|name| **name == "kafka-log-retention")
            .count();
        assert_eq!(count, 1);
    }

    #[test]
    fn a_period_of_0_is_once_and_a_delay_without_end_does_not_overflow() {
        let mut s = schedule(&[
            ("log.flush.offset.checkpoint.interval.ms", "0"),
            ("log.flush.start.offset.checkpoint.interval.ms", "0"),
            ("log.initial.task.delay.ms", "9223372036854775807"),
        ]);
        assert_eq!(
            due(&mut s, i64::MAX - 1).len(),
            2,
            "those with delays of their own"
        );
        assert!(due(&mut s, i64::MAX).contains(&"kafka-recovery-point-checkpoint"));
    }
}
