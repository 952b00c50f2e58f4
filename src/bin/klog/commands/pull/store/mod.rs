//! `klog pull --groups` of topics that a store has fed: restores that store's latest [state](crate::cluster::state).

mod copy;
mod destination;
mod empty;
mod later;
mod plan;
mod report;
mod rounds;
mod standby;
mod survey;
mod take_over;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use klog::unstable::admin::{GroupProgress, Restore};
use klog::unstable::{Layout, prepare_topic};
use klog::{Error, ErrorKind, Log, Manager, RealFs, Result, TopicPartition};

use super::{Puller, pulled_groups};
use crate::cluster::client::Client;
use crate::cluster::fault::{Activity, Fault, Outcome, fatal};
use crate::cluster::ledger::Ledger;
use crate::cluster::lineage::Lineage;
use crate::cluster::native::Operation;
use crate::cluster::offsets_logs;
use crate::cluster::ranges::{Counts, Gaps, RANGES_MAX};
use crate::cluster::state::State;
use crate::output::terminal::warn_once;
use crate::select::OFFSETS_TOPIC;
pub(super) use destination::Destination;
use later::LaterKeys;
use plan::LogPlan;
pub(super) use rounds::Rounds;
use rounds::{Beginning, Fetched};
pub(super) use standby::unseal;
use survey::{Observed, Verdict};
pub(super) use take_over::Claims;
use take_over::{Restored, TakeOver};

/// A source, and what the cluster has of it.
struct Found<'a> {
    source: String,
    ledger: Ledger,
    state: State,
    observed: Observed,
    take_over: Option<TakeOver<'a>>,
}

/// A log that has all its records.
struct Copied<'a> {
    plan: LogPlan<'a>,
    log: Arc<Log>,
    later: LaterKeys,
}

/// Returns from a function with a [`Verdict`] if there is no store to restore.
macro_rules! or_decline {
    ($verdict:expr) => {
        match $verdict {
            Ok(value) => value,
            Err(why) => return Ok(Err(why)),
        }
    };
}

