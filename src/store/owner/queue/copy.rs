//! Copies a group's dead letters to another dead-letter queue, when the group is renamed.
//!
//! A *letter* is a record in that queue. It is *dead* until an operator *requeues* it to run again. Once the group has read a letter, it
//! tracks it as a *job* until it is finished. A `SourceState` has the jobs of one log, the offset up to which the group has read (`next`),
//! and the end of the requeued letters (`requeued`).
//!
//! The copies get other offsets. So that state is rebuilt letter by letter: a requeued letter stays requeued, a dead one stays dead, and
//! one that is already a job keeps its attempts.

use std::collections::BTreeMap;

use super::mover::letter_time;
use super::state::SourceState;
use super::stored::StoredJobs;
use crate::error::Result;
use crate::manager::WriteBatch;
use crate::store::owner::admission::{Addition, Proposal, admit};
use crate::store::owner::read::{Cursors, OnCorruption};
use crate::store::owner::space::{Author, Backlog, added_bytes};
use crate::store::owner::topics::Topic;
use crate::types::Offset;

/// Appends the unfinished letters to `target`. Returns the group's state for `target`, which the caller must store.
pub(super) fn copy_letters(
    cursors: &Cursors,
    stored: &StoredJobs,
    dead_letters: &Topic,
) -> Result<SourceState> {
    let (manager, target) = (stored.context().manager(), dead_letters.first_log());
    let source = stored.jobs().dead_letter_source();
    let log = stored.log(source);
    let state = stored.jobs().state_of(source);
    let mut copy = SourceState::new(Offset::ZERO, &BTreeMap::new());
    let mut uncopied = state.first_unfinished()..log.end_offset();
    loop {
        let letters = cursors.read_range(log, uncopied.clone(), OnCorruption::Fail)?;
        let Some(last) = letters.last() else {
            return Ok(copy);
        };
        uncopied.start = last.offset.next();
        let mut appends = WriteBatch::new();
        let builder = appends.append(target);
        let mut new_offset = target.end_offset();
        for letter in &letters {
            if letter.offset < state.next() {
                // The group has read this letter. Unless it is a job, it is finished, and is not copied.
                if !copy.push_copy(new_offset, state, letter.offset) {
                    continue;
                }
            } else if letter.offset < state.requeued() {
                copy.requeue_below(new_offset.next());
            }
            builder.push(
                letter_time(letter, target),
                letter.key.as_deref(),
                letter.value.as_deref(),
                letter.header_refs(),
            )?;
            new_offset = new_offset.next();
        }
        // The originals are deleted once all are copied, as a job is once its output is stored.
        let addition = Addition {
            backlog: Some(Backlog::of(0)),
            ..Addition::new(
                dead_letters,
                letters.iter().map(|letter| added_bytes(letter)).sum(),
            )
        };
        let proposal = Proposal {
            author: Author::Handler,
            additions: vec![addition],
            effect: addition.effect,
            is_atomic: true,
        };
        admit(manager, &proposal)?.write(manager, &mut appends)?;
    }
}
