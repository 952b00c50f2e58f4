//! What can be typed.

use std::path::{Path, PathBuf};

use clap::{CommandFactory, Parser, Subcommand};
use klog::format::codec::Codec;
use klog::format::names::parse_topic_partition;
use klog::types::TopicPartition;

use super::records::{Format, Template};
use super::select::{self, Name};
use super::{manual, memory, remove, values};

/// Inspect, verify, repair, copy and compact Kafka log directories.
///
/// klog works on the files directly, without a broker or a JVM. Read-only commands take no lock, so a broker may be
/// running on the directory. Commands that write require the broker to be stopped.
///
/// Results go to standard output. Progress, warnings and errors go to standard error.
#[derive(Debug, Parser)]
#[command(
    name = "klog",
    version,
    max_term_width = 100,
    after_long_help = manual::KLOG
)]
pub(crate) struct Args {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the logs with their offsets and sizes (read-only).
    #[command(after_long_help = manual::LS)]
    Ls(crate::ls::LsArgs),
    /// Rank topics by the disk space that they use (read-only).
    ///
    /// Reads only file sizes. Stray, deleted and future logs and the metadata log have their own lines.
    #[command(after_long_help = crate::du::MANUAL)]
    Du(crate::du::DuArgs),
    /// Print the state and records of each log after recovery, as text to compare (read-only).
    #[command(after_long_help = manual::DUMP)]
    Dump {
        /// Where and how.
        #[command(flatten)]
        dir: DirArgs,
        /// Limit the command to this partition.
        #[arg(value_name = "TOPIC-PARTITION", value_parser = parse_partition)]
        partition: Option<TopicPartition>,
    },
    /// Print files exactly as Kafka 4.4.0's kafka-dump-log.sh does (read-only).
    ///
    /// Reads .log, .index, .timeindex, .snapshot, .txnindex and .checkpoint files, and takes the same options. Where
    /// Kafka's tool throws an exception, klog prints its first line to standard error and exits with 1. The only key
    /// and value decoders are StringDecoder, IntegerDecoder and LongDecoder of org.apache.kafka.tools.api.
    #[command(name = "dump-log", after_long_help = manual::DUMP_LOG)]
    DumpLog(crate::dump_log::Listed),
    /// Look up offsets by timestamp (read-only).
    ///
    /// Prints one `time` line per timestamp, in the order given. For a topic, each line starts with its partition.
    #[command(after_long_help = manual::OFFSETS)]
    Offsets {
        /// Which log.
        #[command(flatten)]
        log: TopicArgs,
        /// A time such as 2026-01-31, -1h or ms since 1970; or latest (-1), earliest (-2, -4), max-timestamp (-3).
        #[arg(
            long = "timestamp",
            value_name = "T",
            required = true,
            value_parser = values::lookup_time,
            allow_hyphen_values = true
        )]
        timestamps: Vec<i64>,
    },
    /// Print the last stable offset and the aborted and open transactions (read-only).
    ///
    /// The timestamp of an open transaction is that of its producer's last write. --hanging adds the transactional id if
    /// DIR holds it, and prints the command that aborts the transaction to standard error.
    #[command(after_long_help = manual::TRANSACTIONS)]
    Transactions(TransactionsArgs),
    /// Print the committed offsets and the lag of consumer groups (read-only), or reset or delete the offsets.
    ///
    /// --reset-offsets and --delete-offsets take the options of kafka-consumer-groups.sh. They print a plan, which --apply
    /// carries out. In a broker's directory they require a cluster of one broker.
    #[command(after_long_help = manual::GROUPS)]
    Groups(super::groups::GroupsArgs),
    /// Print the state of each producer (read-only).
    #[command(after_long_help = manual::PRODUCERS)]
    Producers(LogArgs),
    /// Print the effective configuration of topics (read-only), or change it with --set and --delete.
    ///
    /// Values come from a broker's metadata or from the overrides that klog stored. Only topic keys are printed.
    #[command(after_long_help = crate::config::MANUAL)]
    Config(crate::config::TopicConfigArgs),
    /// Delete the segments that exceed a topic's retention limits.
    ///
    /// With the broker's own server.properties and intact metadata, deletes what the broker would. Otherwise only stated
    /// limits apply, with --config on top of the topic's overrides. The properties of another node are refused. Without
    /// --properties or --config nothing is deleted.
    #[command(after_long_help = manual::RETAIN)]
    Retain {
        /// Where and how.
        #[command(flatten)]
        dir: DirArgs,
        /// Limit the command to this partition or topic.
        #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
        name: Option<Name>,
        /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970 [default: the system clock].
        #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
        now_ms: Option<i64>,
        /// Only report what would be deleted (read-only).
        #[arg(long)]
        dry_run: bool,
    },
    /// Compact the logs that have reached their minimum dirty ratio.
    ///
    /// Prints one line per pass. A named partition or topic is compacted whatever its dirty ratio; its cleanup.policy must
    /// include compact.
    ///
    /// To apply each topic's own policy, pass the broker's --properties, or --config klog.unmanaged.topics=manage in an
    /// application's directory. Overriding cleanup.policy removes records that the topic would keep.
    #[command(after_long_help = manual::CLEAN)]
    Clean {
        /// Where and how.
        #[command(flatten)]
        dir: DirArgs,
        /// Compact only this partition, or each partition of this topic, in one pass.
        #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
        name: Option<Name>,
        /// How it is cleaned.
        #[command(flatten)]
        clean: CleanArgs,
    },
    /// Print a plan to delete the records before an offset or time; --apply carries it out.
    ///
    /// Raises the log start offset, as kafka-delete-records.sh does, and removes the segments below it. Deleted records in
    /// the first remaining segment stay on the disk until that segment is removed.
    #[command(after_long_help = remove::records::MANUAL)]
    DeleteRecords(remove::records::DeleteRecordsArgs),
    /// Print a plan to delete the end of a partition; --apply carries it out.
    ///
    /// New records reuse the deleted offsets. Committed offsets beyond the new end are lowered, except in a cluster of
    /// several brokers.
    #[command(after_long_help = remove::truncate::MANUAL)]
    Truncate(remove::truncate::TruncateArgs),
    /// Print a plan to erase the records with one key from the disk; --apply carries it out.
    ///
    /// Rewrites the segments that hold the key, whatever the cleanup.policy is. Other records keep their offsets. Replicas,
    /// backups and quarantine directories are not reached.
    #[command(after_long_help = remove::erase::MANUAL)]
    Erase(remove::erase::EraseArgs),
    /// Print a plan to delete a topic; --apply carries it out.
    ///
    /// Deletes its logs, configuration and committed offsets. A broker's topic is refused, because the cluster's metadata
    /// would bring it back.
    #[command(after_long_help = remove::topic::MANUAL)]
    DeleteTopic(remove::topic::DeleteTopicArgs),
    /// Copy a log written by klog into an existing topic of a stopped broker.
    ///
    /// The broker's partition must be empty. The copy gets the broker's topic id and leader epoch 0. Producer state is
    /// dropped, because the broker assigns the same producer ids to other clients. SRC keeps its log.
    ///
    /// Stop the whole cluster and adopt on every replica. A warning names the other replicas, and any retention limit
    /// that would delete the records.
    #[command(after_long_help = manual::ADOPT)]
    Adopt {
        /// The directory that contains the log.
        #[arg(value_name = "SRC")]
        source: PathBuf,
        /// Where it goes, and how both directories are read.
        #[command(flatten)]
        broker: BrokerArgs,
        /// The partition; it has the same name in both directories.
        #[arg(value_name = "TOPIC-PARTITION", value_parser = parse_partition)]
        partition: TopicPartition,
    },
    /// Recover every log as a broker does at startup, then shut down cleanly.
    #[command(after_long_help = manual::RECOVER)]
    Recover(DirArgs),
    /// Print the records of a partition or topic (read-only without --group).
    ///
    /// The default format is tab-separated text: offset, timestamp, key, value and headers. JSON lines, templates and
    /// raw batches are also available.
    #[command(after_long_help = manual::CAT)]
    Cat(CatArgs),
    /// Print the latest record of a key in a partition or topic (read-only).
    #[command(after_long_help = crate::get::MANUAL)]
    Get(crate::get::GetArgs),
    /// Append records from standard input, in any format that `cat` prints or as `kcat -J` prints them.
    ///
    /// With a topic, each record goes to the partition that Kafka's Java producer chooses for its key.
    #[command(after_long_help = manual::APPEND)]
    Append(AppendArgs),
    /// Check every file for corruption. Read-only.
    ///
    /// Each finding has a file, a position, a consequence and a remedy. A `damage` finding makes the exit status 1; a `note` does
    /// not. In a broker's directory, the metadata log and entries that stop the broker are checked too.
    #[command(after_long_help = manual::VERIFY)]
    Verify(VerifyArgs),
    /// Print a plan to repair corrupt logs; --apply carries it out.
    ///
    /// A corrupt log is truncated at its first corrupt batch, unless --salvage is given, and its indexes are rebuilt. The plan
    /// shows how many records each choice loses. Removed bytes are first saved in a quarantine directory outside DIR.
    #[command(after_long_help = manual::REPAIR)]
    Repair(RepairArgs),
    /// Copy a verified prefix of each log from SRC to DST. A broker may be running on SRC, but not on DST.
    ///
    /// Run it again to update the backup. Without partition names, a broker's metadata is copied too. The exit status is 1 if the
    /// source is corrupt, or if a log in DST would lose records that retention or compaction did not delete. An interrupted
    /// update leaves a usable backup; an interrupted first copy is marked as incomplete until it is repeated.
    #[command(after_long_help = manual::COPY)]
    Copy(CopyArgs),
    /// Send committed records to a running Kafka cluster, exactly once (read-only without --local-group).
    ///
    /// Keys, values, headers, timestamps and partitions are kept. Progress is stored in the cluster, in the same
    /// transaction as the records, so the command can be killed and run again at any time.
    #[cfg(feature = "cluster")]
    #[command(after_long_help = crate::cluster::args::PUSH)]
    Push(crate::cluster::args::PushArgs),
    /// Copy topics from a running Kafka cluster, with their offsets and configuration.
    ///
    /// Only committed records are copied. Run it again to continue where it stopped.
    #[cfg(feature = "cluster")]
    #[command(after_long_help = crate::cluster::args::PULL)]
    Pull(crate::cluster::args::PullArgs),
    /// Print log statistics, and what holds back retention or compaction (read-only).
    ///
    /// Counts batches, records and bytes by codec and by day, and estimates the number of distinct keys. Shows how much
    /// compaction and retention would free, or the configuration key and offset that prevent it.
    #[command(after_long_help = manual::STAT)]
    Stat(StatArgs),
    /// Write the output of `stat` as an HTML page with charts (read-only).
    ///
    /// The page is self-contained and has no scripts. It shows the largest logs and totals for the rest. Name a
    /// partition for a page about that log alone.
    #[command(after_long_help = manual::REPORT)]
    Report(ReportArgs),
    /// Print a shell completion script.
    #[command(after_long_help = manual::COMPLETIONS)]
    Completions {
        /// The shell.
        #[arg(value_name = "SHELL")]
        shell: clap_complete::Shell,
    },
    /// Print one man page, or write all of them to a directory.
    #[command(after_long_help = manual::MAN)]
    Man {
        /// The command whose page to print [default: the page of klog itself].
        #[arg(value_name = "COMMAND", conflicts_with = "out")]
        command: Option<String>,
        /// Write all pages into this directory: klog.1, and klog-COMMAND.1 for each command.
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
}

