//! Parses the command line, taking an omitted DIR from the `log.dirs` of `--properties`.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::Parser;

use crate::commands::Args;
use crate::select;

pub(crate) fn parse() -> Result<Args, clap::Error> {
    let words: Vec<OsString> = std::env::args_os().collect();
    let typed = Args::try_parse_from(&words).map_err(|error| {
        // Only now is the help text worth building.
        crate::help::command()
            .try_get_matches_from(&words)
            .err()
            .unwrap_or(error)
    });
    let is_path = |dir: &&Path| select::exists(dir) || dir.to_string_lossy().contains(['/', ',']);
    match &typed {
        Ok(args) if args.command.verb().loads().dirs.iter().any(is_path) => typed,
        _ => with_log_dirs(words).map_or(typed, Ok),
    }
}

fn with_log_dirs(mut words: Vec<OsString>) -> Option<Args> {
    let file = |pair: &[OsString]| match pair {
        [option, file] if option == "--properties" => Some(PathBuf::from(file)),
        _ => pair[1]
            .to_str()?
            .strip_prefix("--properties=")
            .map(PathBuf::from),
    };
    let files: Vec<_> = words.windows(2).filter_map(file).collect();
    if files.is_empty() {
        return None;
    }
    let config =
        select::broker_config(&files).inspect_err(|e| eprintln!("klog: cannot read log.dirs: {e}"));
    let dirs: Vec<_> = config
        .ok()?
        .log_dirs?
        .into_iter()
        .map(PathBuf::into_os_string)
        .collect();
    words.insert(2, dirs.join(OsStr::new(",")));
    // With a source and a target it is unclear which was omitted.
    Args::try_parse_from(words)
        .ok()
        .filter(|args| args.command.verb().loads().dirs.len() == 1)
}
