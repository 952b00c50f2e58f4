//! Retention, truncation and delete-records. Implements manager.md 5.1, 5.2, 5.8, 2.2.
//!
//! A retention pass has these steps. The log's side is in `log/remove`.
//!
//! 1. The manager visits each managed log that is not compacted, and pauses its cleaning. It skips a log that is being cleaned. The
//!    cleaner runs the following steps for compacted logs.
//! 2. `Remover::expired` counts the oldest segments that are below the log start offset, beyond `retention.bytes`, or older than
//!    `retention.ms`. It stops at the high watermark. By age it also stops at the slowest group in `klog.retention.groups`.
//! 3. If that includes the active segment, the log rolls. The log start offset rises, which hides the records.
//! 4. After step 3 for all logs, the manager writes each directory's checkpoint once, so that power loss cannot bring the records
//!    back.
//! 5. The files are renamed to `.deleted` and leave the segment list. They are removed after `file.delete.delay.ms`.
//!
//! Steps 3 and 5 each hold the flush lock and the append lock; step 4 holds neither. On a full disk, and in an
//! appending thread, segments are instead removed directly, oldest first.
//!
//! A log is *managed* if the passes over all logs include it. Its cleaning is excluded either by *work*, which takes the log as a cleaner
//! pass does, or by a *pause*.

mod full_disk;
mod truncate;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;

use super::LowerParts;
use super::cleaning::{Cleaning, Paused, Work};
use super::context::Context;
use super::dirs::Dirs;
use super::groups::Groups;
use super::limit_warnings::LimitWarnings;
use super::registry::{Registry, for_each};
use crate::config::LogConfig;
use crate::error::Result;
use crate::log::{Deleted, Log, Urgency};
use crate::types::{Offset, TimestampMs, TopicPartition};

pub(super) use truncate::PartialBatch;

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

