//! The [notes](crate::format::group_notes) in one partition of `__consumer_offsets`. The manager stores them without reading their values.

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

/// Each note has the offset of its record.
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

    /// The notes of a group whose commit is the record at `commit`.
    pub(in crate::manager) fn read(
        &self,
        partition: &TopicPartition,
        group: &str,
        commit: Option<Offset>,
    ) -> BTreeMap<u32, Vec<u8>> {
        let valid = self
            // The head is valid only directly after the commit, because it is then from the same batch.
            .of(partition, group)
            .filter(|(number, (at, _))| **number != HEAD || commit == Some(*at + -1));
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

/// Adds the records of `notes` to a batch.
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
