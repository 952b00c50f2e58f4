//! From the command line to a configuration.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::admin;
use klog::unstable::config::Purpose;
use klog::{ConfigSet, Error, ErrorKind, Finding, FindingKind, RealFs, Resolved, TopicPartition};

use super::args::{BrokerArgs, ConfigArgs, DirArgs};
use super::node::{self, OtherNode, PropertiesFile};
use super::values;
use crate::output::Failure;
use crate::{memory, select};

/// The configuration that the files and the pairs make; pairs come after files. Prints its warnings.
pub(crate) fn resolve(
    args: &ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    let (set, _) = read(ConfigSet::broker_for(Purpose::Command), args, named)?;
    finish(&set)
}

/// As [`resolve`], with a default limit for decompressed records.
pub(crate) fn resolve_for_lookup(
    args: &ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    let mut set = ConfigSet::broker_for(Purpose::Command);
    set.set("max.decompressed.message.bytes", "16777216")
        .map_err(Failure::Usage)?;
    finish(&read(set, args, named)?.0)
}

/// As [`resolve`], for a command that deletes records. Refuses the properties of another node.
pub(crate) fn resolve_for_deletion(
    args: &DirArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    let (set, files) = read(ConfigSet::broker_for(Purpose::Command), &args.config, named)?;
    finish_for(set, &files, &args.dir, OtherNode::Refuse)
}

/// As [`resolve_for_deletion`], but the stored limits apply without any option.
pub(crate) fn resolve_for_append(
    args: &DirArgs,
    named: &TopicPartition,
) -> Result<Arc<Resolved>, Failure> {
    let mut set = ConfigSet::broker_for(Purpose::Command);
    // A command that is given no key at all manages no log. This one has its default value.
    set.set("klog.unmanaged.topics", "ignore")
        .map_err(Failure::Usage)?;
    let (set, files) = read(set, &args.config, Some(named))?;
    let broker = &finish(&set)?.broker;
    // Without a limit or this key nothing is deleted from a broker's partitions, so the properties of another node do no harm.
    let has_limit = broker.dir_max_bytes.is_some()
        || matches!(admin::stored_limit(&RealFs, &args.dir), Ok(Some(_)));
    let other_node = if broker.retention_on_roll == Some(true) || has_limit {
        OtherNode::Refuse
    } else {
        OtherNode::Warn
    };
    finish_for(set, &files, &args.dir, other_node)
}

/// As [`resolve`], for the directories of the broker that adopts a log.
pub(crate) fn resolve_for_adoption(
    args: &BrokerArgs,
    named: &TopicPartition,
) -> Result<Arc<Resolved>, Failure> {
    let (set, files) = read(
        ConfigSet::broker_for(Purpose::Command),
        &args.config,
        Some(named),
    )?;
    finish_for(set, &files, &args.dir, OtherNode::Warn)
}

/// As [`resolve_for_report`], for a command that simulates a cleaner pass. The offset map is small unless the options set
/// its size or include a properties file.
pub(crate) fn resolve_for_stat(
    args: &DirArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    let mut set = ConfigSet::broker_for(Purpose::Report);
    if args.config.properties.is_empty() {
        let bytes = memory::MAP_BYTES.to_string();
        set.set("log.cleaner.dedupe.buffer.size", &bytes)
            .map_err(Failure::Usage)?;
    }
    let (set, files) = read(set, &args.config, named)?;
    let config = finish_for(set, &files, &args.dir, OtherNode::Warn)?;
    memory::allow_map(None, &config);
    Ok(config)
}

/// As [`resolve`], for a command that describes what the owner of the logs would do.
pub(crate) fn resolve_for_report(
    args: &DirArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    let (set, files) = read(ConfigSet::broker_for(Purpose::Report), &args.config, named)?;
    finish_for(set, &files, &args.dir, OtherNode::Warn)
}

fn finish(set: &ConfigSet) -> Result<Arc<Resolved>, Failure> {
    Ok(Arc::new(set.resolve().map_err(Failure::Usage)?))
}

/// Resolves `set` so that default limits apply only if `files` configure the broker that owns `dir`.
fn finish_for(
    mut set: ConfigSet,
    files: &[PropertiesFile<'_>],
    dir: &Path,
    other_node: OtherNode,
) -> Result<Arc<Resolved>, Failure> {
    if !node::is_configured_by(&select::split(dir), files, other_node)? {
        set.mark_partial();
    }
    finish(&set)
}

/// Applies the files and the pairs to `set`. Also returns the files.
fn read<'a>(
    mut set: ConfigSet,
    args: &'a ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<(ConfigSet, Vec<PropertiesFile<'a>>), Failure> {
    let mut files = Vec::new();
    for path in &args.properties {
        let content = select::read_properties(path)?;
        let warnings = set
            .load_properties(&content)
            .map_err(|e| e.context(path.display()))?;
        for warning in warnings {
            eprintln!("klog: {}: {warning}", path.display());
        }
        files.push((&**path, content));
    }
    for pair in &args.pairs {
        // In `TOPIC:a=1,b=2` the topic applies to both keys.
        let mut topic = None;
        for pair in values::pairs(pair) {
            apply(&mut set, pair, &mut topic, named).map_err(Failure::Usage)?;
        }
    }
    for warning in set
        .warnings()
        .iter()
        .filter(|warning| warning.line.is_none())
    {
        eprintln!("klog: {warning}");
    }
    Ok((set, files))
}

fn apply<'a>(
    set: &mut ConfigSet,
    pair: &'a str,
    topic: &mut Option<&'a str>,
    named: Option<&TopicPartition>,
) -> Result<(), Error> {
    let (mut key, value) = pair.split_once('=').ok_or_else(|| {
        Error::invalid_argument(format!(
            "--config {pair}: expected KEY=VALUE or TOPIC:KEY=VALUE"
        ))
    })?;
    if let Some((name, rest)) = key.split_once(':') {
        (*topic, key) = (Some(name), rest);
    }
    let value = &values::config_value(key, value);
    if let Some(topic) = topic {
        return set.set_topic(topic, key, value);
    }
    match (set.set(key, value), named) {
        (Err(e), Some(partition)) if e.kind() == ErrorKind::UnknownConfig => {
            set.set_topic(&partition.topic, key, value)
        }
        // A key such as compression.type has both levels, and must win over the topic's stored value.
        (Ok(()), Some(partition)) if matches!(ConfigSet::topic().get(key), Ok(Some(_))) => {
            set.set_topic(&partition.topic, key, value)
        }
        (answer, _) => answer,
    }
}

/// Prints what the load found wrong with the stored configuration or with a broker's metadata.
pub(crate) fn warn(findings: &[Finding]) {
    for finding in findings {
        if finding.kind == FindingKind::Config && !finding.dir.as_os_str().is_empty() {
            eprintln!("klog: warning: {}", finding.text);
        }
    }
}
