//! `klog.store`, which marks the log directory of a store and holds its size limit, and the names of a store's other files.

use super::checksum_line;
use crate::config::parse_properties;
use crate::error::{Error, ErrorKind, Result};

pub(crate) const FILE: &str = "klog.store";
pub(crate) const SOCKET: &str = "klog.socket";
/// Locked by the process that owns the store or is about to, and by a command that has the directory.
pub(crate) const OWNER_LOCK: &str = "klog.owner.lock";
/// Separates the topic from the group in the name of a dead-letter queue.
pub(crate) const DEAD_LETTERS: &str = ".dead.";
const SESSION_PREFIX: &str = "klog.session.";

/// The file that a handle locks while it may hold records.
pub(crate) fn session_lock(session: u64) -> String {
    format!("{SESSION_PREFIX}{session:016x}")
}

pub(crate) fn is_session_lock(name: &str) -> bool {
    name.strip_prefix(SESSION_PREFIX)
        .is_some_and(|id| id.len() == 16 && u64::from_str_radix(id, 16).is_ok())
}

pub(crate) fn write(max_bytes: Option<u64>) -> Vec<u8> {
    let limit = max_bytes.map_or(-1, i128::from);
    checksum_line::append(&format!(
        "# Written by klog. Do not edit.\nversion=1\nmax.bytes={limit}\n"
    ))
}

/// Returns the size limit. Fails with CORRUPT_STATE, or with UNSUPPORTED if a later release wrote the file.
pub(crate) fn parse(content: &[u8]) -> Result<Option<u64>> {
    let corrupt = |what: &str| Error::new(ErrorKind::CorruptState, what);
    let lines =
        parse_properties(checksum_line::verify(content)?).map_err(|e| corrupt(e.message()))?;
    let number = |key| {
        lines
            .iter()
            .find(|line| line.key == key)?
            .value
            .parse::<i64>()
            .ok()
    };
    match (number("version"), number("max.bytes")) {
        (Some(1), Some(limit @ -1..)) => Ok(u64::try_from(limit).ok()),
        (Some(later @ 2..), _) => Err(Error::new(
            ErrorKind::Unsupported,
            format!("unknown version {later}, expected 1; use the release of klog that wrote it"),
        )),
        _ => Err(corrupt("version or max.bytes is missing or invalid")),
    }
}
