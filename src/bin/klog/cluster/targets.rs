//! The cluster's topics that `klog push` writes to.

use std::collections::{BTreeMap, BTreeSet};

use klog::config::ConfigSource;
use klog::error::ErrorKind;
use klog::types::{Offset, TimestampMs};
use rdkafka::consumer::Consumer;

use super::args::PushArgs;
use super::client::Client;
use super::fault::{Fault, Outcome, fatal};
use super::stream::Stream;
use super::topic_ids::TopicIds;
use super::topics::{TopicConfig, Topics, is_portable};
use crate::expiry;
use crate::terminal::warn_once;

/// Checks or creates the target topics, and creates the progress topic. `fed` has the topics that this source pushed to
/// before. Returns the configurations of the targets.
pub(super) fn prepare(
    args: &PushArgs,
    topics: &Topics,
    client: &Client,
    streams: &[Stream],
    fed: &BTreeSet<&str>,
) -> Outcome<BTreeMap<String, TopicConfig>> {
    let mut configs = BTreeMap::new();
    let mut highest_first: Vec<_> = streams.iter().collect();
    highest_first.sort_by_key(|stream| std::cmp::Reverse(stream.target.partition));
    for Stream { log, target, .. } in highest_first {
        let (name, needed) = (&*target.topic, target.partition.saturating_add(1));
        if configs.contains_key(name) {
            continue;
        }
        let count = match client.partitions(name)? {
            Some(count) => count,
            None if args.create => {
                let stored =
                    log.config().entries().into_iter().filter(|entry| {
                        entry.source == ConfigSource::Topic && is_portable(entry.key)
                    });
                let stored: Vec<_> = stored.map(|entry| (entry.key, entry.value)).collect();
                topics.create(client, name, needed, args.replication_factor, &stored)?
            }
            None => {
                return fatal(
                    ErrorKind::UnknownTopicOrPartition,
                    format!("the cluster has no topic {name}; --create creates it"),
                );
            }
        };
        // More partitions move keys, so a topic grows only for a partition that appeared after the first push.
        if count < needed && args.create && fed.contains(name) {
            topics.grow(client, name, needed)?;
        } else if count < needed {
            let text = format!(
                "cannot push {}: topic {name} has too few partitions ({count}); run `kafka-topics.sh --alter --topic {name} --partitions {needed}`",
                log.partition()
            );
            return fatal(ErrorKind::InvalidPartitions, text);
        }
        configs.insert(name.to_owned(), topics.config(name)?);
    }
    let name = &*args.progress_topic;
    if client.partitions(name)?.is_none() {
        let metadata = client
            .consumer
            .fetch_metadata(Some(name), client.timeout)
            .map_err(|e| Fault::of("list the brokers", &e))?;
        let replicas = args
            .replication_factor
            .or(metadata.brokers().len().min(3).try_into().ok());
        let config = [
            ("cleanup.policy", "compact".to_owned()),
            ("segment.bytes", (50 << 20).to_string()),
        ];
        topics.create(client, name, 1, replicas, &config)?;
    }
    Ok(configs)
}

/// Fails if the progress topic exists and would delete its records.
pub(super) fn check_progress_topic(topics: &Topics, client: &Client, name: &str) -> Outcome<()> {
    if client.partitions(name)?.is_none() {
        return Ok(());
    }
    match topics
        .config(name)?
        .get("cleanup.policy")
        .filter(|policy| policy != "compact")
    {
        Some(policy) => fatal(
            ErrorKind::InvalidConfig,
            format!(
                "progress would expire: topic {name} has cleanup.policy={policy}, expected compact"
            ),
        ),
        None => Ok(()),
    }
}

/// The ids of topics that were just checked or created.
pub(super) fn ids_of<'a>(
    client: &Client,
    mut names: impl Iterator<Item = &'a str> + Clone,
) -> Outcome<TopicIds> {
    let ids = client.topic_ids(names.clone())?;
    match names.find(|name| !ids.contains_key(*name)) {
        Some(name) => Err(Fault::Transient(format!(
            "topic {name} is not available yet"
        ))),
        None => Ok(ids),
    }
}

pub(super) fn warn_of_retention(stream: &Stream, config: &TopicConfig) {
    let (topic, log) = (&stream.target.topic, &stream.log);
    let Some(Ok(first)) =
        super::fingerprint::in_range(log, stream.progress.next..Offset::MAX).next()
    else {
        return;
    };
    let keeps_time = config
        .get("message.timestamp.type")
        .is_none_or(|kind| kind == "CreateTime");
    if !keeps_time {
        warn_once(
            &format!("{topic} time"),
            format_args!(
                "topic {topic} uses LogAppendTime, so the cluster replaces the timestamps"
            ),
        );
    }
    let bytes = if stream.progress.last.is_none() {
        log.info().bytes
    } else {
        0
    };
    if let Some(why) = expiry::exceeded(
        |key| config.get(key),
        keeps_time.then_some(TimestampMs(first.timestamp)),
        bytes,
    ) {
        eprintln!(
            "klog: warning: the cluster will soon delete records pushed to {}: {why}. To keep them, stop the push and run: {}. Then send deleted records again with a new --source NAME",
            stream.target,
            expiry::remedy(topic)
        );
    }
}
