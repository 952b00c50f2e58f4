//! The status of a store, and its forms as lines and as metrics.

use std::fmt::{self, Write};

use crate::config::TopicKind;
use crate::log::escape;
use crate::service::metrics::escaped;

/// A store at one moment. It displays as the lines of `klog_store_status`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// What counts against the size limit. Without one, the bytes of all records.
    pub bytes: u64,
    /// The size limit.
    pub max_bytes: Option<u64>,
    /// The process id of the owner. Unknown to a read-only handle.
    pub owner: Option<u32>,
    /// Sorted by name.
    pub topics: Vec<TopicStatus>,
    /// [`Self::full_ratio`] as an integer, which keeps this type `Eq`.
    pub(super) full_thousandths: Option<u32>,
}

/// A topic at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicStatus {
    /// Its name.
    pub name: String,
    /// `None` if it was never declared.
    pub kind: Option<TopicKind>,
    /// The number of partitions.
    pub partitions: u32,
    /// The bytes of its records.
    pub bytes: u64,
    /// The offsets from start to end, including those that compaction has removed.
    pub records: u64,
    /// Its own size limit.
    pub max_bytes: Option<u64>,
    /// Its maximum age.
    pub max_age_ms: Option<u64>,
    /// Why its calls fail.
    pub error: Option<String>,
    /// Sorted by name.
    pub groups: Vec<GroupStatus>,
    /// What compaction would free. Only a read-only handle estimates it, and only near the topic's own limit.
    pub(super) obsolete_bytes: u64,
}

/// A group of a topic at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// Its name.
    pub name: String,
    /// Its open subscriptions.
    pub members: u64,
    /// The records from its first unfinished one to the end.
    pub lag: u64,
    /// The unfinished records that are neither running nor delayed.
    pub waiting: u64,
    /// The records that workers hold.
    pub running: u64,
    /// The records that wait for their next attempt.
    pub delayed: u64,
    /// The dead letters that have not been put back.
    pub dead: u64,
    /// The age of the oldest unfinished record.
    pub oldest_age_ms: Option<u64>,
    /// What keeps the group from continuing.
    pub blocked: Option<String>,
    /// How long the oldest waiting record has been due.
    pub oldest_due_ms: u64,
    /// The jobs that its members have acknowledged since the present owner started. A group that reads in order counts offsets.
    pub finished_jobs: u64,
    /// The attempts that have failed since then, including rejections, time limits and deaths of a worker.
    pub failed_attempts: u64,
    /// The jobs that have become dead since then.
    pub dead_letters: u64,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |value: Option<u64>| value.map_or(-1, i128::from);
        let text = |value: &Option<String>| escape(value.as_deref().unwrap_or_default());
        writeln!(
            f,
            "store\t{}\t{}\t{}\t{}",
            self.bytes,
            number(self.max_bytes),
            number(self.owner.map(u64::from)),
            number(self.full_thousandths.map(u64::from))
        )?;
        for topic @ TopicStatus {
            name,
            partitions,
            bytes,
            records,
            ..
        } in &self.topics
        {
            let (kind, error) = (topic.kind.map_or("", TopicKind::name), text(&topic.error));
            let (limit, age) = (number(topic.max_bytes), number(topic.max_age_ms));
            writeln!(
                f,
                "topic\t{name}\t{kind}\t{partitions}\t{bytes}\t{records}\t{limit}\t{age}\t{error}"
            )?;
            for group in &topic.groups {
                write!(f, "group\t{name}\t{}", escape(&group.name))?;
                for count in [
                    group.members,
                    group.lag,
                    group.waiting,
                    group.running,
                    group.delayed,
                    group.dead,
                ] {
                    write!(f, "\t{count}")?;
                }
                writeln!(
                    f,
                    "\t{}\t{}\t{}\t{}\t{}\t{}",
                    number(group.oldest_age_ms),
                    text(&group.blocked),
                    group.oldest_due_ms,
                    group.finished_jobs,
                    group.failed_attempts,
                    group.dead_letters
                )?;
            }
        }
        Ok(())
    }
}

