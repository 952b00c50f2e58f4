//! `klog transactions`.

use std::io::Write;
use std::process::ExitCode;

use klog::unstable::inspect::{open_transactions, print_aborted, print_open, stable_line};
use klog::{Clock, SystemClock, TimestampMs, TopicPartition};

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::{config_args, values};
use crate::output::{Exit, output_error, tell};
use crate::read::transactions::ids_of;
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Output:
  open producer=P first=F ts=T age_ms=A [transactional_id=ID]

Examples:
  klog transactions /var/lib/kafka/data payments-0
  klog transactions /var/lib/kafka/data --hanging --older-than 15m";

/// Print the last stable offset and the aborted and open transactions (read-only).
///
/// The timestamp of an open transaction is that of its producer's last write. --hanging adds the transactional id if
/// DIR holds it, and prints the command that aborts the transaction to standard error.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct TransactionsArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    dir: DirArgs,
    /// Limit the command to this partition or topic. Unless one partition is named, each line starts with its partition.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    name: Option<Name>,
    /// Print only open transactions whose producer is idle.
    #[arg(long)]
    hanging: bool,
    /// Idle time after which an open transaction is reported as hanging, e.g. 90s or 2h [default: 15m].
    #[arg(long, value_name = "D", requires = "hanging", value_parser = values::duration)]
    older_than: Option<std::time::Duration>,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970 [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    now_ms: Option<i64>,
}

impl Verb for TransactionsArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).only(self.name.as_ref().map_or(&[], Name::as_partition))
    }

    fn run(&self) -> Exit {
        transactions(self)
    }
}

/// Older transactions hang, where nothing else is said: the default of `transaction.max.timeout.ms`.
const HANGING_MS: i64 = 15 * 60 * 1000;

/// Prints the transactions of one log, or of several with the log's name at the start of each line.
fn transactions(args: &TransactionsArgs) -> Exit {
    let selection = select::logs(args.dir.dirs(), args.name.as_slice())?;
    let is_single = args
        .name
        .as_ref()
        .is_some_and(|name| !name.is_topic(&selection));
    let config = config_args::resolve(&args.dir.config, selection.only.first())?;
    let now = args.now_ms.map_or_else(|| SystemClock.now(), TimestampMs);
    let older_ms = args.older_than.map_or(HANGING_MS, |age| {
        i64::try_from(age.as_millis()).unwrap_or(i64::MAX)
    });
    let mut out = std::io::BufWriter::new(crate::output::terminal::stdout());
    let mut print_line = |partition: &TopicPartition, line: &str| {
        let written = if is_single {
            writeln!(out, "{line}")
        } else {
            writeln!(out, "{partition} {line}")
        };
        written.map_err(|e| output_error(&e))
    };
    let mut hanging = Vec::new();
    let findings = selection.for_each(&memory::files(), &config, |log| {
        if args.hanging {
            let idle = open_transactions(log)
                .into_iter()
                .filter(|open| open.age_ms(now) >= older_ms);
            hanging.extend(idle.map(|open| (log.partition().clone(), open)));
            return Ok(());
        }
        let mut print = |text: &mut String| {
            std::mem::take(text)
                .lines()
                .try_for_each(|line| print_line(log.partition(), line))
        };
        print(&mut stable_line(log))?;
        print_aborted(log, &mut print)?;
        print_open(log, now, i64::MIN, &mut print)
    })?;
    let ids = ids_of(
        &selection.dirs,
        &config,
        &hanging.iter().map(|(_, open)| open.producer_id).collect(),
    )?;
    for (partition, open) in &hanging {
        let id = ids
            .get(&open.producer_id)
            .map(|id| format!(" transactional_id={}", id.escape_debug()));
        print_line(partition, &(open.line(now) + &id.unwrap_or_default()))?;
    }
    out.flush().map_err(|e| output_error(&e))?;
    if !hanging.is_empty() {
        eprintln!(
            "klog: if `kafka-transactions.sh find-hanging` confirms a transaction, abort it in the running cluster:"
        );
    }
    for (partition, open) in &hanging {
        // The line is pasted into a shell, and a directory can have any name.
        if klog::unstable::format::names::check_topic(&partition.topic).is_ok() {
            eprintln!(
                "  kafka-transactions.sh --bootstrap-server HOST:PORT abort --topic {} --partition {} --start-offset {}",
                partition.topic, partition.partition, open.first_offset
            );
        }
    }
    let told = tell(&findings);
    Ok(if is_single { ExitCode::SUCCESS } else { told })
}
