//! Reads one record of a large batch without the rest.
//!
//! A batch has a single checksum. So the first get verifies all of it, and keeps a checksum for each [`Piece`]. Later gets read and
//! verify one piece. Anything unexpected is left to a cursor, which reads the whole batch and reports corruption.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use super::TableRecord;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::pieces::{self, Piece};
use crate::io::sync::RwLock;
use crate::log::{Log, Version};
use crate::segment::Segment;
use crate::types::Offset;

/// A smaller batch is read whole.
const BATCH_BYTES_MIN: u32 = 16 << 10;
/// Beyond this much memory, or this part of the table's limit, all batches are forgotten.
const MEMORY_BYTES_MAX: usize = 16 << 20;
const LIMIT_PER_BYTE: usize = 16;

pub(super) struct LargeBatches {
    bytes_max: usize,
    known: RwLock<Known>,
}

#[derive(Default)]
struct Known {
    /// By partition and last offset.
    batches: BTreeMap<(i32, Offset), Arc<LargeBatch>>,
    bytes: usize,
}

struct LargeBatch {
    header: BatchHeader,
    /// The batch stays in its place while the log has this version, apart from its start.
    log: Weak<Log>,
    version: Version,
    /// Its position in the segment, which is valid once there are pieces.
    position: u64,
    pieces: Vec<Piece>,
}

impl LargeBatch {
    fn bytes(&self) -> usize {
        2 * size_of::<Self>() + size_of_val(&self.pieces[..])
    }

    fn is_in(&self, log: &Arc<Log>, version: Version) -> bool {
        self.log.as_ptr() == Arc::as_ptr(log)
            && self.version.truncations == version.truncations
            && self.version.rewrites == version.rewrites
    }

    /// Reads and verifies the whole batch, and returns it with its pieces.
    fn divided(&self, segment: &Arc<Segment>) -> Option<Self> {
        let found = segment.translate(self.header.last_offset, segment.size_bytes());
        let position = found.ok()??.position;
        let bytes = read_exactly(segment, position, self.header.size_bytes)?;
        let batch = Batch::new(&bytes)
            .ok()
            .filter(|batch| *batch.header() == self.header)?;
        batch.ensure_valid().ok()?;
        Some(Self {
            log: Weak::clone(&self.log),
            position,
            pieces: pieces::divide(&batch)?,
            ..*self
        })
    }
}

fn read_exactly(segment: &Segment, position: u64, len: u32) -> Option<Vec<u8>> {
    let mut bytes = vec![0; len as usize];
    let read = segment.file().read_mapped(&mut bytes, position).ok()?;
    (read == bytes.len()).then_some(bytes)
}

impl LargeBatches {
    /// For a table with this memory limit.
    pub(super) fn within(table_bytes_max: usize) -> Self {
        Self {
            bytes_max: MEMORY_BYTES_MAX.min(table_bytes_max / LIMIT_PER_BYTE),
            known: RwLock::default(),
        }
    }

    /// Remembers a batch that was read while its log had `version`, if it is large.
    #[inline]
    pub(super) fn note(&self, log: &Arc<Log>, version: Version, header: &BatchHeader) {
        if header.size_bytes >= BATCH_BYTES_MIN
            && header.record_count > 1
            && pieces::can_divide(header)
            && self.find(log, version, header.last_offset).is_none()
        {
            let batch = LargeBatch {
                header: *header,
                log: Arc::downgrade(log),
                version,
                position: 0,
                pieces: Vec::new(),
            };
            self.insert(log, Arc::new(batch));
        }
    }

    /// Returns the record at `offset`, if it is in a known batch and intact.
    pub(super) fn read(
        &self,
        log: &Arc<Log>,
        version: Version,
        offset: Offset,
    ) -> Option<TableRecord> {
        let mut batch = self.find(log, version, offset)?;
        let segments = log.segments();
        let segment = segments.floor(offset)?;
        if batch.pieces.is_empty() {
            batch = Arc::new(batch.divided(segment)?);
            self.insert(log, Arc::clone(&batch));
        }
        let piece = pieces::holding(&batch.pieces, &batch.header, offset)?;
        let bytes = read_exactly(
            segment,
            batch.position + u64::from(piece.position),
            piece.len,
        )?;
        let record = piece.find(&bytes, &batch.header, offset)?;
        Some(TableRecord::new(
            log.partition().partition,
            &record,
            batch.header,
        ))
    }

    fn find(&self, log: &Arc<Log>, version: Version, offset: Offset) -> Option<Arc<LargeBatch>> {
        let partition = log.partition().partition;
        let known = self.known.read();
        let (_, batch) = known
            .batches
            .range((partition, offset)..=(partition, Offset::MAX))
            .next()?;
        (batch.header.base_offset <= offset && batch.is_in(log, version)).then(|| Arc::clone(batch))
    }

    fn insert(&self, log: &Log, batch: Arc<LargeBatch>) {
        if batch.bytes() > self.bytes_max {
            return;
        }
        let mut known = self.known.write();
        if known.bytes + batch.bytes() > self.bytes_max {
            *known = Known::default();
        }
        let partition = log.partition().partition;
        let last = (partition, batch.header.last_offset);
        // Batches of an earlier version would hide this one.
        let replaced = known
            .batches
            .extract_if((partition, batch.header.base_offset)..=last, |_, _| true);
        let freed: usize = replaced.map(|(_, old)| old.bytes()).sum();
        known.bytes = known.bytes + batch.bytes() - freed;
        known.batches.insert(last, batch);
    }
}
