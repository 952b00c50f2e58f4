//! The topic in which the cluster keeps the timers of one store. Their ids are unique only within that store.

use std::sync::Arc;
use std::time::Duration;

use klog::log::Log;
use klog::types::TopicPartition;
use klog::unstable::is_dead_letter_queue;

use crate::cluster::client::{Client, POLL};
use crate::cluster::fault::{Fault, Outcome, Stopwatch};
use crate::cluster::native::Operation;
use crate::cluster::new_topic::{self, Pairs};
use crate::cluster::topics::{TopicConfig, Topics};
use crate::commands::push::args::PushArgs;
use crate::commands::push::stream::{Stream, Timers};
use crate::output::terminal::warn_once;

/// How long a new configuration may take to reach the brokers.
const SPREAD: Duration = Duration::from_secs(5);

/// The stream of the timers' `log` beside the `others`, and the configuration of its target. If the log has failed or the
/// cluster refuses that topic, this warns and returns `None`.
pub(in crate::commands::push) fn stream(
    args: &PushArgs,
    (topics, client): (&Topics, &Client),
    source: &str,
    log: klog::Result<Arc<Log>>,
    others: &[Stream],
) -> Outcome<Option<(Stream, TopicConfig)>> {
    let name = format!("{}-timers-{source}", args.progress_topic);
    let sizes = others
        .iter()
        .filter(|stream| !is_dead_letter_queue(&stream.log.partition().topic))
        .map(|stream| stream.log.config().max_message_bytes);
    let message_bytes = sizes.max().unwrap_or(1 << 20);
    let provide = || {
        let log = log?;
        client.check_allowed(&name, &[Operation::Write])?;
        if client.partitions(&name)?.is_none() {
            configure(message_bytes, |config| {
                let created = topics.create(client, &name, 1, args.replication_factor, config);
                created.map(drop)
            })?;
            client.check_allowed(&name, &[Operation::Write])?;
        }
        Ok(Stream::to(log, TopicPartition::new(&*name, 0))?)
    };
    match provide() {
        Ok(mut stream) => {
            stream.state.timers = Some(Timers::default());
            Ok(Some((stream, raise_limit(topics, &name, message_bytes)?)))
        }
        Err(Fault::Fatal(error)) => {
            warn_of_omission(&error);
            Ok(None)
        }
        Err(fault) => Err(fault),
    }
}

/// Applies the preferred configuration, or else the one for services that forbid it.
fn configure(message_bytes: u32, apply: impl Fn(&Pairs) -> Outcome<()>) -> Outcome<()> {
    let [large, small] = new_topic::of_timers(message_bytes);
    match apply(&large) {
        Err(Fault::Fatal(_)) => apply(&small),
        applied => applied,
    }
}

/// Makes the topic take timers of `message_bytes`, or warns. klog 0.5.0 has sized it for the topics that the store had at first.
/// Returns its configuration.
fn raise_limit(topics: &Topics, name: &str, message_bytes: u32) -> Outcome<TopicConfig> {
    let is_small = |config: &TopicConfig| {
        let limit = config.number("max.message.bytes");
        limit.is_some_and(|limit| limit < i64::from(message_bytes.min(1 << 30)))
    };
    let mut config = topics.config(name)?;
    if !is_small(&config) {
        return Ok(config);
    }
    let raise = |wanted: &Pairs| {
        let is_higher = |(key, value): &&(&str, String)| value.parse().ok() > config.number(key);
        let raised: Pairs = wanted.iter().filter(is_higher).cloned().collect();
        topics.alter(name, &config, &raised)
    };
    // A service may reject the request with any error, and smaller timers must not wait for that.
    if let Err(fault) = configure(message_bytes, raise) {
        let [large, _] = new_topic::of_timers(message_bytes);
        warn_once(
            "timers limit",
            format_args!(
                "the cluster will refuse the store's largest timers: {fault}. Run: kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic {name} --add-config {}",
                new_topic::joined(&large)
            ),
        );
        return Ok(config);
    }
    // The brokers learn of it a little later.
    let waiting = Stopwatch::start();
    while is_small(&config) && waiting.elapsed() < SPREAD {
        std::thread::park_timeout(POLL);
        config = topics.config(name)?;
    }
    Ok(config)
}

fn warn_of_omission(error: &klog::Error) {
    warn_once(
        "timers",
        format_args!("the store's timers are not pushed, so a restore will lack them: {error}"),
    );
}
