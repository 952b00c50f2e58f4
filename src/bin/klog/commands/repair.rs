//! `klog repair`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use klog::unstable::repair::{self, Cost, Fate, Method, Plan};
use klog::unstable::{check_mounted, lost_logs};
use klog::{Clock, Error, FileSystem, RealFs, Resolved, Result, SystemClock, TopicPartition};

use crate::memory;
use crate::options::args::DirArgs;
use crate::options::config_args;
use crate::output::verdict::{code_of, write_flaws};
use crate::output::{Exit, Failure, output_error, progress};
use crate::select::{self, Name};
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
Examples:
  klog repair /var/lib/kafka/data
  klog repair /var/lib/kafka/data orders-0 --salvage
  klog repair /var/lib/kafka/data --apply --quarantine /var/tmp/cut";

/// Print a plan to repair corrupt logs and to accept lost records; --apply carries it out.
///
/// A log keeps every intact record and its log end offset, and its indexes are rebuilt. A replica or a broker's partition is truncated
/// at its first corrupt batch instead, because it can fetch the rest again. The plan shows how many records each choice loses. Removed
/// bytes are first saved in a quarantine directory outside DIR.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
pub(crate) struct RepairArgs {
    /// The directory and how it is read.
    #[command(flatten)]
    dir: DirArgs,
    /// Repair only this partition or topic. No file of another log changes.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    name: Option<Name>,
    /// Carry out the plan. The directory's broker or application must be stopped.
    #[arg(long)]
    apply: bool,
    /// Move removed data to this folder, outside DIR [default: DIR.quarantine-TIME]
    #[arg(long, value_name = "PATH")]
    quarantine: Option<PathBuf>,
    /// Drop only the corrupt batches and keep all others at their offsets, even in a replica or a broker's partition.
    #[arg(long)]
    salvage: bool,
    /// Truncate every log at its first corrupt batch, which loses the intact records after it and reuses their offsets.
    #[arg(long, conflicts_with = "salvage")]
    truncate: bool,
}

impl Verb for RepairArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir.dir])
    }

    fn run(&self) -> Exit {
        repair(self)
    }
}

/// Says what a repair would do, or does it.
fn repair(args: &RepairArgs) -> Exit {
    let dirs = logs_by_dir(args)?;
    let named = dirs.first().and_then(|(_, only)| only.first());
    let config = config_args::resolve(&args.dir.config, named)?;
    if dirs.len() > 1 && args.quarantine.is_some() {
        return Err(Failure::Usage(Error::invalid_argument(
            "--quarantine serves one log directory; omit it, or repair the directories one by one",
        )));
    }
    let mut code = ExitCode::SUCCESS;
    for (dir, only) in dirs {
        if repair_dir(args, &dir, &only, &config)? != ExitCode::SUCCESS {
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

/// The directories to repair, each with its named logs. Without a name, all directories with no logs named.
fn logs_by_dir(args: &RepairArgs) -> Result<Vec<(PathBuf, Vec<TopicPartition>)>> {
    let dirs = args.dir.dirs();
    let Some(name) = &args.name else {
        check_mounted(&RealFs, &dirs)?;
        return Ok(dirs.into_iter().map(|dir| (dir, Vec::new())).collect());
    };
    name.check_changeable()?;
    let selection = select::logs(dirs, std::slice::from_ref(name))?;
    let mut found = Vec::new();
    for dir in selection.dirs {
        let mut only = selection.only.clone();
        let lost = lost_logs(&RealFs, &args.dir.dirs(), &dir)?;
        only.retain(|log| select::exists(&dir.join(log.to_string())) || lost.contains(log));
        if !only.is_empty() {
            found.push((dir, only));
        }
    }
    if found.is_empty() {
        let text = format!("there is no log {}; `klog ls` lists the logs", name.text);
        return Err(Error::new(klog::ErrorKind::UnknownTopicOrPartition, text));
    }
    Ok(found)
}

fn repair_dir(
    args: &RepairArgs,
    dir: &Path,
    only: &[TopicPartition],
    config: &Arc<Resolved>,
) -> Result<ExitCode> {
    let fs = memory::files();
    let quarantine = match &args.quarantine {
        Some(path) => path.clone(),
        None => beside(&*fs, dir)?,
    };
    let mut out = crate::output::terminal::stdout();
    let method = if args.salvage {
        Method::Salvage
    } else if args.truncate {
        Method::Truncate
    } else {
        Method::ByLog
    };
    if !args.apply {
        let (plan, costs) =
            progress::show("planning", || repair::plan(&fs, dir, only, config, method))?;
        write_plan(&mut out, &plan, &costs, method).map_err(|e| output_error(&e))?;
        if plan.verdict.is_damaged() {
            let place = quarantine.display();
            eprintln!(
                "klog: nothing was changed; --apply carries out this plan and saves the old bytes in {place}"
            );
        }
        return Ok(ExitCode::SUCCESS);
    }
    crate::store::lock(&[dir.to_owned()])?;
    let (done, costs) = progress::show("repairing", || {
        repair::apply(&fs, dir, only, config, &quarantine, method)
    })?;
    write_plan(&mut out, &done.plan, &costs, method)
        .and_then(|()| match &done.quarantine {
            Some(path) => writeln!(out, "quarantine {}", path.display()),
            None => Ok(()),
        })
        .and_then(|()| write_flaws(&mut out, &done.left))
        .map_err(|e| output_error(&e))?;
    Ok(code_of(&done.left))
}

/// A folder beside a directory, named by the time.
fn beside(fs: &dyn FileSystem, dir: &Path) -> Result<PathBuf> {
    let dir = fs.canonicalize(dir)?;
    let name = dir.file_name().ok_or_else(|| {
        Error::invalid_argument(
            "the root directory has no place beside it: name one with --quarantine",
        )
    })?;
    let mut name = name.to_owned();
    name.push(format!(".quarantine-{}", SystemClock.now()));
    Ok(dir.with_file_name(name))
}

fn write_plan(
    out: &mut dyn Write,
    plan: &Plan,
    costs: &[Cost],
    method: Method,
) -> std::io::Result<()> {
    write_flaws(out, &plan.verdict)?;
    for change in &plan.changes {
        let path = change.path.display();
        let (before, after) = (change.bytes_before, change.bytes_after);
        match change.fate {
            Fate::Removed => writeln!(out, "remove {path} bytes={before}")?,
            Fate::Cut(from) => writeln!(out, "cut {path} from={from} bytes={}", before - from)?,
            Fate::Rewritten => writeln!(out, "rewrite {path} bytes={before} to={after}")?,
            Fate::Made => writeln!(out, "make {path} bytes={after}")?,
        }
    }
    for cost in costs {
        let Cost {
            partition,
            truncate_records,
            salvage_records,
            ..
        } = cost;
        writeln!(
            out,
            "cost {partition} truncate_records={truncate_records} salvage_records={salvage_records}"
        )?;
        if method != Method::Truncate {
            for note in &cost.notes {
                writeln!(out, "salvage {partition}: {note}")?;
            }
        }
    }
    let failures: Vec<_> = plan
        .findings
        .iter()
        .filter(|finding| finding.status.is_some())
        .cloned()
        .collect();
    crate::output::tell(&failures);
    if !plan.verdict.is_damaged() {
        writeln!(out, "nothing to repair")?;
    }
    Ok(())
}
