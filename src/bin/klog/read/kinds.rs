//! Compares what the kind of a store's topic promises with the configuration of a topic in Kafka.

use klog::unstable::is_dead_letter_queue;
use klog::{Log, TopicKind};

use crate::output::units;

/// How a topic in Kafka would treat the records differently.
pub(crate) struct Difference {
    /// A sentence without its full stop.
    pub(crate) text: String,
    /// The command that removes the difference.
    pub(crate) remedy: String,
    /// Whether it deletes records that the store keeps.
    pub(crate) loses_records: bool,
}

/// The `KEY=VALUE` pairs under which Kafka keeps the records that the kind promises. The retention of a queue or a ring is the
/// operator's choice.
fn faithful_config(kind: TopicKind, max_age_ms: Option<i64>) -> Vec<String> {
    let policy = match kind {
        TopicKind::Table if max_age_ms.is_some() => "compact,delete",
        TopicKind::Table => "compact",
        _ => "delete",
    };
    let mut pairs = vec![format!("cleanup.policy={policy}")];
    if matches!(kind, TopicKind::Table | TopicKind::History) {
        pairs.push(format!("retention.ms={}", max_age_ms.unwrap_or(-1)));
        pairs.push("retention.bytes=-1".to_owned());
    }
    pairs
}

/// The command that creates a topic for the kind of `log`, if it has one.
pub(crate) fn creation(log: &Log) -> Option<String> {
    let config = log.config();
    let pairs = faithful_config(config.kind()?, config.retention_ms);
    let options = pairs.iter().map(|pair| format!(" --config {pair}"));
    Some(format!(
        "kafka-topics.sh --bootstrap-server HOST:PORT --create --topic {} --partitions {}{}",
        log.partition().topic,
        config.declared_partitions()?,
        options.collect::<Vec<_>>().concat()
    ))
}

/// The limit by which a topic deletes records that are younger than `max_age_ms`.
fn deleting_limit(
    config: impl Fn(&str) -> Option<String>,
    max_age_ms: Option<i64>,
) -> Option<String> {
    let limit = |key| config(key)?.parse::<u64>().ok();
    let is_shorter = |age: &u64| max_age_ms.is_none_or(|own| *age < own.unsigned_abs());
    let by_age = limit("retention.ms").filter(is_shorter);
    let by_age = by_age.map(|age| format!("after {} (retention.ms)", units::duration(age)));
    let by_size = limit("retention.bytes");
    by_age.or(by_size.map(|size| format!("beyond {} (retention.bytes)", units::bytes(size))))
}

/// Compares the topic of `log` with `target`, whose keys `config` returns. Returns `None` too if either is unknown.
pub(crate) fn compare(
    log: &Log,
    target: &str,
    config: impl Fn(&str) -> Option<String>,
) -> Option<Difference> {
    let topic = &log.partition().topic;
    let kind = log.config().kind()?;
    let max_age_ms = log.config().retention_ms;
    let policy = config("cleanup.policy")?;
    let deleting = |age| deleting_limit(&config, age).filter(|_| policy.contains("delete"));
    let alter = |pairs: &str| {
        format!(
            "kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic {target} --add-config {pairs}"
        )
    };
    let loss = |what: &str| Difference {
        text: format!("{topic} is a {kind}, but Kafka's topic {target} {what}"),
        remedy: alter(
            &faithful_config(kind, max_age_ms)
                .join(",")
                .replace("compact,delete", "[compact,delete]"),
        ),
        loses_records: true,
    };
    match kind {
        _ if kind != TopicKind::Table && policy.contains("compact") => Some(loss(
            "is compacted, and will keep only the last record of each key",
        )),
        TopicKind::History | TopicKind::Table => {
            deleting(max_age_ms).map(|limit| loss(&format!("deletes records {limit}")))
        }
        // Dead letters wait for a person.
        _ if deleting(None).is_some() || is_dead_letter_queue(topic) => None,
        _ => Some(Difference {
            text: format!(
                "{topic} is a {kind}, but Kafka's topic {target} has no retention limit, and will keep all its records for ever. Kafka deletes by age or size, whether or not a record is finished"
            ),
            remedy: alter("retention.ms=MILLISECONDS"),
            loses_records: false,
        }),
    }
}
