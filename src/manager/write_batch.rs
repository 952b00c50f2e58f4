//! The items of an atomic write.

use std::fmt;
use std::sync::Arc;

use super::write_queue::Queued;
use crate::format::builder::BatchBuilder;
use crate::format::group_notes::Note;
use crate::log::{Admitted, AppendResult, Log, Outcome, Witness, WriteItem};
use crate::log_table::{KeyCondition, Table};
use crate::types::Offset;

/// Appends, commits and conditions that [`crate::Manager::write`] applies together. Each is an *item*, numbered from 0 in the
/// order of the calls. Nothing is checked before the write. Reuse a batch after [`Self::clear`], which keeps its buffers.
///
/// ```
/// use klog::{CreateOptions, Manager, Offset, TopicPartition, WriteBatch};
/// # let dir = tempfile::tempdir().unwrap();
/// let manager = Manager::open_dir(dir.path())?;
/// let mut batch = WriteBatch::new();
/// for topic in ["invoices", "shipments"] {
///     let log = manager.get_or_create_log(&TopicPartition::new(topic, 0), &CreateOptions::default())?;
///     batch.append(&log).push(log.now(), None, Some(b"order 1"), std::iter::empty())?;
/// }
/// manager.write(&mut batch)?;
/// assert_eq!(batch.result(1).map(|done| done.first_offset), Some(Offset(0)));
/// # Ok::<(), klog::Error>(())
/// ```
#[derive(Default)]
pub struct WriteBatch {
    pub(super) items: Vec<Item>,
    pub(super) failed_item: Option<usize>,
    /// What the caller has already decided about the space for this write, if anything.
    pub(super) admitted: Option<Admitted>,
    /// The builders of removed items, whose buffers the next items reuse.
    #[expect(clippy::vec_box, reason = "they move in and out of the items")]
    spare: Vec<Box<BatchBuilder>>,
}

/// One append, commit or condition.
pub(super) struct Item {
    /// What the log layer writes or checks. For a commit, its log becomes the offsets log.
    pub(super) part: WriteItem,
    pub(super) builder: Box<BatchBuilder>,
    /// Set if the item is a commit.
    pub(super) commit: Option<Position>,
    /// Set if the item is a condition on the latest record of a key.
    pub(super) key: Option<KeyCondition>,
    /// `Manager::write_together` joins the items of several `WriteBatch`es into one list, and sets this on the first item of each. The
    /// boundary matters because a condition sees the records of earlier batches, but not those of its own.
    pub(super) starts_batch: bool,
}

/// The items of a write in the queue of its directory.
pub(super) type QueuedItems = Queued<Vec<Item>, Outcome<()>>;

/// An offset to commit.
pub(super) struct Position {
    pub(super) log: Arc<Log>,
    pub(super) group: String,
    pub(super) offset: Offset,
    /// A store's state of the group, which is written in one record batch with the commit.
    pub(super) notes: Vec<Note>,
    /// The offsets log that is due for compaction after this commit, if any. The write sets it, and the writing thread then compacts that
    /// log.
    pub(super) due: Option<Arc<Log>>,
}

impl WriteBatch {
    /// An empty batch.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an append of one record batch, and returns the builder for its records. The topic's `compression.type` applies.
    pub fn append(&mut self, log: &Arc<Log>) -> &mut BatchBuilder {
        &mut self.push(log).builder
    }

    /// Adds a commit of the next offset that `group` will read from `log`, which may be in any directory of the manager.
    pub fn commit_offset(&mut self, log: &Arc<Log>, group: &str, offset: Offset) {
        self.commit_noted(log, group, offset, Vec::new());
    }

    /// As `Self::commit_offset`, and also stores `notes`: the records in which a store keeps further state of the group.
    pub(crate) fn commit_noted(
        &mut self,
        log: &Arc<Log>,
        group: &str,
        offset: Offset,
        notes: Vec<Note>,
    ) {
        self.push(log).commit = Some(Position {
            log: Arc::clone(log),
            group: group.to_owned(),
            offset,
            notes,
            due: None,
        });
    }

    /// Adds the condition that `log` ends at `offset` before the write. Otherwise the write fails with LOG_END_MISMATCH.
    pub fn expect_end(&mut self, log: &Arc<Log>, offset: Offset) {
        self.push(log).part.expected_end = Some(offset);
    }

    /// Adds the condition of [`Table::append_if`]: before the write, the latest record of `key` is at the offset `expected` in
    /// `log`, or the key is absent for `None`. Otherwise the write fails with KEY_MISMATCH.
    pub fn expect_key(
        &mut self,
        table: &Table,
        log: &Arc<Log>,
        key: &[u8],
        expected: Option<Offset>,
    ) {
        self.expect(log, KeyCondition::new(table, key, expected));
    }

    pub(crate) fn expect(&mut self, log: &Arc<Log>, condition: KeyCondition) {
        self.push(log).key = Some(condition);
    }

    /// Has `witness` receive the offsets that the records will get, just before they are written. It can still reject the write. A store
    /// uses this to record the offsets, so that after a crash it can tell whether the write took place. Does nothing in an empty batch.
    pub(crate) fn set_witness(&mut self, witness: Arc<dyn Witness>) {
        if let Some(first) = self.items.first_mut() {
            first.part.witness = Some(witness);
        }
    }

    /// Sets the rank that the write gets if its first attempt finds no space, and whether unread records were already deleted for it.
    /// Otherwise the manager infers the rank from the items.
    pub(crate) fn set_admitted(&mut self, admitted: Admitted) {
        self.admitted = Some(admitted);
    }

    /// Removes all items.
    pub fn clear(&mut self) {
        self.truncate(0);
    }

    /// The number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether it has no item.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// What the last write has appended for an item. `None` if it failed, or if the item has no records.
    #[must_use]
    pub fn result(&self, item: usize) -> Option<AppendResult> {
        let item = self.items.get(item)?;
        if item.commit.is_some() {
            return None;
        }
        item.part.result
    }

    /// The item that made the last write fail, if a single one did.
    #[must_use]
    pub fn failed_item(&self) -> Option<usize> {
        self.failed_item
    }

    /// Keeps the first `len` items.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.spare
            .extend(self.items.drain(len..).rev().map(|item| item.builder));
        self.failed_item = None;
    }

    fn push(&mut self, log: &Arc<Log>) -> &mut Item {
        let at = self.len();
        let mut builder = self.spare.pop().unwrap_or_default();
        builder.clear();
        self.items.push(Item {
            part: WriteItem::new(log),
            builder,
            commit: None,
            key: None,
            starts_batch: false,
        });
        &mut self.items[at]
    }
}

impl fmt::Debug for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partition = self.part.log.partition();
        match &self.commit {
            Some(Position { log, group, .. }) => {
                write!(f, "commit of group {group} in {}", log.partition())
            }
            None if self.part.expected_end.is_some() || self.key.is_some() => {
                write!(f, "condition on {partition}")
            }
            None => write!(f, "append to {partition}"),
        }
    }
}

impl fmt::Debug for WriteBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.items).finish()
    }
}
