//! The pure function that resolves a log's effective configuration and decides which limits may delete its records.
//!
//! Values follow Kafka's precedence. A limit that nobody chose for the log keeps its value and source, but is
//! suspended. docs/reference/topic-configuration.md states the rules for users.

use super::broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE;
use super::choices::{CleanupPolicy, UnmanagedTopics};
use super::entry::{ConfigEntry, ConfigSource, DeletionRules, Stated, Suspension};
use super::internal_topics::{self, OFFSETS};
use super::log_config::{LogConfig, TopicDefaults, TopicOverrides};
use super::resolved::Resolved;
use super::rules::LogRules;
use super::settings::{DynamicDefaults, LIMITS, TopicSettings};
use super::topic_keys::{
    CLEANUP_POLICY, FLUSH_MS, REMOTE_STORAGE_ENABLE, RETENTION_BYTES, RETENTION_MS, TOPIC_KEYS,
};
use super::value::Value;
use super::values::Values;

/// Who uses a configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// A program that owns its topics. Its overrides replace the stored ones.
    #[default]
    Program,
    /// One run of a tool. Its overrides apply on top of the known ones, and are stored only for a new topic.
    Command,
    /// As `Command`, for a tool that only reports what the owner of the logs would do.
    Report,
}

/// Whose log it is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Provenance<'a> {
    /// klog created it and recorded that.
    Created,
    /// It was found on disk, with no sign of a broker.
    Found,
    /// Intact metadata has its topic and topic id.
    Broker(&'a TopicOverrides, &'a DynamicDefaults),
    /// It is in a broker's directory that has no metadata log.
    MetadataAbsent,
    /// The metadata log is unusable, or does not describe this log.
    MetadataDisagrees,
}

impl Provenance<'_> {
    /// Whether a broker owns the log, or may own it.
    pub(crate) fn is_brokers(self) -> bool {
        !matches!(self, Self::Created | Self::Found)
    }
}

/// What the files say about one log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogFacts<'a> {
    pub(crate) topic: &'a str,
    pub(crate) provenance: Provenance<'a>,
    pub(crate) stored: Option<&'a TopicSettings>,
    /// Whether its `klog.properties` cannot be used.
    pub(crate) is_unreadable: bool,
    /// Whether a log directory holds `remote-log-index-cache`.
    pub(crate) has_remote_cache: bool,
}

impl Resolved {
    /// The effective configuration of a log. Its retention fields hold the limits for a caller that names the log;
    /// [`LogConfig::in_background`] removes those that other passes must not apply.
    pub(crate) fn effective(&self, facts: &LogFacts<'_>) -> LogConfig {
        let inherited = self.inherited(facts);
        let settings = self.settings(facts, &inherited);
        let mut stated = Stated::new();
        if let Some(given) = self.overrides_for(facts.topic)
            && self.purpose() != Purpose::Program
        {
            stated.extend(given.values.stated_by(ConfigSource::CommandTopic));
            // The kind of a store's topic may have overruled some.
            stated.retain(|(key, value, _)| settings.overrides.values.get(key) == Some(value));
        }
        stated.extend(settings.overrides.values.stated_by(ConfigSource::Topic));
        stated.extend(inherited);
        if facts.provenance.is_brokers() {
            // The broker applies its built-in 7 days, so reports need them. `suspends_inherited` keeps klog from applying them.
            let row = &RETENTION_MS.def;
            stated.push((row.name, row.default_value(), ConfigSource::Default));
        }
        let mut config = LogConfig::read(&Values::of(&stated), settings.overrides.clone());
        config.stated = stated;
        config.contradicted_policy = contradicted_policy(facts, &config).map(Box::new);
        config.tiered = match facts.provenance {
            Provenance::Broker(overrides, _) => overrides.values.read(&REMOTE_STORAGE_ENABLE),
            _ => {
                facts.has_remote_cache || self.source.values.read(&REMOTE_LOG_STORAGE_SYSTEM_ENABLE)
            }
        };
        config.deletion = self.deletion_rules(facts, &config);
        // A program that names a log chooses the stated limits that the log inherits.
        let applies_if_named = |why| match why {
            None | Some(Suspension::Unmanaged) => true,
            Some(Suspension::NotStated) => self.purpose() == Purpose::Program,
            Some(_) => false,
        };
        if !applies_if_named(config.deletion.age) {
            config.retention_ms = None;
        }
        if !applies_if_named(config.deletion.size) {
            config.retention_bytes = None;
        }
        config.maps_appends = self.broker.append_mmap;
        // A store to a mapped page needs blocks for every hole in that page.
        config.preallocate &= !config.maps_appends;
        // klog states `preallocate=false` for its offsets topic only to keep the files small.
        if facts.topic == OFFSETS {
            let (defaults, key) = (&self.topic_defaults.0, &super::topic_keys::PREALLOCATE);
            config.fills_for_syncs = defaults.read(key) || !defaults.has(key);
        }
        config.fit_limits(self.broker.dir_max_bytes);
        if let Some(declared) = settings.declared {
            config.fit_kind(declared, self.broker.store_volume_bytes);
            if self.broker.rules.leaves_topic_limits_to_store {
                config.refuses_above = None;
            }
        }
        let is_declared = settings.declared.is_some();
        let follows_kafka =
            !is_declared && (self.broker.follows_kafka || facts.provenance.is_brokers());
        let has_bounds =
            !follows_kafka && !is_declared && !internal_topics::is_internal(facts.topic);
        if has_bounds {
            config.fit_bounds();
        }
        // A store syncs its logs by itself.
        config.has_default_flush =
            !follows_kafka && !self.broker.is_run_by_store() && !config.states(&FLUSH_MS.def);
        config.rules = LogRules::resolve(&config, follows_kafka, has_bounds, self);
        config
    }

