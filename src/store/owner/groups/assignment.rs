//! A consumer group that reads in order: which one of its *members* (subscriptions) is *active* and receives all partitions, and what the
//! group has committed. The active member is stored as a *note*, a small value beside each partition's committed offset.
//!
//! Each assignment of an active member has a random *epoch*. The member's read position carries the epoch, and so does the *token* with
//! which it acknowledges a record, in the field `serial`. The positions and tokens of an earlier assignment are thus void.

use crate::error::Result;
use crate::format::group_notes::{ACTIVE, Active, MemberId};
use crate::manager::Noted;
use crate::store::Token;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::queue::TokenState;
use crate::store::protocol::{Progress, random_id};
use crate::types::Offset;

#[derive(Debug)]
pub(crate) struct Assignment {
    active: Option<Active>,
    /// The committed offset in each partition, or its log start offset if there is no commit.
    committed: Vec<Offset>,
    /// For each partition, the offset below which an operator has skipped records.
    skipped_below: Vec<Offset>,
    /// For each partition, the offset below which the active member may have received records. `None` until it has fetched from this owner.
    delivered_below: Option<Vec<Offset>>,
}

impl Assignment {
    /// `noted` has what the group has stored in each partition.
    pub(super) fn load(group: StoredGroup<'_>, noted: &[Noted]) -> Self {
        let active_in = |noted: &Noted| {
            noted
                .notes
                .get(&ACTIVE)
                .and_then(|note| Active::parse(note))
        };
        // A member is active only if all partitions name it. A reset of one partition thus makes it start again.
        let active = noted.first().and_then(active_in);
        let logs = group.topic().logs();
        Self {
            active: active.filter(|_| noted.iter().all(|other| active_in(other) == active)),
            committed: (noted.iter().zip(logs))
                .map(|(noted, log)| noted.position.unwrap_or(log.start_offset()))
                .collect(),
            skipped_below: vec![Offset::ZERO; logs.len()],
            delivered_below: None,
        }
    }

    pub(super) fn member(&self) -> Option<MemberId> {
        self.active.map(|active| active.member)
    }

    pub(crate) fn committed(&self) -> &[Offset] {
        &self.committed
    }

    /// Makes `member` active in a new epoch, or with `None` leaves the group without an active member. This is stored, so that the member
    /// stays active when another process takes over the store.
    pub(super) fn assign(
        &mut self,
        group: StoredGroup<'_>,
        member: Option<MemberId>,
    ) -> Result<()> {
        let epoch = random_id()?;
        let active = member.map(|member| Active { member, epoch });
        for log in group.topic().logs() {
            // This stores a note beside the committed offset, and leaves that unchanged.
            group.store(log, None, &[(ACTIVE, active.map(Active::write))])?;
        }
        self.active = active;
        self.delivered_below = Some(self.committed.clone());
        Ok(())
    }

    /// Returns whether the member is the active one, which it becomes if there is none. `progress` has the member's read position in each
    /// partition, and is reset to the committed offsets if it belongs to another epoch, or is below them.
    pub(crate) fn claim(
        &mut self,
        group: StoredGroup<'_>,
        member: MemberId,
        progress: &mut Progress,
    ) -> Result<bool> {
        if self.active.is_none() {
            self.assign(group, Some(member))?;
        }
        let Some(active) = self.active.filter(|active| active.member == member) else {
            return Ok(false);
        };
        let is_new_epoch = std::mem::replace(&mut progress.epoch, active.epoch) != active.epoch;
        for place in &mut progress.places {
            // A position in a partition that the topic lacks is moved to its end, so that nothing is read there.
            let committed = self.committed.get(place.log_index as usize).copied();
            if is_new_epoch || committed > Some(place.offset) {
                place.offset = committed.unwrap_or(place.end);
                // It counts the records that were deleted before the old position reached them, and no longer applies.
                place.missed = 0;
            }
        }
        self.note_delivered(progress);
        Ok(true)
    }

