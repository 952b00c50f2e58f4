//! The arguments and help of `klog push`.

use std::path::PathBuf;
use std::time::Duration;

use klog::unstable::format::names::parse_topic_partition;
use klog::{Offset, TopicPartition};

use crate::cluster::args::{ConnectArgs, name};
use crate::options::values;

const MANUAL: &str = "\
Output:
  pushed TOPIC-PARTITION records=N next=OFFSET
  status TOPIC-PARTITION next=OFFSET end=OFFSET unsent=OFFSETS
  group GROUP TOPIC-PARTITION offset=OFFSET

With --json, a status has the keys topic, partition, target, next, end, unsent, held_from and error.
For a store it also has repeats, by group, timers, state_age_ms, state_stopped and state_deleted.

Examples:
  klog push data --bootstrap-server broker:9092 --create --follow
  klog push data orders --bootstrap-server broker:9092 --rename orders=all-orders --groups
  klog push data --bootstrap-server broker:9092 --follow --groups --continue-after deleted
  klog push data --bootstrap-server broker:9092 --status --json
  klog push data --bootstrap-server broker:9092 --status --check --continue-after deleted";

/// Send committed records to a running Kafka cluster, exactly once (read-only without --local-group).
///
/// Keys, values, headers, timestamps and partitions are kept. Progress is stored in the cluster, in the same
/// transaction as the records, so the command can be killed and run again at any time.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct PushArgs {
    /// The log directory, or several separated by commas.
    #[arg(value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// Send only these topics [default: all but internal topics, whose names start with __].
    #[arg(value_name = "TOPIC", value_parser = name)]
    pub(super) topics: Vec<String>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    /// Create missing topics with the source's partition count and stored configuration, except for local
    /// size limits, and add the partitions that appear after the first push.
    #[arg(long)]
    pub(super) create: bool,
    /// Create topics with this many replicas [default: the cluster's default; up to 3 for the progress topic].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=32767))]
    pub(super) replication_factor: Option<i32>,
    /// Send a topic under another name. May be repeated.
    #[arg(long, value_name = "TOPIC=TARGET", value_parser = rename)]
    pub(super) rename: Vec<(String, String)>,
    /// Use no transactions. After a failure, some records may arrive twice.
    #[arg(long)]
    pub(super) at_least_once: bool,
    /// Also commit the positions of consumer groups, translated to the cluster's offsets. A store is sent in consistent
    /// states, with its timers, so that `klog pull --groups` can restore it. Its later dead-letter queues need no --create.
    #[arg(long)]
    pub(super) groups: bool,
    /// Commit the progress as this consumer group in DIR, for `klog.retention.groups` and `klog groups`.
    #[arg(long, value_name = "GROUP", conflicts_with = "status")]
    pub(super) local_group: Option<String>,
    /// Only print what is still unsent and, for a store, the jobs that Kafka would repeat and the timers that it will not fire.
    #[arg(long, conflicts_with_all = ["follow", "create", "groups", "resume_at"])]
    pub(super) status: bool,
    /// Print the status as one JSON object per log, including the logs that cannot be pushed.
    #[arg(long, requires = "status")]
    pub(super) json: bool,
    /// Exit with 1 if the store's states have stopped, or the cluster has deleted records that the latest one needs.
    #[arg(long, requires = "status")]
    pub(super) check: bool,
    /// Report the states as stopped if the store has changed since the latest one, and that is older than this.
    #[arg(long, value_name = "DURATION", default_value = "5m", requires = "status", value_parser = values::duration)]
    pub(super) max_state_age: Duration,
    /// Continue after these losses, separated by commas, and report the offsets [default: stop that log].
    #[arg(long, value_name = "LOSS", value_delimiter = ',')]
    pub(super) continue_after: Vec<Loss>,
    /// Where a log does not match the recorded progress, continue at this offset or at `start`. With a log's name,
    /// it also applies if there is no progress. Among several logs, an offset needs that name. May be repeated.
    #[arg(long, value_name = "[TOPIC-PARTITION=]OFFSET", value_parser = resume_at)]
    pub(super) resume_at: Vec<(Option<TopicPartition>, Offset)>,
    /// Record progress under this name; a new name sends everything again [default: derived from the log ids].
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(super) source: Option<String>,
    /// Record progress in this compacted topic, which is created if necessary.
    #[arg(long, value_name = "TOPIC", default_value = "klog-push-progress", value_parser = name)]
    pub(super) progress_topic: String,
}

/// A loss that `klog push` can accept without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Loss {
    /// The log lost pushed records and reuses their offsets: send the new records.
    LostTail,
    /// Records or tombstones were deleted locally before they were pushed: send the others.
    Deleted,
    /// The log or the target topic was re-created: send all that the log holds.
    Recreated,
    /// The cluster refuses a record: skip it. Or its retention would delete records at once: send them.
    Refused,
    /// The store's state has topics, segments or timers that are not named or are missing: replace it all the same.
    Omitted,
}

fn rename(text: &str) -> Result<(String, String), String> {
    let (topic, target) = text.split_once('=').ok_or("expected TOPIC=TARGET")?;
    Ok((name(topic)?, name(target)?))
}

fn resume_at(text: &str) -> Result<(Option<TopicPartition>, Offset), String> {
    const EXPECTED: &str = "expected start, orders-0=start or orders-0=1234";
    let (partition, place) = match text.split_once('=') {
        Some((partition, place)) => (
            Some(parse_topic_partition(partition).ok_or(EXPECTED)?),
            place,
        ),
        None => (None, text),
    };
    let offset = match place {
        "start" | "earliest" => 0,
        number => number
            .parse()
            .ok()
            .filter(|offset| *offset >= 0)
            .ok_or(EXPECTED)?,
    };
    Ok((partition, Offset(offset)))
}
