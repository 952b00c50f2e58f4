//! The calls of an application, which a kill, an I/O error or a power cut may interrupt.

use std::time::Duration;

use klog::store::{Delivery, Message, Nack, Position, Token};
use klog::{ErrorKind, Offset, Patience};

use super::key_waits::KeyWait;
use super::keys::recs;
use super::model::{Ack, DELAY_MS, Finished, Model, Name, Rec, Write};
use super::unique::SentJob;
use super::world::{TOPICS, World};
use crate::setup::*;
use crate::support::random::Random;

#[derive(Debug)]
pub(super) enum Call {
    Send(Write),
    /// Looks up keys, and writes to the table, the history and perhaps the queue together with an acknowledgement.
    Transfer(Write, Token),
    Receive(Name, usize),
    Take(usize),
    Answer(Ack, Token, Option<Nack>),
    /// Acknowledges jobs and takes others in one request, as for several threads.
    Exchange(Vec<(Ack, Token)>),
    /// Starts a wait for a key.
    Wait(KeyWait),
    Tick,
}

/// What a send returns.
#[derive(Debug)]
enum Sent {
    At(Vec<Position>),
    Unique(bool),
}

pub(super) fn message(record: &Rec) -> Message {
    with(|made: &mut Message| {
        (made.key, made.value, made.timestamp) = (
            record.key.map(|key| vec![key]),
            record.bytes.map(|bytes| vec![record.id as u8; bytes]),
            Some(record.id),
        );
    })
}

