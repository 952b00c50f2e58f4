//! The stored forms of a store keep their meaning.

use std::io::Read;
use std::time::Duration;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::io::{OpenMode, create_dir_all};
use klog::store::{JobFilter, Nack, Setting};
use klog::{FileSystem, SimFs, TimestampMs};

use crate::key_index::index_files;
use crate::keys;
use crate::setup::*;
use crate::support::fixture;

/// A killed store with an active member, and with a job in each phase.
fn write() -> Sim {
    let (sim, mut options) = (Sim::new(), retries(5, 1000));
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_mins(1));
    let process = sim.start_with(limited(8 << 20));
    let (store, queue) = (process.store(), process.store().topic("q", Queue).unwrap());
    send(
        &declare(store, "t", Table, |options| {
            (options.partitions, options.max_bytes) = (Some(2), Setting::Limit(1 << 20));
        })
        .unwrap(),
        "a1",
    );
    send(&queue, "held later finished requeued dead last");
    let (member, workers) = (queue.subscribe("z").unwrap(), worker(&queue, &options));
    let jobs = drain(&workers);
    store.ack(drain(&member)[3].token, NOW).unwrap();
    store
        .nack(jobs[1].token, Nack::Retry(String::new()), NOW)
        .unwrap();
    store.ack(jobs[2].token, NOW).unwrap();
    store
        .nack(jobs[3].token, Nack::Reject(String::new()), NOW)
        .unwrap();
    queue.requeue("w", NOW).unwrap();
    store
        .nack(jobs[4].token, Nack::Reject(String::new()), NOW)
        .unwrap();
    process.kill();
    sim
}

/// Copies an archive of `tests/data` to the root of the simulated disk.
pub(crate) fn unpack(name: &str, sim: Sim) -> Sim {
    let file = std::fs::File::open(fixture::path(&format!("{name}.tar.gz"))).unwrap();
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
    let entries = archive.entries().unwrap().map(Result::unwrap);
    for mut entry in entries.filter(|entry| entry.header().entry_type().is_file()) {
        let path = std::path::Path::new("/").join(entry.path().unwrap());
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        create_dir_all(&sim.fs, path.parent().unwrap()).unwrap();
        let file = sim.fs.open(&path, OpenMode::Create).unwrap();
        file.write_at(&content, 0).unwrap();
    }
    sim
}

#[test]
fn version_1_and_the_present_one_hold_the_same() {
    for sim in [unpack("store-v1", Sim::new()), write()] {
        let store = sim.start().store().clone();
        let (queue, table, mut done) = (store.named("q"), topic_status(&store, "t"), Vec::new());
        assert_eq!(store.status(NOW).unwrap().max_bytes, Some(8 << 20));
        assert_eq!(
            (table.kind, table.partitions, table.max_bytes),
            (Some(Table), 2, Some(1 << 20))
        );
        assert_eq!(texts(&drain(&queue.subscribe("z").unwrap())), "dead last");
        let workers = worker(&queue, &retries(5, 0));
        for _ in 0..2 {
            while let Ok(job) = workers.receive(NOW) {
                done.push(format!("{} {}", text(&job), job.attempt));
                store.ack(job.token, NOW).unwrap();
            }
            sim.clock.advance(1000);
        }
        assert_eq!(done, ["held 2", "requeued 1", "later 2", "last 1"]);
        assert_eq!(texts(&read(&queue.dead_letters("w"))), "dead");
    }
}

const HOUR_MS: i64 = 3_600_000;

/// The closed and the crashed store that `tests/data/write_release_store.py` wrote, a few seconds later.
fn stores_of(release: &str, now: TimestampMs) -> [Sim; 2] {
    ["store", "store-crashed"].map(|form| {
        let name = format!("klog-{release}-{form}");
        unpack(&name, Sim::on(SimFs::new(), &format!("/{name}"), now))
    })
}

/// The stores that also have timers, a paused group, a compacted queue and a key index.
fn stores_of_format_5() -> [Sim; 2] {
    stores_of("0.5.0", TimestampMs(1_798_636_825_000))
}

fn released_stores() -> impl Iterator<Item = Sim> {
    let format_4 = stores_of("0.4.0", TimestampMs(1_798_499_715_000));
    format_4.into_iter().chain(stores_of_format_5())
}

#[test]
fn a_released_store_keeps_its_four_kinds_of_topics() {
    for sim in released_stores() {
        let process = sim.start();
        let store = process.store();
        assert_eq!(store.status(NOW).unwrap().max_bytes, Some(8 << 20));
        let kinds =
            ["jobs", "samples", "events", "balances"].map(|name| topic_status(store, name).kind);
        assert_eq!(kinds, [Queue, Ring, History, Table].map(Some));

        assert_eq!(topic_status(store, "samples").max_bytes, Some(65536));
        let samples = read(&store.named("samples"));
        let numbers: Vec<u32> = samples
            .iter()
            .map(|one| text(one).parse().unwrap())
            .collect();
        assert_eq!(numbers, (39..100).collect::<Vec<_>>());

        assert_eq!(topic_status(store, "events").partitions, 2);
        let mut events = read(&store.named("events"));
        events.sort_by_key(|event| event.value.clone());
        assert_eq!(
            texts(&events),
            "event-0 event-1 event-2 event-3 event-4 event-5"
        );
        assert_eq!(
            events[5].headers,
            [(b"trace".to_vec(), Some(b"1f".to_vec()))]
        );

        let balance = |key: &str| {
            let found = store.named("balances").get(key.as_bytes(), NOW).unwrap();
            found.map(|record| text(&record).to_owned())
        };
        let balances = ["ada", "bob", "eve"].map(balance);
        assert_eq!(balances, [Some("10".into()), Some("2".into()), None]);
        store.verify(&soon()).unwrap();
    }
}

