//! The effective configuration of a log, key by key: value, source, and why a limit is not applied.

use std::fmt;

use super::key::{KeyDef, Scope};
use super::log_config::{LogConfig, TopicOverrides};
use super::settings::LIMITS;
use super::topic_keys::{
    CLEANUP_POLICY, MAX_COMPACTION_LAG_MS, RETENTION_BYTES, RETENTION_MS, TOPIC_KEYS,
};
use super::value::Value;
use super::values::find;

/// Where a value comes from, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ConfigSource {
    /// A topic key given to one run of a command.
    CommandTopic,
    /// An override of the topic: passed by the program, stored by klog, or in a broker's metadata.
    Topic,
    /// The value that Kafka creates this internal topic with.
    InternalTopic,
    /// A broker key given to one run of a command.
    CommandBroker,
    /// A key of this broker in the metadata, or one changed while the manager is open.
    DynamicBroker,
    /// A cluster-wide default in the metadata.
    DynamicDefaultBroker,
    /// A broker key passed at open, or in `server.properties`.
    StaticBroker,
    /// The built-in default.
    Default,
}

impl ConfigSource {
    /// The name, which is the one that `kafka-configs` prints where Kafka has this source.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::CommandTopic => "COMMAND_TOPIC_CONFIG",
            Self::Topic => "DYNAMIC_TOPIC_CONFIG",
            Self::InternalTopic => "INTERNAL_TOPIC_CONFIG",
            Self::CommandBroker => "COMMAND_BROKER_CONFIG",
            Self::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
            Self::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            Self::StaticBroker => "STATIC_BROKER_CONFIG",
            Self::Default => "DEFAULT_CONFIG",
        }
    }

    pub(super) fn is_inherited(self) -> bool {
        self > Self::InternalTopic
    }
}

/// Why klog deletes nothing under a cleanup policy or a retention limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Suspension {
    /// The log uses tiered storage.
    Tiered,
    /// The log's `klog.properties` cannot be used.
    Unreadable,
    /// The log is a broker's, and no intact metadata describes it.
    NoMetadata,
    /// The value depends on the broker's `server.properties`, which the command was not given.
    NoProperties,
    /// The value is inherited, and nobody chose it for this log.
    NotStated,
    /// The log is unmanaged.
    Unmanaged,
    /// The value is a broker's built-in one, which nobody has stated.
    BuiltIn,
}

impl Suspension {
    /// A stable name for programs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tiered => "tiered",
            Self::Unreadable => "unreadable",
            Self::NoMetadata => "no-metadata",
            Self::NoProperties => "no-properties",
            Self::NotStated => "not-stated",
            Self::Unmanaged => "unmanaged",
            Self::BuiltIn => "built-in",
        }
    }
}

impl fmt::Display for Suspension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tiered => "the log uses tiered storage, so only its broker may delete segments",
            Self::Unreadable => "the log's klog.properties cannot be used",
            Self::NoMetadata => "no intact broker metadata describes the log",
            Self::NoProperties => "the broker's static configuration is unknown; pass --properties",
            Self::NotStated => {
                "not stated for this topic; a program that passes a topic config does apply it"
            }
            Self::Unmanaged => "the log is unmanaged",
            Self::BuiltIn => {
                "nobody has stated it, so only the broker and `klog retain --properties` apply it"
            }
        })
    }
}

/// One topic key in the effective configuration of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigEntry {
    /// The topic key.
    pub key: &'static str,
    /// The value, spelled as Kafka spells it.
    pub value: String,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// For `cleanup.policy`, `retention.ms` and `retention.bytes`: why a pass over all logs does not apply the value.
    pub suspended: Option<Suspension>,
}

/// `key=value SOURCE`, followed by the reason if the value is not applied.
impl fmt::Display for ConfigEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={} {}", self.key, self.value, self.source.name())?;
        self.suspended
            .map_or(Ok(()), |why| write!(f, " (not applied: {why})"))
    }
}

/// The values that are not built-in defaults. The first item for a key wins.
pub(super) type Stated = Vec<(&'static str, Value, ConfigSource)>;

/// Which deletions a log's configuration permits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeletionRules {
    /// Whether passes over all logs include this one.
    pub(crate) is_managed: bool,
    /// Whether a broker owns the log, or may own it.
    pub(crate) is_brokers: bool,
    /// Whether the log may start in remote storage, below its first local segment.
    pub(crate) may_be_tiered: bool,
    pub(crate) policy: Option<Suspension>,
    pub(crate) age: Option<Suspension>,
    pub(crate) size: Option<Suspension>,
}

impl LogConfig {
    /// Every topic key that has a value, sorted by key.
    #[must_use]
    pub fn entries(&self) -> Vec<ConfigEntry> {
        TOPIC_KEYS
            .iter()
            .filter_map(|row| self.entry_of(row))
            .collect()
    }

    /// One of [`Self::entries`].
    #[must_use]
    pub fn entry(&self, key: &str) -> Option<ConfigEntry> {
        self.entry_of(find(Scope::Topic, key)?)
    }

