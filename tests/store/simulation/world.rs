//! A machine with three processes, and the checks of its files against the model.

use std::collections::{BTreeMap, BTreeSet};

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{
    Delivery, Message, Setting, SimProcess, Start, StoreOptions, SubscribeOptions, Subscription,
};
use klog::unstable::admin;
use klog::{Access, CursorOptions, Offset, Store, TopicPartition};

use super::key_waits::KeyWait;
use super::model::{
    ATTEMPTS, Ack, DEAD, DELAY_MS, Finished, LONG_DELAY_MS, Model, Name, Partition, Rec, Write,
};
use super::unique::SentJob;
use crate::setup::*;
use crate::support::random::Random;

pub(super) const PROCESSES: usize = 3;
pub(super) const TOPICS: [Name; 4] = ["q", "r", "h", "t"];
pub(super) const OWN_LIMIT: usize = 200_000;
/// The size of the records that an emptied store is sent.
const AGAIN_BYTES: usize = 40_000;

#[derive(Clone, Debug)]
pub(super) struct Shape {
    pub(super) has_timers: bool,
    pub(super) partitions: u32,
    pub(super) keys: usize,
    pub(super) record_bytes: usize,
    pub(super) limit: Option<u64>,
    pub(super) has_own_limits: bool,
    /// Whether the last process defers its syncs.
    pub(super) has_deferring: bool,
    pub(super) codec: &'static str,
    /// The backlog at which a key index gets a file.
    pub(super) index_tail_bytes: u64,
}

impl Shape {
    pub(super) fn draw(random: &mut Random) -> Self {
        Self {
            partitions: *random.pick(&[1, 1, 2, 3]),
            keys: *random.pick(&[2, 8, 200]),
            record_bytes: *random.pick(&[10, 2000, 40_000, 40_000]),
            limit: *random.pick(&[None, Some(1_500_000), Some(2_500_000)]),
            has_own_limits: random.once_in(4),
            has_deferring: random.once_in(3),
            codec: if random.once_in(4) { "lz4" } else { "producer" },
            has_timers: !random.once_in(3),
            index_tail_bytes: 2 << 20,
        }
    }
}

/// A subscription in order.
pub(super) struct Member {
    subscription: Subscription,
    /// The offsets that it must deliver next, by partition.
    pub(super) next: BTreeMap<i32, i64>,
    /// Those at which it may continue after a disk failure.
    pub(super) before_failure: BTreeMap<i32, i64>,
}

pub(super) struct Process {
    /// By topic.
    pub(super) members: BTreeMap<Name, Member>,
    pub(super) worker: Option<Subscription>,
    pub(super) unanswered: Vec<(Ack, Delivery)>,
    /// Its open waits for keys, each with the owner at its first attempt.
    pub(super) waits: Vec<(KeyWait, Option<usize>)>,
    /// Whether it defers its syncs and has been through a disk failure.
    pub(super) may_have_lost_sends: bool,
    pub(super) sim: SimProcess,
}

pub(super) struct World {
    pub(super) processes: [Option<Process>; PROCESSES],
    pub(super) sim: Sim,
    pub(super) shape: Shape,
    pub(super) model: Model,
    pub(super) has_io_fault: bool,
}

impl Drop for World {
    fn drop(&mut self) {
        self.kill_all();
    }
}

impl World {
    pub(super) fn new(shape: &Shape) -> Self {
        let mut world = Self {
            sim: Sim::new(),
            processes: Default::default(),
            has_io_fault: false,
            model: Model::default(),
            shape: shape.clone(),
        };
        let store = world.store(0);
        for (name, kind) in TOPICS.into_iter().zip([Queue, Ring, History, Table]) {
            declare(&store, name, kind, |options| {
                (options.partitions, options.groups) = (
                    Some(shape.partitions),
                    ["o"]
                        .iter()
                        .chain((kind == Queue).then_some(&"w"))
                        .map(ToString::to_string)
                        .collect(),
                );
                options.max_bytes = if shape.has_own_limits {
                    Setting::Limit(OWN_LIMIT as u64)
                } else if kind == Ring {
                    Setting::Limit(1 << 30)
                } else {
                    Setting::Keep
                };
                options.config = vec![("compression.type".into(), shape.codec.into())];
            })
            .unwrap();
            world.model.partitions.extend(
                (0..shape.partitions as i32).map(|number| ((name, number), Partition::default())),
            );
        }
        worker(&store.named("q"), &retries(1, 0));
        if shape.has_timers {
            world.start_timers();
        }
        world.set_limit(0, shape.limit);
        world
    }