#[test]
fn a_released_store_keeps_its_running_delayed_dead_and_requeued_jobs() {
    for sim in released_stores() {
        let process = sim.start();
        let store = process.store();
        let jobs = store.named("jobs");
        assert_eq!(drain(&jobs.subscribe("unused").unwrap()).len(), 11);
        assert_eq!(drain(&jobs.subscribe("audit").unwrap())[0].offset.0, 3);
        assert_eq!(texts(&read(&jobs.dead_letters("mail"))), "dead");

        let worker = jobs
            .subscribe_with(Some("mail"), &retries(5, 0), NOW)
            .unwrap();
        let finish_jobs = || {
            let mut done = Vec::new();
            while let Ok(job) = worker.receive(NOW) {
                done.push(format!("{} {}", text(&job), job.attempt));
                store.ack(job.token, NOW).unwrap();
            }
            done.sort();
            done.join(", ")
        };
        assert_eq!(
            finish_jobs(),
            "after-running 1, also-running 2, requeued 1, running 2, waiting 1"
        );
        sim.clock.advance(HOUR_MS);
        assert_eq!(finish_jobs(), "postponed 1");
        sim.clock.advance(23 * HOUR_MS);
        assert_eq!(finish_jobs(), "after-delayed 1, delayed 3");
        store.verify(&soon()).unwrap();
    }
}

#[test]
fn a_released_store_fires_each_pending_timer_at_its_time() {
    const FIRST_OF_JUNE_AT_7_IN_BERLIN: i64 = 1_811_826_000_000;
    const YEAR_2126: i64 = 4_922_899_200_000;
    for sim in stores_of_format_5() {
        let process = sim.start();
        let reminders = process.store().named("reminders").subscribe("g").unwrap();
        let sent_until = |time: i64| {
            sim.clock.advance(time - sim.now().0);
            process.tick();
            drain(&reminders)
        };
        let start = sim.now().0;
        assert_eq!(texts(&sent_until(start + HOUR_MS - 60_000)), "fired");
        let [delayed] = &sent_until(start + HOUR_MS)[..] else {
            panic!("expected one record");
        };
        assert_eq!(text(delayed), "delay");
        assert_eq!(delayed.key.as_deref(), Some(&b"ada"[..]));
        assert_eq!(delayed.headers, [(b"trace".to_vec(), Some(b"2e".to_vec()))]);
        for (time, expected) in [
            (start + 2 * HOUR_MS, "every"),
            (start + 4 * HOUR_MS, "every"),
            (FIRST_OF_JUNE_AT_7_IN_BERLIN - 1, "every"),
            (FIRST_OF_JUNE_AT_7_IN_BERLIN, "cron"),
            (YEAR_2126 - 1, "every cron"),
            (YEAR_2126, "at"),
        ] {
            assert_eq!(texts(&sent_until(time)), expected, "at {time}");
        }
    }
}

#[test]
fn a_released_store_keeps_a_pause_and_the_last_errors() {
    for sim in stores_of_format_5() {
        let process = sim.start();
        let invoices = process.store().named("invoices");
        let member = invoices.subscribe("billing").unwrap();
        assert_eq!(texts(&drain(&member)), "");
        invoices.resume_group("billing", NOW).unwrap();
        assert_eq!(texts(&drain(&member)), "first second");

        let filter = with(|filter: &mut JobFilter| {
            filter.group = Some("mail".to_owned());
            filter.id = Some("0:1".to_owned());
        });
        let listed = process
            .store()
            .named("jobs")
            .list_jobs(&filter, None, 1, NOW);
        assert_eq!(
            listed.unwrap().jobs[0].error.as_deref(),
            Some("second failure")
        );
    }
}

#[test]
fn a_released_store_keeps_the_unfinished_jobs_of_a_compacted_queue() {
    for sim in stores_of_format_5() {
        let process = sim.start();
        let uploads = process.store().named("uploads");
        assert_eq!(texts(&read(&uploads)), "0 10 48 49");
        let worker = uploads
            .subscribe_with(Some("resize"), &retries(5, 0), NOW)
            .unwrap();
        assert_eq!(texts(&drain(&worker)), "");
        sim.clock.advance(HOUR_MS);
        assert_eq!(texts(&drain(&worker)), "0 10");
    }
}

#[test]
fn a_released_store_answers_lookups_from_its_key_index() {
    for sim in stores_of_format_5() {
        let files = index_files(&sim);
        assert_eq!(files.len(), 2);
        let process = sim.start();
        let (users, visits) = (
            process.store().named("users"),
            process.store().named("visits"),
        );
        let values: Vec<_> = (0..19).map(|number| number.to_string()).collect();
        assert_eq!(texts(&keys::all(&users)), values.join(" "));
        assert_eq!(texts(&keys::events(&visits, "user-00")), "old 0 new");
        // An index that did not match its log would have been deleted.
        assert_eq!(index_files(&sim), files);
    }
}
