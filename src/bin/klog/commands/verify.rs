//! `klog verify`.

use std::io::Write;
use std::path::PathBuf;

use klog::RealFs;
use klog::unstable::inspect::verify::{Flaw, Verdict};
use serde_json::json;

use crate::output::verdict::{code_of, write_flaws};
use crate::output::{Exit, output_error, progress};
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Exit status:
  0  Nothing is damaged.
  1  Something is damaged, or could not be read.
  2  Invalid usage.

Examples:
  klog verify /var/lib/kafka/data
  klog verify /var/lib/kafka/data orders-0 --json";

/// Check every file for corruption. Read-only.
///
/// Each finding has a file, a position, a consequence and a remedy. A `damage` finding makes the exit status 1; a `note` does
/// not. In a broker's directory, the metadata log and entries that stop the broker are checked too.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct VerifyArgs {
    /// The log directory, or several separated by commas. If it is omitted, --properties supplies log.dirs.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Limit the command to this partition or topic.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    name: Option<Name>,
    /// Take log.dirs and metadata.log.dir from a server.properties file.
    #[arg(long, value_name = "FILE")]
    properties: Vec<PathBuf>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

impl Verb for VerifyArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir]).only(self.name.as_ref().map_or(&[], Name::as_partition))
    }

    fn run(&self) -> Exit {
        verify(self)
    }
}

/// Prints what is damaged.
fn verify(args: &VerifyArgs) -> Exit {
    let selection = select::logs(
        select::with_metadata_dir(&args.dir, &args.properties)?,
        args.name.as_slice(),
    )?;
    let verdict = progress::show("verifying", || selection.verify(&RealFs))?;
    if args.name.is_none() {
        crate::read::disk::mention_strays(&selection.dirs);
    }
    let mut out = std::io::BufWriter::new(crate::output::terminal::stdout());
    let looked = verdict.looked;
    let written = if args.json {
        let text = json!({
            "damaged": verdict.is_damaged(),
            "flaws": verdict.flaws.iter().map(to_json).collect::<Vec<_>>(),
            "unlisted": verdict.unlisted,
            "looked_at": {
                "logs": looked.logs,
                "segments": looked.segments,
                "batches": looked.batches,
                "records": looked.records,
                "bytes": looked.bytes,
            },
        });
        writeln!(out, "{text}")
    } else {
        write_flaws(&mut out, &verdict).and_then(|()| {
            writeln!(
                out,
                "verified logs={} segments={} batches={} records={} bytes={} damages={} notes={}",
                looked.logs,
                looked.segments,
                looked.batches,
                looked.records,
                looked.bytes,
                count(&verdict, "damage"),
                count(&verdict, "note"),
            )
        })
    };
    written
        .and_then(|()| out.flush())
        .map_err(|e| output_error(&e))?;
    Ok(code_of(&verdict))
}

fn count(verdict: &Verdict, severity: &str) -> u64 {
    let listed = verdict
        .flaws
        .iter()
        .filter(|flaw| flaw.severity.name() == severity);
    let unlisted = if severity == "damage" {
        verdict.unlisted
    } else {
        0
    };
    listed.count() as u64 + unlisted
}

fn to_json(flaw: &Flaw) -> serde_json::Value {
    json!({
        "severity": flaw.severity.name(),
        "log": flaw.partition.as_ref().map(ToString::to_string),
        "file": flaw.path.to_string_lossy(),
        "position": flaw.position,
        "what": flaw.what,
        "cost": flaw.cost,
        "mend": flaw.mend,
    })
}
