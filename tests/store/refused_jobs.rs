//! A job that cannot store its output backs off, says so, and continues once there is space.

use klog::TopicKind::{self, History, Queue, Ring, Table};
use klog::store::{Message, Nack, Retries, Setting, SimProcess, Subscription, Topic};
use klog::unstable::admin;
use klog::{Patience, Store};

use crate::setup::*;

const JOBS: usize = 50;
const OUTPUT_BYTES: usize = 20_000;
const STEP_MS: i64 = 250;

fn store_one(topic: &Topic, key: &str, patience: &Patience<'_>) -> klog::Result<()> {
    let record = Message::new(key, vec![b'-'; OUTPUT_BYTES]);
    topic.send_all(vec![record], patience).map(drop)
}

/// Returns how many keys fit.
fn fill(topic: &Topic) -> usize {
    let patience = Patience::NONE.in_handler(true);
    let fits = |key: &usize| store_one(topic, &key.to_string(), &patience).is_ok();
    (0..10_000).take_while(fits).count()
}

fn set_own_limit(store: &Store, kind: TopicKind, bytes: u64) -> Topic {
    let limit = Setting::Limit(bytes);
    declare(store, "out", kind, |options| options.max_bytes = limit).unwrap()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Send,
    Transaction,
    /// The owner cannot tell whose write it has refused.
    Unmarked,
}

struct Application {
    member: Subscription,
    process: SimProcess,
    sim: Sim,
    way: Way,
}

impl Application {
    fn start(dir: &str, way: Way) -> Self {
        let sim = Sim::at(dir);
        let mut options = limited(8 << 20);
        options.on_warning = recording().on_warning;
        let process = sim.start_with(options);
        let queue = process.store().topic("q", Queue).unwrap();
        let jobs = vec![Message::unkeyed("job"); JOBS];
        queue.send_all(jobs, NOW).unwrap();
        let mut options = retries(1, 0);
        options.work.as_mut().unwrap().delays = Retries::default().delays;
        Self {
            member: worker(&queue, &options),
            process,
            sim,
            way,
        }
    }

    /// Returns how many handlers have run.
    fn work_for(&self, ms: i64) -> usize {
        let (store, mut runs) = (self.process.store(), 0);
        let out = store.named("out");
        for _ in 0..ms / STEP_MS {
            for job in drain(&self.member) {
                assert_eq!(job.attempt, 1);
                runs += 1;
                let key = format!("result-{}", job.offset);
                let stored = match self.way {
                    Way::Send => store_one(&out, &key, &Patience::NONE.for_job(job.token)),
                    Way::Unmarked => store_one(&out, &key, NOW),
                    Way::Transaction => store.update(NOW, |tx| {
                        tx.send_all(&out, vec![Message::new(&*key, vec![0; OUTPUT_BYTES])])?;
                        tx.ack(job.token)
                    }),
                };
                match stored {
                    Ok(()) => store.ack(job.token, NOW).unwrap(),
                    Err(e) => store
                        .nack(job.token, Nack::AwaitSpace(e.to_string()), NOW)
                        .unwrap(),
                }
            }
            self.sim.clock.advance(STEP_MS);
        }
        runs
    }

    fn status(&self) -> klog::store::GroupStatus {
        group_status(self.process.store())
    }

    fn assert_backs_off(&self, what: &str) {
        let runs = self.work_for(60_000);
        // The default delays start runs after 0, 1 and 11 seconds. An unknown write is tried every 4 seconds in the end.
        let most = if self.way == Way::Unmarked { 21 } else { 3 };
        assert!((3 * JOBS..=most * JOBS).contains(&runs), "{what}: {runs}");
        let why = self.status().blocked.unwrap();
        assert!(why.contains("50 of its jobs cannot store"), "{what}: {why}");
    }

    fn assert_resumes(&self, what: &str) {
        self.work_for(5000);
        let status = self.status();
        assert_eq!((status.lag, status.dead), (0, 0), "{what}");
        assert_eq!(status.blocked, None, "{what}");
    }
}

#[test]
fn jobs_wait_until_the_limit_of_their_output_is_raised() {
    for kind in [Table, History, Queue] {
        for way in [Way::Send, Way::Transaction, Way::Unmarked] {
            let application = Application::start("/raised", way);
            let store = application.process.store();
            fill(&set_own_limit(store, kind, 1 << 20));
            let what = format!("{kind} {way:?}");
            application.assert_backs_off(&what);
            set_own_limit(store, kind, 3 << 20);
            application.assert_resumes(&what);
        }
    }
    eventually(|| !warnings_about("cannot store its output").is_empty());
}

#[test]
fn jobs_continue_once_keys_are_deleted_from_their_table() {
    let application = Application::start("/deleted", Way::Send);
    let out = set_own_limit(application.process.store(), Table, 2 << 20);
    let keys = fill(&out);
    application.assert_backs_off("deleted keys");
    for key in 0..keys {
        let tombstone = vec![Message::tombstone(key.to_string())];
        out.send_all(tombstone, NOW).unwrap();
    }
    application.assert_resumes("deleted keys");
}

#[test]
fn space_for_one_result_runs_one_job() {
    let application = Application::start("/one", Way::Send);
    let out = set_own_limit(application.process.store(), Table, 2 << 20);
    fill(&out);
    application.assert_backs_off("one result");
    for key in 0..5 {
        let tombstone = vec![Message::tombstone(key.to_string())];
        out.send_all(tombstone, NOW).unwrap();
        assert!(application.work_for(3000) <= 2);
    }
    assert!(application.status().lag <= JOBS as u64 - 4);
}

#[test]
fn handlers_whose_second_write_does_not_fit_back_off_too() {
    let application = Application::start("/twice", Way::Send);
    let store = application.process.store();
    let out = set_own_limit(store, Table, 1 << 20);
    fill(&out);
    let delete = |key: &str| out.send_all(vec![Message::tombstone(key)], NOW).unwrap();
    delete("0");
    let mut runs = 0;
    for _ in 0..60_000 / STEP_MS {
        for job in drain(&application.member) {
            runs += 1;
            let patience = Patience::NONE.for_job(job.token);
            store_one(&out, "scratch", &patience).unwrap();
            let refusal = store_one(&out, "result", &patience).unwrap_err();
            delete("scratch");
            let nack = Nack::AwaitSpace(refusal.to_string());
            store.nack(job.token, nack, NOW).unwrap();
        }
        application.sim.clock.advance(STEP_MS);
    }
    // The usual delays, and one more job every 4 seconds.
    assert!(runs <= 3 * JOBS + 15, "{runs}");
}

#[test]
fn jobs_wait_until_the_store_has_space() {
    for kind in [Table, History, Queue, Ring] {
        for is_raised in [false, true] {
            let application = Application::start("/store", Way::Send);
            let store = application.process.store();
            store.topic("out", kind).unwrap();
            let other = store.topic("other", History).unwrap();
            fill(&other);
            // No job could free as much as the rest of the gap.
            let patience = Patience::NONE.in_handler(true);
            while (other.send_all(vec![Message::unkeyed([0; 1000])], &patience)).is_ok() {}
            let what = format!("{kind} {is_raised}");
            application.assert_backs_off(&what);
            if is_raised {
                admin::set_limit(store, Some(12 << 20)).unwrap();
            } else {
                store.delete_topic("other", NOW).unwrap();
            }
            application.assert_resumes(&what);
        }
    }
}
