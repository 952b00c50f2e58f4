//! Which topics a store's state has. A state replaces the previous one as a whole, so it must have each topic of that one, unless the
//! store has deleted it.

use std::collections::BTreeSet;

use klog::error::{Error, ErrorKind, Result};
use klog::format::uuid::Uuid;
use klog::store::admin::TIMERS_TOPIC;
use klog::types::{Offset, TopicPartition};

use crate::cluster::fault::Outcome;
use crate::cluster::ledger::{Ledger, progress_key};
use crate::cluster::state::State;
use crate::commands::push::args::{Loss, PushArgs};
use crate::commands::push::stream::Stream;
use crate::commands::push::{Pusher, Stuck};

/// What the states of a session have of their store.
pub(in crate::commands::push) struct Scope {
    /// Their topics, or none for all.
    pub(super) selection: Vec<String>,
    pub(super) lacks_topics: Vec<String>,
    pub(super) lacks_timers: bool,
}

impl Scope {
    /// `omitted` is from [`take_omitted`].
    pub(in crate::commands::push) fn new(
        args: &PushArgs,
        streams: &[Stream],
        omitted: &Stuck,
        lacks_timers: bool,
    ) -> Self {
        let sent = streams.iter().map(|stream| stream.log.partition());
        Self {
            selection: if omitted.is_empty() {
                args.topics.clone()
            } else {
                topics_of(sent.filter(|log| &*log.topic != TIMERS_TOPIC))
            },
            lacks_topics: topics_of(omitted.keys()),
            lacks_timers,
        }
    }
}

fn topics_of<'a>(logs: impl Iterator<Item = &'a TopicPartition>) -> Vec<String> {
    let topics: BTreeSet<_> = logs.map(|log| log.topic.to_string()).collect();
    topics.into_iter().collect()
}

/// Takes the logs out of `stuck` that states do not wait for: no retry can create their targets, and the `latest` state lacks them too.
pub(in crate::commands::push) fn take_omitted(stuck: &mut Stuck, latest: Option<&State>) -> Stuck {
    let kept = topics_of(latest.iter().flat_map(|state| state.logs.keys()));
    let is_omitted = |log: &TopicPartition, error: &mut Error| {
        error.kind() == ErrorKind::InvalidTopic && !kept.iter().any(|topic| **topic == *log.topic)
    };
    stuck.extract_if(.., is_omitted).collect()
}

impl Pusher<'_> {
    /// Fails if the next state would lack a topic of the latest one, and the store has not deleted that.
    pub(in crate::commands::push) fn check_keeps_topics(
        &self,
        ledger: &Ledger,
        source: &str,
    ) -> Outcome<()> {
        if !self.sends_states || self.args.continue_after.contains(&Loss::Omitted) {
            return Ok(());
        }
        let Some(latest) = ledger.latest_state(source) else {
            return Ok(());
        };
        let logs = || latest.logs.keys().filter(|log| &*log.topic != TIMERS_TOPIC);
        if logs().any(|log| self.lacks(log)) {
            // Another pusher may have sent a topic that is younger than the last refresh.
            self.refresh()?;
        }
        let absent = logs().filter(|log| self.lacks(log));
        let missing = self.never_deleted(absent, &latest, ledger, source)?;
        let unnamed = topics_of(logs().filter(|log| !self.is_wanted(log) && !self.lacks(log)));
        // The remedy for missing topics would drop the unnamed ones too, so those come first.
        let (kind, topics, remedy) = if !unnamed.is_empty() {
            let remedy = "name them too, or name no topic".to_owned();
            (ErrorKind::InvalidArgument, unnamed, remedy)
        } else if !missing.is_empty() {
            let remedy = format!(
                "{} lacks logs of them, and lists no deletion. If they were removed on purpose, by hand or by klog 0.5.0, pass --continue-after omitted. If this is an older backup, `klog pull --take-over` into a new directory gets the store's latest state back",
                self.args.dir.display()
            );
            (ErrorKind::LogEndMismatch, missing, remedy)
        } else {
            return Ok(());
        };
        let text = format!(
            "this push would replace the store's state in the cluster by one without {}, and `klog pull` could no longer restore those; {remedy}",
            topics.join(", ")
        );
        Err(Error::new(kind, text).into())
    }

    fn lacks(&self, log: &TopicPartition) -> bool {
        let found = self.manager.log(log);
        found.is_err_and(|e| e.kind() == ErrorKind::UnknownTopicOrPartition)
    }

    /// The topics of those `absent` logs that the store is known not to have deleted.
    fn never_deleted<'a>(
        &self,
        absent: impl Iterator<Item = &'a TopicPartition>,
        latest: &State,
        ledger: &Ledger,
        source: &str,
    ) -> Result<Vec<String>> {
        // Such a store has only had owners of klog 0.5.0, which lists no deletions.
        if latest.identity.is_none() {
            return Ok(Vec::new());
        }
        // A deletion is listed before it is made, so the file is read after the refresh.
        let file = self.store_file()?;
        // The id of its topic's first partition, if a deletion must have listed that.
        let pushed_id = |log: &TopicPartition| {
            let first = TopicPartition::new(&*log.topic, 0);
            let stored = latest.logs.get(&first)?;
            let (progress, _) = ledger.progress(&progress_key(source, &first, &stored.target))?;
            // A topic may be created again with fewer partitions, and its declaration removes empty ones that it does not need.
            let is_new = progress.lineage.as_ref()?.id != stored.lineage;
            if log.partition > 0
                && (is_new || latest.logs[log].snapshot.offsets.end == Offset::ZERO)
            {
                return None;
            }
            let (id, _partition) = progress.log_id.as_ref()?.split_once('.')?;
            Uuid::parse(id).ok()
        };
        Ok(topics_of(absent.filter(|log| {
            pushed_id(log).is_some_and(|id| !file.deleted.may_include(id, latest.time))
        })))
    }
}
