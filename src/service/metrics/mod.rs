//! What is counted and measured, under Kafka's names: one [table](METRICS) that descriptions, values and the OpenMetrics text
//! all read. Implements manager.md 14.
//!
//! Kafka's meters are counters here: their rates are for who reads them twice to work out. Nothing here costs an append or a
//! read more than an addition to a number of its own log.

mod samples;
mod table;
mod text;

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::sync::Arc;

use crate::error::Result;
use crate::log::{FlushStats, Log, LogCounts};
use crate::manager::{CleanerGauges, DirStats, Manager, Snapshot, Uncleanable};
use crate::types::TopicPartition;

pub use samples::Sample;
pub use table::METRICS;
pub(crate) use text::escaped;

/// What kind of value it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// It rises and falls.
    Gauge,
    /// It only rises, from the opening of its manager, log or topic on: Kafka's meter.
    Counter,
    /// How often, of Kafka's timer; it only rises.
    TimerCount,
    /// How long all of them took together, of Kafka's timer; it only rises.
    TimerSum,
}

/// One row of the table.
#[derive(Debug)]
pub struct Metric {
    name: &'static CStr,
    kind: MetricKind,
    unit: &'static CStr,
    help: &'static CStr,
    source: Source,
}

/// Where a value comes from, which says by what it is told apart too.
#[derive(Debug)]
enum Source {
    /// One of the manager.
    Manager(fn(&Snapshot) -> u64),
    /// One of each directory, with this label.
    Dir(&'static str, fn(&DirStats) -> u64),
    /// One of each log that is being loaded: labels `dir` and `threadNum`.
    Loading,
    /// One of each log: labels `topic`, `partition` and, of a copy that is being moved, `is_future`. How those of all logs
    /// become one.
    Log(fn(&Log) -> u64, Together),
    /// One of each topic, and one of all.
    Topic(fn(&LogCounts) -> u64),
    /// One of all topics.
    AllTopics(fn(&LogCounts) -> u64),
    /// One of all flushes.
    Flush(fn(&FlushStats) -> u64),
    /// One of the cleaner.
    Cleaner(fn(&CleanerGauges) -> u64),
    /// One of the cleaner for each directory: label `logDirectory`.
    DirtyDir(fn(&Uncleanable) -> u64),
    /// One for each group and partition: labels `group`, `topic` and `partition`.
    Lag,
}

/// What the values of all logs are together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Together {
    Sum,
    Max,
}

impl Metric {
    /// Kafka's name: that of the MBean, without its tags. Of a timer the second row has the attribute behind it.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name.to_str().unwrap_or_default()
    }

    /// [`Self::name`] with a NUL behind it.
    #[must_use]
    pub fn c_name(&self) -> &'static CStr {
        self.name
    }

    /// What kind of value it is.
    #[must_use]
    pub fn kind(&self) -> MetricKind {
        self.kind
    }

    /// Its unit; empty for a plain number.
    #[must_use]
    pub fn unit(&self) -> &'static str {
        self.unit.to_str().unwrap_or_default()
    }

    /// [`Self::unit`] with a NUL behind it.
    #[must_use]
    pub fn c_unit(&self) -> &'static CStr {
        self.unit
    }

    /// What it says, in a sentence.
    #[must_use]
    pub fn help(&self) -> &'static str {
        self.help.to_str().unwrap_or_default()
    }

    /// [`Self::help`] with a NUL behind it.
    #[must_use]
    pub fn c_help(&self) -> &'static CStr {
        self.help
    }
}

/// Everything that the values are taken from, at one moment.
struct View {
    stats: Snapshot,
    cleaner: CleanerGauges,
    lags: BTreeMap<(TopicPartition, String), u64>,
}

impl View {
    /// With `only`, it has the lags of that log alone.
    fn new(manager: &Manager, only: Option<&Arc<Log>>) -> Result<Self> {
        // First, because it refreshes the logs of a consumer.
        let lags = lags(manager, only);
        let stats = manager.stats()?;
        Ok(Self {
            cleaner: manager.cleaner_gauges(),
            lags,
            stats,
        })
    }
}

