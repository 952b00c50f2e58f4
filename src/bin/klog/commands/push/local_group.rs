//! `klog push --local-group`: the progress as the offsets of a consumer group in the log directory.
//!
//! The cluster's progress alone decides what is sent. The group follows it, and is never ahead of it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use klog::{CursorOptions, Log, Manager, OffsetReset, TopicKind, TopicPartition, WriteDurability};
use klog::{ErrorKind, Result};

use super::stream::Stream;
use crate::output::terminal::warn_once;

pub(super) struct LocalGroup<'a> {
    name: &'a str,
    /// The logs in which this process has claimed the group.
    claimed: BTreeMap<TopicPartition, Weak<Log>>,
}

impl<'a> LocalGroup<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        Self {
            name,
            claimed: BTreeMap::new(),
        }
    }

    /// Claims the group in new logs. A log that was never pushed gets its start offset, so that `klog groups` shows its lag
    /// before the cluster has been reached. Returns the first failure after trying all logs.
    pub(super) fn claim(&mut self, manager: &Manager, logs: &[Arc<Log>]) -> Result<()> {
        let mut claim = |log: &Arc<Log>| {
            let known = self.claimed.get(log.partition());
            if known.is_none_or(|known| known.as_ptr() != Arc::as_ptr(log)) {
                warn_unless_kept(log, self.name);
                let start = manager
                    .claim_group(
                        log,
                        self.name,
                        OffsetReset::Earliest,
                        CursorOptions::stored(),
                    )?
                    .position();
                manager.commit_offset(log, self.name, start, WriteDurability::PageCache)?;
                self.claimed
                    .insert(log.partition().clone(), Arc::downgrade(log));
            }
            Result::Ok(())
        };
        let mut first = Ok(());
        for log in logs {
            match claim(log) {
                Err(e) if e.kind() == ErrorKind::UnknownTopicOrPartition => {}
                // Each further log would wait for its lock too.
                Err(e) if e.kind() == ErrorKind::Busy => return Err(e),
                claimed => first = first.and(claimed),
            }
        }
        first
    }

    /// Commits the progress that the cluster has stored. After a failure the push continues, and the next round tries again.
    pub(super) fn commit(&self, manager: &Manager, stream: &mut Stream) {
        let Some(next) = stream
            .checked_next()
            .filter(|next| Some(*next) != stream.committed_locally)
        else {
            return;
        };
        // The owner syncs the commit before it deletes a record for it.
        match manager.commit_offset(&stream.log, self.name, next, WriteDurability::PageCache) {
            Ok(()) => stream.committed_locally = Some(next),
            Err(e) => self.warn(&e),
        }
    }

    pub(super) fn warn(&self, error: &klog::Error) {
        warn_once(
            &format!("local group {} {:?}", error.kind(), error.path()),
            format_args!(
                "the local group {} stays behind what is pushed until it can commit: {error}",
                self.name
            ),
        );
    }
}

fn warn_unless_kept(log: &Log, group: &str) {
    let (topic, mut groups) = (
        &log.partition().topic,
        klog::unstable::inspect::holding_groups(log),
    );
    let config = log.config();
    let warn = |kind: TopicKind, limit: &str| {
        warn_once(
            &format!("unkept {topic}"),
            format_args!(
                "topic {topic} is a {kind}, which deletes records {limit} even if they are not pushed yet; make that limit cover the \
                 longest outage, or pass --continue-after deleted"
            ),
        );
    };
    // Only a queue keeps records for its groups. A table keeps the latest value of each key, which is what the target needs.
    match config.kind() {
        Some(TopicKind::Queue) | None => {}
        Some(kind @ TopicKind::Ring) => return warn(kind, "at its size limit"),
        Some(kind) if config.retention_ms.is_some() => return warn(kind, "at its maximum age"),
        Some(_) => return,
    }
    if !groups.iter().any(|holding| holding == group) {
        groups.push(group.to_owned());
        warn_once(
            &format!("unkept {topic}"),
            format_args!(
                "topic {topic} keeps no records for group {group}, so retention or compaction may delete them before they are \
                 pushed; set klog.retention.groups={} for it, with `klog config` or in the application",
                groups.join(",")
            ),
        );
    }
}
