//! The cluster's topics that `klog push` writes to.

use std::collections::{BTreeMap, BTreeSet};

use klog::unstable::{home_topic, is_dead_letter_queue};
use klog::{Error, ErrorKind, Offset, Result, TimestampMs, TopicPartition};
use rdkafka::consumer::Consumer;

use super::Pusher;
use super::args::PushArgs;
use super::stream::{Stream, target_of};
use crate::cluster::client::Client;
use crate::cluster::fault::{Fault, Outcome, fatal};
use crate::cluster::fingerprint::in_range;
use crate::cluster::native::{Operation, TopicIds};
use crate::cluster::new_topic;
use crate::cluster::topics::{TopicConfig, Topics, first_allowed};
use crate::output::terminal::warn_once;
use crate::read::{expiry, kinds};

/// Checks or creates the target topics, and marks the streams that have no usable target as stuck. `fed` has the topics that
/// this source pushed to before. Returns the configurations of the targets.
pub(super) fn prepare(
    Pusher {
        args, sends_states, ..
    }: &Pusher<'_>,
    topics: &Topics,
    client: &Client,
    streams: &mut [Stream],
    fed: &BTreeSet<&str>,
) -> Outcome<BTreeMap<String, TopicConfig>> {
    let (mut configs, mut by_topic) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for stream in streams {
        by_topic
            .entry(stream.target.topic.to_string())
            .or_default()
            .push(stream);
    }
    let mut collisions = BTreeMap::<String, Error>::new();
    for (name, mut streams) in by_topic {
        streams.sort_by_key(|stream| std::cmp::Reverse(stream.target.partition));
        let needed = streams[0].target.partition.saturating_add(1);
        let topic = streams[0].log.partition().topic.to_string();
        // No operator can foresee a dead-letter queue, because a group's first worker adds it, and the states wait for each topic.
        let home = target_of(&TopicPartition::new(home_topic(&topic), 0), args);
        let creates = args.create
            || *sends_states && is_dead_letter_queue(&topic) && fed.contains(&*home.topic);
        let provided = match collisions.get(home_topic(&topic)) {
            // A dead-letter queue is of no use without its topic, and would take the name from that of the other.
            Some(error) if !fed.contains(&*name) => Err(Fault::Fatal(error.clone())),
            _ => provide(
                args,
                topics,
                client,
                streams[0],
                creates,
                fed.contains(&*name),
            ),
        };
        let count = match provided {
            Ok(count) => count,
            Err(Fault::Fatal(error)) => {
                for stream in streams {
                    stream.problems.stuck = Some(error.clone());
                }
                if error.kind() == ErrorKind::InvalidTopic {
                    collisions.insert(topic, error);
                }
                continue;
            }
            Err(fault) => return Err(fault),
        };
        for stream in streams
            .into_iter()
            .filter(|stream| stream.target.partition >= count)
        {
            let text = format!(
                "cannot push {}: topic {name} has too few partitions ({count}); run `kafka-topics.sh --alter --topic {name} --partitions {needed}`",
                stream.log.partition()
            );
            stream.problems.stuck = Some(Error::new(ErrorKind::InvalidPartitions, text));
        }
        let config = topics.config(&name)?;
        configs.insert(name, config);
    }
    Ok(configs)
}

/// Checks, creates or extends the topic whose highest partition `stream` feeds. Returns its partition count.
fn provide(
    args: &PushArgs,
    topics: &Topics,
    client: &Client,
    stream: &Stream,
    creates: bool,
    was_fed: bool,
) -> Outcome<i32> {
    let (name, needed) = (
        &*stream.target.topic,
        stream.target.partition.saturating_add(1),
    );
    client.check_allowed(name, &[Operation::Write])?;
    match client.partitions(name)? {
        // More partitions move keys, so a topic grows only for a partition that appeared after the first push.
        Some(count) if count < needed && creates && was_fed => topics.grow(client, name, needed),
        Some(count) => Ok(count),
        None if creates => {
            create_progress_topic(args, topics, client)?;
            // The progress topic inherits the cluster's limits.
            let defaults = topics.config(&args.progress_topic)?;
            let (copied, omitted) = new_topic::of_log(&stream.log, &defaults, args.connect.follow);
            let configs = if is_dead_letter_queue(&stream.log.partition().topic) {
                new_topic::of_dead_letters(copied)
            } else {
                vec![copied]
            };
            let count = first_allowed(&configs, |config| {
                topics.create(client, name, needed, args.replication_factor, config)
            })?;
            if !omitted.is_empty() {
                eprintln!(
                    "klog: warning: topic {name} does not get the settings that size the local log, or that could refuse or restamp its records. If it should, run after the push: kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic {name} --add-config {}",
                    new_topic::joined(&omitted)
                );
            }
            client.check_allowed(name, &[Operation::Write])?;
            Ok(count)
        }
        None => fatal(
            ErrorKind::UnknownTopicOrPartition,
            format!("the cluster has no topic {name}; --create creates it"),
        ),
    }
}

