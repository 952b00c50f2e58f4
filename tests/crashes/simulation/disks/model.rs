//! What the application knows about one partition. A call that fails may or may not have had its effect, so there are alternatives.

use std::collections::BTreeSet;

/// The values of a log's records, which are unique in a run.
pub(super) type Records = Vec<u32>;

#[derive(Debug)]
pub(super) struct Partition {
    /// What it may hold. `None` is no log.
    pub(super) contents: BTreeSet<Option<Records>>,
    /// Where its group may resume. A group without a committed offset resumes at 0.
    pub(super) positions: BTreeSet<i64>,
    /// The directory in which it was last seen.
    pub(super) home: Option<usize>,
    /// Whether only this run has failed to create it. The manager must then keep track of the remains.
    pub(super) has_failed_in_this_run: bool,
    /// Whether an unfinished move may have left a copy or a note.
    pub(super) has_move_traces: bool,
}

impl Partition {
    pub(super) fn new() -> Self {
        Self {
            contents: [None].into(),
            positions: [0].into(),
            home: None,
            has_failed_in_this_run: false,
            has_move_traces: false,
        }
    }

    pub(super) fn is_absent(&self) -> bool {
        self.contents.iter().all(Option::is_none)
    }

    /// Whether the application may say that the log is new.
    pub(super) fn is_new(&self) -> bool {
        self.is_absent() || self.has_failed_in_this_run
    }

    /// Applies a change of the records, which is only possible unless it `is_done`.
    pub(super) fn change(&mut self, is_done: bool, change: impl Fn(&Records) -> Option<Records>) {
        let changed: BTreeSet<_> = self.contents.iter().flatten().map(change).collect();
        if is_done {
            self.contents.clear();
        }
        self.contents.extend(changed);
    }

    /// As [`Self::change`], for the position.
    pub(super) fn reposition(&mut self, is_done: bool, change: impl Fn(i64) -> i64) {
        let changed: BTreeSet<_> = self.positions.iter().copied().map(change).collect();
        if is_done {
            self.positions.clear();
        }
        self.positions.extend(changed);
    }

    /// Checks what the partition holds, which then is the only alternative.
    pub(super) fn observe(&mut self, found: Option<Records>) -> Result<(), String> {
        if !self.contents.contains(&found) {
            return Err(format!("found {found:?}, but expected {self:?}"));
        }
        if found.is_none() {
            (self.positions, self.home) = ([0].into(), None);
        }
        self.contents = [found].into();
        Ok(())
    }
}
