//! `klog retain`.

use std::io::Write;
use std::process::ExitCode;

use klog::error::Result;
use klog::inspect::explain_retention;
use klog::manager::{Manager, Pass, Retained};

use super::args::DirArgs;
use super::select::Name;
use super::upkeep::{Invocation, NO_OPTIONS};
use super::warnings::Topics;
use super::{Failure, output_error};

/// Deletes expired segments and prints a line for each log that was examined. Standard error gets the reasons.
pub(crate) fn retain(
    args: &DirArgs,
    name: Option<&Name>,
    now_ms: Option<i64>,
    dry_run: bool,
) -> std::result::Result<ExitCode, Failure> {
    let run = Invocation::new(args, name, now_ms, dry_run)?;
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
        apply(&run, manager, notes)
    })?;
    let mut out = crate::terminal::stdout();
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
