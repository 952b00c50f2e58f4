//! `klog copy`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use klog::config::Resolved;
use klog::error::{Error, ErrorKind, Result};
use klog::format::meta_properties;
use klog::inspect::Selection;
use klog::inspect::copy::{Copied, OnConflict, copy_with};
use klog::types::TopicPartition;

use super::args::CopyArgs;
use super::{Failure, config_args, memory, output_error, progress, select, tell};

/// Copies logs and prints a line for each.
pub(crate) fn copy(args: &CopyArgs) -> std::result::Result<ExitCode, Failure> {
    let config = config_args::resolve(&args.config, None)?;
    let fs = memory::files();
    let on_conflict = if args.force {
        OnConflict::Overwrite
    } else {
        OnConflict::Refuse
    };
    let selection = select::logs(select::split(&args.source), &args.names)?;
    let mut findings = Vec::new();
    for ((source, target), only) in plan(&selection, &select::split(&args.target), &config)? {
        let (done, found) = progress::show("copying", || {
            copy_with(&fs, source, target, &only, &config, on_conflict)
        })
        .inspect_err(|_| {
            tell(&findings);
        })?;
        findings.extend(found);
        print(&done)?;
    }
    Ok(tell(&findings))
}

/// The partitions to copy for each source and target. An empty list means the whole directory with its metadata.
type Plan<'a> = BTreeMap<(&'a PathBuf, &'a PathBuf), Vec<TopicPartition>>;

/// Pairs sources and targets in order, except that a partition stays in the target that already holds it.
fn plan<'a>(
    selection: &'a Selection,
    targets: &'a [PathBuf],
    config: &Resolved,
) -> Result<Plan<'a>> {
    let Selection {
        dirs: sources,
        only,
        ..
    } = selection;
    let (mut plan, mut seen) = (Plan::new(), BTreeSet::new());
    for (source, paired) in sources.iter().zip(targets.iter().cycle()) {
        let mut partitions = Vec::from_iter(select::partitions(std::slice::from_ref(source))?);
        partitions.retain(|partition| only.is_empty() || only.binary_search(partition).is_ok());
        select::check_not_elsewhere(targets, &partitions, config)?;
        let mut is_mirror = sources.len() <= targets.len();
        for partition in partitions {
            if !seen.insert(partition.clone()) {
                return Err(Error::invalid_argument(format!(
                    "two source directories hold {partition}; `klog verify` names them"
                )));
            }
            let target = select::holder(targets, &partition).unwrap_or(paired);
            is_mirror &= target == paired;
            plan.entry((source, target)).or_default().push(partition);
        }
        if only.is_empty() && is_mirror {
            plan.insert((source, paired), Vec::new());
        } else if only.is_empty() && select::exists(&source.join(meta_properties::FILE)) {
            eprintln!(
                "klog: warning: meta.properties and __cluster_metadata-0 of {} are not copied, because DST has another layout; a full backup needs one target for each source directory",
                source.display()
            );
        }
    }
    match only.iter().find(|partition| !seen.contains(partition)) {
        Some(missing) => Err(Error::new(
            ErrorKind::UnknownTopicOrPartition,
            format!("there is no log {missing}"),
        )),
        None => Ok(plan),
    }
}

fn print(done: &[Copied]) -> Result<()> {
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
    Ok(())
}
