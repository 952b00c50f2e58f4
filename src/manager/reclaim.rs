//! Frees space for a write that has met a size limit or a full disk.
//!
//! Each call takes the first of these steps that frees anything, and its caller then tries again:
//!
//! 1. Remove the files that only wait for `file.delete.delay.ms`.
//! 2. Delete the expired segments. On a full disk this needs `klog.retention.on.roll` or a size limit.
//! 3. Delete the oldest segment that all groups in `klog.retention.groups` have consumed, or else the copy of an interrupted move.
//! 4. Compact a log that has doubled since its last turn.
//! 5. Delete the oldest segment of a topic with `klog.on.full=delete`.
//! 6. Compact any log that has changed since its last turn.
//!
//! Consumed segments are deleted only under a limit. Steps 4 to 6 run only at `klog.dir.max.bytes`: on a full disk compaction
//! has no space, and another process may take whatever is freed.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::LowerParts;
use super::cleaning::Cleaning;
use super::compaction::Compaction;
use super::context::Context;
use super::dirs::{Dirs, LogDir, remove_oldest};
use super::on_roll::{FreeSpace, OnRoll};
use super::registry::Registry;
use super::topics::Topics;
use crate::config::{OnFull, segment_bytes_within};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::QUARANTINE_DIR;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::Log;
use crate::types::{Offset, TimestampMs, TopicPartition};

/// The indexes, the snapshot and the `.log` of a segment.
const FILES_PER_SEGMENT: u64 = 5;

/// A compacted log after its last turn.
#[derive(Clone, Copy, Default)]
struct Compacted {
    size_bytes: u64,
    /// The log end offset, the last stable offset, the first unconsumed one and the minute. Until one moves, a pass frees
    /// nothing.
    bounds: Option<[i64; 4]>,
}

type Turns = BTreeMap<TopicPartition, Compacted>;

pub(super) struct Reclaim {
    /// Held during a call, so that concurrent writers do not each delete a segment.
    turns: Mutex<Turns>,
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    on_roll: Arc<OnRoll>,
    topics: Arc<Topics>,
    compaction: Arc<Compaction>,
}

impl Reclaim {
    pub(super) fn new(
        lower: &LowerParts,
        topics: &Arc<Topics>,
        compaction: &Arc<Compaction>,
    ) -> Arc<Self> {
        let reclaim = Arc::new(Self {
            turns: Mutex::default(),
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            on_roll: Arc::clone(&lower.on_roll),
            topics: Arc::clone(topics),
            compaction: Arc::clone(compaction),
        });
        lower.on_roll.link_reclaim(Arc::downgrade(&reclaim) as _);
        reclaim
    }

    pub(super) fn on_roll(&self) -> &OnRoll {
        &self.on_roll
    }

    /// The managed logs of the directories that `is_wanted` selects, except those of the topic `spared`.
    fn logs(&self, spared: Option<&str>, is_wanted: impl Fn(&LogDir) -> bool) -> Vec<Arc<Log>> {
        let mut logs = self.registry.logs();
        logs.retain(|log| {
            log.config().rules.is_managed
                && Some(&*log.partition().topic) != spared
                && (self.dirs.of(log)).is_some_and(|dir| dir.is_online() && is_wanted(dir))
        });
        logs
    }

    fn remove_waiting(&self, dir: &LogDir) -> bool {
        let space = dir.health().space();
        let before = space.removals();
        self.dirs.remove_waiting_files(dir);
        space.removals() > before || space.forget_missing(self.context.fs(), QUARANTINE_DIR)
    }

    /// Log directories may share a disk, so all of them give up space.
    fn on_full_disk(&self, spared: Option<&str>) -> bool {
        let has_limit = |dir: &LogDir| dir.health().space().limit().is_some();
        let retains = self.topics.config().broker.retention_on_roll;
        self.dirs.online().any(|dir| self.remove_waiting(dir))
            || self.remove_expired(&self.logs(spared, |dir| retains || has_limit(dir)))
            || self.remove_consumed(&self.logs(spared, has_limit))
            || self.dirs.online().any(|dir| self.remove_future(dir))
    }

    fn at_dir_limit(
        &self,
        dir: &LogDir,
        bytes: u64,
        spared: Option<&str>,
        turns: &mut Turns,
    ) -> bool {
        let space = dir.health().space();
        // Another thread may have freed space meanwhile.
        if space.check(bytes).is_ok() || self.remove_waiting(dir) {
            return true;
        }
        let logs = self.logs(spared, |other| std::ptr::eq(other, dir));
        let least = space.limit().map_or(0, segment_bytes_within);
        let has_doubled = |log: &Log, last: Compacted| {
            log.size_bytes() >= u64::from(least).max(2 * last.size_bytes)
        };
        self.remove_expired(&logs)
            || self.remove_consumed(&logs)
            || self.remove_future(dir)
            || self.compact(&logs, turns, has_doubled)
            || self.remove_unconsumed(dir, &logs, bytes)
            || self.compact(&logs, turns, |_, _| true)
    }

    fn at_log_limit(&self, log: &Log, bytes: u64) -> bool {
        let logs = Vec::from_iter(self.registry.log(log.partition()));
        log.check_own_limit(bytes).is_ok()
            || self.remove_expired(&logs)
            || self.remove_consumed(&logs)
    }

    fn remove_expired(&self, logs: &[Arc<Log>]) -> bool {
        let outcomes = logs.iter().map(|log| self.on_roll.remove_expired(log));
        outcomes.filter(|has_removed| *has_removed).count() > 0
    }

    fn remove_consumed(&self, logs: &[Arc<Log>]) -> bool {
        by_age(logs.iter()).any(|log| self.deleting(log, || remove_consumed(log)))
    }

