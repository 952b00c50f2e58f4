//! The append lock of a log, and the state that it protects: the active segment, the log end offset, the high watermark, the producers
//! and the leader epochs.
//!
//! [`Writer::lock`] returns a [`WriterGuard`], whose methods are the only way to change that state. None of them takes the flush lock.
//! A method that needs a flush returns early, and its caller flushes and tries again.
//!
//! A change becomes visible to readers when it is *published*, that is, stored in [`Published`].
//!
//! The *writer history* (`klog.writers`) is a file that gets a new entry, a new *writer*, before the first append after the log was loaded
//! or truncated. It lets a consumer detect that an offset was reused for another record, and it records *gaps*: offsets that the log
//! skipped.
//!
//! A log is *frozen* while it is moved or deleted: other changes wait until it is *thawed*.
//!
//! The producer state has a *map end* (Kafka's `mapEndOffset`): it reflects all batches below that offset, and a snapshot is taken there. A
//! *rule* is a flag in `config.rules` that selects between Kafka's behaviour and klog's own.
//!
//! Implements tests/spec/log.md 1.5-1.7 and tests/spec/state.md 5.1-5.3, 8.

mod append;
mod atomic;
mod close;
mod derived_roll;
mod epochs;
mod fill;
mod limits;
mod mirror;
mod producer_changes;
mod roll;
mod summary;
mod sync_state;
mod truncate;
mod unstable;
mod witness;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::dir::{Event, EventKind};
use super::epoch_file::EpochFile;
use super::load::{HighWatermark, LoadOptions, Loaded, LoadedFiles};
use super::local::LocalLog;
use super::lock_order::{Held, Level};
use super::producer_log::{ProducerLog, RebuildRange};
use super::published::{LogEnd, Published, Watermarks};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::{Condvar, Mutex, MutexGuard};
use crate::segment::{Segment, SegmentWriter};
use crate::state::epochs::EpochCache;
use crate::state::producers::Producers;
use crate::types::{Offset, ProducerId};

pub(super) use append::{Attempt, Incoming, check_expected_end, would_block};
pub(super) use atomic::Tail;
use close::StateAtLoad;
use limits::Limits;
pub(crate) use limits::Slack;
pub(super) use limits::{merges_when_compacted, request_for, roll_bytes_in};
pub(super) use roll::RollStep;
pub use roll::{RollInput, RollReason, should_roll};
pub(super) use summary::SUMMARY_BYTES_MIN;
use sync_state::{EntrySync, Snapshot};
pub(super) use sync_state::{Roll, RolledSegment, SyncState};
use unstable::PartlyDeletedTxns;
pub(crate) use witness::Witness;

/// The append lock of a log, with the state that it protects.
#[derive(Debug)]
pub(super) struct Writer {
    local: Arc<LocalLog>,
    published: Arc<Published>,
    state: Mutex<State>,
    /// Signalled when the log is no longer frozen.
    thawed: Condvar,
    /// Whether a segment swap or a truncation has failed halfway. It must be completed before any other change.
    is_suspended: AtomicBool,
}

#[derive(Debug)]
struct State {
    active: SegmentWriter,
    /// The log end offset.
    end: Offset,
    high_watermark: Offset,
    /// The producer state and its snapshot files.
    producers: ProducerLog,
    /// The transactions whose first batches may have been deleted. The last stable offset depends on where they now begin.
    partly_deleted: PartlyDeletedTxns,
    /// The leader epoch cache and its checkpoint file.
    epochs: EpochFile,
    /// The random part of `segment.jitter.ms` that was drawn for the active segment (tests/spec/log.md 2.3).
    roll_jitter_ms: i64,
    /// What is not synced yet, and the progress of a roll.
    sync: SyncState,
    /// Lets a clean shutdown skip syncs. `None` unless all files were durable or empty after loading, and only appends have followed.
    at_load: Option<StateAtLoad>,
    /// The state for the roll size and age that klog derives from the log's limits.
    derived: derived_roll::DerivedRoll,
    limits: Limits,
    /// Decides when to write zeros ahead of the appends.
    fills: fill::FillHistory,
    /// The failure that left the files in a state which only loading the log again can repair.
    broken: Option<Error>,
    /// Whether the writer history already has the entry that covers the next append.
    has_writer_entry: bool,
    /// Whether a truncation has left the log end offset beyond the last batch, and the writer history does not record that gap. The gap can
    /// be below the recovery point, so recovery may expect records there. If it found zeros or a torn batch instead, it would conclude that
    /// flushed records are lost. So the next append rolls first.
    has_unrecorded_gap: bool,
    /// Whether the log is frozen for a move or a deletion. Every other change waits meanwhile.
    is_frozen: bool,
}

