//! Reads the jobs of a group of workers from its *notes*, the values that klog stores beside each committed offset.
//!
//! A *job* is a record that the group has read and not finished. The group's logs, its *sources*, are the partitions and its dead-letter
//! queue. For each, the *head* note says how far the group has read, and other notes list the jobs' offsets, attempts and phases. The notes
//! have no keys, which the group needs to run the jobs of one key in order. So the keys are read from the records.

use std::sync::Arc;

use super::dead::drop_erased;
use super::state::{Jobs, KeyHash, Now, SOURCES_MAX, SourceState};
use super::stored::StoredJobs;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{ACTIVE, Extras, HEAD};
use crate::log::{CursorOptions, Log};
use crate::manager::Noted;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::context::Context;
use crate::store::owner::read::Cursors;
use crate::store::owner::views::identity;
use crate::types::Offset;

/// Why a group is loaded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To hand out its jobs.
    Run,
    /// To report its status, or to apply one change. The keys are not read, so the group must not hand out jobs.
    Inspect,
}

/// `noted` has what the group has stored in each partition.
pub(super) fn load(
    context: &Arc<Context>,
    cursors: &Cursors,
    group: StoredGroup<'_>,
    mut noted: Vec<Noted>,
    dead_letters: &Arc<Log>,
    purpose: Purpose,
) -> Result<StoredJobs> {
    let logs: Vec<_> = group
        .topic()
        .logs()
        .iter()
        .chain([dead_letters])
        .cloned()
        .collect();
    noted.push(group.read_in(dead_letters)?);
    if logs.len() > SOURCES_MAX {
        let text = format!(
            "topic {} has too many partitions for workers; subscribe in order",
            group.topic().name()
        );
        return Err(Error::new(ErrorKind::InvalidPartitions, text));
    }
    // A group of workers uses the note `ACTIVE` of its first partition for two extras: how many records were deleted before their delivery,
    // and the jobs whose worker's process has died once.
    let extras = noted[0]
        .notes
        .get(&ACTIVE)
        .and_then(|note| Extras::parse(note));
    let extras = extras.unwrap_or_default();
    let mut sources = Vec::new();
    for (log, Noted { position, notes }) in logs.iter().zip(noted) {
        let committed = position.unwrap_or(log.start_offset());
        let state = SourceState::load(committed, &notes, &*identity(log)?, log.end_offset());
        // Without a head note, the group has never had a worker here, or was reset.
        if purpose == Purpose::Run && state.is_none() && notes.contains_key(&HEAD) {
            context.warn(format_args!(
                "{}: the work state of group {} is unreadable, so the records from offset {committed} are delivered again",
                log.partition(),
                group.name()
            ));
        }
        // The committed offset is that of the first unfinished record. Starting there repeats jobs, but loses none.
        let state = state.unwrap_or_else(|| SourceState::new(committed, &notes));
        let keys = match purpose {
            Purpose::Run => read_keys(log, state.offsets())?,
            Purpose::Inspect => state.offsets().map(|_| KeyHash::default()).collect(),
        };
        sources.push((state, keys));
    }
    let mut jobs = Jobs::new(sources, &extras.died, Now::of(&**context.manager().clock()));
    drop_erased(cursors, &mut jobs, &logs)?;
    Ok(StoredJobs::new(context, jobs, logs, extras))
}

/// Reads the keys of the records at ascending `offsets`, in one forward scan. A missing or corrupt record is treated as having no key, and
/// is dealt with when its job is delivered.
fn read_keys(log: &Arc<Log>, offsets: impl Iterator<Item = Offset>) -> Result<Vec<KeyHash>> {
    let mut offsets = offsets.peekable();
    let mut keys = Vec::new();
    let mut cursor = log.cursor(log.start_offset(), CursorOptions::default());
    while let Some(wanted) = offsets.peek().copied() {
        let from = wanted.max(log.start_offset());
        // A seek skips long runs of finished records, but would discard what the cursor has read already.
        if cursor.position() < from && !cursor.has_read_ahead() {
            cursor.seek(from);
        }
        let position = cursor.position();
        let unreadable_below = match cursor.next_records(1024) {
            Ok(records) if records.is_empty() => Offset::MAX,
            Ok(records) => {
                for record in records.iter() {
                    while let Some(offset) = offsets.next_if(|offset| *offset <= record.offset) {
                        keys.push(KeyHash::of(record.key.filter(|_| offset == record.offset)));
                    }
                }
                continue;
            }
            // Skip a corrupt batch or a deleted range. If that would not advance the cursor, the error is returned.
            Err(e) => match e.resume_offset().map(Offset).max(Some(log.start_offset())) {
                Some(resume) if resume > position => {
                    cursor.seek(resume);
                    resume
                }
                _ => return Err(e),
            },
        };
        while offsets
            .next_if(|offset| *offset < unreadable_below)
            .is_some()
        {
            keys.push(KeyHash::default());
        }
    }
    Ok(keys)
}
