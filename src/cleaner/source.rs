//! The batches of a segment as the cleaner reads them: each in its place, or an error that says where. Implements cleaner.md
//! 5.7, hard-cases.md HC1.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::pass::PassOptions;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::segment::{BatchReader, BatchScan, Consumer, Scanned, Segment, Step};
use crate::types::Offset;

/// The batches of a segment, which must be whole.
pub(super) struct Source {
    pub(super) reader: BatchReader<'static>,
    pub(super) name: SourceName,
    held_bytes_max: Option<usize>,
}

/// Says in an error where the batch is that it is about.
pub(super) struct SourceName(PathBuf);

impl SourceName {
    pub(super) fn put_on(&self, error: Error, scanned: &Scanned) -> Error {
        error
            .in_file(&self.0)
            .at_position(scanned.position)
            .context(format_args!(
                "{} at position {}",
                self.0.display(),
                scanned.position
            ))
    }
}

impl Source {
    /// The batches between two positions.
    pub(super) fn new(
        segment: &Arc<Segment>,
        positions: Range<u64>,
        upper: Offset,
        options: &PassOptions,
    ) -> Self {
        let scan = BatchScan::reading(Arc::clone(segment.file()), positions, options.read_bytes);
        Self {
            reader: BatchReader::new(scan, segment.base_offset()..upper, Consumer::Cleaner),
            held_bytes_max: options.held_bytes_max,
            name: SourceName(segment.path(SegmentFileKind::Log)),
        }
    }

    /// The next batch. Any defect is CORRUPT_MESSAGE: a batch that claims later offsets would replace good records.
    pub(super) fn next(&mut self) -> Result<Option<Scanned>> {
        let scanned = match self.reader.step().map_err(|e| e.in_file(&self.name.0))? {
            Step::Batch(scanned) => scanned,
            Step::Corrupt(lost) => return Err(lost.error(&self.name.0)),
            Step::End => return Ok(None),
        };
        let size = scanned.header.size_bytes;
        if let Some(max) = self.held_bytes_max.filter(|max| size as usize > *max) {
            let what = format!("a batch of {size} bytes, above the limit of {max}");
            return Err(self
                .name
                .put_on(Error::new(ErrorKind::TooLarge, what), &scanned));
        }
        Ok(Some(scanned))
    }
}
