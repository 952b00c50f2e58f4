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
#[expect(clippy::struct_excessive_bools, reason = "each is a line of the file")]
pub(crate) struct TopicSettings {
    pub(crate) overrides: TopicOverrides,
    /// Whether an inherited `retention.ms` is suspended.
    pub(crate) protects_age: bool,
    /// Whether an inherited `retention.bytes` is suspended.
    pub(crate) protects_size: bool,
    /// Whether the topic follows `klog.defaults=application`.
    pub(crate) is_application: bool,
    /// Whether Kafka's built-in `retention.ms` is suspended. Unlike `protects_age`, it lets explicit broker keys apply, and ends only
    /// when `retention.ms` is stated.
    pub(crate) suspends_default_age: bool,
    /// Present for the topic of a store. No change of the overrides can contradict it.
    pub(crate) declared: Option<Declared>,
    /// The groups of a declared topic other than a queue, whose groups are in `klog.retention.groups`. They hold no records.
    pub(crate) store_groups: Vec<String>,
}

impl TopicSettings {
    /// These overrides, without protection.
    pub(crate) fn of(overrides: &TopicOverrides) -> Self {
        Self::default().with(overrides)
    }

    /// These overrides for a topic whose earlier ones are lost: every limit that they omit is suspended.
    pub(crate) fn protected(overrides: &TopicOverrides) -> Self {
        Self {
            protects_age: !overrides.values.has(&RETENTION_MS),
            protects_size: !overrides.values.has(&RETENTION_BYTES),
            ..Self::of(overrides)
        }
    }

    /// Suspends Kafka's built-in `retention.ms`, if it could apply.
    pub(super) fn suspend_default_age(&mut self) {
        self.suspends_default_age = !self.overrides.values.has(&RETENTION_MS);
    }

    /// Ends the suspension of the built-in `retention.ms` if that key is stated. Starts it if `passed` has lost a line of its text,
    /// because that line may have been meant to keep the records.
    fn update_default_age(&mut self, passed: &TopicOverrides) {
        if self.suspends_default_age || passed.has_skipped_lines() {
            self.suspend_default_age();
        }
    }

    /// The settings as klog 0.7.0 reads them. It knows only `protects_age`, which also keeps it from applying the 7 days.
    pub(crate) fn for_older_release(&self) -> Self {
        Self {
            protects_age: self.protects_age || self.is_application || self.suspends_default_age,
            is_application: false,
            suspends_default_age: false,
            ..self.clone()
        }
    }

    /// Whether the settings only record the choice of defaults, which does not give a topic a configuration.
    pub(crate) fn has_only_defaults(&self) -> bool {
        (self.is_application || self.suspends_default_age) && self.overrides.is_empty()
    }

    /// The settings after `new` replaces all overrides. Repeating a replacement changes nothing, so a program may pass
    /// the same overrides at every start.
    pub(crate) fn replaced(&self, new: &TopicOverrides, inherited: &TopicDefaults) -> Self {
        let (before, after) = (&self.overrides.values, &new.values);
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
            overrides
                .values
                .set(&RETENTION_GROUPS.def, Value::List(groups));
        }
        // The limits of a store's topic stay unless they are stated.
        if self.declared.is_some() {
            return self.with(&overrides);
        }
        let mut replaced = Self {
            overrides,
            protects_age: protects(&RETENTION_MS, self.protects_age),
            protects_size: protects(&RETENTION_BYTES, self.protects_size),
            ..self.clone()
        };
        replaced.update_default_age(new);
        replaced
    }

    /// The settings with `set` on top. A size limit alone does not end the protection against deletion by age.
    pub(crate) fn with(&self, set: &TopicOverrides) -> Self {
        let mut changed = self.clone();
        changed.overrides.values.overlay(&set.values);
        let is_restated = set.values.has(&CLEANUP_POLICY) || set.values.has(&RETENTION_MS);
        changed.protects_age &= !is_restated;
        changed.protects_size &= !is_restated && !set.values.has(&RETENTION_BYTES);
        if let Some(declared) = self.declared {
            declared.kind.impose(&mut changed.overrides);
        }
        changed.update_default_age(set);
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
