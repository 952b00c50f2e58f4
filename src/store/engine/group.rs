//! The groups of a topic: their members, and whether they are ordered or parallel. A group is in memory while it has members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::catalog::{Topic, dead_letters_of};
use super::declare::ensure_dead_letters;
use super::sessions::Liveness;
use super::work::Work;
use super::write::TransactionQueue;
use super::{Parts, views};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{ACTIVE, Active, MARKS, Marks, MemberId, Note, Renaming};
use crate::log::Log;
use crate::manager::{Noted, WriteBatch};
use crate::store::protocol::{Reader, View, random_id};
use crate::store::state::{Now, Standing, Turn};
use crate::store::{Retries, Token};
use crate::types::Offset;

/// How often waiting members check what wakes nobody, such as the lock of a process without a connection.
pub(super) const RECHECK: Duration = Duration::from_millis(50);

/// The place of a group, which may not be in memory.
#[derive(Default)]
pub(super) struct Slot {
    group: Mutex<Option<Group>>,
    pub(super) transactions: TransactionQueue,
}

impl Slot {
    pub(super) fn lock(&self) -> MutexGuard<'_, Option<Group>> {
        self.group.lock()
    }
}

#[derive(Default)]
pub(super) struct Groups(Mutex<BTreeMap<String, Arc<Slot>>>);

impl Groups {
    pub(super) fn slot(&self, name: &str) -> Arc<Slot> {
        let mut all = self.0.lock();
        if let Some(slot) = all.get(name) {
            return Arc::clone(slot);
        }
        all.retain(|_, slot| {
            Arc::get_mut(slot).is_none_or(|unused| unused.group.get_mut().is_some())
        });
        Arc::clone(all.entry(name.to_owned()).or_default())
    }

    pub(super) fn slots(&self) -> Vec<Arc<Slot>> {
        self.0.lock().values().cloned().collect()
    }
}

/// What an operation on a group needs.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) parts: &'a Parts,
    pub(super) topic: &'a Topic,
    pub(super) group: &'a str,
}

impl Scope<'_> {
    /// Stores a commit and notes, which survive a crash and are synced soon.
    pub(super) fn store(
        self,
        log: &Log,
        offset: Option<Offset>,
        notes: &[Note],
    ) -> Result<Arc<Log>> {
        let offsets = self
            .parts
            .manager
            .commit_noted(log, self.group, offset, notes)?;
        self.parts.upkeep.sync_soon(&offsets, None);
        if offset.is_some() {
            self.parts.upkeep.space_changed();
        }
        Ok(offsets)
    }

    pub(super) fn now(self) -> Now {
        Now::of(&**self.parts.manager.clock())
    }

    pub(super) fn wake_within(self, time: Duration) {
        self.parts.upkeep.wake_within(&self.topic.signal, time);
    }

    /// The name of an ordered group may be too long for one.
    pub(super) fn dead_letters(self) -> Result<Option<Arc<Topic>>> {
        match self
            .parts
            .catalog
            .find(&dead_letters_of(&self.topic.name, self.group))
        {
            Err(e) if e.kind() == ErrorKind::InvalidTopic => Ok(None),
            found => Ok(found?.filter(|dead| dead.kind().is_some())),
        }
    }

    pub(super) fn noted(self) -> Result<Vec<Noted>> {
        self.topic
            .logs
            .iter()
            .map(|log| self.parts.manager.noted(log, self.group))
            .collect()
    }

    pub(super) fn marks(self) -> Result<Marks> {
        Ok(marks_in(
            &self.parts.manager.noted(&self.topic.logs[0], self.group)?,
        ))
    }

    /// Returns the log that the caller must sync.
    pub(super) fn store_marks(self, marks: &Marks) -> Result<Arc<Log>> {
        self.store(&self.topic.logs[0], None, &[(MARKS, marks.write())])
    }

    pub(super) fn renamed(self, renaming: &Renaming) -> Error {
        let text = format!(
            "group {} of topic {} was renamed to {}; use that name, and repeat the rename to remove the old one",
            self.group, self.topic.name, renaming.to
        );
        Error::new(ErrorKind::Closed, text)
    }

    /// Runs `look` on the locked group, or on its stored state if it is not in memory.
    pub(super) fn inspect<T>(self, look: impl FnOnce(&Group) -> Result<T>) -> Result<T> {
        let slot = self.topic.groups.slot(self.group);
        let slot = slot.lock();
        if let Some(group) = &*slot {
            return look(group);
        }
        look(&Group::load(self, false)?)
    }

    fn turn(self, noted: &[Noted]) -> Turn {
        let of = |(noted, log): (&Noted, &Arc<Log>)| {
            (
                noted.position.unwrap_or(log.start_offset()),
                noted
                    .notes
                    .get(&ACTIVE)
                    .and_then(|note| Active::parse(note)),
            )
        };
        Turn::new(
            &noted
                .iter()
                .zip(&self.topic.logs)
                .map(of)
                .collect::<Vec<_>>(),
        )
    }

    /// Stores the active member, so that the next owner leaves the group to it.
    pub(super) fn pass_turn(self, turn: &mut Turn, member: Option<MemberId>) -> Result<()> {
        let epoch = random_id()?;
        let active = member.map(|member| Active { member, epoch });
        for log in &self.topic.logs {
            self.store(log, None, &[(ACTIVE, active.map(Active::write))])?;
        }
        turn.pass_to(active);
        Ok(())
    }
}