/// Holds the append lock, and gives access to the state that it protects.
pub(super) struct WriterGuard<'a> {
    local: &'a LocalLog,
    published: &'a Published,
    is_suspended: &'a AtomicBool,
    state: MutexGuard<'a, State>,
    /// Registers this lock with the check of the lock order. `None` if the lock is exempt, or is counted with another guard.
    _order: Option<Held>,
}

impl State {
    fn new(local: &LocalLog, loaded: Loaded, options: &LoadOptions) -> Self {
        let start = loaded.log_start;
        let end = loaded.end;
        let high_watermark = match options.high_watermark {
            HighWatermark::FollowsEnd => end,
            HighWatermark::SetByCaller(at) => clamp_high_watermark(at.unwrap_or(start), start, end),
        };
        let mut state = Self {
            active: loaded.writer,
            end,
            high_watermark,
            producers: loaded.producers,
            partly_deleted: PartlyDeletedTxns::new(end),
            epochs: loaded.epochs,
            roll_jitter_ms: roll::draw_jitter_ms(&options.config),
            sync: SyncState::new(options.new_name, loaded.files),
            at_load: None,
            derived: derived_roll::DerivedRoll::new(end),
            limits: Limits::new(local),
            fills: fill::FillHistory::default(),
            broken: None,
            // The first append of a new log needs no entry in the writer history: the random id that a log gets at its creation serves as
            // the first entry.
            has_writer_entry: options.new_name.is_some(),
            has_unrecorded_gap: false,
            is_frozen: false,
        };
        state.set_high_watermark(high_watermark);
        state
    }

    /// Sets the high watermark, and completes the transactions that ended below it.
    fn set_high_watermark(&mut self, offset: Offset) {
        self.high_watermark = offset;
        self.producers
            .producers_mut()
            .transactions
            .on_high_watermark(offset);
    }

    fn log_end(&self) -> LogEnd {
        LogEnd {
            offset: self.end,
            segment_base: self.active.segment().base_offset(),
            position: self.active.segment().size_bytes(),
        }
    }
}

/// Returns the valid high watermark that is nearest to `wanted` (tests/spec/log.md 1.5). After a full truncation, `log_start` may exceed
/// `end`.
fn clamp_high_watermark(wanted: Offset, log_start: Offset, end: Offset) -> Offset {
    if wanted < log_start {
        log_start
    } else {
        wanted.min(end)
    }
}

impl Writer {
    /// Creates the writer of a loaded log, and publishes the log end.
    pub(super) fn new(
        local: &Arc<LocalLog>,
        published: &Arc<Published>,
        loaded: Loaded,
        options: &LoadOptions,
    ) -> Self {
        // If the files are durable now, a clean shutdown has to sync only what changes from here on (`at_load`). A new log counts as
        // durable: its files are empty, and every shutdown syncs their directory entries first.
        let is_durable = options.new_name.is_some() || loaded.files == LoadedFiles::Durable;
        let writer = Self {
            local: Arc::clone(local),
            published: Arc::clone(published),
            state: Mutex::new(State::new(local, loaded, options)),
            thawed: Condvar::default(),
            is_suspended: AtomicBool::new(false),
        };
        // The log is not frozen. `lock_even_if_frozen` is the way to take the lock without the check of the lock order.
        let mut guard = writer.lock_even_if_frozen();
        guard.publish();
        guard.update_demand();
        guard.state.at_load = is_durable.then(|| StateAtLoad::of(&guard));
        drop(guard);
        writer
    }