/// Keeps the cleaner away from a log. The two kinds differ for an append that needs retention: it waits for work to end, but not for a
/// pause.
#[expect(dead_code, reason = "the guards are only dropped")]
enum CleanerGuard<'a> {
    Work(Work<'a>),
    Pause(Paused<'a>),
}

pub(super) struct Retention {
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    limit_warnings: Arc<LimitWarnings>,
    groups: Arc<Groups>,
}

impl Retention {
    pub(super) fn new(lower: &LowerParts, groups: &Arc<Groups>) -> Self {
        Self {
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            limit_warnings: Arc::clone(&lower.limit_warnings),
            groups: Arc::clone(groups),
        }
    }

    /// One pass over the managed logs that are not compacted. Returns the first failure after trying all logs.
    pub(super) fn retain_all(&self, pass: Pass) -> Result<Vec<Retained>> {
        self.context.check_open()?;
        if pass == Pass::Apply {
            self.context.check_owned()?;
        }
        self.retain_in_background(&self.registry.logs(), pass, |log| {
            let config = log.config();
            let (partition, is_prompt) = (log.partition(), config.rules.has_prompt_upkeep);
            // The cleaner runs the retention of compacted logs. A long pass over another log would delay that, so a log with prompt upkeep
            // and `delete` in its policy is handled here too.
            let is_left_to_cleaner =
                config.cleanup_policy.compact && !(is_prompt && config.cleanup_policy.delete);
            if !config.deletion.is_managed || is_left_to_cleaner {
                return Ok(None);
            }
            // The policy may change to `compact` meanwhile, so the cleaner is excluded. A busy log waits for the next pass.
            if is_prompt {
                return Ok(self.cleaning.begin(partition)?.map(CleanerGuard::Work));
            }
            Ok(self.cleaning.try_hold(partition)?.map(CleanerGuard::Pause))
        })
    }

    /// One pass over logs with the rule `retains_on_roll`, whose retention runs after each roll. Their files are removed at once, without
    /// `file.delete.delay.ms`.
    pub(super) fn retain_promptly(&self, logs: &[Arc<Log>]) -> Result<()> {
        let retained = self.retain_in_background(logs, Pass::Apply, |log| {
            self.cleaning.begin(log.partition())
        });
        let remove_files = |log: &Arc<Log>| log.remove_due(TimestampMs(i64::MAX)).map(drop);
        retained.and(for_each(logs.iter().cloned(), remove_files))
    }

    /// One pass over those of `logs` for which `admit` returns a guard against the cleaner. Returns the first failure after
    /// trying all. A log that is deleted meanwhile is not a failure.
    pub(super) fn retain_in_background<'a, G>(
        &self,
        logs: &'a [Arc<Log>],
        pass: Pass,
        admit: impl Fn(&'a Log) -> Result<Option<G>>,
    ) -> Result<Vec<Retained>> {
        let outcomes = self.retain_each(logs, pass, |log| {
            let with_config = |guard| (Arc::new(log.config().in_background()), guard);
            admit(log).map(|guard| guard.map(with_config))
        });
        outcomes
            .into_iter()
            .filter(|(log, outcome)| outcome.is_ok() || !log.is_deleted())
            .map(|(_, outcome)| outcome)
            .collect()
    }

    /// Applies the limits of each log, whether it is managed or not. Aborts a cleaner pass on it. Returns the outcomes in the
    /// order of `logs`.
    pub(super) fn retain_named(&self, logs: &[Arc<Log>], pass: Pass) -> Vec<Result<Retained>> {
        let outcomes = self.retain_each(logs, pass, |log| {
            let paused = self.cleaning.hold(log.partition())?;
            Ok(Some((log.config(), paused)))
        });
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }

    /// Runs retention on `logs`, and returns the outcomes in their order. For each log, `admit` returns the configuration with the limits
    /// to apply and a guard against the cleaner, or `None` to skip the log.
    ///
    /// It first raises all log start offsets and then deletes the segments, so that one checkpoint per directory covers them.
    fn retain_each<'a, G>(
        &self,
        logs: &'a [Arc<Log>],
        pass: Pass,
        admit: impl Fn(&'a Log) -> Result<Option<(Arc<LogConfig>, G)>>,
    ) -> Vec<(&'a Log, Result<Retained>)> {
        let checkpointed = RefCell::new(Vec::new());
        let (mut outcomes, mut raised) = (Vec::new(), Vec::new());
        for (index, log) in logs.iter().enumerate() {
            let log = &**log;
            let outcome = match self.context.check_open().and_then(|()| admit(log)) {
                Ok(None) => continue,
                Ok(Some((config, _guard))) if pass == Pass::DryRun => preview(log, &config),
                Ok(Some((config, guard))) => {
                    // Steps 2 and 3. `Ok(true)` means that segments have expired.
                    let begun = log.spilling(|| log.begin_retention_under(&config));
                    if matches!(begun, Ok(true)) {
                        raised.push((index, log, config, guard));
                        continue;
                    }
                    // Nothing has expired, or the log has failed. It gets its own `checkpointed` list: a checkpoint that it writes now
                    // would lack the start offsets that are raised later in this loop.
                    self.finish(log, &config, begun, &RefCell::default())
                }
                Err(e) => Err(e),
            };
            outcomes.push((index, log, outcome));
        }
        for (index, log, config, _guard) in raised {
            let outcome = self.finish(log, &config, Ok(true), &checkpointed);
            outcomes.push((index, log, outcome));
        }
        outcomes.sort_by_key(|(index, ..)| *index);
        let without_index = |(_, log, outcome)| (log, outcome);
        outcomes.into_iter().map(without_index).collect()
    }

    /// Steps 4 and 5 for one log: stores its start offset, and deletes the segments below it. On a full disk, frees space and starts again
    /// at step 2.
    ///
    /// `begun` is the result of steps 2 and 3: whether any segment has expired. `checkpointed` lists the directories whose checkpoint this
    /// pass has already written.
    fn finish<'s>(
        &'s self,
        log: &Log,
        config: &LogConfig,
        begun: Result<bool>,
        checkpointed: &RefCell<Vec<&'s Path>>,
    ) -> Result<Retained> {
        let begun = Cell::new(Some(begun));
        let deleted = self.retain_freeing_space(log, config, || {
            let first_attempt = begun.take();
            let is_retry = first_attempt.is_none();
            if !first_attempt.unwrap_or_else(|| log.begin_retention_under(config))? {
                return Ok(Deleted::default());
            }
            // A power failure may undo the renames, so the log start offset is stored first.
            if let Some(dir) = self.dirs.of(log)
                && (is_retry || !checkpointed.borrow().contains(&dir.path()))
            {
                self.dirs.checkpoint(dir, Urgency::Now)?;
                checkpointed.borrow_mut().push(dir.path());
            }
            log.delete_below_start()
        });
        log.end_retention();
        let deleted = deleted?;
        if deleted.segments > 0 {
            // If the log was uncleanable, the corrupt segment may be gone now, so the cleaner may try again.
            self.cleaning.segments_deleted(log.partition());
        }
        self.limit_warnings.check_limits(log);
        Ok(retained(log, deleted, log.start_offset()))
    }
}

/// What retention would do to the log under the limits of `config`.
fn preview(log: &Log, config: &LogConfig) -> Result<Retained> {
    let expired = log.expired_under(config)?;
    let deleted = Deleted {
        segments: expired.segments,
        bytes: expired.bytes,
    };
    Ok(retained(log, deleted, expired.log_start))
}

fn retained(log: &Log, deleted: Deleted, log_start: Offset) -> Retained {
    Retained {
        partition: log.partition().clone(),
        deleted,
        log_start,
        log_end: log.end_offset(),
    }
}
