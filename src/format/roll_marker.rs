//! The roll marker of a partition directory: the base offset of the first segment whose sync may have been deferred.
//!
//! From that segment on, each segment ends exactly where the next starts, so a gap between two is a lost tail.
//!
//! The name is that of a deleted index which no segment can have. Kafka and klog 0.1.0 therefore remove the file when they
//! load the log. That matters: they would not update it when compaction creates legal gaps.

use super::checksum_line;
use crate::error::{Error, ErrorKind, Result};
use crate::types::Offset;

/// The name of the file.
pub(crate) const FILE: &str = "09223372036854775807.index.deleted";

const HEAD: &str =
    "# Written by klog while rolls defer their sync. Recovery needs it.\nversion=1\nunsynced.from=";

/// Encodes the file. Its length is constant and less than a sector, so it can be overwritten in place.
pub(crate) fn write(base: Offset) -> Vec<u8> {
    let body = format!("{HEAD}{:020}\n", base.0);
    checksum_line::append(&body)
}

/// Decodes the file. Returns `None` if it is incomplete or corrupt, and UNSUPPORTED if a later release wrote it.
pub(crate) fn parse(content: &[u8]) -> Result<Option<Offset>> {
    let Ok(body) = checksum_line::verify(content).map(String::from_utf8_lossy) else {
        return Ok(None);
    };
    match body.strip_prefix(HEAD).map(|base| base.trim_end().parse()) {
        Some(Ok(base)) => Ok(Some(Offset(base))),
        _ => Err(Error::new(
            ErrorKind::Unsupported,
            format!(
                "{FILE} is not of version 1; open and close the log with the release of klog that wrote it"
            ),
        )),
    }
}
