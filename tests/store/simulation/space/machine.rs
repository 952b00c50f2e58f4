//! The processes and the disk of a trial, and the two rules for a call: it may be refused, or it must succeed.

use std::path::Path;

use klog::store::{SimProcess, StoreOptions};
use klog::unstable::io::Volume;
use klog::{ErrorKind, Store};

use super::shape::{Bound, Neighbour};
use crate::setup::*;

/// How often a caller that waits repeats a call, once a second.
pub(super) const WAIT_SECONDS: usize = 4;
/// The size of a disk that is not the bound.
const LARGE_DISK_BYTES: u64 = 1 << 30;

pub(super) struct Machine {
    pub(super) sim: Sim,
    bound: Bound,
    bytes: u64,
    neighbour: Option<Neighbour>,
    /// The last one makes the calls. The first is the owner until it ends.
    processes: Vec<SimProcess>,
    /// The space that the neighbour has left to the store when it arrived. `None` while the store has the whole disk.
    left_by_neighbour: Option<u64>,
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.processes.iter().for_each(SimProcess::kill);
        if !std::thread::panicking() {
            self.sim.assert_no_lost_segment();
        }
    }
}

pub(super) fn lacks_space(error: &klog::Error) -> bool {
    matches!(error.kind(), ErrorKind::LogFull | ErrorKind::NoSpace)
}

impl Machine {
    pub(super) fn new(
        bound: Bound,
        bytes: u64,
        has_second_process: bool,
        neighbour: Option<Neighbour>,
    ) -> Self {
        let sim = Sim::new();
        let is_disk = matches!(bound, Bound::Disk | Bound::SharedDisk);
        sim.fs.set_volume(Volume {
            bytes: if is_disk { bytes } else { LARGE_DISK_BYTES },
            block_bytes: 4096,
        });
        // Under a limit, `after_call` checks that this capacity has refused no write.
        if is_disk || bound == Bound::Limit {
            sim.fs.set_capacity(bytes);
        }
        let mut machine = Self {
            sim,
            bound,
            bytes,
            neighbour,
            processes: Vec::new(),
            left_by_neighbour: None,
        };
        for _ in 0..=usize::from(has_second_process) {
            machine.processes.push(machine.start());
        }
        machine
    }

    fn start(&self) -> SimProcess {
        let mut options = match self.bound {
            Bound::Limit => limited(self.bytes),
            _ => StoreOptions::default(),
        };
        options.on_warning = Some(|_| ());
        self.must("open the store", || self.sim.machine.start(&options))
    }

    pub(super) fn store(&self) -> &Store {
        self.processes.last().unwrap().store()
    }

    /// Kills or closes the process that makes the calls, and starts another.
    pub(super) fn restart_caller(&mut self, is_kill: bool) {
        end(&self.processes.pop().unwrap(), is_kill);
        self.processes.push(self.start());
    }

    /// The same for the second process.
    pub(super) fn restart_other(&mut self, is_kill: bool) {
        end(&self.processes.remove(0), is_kill);
        self.processes.insert(0, self.start());
    }

    /// Advances the clock, and runs the background tasks.
    pub(super) fn pass(&self, ms: i64) {
        self.sim.clock.advance(ms);
        for process in &self.processes {
            process.recount_space(&self.sim.fs);
            process.tick();
        }
        self.after_call();
    }

    fn used_bytes(&self) -> u64 {
        self.sim.fs.bytes_used_below(Path::new("/"))
    }

    /// Lets the neighbour take all free space, unless it has arrived before.
    pub(super) fn admit_neighbour(&mut self) {
        if self.left_by_neighbour.is_none() {
            self.left_by_neighbour = Some(self.used_bytes());
            self.sim.fs.set_capacity(self.used_bytes());
        }
    }

    pub(super) fn remove_neighbour(&mut self) {
        if self.left_by_neighbour.take().is_some() {
            self.sim.fs.set_capacity(self.bytes);
        }
    }

    /// The space that the store had when the neighbour arrived, if the neighbour keeps taking what is freed.
    pub(super) fn contested_bytes(&self) -> Option<u64> {
        let keeps_filling = self.neighbour?.keeps_filling;
        self.left_by_neighbour.filter(|_| keeps_filling)
    }

    /// The files never exceed the store's limit, nor do they during a call, with the removed ones that are still open.
    fn after_call(&self) {
        if self.bound == Bound::Limit {
            let bytes = self.sim.fs.disk_usage(Path::new("/"), 1);
            assert!(
                bytes <= self.bytes,
                "the files exceed the limit: {bytes} bytes"
            );
            assert_eq!(
                self.sim.fs.refused_writes(),
                0,
                "a write was beyond the limit"
            );
        } else if self.contested_bytes().is_some() {
            self.sim.fs.set_capacity(self.used_bytes());
        }
    }

    /// Makes a call that adds data, and returns whether the store has accepted it. Only a lack of space may fail it.
    pub(super) fn may_refuse<T>(&self, what: &str, call: impl FnOnce() -> klog::Result<T>) -> bool {
        let outcome = call();
        self.after_call();
        outcome
            .inspect_err(|e| assert!(lacks_space(e), "{what}: {e:?}"))
            .is_ok()
    }

    /// Must follow the refusal of an ordinary send.
    pub(super) fn assert_status_names_refusal(&self) {
        use klog::unstable::{is_near_own_limit, is_nearly_full};

        let status = self.store().status(NOW).unwrap();
        assert!(
            is_nearly_full(&status) || status.topics.iter().any(is_near_own_limit),
            "{status:?}"
        );
    }

    /// Makes a call that must never fail for lack of space.
    pub(super) fn must<T>(&self, what: &str, mut call: impl FnMut() -> klog::Result<T>) -> T {
        let mut refusal = None;
        self.wait_for(what, || match call() {
            Ok(value) => Ok(value),
            Err(e) if lacks_space(&e) => Err(refusal.insert(format!("{e:?}")).clone()),
            Err(e) => panic!("{what}: {e:?}; the refusal before that: {refusal:?}"),
        })
    }

    /// Repeats an attempt as a caller that waits would, and fails the seed with its last error.
    pub(super) fn wait_for<T>(
        &self,
        what: &str,
        mut attempt: impl FnMut() -> Result<T, String>,
    ) -> T {
        let mut outcome = attempt();
        for _ in 0..WAIT_SECONDS {
            if outcome.is_err() {
                self.pass(1000);
                outcome = attempt();
            }
        }
        // Exception: another program can take space that the store had set aside. The call must continue once that is returned.
        if let Some(bytes) = self.contested_bytes() {
            for _ in 0..WAIT_SECONDS {
                if outcome.is_err() {
                    self.sim.fs.set_capacity(bytes.max(self.used_bytes()));
                    self.sim.clock.advance(1000);
                    self.processes.iter().for_each(SimProcess::tick);
                    outcome = attempt();
                }
            }
        }
        self.after_call();
        outcome.unwrap_or_else(|why| panic!("cannot {what}: {why}"))
    }
}

fn end(process: &SimProcess, is_kill: bool) {
    if is_kill {
        process.kill();
    } else {
        process.store().close().unwrap();
    }
}
