//! Gives a stopped group another name, with its offsets, its jobs and its dead letters.
//!
//! 1. A mark on the old group names the new one, so that a repeated call knows the leftovers of an interrupted one.
//! 2. The dead letters are copied to the queue of the new name.
//! 3. One atomic write gives the new group all offsets and notes, and marks the old one as copied. That can no longer run.
//! 4. The old group is deleted, its mark last.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::ConfigSet;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{ACTIVE, Active, MARKS, Marks, Note, Renaming};
use crate::log::Log;
use crate::manager::WriteBatch;
use crate::store::engine::admin::{admit, has_group};
use crate::store::engine::catalog::Topic;
use crate::store::engine::declare::{
    check_group, check_work_group, ensure_dead_letters, listed_groups, set_listed,
};
use crate::store::engine::group::{Group, Mode, Scope};
use crate::store::engine::receipts::Recorder;
use crate::store::engine::views::identity;
use crate::store::engine::work::Work;
use crate::store::protocol::receipt::Intent;
use crate::store::state::Lane;
use crate::types::{Offset, TimestampMs};

pub(super) fn rename(old: Scope<'_>, name: &str, recorder: Option<&Arc<Recorder>>) -> Result<()> {
    let new = Scope { group: name, ..old };
    check_group(&old.topic.name, name)?;
    if name == old.group {
        return Err(taken(new));
    }
    let slots =
        [old.group.min(name), old.group.max(name)].map(|group| old.topic.groups.slot(group));
    let mut locked = [slots[0].lock(), slots[1].lock()];
    let _no_change = old.parts.catalog.block_changes();
    let slot = &mut *locked[usize::from(old.group > name)];
    let marks = old.marks()?;
    let earlier = marks.renaming.as_ref();
    if let Some(copied) = earlier.filter(|earlier| earlier.is_copied) {
        if copied.to != name {
            return Err(old.renamed(copied));
        }
        admit(recorder, Intent::Change)?;
    } else {
        stop(old, slot)?;
        check_free(new, earlier.is_some_and(|earlier| earlier.to == name))?;
        if let Some(dead) = old.dead_letters()? {
            check_no_readers(old, &dead)?;
            check_work_group(&old.topic.name, name)?;
        }
        admit(recorder, Intent::Change)?;
        old.store_marks(&renaming(marks.is_paused, name, false))?
            .flush()?;
        // What a failure leaves here, the next attempt removes.
        copy(old, new, marks.is_paused).inspect_err(|e| {
            if e.kind() != ErrorKind::KafkaStorage {
                let _ = remove_leftovers(new).and_then(|()| old.store_marks(&marks));
            }
        })?;
    }
    remove(old)
}

fn renaming(is_paused: bool, to: &str, is_copied: bool) -> Marks {
    let to = to.to_owned();
    Marks {
        is_paused,
        renaming: Some(Renaming { to, is_copied }),
    }
}

fn taken(new: Scope<'_>) -> Error {
    Error::invalid_argument(format!(
        "topic {} already has a group {}, or its dead letters; delete those, or use another name",
        new.topic.name, new.group
    ))
}

/// Stores the group and unloads it. Fails if it has members.
fn stop(scope: Scope<'_>, slot: &mut Option<Group>) -> Result<()> {
    let group = match slot {
        Some(group) => group,
        None => &mut Group::load(scope, false)?,
    };
    if !group.live_members(scope).is_empty() {
        let text = format!(
            "group {} of topic {} has members; stop them before renaming it",
            scope.group, scope.topic.name
        );
        return Err(Error::new(ErrorKind::Busy, text));
    }
    if let Mode::Parallel(work) = &mut group.mode {
        work.store(scope)?;
    }
    *slot = None;
    Ok(())
}

/// The copied letters get other offsets, so the positions of another group in their queue cannot move with them.
fn check_no_readers(old: Scope<'_>, dead: &Topic) -> Result<()> {
    let groups = listed_groups(old.parts, &dead.logs[0]);
    let Some(reader) = groups.iter().find(|group| *group != old.group) else {
        return Ok(());
    };
    Err(Error::invalid_argument(format!(
        "group {reader} reads {}, which a rename replaces; let it finish, and delete it first",
        dead.name
    )))
}