    /// Another machine that starts on `sim`, whose disk has what `model` allows.
    pub(super) fn restarted(&self, sim: Sim, mut model: Model) -> Self {
        (0..PROCESSES).for_each(|process| model.release(process, false));
        let mut world = Self {
            sim,
            processes: Default::default(),
            has_io_fault: false,
            shape: self.shape.clone(),
            model,
        };
        world.audit(true);
        world
    }

    pub(super) fn defers(&self, process: usize) -> bool {
        self.shape.has_deferring && process == PROCESSES - 1
    }

    pub(super) fn process(&mut self, at: usize) -> &mut Process {
        let mut options = StoreOptions::default();
        options.defer_sync = self.defers(at);
        options.on_warning = Some(|text| assert!(!text.contains("unreadable, so"), "{text}"));
        let tail_bytes = self.shape.index_tail_bytes;
        self.sim.machine.set_index_tail_bytes(tail_bytes);
        self.processes[at].get_or_insert_with(|| Process {
            sim: self.sim.start_with(options),
            members: BTreeMap::new(),
            worker: None,
            unanswered: Vec::new(),
            waits: Vec::new(),
            may_have_lost_sends: false,
        })
    }

    pub(super) fn store(&mut self, at: usize) -> Store {
        self.process(at).sim.store().clone()
    }

    fn any_store(&mut self) -> Store {
        self.store(self.processes.iter().position(Option::is_some).unwrap_or(0))
    }

    pub(super) fn end_process(&mut self, at: usize, is_clean: bool) {
        if let Some(process) = self.processes[at].take() {
            if is_clean {
                if let Err(error) = process.sim.store().close() {
                    assert!(
                        process.may_have_lost_sends && error.message().contains("has lost sends"),
                        "{error}"
                    );
                }
            } else {
                process.sim.kill();
            }
            self.model.release(at, is_clean);
        }
    }

    pub(super) fn owner(&self) -> Option<usize> {
        let is_owner = |process: &Option<Process>| {
            process
                .as_ref()
                .is_some_and(|process| process.sim.is_owner())
        };
        self.processes.iter().position(is_owner)
    }

    /// Closes the subscriptions of a process.
    pub(super) fn unsubscribe(&mut self, at: usize) {
        let process = self.process(at);
        process.members.clear();
        process.worker = None;
        process.unanswered.clear();
        self.model.release(at, true);
    }

    pub(super) fn kill_all(&mut self) {
        (0..PROCESSES).for_each(|at| self.end_process(at, false));
    }

    pub(super) fn set_limit(&mut self, at: usize, limit: Option<u64>) {
        admin::set_limit(&self.store(at), limit).unwrap();
        (self.model.limit, self.model.was_limited) =
            (limit, self.model.was_limited || limit.is_some());
    }

    pub(super) fn tick(&mut self) {
        assert_eq!(
            self.any_store().status(NOW).unwrap().max_bytes,
            self.model.limit
        );
        self.processes
            .iter()
            .flatten()
            .for_each(|process| process.sim.tick());
        self.model.sync();
    }

    /// Passes the new dead letters to the model.
    pub(super) fn find_letters(&mut self) {
        let start = Start::Offset(Offset(self.model.letters.len() as i64));
        for letter in drain(&reader(
            &self.any_store().named("q").dead_letters("w"),
            |options| options.start = start,
        )) {
            assert_eq!(letter.offset.0, self.model.letters.len() as i64);
            self.model.bury(Rec::of(&letter));
        }
    }

    /// Checks that the listing has every dead job, and puts them back.
    pub(super) fn requeue(&mut self, at: usize) {
        let queue = self.store(at).named("q");
        // A late request of this process arrives first, and may store dead letters.
        self.store(at).status(NOW).unwrap();
        self.find_letters();
        let listing = reader(&queue.dead_letters("w"), |options| {
            options.stop_at_end = true;
        });
        let listed: Vec<_> = std::iter::from_fn(|| listing.receive(NOW).ok()).collect();
        if listed.iter().any(|letter| letter.offset == Offset::NONE) {
            super::count("listed dead job without a letter");
        }
        let count = queue.requeue("w", NOW).unwrap();
        assert_eq!(listed.len() as u64, count);
        self.model.requeue(count);
    }

