//! `klog truncate`.

use std::sync::Arc;

use klog::unstable::inspect::open_transactions;
use klog::{Clock, Error, ErrorKind, Log, Manager, Offset, Result, SystemClock};

use crate::options::args::TopicArgs;
use crate::output::{Exit, Failure};
use crate::plan::{carry_out, check_local, invocation, other_replicas};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Output:
  truncate TOPIC-PARTITION start=S old_end=E end=E bytes=B

Examples:
  klog truncate /var/lib/kafka/data orders-0 --at 12
  klog truncate /var/lib/kafka/data orders-0 --at 12 --apply";

/// Print a plan to delete the end of a partition; --apply carries it out.
///
/// New records reuse the deleted offsets. Committed offsets beyond the new end are lowered, except in a cluster of
/// several brokers.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct TruncateArgs {
    #[command(flatten)]
    log: TopicArgs,
    /// Delete the records from this offset on. Except in a replica, it must be the start of a batch.
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    at: i64,
    /// Truncate even if other brokers hold replicas, or if a transaction loses its marker.
    #[arg(long)]
    force: bool,
    /// Carry out the plan. The directory's broker must be stopped.
    #[arg(long)]
    apply: bool,
}

impl Verb for TruncateArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        truncate(self)
    }
}

/// What a truncation leads to.
struct Effects {
    end: Offset,
    notes: Vec<String>,
    /// The reasons to refuse it.
    dangers: Vec<String>,
}

/// Removes the end of one log.
fn truncate(args: &TruncateArgs) -> Exit {
    let run = invocation(&args.log, args.apply)?;
    let [partition] = &*run.selection.only else {
        return Err(Failure::Usage(Error::invalid_argument(format!(
            "an offset belongs to one partition; name one, such as {}-0",
            args.log.name.text
        ))));
    };
    let preview = |manager: &Manager| effects(manager, &manager.log(partition)?, Offset(args.at));
    let (mut effects, _) = run.preview(SystemClock.now(), preview)?;
    effects.dangers.extend(other_replicas(&run, &run.scope).map(|replicas| {
        format!("{replicas}, and they diverge unless all are truncated alike while the cluster is stopped")
    }));
    if !args.force && !effects.dangers.is_empty() {
        let text = format!(
            "{}; --force truncates regardless",
            effects.dangers.join("; ")
        );
        return Err(Error::invalid_argument(text).into());
    }
    carry_out(&run, |manager, notes| {
        notes.extend(
            effects
                .dangers
                .iter()
                .map(|danger| format!("warning: {danger}")),
        );
        notes.extend(effects.notes);
        let log = manager.log(partition)?;
        let (old_end, old_bytes) = (log.end_offset(), log.size_bytes());
        // At a batch boundary, so that the committed offsets are lowered to the new end.
        manager.truncate_to(&log, effects.end)?;
        Ok(vec![Ok(format!(
            "truncate {partition} start={} old_end={old_end} end={} bytes={}",
            log.start_offset(),
            log.end_offset(),
            old_bytes.saturating_sub(log.size_bytes())
        ))])
    })
}

/// Truncates the log of a preview, and reports the effects.
fn effects(manager: &Manager, log: &Arc<Log>, at: Offset) -> Result<Effects> {
    check_local(log)?;
    let (partition, start, end) = (log.partition(), log.start_offset(), log.end_offset());
    if !(start..=end).contains(&at) {
        let text = format!(
            "offset {at} is outside {partition}, which starts at {start} and ends at {end}"
        );
        return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
    }
    let (open_before, positions) = (open_transactions(log), manager.group_offsets(None));
    manager.truncate_to(log, at)?;
    // The log continues at `at` in memory, but the next load finds its end after the last remaining batch.
    let stored_end = match log.segments().last().filter(|_| at < end) {
        Some(active) => active.read_next_offset()?,
        None => at,
    };
    let (end, mut notes) = (stored_end.min(at), Vec::new());
    if end < at {
        notes.push(format!(
            "{partition}: no batch ends just before offset {at}, so the log ends at {end}"
        ));
    }
    // The plan warns if the offsets cannot be read.
    let beyond = positions
        .iter()
        .flatten()
        .filter(|row| row.partition == *partition && row.offset > end);
    notes.extend(beyond.map(|row| {
        format!(
            "{partition}: group {} has already read up to offset {}",
            row.group, row.offset
        )
    }));
    let reopened = open_transactions(log).into_iter().filter(|open| {
        !open_before
            .iter()
            .any(|old| old.first_offset == open.first_offset)
    });
    let dangers = reopened.min().map(|open| {
        format!(
            "the transaction of producer {} loses its marker and then blocks read_committed consumers, unless the log is \
             truncated at offset {}",
            open.producer_id, open.first_offset
        )
    });
    Ok(Effects {
        end,
        notes,
        dangers: dangers.into_iter().collect(),
    })
}
