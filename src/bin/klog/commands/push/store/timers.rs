//! The topic in which the cluster keeps the timers of one store. Their ids are unique only within that store.

use std::sync::Arc;

use klog::unstable::is_dead_letter_queue;
use klog::{Log, TopicPartition};

use crate::cluster::client::Client;
use crate::cluster::fault::{Fault, Outcome};
use crate::cluster::native::Operation;
use crate::cluster::new_topic;
use crate::cluster::topics::{TopicConfig, Topics, first_allowed};
use crate::commands::push::args::PushArgs;
use crate::commands::push::stream::{Stream, Timers};
use crate::output::terminal::warn_once;

/// The stream of the timers' `log` beside the `others`, and the configuration of its target. If the log has failed or the
/// cluster refuses that topic, the inner error says so, and the other logs can continue.
pub(in crate::commands::push) fn stream(
    args: &PushArgs,
    (topics, client): (&Topics, &Client),
    source: &str,
    log: klog::Result<Arc<Log>>,
    others: &[Stream],
) -> Outcome<klog::Result<(Stream, TopicConfig)>> {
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
            first_allowed(&new_topic::of_timers(message_bytes), |config| {
                topics.create(client, &name, 1, args.replication_factor, config)
            })?;
            client.check_allowed(&name, &[Operation::Write])?;
        }
        Ok(Stream::to(log, TopicPartition::new(&*name, 0))?)
    };
    match provide() {
        Ok(mut stream) => {
            stream.state.timers = Some(Timers::default());
            Ok(Ok((stream, raise_limit(topics, &name, message_bytes)?)))
        }
        Err(Fault::Fatal(error)) => Ok(Err(
            error.context("the store's timers are not pushed, so a restore will lack them")
        )),
        Err(fault) => Err(fault),
    }
}

/// Makes the topic take timers of `message_bytes`, or warns. klog 0.5.0 has sized it for the topics that the store had at first.
/// Returns its configuration.
fn raise_limit(topics: &Topics, name: &str, message_bytes: u32) -> Outcome<TopicConfig> {
    let config = topics.config(name)?;
    let needed = i64::from(message_bytes.min(1 << 30));
    if config
        .number("max.message.bytes")
        .is_none_or(|limit| limit >= needed)
    {
        return Ok(config);
    }
    let mut raised = new_topic::of_timers(message_bytes);
    let wanted = new_topic::joined(&raised[0]);
    for pairs in &mut raised {
        pairs.retain(|(key, value)| value.parse().ok() > config.number(key));
    }
    raised.retain(|pairs| pairs.iter().any(|(key, _)| *key == "max.message.bytes"));
    // A service may reject the request with any error, and smaller timers must not wait for that.
    first_allowed(&raised, |pairs| topics.alter(name, &config, pairs)).or_else(|fault| {
        warn_once(
            "timers limit",
            format_args!(
                "the cluster will refuse the store's largest timers: {fault}. Run: kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic {name} --add-config {wanted}"
            ),
        );
        Ok(config)
    })
}