    /// A worker has found no job. None may be due, unless one of the manual's exceptions applies and the status names it.
    pub(super) fn check_progress(&mut self, at: usize) {
        super::count("idle worker");
        let Some(id) = self.model.due_job(self.sim.now().0) else {
            return;
        };
        let status = topic_status(&self.store(at), "q").groups.remove(1);
        let why = status.blocked.as_deref().unwrap_or_default();
        let unfinished = self.model.unfinished();
        let is_at_bound = self.model.limit.is_some_and(|limit| {
            unfinished as u64 >= limit / 1000 || unfinished >= 256 && self.may_be_full(0)
        });
        assert!(
            why.contains("must run alone") && self.model.has_suspect()
                || why.contains("records are unfinished") && is_at_bound,
            "{id:?} is due, and a worker is idle: {:?}, {status:?}",
            self.model.jobs[&id]
        );
        super::count("exception to progress");
    }

    /// Compares the files with the model, and settles the pending writes.
    pub(super) fn audit(&mut self, may_have_lost: bool) {
        let store = self.any_store();
        assert!(
            store
                .status(NOW)
                .unwrap()
                .topics
                .iter()
                .all(|topic| topic.error.is_none() && topic.kind.is_some()),
            "{:?}",
            store.status(NOW)
        );
        self.sim.assert_no_lost_segment();
        self.find_letters();
        self.check_timers();
        let (manager, model) = (self.sim.manager(Access::ReadOnly, &[]), &mut self.model);
        let is_durable = !std::mem::take(&mut model.is_pending_deferred);
        let mut pending = std::mem::take(&mut model.pending);
        let unplaced = model.unplaced.take();
        pending.extend(unplaced.as_ref().and_then(SentJob::write));
        let mut stored = vec![0; pending.len()];
        let mut starts = Vec::new();
        let mut removed = Vec::new();
        for (topic, number) in model.partitions.keys().copied().collect::<Vec<_>>() {
            let log = manager.log(&TopicPartition::new(topic, number)).unwrap();
            let (known, start, end) = (
                model.partition(topic, number),
                log.start_offset().0,
                log.end_offset().0,
            );
            assert!(
                end as usize
                    >= if may_have_lost {
                        known.durable
                    } else {
                        known.records.len()
                    },
                "{topic}-{number} has lost the records from {end}"
            );
            model.truncate(topic, number, end);
            let mut cursor = log.cursor(Offset(start), CursorOptions::default());
            let mut missing: BTreeSet<_> = (start..end).collect();
            while let Some(record) = cursor.next_records(1).unwrap().get(0) {
                let found = Rec::new(record.timestamp.0, record.key, record.value);
                let has_it = |write: &Write| write.records.contains(&(topic, found.clone()));
                if let Some(index) = pending.iter().position(has_it) {
                    if may_have_lost {
                        model.lose_unsynced(topic, number, record.offset.0);
                    }
                    model.append(topic, (number, record.offset.0), &found, is_durable);
                    stored[index] += 1;
                }
                assert_eq!(
                    model
                        .partition(topic, number)
                        .records
                        .get(record.offset.0 as usize),
                    Some(&found),
                    "{topic}-{number} at {}",
                    record.offset
                );
                missing.remove(&record.offset.0);
            }
            assert!(
                topic == "t" || topic == "q" || missing.is_empty(),
                "{topic}-{number} has a gap"
            );
            if topic == "q" {
                removed.extend(missing.into_iter().map(|offset| (number, offset)));
            }
            starts.push((topic, number, start));
        }
        for (write, stored) in pending.iter().zip(stored) {
            assert!(
                stored == 0 || stored + usize::from(write.is_unique) >= write.records.len(),
                "{stored} records of {write:?} are stored"
            );
            if let Some(ack) = write.ack.filter(|_| stored > 0) {
                model.acknowledge(ack, Finished::Yes);
            }
        }
        for id in removed {
            model.remove(id);
        }
        if let Some(job) = unplaced {
            self.check_unplaced(&job);
        }
        for (topic, number, start) in starts {
            self.check_start(topic, number, start);
        }
        let model = &self.model;
        for key in 0..self.shape.keys as u8 {
            let found = store.named("t").get([key], NOW).unwrap();
            assert_eq!(found.as_ref().map(Rec::of).as_ref(), model.table.get(&key));
        }
        let key = model.table.len() % self.shape.keys;
        self.check_keys(&store, key as u8).unwrap();
        self.check_snapshot(&manager);
        self.check_command(&store, &manager, key as u8);
    }

    fn check_start(&self, topic: Name, number: i32, start: i64) {
        let allowed = match topic {
            "q" => self.model.needed_from(number, true),
            "t" => i64::MAX,
            "r" if self.model.was_limited || self.shape.has_own_limits => i64::MAX,
            _ => 0,
        };
        assert!(
            start <= allowed,
            "{topic}-{number} has deleted the records below {start}, but needs those from {allowed}"
        );
    }

