//! Changing the configuration while logs are open. Implements manager.md 12.
//!
//! A log reads its configuration at each use, or when its next segment starts (config.md 5.11). A log that is created or
//! loaded during a change gets the new configuration too: either it is already registered, or it reads the new one.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{StoredTopics, Topics};
use crate::config::{ConfigSet, Declared, Provenance, Purpose, TopicOverrides, TopicSettings};
use crate::error::{Error, ErrorKind, Result};
use crate::format::log_properties::FILE;
use crate::log::Log;
use crate::manager::Access;
use crate::manager::dirs::LogDir;
use crate::manager::registry::Logs;
use crate::types::TopicPartition;

impl Topics {
    /// Changes keys of the broker configuration, and gives every log its new effective configuration.
    pub(crate) fn set_config(&self, changes: &ConfigSet) -> Result<()> {
        self.reconfigure(None, |topics, logs| {
            let before = self.config();
            let after = Arc::new(before.with_changes(changes)?);
            for warning in changes.warnings() {
                self.warn_of_topic("", None, &warning.to_string());
            }
            after.broker.check_dirs(&self.given_dirs)?;
            self.config.store(Arc::clone(&after));
            self.cleaning.set_rate(&after.broker);
            self.apply_config(topics, logs.values());
            for log in logs.values() {
                self.update_manager_keys(topics, logs, &log.partition().topic);
            }
            let expiration_ms = after.broker.producer_id_expiration_ms;
            if expiration_ms != before.broker.producer_id_expiration_ms {
                for log in logs.values().chain(&self.registry.futures()) {
                    log.set_producer_expiration_ms(expiration_ms);
                }
            }
            Ok(())
        })
    }

    /// Records that the program has opened `topic`, and stores the manager keys in it if they have changed.
    pub(crate) fn store_manager_keys(&self, topic: &str) {
        let Some(keys) = self.manager_keys(topic) else {
            return;
        };
        // Usually nothing has changed, which this finds out without the locks of a reconfiguration.
        let changed = {
            let mut topics = self.stored.lock();
            if let Some(known) = topics.get_mut(topic) {
                known.is_opened = true;
            }
            topics.with_manager_keys(topic, keys)
        };
        if changed.is_some() {
            // This fails only if the manager is closing.
            let _ = self.reconfigure(Some(topic), |topics, logs| {
                self.update_manager_keys(topics, logs, topic);
                Ok(())
            });
        }
    }

    /// Stores this manager's keys in all partitions of a topic, if they have changed. A failure must not fail the caller, which may need
    /// the log to free space. The log's next flush tries again, and returns it.
    fn update_manager_keys(&self, topics: &mut StoredTopics, logs: &Logs, topic: &str) {
        let keys = self.manager_keys(topic);
        if let Some(settings) = keys.and_then(|keys| topics.with_manager_keys(topic, keys))
            && let Some(known) = topics.get_mut(topic)
            && known.set_settings(settings).is_ok()
        {
            for log in partitions_of(logs, topic) {
                let _ = self.store_settings(topics, log);
            }
        }
    }

    /// Replaces all overrides of a topic. A program also stores them.
    pub(crate) fn set_topic_config(&self, topic: &str, overrides: &TopicOverrides) -> Result<()> {
        self.warn_of_passed(topic, overrides);
        // Programs pass the same overrides for every partition that they open, so a repetition returns early.
        {
            let _no_change_is_half_done = self.block_changes();
            if self.config().overrides_for(topic) == Some(overrides) {
                return self.context.check_open();
            }
        }
        self.reconfigure_topic(topic, |topics, logs| {
            let after = self.config().with_topic(topic, overrides)?;
            if after.purpose() == Purpose::Program
                && let Some(known) = topics.get_mut(topic)
            {
                let settings = known.replaced(overrides, &after);
                self.set_settings(topics, logs, topic, settings)?;
            }
            self.config.store(Arc::new(after));
            self.apply_config(topics, partitions_of(logs, topic));
            if let Some(log) = partitions_of(logs, topic).next() {
                self.warn_about_kept_keys(log);
            }
            Ok(())
        })
    }

