//! `klog groups --reset-offsets` and `--delete-offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use klog::unstable::inspect::holding_groups;
use klog::unstable::log::escape;
use klog::unstable::{backlog_start, has_dead_letters_of};
use klog::{Error, ErrorKind, FindingKind, Manager, Result, TopicPartition};

use super::scenario::Scenario;
use super::store::{Route, Step, place, store};
use super::{GroupsArgs, csv, in_store};
use crate::memory;
use crate::output::warnings::{Topics, Warnings};
use crate::output::{Exit, Failure, output_error, tell, terminal};
use crate::plan::ONLY_A_PLAN;
use crate::plan::losses::keeps_everything;
use crate::plan::upkeep::Invocation;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Changing offsets")]
#[command(group = clap::ArgGroup::new("action").conflicts_with("json"))]
#[allow(clippy::struct_excessive_bools, reason = "each is an option")]
pub(super) struct ChangeArgs {
    /// Print a plan to reset committed offsets. An offset outside the log becomes its start or end.
    #[arg(long, group = "action", requires = "scenario")]
    reset_offsets: bool,
    /// Print a plan to delete committed offsets.
    #[arg(long, group = "action")]
    delete_offsets: bool,
    /// Print a plan to put the dead letters of a store's group back for its workers.
    #[arg(long, group = "action", conflicts_with_all = ["scenario", "export"])]
    requeue: bool,
    /// Change every group that has a committed offset.
    #[arg(long, requires = "action", conflicts_with = "group")]
    all_groups: bool,
    /// Change the offsets in this topic, or in some of its partitions, e.g. orders:0,2. May be repeated.
    #[arg(long = "topic", value_name = "TOPIC[:N,...]", requires = "action", value_parser = parse_topic)]
    topics: Vec<(String, Vec<i32>)>,
    /// Change the offsets in every partition in which the group has one.
    #[arg(long, requires = "action", conflicts_with = "topics")]
    all_topics: bool,
    /// Print the new offsets as CSV, for --from-file.
    #[arg(long, requires = "reset_offsets")]
    export: bool,
    /// Carry out the plan. The group's consumers, and the directory's broker, must be stopped; a store may stay open.
    #[arg(long, alias = "execute", requires = "action")]
    apply: bool,
    /// Only print the plan, which is the default.
    #[arg(long, requires = "action", conflicts_with = "apply")]
    dry_run: bool,
    #[command(flatten)]
    scenario: Scenario,
}

impl ChangeArgs {
    pub(super) fn is_requested(&self) -> bool {
        self.reset_offsets || self.delete_offsets || self.requeue
    }
}

fn parse_topic(text: &str) -> std::result::Result<(String, Vec<i32>), String> {
    let Some((topic, numbers)) = text.split_once(':') else {
        return Ok((text.to_owned(), Vec::new()));
    };
    let numbers = numbers
        .split(',')
        .map(str::parse)
        .collect::<std::result::Result<_, _>>();
    let numbers =
        numbers.map_err(|e| format!("{e}; expected partition numbers, as in orders:0,2"))?;
    Ok((topic.to_owned(), numbers))
}

/// Prints a line for each offset, and stores the changes with `--apply`. If one offset cannot be planned, none is changed.
pub(super) fn change(args: &GroupsArgs) -> Exit {
    let (change, group) = (&args.change, args.group.as_deref());
    let file = change.scenario.from_file.as_deref();
    let usage = |text| Err(Failure::Usage(Error::invalid_argument(text)));
    if group.is_none() && !change.all_groups {
        return usage("name the group with --group, or pass --all-groups");
    }
    if change.topics.is_empty() && !change.all_topics && file.is_none() {
        return usage("name the topics with --topic, or pass --all-topics");
    }
    if change.requeue {
        return super::jobs::requeue(args, &change.topics, change.apply);
    }
    let run = Invocation::without_repairs(&args.dir, Vec::new(), change.dry_run || !change.apply)?;
    let route = Route::of(&run.selection.dirs, change.apply)?;
    let work = |manager: &Manager, notes: &mut Vec<String>| {
        let steps = plan(manager, args, route == Route::Store, notes)?;
        if steps.is_empty() {
            return Err(Error::invalid_argument(
                "no offset matches these options; `klog groups` lists the committed offsets",
            ));
        }
        match route.check(&steps) {
            Err(e) if run.dry_run => notes.push(format!("warning: --apply would fail: {e}")),
            checked => checked?,
        }
        if route == Route::Store {
            let dir = &run.selection.dirs[0];
            let aim = change.scenario.aim();
            notes.extend(in_store::consequences(manager, dir, &steps, aim)?);
            if change.apply {
                crate::store::change(dir, |store| in_store::apply(manager, store, &steps, aim))?;
            }
        } else if change.apply || route == Route::Owner {
            // The owner's preview keeps the commits in memory, and shows whether they are possible.
            store(manager, &steps, route)?;
        }
        Ok(steps
            .iter()
            .map(|step| step.line(change) + "\n")
            .collect::<String>())
    };
    let (lines, code) = match route {
        Route::Owner => run.on_manager("changing", Topics::None, work)?,
        _ => as_consumer(&run, work)?,
    };
    // A file needs the exact names.
    if change.export && !std::io::stdout().is_terminal() {
        terminal::raw_stdout().write_all(lines.as_bytes())
    } else {
        terminal::stdout().write_all(lines.as_bytes())
    }
    .map_err(|e| output_error(&e))?;
    if run.dry_run {
        eprintln!("klog: {ONLY_A_PLAN}");
    }
    Ok(code)
}

