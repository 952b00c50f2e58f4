//! The options and the result of a read.

use crate::log::published::{LogEnd, Watermarks};
use crate::types::Offset;

/// How to read.
#[derive(Clone, Copy, Debug)]
pub struct ReadOptions {
    /// The most bytes to return, except for the first batch.
    pub max_bytes: usize,
    /// Whether the first batch is wanted even if it is larger than `max_bytes`.
    pub first_batch: FirstBatch,
    /// How far to read.
    pub isolation: Isolation,
    /// Where the result may end.
    pub cut: ReadCut,
}

/// Where the result of a read may end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadCut {
    /// At the end of a batch.
    #[default]
    BehindBatch,
    /// At `max_bytes`, even inside a batch, as in Kafka (log.md 2.12). A smaller buffer is BUFFER_TOO_SMALL.
    AtMaxBytes,
}

/// How far a reader may read (state.md 9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Isolation {
    /// To the log end.
    #[default]
    LogEnd,
    /// To the high watermark.
    HighWatermark,
    /// To the last stable offset. The result includes aborted batches, and comes with the list of their transactions.
    TxnCommitted,
}

impl Isolation {
    /// The offset before which a reader stops.
    #[inline]
    pub(crate) fn limit(self, end: LogEnd, watermarks: Watermarks) -> Offset {
        match self {
            Self::LogEnd => end.offset,
            Self::HighWatermark => watermarks.high_watermark,
            Self::TxnCommitted => watermarks.last_stable_offset(),
        }
    }
}

/// What a limit on bytes means for the first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum FirstBatch {
    /// It is returned whole, so that a reader always makes progress.
    #[default]
    Always,
    /// It is returned only if it fits.
    IfItFits,
}

impl Default for ReadOptions {
    /// As much as the buffer holds, the first batch in any case.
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
    /// Bytes of whole batches in the buffer.
    pub bytes: usize,
    /// How many batches.
    pub batches: u32,
    /// The base offset of the first batch, which may be below the requested offset. Without a batch, the requested offset.
    pub first_offset: Offset,
    /// The offset to read next, after the last batch.
    pub next_offset: Offset,
    /// The first offset that can be read.
    pub log_start_offset: Offset,
    /// Readers of committed data stop here.
    pub high_watermark: Offset,
    /// Readers of committed transactions stop here.
    pub last_stable_offset: Offset,
    /// The next offset to be assigned.
    pub log_end_offset: Offset,
    /// With [`Isolation::TxnCommitted`], the upper bound for [`crate::log::Log::aborted_txns`]. Otherwise, and without data,
    /// -1.
    pub aborted_upto: Offset,
    /// The base offset of the segment that was read; -1 without data.
    pub segment_base_offset: Offset,
    /// The position of the first byte in that segment.
    pub position: u64,
    /// Whether the first batch was omitted because it exceeds `max_bytes`: Kafka's `firstEntryIncomplete`.
    pub is_first_larger: bool,
}

impl ReadResult {
    /// The end offset for this isolation at the time of the read.
    #[must_use]
    pub fn readable_upto(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::LogEnd => self.log_end_offset,
            Isolation::HighWatermark => self.high_watermark,
            Isolation::TxnCommitted => self.last_stable_offset,
        }
    }
}
