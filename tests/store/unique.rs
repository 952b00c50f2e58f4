//! A unique send is dropped exactly if a job of its key is still to start, and a job of that key starts after it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Barrier, Mutex};
use std::time::Duration;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{
    Delivery, JobFilter, Message, Nack, Setting, SimProcess, StoreOptions, SubscribeOptions,
    Subscription, Topic, When,
};
use klog::unstable::admin;
use klog::{ErrorKind, Offset, Store};

use crate::key_index::index_files;
use crate::setup::*;
use crate::support::random::Random;

const ATTEMPTS: u32 = 3;
const DELAY_MS: u64 = 1000;

fn unique(queue: &Topic, key: &str) -> bool {
    queue.send_unique(Message::new(key, key), NOW).unwrap()
}

fn queue_with(store: &Store, groups: &[&str]) -> Topic {
    declare(store, "q", Queue, |options| {
        options.groups = groups.iter().map(ToString::to_string).collect();
    })
    .unwrap()
}

fn deferring() -> StoreOptions {
    with(|options: &mut StoreOptions| options.defer_sync = true)
}

fn key_of(record: &Delivery) -> String {
    String::from_utf8(record.key.clone().unwrap()).unwrap()
}

#[test]
fn only_a_waiting_or_delayed_job_absorbs_a_send() {
    both(|store, _| {
        let queue = store.topic("q", Queue).unwrap();
        assert!(unique(&queue, "a") && !unique(&queue, "a") && unique(&queue, "b"));
        let jobs = worker(&queue, &retries(ATTEMPTS, 600_000));
        let [a, b] = [(); 2].map(|()| jobs.receive(NOW).unwrap());
        store.nack(a.token, Nack::Retry("no".into()), NOW).unwrap();
        assert!(!unique(&queue, "a"));
        // The running job may have read older data.
        assert!(unique(&queue, "b") && !unique(&queue, "b"));
        store.ack(b.token, NOW).unwrap();
        let b = jobs.receive(NOW).unwrap();
        store.nack(b.token, Nack::Reject("no".into()), NOW).unwrap();
        assert!(unique(&queue, "b"));
        store.ack(jobs.receive(NOW).unwrap().token, NOW).unwrap();
        queue.send("b", "plain").unwrap();
        assert!(!unique(&queue, "b"));
        assert_eq!(group_status(store).waiting, 1);
    });
}

#[test]
fn a_send_needs_a_queue_and_a_key_and_no_job_absorbs_it_under_max_age() {
    both(|store, _| {
        let (record, soon) = (Message::new("a", ""), When::After(Duration::ZERO));
        for kind in [Ring, History, Table] {
            let limited = |options: &mut klog::store::TopicOptions| {
                options.max_bytes = Setting::Limit(1 << 20);
            };
            let topic = declare(store, &kind.to_string(), kind, limited).unwrap();
            let sent = topic.send_unique(record.clone(), NOW);
            fails(sent, ErrorKind::InvalidArgument, "only a queue");
            let set = topic.send_later_unique(record.clone(), soon.clone(), None, NOW);
            fails(set, ErrorKind::InvalidArgument, "only a queue");
        }
        let queue = declare(store, "q", Queue, |options| {
            options.max_age_ms = Setting::Limit(600_000);
        })
        .unwrap();
        let sent = queue.send_unique(Message::default(), NOW);
        fails(sent, ErrorKind::InvalidArgument, "no key");
        assert!(unique(&queue, "a") && unique(&queue, "a"));
    });
}

