//! Gives each log its effective configuration when it is loaded or created, and warns about surprising ones.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use super::broker::BrokerView;
use super::dirs::LogDir;
use super::planning::Job;
use super::topics::Topics;
use super::{Access, Manager, ManagerOptions, Role};
use crate::config::{LogConfig, Purpose, Suspension};
use crate::error::Result;
use crate::log::{Event, EventKind, Finding, FindingKind, Log};
use crate::types::TopicPartition;

/// How many warnings of one kind are replayed to a new event stream. More would push failures out of its queue.
const REPLAYED_MAX: usize = 100;

/// Reads what the directories say about their topics, and sets the configuration that each job loads its log with.
pub(super) fn read_topics(
    options: &ManagerOptions,
    dirs: &[LogDir],
    jobs: &mut [Job],
    report: &mut Vec<Finding>,
) -> Result<Topics> {
    let (fs, config) = (&*options.fs, &*options.config);
    let online = dirs.iter().filter(|dir| dir.is_online());
    let paths: Vec<_> = online.map(|dir| dir.path.clone()).collect();
    let broker = BrokerView::read(fs, &paths, &config.broker);
    report.extend(broker.failure.iter().map(|e| {
        Finding {
            kind: FindingKind::Config,
            dir: e
                .path()
                .and_then(Path::parent)
                .map(Path::to_path_buf)
                .unwrap_or_default(),
            partition: None,
            status: Some(e.kind()),
            text: format!("{e}; assuming that it exists, which may suspend retention"),
        }
    }));
    let mut topics = Topics::new(broker);
    let current = || jobs.iter().filter(|job| job.role == Role::Current);
    for job in current() {
        topics.read(fs, &job.partition, &job.path);
    }
    let mut seen = HashSet::new();
    let problems = current().filter_map(|job| Some((job, topics.problem(&job.partition)?)));
    report_some(
        problems.filter(|(_, text)| seen.insert(text.clone())),
        report,
    );
    for topic in config.topics() {
        topics.accept_passed(topic, config)?;
    }
    for job in &mut *jobs {
        job.options.config = topics.config(&job.partition, config);
    }
    if options.access == Access::Own && config.purpose() == Purpose::Program {
        let current = jobs.iter().filter(|job| job.role == Role::Current);
        report_some(
            current.filter_map(|job| Some((job, left_alone(&job.options.config)?))),
            report,
        );
    }
    Ok(topics)
}

fn report_some<'j>(mut found: impl Iterator<Item = (&'j Job, String)>, report: &mut Vec<Finding>) {
    let of = |(job, text): (&Job, String)| finding(&job.path, &job.partition, text);
    report.extend(found.by_ref().take(REPLAYED_MAX).map(of));
    if let Some((job, text)) = found.next() {
        let more = found.count();
        report.push(of((
            job,
            format!("{text} ({more} more logs are not listed; see `klog config`)"),
        )));
    }
}

fn finding(partition_dir: &Path, partition: &TopicPartition, text: String) -> Finding {
    Finding {
        kind: FindingKind::Config,
        dir: partition_dir
            .parent()
            .unwrap_or(partition_dir)
            .to_path_buf(),
        partition: Some(partition.clone()),
        status: None,
        text,
    }
}

/// Says so if a log is unmanaged or protected.
fn left_alone(config: &LogConfig) -> Option<String> {
    match config.forbids_deletion() {
        Some(why) => Some(format!("unmanaged: {why}")),
        None if config.rules.is_managed => protection(config),
        None => Some("unmanaged: retention and compaction skip this log until its topic is given a configuration".to_owned()),
    }
}

fn protection(config: &LogConfig) -> Option<String> {
    let why = Suspension::Protected;
    [config.rules.age, config.rules.size]
        .contains(&Some(why))
        .then(|| format!("protected from inherited retention limits: {why}"))
}

