//! `klog transactions`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use klog::config::Resolved;
use klog::error::Result;
use klog::inspect::{
    Selection, open_transactions, print_aborted, print_open, stable_line, transactional_ids,
};
use klog::io::{Clock, SystemClock};
use klog::types::{ProducerId, TimestampMs, TopicPartition};

use super::args::TransactionsArgs;
use super::{Failure, config_args, memory, output_error, select, tell};

/// Older transactions hang, where nothing else is said: the default of `transaction.max.timeout.ms`.
const HANGING_MS: i64 = 15 * 60 * 1000;

/// Prints the transactions of one log, or of several with the log's name at the start of each line.
pub(crate) fn transactions(args: &TransactionsArgs) -> std::result::Result<ExitCode, Failure> {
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
    let mut out = std::io::BufWriter::new(crate::terminal::stdout());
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
        if klog::format::names::check_topic(&partition.topic).is_ok() {
            eprintln!(
                "  kafka-transactions.sh --bootstrap-server HOST:PORT abort --topic {} --partition {} --start-offset {}",
                partition.topic, partition.partition, open.first_offset
            );
        }
    }
    let told = tell(&findings);
    Ok(if is_single { ExitCode::SUCCESS } else { told })
}

/// The transactional ids that this broker's partitions of `__transaction_state` hold for the producers.
pub(crate) fn ids_of(
    dirs: &[PathBuf],
    config: &Resolved,
    producers: &BTreeSet<ProducerId>,
) -> Result<BTreeMap<ProducerId, String>> {
    let mut ids = BTreeMap::new();
    let is_state = |partition: &TopicPartition| &*partition.topic == "__transaction_state";
    let state: Vec<_> = select::partitions(dirs)?
        .into_iter()
        .filter(is_state)
        .collect();
    if producers.is_empty() || state.is_empty() {
        return Ok(ids);
    }
    memory::allow_logs(dirs, &state);
    for log in Selection::new(dirs.to_vec(), state)
        .open(&memory::files(), config)?
        .logs()
    {
        match transactional_ids(&log, producers) {
            Ok(found) => ids.extend(found),
            Err(e) => eprintln!(
                "klog: warning: cannot read transactional ids from {}: {e}",
                log.partition()
            ),
        }
    }
    Ok(ids)
}