    /// Deletes a future log whose move is not running, and whose original is healthy. Another move starts from the beginning.
    fn remove_future(&self, dir: &LogDir) -> bool {
        let futures = self.registry.futures();
        futures
            .iter()
            .filter(|future| dir.holds(future))
            .any(|future| {
                let partition = future.partition();
                let Ok(_no_move) = self.registry.begin_move(partition) else {
                    return false;
                };
                let _no_change = self.topics.block_changes();
                let _no_swap = self.registry.block_swaps();
                let is_online = |log: Arc<Log>| self.dirs.of(&log).is_some_and(LogDir::is_online);
                self.registry.log(partition).is_ok_and(is_online)
                    && (self.registry.future(partition))
                        .is_some_and(|now| self.dirs.delete_future(&now).is_ok())
            })
    }

    /// Deletes nothing if the append would not fit even without all records of these topics.
    fn remove_unconsumed(&self, dir: &LogDir, logs: &[Arc<Log>], bytes: u64) -> bool {
        let deletes = |log: &&Arc<Log>| {
            let config = log.config();
            config.on_full == Some(OnFull::Delete) && config.cleanup_policy.delete
        };
        let logs = logs.iter().filter(deletes);
        let size = logs.clone().map(|log| log.size_bytes()).sum();
        let segments: usize = logs.clone().map(|log| log.segments().len()).sum();
        let files = segments as u64 * FILES_PER_SEGMENT;
        dir.health().space().would_fit_without(bytes, files, size)
            && by_age(logs).any(|log| self.deleting(log, || remove_unconsumed(log)))
    }

    /// Runs a deletion unless the log is being cleaned, truncated or moved. A failure is an event.
    fn deleting(&self, log: &Log, delete: impl FnOnce() -> Result<bool>) -> bool {
        let Some(_work) = self.cleaning.begin_if_free(log.partition()) else {
            return false;
        };
        log.spilling(delete).unwrap_or_else(|e| {
            self.on_roll.report_failure(log, &e);
            false
        })
    }

    /// Compacts the first log that has changed since its last turn and `is_due`. Returns whether there was one.
    fn compact(
        &self,
        logs: &[Arc<Log>],
        turns: &mut Turns,
        is_due: impl Fn(&Log, Compacted) -> bool,
    ) -> bool {
        let is_enabled = self.topics.config().broker.cleaner.enable;
        let bounds = |log: &Log| {
            let (end, stable) = (log.end_offset(), log.last_stable_offset());
            Some([
                end.0,
                stable.0,
                log.first_unconsumed().0,
                log.now().0 / 60_000,
            ])
        };
        let due = logs.iter().find(|log| {
            let last = turns.get(log.partition()).copied().unwrap_or_default();
            is_enabled
                && log.config().cleanup_policy.compact
                // Commits compact their own log.
                && &*log.partition().topic != OFFSETS_TOPIC
                && !self.cleaning.is_uncleanable(log.partition())
                && is_due(log, last)
                && bounds(log) != last.bounds
        });
        let Some(log) = due else { return false };
        let bounds = bounds(log);
        let is_done = self.compaction.compact_now(log);
        if is_done {
            let size_bytes = log.size_bytes();
            turns.insert(log.partition().clone(), Compacted { size_bytes, bounds });
        }
        is_done
    }
}

impl FreeSpace for Reclaim {
    fn free_space(&self, error: &Error, append: Option<(&Log, u64)>, spared: Option<&str>) -> bool {
        let turns = &mut *self.turns.lock();
        let home = |path| self.dirs.named(path).ok();
        let has_freed = match (error.kind(), error.path().and_then(home), append) {
            _ if self.context.check_writable().is_err() => false,
            (ErrorKind::NoSpace, ..) => self.on_full_disk(spared),
            (ErrorKind::LogFull, Some(dir), _) => {
                let new_log = dir.health().space().new_log_bytes();
                let bytes = append.map_or(new_log, |(_, bytes)| bytes);
                self.at_dir_limit(dir, bytes, spared, turns)
            }
            (ErrorKind::LogFull, None, Some((log, bytes))) => self.at_log_limit(log, bytes),
            _ => false,
        };
        self.context.shared().spaces().refill();
        has_freed
    }
}

/// The logs that have records, those with the oldest first segment first.
fn by_age<'l>(logs: impl Iterator<Item = &'l Arc<Log>>) -> impl Iterator<Item = &'l Log> {
    let mut logs: Vec<_> = logs.filter(|log| log.size_bytes() > 0).collect();
    logs.sort_by_cached_key(|log| {
        let segments = log.segments();
        let first = segments.first().and_then(|s| s.largest_timestamp().ok());
        first.unwrap_or(TimestampMs::NONE)
    });
    logs.into_iter().map(|log| &**log)
}

/// The offset after the oldest segment.
fn end_of_oldest(log: &Log) -> Offset {
    let segments = log.segments();
    let next = segments.iter().nth(1).map(|next| next.base_offset());
    next.unwrap_or_else(|| log.end_offset())
}

/// Removes the oldest segment if its records are deleted already, or consumed.
fn remove_consumed(log: &Log) -> Result<bool> {
    let end = end_of_oldest(log);
    let is_spent = log.start_offset() >= end
        || (log.config().cleanup_policy.delete && log.is_consumed_below(end));
    Ok(is_spent && end <= log.high_watermark() && remove_oldest(log, end)?.is_some())
}

fn remove_unconsumed(log: &Log) -> Result<bool> {
    let end = end_of_oldest(log);
    if end > log.high_watermark() {
        return Ok(false);
    }
    log.warn_of_unconsumed(end, "klog.dir.max.bytes");
    Ok(remove_oldest(log, end)?.is_some())
}