/// As [`Invocation::on_manager`], without owning the directories.
fn as_consumer(
    run: &Invocation<'_>,
    work: impl FnOnce(&Manager, &mut Vec<String>) -> Result<String>,
) -> Result<(String, ExitCode)> {
    let manager = run.selection.open_consumer(&memory::files(), &run.config)?;
    let _warnings = Warnings::of(&manager, Topics::None)?;
    let mut notes = Vec::new();
    let lines = work(&manager, &mut notes)?;
    for note in notes {
        eprintln!("klog: {note}");
    }
    let mut failures = manager.report().to_vec();
    failures.retain(|finding| finding.kind == FindingKind::Failed);
    Ok((lines, tell(&failures)))
}

fn plan(
    manager: &Manager,
    args: &GroupsArgs,
    is_store: bool,
    notes: &mut Vec<String>,
) -> Result<Vec<Step>> {
    let change = &args.change;
    let rows = manager.group_offsets(args.group.as_deref())?.into_iter();
    let committed: BTreeMap<_, _> = rows
        .map(|row| ((row.group, row.partition), row.offset))
        .collect();
    let known: BTreeSet<_> = committed.keys().map(|(group, _)| &**group).collect();
    let chosen = match &change.scenario.from_file {
        Some(path) => {
            // The rows of other groups are skipped, whatever their names are.
            let only = args.group.as_deref();
            let listed = csv::read(path, only, |group| only.is_some() || known.contains(group))?;
            let groups: BTreeSet<_> = listed.keys().map(|(group, _)| &**group).collect();
            notes.extend(groups.difference(&known).map(|group| {
                format!(
                    "group {} is new: it has no committed offset yet",
                    escape(group)
                )
            }));
            listed
        }
        None if change.all_topics => committed.keys().map(|key| (key.clone(), None)).collect(),
        None => {
            let known = committed.keys().map(|(group, _)| group);
            let groups: BTreeSet<_> = known.chain(&args.group).collect();
            let partitions = named_partitions(manager, &change.topics)?;
            let of = |group: &String| {
                let keys = partitions
                    .iter()
                    .map(|partition| (group.clone(), partition.clone()));
                keys.map(|key| (key, None)).collect::<Vec<_>>()
            };
            groups.into_iter().flat_map(of).collect()
        }
    };
    let mut steps = Vec::new();
    for (key, listed) in chosen {
        let mut old = committed.get(&key).copied();
        let (group, partition) = key;
        let at = |e: Error| e.context(place(&group, &partition));
        let log = match manager.log(&partition) {
            Err(e) if change.all_topics && e.kind() == ErrorKind::UnknownTopicOrPartition => {
                notes.push(format!("warning: skipped {}", at(e)));
                continue;
            }
            log => log.map_err(at)?,
        };
        if has_dead_letters_of(&log, &group) {
            if change.all_topics {
                continue;
            }
            let text = "these are its dead letters; put them back with --requeue, or drop them with `klog delete-topic`";
            return Err(at(Error::invalid_argument(text)));
        }
        if is_store && old.is_some() {
            // Dead jobs can hold the committed offset back, which must not turn a rewind into a skip.
            old = backlog_start(manager, &log, &group).unwrap_or(old);
        }
        let mut new = None;
        if change.reset_offsets {
            let asked = change.scenario.offset(&log, old, listed).map_err(at)?;
            let offset = asked.min(log.end_offset()).max(log.start_offset());
            if offset != asked {
                let place = place(&group, &partition);
                notes.push(format!(
                    "warning: {place}: offset {asked} is outside the log, so {offset} is used"
                ));
            }
            let compacted =
                klog::unstable::inspect::compacted_below(&klog::RealFs, &log).map_err(at)?;
            if offset < compacted && old.is_none_or(|old| offset <= old) {
                let place = place(&group, &partition);
                notes.push(format!("warning: {place}: compaction has removed finished records below offset {compacted}, so only the others are replayed"));
            }
            new = Some(offset);
        }
        let holds = holding_groups(&log).contains(&group);
        let is_queue = is_store && log.config().kind().is_some();
        if old.or(new).is_some() || holds && is_queue {
            if new.is_none() && holds && !is_queue {
                notes.push(format!("warning: {}", keeps_everything(&partition, &group)));
            }
            steps.push(Step {
                group,
                log,
                old,
                new,
            });
        }
    }
    Ok(steps)
}

fn named_partitions(
    manager: &Manager,
    topics: &[(String, Vec<i32>)],
) -> Result<Vec<TopicPartition>> {
    let (logs, failed) = (manager.logs(), manager.failed_logs());
    let mut named = Vec::new();
    for (topic, numbers) in topics {
        let before = named.len();
        named.extend(
            numbers
                .iter()
                .map(|number| TopicPartition::new(&**topic, *number)),
        );
        if numbers.is_empty() {
            let all = logs.iter().map(|log| log.partition());
            let all = all.chain(failed.iter().map(|log| &log.partition));
            named.extend(all.filter(|partition| *partition.topic == **topic).cloned());
        }
        if named.len() == before {
            let text = format!(
                "there is no topic {topic}; `klog ls` lists the logs, and orders:0 names a partition"
            );
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        }
    }
    Ok(named)
}

impl Step {
    fn line(&self, change: &ChangeArgs) -> String {
        let (group, partition) = (escape(&self.group), self.log.partition());
        let old = self
            .old
            .map_or_else(|| "-".to_owned(), |old| old.to_string());
        match self.new {
            Some(new) if change.export => {
                csv::row(change.all_groups.then_some(&*self.group), partition, new)
            }
            Some(new) => format!("reset {partition} group={group} old={old} new={new}"),
            None => format!("delete {partition} group={group} old={old}"),
        }
    }
}
