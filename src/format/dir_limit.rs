//! `klog.limit` in a log directory: its `klog.dir.max.bytes`. Kafka ignores the file. A store has its limit in `klog.store` instead.

use std::ops::RangeInclusive;

use super::checksum_line;
use crate::error::{Error, ErrorKind, Result};

/// The name of the file.
pub(crate) const FILE: &str = "klog.limit";

const HEAD: &str =
    "# Written by klog. Change it with `klog config --max-bytes`.\nversion=1\nmax.bytes=";

/// The values that `klog.dir.max.bytes` can have. The smallest usable one depends on the block size, so the open checks that.
const BYTES: RangeInclusive<u64> = 1..=i64::MAX.unsigned_abs();

/// Encodes the file.
pub(crate) fn write(max_bytes: u64) -> Vec<u8> {
    checksum_line::append(&format!("{HEAD}{max_bytes}\n"))
}

/// Decodes the file. Fails with CORRUPT_STATE if it is corrupt, and with UNSUPPORTED if a later release wrote it.
pub(crate) fn parse(content: &[u8]) -> Result<u64> {
    let body = String::from_utf8_lossy(checksum_line::verify(content)?);
    let number = body
        .strip_prefix(HEAD)
        .and_then(|rest| rest.strip_suffix('\n'));
    number
        .and_then(|number| number.parse().ok())
        .filter(|bytes| BYTES.contains(bytes))
        .ok_or_else(|| Error::new(ErrorKind::Unsupported, "the file is not of version 1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.limit");

    #[test]
    fn version_1_is_read_and_written() {
        assert_eq!(parse(STORED).unwrap(), 5_000_000);
        assert_eq!(write(5_000_000), STORED);
    }
}
