//! The calls from a log up to its manager: consumer positions, hooks into appends, and a read-only log's directories.
//!
//! A *position* is a consumer group's committed offset in this log. The groups in `klog.retention.groups` *hold* records: retention by age
//! keeps what they have not consumed.
//!
//! A store can set a strict maximum age for a topic (`has_strict_max_age`). Retention by age then deletes unconsumed records too. Only a
//! *dead job* delays that: a record of a work queue whose processing has failed for good, and of which there is no dead letter (a copy in
//! another topic) yet.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use once_cell::race::OnceBox;

use super::space::{Need, Refused};
use super::tombstones::Removals;
use crate::config::LogConfig;
use crate::error::{Error, Result};
use crate::format::commit_identity::LogIdentity;
use crate::io::sync::Mutex;
use crate::io::{Rank, Request};
use crate::log::{Event, EventKind, Log, LogPlace, Stored, identity};
use crate::types::{Offset, TimestampMs};

/// The committed positions of consumer groups. The caller must hold no lock of a log.
pub(crate) trait Consumers: Debug + Send + Sync {
    /// Durably lowers the positions that are beyond the log end, or whose records were replaced.
    fn rewind_to_end(&self, log: &Log) -> Result<()>;

    /// A group's position, which power loss may still lower.
    fn position(&self, log: &Log, group: &str) -> Result<Option<Offset>>;

    /// A group's position, made durable first.
    fn durable_position(&self, log: &Log, group: &str) -> Result<Option<Offset>>;

    /// The offset of the log's first dead job, if it has one.
    fn first_dead_job(&self, log: &Log) -> Option<Offset>;
}

/// The directories of a read-only manager, which another process owns.
pub(crate) trait OwnerDirs: Debug + Send + Sync {
    /// The log's entries in the checkpoint files of its directory.
    fn stored(&self, log: &Log) -> Result<Stored>;

    /// Whether the manager was opened as a consumer. A cursor at the log end then refreshes the log.
    fn is_consumer(&self) -> bool;

    /// Where the log would be in each log directory, with its entries in the checkpoint files there.
    fn places(&self, log: &Log) -> Result<Vec<(LogPlace, Stored)>>;
}

/// The manager's hooks into appends. They run in the appending thread, with no lock of the log held.
pub(crate) trait LogListener: Debug + Send + Sync {
    /// The first append since the log was loaded is about to start.
    fn before_first_append(&self, log: &Log);

    /// All appends wait for this call. It follows `before_first_append`, and a roll after which the log needs retention at once.
    fn before_appends(&self, log: &Log);

    /// An append has rolled the log.
    fn rolled(&self, log: &Log);

    /// The program has called [`Log::roll`].
    fn rolled_by_program(&self, log: &Log);

    /// A write has failed with `error`. If that is a lack of space, frees some. Returns the rank for the next attempt, or the final error.
    fn free_space(&self, error: Error, need: Need<'_>) -> Result<Rank>;

    /// An append has stored records that are older than `retention.ms`, which is `limit_ms`. Only the first such append calls this.
    fn appended_expired(&self, log: &Log, newest: TimestampMs, limit_ms: i64);
}

/// A log's references to its manager. Each is set at most once, and a log without a manager has none.
#[derive(Debug, Default)]
pub(crate) struct Link {
    listener: OnceLock<Arc<dyn LogListener>>,
    consumers: OnceLock<Arc<dyn Consumers>>,
    /// Whether a position may be beyond the log end, because a crash or a repair shortened the log. The first append rewinds such
    /// positions.
    needs_rewind: AtomicBool,
    /// Whether [`Log::prepare_append`] has work to do: before the first append, and after a roll that needs retention at once.
    needs_preparation: AtomicBool,
    /// One thread holds this while it runs that retention, and the other appends wait for it.
    retention_lock: Mutex<()>,
    /// Set only for a log of a read-only manager.
    owner: OnceLock<Arc<dyn OwnerDirs>>,
    /// Whether the log has reported an append of expired records.
    has_reported_expired: AtomicBool,
    /// Which tombstones compaction has removed (`tombstones.rs`). Allocated at its first use, because most logs never need it.
    removals: OnceBox<Removals>,
    /// The last write that found no space.
    refused: Mutex<Option<Box<Refused>>>,
}

impl Log {
    /// Remembers a write that found no space, so that [`Self::free_space`] can free space for it later.
    pub(crate) fn note_refusal(&self, refused: Refused) {
        *self.link.refused.lock() = Some(Box::new(refused));
    }