    /// Must precede each reply that gives records to the active member. `progress` is its read position after them.
    pub(crate) fn note_delivered(&mut self, progress: &Progress) {
        if self.active.map(|active| active.epoch) != Some(progress.epoch) {
            return;
        }
        let delivered = (self.delivered_below).get_or_insert_with(|| self.committed.clone());
        for place in &progress.places {
            if let Some(below) = delivered.get_mut(place.log_index as usize) {
                *below = place.offset.max(*below);
            }
        }
    }

    /// The offset after the records that the group is known to have received from a partition.
    pub(super) fn next_undelivered(&self, log_index: usize) -> Offset {
        self.delivered_below.as_ref().unwrap_or(&self.committed)[log_index]
    }

    /// Whether a record is sure to be delivered from now on. The successor of a member that has gone gets all uncommitted records.
    pub(super) fn will_deliver(
        &self,
        log_index: usize,
        offset: Offset,
        is_alive: impl FnOnce(MemberId) -> bool,
    ) -> bool {
        let is_undelivered =
            (self.delivered_below.as_ref()).is_some_and(|below| offset >= below[log_index]);
        offset >= self.committed[log_index]
            && (is_undelivered || !self.member().is_some_and(is_alive))
    }

    /// Starts a new epoch, if `member` is still active in `epoch`. The caller has found that records which the member has read were lost,
    /// and that their offsets may be reused. Its acknowledgements would skip the new records, so it must restart from the committed
    /// offsets.
    pub(crate) fn restart(
        &mut self,
        group: StoredGroup<'_>,
        member: MemberId,
        epoch: u64,
    ) -> Result<()> {
        if self.active == Some(Active { member, epoch }) {
            self.assign(group, Some(member))?;
        }
        Ok(())
    }

    /// Raises a committed offset for an operator. The epoch stays, so the member keeps its other records.
    pub(super) fn skip_below(
        &mut self,
        group: StoredGroup<'_>,
        log_index: usize,
        end: Offset,
    ) -> Result<()> {
        if end > self.committed[log_index] {
            let log = &group.topic().logs()[log_index];
            // A commit must not refer to records that a power cut can still undo.
            log.flush_appended(end)?;
            group.store(log, Some(end), &[])?;
            self.committed[log_index] = end;
            self.skipped_below[log_index] = end;
        }
        Ok(())
    }

    /// Whether the records that were read ahead together with a finished one may have been skipped.
    pub(crate) fn has_skipped(&self, token: Token) -> bool {
        let skipped_below = self.skipped_below.get(token.log_index as usize);
        !self.is_current(token) || skipped_below.is_some_and(|end| token.offset < end.0)
    }

    /// Whether a token is of the present epoch.
    fn is_current(&self, token: Token) -> bool {
        self.active
            == Some(Active {
                member: token.member,
                epoch: token.serial,
            })
    }

    pub(super) fn token_state(&self, token: Token) -> TokenState {
        match self.committed.get(token.log_index as usize) {
            Some(committed) if token.offset < committed.0 => TokenState::Finished,
            Some(_) if self.is_current(token) => TokenState::Held,
            _ => TokenState::Lost,
        }
    }

    /// Commits the offset after a held record, which finishes the earlier ones too.
    pub(crate) fn acknowledge(&mut self, group: StoredGroup<'_>, token: Token) -> Result<()> {
        let log_index = token.log_index as usize;
        let next = Offset(token.offset).saturating_next();
        group.store(&group.topic().logs()[log_index], Some(next), &[])?;
        self.note_commit(group, log_index, next);
        Ok(())
    }

    /// Must follow the write of a commit.
    pub(super) fn note_commit(&mut self, group: StoredGroup<'_>, log_index: usize, offset: Offset) {
        let first = self.committed[log_index].max(group.topic().logs()[log_index].start_offset());
        group
            .topic()
            .counters()
            .of(group.name())
            .add_finished((offset - first).max(0).unsigned_abs());
        self.committed[log_index] = offset;
    }
}
