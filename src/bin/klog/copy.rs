//! `klog copy`.

use std::io::Write;
use std::process::ExitCode;

use klog::backup::{Backup, BackupOptions};
use klog::error::Result;

use super::args::CopyArgs;
use super::{Failure, config_args, memory, output_error, progress, select, tell};

/// Copies logs and prints a line for each.
pub(crate) fn copy(args: &CopyArgs) -> std::result::Result<ExitCode, Failure> {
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
    let done = progress::show("copying", || {
        selection.copy(&memory::files(), &targets, &config, options)
    })?;
    let printed = print(&done);
    let code = tell(&done.findings);
    if code == ExitCode::SUCCESS {
        printed?;
    }
    Ok(code)
}

fn print(done: &Backup) -> Result<()> {
    let mut out = crate::terminal::stdout();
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
