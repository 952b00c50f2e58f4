//! `klog verify` and `klog repair`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use klog::config::Resolved;
use klog::error::{Error, Result};
use klog::inspect::verify::{Flaw, Verdict};
use klog::io::{Clock, FileSystem, RealFs, SystemClock};
use klog::repair::{self, Cost, Fate, Method, Plan};
use klog::types::TopicPartition;
use serde_json::json;

use super::args::{RepairArgs, VerifyArgs};
use super::{Failure, config_args, memory, output_error, progress, select};

/// Prints what is damaged.
pub(crate) fn verify(args: &VerifyArgs) -> std::result::Result<ExitCode, Failure> {
    let selection = select::logs(
        select::with_metadata_dir(&args.dir, &args.properties)?,
        args.name.as_slice(),
    )?;
    let verdict = progress::show("verifying", || selection.verify(&RealFs))?;
    if args.name.is_none() {
        crate::du::mention_strays(&selection.dirs);
    }
    let mut out = std::io::BufWriter::new(crate::terminal::stdout());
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

fn code_of(verdict: &Verdict) -> ExitCode {
    if verdict.is_damaged() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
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

fn write_flaws(out: &mut dyn Write, verdict: &Verdict) -> std::io::Result<()> {
    for flaw in &verdict.flaws {
        writeln!(out, "{flaw}")?;
    }
    if verdict.unlisted > 0 {
        writeln!(out, "and {} damages more", verdict.unlisted)?;
    }
    Ok(())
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

/// Says what a repair would do, or does it.
pub(crate) fn repair(args: &RepairArgs) -> std::result::Result<ExitCode, Failure> {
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
        return Ok(dirs.into_iter().map(|dir| (dir, Vec::new())).collect());
    };
    name.check_changeable()?;
    let selection = select::logs(dirs, std::slice::from_ref(name))?;
    let mut found = Vec::new();
    for dir in selection.dirs {
        let mut only = selection.only.clone();
        only.retain(|partition| select::exists(&dir.join(partition.to_string())));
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
    let mut out = crate::terminal::stdout();
    let method = if args.salvage {
        Method::Salvage
    } else {
        Method::Truncate
    };
    if !args.apply {
        let (plan, costs) = progress::show("planning", || {
            repair::plan_logs(&fs, dir, only, config, method)
        })?;
        write_plan(&mut out, &plan, &costs, method).map_err(|e| output_error(&e))?;
        if plan.verdict.is_damaged() {
            let place = quarantine.display();
            eprintln!(
                "klog: nothing was changed; --apply carries out this plan and saves the old bytes in {place}"
            );
        }
        return Ok(ExitCode::SUCCESS);
    }
    let (done, costs) = progress::show("repairing", || {
        repair::apply_logs(&fs, dir, only, config, &quarantine, method)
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
        for note in cost.notes.iter().filter(|_| method == Method::Salvage) {
            writeln!(out, "salvage {partition}: {note}")?;
        }
    }
    let failures: Vec<_> = plan
        .findings
        .iter()
        .filter(|finding| finding.status.is_some())
        .cloned()
        .collect();
    super::tell(&failures);
    if !plan.verdict.is_damaged() {
        writeln!(out, "nothing to repair")?;
    }
    Ok(())
}
