//! One consumer group in memory: its members, and whether they read in order or are workers.
//!
//! A *member* is one subscription of a *session*, an open store handle in any process. This code runs in the *owner*, the process that has
//! the store's logs open; when it exits, another takes over. A closed connection does not prove that a process has died. So each request of any
//! member first checks the others, and takes back the records that the missing ones were holding.
//!
//! Each delivered record has a *token*, with which the member answers it. The token names the member, the record and a `serial`: the number
//! of the worker's request, or the epoch in which a member reads in order.

use std::collections::{BTreeMap, BTreeSet};

use super::Assignment;
use super::tombstones::TombstoneCheck;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{MEMBERSHIP, MemberId, Membership};
use crate::manager::{Manager, WriteBatch};
use crate::store::owner::commits::{RECHECK, StoredGroup};
use crate::store::owner::queue::{Finishing, TokenState, WorkQueue};
use crate::store::owner::sessions::{Liveness, Sessions};
use crate::store::owner::views;
use crate::store::protocol::View;
use crate::store::{Retries, Token};
use crate::types::Offset;

/// The most members that are stored. Each join rewrites them all, and any one that is alive keeps the group from changing its mode.
const STORED_MEMBERS_MAX: usize = 64;

/// How a group consumes. That can change only while it has no members.
pub(crate) enum Mode {
    /// One member at a time reads all partitions in order.
    Ordered(Assignment),
    /// All members are workers. They take single records, called *jobs*, and finish them in any order.
    Parallel(Box<WorkQueue>),
}

pub(crate) struct Group {
    mode: Mode,
    is_paused: bool,
    /// The members, each with the number of its last request for work if this owner has seen one.
    members: BTreeMap<MemberId, Option<u64>>,
    /// The value of `Sessions::version` when all members were last found connected. That counter rises whenever a connected member may have
    /// left, so no check is needed while it is unchanged.
    checked_version: Option<u64>,
    /// As it was last stored.
    membership: Membership,
    /// Whether `members` has changed since.
    has_new_members: bool,
    tombstones: TombstoneCheck,
}

impl Group {
    /// Creates a group from its loaded state. Its first members are those that the state names, and may have been connected only to an
    /// earlier owner.
    pub(super) fn new(mode: Mode, is_paused: bool, membership: Membership) -> Self {
        let mut members = membership.members.clone();
        match &mode {
            Mode::Ordered(assignment) => members.extend(assignment.member()),
            Mode::Parallel(queue) => members.extend(queue.jobs().selection().holders()),
        }
        Self {
            mode,
            is_paused,
            members: members.into_iter().map(|member| (member, None)).collect(),
            checked_version: None,
            membership,
            has_new_members: false,
            tombstones: TombstoneCheck::default(),
        }
    }

    /// Fails if the group has missed a tombstone, and `member` is the one to be told.
    pub(crate) fn check_tombstones(
        &mut self,
        manager: &Manager,
        stored: StoredGroup<'_>,
        member: MemberId,
    ) -> Result<()> {
        self.tombstones.run(manager, &self.mode, stored, member)
    }

    /// The group has no members.
    pub(super) fn change_mode(&mut self, mode: Mode) {
        let stored = std::mem::take(&mut self.membership);
        *self = Self::new(mode, self.is_paused, Membership::default());
        self.membership = stored;
        self.has_new_members = true;
    }

    /// Whether its latest member has read in order, or it has had no worker. Without members such a group may still be loaded with its
    /// jobs, so that its dead letters can be listed and changed.
    pub(crate) fn reads_in_order(&self) -> bool {
        matches!(self.mode, Mode::Ordered(_)) || self.membership.has_left_work
    }

    /// Stores the members if they have changed, so that the next owner knows them before their first request.
    pub(super) fn store_members(&mut self, stored: StoredGroup<'_>) -> Result<()> {
        if !self.has_new_members {
            return Ok(());
        }
        let has_left_work = match self.mode {
            _ if self.members.is_empty() => self.membership.has_left_work,
            Mode::Ordered(_) => stored.dead_letters()?.is_some(),
            Mode::Parallel(_) => false,
        };
        let members = self
            .members
            .keys()
            .copied()
            .take(STORED_MEMBERS_MAX)
            .collect();
        let membership = Membership {
            has_left_work,
            members,
        };
        if membership != self.membership {
            match stored.store(
                stored.topic().first_log(),
                None,
                &[(MEMBERSHIP, membership.write())],
            ) {
                // A full disk must not keep consumers out. The next change of the members tries again.
                Err(e) if !e.lacks_space() => return Err(e),
                _ => self.membership = membership,
            }
        }
        self.has_new_members = false;
        Ok(())
    }

    pub(crate) fn mode(&self) -> &Mode {
        &self.mode
    }

    /// Present if the group reads in order.
    pub(crate) fn assignment(&mut self) -> Option<&mut Assignment> {
        match &mut self.mode {
            Mode::Ordered(assignment) => Some(assignment),
            Mode::Parallel(_) => None,
        }
    }

