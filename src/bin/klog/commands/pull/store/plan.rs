//! What each log of a restored store gets from the cluster. All offsets here are the cluster's, which the restored logs keep.

use std::ops::Range;

use clap::ValueEnum;
use klog::unstable::admin::{GroupProgress, TIMERS_TOPIC};
use klog::unstable::format::codec::Codec;
use klog::{Offset, TopicKind, TopicPartition};

use super::later::Rivals;
use super::survey::{Observed, Verdict, target_of};
use crate::cluster::client::Client;
use crate::cluster::fault::Outcome;
use crate::cluster::ledger::{Ledger, progress_key};
use crate::cluster::lineage::{End, Lineage};
use crate::cluster::ranges::{Gaps, RangeSet, overlap};
use crate::cluster::state::{LogState, Unconsumed, drops_finished};
use crate::options::args::CodecName;

pub(super) struct LogPlan<'a> {
    pub(super) name: &'a TopicPartition,
    pub(super) state: &'a LogState,
    pub(super) target: TopicPartition,
    /// No record outside these offsets is copied.
    pub(super) offsets: Range<Offset>,
    /// What the pusher has sent after the state.
    pub(super) later: Range<i64>,
    /// Those of the restored log.
    pub(super) gaps: Gaps,
    /// The gaps whose records are not copied.
    pub(super) excluded: RangeSet,
    /// The end of the cluster's partition when the plan was made.
    pub(super) seen_end: i64,
    pub(super) rivals: Rivals,
    /// That of the latest progress.
    pub(super) lineage: Lineage,
    pub(super) groups: Vec<GroupProgress>,
    /// The unfinished jobs whose records the cluster never got or has deleted.
    pub(super) lost_jobs: u64,
    /// Whether other clients have appended records, or have advanced a group.
    pub(super) has_moved_on: bool,
    /// Whether records of another source are left out.
    pub(super) omits_others: bool,
}

impl<'a> LogPlan<'a> {
    pub(super) fn new(
        client: &Client,
        observed: &Observed,
        (ledger, source): (&Ledger, &str),
        (name, state): (&'a TopicPartition, &'a LogState),
        takes_over: bool,
    ) -> Outcome<Verdict<Self>> {
        let target = target_of(name, state);
        let progress = ledger.progress(&progress_key(source, name, &state.target));
        let progress = progress.map(|(progress, _)| progress);
        let lineage = progress
            .and_then(|progress| progress.lineage.clone())
            .unwrap_or_default();
        let others = ledger.others_in(source, &target, state.target_id);
        if let Some((other, _)) = others
            .iter()
            .find(|(_, offsets)| overlap(offsets, &state.unknown_offsets()))
        {
            return Ok(Err(format!(
                "the source {other} also feeds {target}, and its records cannot be told from those of {source}"
            )));
        }
        // An earlier take-over of this state may have included other clients' records.
        let included_end = state.target_end.max(lineage.restored_below.0);
        let recorded_end = progress
            .map_or(0, |progress| progress.target_next)
            .max(included_end);
        let seen_end = observed.end_of(&target).max(recorded_end);
        let later = included_end..if lineage.end == End::Open {
            seen_end
        } else {
            recorded_end
        };
        let mut gaps = state.gaps.clone();
        gaps.undone
            .extend(lineage.gaps.undone.within(state.target_end..included_end));
        gaps.undone.insert(later.clone());
        gaps.foreign
            .extend(lineage.gaps.foreign.within(state.target_end..recorded_end));
        gaps.foreign.insert(recorded_end..later.end);

        // Other clients' records are restored, unless another source's may be among them.
        let is_shared = |gap: &Range<i64>| others.iter().any(|(_, offsets)| overlap(offsets, gap));
        let mut excluded = gaps.undone.clone();
        excluded.extend(gaps.foreign.iter().filter(is_shared));
        let start = state.place_of(state.snapshot.offsets.start).offset;
        let is_marked =
            lineage.end == End::Marked && later.end > lineage.gaps.checked_below.max(lineage.floor);
        let mut end = included_end;
        if is_shared(&(later.end..i64::MAX)) {
            excluded.insert(later.end..i64::MAX);
        } else if later.is_empty() || takes_over {
            // Without a take-over the later records may still join a state, and an update could not insert them.
            end = observed
                .records_from(client, &target, later.end, is_marked)?
                .map_or(end, |added| added.end);
        }
        let mut plan = Self {
            name,
            state,
            offsets: Offset(start)..Offset(end),
            seen_end,
            later,
            gaps,
            excluded,
            lineage,
            groups: Vec::new(),
            lost_jobs: 0,
            has_moved_on: end > state.target_end,
            omits_others: others.iter().any(|(_, offsets)| offsets.end > start),
            rivals: Rivals::default(),
            target,
        };
        plan.rivals = Rivals::read(client, &plan)?;
        let cluster_start = Offset(client.range(&plan.target)?.0);
        for group in &state.snapshot.groups {
            plan.add_group(group, cluster_start);
        }
        Ok(Ok(plan))
    }

