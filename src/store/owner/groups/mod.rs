//! Finds and locks the consumer groups of a topic.
//!
//! A *session* is one open store handle. Each of its subscriptions with a group, which a `Reader` describes, is a *member* of that group.
//! Either one member reads all records in order, or the members are *workers*, which take single records as *jobs* from a `WorkQueue`.
//!
//! A group is in memory while it has members, and is otherwise read from `__consumer_offsets` when it is needed. So its lock belongs to a
//! *slot*, which exists in either case. A caller that locks several groups must do so in the order of their topics and then their names.

mod assignment;
mod group;
mod locked;
mod starts;
mod tombstones;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::io::sync::Mutex;
use crate::log::lock_order::{Held, Level};
use crate::store::owner::commits::{Commits, StoredGroup};
use crate::store::owner::context::Context;
use crate::store::owner::queue::{SeenDelays, WorkQueue};
use crate::store::owner::read::Cursors;
use crate::store::owner::sessions::{Session, Sessions};
use crate::store::owner::topics::{Catalog, Topic, is_own_dead_letters};
use crate::store::protocol::Reader;

pub(crate) use assignment::Assignment;
pub(crate) use group::{Group, Mode, not_held};
pub(crate) use locked::LockedGroup;
use transactions::TransactionQueue;
pub(crate) use transactions::{only_worker, store_together};

pub(crate) struct Groups {
    context: Arc<Context>,
    sessions: Arc<Sessions>,
    cursors: Arc<Cursors>,
    catalog: Arc<Catalog>,
    commits: Arc<Commits>,
}

/// The slots of one topic, by the names of their groups. The topic keeps them.
#[derive(Default)]
struct Slots(Mutex<BTreeMap<String, Arc<GroupSlot>>>);

#[derive(Default)]
pub(crate) struct GroupSlot {
    /// `None` while the group is not in memory.
    group: Mutex<Option<Group>>,
    /// Only while the group is not in memory, and under its lock. A delay must go on elapsing while the workers come and go.
    seen_delays: Mutex<Option<SeenDelays>>,
    /// The stored state as a unique send has last read it, while the group is not in memory. Any other holder of the lock drops it.
    copy: Mutex<Option<Group>>,
    /// The workers' transactions that wait to be stored together. They queue here without the group's lock.
    transactions: TransactionQueue,
}

impl GroupSlot {
    /// Runs `then` on the locked group, if it is in memory and has workers.
    pub(crate) fn with_queue<T>(&self, then: impl FnOnce(&mut WorkQueue) -> T) -> Option<T> {
        let _order = Held::enter(Level::Groups);
        self.group.lock().as_mut()?.queue().map(then)
    }
}

impl Groups {
    pub(crate) fn new(
        context: &Arc<Context>,
        sessions: &Arc<Sessions>,
        cursors: &Arc<Cursors>,
        catalog: &Arc<Catalog>,
        commits: &Arc<Commits>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            sessions: Arc::clone(sessions),
            cursors: Arc::clone(cursors),
            catalog: Arc::clone(catalog),
            commits: Arc::clone(commits),
        }
    }

    /// The group of this name, which need not exist.
    pub(crate) fn named<'a>(&'a self, topic: &'a Topic, name: &'a str) -> GroupHandle<'a> {
        let mut slots = topic.groups::<Slots>().0.lock();
        let slot = slots.get(name).cloned().unwrap_or_else(|| {
            // Empty slots that nobody uses are dropped here, so that short-lived groups leave nothing behind.
            slots.retain(|_, slot| {
                Arc::get_mut(slot).is_none_or(|unused| {
                    unused.group.get_mut().is_some()
                        || unused.seen_delays.get_mut().is_some()
                        || unused.copy.get_mut().is_some()
                })
            });
            Arc::clone(slots.entry(name.to_owned()).or_default())
        });
        GroupHandle {
            groups: self,
            stored: self.commits.of(topic, name),
            slot,
        }
    }

    /// As [`Self::named`], but fails unless the group exists.
    pub(crate) fn existing<'a>(
        &'a self,
        topic: &'a Topic,
        name: &'a str,
    ) -> Result<GroupHandle<'a>> {
        self.catalog.groups().check_exists(topic.name(), name)?;
        Ok(self.named(topic, name))
    }

    /// Passes each group that has workers to `visit`, under its lock. The caller holds none. A topic that has failed to load is left out.
    pub(crate) fn each_with_workers(
        &self,
        mut visit: impl FnMut(StoredGroup<'_>, &WorkQueue),
    ) -> Result<()> {
        let offsets = self.context.manager().group_offsets(None)?;
        let names: BTreeSet<_> = offsets
            .iter()
            .map(|at| (&*at.partition.topic, &*at.group))
            .collect();
        for (topic, group) in names
            .into_iter()
            .filter(|(topic, group)| !is_own_dead_letters(topic, group))
        {
            let Ok(topic) = self.catalog.topic(topic) else {
                continue;
            };
            let handle = self.named(&topic, group);
            if let Some(queue) = handle.lock().load_if_used().and_then(Group::queue) {
                visit(handle.stored(), queue);
            }
        }
        Ok(())
    }

    /// The group of a subscription. Fails as [`group_of`] does.
    pub(crate) fn of_member<'a>(
        &'a self,
        session: &Session,
        topic: &'a Topic,
        reader: &'a Reader,
    ) -> Result<GroupHandle<'a>> {
        Ok(self.named(topic, group_of(session, reader)?))
    }
}

/// The slots of a topic, which include all its groups that are in memory.
pub(crate) fn slots_of(topic: &Topic) -> Vec<Arc<GroupSlot>> {
    topic.groups::<Slots>().0.lock().values().cloned().collect()
}

/// The name of a subscription's group. Fails if the subscription has no group, or is no longer open in its session.
pub(crate) fn group_of<'r>(session: &Session, reader: &'r Reader) -> Result<&'r str> {
    match &reader.group {
        Some(group) if session.has_member(reader.id) => Ok(group),
        _ => Err(Error::new(ErrorKind::Closed, "the subscription is closed")),
    }
}

/// One group of one topic, not locked yet.
pub(crate) struct GroupHandle<'a> {
    groups: &'a Groups,
    stored: StoredGroup<'a>,
    slot: Arc<GroupSlot>,
}

impl<'a> GroupHandle<'a> {
    /// Access to the group's committed offsets and other stored state. A caller that writes must hold the group's lock.
    pub(crate) fn stored(&self) -> StoredGroup<'a> {
        self.stored
    }

    pub(crate) fn lock(&self) -> LockedGroup<'_> {
        LockedGroup::new(self.groups, self.stored, &self.slot)
    }

    /// Runs `look` on the locked group, or on its stored state if it is not in memory.
    pub(crate) fn inspect<T>(&self, look: impl FnOnce(&Group) -> Result<T>) -> Result<T> {
        let mut locked = self.lock();
        match locked.in_memory() {
            Some(group) => look(group),
            None => look(&self.read_stored()?),
        }
    }

    /// Reads a copy of the group from its stored state. The copy lacks the keys by which jobs are ordered, so it must not hand out jobs.
    pub(crate) fn read_stored(&self) -> Result<Group> {
        locked::read_stored(self.groups, self.stored)
    }

    /// The members of this `group` whose subscriptions are open.
    pub(crate) fn live_members(&self, group: &Group) -> BTreeSet<MemberId> {
        group.live_members(&self.groups.sessions)
    }
}