impl Command {
    /// The directories that it loads, and which of their logs; all if none is named. Who writes loads all.
    pub(crate) fn loads(&self) -> (Vec<&Path>, &[TopicPartition]) {
        match self {
            Self::DumpLog(_) | Self::Completions { .. } | Self::Man { .. } => (vec![], &[]),
            Self::DeleteRecords(args) => (vec![&args.log.dir.dir], &[]),
            Self::Truncate(args) => (vec![&args.log.dir.dir], &[]),
            Self::Erase(args) => (vec![&args.log.dir.dir], &[]),
            Self::DeleteTopic(args) => (vec![&args.dir.dir], &[]),
            Self::Recover(dir)
            | Self::Retain { dir, .. }
            | Self::Clean { dir, .. }
            | Self::Repair(RepairArgs { dir, .. }) => (vec![&dir.dir], &[]),
            Self::Groups(args) => (vec![&args.dir.dir], &[]),
            Self::Config(args) => (vec![&args.dir.dir], &[]),
            Self::Append(args) => (vec![&args.log.dir.dir], &[]),
            #[cfg(feature = "cluster")]
            Self::Push(args) => (vec![&args.dir], &[]),
            #[cfg(feature = "cluster")]
            Self::Pull(args) => (vec![&args.dir], &[]),
            Self::Du(args) => (vec![&args.dir], &[]),
            Self::Dump { dir, partition } => (vec![&dir.dir], partition.as_slice()),
            Self::Transactions(TransactionsArgs { dir, name, .. })
            | Self::Ls(crate::ls::LsArgs { dir, name, .. })
            | Self::Stat(StatArgs { dir, name, .. })
            | Self::Report(ReportArgs { dir, name, .. }) => (
                vec![&dir.dir],
                name.as_ref().map_or(&[], Name::as_partition),
            ),
            Self::Verify(args) => (
                vec![&args.dir],
                args.name.as_ref().map_or(&[], Name::as_partition),
            ),
            Self::Offsets { log, .. } | Self::Cat(CatArgs { log, .. }) => {
                (vec![&log.dir.dir], log.name.as_partition())
            }
            Self::Get(args) => (vec![&args.log.dir.dir], args.log.name.as_partition()),
            Self::Producers(log) => (vec![&log.dir.dir], std::slice::from_ref(&log.partition)),
            Self::Adopt { source, broker, .. } => (vec![source, &broker.dir], &[]),
            Self::Copy(args) => (vec![&args.source, &args.target], &[]),
        }
    }