    fn add_group(&mut self, local: &GroupProgress, cluster_start: Offset) {
        let mut group = GroupProgress {
            next: Offset(self.state.place_of(local.next).offset),
            requeued: Offset(self.state.place_of(local.requeued).offset),
            unfinished: Vec::with_capacity(local.unfinished.len()),
            group: local.group.clone(),
            is_paused: local.is_paused,
        };
        for (offset, why) in &local.unfinished {
            let place = self.state.place_of(*offset);
            let offset = Offset(place.offset);
            let is_in_order = group.unfinished.last().is_none_or(|last| last.0 < offset);
            if place.has_record && is_in_order && offset >= cluster_start {
                group.unfinished.push((offset, *why));
                group.next = group.next.max(offset.next());
            } else {
                self.lost_jobs += 1;
            }
        }
        self.groups.push(group);
    }

    /// Moves the groups to where Kafka's consumers have got. The commit of another source says nothing about this one's records.
    pub(super) fn follow_consumers(&mut self, observed: &Observed) {
        if self.omits_others {
            return;
        }
        for group in &mut self.groups {
            let pushed = self.state.committed.get(&group.group).copied();
            let committed = observed.committed(&group.group, &self.target);
            // A consumer at the end has passed the last marker too.
            let committed = committed.map(|committed| committed.min(self.offsets.end));
            if let Some(committed) = committed.filter(|at| Some(at.0) > pushed) {
                group.unfinished.retain(|(offset, _)| *offset >= committed);
                group.next = group.next.max(committed);
                self.has_moved_on = true;
            }
        }
    }

    pub(super) fn is_timers(&self) -> bool {
        &*self.name.topic == TIMERS_TOPIC
    }

    pub(super) fn is_table(&self) -> bool {
        self.state.snapshot.declaration.kind == Some(TopicKind::Table)
    }

    /// The codec under which the records have fitted the topic's limit, if the topic names one.
    pub(super) fn declared_codec(&self) -> Option<Codec> {
        let name = self
            .state
            .snapshot
            .declaration
            .config
            .get("compression.type")?;
        CodecName::from_str(name, false).ok().map(Codec::from)
    }

    /// Whether other clients' records may be among those that are copied.
    pub(super) fn includes_others(&self) -> bool {
        self.offsets.end.0 > self.state.target_end
            || self
                .gaps
                .foreign
                .iter()
                .any(|gap| !self.excluded.contains(gap.start))
    }

    /// Whether the pusher has sent records after the state, also before an earlier take-over.
    pub(super) fn has_later_records(&self) -> bool {
        self.gaps
            .undone
            .within(self.state.target_end..i64::MAX)
            .next()
            .is_some()
    }

    /// Whether the record at an offset is among those that the state has counted.
    pub(super) fn is_counted(&self, offset: Offset) -> bool {
        offset.0 < self.state.target_end
            && !self.excluded.contains(offset.0)
            && !self.gaps.foreign.contains(offset.0)
    }

    /// Returns a test of whether the record at an offset is copied.
    pub(super) fn filter(&self, keeps_finished: bool) -> impl Fn(Offset) -> bool {
        let needed = if drops_finished(&self.state.snapshot.declaration) && !keeps_finished {
            Unconsumed::of(&self.groups, Offset(self.state.target_end))
        } else {
            Unconsumed::all_from(Offset::ZERO)
        };
        move |offset| {
            let is_needed = needed.has_any_in(&(offset..offset.next()));
            is_needed && !self.excluded.contains(offset.0)
        }
    }
}
