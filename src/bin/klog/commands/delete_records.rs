//! `klog delete-records`.

use std::ops::ControlFlow;
use std::sync::Arc;

use klog::store::{Position, Store};
use klog::unstable::admin;
use klog::{CursorOptions, Error, ErrorKind, Log, Offset, Result, TimestampMs};

use crate::memory;
use crate::options::args::{Place, TopicArgs, parse_place};
use crate::output::Exit;
use crate::plan::{carry_out, check_local, invocation, other_replicas};
use crate::read::scan::{Seen, offset_of, scan};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Output:
  delete-records TOPIC-PARTITION old_start=S start=S end=E segments=N bytes=B
  The last two count the segments that are removed from the disk.

Examples:
  klog delete-records /var/lib/kafka/data orders-0 --before 12
  klog delete-records /var/lib/kafka/data orders --before -7d --apply";

/// Print a plan to delete the records before an offset or time; --apply carries it out.
///
/// Raises the log start offset, as kafka-delete-records.sh does, and removes the segments below it. Deleted records in
/// the first remaining segment stay on the disk until that segment is removed.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct DeleteRecordsArgs {
    #[command(flatten)]
    log: TopicArgs,
    /// Delete the records before an offset, `end`, `-N` (N offsets before the end), a time (2026-01-31, -7d) or `@MS`. A
    /// time stands for the first record at or after it, so no newer record is deleted.
    #[arg(long, value_name = "PLACE", value_parser = parse_place, allow_hyphen_values = true)]
    before: Place,
    /// Carry out the plan. The directory's broker must be stopped; a store may stay open.
    #[arg(long)]
    apply: bool,
}

impl Verb for DeleteRecordsArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.log.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        delete_records(self)
    }
}

/// Raises the log start offsets, and removes the segments below them.
fn delete_records(args: &DeleteRecordsArgs) -> Exit {
    let mut run = invocation(&args.log, args.apply)?;
    let store_dir = run.through_store()?;
    if let Some(replicas) = other_replicas(&run, &run.scope) {
        eprintln!(
            "klog: warning: {replicas}; the records return if one of them leads, so run this on each"
        );
    }
    run.check_first(|_, log| {
        check_local(log)
            .and_then(|()| target_of(log, args.before))
            .map(drop)
    })?;
    carry_out(&run, |manager, notes| {
        let (mut targets, mut old_starts) = (Vec::new(), Vec::new());
        for log in run.logs(manager)? {
            check_local(&log)?;
            old_starts.push(log.start_offset());
            targets.push((Arc::clone(&log), target_of(&log, args.before)?));
        }
        if targets
            .iter()
            .any(|(log, _)| !log.config().cleanup_policy.delete)
        {
            notes.push("warning: cleanup.policy has no delete, so this may remove the only record of a key".to_owned());
        }
        if let Some(dir) = &store_dir {
            crate::store::change(dir, |store| delete_in(store, &targets))?;
        }
        let sizes: Vec<_> = targets.iter().map(|(log, _)| segment_sizes(log)).collect();
        let outcomes = manager.delete_records_of(&targets);
        let all = targets.iter().zip(outcomes).zip(old_starts).zip(sizes);
        let lines = all.map(|((((log, _), outcome), old_start), sizes)| {
            let line = outcome.and_then(|_| remove_segments(log, old_start, &sizes));
            line.map_err(|e| e.context(log.partition()))
        });
        Ok(lines.collect())
    })
}

fn delete_in(store: &Store, targets: &[(Arc<Log>, Offset)]) -> Result<()> {
    targets.iter().try_for_each(|(log, offset)| {
        let name = log.partition();
        let below = Position {
            partition: name.partition,
            offset: *offset,
        };
        admin::delete_records(&store.named(&name.topic), vec![below])
            .map(drop)
            .map_err(|e| e.context(name))
    })
}

fn target_of(log: &Arc<Log>, before: Place) -> Result<Offset> {
    let (mut target, end) = (offset_of(log, before)?, log.end_offset());
    if target > end {
        let text = format!(
            "offset {target} is beyond {}, which ends at {end}; `--before end` deletes all records",
            log.partition()
        );
        return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
    }
    if let Place::Time(ms) = before {
        // The lookup may have found a transaction marker, which has the broker's clock.
        let options = CursorOptions {
            batch_bytes_max: memory::BATCH_BYTES,
            ..CursorOptions::stored()
        };
        let (mut next, window) = (target, target..end);
        target = end;
        scan(log, options, window, |seen| {
            target = match seen {
                Seen::Record(record) if record.timestamp < TimestampMs(ms) => {
                    next = record.offset.next();
                    return ControlFlow::Continue(());
                }
                Seen::Record(record) => record.offset,
                Seen::CorruptUpTo(_) => next,
            };
            ControlFlow::Break(())
        })?;
    }
    Ok(target)
}

fn segment_sizes(log: &Log) -> Vec<(Offset, u64)> {
    let segments = log.segments();
    segments
        .iter()
        .map(|segment| (segment.base_offset(), segment.size_bytes()))
        .collect()
}

/// Removes the segments below the start offset, and returns the log's line. A full disk may have removed some already, so the
/// line counts those of `before` that are gone.
fn remove_segments(log: &Log, old_start: Offset, before: &[(Offset, u64)]) -> Result<String> {
    log.delete_below_start()?;
    log.remove_retired(TimestampMs(i64::MAX))?;
    let (start, end) = (log.start_offset(), log.end_offset());
    if start == end && log.size_bytes() > 0 {
        log.roll()?;
        log.delete_below_start()?;
    }
    let first = log.segments().first().map(|first| first.base_offset());
    let removed = before.iter().filter(|(base, _)| Some(*base) < first);
    Ok(format!(
        "delete-records {} old_start={old_start} start={start} end={end} segments={} bytes={}",
        log.partition(),
        removed.clone().count(),
        removed.map(|(_, bytes)| bytes).sum::<u64>()
    ))
}
