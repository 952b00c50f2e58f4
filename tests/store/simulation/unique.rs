//! What must hold when a unique send is dropped: the latest job of its key is still to start in both groups.

use super::count;
use super::model::{Finished, Rec};
use super::world::World;

impl World {
    /// The job counts as unfinished from now on, so the end of the run fails unless it is delivered or dies.
    pub(super) fn check_absorbed(&mut self, record: &Rec, is_synced: bool) {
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
