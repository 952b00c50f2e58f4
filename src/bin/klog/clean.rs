//! `klog clean`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::ExitCode;

use klog::cleaner::filter::Fate;
use klog::cleaner::stats::Cleaned;
use klog::error::{Error, ErrorKind, Result};
use klog::inspect::stat::explain_cleaning;
use klog::manager::{CleanOptions, CleanedLog, Manager, Pass, Roll};
use klog::types::Offset;

use super::args::{CleanArgs, DirArgs};
use super::select::Name;
use super::upkeep::{Invocation, NO_OPTIONS};
use super::warnings::Topics;
use super::{Failure, memory, output_error};

/// Cleans the named logs, or all that are dirty enough, and prints a line for each pass.
pub(crate) fn clean(
    dir: &DirArgs,
    name: Option<&Name>,
    args: &CleanArgs,
) -> std::result::Result<ExitCode, Failure> {
    let run = Invocation::new(dir, name, args.now_ms, args.dry_run)?;
    memory::allow_batches(args.max_batch_bytes);
    memory::allow_map(args.map_bytes, &run.config);
    let options = CleanOptions {
        map_bytes: args.map_bytes,
        held_bytes_max: Some(args.max_batch_bytes),
        first_dirty: args.first_dirty_offset.map(Offset),
        roll: if args.roll { Roll::First } else { Roll::Leave },
        pass: args.dry_run.then_some(Pass::DryRun),
        ..CleanOptions::default()
    };
    let (done, told) = run.on_manager("cleaning", Topics::None, |manager, notes| {
        apply(&run, manager, &options, notes)
    })?;
    let mut out = crate::terminal::stdout();
    let mut any_failed = false;
    for log in &done {
        let line = match &log.outcome {
            Ok(cleaned) => line_of(cleaned),
            Err(e) => {
                any_failed = true;
                eprintln!("klog: {}: {}: {e}", log.partition, e.kind());
                "cleaned error".to_owned()
            }
        };
        let written = match name {
            Some(name) if !name.is_topic(&run.selection) => writeln!(out, "{line}"),
            _ => writeln!(out, "{} {line}", log.partition),
        };
        written.map_err(|e| output_error(&e))?;
    }
    Ok(if any_failed { ExitCode::FAILURE } else { told })
}

/// The line of a pass (fixtures/README.md 3.2).
fn line_of(cleaned: &Cleaned) -> String {
    let stats = &cleaned.stats;
    format!(
        "cleaned end={} read={} written={} bytes_read={} bytes_written={} invalid={}",
        cleaned.end,
        stats.read_records,
        stats.kept_records(),
        stats.read_bytes,
        stats.written_bytes,
        stats.records(Fate::DropNoKey)
    )
}

fn apply(
    run: &Invocation<'_>,
    manager: &Manager,
    options: &CleanOptions<'_>,
    notes: &mut Vec<String>,
) -> Result<Vec<CleanedLog>> {
    let mut done = Vec::new();
    let logs = run.logs(manager)?;
    if let Some(name) = run.name {
        if logs.iter().any(|log| log.config().cleanup_policy.compact) && !run.has_options() {
            return Err(Error::new(
                ErrorKind::InvalidConfig,
                format!("{}: {NO_OPTIONS}", name.text),
            ));
        }
        done = manager.clean_logs(&logs, options)?;
    } else {
        let mut skipped = BTreeSet::new();
        while let Some(pass) = manager.clean_filthiest(options, &skipped)? {
            // A dry run leaves the log as dirty as it was.
            if run.dry_run {
                skipped.insert(pass.partition.clone());
            }
            done.push(pass);
        }
    }
    let succeeded: BTreeMap<_, _> = done
        .iter()
        .map(|pass| (&pass.partition, pass.outcome.is_ok()))
        .collect();
    for log in logs {
        let partition = log.partition();
        notes.extend(match (succeeded.get(partition), run.left_alone(&log)) {
            (Some(true), _) => log
                .config()
                .entry("cleanup.policy")
                .map(|rule| format!("{partition}: compaction under {rule}")),
            (Some(false), _) => None,
            (None, Some(note)) if run.name.is_none() => Some(note),
            (None, _) => {
                let why = explain_cleaning(manager, &log).unwrap_or_else(|e| e.to_string());
                Some(format!("{partition}: {why}"))
            }
        });
    }
    Ok(done)
}
