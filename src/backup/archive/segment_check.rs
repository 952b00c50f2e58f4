//! Verifies the batches of a segment, a piece at a time.

use std::path::Path;

use super::capture_log::{OpenFile, is_bad_sector};
use crate::error::{Error, ErrorKind, Result};
use crate::segment::{BatchReader, Consumer, Step};
use crate::types::Offset;

pub(super) struct SegmentCheck<'a> {
    origin: &'a Path,
    /// `None` for a file that is not verified, and after the first damage.
    reader: Option<BatchReader<'static>>,
    position: u64,
    /// The offset that the batches must reach, if there is one.
    required_end: Option<Offset>,
    /// Whether the log skips offsets between batches, as the replica of a compacted log does. It may then do so anywhere.
    pub(super) has_gaps: bool,
    damage: Option<Error>,
}

impl<'a> SegmentCheck<'a> {
    /// `has_gaps` is that of the log's previous segment.
    pub(super) fn of(open: &OpenFile, origin: &'a Path, has_gaps: bool) -> Self {
        let read =
            |offsets| BatchReader::of_file(&open.file, open.len, offsets, Consumer::Inspection);
        let end = open.offsets.as_ref().map(|offsets| offsets.end);
        Self {
            origin,
            reader: open.offsets.clone().map(read),
            position: 0,
            required_end: end.filter(|_| open.is_full),
            has_gaps,
            damage: None,
        }
    }

    /// Verifies the batches that start before the position `end`.
    pub(super) fn verify_to(&mut self, end: u64) -> Result<()> {
        while let Some(reader) = self.reader.as_mut().filter(|_| self.position < end) {
            let expected = reader.next_offset();
            let damage = match reader.step() {
                Ok(Step::Batch(batch)) => {
                    self.has_gaps |= batch.header.base_offset > expected;
                    self.position = batch.end();
                    continue;
                }
                Ok(Step::End) => break,
                Ok(Step::Corrupt(lost)) => lost.error(self.origin),
                Err(e) if is_bad_sector(&e) => e,
                Err(e) => return Err(e),
            };
            (self.reader, self.damage) = (None, Some(damage));
        }
        Ok(())
    }

    /// The first corrupt range, or else the offsets that are missing from the end of the segment.
    pub(super) fn into_damage(self) -> Option<Error> {
        let Some(reader) = self.reader else {
            return self.damage;
        };
        let next = reader.next_offset();
        let end = self
            .required_end
            .filter(|end| next < *end && !self.has_gaps)?;
        let (path, last) = (self.origin.display(), end + -1);
        let text = format!(
            "{path}: offsets {next}..{last} are missing from its end; restore a backup, or accept the loss with `klog repair --apply`"
        );
        Some(Error::new(ErrorKind::CorruptState, text))
    }
}
