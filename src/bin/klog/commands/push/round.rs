//! One round of `klog push`: a transaction with the next records, their progress, and the state of a store.

use std::collections::BTreeSet;
use std::time::Duration;

use klog::{Offset, TimestampMs, TopicKind};

use super::Pusher;
use super::args::Loss;
use super::session::Session;
use super::stream::{Sending, Stream};
use crate::cluster::client::Event;
use crate::cluster::fault::{Outcome, Stopwatch};
use crate::cluster::sender::Sender;

/// The size of a transaction adapts within these bounds, so that it commits in time on a slow link too.
pub(super) const TRANSACTION_BYTES_MIN: usize = 128 << 10;
const TRANSACTION_BYTES_MAX: usize = 128 << 20;
/// The bound with states, where each record may add a run to its stream's map.
const TRACKED_BYTES_MAX: usize = 32 << 20;
/// How long the configuration of a target is trusted to tell that it refuses a record.
const CONFIG_LIFETIME: Duration = Duration::from_secs(30);

impl Pusher<'_> {
    /// Commits about `budget` bytes of records together with their progress. Returns the number of records.
    pub(super) fn round(&mut self, session: &mut Session) -> Outcome<u64> {
        while let Some(watcher) = &session.watcher
            && let Event::Record(record) = watcher.poll(Duration::ZERO)?
        {
            session.ledger.replay(&record);
        }
        session.ledger.check_claim(&session.source, &self.id)?;
        session.hold_timers_back();
        let mut seen_at = Some(self.refreshed_at.get());
        if let Some(states) = &mut session.states {
            let is_whole = || session.stuck.is_empty() && self.has_logs(&session.logs);
            let (dir, streams) = (&self.dirs[0], &mut session.streams);
            states.prepare(self, dir, streams, &session.configs, is_whole)?;
            seen_at = states.instant();
        }
        let is_busy = |stream: &Stream| stream.unsent() > 0 || stream.is_dirty;
        if session.streams.iter().any(is_busy) {
            let took = Stopwatch::start();
            let bytes = self.transaction(session, seen_at)?;
            session.adapt_budget(bytes, took.elapsed());
        } else if let Some(states) = &mut session.states
            && let Some(state) = states.reach(self, &session.streams)
        {
            let sender = &session.sender;
            sender
                .transaction(|| states.send(state, sender, &self.progress_log, &session.source))?;
        }
        let records = self.note_committed(&mut session.streams, seen_at);
        session.hold_timers_back();
        Ok(records)
    }

    /// See [`Stream::open_end`].
    fn announce(&self, sender: &Sender, source: &str, streams: &mut [Stream]) -> Outcome<()> {
        for stream in streams.iter_mut().filter(|stream| stream.unsent() > 0) {
            if stream.open_end() {
                let progress = stream.progress.encode(&self.place);
                sender.send_text(&self.progress_log, &stream.key(source), &progress)?;
            }
        }
        sender.flush()
    }

    /// Returns the budget that the busiest stream has used.
    fn transaction(&self, session: &mut Session, seen_at: Option<TimestampMs>) -> Outcome<usize> {
        let Session {
            sender,
            source,
            streams,
            configs,
            states,
            ..
        } = session;
        let searching = streams.iter().position(Stream::is_searching);
        let mut due: Vec<_> = (0..streams.len())
            .filter(|at| streams[*at].unsent() > 0 && searching.is_none_or(|only| only == *at))
            .collect();
        // The cluster may compact a table's values of the latest state away once it has later ones, so those wait for the others.
        let comes_last = |stream: &Stream| {
            stream.state.map.is_some() && stream.log.config().kind() == Some(TopicKind::Table)
        };
        due.sort_by_key(|at| comes_last(&streams[*at]));
        let starts: Vec<Offset> = streams.iter().map(|stream| stream.progress.next).collect();
        let is_config_fresh = session.age.elapsed() < CONFIG_LIFETIME;
        let is_alone = streams
            .iter()
            .map(|stream| &stream.target)
            .collect::<BTreeSet<_>>()
            .len()
            == streams.len();
        let mut bytes = 0;
        sender.transaction(|| {
            streams
                .iter_mut()
                .try_for_each(|stream| stream.send_corrections(sender))?;
            if self.args.at_least_once {
                self.announce(sender, source, streams)?;
            }
            let mut has_backlog = false;
            for at in &due {
                // The timers are the last. See `hold_timers_back`.
                let is_held = streams[*at].state.timers.is_some()
                    && streams.iter().any(|stream| stream.problems.stuck.is_some());
                let stream = &mut streams[*at];
                if is_held || has_backlog && comes_last(stream) {
                    break;
                }
                let policy = configs[&*stream.target.topic].get("cleanup.policy");
                let sending = Sending {
                    sender,
                    misses: &self.misses,
                    quota: session.budget / due.len(),
                    needs_key: is_config_fresh
                        && policy.is_some_and(|policy| policy.contains("compact")),
                    skips_deleted: self.args.continue_after.contains(&Loss::Deleted),
                    skips: self.args.continue_after.contains(&Loss::Refused),
                };
                bytes = bytes.max(stream.send(&sending)? * due.len());
                has_backlog |= stream.unsent() > 0 && !comes_last(stream);
            }
            // Progress holds the acknowledged offsets. Without a transaction it also must not overtake the records.
            sender.flush()?;
            sender
                .check_unchanged(self.topics_of(streams.iter().filter(|stream| stream.is_dirty)))?;
            for (stream, start) in streams.iter_mut().zip(starts) {
                if stream.is_dirty {
                    seen_at.inspect(|time| stream.note_seen(*time));
                    stream.note_acknowledged(sender, start, is_alone);
                    let progress = stream.progress.encode(&self.place);
                    sender.send_text(&self.progress_log, &stream.key(source), &progress)?;
                }
            }
            if let Some(states) = states
                && let Some(state) = states.reach(self, streams)
            {
                states.send(state, sender, &self.progress_log, source)?;
            }
            Ok(())
        })?;
        Ok(bytes)
    }

    /// Returns the number of records that the round has committed.
    fn note_committed(&mut self, streams: &mut [Stream], seen_at: Option<TimestampMs>) -> u64 {
        self.resume_at = &[];
        self.attempts_to_correct = 0;
        let records = streams.iter().map(|stream| stream.records).sum();
        for stream in streams {
            seen_at.inspect(|time| stream.note_seen(*time));
            let name = stream.log.partition();
            let earlier = self.pushed.get(name).map_or(0, |(records, _)| *records);
            let total = earlier + std::mem::take(&mut stream.records);
            self.pushed
                .insert(name.clone(), (total, stream.progress.clone()));
            stream
                .problems
                .suspect
                .take_if(|suspect| suspect.is_passed(stream.progress.next));
            match &stream.problems.suspect {
                Some(suspect) => self.suspects.insert(name.clone(), suspect.clone()),
                None => self.suspects.remove(name),
            };
            stream.is_dirty = false;
            if let Some(group) = self
                .local_group
                .as_ref()
                .filter(|_| stream.state.timers.is_none())
            {
                group.commit(&self.manager, stream);
            }
        }
        records
    }
}

impl Session {
    fn adapt_budget(&mut self, used: usize, took: Duration) {
        // With states it grows early, so that a burst still fits in one transaction.
        let (enough, most) = match self.states {
            Some(_) => (self.budget / 8, TRACKED_BYTES_MAX),
            None => (self.budget, TRANSACTION_BYTES_MAX),
        };
        self.budget = match took.as_secs() {
            0..2 if used >= enough => most.min(self.budget * 4),
            0..8 => self.budget,
            _ => TRANSACTION_BYTES_MIN.max(self.budget / 2),
        };
    }
}
