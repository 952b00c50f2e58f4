//! A topic's overrides, and how a replacement or an incremental change affects them.
//!
//! A replacement drops every override that it omits. That must not let an inherited limit delete records which the old overrides kept.
//! So the topic then gets the limit -1, which later replacements keep until they state another.

use super::choices::CleanupPolicy;
use super::key::{Key, Scope};
use super::kind::Declared;
use super::log_config::TopicOverrides;
use super::topic_keys::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_GROUPS, RETENTION_MS};
use super::value::Value;
use super::value::parse_recorded;
use super::values::{Values, find};
use super::{ConfigSet, TopicDefaults};
use crate::error::{Error, ErrorKind, Result};

/// The limits by which retention deletes.
pub(super) const LIMITS: [&Key<i64>; 2] = [&RETENTION_MS, &RETENTION_BYTES];

/// What has been stated for one topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TopicSettings {
    pub(crate) overrides: TopicOverrides,
    /// Present for the topic of a store. No change of the overrides can contradict it.
    pub(crate) declared: Option<Declared>,
    /// The groups of a declared topic other than a queue, whose groups are in `klog.retention.groups`. They hold no records.
    pub(crate) store_groups: Vec<String>,
    /// The [`TopicDefaults::for_commands`] of the program that last opened the topic. A command applies the stored limits without
    /// that program's configuration, and would otherwise delete records that its policy or other keys keep.
    pub(crate) manager_keys: TopicOverrides,
}

impl TopicDefaults {
    /// The keys that commands inherit: all but the limits, because a command deletes only by a limit that it or the topic states.
    pub(crate) fn for_commands(&self) -> TopicOverrides {
        let mut keys = TopicOverrides::default();
        keys.values.overlay(&self.0);
        for limit in LIMITS {
            keys.values.remove(limit.def.name);
        }
        keys
    }
}

impl TopicSettings {
    pub(crate) fn of(overrides: &TopicOverrides) -> Self {
        Self::default().with(overrides)
    }

    /// Stands in for settings that are lost. They may have kept the records, so no inherited limit applies.
    pub(crate) fn lost() -> Self {
        let mut settings = Self::default();
        for key in LIMITS {
            settings.overrides.lift(key);
        }
        settings
    }

    /// The settings after `new` replaces all overrides. Repeating a replacement changes nothing, so a program may pass
    /// the same overrides at every start.
    pub(crate) fn replaced(&self, new: &TopicOverrides, inherited: &TopicDefaults) -> Self {
        let (before, after) = (&self.overrides.values, &new.values);
        // Omitting a group must not release the records that it has not consumed. Only an empty list does that.
        let mut overrides = new.clone();
        let passed = after.read(&RETENTION_GROUPS);
        if let Some(mut kept) = before.read(&RETENTION_GROUPS)
            && passed.as_ref().is_none_or(|groups| !groups.is_empty())
        {
            let mut groups = passed.unwrap_or_default();
            kept.retain(|group| !groups.contains(group));
            groups.append(&mut kept);
            overrides
                .values
                .set(&RETENTION_GROUPS.def, Value::List(groups));
        }
        // The limits of a store's topic stay unless they are stated.
        if self.declared.is_some() {
            return self.with(&overrides);
        }
        let policy = CleanupPolicy::from_words(&before.read(&CLEANUP_POLICY));
        let omits_policy = (policy.compact || !policy.delete) && !after.has(&CLEANUP_POLICY);
        for key in LIMITS {
            let old = before.read(key);
            let inherits_less = inherited.0.has(key) && (0..old).contains(&inherited.0.read(key));
            let kept_more = before.has(key) && (old < 0 || inherits_less);
            if omits_policy || kept_more {
                overrides.lift(key);
            }
        }
        Self {
            overrides,
            ..self.clone()
        }
    }

    /// The settings with `set` on top.
    pub(crate) fn with(&self, set: &TopicOverrides) -> Self {
        let mut changed = self.clone();
        changed.overrides.values.overlay(&set.values);
        if let Some(declared) = self.declared {
            declared.kind.impose(&mut changed.overrides);
        }
        changed
    }

    /// The settings after an incremental change. A deleted key takes its inherited value, as in Kafka.
    pub(crate) fn altered(&self, set: &TopicOverrides, delete: &[&str]) -> Result<Self> {
        let mut changed = self.with(set);
        for key in delete {
            // Fails for an unknown key, and names the nearest one.
            ConfigSet::topic().get(key)?;
            if set.get(key).is_some() {
                return Err(Error::new(
                    ErrorKind::InvalidConfig,
                    format!("{key} is both set and deleted; name it once"),
                ));
            }
            changed.overrides.values.remove(key);
        }
        if let Some(Declared { kind, .. }) = self.declared {
            kind.impose(&mut changed.overrides);
            kind.check_change(set, delete, &changed.overrides)?;
        }
        Ok(changed)
    }
}

impl TopicOverrides {
    /// Keeps the topic from inheriting a limit: sets it to -1, unless it is stated.
    pub(super) fn lift(&mut self, limit: &Key<i64>) {
        if !self.values.has(limit) {
            self.values.set(&limit.def, Value::Long(-1));
        }
    }

    /// As [`Self::lift`], for `retention.ms`.
    pub(crate) fn lift_age_limit(&mut self) {
        self.lift(&RETENTION_MS);
    }

    /// As [`Self::lift`], for `retention.bytes`.
    pub(crate) fn lift_size_limit(&mut self) {
        self.lift(&RETENTION_BYTES);
    }

    /// The value of `klog.retention.groups`, if it is stated.
    pub(crate) fn retention_groups(&self) -> Option<Vec<String>> {
        self.values.read(&RETENTION_GROUPS)
    }

    /// Sets a key that was read from a file. Returns whether klog knows the key.
    pub(crate) fn set_recorded(&mut self, key: &str, value: &str) -> Result<bool> {
        let Some(row) = find(Scope::Topic, key) else {
            return Ok(false);
        };
        self.values.set(row, parse_recorded(row, value)?);
        Ok(true)
    }
}

/// The dynamic broker keys in a cluster's metadata.
#[derive(Clone, Debug, Default)]
pub(crate) struct DynamicDefaults {
    pub(super) broker: Values,
    pub(super) cluster: Values,
}

impl DynamicDefaults {
    /// Parses the keys of one broker and those of the whole cluster. Only defaults of topic keys are kept, so no secret
    /// can reach a message.
    pub(crate) fn parse<'a, I>(broker: I, cluster: I) -> Result<Self>
    where
        I: Iterator<Item = (&'a String, &'a String)>,
    {
        let parse = |pairs: I| -> Result<Values> {
            let mut values = Values::default();
            for (key, value) in pairs {
                if let Some(row) = find(Scope::Broker, key).filter(|row| row.dynamic)
                    && super::suggest::topic_key_of(row.name).is_some()
                {
                    values.set(row, parse_recorded(row, value)?);
                }
            }
            let values = values.to_topic_values();
            values.check_as_topic_values()?;
            Ok(values)
        };
        Ok(Self {
            broker: parse(broker)?,
            cluster: parse(cluster)?,
        })
    }
}
