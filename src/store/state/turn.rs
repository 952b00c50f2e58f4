//! An ordered group: which member receives, and what it has acknowledged.

use super::Standing;
use crate::format::group_notes::{Active, MemberId};
use crate::store::Token;
use crate::store::protocol::Progress;
use crate::types::Offset;

#[derive(Debug)]
pub(in crate::store) struct Turn {
    active: Option<Active>,
    committed: Vec<Offset>,
}

impl Turn {
    /// Takes the committed offset and the active member of each partition. A member is active only if all name it.
    pub(in crate::store) fn new(stored: &[(Offset, Option<Active>)]) -> Self {
        let active = stored.first().and_then(|(_, active)| *active);
        Self {
            active: active.filter(|_| stored.iter().all(|(_, other)| *other == active)),
            committed: stored.iter().map(|(offset, _)| *offset).collect(),
        }
    }

    pub(in crate::store) fn member(&self) -> Option<MemberId> {
        self.active.map(|active| active.member)
    }

    pub(in crate::store) fn committed(&self) -> &[Offset] {
        &self.committed
    }

    pub(in crate::store) fn pass_to(&mut self, active: Option<Active>) {
        self.active = active;
    }

    /// Returns whether it is the member's turn. If the turn is new to it, moves it to the committed offsets.
    pub(in crate::store) fn resume(&self, member: MemberId, progress: &mut Progress) -> bool {
        let Some(active) = self.active.filter(|active| active.member == member) else {
            return false;
        };
        if std::mem::replace(&mut progress.epoch, active.epoch) != active.epoch {
            for place in &mut progress.places {
                place.offset = self
                    .committed
                    .get(place.lane as usize)
                    .copied()
                    .unwrap_or(place.end);
                place.missed = 0;
            }
        }
        true
    }

    pub(in crate::store) fn is_current(&self, token: Token) -> bool {
        self.is_held_by(token.member, token.serial)
    }

    pub(in crate::store) fn is_held_by(&self, member: MemberId, epoch: u64) -> bool {
        self.active == Some(Active { member, epoch })
    }

    pub(in crate::store) fn standing(&self, token: Token) -> Standing {
        match self.committed.get(token.lane as usize) {
            Some(committed) if token.offset < committed.0 => Standing::Finished,
            Some(_) if self.is_current(token) => Standing::Held,
            _ => Standing::Lost,
        }
    }

    pub(in crate::store) fn commit(&mut self, lane: usize, offset: Offset) {
        self.committed[lane] = offset;
    }
}
