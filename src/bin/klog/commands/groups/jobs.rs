//! `klog groups --jobs` and `--requeue`, for the groups of a store.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use klog::store::GroupStatus;
use klog::unstable::log::escape;
use klog::{Error, Patience, Result};

use super::{GroupsArgs, write_columns};
use crate::output::{Exit, Failure, output_error, terminal};
use crate::plan::ONLY_A_PLAN;
use crate::store;

/// A topic and one of its groups.
type Row = (String, GroupStatus);

/// The selected groups, in all topics if none is named. Reports the topics that cannot be read.
fn select(dir: &Path, group: Option<&str>, topics: &[&str]) -> Result<(Vec<Row>, ExitCode)> {
    let (mut rows, mut code) = (Vec::new(), ExitCode::SUCCESS);
    let all = store::status(dir)?.topics.into_iter();
    for topic in all.filter(|topic| topics.is_empty() || topics.contains(&&*topic.name)) {
        if let Some(error) = &topic.error {
            eprintln!("klog: {}: {error}", topic.name);
            code = ExitCode::FAILURE;
        }
        let groups = topic
            .groups
            .into_iter()
            .filter(|found| group.is_none_or(|name| found.name == name));
        rows.extend(groups.map(|found| (topic.name.clone(), found)));
    }
    let unmatched = topics
        .iter()
        .find(|name| rows.iter().all(|(topic, _)| topic != *name));
    if unmatched.is_some() || group.is_some() && rows.is_empty() {
        return Err(Error::invalid_argument(format!(
            "{} has no such group; `klog groups --jobs` lists the groups and their topics",
            unmatched.unwrap_or(&"the store")
        )));
    }
    rows.sort_by(|a, b| a.1.name.cmp(&b.1.name));
    Ok((rows, code))
}

pub(super) fn print(args: &GroupsArgs) -> Exit {
    let (rows, code) = select(
        store::required(&args.dir.dirs(), "--jobs")?,
        args.group.as_deref(),
        &[],
    )?;
    let mut out = terminal::stdout();
    let written = if args.json {
        rows.iter().try_for_each(|(topic, group)| {
            let mut row = store::jobs_json(group);
            (row["group"], row["topic"]) = (group.name.as_str().into(), topic.as_str().into());
            writeln!(out, "{row}")
        })
    } else {
        let cells = |(topic, group): &Row| {
            let [waiting, running, delayed, dead] =
                [group.waiting, group.running, group.delayed, group.dead].map(|n| n.to_string());
            [
                escape(&group.name),
                escape(topic),
                waiting,
                running,
                delayed,
                dead,
            ]
        };
        write_columns(
            &mut out,
            ["GROUP", "TOPIC", "WAITING", "RUNNING", "DELAYED", "DEAD"],
            &rows.iter().map(cells),
        )
    };
    written.map_err(|e| output_error(&e))?;
    Ok(code)
}

pub(super) fn requeue(args: &GroupsArgs, topics: &[(String, Vec<i32>)], apply: bool) -> Exit {
    if topics.iter().any(|(_, partitions)| !partitions.is_empty()) {
        let text = "--requeue puts back the dead letters of a whole topic; omit the partitions";
        return Err(Failure::Usage(Error::invalid_argument(text)));
    }
    let (dirs, topics) = (args.dir.dirs(), topics.iter().map(|(name, _)| &**name));
    let dir = store::required(&dirs, "--requeue")?;
    let (rows, code) = select(dir, args.group.as_deref(), &topics.collect::<Vec<_>>())?;
    let print_each = |count: &dyn Fn(&Row) -> Result<u64>| {
        rows.iter().try_for_each(|row| {
            let line = format!(
                "requeue {} group={} records={}",
                row.0,
                escape(&row.1.name),
                count(row)?
            );
            writeln!(terminal::stdout(), "{line}").map_err(|e| output_error(&e))
        })
    };
    if apply {
        store::change(dir, |store| {
            print_each(&|(topic, group)| {
                store.named(topic).requeue(&group.name, &Patience::ENDLESS)
            })
        })?;
    } else {
        print_each(&|(_, group)| Ok(group.dead))?;
        eprintln!("klog: {ONLY_A_PLAN}");
    }
    Ok(code)
}