    /// Whether it may replay the committed offsets: to show or change them, to lower them, or for `klog.retention.groups`.
    pub(crate) fn reads_groups(&self) -> bool {
        match self {
            #[cfg(feature = "cluster")]
            Self::Push(_) | Self::Pull(_) => true,
            Self::Cat(args) => args.group.is_some(),
            other => matches!(
                other,
                Self::Groups(_)
                    | Self::Report(_)
                    | Self::Stat(_)
                    | Self::Retain { .. }
                    | Self::Clean { .. }
                    | Self::Append(_)
                    | Self::Adopt { .. }
                    | Self::Truncate(_)
                    | Self::Erase(_)
                    | Self::DeleteTopic(_)
            ),
        }
    }
}

/// Prints the help of a subcommand.
pub(crate) fn print_help_of(name: &str) {
    let mut all = Args::command();
    all.build();
    if let Some(command) = all.find_subcommand_mut(name) {
        let _ = command.print_long_help();
    }
}

/// How logs are cleaned.
#[derive(Debug, clap::Args)]
pub(crate) struct CleanArgs {
    /// Start the dirty section at this offset [default: the cleaner checkpoint].
    #[arg(
        long,
        value_name = "N",
        requires = "name",
        allow_negative_numbers = true
    )]
    pub(crate) first_dirty_offset: Option<i64>,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970 [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    pub(crate) now_ms: Option<i64>,
    /// Use this much memory for the offset map, a little over 24 bytes per key [default: log.cleaner.dedupe.buffer.size
    /// / log.cleaner.threads].
    #[arg(long, value_name = "SIZE", value_parser = values::size::<u64>)]
    pub(crate) map_bytes: Option<u64>,
    /// Leave a log unchanged if it has a batch larger than this, stored or decompressed.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    pub(crate) max_batch_bytes: usize,
    /// Roll first, so that the records of the active segment are compacted too.
    #[arg(long, requires = "name")]
    pub(crate) roll: bool,
    /// Only report what would be removed (read-only).
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// A directory and how it is read.
#[derive(Debug, clap::Args)]
pub(crate) struct DirArgs {
    /// The log directory, or several separated by commas. If it is omitted, --properties supplies log.dirs.
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// The configuration.
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
}

impl DirArgs {
    pub(crate) fn dirs(&self) -> Vec<PathBuf> {
        select::split(&self.dir)
    }
}

/// A partition or a whole topic.
#[derive(Debug, clap::Args)]
pub(crate) struct TopicArgs {
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// The partition, e.g. orders-0, or the topic, e.g. orders.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Name,
}

/// The directory of a broker.
#[derive(Debug, clap::Args)]
pub(crate) struct BrokerArgs {
    /// The broker's log directory, or several separated by commas.
    #[arg(value_name = "BROKER-DIR")]
    pub(crate) dir: PathBuf,
    /// The configuration.
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
}

/// One log of a directory.
#[derive(Debug, clap::Args)]
pub(crate) struct LogArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// The partition, e.g. orders-0.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = parse_partition)]
    pub(crate) partition: TopicPartition,
}

