//! Lets the future log of a move catch up with its source. Implements manager.md 9.2.

use crate::error::{ErrorKind, Result};
use crate::format::batch::BatchHeader;
use crate::log::{
    AppendOptions, FirstBatch, Isolation, LeaderEpochRule, Log, Origin, ReadCut, ReadOptions,
};
use crate::types::Offset;

/// How much is copied at a time, unless one batch is larger.
const CHUNK_BYTES: usize = 1 << 20;

/// The result of one step of copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyStep {
    /// This many bytes were copied.
    Appended(u64),
    /// The source has nothing more.
    CaughtUp,
    /// The source has deleted the next records. The copy must be truncated fully to `first`, and start at `start`.
    BeginAt {
        /// The base offset of the source's first batch, or its log end offset if it has none.
        first: Offset,
        /// The log start offset of the source.
        start: Offset,
    },
}

impl Log {
    /// Appends the next batches of `source` to this log, its copy. `buffer` is reused by the next step.
    #[doc(hidden)]
    pub fn copy_from(&self, source: &Log, buffer: &mut Vec<u8>) -> Result<CopyStep> {
        let (own_end, start) = (self.end_offset(), source.start_offset());
        let max_bytes = CHUNK_BYTES.min(self.config().segment_bytes as usize);
        let from = own_end.max(start);
        let found = match read_at(source, from, max_bytes, buffer) {
            Err(e) if e.kind() == ErrorKind::OffsetOutOfRange && from < source.start_offset() => {
                // The log start offset has just risen.
                return Ok(CopyStep::Appended(0));
            }
            other => other?,
        };
        let batches = buffer.get(..found).unwrap_or_default();
        // The base offset of a compressed message of an old format is inside it, so the log start offset is used instead.
        let first = BatchHeader::parse(batches).filter(BatchHeader::is_v2);
        let first = first.map_or(start, |first| first.base_offset.min(start));
        // If the source starts inside a batch, the copy takes that batch whole.
        let is_empty = own_end <= self.start_offset();
        if own_end < start && own_end != first || is_empty && own_end > first {
            return Ok(CopyStep::BeginAt { first, start });
        }
        if batches.is_empty() {
            return Ok(CopyStep::CaughtUp);
        }
        let options = AppendOptions {
            origin: Origin::Replication,
            epoch_rule: LeaderEpochRule::TakeAny,
            ..AppendOptions::default()
        };
        let appended = self.append_batches(batches, &options)?;
        Ok(CopyStep::Appended(appended.bytes_appended))
    }

    /// The offset from which this log, an older copy, differs from `source`. `None` if all its batches match.
    #[doc(hidden)]
    pub fn first_difference(&self, source: &Log) -> Result<Option<Offset>> {
        let from = self.start_offset().max(source.start_offset());
        if from >= self.end_offset() {
            return Ok(None);
        }
        let (mut own, mut other) = (Batches::new(self, from), Batches::new(source, from));
        let mut same_below = from;
        while let Some((batch, next)) = own.next()? {
            if other.next()? != Some((batch, next)) {
                return Ok(Some(same_below));
            }
            same_below = next;
        }
        Ok(None)
    }
}

/// Reads whole batches into `buffer`, which grows if the first one needs it. Returns the number of bytes.
fn read_at(log: &Log, from: Offset, max_bytes: usize, buffer: &mut Vec<u8>) -> Result<usize> {
    let options = ReadOptions {
        isolation: Isolation::LogEnd,
        max_bytes,
        first_batch: FirstBatch::Always,
        cut: ReadCut::BehindBatch,
    };
    buffer.resize(buffer.len().max(max_bytes), 0);
    loop {
        match log.read(from, buffer, &options) {
            Err(e) if e.kind() == ErrorKind::BufferTooSmall => {
                let needed = e.position().and_then(|bytes| usize::try_from(bytes).ok());
                match needed.filter(|&needed| needed > buffer.len()) {
                    Some(needed) => buffer.resize(needed, 0),
                    None => return Err(e),
                }
            }
            other => return Ok(other?.bytes),
        }
    }
}

/// Iterates over the batches of a log.
struct Batches<'l> {
    log: &'l Log,
    buffer: Vec<u8>,
    /// The part of the buffer that was not returned yet.
    left: std::ops::Range<usize>,
    next: Offset,
}

impl<'l> Batches<'l> {
    fn new(log: &'l Log, from: Offset) -> Self {
        Self {
            log,
            buffer: Vec::new(),
            left: 0..0,
            next: from,
        }
    }

    /// Returns the next batch and the offset after it.
    fn next(&mut self) -> Result<Option<(&[u8], Offset)>> {
        if self.left.is_empty() {
            if self.next >= self.log.end_offset() {
                return Ok(None);
            }
            let read = read_at(self.log, self.next, CHUNK_BYTES, &mut self.buffer)?;
            if read == 0 {
                return Ok(None);
            }
            self.left = 0..read;
        }
        let rest = self.buffer.get(self.left.clone()).unwrap_or_default();
        let Some(header) = BatchHeader::parse(rest) else {
            return Ok(None);
        };
        let size = header.size_bytes as usize;
        self.left.start += size;
        self.next = header.last_offset.next();
        Ok(rest.get(..size).map(|batch| (batch, self.next)))
    }
}
