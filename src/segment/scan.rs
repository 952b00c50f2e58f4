//! A buffered scan of the batches in a file.
//!
//! [`BatchScan::next_batch`] follows the size fields up to a given end position, and checks neither CRCs nor the order of offsets.
//! [`BatchReader`] adds these checks. A scan uses one buffer. It checks the CRC of a batch that is larger than the buffer piece by
//! piece, so a corrupt size field causes no large allocation.
//!
//! Implements tests/spec/records.md 2.14 and tests/spec/log.md 12.4-12.6.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

use super::policy::Consumer;
use super::reader::{BatchReader, Step};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::format::check::{self, Defect};
use crate::format::codec::Decompressor;
use crate::format::crc::BatchSum;
use crate::format::legacy;
use crate::io::File;
use crate::types::{Offset, to_usize};

/// The read size of a scan of whole batches. A larger batch is held in memory only if the caller asks for its bytes.
const CHUNK_BYTES: usize = 1024 * 1024;
/// The maximum read size of a scan of headers.
const HEADERS_CHUNK_BYTES: usize = 64 * 1024;
/// A scan of headers reads through batches of up to this size, which costs less than one system call for each.
const READ_THROUGH_BYTES: u64 = 8 * 1024;
/// The initial read size of a scan of headers. A lookup ends at one of the next few headers, and batches are often larger than this.
const HEADERS_FIRST_BYTES: usize = 512;
/// The factor by which the read size grows when the batches turn out to be small.
const HEADERS_GROWTH: usize = 4;

/// The largest read that [`BatchScan::expecting`] allows, and the largest buffer that is kept for reuse.
const EXPECTED_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// A buffer for this thread's next lookup, which then need not allocate and zero a new one.
    static SPARE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A batch that a scan has found.
#[derive(Clone, Copy, Debug)]
pub struct Scanned {
    /// The file position at which the batch starts.
    pub position: u64,
    /// The header of the batch.
    pub header: BatchHeader,
}

impl Scanned {
    /// Returns the file position after the batch.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.position + u64::from(self.header.size_bytes)
    }
}

/// How a scan ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// The scan reached the end, or a remainder of this many bytes that is not a whole batch.
    Rest(u64),
    /// The scan stopped at an impossible size field.
    Bad,
}

/// Scans the batches of a file between two positions.
pub struct BatchScan {
    file: Arc<dyn File>,
    position: u64,
    end: u64,
    /// The number of bytes that are read at a time.
    chunk_bytes: usize,
    /// Whether the caller needs only headers. `chunk_bytes` then follows the distance between them.
    reads_headers: bool,
    /// The first `buffered` bytes are the file's bytes from position `buffer_position` on. The rest is initialized space that later reads
    /// reuse.
    buffer: Vec<u8>,
    buffer_position: u64,
    buffered: usize,
    /// See [`Self::mapped`].
    is_mapped: bool,
}

impl BatchScan {
    /// Creates a scan for a caller that needs whole batches.
    #[must_use]
    pub fn new(file: Arc<dyn File>, range: Range<u64>) -> Self {
        Self::reading(file, range, CHUNK_BYTES)
    }

    /// Creates a scan for a caller that needs only headers. It reads ahead less, and skips almost all of a large batch.
    #[must_use]
    pub fn headers(file: Arc<dyn File>, range: Range<u64>) -> Self {
        let mut scan = Self::reading(file, range, HEADERS_FIRST_BYTES);
        scan.reads_headers = true;
        scan
    }

    /// Hints that about `bytes` bytes will be needed. Up to 64 KiB, they are fetched in one read; a larger hint is ignored.
    #[must_use]
    pub fn expecting(mut self, bytes: u64) -> Self {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        if bytes <= EXPECTED_BYTES_MAX {
            self.chunk_bytes = self.chunk_bytes.max(bytes);
        }
        self
    }

