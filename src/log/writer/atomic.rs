//! One log's steps in an atomic write, which `api::atomic` puts in order. After `secure`, only a disk failure can stop `store`.

use super::append::{Stamped, check_append_size, check_range};
use super::{Attempt, Writer, WriterGuard};
use crate::config::LogConfig;
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::io::KeptOpen;
use crate::io::Rank;
use crate::log::lock_order::{Held, Level};
use crate::types::{Offset, to_usize};

/// The last records of the active segment, which are neither synced nor in the journal.
#[derive(Default)]
pub(crate) enum Tail {
    /// There are none.
    #[default]
    Empty,
    /// The journal entry carries these bytes, before the batches of the write.
    Carried(Vec<u8>),
    /// The segment is synced before the entry.
    NeedsSync,
}

impl Tail {
    pub(crate) fn carried(&self) -> &[u8] {
        match self {
            Self::Carried(bytes) => bytes,
            Self::Empty | Self::NeedsSync => &[],
        }
    }
}

impl Writer {
    /// Takes the append locks of different logs. Only one thread at a time may do so for a log directory.
    pub(crate) fn lock_all<'a>(writers: impl Iterator<Item = &'a Self>) -> Vec<WriterGuard<'a>> {
        let mut order = Some(Held::enter(Level::Append));
        writers.map(|writer| writer.lock_as(order.take())).collect()
    }
}

impl WriterGuard<'_> {
    /// Fails unless the log takes the batches, apart from the space in its directory.
    pub(crate) fn check_atomic(
        &mut self,
        bytes: &[u8],
        headers: &[BatchHeader],
        config: &LogConfig,
        rank: Rank,
    ) -> Result<()> {
        let stamped = Stamped { bytes, headers };
        self.check_writable()?;
        check_append_size(&stamped, config)?;
        check_range(&stamped, self.state.end)?;
        // Only a store has this rank, and has checked the write against the limit of the whole topic.
        if matches!(rank, Rank::Settle { .. }) {
            return Ok(());
        }
        self.check_own_limit(bytes.len() as u64, config)
    }

    /// Rolls for the batches if necessary. Returns the step that must come first, if there is one.
    pub(crate) fn prepare_atomic(
        &mut self,
        bytes: &[u8],
        headers: &[BatchHeader],
        config: &LogConfig,
    ) -> Result<Option<Attempt>> {
        if self.state.sync.has_stray_snapshot() {
            // A replay would take a snapshot between two entries for the trace of another program.
            self.local.leave_journal(Offset::MAX)?;
            self.state.sync.set_stray_snapshot(false);
        }
        self.prepare_write(&Stamped { bytes, headers }, config, true)
    }

    /// Finds what a replay at the log end offset would lack. It is carried if it has at most `bytes_max`.
    pub(crate) fn tail(&self, bytes_max: u64) -> Result<Tail> {
        let Some(journaled) = self.state.sync.journaled_below() else {
            return Ok(Tail::NeedsSync);
        };
        // Deleting records raises the recovery point to the log start offset without a sync.
        let flushed = Some(self.published.recovery_point())
            .filter(|point| *point > self.published.start_offset());
        let durable = journaled.max(flushed.unwrap_or(Offset::NONE));
        let segment = self.active();
        let size = segment.size_bytes();
        if durable >= self.end() || size == 0 {
            return Ok(Tail::Empty);
        }
        let from = segment.position_of(durable.max(segment.base_offset()), size)?;
        let Some(from) = from.filter(|from| size - from <= bytes_max) else {
            return Ok(Tail::NeedsSync);
        };
        let mut bytes = vec![0; to_usize(size - from)];
        let is_whole = segment.file().read_at(&mut bytes, from)? == bytes.len();
        Ok(if is_whole {
            Tail::Carried(bytes)
        } else {
            Tail::NeedsSync
        })
    }

    /// Makes the leader epoch durable, and a `tail` that is not carried. Takes the descriptor and the space for the batches.
    pub(crate) fn secure(
        &mut self,
        bytes: u64,
        headers: &[BatchHeader],
        tail: &Tail,
    ) -> Result<KeptOpen> {
        let (config, clock) = (self.local.config(), self.local.clock());
        let state = &mut *self.state;
        let mut secure = || {
            if !state.has_epochs_of(headers) {
                state.store_epochs_of(headers)?;
            }
            let segment = state.active.segment();
            let open = segment.file().keep_open()?;
            if matches!(tail, Tail::NeedsSync) {
                segment.file().sync()?;
                state.sync.journaled(state.end);
            }
            state.reserve(bytes, &config, clock).map(|()| open)
        };
        secure().map_err(|e| self.local.record_failure("append to", e))
    }

    /// Returns the space that [`Self::secure`] has taken. If that fails, zeros remain until the segment is closed.
    pub(crate) fn unsecure(&mut self) {
        let _ = self.state.active.cut_back();
    }

    /// Writes batches that the journal holds. Readers in this process do not see them yet.
    pub(crate) fn store_journaled(&mut self, bytes: &[u8]) -> Result<()> {
        self.state.active.store(bytes)
    }

    pub(crate) fn publish_journaled(&mut self, headers: &[BatchHeader], end: Offset) {
        self.state.active.commit(headers);
        self.state.producers.set_map_end(end);
        self.state.sync.journaled(end);
        self.publish_end(end);
        self.published.raise_journaled(end);
    }
}
