//! Gathers a store's status: each topic with its size, and each of its groups with its lag and the number of jobs in each state.
//!
//! A group either reads in order and has only committed offsets, or has workers and a state for each unfinished record, a *job*.
//! Workers read from *sources*: the topic's partitions, and the group's dead-letter queue, whose records are *letters*.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::ops::Range;
use std::sync::Arc;

use crate::error::Result;
use crate::format::group_notes::{MemberId, Phase};
use crate::format::timer;
use crate::log::Log;
use crate::manager::{GroupOffset, read_stored_limit};
use crate::store::owner::context::Context;
use crate::store::owner::fullness::Fullness;
use crate::store::owner::groups::{Group, GroupHandle, Groups, Mode};
use crate::store::owner::jobs::job_state;
use crate::store::owner::obsolete::obsolete_bytes;
use crate::store::owner::queue::{PAUSED, WorkQueue};
use crate::store::owner::read::{Cursors, OnCorruption, count_records, live_start};
use crate::store::owner::timers::Timers;
use crate::store::owner::topics::{Catalog, is_own_dead_letters};
use crate::store::status::is_near_own_limit;
use crate::store::{GroupStatus, JobState, Status, TopicStatus};
use crate::types::Offset;

pub(crate) struct Reports {
    context: Arc<Context>,
    cursors: Arc<Cursors>,
    catalog: Arc<Catalog>,
    groups: Arc<Groups>,
    timers: Arc<Timers>,
}

