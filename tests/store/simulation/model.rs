//! What a store must hold and deliver. After a call without a reply, or a power cut, it keeps every state that is still possible.

use std::collections::{BTreeMap, BTreeSet};

use klog::store::Delivery;

use super::timers::Timers;
use super::unique::SentJob;

pub(super) const ATTEMPTS: u32 = 3;
pub(super) const DELAY_MS: i64 = 1000;
/// A wait during which far more jobs pass than the store can hold.
pub(super) const LONG_DELAY_MS: i64 = 3_600_000;
/// The partition number that stands for the dead-letter queue in a [`JobId`].
pub(super) const DEAD: i32 = -1;

pub(super) type Name = &'static str;
pub(super) type JobId = (i32, i64);

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Rec {
    /// Unique, and stored as its timestamp.
    pub(super) id: i64,
    pub(super) key: Option<u8>,
    /// `None` for a tombstone.
    pub(super) bytes: Option<usize>,
}

impl Rec {
    pub(super) fn new(time: i64, key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        Self {
            id: time,
            key: key.map(|key| key[0]),
            bytes: value.map(<[u8]>::len),
        }
    }

    pub(super) fn of(record: &Delivery) -> Self {
        Self::new(
            record.timestamp.unwrap(),
            record.key.as_deref(),
            record.value.as_deref(),
        )
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Partition {
    /// By offset.
    pub(super) records: Vec<Rec>,
    /// Offsets at which a batch is known to start. A batch stays whole while any of its records is needed.
    pub(super) batches: BTreeSet<i64>,
    /// The offsets that the queue's compaction has removed.
    pub(super) removed: BTreeSet<i64>,
    /// The offset below which the queue's records were deleted or have expired, finished or not.
    pub(super) purged_below: i64,
    /// How many must survive a power cut.
    pub(super) durable: usize,
    /// The commit of the ordered group: what survives a power cut, what survives a kill, and the highest possible.
    pub(super) commit: [i64; 3],
    /// The offset from which the last failure has lost records. It is at least the end if it has lost none.
    pub(super) kept_below: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Finished {
    #[default]
    No,
    Maybe,
    Unsynced,
    Yes,
}

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent doubts")]
pub(super) struct Job {
    pub(super) id: i64,
    pub(super) key: Option<u8>,
    pub(super) finished: Finished,
    pub(super) holder: Option<usize>,
    pub(super) attempts: u32,
    pub(super) not_before: i64,
    pub(super) is_rejected: bool,
    /// Whether changes of its attempts and its delay may have been lost, or made unseen.
    pub(super) is_vague: bool,
    /// Whether it may have been dead while a full store had no space for its letter. It has then left the order of its key.
    pub(super) may_be_unmoved: bool,
    /// At least the deaths that it was in. One in its last attempt counts twice.
    pub(super) deaths: u32,
    /// Whether it may have died while it ran alone. Its delay then starts when the store notices that.
    pub(super) may_be_delayed: bool,
}

impl Job {
    pub(super) fn may_be_dead(&self) -> bool {
        self.finished <= Finished::Maybe
            && self.holder.is_none()
            && (self.is_rejected || self.attempts >= ATTEMPTS || self.is_vague)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Ack {
    Ordered(Name, i32, i64),
    Job(JobId),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Write {
    pub(super) records: Vec<(Name, Rec)>,
    pub(super) ack: Option<Ack>,
    /// Whether its one record for the queue is a unique send.
    pub(super) is_unique: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) partitions: BTreeMap<(Name, i32), Partition>,
    /// The records of the queue, and the dead letters that were put back.
    pub(super) jobs: BTreeMap<JobId, Job>,
    pub(super) letters: Vec<Rec>,
    pub(super) requeued: usize,
    pub(super) table: BTreeMap<u8, Rec>,
    /// The writes whose outcomes the next audit finds out.
    pub(super) pending: Vec<Write>,
    /// Whether they may be stored without a sync, because their owner lives and their process defers syncs.
    pub(super) is_pending_deferred: bool,
    /// A job whose send has returned, and whose offset the next audit finds out.
    pub(super) unplaced: Option<SentJob>,
    pub(super) limit: Option<u64>,
    pub(super) was_limited: bool,
    pub(super) timers: Option<Timers>,
}

impl Model {
    pub(super) fn partition(&mut self, topic: Name, number: i32) -> &mut Partition {
        self.partitions.get_mut(&(topic, number)).unwrap()
    }

    pub(super) fn append(
        &mut self,
        topic: Name,
        (number, offset): JobId,
        record: &Rec,
        is_durable: bool,
    ) {
        let partition = self.partition(topic, number);
        assert_eq!(
            partition.records.len() as i64,
            offset,
            "the offset of {record:?} in {topic}-{number}"
        );
        partition.records.push(record.clone());
        if is_durable {
            partition.durable = partition.records.len();
        }
        match (topic, record.key) {
            ("q", key) => {
                _ = self.jobs.insert(
                    (number, offset),
                    Job {
                        id: record.id,
                        key,
                        ..Job::default()
                    },
                );
            }
            ("t", Some(key)) if record.bytes.is_some() => {
                _ = self.table.insert(key, record.clone());
            }
            ("t", Some(key)) => _ = self.table.remove(&key),
            _ => {}
        }
    }

    /// Must precede a write.
    pub(super) fn end_batches(&mut self) {
        for partition in self.partitions.values_mut() {
            partition.batches.insert(partition.records.len() as i64);
        }
    }

    pub(super) fn truncate(&mut self, topic: Name, number: i32, end: i64) {
        let partition = self.partition(topic, number);
        partition.kept_below = partition.kept_below.min(end);
        partition.records.truncate(end as usize);
        partition.batches.retain(|start| *start < end);
        partition.removed.retain(|offset| *offset < end);
        partition.durable = partition.durable.min(end as usize);
        partition.commit = partition.commit.map(|commit| commit.min(end));
        self.jobs
            .retain(|id, _| topic != "q" || id.0 != number || id.1 < end);
    }

    /// A send has got `offset` after the store has recovered from a failure.
    pub(super) fn lose_unsynced(&mut self, topic: Name, number: i32, offset: i64) {
        let partition = self.partition(topic, number);
        if (partition.durable..partition.records.len()).contains(&(offset as usize)) {
            self.truncate(topic, number, offset);
        }
    }

    pub(super) fn acknowledge(&mut self, ack: Ack, how: Finished) {
        match ack {
            Ack::Ordered(topic, number, offset) => {
                for commit in &mut self.partition(topic, number).commit
                    [Finished::Yes as usize - how as usize..]
                {
                    *commit = (offset + 1).max(*commit);
                }
            }
            Ack::Job(id) => {
                _ = self
                    .jobs
                    .entry(id)
                    .and_modify(|job| (job.finished, job.holder) = (how.max(job.finished), None));
            }
        }
    }

    /// The deferred syncs have run.
    pub(super) fn sync(&mut self) {
        for partition in self.partitions.values_mut() {
            (partition.durable, partition.commit[0]) =
                (partition.records.len(), partition.commit[1]);
        }
        for job in self
            .jobs
            .values_mut()
            .filter(|job| job.finished == Finished::Unsynced)
        {
            job.finished = Finished::Yes;
        }
    }

    pub(super) fn blur(&mut self) {
        self.jobs.values_mut().for_each(|job| job.is_vague = true);
    }

    pub(super) fn cut_power(&mut self) {
        self.blur();
        self.partitions
            .values_mut()
            .for_each(|partition| partition.commit[1] = partition.commit[0]);
        for job in self
            .jobs
            .values_mut()
            .filter(|job| job.finished == Finished::Unsynced)
        {
            job.finished = Finished::Maybe;
        }
    }

    pub(super) fn release(&mut self, process: usize, is_clean: bool) {
        for job in self.jobs.values_mut() {
            if !is_clean && (job.is_vague || job.holder == Some(process)) {
                job.may_be_delayed = job.deaths >= 2;
                job.deaths += 1 + u32::from(job.is_vague || job.attempts >= ATTEMPTS);
            }
        }
        for job in self
            .jobs
            .values_mut()
            .filter(|job| job.holder == Some(process))
        {
            (job.holder, job.attempts) = (None, job.attempts - u32::from(is_clean));
        }
    }

    /// Checks a record that a subscription has received.
    pub(super) fn see(&mut self, topic: Name, record: &Delivery, must_be_durable: bool) {
        let mut queue = self.partitions.iter().filter(|(name, _)| name.0 == "q");
        let was_purged = topic == "q" && queue.any(|(_, partition)| partition.purged_below > 0);
        let (partition, offset) = (
            self.partition(topic, record.partition),
            record.offset.0 as usize,
        );
        assert_eq!(
            partition.records.get(offset),
            Some(&Rec::of(record)),
            "{topic}-{} at {offset}",
            record.partition
        );
        assert!(
            record.missed == 0 || topic == "r" || was_purged,
            "{topic} has missed records"
        );
        assert!(
            record.offset.0 >= partition.purged_below,
            "{record:?} is deleted or expired"
        );
        if must_be_durable {
            partition.durable = partition.durable.max(offset + 1);
        }
    }

    pub(super) fn start(&mut self, id: JobId, record: &Delivery, process: usize, now: i64) {
        let job = self
            .jobs
            .get(&id)
            .unwrap_or_else(|| panic!("{id:?} is not a job"));
        assert!(
            job.id == Rec::of(record).id && job.finished <= Finished::Maybe && job.holder.is_none(),
            "{id:?} is delivered again: {job:?}"
        );
        assert!(
            job.is_vague
                || record.attempt == job.attempts + 1 && now >= job.not_before && !job.is_rejected,
            "attempt {} of {id:?}: {job:?}",
            record.attempt
        );
        for (other_id, other) in self
            .jobs
            .iter()
            .filter(|(_, other)| job.key.is_some() && other.key == job.key)
        {
            let is_overtaken = other_id.0 == id.0
                && other_id.1 < id.1
                && other.finished == Finished::No
                && !other.may_be_unmoved;
            assert!(
                !is_overtaken && other.holder.is_none(),
                "{id:?} runs before the end of {other_id:?}: {other:?}"
            );
        }
        self.jobs.insert(
            id,
            Job {
                id: job.id,
                key: job.key,
                holder: Some(process),
                attempts: record.attempt,
                may_be_unmoved: job.may_be_unmoved,
                deaths: job.deaths,
                ..Job::default()
            },
        );
    }

    /// Checks the next record of the dead-letter queue.
    pub(super) fn bury(&mut self, letter: Rec) {
        let open: Vec<_> = self
            .jobs
            .values_mut()
            .filter(|job| job.id == letter.id && job.finished <= Finished::Maybe)
            .collect();
        assert!(
            open.iter().any(|job| job.may_be_dead()),
            "{letter:?} became a dead letter, and its unfinished jobs are {open:?}"
        );
        // After a reset, a record can be a job and a requeued letter at once. The letter does not show which of them has died.
        let dead: Vec<_> = open.into_iter().filter(|job| job.may_be_dead()).collect();
        let finished = if dead.len() == 1 {
            Finished::Yes
        } else {
            Finished::Maybe
        };
        for job in dead {
            job.finished = finished;
        }
        self.letters.push(letter);
    }

    /// The store has counted `dead` jobs. Returns how many of those are not in the dead-letter queue.
    pub(super) fn find_unmoved(&mut self, dead: u64) -> usize {
        let unmoved = (dead as usize)
            .checked_sub(self.letters.len() - self.requeued)
            .unwrap();
        let candidates: Vec<_> = self
            .jobs
            .values_mut()
            .filter(|job| job.may_be_dead())
            .collect();
        // One that may be finished may be the one of two jobs for a record that has got its letter.
        let rejected = candidates
            .iter()
            .filter(|job| job.is_rejected && !job.is_vague && job.finished == Finished::No);
        assert!(
            (rejected.count()..=candidates.len()).contains(&unmoved),
            "{unmoved} dead jobs have no letter: {candidates:?}"
        );
        for job in candidates {
            job.may_be_unmoved |= unmoved > 0;
        }
        unmoved
    }

    /// Whether an unfinished job may have been dead without a letter.
    pub(super) fn may_have_unmoved(&self) -> bool {
        let mut jobs = self.jobs.values();
        jobs.any(|job| job.may_be_unmoved && job.finished <= Finished::Maybe)
    }

    /// What a skip or a reset of the first partition to `target` does to the requeued jobs.
    pub(super) fn requeued_below(&self, target: i64, is_skip: bool) -> BTreeMap<JobId, Finished> {
        let has_record = |number, end: i64, job: &Job| {
            let partition = self.partitions.get(&("q", number));
            partition.is_some_and(|partition| {
                let mut records = partition.records.iter().take(end as usize);
                records.any(|record| record.id == job.id)
            })
        };
        let outcome = |id: &JobId, job: &Job| {
            if !is_skip && id.0 != DEAD {
                // A reset keeps a job that was requeued before it had a letter.
                let may_stay = id.0 == 0 && id.1 < target && job.may_be_unmoved;
                return may_stay.then_some(Finished::Maybe);
            }
            if id.0 != DEAD {
                return None;
            }
            // The offset of an original that a truncation has removed is unknown.
            let mut numbers = self.partitions.keys().map(|name| name.1);
            let is_known = numbers.any(|number| has_record(number, i64::MAX, job));
            let is_below = has_record(0, target, job);
            // After a reset the original runs instead.
            let is_finished = if is_skip {
                is_below
            } else {
                !is_below && has_record(0, i64::MAX, job)
            };
            if is_finished && !is_skip && self.may_lack_original(job) {
                return Some(Finished::Maybe);
            }
            (is_finished.then_some(Finished::Yes)).or((!is_known).then_some(Finished::Maybe))
        };
        let open = self
            .jobs
            .iter()
            .filter(|(_, job)| job.finished < Finished::Yes);
        open.filter_map(|(id, job)| Some((*id, outcome(id, job)?)))
            .collect()
    }

    /// Whether the first partition may no longer have the record of a requeued job.
    fn may_lack_original(&self, job: &Job) -> bool {
        let partition = &self.partitions[&("q", 0)];
        let mut records = (0..).zip(&partition.records);
        records.any(|(offset, record)| {
            record.id == job.id
                && (offset < partition.purged_below || partition.removed.contains(&offset))
        })
    }

    /// The store has put `count` jobs back.
    pub(super) fn requeue(&mut self, count: u64) {
        if self.find_unmoved(count) > 0 {
            super::count("requeue of dead jobs without a letter");
            for job in self.jobs.values_mut().filter(|job| job.may_be_dead()) {
                job.is_vague |= !job.is_rejected;
                job.is_rejected = false;
                job.attempts = 0;
                job.not_before = 0;
            }
        }
        let first = std::mem::replace(&mut self.requeued, self.letters.len());
        for (offset, letter) in (0..).zip(&self.letters).skip(first) {
            self.jobs.insert(
                (DEAD, offset),
                Job {
                    id: letter.id,
                    key: letter.key,
                    ..Job::default()
                },
            );
        }
    }

    /// The store has discarded its `count` dead jobs. The requeued ones stay.
    pub(super) fn discard(&mut self, count: u64) {
        if self.find_unmoved(count) > 0 {
            for job in self.jobs.values_mut().filter(|job| job.may_be_dead()) {
                job.finished = Finished::Maybe;
                job.is_vague = true;
            }
        }
        self.requeued = self.letters.len();
    }

    /// A job that is certain to be due, and to be the first unfinished one of its key.
    pub(super) fn due_job(&self, now: i64) -> Option<JobId> {
        let is_due = |id: &JobId, job: &Job| {
            let is_durable =
                id.0 == DEAD || (id.1 as usize) < self.partitions[&("q", id.0)].durable;
            is_durable
                && job.finished == Finished::No
                && job.holder.is_none()
                && !job.may_be_dead()
                && !job.may_be_delayed
                && now >= job.not_before
        };
        let is_first = |id: &JobId, job: &Job| {
            self.jobs.iter().all(|(other_id, other)| {
                let is_later = other_id.0 == id.0 && other_id.1 > id.1 && !job.may_be_unmoved;
                other_id == id
                    || job.key.is_none()
                    || other.key != job.key
                    || other.finished > Finished::Maybe
                    || is_later
            })
        };
        let mut jobs = self.jobs.iter();
        jobs.find(|(id, job)| is_due(id, job) && is_first(id, job))
            .map(|(id, _)| *id)
    }

    /// Whether a job may have to run alone.
    pub(super) fn has_suspect(&self) -> bool {
        let mut jobs = self.jobs.values();
        jobs.any(|job| job.deaths >= 2 && job.finished <= Finished::Maybe)
    }

    /// At least the number of jobs that the workers have not finished.
    pub(super) fn unfinished(&self) -> usize {
        let jobs = self.jobs.values();
        jobs.filter(|job| job.finished <= Finished::Maybe).count()
    }

    /// Forgets the jobs of a partition whose ids are below `first_kept`. Returns the offset after them.
    pub(super) fn purge(&mut self, number: i32, first_kept: i64) -> i64 {
        let partition = self.partition("q", number);
        let records = partition.records.iter();
        let below = records.take_while(|record| record.id < first_kept).count() as i64;
        partition.purged_below = partition.purged_below.max(below);
        for (_, job) in self.jobs.range_mut((number, 0)..(number, below)) {
            job.finished = Finished::Yes;
        }
        below
    }

    /// The queue lacks a record, which both groups must have finished for good.
    pub(super) fn remove(&mut self, id @ (number, offset): JobId) {
        let partition = self.partition("q", number);
        if offset < partition.purged_below || !partition.removed.insert(offset) {
            return;
        }
        super::count("record removed from the queue");
        assert!(
            offset < partition.commit[2],
            "{id:?} is removed before the ordered group has it"
        );
        partition.commit = partition.commit.map(|commit| commit.max(offset + 1));
        let job = self.jobs.get_mut(&id).unwrap();
        assert!(job.finished > Finished::No, "{id:?} is removed: {job:?}");
        job.finished = Finished::Yes;
    }

    /// The first offset of the queue that a group has certainly not finished, or possibly not.
    pub(super) fn needed_from(&self, number: i32, is_certain: bool) -> i64 {
        let (bound, commit) = if is_certain {
            (Finished::No, 2)
        } else {
            (Finished::Maybe, 1)
        };
        let open = self
            .jobs
            .iter()
            .filter(|(id, job)| id.0 == number && job.finished <= bound);
        let partition = &self.partitions[&("q", number)];
        let first = open.map(|(id, _)| id.1);
        first
            .fold(partition.commit[commit], i64::min)
            .max(partition.purged_below)
    }

    /// At least the bytes that the store may not remove, of one topic or of all.
    pub(super) fn live_bytes(&self, only: Option<Name>) -> usize {
        let (mut live, latest): (Vec<&Rec>, BTreeSet<_>) = (
            Vec::new(),
            self.table.values().map(|record| record.id).collect(),
        );
        for ((topic, number), partition) in self
            .partitions
            .iter()
            .filter(|((topic, _), _)| *topic != "r" && only.is_none_or(|only| only == *topic))
        {
            let is_live = |offset: i64, record: &Rec| match *topic {
                "q" => {
                    let unread = partition.batches.range(..=partition.commit[1]).last();
                    offset >= unread.copied().unwrap_or(0)
                        || self.jobs[&(*number, offset)].finished <= Finished::Maybe
                }
                "t" => record.bytes.is_none() || latest.contains(&record.id),
                _ => true,
            };
            let records = (0..).zip(&partition.records);
            live.extend(
                records
                    .filter(|(offset, record)| is_live(*offset, record))
                    .map(|(_, record)| record),
            );
        }
        live.extend(self.letters.iter().filter(|_| only.is_none()));
        let timers = self.timers.iter().filter(|_| only.is_none());
        let records = live.iter().map(|record| 200 + record.bytes.unwrap_or(0));
        records.chain(timers.map(Timers::live_bytes)).sum()
    }
}
