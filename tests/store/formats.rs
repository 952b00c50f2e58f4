//! The stored forms of a store keep their meaning.

use std::io::Read;
use std::time::Duration;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{JobFilter, JobState, Message, Nack, Setting};
use klog::unstable::io::{OpenMode, create_dir_all};
use klog::unstable::{Evidence, LostSegment, lost_segments};
use klog::{ErrorKind, FileSystem, Offset, Patience, SimFs, TimestampMs};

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
const AFTER_0_6_0: TimestampMs = TimestampMs(1_798_859_270_000);
const AFTER_0_7_0: TimestampMs = TimestampMs(1_798_963_855_000);
const AFTER_0_8_0: TimestampMs = TimestampMs(1_799_116_640_000);

/// The closed and the crashed store that `tests/data/write_release_store.py` wrote, a few seconds later.
fn stores_of(release: &str, now: TimestampMs) -> [Sim; 2] {
    ["store", "store-crashed"].map(|form| {
        let name = format!("klog-{release}-{form}");
        unpack(&name, Sim::on(SimFs::new(), &format!("/{name}"), now))
    })
}

/// The stores that also have timers, a paused group, a compacted queue and a key index.
fn stores_since_format_5() -> impl Iterator<Item = Sim> {
    let format_5 = stores_of("0.5.0", TimestampMs(1_798_636_825_000));
    format_5
        .into_iter()
        .chain(stores_of("0.6.0", AFTER_0_6_0))
        .chain(stores_since_format_7())
}

/// The stores that also have manifests, an accepted loss, and a note of the partition that a group reads first.
fn stores_since_format_7() -> impl Iterator<Item = Sim> {
    let format_7 = stores_of("0.7.0", AFTER_0_7_0);
    format_7.into_iter().chain(stores_of("0.8.0", AFTER_0_8_0))
}

/// The stores that `tests/data/write_release_full_store.py` wrote.
fn full_stores() -> impl Iterator<Item = Sim> {
    let format_6 = stores_of("0.6.0-full", AFTER_0_6_0);
    format_6
        .into_iter()
        .chain(stores_of("0.7.0-full", AFTER_0_7_0))
        .chain(stores_of("0.8.0-full", AFTER_0_8_0))
}

