//! Reads the batches of a segment for the cleaner.
//!
//! Every batch must have a valid CRC, and offsets that are in order and within the segment. A batch that fails a check, which is called a
//! *defect*, causes an error that names the file and the position.
//!
//! Implements tests/spec/cleaner.md 5.7 and tests/spec/hard-cases.md HC1.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::pass::PassOptions;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::segment::{BatchReader, BatchScan, Consumer, Scanned, Segment, Step};
use crate::types::Offset;

/// A reader of one segment that fails at the first defect.
pub(super) struct Source {
    pub(super) reader: BatchReader<'static>,
    pub(super) name: SourceName,
    /// The memory limit for one batch, if any.
    held_bytes_max: Option<usize>,
}

/// The path of the segment file, for error messages.
pub(super) struct SourceName(PathBuf);

impl SourceName {
    /// Returns the error for a segment whose batches differ between two reads.
    pub(super) fn changed_at(&self, position: u64) -> Error {
        let text = format!(
            "{} has changed while it was being cleaned",
            self.0.display()
        );
        Error::corrupt(text).in_file(&self.0).at_position(position)
    }

    /// Adds the file and the position of a batch to an error.
    pub(super) fn locate(&self, error: Error, scanned: &Scanned) -> Error {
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
    /// Creates a reader of the batches at `positions`. Their offsets must be below `upper`.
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

    /// Returns the next batch. Fails with CORRUPT_MESSAGE at a defect, and with TOO_LARGE if the batch is above the memory limit.
    ///
    /// A defect is never skipped or tolerated, because the cleaner could then drop valid records. For example, suppose that corruption
    /// has raised the base offset of an old batch. Its records would look like the latest ones, and supersede newer values of their keys.
    pub(super) fn next(&mut self) -> Result<Option<Scanned>> {
        let scanned = match self.reader.step().map_err(|e| e.in_file(&self.name.0))? {
            Step::Batch(scanned) => scanned,
            Step::Corrupt(lost) => return Err(lost.error(&self.name.0)),
            Step::End => return Ok(None),
        };
        let size = scanned.header.size_bytes;
        if let Some(max) = self.held_bytes_max
            && size as usize > max
        {
            let what = format!("a batch of {size} bytes, above the limit of {max}");
            return Err(self
                .name
                .locate(Error::new(ErrorKind::TooLarge, what), &scanned));
        }
        Ok(Some(scanned))
    }
}
