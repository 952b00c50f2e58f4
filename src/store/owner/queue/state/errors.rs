//! The texts of the last errors of the jobs in one log. A *job* is a record that a group of workers has read and not finished.
//!
//! In an outage thousands of jobs fail with the same error, so a job stores only the id of its text. Each text is one *note*, a small
//! value that is stored beside the group's committed offset. It is written when a job first uses it, and deleted after the last use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::format::group_notes::{self as notes, ErrorId, FIRST_ERROR, Note};

/// The approximate size of a note without its text, in bytes.
const TEXT_OVERHEAD: usize = 64;

#[derive(Debug)]
struct Known {
    text: Arc<str>,
    /// The number of jobs whose last error is this text.
    uses: usize,
    is_stored: bool,
}

/// A text keeps its id until its note is deleted, so a stored job never names another text.
#[derive(Debug, Default)]
pub(super) struct Errors {
    texts: BTreeMap<ErrorId, Known>,
    ids: BTreeMap<Arc<str>, ErrorId>,
    /// The size of all texts' notes, including their overhead.
    bytes: usize,
    /// The texts whose notes may have to be written or deleted.
    changed: BTreeSet<ErrorId>,
}

impl Errors {
    /// Reads the texts from a log's notes. The caller then counts their uses with [`Self::add_use`], and the next write deletes the unused
    /// ones.
    pub(super) fn load(stored: &BTreeMap<u32, Vec<u8>>) -> Self {
        let mut errors = Self::default();
        for (id, text) in notes::read_errors(stored) {
            errors.insert(id, text.into()).is_stored = true;
        }
        errors
    }

    /// Adds a text that is not stored yet, under an unused id.
    fn insert(&mut self, id: ErrorId, text: Arc<str>) -> &mut Known {
        self.bytes += text.len() + TEXT_OVERHEAD;
        self.ids.insert(Arc::clone(&text), id);
        let known = Known {
            text,
            uses: 0,
            is_stored: false,
        };
        self.changed.insert(id);
        self.texts.remove(&id);
        self.texts.entry(id).or_insert(known)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    pub(super) fn text(&self, id: ErrorId) -> Option<&Arc<str>> {
        self.texts.get(&id).map(|known| &known.text)
    }

    /// Returns the id of a text, and adds the text if it is new. Returns `None` if that would exceed `bytes_max`, or no id is free.
    pub(super) fn id_of(&mut self, text: &Arc<str>, bytes_max: usize) -> Option<ErrorId> {
        if let Some(id) = self.ids.get(text) {
            return Some(*id);
        }
        if self.bytes + text.len() + TEXT_OVERHEAD > bytes_max {
            return None;
        }
        // The ids in use are sorted, so the first mismatch is the lowest free one.
        let mut all = (1..notes::REQUEUED.get()).filter_map(ErrorId::new);
        let mut used = self.texts.keys();
        let id = all.find(|id| used.next() != Some(id))?;
        self.insert(id, Arc::clone(text));
        Some(id)
    }

    pub(super) fn add_use(&mut self, id: ErrorId) {
        self.texts.entry(id).and_modify(|known| known.uses += 1);
    }

    pub(super) fn remove_use(&mut self, id: ErrorId) {
        self.texts.entry(id).and_modify(|known| known.uses -= 1);
        self.changed.insert(id);
    }

    /// Returns the notes to write, or with `None` to delete. `ending` has the error id of each job that the same write finishes, and those
    /// uses no longer count.
    pub(super) fn changes(&self, ending: impl Iterator<Item = ErrorId>) -> Vec<Note> {
        let mut losses: BTreeMap<_, usize> = self.changed.iter().map(|id| (*id, 0)).collect();
        for id in ending {
            *losses.entry(id).or_default() += 1;
        }
        let change = |(id, lost): (ErrorId, usize)| {
            let known = self.texts.get(&id)?;
            let is_needed = known.uses > lost;
            let value = is_needed.then(|| notes::write_error(&known.text));
            (is_needed != known.is_stored).then_some((FIRST_ERROR + u32::from(id.get()), value))
        };
        losses.into_iter().filter_map(change).collect()
    }

    /// Must follow the write of [`Self::changes`].
    pub(super) fn mark_stored(&mut self) {
        while let Some(id) = self.changed.pop_first() {
            match self.texts.get_mut(&id) {
                Some(known) if known.uses > 0 => known.is_stored = true,
                Some(unused) => {
                    self.bytes -= unused.text.len() + TEXT_OVERHEAD;
                    self.ids.remove(&unused.text);
                    self.texts.remove(&id);
                }
                None => {}
            }
        }
    }
}