#[test]
fn a_transaction_drops_only_its_absorbed_records() {
    both(|store, _| {
        let queue = queue_with(store, &["w"]);
        let table = store.topic("t", Table).unwrap();
        assert!(unique(&queue, "a"));
        let positions = store.update_with_positions(NOW, |tx| {
            tx.send_unique(&queue, Message::new("a", "x"))?;
            tx.send(&table, "a", "1")?;
            tx.send_unique(&queue, Message::new("b", "b"))?;
            tx.send(&queue, "c", "c")?;
            tx.send_unique(&queue, Message::new("b", "x"))?;
            tx.send_unique(&queue, Message::new("c", "x"))
        });
        let offsets: Vec<_> = positions.unwrap().iter().map(|at| at.offset.0).collect();
        assert_eq!(offsets, [-1, 0, 1, 2, -1, -1]);
        assert_eq!(texts(&read(&queue)), "a b c");
        // A handler's own job is running, and absorbs nothing.
        let jobs = worker(&queue, &retries(ATTEMPTS, 0));
        let own = jobs.receive(NOW).unwrap();
        let finish = store.update(NOW, |tx| {
            tx.send_unique(&queue, Message::new("a", "again"))?;
            tx.send_unique(&queue, Message::new("b", "x"))?;
            tx.ack(own.token)
        });
        finish.unwrap();
        assert_eq!(texts(&drain(&jobs)), "b c again");
    });
}

#[test]
fn of_concurrent_sends_of_a_key_one_is_stored() {
    both(|store, _| {
        let (queue, start) = (queue_with(store, &["w"]), Barrier::new(4));
        let stored = AtomicUsize::new(0);
        let send = || {
            for key in 0..20 {
                start.wait();
                stored.fetch_add(unique(&queue, &key.to_string()).into(), SeqCst);
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(send)));
        assert_eq!((stored.into_inner(), read(&queue).len()), (20, 20));
    });
}

/// A consumer asks for jobs while two transactions of one key wait for their sync.
#[test]
fn only_the_absorbing_job_waits_for_the_transaction_and_not_for_later_ones() {
    for is_ordered in [false, true] {
        let sim = Sim::new();
        let process = sim.start();
        let store = process.store();
        let (queue, table) = (queue_with(store, &["w"]), store.topic("t", Table).unwrap());
        assert!(unique(&queue, "before") && unique(&queue, "a"));
        let jobs = if is_ordered {
            queue.subscribe("w").unwrap()
        } else {
            worker(&queue, &retries(ATTEMPTS, 0))
        };
        let write = || {
            let update = store.update(NOW, |tx| {
                tx.send(&table, "a", "new")?;
                tx.send_unique(&queue, Message::new("a", "later"))
            });
            update.unwrap();
        };
        let consume = || assert_eq!(texts(&drain(&jobs)), "before");
        sim.gate.hold([write; 2], consume);
        assert_eq!(texts(&read(&queue)), "before a");
        // The consumer has waited for the job, so no further transaction may hold it back.
        write();
        assert_eq!(text(&jobs.receive(NOW).unwrap()), "a");
        assert_eq!(texts(&read(&queue)), "before a later");
    }
}

#[test]
fn a_member_far_before_the_absorbing_job_does_not_wait_for_it() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let (queue, table) = (queue_with(store, &["w"]), store.topic("t", Table).unwrap());
    queue
        .send_all(vec![Message::new("b", ""); 1000], NOW)
        .unwrap();
    assert!(unique(&queue, "a"));
    let member = queue.subscribe("w").unwrap();
    let write = || {
        let positions = store.update_with_positions(NOW, |tx| {
            tx.send(&table, "a", "")?;
            tx.send_unique(&queue, Message::new("a", ""))
        });
        assert_eq!(positions.unwrap()[1].offset, Offset::NONE);
    };
    sim.gate
        .hold([write], || drop(member.receive(NOW).unwrap()));
    write();
}

#[test]
fn a_group_without_members_is_read_again_after_each_change() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = queue_with(process.store(), &["w"]);
    assert!(unique(&queue, "a") && !unique(&queue, "a"));
    let jobs = worker(&queue, &retries(ATTEMPTS, 0));
    queue.send("b", "b").unwrap();
    let finished = jobs.receive_many(2, NOW).unwrap().pop().unwrap();
    process.store().ack(finished.token, NOW).unwrap();
    drop(jobs);
    assert!(!unique(&queue, "a") && unique(&queue, "b") && !unique(&queue, "b"));
    let filter = with(|filter: &mut JobFilter| {
        (filter.group, filter.key) = (Some("w".into()), Some("b".into()));
    });
    assert_eq!(queue.discard_jobs(&filter, NOW).unwrap(), 1);
    assert!(unique(&queue, "b"));
}

