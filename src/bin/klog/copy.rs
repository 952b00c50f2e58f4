//! `klog copy`.

use std::io::Write;
use std::process::ExitCode;

use klog::inspect::copy::{OnConflict, copy_with};

use super::args::CopyArgs;
use super::{Failure, config_args, memory, output_error, progress, tell};

/// Copies logs and prints a line for each.
pub(crate) fn copy(args: &CopyArgs) -> std::result::Result<ExitCode, Failure> {
    let config = config_args::resolve(&args.config, None)?;
    let fs = memory::files();
    let on_conflict = if args.force {
        OnConflict::Overwrite
    } else {
        OnConflict::Refuse
    };
    let (done, findings) = progress::show("copying", || {
        copy_with(
            &fs,
            &args.source,
            &args.target,
            &args.partitions,
            &config,
            on_conflict,
        )
    })?;
    let mut out = crate::terminal::stdout();
    for copied in done {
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
    Ok(tell(&findings))
}
