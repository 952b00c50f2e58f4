//! What `klog push` would send as a state must agree with the model, and a store at rest must yield one.

use std::path::Path;

use klog::unstable::admin::Snapshot;
use klog::{Manager, Offset, TopicPartition};

use super::model::{DEAD, Finished};
use super::world::World;

impl World {
    /// `reader` is read-only, and the model has just been compared with it.
    pub(super) fn check_snapshot(&self, reader: &Manager) {
        let snapshot = Snapshot::take(reader, &self.sim.fs, Path::new(&self.sim.dir));
        let snapshot = snapshot.unwrap().unwrap();
        assert!(snapshot.has_groups);
        for (&(topic, number), partition) in &self.model.partitions {
            let log = &snapshot.logs[&TopicPartition::new(topic, number)];
            assert_eq!(
                log.offsets.end.0,
                partition.records.len() as i64,
                "{topic}-{number}"
            );
            let ordered = log.groups.iter().find(|group| group.group == "o").unwrap();
            let start = log.offsets.start.0;
            let possible = partition.commit[0].max(start)..=partition.commit[2].max(start);
            assert!(
                possible.contains(&ordered.next.0),
                "{topic}-{number}: {ordered:?}, {possible:?}"
            );
        }
        for (&(number, offset), job) in self.model.jobs.iter().filter(|(id, _)| id.0 != DEAD) {
            let log = &snapshot.logs[&TopicPartition::new("q", number)];
            let workers = log.groups.iter().find(|group| group.group == "w").unwrap();
            let listed = workers
                .unfinished
                .binary_search_by_key(&Offset(offset), |job| job.0);
            let partition = &self.model.partitions[&("q", number)];
            // A group that was rewound does not get the records that compaction has removed.
            let is_ahead = offset >= workers.next.0 && !partition.removed.contains(&offset);
            let is_unfinished = is_ahead || listed.is_ok();
            let is_purged = offset < partition.purged_below;
            match job.finished {
                Finished::No => assert!(
                    is_unfinished || is_purged,
                    "q-{number} skips {offset}: {job:?}"
                ),
                Finished::Yes => assert!(
                    !is_unfinished || is_purged,
                    "q-{number} repeats {offset}: {job:?}"
                ),
                _ => {}
            }
        }
        super::count("snapshot");
    }
}
