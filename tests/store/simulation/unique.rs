//! What must hold when a unique send is dropped: the latest job of its key is still to start in both groups.

use super::calls::Call;
use super::model::{Finished, Rec, Write};
use super::world::World;
use super::{Run, STEPS, Seeds, count};

const SEEDS: u64 = 16;

/// The result of a unique send, or of a transaction's send to the queue.
#[derive(Clone, Debug)]
pub(super) struct SentJob {
    pub(super) record: Rec,
    pub(super) is_stored: bool,
    pub(super) is_synced: bool,
}

impl SentJob {
    /// What an audit may find of it.
    pub(super) fn write(&self) -> Option<Write> {
        self.is_stored.then(|| Write {
            records: vec![("q", self.record.clone())],
            ..Write::default()
        })
    }
}

impl Run {
    /// A unique send, alone or in a transaction. Most are for the key of a recent job, which may absorb them.
    pub(super) fn draw_unique(&mut self, at: usize) -> Call {
        self.next_id += 1;
        let jobs = self.world.model.jobs.values().rev().take(4);
        let mut keys: Vec<_> = jobs.filter_map(|job| job.key).collect();
        keys.retain(|key| usize::from(*key) < self.world.shape.keys);
        keys.push(self.random.below(self.world.shape.keys) as u8);
        let record = Rec {
            id: self.next_id,
            key: Some(*self.random.pick(&keys)),
            bytes: Some(self.random.below(self.world.shape.record_bytes)),
        };
        let mut write = Write {
            records: vec![("q", record.clone())],
            ack: None,
            is_unique: true,
        };
        let unanswered = &mut self.world.process(at).unanswered;
        if unanswered.is_empty() || self.random.once_in(2) {
            return Call::Send(write);
        }
        let (ack, delivery) = unanswered.swap_remove(self.random.below(unanswered.len()));
        self.next_id += 1;
        let result = Rec {
            id: self.next_id,
            bytes: Some(10),
            ..record
        };
        write.records.insert(0, ("h", result));
        write.ack = Some(ack);
        Call::Transfer(write, delivery.token)
    }

    /// Counts a fault that a call has met.
    pub(super) fn count_if_unique(&self, fault: &str, call: &Call) {
        if call.is_unique() {
            count(&format!("{fault} in a unique {}", call.name()));
            if self.world.shape.has_deferring {
                count(&format!("{fault} in a unique call beside deferred sends"));
            }
        }
    }
}

impl World {
    /// While the disk fails, only the next audit can tell which deferred sends were lost before this one.
    pub(super) fn add_job(&mut self, job: SentJob) {
        let may_follow_loss = self.shape.has_deferring && self.has_io_fault;
        if may_follow_loss && (job.is_stored || job.is_synced) {
            assert!(self.model.unplaced.replace(job).is_none());
        } else if job.is_stored {
            self.append_at_end("q", &job.record, job.is_synced);
        } else {
            self.check_absorbed(&job.record, job.is_synced);
        }
    }

    /// After the failure, the job of a synced send must be there, or the one that has absorbed it.
    pub(super) fn check_unplaced(&mut self, job: &SentJob) {
        if !job.is_stored {
            count("absorbed send beside a failure and deferred sends");
            return self.check_absorbed(&job.record, true);
        }
        let mut jobs = self.model.jobs.values();
        let is_there = jobs.any(|other| other.id == job.record.id);
        assert!(is_there || !job.is_synced, "{job:?} is lost");
    }

    /// The job counts as unfinished from now on, so the end of the run fails unless it is delivered or dies.
    fn check_absorbed(&mut self, record: &Rec, is_synced: bool) {
        count("absorbed send");
        let number = self.partition_of(record);
        let partition = &self.model.partitions[&("q", number)];
        let mut records = partition.records.iter();
        let latest = records.rposition(|one| one.key == record.key);
        let offset = latest.expect("the key has no job") as i64;
        assert!(
            offset >= partition.purged_below && !partition.removed.contains(&offset),
            "the job for {record:?} is deleted"
        );
        assert!(
            offset >= partition.commit[1],
            "the job for {record:?} is committed"
        );
        // After a disk failure a member may get its records again.
        for process in self.processes.iter().flatten() {
            let member = process.members.get("q");
            let next = member.and_then(|member| member.next.get(&number));
            assert!(
                self.has_io_fault || next.is_none_or(|next| *next <= offset),
                "the ordered member has the job for {record:?}"
            );
        }
        let is_alive = |at: usize| {
            let process = self.processes[at].as_ref();
            process.is_some_and(|process| !process.sim.is_dead())
        };
        let job = &self.model.jobs[&(number, offset)];
        assert!(
            job.finished <= Finished::Maybe
                && !job.holder.is_some_and(is_alive)
                && (job.is_vague || !job.may_be_dead()),
            "{record:?} is absorbed by {job:?}"
        );
        self.model.jobs.get_mut(&(number, offset)).unwrap().finished = Finished::No;
        if is_synced {
            let durable = &mut self.model.partition("q", number).durable;
            *durable = (offset as usize + 1).max(*durable);
        }
    }

    pub(super) fn partition_of(&self, record: &Rec) -> i32 {
        klog::partition_for_key(&[record.key.unwrap()], self.shape.partitions as i32).unwrap()
    }

    /// Adds a record with a key that was stored at the end of its partition.
    pub(super) fn append_at_end(&mut self, topic: &'static str, record: &Rec, is_durable: bool) {
        let number = self.partition_of(record);
        let offset = self.model.partition(topic, number).records.len() as i64;
        self.model
            .append(topic, (number, offset), record, is_durable);
    }
}

#[test]
fn a_unique_send_meets_every_fault() {
    let run_seed = |seed| {
        let mut run = Run::new(seed, |shape| shape.has_deferring = seed % 2 == 0);
        run.calls_unique = true;
        for step in 0..STEPS {
            run.step();
            if step % 16 == 0 {
                let at = run.random.below(super::PROCESSES);
                run.fail_inside(at);
            }
        }
        run.world.audit(false);
        run.world.end_waits();
        run.world.finish();
    };
    let faults = [
        "kill of the owner",
        "kill of the caller",
        "power cut",
        "timeout",
        "broken connection",
        "failed syncs",
        "failed operations",
        "full disk",
        "disk fault and takeover",
    ];
    let meetings = faults.iter().flat_map(|fault| {
        ["send", "transfer", "call beside deferred sends"]
            .map(|call| format!("{fault} in a unique {call}"))
    });
    let others = ["absorbed send beside a failure and deferred sends"];
    Seeds::cover(SEEDS, meetings.chain(others.map(String::from)), run_seed);
}