type Metric = (&'static str, &'static str, fn(&GroupStatus) -> u64);

const GAUGES: [Metric; 7] = [
    (
        "waiting_records",
        "Records that wait for a member.",
        |group| group.waiting,
    ),
    ("running_records", "Records that workers hold.", |group| {
        group.running
    }),
    (
        "delayed_records",
        "Records that wait for a retry.",
        |group| group.delayed,
    ),
    ("dead_records", "Dead letters.", |group| group.dead),
    (
        "oldest_age_ms",
        "Age of the oldest unfinished record.",
        |group| group.oldest_age_ms.unwrap_or(0),
    ),
    ("blocked", "1 if the status names a blocker.", |group| {
        group.blocked.is_some().into()
    }),
    (
        "oldest_due_ms",
        "How long the oldest waiting record has been due.",
        |group| group.oldest_due_ms,
    ),
];

const COUNTERS: [Metric; 3] = [
    ("finished_jobs", "Acknowledged jobs.", |group| {
        group.finished_jobs
    }),
    ("failed_attempts", "Attempts that have failed.", |group| {
        group.failed_attempts
    }),
    ("dead_letters", "Jobs that have become dead.", |group| {
        group.dead_letters
    }),
];

/// From this part of a bound on, senders may soon wait. The manual's alert has the same.
const NEARLY_FULL_THOUSANDTHS: u32 = 700;

/// Whether the store's limit or its disk may soon refuse sends.
#[must_use]
pub fn is_nearly_full(status: &Status) -> bool {
    status.full_thousandths > Some(NEARLY_FULL_THOUSANDTHS)
}

/// Whether a topic's own limit may soon refuse sends. A ring deletes records instead.
#[must_use]
pub fn is_near_own_limit(topic: &TopicStatus) -> bool {
    let limit = topic
        .max_bytes
        .filter(|_| topic.kind != Some(TopicKind::Ring));
    let live_bytes = topic.bytes.saturating_sub(topic.obsolete_bytes);
    limit.is_some_and(|limit| live_bytes > limit / 1000 * u64::from(NEARLY_FULL_THOUSANDTHS))
}

impl Status {
    /// How full the store is, from 0 to 1. At 1 its limit or its disk refuses sends. `None` if neither is known, or if an earlier
    /// release owns the store.
    #[must_use]
    pub fn full_ratio(&self) -> Option<f64> {
        self.full_thousandths
            .map(|thousandths| f64::from(thousandths) / 1000.0)
    }

    /// OpenMetrics text without the final line.
    pub(super) fn write_metrics(&self, out: &mut String) -> fmt::Result {
        let begin = |out: &mut String, name, kind, help| {
            writeln!(
                out,
                "# TYPE klog_store_{name} {kind}\n# HELP klog_store_{name} {help}"
            )
        };
        for (name, help, value) in [
            ("size_bytes", "Size of the store.", Some(self.bytes)),
            ("max_bytes", "Its size limit.", self.max_bytes),
        ] {
            begin(out, name, "gauge", help)?;
            value.map_or(Ok(()), |value| writeln!(out, "klog_store_{name} {value}"))?;
        }
        begin(
            out,
            "full_ratio",
            "gauge",
            "How full the store is. At 1 its limit or its disk refuses sends.",
        )?;
        if let Some(ratio) = self.full_ratio() {
            writeln!(out, "klog_store_full_ratio {ratio:.3}")?;
        }
        let gauges = GAUGES.map(|metric| (metric, "gauge", ""));
        let counters = COUNTERS.map(|metric| (metric, "counter", "_total"));
        for ((name, help, value), kind, suffix) in gauges.into_iter().chain(counters) {
            begin(out, name, kind, help)?;
            for topic in &self.topics {
                for group in &topic.groups {
                    writeln!(
                        out,
                        "klog_store_{name}{suffix}{{topic=\"{}\",group=\"{}\"}} {}",
                        topic.name,
                        escaped(&group.name),
                        value(group)
                    )?;
                }
            }
        }
        Ok(())
    }
}
