//! Which topics a store's state has.

use std::collections::BTreeSet;

use klog::unstable::admin::TIMERS_TOPIC;
use klog::{Error, ErrorKind, TopicPartition};

use super::replacement::Baseline;
use crate::cluster::state::State;
use crate::commands::push::Stuck;
use crate::commands::push::args::PushArgs;
use crate::commands::push::stream::Stream;

/// What the states of a session have of their store.
pub(in crate::commands::push) struct Scope {
    /// Their topics, or none for all.
    pub(super) selection: Vec<String>,
    pub(super) lacks_topics: Vec<String>,
    pub(super) lacks_timers: bool,
    pub(super) baseline: Baseline,
}

impl Scope {
    /// `omitted` is from [`take_omitted`].
    pub(in crate::commands::push) fn new(
        args: &PushArgs,
        streams: &[Stream],
        omitted: &Stuck,
        lacks_timers: bool,
        baseline: Baseline,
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
            baseline,
        }
    }
}

pub(super) fn topics_of<'a>(logs: impl Iterator<Item = &'a TopicPartition>) -> Vec<String> {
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