/// Configuration by Kafka's keys.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// Set a broker key, a topic key for the named partition, or a topic key for TOPIC.
    #[arg(long = "config", value_name = "[TOPIC:]KEY=VALUE")]
    pub(crate) pairs: Vec<String>,
    /// Read a server.properties file or pipe; `topic.NAME.KEY` lines set topic keys.
    #[arg(long, value_name = "FILE")]
    pub(crate) properties: Vec<PathBuf>,
}

/// What is printed of a log.
#[derive(Debug, clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct CatArgs {
    /// Which log.
    #[command(flatten)]
    pub(crate) log: TopicArgs,
    /// Start each line with the partition; JSON gets `topic` and `partition` fields, as it always does for a topic.
    #[arg(long)]
    pub(crate) print_partition: bool,
    /// Start at an offset, `start`, `end`, `-N` (N offsets before the end), a time (2026-01-31T12:00:00+01:00, -1h) or
    /// `@MS` (ms since 1970). A time selects the records whose timestamp is at or after it.
    #[arg(long, value_name = "PLACE", default_value = "start", value_parser = parse_place, allow_hyphen_values = true)]
    pub(crate) from: Place,
    /// Stop before this position [default: end]. A time selects the records whose timestamp is before it, wherever they are
    /// in the log.
    #[arg(long, value_name = "PLACE", value_parser = parse_place, allow_hyphen_values = true)]
    pub(crate) to: Option<Place>,
    /// Start at this consumer group's committed offset, and commit what is printed or filtered out. The directory's owner
    /// may be running.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["from", "last"])]
    pub(crate) group: Option<String>,
    /// Stop after N records.
    #[arg(long, short = 'n', value_name = "N")]
    pub(crate) count: Option<u64>,
    /// Print only the last N selected records of each partition.
    #[arg(long, value_name = "N")]
    pub(crate) last: Option<u64>,
    /// Print only records with this key.
    #[arg(long, value_name = "TEXT")]
    pub(crate) key: Option<String>,
    /// Print only records whose key has this prefix.
    #[arg(long, value_name = "TEXT")]
    pub(crate) key_prefix: Option<String>,
    /// Print only records with this header; if repeated, all headers must match.
    #[arg(long = "header", value_name = "NAME[=VALUE]")]
    pub(crate) headers: Vec<String>,
    /// Skip aborted transactions and stop at the last stable offset (read_committed). Raw batches are not filtered: a
    /// consumer drops the aborted ones itself.
    #[arg(long)]
    pub(crate) committed: bool,
    /// Wait for new records at the end of the log, until interrupted or until --to is reached.
    #[arg(long, short = 'f')]
    pub(crate) follow: bool,
    /// How records are written.
    #[command(flatten)]
    pub(crate) format: FormatArgs,
    /// Do not read batches, or decompressed records, larger than this.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    pub(crate) max_batch_bytes: usize,
    /// Print every intact record and report each corrupt range on standard error. Without this flag, the first corrupt
    /// batch ends the command with exit status 1.
    #[arg(long)]
    pub(crate) skip_corrupt: bool,
}

