//! What an application would leave behind if it moved from its store to Kafka now.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use klog::store::{JobFilter, JobInfo};
use klog::unstable::admin::{TIMERS_TOPIC, finished_ahead};
use klog::unstable::log::escape;
use klog::{Result, TopicPartition};

use crate::commands::push::Pusher;
use crate::output::terminal::topic_with;
use crate::output::units;

/// The pending timers of a topic.
#[derive(Default)]
struct Timers {
    count: u64,
    schedules: u64,
    /// The one that is due first.
    first: Option<JobInfo>,
}

#[derive(Default)]
pub(in crate::commands::push) struct Leftovers {
    /// By group, the finished jobs after its first unfinished one. Kafka keeps only that one's offset.
    repeats: BTreeMap<TopicPartition, BTreeMap<String, u64>>,
    timers: BTreeMap<String, Timers>,
}

impl Leftovers {
    /// `dir` is the store that `pusher` reads.
    pub(in crate::commands::push) fn of(pusher: &Pusher<'_>, dir: &Path) -> Result<Self> {
        let mut found = Self::default();
        let manager = &pusher.manager;
        for position in manager.group_offsets(None)? {
            if let Ok(log) = manager.log(&position.partition)
                && pusher.is_wanted(&position.partition)
                && let count @ 1.. = finished_ahead(manager, &log, &position.group)?
            {
                let groups = found.repeats.entry(position.partition).or_default();
                groups.insert(position.group, count);
            }
        }
        if manager.log(&TopicPartition::new(TIMERS_TOPIC, 0)).is_err() {
            return Ok(found);
        }
        let store = crate::store::open_read_only(dir)?;
        for log in pusher
            .logs()
            .iter()
            .filter(|log| log.partition().partition == 0)
        {
            let topic = &*log.partition().topic;
            crate::store::each_job(&store.named(topic), &JobFilter::default(), |timer| {
                let timers = found.timers.entry(topic.to_owned()).or_default();
                timers.count += 1;
                timers.schedules += u64::from(timer.schedule.is_some());
                if timers
                    .first
                    .as_ref()
                    .is_none_or(|first| timer.due_ms < first.due_ms)
                {
                    timers.first = Some(timer);
                }
            })?;
        }
        Ok(found)
    }

    pub(in crate::commands::push) fn repeats_in(
        &self,
        log: &TopicPartition,
    ) -> BTreeMap<String, u64> {
        self.repeats.get(log).cloned().unwrap_or_default()
    }

    /// The first partition counts those of its topic.
    pub(in crate::commands::push) fn timers_of(&self, log: &TopicPartition) -> u64 {
        let timers = self.timers.get(&*log.topic).filter(|_| log.partition == 0);
        timers.map_or(0, |timers| timers.count)
    }

    pub(in crate::commands::push) fn warn(&self) {
        for (log, groups) in &self.repeats {
            for (group, count) in groups {
                eprintln!(
                    "klog: warning: {log}: a Kafka consumer of group {group} would repeat {}, because it starts at the first unfinished one. `klog jobs DIR {}` lists the unfinished ones",
                    units::counted(*count, "finished job", "finished jobs"),
                    topic_with(&log.topic, &format!("--group {group}"))
                );
            }
        }
        for (topic, timers) in &self.timers {
            let mut text = units::counted(timers.count, "timer", "timers");
            if timers.schedules > 0 {
                let schedules = units::counted(timers.schedules, "schedule", "schedules");
                let _ = write!(text, ", including {schedules}");
            }
            if let Some(first) = &timers.first {
                let due = units::time(first.due_ms.unwrap_or_default());
                let _ = write!(text, "; the next is {}, at {due}", escape(&first.id));
            }
            eprintln!(
                "klog: warning: {topic}: Kafka will not fire {text}. `klog jobs DIR {}` lists them",
                topic_with(topic, "")
            );
        }
    }
}
