//! Copies the records that a [`LogPlan`] selects.

use std::sync::Arc;

use klog::unstable::Layout;
use klog::unstable::admin::{Restore, timer_topic};
use klog::unstable::{Evidence, lost_segments};
use klog::{ErrorKind, Log, Offset, TimestampMs, TopicKind, TopicPartition};
use rdkafka::message::Message;

use super::plan::LogPlan;
use super::rounds::Fetched;
use crate::cluster::client::{Client, POLL};
use crate::cluster::fault::{Activity, Fault, Outcome, Stopwatch, fatal};
use crate::cluster::fingerprint::{Fingerprint, committed_cursor, last_record};
use crate::cluster::state::{State, drops_finished};
use crate::cluster::tombstones::may_have_expired;
use crate::cluster::topics::Topics;
use crate::commands::pull::local_copy::{LocalCopy, diverged};
use crate::commands::pull::{Puller, check_topic_id};

/// What an update does with the records of an earlier restore.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Earlier {
    /// The log is copied again.
    Replaced,
    /// It keeps those that the store still has.
    Trimmed,
    /// A repeated pull of named topics is a backup: it deletes nothing, and also copies the jobs that were finished since.
    Kept,
}

/// Returns the start of a partition, once it has committed all that the plan reads.
pub(super) fn await_end(client: &Client, plan: &LogPlan<'_>) -> Outcome<Offset> {
    // An end without records is the floor, which a marker or an aborted record may precede.
    await_offset(client, &plan.target, plan.offsets.end.0.max(plan.later.end))
}

/// Returns the start of a partition, once it has committed all offsets below `needed`.
pub(super) fn await_offset(
    client: &Client,
    target: &TopicPartition,
    needed: i64,
) -> Outcome<Offset> {
    let waiting = Stopwatch::start();
    loop {
        let (start, end) = client.range(target)?;
        if end >= needed {
            return Ok(Offset(start));
        }
        if waiting.elapsed() >= client.timeout {
            return Err(Fault::Transient(format!(
                "{target} ends at offset {end}, but was pushed up to {needed}: a transaction is open, or the cluster has lost records",
            )));
        }
        std::thread::park_timeout(POLL);
    }
}

/// Describes the offsets from `needed` on that the cluster has deleted, if its partition has a later `start`.
fn describe_gap(plan: &LogPlan<'_>, needed: Offset, start: Offset) -> Option<String> {
    let start = start.min(plan.offsets.end);
    (needed < start).then(|| {
        format!(
            "{}: the cluster has deleted offsets {needed}..{}, which the store still had",
            plan.target,
            start + -1
        )
    })
}

fn refuse_gap<T>(gap: &str) -> Outcome<T> {
    let text = format!("{gap}; --skip-gaps continues after them");
    fatal(ErrorKind::OffsetOutOfRange, text)
}

/// Fails if the cluster has deleted records that a new copy needs: the jobs that a group has yet to receive, or any record of a topic
/// that keeps them all. A ring or a topic with a maximum age loses its oldest records anyway.
fn check_first_records(client: &Client, plan: &LogPlan<'_>) -> Outcome<()> {
    let declaration = &plan.state.snapshot.declaration;
    let has_max_age = (declaration.config.get("retention.ms")).is_some_and(|ms| ms != "-1");
    let needed = if drops_finished(declaration) {
        plan.groups.iter().map(|group| group.next).min()
    } else if has_max_age || declaration.kind == Some(TopicKind::Ring) {
        None
    } else {
        Some(plan.offsets.start)
    };
    let Some(needed) = needed else {
        return Ok(());
    };
    let start = Offset(client.range(&plan.target)?.0);
    describe_gap(plan, needed, start).map_or(Ok(()), |gap| refuse_gap(&gap))
}

/// Where an update continues an earlier restore: at its end, or at its first batch with a record that the store has lost since.
fn continuation(plan: &LogPlan<'_>, log: &Arc<Log>, earlier: Earlier) -> Outcome<Offset> {
    let offsets = log.start_offset().0..log.end_offset().0;
    for range in plan
        .excluded
        .within(offsets)
        .filter(|_| earlier == Earlier::Trimmed)
    {
        let mut cursor = committed_cursor(log, Offset(range.start));
        let records = cursor.next_records(1)?;
        if let Some(batch) = records.batch_of(0)
            && records
                .get(0)
                .is_some_and(|record| record.offset.0 < range.end)
        {
            return Ok(batch.base_offset.max(log.start_offset()));
        }
    }
    Ok(log.end_offset())
}

