//! Reads a log's identity: its log id, topic id and writer history.
//!
//! An offset commit stores a part of the identity. That shows later whether the offset still refers to the same records, or whether
//! the log has been re-created or truncated since (`format/commit_identity.rs`).

use std::path::Path;

use super::local::LocalLog;
use super::properties::PropertiesFile;
use super::writer_history;
use crate::error::Result;
use crate::format::commit_identity::LogIdentity;
use crate::format::log_properties;
use crate::format::uuid::Uuid;
use crate::io::{FileSystem, exists};

/// Reads the identity of an open log. Returns `None` if its directory is offline or no longer exists, because the missing files would
/// look like the identity of a different log.
pub(super) fn read(local: &LocalLog) -> Result<Option<LogIdentity>> {
    while local.health().check().is_ok() {
        let dir = local.dir();
        let identity = read_in(local.fs(), &dir, local.topic_id())?;
        if exists(local.fs(), &dir)? {
            return Ok(Some(identity));
        }
        // The directory no longer exists. If the log has just moved, try again in its new directory.
        if local.dir() == dir {
            break;
        }
    }
    Ok(None)
}

/// Reads the identity of the log in the partition directory `dir`. An invalid `klog.properties` yields the zero log id.
pub(super) fn read_in(
    fs: &dyn FileSystem,
    dir: &Path,
    topic_id: Option<Uuid>,
) -> Result<LogIdentity> {
    let log_id = PropertiesFile::read(fs, dir)?.and_then(|file| {
        log_properties::parse(&file.content).map_or(Some(Uuid::ZERO), |found| found.log_id)
    });
    Ok(LogIdentity {
        log_id,
        topic_id,
        history: writer_history::read(fs, dir)?,
    })
}
