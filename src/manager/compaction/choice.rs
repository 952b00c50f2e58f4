//! Chooses the next log to clean.
//!
//! Examining every log before every pass costs quadratic time. The dirty logs are therefore ranked once for several passes,
//! and each is examined again when its turn comes. With fewer than 32 logs every pass has a new ranking, as in Kafka.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{CleanOptions, CleanedLog, Compaction, Persist};
use crate::cleaner::examine::{Active, Examined};
use crate::error::Result;
use crate::log::Log;
use crate::manager::cleaning::Work;
use crate::manager::dirs::LogDir;
use crate::types::{TimestampMs, TopicPartition};

/// A ranking is used for one pass per this many logs. With 160 logs, for example, it is used for up to 10 passes.
const LOGS_PER_PASS: usize = 16;

/// The logs to clean before all are examined again.
#[derive(Default)]
pub(super) struct Ranking {
    /// The filthiest is last.
    next: Vec<TopicPartition>,
    /// When the ranking is too old to use, in monotonic time.
    expires_ms: i64,
}

impl Ranking {
    fn is_exhausted(&self, now: TimestampMs) -> bool {
        self.next.is_empty() || now.0 >= self.expires_ms
    }

    fn pop(&mut self, now: TimestampMs) -> Option<TopicPartition> {
        if self.is_exhausted(now) {
            return None;
        }
        self.next.pop()
    }
}

impl Compaction {
    /// Cleans the next log of the ranking that is still dirty enough, or else ranks all logs again and cleans the filthiest. Never chooses
    /// a log in `skipped`. Returns `None` if no log is dirty enough.
    pub(crate) fn clean_filthiest(
        &self,
        options: &CleanOptions<'_>,
        skipped: &BTreeSet<TopicPartition>,
    ) -> Result<Option<CleanedLog>> {
        self.check_allowed(options)?;
        let now = self.context.clock().monotonic();
        let next = || self.ranking.lock().pop(now);
        while let Some(partition) = next() {
            if let Ok(log) = self.registry.log(&partition)
                && let Some(pass) = self.clean_if_dirty(&log, options, skipped)
            {
                return Ok(Some(pass));
            }
        }
        let logs = self.registry.logs();
        let (mut dirty, mut max_ratio) = (Vec::new(), 0.0_f64);
        for log in &logs {
            match self.examine_for_choice(log, options, skipped) {
                Ok(Some((_work, examined))) => {
                    let ratio = examined.cleanable.ratio();
                    max_ratio = max_ratio.max(ratio);
                    dirty.extend(is_dirty_enough(log, &examined, options).then_some((log, ratio)));
                }
                Ok(None) => {}
                Err(e) => return Ok(Some(CleanedLog::new(log.partition(), Err(e)))),
            }
        }
        let now = self.context.clock().monotonic();
        self.last_runs.lock().record_choice(max_ratio, now);
        dirty.sort_by(|a, b| b.1.total_cmp(&a.1));
        let mut ranked = dirty.iter().map(|(log, _)| *log);
        let backoff_ms = self.topics.config().broker.cleaner.backoff_ms;
        // The first log is cleaned below. The next ones are kept for later calls.
        let following = ranked.clone().take(logs.len() / LOGS_PER_PASS).skip(1);
        *self.ranking.lock() = Ranking {
            next: following.rev().map(|log| log.partition().clone()).collect(),
            expires_ms: now.0.saturating_add(backoff_ms),
        };
        // Another thread may have taken a log meanwhile.
        let pass = ranked.find_map(|log| self.clean_if_dirty(log, options, skipped));
        if pass.is_none() {
            self.context.check_open()?;
            self.flush_checkpoints(options)?;
        }
        Ok(pass)
    }

    /// Whether the next choice examines all logs.
    pub(super) fn needs_new_ranking(&self) -> bool {
        let now = self.context.clock().monotonic();
        self.ranking.lock().is_exhausted(now)
    }

    /// Runs a pass over a log. Returns `None` if the cleaner may not choose it, or it is not dirty enough.
    pub(super) fn clean_if_dirty(
        &self,
        log: &Arc<Log>,
        options: &CleanOptions<'_>,
        skipped: &BTreeSet<TopicPartition>,
    ) -> Option<CleanedLog> {
        let outcome = match self.examine_for_choice(log, options, skipped).transpose()? {
            Ok((_, examined)) if !is_dirty_enough(log, &examined, options) => return None,
            Ok((work, examined)) => self.run_pass(log, work, examined, options, Persist::Buffered),
            Err(e) => Err(e),
        };
        Some(CleanedLog::new(log.partition(), outcome))
    }

    /// Whether the cleaner may work on a log without being given its name. `deletion.policy` is `Some` while klog has suspended the log's
    /// cleanup policy.
    pub(super) fn may_choose(&self, log: &Log) -> bool {
        let config = log.config();
        config.cleanup_policy.compact
            && config.deletion.policy.is_none()
            && config.deletion.is_managed
            && !self.cleaning.is_uncleanable(log.partition())
            && self.dirs.of(log).is_some_and(LogDir::is_online)
    }

    /// Takes a log for cleaning and examines it. Returns `None` if the cleaner may not choose it now.
    fn examine_for_choice<'a>(
        &'a self,
        log: &'a Log,
        options: &CleanOptions<'_>,
        skipped: &BTreeSet<TopicPartition>,
    ) -> Result<Option<(Work<'a>, Examined)>> {
        let partition = log.partition();
        if !self.may_choose(log) || skipped.contains(partition) {
            return Ok(None);
        }
        let examine = |work| {
            let examined = self.examine(log, self.dirs.cleaner_offset(log)?, Active::AsItIs)?;
            self.repair_checkpoint(log, &examined, options, Persist::Buffered)?;
            Ok((work, examined))
        };
        let work = self.cleaning.begin(partition)?;
        if work.is_some() && log.is_deleted() {
            return Ok(None);
        }
        let examined = work.map(examine).transpose();
        examined.inspect_err(|e| self.cleaning.record_failure(partition, e))
    }
}

fn is_dirty_enough(log: &Log, examined: &Examined, options: &CleanOptions<'_>) -> bool {
    let own = || log.config().min_cleanable_dirty_ratio;
    let min_ratio = options.min_dirty_ratio.unwrap_or_else(own);
    examined.cleanable.is_candidate(min_ratio)
}
