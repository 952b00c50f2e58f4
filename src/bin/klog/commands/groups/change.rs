//! `klog groups --reset-offsets` and `--delete-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use klog::WriteDurability;
use klog::error::{Error, ErrorKind, Result};
use klog::log::escape;
use klog::manager::Manager;
use klog::types::{Offset, TopicPartition};

use super::GroupsArgs;
use super::scenario::{Listed, Scenario, csv_line, read_csv};
use crate::output::{Exit, Failure};
use crate::plan::carry_out;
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
    /// Carry out the plan. The directory's broker must be stopped.
    #[arg(long, alias = "execute", requires = "action")]
    apply: bool,
    #[command(flatten)]
    scenario: Scenario,
}

impl ChangeArgs {
    pub(super) fn is_requested(&self) -> bool {
        self.reset_offsets || self.delete_offsets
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

/// One committed offset before and after the change.
struct Step {
    group: String,
    partition: TopicPartition,
    old: Option<Offset>,
    new: Option<Offset>,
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
    let listed = file.map(|path| read_csv(path, group)).transpose()?;
    let run = Invocation::new(&args.dir, None, None, !change.apply)?;
    carry_out(&run, |manager, notes| {
        let steps = plan(manager, args, listed, notes)?;
        if steps.is_empty() {
            return Err(Error::invalid_argument(
                "no offset matches these options; `klog groups` lists the committed offsets",
            ));
        }
        // A preview keeps the commits in memory, and shows whether they are possible. The close syncs real ones.
        let mut lines = Vec::new();
        for step in &steps {
            let stored = manager.log(&step.partition).and_then(|log| match step.new {
                Some(offset) => {
                    manager.commit_offset(&log, &step.group, offset, WriteDurability::PageCache)
                }
                None => manager.delete_offset(&log, &step.group),
            });
            match stored {
                Ok(()) => lines.push(Ok(step.line(change))),
                Err(e) if lines.is_empty() => return Err(e),
                Err(e) => lines.push(Err(e.context(place(&step.group, &step.partition)))),
            }
        }
        Ok(lines)
    })
}

fn plan(
    manager: &Manager,
    args: &GroupsArgs,
    listed: Option<Listed>,
    notes: &mut Vec<String>,
) -> Result<Vec<Step>> {
    let change = &args.change;
    let rows = manager.group_offsets(args.group.as_deref())?.into_iter();
    let committed: BTreeMap<_, _> = rows
        .map(|row| ((row.group, row.partition), row.offset))
        .collect();
    let chosen = match listed {
        Some(listed) => listed,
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
        let old = committed.get(&key).copied();
        let (group, partition) = key;
        let at = |e: Error| e.context(place(&group, &partition));
        let log = match manager.log(&partition) {
            Err(e) if change.all_topics && e.kind() == ErrorKind::UnknownTopicOrPartition => {
                notes.push(format!("warning: skipped {}", at(e)));
                continue;
            }
            log => log.map_err(at)?,
        };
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
            new = Some(offset);
        }
        if old.or(new).is_some() {
            steps.push(Step {
                group,
                partition,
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

fn place(group: &str, partition: &TopicPartition) -> String {
    format!("group {group} in {partition}")
}

impl Step {
    fn line(&self, change: &ChangeArgs) -> String {
        let (group, partition) = (escape(&self.group), &self.partition);
        let old = self
            .old
            .map_or_else(|| "-".to_owned(), |old| old.to_string());
        match self.new {
            Some(new) if change.export => {
                csv_line(change.all_groups.then_some(&*self.group), partition, new)
            }
            Some(new) => format!("reset {partition} group={group} old={old} new={new}"),
            None => format!("delete {partition} group={group} old={old}"),
        }
    }
}