    pub(crate) fn last_refusal(&self) -> Refused {
        let refused = self.link.refused.lock();
        refused.as_deref().cloned().unwrap_or_default()
    }

    pub(super) fn removals(&self) -> &Removals {
        self.link.removals.get_or_init(Box::default)
    }

    pub(super) fn tombstone_removals_if_any(&self) -> Option<&Removals> {
        self.link.removals.get()
    }

    /// Warns, once for each log, if even the `newest` record of an append is older than a stated `retention.ms`. A store gives that warning
    /// itself. The caller holds no lock.
    #[inline]
    pub(super) fn report_if_expired(&self, newest: TimestampMs, config: &LogConfig) {
        if let Some(limit_ms) = config.retention_ms
            && newest.is_some()
            && self.now().0.saturating_sub(newest.0) > limit_ms
            && config.stated_retention_ms().is_some()
            && !config.rules.leaves_warnings_to_store
            && !self.link.has_reported_expired.swap(true, Ordering::SeqCst)
        {
            self.notify_listener(|listener| listener.appended_expired(self, newest, limit_ms));
        }
    }

    /// Connects the log to the committed positions of its groups, and makes the next append rewind those that are beyond the log end.
    pub(crate) fn link_consumers(&self, consumers: Arc<dyn Consumers>) {
        self.link.consumers.get_or_init(|| consumers);
        self.link.needs_rewind.store(true, Ordering::SeqCst);
        self.link.needs_preparation.store(true, Ordering::SeqCst);
    }

    /// Whether `consumers` stores the positions of this log.
    pub(crate) fn has_consumers(&self, consumers: &dyn Consumers) -> bool {
        let own = self.link.consumers.get();
        own.is_some_and(|own| std::ptr::addr_eq(Arc::as_ptr(own), consumers))
    }

    /// The identity by which a committed offset recognizes this log's records, or `None` if its directory is offline or gone.
    pub(crate) fn identity(&self) -> Result<Option<Arc<LogIdentity>>> {
        self.local.identity(|| identity::read(&self.local))
    }

    /// Replaces a corrupt writer history with a valid file that records the loss.
    ///
    /// The replacement matters to a consumer in another process, which reads the file again only once it has been replaced. Without it,
    /// that consumer's commits would keep referring to the lost history, and would be ignored.
    pub(crate) fn replace_corrupt_history(&self) -> Result<()> {
        if self
            .identity()?
            .is_some_and(|identity| identity.history.is_lost())
        {
            let _no_append = self.writer.lock();
            self.check_open()?;
            crate::log::writer_history::replace_if_corrupt(&self.local)?;
        }
        Ok(())
    }

    /// Publishes a warning that a group's position is `offset`, below the one that it committed.
    pub(crate) fn report_lowered_position(&self, offset: Offset, text: String) {
        self.local.emit(EventKind::Repaired, |event| Event {
            offset: Some(offset),
            text,
            ..event
        });
    }

    pub(crate) fn link_owner(&self, dirs: Arc<dyn OwnerDirs>) {
        self.link.owner.get_or_init(|| dirs);
    }

    pub(super) fn owner_dirs(&self) -> Option<&dyn OwnerDirs> {
        self.link.owner.get().map(|dirs| &**dirs)
    }

    pub(crate) fn link_listener(&self, listener: Arc<dyn LogListener>) {
        self.link.listener.get_or_init(|| listener);
    }

    /// Calls a hook of the manager. Returns `None` if the log has no manager.
    #[cold]
    pub(super) fn notify_listener<T>(&self, call: impl FnOnce(&dyn LogListener) -> T) -> Option<T> {
        self.link.listener.get().map(|listener| call(&**listener))
    }

