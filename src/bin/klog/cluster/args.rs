//! The arguments of `klog push` and `klog pull`.

use std::path::PathBuf;
use std::time::Duration;

use klog::format::names::{check_topic, parse_topic_partition};
use klog::types::{Offset, TopicPartition};

use crate::args::CodecName;
use crate::values;

pub(crate) const PUSH: &str = "\
Output:
  pushed TOPIC-PARTITION records=N next=OFFSET
  status TOPIC-PARTITION next=OFFSET end=OFFSET unsent=OFFSETS
  group GROUP TOPIC-PARTITION offset=OFFSET

With --json, a status has the keys topic, partition, target, next, end, unsent, held_from and error.

Examples:
  klog push data --bootstrap-server broker:9092 --create --follow
  klog push data orders --bootstrap-server broker:9092 --rename orders=all-orders --groups
  klog push data --bootstrap-server broker:9092 --follow --continue-after lost-tail,deleted
  klog push data --bootstrap-server broker:9092 --status --json";

pub(crate) const PULL: &str = "\
Output:
  pulled TOPIC-PARTITION records=N start=OFFSET end=OFFSET

Examples:
  klog pull backup orders users --bootstrap-server broker:9092
  klog pull backup orders --bootstrap-server broker:9092 --follow --groups --retention-time 30d";

/// How to reach the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct ConnectArgs {
    /// Connect to these brokers, separated by commas. Required unless -F or -X sets bootstrap.servers.
    #[arg(long, short = 'b', value_name = "HOST:PORT")]
    pub(super) bootstrap_server: Option<String>,
    /// Read librdkafka properties from this file, one KEY=VALUE per line, or a Java client's properties.
    #[arg(long, short = 'F', value_name = "FILE")]
    pub(super) client_config: Vec<PathBuf>,
    /// Set a librdkafka property. Other users can see command lines, so keep passwords in a file.
    #[arg(long, short = 'X', value_name = "KEY=VALUE")]
    pub(super) client_property: Vec<String>,
    /// Give up when the cluster makes no progress for this long; with --follow, reconnect.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = timeout)]
    pub(super) timeout: Duration,
    /// Keep copying new records and partitions, and wait out outages, until interrupted.
    #[arg(long, short = 'f')]
    pub(super) follow: bool,
    /// Exit with this status if the cluster was unavailable, so that running the command again may succeed.
    #[arg(long, value_name = "N", default_value = "1", conflicts_with = "follow", value_parser = clap::value_parser!(u8).range(1..=125))]
    pub(super) retry_exit_code: u8,
}

/// A loss that `klog push` can accept without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Loss {
    /// The log lost pushed records and reuses their offsets: send the new records.
    LostTail,
    /// Records were deleted locally before they were pushed: continue at the log start offset.
    Deleted,
    /// The log or the target topic was re-created: send all that the log holds.
    Recreated,
    /// The cluster refuses a record: skip it.
    Refused,
}

#[derive(Debug, clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct PushArgs {
    /// The log directory, or several separated by commas.
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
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
    /// Also commit the positions of consumer groups, translated to the cluster's offsets.
    #[arg(long)]
    pub(super) groups: bool,
    /// Commit the progress as this consumer group in DIR, for `klog.retention.groups` and `klog groups`.
    #[arg(long, value_name = "GROUP", conflicts_with = "status")]
    pub(super) local_group: Option<String>,
    /// Only print what is still unsent.
    #[arg(long, conflicts_with_all = ["follow", "create", "groups", "resume_at"])]
    pub(super) status: bool,
    /// Print the status as one JSON object per log, including the logs that cannot be pushed.
    #[arg(long, requires = "status")]
    pub(super) json: bool,
    /// Continue after these losses, separated by commas, and report the offsets [default: stop that log].
    #[arg(
        long,
        value_name = "LOSS",
        value_delimiter = ',',
        conflicts_with = "status"
    )]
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

#[derive(Debug, clap::Args)]
pub(crate) struct PullArgs {
    /// The log directory; created if necessary.
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// The topics to copy.
    #[arg(value_name = "TOPIC", required = true, value_parser = name)]
    pub(super) topics: Vec<String>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    /// Compress the local batches with this codec.
    #[arg(long, value_name = "CODEC", default_value = "lz4")]
    pub(super) codec: CodecName,
    /// Continue with a warning if the cluster deleted records before they were pulled, or if a record's headers are
    /// unreadable.
    #[arg(long)]
    pub(super) skip_gaps: bool,
    /// Also copy the committed offsets that consumer groups have in these topics.
    #[arg(long)]
    pub(super) groups: bool,
    /// Delete local segments whose records are older than this, e.g. 30d [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = retention_time)]
    pub(super) retention_time: Option<Duration>,
    /// Delete the oldest local segments of a partition beyond this size, e.g. 10G [default: no limit].
    #[arg(long, value_name = "SIZE", value_parser = retention_size)]
    pub(super) retention_size: Option<u64>,
}

fn name(text: &str) -> Result<String, String> {
    check_topic(text)
        .map(|()| text.to_owned())
        .map_err(|e| e.to_string())
}

fn timeout(text: &str) -> Result<Duration, String> {
    let timeout =
        Some(values::duration(text)?).filter(|timeout| (1..=3600).contains(&timeout.as_secs()));
    timeout.ok_or_else(|| "expected between 1s and 1h".to_owned())
}

fn retention_time(text: &str) -> Result<Duration, String> {
    let time = Some(values::duration(text)?).filter(|time| time.as_secs() >= 1);
    time.ok_or_else(|| "expected at least 1s; omit the option to keep all records".to_owned())
}

fn retention_size(text: &str) -> Result<u64, String> {
    let size = Some(values::size(text)?).filter(|size| *size >= 1 << 20);
    size.ok_or_else(|| "expected at least 1M; omit the option to keep all records".to_owned())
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