/// What is appended, and how.
#[derive(Debug, clap::Args)]
pub(crate) struct AppendArgs {
    /// Which log.
    #[command(flatten)]
    pub(crate) log: TopicArgs,
    /// How the records are written.
    #[command(flatten)]
    pub(crate) format: FormatArgs,
    /// Create the log, and DIR, if they do not exist.
    #[arg(long)]
    pub(crate) create: bool,
    /// With --create, take the name as a topic and give it N partitions.
    #[arg(long, value_name = "N", requires = "create", value_parser = clap::value_parser!(i32).range(1..=100_000))]
    pub(crate) partitions: Option<i32>,
    /// Keep the offsets in the input, as a follower does; raw batches always keep theirs.
    #[arg(long)]
    pub(crate) keep_offsets: bool,
    /// Compress with this codec [default: the codec in the input, or the topic's compression.type].
    #[arg(long, value_name = "CODEC")]
    pub(crate) codec: Option<CodecName>,
    /// Limit batches to this uncompressed size; a larger record gets its own batch.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = 16384)]
    pub(crate) batch_bytes: usize,
    /// Reject raw batches larger than this.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    pub(crate) max_batch_bytes: usize,
}

/// Which transactions are told.
#[derive(Debug, clap::Args)]
pub(crate) struct TransactionsArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// Limit the command to this partition or topic. Unless one partition is named, each line starts with its partition.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Option<Name>,
    /// Print only open transactions whose producer is idle.
    #[arg(long)]
    pub(crate) hanging: bool,
    /// Idle time after which an open transaction is reported as hanging, e.g. 90s or 2h [default: 15m].
    #[arg(long, value_name = "D", requires = "hanging", value_parser = values::duration)]
    pub(crate) older_than: Option<std::time::Duration>,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970 [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    pub(crate) now_ms: Option<i64>,
}

