//! The options and the result of a read, which returns stored batches of one segment without decoding them.

use crate::log::published::{LogEnd, Watermarks};
use crate::types::Offset;

/// The options of a read.
#[derive(Clone, Copy, Debug)]
pub struct ReadOptions {
    /// The most bytes to return. The first batch may exceed this; see `first_batch`.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger than `max_bytes`.
    pub first_batch: FirstBatch,
    /// The offset at which the read stops.
    pub isolation: Isolation,
    /// Whether the result may end inside a batch.
    pub cut: ReadCut,
}

/// Where the result of a read may end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadCut {
    /// After a whole batch, never inside one.
    #[default]
    BehindBatch,
    /// At `max_bytes`, even inside a batch, as in Kafka (tests/spec/log.md 2.12). If the buffer is too small for these bytes, the
    /// read fails with BUFFER_TOO_SMALL.
    AtMaxBytes,
}

/// How far a reader may read: klog's default, and Kafka's `FetchIsolation` (tests/spec/state.md 9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Isolation {
    /// Up to the log end offset, with the records of open and aborted transactions.
    LogEnd,
    /// Up to the high watermark.
    HighWatermark,
    /// Up to the last stable offset. The result includes aborted batches, and comes with the list of their transactions.
    TxnCommitted,
    /// Up to the first open transaction, or else the log end offset. A cursor skips aborted records. If that transaction stops it, and
    /// it does not wait, it fails with WOULD_BLOCK. With `klog.defaults=kafka` this is [`Self::LogEnd`].
    #[default]
    Decided,
}

impl Isolation {
    /// Whether a cursor stops at an open transaction, and skips an aborted one.
    #[inline]
    pub(crate) fn follows_transactions(self) -> bool {
        matches!(self, Self::TxnCommitted | Self::Decided)
    }

    /// Returns the first offset that a reader with this isolation may not read.
    #[inline]
    pub(crate) fn limit(self, end: LogEnd, watermarks: Watermarks) -> Offset {
        match self {
            Self::LogEnd => end.offset,
            Self::HighWatermark => watermarks.high_watermark,
            Self::TxnCommitted => watermarks.last_stable_offset(),
            Self::Decided => watermarks.decided_offset(end.offset),
        }
    }
}

/// Whether [`ReadOptions::max_bytes`] also limits the first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum FirstBatch {
    /// The first batch is returned whole, whatever its size, so that a reader always makes progress.
    #[default]
    Always,
    /// The first batch is returned only if it fits in `max_bytes`.
    IfItFits,
}

impl Default for ReadOptions {
    /// Reads as many whole batches as fit in the buffer, up to the log end offset.
    fn default() -> Self {
        Self {
            max_bytes: usize::MAX,
            first_batch: FirstBatch::Always,
            isolation: Isolation::LogEnd,
            cut: ReadCut::BehindBatch,
        }
    }
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadResult {
    /// The number of bytes read into the buffer. They are whole batches, except with [`ReadCut::AtMaxBytes`].
    pub bytes: usize,
    /// The number of whole batches in the buffer.
    pub batches: u32,
    /// The base offset of the first batch, which may be below the requested offset. Without a batch, the requested offset.
    pub first_offset: Offset,
    /// The offset to read next, after the last batch.
    pub next_offset: Offset,
    /// The log start offset: the first offset that can be read.
    pub log_start_offset: Offset,
    /// The high watermark, where a read with [`Isolation::HighWatermark`] stops.
    pub high_watermark: Offset,
    /// The last stable offset, where a read with [`Isolation::TxnCommitted`] stops.
    pub last_stable_offset: Offset,
    /// Where a read with [`Isolation::Decided`] stops.
    pub decided_offset: Offset,
    /// The log end offset: the next offset to be assigned.
    pub log_end_offset: Offset,
    /// With [`Isolation::TxnCommitted`], the upper bound to pass to [`crate::log::Log::aborted_txns`]. It is -1 with another
    /// isolation, or if there was nothing to read.
    pub aborted_upto: Offset,
    /// The base offset of the segment that was read. It is -1 if there was nothing to read, except with [`ReadCut::AtMaxBytes`].
    pub segment_base_offset: Offset,
    /// The position of the first byte in that segment.
    pub position: u64,
    /// Whether the first batch was omitted because it exceeds `max_bytes`: Kafka's `firstEntryIncomplete`.
    pub is_first_larger: bool,
}

impl ReadResult {
    /// Returns the offset at which a reader with this isolation had to stop, at the time of the read.
    #[must_use]
    pub fn readable_upto(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::LogEnd => self.log_end_offset,
            Isolation::HighWatermark => self.high_watermark,
            Isolation::TxnCommitted => self.last_stable_offset,
            Isolation::Decided => self.decided_offset,
        }
    }
}
