//! `klog ls`.

use std::io::Write;

use klog::unstable::inspect::{LogLine, Selection};
use klog::{Error, ErrorKind};
use serde_json::json;

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::config_args;
use crate::output::{Exit, output_error, progress, tell};
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Output:
  TOPIC-PARTITION start=S end=E segments=N bytes=B dir=PATH

Examples:
  klog ls /var/lib/kafka/data
  klog ls /var/lib/kafka/data orders --json";

/// List the logs with their offsets and sizes (read-only).
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// List only this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    name: Option<Name>,
    /// Print one JSON object per log.
    #[arg(long)]
    json: bool,
}

impl Verb for LsArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir]).only(self.name.as_ref().map_or(&[], Name::as_partition))
    }

    fn run(&self) -> Exit {
        ls(self)
    }
}

/// Prints a line for each log.
fn ls(args: &LsArgs) -> Exit {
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
    let mut out = crate::output::terminal::stdout();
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
