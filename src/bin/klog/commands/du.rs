//! `klog du`: disk usage by topic, from file sizes alone.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use klog::unstable::format::names::{DirKind, classify_dir};
use klog::unstable::io::EntryKind;
use klog::{FileSystem, RealFs, Result};
use serde_json::json;

use crate::output::{Exit, output_error, progress, units};
use crate::read::disk::{DEPTH_MAX, allocated};
use crate::select;
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog du /var/lib/kafka/data
  klog du /var/lib/kafka/data --json";

/// Rank topics by the disk space that they use (read-only).
///
/// Reads only file sizes. Stray, deleted and future logs and the metadata log have their own lines.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct DuArgs {
    /// The log directory, or several separated by commas. If it is omitted, --properties supplies log.dirs.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Take log.dirs and metadata.log.dir from a server.properties file.
    #[arg(long, value_name = "FILE")]
    properties: Vec<PathBuf>,
    /// Print one JSON object, with sizes in bytes.
    #[arg(long)]
    json: bool,
}

impl Verb for DuArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir])
    }

    fn run(&self) -> Exit {
        du(self)
    }
}

struct Row {
    name: String,
    kind: &'static str,
    logs: u64,
    bytes: u64,
}

fn du(args: &DuArgs) -> Exit {
    let selection = select::logs(select::with_metadata_dir(&args.dir, &args.properties)?, &[])?;
    let (rows, code) = progress::show("reading", || measure(&selection.dirs))?;
    print(&rows, args.json).map_err(|e| output_error(&e))?;
    Ok(code)
}

/// Returns the rows, largest first, and a failure status if an entry could not be read.
fn measure(dirs: &[PathBuf]) -> Result<(Vec<Row>, ExitCode)> {
    let (mut rows, mut code) = (BTreeMap::new(), ExitCode::SUCCESS);
    for dir in dirs {
        for entry in RealFs.list(dir)? {
            let name = entry.name.to_string_lossy().into_owned();
            let (name, kind) = match classify_dir(&entry.name) {
                _ if entry.kind != EntryKind::Dir => ("(files)".to_owned(), "other"),
                DirKind::Log(partition) => (partition.topic.to_string(), "topic"),
                DirKind::ClusterMetadata => (name, "metadata"),
                DirKind::Stray => (name, "stray"),
                DirKind::Delete => (name, "deleted"),
                DirKind::Future(_) => (name, "future"),
                _ => (name, "other"),
            };
            let row = rows.entry((name.clone(), kind)).or_insert(Row {
                name,
                kind,
                logs: 0,
                bytes: 0,
            });
            row.logs += u64::from(kind != "other");
            match allocated(&dir.join(entry.name), DEPTH_MAX) {
                Ok(bytes) => row.bytes += bytes,
                Err(e) => {
                    eprintln!("klog: not counted: {e}");
                    code = ExitCode::FAILURE;
                }
            }
        }
    }
    let mut rows: Vec<_> = rows.into_values().collect();
    rows.sort_by_key(|row| Reverse(row.bytes));
    Ok((rows, code))
}

fn print(rows: &[Row], as_json: bool) -> std::io::Result<()> {
    let mut out = crate::output::terminal::stdout();
    let total: u64 = rows.iter().map(|row| row.bytes).sum();
    if as_json {
        let entry = |row: &Row| json!({"name": row.name, "kind": row.kind, "logs": row.logs, "bytes": row.bytes});
        let entries: Vec<_> = rows.iter().map(entry).collect();
        return writeln!(out, "{}", json!({"bytes": total, "entries": entries}));
    }
    writeln!(out, "    SIZE    SHARE   LOGS  KIND      NAME")?;
    for Row {
        name,
        kind,
        logs,
        bytes,
    } in rows
    {
        let (size, share) = (units::bytes(*bytes), units::percent(*bytes, total));
        writeln!(out, "{size:>8}  {share:>7}  {logs:>5}  {kind:<8}  {name}")?;
    }
    let logs: u64 = rows.iter().map(|row| row.logs).sum();
    writeln!(out, "{:>8}  {logs:>14}  total", units::bytes(total))
}
