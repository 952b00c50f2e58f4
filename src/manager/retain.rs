//! Retention over the logs of a manager. Implements manager.md 5.1, 5.2, 5.8, 2.2.

use std::sync::Arc;

use super::Manager;
use super::unattended::Upkeep;
use crate::config::LogConfig;
use crate::error::Result;
use crate::log::{Deleted, Log};
use crate::types::{Offset, TopicPartition};

/// Whether a pass of retention is for real.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// What has expired goes.
    Apply,
    /// It is only counted.
    DryRun,
}

/// What retention did to a log, or would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retained {
    /// Which log.
    pub partition: TopicPartition,
    /// What went of it.
    pub deleted: Deleted,
    /// Where it starts.
    pub log_start: Offset,
    /// Where it ends.
    pub log_end: Offset,
}

impl Manager {
    /// Whether passes of retention and cleaning over all logs include this one: klog created it, its topic has stored
    /// overrides or was passed a configuration, or all topics are managed. A tiered log is never managed.
    #[must_use]
    pub fn is_managed(&self, log: &Log) -> bool {
        log.config().rules.is_managed
    }

    /// One pass of retention: the task `kafka-log-retention`. Logs that are compacted are left to the cleaner, unmanaged ones
    /// left alone. Returns the first failure after trying all logs.
    pub fn retain_all(&self, pass: Pass) -> Result<Vec<Retained>> {
        self.check_open()?;
        if pass == Pass::Apply {
            self.check_owned()?;
            self.unattended.note(Upkeep::Retention);
        }
        let mut done = Vec::new();
        self.for_each_log(|log| {
            if self.is_managed(log) && !log.config().cleanup_policy.compact {
                // The policy may change meanwhile: then the cleaner waits.
                let retained =
                    self.if_not_cleaned(log.partition(), || self.retain_now(log, pass))?;
                done.extend(retained);
            }
            Ok(())
        })?;
        Ok(done)
    }

    /// Retention of one log, whether managed or not: by its policy, records go by log start, size and time, or by log start
    /// alone.
    pub fn retain(&self, log: &Arc<Log>, pass: Pass) -> Result<Retained> {
        self.check_open()?;
        self.warn_about_built_in_age(log);
        self.without_cleaning(log.partition(), || {
            self.retain_under(log, &log.config(), pass)
        })
    }

    /// Retention of a log that the caller did not name. The caller keeps the cleaner away.
    pub(super) fn retain_now(&self, log: &Arc<Log>, pass: Pass) -> Result<Retained> {
        self.retain_under(log, &log.config().in_background(), pass)
    }

    fn retain_under(&self, log: &Arc<Log>, config: &LogConfig, pass: Pass) -> Result<Retained> {
        self.check_open()?;
        let retained = |deleted, log_start| Retained {
            partition: log.partition().clone(),
            deleted,
            log_start,
            log_end: log.end_offset(),
        };
        if pass == Pass::DryRun {
            let expired = log.expired_under(config)?;
            let deleted = Deleted {
                segments: expired.segments,
                bytes: expired.bytes,
            };
            return Ok(retained(deleted, expired.log_start));
        }
        self.unattended.note(Upkeep::Retention);
        let deleted = self.delete_expired(log, config);
        log.end_retention();
        Ok(retained(deleted?, log.start_offset()))
    }
}
