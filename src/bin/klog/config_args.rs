//! From the command line to a configuration.

use std::sync::Arc;

use klog::config::{ConfigSet, Purpose, Resolved};
use klog::error::{Error, ErrorKind};
use klog::log::{Finding, FindingKind};
use klog::types::TopicPartition;

use super::args::ConfigArgs;
use super::{Failure, memory, select, values};

/// The configuration that files and pairs make; pairs come after files. What is odd about it is said here, with the
/// file's name where there is one.
pub(crate) fn resolve(
    args: &ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    resolve_in(ConfigSet::broker_for(Purpose::Command), args, named)
}

/// The same for a look-up, which decompresses records of no more than this unless it is told to.
pub(crate) fn resolve_for_lookup(
    args: &ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    let mut set = ConfigSet::broker_for(Purpose::Command);
    set.set("max.decompressed.message.bytes", "16777216")
        .map_err(Failure::Usage)?;
    resolve_in(set, args, named)
}

/// The same for who tries a pass of the cleaner only to tell of it: with a small map unless it is told of another one, or
/// given a broker's properties.
pub(crate) fn resolve_for_stat(
    args: &ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    let mut set = ConfigSet::broker_for(Purpose::Report);
    if args.properties.is_empty() {
        let bytes = memory::MAP_BYTES.to_string();
        set.set("log.cleaner.dedupe.buffer.size", &bytes)
            .map_err(Failure::Usage)?;
    }
    let config = resolve_in(set, args, named)?;
    memory::allow_map(None, &config);
    Ok(config)
}

/// The same for a command that only describes the configuration.
pub(crate) fn resolve_for_report(
    args: &ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    resolve_in(ConfigSet::broker_for(Purpose::Report), args, named)
}

fn resolve_in(
    mut set: ConfigSet,
    args: &ConfigArgs,
    named: Option<&TopicPartition>,
) -> Result<Arc<Resolved>, Failure> {
    for path in &args.properties {
        let content = select::read_properties(path)?;
        let warnings = set
            .load_properties(&content)
            .map_err(|e| e.context(path.display()))?;
        for warning in warnings {
            eprintln!("klog: {}: {warning}", path.display());
        }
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
    Ok(Arc::new(set.resolve().map_err(Failure::Usage)?))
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
