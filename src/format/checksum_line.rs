//! The last line of klog's own text files: the CRC-32C of all bytes before it.

use super::crc::crc32c;
use crate::error::{Error, ErrorKind, Result};

fn line(body: &[u8]) -> String {
    format!("crc32c={:08x}\n", crc32c(body))
}

/// Returns `body` followed by its checksum line.
pub(super) fn append(body: &str) -> Vec<u8> {
    [body, &line(body.as_bytes())].concat().into_bytes()
}

/// Returns the bytes before the checksum line. Fails with CORRUPT_STATE if the line does not match them.
pub(super) fn verify(content: &[u8]) -> Result<&[u8]> {
    let (body, last) = content.split_at(content.len().saturating_sub("crc32c=00000000\n".len()));
    if last == line(body).as_bytes() {
        return Ok(body);
    }
    Err(Error::new(
        ErrorKind::CorruptState,
        "checksum mismatch: the file is truncated, corrupt or was edited",
    ))
}
