//! The topic in which the cluster keeps the timers of one store. Their ids are unique only within that store.

use std::sync::Arc;

use klog::log::Log;
use klog::types::TopicPartition;
use klog::unstable::is_dead_letter_queue;

use crate::cluster::client::Client;
use crate::cluster::fault::{Fault, Outcome};
use crate::cluster::native::Operation;
use crate::cluster::new_topic;
use crate::cluster::topics::Topics;
use crate::commands::push::args::PushArgs;
use crate::commands::push::stream::{Stream, Timers};
use crate::output::terminal::warn_once;

/// The stream of the timers' `log`, beside the `others`. If the cluster refuses its topic, this warns and returns `None`.
pub(in crate::commands::push) fn stream(
    args: &PushArgs,
    (topics, client): (&Topics, &Client),
    source: &str,
    log: Arc<Log>,
    others: &[Stream],
) -> Outcome<Option<Stream>> {
    let name = format!("{}-timers-{source}", args.progress_topic);
    let provide = || {
        client.check_allowed(&name, &[Operation::Write])?;
        if client.partitions(&name)?.is_none() {
            let sizes = others
                .iter()
                .filter(|stream| !is_dead_letter_queue(&stream.log.partition().topic))
                .map(|stream| stream.log.config().max_message_bytes);
            let [large, small] = new_topic::of_timers(sizes.max().unwrap_or(1 << 20));
            let create = |config| topics.create(client, &name, 1, args.replication_factor, config);
            match create(&large) {
                Err(Fault::Fatal(_)) => create(&small),
                created => created,
            }?;
            client.check_allowed(&name, &[Operation::Write])?;
        }
        Ok(Stream::to(log, TopicPartition::new(&*name, 0))?)
    };
    match provide() {
        Ok(mut stream) => {
            stream.state.timers = Some(Timers {
                topics: args.topics.clone(),
                must_restart: false,
            });
            Ok(Some(stream))
        }
        Err(Fault::Fatal(error)) => {
            warn_of_omission(&error);
            Ok(None)
        }
        Err(fault) => Err(fault),
    }
}

pub(in crate::commands::push) fn warn_of_omission(error: &klog::Error) {
    warn_once(
        "timers",
        format_args!("the store's timers are not pushed, so a restore will lack them: {error}"),
    );
}
