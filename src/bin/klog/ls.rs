//! `klog ls`.

use std::io::Write;
use std::process::ExitCode;

use klog::error::{Error, ErrorKind};
use klog::inspect::{LogLine, Selection};
use serde_json::json;

use super::args::DirArgs;
use super::select::{self, Name};
use super::{Failure, config_args, memory, output_error, progress, tell};

#[derive(Debug, clap::Args)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// List only this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Option<Name>,
    /// Print one JSON object per log.
    #[arg(long)]
    json: bool,
}

/// Prints a line for each log.
pub(crate) fn ls(args: &LsArgs) -> Result<ExitCode, Failure> {
    let dirs = args.dir.dirs();
    let selection = match &args.name {
        Some(name) => select::logs(dirs, std::slice::from_ref(name))?,
        None => Selection::new(dirs, Vec::new()),
    };
    let config = config_args::resolve(&args.dir.config, selection.only.first())?;
    if let [named] = &*selection.only
        && select::holder(&selection.dirs, named).is_none()
    {
        let text = format!("there is no log {named}");
        return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text).into());
    }
    let (lines, findings) =
        progress::show("reading", || selection.list(&memory::files(), &config))?;
    let mut out = crate::terminal::stdout();
    for line in lines {
        let text = if args.json {
            to_json(&line).to_string()
        } else {
            line.to_string()
        };
        writeln!(out, "{text}").map_err(|e| output_error(&e))?;
    }
    Ok(tell(&findings))
}

fn to_json(line: &LogLine) -> serde_json::Value {
    json!({
        "topic": &*line.partition.topic,
        "partition": line.partition.partition,
        "start": line.start.0,
        "end": line.end.0,
        "segments": line.segments,
        "bytes": line.bytes,
        "dir": line.dir.to_string_lossy(),
    })
}
