//! `klog.outdated` in a partition directory: the offset from which the log's future log may have records that were removed from
//! the log. Kafka ignores the file.

use super::checksum_line;
use crate::error::{Error, ErrorKind, Result};
use crate::types::Offset;

/// The name of the file.
pub(crate) const FILE: &str = "klog.outdated";

const HEAD: &str =
    "# Written by klog. The copy of an unfinished move must be truncated.\nversion=1\noffset=";

/// Encodes the file.
pub(crate) fn write(offset: Offset) -> Vec<u8> {
    checksum_line::append(&format!("{HEAD}{offset}\n"))
}

/// Decodes the file. Fails with CORRUPT_STATE if it is corrupt, and with UNSUPPORTED if a later release wrote it.
pub(crate) fn parse(content: &[u8]) -> Result<Offset> {
    let body = String::from_utf8_lossy(checksum_line::verify(content)?);
    let number = body
        .strip_prefix(HEAD)
        .and_then(|rest| rest.strip_suffix('\n'));
    let offset = number.and_then(|number| number.parse().ok()).map(Offset);
    offset
        .filter(|offset| *offset >= Offset::ZERO)
        .ok_or_else(|| Error::new(ErrorKind::Unsupported, "the file is not of version 1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.outdated");

    #[test]
    fn version_1_is_read_and_written() {
        assert_eq!(parse(STORED).unwrap(), Offset(5));
        assert_eq!(write(Offset(5)), STORED);
    }
}
