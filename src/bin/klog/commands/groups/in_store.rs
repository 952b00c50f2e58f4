//! Changes the offsets of a store's groups, whose members may be running.

use std::path::Path;

use klog::store::{Position, TopicStatus};
use klog::unstable::admin;
use klog::unstable::inspect::holding_groups;
use klog::unstable::log::escape;
use klog::unstable::{dead_letters, requeued_count};
use klog::{ErrorKind, Manager, Offset, Result, Store, TopicKind};

use super::scenario::Aim;
use super::store::Step;

/// Splits the steps into those of one group in one topic.
fn by_group<'s>(steps: &'s [&'s Step]) -> impl Iterator<Item = &'s [&'s Step]> {
    steps.chunk_by(|a, b| a.group == b.group && a.log.partition().topic == b.log.partition().topic)
}

/// What the store does for the steps. A step can be in both lists.
struct Changes<'s> {
    /// They set the offset, and replay what follows it.
    resets: Vec<&'s Step>,
    /// They only finish the jobs before the offset, including the requeued ones.
    skips: Vec<&'s Step>,
}

impl<'s> Changes<'s> {
    fn of(manager: &Manager, steps: &'s [Step], aim: Aim) -> Self {
        // A requeued job can be older than the log start offset, and a reset to there must keep it.
        let is_past_start =
            |step: &Step| aim == Aim::End || step.new > Some(step.log.start_offset());
        let names_place = |step: &Step| aim != Aim::Other && is_past_start(step);
        let only_skips = |step: &Step| {
            let stays_at_end = names_place(step)
                && step.new == step.old
                && step.new == Some(step.log.end_offset());
            let rises = step.old.is_some() && step.new > step.old;
            let may_skip = || is_past_start(step) || requeued(manager, step) == 0;
            (stays_at_end || rises && may_skip()) && has_workers(manager, step)
        };
        let also_skips = |step: &Step| names_place(step) && requeued(manager, step) > 0;
        Self {
            resets: steps.iter().filter(|step| !only_skips(step)).collect(),
            skips: steps
                .iter()
                .filter(|step| only_skips(step) || also_skips(step))
                .collect(),
        }
    }
}

fn has_workers(manager: &Manager, step: &Step) -> bool {
    dead_letters(manager, &step.log, &step.group).is_some()
}

/// The requeued dead letters of a step's group, in all partitions. The offsets of a group whose state cannot be read stay changeable.
fn requeued(manager: &Manager, step: &Step) -> u64 {
    let letters = dead_letters(manager, &step.log, &step.group);
    letters.map_or(0, |log| {
        requeued_count(manager, &log, &step.group).unwrap_or(0)
    })
}

/// What the steps do besides changing offsets.
pub(super) fn consequences(
    manager: &Manager,
    dir: &Path,
    steps: &[Step],
    aim: Aim,
) -> Result<Vec<String>> {
    let status = crate::store::status(dir)?;
    let note = |steps: &[&Step]| {
        let first = steps[0];
        let name = &*first.log.partition().topic;
        let topic = status.topics.iter().find(|topic| topic.name == name)?;
        let known: Vec<_> = topic
            .groups
            .iter()
            .map(|group| group.name.clone())
            .collect();
        if !known.contains(&first.group) {
            let warning = |_| crate::store::new_group_warning(&first.log, &first.group, &known);
            return first.new.map(warning);
        }
        let group = escape(&first.group);
        if first.new.is_none() && steps.len() == topic.partitions as usize {
            return (topic.kind == Some(TopicKind::Queue))
                .then(|| format!("queue {name} stops keeping records for group {group}"));
        }
        // The offsets of a group whose state cannot be read must still be changeable.
        let finished: u64 = steps
            .iter()
            .flat_map(|step| admin::finished_ahead(manager, &step.log, &step.group))
            .sum();
        (finished > 0).then(|| {
            format!("warning: group {group} has finished {finished} of the records after its offsets in {name}; those from the new offsets on run again")
        })
    };
    let Changes { resets, skips } = Changes::of(manager, steps, aim);
    let deletes_group = |steps: &&[&Step]| {
        let is_whole = |topic: &TopicStatus| {
            topic.name == *steps[0].log.partition().topic
                && topic.partitions as usize == steps.len()
        };
        steps[0].new.is_none() && status.topics.iter().any(is_whole)
    };
    let deletions = by_group(&resets).filter(deletes_group);
    let of_requeued = by_group(&skips).chain(deletions).filter_map(|steps| {
        let (first, count) = (steps[0], requeued(manager, steps[0]));
        let fate = match first.new {
            Some(_) => "those from before the new offsets are skipped",
            None => "they are deleted with the group",
        };
        let (group, topic) = (escape(&first.group), &first.log.partition().topic);
        (count > 0)
            .then(|| format!("warning: group {group} has {count} requeued jobs in {topic}; {fate}"))
    });
    Ok(by_group(&resets)
        .filter_map(note)
        .chain(of_requeued)
        .collect())
}

fn reset(store: &Store, steps: &[&Step], offset: fn(&Step) -> Option<Offset>) -> Result<()> {
    let offsets = steps
        .iter()
        .map(|step| (step.log.partition().partition, offset(step)));
    let topic = store.named(&steps[0].log.partition().topic);
    admin::reset(&topic, &steps[0].group, offsets.collect())
}

fn skip(store: &Store, steps: &[&Step]) -> Result<()> {
    let below = steps.iter().filter_map(|step| {
        Some(Position {
            partition: step.log.partition().partition,
            offset: step.new?,
        })
    });
    let topic = store.named(&steps[0].log.partition().topic);
    admin::skip(&topic, &steps[0].group, below.collect())
}

/// Commits the new offsets. After a failure it commits the old ones again, if no group has workers.
pub(super) fn apply(manager: &Manager, store: &Store, steps: &[Step], aim: Aim) -> Result<()> {
    const UNKNOWN: &str = "some offsets may have changed";
    let Changes { resets, skips } = Changes::of(manager, steps, aim);
    // An offset does not describe the jobs of workers. The old one would repeat finished jobs, and skip the originals that a rewind
    // has put in the place of dead or requeued ones.
    // Deleting the offsets of a group that had none would also stop its queue from keeping records for it.
    let is_only_listed =
        |step: &Step| step.old.is_none() && holding_groups(&step.log).contains(&step.group);
    let can_restore = !resets
        .iter()
        .any(|step| has_workers(manager, step) || is_only_listed(step));
    for (index, of_group) in by_group(&resets).enumerate() {
        if let Err(error) = reset(store, of_group, |step| step.new) {
            let mut is_restored = can_restore && error.kind() != ErrorKind::OutcomeUnknown;
            for earlier in by_group(&resets).take(index + 1).filter(|_| can_restore) {
                is_restored &= reset(store, earlier, |step| step.old).is_ok();
            }
            return Err(error.context(if is_restored {
                "no offset was changed, because the old ones were restored after this error"
            } else {
                UNKNOWN
            }));
        }
    }
    by_group(&skips).try_for_each(|of_group| skip(store, of_group).map_err(|e| e.context(UNKNOWN)))
}