    /// Lets the scan copy from a memory mapping of the file, if the user has enabled that ([`File::read_mapped`]).
    pub(super) fn mapped(mut self) -> Self {
        self.is_mapped = true;
        self
    }

    /// Creates a scan that reads `chunk_bytes` at a time.
    #[must_use]
    pub fn reading(file: Arc<dyn File>, range: Range<u64>, chunk_bytes: usize) -> Self {
        Self {
            file,
            position: range.start,
            end: range.end,
            chunk_bytes,
            reads_headers: false,
            buffer: Vec::new(),
            buffer_position: range.start,
            buffered: 0,
            is_mapped: false,
        }
    }

    /// Returns the position at which the next batch is expected.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the number of bytes from the current position to the end of the scan.
    #[must_use]
    pub fn rest_bytes(&self) -> u64 {
        self.end.saturating_sub(self.position)
    }

    /// Returns the next batch, or `None` if less than a whole batch is left.
    ///
    /// Fails with CORRUPT_MESSAGE and the position if the size field is below 14, the minimum for any magic, or if the batch is too
    /// short for its own magic.
    pub fn next_batch(&mut self) -> Result<Option<Scanned>> {
        match self.frame_at(self.position)? {
            Ok(scanned) => {
                self.position = scanned.end();
                Ok(Some(scanned))
            }
            // `Torn` means that the batch does not end within the scan.
            Err(Defect::Torn(_)) => Ok(None),
            Err(defect) => Err(Error::corrupt(defect.to_string()).at_position(self.position)),
        }
    }

    /// Parses the header at `position`, without moving there. The inner error means that the size field is impossible or that the batch
    /// is incomplete.
    #[inline]
    pub(crate) fn frame_at(
        &mut self,
        position: u64,
    ) -> Result<std::result::Result<Scanned, Defect>> {
        let rest = self.end.saturating_sub(position);
        Ok(check::frame(self.head_at(position)?, rest).map(|header| Scanned { position, header }))
    }

    /// Returns the batch at `position` if its CRC matches.
    pub(super) fn intact_at(&mut self, position: u64) -> Result<Option<Scanned>> {
        match self.frame_at(position)? {
            Ok(scanned) if self.has_valid_crc(&scanned)? => Ok(Some(scanned)),
            _ => Ok(None),
        }
    }

    /// Returns whether the CRC of a batch matches.
    pub(crate) fn has_valid_crc(&mut self, scanned: &Scanned) -> Result<bool> {
        Ok(self.checksum_of(scanned)?.check().is_ok())
    }

    /// Returns the offset in the first 8 bytes of the batch at `position`, or `None` if fewer bytes remain. Does not change the buffer.
    pub(crate) fn offset_field_at(&self, position: u64) -> Result<Option<Offset>> {
        let mut field = [0; 8];
        // Take the field from the buffer if it is there. Otherwise read it from the file, unless the scan or the file ends first.
        if let Some(buffered) = self.buffered_from(position).first_chunk() {
            field = *buffered;
        } else if position + 8 > self.end || self.file.read_at(&mut field, position)? < 8 {
            return Ok(None);
        }
        Ok(Some(Offset(i64::from_be_bytes(field))))
    }

    /// Returns the bytes of the header at `position`, or fewer at the end of the scan.
    #[inline]
    pub(super) fn head_at(&mut self, position: u64) -> Result<&[u8]> {
        self.window_at(position, HEADER_BYTES)
    }

    /// Returns `len` bytes at `position`, or fewer at the end of the scan. Fails if the file ends before that.
    #[inline]
    pub(super) fn window_at(&mut self, position: u64, len: usize) -> Result<&[u8]> {
        let len = to_usize(self.end.saturating_sub(position)).min(len);
        let bytes = self.bytes_at(position, len)?;
        if bytes.len() < len {
            return Err(truncated_while_open(position));
        }
        Ok(bytes)
    }

    /// Returns a second scan of the remaining headers, with its own buffer.
    pub(super) fn probe(&self) -> Self {
        Self::headers(Arc::clone(&self.file), self.position..self.end)
    }

