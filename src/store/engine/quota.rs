//! The size limit of a topic, over all its partitions.

use std::cmp::Reverse;
use std::sync::Arc;

use parking_lot::Mutex;

use super::catalog::Topic;
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::log::Log;
use crate::manager::{Manager, keeper_of};
use crate::types::Offset;

#[derive(Default)]
pub(super) struct Quota(Mutex<State>);

#[derive(Default)]
struct State {
    /// At least the bytes of the topic and of the running writes. They are counted again only if a write seems not to fit.
    estimate: Option<u64>,
    running: u64,
    /// The log end offsets after the last compaction for space.
    compacted: Vec<Offset>,
}

/// What a write may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Share {
    /// In a queue it leaves a sixteenth to the consumers, whose transactions may send to it.
    Plain,
    /// A handler's send leaves half as much.
    Handler,
    Consumer,
    /// Deletes from a table always succeed.
    Unlimited,
}

/// The space of a running write.
pub(super) struct Claim<'t>(&'t Quota, u64);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.0.lock().running -= self.1;
    }
}

/// How far a write may fill a topic, if that is limited. Fails if the write can never fit.
pub(super) fn ceiling_for(topic: &Topic, bytes: u64, share: Share) -> Result<Option<u64>> {
    let config = topic.config();
    let Some((limit, kind)) = config.retention_bytes.zip(config.kind()) else {
        return Ok(None);
    };
    let ceiling = match (kind, share) {
        (_, Share::Unlimited) => return Ok(None),
        (TopicKind::Queue, Share::Plain) => limit - limit / 16,
        (TopicKind::Queue, Share::Handler) => limit - limit / 32,
        _ => limit,
    };
    if bytes > ceiling {
        let text = format!(
            "a send of {bytes} bytes can never fit in topic {}, whose limit is {limit}; send less at once, or raise the limit",
            topic.name
        );
        return Err(Error::new(ErrorKind::RecordListTooLarge, text));
    }
    Ok(Some(ceiling))
}

/// Sets space aside, after freeing what the topic's kind allows. Fails with LOG_FULL.
pub(super) fn claim<'t>(
    manager: &Manager,
    topic: &'t Topic,
    bytes: u64,
    share: Share,
) -> Result<Claim<'t>> {
    let (config, name, mut state) = (topic.config(), &topic.name, topic.quota.0.lock());
    let limit = config.retention_bytes.unwrap_or(0);
    if let Some((ceiling, kind)) = ceiling_for(topic, bytes, share)?.zip(config.kind()) {
        while state.estimate.is_none_or(|used| used + bytes > ceiling) {
            let used = topic.bytes() + state.running;
            state.estimate = Some(used);
            let gap = (used + bytes).saturating_sub(ceiling);
            if gap > 0
                && (state.running + bytes > ceiling
                    || !free(manager, topic, kind, gap, &mut state)?)
            {
                let largest = topic
                    .logs
                    .iter()
                    .max_by_key(|log| log.size_bytes())
                    .unwrap_or(&topic.logs[0]);
                let keeper = keeper_of(largest, &manager.config().broker)?;
                return Err(Error::new(
                    ErrorKind::LogFull,
                    format!(
                        "topic {name} has reached its limit of {limit} bytes: in {} {keeper}",
                        largest.partition()
                    ),
                ));
            }
        }
    }
    state.estimate = state.estimate.map(|used| used + bytes);
    state.running += bytes;
    Ok(Claim(&topic.quota, bytes))
}

/// Returns whether anything has changed.
fn free(
    manager: &Manager,
    topic: &Topic,
    kind: TopicKind,
    gap: u64,
    state: &mut State,
) -> Result<bool> {
    let run = |log: &Log, step: &dyn Fn() -> Result<bool>| loop {
        match step() {
            Err(e) if matches!(e.kind(), ErrorKind::Busy | ErrorKind::CleanPaused) => {
                manager.await_upkeep(log);
            }
            outcome => return outcome,
        }
    };
    state.compacted.resize(topic.logs.len(), Offset::NONE);
    let mut logs: Vec<_> = topic
        .logs
        .iter()
        .enumerate()
        .filter(|(_, log)| log.size_bytes() > 0 && log.config().rules.is_managed)
        .collect();
    logs.sort_by_cached_key(|(_, log)| {
        (
            log.segments()
                .first()
                .and_then(|first| first.largest_timestamp().ok()),
            Reverse(log.size_bytes()),
        )
    });
    for (lane, log) in logs {
        let (end, first_end) = (log.end_offset(), first_segment_end(log));
        let has_changed = match kind {
            TopicKind::Queue => {
                log.is_consumed_below(first_end)
                    && run(log, &|| manager.remove_segments_below(log, first_end))?
            }
            TopicKind::Ring => run(log, &|| {
                Ok(manager.split_large_first(log, gap)?
                    || manager.remove_segments_below(log, first_end)?)
            })?,
            TopicKind::Table if state.compacted[lane] != end => {
                run(log, &|| manager.compact_fully(log).map(|()| true))?;
                state.compacted[lane] = end;
                true
            }
            TopicKind::Table | TopicKind::History => false,
        };
        if has_changed {
            return Ok(true);
        }
    }
    let worthwhile = topic.config().retention_bytes.unwrap_or(0) / 8 / topic.logs.len() as u64;
    for log in topic.logs.iter().filter(|_| kind == TopicKind::Queue) {
        if run(log, &|| manager.compact_queue(log, worthwhile))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn first_segment_end(log: &Arc<Log>) -> Offset {
    let end = log.end_offset();
    log.segments()
        .as_slice()
        .get(1)
        .map_or(end, |second| second.base_offset())
}