    /// Takes the append lock. Waits while the log is frozen.
    #[inline]
    pub(super) fn lock(&self) -> WriterGuard<'_> {
        self.lock_as(Some(Held::enter(Level::Append)))
    }

    /// As [`Self::lock`], but returns `None` if the log is frozen, or if the lock stays held for longer than a few writes to the page
    /// cache take.
    pub(super) fn try_lock(&self) -> Option<WriterGuard<'_>> {
        let order = Some(Held::enter(Level::Append));
        let state = self.state.try_lock_for(Duration::from_micros(200))?;
        (!state.is_frozen).then(|| self.guard(state, order))
    }

    /// Takes the append lock, and waits while the log is frozen. `order` registers it with the check of the lock order.
    #[inline]
    fn lock_as(&self, order: Option<Held>) -> WriterGuard<'_> {
        let mut guard = self.guard(self.state.lock(), order);
        while guard.state.is_frozen {
            self.thawed.wait(&mut guard.state);
        }
        guard
    }

    /// Takes the append lock even if the log is frozen, as the thread that froze it must. The lock order is not checked, because a
    /// move locks two logs.
    pub(super) fn lock_even_if_frozen(&self) -> WriterGuard<'_> {
        self.guard(self.state.lock(), None)
    }

    #[inline]
    fn guard<'w>(&'w self, state: MutexGuard<'w, State>, order: Option<Held>) -> WriterGuard<'w> {
        WriterGuard {
            local: &self.local,
            published: &self.published,
            is_suspended: &self.is_suspended,
            state,
            _order: order,
        }
    }

    /// Freezes the log: [`Self::lock`] waits until [`Self::thaw`] is called. The caller holds the flush lock.
    pub(super) fn freeze(&self) -> Result<()> {
        let mut state = self.state.lock();
        self.local.check_open()?;
        debug_assert!(!state.is_frozen, "the flush lock excludes a second freeze");
        state.is_frozen = true;
        Ok(())
    }

    /// Whether a segment swap or a truncation has failed halfway, and blocks other changes.
    pub(super) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::SeqCst)
    }

    pub(super) fn set_suspended(&self, is_suspended: bool) {
        self.is_suspended.store(is_suspended, Ordering::SeqCst);
    }

    pub(super) fn thaw(&self) {
        let mut state = self.state.lock();
        state.is_frozen = false;
        self.thawed.notify_all();
    }
}

