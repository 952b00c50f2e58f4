//! `klog push --groups`: commits the positions of local consumer groups in the cluster.
//!
//! Markers, aborted attempts and other sources shift the cluster's offsets. Instead of keeping an ever-growing map, a
//! position is translated by finding the group's next record in the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use klog::{Error, Manager, Offset, TopicPartition};
use rdkafka::Offset as Remote;
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::error::RDKafkaErrorCode as Code;

use super::search::translate;
use super::stream::Stream;
use crate::cluster::client::{Client, offset_list};
use crate::cluster::fault::{Fault, Outcome, denied};
use crate::cluster::native::{Operation, group_offsets};
use crate::cluster::settings::Settings;
use crate::cluster::topics::TopicConfig;
use crate::output::terminal::warn_once;

/// A log that feeds a partition of the cluster, and a group's position in that log.
type Feed<'a> = (&'a Stream, Offset);

pub(super) struct Groups {
    /// The group of `--local-group`, which is no consumer of the cluster.
    own: Option<String>,
    /// By group and target, the local positions that were carried over.
    carried: BTreeMap<(String, TopicPartition), Vec<Offset>>,
}

/// The groups whose positions the cluster refuses. One holds up no other, and a follower only warns of it.
pub(super) struct Refusals {
    follows: bool,
    /// The group and the error with which a single push ends.
    first: Option<(String, Error)>,
}

impl Refusals {
    pub(super) fn new(follows: bool) -> Self {
        Self {
            follows,
            first: None,
        }
    }

    pub(super) fn add(&mut self, group: &str, error: Error) {
        match &self.first {
            None if !self.follows => self.first = Some((group.to_owned(), error)),
            Some((first, _)) if first == group => {}
            _ => warn_once(&format!("group {group}"), format_args!("{error}")),
        }
    }

    pub(super) fn end(self) -> Outcome<()> {
        self.first.map_or(Ok(()), |(_, error)| Err(error.into()))
    }
}

impl Groups {
    pub(super) fn except(own: Option<String>) -> Self {
        Self {
            own,
            carried: BTreeMap::new(),
        }
    }

    /// Carries over the positions that have changed. `shared` has the topics that other sources feed too.
    pub(super) fn carry(
        &mut self,
        settings: &Settings,
        manager: &Manager,
        streams: &[&Stream],
        configs: &BTreeMap<String, TopicConfig>,
        shared: &BTreeSet<&str>,
        follows: bool,
    ) -> Outcome<()> {
        let mut refusals = Refusals::new(follows);
        for positions in manager
            .group_offsets(None)?
            .chunk_by(|a, b| a.group == b.group)
            .filter(|positions| Some(&positions[0].group) != self.own.as_ref())
        {
            let (group, mut client) = (&positions[0].group, None);
            let mut by_target = BTreeMap::<_, Vec<Feed<'_>>>::new();
            for position in positions {
                let is_read = |stream: &&Stream| *stream.log.partition() == position.partition;
                if let Some(stream) = streams.iter().copied().find(is_read) {
                    let local = position.offset.min(stream.progress.next);
                    by_target
                        .entry(&stream.target)
                        .or_default()
                        .push((stream, local));
                }
            }
            for (target, feeds) in by_target {
                let key = (group.clone(), target.clone());
                let local: Vec<_> = feeds.iter().map(|(_, offset)| *offset).collect();
                if self.carried.get(&key) == Some(&local) {
                    continue;
                }
                let client = match &mut client {
                    Some(client) => client,
                    none => match connect(settings, group) {
                        Err(Fault::Fatal(e)) => {
                            refusals.add(group, e);
                            break;
                        }
                        client => none.insert(client?),
                    },
                };
                let is_shared = shared.contains(&*target.topic);
                let offset = first_unread(client, target, &configs[&*target.topic], &feeds);
                match offset.and_then(|offset| commit(client, group, target, offset, is_shared)) {
                    Err(Fault::Fatal(e)) => refusals.add(group, e),
                    committed => {
                        print_position(group, target, committed?);
                        self.carried.insert(key, local);
                    }
                }
            }
        }
        refusals.end()
    }
}

/// A failure to print must not end the push.
pub(super) fn print_position(group: &str, target: &TopicPartition, offset: i64) {
    let _ = writeln!(
        crate::output::terminal::stdout(),
        "group {group} {target} offset={offset}"
    );
}

/// Creates a client for a group. An admin request reports a missing ACL, where a consumer would wait for its coordinator.
pub(super) fn connect(settings: &Settings, group: &str) -> Outcome<Client> {
    let client = Client::new(settings, &[("group.id", group)])?;
    // The consumer reports or retries any other failure.
    if let Ok(name) = std::ffi::CString::new(group)
        && let Err(Code::GroupAuthorizationFailed) =
            group_offsets(client.consumer.client(), &name, client.timeout / 4)
    {
        return Err(denied(
            format_args!("cannot get the offsets of group {group}"),
            format_args!("Read on group {group}"),
        ));
    }
    Ok(client)
}

/// The cluster's offset of the first record that the group has not read in any of `feeds`, or else the end of their records.
fn first_unread(
    client: &Client,
    target: &TopicPartition,
    config: &TopicConfig,
    feeds: &[Feed<'_>],
) -> Outcome<i64> {
    client.check_allowed(&target.topic, &[Operation::Read])?;
    let (mut unread, mut end) = (Vec::new(), client.range(target)?.0);
    for &(stream, position) in feeds {
        unread.extend(translate(client, stream, config, position)?);
        end = end.max(stream.progress.target_next);
    }
    Ok(unread.into_iter().min().unwrap_or(end))
}

/// Commits `offset`, unless the group has already read further in the cluster. Returns its position there.
///
/// In a shared topic a position is not advanced either, because it may be that of another source's unread records. For the same
/// reason, a group without one starts at the beginning.
pub(super) fn commit(
    client: &Client,
    group: &str,
    target: &TopicPartition,
    offset: i64,
    is_shared: bool,
) -> Outcome<i64> {
    let warn = |effect: &str| {
        warn_once(
            &format!("shared {group} {target}"),
            format_args!(
                "other sources also feed topic {}: group {group} {effect}. To choose its position, run `kafka-consumer-groups.sh --reset-offsets`",
                target.topic
            ),
        );
    };
    let fault = |e| {
        Fault::needing(
            format_args!("set the position of group {group} in {target}"),
            &e,
            format_args!("Read on group {group}"),
        )
    };
    let list = offset_list(&[(target, Remote::Offset(offset))])?;
    for current in client
        .consumer
        .committed_offsets(list.clone(), client.timeout)
        .map_err(fault)?
        .elements()
    {
        current.error().map_err(fault)?;
        if let Remote::Offset(current) = current.offset()
            && (current >= offset || is_shared)
        {
            if is_shared && current != offset {
                warn(&format!(
                    "stays at offset {current} of {target}, although its position in this source is offset {offset}"
                ));
            }
            return Ok(current);
        }
    }
    let first = if is_shared {
        client.range(target)?.0
    } else {
        offset
    };
    let list = offset_list(&[(target, Remote::Offset(first))])?;
    client
        .consumer
        .commit(&list, CommitMode::Sync)
        .map_err(fault)?;
    if first != offset {
        warn(&format!(
            "starts at offset {first} of {target}, although its position in this source is offset {offset}"
        ));
    }
    Ok(first)
}
