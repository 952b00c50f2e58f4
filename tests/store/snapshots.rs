//! The snapshots that `klog push` takes while the owner writes, or dies within a write.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use klog::store::{Subscription, Transaction};
use klog::unstable::admin::Snapshot;
use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{Access, ConfigSet, Manager, ManagerOptions, Store, TopicKind, TopicPartition};

use crate::setup::*;
use crate::support::random::Random;

/// Runs a function before each file operation, except those of that function.
struct Interleave {
    step: Mutex<Box<dyn FnMut() + Send>>,
    is_enabled: AtomicBool,
}

impl std::fmt::Debug for Interleave {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Interleave")
    }
}

impl FileWatch for Interleave {
    fn before(&self, _: FileOperation, _: &Path) -> klog::Result<()> {
        if self.is_enabled.load(SeqCst)
            && let Ok(mut step) = self.step.try_lock()
        {
            // It stands for another process, which holds none of this thread's locks.
            let step = &mut *step;
            std::thread::scope(|scope| scope.spawn(step).join().unwrap());
        }
        Ok(())
    }
}

fn interleaved(
    sim: &Sim,
    step: impl FnMut() + Send + 'static,
) -> (Arc<WatchedFs>, Arc<Interleave>) {
    let watch = Arc::new(Interleave {
        step: Mutex::new(Box::new(step)),
        is_enabled: false.into(),
    });
    (
        Arc::new(WatchedFs::new(Arc::new(sim.fs.clone()), watch.clone())),
        watch,
    )
}

/// The input sorts between the outputs, so that a reader refreshes a written log before it and another after it.
fn set_up(store: &Store) -> Subscription {
    for name in ["a", "z"] {
        store.topic(name, TopicKind::History).unwrap();
    }
    let worker = worker(
        &store.topic("in", TopicKind::Queue).unwrap(),
        &retries(3, 0),
    );
    process(store, &worker);
    worker
}

/// Sends a job, and finishes it together with a record in each output.
fn process(store: &Store, worker: &Subscription) {
    store.named("in").send("k", "job").unwrap();
    let job = worker.receive(NOW).unwrap();
    let finish = |tx: &mut Transaction| {
        tx.send(&store.named("a"), "k", "v")?;
        tx.send(&store.named("z"), "k", "v")?;
        tx.ack(job.token)
    };
    store.update(NOW, finish).unwrap();
}

/// Returns the number of transactions.
fn check(snapshot: &Snapshot) -> i64 {
    let log = |name| &snapshot.logs[&TopicPartition::new(name, 0)];
    let count = log("a").offsets.end;
    assert_eq!(log("z").offsets.end, count, "{snapshot:?}");
    assert!(log("in").offsets.end >= count, "{snapshot:?}");
    if snapshot.has_groups {
        assert_eq!(
            log("in").groups[0].first_unfinished(),
            count,
            "{snapshot:?}"
        );
    }
    count.0
}

#[test]
fn no_transaction_is_split_while_the_owner_writes_between_any_two_reads() {
    for seed in 0..4 {
        let sim = Sim::new();
        let owner = sim.start();
        let store = owner.store().clone();
        let worker = set_up(&store);
        let mut random = Random::new(seed);
        let (fs, watch) = interleaved(&sim, move || {
            if random.once_in(3 + 4 * seed as usize) {
                process(&store, &worker);
            }
        });
        let config = Arc::new(ConfigSet::broker().resolve().unwrap());
        let reader = Manager::open(ManagerOptions {
            fs: fs.clone(),
            access: Access::ReadOnly,
            recovery_threads: Some(0),
            ..ManagerOptions::new(vec![sim.dir.clone().into()], config)
        })
        .unwrap();
        watch.is_enabled.store(true, SeqCst);
        let mut counts = Vec::new();
        for _ in 0..6 {
            let snapshot = Snapshot::take(&reader, &*fs, Path::new(&sim.dir)).unwrap();
            counts.extend(
                snapshot
                    .filter(|snapshot| snapshot.has_groups)
                    .as_ref()
                    .map(check),
            );
        }
        assert!(counts.is_sorted() && counts.len() >= 5, "{counts:?}");
        assert!(counts[0] < counts[4], "{counts:?}");
    }
}

#[test]
fn no_transaction_is_split_wherever_the_owner_stops() {
    let sim = Sim::new();
    let reader = Arc::new(Mutex::new(None::<Manager>));
    let seen = Arc::new(Mutex::new(Vec::new()));
    let (disk, dir) = (sim.fs.clone(), sim.dir.clone());
    let (its_reader, its_seen) = (reader.clone(), seen.clone());
    let (fs, watch) = interleaved(&sim, move || {
        let reader = its_reader.lock().unwrap();
        let snapshot = Snapshot::take(reader.as_ref().unwrap(), &disk, Path::new(&dir));
        let snapshot = snapshot.unwrap().unwrap();
        its_seen
            .lock()
            .unwrap()
            .push((check(&snapshot), snapshot.has_groups));
    });
    let machine = klog::store::SimMachine::new(fs, sim.clock.clone(), &sim.dir);
    let owner = machine
        .start(&klog::store::StoreOptions::default())
        .unwrap();
    let worker = set_up(owner.store());
    *reader.lock().unwrap() = Some(sim.manager(Access::ReadOnly, &[]));
    watch.is_enabled.store(true, SeqCst);
    for _ in 0..3 {
        process(owner.store(), &worker);
    }
    watch.is_enabled.store(false, SeqCst);
    let seen = seen.lock().unwrap();
    // The offsets log sorts first, so it has a write before the others do.
    assert!(
        seen.contains(&(2, true)) && seen.contains(&(2, false)),
        "{seen:?}"
    );
}