impl Call {
    pub(super) fn draw(
        world: &mut World,
        at: usize,
        random: &mut Random,
        next_id: &mut i64,
    ) -> Self {
        let (shape, defers) = (world.shape.clone(), world.defers(at));
        let mut record = |topic: Name, random: &mut Random, is_keyed: bool, bytes: usize| {
            *next_id += 1;
            let key = (is_keyed || topic == "t" || !random.once_in(4))
                .then(|| random.below(shape.keys) as u8);
            (
                topic,
                Rec {
                    id: *next_id,
                    key,
                    bytes: (topic != "t" || !random.once_in(5)).then(|| random.below(bytes)),
                },
            )
        };
        let sends_job = random.once_in(3);
        let may_be_unique = |job: &Rec| job.key.is_some() && job.id % 2 == 0;
        let unanswered = &mut world.process(at).unanswered;
        match random.below(if unanswered.is_empty() { 10 } else { 22 }) {
            0..4 => {
                let topic = if defers {
                    "q"
                } else {
                    random.pick(&["q", "q", "q", "r", "r", "t", "h"])
                };
                let count =
                    *random.pick(&[1, 1, 3, if shape.record_bytes < 10_000 { 40 } else { 5 }]);
                let records: Vec<_> = (0..count)
                    .map(|_| record(topic, random, false, shape.record_bytes))
                    .collect();
                Self::Send(Write {
                    is_unique: matches!(&records[..], [("q", job)] if may_be_unique(job)),
                    records,
                    ack: None,
                })
            }
            4..6 => Self::Receive(TOPICS[random.below(5) % 3], 1 + random.below(4)),
            6..9 => Self::Take(*random.pick(&[1, 2, 3, 20])),
            9 => Self::Tick,
            choice => {
                let (ack, delivery) = unanswered.swap_remove(random.below(unanswered.len()));
                let nack = match choice {
                    10..14 => {
                        let topics = &["t", "h", "q"][..if sends_job { 3 } else { 2 }];
                        let records = topics.iter().map(|topic| record(topic, random, true, 100));
                        let records: Vec<_> = records.collect();
                        let write = Write {
                            is_unique: matches!(&records[..], [.., ("q", job)] if may_be_unique(job)),
                            records,
                            ack: Some(ack),
                        };
                        return Self::Transfer(write, delivery.token);
                    }
                    14..17 => Some(Nack::Retry("failed".into())),
                    17 => Some(Nack::Reject("rejected".into())),
                    18 => Some(Nack::Postpone(Duration::from_millis(DELAY_MS as u64))),
                    20.. if matches!(ack, Ack::Job(_)) => {
                        let others =
                            unanswered.extract_if(.., |(ack, _)| matches!(ack, Ack::Job(_)));
                        let others = others.take(*random.pick(&[0, 0, 1, 7]));
                        let jobs = [(ack, delivery)].into_iter().chain(others);
                        return Self::Exchange(jobs.map(|(ack, job)| (ack, job.token)).collect());
                    }
                    _ => None,
                };
                Self::Answer(
                    ack,
                    delivery.token,
                    nack.filter(|_| matches!(ack, Ack::Job(_))),
                )
            }
        }
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Send(_) => "send",
            Self::Transfer(..) => "transfer",
            Self::Receive(..) => "receive",
            Self::Take(_) => "take",
            Self::Answer(_, _, None) => "ack",
            Self::Answer(..) => "nack",
            Self::Exchange(_) => "exchange",
            Self::Wait(_) => "wait",
            Self::Tick => "tick",
        }
    }

    pub(super) fn is_unique(&self) -> bool {
        matches!(self, Self::Send(write) | Self::Transfer(write, _) if write.is_unique)
    }

    /// The records that it answers.
    pub(super) fn answered(&self) -> Vec<(Ack, Token)> {
        match self {
            Self::Transfer(write, token) => write.ack.iter().map(|ack| (*ack, *token)).collect(),
            Self::Answer(ack, token, _) => vec![(*ack, *token)],
            Self::Exchange(jobs) => jobs.clone(),
            _ => Vec::new(),
        }
    }

    /// The model if the call may have been executed in part, or without a reply.
    pub(super) fn interrupted(&self, before: &Model) -> Model {
        let mut model = before.clone();
        match self {
            Self::Send(write) => model.pending = vec![write.clone()],
            Self::Transfer(write, _) => {
                model.pending = vec![write.clone()];
                model.blur();
            }
            Self::Answer(ack, _, None) => model.acknowledge(*ack, Finished::Maybe),
            Self::Answer(Ack::Job(id), ..) => {
                model.jobs.entry(*id).and_modify(|job| job.holder = None);
                model.blur();
            }
            Self::Exchange(jobs) => {
                for (ack, _) in jobs {
                    model.acknowledge(*ack, Finished::Maybe);
                }
                model.blur();
            }
            Self::Answer(..) | Self::Take(_) => model.blur(),
            Self::Receive(..) | Self::Wait(_) | Self::Tick => {}
        }
        model
    }

    /// Makes the call and updates the model. Returns the jobs that it has taken, or an error that only a fault explains.
    pub(super) fn run(&self, world: &mut World, at: usize) -> klog::Result<Vec<Delivery>> {
        let store = world.store(at);
        world.model.end_batches();
        match self {
            Self::Send(write) => {
                let topic = write.records[0].0;
                let mut held = world.process(at).unanswered.iter();
                let is_in_handler = held.any(|(ack, _)| matches!(ack, Ack::Job(_)));
                let patience = Patience::NONE.in_handler(is_in_handler);
                let send = || {
                    let topic = store.named(topic);
                    if write.is_unique {
                        let job = message(&write.records[0].1);
                        return topic.send_unique(job, &patience).map(Sent::Unique);
                    }
                    let messages = write.records.iter().map(|(_, record)| message(record));
                    topic.send_all(messages.collect(), &patience).map(Sent::At)
                };
                let mut sent = send();
                // A send waits for consumers that have just freed space, instead of compacting. This clock moves only when told to.
                let is_full = sent.as_ref().is_err_and(|e| e.kind() == ErrorKind::LogFull);
                if is_full && !world.has_io_fault && !world.may_refuse(write) {
                    world.sim.clock.advance(CONSUMERS_IDLE_MS);
                    sent = send();
                }
                match sent {
                    Err(e)
                        if matches!(
                            e.kind(),
                            ErrorKind::LogFull | ErrorKind::RecordListTooLarge
                        ) =>
                    {
                        refused(world, at, write, &e);
                    }
                    Err(e) => return Err(e),
                    Ok(Sent::Unique(is_stored)) => {
                        if is_stored {
                            super::count("stored unique send");
                        }
                        world.add_job(SentJob {
                            record: write.records[0].1.clone(),
                            is_stored,
                            is_synced: !world.defers(at),
                        });
                    }
                    Ok(Sent::At(places)) => {
                        for (place, (_, record)) in places.into_iter().zip(&write.records) {
                            if world.has_io_fault {
                                world
                                    .model
                                    .lose_unsynced(topic, place.partition, place.offset.0);
                            }
                            world.model.append(
                                topic,
                                (place.partition, place.offset.0),
                                record,
                                !world.defers(at),
                            );
                        }
                    }
                }
            }
            Self::Transfer(write, token) => transfer(world, at, write, *token)?,
            Self::Receive(topic, max) => _ = world.receive(at, topic, *max)?,
            Self::Take(max) => return world.take(at, *max),
            Self::Answer(Ack::Job(id), token, Some(nack)) => {
                store.nack(*token, nack.clone(), NOW)?;
                let job = world.model.jobs.get_mut(id).unwrap();
                (job.holder, job.not_before, job.is_rejected) = (
                    None,
                    world.sim.now().0 + DELAY_MS,
                    matches!(nack, Nack::Reject(_)),
                );
                job.attempts -= u32::from(matches!(nack, Nack::Postpone(_)));
            }
            Self::Answer(ack, token, _) => {
                store.ack(*token, NOW)?;
                world.model.acknowledge(*ack, Finished::Unsynced);
            }
            Self::Exchange(jobs) => {
                let tokens: Vec<_> = jobs.iter().map(|(_, token)| *token).collect();
                let worker = world.process(at).worker.as_ref().unwrap();
                let next = worker.ack_and_receive_within(&tokens, NOW)?;
                assert!(next.len() <= tokens.len());
                for (ack, _) in jobs {
                    world.model.acknowledge(*ack, Finished::Unsynced);
                }
                return Ok(next);
            }
            Self::Wait(wait) => world.start_wait(at, wait)?,
            Self::Tick => world
                .processes
                .iter()
                .flatten()
                .for_each(|process| process.sim.tick()),
        }
        Ok(Vec::new())
    }
}