/// Takes the notes of the first partition.
pub(super) fn marks_in(noted: &Noted) -> Marks {
    let note = noted.notes.get(&MARKS);
    note.and_then(|note| Marks::parse(note)).unwrap_or_default()
}

pub(super) enum Mode {
    Ordered(Turn),
    Parallel(Box<Work>),
}

pub(super) struct Group {
    pub(super) mode: Mode,
    pub(super) is_paused: bool,
    /// Each has the number of its last request for work, if this owner has seen one.
    members: BTreeMap<MemberId, Option<u64>>,
    /// The changes of the sessions as of which all members were attached.
    checked: Option<u64>,
}

/// The offsets that a write finishes, sorted, for each lane.
pub(super) type Finishing = BTreeMap<usize, Vec<Offset>>;

impl Group {
    /// Reads a group. Unless it `will_run`, it is good only for its status.
    pub(super) fn load(scope: Scope<'_>, will_run: bool) -> Result<Self> {
        let noted = scope.noted()?;
        if will_run && noted.iter().all(|noted| noted.position.is_none()) {
            return Err(Error::new(
                ErrorKind::Closed,
                format!(
                    "group {} of topic {} was deleted; subscribe again to create it",
                    scope.group, scope.topic.name
                ),
            ));
        }
        let marks = marks_in(&noted[0]);
        if let Some(renaming) = marks
            .renaming
            .filter(|renaming| will_run && renaming.is_copied)
        {
            return Err(scope.renamed(&renaming));
        }
        let turn = scope.turn(&noted);
        let mode = match scope.dead_letters()?.filter(|_| turn.member().is_none()) {
            Some(dead) => Mode::Parallel(Work::load(scope, noted, dead, will_run)?),
            None => Mode::Ordered(turn),
        };
        Ok(Self::new(mode, marks.is_paused))
    }

    fn new(mode: Mode, is_paused: bool) -> Self {
        let members = match &mode {
            Mode::Ordered(turn) => turn
                .member()
                .into_iter()
                .map(|member| (member, None))
                .collect(),
            Mode::Parallel(work) => work.jobs.holders().map(|member| (member, None)).collect(),
        };
        Self {
            mode,
            is_paused,
            members,
            checked: None,
        }
    }

