//! Runs retention on a log, whatever has triggered it. Implements manager.md 5.1, 5.2, 5.8.
//!
//! 1. The cleaner is kept away from the log. The [`Trigger`] says how.
//! 2. `log/remove/verdict.rs` says which of the oldest segments may be deleted, and what holds the rest.
//! 3. `log/remove/delete.rs` deletes them.
//! 4. If a limit is still exceeded, the program gets a warning that names the holder.

use std::sync::Arc;

use super::cleaning::{Cleaning, Work};
use super::context::Context;
use super::limit_warnings::LimitWarnings;
use super::registry::for_each;
use crate::config::LogConfig;
use crate::error::Result;
use crate::log::{Deleted, Log, Removal};
use crate::types::{Offset, TimestampMs, TopicPartition};

/// Whether a retention pass changes the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// Expired segments are deleted.
    Apply,
    /// They are only counted.
    DryRun,
}

/// What retention did to a log, or would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retained {
    /// The log.
    pub partition: TopicPartition,
    /// What was deleted.
    pub deleted: Deleted,
    /// The log start offset afterwards.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
}

/// Why retention runs on a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    /// A pass over all logs. It skips a log that is being cleaned or is paused.
    Periodic(Pass),
    /// The log has rolled or is closing. It is skipped likewise.
    Roll,
    /// Another segment would take the log beyond its bound, and appends wait. A cleaner pass is aborted.
    Urgent,
    /// The caller has named the log, so even its suspended limits apply. A cleaner pass is aborted, and a pause is ignored.
    Named(Pass),
}

#[derive(Debug)]
pub(super) struct Retention {
    context: Arc<Context>,
    cleaning: Arc<Cleaning>,
    limit_warnings: Arc<LimitWarnings>,
}

impl Retention {
    pub(super) fn new(
        context: &Arc<Context>,
        cleaning: &Arc<Cleaning>,
        limit_warnings: &Arc<LimitWarnings>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: Arc::clone(context),
            cleaning: Arc::clone(cleaning),
            limit_warnings: Arc::clone(limit_warnings),
        })
    }

    /// As [`Self::run`] for each of `logs`. Returns the first failure after trying all. A log that is deleted meanwhile is not a failure.
    pub(super) fn run_each(&self, logs: Vec<Arc<Log>>, trigger: Trigger) -> Result<Vec<Retained>> {
        let mut retained = Vec::new();
        for_each(logs, |log| {
            self.context.check_open()?;
            retained.extend(self.run(log, trigger)?);
            Ok(())
        })?;
        Ok(retained)
    }

    /// Deletes what the log's limits allow. Returns `None` if the log was skipped.
    pub(super) fn run(&self, log: &Log, trigger: Trigger) -> Result<Option<Retained>> {
        let partition = log.partition();
        let config = log.config().in_background();
        let removal = match config.file_delete_delay_ms {
            0 => Removal::Now,
            _ => Removal::Delayed,
        };
        let retained = match trigger {
            Trigger::Periodic(pass) => match self.cleaning.begin(partition)? {
                Some(_work) => self.retain(log, &config, pass, removal)?,
                None => return Ok(None),
            },
            Trigger::Roll => match self.cleaning.begin_if_free(partition) {
                Some(work) => self.retain_now(log, &work)?,
                None => return Ok(None),
            },
            Trigger::Urgent => {
                // A cleaner pass is aborted only if there is something to delete.
                let verdict = log.expired_under(&config)?;
                if verdict.segments == 0 {
                    self.limit_warnings.check_limits(log, &verdict);
                    return Ok(None);
                }
                let Some(work) = self.cleaning.begin_urgently(partition) else {
                    self.limit_warnings.check_paused(log);
                    return Ok(None);
                };
                self.retain_now(log, &work)?
            }
            Trigger::Named(pass) => {
                let _paused = self.cleaning.hold(partition)?;
                self.retain(log, &log.config(), pass, removal)?
            }
        };
        Ok(Some(retained))
    }

    /// Runs retention for a caller that has taken the log, and needs the space without `file.delete.delay.ms`.
    pub(super) fn retain_now(&self, log: &Log, _: &Work<'_>) -> Result<Retained> {
        let config = log.config().in_background();
        let retained = self.retain(log, &config, Pass::Apply, Removal::Now)?;
        // The files that other calls have deleted count against a limit too.
        log.remove_due(TimestampMs(i64::MAX))?;
        Ok(retained)
    }

    /// Acts on the verdict under the limits of `config`. The caller keeps the cleaner away.
    fn retain(
        &self,
        log: &Log,
        config: &LogConfig,
        pass: Pass,
        removal: Removal,
    ) -> Result<Retained> {
        let truncations = log.truncation_count();
        let verdict = log.expired_under(config)?;
        let mut retained = Retained {
            partition: log.partition().clone(),
            deleted: Deleted {
                segments: verdict.segments,
                bytes: verdict.bytes,
            },
            log_start: verdict.log_start,
            log_end: log.end_offset(),
        };
        if pass == Pass::DryRun {
            return Ok(retained);
        }
        log.check_changeable()?;
        if verdict.segments > 0 {
            log.warn_of_unconsumed(verdict.log_start, "retention.bytes");
            retained.deleted = log.delete_below(verdict.end, truncations, removal)?;
            retained.log_start = log.start_offset();
            // If the log was uncleanable, the corrupt segment may be gone now, so the cleaner may try again.
            self.cleaning.segments_deleted(log.partition());
        }
        log.tidy_if_full()?;
        log.end_retention();
        self.limit_warnings.check_limits(log, &verdict);
        Ok(retained)
    }
}
