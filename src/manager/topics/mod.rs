//! The configuration of the broker and its topics. Gives each log its effective configuration, and warns about surprising ones.
//!
//! Terms:
//!
//! - *Passed* overrides are those that the program has given to this run, as opposed to those stored in `klog.properties`.
//! - The *manager keys* are the program's topic defaults other than its limits. Each topic stores them. A command lacks the program's
//!   configuration, and without them could delete records that the program keeps.
//! - A topic's *settings* are all that it stores: its overrides, the manager keys, and what a store has declared about it.
//! - The *effective* configuration of a log is the result of combining all of these with the defaults.
//! - The *provenance* of a log says whose it is: created by klog, found on disk, or a Kafka broker's.

mod broker;
mod metadata_log;
mod reconfigure;
mod replicas;
mod stored;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::cleaning::Cleaning;
use super::context::Context;
use super::dirs::Dirs;
use super::on_roll::OnRoll;
use super::registry::Registry;
use super::report::{Report, log_in};
use super::{Access, LowerParts, ManagerOptions};
use crate::config::{LogConfig, Provenance, Purpose, Resolved, TopicOverrides, TopicSettings};
use crate::error::Result;
use crate::format::log_properties::RemovedTombstones;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::uuid::Uuid;
use crate::io::sync::Mutex;
use crate::log::{Event, EventKind, FindingKind, Log};
use crate::types::TopicPartition;

pub(super) use broker::BrokerOffsets;
pub use broker::BrokerTopic;
pub(crate) use broker::BrokerView;
pub(crate) use stored::StoredTopics;
pub use stored::stored_log_id;

/// How many warnings of one kind are kept for event listeners that subscribe later. Each new listener receives them all, so more would push
/// failures out of its queue.
pub(super) const WARNINGS_MAX: usize = 100;

pub(super) struct Topics {
    config: ArcSwap<Resolved>,
    config_at_open: Arc<Resolved>,
    /// The log directories as they are spelled in the options.
    given_dirs: Vec<PathBuf>,
    /// Held while the configuration is changed.
    reconfiguring: Mutex<()>,
    /// Locked after the current logs, and before the locks of a log.
    stored: Mutex<StoredTopics>,
    warned: Mutex<Warned>,
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    on_roll: Arc<OnRoll>,
}

/// The configuration warnings that were published.
#[derive(Default)]
struct Warned {
    /// Those about existing topics, as topic and text.
    texts: BTreeSet<(String, String)>,
    /// Their number, including those about deleted topics.
    total: usize,
}

impl Topics {
    pub(super) fn new(lower: &LowerParts, options: &ManagerOptions, stored: StoredTopics) -> Self {
        Self {
            config: ArcSwap::new(Arc::clone(&options.config)),
            config_at_open: Arc::clone(&options.config),
            given_dirs: options.dirs.clone(),
            reconfiguring: Mutex::default(),
            stored: Mutex::new(stored),
            warned: Mutex::default(),
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            on_roll: Arc::clone(&lower.on_roll),
        }
    }

    pub(super) fn config(&self) -> Arc<Resolved> {
        self.config.load_full()
    }

    /// Excludes configuration changes until the result is dropped.
    pub(super) fn block_changes(&self) -> impl Sized {
        self.reconfiguring.lock()
    }

    pub(super) fn broker_offsets(&self) -> Option<BrokerOffsets> {
        self.stored.lock().broker_offsets()
    }

    pub(super) fn broker_topic(&self, topic: &str) -> BrokerTopic {
        self.stored.lock().broker_topic(topic)
    }

    /// Whether the partition belongs to a broker, whose intact metadata describes it.
    pub(super) fn is_brokers(&self, partition: &TopicPartition) -> bool {
        let topics = self.stored.lock();
        matches!(topics.facts(partition).provenance, Provenance::Broker(..))
    }

    /// Reads the stored configuration of a partition that is loaded after the open. Returns the effective one.
    pub(super) fn read_config(
        &self,
        partition: &TopicPartition,
        dir: &Path,
    ) -> Result<Arc<LogConfig>> {
        let (mut topics, config) = (self.stored.lock(), self.config());
        topics.read(self.context.fs(), partition, dir);
        topics.check_descriptors(partition)?;
        if let Some(problem) = topics.problem(partition) {
            self.warn_once(partition, &problem);
        }
        topics.accept_passed(&partition.topic, &config)?;
        Ok(topics.config(partition, &config))
    }

