//! `klog.history` in a log directory. It marks a copy that keeps more than its source. Kafka ignores the file.

use super::checksum_line;
use crate::error::{Error, ErrorKind, Result};

/// The name of the file.
pub(crate) const FILE: &str = "klog.history";

const HEAD: &str = "# Written by klog. This copy keeps more than its source.\nversion=1\n";

/// Encodes the file.
pub(crate) fn write() -> Vec<u8> {
    checksum_line::append(HEAD)
}

/// Fails with UNSUPPORTED if a later release wrote the file. A corrupt one still marks its directory.
pub(crate) fn parse(content: &[u8]) -> Result<()> {
    match checksum_line::verify(content) {
        Ok(body) if body != HEAD.as_bytes() => Err(Error::new(
            ErrorKind::Unsupported,
            format!("{FILE} is not of version 1; use the release of klog that wrote it"),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.history");

    #[test]
    fn version_1_is_read_and_written() {
        parse(STORED).unwrap();
        assert_eq!(write(), STORED);
    }
}
