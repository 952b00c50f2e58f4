//! One session of `klog push`: it claims the source, and then commits records in rounds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klog::{Error, ErrorKind, Log};

use super::args::Loss;
use super::refusal::Suspect;
use super::resume::{self, Known};
use super::round::TRANSACTION_BYTES_MIN;
use super::store::lost_tail::undo_all;
use super::store::scope::{Scope, take_omitted};
use super::store::{self, States};
use super::stream::{Stream, target_of};
use super::{Pusher, Stuck, is_blank, targets};
use crate::cluster::client::{Client, POLL};
use crate::cluster::fault::{Activity, Fault, Outcome, Stopwatch};
use crate::cluster::ledger::{Ledger, encode_claim};
use crate::cluster::native::{Operation, TopicIds};
use crate::cluster::sender::{Refusal, Sender};
use crate::cluster::topics::{TopicConfig, Topics};

/// How often `--follow` checks idle logs and carries group positions over.
const UPKEEP: Duration = Duration::from_secs(5);
/// The longest pause before `--follow` tries stuck logs again.
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(15);

/// Why a session ended without a fault.
pub(super) enum End {
    Done,
    /// Something has changed that only a new session picks up.
    Restart,
}

pub(super) struct Session {
    pub(super) sender: Sender,
    pub(super) source: String,
    pub(super) ledger: Ledger,
    /// Reads later claims. Without transactions the broker fences nobody.
    pub(super) watcher: Option<Client>,
    pub(super) configs: BTreeMap<String, TopicConfig>,
    /// All selected logs, to notice a change.
    pub(super) logs: Vec<Arc<Log>>,
    pub(super) streams: Vec<Stream>,
    /// The logs that have no stream.
    pub(super) stuck: Stuck,
    /// The same, for those that the states leave out.
    omitted: Stuck,
    /// Why the states leave out the timers.
    omitted_timers: Option<Error>,
    pub(super) states: Option<States>,
    pub(super) budget: usize,
    pub(super) age: Stopwatch,
}

impl Session {
    fn errors(&self) -> impl Iterator<Item = &Error> {
        let omitted = self.omitted.values().chain(&self.omitted_timers);
        omitted.chain(self.obstacles())
    }

    /// The errors that hold up the states.
    fn obstacles(&self) -> impl Iterator<Item = &Error> {
        let of_streams = self
            .streams
            .iter()
            .filter_map(|stream| stream.problems.stuck.as_ref());
        self.stuck.values().chain(of_streams)
    }

    /// Timers serve only a state. While none can follow, later ones would let the cluster compact those of the latest state away.
    pub(super) fn hold_timers_back(&mut self) {
        if self.obstacles().next().is_some() {
            for timers in self
                .streams
                .extract_if(.., |stream| stream.state.timers.is_some())
            {
                self.stuck.extend(
                    timers
                        .problems
                        .stuck
                        .map(|error| (timers.log.partition().clone(), error)),
                );
            }
        }
    }

    fn awaits_state(&self) -> bool {
        self.states.as_ref().is_some_and(States::is_expected) && self.obstacles().next().is_none()
    }
}

/// Moves the streams that cannot continue to `stuck`.
fn set_aside(streams: &mut Vec<Stream>, stuck: &mut Stuck) {
    streams.retain_mut(|stream| {
        let Some(error) = stream.problems.stuck.take() else {
            return true;
        };
        stuck.insert(stream.log.partition().clone(), error);
        false
    });
}

/// Whether any of the user's topics can continue.
fn has_topic(streams: &[Stream]) -> bool {
    let mut topics = streams
        .iter()
        .filter(|stream| stream.state.timers.is_none());
    topics.any(|stream| stream.problems.stuck.is_none())
}

/// The errors without the repetitions that the partitions of one topic cause.
fn distinct<'a>(errors: impl Iterator<Item = &'a Error>) -> Vec<&'a Error> {
    let mut errors: Vec<_> = errors.collect();
    errors.dedup_by(|a, b| a.message() == b.message());
    errors
}

/// Fails with the last error, after printing the others.
fn fail_with<'a>(errors: impl Iterator<Item = &'a Error>) -> Outcome<()> {
    let errors = distinct(errors);
    let Some((last, others)) = errors.split_last() else {
        return Ok(());
    };
    for error in others {
        eprintln!("klog: {}: {error}", error.kind());
    }
    Err((*last).clone().into())
}

