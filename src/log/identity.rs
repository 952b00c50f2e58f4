//! Reads what identifies a log's records to committed offsets: its ids and its writer history.

use std::path::Path;

use super::local::LocalLog;
use super::properties::PropertiesFile;
use super::writer_history;
use crate::error::Result;
use crate::format::commit_identity::LogIdentity;
use crate::format::log_properties;
use crate::format::uuid::Uuid;
use crate::io::{FileSystem, exists};

/// Returns `None` if the log's directory is offline or gone, so that missing files are not taken for another log.
pub(super) fn read(local: &LocalLog) -> Result<Option<LogIdentity>> {
    while local.health().check().is_ok() {
        let dir = local.dir();
        let identity = read_in(local.fs(), &dir, local.topic_id())?;
        if exists(local.fs(), &dir)? {
            return Ok(Some(identity));
        }
        // Unless the log has just moved.
        if local.dir() == dir {
            break;
        }
    }
    Ok(None)
}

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