#[test]
fn handlers_see_the_last_write_of_each_key() {
    for options in [retries(ATTEMPTS, 0), SubscribeOptions::default()] {
        check_handlers_see_the_last_write(&options);
    }
}

fn check_handlers_see_the_last_write(options: &SubscribeOptions) {
    const KEYS: usize = 3;
    both(|store, _| {
        let (queue, table) = (queue_with(store, &["w"]), store.topic("t", Table).unwrap());
        let jobs = worker(&queue, options);
        let threads = if options.work.is_some() { 2 } else { 1 };
        let (seen, is_done) = (Mutex::new(BTreeMap::new()), AtomicBool::new(false));
        let work = || {
            while !is_done.load(SeqCst) {
                if let Ok(job) = jobs.receive(&brief()) {
                    let found = table.get(key_of(&job), NOW).unwrap().unwrap();
                    seen.lock().unwrap().insert(key_of(&job), found.offset);
                    store.ack(job.token, NOW).unwrap();
                }
            }
        };
        let write = |key: &str| {
            for round in 0..30 {
                let mut last = Offset::NONE;
                for _ in 0..=round % 3 {
                    let positions = store.update_with_positions(NOW, |tx| {
                        tx.send(&table, key, "")?;
                        tx.send_unique(&queue, Message::new(key, ""))
                    });
                    last = positions.unwrap()[0].offset;
                }
                eventually(|| seen.lock().unwrap().get(key) == Some(&last));
            }
        };
        std::thread::scope(|scope| {
            (0..threads).for_each(|_| _ = scope.spawn(work));
            let writers: Vec<_> = (0..KEYS)
                .map(|key| scope.spawn(move || write(&key.to_string())))
                .collect();
            let outcomes: Vec<_> = writers
                .into_iter()
                .map(std::thread::ScopedJoinHandle::join)
                .collect();
            is_done.store(true, SeqCst);
            assert!(outcomes.iter().all(Result::is_ok));
        });
    });
}

#[test]
fn only_a_job_that_is_as_durable_absorbs_a_send() {
    let sim = Sim::new();
    let (synced, deferred) = (sim.start(), sim.start_with(deferring()));
    let (queue, hasty) = (
        queue_with(synced.store(), &["w"]),
        queue_with(deferred.store(), &["w"]),
    );
    assert!(unique(&hasty, "a") && !unique(&hasty, "a"));
    assert!(unique(&queue, "a") && !unique(&queue, "a"));
}

#[test]
fn a_handle_learns_that_the_job_which_absorbed_its_deferred_send_is_lost() {
    let sim = Sim::new();
    let owner = sim.start();
    let [first, second] = [(); 2].map(|()| sim.start_with(deferring()));
    assert!(unique(&queue_with(first.store(), &["w"]), "a"));
    assert!(!unique(&second.store().named("q"), "a"));
    let fault = klog::unstable::io::sim::Fault::once(
        klog::unstable::io::sim::OpKind::Sync,
        ".log",
        libc::EIO,
    );
    sim.fs.inject(fault);
    owner.tick();
    assert_eq!(read(&second.store().named("q")), []);
    fails(second.store().close(), ErrorKind::KafkaStorage, "lost");
}

#[test]
fn an_ordered_member_may_have_any_record_until_it_fetches_from_the_new_owner() {
    let sim = Sim::new();
    let (owner, consumer) = (sim.start(), sim.start());
    let queue = queue_with(consumer.store(), &["o"]);
    let member = queue.subscribe("o").unwrap();
    assert!(unique(&queue, "a"));
    assert_eq!(texts(&drain(&member)), "a");
    assert!(unique(&queue, "a") && !unique(&queue, "a"));
    owner.kill();
    assert!(unique(&queue, "a"));
    assert_eq!(texts(&drain(&member)), "a a");
    assert!(unique(&queue, "a") && !unique(&queue, "a"));
}

