//! The steps that cut the power where the store saves syncs: while workers share one, and after a recovery that skipped some.

use klog::ErrorKind;
use klog::store::Token;
use klog::unstable::io::sim::OpKind;
use klog::{SimFs, Store};

use super::Run;
use super::calls::message;
use super::model::{Ack, Rec, Write};
use super::world::PROCESSES;
use crate::setup::*;

const WORKERS: usize = 6;
/// Longer than the interval between two checkpoints of the recovery points.
const CHECKPOINT_MS: i64 = 61_000;

/// A worker's transaction.
struct Transfer {
    store: Store,
    write: Write,
    token: Token,
}

impl Transfer {
    /// Returns how many changes the disk had seen when the transaction returned, or `None` if it was refused.
    fn run(&self, disk: &SimFs) -> Option<u64> {
        let outcome = self.store.update(NOW, |tx| {
            let key = self.write.records[0].1.key.unwrap();
            tx.get(&self.store.named("t"), [key], NOW)?;
            for (topic, record) in &self.write.records {
                tx.send_all(&self.store.named(topic), vec![message(record)])?;
            }
            tx.ack(self.token)
        });
        match outcome {
            Ok(()) => Some(disk.counts().changes),
            Err(e) if e.kind() == ErrorKind::LogFull => None,
            Err(e) => panic!("{e:?}"),
        }
    }
}

impl Run {
    /// A transaction for each of some jobs that the processes hold. Their keys differ.
    fn draw_transfers(&mut self, at: usize) -> Vec<Transfer> {
        self.send_jobs(at, WORKERS, None, 1);
        let mut transfers = Vec::new();
        for process in 0..PROCESSES {
            self.complete(&super::Call::Take(WORKERS / PROCESSES), process);
        }
        for process in 0..PROCESSES {
            let store = self.world.store(process);
            let unanswered = &mut self.world.process(process).unanswered;
            let jobs = unanswered.extract_if(.., |(ack, _)| matches!(ack, Ack::Job(_)));
            for (ack, job) in jobs.take(WORKERS / PROCESSES) {
                let key = Some(transfers.len() as u8);
                let records = ["t", "h"].map(|topic| {
                    self.next_id += 1;
                    let id = self.next_id;
                    let bytes = Some(self.random.below(100));
                    (topic, Rec { id, key, bytes })
                });
                transfers.push(Transfer {
                    store: store.clone(),
                    write: Write {
                        records: records.into(),
                        ack: Some(ack),
                        is_unique: false,
                    },
                    token: job.token,
                });
            }
        }
        transfers
    }

    /// Workers commit while the first one's sync lasts, so the others share the next. The power usually fails in between.
    pub(super) fn share_sync(&mut self, at: usize) {
        let transfers = self.draw_transfers(at);
        let disk = self.world.sim.fs.clone();
        let before = disk.counts();
        self.world.model.end_batches();
        disk.record_moments();
        let calls = transfers.iter().map(|transfer| || transfer.run(&disk));
        let returned = self.world.sim.gate.hold(calls, || ());
        let moments = disk.take_moments();
        let syncs = disk.counts().syncs - before.syncs;
        let stored = returned.iter().flatten().count();
        let writes = transfers.iter().map(|transfer| transfer.write.clone());
        self.world.model.pending = writes.collect();
        let mut moment = moments.len() - 1;
        if stored == transfers.len() && self.random.once_in(4) {
            self.world.audit(false);
        } else {
            if (syncs as usize) < stored {
                self.note("power cut in a shared sync", at);
            }
            moment = self.random.below(moments.len());
            let mut model = self.world.model.clone();
            model.cut_power();
            self.world = self.after_power_cut(&moments[moment], model);
        }
        for (transfer, changes) in transfers.iter().zip(returned) {
            let record = &transfer.write.records[1].1;
            let mut partitions = self.world.model.partitions.values();
            let is_stored = partitions.any(|partition| partition.records.contains(record));
            match changes {
                Some(changes) if changes - before.changes > moment as u64 => {}
                _ => assert_eq!(is_stored, changes.is_some(), "{:?}", transfer.write),
            }
        }
    }

    fn make_some_calls(&mut self) {
        for _ in 0..self.random.below(6) {
            let at = self.random.below(PROCESSES);
            let call = self.draw(at);
            self.complete(&call, at);
        }
    }

    /// All processes are killed when some logs have changed since their last checkpoint. The power fails soon after the restart.
    pub(super) fn cut_power_after_kill(&mut self, at: usize) {
        if self.random.once_in(2) {
            (0..PROCESSES).for_each(|process| self.world.end_process(process, true));
        } else {
            self.world.sim.clock.advance(CHECKPOINT_MS);
        }
        self.world.tick();
        self.make_some_calls();
        self.world.kill_all();
        self.world.sim.fs.start_trace();
        self.world.store(at).status(NOW).unwrap();
        let trace = self.world.sim.fs.trace();
        let is_synced = |dir: &str| {
            let mut syncs = trace.iter().filter(|op| op.kind == OpKind::Sync);
            syncs.any(|op| op.path.to_string_lossy().contains(dir))
        };
        let mut partitions = self.world.model.partitions.iter();
        if partitions.any(|((topic, number), partition)| {
            !partition.records.is_empty() && !is_synced(&format!("/{topic}-{number}/"))
        }) {
            self.note("power cut after a recovery that skipped syncs", at);
        }
        self.make_some_calls();
        self.world = self.cut_power_now();
    }
}
