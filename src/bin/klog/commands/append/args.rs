//! The arguments and help of `klog append`.

use crate::memory;
use crate::options::args::{CodecName, FormatArgs, TopicArgs};
use crate::options::values;

const MANUAL: &str = "\
Examples:
  printf 'order-7 paid\\n' | klog append data orders-0 --create --template '%k %v'
  printf 'user-7 gold\\n' | klog append data tiers --create --partitions 3 --template '%k %v'
  klog config app q --kind queue && echo k v | klog append app q --unique --template '%k %v'
  klog append data lines-0 --create --template %V < server.properties
  klog cat a orders-0 --format json | klog append b orders-0 --create --format json
  klog cat a orders-0 --format raw | klog append b orders-0 --create --format raw";

/// Append records from standard input, in any format that `cat` prints or as `kcat -J` prints them.
///
/// With a topic, each record goes to the partition that Kafka's Java producer chooses for its key. In a template, %k and %v
/// decode backslash escapes; use %K and %V for text such as JSON.
///
/// The limits of the topic and of DIR apply, so appending can delete old records.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct AppendArgs {
    /// Which log.
    #[command(flatten)]
    pub(super) log: TopicArgs,
    /// How the records are written.
    #[command(flatten)]
    pub(super) format: FormatArgs,
    /// Create the log, and DIR, if they do not exist.
    #[arg(long)]
    pub(super) create: bool,
    /// With --create, take the name as a topic and give it N partitions.
    #[arg(long, value_name = "N", requires = "create", value_parser = clap::value_parser!(i32).range(1..=100_000))]
    pub(super) partitions: Option<i32>,
    /// Keep the offsets in the input, as a follower does; raw batches always keep theirs.
    #[arg(long)]
    pub(super) keep_offsets: bool,
    /// In a store's queue, drop each record whose key has a job that is still to start.
    #[arg(long, conflicts_with_all = ["create", "keep_offsets", "codec", "batch_bytes"])]
    pub(super) unique: bool,
    /// Compress with this codec [default: the codec in the input, or the topic's compression.type].
    #[arg(long, value_name = "CODEC")]
    pub(super) codec: Option<CodecName>,
    /// Limit batches to this uncompressed size; a larger record gets its own batch.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = 16384)]
    pub(super) batch_bytes: usize,
    /// Reject raw batches larger than this.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    pub(super) max_batch_bytes: usize,
}