/// Creates the progress topic unless it exists.
pub(super) fn create_progress_topic(
    args: &PushArgs,
    topics: &Topics,
    client: &Client,
) -> Outcome<()> {
    let name = &*args.progress_topic;
    if client.partitions(name)?.is_some() {
        return Ok(());
    }
    let metadata = client
        .consumer
        .fetch_metadata(Some(name), client.timeout)
        .map_err(|e| Fault::of("list the brokers", &e))?;
    let replicas = args
        .replication_factor
        .or(metadata.brokers().len().min(3).try_into().ok());
    first_allowed(&new_topic::of_progress(), |config| {
        topics.create(client, name, 1, replicas, config)
    })?;
    client.check_allowed(name, &[Operation::Read, Operation::Write])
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

/// How the target differs from the kind of a store's topic.
fn compare_kind(stream: &Stream, config: &TopicConfig) -> Option<kinds::Difference> {
    if stream.state.timers.is_some() {
        return None;
    }
    kinds::compare(&stream.log, &stream.target.topic, |key| config.get(key))
}

/// Warns if the target does not keep the records as the kind of a store's topic does.
pub(super) fn warn_of_kind(stream: &Stream, config: &TopicConfig) {
    if let Some(difference) = compare_kind(stream, config) {
        let purpose = if difference.loses_records {
            "To keep them all"
        } else {
            "To set a limit"
        };
        warn_once(
            &format!("{} kind", stream.log.partition().topic),
            format_args!("{}. {purpose}, run: {}", difference.text, difference.remedy),
        );
    }
}

/// Fails if the target would lose unsent records of a resumed stream: sooner than their store does, or as soon as they arrive.
pub(super) fn check_retention(stream: &Stream, config: &TopicConfig) -> Result<()> {
    let log = &stream.log;
    let Some(Ok(first)) = in_range(log, stream.progress.next..Offset::MAX).next() else {
        return Ok(());
    };
    if let Some(difference) = compare_kind(stream, config)
        && difference.loses_records
    {
        return Err(Error::invalid_argument(format!(
            "{}. --continue-after refused accepts that. To keep them all, run: {}",
            difference.text, difference.remedy
        )));
    }
    // A store keeps expired records until their whole segment has expired, but no longer delivers them.
    let max_age = log.config().kind().and(log.config().retention_ms);
    let covers_max_age = max_age.is_some_and(|age| config.number("retention.ms") >= Some(age));
    let oldest = (keeps_time(config) && !covers_max_age).then_some(TimestampMs(first.timestamp));
    let bytes = match stream.progress.last {
        None => log.info().bytes,
        Some(_) => 0,
    };
    let Some(why) = expiry::exceeded(|key| config.get(key), oldest, bytes) else {
        return Ok(());
    };
    Err(Error::invalid_argument(format!(
        "the retention of {} would delete records of {} as soon as they arrive: {why}. --continue-after refused accepts that. To keep them, run: {}",
        stream.target,
        log.partition(),
        expiry::remedy(&stream.target.topic)
    )))
}

fn keeps_time(config: &TopicConfig) -> bool {
    let kind = config.get("message.timestamp.type");
    kind.is_none_or(|kind| kind == "CreateTime")
}

pub(super) fn warn_of_timestamps(stream: &Stream, config: &TopicConfig) {
    let topic = &stream.target.topic;
    if !keeps_time(config) && stream.unsent() > 0 {
        warn_once(
            &format!("{topic} time"),
            format_args!(
                "topic {topic} uses LogAppendTime, so the cluster replaces the timestamps"
            ),
        );
    }
}
