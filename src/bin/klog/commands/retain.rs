//! `klog retain`.

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

use klog::unstable::inspect::explain_retention;
use klog::{Manager, Pass, Result, Retained};

use crate::options::args::DirArgs;
use crate::options::values;
use crate::output::warnings::Topics;
use crate::output::{Exit, output_error};
use crate::plan::losses::noting_unread;
use crate::plan::upkeep::{Invocation, NO_OPTIONS};
use crate::select::Name;
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Output:
  retained TOPIC-PARTITION deleted=SEGMENTS start=S end=E

Examples:
  klog retain --config orders:retention.ms=86400000 --dry-run /var/lib/kafka/data
  klog retain --properties server.properties /var/lib/kafka/data";

/// Delete the segments that exceed a topic's retention limits.
///
/// With the broker's own server.properties and intact metadata, deletes what the broker would, also by its built-in
/// 7 days. Otherwise only stated limits apply, with --config on top of the topic's overrides. The properties of another
/// node are refused. Without --properties or --config nothing is deleted.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct RetainArgs {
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
}

impl Verb for RetainArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        retain(&self.dir, self.name.as_ref(), self.now_ms, self.dry_run)
    }
}

/// Deletes expired segments and prints a line for each log that was examined. Standard error gets the reasons.
fn retain(args: &DirArgs, name: Option<&Name>, now_ms: Option<i64>, dry_run: bool) -> Exit {
    let mut run = Invocation::new(args, name, now_ms, dry_run)?;
    Arc::make_mut(&mut run.config).broker.retains_as_broker = true;
    if let Some(named) = name.filter(|_| !run.has_options()) {
        eprintln!("klog: {}: {NO_OPTIONS}", named.text);
        return Ok(ExitCode::FAILURE);
    }
    let topics = run
        .selection
        .only
        .first()
        .cloned()
        .map_or(Topics::All, Topics::Of);
    let ((done, has_failed), loaded) = run.on_manager("deleting", topics, |manager, notes| {
        noting_unread(manager, &run.scope, notes, |notes| {
            apply(&run, manager, notes)
        })
    })?;
    let mut out = crate::output::terminal::stdout();
    for log in &done {
        writeln!(
            out,
            "retained {} deleted={} start={} end={}",
            log.partition, log.deleted.segments, log.log_start, log.log_end
        )
        .map_err(|e| output_error(&e))?;
    }
    Ok(if has_failed {
        ExitCode::FAILURE
    } else {
        loaded
    })
}

/// Returns what was deleted, and whether a log failed or the named one was refused.
fn apply(
    run: &Invocation<'_>,
    manager: &Manager,
    notes: &mut Vec<String>,
) -> Result<(Vec<Retained>, bool)> {
    let (mut due, mut done, mut has_failed) = (Vec::new(), Vec::new(), false);
    for log in run.logs(manager)? {
        let (partition, policy) = (log.partition(), log.config().cleanup_policy);
        if !manager.is_managed(&log) {
            notes.extend(run.left_alone(&log));
            has_failed |= run.name.is_some();
            continue;
        }
        // In a broker, the cleaner does the retention of compacted logs.
        if run.name.is_none()
            && policy.compact
            && !(policy.delete && run.config.broker.cleaner.enable)
        {
            notes.push(format!("{partition}: left alone: its topic is compacted"));
            continue;
        }
        match explain_retention(&log) {
            Ok(why) => due.push((log, why)),
            Err(e) => {
                notes.push(format!("{partition}: {}: {e}", e.kind()));
                has_failed = true;
            }
        }
    }
    let (logs, reasons): (Vec<_>, Vec<_>) = due.into_iter().unzip();
    let outcomes = manager.retain_logs(&logs, Pass::Apply)?;
    for ((log, why), outcome) in logs.iter().zip(reasons).zip(outcomes) {
        let partition = log.partition();
        match outcome {
            Ok(retained) => {
                notes.push(format!("{partition}: {why}"));
                done.push(retained);
            }
            Err(e) => {
                notes.push(format!("{partition}: {}: {e}", e.kind()));
                has_failed = true;
            }
        }
    }
    Ok((done, has_failed))
}
