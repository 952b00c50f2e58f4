//! A topic's overrides, and how a replacement or an incremental change affects them.
//!
//! A replacement drops every override that it omits. If that would let an inherited limit delete records that the old
//! overrides kept, the limit is suspended: the topic is *protected* until its policy or retention is stated again.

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

/// What has been stated for one topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TopicSettings {
    pub(crate) overrides: TopicOverrides,
    /// Whether an inherited `retention.ms` is suspended.
    pub(crate) protects_age: bool,
    /// Whether an inherited `retention.bytes` is suspended.
    pub(crate) protects_size: bool,
    /// Present for the topic of a store. No change of the overrides can contradict it.
    pub(crate) declared: Option<Declared>,
    /// The groups of a declared topic other than a queue, whose groups are in `klog.retention.groups`. They hold no records.
    pub(crate) store_groups: Vec<String>,
}

impl TopicSettings {
    /// These overrides, without protection.
    pub(crate) fn of(overrides: &TopicOverrides) -> Self {
        Self {
            overrides: overrides.clone(),
            ..Self::default()
        }
    }

    /// These overrides for a topic whose earlier ones are lost: every limit that they omit is suspended.
    pub(crate) fn protected(overrides: &TopicOverrides) -> Self {
        Self {
            overrides: overrides.clone(),
            protects_age: !overrides.0.has(&RETENTION_MS),
            protects_size: !overrides.0.has(&RETENTION_BYTES),
            declared: None,
            store_groups: Vec::new(),
        }
    }

    /// The settings after `new` replaces all overrides. Repeating a replacement changes nothing, so a program may pass
    /// the same overrides at every start.
    pub(crate) fn replaced(&self, new: &TopicOverrides, inherited: &TopicDefaults) -> Self {
        let (before, after) = (&self.overrides.0, &new.0);
        let is_restated = [&CLEANUP_POLICY.def, &RETENTION_MS.def].iter().any(|key| {
            after.get(key.name).is_some() && after.get(key.name) != before.get(key.name)
        });
        let policy = CleanupPolicy::from_words(&before.read(&CLEANUP_POLICY));
        let omits_policy = (policy.compact || !policy.delete) && !after.has(&CLEANUP_POLICY);
        let protects = |key: &Key<i64>, was_protected: bool| {
            let (old, default) = (before.read(key), inherited.0.read(key));
            let was_longer = before.has(key) && (old < 0 || (0..old).contains(&default));
            !after.has(key) && (was_longer || !is_restated && (was_protected || omits_policy))
        };
        // Omitting a group must not release the records that it has not consumed. Only an empty list does that.
        let mut overrides = new.clone();
        let passed = after.read(&RETENTION_GROUPS);
        if let Some(mut kept) = before.read(&RETENTION_GROUPS)
            && passed.as_ref().is_none_or(|groups| !groups.is_empty())
        {
            let mut groups = passed.unwrap_or_default();
            kept.retain(|group| !groups.contains(group));
            groups.append(&mut kept);
            overrides.0.set(&RETENTION_GROUPS.def, Value::List(groups));
        }
        // The limits of a store's topic stay unless they are stated.
        if self.declared.is_some() {
            return self.with(&overrides);
        }
        Self {
            overrides,
            declared: None,
            store_groups: Vec::new(),
            protects_age: protects(&RETENTION_MS, self.protects_age),
            protects_size: protects(&RETENTION_BYTES, self.protects_size),
        }
    }

    /// The settings with `set` on top. A size limit alone does not end the protection against deletion by age.
    pub(crate) fn with(&self, set: &TopicOverrides) -> Self {
        let mut changed = self.clone();
        changed.overrides.0.overlay(&set.0);
        let is_restated = set.0.has(&CLEANUP_POLICY) || set.0.has(&RETENTION_MS);
        changed.protects_age &= !is_restated;
        changed.protects_size &= !is_restated && !set.0.has(&RETENTION_BYTES);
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
            changed.overrides.0.remove(key);
        }
        if let Some(Declared { kind, .. }) = self.declared {
            kind.impose(&mut changed.overrides);
            kind.check_change(set, delete, &changed.overrides)?;
        }
        Ok(changed)
    }
}

impl TopicOverrides {
    /// The value of `klog.retention.groups`, if it is stated.
    pub(crate) fn retention_groups(&self) -> Option<Vec<String>> {
        self.0.read(&RETENTION_GROUPS)
    }

    /// Sets a key that was read from a file. Returns whether klog knows the key.
    pub(crate) fn set_recorded(&mut self, key: &str, value: &str) -> Result<bool> {
        let Some(row) = find(Scope::Topic, key) else {
            return Ok(false);
        };
        self.0.set(row, parse_recorded(row, value)?);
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