    fn entry_of(&self, row: &KeyDef) -> Option<ConfigEntry> {
        let stated = self.stated.iter().find(|(key, ..)| *key == row.name);
        let value = match stated {
            Some((_, value, _)) => value.clone(),
            None if row.name == RETENTION_MS.def.name => Value::Long(-1),
            None => row.default_value(),
        };
        let suspensions = [
            (CLEANUP_POLICY.def.name, self.deletion.policy),
            (RETENTION_MS.def.name, self.deletion.age),
            (RETENTION_BYTES.def.name, self.deletion.size),
        ];
        (value != Value::Null).then(|| ConfigEntry {
            key: row.name,
            value: value.to_string(),
            source: self.source_of(row),
            suspended: suspensions
                .iter()
                .find_map(|(key, why)| why.filter(|_| *key == row.name)),
        })
    }

    pub(super) fn source_of(&self, row: &KeyDef) -> ConfigSource {
        let stated = self.stated.iter().find(|(key, ..)| *key == row.name);
        stated.map_or(ConfigSource::Default, |(.., source)| *source)
    }

    /// Whether the topic or a broker key gives `row` its value.
    pub(super) fn states(&self, row: &KeyDef) -> bool {
        self.source_of(row) != ConfigSource::Default
    }

    /// Why no segment may be deleted or compacted, even if the caller names the log.
    pub(crate) fn forbids_deletion(&self) -> Option<Suspension> {
        self.deletion
            .policy
            .filter(|why| matches!(why, Suspension::Tiered | Suspension::Unreadable))
    }

    /// The configuration for a pass that does not name the log: without the suspended limits.
    pub(crate) fn in_background(&self) -> Self {
        Self {
            retention_ms: self.retention_ms.filter(|_| self.deletion.age.is_none()),
            retention_bytes: self
                .retention_bytes
                .filter(|_| self.deletion.size.is_none()),
            ..self.clone()
        }
    }

    /// `retention.ms`, if it is stated and background work applies it.
    pub(crate) fn stated_retention_ms(&self) -> Option<i64> {
        let is_applied = self.cleanup_policy.delete && self.deletion.age.is_none();
        self.retention_ms
            .filter(|_| is_applied && self.states(&RETENTION_MS.def))
    }

    /// A warning if a command's `cleanup.policy` removes records that the topic's known policy keeps.
    #[must_use]
    pub fn policy_warning(&self) -> Option<String> {
        let known = self.contradicted_policy.as_ref()?;
        let given = self.entry_of(&CLEANUP_POLICY.def)?.value;
        Some(format!(
            "cleanup.policy={given} contradicts the topic's {known}, and removes records that the topic keeps; omit the \
             override to apply the topic's own policy"
        ))
    }

    /// Whether retention runs before the log's first append and after each roll.
    #[doc(hidden)]
    #[must_use]
    pub fn retains_on_roll(&self) -> bool {
        self.rules.retains_on_roll && self.deletion.is_managed
    }

    /// The warnings about stated limits that cannot hold under this configuration.
    #[doc(hidden)]
    #[must_use]
    pub fn limit_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.size_limit_warning());
        // A broker's topics often have such limits, and klog cannot change them. A store chooses the policy by itself.
        if self.deletion.is_brokers || self.declared.is_some() {
            return warnings;
        }
        let own = &self.overrides.values;
        let mut ignore = |key: &str, value: i64, needed: &str| {
            warnings.push(format!(
                "{key}={value} has no effect, because cleanup.policy has no {needed}; set cleanup.policy=compact,delete, or omit the limit"
            ));
        };
        for limit in LIMITS {
            if own.has(limit) && own.read(limit) >= 0 && !self.cleanup_policy.delete {
                ignore(limit.def.name, own.read(limit), "delete");
            }
        }
        let lag_ms = own.read(&MAX_COMPACTION_LAG_MS);
        if lag_ms < i64::MAX && !self.cleanup_policy.compact {
            ignore(MAX_COMPACTION_LAG_MS.def.name, lag_ms, "compact");
        }
        warnings
    }

    /// The warnings about limits that broker keys state, and that the topic has lifted although `passed` does not say so.
    pub(crate) fn lifted_limit_warnings(&self, passed: &TopicOverrides) -> Vec<String> {
        let mut warnings = Vec::new();
        for limit in LIMITS {
            let (name, own) = (limit.def.name, &self.overrides.values);
            let is_lifted = own.has(limit) && !passed.values.has(limit);
            let is_inherited = self.stated.iter().any(|(key, value, source)| {
                let is_broker_key = source.is_inherited() && *source != ConfigSource::Default;
                *key == name && is_broker_key && *value != Value::Long(-1)
            });
            if is_lifted && is_inherited && self.cleanup_policy.delete && self.declared.is_none() {
                warnings.push(format!(
                    "the topic keeps {name}=-1 despite the manager's limit, because an earlier config kept its records; state {name} \
                     for the topic, or delete that key (`klog config --delete`)"
                ));
            }
        }
        warnings
    }

    /// A warning if segments are so large that `retention.bytes` cannot hold.
    #[must_use]
    pub fn size_limit_warning(&self) -> Option<String> {
        let is_applied = self.cleanup_policy.delete && self.deletion.size.is_none();
        let (limit, segment) = (self.retention_bytes?, self.roll_bytes());
        // A derived roll size always keeps the log within its bound.
        (is_applied && !self.rules.derives_roll_size && limit < u64::from(segment)).then(|| {
            format!(
                "retention.bytes={limit} is less than segment.bytes={segment}: retention deletes whole segments, so a log \
                 exceeds the limit by up to two of them; lower segment.bytes"
            )
        })
    }
}
