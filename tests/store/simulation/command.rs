//! The command reads a store's files, through a read-only handle and through a manager. It must see what the library answers.

use klog::store::{JobFilter, JobInfo, JobState, KeyRange, StoreOptions};
use klog::unstable::key_reader;
use klog::{Manager, Store};

use super::keys::recs;
use super::model::{Finished, Rec};
use super::world::World;
use crate::setup::*;

const LISTED_MAX: usize = 2000;

/// The counts of each topic and group.
fn counts(store: &Store) -> Vec<String> {
    let mut lines = Vec::new();
    for topic in store.status(NOW).unwrap().topics {
        lines.push(format!("{} {:?} {}", topic.name, topic.kind, topic.records));
        for group in topic.groups {
            let jobs = [
                group.lag,
                group.waiting,
                group.running,
                group.delayed,
                group.dead,
            ];
            lines.push(format!("{} {} {jobs:?}", topic.name, group.name));
        }
    }
    lines
}

fn listing(store: &Store, topic: &str, group: Option<&str>) -> klog::Result<Vec<JobInfo>> {
    let filter = with(|filter: &mut JobFilter| filter.group = group.map(str::to_owned));
    let mut jobs = store
        .named(topic)
        .list_jobs(&filter, None, LISTED_MAX, NOW)?
        .jobs;
    // Only the owner sees the processes.
    for job in jobs.iter_mut().filter(|job| job.state == JobState::Running) {
        job.holder = None;
    }
    Ok(jobs)
}

fn compare(command: &[String], library: &[String]) {
    for (printed, answered) in command.iter().zip(library) {
        assert_eq!(printed, answered);
    }
    assert_eq!(command.len(), library.len());
}

impl World {
    /// `reader` is read-only, and the model has just been compared with it.
    pub(super) fn check_command(&self, store: &Store, reader: &Manager, key: u8) {
        let options = with(|options: &mut StoreOptions| options.read_only = true);
        if self
            .model
            .jobs
            .values()
            .any(|job| job.is_vague && job.finished < Finished::Yes)
        {
            // After an interrupted call the owner may know more than it has stored, so the command is compared with its successor.
            let copy = self.sim.with_disk(self.sim.fs.after_kill());
            let seen = self.jobs_in(copy.start_with(options).store());
            compare(&seen, &self.jobs_in(copy.start().store()));
            super::count("comparison of the command with the next owner");
        } else {
            let answered = self.jobs_in(store);
            compare(
                &self.jobs_in(self.sim.start_with(options).store()),
                &answered,
            );
            super::count("comparison of the command with the owner");
        }
        for topic in ["t", "h"] {
            Self::compare_lookups(store, reader, topic, key);
        }
    }

    /// The status and the listings.
    fn jobs_in(&self, store: &Store) -> Vec<String> {
        let mut lines = counts(store);
        let timers = self
            .model
            .timers
            .as_ref()
            .map(|_| (super::timers::TOPIC, None));
        for (topic, group) in [("q", Some("w")), ("q", Some("o"))]
            .into_iter()
            .chain(timers)
        {
            let jobs = listing(store, topic, group).unwrap();
            lines.extend(jobs.iter().map(|job| format!("{group:?} {job:?}")));
        }
        lines
    }

    fn compare_lookups(store: &Store, reader: &Manager, topic: &str, key: u8) {
        let mut logs = reader.logs();
        logs.retain(|log| &*log.partition().topic == topic);
        let index = key_reader(&logs, usize::MAX, false);
        let as_rec = |found: &klog::TableRecord| {
            let record = found.record();
            Rec::new(record.timestamp.0, record.key, record.value)
        };
        let all = KeyRange::default();
        let scanned = store.named(topic).scan(&all, 999, NOW).unwrap();
        let printed: Vec<_> = index.scan(&all, 999).unwrap().iter().map(as_rec).collect();
        assert_eq!(printed, recs(&scanned), "{topic}");
        let reversed = key_reader(&logs, usize::MAX, true).scan(&all, 999).unwrap();
        assert!(reversed.iter().rev().map(as_rec).eq(printed), "{topic}");
        let found = store.named(topic).get([key], NOW).unwrap();
        assert_eq!(
            index.get(&[key]).unwrap().as_ref().map(as_rec),
            found.as_ref().map(Rec::of)
        );
    }
}
