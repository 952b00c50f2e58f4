//! Changing the configuration while logs are open. Implements manager.md 12.
//!
//! What a log uses of its configuration it asks for each time, or when its next segment begins (config.md 5.11). A log that is
//! made or loaded meanwhile gets the new one too: it is in the list of logs when that is gone through, or sees it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::topics::Topics;
use super::{Access, Manager};
use crate::config::{ConfigSet, Provenance, Purpose, TopicOverrides, TopicSettings};
use crate::error::{Error, ErrorKind, Result};
use crate::log::Log;
use crate::types::TopicPartition;

type Logs = BTreeMap<TopicPartition, Arc<Log>>;

impl Manager {
    /// Changes broker keys: what new topics, and those without overrides of these keys, start from, and what the manager itself
    /// goes by. Either all of the changes are made or none. INVALID_CONFIG for keys that cannot be changed while logs are
    /// open.
    pub fn set_config(&self, changes: &ConfigSet) -> Result<()> {
        self.reconfigure(|topics, logs| {
            let before = self.config();
            let after = Arc::new(before.with_changes(changes)?);
            after.broker.check_dirs(&self.given_dirs)?;
            self.config.store(Arc::clone(&after));
            self.cleaning.set_rate(&after.broker, &self.clock);
            self.apply_config(topics, logs.values());
            let expiration_ms = after.broker.producer_id_expiration_ms;
            if expiration_ms != before.broker.producer_id_expiration_ms {
                let futures: Vec<_> = self.futures.read().values().cloned().collect();
                for log in logs.values().chain(&futures) {
                    log.set_producer_expiration_ms(expiration_ms);
                }
            }
            Ok(())
        })
    }

    /// Replaces all overrides of a topic, for its present and future partitions, and makes it managed.
    ///
    /// The overrides are durable when this returns. For a topic in a broker's metadata, and in a read-only manager,
    /// they last until the close. If they omit `cleanup.policy=compact` or a longer retention, inherited limits are
    /// suspended until the policy or the retention is stated again.
    pub fn set_topic_config(&self, topic: &str, overrides: &TopicOverrides) -> Result<()> {
        // Programs pass the same overrides for every partition that they open.
        {
            let _no_change_is_half_done = self.reconfiguring.lock();
            if self.config().overrides_for(topic) == Some(overrides) {
                return self.check_open();
            }
        }
        self.reconfigure_topic(topic, |topics, logs| {
            let after = self.config().with_topic(topic, overrides)?;
            if let Some(known) = topics
                .get_mut(topic)
                .filter(|_| after.purpose() == Purpose::Program)
            {
                let settings = known.replaced(overrides, &after);
                self.restate(topics, logs, topic, settings)?;
            }
            self.config.store(Arc::new(after));
            self.apply_config(topics, partitions_of(logs, topic));
            Ok(())
        })
    }

    /// Sets and deletes single overrides of a topic and keeps the others, like Kafka's incremental alter. All changes
    /// are durable when this returns, or none is made. A deleted key takes its inherited value.
    ///
    /// Fails with UNKNOWN_TOPIC_OR_PARTITION if the topic has no open log, and with INVALID_CONFIG if the result is
    /// contradictory or the topic belongs to a broker.
    pub fn alter_topic_config(
        &self,
        topic: &str,
        set: &TopicOverrides,
        delete: &[&str],
    ) -> Result<()> {
        self.reconfigure_topic(topic, |topics, logs| {
            self.check_owned()?;
            let config = self.config();
            let is_brokers = partitions_of(logs, topic).any(|log| match topics.facts(log.partition()).provenance {
                Provenance::Created | Provenance::Found => false,
                // A program may have taken the directory over.
                Provenance::MetadataAbsent => config.purpose() != Purpose::Program,
                Provenance::Broker(..) | Provenance::MetadataDisagrees => true,
            });
            if is_brokers {
                return Err(Error::new(
                    ErrorKind::InvalidConfig,
                    format!("topic {topic} belongs to a broker; change its configuration with kafka-configs"),
                ));
            }
            let (Some(known), Some(_)) = (topics.get_mut(topic), partitions_of(logs, topic).next()) else {
                return Err(Error::new(ErrorKind::UnknownTopicOrPartition, format!("topic {topic} has no open log")));
            };
            let settings = known.settings().altered(set, delete)?;
            let after = config.with_topic(topic, &settings.overrides)?;
            self.restate(topics, logs, topic, settings)?;
            // A topic that was passed no configuration stays so, and the built-in retention does not reach it.
            if config.purpose() == Purpose::Program && config.overrides_for(topic).is_some() {
                self.config.store(Arc::new(after));
            }
            self.apply_config(topics, partitions_of(logs, topic));
            Ok(())
        })
    }

