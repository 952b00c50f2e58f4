//! Waits for keys, which stay open while the other steps run. A wait whose record exists must have been woken, and must return it.

use klog::Offset;

use super::model::{Model, Name, Rec};
use super::world::{PROCESSES, World};
use super::{Run, STEPS, Seeds, count};
use crate::setup::*;

/// A process cancels its oldest wait when it has more.
const WAITS_MAX: usize = 3;
const SEEDS: u64 = 15;

#[derive(Clone, Debug)]
pub(super) struct KeyWait {
    id: u64,
    topic: Name,
    key: u8,
    after: Option<Offset>,
}

impl Model {
    /// The latest record of a key, which may be a tombstone.
    fn latest(&self, topic: Name, key: u8) -> Option<(Offset, Rec)> {
        let partitions = self.partitions.iter().filter(|(name, _)| name.0 == topic);
        let records = partitions.flat_map(|(_, partition)| (0..).zip(&partition.records));
        let (offset, record) = records.filter(|(_, one)| one.key == Some(key)).last()?;
        Some((Offset(offset), record.clone()))
    }

    fn result_of(&self, wait: &KeyWait) -> Option<(Offset, Rec)> {
        let latest = self.latest(wait.topic, wait.key);
        latest.filter(|(offset, record)| record.bytes.is_some() && Some(*offset) > wait.after)
    }
}

impl Run {
    /// Starts a wait without a fault, and without taking the place of a step. So most writes meet some.
    pub(super) fn add_wait(&mut self) {
        let at = self.waits.below(2 * PROCESSES);
        let process = self.world.processes.get(at).and_then(Option::as_ref);
        if process.is_some_and(|process| process.sim.is_linked()) {
            let wait = self.draw_wait();
            self.world.start_wait(at, &wait).unwrap();
        }
    }

    pub(super) fn draw_wait(&mut self) -> KeyWait {
        let topic = *self.waits.pick(&["t", "h"]);
        let key = self.waits.below(self.world.shape.keys) as u8;
        let latest = self.world.model.latest(topic, key);
        KeyWait {
            id: self.waits.u64(),
            topic,
            key,
            after: latest
                .filter(|_| !self.waits.once_in(4))
                .map(|(offset, _)| offset),
        }
    }
}

impl World {
    /// Makes one attempt. Returns whether the wait stays open, or an error that only a fault explains.
    fn attempt_wait(&mut self, at: usize, wait: &KeyWait) -> klog::Result<bool> {
        let process = &self.process(at).sim;
        let found = process.try_wait_for_key(wait.id, wait.topic, &[wait.key], wait.after)?;
        let found = found.map(|record| (record.offset, Rec::of(&record)));
        assert_eq!(found, self.model.result_of(wait), "{wait:?}");
        Ok(found.is_none())
    }

    pub(super) fn start_wait(&mut self, at: usize, wait: &KeyWait) -> klog::Result<()> {
        if self.attempt_wait(at, wait)? {
            let owner = self.owner();
            let process = self.process(at);
            process.waits.push((wait.clone(), owner));
            if process.waits.len() > WAITS_MAX {
                process.sim.end_wait(process.waits.remove(0).0.id);
                count("cancelled wait");
            }
        }
        Ok(())
    }

    /// Repeats the waits that were woken, and checks that no other has a record. A process without a link is left alone, so that
    /// the next step can still meet the takeover.
    pub(super) fn check_waits(&mut self) {
        for at in 0..PROCESSES {
            let process = self.processes[at].as_mut();
            let Some(process) = process.filter(|process| process.sim.is_linked()) else {
                continue;
            };
            for (wait, first_owner) in std::mem::take(&mut process.waits) {
                if !self.process(at).sim.is_woken(wait.id) {
                    assert_eq!(self.model.result_of(&wait), None, "{wait:?} sleeps");
                } else if !self.attempt_wait(at, &wait).unwrap() {
                    if self.model.result_of(&wait).is_some() {
                        count("wait that a record has ended");
                    }
                    continue;
                } else if self.owner() != first_owner {
                    count("wait through a takeover");
                }
                self.process(at).waits.push((wait, first_owner));
            }
        }
    }

    /// Cancels all waits. The owner must then have none.
    pub(super) fn end_waits(&mut self) {
        while self.sim.machine.delayed() > 0 {
            self.model.blur();
            self.sim.machine.deliver(0);
            self.find_letters();
        }
        for process in self.processes.iter_mut().flatten() {
            for (wait, _) in process.waits.drain(..) {
                process.sim.end_wait(wait.id);
            }
        }
        self.tick();
        assert_eq!(key_waits(&self.store(0)), 0);
    }
}

#[test]
fn a_wait_for_a_key_meets_every_fault() {
    let run_seed = |seed| {
        let mut run = Run::new(seed, |_| ());
        run.calls_wait = true;
        (0..STEPS).for_each(|_| run.step());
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
    ];
    let meetings = faults.map(|fault| format!("{fault} in wait"));
    Seeds::cover(SEEDS, meetings, run_seed);
}