    /// Sets the overrides in `set`, removes the keys in `delete`, and stores the result. `declared` replaces what a store has declared
    /// about the topic; `None` keeps that.
    pub(crate) fn alter_topic_config(
        &self,
        topic: &str,
        declared: Option<Declared>,
        set: &TopicOverrides,
        delete: &[&str],
    ) -> Result<()> {
        self.warn_of_passed(topic, set);
        self.reconfigure_topic(topic, |topics, logs| {
            self.context.check_owned()?;
            let config = self.config();
            let belongs_to_broker = partitions_of(logs, topic).any(|log| match topics.facts(log.partition()).provenance {
                Provenance::Created | Provenance::Found => false,
                // A program may have taken the directory over.
                Provenance::MetadataAbsent => config.purpose() != Purpose::Program,
                Provenance::Broker(..) | Provenance::MetadataDisagrees => true,
            });
            if belongs_to_broker {
                return Err(Error::new(
                    ErrorKind::InvalidConfig,
                    format!("topic {topic} belongs to a broker; change its configuration with kafka-configs"),
                ));
            }
            let (Some(known), Some(_)) = (topics.get_mut(topic), partitions_of(logs, topic).next()) else {
                return Err(Error::new(ErrorKind::UnknownTopicOrPartition, format!("topic {topic} has no open log")));
            };
            let mut settings = known.settings();
            settings.declared = declared.or(settings.declared);
            let settings = settings.altered(set, delete)?;
            let after = config.with_topic(topic, &settings.overrides)?;
            self.set_settings(topics, logs, topic, settings)?;
            // The passed overrides are updated only if the topic has some. Adding them would have a side effect: a log that was found on
            // disk would start to inherit the default limits.
            if config.purpose() == Purpose::Program && config.overrides_for(topic).is_some() {
                self.config.store(Arc::new(after));
            }
            self.apply_config(topics, partitions_of(logs, topic));
            Ok(())
        })
    }

    /// Returns the consumer groups that a store has recorded in the topic's settings.
    pub(crate) fn store_groups(&self, topic: &str) -> Vec<String> {
        let mut topics = self.stored.lock();
        let known = topics.get_mut(topic);
        known.map_or_else(Vec::new, |known| known.settings().store_groups)
    }

    /// Durably replaces the consumer groups that a store has recorded in the topic's settings.
    pub(crate) fn set_store_groups(&self, topic: &str, groups: &[String]) -> Result<()> {
        self.reconfigure_topic(topic, |topics, logs| {
            self.context.check_owned()?;
            let Some(known) = topics.get_mut(topic) else {
                return Ok(());
            };
            let settings = TopicSettings {
                store_groups: groups.to_vec(),
                ..known.settings()
            };
            self.set_settings(topics, logs, topic, settings)
        })
    }

    /// Reads the stored configuration again for the topics of those read-only `logs` whose owner has changed it.
    pub(crate) fn reread_changed(&self, logs: &[Arc<Log>]) -> Result<()> {
        // A changed topic is reported by each of its partitions, and the first refresh of a log always reports a change. So a report is
        // ignored if the partition's file matches what is already in memory.
        let is_current = |log: &Log| {
            let topics = self.stored.lock();
            topics.is_current(self.context.fs(), log.partition(), &log.dir())
        };
        let changed = logs
            .iter()
            .filter(|log| log.take_properties_change() && !is_current(log));
        let names: BTreeSet<&str> = changed.map(|log| &*log.partition().topic).collect();
        if names.is_empty() {
            return Ok(());
        }
        let (logs, mut topics) = (self.registry.read(), self.stored.lock());
        let mut first_failure = Ok(());
        for topic in names {
            topics.remove_topic(topic);
            for log in partitions_of(&logs, topic) {
                topics.read(self.context.fs(), log.partition(), &log.dir());
                // After an I/O error, the next refresh must read the file again.
                if topics.is_unread(log.partition()) {
                    log.mark_properties_changed();
                }
            }
            first_failure = first_failure.and(topics.accept_passed(topic, &self.config()));
            self.apply_config(&mut topics, partitions_of(&logs, topic));
        }
        first_failure
    }

    /// Call this before the `deleted` partitions are deleted. Makes each topic's latest settings durable in one of its other partitions, so
    /// that they are not lost. A lack of space or file descriptors is no failure, because the deletion frees those. The next flush then
    /// tries again.
    pub(crate) fn sync_surviving_settings(&self, deleted: &[TopicPartition]) -> Result<()> {
        let deleted: BTreeSet<_> = deleted.iter().collect();
        let names: BTreeSet<_> = deleted.iter().map(|partition| &partition.topic).collect();
        let logs = self.registry.read();
        for topic in names {
            // The search starts at the last partition. If partitions are deleted in ascending order, the same one is then chosen each time,
            // and is synced only once.
            let others = partitions_of(&logs, topic).rev();
            for log in others.filter(|log| !deleted.contains(log.partition()) && log.is_online()) {
                match log.sync_properties() {
                    Ok(()) => break,
                    Err(e) if matches!(e.kind(), ErrorKind::NoSpace | ErrorKind::NoFiles) => {}
                    Err(e) => return Err(e),
                }
            }
        }
        Ok(())
    }

    /// As [`Self::reconfigure`], for a change that is stored. On a full disk, other topics may free space for it.
    fn reconfigure_topic(
        &self,
        topic: &str,
        change: impl Fn(&mut StoredTopics, &Logs) -> Result<()>,
    ) -> Result<()> {
        self.on_roll
            .retrying_if_full(Some(topic), || self.reconfigure(Some(topic), &change))
    }

