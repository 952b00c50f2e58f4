//! The verbs. Each has one file or folder with its arguments, its help and its [`Verb`], and is registered here.

mod adopt;
mod append;
mod backup;
mod cat;
mod clean;
mod completions;
mod config;
mod copy;
mod delete_records;
mod delete_topic;
mod du;
mod dump;
mod dump_log;
mod erase;
mod get;
mod groups;
mod jobs;
mod ls;
mod man;
mod offsets;
mod producers;
#[cfg(feature = "cluster")]
mod pull;
#[cfg(feature = "cluster")]
mod push;
mod recover;
mod repair;
mod report;
mod restore;
mod retain;
mod stat;
mod status;
mod transactions;
mod truncate;
mod verify;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use crate::verb::Verb;

macro_rules! verbs {
    ($($(#[$condition:meta])? $name:ident($args:ty),)*) => {
        #[derive(Debug, Subcommand)]
        pub(crate) enum Command {
            $($(#[$condition])? $name($args),)*
        }

        impl Command {
            pub(crate) fn verb(&self) -> &dyn Verb {
                match self {
                    $($(#[$condition])? Self::$name(args) => args,)*
                }
            }
        }
    };
}

verbs! {
    Ls(ls::LsArgs),
    Du(du::DuArgs),
    Dump(dump::DumpArgs),
    DumpLog(dump_log::Listed),
    Offsets(offsets::OffsetsArgs),
    Transactions(transactions::TransactionsArgs),
    Groups(groups::GroupsArgs),
    Jobs(jobs::JobsArgs),
    Producers(producers::ProducersArgs),
    Config(config::TopicConfigArgs),
    Retain(retain::RetainArgs),
    Clean(clean::CleanArgs),
    DeleteRecords(delete_records::DeleteRecordsArgs),
    Truncate(truncate::TruncateArgs),
    Erase(erase::EraseArgs),
    DeleteTopic(delete_topic::DeleteTopicArgs),
    Adopt(adopt::AdoptArgs),
    Recover(recover::RecoverArgs),
    Cat(cat::args::CatArgs),
    Get(get::GetArgs),
    Append(append::args::AppendArgs),
    Verify(verify::VerifyArgs),
    Repair(repair::RepairArgs),
    Backup(backup::BackupArgs),
    Restore(restore::RestoreArgs),
    Copy(copy::CopyArgs),
    #[cfg(feature = "cluster")]
    Push(push::args::PushArgs),
    #[cfg(feature = "cluster")]
    Pull(pull::args::PullArgs),
    Status(status::StatusArgs),
    Stat(stat::StatArgs),
    Report(report::ReportArgs),
    Completions(completions::CompletionsArgs),
    Man(man::ManArgs),
}

/// The groups in `klog --help`. A command that is not named here is listed in the last group.
pub(crate) const TASKS: [(&str, &[&str]); 8] = [
    (
        "Read and write records",
        &["cat", "get", "append", "offsets"],
    ),
    (
        "Inspect logs",
        &[
            "status",
            "ls",
            "du",
            "stat",
            "report",
            "transactions",
            "producers",
            "dump",
            "dump-log",
        ],
    ),
    (
        "Manage topics, groups and jobs",
        &["config", "groups", "jobs", "delete-topic"],
    ),
    ("Free disk space", &["retain", "clean"]),
    (
        "Remove chosen records",
        &["delete-records", "truncate", "erase"],
    ),
    ("Check and repair", &["verify", "repair", "recover"]),
    (
        "Back up and move",
        &["backup", "restore", "copy", "adopt", "push", "pull"],
    ),
    ("Get help", &["man", "completions", "help"]),
];

const MANUAL: &str = "\
Exit status:
  0  Success.
  1  An error occurred or corruption was found; see standard error.
  2  Invalid usage.

Values:
  Times      2026-01-31, 2026-01-31T12:00:00+01:00, -1h, now, or ms since 1970; UTC by default
  Durations  90s, 15m, 7d
  Sizes      16384, 64M or 64MiB (powers of 1024), 10GB (powers of 1000)

Environment:
  KLOG_MAX_MEMORY_MB  Memory limit in MiB; a command that would exceed it exits with 1. The default
                      is 64 (68 if built with push), and grows with the logs, segments and bytes.

Examples:
  klog ls /var/lib/kafka/data
  klog stat /var/lib/kafka/data orders-0 --config cleanup.policy=compact
  klog report /var/lib/kafka/data -o kafka.html
  klog verify /var/lib/kafka/data
  klog offsets /var/lib/kafka/data orders-0 --timestamp=1700000000000
  klog retain --config orders:retention.ms=1d --dry-run /var/lib/kafka/data

See also:
  Each command has its own page, such as klog-cat(1).
  The header klog.h is the library reference;
  `pkg-config --cflags --libs klog` prints the compiler flags.";

/// Inspect, verify, repair, copy and compact Kafka log directories.
///
/// klog works on the files directly, without a broker or a JVM. Read-only commands take no lock, so a broker may be
/// running on the directory. Commands that write require the broker to be stopped.
///
/// The directory may also be an application's store, with its queues, histories and tables. `status` shows what needs
/// attention there, and `jobs` lists stuck jobs with their errors, and retries or discards them. These, `append`, `config`,
/// `groups`, `delete-records` and `delete-topic` also work while it is open.
///
/// Results go to standard output. Progress, warnings and errors go to standard error.
#[derive(Debug, Parser)]
#[command(
    name = "klog",
    version,
    max_term_width = 100,
    after_long_help = MANUAL
)]
pub(crate) struct Args {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Runs `dump-log`, whose arguments follow the syntax of Kafka's tool and not that of clap.
pub(crate) fn dump_log(words: impl Iterator<Item = OsString>) -> ExitCode {
    dump_log::run(words, || print_help_of("dump-log"))
}

/// Prints the help of a subcommand.
fn print_help_of(name: &str) {
    let mut all = Args::command();
    all.build();
    if let Some(command) = all.find_subcommand_mut(name) {
        let _ = command.print_long_help();
    }
}
