//! The arguments and help of `klog cat`.

use klog::{CursorOptions, Isolation};

use crate::memory;
use crate::options::args::{FormatArgs, Place, TopicArgs, parse_place};
use crate::options::values;

const MANUAL: &str = "\
Examples:
  klog cat /var/lib/kafka/data orders-0 --last 10
  klog cat /var/lib/kafka/data orders-0 --from @2026-01-31T12:00:00Z --format json
  klog cat /var/lib/kafka/data orders --from -1h --template '%p %k %v'
  klog cat /var/lib/kafka/data orders-0 --from end --follow";

/// Print the records of a partition or topic (read-only without --group).
///
/// The default format is tab-separated text: offset, timestamp, key, value and headers. JSON lines, templates and
/// raw batches are also available.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct CatArgs {
    /// Which log.
    #[command(flatten)]
    pub(super) log: TopicArgs,
    /// Start each line with the partition; JSON gets `topic` and `partition` fields, as it always does for a topic.
    #[arg(long)]
    pub(super) print_partition: bool,
    /// Start at an offset, `start`, `end`, `-N` (N offsets before the end), a time (2026-01-31T12:00:00+01:00, -1h) or
    /// `@MS` (ms since 1970). A time selects the records whose timestamp is at or after it.
    #[arg(long, value_name = "PLACE", default_value = "start", value_parser = parse_place, allow_hyphen_values = true)]
    pub(super) from: Place,
    /// Stop before this position [default: end]. A time selects the records whose timestamp is before it, wherever they are
    /// in the log.
    #[arg(long, value_name = "PLACE", value_parser = parse_place, allow_hyphen_values = true)]
    pub(super) to: Option<Place>,
    /// Start at this consumer group's committed offset, and commit what is printed or filtered out. The directory's owner
    /// may be running.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["from", "last"])]
    pub(super) group: Option<String>,
    /// With --group, commit nothing and take no lock, so that the group's consumer may be running.
    #[arg(long, requires = "group")]
    pub(super) no_commit: bool,
    /// Stop after N records.
    #[arg(long, short = 'n', value_name = "N")]
    pub(super) count: Option<u64>,
    /// Print only the last N selected records of each partition.
    #[arg(long, value_name = "N")]
    pub(super) last: Option<u64>,
    /// Print only records with this key, verbatim or with the escapes that are printed.
    #[arg(long, value_name = "TEXT")]
    pub(super) key: Option<String>,
    /// Print only records whose key has this prefix.
    #[arg(long, value_name = "TEXT")]
    pub(super) key_prefix: Option<String>,
    /// Print only records with this header; if repeated, all headers must match.
    #[arg(long = "header", value_name = "NAME[=VALUE]")]
    pub(super) headers: Vec<String>,
    /// End at the last stable offset (read_committed). By default an open transaction is an error, except with --follow.
    #[arg(long)]
    pub(super) committed: bool,
    /// Also print the records of open and aborted transactions. Raw batches always include them.
    #[arg(long, conflicts_with = "committed")]
    pub(super) uncommitted: bool,
    /// Wait for new records at the end of the log, until interrupted or until --to is reached.
    #[arg(long, short = 'f')]
    pub(super) follow: bool,
    /// Merge the partitions by timestamp, instead of printing one after the other. A late record is printed late.
    #[arg(long)]
    pub(super) merge: bool,
    /// How records are written.
    #[command(flatten)]
    pub(super) format: FormatArgs,
    /// Do not read batches, or decompressed records, larger than this.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    pub(super) max_batch_bytes: usize,
    /// Print every intact record and report each corrupt or missing range on standard error. Without this flag, the
    /// first one ends the command with exit status 1.
    #[arg(long)]
    pub(super) skip_corrupt: bool,
}

impl CatArgs {
    pub(super) fn cursor_options(&self) -> CursorOptions {
        CursorOptions {
            isolation: self.isolation(),
            batch_bytes_max: self.max_batch_bytes,
            ..CursorOptions::default()
        }
    }

    pub(super) fn isolation(&self) -> Isolation {
        if self.committed {
            Isolation::TxnCommitted
        } else if self.uncommitted {
            Isolation::LogEnd
        } else {
            Isolation::Decided
        }
    }
}
