//! Stores the content of a file in pages that each end with a checksum, so that a read verifies only what it needs.
//!
//! The file is never synced, so power loss may leave any page as zeros, or as that of a deleted file. A checksum therefore also
//! covers the id of the file and the number of the page.

use std::ops::Range;

use super::RunId;
use crate::format::crc::crc32c;

const PAGE_BYTES: usize = 1024;
const CHECKSUM_BYTES: usize = 4;
/// The content of each page but the last.
pub(crate) const CONTENT_BYTES: usize = PAGE_BYTES - CHECKSUM_BYTES;

fn checksum(id: RunId, number: usize, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let salt = (id.0 >> 32 ^ id.0).wrapping_add(number as u64);
    (crc32c(content) ^ (salt & 0xffff_ffff) as u32).to_be_bytes()
}

/// Encodes `content` as the pages that follow `file_bytes` of whole pages.
pub(crate) fn encode(id: RunId, file_bytes: usize, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(content.len().div_ceil(CONTENT_BYTES) * PAGE_BYTES);
    for (number, page) in (file_bytes / PAGE_BYTES..).zip(content.chunks(CONTENT_BYTES)) {
        out.extend_from_slice(page);
        out.extend(checksum(id, number, page));
    }
    out
}

/// The length of the content in a file of this size.
pub(crate) fn content_len(file_bytes: usize) -> usize {
    file_bytes.saturating_sub(file_bytes.div_ceil(PAGE_BYTES) * CHECKSUM_BYTES)
}

/// The bytes of the pages that hold a range of the content. `None` if the content is shorter.
pub(crate) fn holding(content: &Range<usize>, file_bytes: usize) -> Option<Range<usize>> {
    (content.start <= content.end && content.end <= content_len(file_bytes)).then(|| {
        let end = content.end.div_ceil(CONTENT_BYTES) * PAGE_BYTES;
        content.start / CONTENT_BYTES * PAGE_BYTES..end.min(file_bytes)
    })
}

/// Turns the bytes that [`holding`] has named into that `content`. Returns `None` if a checksum is wrong.
pub(crate) fn decode(id: RunId, content: &Range<usize>, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
    let first = content.start / CONTENT_BYTES;
    let mut skipped = content.start % CONTENT_BYTES;
    let mut len = 0;
    for (number, start) in (first..).zip((0..bytes.len()).step_by(PAGE_BYTES)) {
        let page = bytes.get(start..bytes.len().min(start + PAGE_BYTES))?;
        let (data, stored) = page.split_last_chunk()?;
        if *stored != checksum(id, number, data) {
            return None;
        }
        let kept = data.len().checked_sub(skipped)?;
        bytes.copy_within(start + skipped..start + skipped + kept, len);
        len += kept;
        skipped = 0;
    }
    bytes.truncate(content.len());
    (len >= content.len()).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: RunId = RunId(7);

    fn read(id: RunId, file: &[u8], content: &Range<usize>) -> Option<Vec<u8>> {
        let pages = file.get(holding(content, file.len())?)?;
        decode(id, content, pages.to_vec())
    }

    #[test]
    fn every_range_is_read_back_and_every_change_is_detected() {
        let content: Vec<_> = (0..2500_u32).map(|n| (n % 251) as u8).collect();
        let file = encode(ID, 0, &content);
        let edges = [0, 1, 1019, 1020, 1021, 2040, 2499, 2500];
        for (start, end) in edges
            .iter()
            .flat_map(|start| edges.map(|end| (*start, end)))
        {
            assert_eq!(
                read(ID, &file, &(start..end)).as_deref(),
                content.get(start..end)
            );
        }
        assert_eq!(read(RunId(8), &file, &(0..1)), None);
        assert_eq!(read(ID, file.get(1024..).unwrap(), &(0..1)), None);
        assert_eq!(read(ID, &[0; 1024], &(0..1)), None);
        for at in 0..file.len() {
            let mut changed = file.clone();
            *changed.get_mut(at).unwrap() ^= 1;
            assert_eq!(read(ID, &changed, &(0..2500)), None);
        }
    }
}
