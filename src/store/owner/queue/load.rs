//! Reads the jobs of a group of workers from its *notes*, the values that klog stores beside each committed offset.
//!
//! A *job* is a record that the group has read and not finished. The group's logs, its *sources*, are the partitions and its dead-letter
//! queue. For each, the *head* note says how far the group has read, and other notes list the jobs' offsets, attempts and phases. The notes
//! have no keys, which the group needs to run the jobs of one key in order. So the keys are read from the records.
//!
//! That also reveals the jobs whose records `klog erase` or a repair has removed. Both need a stopped store, so a check here is enough.

use std::sync::Arc;

use super::Source;
use super::state::{Jobs, KeyHash, SOURCES_MAX, SourceState, is_dead};
use super::stored::{StoredJobs, counts_as_missed};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{ACTIVE, Extras, FIRST_TURN, FirstTurn, HEAD, Job, Phase};
use crate::log::{CursorOptions, Log};
use crate::manager::Noted;
use crate::store::owner::clock::Now;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::context::Context;
use crate::store::owner::read::{count_records, distance};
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
            "topic {} has {} partitions, and workers support at most {}; subscribe in order",
            group.topic().name(),
            group.topic().logs().len(),
            SOURCES_MAX - 1
        );
        return Err(Error::new(ErrorKind::InvalidPartitions, text));
    }
    // A group of workers uses the note `ACTIVE` of its first partition for its extras.
    let extras = noted[0]
        .notes
        .get(&ACTIVE)
        .and_then(|note| Extras::parse(note));
    let extras = extras.unwrap_or_default();
    let first_turn = noted[0]
        .notes
        .get(&FIRST_TURN)
        .and_then(|note| FirstTurn::parse(note))
        .unwrap_or_default();
    let mut sources = Vec::new();
    let mut erased = Vec::new();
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
        let source = Source::numbered(sources.len(), logs.len() - 1);
        let read = state.first_unfinished().max(log.start_offset())..state.next();
        let reads_all = purpose == Purpose::Run
            || count_records(context.manager(), log, read.clone()) < distance(read.start, read.end);
        // A table does not count its gaps, and no delivery would notice that the record of a dead job is gone.
        let is_read = |job: &Job| reads_all || is_dead(*job);
        let mut found =
            read_keys(log, state.jobs().filter(is_read).map(|job| job.offset))?.into_iter();
        let mut keys = Vec::new();
        for job in state.jobs() {
            let key = is_read(&job).then(|| found.next()).flatten();
            // A running job is left to its worker, and a deleted start of a partition to the next delivery, which reports it.
            let is_deleted = job.offset < log.start_offset() && !source.is_dead_letters();
            if matches!(key, Some(None)) && !is_deleted && !matches!(job.phase, Phase::Held { .. })
            {
                erased.push((
                    source.job(job.offset),
                    !is_dead(job) && counts_as_missed(source, log),
                ));
            }
            keys.push(key.flatten().unwrap_or_default());
        }
        sources.push((state, keys));
    }
    let mut jobs = Jobs::new(
        sources,
        &extras,
        first_turn.is_of_new,
        group.topic().counters().of(group.name()),
        Now::of(context),
    );
    let mut missed = 0;
    for (id, is_missed) in erased {
        jobs.finish(id);
        missed += u64::from(is_missed);
    }
    Ok(StoredJobs::new(
        context, jobs, logs, extras, first_turn, missed,
    ))
}

/// Reads the keys of the records at ascending `offsets`, in one forward scan. `None` stands for a missing record. A corrupt one is treated
/// as having no key, and is dealt with when its job is delivered.
fn read_keys(
    log: &Arc<Log>,
    offsets: impl Iterator<Item = Offset>,
) -> Result<Vec<Option<KeyHash>>> {
    let mut offsets = offsets.peekable();
    let mut keys = Vec::new();
    let mut cursor = log.unwatched_cursor(log.start_offset(), CursorOptions::stored());
    while let Some(wanted) = offsets.peek().copied() {
        let from = wanted.max(log.start_offset());
        // A seek skips long runs of finished records, but would discard what the cursor has read already.
        if cursor.position() < from && !cursor.has_read_ahead() {
            cursor.seek(from);
        }
        let position = cursor.position();
        let unreadable_below = match cursor.next_records(1024) {
            Ok(records) if records.is_empty() => {
                keys.extend(offsets.by_ref().map(|_| None));
                break;
            }
            Ok(records) => {
                for record in records.iter() {
                    while let Some(offset) = offsets.next_if(|offset| *offset <= record.offset) {
                        keys.push((offset == record.offset).then(|| KeyHash::of(record.key)));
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
        while let Some(offset) = offsets.next_if(|offset| *offset < unreadable_below) {
            keys.push((offset >= log.start_offset()).then(KeyHash::default));
        }
    }
    Ok(keys)
}
