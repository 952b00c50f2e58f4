//! Describes which records a caller has read, and detects later that some of them were replaced.

use std::sync::Arc;

use super::catalog::Topic;
use crate::error::{Error, ErrorKind, Result};
use crate::format::commit_identity::LogIdentity;
use crate::format::writer_history::WrittenBy;
use crate::log::Log;
use crate::store::protocol::View;
use crate::types::Offset;

pub(super) fn identity(log: &Log) -> Result<Arc<LogIdentity>> {
    log.check_open()?;
    log.dir_health().check()?;
    log.identity()?.ok_or_else(|| {
        Error::new(
            ErrorKind::DirOffline,
            format!("the directory {} is gone", log.dir().display()),
        )
    })
}

pub(super) fn last_writer(log: &Log) -> Result<WrittenBy> {
    Ok(identity(log)?.history.last_writer())
}

/// The offset below which the log has the records that it had while `writer` was its last. `None` if its history lacks that writer.
pub(super) fn unchanged_below(log: &Log, writer: WrittenBy) -> Result<Option<Offset>> {
    // In this order: a new writer is in the history before the log end offset passes its start.
    let end = log.end_offset();
    let below = identity(log)?.history.unchanged_below(writer);
    Ok(below.map(|below| below.min(end)))
}

/// Must follow the read of the `lanes`.
pub(super) fn after_read(topic: &Topic, lanes: impl Iterator<Item = usize>) -> Result<View> {
    let writers = lanes.map(|lane| {
        Ok((
            lane.try_into().unwrap_or(u32::MAX),
            last_writer(&topic.logs[lane])?,
        ))
    });
    Ok(View {
        instance: topic.instance,
        writers: writers.collect::<Result<_>>()?,
    })
}

/// The offset from which the records that the caller may have read in a lane are gone or replaced.
pub(super) fn replaced_from(view: Option<&View>, topic: &Topic, lane: u32) -> Result<Offset> {
    let writer = view.and_then(|view| view.writer(lane));
    let Some((log, writer)) = topic.logs.get(lane as usize).zip(writer) else {
        return Ok(Offset::MAX);
    };
    Ok(unchanged_below(log, writer)?.unwrap_or(Offset::MAX))
}
