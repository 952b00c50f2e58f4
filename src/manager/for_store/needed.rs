//! Which records of a store's queue its groups have not finished.
//!
//! A group *needs* a record until it has finished it. `Needed` holds an offset from which all records are needed, and the single needed
//! offsets below it.

use crate::cleaner::queue::Needed;
use crate::error::Result;
use crate::format::group_notes::read_jobs;
use crate::log::Log;
use crate::manager::groups::{Groups, OffsetsState};
use crate::types::Offset;

/// How close a group is to freeing one record of a queue by finishing it. That depends on the other groups that need the record. A lower
/// value is closer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Standing {
    /// No other group needs it.
    Last,
    /// Of the `others` other groups, `needing` need it too. None of those has more records left than this group.
    Behind { needing: u64, others: u64 },
    /// Another group that needs it has more records left.
    Ahead,
}

/// What the other groups of a queue need, as one group sees it.
pub(crate) struct Standings(Vec<OtherGroup>);

struct OtherGroup {
    needed: Needed,
    has_more_left: bool,
}

impl Standings {
    pub(crate) fn of(&self, offset: Offset) -> Standing {
        let mut needing = 0;
        for other in self.0.iter().filter(|other| other.needed.contains(offset)) {
            if other.has_more_left {
                return Standing::Ahead;
            }
            needing += 1;
        }
        match needing {
            0 => Standing::Last,
            _ => Standing::Behind {
                needing,
                others: self.0.len() as u64,
            },
        }
    }
}

/// The records that any group in `klog.retention.groups` needs. The commits are not synced, so after power loss the groups may need more.
pub(super) fn by_all(groups: &Groups, log: &Log) -> Result<Needed> {
    while_locked(groups, log, Ok)
}

/// As [`by_all`], but also syncs the groups' commits, so that power loss cannot make more records needed.
pub(super) fn durably_by_all(groups: &Groups, log: &Log) -> Result<Needed> {
    let needed = by_all(groups, log)?;
    for group in &log.config().retention_groups {
        groups.sync_position(log, group)?;
    }
    Ok(needed)
}

/// What the groups other than `group` need. If there is none, that is nothing.
pub(super) fn by_others(groups: &Groups, log: &Log, group: &str) -> Result<Needed> {
    let mut state = groups.lock();
    let config = log.config();
    let mut from = Offset::MAX;
    let mut offsets = Vec::new();
    for other in config.retention_groups.iter().filter(|name| *name != group) {
        from = from.min(add_unfinished(&mut state, log, other, &mut offsets)?);
    }
    Ok(Needed::new(from, offsets))
}

/// What each group other than `group` needs, and whether it has more records left than `group`.
pub(super) fn standings(groups: &Groups, log: &Log, group: &str) -> Result<Standings> {
    let mut state = groups.lock();
    let all = log.start_offset()..log.end_offset();
    let config = log.config();
    let mut needed_by = |group: &str| -> Result<Needed> {
        let mut offsets = Vec::new();
        let from = add_unfinished(&mut state, log, group, &mut offsets)?;
        Ok(Needed::new(from, offsets))
    };
    let mut others = Vec::new();
    for other in config.retention_groups.iter().filter(|name| *name != group) {
        let needed = needed_by(other)?;
        let has_more_left = needed.count(&all) > needed_by(group)?.count(&all);
        others.push(OtherGroup {
            needed,
            has_more_left,
        });
    }
    Ok(Standings(others))
}

/// Passes what all groups need to `then`, which runs while no group can get or change its position in `__consumer_offsets`.
pub(super) fn while_locked<T>(
    groups: &Groups,
    log: &Log,
    then: impl FnOnce(Needed) -> Result<T>,
) -> Result<T> {
    let mut state = groups.lock();
    let config = log.config();
    // A queue without a group keeps everything.
    let mut from = if config.retention_groups.is_empty() {
        Offset::ZERO
    } else {
        Offset::MAX
    };
    let mut offsets = Vec::new();
    for group in &config.retention_groups {
        from = from.min(add_unfinished(&mut state, log, group, &mut offsets)?);
    }
    then(Needed::new(from.min(log.last_stable_offset()), offsets))
}

/// Adds to `offsets` the records that a group has read but not finished. Returns the offset from which it needs all records.
fn add_unfinished(
    state: &mut OffsetsState,
    log: &Log,
    group: &str,
    offsets: &mut Vec<Offset>,
) -> Result<Offset> {
    let noted = state.noted(log, group)?;
    let Some((committed, identity)) = noted.position.zip(log.identity()?) else {
        return Ok(Offset::ZERO);
    };
    // The head is the note that says how far the group has read. Without it, the group needs everything from its commit on.
    let head = read_jobs(committed, &noted.notes, |_, job| offsets.push(job.offset));
    Ok(head.map_or(committed, |head| {
        head.valid_below(committed, &identity, log.end_offset())
    }))
}