/// The lag of every group, or none if the committed offsets cannot be read.
fn lags(manager: &Manager, only: Option<&Arc<Log>>) -> BTreeMap<(TopicPartition, String), u64> {
    let mut lags = BTreeMap::new();
    let Ok(positions) = manager.group_offsets_in(None, only) else {
        return lags;
    };
    let mut set = |partition, group, lag: i64| {
        lags.insert((partition, group), u64::try_from(lag).unwrap_or(0));
    };
    // A group that holds records back has all of them to read until its first commit.
    for log in only.map_or_else(|| manager.logs(), |log| vec![Arc::clone(log)]) {
        for group in &log.config().retention_groups {
            set(
                log.partition().clone(),
                group.clone(),
                log.end_offset() - log.start_offset(),
            );
        }
    }
    for position in positions {
        if let Some(lag) = position.lag() {
            set(position.partition, position.group, lag);
        }
    }
    lags
}

/// Fails unless `only` is an open log of the manager.
fn check_served(manager: &Manager, only: Option<&Arc<Log>>) -> Result<()> {
    if let Some(log) = only {
        log.check_open()?;
        if !manager.serves(log) {
            let message = format!("the log {} belongs to another manager", log.partition());
            return Err(manager.unknown(log.partition(), message));
        }
    }
    Ok(())
}

/// The values of all [`METRICS`], in their order. With a log those of this log, of its topic, of its directory, or of the
/// manager, whichever is the narrowest that there is. Without one those of the whole manager: numbers of logs and directories
/// are added up, of RetentionSizeInPercent and Lag it is the largest. CLOSED once the manager, or the log, was closed.
pub fn read(manager: &Manager, only: Option<&Arc<Log>>) -> Result<Vec<u64>> {
    check_served(manager, only)?;
    let view = View::new(manager, only)?;
    Ok(METRICS
        .iter()
        .map(|metric| value(&metric.source, &view, only))
        .collect())
}

/// Every value with its labels, in the order of [`METRICS`]. With a log, only those of its topic and partition.
pub fn samples(manager: &Manager, only: Option<&Arc<Log>>) -> Result<Vec<Sample>> {
    check_served(manager, only)?;
    Ok(samples::collect(
        &View::new(manager, only)?,
        only.map(|log| &**log),
    ))
}

/// All of them as OpenMetrics text (version 1.0.0), `# EOF` included: what a scraper gets. CLOSED once the manager was closed.
pub fn text(manager: &Manager) -> Result<String> {
    Ok(text::render(&View::new(manager, None)?))
}

fn value(source: &Source, view: &View, only: Option<&Arc<Log>>) -> u64 {
    let stats = &view.stats;
    let is_here = |path: &std::path::Path| only.is_none_or(|log| log.dir().parent() == Some(path));
    match source {
        Source::Manager(of) => of(stats),
        Source::Dir(_, of) => {
            let here = stats.dirs.iter().filter(|dir| is_here(&dir.path));
            here.map(of).sum()
        }
        Source::Loading => {
            let here = stats.dirs.iter().filter(|dir| is_here(&dir.path));
            here.map(|dir| dir.opening.segments_left).sum()
        }
        Source::Log(of, together) => {
            let values = stats
                .logs
                .iter()
                .filter(|log| only.is_none_or(|only| Arc::ptr_eq(only, log)))
                .map(|log| of(log));
            match together {
                Together::Sum => values.fold(0, u64::saturating_add),
                Together::Max => values.max().unwrap_or(0),
            }
        }
        Source::Topic(of) => match only {
            None => of(&stats.all_topics),
            Some(log) => stats.topics.get(&*log.partition().topic).map_or(0, of),
        },
        Source::AllTopics(of) => of(&stats.all_topics),
        Source::Flush(of) => of(&stats.flushes),
        Source::Cleaner(of) => of(&view.cleaner),
        Source::DirtyDir(of) => {
            let here = view.cleaner.dirs.iter().filter(|dir| is_here(&dir.path));
            here.map(of).sum()
        }
        Source::Lag => {
            let here = view
                .lags
                .iter()
                .filter(|((partition, _), _)| only.is_none_or(|log| log.partition() == partition));
            here.map(|(_, lag)| *lag).max().unwrap_or(0)
        }
    }
}