#[test]
fn a_record_that_compaction_or_an_operator_has_removed_absorbs_nothing() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = queue_with(process.store(), &["w"]);
    drop(worker(&queue, &retries(ATTEMPTS, 0)));
    assert!(unique(&queue, "a") && unique(&queue, "b"));
    let filter = with(|filter: &mut JobFilter| {
        (filter.group, filter.key) = (Some("w".into()), Some("b".into()));
    });
    assert_eq!(queue.discard_jobs(&filter, NOW).unwrap(), 1);
    assert!(unique(&queue, "b") && !unique(&queue, "a"));
    admin::delete_records(&queue, queue.end_offsets(NOW).unwrap()).unwrap();
    assert!(unique(&queue, "a"));
}

#[test]
fn a_full_store_takes_an_absorbed_send() {
    let sim = Sim::new();
    let process = sim.start_with(limited(2 << 20));
    let queue = queue_with(process.store(), &["w"]);
    let send = |key: usize| queue.send_unique(Message::new(key.to_string(), vec![0; 20_000]), NOW);
    let count = (0..1000).find(|key| send(*key).is_err()).unwrap();
    assert_eq!(send(count).unwrap_err().kind(), ErrorKind::LogFull);
    assert!((0..count).all(|key| !send(key).unwrap()));
}

#[test]
fn only_a_queue_with_unique_sends_has_an_index() {
    for is_unique in [false, true] {
        let mut sim = Sim::new();
        sim.machine.set_index_tail_bytes(1000);
        let process = sim.start();
        let queue = queue_with(process.store(), &["w"]);
        (0..100).for_each(|key| _ = queue.send(key.to_string(), "").unwrap());
        assert!(!(is_unique && unique(&queue, "7")));
        process.tick();
        process.store().close().unwrap();
        assert_eq!(index_files(&sim).is_empty(), !is_unique);
    }
}

#[test]
fn a_unique_schedule_does_not_pile_up() {
    let sim = Sim::new();
    let mut process = sim.start();
    let every = When::Every(Duration::from_secs(1));
    let mut record = Message::new("a", "a");
    record.headers.push(("own".into(), None));
    let pass = |process: &SimProcess| {
        for _ in 0..3 {
            sim.clock.advance(1000);
            process.tick();
        }
        read(&process.store().named("q")).len()
    };
    let queue = queue_with(process.store(), &["w"]);
    for id in ["one", "two"] {
        let set = queue.send_later_unique(record.clone(), every.clone(), Some(id), NOW);
        assert!(!set.unwrap());
    }
    assert_eq!(pass(&process), 1);
    process.kill();
    process = sim.start();
    assert_eq!(pass(&process), 1);
    let queue = process.store().named("q");
    let jobs = worker(&queue, &retries(ATTEMPTS, 0));
    assert_eq!(jobs.receive(NOW).unwrap().headers, record.headers);
    assert_eq!(pass(&process), 2);
    // An absorbed single send ends all the same.
    let once = When::After(Duration::from_secs(1));
    let set = queue.send_later_unique(record.clone(), once, Some("once"), NOW);
    assert!(!set.unwrap());
    assert_eq!(pass(&process), 2);
    assert!(!queue.cancel_send("once", NOW).unwrap());
    assert!(queue.send_later(record, every, Some("one"), NOW).unwrap());
    assert_eq!(pass(&process), 5);
}

/// Where a job is in one group.
#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    ToStart,
    Running,
    Ended,
}

/// A group of workers, and the state of each key's latest job in it.
struct ModelGroup {
    jobs: Subscription,
    held: Vec<Delivery>,
    states: BTreeMap<String, State>,
}

impl ModelGroup {
    fn step(&mut self, store: &Store, random: &mut Random, latest: &BTreeMap<String, String>) {
        let (job, state) = if self.held.is_empty() || random.once_in(3) {
            let Ok(job) = self.jobs.receive(NOW) else {
                return;
            };
            self.held.push(job.clone());
            (job, State::Running)
        } else {
            let job = self.held.swap_remove(random.below(self.held.len()));
            let (nack, state) = match random.below(5) {
                0 => (Some(Nack::Reject("no".into())), State::Ended),
                1 => (Some(Nack::Postpone(Duration::from_secs(1))), State::ToStart),
                2 | 3 if job.attempt < ATTEMPTS => (Some(Nack::Retry("no".into())), State::ToStart),
                2 | 3 => (Some(Nack::Retry("no".into())), State::Ended),
                _ => (None, State::Ended),
            };
            match nack {
                Some(nack) => store.nack(job.token, nack, NOW).unwrap(),
                None => store.ack(job.token, NOW).unwrap(),
            }
            (job, state)
        };
        if latest[&key_of(&job)] == text(&job) {
            self.states.insert(key_of(&job), state);
        }
    }
}

