//! What a plan costs besides the records that it names: corrupt ends that recovery truncates, and records that a group has not read.

use std::collections::BTreeSet;

use klog::unstable::has_dead_letters_of;
use klog::unstable::inspect::Selection;
use klog::unstable::log::escape;
use klog::{FindingKind, Manager, Offset, Resolved, Result, TopicPartition};

use crate::memory;
use crate::output::terminal::warn_once;
use crate::read::positions::positions;

/// Warns about the included logs of a preview that end before their last intact record.
pub(super) fn warn_of_recovery(
    preview: &Manager,
    config: &Resolved,
    includes: impl Fn(&TopicPartition) -> bool,
) {
    let findings = preview.report().iter();
    let truncated: BTreeSet<_> = findings
        .filter(|found| found.kind == FindingKind::Recovered && found.text.contains("truncated "))
        .filter_map(|found| {
            Some((
                &found.dir,
                found.partition.as_ref().filter(|log| includes(log))?,
            ))
        })
        .collect();
    for (dir, partition) in truncated {
        let end_in = |manager: &Manager| manager.log(partition).map(|log| log.end_offset());
        let stored = Selection::new(vec![dir.clone()], vec![partition.clone()])
            .open(&memory::files(), config);
        // Beside a running owner, the later end may only be that of new records.
        if let (Ok(end), Ok(stored)) = (end_in(preview), stored)
            && let Ok(log) = stored.log(partition)
            && log.check_batch_at(end.max(log.start_offset())).is_err()
            && end < log.end_offset()
        {
            warn_once(
                &format!("recovery of {partition}"),
                format_args!(
                    "{partition} is corrupt, so recovery first deletes offsets {end} to {}; to keep the intact records, run \
                     `klog repair --salvage` before this command",
                    log.end_offset().0 - 1
                ),
            );
        }
    }
}

/// Runs `work`, and adds a note for each group whose unread records it has deleted from the logs in `scope`.
pub(crate) fn noting_unread<T>(
    manager: &Manager,
    scope: &[TopicPartition],
    notes: &mut Vec<String>,
    work: impl FnOnce(&mut Vec<String>) -> Result<T>,
) -> Result<T> {
    let logs: Vec<_> = scope.iter().flat_map(|log| manager.log(log)).collect();
    let before = positions(manager, &logs).unwrap_or_else(|e| {
        notes.push(format!(
            "warning: cannot tell which groups lose unread records: {e}"
        ));
        Vec::new()
    });
    let done = work(notes)?;
    for position in before {
        let (partition, unread) = (&position.partition, &position.unread);
        let (start, end) = match manager.log(partition) {
            Ok(log) => (log.start_offset(), log.end_offset()),
            Err(_) => (Offset::MAX, Offset::MAX),
        };
        let lost = [
            unread.start..unread.end.min(start),
            unread.start.max(end)..unread.end,
        ];
        for range in lost.iter().filter(|range| !range.is_empty()) {
            notes.push(format!(
                "warning: {partition}: group {} loses the unread offsets {} to {}",
                escape(&position.group),
                range.start,
                range.end.0 - 1
            ));
        }
        // A group has no offset in its own dead letters until some are put back.
        let has_own_letters = manager
            .log(partition)
            .is_ok_and(|log| has_dead_letters_of(&log, &position.group));
        if position.committed.is_none() && start < end && !has_own_letters {
            notes.push(keeps_everything(partition, &position.group));
        }
    }
    Ok(done)
}

/// The note for a holding group that has no offset.
pub(crate) fn keeps_everything(partition: &TopicPartition, group: &str) -> String {
    format!(
        "{partition}: group {} is in klog.retention.groups, so without an offset it keeps every record; to release them, remove \
         it from that key with `klog config` and in the application",
        escape(group)
    )
}