    /// Loads the group if necessary, and brings it up to date. It is parallel afterwards if there is a `policy`, and otherwise ordered.
    pub(super) fn open<'g>(
        slot: &'g mut Option<Self>,
        scope: Scope<'_>,
        policy: Option<&Retries>,
    ) -> Result<&'g mut Self> {
        let group = match slot {
            Some(group) => group,
            None => slot.insert(Self::load(scope, true)?),
        };
        if policy.is_some() != matches!(group.mode, Mode::Parallel(_)) {
            group.update(scope, Some(&Retries::default()))?;
            if !group.members.is_empty() {
                let how = if policy.is_some() {
                    "a subscription in order"
                } else {
                    "workers"
                };
                return Err(Error::new(
                    ErrorKind::Busy,
                    format!(
                        "group {} of topic {} has {how}; close that first, or use another group",
                        scope.group, scope.topic.name
                    ),
                ));
            }
            let mode = match policy {
                Some(_) => Mode::Parallel(Work::load(
                    scope,
                    scope.noted()?,
                    ensure_dead_letters(scope.parts, scope.topic, scope.group)?,
                    true,
                )?),
                None => Mode::Ordered(scope.turn(&scope.noted()?)),
            };
            *group = Self::new(mode, group.is_paused);
        }
        group.update(scope, policy)?;
        Ok(group)
    }

    /// As [`Self::open`], and counts the reader as a member.
    pub(super) fn enter<'g>(
        slot: &'g mut Option<Self>,
        scope: Scope<'_>,
        reader: &Reader,
    ) -> Result<&'g mut Self> {
        let group = Self::open(slot, scope, reader.options.work.as_ref())?;
        group.members.entry(reader.id).or_insert_with(|| {
            group.checked = None;
            None
        });
        Ok(group)
    }

    /// Takes back what the members that have gone were holding, and runs the timers.
    fn update(&mut self, scope: Scope<'_>, policy: Option<&Retries>) -> Result<()> {
        if let Mode::Parallel(work) = &mut self.mode {
            work.jobs.set_time(scope.now());
            work.jobs.set_size_limit(scope.parts.limit());
        }
        self.remove_gone(scope, policy)?;
        if let (Mode::Parallel(work), Some(policy)) = (&mut self.mode, policy) {
            work.jobs.run_timers(policy);
        }
        Ok(())
    }

    fn remove_gone(&mut self, scope: Scope<'_>, policy: Option<&Retries>) -> Result<()> {
        let sessions = &scope.parts.sessions;
        let mut checked = Some(sessions.changes());
        if self.checked == checked {
            return Ok(());
        }
        for member in self.members().collect::<Vec<_>>() {
            let liveness = sessions.liveness(member);
            match (liveness, &mut self.mode, policy) {
                (Liveness::Attached, ..) => continue,
                (Liveness::Detached, ..) => {
                    checked = None;
                    scope.wake_within(RECHECK);
                    continue;
                }
                (_, Mode::Ordered(turn), _) if turn.member() == Some(member) => {
                    scope.pass_turn(turn, None)?;
                }
                (_, Mode::Ordered(_), _) => {}
                (Liveness::Dead, Mode::Parallel(work), Some(policy)) => {
                    work.jobs.crash(member, policy);
                }
                (_, Mode::Parallel(work), _) => work.jobs.release(member, 0),
            }
            self.members.remove(&member);
            scope.topic.signal.wake();
            if liveness == Liveness::Dead {
                sessions.remove_stale_locks();
            }
        }
        self.checked = checked;
        Ok(())
    }

    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.members.keys().copied()
    }

    /// The members whose subscriptions are open.
    pub(super) fn live_members(&self, scope: Scope<'_>) -> BTreeSet<MemberId> {
        let lives = |member: &MemberId| {
            let liveness = scope.parts.sessions.liveness(*member);
            matches!(liveness, Liveness::Attached | Liveness::Detached)
        };
        self.members().filter(lives).collect()
    }

    /// Records a member's request for work, and returns its latest one before that.
    pub(super) fn note_request(&mut self, member: MemberId, serial: u64) -> Option<u64> {
        let latest = self.members.entry(member).or_default();
        std::mem::replace(latest, Some(serial).max(*latest))
    }

    /// Ends the turn with this epoch, in which the member has read records that were replaced since. Its acknowledgements would
    /// skip the new ones, so it starts again from the committed offsets.
    pub(super) fn restart_turn(
        &mut self,
        scope: Scope<'_>,
        member: MemberId,
        epoch: u64,
    ) -> Result<()> {
        match &mut self.mode {
            Mode::Ordered(turn) if turn.is_held_by(member, epoch) => {
                scope.pass_turn(turn, Some(member))
            }
            _ => Ok(()),
        }
    }

    /// As [`Self::standing`], after [`Self::restart_turn`] if the record was replaced since it was read in `view`.
    pub(super) fn standing_in(
        &mut self,
        scope: Scope<'_>,
        token: Token,
        view: Option<&View>,
    ) -> Result<Standing> {
        if Offset(token.offset) >= views::replaced_from(view, scope.topic, token.lane)? {
            self.restart_turn(scope, token.member, token.serial)?;
        }
        Ok(self.standing(token))
    }

    pub(super) fn standing(&self, token: Token) -> Standing {
        match &self.mode {
            Mode::Ordered(turn) => turn.standing(token),
            Mode::Parallel(work) => work.jobs.standing(token),
        }
    }

    /// Adds the commits for held records to an atomic write.
    pub(super) fn prepare(
        &self,
        scope: Scope<'_>,
        finishing: &Finishing,
        batch: &mut WriteBatch,
    ) -> Result<()> {
        for (&lane, offsets) in finishing {
            match (&self.mode, offsets.last()) {
                (Mode::Ordered(_), Some(last)) => batch.commit_offset(
                    &scope.topic.logs[lane],
                    scope.group,
                    last.saturating_next(),
                ),
                (Mode::Parallel(work), _) => work.prepare(scope, lane, offsets, batch)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Must follow that write.
    pub(super) fn complete(&mut self, scope: Scope<'_>, finishing: &Finishing) {
        for (&lane, offsets) in finishing {
            match (&mut self.mode, offsets.last()) {
                (Mode::Ordered(turn), Some(last)) => turn.commit(lane, last.saturating_next()),
                (Mode::Parallel(work), _) => work.complete(scope, lane, offsets),
                _ => {}
            }
        }
    }
}

pub(super) fn not_held(scope: Scope<'_>, token: Token, standing: Standing) -> Error {
    let why = if standing == Standing::Finished {
        "it is finished"
    } else {
        "it was answered, its time limit has passed, or the group was reset, and it is delivered again"
    };
    let text = format!(
        "group {} does not hold the record at offset {} of topic {}: {why}",
        scope.group, token.offset, scope.topic.name
    );
    Error::new(ErrorKind::NotHeld, text).at_offset(token.offset)
}