impl Puller<'_> {
    /// Returns false if the topics are to be copied as they are.
    pub(super) fn restore(
        &mut self,
        destination: &Destination,
        activity: &Activity,
    ) -> Outcome<bool> {
        self.rounds = Rounds::default();
        loop {
            let is_store = self.restore_latest(destination, activity)?;
            if !self.rounds.needs_another() {
                return Ok(is_store);
            }
            self.rounds.begin_next();
        }
    }

    /// One of the [`Rounds`] of [`Self::restore`].
    fn restore_latest(&mut self, destination: &Destination, activity: &Activity) -> Outcome<bool> {
        let args = self.args;
        let progress_log = TopicPartition::new(&*args.progress_topic, 0);
        let isolation = [("isolation.level", "read_uncommitted")];
        let uncommitted = Client::connect(self.settings, &args.progress_topic, &isolation)?;
        let client = Client::new(self.settings, &[])?;
        let clients = (&uncommitted, &client);
        let ledger = match uncommitted.check_allowed(&args.progress_topic, &[Operation::Read]) {
            Err(Fault::Fatal(_)) if !args.demands_store() => {
                eprintln!(
                    "klog: without the ACL Read on topic {}, the topics of a store are copied as plain ones",
                    args.progress_topic
                );
                return Ok(false);
            }
            Err(fault) => return Err(fault),
            Ok(()) if client.partitions(&args.progress_topic)?.is_none() => Ledger::default(),
            Ok(()) => survey::read_ledger(clients, &progress_log, None)?,
        };
        let source = match (&args.source, survey::choose_source(&ledger, &args.topics)) {
            (Some(source), _) => Ok(source.clone()),
            (None, Some(source)) => source,
            (None, None) if !args.demands_store() => return Ok(false),
            (None, None) => Err(format!(
                "topic {} has no consistent state of a store; `klog push --groups` sends one, and --progress-topic names another topic",
                args.progress_topic
            )),
        };
        if let (Ok(source), Some(dir)) = (&source, &destination.dir)
            && !destination.logs.is_empty()
            && !destination.is_unfinished()?
            && standby::has_taken_over(&self.manager, dir, &ledger, source)?
        {
            return Ok(true);
        }
        let found = match source {
            Ok(source) => self.find(
                clients,
                &progress_log,
                &ledger,
                source,
                destination,
                activity,
            )?,
            Err(why) => Err(why),
        };
        let verdict = match found {
            Ok(found) => self.restore_found(&client, found, destination, activity)?,
            Err(why) => Err(why),
        };
        match verdict {
            Ok(()) => Ok(true),
            Err(why) if args.demands_store() => fatal(
                ErrorKind::InvalidArgument,
                format!(
                    "cannot restore a store: {why}. To copy topics as they are, name them without --source"
                ),
            ),
            Err(why) => {
                warn_once(
                    "plain",
                    format_args!(
                        "this is a plain copy of topics that a store has fed, so it lacks their kinds, limits and timers, and finished jobs may run again: {why}"
                    ),
                );
                Ok(false)
            }
        }
    }

    /// Reads the latest state of `source`. A take-over fences its pusher only once an `earlier` state is known to be usable.
    fn find<'p>(
        &self,
        clients @ (_, client): (&Client, &Client),
        progress_log: &'p TopicPartition,
        earlier: &Ledger,
        source: String,
        destination: &Destination,
        activity: &Activity,
    ) -> Outcome<Verdict<Found<'p>>> {
        let state = or_decline!(survey::state_of(earlier, &source, &self.args.topics));
        let dir = or_decline!(self.check_state(client, &state, destination)?);
        let observed = Observed::read(client, &state)?;
        let (take_over, mut ledger) = if self.args.take_over {
            let plans = or_decline!(self.plans(client, &observed, (earlier, &source), &state)?);
            self.check_copies(client, &plans, destination)?;
            // Unconfirmed progress may belong to an open transaction, which only the fence ends.
            if !earlier.is_unconfirmed(&source) {
                let is_resumed = destination.is_unfinished()?;
                self.check_cluster(client, &state, &plans, is_resumed, activity)?;
            }
            let (take_over, ledger) = TakeOver::claim(
                self.settings,
                client,
                progress_log,
                &source,
                dir,
                (&self.claims, earlier),
            )?;
            (Some(take_over), ledger)
        } else {
            (
                None,
                survey::read_ledger(clients, progress_log, Some(&source))?,
            )
        };
        let state = or_decline!(survey::state_of(&ledger, &source, &self.args.topics));
        if observed.await_open_gaps(client, &state)? {
            ledger.update_others(&source, survey::read_ledger(clients, progress_log, None)?);
        }
        Ok(Ok(Found {
            source,
            ledger,
            state,
            observed,
            take_over,
        }))
    }

    /// Checks that the cluster has the topics of a state, and that the destination can take them. Returns its directory.
    fn check_state<'d>(
        &self,
        client: &Client,
        state: &State,
        destination: &'d Destination,
    ) -> Outcome<Verdict<&'d Path>> {
        let other = destination
            .logs
            .iter()
            .find(|log| !state.logs.contains_key(log))
            .filter(|_| self.rounds.is_first());
        let (Some(dir), None) = (&destination.dir, other) else {
            return Ok(Err(format!(
                "{} has other logs; a store needs a new directory",
                self.args.dir.display()
            )));
        };
        let targets: BTreeSet<_> = state.logs.values().map(|log| &*log.target).collect();
        for target in &targets {
            match client.check_allowed(target, &[Operation::Read]) {
                Err(Fault::Fatal(error)) => return Ok(Err(error.to_string())),
                allowed => allowed?,
            }
        }
        let ids = client.topic_ids(targets)?;
        for (name, log) in &state.logs {
            if ids.get(&*log.target) != Some(&log.target_id) && !log.snapshot.offsets.is_empty() {
                return Ok(Err(format!(
                    "topic {} was deleted or re-created since it was pushed",
                    log.target
                )));
            }
            let is_renamed = *name.topic != *log.target && self.args.topics.contains(&log.target);
            if is_renamed && !self.args.demands_store() {
                return Ok(Err(format!(
                    "topic {} was {} in the store; without topic names, pull restores all of it",
                    log.target, name.topic
                )));
            }
        }
        Ok(Ok(dir))
    }

    /// Tables come first, because the cluster may compact them meanwhile.
    fn plans<'s>(
        &self,
        client: &Client,
        observed: &Observed,
        progress: (&Ledger, &str),
        state: &'s State,
    ) -> Outcome<Verdict<Vec<LogPlan<'s>>>> {
        let mut plans = Vec::new();
        for log in state.logs.iter().filter(|(_, log)| !observed.is_gone(log)) {
            plans.push(or_decline!(LogPlan::new(
                client,
                observed,
                progress,
                log,
                self.args.take_over
            )?));
        }
        // Without a state, a pusher may commit positions that belong to the later records.
        if !plans.iter().any(LogPlan::has_later_records) {
            for plan in &mut plans {
                plan.follow_consumers(observed);
            }
        }
        let is_outdated = |plan: &&LogPlan<'_>| {
            plan.has_moved_on
                || plan.omits_others
                || !plan.later.is_empty() && !plan.lineage.has_states
        };
        if let Some(plan) = plans
            .iter()
            .find(is_outdated)
            .filter(|_| !self.args.demands_store() && self.rounds.is_first())
        {
            return Ok(Err(format!(
                "{} has changed since the store's latest state, or has other sources; without topic names, pull restores the store all the same",
                plan.target
            )));
        }
        plans.sort_by_key(|plan| !plan.is_table());
        Ok(Ok(plans))
    }

    /// No application can have written to the logs of an unfinished restore.
    fn check_copies(
        &self,
        client: &Client,
        plans: &[LogPlan<'_>],
        destination: &Destination,
    ) -> Outcome<()> {
        if destination.is_unfinished()? {
            return Ok(());
        }
        plans
            .iter()
            .try_for_each(|plan| self.check_copy(client, plan))?;
        // A backup of named topics may also have been continued as a plain copy.
        match destination
            .dir
            .as_ref()
            .filter(|_| self.args.demands_store())
        {
            Some(dir) => Ok(standby::check_unwritten(&self.manager, dir)?),
            None => Ok(()),
        }
    }

    /// Fails if the cluster lacks records that the restore needs. It changes nothing, so a refusal leaves an earlier restore usable, and
    /// the old pusher running. The copy repeats these checks, because the cluster may delete or compact records meanwhile.
    fn check_cluster(
        &self,
        client: &Client,
        state: &State,
        plans: &[LogPlan<'_>],
        is_resumed: bool,
        activity: &Activity,
    ) -> Outcome<()> {
        if self.args.skip_gaps {
            return Ok(());
        }
        report::check_refused(state, &self.args.topics)?;
        for plan in plans {
            report::check_lost_jobs(plan)?;
            self.check_gap(client, plan, is_resumed)?;
            let is_wanted = copy::key_filter(state, plan, &self.args.topics);
            let later = LaterKeys::predict(client, plan, is_wanted, activity)?;
            report::check_doubtful_keys(plan, &later, false)?;
        }
        Ok(())
    }

    /// Deletes the logs that the store has deleted since the state of the first round. A backup of named topics keeps those that it had.
    fn delete_other_logs(&self, state: &State, destination: &Destination) -> Result<()> {
        for log in self.manager.logs() {
            let name = log.partition();
            let is_kept = !self.args.demands_store() && destination.logs.contains(name);
            if !is_kept && !state.logs.contains_key(name) && &*name.topic != OFFSETS_TOPIC {
                self.manager.delete_log(name)?;
            }
        }
        Ok(())
    }

    /// Must follow the copy of a table. Asks for another round if records that were pushed meanwhile may have displaced some of it.
    fn check_growth(
        &mut self,
        client: &Client,
        plan: &LogPlan<'_>,
        fetched: Fetched,
        activity: &Activity,
    ) -> Outcome<()> {
        let is_complete = self.rounds.add_table(plan, fetched);
        if is_complete || client.range(&plan.target)?.1 <= plan.seen_end {
            return Ok(());
        }
        // A pusher with a backlog sends no next state soon. But compaction may not have reached the start of that backlog yet.
        if LaterKeys::predict(client, plan, |_| true, activity)?.is_uncompacted {
            return Ok(());
        }
        Ok(self.rounds.doubt(plan, self.args.skip_gaps)?)
    }

    fn restore_found(
        &mut self,
        client: &Client,
        found: Found<'_>,
        destination: &Destination,
        activity: &Activity,
    ) -> Outcome<Verdict<()>> {
        let Found {
            source,
            ledger,
            state,
            observed,
            take_over,
        } = found;
        let dir = or_decline!(self.check_state(client, &state, destination)?);
        let plans = or_decline!(self.plans(client, &observed, (&ledger, &source), &state)?);
        match self.check_copies(client, &plans, destination) {
            Err(Fault::Fatal(_)) if !self.args.demands_store() => {
                return Ok(Err(
                    "the directory has later records than the store's state".to_owned(),
                ));
            }
            checked => checked?,
        }
        let Beginning {
            is_resumed,
            earlier,
        } = self.rounds.beginning(&self.manager, dir, destination)?;
        self.check_cluster(client, &state, &plans, is_resumed, activity)?;
        Restore::begin(&RealFs, dir)?;
        self.delete_other_logs(&state, destination)?;
        let layouts = prepare_topics(&self.manager, &state)?;
        let mut copies = Vec::new();
        for plan in plans {
            // The other logs wait for the last round.
            if self.rounds.needs_another() && !plan.is_table() {
                break;
            }
            let layout = layouts[&*plan.name.topic];
            let (log, fetched) =
                self.copy_log(client, &state, (&plan, layout), is_resumed, activity)?;
            let later = LaterKeys::read(&plan, &log)?;
            report::check_doubtful_keys(&plan, &later, self.args.skip_gaps)?;
            // A take-over has fenced the pusher.
            if plan.is_table() && take_over.is_none() {
                self.check_growth(client, &plan, fetched, activity)?;
            }
            copies.push(Copied { plan, log, later });
        }
        if self.rounds.needs_another() {
            return Ok(Ok(()));
        }
        if !self.args.demands_store() {
            let topics: Vec<_> = self.args.topics.iter().map(String::as_str).collect();
            pulled_groups::copy(client, &self.manager, &topics)?;
        }
        let restore = Restore::new(&self.manager);
        declare(&restore, &state, &copies)?;
        let mut restored = Vec::new();
        let gone: Vec<_> = state
            .logs
            .iter()
            .filter(|(_, log)| observed.is_gone(log))
            .collect();
        for topic in gone.chunk_by(|a, b| a.0.topic == b.0.topic) {
            restored.extend(empty::restore_topic(&self.manager, topic)?);
        }
        let identity = standby::new_generation(state.identity)?;
        let takes_over = take_over.is_some();
        if let Some(take_over) = take_over {
            self.manager.flush_all()?;
            for copied in &copies {
                restored.push(copied.as_pushed()?);
            }
            take_over.finish(
                &ledger,
                identity,
                restored,
                &offsets_logs::read(&self.manager)?,
            )?;
            for copied in &copies {
                copied.later.append_corrections(&copied.log)?;
            }
        }
        let logs: Vec<_> = copies.iter().map(|copied| &*copied.log).collect();
        report::warn_of_limits(&logs, state.max_bytes);
        earlier.replace(&self.manager, dir, &state, identity, takes_over)?;
        restore.finish(&RealFs, dir, state.max_bytes)?;
        let plans: Vec<_> = copies.into_iter().map(|copied| copied.plan).collect();
        report::print(self.args, (&ledger, &source), &state, &plans);
        Ok(Ok(()))
    }
}

/// Declares the topics before their records are copied, so that these are stored as the store would store them.
fn prepare_topics<'s>(manager: &Manager, state: &'s State) -> Result<BTreeMap<&'s str, Layout>> {
    let (mut layouts, logs) = (BTreeMap::new(), Vec::from_iter(&state.logs));
    for topic in logs.chunk_by(|a, b| a.0.topic == b.0.topic) {
        let partitions: Vec<_> = topic.iter().map(|(name, _)| (*name).clone()).collect();
        let (name, log) = topic[0];
        let layout = prepare_topic(
            manager,
            &partitions,
            &log.snapshot.declaration,
            state.max_bytes,
        );
        let context = |e: Error| e.context(format_args!("declare topic {}", name.topic));
        layouts.insert(&*name.topic, layout.map_err(context)?);
    }
    Ok(layouts)
}