/// Gives the new queue the limits that an operator has set for the old one.
fn copy_limits(new: Scope<'_>, source: &Log, target: &Topic) -> Result<()> {
    let config = source.config();
    let mut set = ConfigSet::topic();
    set.set(
        "retention.ms",
        &config.retention_ms.unwrap_or(-1).to_string(),
    )?;
    set.set(
        "retention.bytes",
        &config.retention_bytes.map_or(-1, i128::from).to_string(),
    )?;
    let manager = &new.parts.manager;
    manager.alter_topic_config(&target.name, &set.topic_overrides()?, &[])
}

fn check_free(new: Scope<'_>, may_have_leftovers: bool) -> Result<()> {
    let is_taken = if may_have_leftovers {
        new.noted()?.iter().any(|noted| noted.position.is_some())
    } else {
        let has_letters =
            |dead: Arc<Topic>| dead.logs[0].first_unconsumed() < dead.logs[0].end_offset();
        has_group(new.parts, &new.topic.name, new.group)?
            || new.dead_letters()?.is_some_and(has_letters)
    };
    if is_taken { Err(taken(new)) } else { Ok(()) }
}

/// Removes what a group has apart from its offsets.
fn remove_leftovers(scope: Scope<'_>) -> Result<()> {
    if let Some(dead) = scope.dead_letters()? {
        scope.parts.catalog.delete(&dead.name)?;
    }
    set_listed(scope.parts, scope.topic, scope.group, false)
}

fn copy(old: Scope<'_>, new: Scope<'_>, is_paused: bool) -> Result<()> {
    remove_leftovers(new)?;
    let mut batch = WriteBatch::new();
    if let Some(dead) = old.dead_letters()? {
        let work = Work::load(old, old.noted()?, dead, false)?;
        copy_letters(&work, new, &mut batch)?;
    }
    let kept = Marks {
        is_paused,
        renaming: None,
    };
    for (lane, (log, noted)) in old.topic.logs.iter().zip(old.noted()?).enumerate() {
        let position = noted.position.unwrap_or(log.start_offset());
        let mut notes = noted.notes;
        notes.retain(|number, value| {
            *number != MARKS && (*number != ACTIVE || Active::parse(value).is_none())
        });
        let mut notes: Vec<Note> = notes
            .into_iter()
            .map(|(number, value)| (number, Some(value)))
            .collect();
        if lane == 0 {
            notes.push((MARKS, kept.write()));
            let copied = renaming(is_paused, new.group, true);
            batch.commit_noted(log, old.group, position, vec![(MARKS, copied.write())]);
        }
        batch.commit_noted(log, new.group, position, notes);
    }
    set_listed(new.parts, new.topic, new.group, true)?;
    new.parts.manager.write(&mut batch)
}

/// Appends the letters that the old group still needs to the new group's queue, and adds their state to `batch`.
fn copy_letters(work: &Work, new: Scope<'_>, batch: &mut WriteBatch) -> Result<()> {
    let parts = new.parts;
    let queue = ensure_dead_letters(parts, new.topic, new.group)?;
    let target = &queue.logs[0];
    let lane = new.topic.logs.len();
    let source = &work.logs()[lane];
    let state = &work.jobs.lanes()[lane];
    let mut copy = Lane::new(Offset::ZERO, &BTreeMap::new());
    let mut unread = state.first_unfinished()..source.end_offset();
    loop {
        let letters = parts.cursors.read_range(source, unread.clone(), false)?;
        let Some(last) = letters.last() else { break };
        unread.start = last.offset.next();
        let mut appends = WriteBatch::new();
        let builder = appends.append(target);
        let mut next = target.end_offset();
        for letter in &letters {
            if letter.offset >= state.next() {
                copy.advance(
                    Offset::ZERO,
                    if letter.offset < state.requeued() {
                        next.next()
                    } else {
                        Offset::ZERO
                    },
                );
            } else if !copy.push_copy(next, state, letter.offset) {
                continue;
            }
            let time = letter
                .timestamp
                .map_or(target.now(), |time| TimestampMs(time).min(target.now()));
            builder.push(
                time,
                letter.key.as_deref(),
                letter.value.as_deref(),
                letter.header_refs(),
            )?;
            next = next.next();
        }
        parts.manager.write(&mut appends)?;
    }
    copy_limits(new, source, &queue)?;
    let (_, notes) = copy.changes(&[], &*identity(target)?);
    batch.commit_noted(target, new.group, copy.first_unfinished(), notes);
    Ok(())
}

fn remove(old: Scope<'_>) -> Result<()> {
    remove_leftovers(old)?;
    for log in old.topic.logs.iter().rev() {
        old.parts.manager.delete_offset(log, old.group)?;
    }
    old.parts.cursors.clear();
    old.parts.upkeep.space_changed();
    Ok(())
}