    pub(super) fn move_to(&mut self, position: u64) {
        self.position = position;
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    pub(super) fn file(&self) -> &dyn File {
        &*self.file
    }

    /// Returns all bytes of the batch that [`Self::next_batch`] returned last.
    pub fn bytes_of(&mut self, scanned: &Scanned) -> Result<Batch<'_>> {
        let position = scanned.position;
        let bytes = self.bytes_at(position, scanned.header.size_bytes as usize)?;
        if bytes.len() < scanned.header.size_bytes as usize {
            return Err(Error::corrupt("the file ends inside a batch").at_position(position));
        }
        Batch::new(bytes).map_err(|e| e.at_position(position))
    }

    /// Checks the CRC of the batch that [`Self::next_batch`] returned last. Holds at most one chunk of the batch in memory.
    pub fn ensure_valid(&mut self, scanned: &Scanned) -> Result<()> {
        self.checksum_of(scanned)?
            .check()
            .map_err(|e| e.at_position(scanned.position))
    }

    /// Computes the CRC of a batch, piece by piece.
    fn checksum_of(&mut self, scanned: &Scanned) -> Result<BatchSum> {
        let mut sum = BatchSum::new(&scanned.header);
        let piece_bytes = self.chunk_bytes.max(CHUNK_BYTES);
        let mut at = scanned.position;
        while at < scanned.end() {
            let len = to_usize(scanned.end() - at).min(piece_bytes);
            sum.update(self.window_at(at, len)?);
            at += len as u64;
        }
        Ok(sum)
    }

    /// Returns the next batch, or `None` if less than a whole batch is left. Fails with CORRUPT_MESSAGE unless the batch has a valid
    /// CRC and its offsets are at or above `expected`.
    pub fn next_valid(&mut self, expected: Offset) -> Result<Option<Scanned>> {
        // A `BatchReader` owns its scan, so move this scan into one for a single step, and then take it back.
        let placeholder = self.probe();
        let scan = std::mem::replace(self, placeholder);
        let mut reader = BatchReader::new(scan, expected..Offset::MAX, Consumer::Recovery);
        let step = reader.step();
        *self = reader.into_scan();
        match step? {
            Step::Batch(scanned) => Ok(Some(scanned)),
            Step::End => Ok(None),
            // An incomplete batch is not an error. Move back to its start, so that its bytes count as the rest of the scan.
            Step::Corrupt(lost) if matches!(lost.defect, Defect::Torn(_)) => {
                self.position = lost.bytes.start;
                Ok(None)
            }
            Step::Corrupt(lost) => {
                Err(Error::corrupt(lost.to_string()).at_position(lost.bytes.start))
            }
        }
    }

    /// Scans to the end, and returns the offset after the last batch. All CRCs must be valid, offsets must increase from `expected` on,
    /// and no partial batch may remain. The inner error describes the first violation.
    pub fn end_of_valid(
        &mut self,
        mut expected: Offset,
    ) -> Result<std::result::Result<Offset, String>> {
        loop {
            match self.next_valid(expected) {
                Ok(Some(scanned)) => expected = scanned.header.last_offset.next(),
                Ok(None) => return Ok(self.trailing().map_or(Ok(expected), Err)),
                Err(e) if e.is_corrupt_data() => return Ok(Err(e.to_string())),
                Err(e) => return Err(e),
            }
        }
    }

    /// Returns the first offset of the batch that [`Self::next_batch`] returned last. A compressed wrapper of magic 0 or 1 has to be
    /// decompressed for this.
    pub fn base_offset_of(&mut self, scanned: &Scanned) -> Result<Offset> {
        if scanned.header.is_v2() || !scanned.header.attributes.is_compressed() {
            return Ok(scanned.header.base_offset);
        }
        legacy::base_offset(&self.bytes_of(scanned)?, &mut Decompressor::new())
    }

