//! Commits the positions of a state's groups in the cluster, in the transaction of that state.
//!
//! A broker accepts such a commit even while the group has consumers. So a group first gets a plain commit, which the broker refuses
//! in that case, and again whenever somebody else has committed for it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CString;

use klog::TopicPartition;
use rdkafka::Offset as Remote;
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::error::KafkaError;

use crate::cluster::client::{Client, offset_list};
use crate::cluster::fault::{Fault, Outcome};
use crate::cluster::sender::Sender;
use crate::cluster::settings::Settings;
use crate::commands::push::groups::{Refusals, commit, connect, print_position};

#[derive(Default)]
struct Position {
    /// That of the latest state.
    wanted: Option<i64>,
    /// What the cluster has, once it is no lower than `wanted`.
    settled: Option<i64>,
    printed: Option<i64>,
    /// The last two offsets that this pusher has committed. The latest is visible only after its marker.
    own: [Option<i64>; 2],
}

impl Position {
    fn note_commit(&mut self, offset: i64) {
        self.own = [Some(offset), self.own[0]];
    }
}

#[derive(Default)]
struct Group {
    positions: BTreeMap<TopicPartition, Position>,
    /// Whether the cluster has accepted a plain commit, and nobody else has committed since.
    is_idle: bool,
}

pub(super) struct Commits {
    groups: BTreeMap<String, Group>,
    /// The topics that other sources feed too. Their positions are never advanced.
    shared: BTreeSet<String>,
    /// By group of such a topic, the offsets that the cluster had. This store may have committed them before it was rewound.
    found: BTreeMap<String, BTreeMap<TopicPartition, i64>>,
}

fn committed_offsets(client: &Client, group: &str) -> Outcome<BTreeMap<TopicPartition, i64>> {
    client.offsets_of_group(group).map_err(|code| {
        let action = format_args!("get the offsets of group {group}");
        Fault::needing(
            action,
            &KafkaError::AdminOp(code),
            format_args!("Read on group {group}"),
        )
    })
}

impl Commits {
    pub(super) fn new(shared: BTreeSet<String>) -> Self {
        Self {
            groups: BTreeMap::new(),
            shared,
            found: BTreeMap::new(),
        }
    }

    /// Finds out whether a new group takes commits, by repeating its offset in `target`. Without one it commits `start`.
    pub(super) fn probe(
        &mut self,
        settings: &Settings,
        name: &str,
        target: &TopicPartition,
        start: i64,
    ) -> Outcome<()> {
        if self.shared.contains(&*target.topic) {
            return self.note_found(settings, name);
        }
        if self.groups.contains_key(name) {
            return Ok(());
        }
        let mut group = Group::default();
        let mut repeat = || {
            let client = connect(settings, name)?;
            let mut offsets = committed_offsets(&client, name)?;
            let offset = *offsets.entry(target.clone()).or_insert(start);
            let fault = |e| Fault::of(format_args!("commit for group {name}"), &e);
            // The fetched list also has the metadata that a consumer has stored.
            let list = offset_list(&[(target, Remote::Invalid)])?;
            let mut list = client
                .consumer
                .committed_offsets(list, client.timeout)
                .map_err(fault)?;
            list.set_all_offsets(Remote::Offset(offset))
                .map_err(fault)?;
            client
                .consumer
                .commit(&list, CommitMode::Sync)
                .map_err(fault)?;
            for (target, offset) in offsets {
                group
                    .positions
                    .entry(target)
                    .or_default()
                    .note_commit(offset);
            }
            Ok(())
        };
        group.is_idle = match repeat() {
            Ok(()) => true,
            // `settle` reports it.
            Err(Fault::Fatal(_)) => false,
            Err(fault) => return Err(fault),
        };
        self.groups.insert(name.to_owned(), group);
        Ok(())
    }

