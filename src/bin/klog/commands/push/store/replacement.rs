//! Keeps a state from replacing one that has more than the store has deleted since.
//!
//! A session compares the directory with the cluster's state before it sends anything, because later values would let the cluster
//! compact those of that state away. Only there do overrides apply. Each new state is then compared with the one before.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klog::unstable::admin::TIMERS_TOPIC;
use klog::unstable::format::uuid::Uuid;
use klog::unstable::{
    Evidence, Extent, Shortfall, describe_losses, is_dead_letter_queue, lost_segments, shortfall,
};
use klog::{Error, ErrorKind, Log, Offset, RealFs, Result, TopicPartition};

use super::scope::topics_of;
use crate::cluster::fault::{Fault, Outcome};
use crate::cluster::ledger::{Ledger, Progress, progress_key};
use crate::cluster::offsets_logs::{self, OffsetsLog, OffsetsLogs};
use crate::cluster::state::{LogState, State};
use crate::commands::push::Pusher;
use crate::commands::push::args::Loss;
use crate::commands::push::stream::Stream;
use crate::output::terminal::warn_once;
use crate::select::OFFSETS_TOPIC;

/// What the next state must continue.
#[derive(Default)]
pub(in crate::commands::push) struct Baseline {
    logs: BTreeMap<TopicPartition, Extent>,
}

impl Baseline {
    /// Moves on to the `next` state. If that lacks anything, the session ends, and the next one names the remedy.
    pub(super) fn advance(&mut self, next: &State) -> Outcome<()> {
        let next: BTreeMap<_, _> = next
            .logs
            .iter()
            .map(|(name, log)| (name.clone(), extent_of(log)))
            .chain(offsets_logs::extents(&next.offsets_logs))
            .collect();
        for (name, old) in &self.logs {
            if !shortfall(old, next.get(name)).is_empty() {
                return Err(Fault::Transient(format!(
                    "{name} has lost records of the store's state"
                )));
            }
        }
        self.logs = next;
        Ok(())
    }
}

fn extent_of(log: &LogState) -> Extent {
    Extent {
        id: None,
        offsets: log.snapshot.offsets.clone(),
        lost: log.lost.clone(),
    }
}

/// The id under which `klog.store` lists a deleted topic, from the progress of its first partition.
fn listed_id(progress: &Progress) -> Option<Uuid> {
    Uuid::parse(progress.log_id.as_ref()?.split_once('.')?.0).ok()
}

/// The offsets of a log's lost segments. The loss of its last ones is left out, because that shows as a lost tail.
pub(super) fn lost_offsets(log: &Log) -> Result<Vec<Range<Offset>>> {
    let lost = lost_segments(&RealFs, &log.dir(), Evidence::LeftoverIndexes)?;
    if let Some(text) = describe_losses(&lost) {
        let text = format!("{}: {text}", log.partition());
        warn_once(&text, format_args!("{text}"));
    }
    let offsets = lost.into_iter().map(|lost| lost.offsets);
    Ok(offsets
        .filter(|offsets| offsets.end < Offset::MAX)
        .collect())
}

/// The cluster's state of a source.
struct Pushed<'a> {
    state: &'a State,
    ledger: &'a Ledger,
    source: &'a str,
}

impl Pushed<'_> {
    fn progress(&self, name: &TopicPartition) -> Option<&Progress> {
        let key = progress_key(self.source, name, &self.state.logs.get(name)?.target);
        Some(self.ledger.progress(&key)?.0)
    }

    /// Whether a log's offsets have changed their meaning since the state: by a take-over, or with an earlier override.
    fn is_renumbered(&self, name: &TopicPartition) -> bool {
        let lineage = self
            .progress(name)
            .and_then(|progress| progress.lineage.as_ref());
        lineage.map(|lineage| &lineage.id) != self.state.logs.get(name).map(|log| &log.lineage)
    }

    /// Whether a later partition has stayed behind while the first one of its topic has started again.
    fn is_outlived(&self, name: &TopicPartition) -> bool {
        let first = TopicPartition::new(&*name.topic, 0);
        name.partition > 0 && self.is_renumbered(&first) && !self.is_renumbered(name)
    }

    /// What the state has of a log, in the log's present offsets.
    fn extent(&self, name: &TopicPartition) -> Extent {
        let mut extent = extent_of(&self.state.logs[name]);
        if let Some(progress) = self.progress(name) {
            extent.id.clone_from(&progress.log_id);
            if self.is_renumbered(name) && !extent.offsets.is_empty() {
                extent.offsets = Offset::ZERO..progress.next;
            }
        }
        extent
    }
}

