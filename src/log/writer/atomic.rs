//! The steps that each log takes in an atomic write, which appends to several logs at once. The write first goes into one entry of their
//! directory's journal.
//!
//! `api/atomic.rs` calls them in this order: `find_tail`, `check_atomic`, `prepare_atomic`, `prepare_files`, and, once the journal entry
//! is durable, `store_journaled` and `publish_journaled`. After `prepare_files`, only a disk failure can make `store_journaled` fail.

use super::append::{Stamped, check_append_size, check_range};
use super::{Attempt, Writer, WriterGuard};
use crate::config::LogConfig;
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::io::KeptOpen;
use crate::log::lock_order::{Held, Level};
use crate::types::{Offset, to_usize};

/// The records at the end of the active segment that are neither synced nor in the journal, such as those of an unsynced append. They
/// must become durable no later than the journal entry, because a replay writes the new batches directly after them.
#[derive(Default)]
pub(crate) enum Tail {
    /// There are no such records.
    #[default]
    Empty,
    /// The journal entry includes these bytes, before the batches of the write.
    Carried(Vec<u8>),
    /// The segment must be synced before the journal entry is written.
    NeedsSync,
}

impl Tail {
    /// Returns the bytes that the journal entry includes.
    pub(crate) fn carried(&self) -> &[u8] {
        match self {
            Self::Carried(bytes) => bytes,
            Self::Empty | Self::NeedsSync => &[],
        }
    }
}

impl Writer {
    /// Takes the append locks of several different logs. In each log directory, only one thread at a time may call this.
    pub(crate) fn lock_all<'a>(writers: impl Iterator<Item = &'a Self>) -> Vec<WriterGuard<'a>> {
        // The check of the lock order counts all these locks as one, so only the first guard is registered with it.
        let mut order = Some(Held::enter(Level::Append));
        writers.map(|writer| writer.lock_as(order.take())).collect()
    }
}

impl WriterGuard<'_> {
    /// Fails unless the log accepts the batches. The free space of the log directory is not checked here.
    pub(crate) fn check_atomic(
        &mut self,
        bytes: &[u8],
        headers: &[BatchHeader],
        config: &LogConfig,
    ) -> Result<()> {
        let stamped = Stamped { bytes, headers };
        self.check_writable()?;
        check_append_size(&stamped, config)?;
        check_range(&stamped, self.state.end)?;
        self.check_own_limit(bytes.len() as u64, config)
    }

    /// Rolls if the batches need a new segment. Returns the step that the caller must take before it tries again, if there is one.
    pub(crate) fn prepare_atomic(
        &mut self,
        bytes: &[u8],
        headers: &[BatchHeader],
        config: &LogConfig,
    ) -> Result<Option<Attempt>> {
        if self.state.sync.has_stray_snapshot() {
            // A *stray* producer snapshot is one inside the active segment, as a failed roll or a summary leaves. It would lie between the
            // batches of this log's earlier journal entries and those of the new entry. A replay takes a snapshot between two entries as a
            // sign that another program has recovered or truncated the log. It may then skip the new entry (`log/redo.rs`).
            //
            // So the earlier entries are made obsolete, and a replay starts with the new one.
            self.local.release_from_journal(Offset::MAX)?;
            self.state.sync.set_stray_snapshot(false);
        }
        // An atomic write is durable when it returns, so it is prepared like a synced append.
        self.prepare_write(&Stamped { bytes, headers }, config, true)
    }

    /// Returns the log's [`Tail`]. It is `Carried` if it has at most `bytes_max` bytes and can be read in full, otherwise `NeedsSync`.
    pub(crate) fn find_tail(&self, bytes_max: u64) -> Result<Tail> {
        // After a failed append was truncated away, only a sync ensures that power loss does not restore its batch.
        let Some(journaled) = self.state.sync.journaled_below() else {
            return Ok(Tail::NeedsSync);
        };
        // The records below the recovery point are normally durable too. But deleting records raises the recovery point to the log start
        // offset without a sync. So the recovery point proves a flush only if it is above the log start offset.
        let recovery_point = self.published.recovery_point();
        let durable_below = if recovery_point > self.published.start_offset() {
            journaled.max(recovery_point)
        } else {
            journaled
        };
        let segment = self.active();
        let size = segment.size_bytes();
        if durable_below >= self.end() || size == 0 {
            return Ok(Tail::Empty);
        }
        let from = segment.position_of(durable_below.max(segment.base_offset()), size)?;
        let Some(from) = from.filter(|from| size - from <= bytes_max) else {
            return Ok(Tail::NeedsSync);
        };
        let mut bytes = vec![0; to_usize(size - from)];
        if segment.file().read_at(&mut bytes, from)? != bytes.len() {
            return Ok(Tail::NeedsSync);
        }
        Ok(Tail::Carried(bytes))
    }

    /// Runs the steps that may fail, before the journal entry is written: stores the leader epoch, syncs a `tail` that the entry does
    /// not include, and reserves space for the batches. The result keeps the segment's file descriptor open.
    pub(crate) fn prepare_files(
        &mut self,
        bytes: u64,
        headers: &[BatchHeader],
        tail: &Tail,
    ) -> Result<KeptOpen> {
        let config = self.local.config();
        let clock = self.local.clock();
        let state = &mut *self.state;
        let mut prepare = || {
            if !state.epoch_file_covers(headers) {
                state.store_epochs_of(headers)?;
            }
            let segment = state.active.segment();
            let open = segment.file().keep_open()?;
            if matches!(tail, Tail::NeedsSync) {
                segment.file().sync()?;
                // Synced records count as journaled, so a later write does not find them in its tail.
                state.sync.set_journaled_below(state.end);
            }
            state.reserve(bytes, &config, clock).map(|()| open)
        };
        prepare().map_err(|e| self.local.record_failure("append to", e))
    }

    /// Releases the space that [`Self::prepare_files`] has reserved, which is a range of zeros after the last batch. If that fails, the
    /// zeros remain until the segment is closed.
    pub(crate) fn release_zeros(&mut self) {
        let _ = self.state.active.truncate_file();
    }

    /// Writes batches that are durable in the journal to the segment. Readers in this process do not see them yet.
    pub(crate) fn store_journaled(&mut self, bytes: &[u8]) -> Result<()> {
        self.state.active.store(bytes)
    }

    /// Indexes the batches of [`Self::store_journaled`], and makes them visible to readers.
    pub(crate) fn publish_journaled(&mut self, headers: &[BatchHeader], end: Offset) {
        self.state.active.commit(headers);
        self.state.producers.set_map_end(end);
        self.state.sync.set_journaled_below(end);
        self.publish_end(end);
        self.published.raise_journaled(end);
    }
}
