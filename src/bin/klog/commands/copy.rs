//! `klog copy`.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use klog::unstable::backup::Backup;
use klog::{BackupOptions, Result};

use crate::memory;
use crate::options::args::ConfigArgs;
use crate::options::{config_args, values};
use crate::output::{Exit, output_error, progress, tell};
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog copy /var/lib/kafka/data /mnt/copy
  klog copy /var/lib/kafka/data /mnt/copy --prune
  klog copy /var/lib/kafka/data /mnt/copy orders-0 orders-1
  klog copy /fast/data /large/history --keep 90d --group history";

/// Copy a verified prefix of each log from SRC to DST. A broker may be running on SRC, but not on DST.
///
/// Run it again to update the backup. Without partition names, a broker's metadata is copied too. The exit status is 1 if the
/// source is corrupt, or if a log in DST would lose records that retention or compaction did not delete. An interrupted
/// update leaves a usable backup; an interrupted first copy is marked as incomplete until it is repeated. DST gets an
/// inventory of its files, which `verify` and a copy from DST check.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct CopyArgs {
    /// The directory to copy from, or several separated by commas.
    #[arg(value_name = "SRC")]
    source: PathBuf,
    /// The directory to copy to, or several; created if necessary.
    #[arg(value_name = "DST")]
    target: PathBuf,
    /// Copy only these partitions or topics.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    names: Vec<Name>,
    /// The configuration.
    #[command(flatten)]
    config: ConfigArgs,
    /// Overwrite a log in DST that is a different log, or that holds records which SRC lacks. Discard what consumers have committed in DST.
    #[arg(long)]
    force: bool,
    /// Remove the logs in DST that SRC does not have, if everything else succeeds.
    #[arg(long, conflicts_with = "names")]
    prune: bool,
    /// Exit with 0 even if a running broker had a transaction in progress, of which the copy may have only a part.
    #[arg(long)]
    allow_transactions: bool,
    /// Make DST a history, which keeps records for this long (such as 90d, or `forever`), whatever SRC deletes. DST stores the
    /// choice. Compacted logs still follow SRC.
    #[arg(long, value_name = "DURATION", value_parser = parse_keep, conflicts_with = "force")]
    keep: Option<Duration>,
    /// Commit what DST has for this consumer group in SRC. A topic that lists it in klog.retention.groups keeps the rest.
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
}

fn parse_keep(text: &str) -> std::result::Result<Duration, String> {
    match text {
        "forever" => Ok(Duration::MAX),
        // Taking months for minutes would delete the history.
        _ if text
            .trim()
            .strip_suffix('m')
            .is_some_and(|count| count.trim().parse::<f64>().is_ok()) =>
        {
            Err("the unit m is ambiguous; write min or months".to_owned())
        }
        _ => values::duration(text).map_err(|problem| format!("{problem}, or forever")),
    }
}

impl Verb for CopyArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.source, &self.target])
    }

    fn run(&self) -> Exit {
        copy(self)
    }
}

/// Copies logs and prints a line for each.
fn copy(args: &CopyArgs) -> Exit {
    let config = config_args::resolve(&args.config, None)?;
    let selection = select::logs(select::split(&args.source), &args.names)?;
    let targets = select::split(&args.target);
    let partitions = match &selection.only[..] {
        [] => Vec::from_iter(select::partitions(&selection.dirs)?),
        only => only.to_vec(),
    };
    select::check_not_elsewhere(&targets, &partitions, &config)?;
    let mut options = BackupOptions::default();
    (options.overwrite, options.prune) = (args.force, args.prune);
    options.allow_transactions = args.allow_transactions;
    options.keep = args.keep;
    crate::store::lock(&targets)?;
    let done = progress::show("copying", || {
        selection.copy_for_group(
            &memory::files(),
            &targets,
            &config,
            options,
            args.group.as_deref(),
        )
    })?;
    let printed = print(&done);
    let code = tell(&done.findings);
    if code == ExitCode::SUCCESS {
        printed?;
    }
    Ok(code)
}

fn print(done: &Backup) -> Result<()> {
    let mut out = crate::output::terminal::stdout();
    for copied in &done.copied {
        writeln!(
            out,
            "copied {} start={} end={} segments={} new_segments={} new_bytes={}",
            copied.partition,
            copied.start,
            copied.end,
            copied.segments,
            copied.segments_copied,
            copied.bytes_copied
        )
        .map_err(|e| output_error(&e))?;
    }
    for partition in &done.removed {
        writeln!(out, "removed {partition}").map_err(|e| output_error(&e))?;
    }
    Ok(())
}
