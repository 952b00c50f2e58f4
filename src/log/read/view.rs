//! Views: zero-copy access to stored batches, as memory and as a region of a file (docs/reference/c-abi.md).
//!
//! The bytes of a view stay valid until it is dropped. Retention, the cleaner and the truncation of whole segments only unlink
//! files. A view also *pins* its byte range: it registers the range as in use. A truncation inside a pinned range replaces the file
//! instead of shortening it (`segment/replace.rs`).
//!
//! A view pins its range and then checks for a truncation. A truncation announces itself and then checks for pins. So if they race,
//! at least one of them sees the other.

use std::os::fd::RawFd;

use super::{ReadCut, ReadOptions, ReadResult, ReadStart, Reader};
use crate::error::Result;
use crate::io::{PinMemory, PinnedBytes};
use crate::log::dir::PinCount;
use crate::types::Offset;

/// Which batch headers are read to find the end of a view.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) enum HeaderCheck {
    /// All of them, so that the view ends before a corrupt range.
    All,
    /// The first one, and those after the last offset index entry in the view.
    Ends,
}

/// Stored batches of one segment, which stay readable until the view is dropped.
///
/// ```
/// # use std::sync::Arc;
/// # use klog::{AppendOptions, BatchBuilder, ConfigSet, CreateOptions, Manager, ManagerOptions, Offset, ReadOptions};
/// # use klog::{TimestampMs, TopicPartition};
/// # fn main() -> klog::Result<()> {
/// # let temporary = tempfile::tempdir().expect("a temporary directory");
/// # let config = Arc::new(ConfigSet::broker().resolve()?);
/// # let manager = Manager::open(ManagerOptions::new(vec![temporary.path().to_path_buf()], config))?;
/// # let log = manager.get_or_create_log(&TopicPartition::new("orders", 0), &CreateOptions::default())?;
/// let mut batch = BatchBuilder::new();
/// batch.push(TimestampMs(1), None, Some(b"value"), [].into_iter())?;
/// let appended = log.append(&mut batch, &AppendOptions::default())?;
///
/// let view = log.view(Offset::ZERO, &ReadOptions::default())?;
/// assert_eq!(view.bytes().len() as u64, appended.bytes_appended);
/// assert_eq!(view.next_offset(), Offset(1));
/// manager.close()?;
/// assert_eq!(view.bytes()[16], 2, "the magic of the batch, read after the close");
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct View {
    pinned: PinnedBytes,
    first_offset: Offset,
    next_offset: Offset,
    segment_base_offset: Offset,
    position: u64,
    is_first_larger: bool,
    readable_upto: Offset,
    /// Counts these bytes in the metric of pinned bytes, until the view is dropped.
    _count: PinCount,
}

impl View {
    /// Returns the stored batches. Their checksums were not verified. If another process owns the files and truncates them,
    /// touching the mapping raises SIGBUS. With [`crate::io::UnmappedFs`] the bytes are a copy, so that cannot happen.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.pinned
    }

    /// Whether [`Self::bytes`] is a mapping and not a copy.
    #[must_use]
    pub fn is_mapped(&self) -> bool {
        self.pinned.is_mapped()
    }

    /// The view's own descriptor of the segment file, in which the bytes start at [`Self::position`]. `None` for an empty view,
    /// and on file systems without descriptors.
    #[must_use]
    pub fn fd(&self) -> Option<RawFd> {
        self.pinned.region().map(|(fd, _)| fd)
    }

    /// The base offset of the first batch, which may be below the requested offset. Without a whole batch, the requested
    /// offset.
    #[must_use]
    pub fn first_offset(&self) -> Offset {
        self.first_offset
    }

    /// The offset to read next, after the last whole batch. In an unchecked view it may also be after an offset gap that follows.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The base offset of the segment; -1 if there was nothing to read.
    #[must_use]
    pub fn segment_base_offset(&self) -> Offset {
        self.segment_base_offset
    }

    /// The position of the first byte in the segment file.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Whether the first batch was left out because it is larger than `max_bytes`; see [`ReadResult::is_first_larger`].
    #[must_use]
    pub fn is_first_larger(&self) -> bool {
        self.is_first_larger
    }

    /// The offset at which a reader with the view's isolation had to stop, when the view was opened.
    #[must_use]
    pub fn readable_upto(&self) -> Offset {
        self.readable_upto
    }
}

impl Reader {
    /// Makes one attempt to open a view from the offset `start`. The caller checks for a truncation afterwards.
    pub(in crate::log) fn view(
        &self,
        start: Offset,
        options: &ReadOptions,
        check: HeaderCheck,
    ) -> Result<View> {
        let (empty, place) = self.locate(start, options, &mut [])?;
        let readable_upto = empty.readable_upto(options.isolation);
        let (found, end) = match &place {
            None => (empty, None),
            Some(place) => place.view_of(options, check, &empty)?,
        };
        let pinned = match (&place, end) {
            (Some(place), Some(end)) if end > found.position => place
                .segment
                .file()
                .pin(found.position..end, PinMemory::Mapped)?,
            _ => PinnedBytes::copied(Vec::new()),
        };
        let bytes = pinned.len() as u64;
        Ok(View {
            pinned,
            first_offset: found.first_offset,
            next_offset: found.next_offset,
            segment_base_offset: found.segment_base_offset,
            position: found.position,
            is_first_larger: found.is_first_larger,
            readable_upto,
            _count: self.local.shared().monitor().count_pinned(bytes),
        })
    }
}

impl ReadStart {
    /// Determines the batches of a view that starts here, and its end position, which is `None` if the first batch is too large.
    /// Only batch headers are read.
    fn view_of(
        &self,
        options: &ReadOptions,
        check: HeaderCheck,
        empty: &ReadResult,
    ) -> Result<(ReadResult, Option<u64>)> {
        let mut found = self.empty_result(options, empty);
        if options.cut == ReadCut::BehindBatch && self.is_first_too_large(options) {
            return Ok((found, None));
        }
        let len = self.wanted_bytes(options);
        let upto = self.first.position + len as u64;
        let run = match check {
            HeaderCheck::All => self
                .segment
                .run_from(&self.first, upto, self.extent, None)?,
            HeaderCheck::Ends => self
                .segment
                .unchecked_run_from(&self.first, upto, self.extent)?,
        };
        self.record_run(&run, len, options.cut, &mut found);
        Ok((found, Some(found.position + found.bytes as u64)))
    }
}
