//! Changes the offsets of a store's groups, whose members may be running.

use std::collections::BTreeSet;
use std::path::Path;

use klog::log::escape;
use klog::store::{Position, admin};
use klog::{ErrorKind, Log, Manager, Offset, Result, Store, TopicKind};

use super::store::Step;

pub(super) fn has_dead_letters_of(log: &Log, group: &str) -> bool {
    log.config().kind().is_some()
        && admin::dead_letter_source(&log.partition().topic).is_some_and(|(_, own)| own == group)
}

/// Splits the steps into those of one group in one topic.
fn by_group<'s>(steps: &'s [&'s Step]) -> impl Iterator<Item = &'s [&'s Step]> {
    steps.chunk_by(|a, b| a.group == b.group && a.log.partition().topic == b.log.partition().topic)
}

/// Returns the steps that raise the offset of a group of workers, which only skip jobs, and the others.
fn split_skips<'s>(manager: &Manager, steps: &'s [Step]) -> (Vec<&'s Step>, Vec<&'s Step>) {
    let logs = manager.logs();
    let with_workers: BTreeSet<_> = logs
        .iter()
        .filter(|log| log.config().kind().is_some())
        .filter_map(|log| admin::dead_letter_source(&log.partition().topic))
        .collect();
    steps.iter().partition(|step| {
        // A group that is at the end already may still have requeued jobs to skip.
        let stays_at_end = step.new == step.old && step.new == Some(step.log.end_offset());
        let rises = step.old.is_some() && step.new > step.old;
        (rises || stays_at_end)
            && with_workers.contains(&(&*step.log.partition().topic, &*step.group))
    })
}

/// What the steps do besides changing offsets.
pub(super) fn consequences(manager: &Manager, dir: &Path, steps: &[Step]) -> Result<Vec<String>> {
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
    let (_, resets) = split_skips(manager, steps);
    Ok(by_group(&resets).filter_map(note).collect())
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
    match admin::skip(&topic, &steps[0].group, below.collect()) {
        Err(e) if e.kind() == ErrorKind::Unsupported => {
            eprintln!("klog: warning: finished jobs after the new offsets run again: {e}");
            reset(store, steps, |step| step.new)
        }
        skipped => skipped,
    }
}

/// Commits the new offsets. After a failure it commits the old ones again, except for skipped jobs: that would repeat finished ones.
pub(super) fn apply(manager: &Manager, store: &Store, steps: &[Step]) -> Result<()> {
    const UNKNOWN: &str = "some offsets may have changed";
    let (skips, resets) = split_skips(manager, steps);
    for (index, of_group) in by_group(&resets).enumerate() {
        if let Err(error) = reset(store, of_group, |step| step.new) {
            let mut is_restored = error.kind() != ErrorKind::OutcomeUnknown;
            for earlier in by_group(&resets).take(index + 1) {
                is_restored &= reset(store, earlier, |step| step.old).is_ok();
            }
            return Err(error.context(if is_restored {
                "no offset was changed"
            } else {
                UNKNOWN
            }));
        }
    }
    by_group(&skips).try_for_each(|of_group| skip(store, of_group).map_err(|e| e.context(UNKNOWN)))
}