    /// The values below the topic's overrides, in order of precedence.
    fn inherited(&self, facts: &LogFacts<'_>) -> Stated {
        let mut stated = Stated::new();
        let changed = match self.purpose() {
            Purpose::Program => ConfigSource::DynamicBroker,
            Purpose::Command | Purpose::Report => ConfigSource::CommandBroker,
        };
        for row in TOPIC_KEYS {
            let Some(value) = self.topic_defaults.0.get(row.name) else {
                continue;
            };
            let mut synonyms = row.synonyms.iter().map(|synonym| synonym.key);
            let source = match synonyms.find(|key| self.source.values.get(key).is_some()) {
                Some(key) if self.source.on_top.contains(key) => changed,
                _ => ConfigSource::StaticBroker,
            };
            stated.push((row.name, value.clone(), source));
        }
        if let Some(stored) = facts.stored
            && self.purpose() != Purpose::Program
            && !facts.provenance.is_brokers()
        {
            stated.extend(
                stored
                    .manager_keys
                    .values
                    .stated_by(ConfigSource::StaticBroker),
            );
        }
        if let Provenance::Broker(_, dynamic) = facts.provenance {
            stated.extend(dynamic.broker.stated_by(ConfigSource::DynamicBroker));
            stated.extend(
                dynamic
                    .cluster
                    .stated_by(ConfigSource::DynamicDefaultBroker),
            );
        }
        let internal = match (facts.topic, facts.provenance) {
            (OFFSETS, Provenance::Created | Provenance::Found) => {
                stated.retain(|(key, _, source)| {
                    internal_topics::offsets_inherit(key) || *source == ConfigSource::CommandBroker
                });
                TopicOverrides::of_offsets_topic().values
            }
            _ => internal_topics::overrides(facts.topic),
        };
        stated.extend(internal.stated_by(ConfigSource::InternalTopic));
        stated.sort_by_key(|(.., source)| *source);
        stated
    }

    /// The known settings of the topic, combined with the overrides of this run.
    fn settings(&self, facts: &LogFacts<'_>, inherited: &Stated) -> TopicSettings {
        let stored = facts.stored.cloned().unwrap_or_default();
        let known = match facts.provenance {
            Provenance::Broker(overrides, _) => TopicSettings::of(overrides),
            _ => stored.clone(),
        };
        match (self.overrides_for(facts.topic), self.purpose()) {
            (None, _) => known,
            (Some(given), Purpose::Program) => {
                let mut settings = known.replaced(given, &TopicDefaults(Values::of(inherited)));
                // For a broker's topic, earlier replacements of this run are only in `stored`.
                for limit in LIMITS {
                    if stored.overrides.values.get(limit.def.name) == Some(&Value::Long(-1)) {
                        settings.overrides.lift(limit);
                    }
                }
                settings
            }
            (Some(given), _) => known.with(given),
        }
    }

    fn deletion_rules(&self, facts: &LogFacts<'_>, config: &LogConfig) -> DeletionRules {
        let is_unverified = matches!(
            facts.provenance,
            Provenance::MetadataAbsent | Provenance::MetadataDisagrees
        );
        let forbidden = match facts.provenance {
            _ if config.tiered => Some(Suspension::Tiered),
            Provenance::Broker(..) => None,
            // Whatever the file said, compaction keeps every committed offset.
            _ if facts.topic == OFFSETS && !config.cleanup_policy.delete => None,
            _ => facts.is_unreadable.then_some(Suspension::Unreadable),
        };
        let is_managed = forbidden.is_none() && self.manages(facts);
        let unmanaged = (!is_managed).then_some(Suspension::Unmanaged);
        let limit = |source: ConfigSource| {
            let inherited = match source.is_inherited() {
                false => None,
                true if is_unverified => Some(Suspension::NoMetadata),
                true => self.suspends_inherited(facts, source),
            };
            forbidden.or(inherited).or(unmanaged)
        };
        let guesses_compaction = is_unverified
            && config.cleanup_policy.compact
            && config.source_of(&CLEANUP_POLICY.def).is_inherited();
        let deletes = config.cleanup_policy.delete;
        DeletionRules {
            is_managed,
            is_brokers: facts.provenance.is_brokers(),
            may_be_tiered: config.tiered || is_unverified,
            policy: forbidden
                .or(guesses_compaction.then_some(Suspension::NoMetadata))
                .or(unmanaged),
            age: limit(config.source_of(&RETENTION_MS.def))
                .filter(|_| deletes && config.retention_ms.is_some()),
            size: limit(config.source_of(&RETENTION_BYTES.def))
                .filter(|_| deletes && config.retention_bytes.is_some()),
        }
    }