    /// As [`Self::reconfigure`], for a change that is stored. On a full disk, other topics may free space for it.
    fn reconfigure_topic(
        &self,
        topic: &str,
        change: impl Fn(&mut Topics, &Logs) -> Result<()>,
    ) -> Result<()> {
        self.on_roll
            .retrying_if_full(Some(topic), || self.reconfigure(&change))
    }

    /// Runs a change while no log is created, moved, deleted or closed.
    fn reconfigure(&self, change: impl FnOnce(&mut Topics, &Logs) -> Result<()>) -> Result<()> {
        let _one_at_a_time = self.reconfiguring.lock();
        {
            let _none_is_swapped_now = self.swapping.read();
            let logs = self.logs.read();
            self.check_open()?;
            change(&mut self.topics.lock(), &logs)?;
        }
        self.end_unwanted_cleaning()
    }

    /// Stores a topic's settings in all its partitions. After a failure the old settings are stored again.
    fn restate(
        &self,
        topics: &mut Topics,
        logs: &Logs,
        topic: &str,
        settings: TopicSettings,
    ) -> Result<()> {
        let Some(known) = topics.get_mut(topic) else {
            return Ok(());
        };
        if self.access() == Access::Own {
            known.check_replaceable()?;
        }
        let before = known.settings();
        known.restate(settings)?;
        // A partition in an offline directory catches up at the next open, provided that another one has the change.
        let is_online = |log: &Log| self.dir_of(log).is_some_and(super::LogDir::is_online);
        let any_online = partitions_of(logs, topic).any(|log| is_online(log));
        let reachable = || partitions_of(logs, topic).filter(|log| is_online(log) || !any_online);
        let stored = reachable().try_for_each(|log| self.store_settings(topics, log));
        if stored.is_err()
            && let Some(known) = topics.get_mut(topic)
        {
            known.restate(before)?;
            for log in reachable() {
                // The log's next flush tries again.
                let _ = self.store_settings(topics, log);
            }
        }
        stored
    }

    /// Gives logs, and their copies on the way to another directory, their effective configuration.
    fn apply_config<'l>(&self, topics: &mut Topics, logs: impl Iterator<Item = &'l Arc<Log>>) {
        let config = self.config();
        for log in logs {
            let effective = topics.config(log.partition(), &config);
            if Arc::ptr_eq(&effective, &log.config()) {
                continue;
            }
            if let Some(future) = self.futures.read().get(log.partition()) {
                future.set_config(Arc::clone(&effective));
            }
            log.set_config(effective);
            self.warn_about(log);
        }
    }

    /// A log that is not to be compacted any more is not compacted on.
    fn end_unwanted_cleaning(&self) -> Result<()> {
        for log in self.logs() {
            if !log.config().cleanup_policy.compact && self.cleaning_progress(&log).is_some() {
                self.without_cleaning(log.partition(), || Ok(()))?;
            }
        }
        Ok(())
    }
}

fn partitions_of<'l>(logs: &'l Logs, topic: &str) -> impl Iterator<Item = &'l Arc<Log>> {
    let all = TopicPartition::new(topic, i32::MIN)..=TopicPartition::new(topic, i32::MAX);
    logs.range(all).map(|(_, log)| log)
}