    /// Whether [`Self::prepare_append`] may block.
    #[inline]
    pub(super) fn needs_preparation(&self) -> bool {
        self.link.needs_preparation.load(Ordering::SeqCst)
    }

    /// Runs the work that must precede an append: rewinding positions after loading, and urgent retention. The caller holds no lock.
    #[inline]
    pub(super) fn prepare_append(&self) -> Result<()> {
        if self.needs_preparation() {
            self.prepare_first_append()?;
            self.retain_if_urgent();
        }
        Ok(())
    }

    /// Runs the retention for which appends are waiting, or waits for the thread that does. The caller holds no lock of a log.
    pub(crate) fn retain_if_urgent(&self) {
        if self.needs_preparation() && !self.link.needs_rewind.load(Ordering::SeqCst) {
            let _one_at_a_time = self.link.retention_lock.lock();
            if self.needs_preparation() {
                self.notify_listener(|listener| listener.before_appends(self));
                self.link.needs_preparation.store(false, Ordering::SeqCst);
            }
        }
    }

    /// Makes all appends wait for retention if another segment would take the log too far beyond `retention.bytes`. A roll calls this under
    /// the append lock, or other threads would fill the new segment first.
    #[cold]
    pub(crate) fn check_size(&self, config: &LogConfig) {
        if config.rules.retains_on_roll && config.needs_retention_at(self.size_bytes()) {
            self.link.needs_preparation.store(true, Ordering::SeqCst);
        }
    }

