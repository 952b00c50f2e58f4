//! The arguments and help of `klog pull`.

use std::path::PathBuf;
use std::time::Duration;

use crate::cluster::args::{ConnectArgs, name};
use crate::options::args::CodecName;
use crate::options::values;

const MANUAL: &str = "\
Output:
  pulled TOPIC-PARTITION records=N start=OFFSET end=OFFSET

Examples:
  klog pull backup orders users --bootstrap-server broker:9092
  klog pull backup orders --bootstrap-server broker:9092 --follow --groups --retention-time 30d
  klog pull data --bootstrap-server broker:9092 --take-over";

/// Copy topics from a running Kafka cluster, with their offsets and configuration.
///
/// Only committed records are copied. Run it again to continue where it stopped.
///
/// With --groups, a new directory becomes the store that `klog push --groups` has sent, in its latest consistent state. That
/// leaves out what its queues had finished. --follow and the retention options always copy the plain topics.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct PullArgs {
    /// The log directory; created if necessary.
    #[arg(value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// The topics to copy [default with --groups: all topics of a store].
    #[arg(value_name = "TOPIC", required_unless_present_any = ["groups", "take_over", "source"], value_parser = name)]
    pub(super) topics: Vec<String>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    /// Compress the local batches with this codec, unless a restored topic has its own.
    #[arg(long, value_name = "CODEC", default_value = "lz4")]
    pub(super) codec: CodecName,
    /// Continue with a warning if the cluster deleted records or tombstones before they were pulled, if it may have compacted values of a
    /// store's state away, or if a record's headers are unreadable.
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
    /// Restore a lost store, fence its pusher, and let `klog push` continue from DIR without repeating a record.
    #[arg(long, conflicts_with_all = ["topics", "follow", "retention_time", "retention_size"])]
    pub(super) take_over: bool,
    /// Restore the store that was pushed as this source [default: the only one].
    #[arg(long, value_name = "NAME", value_parser = name, conflicts_with_all = ["follow", "retention_time", "retention_size"])]
    pub(super) source: Option<String>,
    /// Look for stores in this topic.
    #[arg(long, value_name = "TOPIC", default_value = "klog-push-progress", value_parser = name)]
    pub(super) progress_topic: String,
}

impl PullArgs {
    /// Whether the result must be a store.
    pub(super) fn demands_store(&self) -> bool {
        self.topics.is_empty() || self.source.is_some()
    }

    /// Whether the result is a store if the topics were pushed from one.
    pub(super) fn may_restore(&self) -> bool {
        let keeps_copying =
            self.connect.follow || self.retention_time.is_some() || self.retention_size.is_some();
        (self.groups || self.demands_store()) && !keeps_copying
    }
}

fn retention_time(text: &str) -> Result<Duration, String> {
    let time = Some(values::duration(text)?).filter(|time| time.as_secs() >= 1);
    time.ok_or_else(|| "expected at least 1s; omit the option to keep all records".to_owned())
}

fn retention_size(text: &str) -> Result<u64, String> {
    let size = Some(values::size(text)?).filter(|size| *size >= 1 << 20);
    size.ok_or_else(|| "expected at least 1M; omit the option to keep all records".to_owned())
}
