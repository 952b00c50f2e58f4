//! What `klog backup` and `klog restore` share: the tar encoding, and the file that an archive is written to.

pub(crate) mod destination;
pub(crate) mod tar;

use std::io::Write;
use std::path::PathBuf;

use klog::Result;
use klog::unstable::Summary;

use crate::output::{output_error, terminal};
use crate::select;

/// The directories of a command line. As for other commands, each argument may be a list with commas.
pub(crate) fn split_all(typed: &[PathBuf]) -> Vec<PathBuf> {
    typed.iter().flat_map(|dir| select::split(dir)).collect()
}

pub(crate) fn print_summary(verb: &str, summary: &Summary) -> Result<()> {
    let Summary {
        dirs, logs, bytes, ..
    } = summary;
    let line = format!("{verb} directories={dirs} logs={logs} bytes={bytes}");
    writeln!(terminal::stdout(), "{line}").map_err(|e| output_error(&e))
}
