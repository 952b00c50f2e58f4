//! `klog clean`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::ExitCode;

use klog::unstable::cleaner::filter::Fate;
use klog::unstable::cleaner::stats::Cleaned;
use klog::unstable::inspect::stat::explain_cleaning;
use klog::{CleanOptions, CleanedLog, Error, ErrorKind, Manager, Offset, Pass, Result, Roll};

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::values;
use crate::output::warnings::Topics;
use crate::output::{Exit, output_error};
use crate::plan::upkeep::{Invocation, NO_OPTIONS};
use crate::select::Name;
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog clean /var/lib/kafka/data users-0 --properties server.properties --dry-run
  klog clean /var/lib/kafka/data --config klog.unmanaged.topics=manage";

/// Compact the logs that have reached their minimum dirty ratio.
///
/// Prints one line per pass. A named partition or topic is compacted whatever its dirty ratio; its cleanup.policy must
/// include compact.
///
/// To apply each topic's own policy, pass the broker's --properties, or --config klog.unmanaged.topics=manage in an
/// application's directory. Overriding cleanup.policy removes records that the topic would keep.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct CleanArgs {
    /// Where and how.
    #[command(flatten)]
    dir: DirArgs,
    /// Compact only this partition, or each partition of this topic, in one pass.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    name: Option<Name>,
    /// Start the dirty section at this offset [default: the cleaner checkpoint].
    #[arg(
        long,
        value_name = "N",
        requires = "name",
        allow_negative_numbers = true
    )]
    first_dirty_offset: Option<i64>,
    /// Use this as the current time, e.g. 2026-01-31, +7d or ms since 1970 [default: the system clock].
    #[arg(long = "now-ms", value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    now_ms: Option<i64>,
    /// Use this much memory for the offset map, a little over 24 bytes per key [default: log.cleaner.dedupe.buffer.size
    /// / log.cleaner.threads].
    #[arg(long, value_name = "SIZE", value_parser = values::size::<u64>)]
    map_bytes: Option<u64>,
    /// Leave a log unchanged if it has a batch larger than this, stored or decompressed.
    #[arg(long, value_name = "SIZE", value_parser = values::size::<usize>, default_value_t = memory::BATCH_BYTES)]
    max_batch_bytes: usize,
    /// Roll first, so that the records of the active segment are compacted too.
    #[arg(long, requires = "name")]
    roll: bool,
    /// Only report what would be removed (read-only).
    #[arg(long)]
    dry_run: bool,
}

impl Verb for CleanArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        clean(&self.dir, self.name.as_ref(), self)
    }
}

/// Cleans the named logs, or all that are dirty enough, and prints a line for each pass.
fn clean(dir: &DirArgs, name: Option<&Name>, args: &CleanArgs) -> Exit {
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
    run.check_first(|manager, log| {
        let config = log.config();
        if run.has_options() && config.cleanup_policy.compact {
            return Ok(());
        }
        let dry = CleanOptions {
            pass: Some(Pass::DryRun),
            ..options
        };
        apply(&run, manager, &dry, &mut Vec::new()).map(drop)
    })?;
    let (done, told) = run.on_manager("cleaning", Topics::None, |manager, notes| {
        apply(&run, manager, &options, notes)
    })?;
    let mut out = crate::output::terminal::stdout();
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