/// Gives the logs their kinds, limits and groups.
fn declare(restore: &Restore<'_>, state: &State, copies: &[Copied<'_>]) -> Result<()> {
    for topic in copies.chunk_by(|a, b| a.plan.name.topic == b.plan.name.topic) {
        let logs: Vec<_> = topic.iter().map(|copied| Arc::clone(&copied.log)).collect();
        let declared = restore.declare(&logs, &topic[0].plan.state.snapshot.declaration);
        declared.map_err(|e: Error| {
            e.context(format_args!("declare topic {}", topic[0].plan.name.topic))
        })?;
    }
    for Copied { plan, log, .. } in copies {
        // The cluster has all these records, so the pusher's own group has finished them.
        let own = state.own_group.iter().filter(|_| !plan.is_timers());
        let own: Vec<_> = own
            .map(|group| GroupProgress {
                group: group.clone(),
                next: log.end_offset(),
                ..GroupProgress::default()
            })
            .collect();
        for group in plan.groups.iter().chain(&own) {
            restore.set_group(log, group)?;
        }
    }
    Ok(())
}

impl Copied<'_> {
    fn as_pushed(&self) -> Result<Restored> {
        let plan = &self.plan;
        // The records of other clients that were copied are the store's now.
        let left_out = plan
            .gaps
            .foreign
            .iter()
            .flat_map(|gap| plan.excluded.within(gap));
        let mut gaps = Gaps {
            foreign: left_out.collect(),
            checked_below: plan.seen_end,
            ..plan.gaps.clone()
        };
        gaps.bound_foreign(RANGES_MAX);
        let is_exact = gaps.undo([]);
        let uncounted = plan.state.counts.kept.filter(|_| !plan.includes_others());
        let lineage = Lineage {
            began: plan.lineage.began.min(plan.state.target_floor),
            counts: Counts {
                sent: plan.lineage.counts.sent,
                kept: self.later.records.or(uncounted),
            },
            gaps,
            restored_below: self.log.end_offset(),
            // The broker does not fence a push without transactions, so that may still send a round.
            end: plan.lineage.end,
            has_states: true,
            has_diverged: !is_exact,
            ..Lineage::starting_at(plan.state.target_floor)?
        };
        Ok(Restored {
            log: Arc::clone(&self.log),
            target: plan.target.clone(),
            target_next: plan.later.end.max(plan.offsets.end.0),
            lineage,
        })
    }
}