    /// Adds a new partition. `create` receives its effective configuration and the content of its `klog.properties`.
    pub(super) fn create_partition(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        is_replica: bool,
        overrides: Option<&TopicOverrides>,
        create: impl FnOnce(Arc<LogConfig>, Vec<u8>) -> Result<Log>,
    ) -> Result<Log> {
        let (mut topics, config) = (self.stored.lock(), self.config());
        let initial = self.initial_settings(&partition.topic, overrides);
        let content = topics.create(partition, topic_id, is_replica, initial)?;
        create(topics.config(partition, &config), content)
    }

    /// The settings of a new topic. The overrides passed at open, those passed since, and those `at_creation` replace each other in that
    /// order, as they would in an existing topic. So the run that creates a topic retains the same records as later runs.
    fn initial_settings(&self, topic: &str, at_creation: Option<&TopicOverrides>) -> TopicSettings {
        let config = self.config();
        let at_open = self.config_at_open.overrides_for(topic);
        let passed = [at_open, config.overrides_for(topic), at_creation];
        let mut settings = TopicSettings::default();
        for overrides in passed.into_iter().flatten() {
            settings = match config.purpose() {
                Purpose::Program => settings.replaced(overrides, &config.topic_defaults),
                _ => TopicSettings::of(overrides),
            };
        }
        settings.manager_keys = self.manager_keys(topic).unwrap_or_default();
        settings
    }

    /// The manager keys that `topic` must store. `None` unless this manager is a program that owns the directories, without a store on top.
    fn manager_keys(&self, topic: &str) -> Option<TopicOverrides> {
        let config = self.config();
        let stores_them = self.context.access() == Access::Own
            && config.purpose() == Purpose::Program
            && !config.broker.is_run_by_store()
            && topic != OFFSETS_TOPIC;
        stores_them.then(|| config.topic_defaults.for_commands())
    }

    /// Publishes the warnings of the overrides that a program has passed for `topic`.
    pub(super) fn warn_of_passed(&self, topic: &str, passed: &TopicOverrides) {
        for warning in passed.warnings() {
            self.warn_of_topic(topic, None, &format!("topic {topic}: {warning}"));
        }
    }

    /// Durably records that tombstones are about to be removed. `log/api/tombstones.rs` has the rule.
    pub(super) fn note_removed_tombstones(
        &self,
        log: &Log,
        removed: RemovedTombstones,
    ) -> Result<()> {
        let mut topics = self.stored.lock();
        let removed = topics.note_removed_tombstones(log.partition(), removed);
        log.remember_removed_tombstones(removed);
        self.store_settings(&mut topics, log)
    }

    /// Forgets a partition that could not be created, or that its owner has deleted. Passed overrides stay.
    pub(super) fn forget_partition(&self, partition: &TopicPartition) {
        self.stored.lock().remove(partition);
    }

    /// Forgets a deleted partition, and returns whether it was the last of its topic. If so, also forgets the topic's warnings, and resets
    /// its overrides to those passed at open. The caller has locked the current logs for an update.
    pub(super) fn delete_partition(&self, partition: &TopicPartition) -> bool {
        if !self.stored.lock().remove(partition) {
            return false;
        }
        let (topic, config) = (&*partition.topic, self.config());
        self.warned.lock().texts.retain(|(name, _)| name != topic);
        let at_open = self.config_at_open.overrides_for(topic);
        if config.overrides_for(topic) != at_open {
            let restored = at_open.and_then(|overrides| config.with_topic(topic, overrides).ok());
            self.config.store(Arc::new(
                restored.unwrap_or_else(|| config.without_topic(topic)),
            ));
        }
        true
    }

    /// Stores the configuration of a log that startup has loaded. A failure, on a full disk for example, is reported, and
    /// the log's next flush tries again.
    pub(super) fn admit_loaded(&self, log: &Log, report: &mut Report) {
        let stored = self.store_settings(&mut self.stored.lock(), log);
        if let Err(e) = stored {
            let text = format!("the topic's configuration is not stored yet: {e}");
            let dir = log.dir();
            report.add(FindingKind::Config, log_in(&dir, log.partition()), text);
        }
        self.warn_about_limits(log);
        self.warn_about_losses(log);
        self.warn_about_copy(log);
    }

    /// Warns of the copy that an interrupted move has left. It stays so that the move can resume, and no retention reaches it.
    fn warn_about_copy(&self, log: &Log) {
        if let Some(future) = self.registry.future(log.partition())
            && log.config().rules.has_prompt_upkeep
        {
            let text = format!(
                "an interrupted move has left {} bytes in {}, to which no limit applies; move the log again, or to its own directory to \
                 delete them",
                future.size_bytes(),
                future.dir().display()
            );
            self.warn_once(log.partition(), &text);
        }
    }

