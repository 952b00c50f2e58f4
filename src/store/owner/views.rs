//! Detects that records which a caller has read or sent were replaced since.
//!
//! An I/O error can lose the unsynced end of a log, and later records then reuse those offsets. Each period of appends has a
//! random id, its *writer*, and the log's history says at which offset each writer started. A caller therefore keeps a *view*: the
//! last writer of each log at the time of its read. All records from the first offset of any later writer on are not the ones it saw.

use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::commit_identity::LogIdentity;
use crate::format::writer_history::WrittenBy;
use crate::log::Log;
use crate::store::owner::context::Context;
use crate::store::owner::topics::{Catalog, Topic};
use crate::store::protocol::{DeferredSends, Stretch, View};
use crate::types::Offset;

/// The ids and the writer history of a log. Fails if the log cannot be used.
pub(crate) fn identity(log: &Log) -> Result<Arc<LogIdentity>> {
    log.check_open()?;
    log.dir_health().check()?;
    log.identity()?.ok_or_else(|| {
        let text = format!("the directory {} is gone", log.dir().display());
        Error::new(ErrorKind::DirOffline, text)
    })
}

pub(crate) fn last_writer(log: &Log) -> Result<WrittenBy> {
    Ok(identity(log)?.history.last_writer())
}

/// The offset below which the log has the records that it had while `writer` was its last. `None` if its history lacks that writer,
/// because it keeps only the last 1,000 or was corrupt.
pub(crate) fn unchanged_below(log: &Log, writer: WrittenBy) -> Result<Option<Offset>> {
    // In this order: a new writer is in the history before the log end offset passes its start.
    let end = log.end_offset();
    let below = identity(log)?.history.unchanged_below(writer);
    Ok(below.map(|below| below.min(end)))
}

/// The view of a caller that has just read the logs with these indexes in `topic.logs()`. It must be taken after the read, or it could
/// miss the writer of the last records.
pub(crate) fn after_read(
    context: &Context,
    topic: &Topic,
    log_indexes: impl Iterator<Item = usize>,
) -> Result<View> {
    let mut writers = Vec::new();
    // A read-only store leaves the writers out, because it would read the history from disk for each view.
    if !context.is_read_only() {
        for index in log_indexes {
            writers.push((
                index.try_into().unwrap_or(u32::MAX),
                last_writer(&topic.logs()[index])?,
            ));
        }
    }
    Ok(View {
        // This tells the topic from a later one of the same name.
        instance: topic.instance(),
        writers,
    })
}

/// The offset from which the records that the caller may have read in a log are gone or replaced. It is the highest offset if
/// nothing is known, as for a client of a release without views.
pub(crate) fn replaced_from(view: Option<&View>, topic: &Topic, log_index: u32) -> Result<Offset> {
    let writer = view.and_then(|view| view.writer(log_index));
    let Some((log, writer)) = topic.logs().get(log_index as usize).zip(writer) else {
        return Ok(Offset::MAX);
    };
    Ok(unchanged_below(log, writer)?.unwrap_or(Offset::MAX))
}

/// As [`after_read`], for a send that has just been appended without a sync: its topic, log and writer. The sender later asks
/// [`count_lost`] about it.
pub(crate) fn after_append(topic: &Topic, log_index: usize) -> Result<Stretch> {
    Ok(Stretch {
        instance: topic.instance(),
        log_index: log_index.try_into().unwrap_or(u32::MAX),
        writer: last_writer(&topic.logs()[log_index])?,
    })
}

/// Counts the `sends`, which have returned without a sync, whose last record is gone or replaced. Those of a deleted topic do not count.
pub(crate) fn count_lost(catalog: &Catalog, sends: &[DeferredSends]) -> Result<u64> {
    let mut count = 0;
    for sent in sends {
        let topic = catalog.find(&sent.topic)?;
        let topic = topic.filter(|topic| topic.instance() == sent.stretch.instance);
        let log_index = sent.stretch.log_index as usize;
        let Some(log) = topic.as_ref().and_then(|topic| topic.logs().get(log_index)) else {
            continue;
        };
        let kept_below = unchanged_below(log, sent.stretch.writer)?;
        count += u64::from(sent.last >= kept_below.unwrap_or_else(|| log.end_offset()));
    }
    Ok(count)
}
