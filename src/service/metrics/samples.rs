//! The labelled values of each metric: one for each directory, topic, log or group.

use super::{METRICS, Metric, Source, View};
use crate::format::names::{DirKind, classify_dir};
use crate::log::Log;

/// One value of a metric.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sample {
    /// The index of the metric in [`METRICS`].
    pub metric: usize,
    /// Names and values, as in the OpenMetrics text: `topic`, `partition`, `group` and others.
    pub labels: Vec<(&'static str, String)>,
    /// The value.
    pub value: u64,
}

impl Sample {
    /// The value of a label.
    #[must_use]
    pub fn label(&self, name: &str) -> Option<&str> {
        let found = self.labels.iter().find(|(label, _)| *label == name);
        found.map(|(_, value)| &**value)
    }
}

/// All samples, or those labelled with the topic of `only` and no other partition.
pub(super) fn collect(view: &View, only: Option<&Log>) -> Vec<Sample> {
    let only = only.map(|log| {
        (
            &*log.partition().topic,
            log.partition().partition.to_string(),
        )
    });
    let mut all = Vec::new();
    for (index, metric) in METRICS.iter().enumerate() {
        visit(metric, view, |labels, value| {
            let is_wanted = only.as_ref().is_none_or(|(topic, partition)| {
                labels.contains(&("topic", topic))
                    && labels
                        .iter()
                        .all(|(name, value)| *name != "partition" || value == partition)
            });
            if is_wanted {
                all.push(Sample {
                    metric: index,
                    labels: labels
                        .iter()
                        .map(|&(name, value)| (name, value.to_owned()))
                        .collect(),
                    value,
                });
            }
        });
    }
    all
}

/// Calls `add` with the labels and the value of each sample of a metric.
pub(super) fn visit(
    metric: &Metric,
    view: &View,
    mut add: impl FnMut(&[(&'static str, &str)], u64),
) {
    let stats = &view.stats;
    match &metric.source {
        Source::Manager(of) => add(&[], of(stats)),
        Source::Dir(label, of) => {
            for dir in &stats.dirs {
                add(&[(label, &dir.path.to_string_lossy())], of(dir));
            }
        }
        Source::Loading => {
            for dir in &stats.dirs {
                for log in &dir.opening.at_work {
                    let thread = log.thread.to_string();
                    let path = dir.path.to_string_lossy();
                    add(&[("dir", &path), ("threadNum", &thread)], log.segments_left);
                }
            }
        }
        Source::Log(of, _) => {
            for log in &stats.logs {
                let partition = log.partition().partition.to_string();
                let labels = [
                    ("topic", &*log.partition().topic),
                    ("partition", &*partition),
                    ("is_future", "true"),
                ];
                let used = if is_future(log) { 3 } else { 2 };
                add(labels.get(..used).unwrap_or_default(), of(log));
            }
        }
        Source::Topic(of) => {
            add(&[], of(&stats.all_topics));
            for (topic, counts) in &stats.topics {
                add(&[("topic", topic)], of(counts));
            }
        }
        Source::AllTopics(of) => add(&[], of(&stats.all_topics)),
        Source::Flush(of) => add(&[], of(&stats.flushes)),
        Source::Cleaner(of) => add(&[], of(&view.cleaner)),
        Source::DirtyDir(of) => {
            for dir in &view.cleaner.dirs {
                add(&[("logDirectory", &dir.path.to_string_lossy())], of(dir));
            }
        }
        Source::Lag => {
            for ((partition, group), lag) in &view.lags {
                let number = partition.partition.to_string();
                add(
                    &[
                        ("group", group),
                        ("topic", &partition.topic),
                        ("partition", &number),
                    ],
                    *lag,
                );
            }
        }
    }
}

/// Whether a log is a copy that is being moved.
fn is_future(log: &Log) -> bool {
    let dir = log.dir();
    matches!(
        classify_dir(dir.file_name().unwrap_or_default()),
        DirKind::Future(_)
    )
}