    /// Runs `change` while no log is created, moved, deleted or closed. It changes the configuration of one `topic`, or of all for `None`.
    fn reconfigure(
        &self,
        topic: Option<&str>,
        change: impl FnOnce(&mut StoredTopics, &Logs) -> Result<()>,
    ) -> Result<()> {
        let _one_at_a_time = self.reconfiguring.lock();
        {
            let _no_swap = self.registry.block_swaps();
            let logs = self.registry.read();
            self.context.check_open()?;
            change(&mut self.stored.lock(), &logs)?;
        }
        let changed = match topic {
            Some(topic) => partitions_of(&self.registry.read(), topic)
                .cloned()
                .collect(),
            None => self.registry.logs(),
        };
        // A running cleaner pass must end if its log is no longer compacted. Taking a hold aborts the pass and waits for it.
        for log in changed {
            let partition = log.partition();
            if !log.config().cleanup_policy.compact && self.cleaning.progress(partition).is_some() {
                drop(self.cleaning.hold(partition)?);
            }
        }
        Ok(())
    }

    /// Durably stores a topic's settings in all its partitions. After a failure it restores the old settings. If that fails too, the error
    /// says so.
    fn set_settings(
        &self,
        topics: &mut StoredTopics,
        logs: &Logs,
        topic: &str,
        settings: TopicSettings,
    ) -> Result<()> {
        let Some(known) = topics.get_mut(topic) else {
            return Ok(());
        };
        if self.context.access() == Access::Own {
            known.check_replaceable()?;
        }
        let before = known.settings();
        let keeps_change =
            |log: &Arc<Log>| log.is_online() && self.dirs.check_not_superseded(log).is_ok();
        // A log is *superseded* if the next startup will replace it with the copy that an unfinished move has left. It would lose the
        // change, so the call fails unless some other partition keeps it.
        if settings != before && !partitions_of(logs, topic).any(keeps_change) {
            partitions_of(logs, topic).try_for_each(|log| self.dirs.check_not_superseded(log))?;
        }
        known.set_settings(settings)?;
        // A partition in an offline directory catches up at the next open, provided that another one has the change.
        let is_online = |log: &Log| self.dirs.of(log).is_some_and(LogDir::is_online);
        let any_online = partitions_of(logs, topic).any(|log| is_online(log));
        let reachable = || partitions_of(logs, topic).filter(|log| is_online(log) || !any_online);
        let file_identity = |log: &Log| {
            let stat = self.context.fs().stat(&log.dir().join(FILE));
            stat.ok().map(|stat| stat.identity)
        };
        // A write can fail after it has replaced the file, which a new file identity reveals. The change may then be on disk.
        let mut has_replaced_a_file = false;
        let stored = reachable().try_for_each(|log| {
            let old = file_identity(log);
            // The directory is synced even if nothing is written, because a killed process may have stored the same settings without a
            // sync.
            let stored = self.store_settings(topics, log);
            let stored = stored.and_then(|()| log.sync_inherited_dir());
            has_replaced_a_file |= stored.is_ok() || file_identity(log) != old;
            stored
        });
        let (Err(error), Some(known)) = (&stored, topics.get_mut(topic)) else {
            return stored;
        };
        known.set_settings(before)?;
        // The old settings now have the newest revision, so storing them in one partition undoes the change. A partition in which that
        // fails tries again at its next flush.
        let restored = reachable().filter(|log| self.store_settings(topics, log).is_ok());
        if restored.count() > 0 || !has_replaced_a_file {
            return stored;
        }
        Err(error.clone().context(format_args!(
            "the change of topic {topic} could not be undone on disk and may apply after a restart; repeat or revert it"
        )))
    }

    /// Gives logs and their future logs their effective configuration.
    fn apply_config<'l>(
        &self,
        topics: &mut StoredTopics,
        logs: impl Iterator<Item = &'l Arc<Log>>,
    ) {
        let config = self.config();
        for log in logs {
            let effective = topics.config(log.partition(), &config);
            if Arc::ptr_eq(&effective, &log.config()) {
                continue;
            }
            if let Some(future) = self.registry.read_futures().get(log.partition()) {
                future.set_config(Arc::clone(&effective));
            }
            log.set_config(effective);
            self.warn_about_limits(log);
        }
    }
}

fn partitions_of<'l>(logs: &'l Logs, topic: &str) -> impl DoubleEndedIterator<Item = &'l Arc<Log>> {
    let all = TopicPartition::new(topic, i32::MIN)..=TopicPartition::new(topic, i32::MAX);
    logs.range(all).map(|(_, log)| log)
}