    fn manages_all(&self) -> bool {
        self.broker.unmanaged_topics == UnmanagedTopics::Manage
    }

    /// Whether this run asked for the topic to be managed.
    fn requests(&self, topic: &str) -> bool {
        self.manages_all() || self.overrides_for(topic).is_some()
    }

    /// Whether passes over all logs include this one.
    fn manages(&self, facts: &LogFacts<'_>) -> bool {
        if self.broker.rules.manages_only_declared_topics
            && facts.topic != OFFSETS
            && facts.stored.is_none_or(|stored| stored.declared.is_none())
        {
            return false;
        }
        if self.requests(facts.topic) {
            return true;
        }
        let has_options = self.source.has_properties || !self.source.on_top.is_empty();
        if self.purpose() == Purpose::Command && (!has_options || self.topics().next().is_some()) {
            return false;
        }
        match facts.provenance {
            Provenance::Created => true,
            Provenance::Found | Provenance::MetadataAbsent => facts
                .stored
                .is_some_and(|stored| !stored.overrides.is_empty()),
            Provenance::Broker(..) => self.purpose() != Purpose::Program,
            // A broker may have changed the topic since the overrides were stored.
            Provenance::MetadataDisagrees => false,
        }
    }

    /// Why a limit from a broker key, or a broker's built-in one, does not apply.
    fn suspends_inherited(&self, facts: &LogFacts<'_>, source: ConfigSource) -> Option<Suspension> {
        let is_built_in = source == ConfigSource::Default;
        let shows_broker = self.purpose() == Purpose::Report || self.broker.retains_as_broker;
        if is_built_in && !shows_broker {
            return Some(Suspension::BuiltIn);
        }
        let applies = match (self.purpose(), facts.provenance) {
            _ if source == ConfigSource::CommandBroker => true,
            (_, Provenance::Created) => true,
            (Purpose::Program, _) => self.requests(facts.topic),
            (_, Provenance::Broker(..))
                if self.source.has_properties
                    && (!self.source.is_partial || source == ConfigSource::StaticBroker) =>
            {
                true
            }
            (Purpose::Report, Provenance::Broker(..)) if !is_built_in => true,
            // Even a dynamic limit is void if the static default policy is `compact`.
            (_, Provenance::Broker(..)) => return Some(Suspension::NoProperties),
            // Nothing is known, so a report shows what the keys would do.
            (Purpose::Report, _) if !self.manages(facts) => true,
            _ => self.manages_all(),
        };
        (!applies).then_some(Suspension::NotStated)
    }
}

/// The topic's known `cleanup.policy`, if a command's override permits a kind of deletion that it does not.
fn contradicted_policy(facts: &LogFacts<'_>, config: &LogConfig) -> Option<ConfigEntry> {
    let row = &CLEANUP_POLICY.def;
    let is_commands = |source| {
        matches!(
            source,
            ConfigSource::CommandTopic | ConfigSource::CommandBroker
        )
    };
    if !is_commands(config.source_of(row)) {
        return None;
    }
    let overrides = match facts.provenance {
        Provenance::Broker(overrides, _) => Some(overrides),
        _ => facts.stored.map(|stored| &stored.overrides),
    };
    let is_known = overrides.is_some() || matches!(facts.provenance, Provenance::Created);
    let own = overrides.and_then(|overrides| overrides.values.get(row.name));
    let inherited = config.stated.iter().find(|(key, _, source)| {
        *key == row.name && *source > ConfigSource::Topic && !is_commands(*source)
    });
    let (value, source) = match (own, inherited) {
        (Some(value), _) => (value.clone(), ConfigSource::Topic),
        (None, Some((_, value, source))) => (value.clone(), *source),
        (None, None) if is_known => (row.default_value(), ConfigSource::Default),
        (None, None) => return None,
    };
    let Value::List(words) = &value else {
        return None;
    };
    let (known, given) = (CleanupPolicy::from_words(words), config.cleanup_policy);
    ((given.compact && !known.compact) || (given.delete && !known.delete)).then(|| ConfigEntry {
        key: row.name,
        value: value.to_string(),
        source,
        suspended: None,
    })
}