    /// Describes the bytes after the last whole batch, if there are any.
    #[must_use]
    pub fn trailing(&self) -> Option<String> {
        let rest = self.rest_bytes();
        (rest > 0).then(|| {
            format!(
                "{rest} bytes after the last whole batch, at position {}",
                self.position()
            )
        })
    }

    /// Returns the buffered bytes from `position` on.
    #[inline]
    pub(super) fn buffered_from(&self, position: u64) -> &[u8] {
        let from = position.checked_sub(self.buffer_position).map(to_usize);
        let buffered = from.and_then(|from| self.buffer.get(from..self.buffered));
        buffered.unwrap_or_default()
    }

    /// Returns `len` bytes at `position`, or fewer if the file or the scan ends first.
    #[inline]
    fn bytes_at(&mut self, position: u64, len: usize) -> Result<&[u8]> {
        if position < self.buffer_position
            || position + len as u64 > self.buffer_position + self.buffered as u64
        {
            self.fill(position, len)?;
        }
        let rest = self.buffered_from(position);
        Ok(rest.get(..len).unwrap_or(rest))
    }

    /// Refills the buffer so that it starts at `position`, with `len` bytes or one chunk, whichever is more. Reads nothing beyond the end
    /// of the scan. Bytes that are already buffered are not read again.
    fn fill(&mut self, position: u64, len: usize) -> Result<()> {
        debug_assert!(
            self.buffered <= self.buffer.len(),
            "the held bytes must be in the buffer"
        );
        // If `position` is within the buffer, move the bytes from there on to its start.
        let mut kept = 0;
        if let Some(from) = position.checked_sub(self.buffer_position).map(to_usize)
            && from < self.buffered
        {
            self.buffer.copy_within(from..self.buffered, 0);
            kept = self.buffered - from;
        }
        // A read close to the previous one means that the batches are small, so larger reads save system calls. An empty buffer means
        // that there was no previous read to compare with.
        if self.reads_headers && self.buffered > 0 {
            let skipped = position.abs_diff(self.buffer_position + self.buffered as u64);
            self.chunk_bytes = if kept > 0 || skipped <= READ_THROUGH_BYTES {
                (self.chunk_bytes * HEADERS_GROWTH).min(HEADERS_CHUNK_BYTES)
            } else {
                HEADERS_FIRST_BYTES
            };
        }
        self.buffer_position = position;
        self.buffered = kept;
        let rest = to_usize(self.end.saturating_sub(position));
        // The number of bytes that the buffer should hold afterwards.
        let target = len.max(self.chunk_bytes).min(rest);
        if target <= kept {
            return Ok(());
        }
        if self.buffer.is_empty() && target <= EXPECTED_BYTES_MAX {
            self.buffer = SPARE_BUFFER.try_with(Cell::take).unwrap_or_default();
        }
        if self.buffer.len() < target {
            self.buffer
                .try_reserve_exact(target - self.buffer.len())
                .map_err(|_| {
                    Error::new(
                        ErrorKind::NoMemory,
                        format!("no memory for a batch of {len} bytes"),
                    )
                })?;
            self.buffer.resize(target, 0);
        }
        if let Some(free) = self.buffer.get_mut(kept..target) {
            let read = if self.is_mapped {
                File::read_mapped
            } else {
                File::read_at
            };
            self.buffered = kept + read(&*self.file, free, position + kept as u64)?;
        }
        Ok(())
    }
}

impl Drop for BatchScan {
    fn drop(&mut self) {
        let buffer = std::mem::take(&mut self.buffer);
        if (1..=EXPECTED_BYTES_MAX).contains(&buffer.len()) {
            // The thread-local may already be destroyed if the thread is exiting.
            let _ = SPARE_BUFFER.try_with(|spare| spare.set(buffer));
        }
    }
}

#[cold]
fn truncated_while_open(position: u64) -> Error {
    Error::corrupt("the file ends inside a batch: it was truncated while it was open")
        .at_position(position)
}