/// Finishes all jobs of a group. Returns whether one had the key.
fn starts_job(sim: &Sim, store: &Store, group: &str, key: &str) -> bool {
    let (queue, options) = (store.named("q"), retries(ATTEMPTS, DELAY_MS));
    let jobs = queue.subscribe_with(Some(group), &options, NOW).unwrap();
    for _ in 0..20 {
        sim.clock.advance(1000);
        while let Ok(job) = jobs.receive(NOW) {
            if key_of(&job) == key {
                return true;
            }
            store.ack(job.token, NOW).unwrap();
        }
    }
    false
}

#[test]
fn a_send_is_dropped_exactly_if_its_job_is_to_start_in_all_groups_and_that_outlasts_a_power_cut() {
    const GROUPS: [&str; 2] = ["one", "two"];
    let mut outcomes = [0, 0];
    for seed in 0..12 {
        let (mut random, sim) = (Random::new(seed), Sim::new());
        let mut owner = sim.start();
        let process = sim.start();
        let store = process.store();
        let partitions = *random.pick(&[1, 3]);
        let queue = declare(store, "q", Queue, |options| {
            options.partitions = Some(partitions);
        });
        let (queue, options) = (queue.unwrap(), retries(ATTEMPTS, DELAY_MS));
        let names = &GROUPS[..=random.below(2)];
        let join = |name: &&str| ModelGroup {
            jobs: queue.subscribe_with(Some(name), &options, NOW).unwrap(),
            held: Vec::new(),
            states: BTreeMap::new(),
        };
        let mut groups: Vec<_> = names.iter().map(join).collect();
        let mut latest = BTreeMap::new();
        for step in 0..300 {
            match random.below(40) {
                0 => {
                    owner.kill();
                    owner = sim.start();
                }
                1..5 => sim.clock.advance(1000),
                5..32 => groups[random.below(names.len())].step(store, &mut random, &latest),
                _ => {
                    let (key, value) = (random.below(3).to_string(), step.to_string());
                    let is_stored = queue.send_unique(Message::new(&*key, &*value), NOW);
                    let is_stored = is_stored.unwrap();
                    let is_to_start =
                        |group: &ModelGroup| group.states.get(&key) == Some(&State::ToStart);
                    let context = format!("seed {seed}, step {step}");
                    assert_eq!(!is_stored, groups.iter().all(is_to_start), "{context}");
                    outcomes[usize::from(is_stored)] += 1;
                    if is_stored {
                        for group in &mut groups {
                            group.states.insert(key.clone(), State::ToStart);
                        }
                        latest.insert(key, value);
                    } else if random.once_in(4) {
                        let restarted = sim.with_disk(sim.fs.after_power_cut(random.u64()));
                        let next = restarted.start();
                        let starts = |name: &&str| starts_job(&restarted, next.store(), name, &key);
                        assert!(names.iter().all(starts), "{context}");
                    }
                }
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count > 100), "{outcomes:?}");
}

#[test]
fn a_job_that_an_unlisted_group_has_finished_absorbs_nothing() {
    for listed in [&[][..], &["w"]] {
        let sim = Sim::new();
        let process = sim.start();
        let queue = queue_with(process.store(), listed);
        assert!(unique(&queue, "a") && unique(&queue, "b"));
        process.store().close().unwrap();
        let manager = sim.manager(klog::Access::Own, &[]);
        let log = manager.log(&klog::TopicPartition::new("q", 0)).unwrap();
        manager
            .commit_offset(
                &log,
                "script",
                klog::Offset(1),
                klog::WriteDurability::Synced,
            )
            .unwrap();
        manager.close().unwrap();
        let process = sim.start();
        let queue = process.store().named("q");
        assert!(unique(&queue, "a") && !unique(&queue, "a") && !unique(&queue, "b"));
    }
}