/// Returns a test of whether the record with a key is copied. A pull of some `topics` leaves out the timers of the others.
pub(super) fn key_filter(
    state: &State,
    plan: &LogPlan<'_>,
    topics: &[String],
) -> impl Fn(Option<&[u8]>) -> bool {
    let takes_all = !plan.is_timers() || topics.is_empty();
    move |key| {
        takes_all || {
            let topic = key.and_then(timer_topic);
            state.logs.keys().any(|log| Some(&*log.topic) == topic)
        }
    }
}

impl Puller<'_> {
    /// Fails if an earlier copy would be continued after a gap, or a new one would lack records.
    pub(super) fn check_gap(
        &self,
        client: &Client,
        plan: &LogPlan<'_>,
        is_resumed: bool,
    ) -> Outcome<()> {
        let Ok(log) = self.manager.log(plan.name) else {
            return check_first_records(client, plan);
        };
        let start = await_end(client, plan)?;
        match self.earlier_records(plan, &log, start, is_resumed)? {
            Earlier::Replaced => check_first_records(client, plan),
            earlier => describe_gap(plan, continuation(plan, &log, earlier)?, start)
                .map_or(Ok(()), |gap| refuse_gap(&gap)),
        }
    }

    /// Fails unless an existing log is an earlier copy that nobody has appended to.
    pub(super) fn check_copy(&self, client: &Client, plan: &LogPlan<'_>) -> Outcome<()> {
        let Ok(log) = self.manager.log(plan.name) else {
            return Ok(());
        };
        if log.topic_id().is_none() || log.topic_id() != plan.state.target_id {
            return Err(diverged(&log, "the local log is not a copy of it").into());
        }
        if let Some(lost) = lost_segments(&klog::RealFs, &log.dir(), Evidence::Manifest)?.first() {
            return Err(diverged(&log, &format!("the local log has lost {lost}")).into());
        }
        if log.end_offset() > plan.offsets.end {
            let why = format!(
                "the store's state ends at offset {}, before the local end",
                plan.offsets.end
            );
            return Err(diverged(&log, &why).into());
        }
        self.continue_copy(client, plan, log, await_end(client, plan)?)
            .map(drop)
    }

    /// Compares the last local record with the cluster's.
    fn continue_copy(
        &self,
        client: &Client,
        plan: &LogPlan<'_>,
        log: Arc<Log>,
        start: Offset,
    ) -> Outcome<LocalCopy> {
        let (mut copy, from) =
            LocalCopy::new(log, start..plan.offsets.end, plan.is_table(), self.args)?;
        if !copy.is_verified() {
            let mut first = None;
            client.scan(&plan.target, rdkafka::Offset::Offset(from.0), |record| {
                first = Some(Fingerprint::remote(record));
                Ok(false)
            })?;
            copy.verify(first)?;
        }
        Ok(copy)
    }

    /// Whether the records that a table has cannot be completed to those of the state.
    fn needs_whole_copy(&self, plan: &LogPlan<'_>, log: &Arc<Log>) -> Outcome<bool> {
        if !plan.is_table() || log.end_offset() == Offset::ZERO || self.rounds.has_start_of(plan) {
            return Ok(false);
        }
        let Some(last) = last_record(log)?.filter(|_| !plan.is_timers() && plan.rivals.is_empty())
        else {
            return Ok(true);
        };
        let config = Topics::new(self.settings)?.config(&plan.target.topic)?;
        let retention_ms = config.number("delete.retention.ms").unwrap_or(0);
        let may_miss_tombstone = may_have_expired(TimestampMs(last.timestamp), retention_ms);
        Ok(may_miss_tombstone && log.end_offset() < plan.offsets.end)
    }

    /// Decides what becomes of the records that an earlier restore has copied. The cluster's partition starts at `start`.
    fn earlier_records(
        &self,
        plan: &LogPlan<'_>,
        log: &Arc<Log>,
        start: Offset,
        is_resumed: bool,
    ) -> Outcome<Earlier> {
        if log.end_offset() <= log.start_offset() && self.args.demands_store()
            || log.end_offset() == Offset::ZERO
            || self.needs_whole_copy(plan, log)?
        {
            return Ok(Earlier::Replaced);
        }
        let is_backup = !self.args.demands_store() && !is_resumed;
        // A store that has gone back to a backup needs older records again. An interrupted take-over may have passed records that a
        // later state has, to reach those of other clients.
        let lacks_start = log.start_offset() > plan.offsets.start.max(start);
        let foreign = plan
            .gaps
            .foreign
            .within(plan.offsets.start.0..log.end_offset().0);
        let may_have_hole = is_resumed && start <= log.start_offset() && foreign.count() > 0;
        if !is_backup && (lacks_start || may_have_hole) {
            return Ok(Earlier::Replaced);
        }
        if drops_finished(&plan.state.snapshot.declaration) {
            // They lack what was finished then, which a new or rewound group needs.
            let restore = Restore::new(&self.manager);
            for group in &plan.groups {
                if !is_backup || !restore.is_continued_by(log, group)? {
                    return Ok(Earlier::Replaced);
                }
            }
        }
        Ok(if is_backup {
            Earlier::Kept
        } else if continuation(plan, log, Earlier::Trimmed)? <= plan.offsets.start {
            Earlier::Replaced
        } else {
            Earlier::Trimmed
        })
    }

    /// Removes the records that the log of a plan does not keep. The cluster's partition starts at `start`.
    fn prepare_log(
        &self,
        plan: &LogPlan<'_>,
        start: Offset,
        is_resumed: bool,
    ) -> Outcome<(Arc<Log>, Earlier)> {
        let manager = &self.manager;
        let log = manager.log(plan.name)?;
        check_topic_id(&log, plan.state.target_id)?;
        // An interrupted restore may have appended corrections.
        if log.end_offset() > plan.offsets.end {
            manager.truncate_to(&log, plan.offsets.end)?;
        }
        let first = plan.offsets.start;
        let earlier = self.earlier_records(plan, &log, start, is_resumed)?;
        let is_new = earlier == Earlier::Replaced;
        let needed = if is_new {
            first
        } else {
            continuation(plan, &log, earlier)?
        };
        let start = start.min(plan.offsets.end);
        if let Some(gap) = describe_gap(plan, needed, start) {
            if !is_new && !self.args.skip_gaps {
                return refuse_gap(&gap);
            }
            eprintln!("klog: warning: {gap}");
        }
        if earlier == Earlier::Kept && !plan.is_table() && needed.0 <= plan.state.target_floor {
            eprintln!(
                "klog: warning: {} was re-created or pushed again from its start. This backup keeps its earlier records, so it may have some twice",
                plan.name
            );
        }
        if is_new && log.end_offset().max(first).max(start) > Offset::ZERO {
            manager.truncate_fully(&log, first.max(start), None)?;
        } else if earlier == Earlier::Trimmed {
            if needed < log.end_offset() {
                manager.truncate_to(&log, needed)?;
            }
            if log.start_offset() < first {
                manager.delete_records(&log, first)?;
            }
        }
        Ok((log, earlier))
    }

    /// `is_resumed` tells whether an earlier restore into the directory was interrupted.
    pub(super) fn copy_log(
        &mut self,
        client: &Client,
        state: &State,
        (plan, layout): (&LogPlan<'_>, Layout),
        is_resumed: bool,
        activity: &Activity,
    ) -> Outcome<(Arc<Log>, Fetched)> {
        let start = await_end(client, plan)?;
        let (log, earlier) = self.prepare_log(plan, start, is_resumed)?;
        let mut copy = self.continue_copy(client, plan, Arc::clone(&log), start)?;
        copy.write_as_store(layout);
        if let Some(codec) = plan.declared_codec() {
            copy.codec = codec;
        }
        let is_selected = plan.filter(earlier == Earlier::Kept);
        let is_wanted = key_filter(state, plan, &self.args.topics);
        let end = plan.offsets.end;
        let from = copy.next.max(start);
        let mut fetched = from;
        let (mut count, mut unreported) = (0, 0);
        let mut scanned = Ok(());
        if from < end {
            scanned = client.scan(&plan.target, rdkafka::Offset::Offset(from.0), |record| {
                let offset = Offset(record.offset());
                if offset < end && is_selected(offset) && is_wanted(record.key()) {
                    // A store counts records by their batches, which is exact only without a marker's offset between them.
                    if offset > fetched && !plan.is_table() {
                        copy.write_to(copy.next)?;
                    }
                    copy.add(record)?;
                }
                if !plan.excluded.contains(offset.0) {
                    fetched = offset.next();
                }
                count += u64::from(plan.is_counted(offset));
                unreported += 1;
                if unreported == 1000 {
                    activity.advance(std::mem::take(&mut unreported), end - offset);
                }
                Ok(offset.next() < end)
            });
        }
        let written = scanned.and_then(|()| Ok(copy.write_to(end)?));
        *self.pulled.entry(plan.name.clone()).or_default() += copy.records;
        written?;
        activity.advance(unreported, 0);
        Ok((log, Fetched { from, count }))
    }
}
