//! Compares what the kind of a store's topic promises with the configuration of a topic in Kafka.

use klog::TopicKind;
use klog::log::Log;
use klog::store::admin::dead_letter_source;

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

/// The configuration under which Kafka deletes no record that the store would keep, as `kafka-configs.sh --add-config` takes it.
fn faithful_config(kind: TopicKind, max_age_ms: Option<i64>) -> String {
    match (kind, max_age_ms) {
        (TopicKind::Table, None) => "cleanup.policy=compact".to_owned(),
        (TopicKind::Table, Some(age)) => {
            format!("cleanup.policy=[compact,delete],retention.ms={age},retention.bytes=-1")
        }
        (TopicKind::History, age) => format!(
            "cleanup.policy=delete,retention.ms={},retention.bytes=-1",
            age.unwrap_or(-1)
        ),
        _ => "cleanup.policy=delete".to_owned(),
    }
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
        remedy: alter(&faithful_config(kind, max_age_ms)),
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
        _ if deleting(None).is_some() || dead_letter_source(topic).is_some() => None,
        _ => Some(Difference {
            text: format!(
                "{topic} is a {kind}, but Kafka's topic {target} has no retention limit, and will keep all its records for ever. Kafka deletes by age or size, whether or not a record is finished"
            ),
            remedy: alter("retention.ms=MILLISECONDS"),
            loses_records: false,
        }),
    }
}
