//! The check before a backup or a pushed state is replaced: each log of the old copy must continue in the new one, apart from what
//! its owner has deleted.
//!
//! A log cannot list all that it has deleted, but it knows what it has lost. Any other record that is gone was deleted on purpose.

use std::ops::Range;

use crate::types::Offset;

/// One log of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// Tells it from another log of its name, if that is known.
    pub id: Option<String>,
    /// The offsets of its records. Those of a new copy end where they are known to differ from the old one's.
    pub offsets: Range<Offset>,
    /// The offsets of each segment that the log had lost when the copy was made.
    pub lost: Vec<Range<Offset>>,
}

/// What a new copy lacks of a log in the old one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// The whole log.
    Missing,
    /// All records, because another log has its name.
    Replaced,
    /// A lost segment's records, from this offset on.
    Segment(Offset),
    /// All records from this offset on.
    Tail(Offset),
}

/// Compares a log that its owner has not deleted as a whole. `new` is `None` if the new copy has no log of that name. Returns all that
/// is lacking, because an override may accept only one kind.
#[must_use]
pub fn shortfall(old: &Extent, new: Option<&Extent>) -> Vec<Shortfall> {
    // Even an empty log has a declaration and groups.
    let Some(new) = new else {
        return vec![Shortfall::Missing];
    };
    if old.offsets.is_empty() {
        return Vec::new();
    }
    if old.id.is_some() && old.id != new.id {
        return vec![Shortfall::Replaced];
    }
    let mut found = Vec::new();
    let mut known = old.lost.clone();
    for lost in &new.lost {
        // The same offsets can be lost twice, so each earlier loss explains only one.
        if let Some(at) = known.iter().position(|earlier| earlier == lost) {
            known.swap_remove(at);
            continue;
        }
        let first = lost.start.max(old.offsets.start);
        if first < lost.end.min(old.offsets.end) {
            found.push(Shortfall::Segment(first));
        }
    }
    if new.offsets.end < old.offsets.end {
        found.push(Shortfall::Tail(new.offsets.end.max(old.offsets.start)));
    }
    found
}
