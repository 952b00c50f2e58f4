//! A range of a segment file that holds no valid batch.

use std::fmt;
use std::ops::Range;
use std::path::Path;

use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{BatchHeader, HEADER_BYTES};
use crate::format::check::Defect;
use crate::io::{File, written_end};
use crate::types::Offset;

/// The bytes between two valid batches, or between a valid batch and the end of the file.
#[derive(Clone, Debug)]
pub(crate) struct Corruption {
    /// The defect at the start of the range.
    pub(crate) defect: Defect,
    /// Positions in the file.
    pub(crate) bytes: Range<u64>,
    /// The offsets that the range may have held. Ends at [`Offset::MAX`] if nothing bounds them.
    pub(crate) offsets: Range<Offset>,
    /// The header at the start, if its size is exactly that of the range.
    pub(crate) header: Option<BatchHeader>,
    /// Whether the range is known to be a single batch.
    pub(crate) is_one_batch: bool,
    /// Whether the range may contain a batch with a matching CRC.
    pub(crate) has_intact_bytes: bool,
    /// Whether the range reaches the end of the file.
    pub(crate) is_tail: bool,
}

impl Corruption {
    /// Returns the error for a reader: the file, the position and the offset to resume at.
    #[cold]
    pub(crate) fn error(&self, path: &Path) -> Error {
        self.error_of_kind(ErrorKind::CorruptMessage, path)
    }

    pub(super) fn error_of_kind(&self, kind: ErrorKind, path: &Path) -> Error {
        let mut text = format!("{}: {self}", path.display());
        let resume = Some(self.offsets.end).filter(|end| *end < Offset::MAX);
        if let Some(resume) = resume {
            text = format!("{text}; resume at offset {resume}");
        }
        Error::new(kind, text)
            .in_file(path)
            .at_position(self.bytes.start)
            .at_offset(self.offsets.start)
            .resuming_at(resume.map(i64::from))
    }

    /// Whether the range looks like the space ahead of the appends: only zeros, which could hold a batch or end a page.
    pub(crate) fn is_zero_tail(&self, file: &dyn File) -> Result<bool> {
        let Range { start, end } = self.bytes;
        let is_space = end - start >= HEADER_BYTES as u64 || end.is_multiple_of(4096);
        Ok(self.is_tail && is_space && written_end(file)? <= start)
    }

    /// Describes the offsets that cannot be read.
    pub(crate) fn loss(&self) -> String {
        let Range { start, end } = self.offsets;
        if end == Offset::MAX {
            format!("nothing is readable from offset {start} on")
        } else if start.next() == end {
            format!("offset {start} is unreadable")
        } else if start < end {
            format!("offsets {start} to {} are unreadable", end + -1)
        } else {
            "no offset is affected".to_owned()
        }
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "corrupt batch at position {}: {}; {}",
            self.bytes.start,
            self.defect,
            self.loss()
        )
    }
}