    /// Receives in order. Returns how many records came.
    pub(super) fn receive(&mut self, at: usize, topic: Name, max: usize) -> klog::Result<usize> {
        let (store, is_safe) = (self.store(at), !self.defers(at));
        let is_taken = (0..PROCESSES).any(|other| {
            other != at
                && self.processes[other]
                    .as_ref()
                    .and_then(|process| process.members.get(topic))
                    .is_some_and(|member| !member.next.is_empty())
        });
        let process = self.processes[at].as_mut().unwrap();
        if !process.members.contains_key(topic) {
            let member = Member {
                subscription: store.named(topic).subscribe_with(
                    Some("o"),
                    &SubscribeOptions::default(),
                    NOW,
                )?,
                next: BTreeMap::new(),
                before_failure: BTreeMap::new(),
            };
            process.members.insert(topic, member);
        }
        let member = process.members.get_mut(topic).unwrap();
        let records = unless_empty(member.subscription.receive_many(max, NOW))?;
        for record in &records {
            assert!(!is_taken, "two members of {topic} are active");
            self.model.see(topic, record, is_safe);
            let from = record.offset.0 - record.missed as i64;
            let partition = self.model.partition(topic, record.partition);
            let purged_below = partition.purged_below;
            let commit = &mut partition.commit;
            let before_failure = member.before_failure.remove(&record.partition);
            if let Some(expected) = member.next.insert(record.partition, record.offset.0 + 1) {
                assert_eq!(from, expected, "the order of {topic}-{}", record.partition);
            } else if before_failure != Some(from) {
                assert!(
                    (commit[1]..=commit[2].max(purged_below)).contains(&from),
                    "{topic}-{} resumes at {from}, and has committed {commit:?}",
                    record.partition
                );
                commit[1..].fill(from);
            }
            process.unanswered.push((
                Ack::Ordered(topic, record.partition, record.offset.0),
                record.clone(),
            ));
        }
        Ok(records.len())
    }

    pub(super) fn take(&mut self, at: usize, max: usize) -> klog::Result<Vec<Delivery>> {
        let (queue, process) = (self.store(at).named("q"), self.process(at));
        if process.worker.is_none() {
            process.worker =
                Some(queue.subscribe_with(Some("w"), &retries(ATTEMPTS, DELAY_MS as u64), NOW)?);
        }
        unless_empty(process.worker.as_ref().unwrap().receive_many(max, NOW))
    }

    /// Checks what [`Self::take`] has returned.
    pub(super) fn start(&mut self, at: usize, jobs: Vec<Delivery>) {
        self.find_letters();
        if self.model.was_limited && !jobs.is_empty() {
            let dead = topic_status(&self.any_store(), "q").groups[1].dead;
            self.model.find_unmoved(dead);
        }
        for job in jobs {
            let origin = (job.partition, job.offset.0);
            let id = if job.headers.is_empty() {
                origin
            } else {
                let record = Rec::of(&job);
                assert_eq!(
                    self.model
                        .partition("q", origin.0)
                        .records
                        .get(origin.1 as usize)
                        .filter(|first| first.id <= record.id)
                        .unwrap_or(&record),
                    &record
                );
                let letters = self.model.letters[..self.model.requeued].iter();
                let offsets = (0..)
                    .zip(letters)
                    .filter(|(_, letter)| letter.id == record.id);
                let ids = offsets.map(|(offset, _)| (DEAD, offset));
                ids.min_by_key(|id| {
                    self.model
                        .jobs
                        .get(id)
                        .map_or(Finished::Yes, |job| job.finished)
                })
                .unwrap()
            };
            if id.0 != DEAD {
                self.model.see("q", &job, !self.defers(at));
            }
            self.model.start(id, &job, at, self.sim.now().0);
            self.process(at).unanswered.push((Ack::Job(id), job));
        }
    }

    /// Acknowledges all that a process has or can receive now. Returns whether there was anything.
    pub(super) fn consume(&mut self, at: usize) -> bool {
        let jobs = self.take(at, 100).unwrap();
        self.start(at, jobs);
        for topic in &TOPICS[..3] {
            self.receive(at, topic, 1000).unwrap();
        }
        let unanswered = std::mem::take(&mut self.process(at).unanswered);
        for (ack, record) in unanswered.iter().rev() {
            self.store(at).ack(record.token, NOW).unwrap();
            self.model.acknowledge(*ack, Finished::Unsynced);
        }
        !unanswered.is_empty()
    }

