//! Describes which records a caller has read or sent, and detects later that some of them were replaced.

use std::sync::Arc;

use super::Parts;
use super::catalog::Topic;
use crate::error::{Error, ErrorKind, Result};
use crate::format::commit_identity::LogIdentity;
use crate::format::writer_history::WrittenBy;
use crate::log::Log;
use crate::store::protocol::{DeferredSends, Stretch, View};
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
pub(super) fn after_read(
    parts: &Parts,
    topic: &Topic,
    lanes: impl Iterator<Item = usize>,
) -> Result<View> {
    // A read-only log would read its writer history for each view.
    let writers = lanes.filter(|_| !parts.is_read_only()).map(|lane| {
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

/// Must follow an append to the `lane`.
pub(super) fn after_append(topic: &Topic, lane: usize) -> Result<Stretch> {
    Ok(Stretch {
        instance: topic.instance,
        lane: lane.try_into().unwrap_or(u32::MAX),
        writer: last_writer(&topic.logs[lane])?,
    })
}

/// Counts the `sends` whose last record is gone or replaced. Those of a deleted topic do not count.
pub(super) fn count_lost(parts: &Parts, sends: &[DeferredSends]) -> Result<u64> {
    let mut count = 0;
    for sent in sends {
        let topic = parts.catalog.find(&sent.topic)?;
        let topic = topic.filter(|topic| topic.instance == sent.stretch.instance);
        let lane = sent.stretch.lane as usize;
        let Some(log) = topic.as_ref().and_then(|topic| topic.logs.get(lane)) else {
            continue;
        };
        let kept_below = unchanged_below(log, sent.stretch.writer)?;
        count += u64::from(sent.last >= kept_below.unwrap_or_else(|| log.end_offset()));
    }
    Ok(count)
}
