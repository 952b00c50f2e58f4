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
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |value: Option<u64>| value.map_or(-1, i128::from);
        let text = |value: &Option<String>| escape(value.as_deref().unwrap_or_default());
        writeln!(
            f,
            "store\t{}\t{}\t{}",
            self.bytes,
            number(self.max_bytes),
            number(self.owner.map(u64::from))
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
                    "\t{}\t{}",
                    number(group.oldest_age_ms),
                    text(&group.blocked)
                )?;
            }
        }
        Ok(())
    }
}

type Gauge = (&'static str, &'static str, fn(&GroupStatus) -> u64);

const GAUGES: [Gauge; 6] = [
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
];

impl Status {
    /// OpenMetrics text without the final line.
    pub(super) fn write_metrics(&self, out: &mut String) -> fmt::Result {
        let begin = |out: &mut String, name, help| {
            writeln!(
                out,
                "# TYPE klog_store_{name} gauge\n# HELP klog_store_{name} {help}"
            )
        };
        for (name, help, value) in [
            ("size_bytes", "Size of the store.", Some(self.bytes)),
            ("max_bytes", "Its size limit.", self.max_bytes),
        ] {
            begin(out, name, help)?;
            value.map_or(Ok(()), |value| writeln!(out, "klog_store_{name} {value}"))?;
        }
        for (name, help, value) in GAUGES {
            begin(out, name, help)?;
            for topic in &self.topics {
                for group in &topic.groups {
                    writeln!(
                        out,
                        "klog_store_{name}{{topic=\"{}\",group=\"{}\"}} {}",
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