/// A caller that was killed while it freed space never sees the refusal. After an I/O error, keeping records is right.
/// After this long without a finished job, a send compacts a table of up to 2 MB.
const CONSUMERS_IDLE_MS: i64 = 2000;

fn refused(world: &mut World, at: usize, write: &Write, error: &klog::Error) {
    if world.has_io_fault || world.process(at).sim.is_dead() {
        return;
    }
    super::count("refusal");
    world.check_refusal(write, error.message());
}

fn transfer(world: &mut World, at: usize, write: &Write, token: Token) -> klog::Result<()> {
    let (store, ack, key) = (
        world.store(at),
        write.ack.unwrap(),
        write.records[0].1.key.unwrap(),
    );
    let is_finished = matches!(ack, Ack::Ordered(topic, number, offset) if offset < world.model.partition(topic, number).commit[1]);
    world.check_keys(&store, key)?;
    let events = world.model.events().remove(&key).unwrap_or_default();
    let outcome = store.update_with_positions(NOW, |tx| {
        let read = tx.read_key(&store.named("h"), [key], Offset::ZERO, 999, NOW)?;
        assert!(recs(&read).iter().eq(events.iter().map(|(_, one)| one)));
        let last = tx.read_key_reverse(&store.named("h"), [key], Offset::MAX, 2, NOW)?;
        assert!(last.iter().eq(read.iter().rev().take(2)));
        assert_eq!(
            tx.get(&store.named("t"), [key], NOW)?
                .as_ref()
                .map(Rec::of)
                .as_ref(),
            world.model.table.get(&key)
        );
        write.records.iter().try_for_each(|(topic, record)| {
            if write.is_unique && *topic == "q" {
                return tx.send_unique(&store.named(topic), message(record));
            }
            tx.send_all(&store.named(topic), vec![message(record)])
        })?;
        tx.ack(token)
    });
    match outcome {
        Ok(places) => {
            assert!(!is_finished, "{ack:?} counts twice");
            for ((topic, record), place) in write.records.iter().zip(places) {
                if *topic != "q" {
                    world.append_at_end(topic, record, true);
                    continue;
                }
                let is_stored = !write.is_unique || place.offset != Offset::NONE;
                super::count(if is_stored {
                    "job that sends a job"
                } else {
                    "absorbed send of a transaction"
                });
                world.add_job(SentJob {
                    record: record.clone(),
                    is_stored,
                    is_synced: true,
                });
            }
            world.model.acknowledge(ack, Finished::Yes);
        }
        Err(e) if e.kind() == ErrorKind::NotHeld && is_finished => {}
        Err(e) if e.kind() == ErrorKind::LogFull => {
            refused(world, at, write, &e);
            if let Ack::Job(id) = ack {
                // The store may have postponed it already.
                store
                    .nack(token, Nack::Postpone(Duration::ZERO), NOW)
                    .or_else(|e| {
                        if e.kind() == ErrorKind::NotHeld {
                            Ok(())
                        } else {
                            Err(e)
                        }
                    })?;
                world
                    .model
                    .jobs
                    .entry(id)
                    .and_modify(|job| (job.holder, job.attempts) = (None, job.attempts - 1));
            }
        }
        Err(e) => return Err(e),
    }
    Ok(())
}