    /// Warns of the records that loading found to be lost. The load report lists lost segments too, but not as a warning.
    fn warn_about_losses(&self, log: &Log) {
        let rules = log.config().rules;
        if let Some(text) = log.loss_at_load()
            && !rules.follows_kafka
            && !rules.leaves_warnings_to_store
            && self.config().runs_upkeep()
        {
            self.context.emit(EventKind::Recovered, |event| Event {
                partition: Some(log.partition().clone()),
                text: text.to_owned(),
                ..event
            });
        }
    }

    /// Configures a log that is about to be served. The caller has locked the current logs for an update.
    pub(super) fn admit(&self, log: &Log) {
        let mut topics = self.stored.lock();
        log.set_config(topics.config(log.partition(), &self.config()));
        // The log's next flush tries again, and returns the error.
        let _ = self.store_settings(&mut topics, log);
        self.warn_about_limits(log);
        self.warn_about_losses(log);
    }

    /// Brings the log's `klog.properties` up to date.
    fn store_settings(&self, topics: &mut StoredTopics, log: &Log) -> Result<()> {
        let content = match topics.take_update(log.partition()) {
            Some(content) if self.context.access() == Access::Own => content,
            _ => return Ok(()),
        };
        if let Some(future) = self.registry.future(log.partition()) {
            // A failure here fails the move, at the copy's next flush.
            let _ = future.store_properties(content.clone());
        }
        // Under this rule, a new log is flushed now and its file is stored as part of that flush, which saves two syncs.
        if self.config().broker.rules.defers_new_properties {
            return log.store_properties_with_first_flush(content);
        }
        log.store_properties(content)
    }

    /// Publishes the warnings for a configuration that the log was just given.
    fn warn_about_limits(&self, log: &Log) {
        self.warn_about_kept_keys(log);
        for text in log.config().limit_warnings() {
            self.warn_once(log.partition(), &text);
        }
    }

    /// Warns of stored settings that stay in force although the passed overrides omit them. There are two kinds: a limit that the topic has
    /// lifted, and a group in `klog.retention.groups`.
    fn warn_about_kept_keys(&self, log: &Log) {
        let config = self.config();
        let passed = config.overrides_for(&log.partition().topic);
        let (Some(passed), Access::Own) = (passed, self.context.access()) else {
            return;
        };
        if config.purpose() == Purpose::Program {
            for text in log.config().lifted_limit_warnings(passed) {
                self.warn_once(log.partition(), &text);
            }
        }
        let Some(passed) = passed.retention_groups() else {
            return;
        };
        let log_config = log.config();
        let groups = log_config.retention_groups.iter();
        for group in groups.filter(|group| !passed.contains(group)) {
            let text = format!(
                "group {group} stays in klog.retention.groups, although the passed list omits it; add it to that list, \
                 or release its records by altering the topic's configuration (`klog config --set`)"
            );
            self.warn_once(log.partition(), &text);
        }
    }

    /// Publishes a warning once for each topic.
    fn warn_once(&self, partition: &TopicPartition, text: &str) {
        self.warn_of_topic(&partition.topic, Some(partition), text);
    }

    /// Publishes a warning, unless `topic` has already had this text. The topic is empty for a warning about the broker configuration.
    fn warn_of_topic(&self, topic: &str, partition: Option<&TopicPartition>, text: &str) {
        let mut warned = self.warned.lock();
        if !warned.texts.insert((topic.to_owned(), text.to_owned())) {
            return;
        }
        warned.total += 1;
        let monitor = self.context.monitor();
        let event = Event {
            partition: partition.cloned(),
            text: text.to_owned(),
            ..Event::new(EventKind::Config, monitor.now())
        };
        if warned.total <= WARNINGS_MAX {
            // A standing event is also sent to the listeners that subscribe later.
            monitor.events().publish_standing(event);
        } else {
            monitor.events().publish(EventKind::Config, || event);
        }
    }
}

/// Returns a warning if retention and compaction skip a log with this configuration.
pub(super) fn unmanaged_warning(config: &LogConfig) -> Option<String> {
    match config.forbids_deletion() {
        Some(why) => Some(format!("unmanaged: {why}")),
        None if config.deletion.is_managed => None,
        None => Some("unmanaged: retention and compaction skip this log until its topic is given a configuration".to_owned()),
    }
}