/// What is copied where.
#[derive(Debug, clap::Args)]
pub(crate) struct CopyArgs {
    /// The directory to copy from, or several separated by commas.
    #[arg(value_name = "SRC")]
    pub(crate) source: PathBuf,
    /// The directory to copy to, or several; created if necessary.
    #[arg(value_name = "DST")]
    pub(crate) target: PathBuf,
    /// Copy only these partitions or topics.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) names: Vec<Name>,
    /// The configuration.
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
    /// Overwrite a log in DST that is a different log, or that holds records which SRC lacks.
    #[arg(long)]
    pub(crate) force: bool,
    /// Remove the logs in DST that SRC does not have, if everything else succeeds.
    #[arg(long, conflicts_with = "names")]
    pub(crate) prune: bool,
}

/// What is told of logs.
#[derive(Debug, clap::Args)]
pub(crate) struct StatArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// Limit the command to this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Option<Name>,
    /// Print one JSON object.
    #[arg(long)]
    pub(crate) json: bool,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970 [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    pub(crate) now_ms: Option<i64>,
}

/// What is told on a page.
#[derive(Debug, clap::Args)]
pub(crate) struct ReportArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// Limit the command to this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Option<Name>,
    /// Write the page to this file, or to standard output with `-`. An existing file is replaced atomically. It must be
    /// outside the log directory.
    #[arg(long, short = 'o', value_name = "FILE")]
    pub(crate) output: PathBuf,
    /// Include the findings of `klog verify`; this reads all data a second time.
    #[arg(long)]
    pub(crate) verify: bool,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970, for a reproducible page [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    pub(crate) now_ms: Option<i64>,
}

