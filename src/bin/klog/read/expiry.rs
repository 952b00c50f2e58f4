//! Predicts whether a topic's retention would delete records as soon as they arrive.

use klog::{Clock, SystemClock, TimestampMs};

use crate::output::units;

/// Names the limits that `bytes` of records, the first from `oldest`, exceed. `config` returns a topic key's value.
pub(crate) fn exceeded(
    config: impl Fn(&str) -> Option<String>,
    oldest: Option<TimestampMs>,
    bytes: u64,
) -> Option<String> {
    if !config("cleanup.policy")?.contains("delete") {
        return None;
    }
    let limit = |key| config(key)?.parse::<u64>().ok();
    let age = oldest
        .filter(|time| time.0 >= 0)
        .and_then(|time| u64::try_from(SystemClock.now().0 - time.0).ok());
    let by_age = limit("retention.ms")
        .zip(age)
        .filter(|(limit, age)| age > limit)
        .map(|(limit, age)| {
            format!(
                "the first record is {} old, but retention.ms is {}",
                units::duration(age),
                units::duration(limit)
            )
        });
    let by_size = limit("retention.bytes")
        .filter(|limit| bytes > *limit)
        .map(|limit| {
            format!(
                "the log holds {}, but retention.bytes is {}",
                units::bytes(bytes),
                units::bytes(limit)
            )
        });
    by_age
        .into_iter()
        .chain(by_size)
        .reduce(|age, size| format!("{age}; {size}"))
}

/// The command that lifts the limits.
pub(crate) fn remedy(topic: &str) -> String {
    format!(
        "kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic {topic} --add-config retention.ms=-1,retention.bytes=-1"
    )
}
