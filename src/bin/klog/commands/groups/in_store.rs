//! Changes the offsets of a store's groups, whose members may be running.

use std::path::Path;

use klog::log::escape;
use klog::store::admin;
use klog::{ErrorKind, Log, Offset, Result, Store, TopicKind};

use super::store::Step;

pub(super) fn has_dead_letters_of(log: &Log, group: &str) -> bool {
    log.config().kind().is_some()
        && admin::dead_letter_source(&log.partition().topic).is_some_and(|(_, own)| own == group)
}

/// Splits the steps into those of one group in one topic.
fn by_group(steps: &[Step]) -> impl Iterator<Item = &[Step]> {
    steps.chunk_by(|a, b| a.group == b.group && a.log.partition().topic == b.log.partition().topic)
}

/// What the steps do besides changing offsets.
pub(super) fn consequences(dir: &Path, steps: &[Step]) -> Result<Vec<String>> {
    let status = crate::store::status(dir)?;
    let note = |steps: &[Step]| {
        let (first, name) = (&steps[0], &*steps[0].log.partition().topic);
        let topic = status.topics.iter().find(|topic| topic.name == name)?;
        let Some(group) = topic.groups.iter().find(|group| group.name == first.group) else {
            return first
                .new
                .map(|_| crate::store::new_group_warning(topic, &first.group));
        };
        let finished = crate::store::finished_ahead(group);
        let group = escape(&group.name);
        if first.new.is_none() && steps.len() == topic.partitions as usize {
            return (topic.kind == Some(TopicKind::Queue))
                .then(|| format!("queue {name} stops keeping records for group {group}"));
        }
        let replays = steps.iter().any(|step| step.new <= step.old);
        (finished > 0 && replays).then(|| {
            format!("warning: group {group} has finished {finished} of the records after its offsets in {name}; they run again in each partition whose offset does not rise")
        })
    };
    Ok(by_group(steps).filter_map(note).collect())
}

/// Commits the new offsets. After a failure it commits the old ones again.
pub(super) fn apply(store: &Store, steps: &[Step]) -> Result<()> {
    let set = |steps: &[Step], offset: fn(&Step) -> Option<Offset>| {
        let offsets = steps
            .iter()
            .map(|step| (step.log.partition().partition, offset(step)));
        let topic = store.named(&steps[0].log.partition().topic);
        admin::reset(&topic, &steps[0].group, offsets.collect())
    };
    for (index, of_group) in by_group(steps).enumerate() {
        if let Err(error) = set(of_group, |step| step.new) {
            let mut is_restored = error.kind() != ErrorKind::OutcomeUnknown;
            for earlier in by_group(steps).take(index + 1) {
                is_restored &= set(earlier, |step| step.old).is_ok();
            }
            return Err(error.context(if is_restored {
                "no offset was changed"
            } else {
                "some offsets may have changed"
            }));
        }
    }
    Ok(())
}
