//! `klog du`: disk usage by topic, from file sizes alone.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use klog::error::Result;
use klog::format::names::{DirKind, classify_dir};
use klog::io::{EntryKind, FileSystem, RealFs};
use serde_json::json;

use crate::{Failure, output_error, progress, select, units};

pub(crate) const MANUAL: &str = "\
Examples:
  klog du /var/lib/kafka/data
  klog du /var/lib/kafka/data --json";

/// Deeper than any of Kafka's or klog's files. It also ends a loop of symbolic links.
const DEPTH_MAX: usize = 4;

/// The arguments of `klog du`.
#[derive(Debug, clap::Args)]
pub(crate) struct DuArgs {
    /// The log directory, or several separated by commas. If it is omitted, --properties supplies log.dirs.
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Take log.dirs and metadata.log.dir from a server.properties file.
    #[arg(long, value_name = "FILE")]
    properties: Vec<PathBuf>,
    /// Print one JSON object, with sizes in bytes.
    #[arg(long)]
    json: bool,
}

struct Row {
    name: String,
    kind: &'static str,
    logs: u64,
    bytes: u64,
}

pub(crate) fn du(args: &DuArgs) -> std::result::Result<ExitCode, Failure> {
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

/// The space that the files at or below `path` occupy. Holes, as in preallocated indexes, occupy none.
fn allocated(path: &Path, depth: usize) -> Result<u64> {
    let bytes = RealFs.stat(path).and_then(|stat| {
        if stat.kind != EntryKind::Dir || depth == 0 {
            return Ok(stat.allocated);
        }
        RealFs
            .list(path)?
            .iter()
            .map(|entry| allocated(&path.join(&entry.name), depth - 1))
            .sum()
    });
    // A running broker deletes files.
    bytes.or_else(|e| if e.is_not_found() { Ok(0) } else { Err(e) })
}

fn print(rows: &[Row], as_json: bool) -> std::io::Result<()> {
    let mut out = crate::terminal::stdout();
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

/// Names the stray logs, which use space but are never loaded.
pub(crate) fn mention_strays(dirs: &[PathBuf]) {
    for dir in dirs {
        for entry in RealFs.list(dir).unwrap_or_default() {
            if classify_dir(&entry.name) == DirKind::Stray {
                let path = dir.join(entry.name);
                let size = allocated(&path, DEPTH_MAX).map_or_else(|e| e.to_string(), units::bytes);
                eprintln!(
                    "klog: {} ({size}) is a stray log and was skipped: the broker set it aside because its metadata does not assign it here",
                    path.display()
                );
            }
        }
    }
}