    fn note_found(&mut self, settings: &Settings, name: &str) -> Outcome<()> {
        if !self.found.contains_key(name) {
            let offsets =
                match connect(settings, name).and_then(|client| committed_offsets(&client, name)) {
                    // `settle` reports it.
                    Err(Fault::Fatal(_)) => BTreeMap::new(),
                    offsets => offsets?,
                };
            self.found.insert(name.to_owned(), offsets);
        }
        Ok(())
    }

    /// Returns the offset that the cluster will then have, as far as that is known. It is higher after a rewind.
    pub(super) fn want(&mut self, group: &str, target: &TopicPartition, offset: i64) -> i64 {
        let found = self
            .found
            .get(group)
            .and_then(|offsets| offsets.get(target));
        let found = found
            .copied()
            .filter(|_| self.shared.contains(&*target.topic));
        let group = self.groups.entry(group.to_owned()).or_default();
        let position = group.positions.entry(target.clone()).or_default();
        position.wanted = Some(offset);
        position.settled.take_if(|settled| *settled < offset);
        position.own[0]
            .max(found)
            .map_or(offset, |own| own.max(offset))
    }

    /// Adds the wanted positions of the idle groups to the open transaction. None is moved back.
    pub(super) fn send(&mut self, client: &Client, sender: &Sender) -> Outcome<()> {
        for (name, group) in self.groups.iter_mut().filter(|(_, group)| group.is_idle) {
            let mut due = unsettled(&mut group.positions);
            due.retain(|(target, ..)| !self.shared.contains(&*target.topic));
            if due.is_empty() {
                continue;
            }
            let current = committed_offsets(client, name)?;
            let is_own = |(target, _, position): &Due<'_>| {
                let current = current.get(*target).copied();
                current.is_none() || position.own.contains(&current)
            };
            group.is_idle = due.iter().all(is_own);
            let mut offsets = Vec::new();
            for (target, wanted, position) in due.into_iter().filter(|_| group.is_idle) {
                position.settled = position.own[0].max(Some(wanted));
                if position.own[0] < Some(wanted) {
                    position.note_commit(wanted);
                    offsets.push((target, Remote::Offset(wanted)));
                }
            }
            if !offsets.is_empty() {
                let id = CString::new(&**name).unwrap_or_default();
                sender
                    .commit_offsets(&id, &offset_list(&offsets)?)
                    .map_err(|code| {
                        Fault::Transient(format!("cannot commit for group {name}: {code}"))
                    })?;
            }
        }
        Ok(())
    }

    /// Makes plain commits of the positions that no transaction has taken, and prints those that have changed.
    pub(super) fn settle(&mut self, settings: &Settings, follows: bool) -> Outcome<()> {
        let mut refusals = Refusals::new(follows);
        for (name, group) in &mut self.groups {
            match group.settle(settings, name, &self.shared) {
                Err(Fault::Fatal(e)) => refusals.add(name, e),
                settled => settled?,
            }
            for (target, position) in &mut group.positions {
                if let Some(offset) = position.settled
                    && position.printed.replace(offset) != Some(offset)
                {
                    print_position(name, target, offset);
                }
            }
        }
        refusals.end()
    }
}

/// A partition, its wanted offset, and its position.
type Due<'a> = (&'a TopicPartition, i64, &'a mut Position);

fn unsettled(positions: &mut BTreeMap<TopicPartition, Position>) -> Vec<Due<'_>> {
    let all = positions.iter_mut();
    all.filter(|(_, position)| position.settled.is_none())
        .filter_map(|(target, position)| Some((target, position.wanted?, position)))
        .collect()
}

impl Group {
    fn settle(
        &mut self,
        settings: &Settings,
        name: &str,
        shared: &BTreeSet<String>,
    ) -> Outcome<()> {
        let due = unsettled(&mut self.positions);
        if due.is_empty() {
            return Ok(());
        }
        let client = connect(settings, name)?;
        for (target, wanted, position) in due {
            let offset = commit(
                &client,
                name,
                target,
                wanted,
                shared.contains(&*target.topic),
            )?;
            position.settled = Some(offset);
            if offset == wanted {
                position.note_commit(offset);
                self.is_idle = true;
            }
        }
        Ok(())
    }
}
