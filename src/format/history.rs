//! `klog.history` in a log directory. It marks a copy that keeps more than its source. Kafka ignores the file.

use super::checksum_line;
use crate::error::{Error, ErrorKind, Result};

/// The name of the file.
pub(crate) const FILE: &str = "klog.history";

const HEAD: &str = "# Written by klog. This copy keeps more than its source.\nversion=1\n";

/// Encodes the file. A history `is_backup` if it is a plain copy of another one, whose consumer groups it takes.
pub(crate) fn write(is_backup: bool) -> Vec<u8> {
    checksum_line::append(&format!("{HEAD}backup={is_backup}\n"))
}

/// Returns whether the history is a backup. Fails with UNSUPPORTED if a later release wrote the file. A corrupt one still marks its
/// directory, as a history that keeps its own groups.
pub(crate) fn parse(content: &[u8]) -> Result<bool> {
    let Ok(body) = checksum_line::verify(content) else {
        return Ok(false);
    };
    match body.strip_prefix(HEAD.as_bytes()) {
        Some(b"backup=true\n") => Ok(true),
        Some(b"backup=false\n") => Ok(false),
        _ => Err(Error::new(
            ErrorKind::Unsupported,
            format!("{FILE} is not of version 1; use the release of klog that wrote it"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.history");

    #[test]
    fn version_1_is_read_and_written() {
        assert!(!parse(STORED).unwrap());
        assert_eq!(write(false), STORED);
    }
}
