//! The [notes](crate::format::group_notes) in one partition of `__consumer_offsets`. The manager stores them without reading their values.
//!
//! A *note* is a record in which a store keeps state of a group beside its commit, such as its unfinished jobs. A `u32`, its *number*,
//! identifies it among the group's notes. The *head* is the note that says how far the group has read.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::format::builder::BatchBuilder;
use crate::format::group_notes::{HEAD, Note};
use crate::format::offset_commit::write_note_key;
use crate::types::{Offset, TimestampMs, TopicPartition};

/// A group's position in a log, and its notes.
#[derive(Debug, Default)]
pub(crate) struct Noted {
    pub(crate) position: Option<Offset>,
    /// Without the head if the latest commit was not written together with it.
    pub(crate) notes: BTreeMap<u32, Vec<u8>>,
}

/// The notes of a group by number: the offset of each one's record, and its value.
type OfGroup = BTreeMap<u32, (Offset, Vec<u8>)>;

#[derive(Default)]
pub(in crate::manager) struct Notes(BTreeMap<TopicPartition, BTreeMap<String, OfGroup>>);

impl Notes {
    fn of(
        &self,
        partition: &TopicPartition,
        group: &str,
    ) -> impl Iterator<Item = (&u32, &(Offset, Vec<u8>))> {
        let groups = self.0.get(partition);
        groups.and_then(|all| all.get(group)).into_iter().flatten()
    }

    /// The notes of a group by number. `commit` is the offset of the group's commit record in `__consumer_offsets`.
    pub(in crate::manager) fn read(
        &self,
        partition: &TopicPartition,
        group: &str,
        commit: Option<Offset>,
    ) -> BTreeMap<u32, Vec<u8>> {
        // A head describes the commit that was written in one batch with it, so it is outdated unless it directly follows this one.
        let follows_commit = |at: Offset| commit == Some(at + -1);
        let valid = self
            .of(partition, group)
            .filter(|(number, (at, _))| **number != HEAD || follows_commit(*at));
        valid
            .map(|(number, (_, value))| (*number, value.clone()))
            .collect()
    }

    /// The tombstones that delete all notes of a group.
    pub(in crate::manager) fn tombstones(
        &self,
        partition: &TopicPartition,
        group: &str,
    ) -> Vec<Note> {
        self.of(partition, group)
            .map(|(number, _)| (*number, None))
            .collect()
    }

    /// Applies the note whose record is at the offset `at`. A note without a value is a tombstone.
    pub(in crate::manager) fn set(
        &mut self,
        partition: &TopicPartition,
        group: &str,
        (number, value): Note,
        at: Offset,
    ) {
        let groups = self.0.get_mut(partition);
        match (groups.and_then(|groups| groups.get_mut(group)), value) {
            (Some(notes), Some(value)) => _ = notes.insert(number, (at, value)),
            (None, Some(value)) => {
                let groups = self.0.entry(partition.clone()).or_default();
                groups.insert(group.to_owned(), [(number, (at, value))].into());
            }
            (Some(notes), None) => {
                notes.remove(&number);
                if notes.is_empty()
                    && let Some(groups) = self.0.get_mut(partition)
                {
                    groups.remove(group);
                    if groups.is_empty() {
                        self.0.remove(partition);
                    }
                }
            }
            (None, None) => {}
        }
    }
}

/// Adds the records of `notes` to a batch. `key` is a scratch buffer.
pub(in crate::manager) fn encode(
    builder: &mut BatchBuilder,
    (group, partition): (&str, &TopicPartition),
    notes: &[Note],
    time: TimestampMs,
    key: &mut Vec<u8>,
) -> Result<()> {
    for (number, value) in notes {
        write_note_key(key, group, partition, *number);
        builder.push(time, Some(key), value.as_deref(), std::iter::empty())?;
    }
    Ok(())
}