    /// Present if its members are workers.
    pub(crate) fn queue(&mut self) -> Option<&mut WorkQueue> {
        match &mut self.mode {
            Mode::Parallel(queue) => Some(queue),
            Mode::Ordered(_) => None,
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub(super) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    pub(crate) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    pub(super) fn add_member(&mut self, member: MemberId) {
        self.members.entry(member).or_insert_with(|| {
            // The new member may already have left, before the version that was last checked. So the next request must check again.
            self.checked_version = None;
            self.has_new_members = true;
            None
        });
    }

    /// The members whose subscriptions are open.
    pub(super) fn live_members(&self, sessions: &Sessions) -> BTreeSet<MemberId> {
        self.members
            .keys()
            .copied()
            .filter(|member| sessions.is_alive(*member))
            .collect()
    }

    /// Records that a member has sent the request for work numbered `serial`. Returns the highest number that it had sent before.
    pub(crate) fn note_request(&mut self, member: MemberId, serial: u64) -> Option<u64> {
        let latest = self.members.entry(member).or_default();
        std::mem::replace(latest, Some(serial).max(*latest))
    }

    /// Takes back the records of members that have left or died, and ends the retry delays and time limits that have passed. A group stores
    /// no retry `policy`, so the caller passes that of the worker whose request is running, or `None` for a member that reads in order.
    pub(super) fn update(
        &mut self,
        sessions: &Sessions,
        stored: StoredGroup<'_>,
        policy: Option<&Retries>,
    ) -> Result<()> {
        if let Some(queue) = self.queue() {
            queue.set_time();
        }
        let member_count = self.members.len();
        self.remove_gone(sessions, stored, policy)?;
        let has_lost_member = self.members.len() < member_count;
        if let Some((queue, policy)) = self.queue().zip(policy) {
            let has_timed_out = queue.run_deadlines(policy);
            // A read-only handle sees only what is stored, and the request may store nothing. After a failure the group's next write
            // includes these changes.
            if has_lost_member || has_timed_out {
                let _ = queue.store(stored);
                // The request's own delay or time limit must not include that write.
                queue.set_time();
            }
        }
        Ok(())
    }

    fn remove_gone(
        &mut self,
        sessions: &Sessions,
        stored: StoredGroup<'_>,
        policy: Option<&Retries>,
    ) -> Result<()> {
        let mut checked = Some(sessions.version());
        if self.checked_version == checked {
            return Ok(());
        }
        for member in self.members.keys().copied().collect::<Vec<_>>() {
            let liveness = sessions.liveness(member);
            match (liveness, &mut self.mode, policy) {
                (Liveness::Attached, ..) => continue,
                // The member's process is alive but not connected, as after a change of owner, so it keeps its records. Its death would not
                // change the sessions' version, so it is polled.
                (Liveness::Detached, ..) => {
                    checked = None;
                    stored.wake_within(RECHECK);
                    continue;
                }
                (_, Mode::Ordered(assignment), _) if assignment.member() == Some(member) => {
                    assignment.assign(stored, None)?;
                }
                (_, Mode::Ordered(_), _) => {}
                (Liveness::Dead, Mode::Parallel(queue), Some(policy)) => {
                    queue.note_death(member, policy);
                }
                // A worker that closes has done nothing wrong, so its jobs are not charged an attempt.
                (_, Mode::Parallel(queue), _) => queue.take_back(member, 0),
            }
            self.members.remove(&member);
            self.has_new_members = true;
            stored.wake();
            if liveness == Liveness::Dead {
                sessions.remove_stale_locks();
            }
        }
        self.checked_version = checked;
        Ok(())
    }

    pub(crate) fn token_state(&self, token: Token) -> TokenState {
        match &self.mode {
            Mode::Ordered(assignment) => assignment.token_state(token),
            Mode::Parallel(queue) => queue.jobs().token_state(token),
        }
    }

    /// As [`Self::token_state`], but first checks that the token's offset still has the record that was delivered. An I/O error can lose
    /// unsynced records, whose offsets are then reused. The `view` identifies the records that the member has read. If this one was
    /// replaced, a member that reads in order restarts from the committed offsets, and its tokens become void.
    pub(crate) fn token_state_in(
        &mut self,
        stored: StoredGroup<'_>,
        token: Token,
        view: Option<&View>,
    ) -> Result<TokenState> {
        if Offset(token.offset) >= views::replaced_from(view, stored.topic(), token.log_index)?
            && let Some(assignment) = self.assignment()
        {
            assignment.restart(stored, token.member, token.serial)?;
        }
        Ok(self.token_state(token))
    }

    /// Adds the commits that acknowledge the held records in `finishing` to an atomic write. The group must stay locked until
    /// [`Self::complete`].
    pub(crate) fn prepare(
        &self,
        stored: StoredGroup<'_>,
        finishing: &Finishing,
        batch: &mut WriteBatch,
    ) -> Result<()> {
        for (index, offsets) in finishing.by_log() {
            match (&self.mode, offsets.last()) {
                (Mode::Ordered(_), Some(last)) => {
                    batch.commit_offset(
                        &stored.topic().logs()[index],
                        stored.name(),
                        last.saturating_next(),
                    );
                }
                (Mode::Parallel(queue), _) => {
                    queue.prepare(stored, queue.jobs().source(index), offsets, batch)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Finishes the records in memory. Must follow the write that [`Self::prepare`] has added to, if it has succeeded.
    pub(crate) fn complete(&mut self, stored: StoredGroup<'_>, finishing: &Finishing) {
        for (index, offsets) in finishing.by_log() {
            match (&mut self.mode, offsets.last()) {
                (Mode::Ordered(assignment), Some(last)) => {
                    assignment.note_commit(stored, index, last.saturating_next());
                }
                (Mode::Parallel(queue), _) => {
                    queue.complete(stored, queue.jobs().source(index), offsets);
                }
                _ => {}
            }
        }
    }
}

/// The error for an answer to a record that is not held.
pub(crate) fn not_held(stored: StoredGroup<'_>, token: Token, state: TokenState) -> Error {
    let why = if state == TokenState::Finished {
        "it is finished"
    } else {
        "it was answered, its time limit has passed, or the group was reset, and it is delivered again"
    };
    let text = format!(
        "group {} does not hold the record at offset {} of topic {}: {why}",
        stored.name(),
        token.offset,
        stored.topic().name()
    );
    Error::new(ErrorKind::NotHeld, text).at_offset(token.offset)
}
