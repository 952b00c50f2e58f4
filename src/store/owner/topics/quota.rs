//! The size limit of a topic, over all its partitions.
//!
//! A write *claims* its bytes before it starts. If they do not fit, space is freed as the topic's kind allows: a queue drops its
//! finished records, a ring its oldest, and a table its replaced values. A history drops nothing.

use std::cmp::Reverse;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::config::{LogConfig, TopicKind};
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
    /// The bytes of the claims that exist.
    running: u64,
    /// The log end offsets at the last compaction for space. A table's log is compacted again only once it has new records.
    compacted: Vec<Offset>,
}

/// How much of the limit a write may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Share {
    /// In a queue it leaves a sixteenth to the consumers, whose transactions may send to it.
    Plain,
    /// A send from the handler of a job leaves half as much, because finishing that job frees space.
    Handler,
    /// A transaction that acknowledges a record may use all.
    Consumer,
    /// Deletes from a table always succeed, because they are how its user frees space.
    Unlimited,
}

/// The space of a running write.
pub(crate) struct Claim<'t> {
    quota: &'t Quota,
    bytes: u64,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.quota.0.lock().running -= self.bytes;
    }
}

/// How far a write may fill a topic, if that is limited. Fails if the write can never fit.
pub(super) fn ceiling_for(
    name: &str,
    config: &LogConfig,
    bytes: u64,
    share: Share,
) -> Result<Option<u64>> {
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
            "a send of {bytes} bytes can never fit in topic {name}, whose limit is {limit}; send less at once, or raise the limit"
        );
        return Err(Error::new(ErrorKind::RecordListTooLarge, text));
    }
    Ok(Some(ceiling))
}

impl Quota {
    /// Sets space aside in the topic that has these `logs`. Fails with LOG_FULL.
    pub(super) fn claim(
        &self,
        manager: &Manager,
        name: &str,
        logs: &[Arc<Log>],
        bytes: u64,
        share: Share,
    ) -> Result<Claim<'_>> {
        let mut state = self.0.lock();
        let config = logs[0].config();
        let limit = config.retention_bytes.unwrap_or(0);
        if let Some((ceiling, kind)) = ceiling_for(name, &config, bytes, share)?.zip(config.kind())
        {
            while state.estimate.is_none_or(|used| used + bytes > ceiling) {
                let used = logs.iter().map(|log| log.size_bytes()).sum::<u64>() + state.running;
                state.estimate = Some(used);
                let gap = (used + bytes).saturating_sub(ceiling);
                // If the running writes alone fill the topic, freeing cannot help.
                if gap > 0
                    && (state.running + bytes > ceiling
                        || !free(manager, logs, kind, gap, &mut state)?)
                {
                    let largest = logs
                        .iter()
                        .max_by_key(|log| log.size_bytes())
                        .unwrap_or(&logs[0]);
                    // This says what keeps the records from being removed, such as a slow group.
                    let keeper = keeper_of(largest, &manager.config().broker)?;
                    let text = format!(
                        "topic {name} has reached its limit of {limit} bytes: in {} {keeper}",
                        largest.partition()
                    );
                    return Err(Error::new(ErrorKind::LogFull, text));
                }
            }
        }
        state.estimate = state.estimate.map(|used| used + bytes);
        state.running += bytes;
        Ok(Claim { quota: self, bytes })
    }
}

/// Takes one step towards freeing `gap` bytes, in the log with the oldest records first. Returns whether anything has changed.
fn free(
    manager: &Manager,
    logs: &[Arc<Log>],
    kind: TopicKind,
    gap: u64,
    state: &mut State,
) -> Result<bool> {
    // The background may be working on the log. The step is repeated after that.
    let run = |log: &Log, step: &dyn Fn() -> Result<bool>| loop {
        match step() {
            Err(e) if matches!(e.kind(), ErrorKind::Busy | ErrorKind::CleanPaused) => {
                manager.await_upkeep(log);
            }
            outcome => return outcome,
        }
    };
    state.compacted.resize(logs.len(), Offset::NONE);
    let mut by_age: Vec<_> = logs
        .iter()
        .enumerate()
        // A log is *managed* if retention and compaction may delete its records.
        .filter(|(_, log)| log.size_bytes() > 0 && log.config().rules.is_managed)
        .collect();
    by_age.sort_by_cached_key(|(_, log)| {
        (
            log.segments()
                .first()
                .and_then(|first| first.largest_timestamp().ok()),
            Reverse(log.size_bytes()),
        )
    });
    for (log_index, log) in by_age {
        let (end, first_end) = (log.end_offset(), first_segment_end(log));
        let has_changed = match kind {
            TopicKind::Queue => {
                log.is_consumed_below(first_end)
                    && run(log, &|| manager.remove_segments_below(log, first_end))?
            }
            // A ring loses unread records, so it splits a large segment rather than dropping far more than it needs.
            TopicKind::Ring => run(log, &|| {
                Ok(manager.split_large_first(log, gap)?
                    || manager.remove_segments_below(log, first_end)?)
            })?,
            TopicKind::Table if state.compacted[log_index] != end => {
                run(log, &|| manager.compact_fully(log).map(|()| true))?;
                state.compacted[log_index] = end;
                true
            }
            TopicKind::Table | TopicKind::History => false,
        };
        if has_changed {
            return Ok(true);
        }
    }
    // One unfinished record keeps a queue's whole segment. Rewriting it is the last resort, and must free an eighth of the limit.
    let worthwhile = logs[0].config().retention_bytes.unwrap_or(0) / 8 / logs.len() as u64;
    for log in logs.iter().filter(|_| kind == TopicKind::Queue) {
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