impl Pusher<'_> {
    /// Pushes until all is sent or, with `--follow`, until no log can continue.
    pub(super) fn session(&mut self, activity: &Activity) -> Outcome<End> {
        let (mut session, follows) = (self.open()?, self.args.connect.follow);
        let (mut was_woken, mut waiting) = (false, None);
        let (mut upkeep, mut has_worked) = (Stopwatch::start(), false);
        loop {
            let records = match self.round(&mut session) {
                Ok(records) => records,
                Err(fault) => return self.after_fault(&session, fault, has_worked),
            };
            has_worked = true;
            let unsent = session.streams.iter().map(Stream::unsent).sum();
            if records > 0 || follows {
                activity.advance(records, unsent);
            }
            let is_sent = unsent == 0 && !follows && !session.awaits_state();
            let blocked = if is_sent {
                self.blocked(&session)
            } else {
                Vec::new()
            };
            let is_done = is_sent
                && (blocked.is_empty()
                    || waiting.get_or_insert_with(Stopwatch::start).elapsed()
                        >= self.settings.timeout);
            if is_done || (follows && upkeep.elapsed() >= UPKEEP) {
                if let Err(fault) = self.upkeep(&mut session) {
                    return self.after_fault(&session, fault, follows);
                }
                upkeep = Stopwatch::start();
            }
            if is_done {
                session
                    .streams
                    .iter()
                    .filter(|stream| stream.held_from() >= Some(stream.log.high_watermark()))
                    .for_each(Stream::warn_of_open_transaction);
            }
            if is_done || !has_topic(&session.streams) {
                return fail_with(session.errors().chain(&blocked)).map(|()| End::Done);
            }
            if unsent == 0 {
                session.sender.poll();
                // A busy log is sent in few transactions, and a record after a pause at once.
                if records > 0 || was_woken {
                    std::thread::park_timeout(POLL);
                    was_woken = false;
                } else {
                    let waited = Stopwatch::start();
                    klog::unstable::service::wait_for_owner(
                        session.streams.iter().map(|stream| &stream.log),
                        POLL,
                    );
                    was_woken = waited.elapsed() < POLL;
                }
            }
            if session.streams.iter().any(Stream::needs_pruning)
                || follows && self.is_retry_due(&session)
                || (follows || session.states.is_some() || !blocked.is_empty())
                    && self.have_logs_changed(&session)?
            {
                return Ok(End::Restart);
            }
        }
    }

    /// The errors for the open transactions that hold back records from before the start of the command.
    fn blocked(&self, session: &Session) -> Vec<Error> {
        let of =
            |stream: &Stream| stream.blocked_before(*self.first_ends.get(stream.log.partition())?);
        session.streams.iter().filter_map(of).collect()
    }

    /// As [`Self::streams`]. A follower waits for the first log.
    fn await_streams(&mut self, client: &Client) -> Outcome<(Vec<Stream>, Stuck)> {
        loop {
            self.undeclared.clear();
            let (mut streams, stuck) = self.streams()?;
            if (self.args.create || self.args.groups) && crate::store::dir_of(&self.dirs).is_some()
            {
                for topic in
                    streams.chunk_by(|a, b| a.log.partition().topic == b.log.partition().topic)
                {
                    if topic.iter().all(|stream| is_blank(&stream.log))
                        && client.partitions(&topic[0].target.topic)?.is_none()
                    {
                        self.undeclared
                            .insert(topic[0].log.partition().topic.to_string());
                    }
                }
                streams.retain(|stream| !self.undeclared.contains(&*stream.log.partition().topic));
            }
            if !streams.is_empty() || !stuck.is_empty() || !self.args.connect.follow {
                return Ok((streams, stuck));
            }
            std::thread::park_timeout(POLL);
        }
    }

    fn open(&mut self) -> Outcome<Session> {
        if self.local_group.is_some() {
            // Before connecting, so that a log that is created during an outage shows its lag.
            self.refresh_outside_restore()?;
            self.claim_local_group(false)?;
        }
        let (client, progress_topic) = (self.connect()?, &self.args.progress_topic);
        let (mut streams, mut stuck) = self.await_streams(&client)?;
        self.sends_states = self.can_send_states();
        let logs = self.watched_logs();
        let timers = self.timers();
        let (topics, reader) = (
            Topics::new(self.settings)?,
            Client::new(self.settings, &[])?,
        );
        client.check_allowed(progress_topic, &[Operation::Read, Operation::Write])?;
        targets::check_progress_topic(&topics, &client, progress_topic)?;
        let ledger = self.ledger(&client, &reader)?;
        ledger.warn_if_bloated(progress_topic);
        let source = self.choose_source(&ledger, &streams)?;
        let fed = ledger.targets_of(&source);
        let mut configs = targets::prepare(self, &topics, &client, &mut streams, &fed)?;
        set_aside(&mut streams, &mut stuck);
        if streams.is_empty() {
            fail_with(stuck.values())?;
        }
        targets::create_progress_topic(self.args, &topics, &client)?;
        let mut omitted_timers = None;
        if let Some(log) = timers {
            match store::timers::stream(self.args, (&topics, &client), &source, log, &streams)? {
                Ok((stream, config)) => {
                    configs.insert(stream.target.topic.to_string(), config);
                    streams.push(stream);
                }
                Err(error) => omitted_timers = Some(error),
            }
        }
        let lacks_timers = omitted_timers.is_some();
        drop(topics);
        let ids = targets::ids_of(&client, self.topics_of(streams.iter()))?;
        let mut known = Known {
            client: &client,
            ledger: &ledger,
            source: &source,
            ids: &ids,
        };
        if self.claimed.is_none() {
            self.check_before_claim(&known, &configs, streams.clone(), stuck.clone())?;
        }
        let (sender, claim_offset) = self.claim(&ledger, &source, &configs, &ids)?;
        let ledger = Ledger::read_to(&reader, &self.progress_log, claim_offset)?;
        known.ledger = &ledger;
        // The previous pusher may have sent records that were appended since the last refresh.
        self.refresh()?;
        // It may also have sent another state, or a take-over may have ended.
        self.refusal(&ledger, &source)?.map_or(Ok(()), Err)?;
        let baseline = self.check_replacement(&ledger, &source, lacks_timers)?;
        self.resume_usable(&known, &configs, &mut streams, &mut stuck)?;
        let mut omitted = Stuck::new();
        let latest = ledger.latest_state(&source);
        if self.sends_states {
            omitted = take_omitted(&mut stuck, latest.as_ref());
        }
        // What a table sends again would only harm the latest state, if no other can follow.
        if self.sends_states && stuck.is_empty() {
            let attempts = &mut self.attempts_to_correct;
            undo_all(&reader, &mut streams, &configs, latest.as_ref(), attempts)?;
        }
        self.prepare_streams(&mut streams, &configs);
        if self.args.at_least_once {
            client.assign(&[(&self.progress_log, rdkafka::Offset::Offset(claim_offset))])?;
        }
        let identity = self.directory()?.file.identity;
        let scope = Scope::new(self.args, &streams, &omitted, lacks_timers, baseline);
        let states = (self.sends_states).then(|| {
            States::new(
                reader,
                (&ledger, &source),
                latest,
                &mut streams,
                scope,
                identity,
            )
        });
        Ok(Session {
            states: states.transpose()?,
            sender,
            source,
            ledger,
            watcher: self.args.at_least_once.then_some(client),
            configs,
            logs,
            streams,
            stuck,
            omitted,
            omitted_timers,
            budget: TRANSACTION_BYTES_MIN,
            age: Stopwatch::start(),
        })
    }

    /// Resumes the streams, and moves those that cannot continue to `stuck`. Fails if no topic is left.
    fn resume_usable(
        &mut self,
        known: &Known<'_>,
        configs: &BTreeMap<String, TopicConfig>,
        streams: &mut Vec<Stream>,
        stuck: &mut Stuck,
    ) -> Outcome<()> {
        self.resume(known, streams)?;
        self.check_retention(streams, configs);
        resume::warn(streams, self.args.connect.follow);
        set_aside(streams, stuck);
        for stream in streams.iter() {
            if let Some(text) = &stream.problems.stale_keys {
                self.misses.report(text);
            }
        }
        if !has_topic(streams) {
            fail_with(stuck.values())?;
        }
        Ok(())
    }

    /// Fails if the directory may not push as its source.
    fn choose_source(&self, ledger: &Ledger, streams: &[Stream]) -> Outcome<String> {
        let (source, refusal) = self.source(ledger, streams)?;
        if self.claimed.is_some() {
            ledger.check_claim(&source, &self.id)?;
        }
        refusal.map_or(Ok(()), Err)?;
        self.check_replacement(ledger, &source, false)?;
        if let Some(state) = ledger.latest_state(&source).filter(|_| !self.args.groups) {
            store::warn_of_no_state(format_args!(
                "--groups is missing, and the latest is from {}",
                crate::output::units::time(state.time.0)
            ));
        }
        self.warn_of_other_state(ledger, &source, streams);
        Ok(source)
    }

    /// Marks the resumed streams as stuck whose targets would lose their records, unless that is accepted.
    fn check_retention(&self, streams: &mut [Stream], configs: &BTreeMap<String, TopicConfig>) {
        for stream in streams.iter_mut().filter(|s| s.problems.stuck.is_none()) {
            match targets::check_retention(stream, &configs[&*stream.target.topic]) {
                Err(error) if self.args.continue_after.contains(&Loss::Refused) => {
                    stream.problems.warnings.push(error.to_string());
                }
                checked => stream.problems.stuck = checked.err(),
            }
        }
    }

    /// Completes the streams that were resumed, and warns of their targets.
    fn prepare_streams(&self, streams: &mut [Stream], configs: &BTreeMap<String, TopicConfig>) {
        for stream in streams {
            let config = &configs[&*stream.target.topic];
            targets::warn_of_timestamps(stream, config);
            targets::warn_of_kind(stream, config);
            stream.problems.suspect = self.suspects.get(stream.log.partition()).cloned();
        }
    }

    /// Fails if this push should not fence a running one: no log can continue, or some cannot and the directory may be an
    /// old copy of the one that was pushed last.
    fn check_before_claim(
        &self,
        known: &Known<'_>,
        configs: &BTreeMap<String, TopicConfig>,
        mut streams: Vec<Stream>,
        mut stuck: Stuck,
    ) -> Outcome<()> {
        self.refresh()?;
        self.resume(known, &mut streams)?;
        self.check_retention(&mut streams, configs);
        set_aside(&mut streams, &mut stuck);
        let claim = known.ledger.claim(known.source);
        if !has_topic(&streams) {
            fail_with(stuck.values())?;
        }
        if claim.is_some_and(|claim| claim.place() != self.place) {
            take_omitted(&mut stuck, known.ledger.latest_state(known.source).as_ref());
            fail_with(stuck.values())?;
        }
        Ok(())
    }

    /// Fences the previous pusher of `source`. Returns the sender and the offset of its claim.
    fn claim(
        &mut self,
        ledger: &Ledger,
        source: &str,
        configs: &BTreeMap<String, TopicConfig>,
        ids: &TopicIds,
    ) -> Outcome<(Sender, i64)> {
        // librdkafka does not split a batch that is too large. A sixteenth is left for incompressible data.
        let limits = configs
            .values()
            .filter_map(|config| config.number("max.message.bytes"));
        let batch_bytes = (limits.fold(self.batch_bytes_max, i64::min) / 16 * 15).max(1);
        let (transactional_id, is_plain) = (format!("klog-push-{source}"), self.args.at_least_once);
        let connect = |id| Sender::new(self.settings, id, batch_bytes, ids.clone());
        let sender = connect((!is_plain).then_some(&*transactional_id))?;
        let claim = |is_plain| {
            let claim = encode_claim(&self.id, is_plain);
            sender.transaction(|| sender.send_text(&self.progress_log, source, &claim))
        };
        if is_plain && ledger.claim(source).is_some_and(|claim| !claim.is_plain) {
            // A transactional pusher reads the claims only after the broker has fenced it.
            claim(false)?;
            if let Err(fault) = connect(Some(&transactional_id)) {
                eprintln!(
                    "klog: warning: if a push of the source {source} is running without --at-least-once, stop it, or both send each record. It was not fenced: {fault}"
                );
            }
        }
        claim(is_plain)?;
        self.claimed = Some(source.to_owned());
        match sender.end_of(&self.progress_log) - 1 {
            ..0 => Err(Fault::Transient(
                "the broker acknowledged a record without its offset".to_owned(),
            )),
            offset => Ok((sender, offset)),
        }
    }

    /// Restarts after a fault that may concern only some logs, so that the next session can set them aside.
    fn after_fault(&mut self, session: &Session, fault: Fault, has_worked: bool) -> Outcome<End> {
        if let Some(refusal) = session.sender.take_refusal()
            && self.suspect(session, &refusal)
        {
            return Ok(End::Restart);
        }
        match fault {
            // An ACL was revoked.
            Fault::Fatal(e) if has_worked && e.kind() == ErrorKind::InvalidConfig => {
                Ok(End::Restart)
            }
            fault => Err(fault),
        }
    }

    /// Starts or narrows the search for a refused record. Returns false if no log has sent it.
    fn suspect(&mut self, session: &Session, refusal: &Refusal) -> bool {
        let has_sent = |stream: &&Stream| stream.target == refusal.target && stream.records > 0;
        let senders: Vec<_> = session.streams.iter().filter(has_sent).collect();
        for stream in &senders {
            let suspect = match senders.len() {
                1 => Suspect::of(&stream.log, refusal, &session.sender.codec),
                _ => Suspect::new(refusal.offsets.clone()),
            };
            self.suspects
                .insert(stream.log.partition().clone(), suspect);
        }
        let config = session.configs.get(&*refusal.target.topic);
        if refusal.error.kind() == ErrorKind::MessageTooLarge
            && refusal.offsets.end - refusal.offsets.start > 1
            && config.is_some_and(|config| config.get("max.message.bytes").is_none())
        {
            self.batch_bytes_max = (self.batch_bytes_max / 4).max(1 << 10);
        }
        !senders.is_empty()
    }

    fn upkeep(&mut self, session: &mut Session) -> Outcome<()> {
        let follows = self.args.connect.follow;
        for stream in session
            .streams
            .iter_mut()
            .filter(|stream| stream.problems.stuck.is_none())
        {
            stream.check_idle()?;
            if follows {
                let held = self.held.entry(stream.log.partition().clone());
                stream.warn_of_abandoned_transaction(held.or_default());
            }
        }
        session
            .sender
            .check_unchanged(self.topics_of(session.streams.iter()))?;
        let is_stuck = session.obstacles().next().is_some();
        if let Some(states) = &mut session.states {
            states.settle_groups(self)?;
            match states.obstacle() {
                _ if is_stuck => {
                    store::warn_of_no_state(format_args!("one of its logs cannot be pushed"));
                }
                Some(error) if follows => store::warn_of_no_state(format_args!("{error}")),
                Some(error) => {
                    return Err(error
                        .context("the records were pushed, but not the groups")
                        .into());
                }
                None => {}
            }
        }
        // Without its state, a position would be ahead of the records that its transactions have written.
        if self.args.groups && session.states.is_none() {
            // A group's position depends on all the logs that feed a partition.
            let unknown: Vec<_> = session
                .stuck
                .keys()
                .map(|name| target_of(name, self.args))
                .collect();
            let streams = session
                .streams
                .iter()
                .filter(|stream| !unknown.contains(&stream.target));
            self.groups.carry(
                self.settings,
                &self.manager,
                &streams.collect::<Vec<_>>(),
                &session.configs,
                &session.ledger.targets_of_others(&session.source),
                follows,
            )?;
        }
        Ok(())
    }

    /// Prints the errors that are new, and returns whether it is time to try their logs again.
    fn is_retry_due(&mut self, session: &Session) -> bool {
        for error in distinct(session.errors()) {
            if self.reported.insert(error.message().to_owned()) {
                eprintln!("klog: {}: {error}. The other logs continue", error.kind());
            }
        }
        if session.age.elapsed() < self.retry_pause {
            return false;
        }
        if session.errors().next().is_none() {
            self.reported.clear();
            self.retry_pause = self.settings.timeout;
            return false;
        }
        self.retry_pause = RETRY_PAUSE_MAX.min(self.retry_pause * 2);
        self.suspects.values_mut().for_each(Suspect::reopen);
        true
    }

    /// Whether the directory had just these logs at its last refresh.
    pub(super) fn has_logs(&self, logs: &[Arc<Log>]) -> bool {
        let now = self.watched_logs();
        now.iter().map(Arc::as_ptr).eq(logs.iter().map(Arc::as_ptr))
    }

    fn have_logs_changed(&self, session: &Session) -> Outcome<bool> {
        self.refresh()?;
        if self.has_logs(&session.logs)
            && self.sends_states == self.can_send_states()
            && self
                .failed_logs()
                .keys()
                .all(|name| session.stuck.contains_key(name))
        {
            return Ok(false);
        }
        for stream in &session.streams {
            if self.manager.log(stream.log.partition()).is_err() {
                eprintln!(
                    "klog: warning: {} was deleted; it was pushed up to offset {}",
                    stream.log.partition(),
                    stream.progress.next
                );
            }
        }
        Ok(true)
    }
}
