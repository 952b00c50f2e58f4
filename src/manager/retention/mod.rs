//! Retention, truncation and delete-records. Implements manager.md 5.1, 5.2, 5.8, 2.2.
//!
//! This file holds the manager's whole side of a retention pass. It visits each log and pauses its cleaning. The log raises
//! its start offset, the directory checkpoints that offset, and only then does the log delete the segments below it.

mod full_disk;
mod truncate;

use std::sync::Arc;

use super::LowerParts;
use super::cleaning::Cleaning;
use super::context::Context;
use super::dirs::Dirs;
use super::groups::Groups;
use super::registry::{Registry, for_each};
use super::unattended::{Unattended, Upkeep};
use crate::config::LogConfig;
use crate::error::Result;
use crate::log::{Deleted, Log, Urgency};
use crate::types::{Offset, TopicPartition};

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
    /// Which log.
    pub partition: TopicPartition,
    /// What was deleted.
    pub deleted: Deleted,
    /// Where it starts.
    pub log_start: Offset,
    /// Where it ends.
    pub log_end: Offset,
}

pub(super) struct Retention {
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    unattended: Arc<Unattended>,
    groups: Arc<Groups>,
}

impl Retention {
    pub(super) fn new(lower: &LowerParts, groups: &Arc<Groups>) -> Self {
        Self {
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            unattended: Arc::clone(&lower.unattended),
            groups: Arc::clone(groups),
        }
    }

    /// One pass over the managed logs that are not compacted. Returns the first failure after trying all logs.
    pub(super) fn retain_all(&self, pass: Pass) -> Result<Vec<Retained>> {
        self.context.check_open()?;
        if pass == Pass::Apply {
            self.context.check_owned()?;
            self.unattended.note(Upkeep::Retention);
        }
        let mut done = Vec::new();
        for_each(self.registry.logs(), |log| {
            if log.config().rules.is_managed && !log.config().cleanup_policy.compact {
                // The policy may change to `compact` meanwhile, so the cleaner is paused. A busy log waits for the next pass.
                if let Some(_paused) = self.cleaning.try_hold(log.partition())? {
                    done.push(self.retain(log, &log.config().in_background(), pass)?);
                }
            }
            Ok(())
        })?;
        Ok(done)
    }

    /// Applies the retention limits of `config` to one log. The caller excludes the cleaner.
    pub(super) fn retain(&self, log: &Log, config: &LogConfig, pass: Pass) -> Result<Retained> {
        self.context.check_open()?;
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
        let deleted = self.retain_freeing_space(log, config, || self.delete_expired(log, config));
        log.end_retention();
        Ok(retained(deleted?, log.start_offset()))
    }

    /// Deletes the expired segments. On a full disk the caller frees space and calls this again.
    fn delete_expired(&self, log: &Log, config: &LogConfig) -> Result<Deleted> {
        if !log.begin_retention_under(config)? {
            return Ok(Deleted::default());
        }
        // A power failure may undo the renames, so the log start offset is stored first.
        if let Some(dir) = self.dirs.of(log) {
            self.dirs.checkpoint(dir, Urgency::Now)?;
        }
        log.delete_below_start()
    }
}