/// What is verified.
#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    /// The log directory, or several separated by commas. If it is omitted, --properties supplies log.dirs.
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Limit the command to this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Option<Name>,
    /// Take log.dirs and metadata.log.dir from a server.properties file.
    #[arg(long, value_name = "FILE")]
    pub(crate) properties: Vec<PathBuf>,
    /// Print one JSON object.
    #[arg(long)]
    pub(crate) json: bool,
}

/// What is repaired.
#[derive(Debug, clap::Args)]
pub(crate) struct RepairArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// Repair only this partition or topic. No file of another log changes.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Option<Name>,
    /// Carry out the plan. The directory's broker must be stopped.
    #[arg(long)]
    pub(crate) apply: bool,
    /// The folder for what is cut; not inside of DIR. DIR.quarantine-TIME without it.
    #[arg(long, value_name = "PATH")]
    pub(crate) quarantine: Option<PathBuf>,
    /// Drop only the corrupt batches and keep all others at their offsets. Use it when no replica has the records.
    #[arg(long)]
    pub(crate) salvage: bool,
}

/// How records are written or read.
#[derive(Debug, clap::Args)]
pub(crate) struct FormatArgs {
    /// Use this record format.
    #[arg(
        long,
        value_name = "FORMAT",
        default_value = "text",
        conflicts_with = "template"
    )]
    format: FormatName,
    /// Use this line format: %k key, %v value, %h headers (escaped); %K, %V verbatim; %o offset, %T timestamp,
    /// %t topic, %p partition.
    #[arg(long, value_name = "TEMPLATE")]
    template: Option<String>,
}

impl FormatArgs {
    /// The format that is meant.
    pub(crate) fn resolve(&self) -> klog::Result<Format> {
        if let Some(template) = &self.template {
            return Template::parse(template).map(Format::Template);
        }
        Ok(match self.format {
            FormatName::Text => Format::Text,
            FormatName::Json => Format::Json,
            FormatName::Raw => Format::Raw,
        })
    }
}

/// Names of formats.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum FormatName {
    /// `offset TAB timestamp TAB key TAB value [TAB headers]`; control characters and invalid UTF-8 as \xNN, null as
    /// \N.
    Text,
    /// One JSON object per line; invalid UTF-8 is base64, in a field whose name ends in _base64.
    Json,
    /// The batches as they are stored.
    Raw,
}

/// Names of codecs.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum CodecName {
    /// Not compressed.
    None,
    /// gzip.
    Gzip,
    /// snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl From<CodecName> for Codec {
    fn from(name: CodecName) -> Self {
        match name {
            CodecName::None => Self::None,
            CodecName::Gzip => Self::Gzip,
            CodecName::Snappy => Self::Snappy,
            CodecName::Lz4 => Self::Lz4,
            CodecName::Zstd => Self::Zstd,
        }
    }
}

/// A place in a log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    /// The first record.
    Start,
    /// Behind the last one.
    End,
    /// An offset.
    Offset(i64),
    /// So many offsets before the end.
    BeforeEnd(i64),
    /// The first record at or after a time, in ms since 1970.
    Time(i64),
}

pub(crate) fn parse_place(text: &str) -> Result<Place, String> {
    let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
    let number = |digits: &str| digits.parse().map_err(|e| format!("invalid offset: {e}"));
    match (text, text.split_at_checked(1)) {
        ("start" | "earliest" | "beginning", _) => Ok(Place::Start),
        ("end" | "latest", _) => Ok(Place::End),
        (_, Some(("-", digits))) if is_number(digits) => number(digits).map(Place::BeforeEnd),
        (_, Some(("+", digits))) if is_number(digits) => Err("an offset has no sign".to_owned()),
        _ if is_number(text) => number(text).map(Place::Offset),
        _ => values::time(text)
            .map(Place::Time)
            .map_err(|e| format!("{e} after @; or an offset, start, end or -N")),
    }
}

fn parse_partition(text: &str) -> Result<TopicPartition, String> {
    parse_topic_partition(text)
        .ok_or_else(|| format!("{text:?} is not of the form TOPIC-PARTITION, as in orders-0"))
}