impl Pusher<'_> {
    /// Fails if the next state would lack what the cluster's has, unless the store has deleted that or the arguments give it up.
    pub(in crate::commands::push) fn check_replacement(
        &self,
        ledger: &Ledger,
        source: &str,
        lacks_timers: bool,
    ) -> Outcome<Baseline> {
        let mut baseline = Baseline::default();
        let Some(state) = ledger.latest_state(source).filter(|_| self.sends_states) else {
            return Ok(baseline);
        };
        // Another pusher may have sent what is younger than the last refresh.
        self.refresh()?;
        let pushed = Pushed {
            state: &state,
            ledger,
            source,
        };
        let mut refused = Vec::new();
        for name in state.logs.keys() {
            let is_sent = if &*name.topic == TIMERS_TOPIC {
                !lacks_timers
            } else {
                self.is_wanted(name)
            };
            let old = pushed.extent(name);
            let new = match self.manager.log(name) {
                Ok(log) if is_sent => {
                    Some(present_extent(Stream::new(log, self.args)?, &old, &pushed)?)
                }
                // A log that fails to load holds up all states.
                Err(e) if is_sent && e.kind() != ErrorKind::UnknownTopicOrPartition => continue,
                _ => None,
            };
            for lacking in shortfall(&old, new.as_ref()) {
                let is_gone = matches!(lacking, Shortfall::Missing | Shortfall::Replaced);
                // A group's first worker creates its dead-letter queue again, so the loss of one that never had a letter is none.
                let is_unused =
                    is_dead_letter_queue(&name.topic) && old.offsets.end == Offset::ZERO;
                if is_gone && (is_unused || self.has_deleted(name, &pushed)?) {
                    continue;
                }
                if !self.accepts(name, lacking) {
                    refused.push((name, lacking));
                } else if &*name.topic == TIMERS_TOPIC {
                    warn_once(
                        "lost timers",
                        format_args!("the timers that the store has lost leave its state"),
                    );
                }
            }
            if let (Some(new), Ok(log)) = (new, self.manager.log(name)) {
                let offsets = old.offsets.start..old.offsets.end.min(log.end_offset());
                baseline.logs.insert(
                    name.clone(),
                    Extent {
                        id: None,
                        offsets,
                        lost: new.lost,
                    },
                );
            }
        }
        let present = offsets_logs::read(&self.manager)?;
        for (name, lacking) in self.lost_commits(&state, &present) {
            if self.accepts(name, lacking) {
                warn_once(
                    "lost offsets",
                    format_args!("the committed offsets that the store has lost leave its state"),
                );
            } else {
                refused.push((name, lacking));
            }
        }
        baseline.logs.extend(offsets_logs::extents(&present));
        if refused.is_empty() {
            Ok(baseline)
        } else {
            Err(self.refuse_replacement(source, &refused).into())
        }
    }

    /// What the `present` logs lack of those from which the `state` has its groups.
    fn lost_commits<'a>(
        &self,
        state: &'a State,
        present: &'a OffsetsLogs,
    ) -> Vec<(&'a TopicPartition, Shortfall)> {
        let mut found = Vec::new();
        if state
            .logs
            .values()
            .all(|log| log.snapshot.groups.is_empty())
        {
            return found;
        }
        let without_loss = OffsetsLog::default();
        let names: BTreeSet<_> = state.offsets_logs.keys().chain(present.keys()).collect();
        for name in names {
            let old = state.offsets_logs.get(name).unwrap_or(&without_loss);
            let new = present.get(name).map(OffsetsLog::extent);
            let mut lacking = shortfall(&old.extent(), new.as_ref());
            if let Ok(log) = self.manager.log(name)
                && lacking.is_empty()
                && log.end_offset() < old.durable_end
            {
                lacking.push(Shortfall::Tail(log.end_offset()));
            }
            found.extend(lacking.into_iter().map(|lacking| (name, lacking)));
        }
        found
    }

    fn accepts(&self, name: &TopicPartition, lacking: Shortfall) -> bool {
        // No argument can name the timers, which return to a backup together with the other logs.
        let is_resumed = |(only, _): &(Option<TopicPartition>, Offset)| match &*name.topic {
            TIMERS_TOPIC => lacking != Shortfall::Replaced,
            _ => only.as_ref().is_none_or(|only| only == name),
        };
        let accepted = &self.args.continue_after;
        match lacking {
            _ if accepted.contains(&Loss::Omitted) => true,
            // The store may have returned to a backup, even to one from before its first commit.
            Shortfall::Missing | Shortfall::Replaced | Shortfall::Tail(_)
                if &*name.topic == OFFSETS_TOPIC =>
            {
                accepted.contains(&Loss::LostTail) || !self.resume_at.is_empty()
            }
            Shortfall::Tail(_) if accepted.contains(&Loss::LostTail) => true,
            Shortfall::Tail(_) | Shortfall::Replaced => self.resume_at.iter().any(is_resumed),
            Shortfall::Missing | Shortfall::Segment(_) => false,
        }
    }

    /// Whether the store may have deleted a log of the state.
    fn has_deleted(&self, name: &TopicPartition, pushed: &Pushed<'_>) -> Result<bool> {
        if self.is_left_out(name) {
            return Ok(false);
        }
        let first = TopicPartition::new(&*name.topic, 0);
        let progress = pushed.progress(&first);
        // A topic may be created again with fewer partitions, and its declaration removes empty ones that it does not need.
        let is_surplus = pushed.is_outlived(name)
            || name.partition > 0 && pushed.state.logs[name].snapshot.offsets.end == Offset::ZERO;
        // A store without an identity has only had owners of klog 0.5.0, which lists no deletions.
        if is_surplus || pushed.state.identity.is_none() {
            return Ok(true);
        }
        let id = progress.and_then(listed_id);
        // A deletion is listed before it is made, so the file is read after the refresh.
        let deleted = self.store_file()?.deleted;
        Ok(id.is_none_or(|id| deleted.may_include(id, pushed.state.time)))
    }

    /// Whether the store has deleted the topic that `source` has pushed under the name of a stream's log.
    pub(in crate::commands::push) fn has_deleted_earlier(
        &self,
        ledger: &Ledger,
        source: &str,
        stream: &Stream,
    ) -> Result<bool> {
        let name = stream.log.partition();
        let first = TopicPartition::new(&*name.topic, 0);
        let deleted = self.store_file()?.deleted;
        let is_listed = ledger
            .progress(&progress_key(source, &first, &stream.target.topic))
            .and_then(|(progress, _)| listed_id(progress).zip(progress.complete_at))
            .is_some_and(|(id, time)| deleted.may_include(id, time));
        if is_listed || name.partition == 0 {
            return Ok(is_listed);
        }
        // A follower can push the new first partition before the others exist. Its progress then no longer has the listed id.
        Ok(ledger.latest_state(source).is_some_and(|state| {
            let pushed = Pushed {
                state: &state,
                ledger,
                source,
            };
            state.logs.contains_key(&first)
                && (!state.logs.contains_key(name) || pushed.is_outlived(name))
        }))
    }

    /// Whether the store has a log that the arguments do not name.
    pub(super) fn is_left_out(&self, name: &TopicPartition) -> bool {
        !name.topic.starts_with("__") && !self.is_wanted(name) && self.manager.log(name).is_ok()
    }

    fn refuse_replacement(&self, source: &str, refused: &[(&TopicPartition, Shortfall)]) -> Error {
        let head = "this push would replace the store's state in the cluster by one without";
        // The override for the others would drop these too, so they come first.
        let unnamed = topics_of(
            refused
                .iter()
                .map(|(name, _)| *name)
                .filter(|name| self.is_left_out(name)),
        );
        if !unnamed.is_empty() {
            return Error::invalid_argument(format!(
                "{head} {}, and `klog pull` could no longer restore those; name them too, or name no topic",
                unnamed.join(", ")
            ));
        }
        let (mut parts, mut overrides) = (Vec::new(), Vec::new());
        for (name, lacking) in refused {
            let is_timers = &*name.topic == TIMERS_TOPIC;
            let is_offsets = &*name.topic == OFFSETS_TOPIC;
            parts.push(match lacking {
                _ if is_offsets => "its lost committed offsets".to_owned(),
                Shortfall::Missing | Shortfall::Replaced if is_timers => "its timers".to_owned(),
                _ if is_timers => "some of its timers".to_owned(),
                Shortfall::Missing => name.topic.to_string(),
                Shortfall::Replaced => format!("the records from before {name} was re-created"),
                Shortfall::Segment(_) => format!("the lost segments of {name}"),
                Shortfall::Tail(_) => format!("the last records of {name}"),
            });
            overrides.push(match lacking {
                Shortfall::Missing | Shortfall::Replaced if is_offsets => {
                    "--continue-after lost-tail".to_owned()
                }
                Shortfall::Replaced if !is_timers => format!("--resume-at {name}=start"),
                Shortfall::Tail(_) => "--continue-after lost-tail".to_owned(),
                _ => "--continue-after omitted".to_owned(),
            });
        }
        parts.dedup();
        overrides.sort();
        overrides.dedup();
        let text = format!(
            "{head} {}, and {} lists no deletion of them. The state is unchanged. To get it back, run `klog pull --take-over --source {source} NEW_DIR` with the same options for the cluster. To give them up, pass {}",
            parts.join(", "),
            self.args.dir.display(),
            overrides.join(" ")
        );
        Error::new(ErrorKind::LogEndMismatch, text)
    }
}

/// What the next state would have of a log, of which the cluster's state has `old`.
fn present_extent(mut stream: Stream, old: &Extent, pushed: &Pushed<'_>) -> Outcome<Extent> {
    stream.read_writers()?;
    stream.state.is_restorable = true;
    let name = stream.log.partition();
    // A stream that resumes at this progress finds its lost tail itself, and names the offset. The timers start again instead.
    let is_resumed = *stream.target.topic == *pushed.state.logs[name].target;
    let continues = is_resumed
        || pushed
            .progress(name)
            .is_none_or(|progress| stream.continues(progress));
    Ok(Extent {
        id: stream.progress.log_id.clone(),
        offsets: stream.log.start_offset()..if continues {
            Offset::MAX
        } else {
            old.offsets.start
        },
        lost: lost_offsets(&stream.log)?,
    })
}
