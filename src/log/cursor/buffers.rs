//! Lets the cursors of many logs share a few buffers.

use std::mem::{size_of, take};

use super::{BatchInfo, Cursor, DecodedRecord, set_limits};
use crate::format::decoder::RecordDecoder;

/// The memory into which a cursor reads and decodes.
#[derive(Default)]
pub(crate) struct CursorBuffers {
    buffer: Vec<u8>,
    decoded: Vec<DecodedRecord>,
    batch_infos: Vec<BatchInfo>,
    decoder: RecordDecoder,
}

impl Cursor {
    /// Drops what the cursor has read ahead, and returns its buffers. Unlike a seek, this hides no truncation, and repeats no error.
    pub(crate) fn take_buffers(&mut self) -> CursorBuffers {
        let (truncations, has_reported_end) = (self.truncations, self.has_reported_end);
        self.seek(self.position());
        self.set_truncations(truncations);
        self.has_reported_end = has_reported_end;
        self.batch_infos.clear();
        CursorBuffers {
            buffer: take(&mut self.buffer),
            decoded: take(&mut self.decoded),
            batch_infos: take(&mut self.batch_infos),
            decoder: take(&mut self.decoder),
        }
    }

    /// Makes a cursor that has read nothing ahead use these `buffers`, for reads of `read_bytes`.
    pub(crate) fn use_buffers(&mut self, buffers: CursorBuffers, read_bytes: usize) {
        debug_assert!(
            self.filled == 0 && self.decoded.is_empty(),
            "no record points into the old ones"
        );
        self.options.read_bytes = read_bytes;
        (self.buffer, self.decoded) = (buffers.buffer, buffers.decoded);
        (self.batch_infos, self.decoder) = (buffers.batch_infos, buffers.decoder);
        set_limits(&mut self.decoder, &self.log, self.options);
    }

    /// As [`Self::memory_bytes`], with the memory for the decoded records.
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.memory_bytes()
            + self.decoded.capacity() * size_of::<DecodedRecord>()
            + self.batch_infos.capacity() * size_of::<BatchInfo>()
    }
}
