//! Read-only access to logs across the log directories of a broker.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Look, ensure_is_dir};
use crate::config::Resolved;
use crate::error::Result;
use crate::format::names::{DirKind, classify_dir};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::{Clock, FileSystem, ManualClock, ReadOnlyFs};
use crate::log::{Finding, Log};
use crate::manager::{Access, BrokerTopic, BrokerView, Manager, ManagerOptions};
use crate::types::{TimestampMs, TopicPartition};

/// Log directories, and the logs in them to inspect. No method writes or takes a lock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Selection {
    /// The log directories.
    pub dirs: Vec<PathBuf>,
    /// The logs to load; all logs if it is empty.
    pub only: Vec<TopicPartition>,
}

impl Selection {
    /// Selects `only` these logs of `dirs`, or all if none is named.
    pub fn new(dirs: Vec<PathBuf>, only: Vec<TopicPartition>) -> Self {
        Self { dirs, only }
    }

    /// The named logs of one directory, or all if none is named.
    pub fn in_dir<'a>(dir: &Path, only: impl IntoIterator<Item = &'a TopicPartition>) -> Self {
        Self::new(vec![dir.to_owned()], only.into_iter().cloned().collect())
    }

    /// Returns a test of whether a partition is selected.
    pub(crate) fn filter(&self) -> impl Fn(&TopicPartition) -> bool {
        let only: HashSet<_> = self.only.iter().collect();
        move |partition| only.is_empty() || only.contains(partition)
    }

    /// The selected logs. A look may also have loaded those with committed offsets.
    pub(super) fn logs_of(&self, look: &Look) -> Vec<Arc<Log>> {
        let mut logs = look.manager.logs();
        let includes = self.filter();
        logs.retain(|log| includes(log.partition()));
        logs
    }

    /// Adds the logs that hold committed offsets.
    pub(crate) fn with_offsets(&self, fs: &dyn FileSystem) -> Result<Self> {
        let mut wider = self.clone();
        for dir in &self.dirs {
            for entry in fs.list(dir)? {
                if let DirKind::Log(partition) = classify_dir(&entry.name)
                    && &*partition.topic == OFFSETS_TOPIC
                {
                    wider.only.push(partition);
                }
            }
        }
        Ok(wider)
    }

    /// A file system that hides the other logs.
    pub fn narrow(&self, base: &Arc<dyn FileSystem>) -> Result<Arc<dyn FileSystem>> {
        self.dirs
            .iter()
            .try_for_each(|dir| ensure_is_dir(&**base, dir))?;
        if self.only.is_empty() {
            return Ok(Arc::clone(base));
        }
        let (mut hidden, includes) = (HashSet::new(), self.filter());
        for dir in &self.dirs {
            let names = base.list(dir)?.into_iter().map(|entry| entry.name);
            hidden.extend(names.filter(|name| {
                matches!(classify_dir(name), DirKind::Log(of) | DirKind::Future(of) if !includes(&of))
            }));
        }
        Ok(Arc::new(ReadOnlyFs::hiding(Arc::clone(base), hidden)))
    }

    /// Opens a read-only manager. Its logs continue after corrupt ranges, which reads report. A log that lacks synced records fails.
    pub fn open(&self, base: &Arc<dyn FileSystem>, config: &Resolved) -> Result<Manager> {
        let mut config = config.clone();
        config.broker.reads_past_corruption = true;
        Manager::open(ManagerOptions {
            fs: self.narrow(base)?,
            access: Access::ReadOnly,
            ..super::load_options(self.dirs.clone(), &config)
        })
    }

    /// As [`Self::open`], for a manager that commits: see [`Manager::open_consumer`]. It also loads the offsets logs.
    /// Its cursors end where the last refresh did.
    pub fn open_consumer(&self, base: &Arc<dyn FileSystem>, config: &Resolved) -> Result<Manager> {
        let manager = if self.only.is_empty() {
            self.open(base, config)?
        } else {
            self.with_offsets(&**base)?.open(base, config)?
        };
        Ok(manager.into_consumer(Arc::clone(base)))
    }

    /// Runs `work` on a manager whose changes stay in memory, with the clock at `now`. Returns its result and the load
    /// report.
    pub fn preview<T>(
        &self,
        base: &Arc<dyn FileSystem>,
        config: &Arc<Resolved>,
        now: TimestampMs,
        work: impl FnOnce(&Manager) -> Result<T>,
    ) -> Result<(T, Vec<Finding>)> {
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(now));
        let look = Look::of(base, &clock, self, config)?;
        Ok((work(&look.manager)?, look.findings()))
    }

    /// Visits each log as recovery would leave it, and returns the load report. Fails if a named log cannot be loaded.
    pub fn for_each(
        &self,
        base: &Arc<dyn FileSystem>,
        config: &Arc<Resolved>,
        mut visit: impl FnMut(&Log) -> Result<()>,
    ) -> Result<Vec<Finding>> {
        // At time 0 no producer expires.
        let ((), findings) = self.preview(base, config, TimestampMs(0), |manager| {
            if self.only.is_empty() {
                return manager.logs().iter().try_for_each(|log| visit(log));
            }
            self.only
                .iter()
                .try_for_each(|partition| visit(&*manager.log(partition)?))
        })?;
        Ok(self.relevant(findings))
    }

    /// The ids of the other brokers that replicate a partition, or `None` if the directories' metadata does not say.
    pub fn other_replicas(
        &self,
        fs: &dyn FileSystem,
        config: &Resolved,
        partition: &TopicPartition,
    ) -> Option<Vec<i32>> {
        BrokerView::read(fs, &self.dirs, &config.broker).other_replicas(fs, &self.dirs, partition)
    }

    /// What the broker that owns the directories knows about a topic.
    pub fn broker_topic(&self, fs: &dyn FileSystem, config: &Resolved, topic: &str) -> BrokerTopic {
        BrokerView::read(fs, &self.dirs, &config.broker).topic(topic)
    }

    pub(crate) fn relevant(&self, mut findings: Vec<Finding>) -> Vec<Finding> {
        let includes = self.filter();
        findings.retain(|finding| finding.partition.as_ref().is_none_or(&includes));
        findings
    }
}