impl WriterGuard<'_> {
    pub(super) fn active(&self) -> &Arc<Segment> {
        self.state.active.segment()
    }

    pub(super) fn end(&self) -> Offset {
        self.state.end
    }

    pub(super) fn high_watermark(&self) -> Offset {
        self.state.high_watermark
    }

    pub(super) fn producers(&self) -> &Producers {
        self.state.producers.producers()
    }

    pub(super) fn epochs(&self) -> &EpochCache {
        self.state.epochs.cache()
    }

    /// Returns the state machine of rolls and syncs, which the flusher advances.
    pub(super) fn sync_state(&mut self) -> &mut SyncState {
        &mut self.state.sync
    }

    /// Fails unless the log accepts changes.
    ///
    /// Unless this thread is freeing space, this call also writes the postponed checkpoints and spilled files of a full disk, and fails if
    /// there is still no space for them.
    pub(super) fn check_writable(&self) -> Result<()> {
        self.local.check_changeable()?;
        let has_unwritten_files = self.local.has_unwritten_files()?;
        self.check_not_broken()?;
        if self.is_suspended.load(Ordering::SeqCst) {
            let text = format!(
                "a compaction or truncation of {} has just failed halfway; try again, which completes it",
                self.local.partition()
            );
            return Err(self.local.error(ErrorKind::Busy, text));
        }
        if has_unwritten_files {
            // A transaction index that was kept in memory becomes another file.
            self.active().close_txn_index();
            return self.local.write_spilled();
        }
        Ok(())
    }

    /// Fails after [`Self::mark_broken`].
    #[inline]
    pub(super) fn check_not_broken(&self) -> Result<()> {
        let Some(cause) = &self.state.broken else {
            return Ok(());
        };
        let text = format!(
            "the log {} takes no appends until it is opened again: {cause}",
            self.local.partition()
        );
        Err(self.local.error(ErrorKind::KafkaStorage, text))
    }

    /// Rejects all changes until the log is loaded again.
    pub(super) fn mark_broken(&mut self, cause: Error) {
        self.local.health().note_broken_log(&cause);
        self.state.broken = Some(cause);
    }

    /// Makes the log end and the watermarks visible to readers (tests/spec/log.md 1.7).
    pub(super) fn publish(&mut self) {
        let start = self.published.start_offset();
        let mut first_unstable = self.producers().transactions.first_unstable_offset();
        // The transaction may have lost its first batches (`unstable.rs`). Read-committed readers then stop at its first remaining batch
        // instead.
        if first_unstable.is_some_and(|first| first < self.state.partly_deleted.intact_from(start))
        {
            if let Err(error) = self.search_partly_deleted(start) {
                self.local.emit(EventKind::TaskFailed, |event| Event {
                    text: format!(
                        "committed reads stop early until the log changes again: {error}"
                    ),
                    ..event.with_error(&error)
                });
            }
            // A failed search leaves an offset that is too low, which is safe.
            let partly_deleted = &self.state.partly_deleted;
            first_unstable = partly_deleted.first_unstable(self.producers());
        }
        // The first unstable offset also counts a transaction whose marker is still above the high watermark. The first undecided offset
        // counts only the transactions without a marker.
        let mut first_undecided = None;
        if first_unstable.is_some() && !self.local.config().rules.has_kafka_semantics {
            first_undecided = self.first_open_txn().map(|(offset, _)| offset);
        }
        let watermarks = Watermarks {
            high_watermark: self.state.high_watermark,
            first_unstable,
            first_undecided,
        };
        self.published.publish_end(self.state.log_end(), watermarks);
    }

    /// The first remaining offset of the open transaction that stops readers, and its producer.
    pub(super) fn first_open_txn(&self) -> Option<(Offset, ProducerId)> {
        let start = self.published.start_offset();
        self.state
            .partly_deleted
            .first_open(self.producers(), start)
    }

    /// Repeats [`Self::search_partly_deleted`] after the log was loaded. The search may have failed during loading, when no event can
    /// report that. Only a disk failure or a lack of file descriptors is returned as an error.
    pub(super) fn check_stable_offset(&mut self) -> Result<()> {
        match self.search_partly_deleted(self.published.start_offset()) {
            Ok(()) => self.publish(),
            Err(e) if e.is_disk_failure() || e.kind() == ErrorKind::NoFiles => return Err(e),
            // Other errors are ignored, because a log must be able to open on a full disk, and with corrupt records.
            Err(_) => {}
        }
        Ok(())
    }

    /// Finds the first remaining batch of each transaction that is partly deleted once the log start offset is `start`. The last
    /// stable offset depends on these batches.
    pub(super) fn search_partly_deleted(&mut self, start: Offset) -> Result<()> {
        let state = &mut *self.state;
        let producers = state.producers.producers();
        state
            .partly_deleted
            .search(producers, self.published, start..state.end)
    }

    /// Publishes a new log end offset. The high watermark follows it; a manual high watermark is only capped at it
    /// (tests/spec/log.md 1.2, 3.4 (13)).
    pub(super) fn publish_end(&mut self, end: Offset) {
        self.state.end = end;
        if !self.published.is_watermark_manual() || self.state.high_watermark > end {
            self.state.set_high_watermark(end);
        }
        self.publish();
    }

    /// Raises the log start offset to `start`, which hides the records below it from readers.
    pub(super) fn raise_start(&mut self, start: Offset) {
        if self.published.raise_start(start) {
            let range = self.rebuild_range();
            self.state.producers.raise_start(start, range);
            self.publish();
        }
    }

    /// Lets the application set the high watermark from now on. It starts at the value that a checkpoint would store now. For a log that
    /// is unused since it was loaded, that is the value from the checkpoint file, which may be below the log end offset.
    pub(super) fn make_watermark_manual(&mut self) {
        if !self.published.is_watermark_manual() {
            self.published.set_watermark_manual(true);
            self.set_high_watermark(self.published.stored_high_watermark());
            // From now on, checkpoints store the published high watermark, not the value that was loaded.
            self.published.forget_loaded_watermark();
        }
    }

    /// Makes the high watermark follow the log end offset.
    pub(super) fn make_watermark_follow(&mut self) {
        self.published.set_watermark_manual(false);
        self.publish_high_watermark(self.state.end);
    }

    /// Publishes the valid high watermark that is nearest to `wanted`, and returns it.
    pub(super) fn set_high_watermark(&mut self, wanted: Offset) -> Offset {
        let offset = clamp_high_watermark(wanted, self.published.start_offset(), self.state.end);
        self.publish_high_watermark(offset);
        offset
    }

    pub(super) fn publish_high_watermark(&mut self, offset: Offset) {
        self.state.set_high_watermark(offset);
        self.publish();
    }

    pub(super) fn set_producer_expiration_ms(&mut self, expiration_ms: i64) {
        self.state.producers.set_expiration_ms(expiration_ms);
    }

    /// Removes the expired producers, and returns their number (tests/spec/state.md 4.11).
    pub(super) fn expire_producers(&mut self) -> usize {
        self.state.producers.expire(self.local.clock().now())
    }

    /// Renames the producer snapshot at the base offset of a deleted segment to `.deleted`.
    pub(super) fn retire_snapshot(&mut self, base: Offset) -> Result<()> {
        self.state.producers.retire(base)
    }

    /// Whether loading needs the snapshot of the first segment, for the producers whose records are deleted.
    pub(super) fn needs_first_snapshot(&self) -> bool {
        !self.producers().is_empty() && !self.local.config().rules.follows_kafka
    }

    /// Removes the producer snapshot of a log without records once all its producers have expired. No roll would ever replace that file.
    pub(super) fn remove_expired_snapshot(&mut self) -> Result<()> {
        let base = self.active().base_offset();
        let producers = &self.state.producers;
        let has_no_records = base == self.state.end && base == self.published.start_offset();
        if has_no_records
            && !self.local.config().rules.follows_kafka
            && producers.producers().is_empty()
            && producers.current_offset() == Some(base)
            && !producers.is_snapshot_empty(base)?
        {
            self.remove_snapshot(base)?;
        }
        Ok(())
    }

    /// Makes the snapshot at `base` durable, before the segments below it are removed.
    pub(super) fn sync_first_snapshot(&self, base: Offset) -> Result<()> {
        if let Some(file) = self.state.producers.unsynced_at(base)
            && self.needs_first_snapshot()
        {
            let synced = file.sync().and_then(|()| self.local.sync_dir());
            synced.map_err(|e| self.local.record_error(e))?;
        }
        Ok(())
    }

    pub(super) fn remove_snapshot(&mut self, base: Offset) -> Result<()> {
        self.state.producers.remove(base)
    }

    /// Completes the indexes of the active segment and trims its preallocated space.
    pub(super) fn finish_active(&mut self) -> Result<()> {
        self.state.active.finish()
    }

    /// Starts a sync of the directory entries, or returns `None` if none is due. Also returns the unsynced producer snapshot, if any,
    /// which the caller must sync with them.
    pub(super) fn begin_entry_sync(&mut self) -> Result<Option<(EntrySync, Snapshot)>> {
        if self.state.sync.awaits_first_flush() {
            // Before the first flush, the leader epoch file may have been written without a sync.
            self.state.epochs.settle()?;
        }
        let sync = self.state.sync.begin_entry_sync();
        Ok(sync.map(|sync| (sync, self.state.producers.take_unsynced())))
    }

    /// Ends what [`Self::begin_entry_sync`] started. After a failure, the entries and the snapshot are due for a sync again.
    pub(super) fn end_entry_sync(&mut self, sync: EntrySync, snapshot: &Snapshot, is_synced: bool) {
        if is_synced {
            return self.state.sync.entries_synced();
        }
        self.state.sync.entry_sync_failed(sync);
        if let Some(file) = snapshot {
            self.state.producers.put_back_unsynced(Arc::clone(file));
        }
    }

    /// The offsets and the time for a rebuild of the producer state.
    fn rebuild_range(&self) -> RebuildRange {
        RebuildRange::new(
            &self.local.config(),
            self.published.segments().as_slice(),
            self.published.start_offset()..self.state.end,
            self.local.clock().now(),
        )
    }

    /// Switches the log to the files of `copy`, which has the same records and is dropped afterwards. The log must be frozen.
    pub(super) fn move_to(&mut self, mut copy: WriterGuard<'_>) {
        debug_assert!(self.state.is_frozen, "only a frozen log can move");
        // To readers a move counts as a truncation, so that a read which overlaps it starts again.
        let truncation = self.published.begin_truncation();
        truncation.move_to(copy.published);
        // The two states are swapped at the end, so that the log gets the files of the copy. The fields that the log must keep, such as
        // the producers, are therefore first moved into the state of the copy.
        let state = &mut *self.state;
        let next = &mut *copy.state;
        std::mem::swap(
            state.producers.producers_mut(),
            next.producers.producers_mut(),
        );
        // A truncation may have left the log end offset beyond the last batch. Offsets that were once assigned must not be reused.
        next.end = next.end.max(state.end);
        next.high_watermark = state.high_watermark;
        next.has_writer_entry = state.has_writer_entry;
        next.has_unrecorded_gap |= state.has_unrecorded_gap;
        next.is_frozen = state.is_frozen;
        std::mem::swap(&mut state.partly_deleted, &mut next.partly_deleted);
        std::mem::swap(state, next);
        self.publish();
        drop(truncation);
        self.published.move_waiters();
    }
}