fn released_stores() -> impl Iterator<Item = Sim> {
    let format_4 = stores_of("0.4.0", TimestampMs(1_798_499_715_000));
    format_4.into_iter().chain(stores_since_format_5())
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
    for sim in stores_since_format_5() {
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
    for sim in stores_since_format_5() {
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
    for sim in stores_since_format_5() {
        let process = sim.start();
        let uploads = process.store().named("uploads");
        // The finished jobs after the last compaction are still there, as the release's own dump shows.
        let stored = match sim.dir.as_str() {
            "/klog-0.6.0-store" => "0 10 42 43 44 45 46 47 48 49",
            _ => "0 10 48 49",
        };
        assert_eq!(texts(&read(&uploads)), stored);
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
    for sim in stores_since_format_5() {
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

#[test]
fn a_released_full_store_keeps_its_dead_jobs_and_can_be_emptied() {
    for sim in full_stores() {
        let process = sim.start();
        let store = process.store();
        let jobs = store.named("jobs");
        let send_job =
            |number| jobs.send_all(vec![Message::unkeyed(format!("{number:<50000}"))], NOW);
        // Since 0.7.0, the queue `parcels` takes a part of the space.
        let full_at = if sim.dir.contains("0.6.0") { 52 } else { 43 };
        // The simulated machine has a little more space than the one that wrote it.
        let count = (full_at..full_at + 4)
            .find(|number| send_job(*number).is_err())
            .unwrap();
        fails(send_job(count), ErrorKind::LogFull, "");

        // The first has a letter, and the others are dead in place.
        let dead = with(|filter: &mut JobFilter| {
            filter.group = Some("mail".to_owned());
            filter.state = Some(JobState::Dead);
        });
        let listed = jobs.list_jobs(&dead, None, 100, NOW).unwrap().jobs;
        let mut errors: Vec<_> = listed.into_iter().map(|job| job.error.unwrap()).collect();
        errors.sort();
        assert_eq!(errors[0], "no such address");
        assert_eq!(errors[1..], ["outage"; 20]);

        assert_eq!(jobs.requeue("mail", NOW).unwrap(), 21);
        let mut expected: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        expected.push("letter".to_owned());
        expected.sort();
        let worker = jobs.subscribe_with(Some("mail"), &retries(5, 0), NOW);
        for member in [worker.unwrap(), jobs.subscribe("audit").unwrap()] {
            let mut done = Vec::new();
            while let Ok(job) = member.receive(NOW) {
                done.push(text(&job).to_owned());
                store.ack(job.token, NOW).unwrap();
            }
            done.sort();
            assert_eq!(done, expected);
        }
        for number in 0..full_at - 2 {
            send_job(number).unwrap();
        }
        store.verify(&soon()).unwrap();
    }
}

#[test]
fn the_unique_timers_of_a_released_store_send_only_keys_without_a_waiting_job() {
    for sim in full_stores() {
        // A schedule waits while the store is full.
        let process = sim.start_with(limited(8 << 20));
        let digests = process.store().named("digests");
        sim.clock.advance(2 * HOUR_MS);
        process.tick();
        let worker = digests
            .subscribe_with(Some("mail"), &retries(5, 0), NOW)
            .unwrap();
        let received = drain(&worker);
        assert_eq!(texts(&received), "waiting stored");
        for job in received {
            assert_eq!(job.headers, []);
            process.store().ack(job.token, NOW).unwrap();
        }
        sim.clock.advance(2 * HOUR_MS);
        process.tick();
        assert_eq!(texts(&drain(&worker)), "every");
    }
}

fn store_file(sim: &Sim) -> String {
    let path = std::path::Path::new(&sim.dir).join("klog.store");
    let file = sim.fs.open(&path, OpenMode::Read).unwrap();
    let mut content = vec![0; 1000];
    let length = file.read_at(&mut content, 0).unwrap();
    String::from_utf8_lossy(&content[..length]).into_owned()
}

#[test]
fn a_released_store_keeps_its_identity_and_its_list_of_deleted_topics() {
    for sim in full_stores() {
        let before = store_file(&sim);
        // A new limit rewrites the file.
        let process = sim.start_with(limited(8 << 20));
        let after = store_file(&sim);
        assert!(after.contains("max.bytes=8388608"), "{after}");
        for key in ["id=", "generation=", "deleted="] {
            let line = before.lines().find(|line| line.starts_with(key)).unwrap();
            assert!(after.contains(line), "{after}");
        }
        let topics = process.store().status(NOW).unwrap().topics;
        assert!(topics.iter().all(|topic| topic.name != "drafts"));
    }
}

#[test]
fn a_released_store_warns_of_a_removed_segment_but_not_of_an_accepted_loss() {
    for sim in stores_since_format_7() {
        let dir = std::path::Path::new(&sim.dir);
        // Without the segment's indexes, only the manifest shows the loss.
        for extension in ["log", "index", "timeindex"] {
            let path = dir.join(format!("samples-0/{:020}.{extension}", 42));
            sim.fs.remove_file(&path).unwrap();
        }
        let process = sim.start_with(recording());
        let warnings = |log: &str| warnings_about(&format!("{}/{log}", sim.dir)).concat();
        let warning = warnings("samples-0");
        assert!(
            warning.contains("it has lost all or part of the segment with offsets 42..44"),
            "{warning}"
        );
        assert_eq!(warnings("thinned-0"), "");

        for (log, start, is_accepted) in [("samples-0", 42, false), ("thinned-0", 3, true)] {
            let expected = LostSegment {
                offsets: Offset(start)..Offset(start + 3),
                is_accepted,
            };
            let lost = lost_segments(&sim.fs, &dir.join(log), Evidence::Manifest);
            assert_eq!(lost.unwrap(), [expected]);
        }
        let thinned = read(&process.store().named("thinned"));
        let offsets: Vec<_> = thinned.iter().map(|record| record.offset.0).collect();
        assert_eq!(offsets, (0..3).chain(6..40).collect::<Vec<_>>());
    }
}

#[test]
fn a_released_store_keeps_the_partition_that_a_group_reads_first() {
    for sim in stores_since_format_7() {
        let process = sim.start();
        let turns = process.store().named("turns");
        let worker = turns
            .subscribe_with(Some("mail"), &retries(5, 0), NOW)
            .unwrap();
        assert_eq!(worker.receive(NOW).unwrap().partition, 1);
    }
}

#[test]
fn the_handlers_of_a_released_store_finish_a_backlog_above_its_lowered_limit() {
    for sim in stores_of("0.8.0-lowered", AFTER_0_8_0) {
        assert!(store_file(&sim).contains("\ngrace.bytes=5328896\n"));
        let process = sim.start();
        let store = process.store();
        assert_eq!(store.status(NOW).unwrap().max_bytes, Some(4 << 20));
        let (jobs, results) = (store.named("jobs"), store.named("results"));
        let output = || vec![Message::unkeyed("done")];
        fails(results.send_all(output(), NOW), ErrorKind::LogFull, "");

        // The store exceeds its limit, so only `grace.bytes` leaves space for the first handlers.
        let worker = jobs
            .subscribe_with(Some("mail"), &retries(5, 0), NOW)
            .unwrap();
        for number in 0..50 {
            let job = worker.receive(NOW).unwrap();
            assert_eq!(text(&job), number.to_string());
            let patience = Patience::NONE.for_job(job.token);
            results.send_all(output(), &patience).unwrap();
            store.ack(job.token, NOW).unwrap();
        }
        assert_eq!(read(&results).len(), 50);
    }
}

#[test]
fn a_released_store_warns_of_a_lost_topic_that_was_declared_again() {
    for sim in stores_of("0.8.0-lost", AFTER_0_8_0) {
        let process = sim.start_with(recording());
        let warning = warnings_about(&format!("{}: ", sim.dir)).concat();
        assert!(
            warning.contains("the store has lost the directory of lost-0"),
            "{warning}"
        );
        assert_eq!(texts(&read(&process.store().named("kept"))), "first second");
        assert_eq!(texts(&read(&process.store().named("lost"))), "new");
    }
}