impl Reports {
    pub(crate) fn new(
        context: &Arc<Context>,
        cursors: &Arc<Cursors>,
        catalog: &Arc<Catalog>,
        groups: &Arc<Groups>,
        timers: &Arc<Timers>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            cursors: Arc::clone(cursors),
            catalog: Arc::clone(catalog),
            groups: Arc::clone(groups),
            timers: Arc::clone(timers),
        }
    }

    /// The status and the manager's metrics as OpenMetrics text.
    pub(crate) fn metrics(&self) -> Result<String> {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = self.status()?.write_metrics(&mut text);
        text += "# TYPE klog_store_key_waits gauge\n# HELP klog_store_key_waits The calls of all processes that wait for a key.\n";
        if !self.context.is_read_only() {
            let topics = self.catalog.loaded();
            let waits = topics
                .iter()
                .map(|topic| topic.signal().key_waiters().count());
            let _ = writeln!(text, "klog_store_key_waits {}", waits.sum::<usize>());
        }
        self.timers.write_metrics(&mut text);
        Ok(text + &crate::service::metrics::text(self.context.manager())?)
    }

    pub(crate) fn status(&self) -> Result<Status> {
        self.catalog.refresh()?;
        // A failure here, like any of one topic, is shown with the topics. The status is needed most when something is broken.
        let mut offsets = self.context.manager().group_offsets(None);
        if let Ok(offsets) = &mut offsets {
            offsets.sort_by(|a, b| a.partition.topic.cmp(&b.partition.topic));
        }
        let mut topics = Vec::new();
        for name in self.catalog.names() {
            let mut topic = TopicStatus {
                name,
                ..TopicStatus::default()
            };
            topic.error = self
                .describe_topic(&offsets, &mut topic)
                .err()
                .map(|error| error.to_string());
            if topic.partitions > 0 || topic.error.is_some() {
                topics.push(topic);
            }
        }
        // The internal topic of the sends for later is listed only if it fails.
        let timers = self.catalog.logs_of(timer::TOPIC).unwrap_or_else(|error| {
            topics.push(TopicStatus {
                name: timer::TOPIC.to_owned(),
                error: Some(error.to_string()),
                ..TopicStatus::default()
            });
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            Vec::new()
        });
        let timer_bytes: u64 = timers.iter().map(|log| log.size_bytes()).sum();
        let max_bytes = self.limit();
        let fullness = Fullness::of(&self.context, max_bytes).ok();
        let counted = max_bytes.and_then(|_| fullness.as_ref()?.used_bytes());
        Ok(Status {
            bytes: counted.unwrap_or_else(|| {
                topics.iter().map(|topic| topic.bytes).sum::<u64>() + timer_bytes
            }),
            max_bytes,
            owner: (!self.context.is_read_only()).then(std::process::id),
            topics,
            // Finding the obsolete records costs reads, which a store that is at most half full does not need.
            full_thousandths: fullness.and_then(|fullness| match fullness.thousandths(0)? {
                low @ ..=500 => Some(low),
                _ => fullness.thousandths(obsolete_bytes(
                    self.context.manager(),
                    &self.catalog.loaded(),
                )),
            }),
        })
    }

    /// A read-only store has only the stored limit.
    fn limit(&self) -> Option<u64> {
        let context = &self.context;
        context
            .limit()
            .or_else(|| read_stored_limit(context.fs(), context.dir()).ok()?)
    }

    /// The `offsets` are sorted by topic.
    fn describe_topic(
        &self,
        offsets: &Result<Vec<GroupOffset>>,
        status: &mut TopicStatus,
    ) -> Result<()> {
        let Some(topic) = self.catalog.find(&status.name)? else {
            return Ok(());
        };
        let config = topic.config();
        (status.kind, status.bytes) = (config.kind(), topic.bytes());
        status.partitions = topic.logs().len().try_into().unwrap_or(u32::MAX);
        status.records = topic
            .logs()
            .iter()
            .map(|log| self.count(log, live_start(log)..log.end_offset()))
            .sum();
        // Only a topic with a *kind*, such as queue or table, has the store's limits. Any other has Kafka's retention.
        if status.kind.is_some() {
            (status.max_bytes, status.max_age_ms) = (
                config.retention_bytes,
                config.retention_ms.map(i64::unsigned_abs),
            );
        }
        if self.context.is_read_only() && is_near_own_limit(status) {
            status.obsolete_bytes = obsolete_bytes(self.context.manager(), &[Arc::clone(&topic)]);
        }
        topic.first_log().dir_health().check()?;
        let offsets = offsets.as_ref().map_err(Clone::clone)?;
        let first = offsets.partition_point(|at| *at.partition.topic < *topic.name());
        let committed = offsets[first..]
            .iter()
            .take_while(|at| *at.partition.topic == *topic.name());
        let names: BTreeSet<_> = committed
            .map(|at| &at.group)
            .chain(&config.retention_groups)
            .collect();
        for group in names
            .into_iter()
            .filter(|group| !is_own_dead_letters(topic.name(), group))
        {
            let handle = self.groups.named(&topic, group);
            let in_memory = handle
                .lock()
                .in_memory()
                .map(|group| self.describe_group(&handle, group));
            // A stored group is read without its lock, so that a large one does not hold up a worker that joins.
            let described = match in_memory {
                Some(described) => described,
                None => self.describe_group(&handle, &handle.read_stored()?),
            };
            status.groups.push(described);
        }
        Ok(())
    }

    fn describe_group(&self, handle: &GroupHandle<'_>, group: &Group) -> GroupStatus {
        let members = handle.live_members(group);
        let mut status = GroupStatus::default();
        handle
            .stored()
            .topic()
            .counters()
            .of(handle.stored().name())
            .copy_to(&mut status);
        handle.stored().name().clone_into(&mut status.name);
        status.members = members.len() as u64;
        match group.mode() {
            Mode::Ordered(assignment) => {
                for (log, committed) in handle
                    .stored()
                    .topic()
                    .logs()
                    .iter()
                    .zip(assignment.committed())
                {
                    let unread = live_start(log).max(*committed)..log.end_offset();
                    status.oldest_age_ms = status
                        .oldest_age_ms
                        .max(self.age_of_first(log, unread.clone()));
                    status.lag += self.count(log, unread);
                }
                status.waiting = status.lag;
                status.blocked = group.is_paused().then(|| PAUSED.to_owned());
                status.oldest_due_ms = status.oldest_age_ms.unwrap_or(0);
            }
            Mode::Parallel(queue) => {
                status.dead = queue.dead().count();
                status.blocked = queue.blocker(group.is_paused());
                self.add_jobs(&mut status, queue, &members);
            }
        }
        status
    }

    /// Adds the jobs in the partitions, and the dead letters that were put back.
    fn add_jobs(&self, status: &mut GroupStatus, queue: &WorkQueue, members: &BTreeSet<MemberId>) {
        for source in queue.jobs().sources() {
            let log = queue.log(source);
            let lag = queue.dead().lag_of(source);
            let unread = queue.dead().live_unread(source);
            status.lag += lag.records;
            status.waiting += self.count(log, unread.clone());
            let age = lag
                .first
                .and_then(|first| self.age_of_first(log, first..unread.end.max(first.next())));
            status.oldest_age_ms = status.oldest_age_ms.max(age);
            let now_ms = log.now().0;
            // A job that has had no delay is due since its record was sent.
            let mut first_undelayed = unread.start;
            let mut due_ms = now_ms;
            for job in queue.dead().live_jobs(source) {
                match job_state(queue, &job, members, now_ms) {
                    JobState::Running => status.running += 1,
                    JobState::Delayed => status.delayed += 1,
                    JobState::Dead => {}
                    JobState::Waiting | JobState::Scheduled => {
                        status.waiting += 1;
                        match job.phase {
                            Phase::Delayed(delay) => {
                                due_ms = due_ms.min(queue.jobs().listed_ms(delay, now_ms));
                            }
                            _ => first_undelayed = first_undelayed.min(job.offset),
                        }
                    }
                }
            }
            let undelayed_ms = match lag.first {
                Some(first) if first == first_undelayed => age,
                _ => self.age_of_first(log, first_undelayed..unread.end),
            };
            let waited_ms = now_ms.abs_diff(due_ms).max(undelayed_ms.unwrap_or(0));
            status.oldest_due_ms = status.oldest_due_ms.max(waited_ms);
        }
    }

    /// The age of the first record at `offsets`. The first offset may have none, after an erasure or a compaction.
    fn age_of_first(&self, log: &Arc<Log>, offsets: Range<Offset>) -> Option<u64> {
        let record = self
            .cursors
            .read_first(log, offsets, OnCorruption::Skip)
            .ok()??;
        Some(
            log.now()
                .0
                .saturating_sub(record.timestamp?)
                .max(0)
                .unsigned_abs(),
        )
    }

    fn count(&self, log: &Log, offsets: Range<Offset>) -> u64 {
        count_records(self.context.manager(), log, offsets)
    }
}
