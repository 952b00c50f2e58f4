//! `klog push --status`.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use klog::{Error, ErrorKind, TopicPartition};
use serde_json::json;

use super::Pusher;
use super::resume::{self, Known};
use super::store::health::Health;
use super::store::leftovers::Leftovers;
use super::stream::{Stream, target_of};
use crate::cluster::client::{Client, POLL};
use crate::cluster::fault::{Outcome, Stopwatch, fatal};
use crate::cluster::native::Operation;
use crate::cluster::state::State;
use crate::output::output_error;

/// How long to wait for transactions in the progress topic. A running pusher's are shorter.
const SETTLE: Duration = Duration::from_secs(2);

impl Pusher<'_> {
    pub(super) fn status(&mut self) -> Outcome<ExitCode> {
        if self.args.check && crate::store::dir_of(&self.dirs).is_none() {
            let text = format!(
                "--check examines the states of a store, but {} is not a store; --status alone exits with 1 if a log cannot be pushed",
                self.args.dir.display()
            );
            return fatal(ErrorKind::InvalidArgument, text);
        }
        let (client, reader) = (self.connect()?, Client::new(self.settings, &[])?);
        let topic = &self.args.progress_topic;
        client.check_allowed(topic, &[Operation::Read])?;
        if client.partitions(topic)?.is_some() {
            let (end, waiting) = (client.range(&self.progress_log)?.1, Stopwatch::start());
            while reader.range(&self.progress_log)?.1 < end && waiting.elapsed() < SETTLE {
                std::thread::park_timeout(POLL);
            }
        }
        let ledger = self.ledger(&client, &reader)?;
        let (mut streams, failed) = self.streams()?;
        let (source, refusal) = self.source(&ledger, &streams)?;
        let latest = ledger.latest_state(&source);
        self.sends_states = latest.is_some() && crate::store::dir_of(&self.dirs).is_some();
        let known = Known {
            client: &client,
            ledger: &ledger,
            source: &source,
            ids: &client.topic_ids(self.topics_of(streams.iter()))?,
        };
        self.resume(&known, &mut streams)?;
        for stream in streams.iter_mut().filter(|_| refusal.is_some()) {
            stream.problems.stuck.clone_from(&refusal);
        }
        let health = self.health(&known, &reader, &streams, &failed)?;
        resume::warn(&streams, false);
        if ledger.is_unconfirmed(known.source) {
            eprintln!(
                "klog: warning: another producer's open transaction in {topic} hides whether the latest progress was committed; it is shown as sent"
            );
        }
        let store = crate::store::dir_of(&self.dirs);
        let leftovers = store.and_then(|dir| {
            let found = Leftovers::of(self, dir);
            found
                .inspect_err(|e| {
                    eprintln!("klog: warning: cannot count the store's jobs and timers: {e}");
                })
                .ok()
        });
        if let Some(state) = latest.as_ref().filter(|_| !self.args.json) {
            eprintln!(
                "klog: a restore gives the store as it was at {}; `klog push --groups` renews that state when the store has changed",
                state.describe_time()
            );
        }
        let (mut code, mut lines) = (ExitCode::SUCCESS, String::new());
        for finding in health.findings() {
            if self.args.check {
                eprintln!("klog: {finding}");
                code = ExitCode::FAILURE;
            } else {
                eprintln!("klog: warning: {finding}");
            }
        }
        let of_streams = streams.iter().map(|stream| {
            (
                stream.log.partition(),
                stream.problems.stuck.as_ref().map_or(Ok(stream), Err),
            )
        });
        for (name, state) in of_streams.chain(failed.iter().map(|(name, e)| (name, Err(e)))) {
            match state {
                Ok(stream) => stream.warn_of_open_transaction(),
                Err(e) => {
                    eprintln!("klog: {e}");
                    code = ExitCode::FAILURE;
                }
            }
            lines.extend(self.status_line(
                name,
                state,
                leftovers.as_ref(),
                latest.as_ref(),
                &health,
            ));
        }
        write!(crate::output::terminal::stdout(), "{lines}").map_err(|e| output_error(&e))?;
        if let Some(leftovers) = leftovers.filter(|_| !self.args.json) {
            leftovers.warn();
        }
        Ok(code)
    }

    fn status_line(
        &self,
        name: &TopicPartition,
        state: Result<&Stream, &Error>,
        leftovers: Option<&Leftovers>,
        latest: Option<&State>,
        health: &Health,
    ) -> Option<String> {
        let offsets = state
            .ok()
            .map(|stream| (stream.progress.next, stream.log.end_offset()));
        if !self.args.json {
            let (next, end) = offsets?;
            return Some(format!(
                "status {name} next={next} end={end} unsent={}\n",
                end - next
            ));
        }
        let mut line = json!({
            "topic": &*name.topic,
            "partition": name.partition,
            "target": &*target_of(name, self.args).topic,
            "next": offsets.map(|(next, _)| next.0),
            "end": offsets.map(|(_, end)| end.0),
            "unsent": offsets.map(|(next, end)| end - next),
            "held_from": state.ok().and_then(Stream::held_from).map(|offset| offset.0),
            "error": state.err().map(ToString::to_string),
        });
        if let Some(leftovers) = leftovers {
            line["repeats"] = json!(leftovers.repeats_in(name));
            line["state_age_ms"] = latest.map(State::age_ms).into();
            line["timers"] = leftovers.timers_of(name).into();
        }
        if crate::store::dir_of(&self.dirs).is_some() {
            line["state_stopped"] = json!(health.stopped);
            line["state_deleted"] = json!(health.deleted);
        }
        Some(format!("{line}\n"))
    }
}