    /// In a full store such jobs stay where they are, until they are requeued or discarded.
    fn has_dead_jobs_without_letter(&mut self) -> bool {
        self.find_letters();
        let dead = topic_status(&self.any_store(), "q").groups[1].dead;
        self.may_be_full(0) && self.model.find_unmoved(dead) > 0
    }

    /// Consumes everything without a restart of any process, and checks that nothing was skipped or is stuck.
    pub(super) fn finish(&mut self) {
        while self.sim.machine.delayed() > 0 {
            self.sim.machine.deliver(0);
            self.model.blur();
        }
        self.sim.clock.advance(LONG_DELAY_MS);
        let (mut idle_rounds, mut requeues) = (0, 0);
        while idle_rounds < 4 {
            self.sim.clock.advance(DELAY_MS);
            let mut is_idle = true;
            for at in 0..PROCESSES {
                if at == 0 || self.processes[at].is_some() {
                    is_idle &= !self.consume(at);
                }
            }
            if self.shape.has_deferring {
                self.tick();
            }
            idle_rounds += usize::from(is_idle);
            if idle_rounds == 4 && requeues < ATTEMPTS && self.has_dead_jobs_without_letter() {
                self.requeue(0);
                (idle_rounds, requeues) = (0, requeues + 1);
            }
        }
        assert!(
            self.model
                .jobs
                .values()
                .all(|job| job.finished > Finished::No),
            "skipped: {:?}",
            self.model
                .jobs
                .iter()
                .find(|(_, job)| job.finished == Finished::No)
        );
        for (name, partition) in self
            .model
            .partitions
            .iter()
            .filter(|((topic, _), _)| ["q", "h"].contains(topic))
        {
            assert_eq!(
                partition.commit[2].max(partition.purged_below),
                partition.records.len() as i64,
                "{name:?} was not delivered to its end"
            );
        }
        self.tick();
        self.check_timers_progress(self.may_be_full(1000));
        let status = topic_status(&self.store(0), "q").groups.remove(1);
        assert_eq!(
            (status.lag, status.dead as usize),
            (0, self.model.letters.len() - self.model.requeued)
        );
    }

    /// Deletes every topic without raising the limit. A new queue must then take a third of the limit. The model ends here.
    pub(super) fn empty_and_send_again(&mut self) {
        let store = self.store(0);
        for topic in store.status(NOW).unwrap().topics {
            // Dead letters are deleted with their queue.
            if admin::dead_letter_source(&topic.name).is_none() {
                store.delete_topic(&topic.name, NOW).unwrap();
            }
        }
        let queue = store.topic("again", Queue).unwrap();
        let bytes = self
            .model
            .limit
            .map_or(AGAIN_BYTES, |limit| limit as usize / 3);
        for _ in 0..bytes / AGAIN_BYTES {
            queue
                .send_all(vec![Message::unkeyed(vec![0; AGAIN_BYTES])], NOW)
                .unwrap();
        }
    }

    /// A write may be refused only if the live data and twice the write exceed half of a limit.
    pub(super) fn may_refuse(&self, write: &Write) -> bool {
        let bytes = 2 * write
            .records
            .iter()
            .map(|(_, record)| 200 + record.bytes.unwrap_or(0))
            .sum::<usize>();
        let is_topic_full = self.shape.has_own_limits
            && write
                .records
                .iter()
                .any(|(topic, _)| self.model.live_bytes(Some(topic)) + bytes > OWN_LIMIT / 2);
        is_topic_full || self.may_be_full(bytes)
    }

    pub(super) fn check_refusal(&self, write: &Write, reason: &str) {
        assert!(
            self.may_refuse(write),
            "a write was refused with {} bytes in use: {reason}; the files are {:?}",
            self.model.live_bytes(None),
            self.file_sizes()
        );
    }

    fn file_sizes(&self) -> Vec<(std::path::PathBuf, usize)> {
        let files = self
            .sim
            .fs
            .files_below(std::path::Path::new("/"))
            .into_iter();
        files.map(|(path, bytes)| (path, bytes.len())).collect()
    }

    /// Whether the live data and so many more `bytes` exceed half of the store's limit.
    pub(super) fn may_be_full(&self, bytes: usize) -> bool {
        let needed =
            self.model.live_bytes(None) + bytes + 48_000 * (self.model.partitions.len() + 2);
        self.model
            .limit
            .is_some_and(|limit| needed as u64 > limit / 2)
    }
}

pub(super) fn unless_empty(received: klog::Result<Vec<Delivery>>) -> klog::Result<Vec<Delivery>> {
    received.or_else(|e| {
        if e.kind() == klog::ErrorKind::TimedOut {
            Ok(Vec::new())
        } else {
            Err(e)
        }
    })
}