    /// Before the first append since the log was loaded, lowers the positions that are beyond the log end. Their groups would otherwise
    /// skip the new records.
    #[cold]
    fn prepare_first_append(&self) -> Result<()> {
        if self.link.needs_rewind.load(Ordering::SeqCst)
            && let Some(consumers) = self.link.consumers.get()
        {
            self.notify_listener(|listener| listener.before_first_append(self));
            while let Err(error) = consumers.rewind_to_end(self) {
                self.retry_if_space_is_freed(error, Need::of(self, Request::of(0)))?;
            }
            self.link.needs_rewind.store(false, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Whether `klog.retention.groups` names groups, and all have durably consumed the records below `offset`.
    pub(crate) fn is_consumed_below(&self, offset: Offset) -> bool {
        self.slowest_group()
            .is_some_and(|(position, _)| position >= offset)
    }

    /// The durable position and the name of the slowest group in `klog.retention.groups`. A missing or unreadable position counts
    /// as the log start offset.
    fn slowest_group(&self) -> Option<(Offset, String)> {
        self.slowest_group_by(Consumers::durable_position)
    }

    /// As [`Self::slowest_group`], but without a sync, so power loss may still lower the position.
    pub(crate) fn holding_group(&self) -> Option<(Offset, String)> {
        self.slowest_group_by(Consumers::position)
    }

    /// Whether committing `offset` releases held records: `group` is in `klog.retention.groups`, and `offset` is beyond both its position
    /// and the log start offset.
    pub(crate) fn advances_hold(&self, group: &str, offset: Offset) -> bool {
        let position = || self.link.consumers.get()?.position(self, group).ok()?;
        self.config()
            .retention_groups
            .iter()
            .any(|held| held == group)
            && offset > position().unwrap_or(Offset::ZERO).max(self.start_offset())
    }

    /// As [`Self::slowest_group`], with `position` as the way to read a group's position.
    fn slowest_group_by(
        &self,
        position: impl Fn(&(dyn Consumers + 'static), &Log, &str) -> Result<Option<Offset>>,
    ) -> Option<(Offset, String)> {
        let consumers = self.link.consumers.get()?;
        let config = self.config();
        let positions = config.retention_groups.iter().map(|group| {
            let position = position(&**consumers, self, group).ok().flatten();
            let position = position.unwrap_or(Offset::ZERO).max(self.start_offset());
            (position, group.clone())
        });
        positions.min()
    }

    /// The offset from which `klog.retention.groups` keeps records. [`Offset::MAX`] if it names no group.
    pub(crate) fn first_unconsumed(&self) -> Offset {
        self.slowest_group()
            .map_or(Offset::MAX, |(position, _)| position)
    }

    /// As [`Self::first_unconsumed`], for retention, which deletes only whole segments. If a group is still in the first segment, no
    /// segment is fully consumed. This then returns the log start offset, without reading the positions of the remaining groups.
    pub(crate) fn consumed_segments_end(&self) -> Offset {
        let Some(consumers) = self.link.consumers.get() else {
            return Offset::MAX;
        };
        let start = self.start_offset();
        let end = self.end_offset();
        let first_segment_end = self
            .segments()
            .from_floor(start)
            .get(1)
            .map_or(end, |second| second.base_offset());
        let mut slowest = Offset::MAX;
        for group in &self.config().retention_groups {
            let position = consumers.durable_position(self, group).ok().flatten();
            slowest = slowest.min(position.unwrap_or(start));
            if slowest < first_segment_end {
                return start;
            }
        }
        slowest
    }

    /// The offset of the first dead job, or [`Offset::MAX`] if there is none. Even with the rule `has_strict_max_age`, retention by age
    /// deletes nothing from this offset on.
    pub(crate) fn first_dead_job(&self) -> Offset {
        let consumers = self.link.consumers.get();
        let first = consumers.and_then(|consumers| consumers.first_dead_job(self));
        first.unwrap_or(Offset::MAX)
    }

    /// Returns a sentence for an error message about the group that holds records, if there is one.
    pub(crate) fn describe_hold(&self) -> Option<String> {
        let (position, group) = self.holding_group()?;
        if position >= self.end_offset() {
            return None;
        }
        Some(format!(
            "klog.retention.groups keeps the records from offset {position} for group {group}"
        ))
    }

    /// Describes the unconsumed records that the slowest group loses if the log start offset rises to `start`. Returns `None` if it loses
    /// none. `key` is the name of the size limit that the text gives as the cause, such as `retention.bytes`.
    pub(crate) fn unconsumed_below(&self, start: Offset, key: &str) -> Option<String> {
        if start <= self.start_offset() {
            return None;
        }
        let (position, group) = self.slowest_group()?;
        if position >= start {
            return None;
        }
        // With `has_strict_max_age`, a size limit never deletes unconsumed records. The cause must then be the maximum age, not `key`.
        let key = if self.config().rules.has_strict_max_age {
            "the maximum age"
        } else {
            key
        };
        Some(format!(
            "{key} deletes offsets {position} to {}, which group {group} has not consumed",
            start.0 - 1
        ))
    }

    /// Adds to a metric the offsets that were just deleted although a group in `klog.retention.groups` had not consumed them. Each call
    /// that may raise the log start offset must pass its `outcome` through here, even a failure. `outcome` is returned unchanged.
    pub(super) fn count_deleted_unread<T>(&self, outcome: T) -> T {
        if let Some(deleted) = self.published.take_passed()
            && let Some(consumers) = self.link.consumers.get()
        {
            let position = |group: &String| consumers.position(self, group).ok().flatten();
            if let Some(slowest) = self.config().retention_groups.iter().map(position).min() {
                // `slowest` is `None` if any group has no readable position, because `None` sorts first. That group has consumed nothing.
                // If all groups are beyond the deleted offsets, the difference below is negative and counts as 0.
                let first = slowest.unwrap_or(Offset::ZERO).max(deleted.start);
                self.counters
                    .deleted_unread(u64::try_from(deleted.end - first).unwrap_or(0));
            }
        }
        outcome
    }

    /// Publishes [`Self::unconsumed_below`] as a warning.
    pub(crate) fn warn_of_unconsumed(&self, start: Offset, key: &str) {
        if let Some(text) = self.unconsumed_below(start, key) {
            self.local.emit(EventKind::Config, |event| Event {
                offset: Some(start),
                text,
                ..event
            });
        }
    }
}