impl Manager {
    /// Completes the open of a manager that owns its directories. A file that cannot be stored, on a full disk for
    /// example, is reported, and the log's next flush tries again.
    pub(super) fn admit_loaded(&mut self) {
        for log in self.logs() {
            self.on_roll.admit(&log, true);
            let stored = self.store_settings(&mut self.topics.lock(), &log);
            if let Err(e) = stored {
                let text = format!("the topic's configuration is not stored yet: {e}");
                self.report.push(finding(&log.dir(), log.partition(), text));
            }
            self.warn_about_limits(&log);
        }
    }

    /// Reads the stored configuration of a partition that is loaded after the open. Returns the effective one.
    pub(super) fn read_config(
        &self,
        partition: &TopicPartition,
        dir: &Path,
    ) -> Result<Arc<LogConfig>> {
        let (mut topics, config) = (self.topics.lock(), self.config());
        topics.read(&*self.fs, partition, dir);
        if let Some(problem) = topics.problem(partition) {
            self.warn_once(partition, &problem);
        }
        topics.accept_passed(&partition.topic, &config)?;
        Ok(topics.config(partition, &config))
    }

    /// Configures a log that is about to be served. The caller holds the write lock of the list of logs.
    pub(super) fn admit(&self, log: &Arc<Log>) {
        self.link(log);
        self.on_roll.admit(log, log.size_bytes() > 0);
        let mut topics = self.topics.lock();
        log.set_config(topics.config(log.partition(), &self.config()));
        // The log's next flush tries again, and returns the error.
        let _ = self.store_settings(&mut topics, log);
        self.warn_about(log);
    }

    /// Forgets a deleted partition, and with its last partition a topic's overrides. Those passed at open stay. The
    /// caller holds the write lock of the list of logs.
    pub(super) fn forget_config(&self, partition: &TopicPartition) {
        let (topic, config) = (&*partition.topic, self.config());
        let at_open = self.config_at_open.overrides_for(topic);
        if self.topics.lock().remove(partition) && config.overrides_for(topic) != at_open {
            let restored = at_open.and_then(|overrides| config.with_topic(topic, overrides).ok());
            self.config.store(Arc::new(
                restored.unwrap_or_else(|| config.without_topic(topic)),
            ));
        }
    }

    /// Brings the log's `klog.properties` up to date.
    pub(super) fn store_settings(&self, topics: &mut Topics, log: &Log) -> Result<()> {
        let update = topics.take_update(log.partition());
        let Some(content) = update.filter(|_| self.access() == Access::Own) else {
            return Ok(());
        };
        let future = self.futures.read().get(log.partition()).cloned();
        if let Some(future) = future {
            // A failure here fails the move, at the copy's next flush.
            let _ = future.store_properties(content.clone());
        }
        log.store_properties(content)
    }

    /// Publishes the warnings for a configuration that the log was just given.
    pub(super) fn warn_about(&self, log: &Log) {
        if let Some(text) = protection(&log.config()) {
            self.warn_once(log.partition(), &text);
        }
        self.warn_about_limits(log);
    }

    fn warn_about_limits(&self, log: &Log) {
        let config = log.config();
        if config.rules.age.is_none() {
            self.warn_about_built_in_age(log);
        }
        if let Some(text) = config.size_limit_warning() {
            self.warn_once(log.partition(), &text);
        }
    }

    pub(super) fn warn_about_built_in_age(&self, log: &Log) {
        if self.access() == Access::Own && log.config().has_built_in_age() {
            self.warn_once(
                log.partition(),
                "no retention.ms is stated for this topic, so Kafka's default deletes records after 7 days; set \
                 retention.ms=-1 to keep them",
            );
        }
    }

    /// Publishes a warning once for each topic.
    fn warn_once(&self, partition: &TopicPartition, text: &str) {
        let mut warned = self.warned.lock();
        if !warned.insert((partition.topic.to_string(), text.to_owned())) {
            return;
        }
        let monitor = self.monitor();
        let event = Event {
            partition: Some(partition.clone()),
            text: text.to_owned(),
            ..Event::new(EventKind::Config, monitor.now())
        };
        if warned.len() <= REPLAYED_MAX {
            monitor.events().publish_standing(event);
        } else {
            monitor.events().publish(EventKind::Config, || event);
        }
    }
}
