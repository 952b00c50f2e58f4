//! The states of a store stay consistent through backlogs, compaction and lost knowledge of the offsets.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, Nack, Setting, StoreOptions, Topic, When};
use klog::unstable::admin::Restore;
use klog::{ErrorKind, RealFs, Store};

use crate::harness::wait_until;
use crate::site::{Site, noise};
use crate::stores::*;
use crate::support::jobs::{next, pass_stuck_jobs};

/// Sends records that the state lacks: the cluster refuses a large one, so the push cannot reach the next state.
fn push_without_state(site: &Site, store: &Store, name: &str) {
    let large = declare(store, &format!("{name}-large"), History, |options| {
        options.config = vec![("max.message.bytes".to_owned(), "4000000".to_owned())];
    });
    site.kafka(&format!("create {name}-large 1"));
    large.send("k", noise(1, 2_000_000)).unwrap();
    let push = format!("push d {} --create --groups", cluster(name));
    site.expect(&push, 1, "without consistent states");
    store.close().unwrap();
    std::fs::remove_dir_all(site.path("d")).unwrap();
}

#[test]
fn records_after_the_last_state_are_undone_in_every_later_restore() {
    let (site, cluster) = (Site::new(), cluster("undone"));
    let push = format!("push d {cluster} --create --groups");
    let store = open(&site, "d");
    let events = store.topic("undone-events", History).unwrap();
    let table = store.topic("undone-table", Table).unwrap();
    let write = |key: &str, value: &str| {
        events.send(key, value).unwrap();
        table.send(key, value).unwrap();
    };
    write("old", "1");
    site.run(&push);
    write("old", "2");
    write("new", "3");
    push_without_state(&site, &store, "undone");
    site.assert_committed("undone-events-0", "1 2 3");

    let check = |dir: &str, expected: &str| {
        let store = open(&site, dir);
        assert_eq!(values(&records(&store.named("undone-events"))), expected);
        let table = store.named("undone-table");
        assert_eq!([get(&table, "old"), get(&table, "new")], ["1", "-"]);
        store
    };
    let take_over = format!("pull d {cluster} --take-over");
    site.expect(
        &take_over,
        0,
        "were pushed after that state, and are left out",
    );
    let store = check("d", "1");
    store.named("undone-events").send("k", "4").unwrap();
    store
        .topic("undone-large", History)
        .unwrap()
        .send("k", "small")
        .unwrap();
    site.run(&push);
    site.assert_committed("undone-events-0", "1 2 3 4");
    // Kafka's consumers of the table get the restored values too.
    site.run(&format!("pull plain undone-table {cluster}"));
    assert_eq!(site.run("get plain undone-table old --template %v"), "1\n");
    assert!(!site.succeeds("get plain undone-table new"));
    site.run(&format!("pull e {cluster} --groups"));
    let restored = check("e", "1 4");
    assert_eq!(values(&records(&restored.named("undone-large"))), "small");
}

#[test]
fn a_state_that_the_cluster_has_compacted_away_is_not_restored_silently() {
    let (site, cluster) = (Site::new(), cluster("gone"));
    site.kafka("create gone 1 cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0");
    let store = open(&site, "d");
    let table = store.topic("gone", Table).unwrap();
    table.send("k", "1").unwrap();
    site.run(&format!("push d {cluster} --groups"));
    site.run(&format!("pull standby {cluster} --groups"));
    table.send("k", "overwritten").unwrap();
    table.send("k", "2").unwrap();
    push_without_state(&site, &store, "gone");
    wait_until(|| {
        site.kafka("put gone-0 filler x");
        site.consume("gone-0 read_committed").starts_with('2')
    });
    let pull = format!("pull e {cluster} --groups");
    site.expect_all(
        &pull,
        1,
        &[
            "only later values of 1 key, such as k",
            "has compacted later records",
        ],
    );
    // A refusal changes neither a new directory nor an earlier restore, and fences nobody.
    assert!(!site.path("e/gone-0").exists());
    let progress = || site.consume("gone.progress-0 read_uncommitted");
    let before = progress();
    for mode in ["--groups", "--take-over"] {
        let update = format!("pull standby {cluster} {mode}");
        site.expect(&update, 1, "only later values");
        let standby = open(&site, "standby");
        assert_eq!(get(&standby.named("gone"), "k"), "1");
        standby.close().unwrap();
    }
    assert_eq!(progress(), before);

    // As after an interruption.
    Restore::begin(&RealFs, &site.path("e")).unwrap();
    let refusal = Store::open(site.path("e")).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::CorruptState, "{refusal}");
    let mut reading = StoreOptions::default();
    reading.read_only = true;
    let refusal = Store::open_with(site.path("e"), &reading, WAIT).unwrap_err();
    assert!(refusal.message().contains("has not finished"), "{refusal}");
    site.expect(&format!("pull e gone {cluster}"), 1, "has not finished");
    site.expect(&format!("{pull} --skip-gaps"), 0, "only later values");
    assert_eq!(get(&open(&site, "e").named("gone"), "k"), "-");
}

#[test]
fn a_backlog_of_many_transactions_ends_in_one_state() {
    let (site, cluster) = (Site::new(), cluster("backlog"));
    let store = open(&site, "d");
    let queue = store.topic("backlog", Queue).unwrap();
    let job = |number: u64| Message::unkeyed(format!("{number} {}", noise(number, 200)));
    queue.send_all((0..3000).map(job).collect(), WAIT).unwrap();
    for first in (3000..30_000).step_by(3000) {
        queue
            .send_all((first..first + 3000).map(job).collect(), WAIT)
            .unwrap();
    }
    let worker = worker(&queue, "mail");
    let mut expected = Vec::new();
    while expected.len() < 6000 {
        let taken = worker.receive_many(999, WAIT).unwrap();
        let (held, done): (Vec<_>, Vec<_>) = taken.iter().partition(|job| job.offset.0 % 3 == 0);
        store
            .ack_many(done.iter().map(|job| job.token), WAIT)
            .unwrap();
        expected.extend(held.iter().map(|job| job.offset.0));
    }
    let unfinished = jobs(&queue, Some("mail"), None);
    site.run(&format!("push d {cluster} --create --groups"));
    site.run(&format!("pull e {cluster} --groups"));
    let mut restored = jobs(&open(&site, "e").named("backlog"), Some("mail"), None);
    let mut unfinished = unfinished;
    restored.sort();
    unfinished.sort();
    assert!(
        restored == unfinished,
        "{} of {}",
        restored.len(),
        unfinished.len()
    );
}

#[test]
fn positions_among_records_of_an_earlier_push_are_found() {
    let (site, cluster) = (Site::new(), cluster("earlier"));
    let store = open(&site, "d");
    let events = store.topic("earlier-events", History).unwrap();
    let reader = events.subscribe("audit").unwrap();
    let mut same = Message::new("k", "same");
    same.timestamp = Some(1_700_000_000_000);
    let queue = store.topic("earlier-jobs", Queue).unwrap();
    let worker = worker(&queue, "mail");
    for round in 0..4 {
        events.send_all(vec![same.clone(); 5], WAIT).unwrap();
        for value in ["done", "stuck", "done"] {
            queue
                .send_all(vec![Message::unkeyed(format!("{value}{round}"))], WAIT)
                .unwrap();
        }
        site.run(&format!("push d {cluster} --create"));
    }
    for job in drain(&worker) {
        if job.value.as_deref().unwrap().starts_with(b"done") {
            store.ack(job.token, WAIT).unwrap();
        } else {
            let later = Nack::Postpone(Duration::from_hours(1));
            store.nack(job.token, later, WAIT).unwrap();
        }
    }
    // The cluster has lost the first unfinished job.
    site.kafka("trim earlier-jobs 0 2");
    for (round, left) in [13, 6].into_iter().enumerate() {
        for _ in 0..7 {
            store.ack(next(&reader).token, WAIT).unwrap();
        }
        site.run(&format!("push d {cluster} --groups"));
        let dir = format!("e{round}");
        let pull = format!("pull {dir} {cluster} --groups");
        let lack = "lacks the records of 1 unfinished job";
        site.expect(&pull, 1, lack);
        site.expect(&format!("{pull} --skip-gaps"), 0, lack);
        let restored = open(&site, &dir);
        let unread = drain(&restored.named("earlier-events").subscribe("audit").unwrap());
        assert_eq!(unread.len(), left);
        let waiting = jobs(&restored.named("earlier-jobs"), Some("mail"), None);
        assert_eq!(waiting, ["stuck1", "stuck2", "stuck3"]);
    }
    assert_eq!(
        site.consume("earlier-events-0 read_committed audit resume"),
        ["same"; 6].join(" ")
    );
}

#[test]
fn a_compacted_queue_comes_back_with_its_unfinished_jobs() {
    let (site, cluster) = (Site::new(), cluster("thin"));
    let store = open(&site, "d");
    pass_stuck_jobs(&store, "thin");
    site.run(&format!(
        "push d {cluster} --create --groups --continue-after deleted"
    ));
    site.run(&format!("pull e {cluster} --groups"));
    let restored = open(&site, "e");
    assert_eq!(values(&records(&restored.named("thin"))), "stuck stuck");
    let status = restored.status(WAIT).unwrap();
    assert_eq!(status.topics[0].groups[0].waiting, 2, "{status}");
}

#[test]
fn a_timer_whose_tombstone_was_never_pushed_does_not_come_back() {
    let (site, cluster) = (Site::new(), cluster("tick"));
    let push = format!("push d tick {cluster} --create --groups --source s");
    let hour = || When::After(Duration::from_hours(1));
    let store = open(&site, "d");
    let queue = declare(&store, "tick", Queue, |options| {
        options.max_bytes = Setting::Limit(1 << 20);
    });
    let private = store.topic("tick-private", Queue).unwrap();
    private
        .send_later(Message::unkeyed("secret"), hour(), None, WAIT)
        .unwrap();
    for id in ["kept", "cancelled"] {
        queue
            .send_later(Message::unkeyed(id), hour(), Some(id), WAIT)
            .unwrap();
    }
    site.run(&push);
    queue.cancel_send("cancelled", WAIT).unwrap();
    store.close().unwrap();
    wait_until(|| {
        let store = open(&site, "d");
        let queue = store.named("tick");
        queue
            .send_later(Message::unkeyed("moved"), hour(), Some("moved"), WAIT)
            .unwrap();
        store.close().unwrap();
        site.run("clean d __klog_timers-0 --roll --config klog.unmanaged.topics=manage");
        !site
            .run("cat d __klog_timers-0 --template %k")
            .contains("cancelled")
    });
    site.run(&push);
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(
        jobs(&open(&site, "e").named("tick"), None, None),
        ["kept", "moved"]
    );
    site.run(&format!("pull raw tick.progress-timers-s {cluster}"));
    assert!(
        !site
            .run("cat raw tick.progress-timers-s --template %k")
            .contains("private")
    );
}

#[test]
fn a_queue_that_deletes_faster_than_it_is_pushed_still_gets_states() {
    let (site, cluster) = (Site::new(), cluster("swift"));
    let store = open_limited(&site.path("d"), 2 << 20);
    let queue = store.topic("swift", Queue).unwrap();
    let counter = store.topic("swift-count", Table).unwrap();
    let worker = worker(&queue, "mail");
    let push = format!("push d {cluster} --create --groups --follow --continue-after deleted");
    let mut pusher = site.spawn(&push);
    let is_done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in (0..).take_while(|_| !is_done.load(SeqCst)) {
                queue
                    .send("k", format!("{number} {}", "x".repeat(50_000)))
                    .unwrap();
                let token = next(&worker).token;
                let finish = |tx: &mut klog::store::Transaction| {
                    tx.send(&counter, "next", (number + 1).to_string())?;
                    tx.ack(token)
                };
                store.update(WAIT, finish).unwrap();
            }
        });
        let watch = std::panic::AssertUnwindSafe(|| {
            site.wait_for(
                &mut pusher,
                &format!("pull first {cluster} --groups"),
                "pulled",
            );
            pusher.signal("STOP");
            let stopped = queue.end_offsets(WAIT).unwrap()[0].offset.0;
            wait_until(|| queue.end_offsets(WAIT).unwrap()[0].offset.0 > stopped + 100);
            pusher.signal("CONT");
            site.wait_for_error(&mut pusher, "continuing at offset");
            wait_until(|| {
                let _ = std::fs::remove_dir_all(site.path("e"));
                site.run(&format!("pull e {cluster} --groups"));
                let restored = open(&site, "e");
                let count = get(&restored.named("swift-count"), "next");
                if let Some(job) = jobs(&restored.named("swift"), Some("mail"), None).first() {
                    assert_eq!(job.split(' ').next(), Some(&*count.replace('-', "0")));
                }
                count.parse().is_ok_and(|count: i64| count > stopped + 100)
            });
        });
        let watched = std::panic::catch_unwind(watch);
        is_done.store(true, SeqCst);
        assert!(watched.is_ok(), "{}", site.errors());
    });
    assert!(!site.errors().contains("retrying"), "{}", site.errors());
}

#[test]
fn an_acknowledgement_waits_while_its_output_cannot_be_pushed() {
    let (site, cluster) = (Site::new(), cluster("waits"));
    let store = open(&site, "d");
    let input = store.topic("waits-in", History).unwrap();
    let reader = input.subscribe("copier").unwrap();
    input.send("k", "a").unwrap();
    site.run(&format!("push d {cluster} --create --groups"));
    let output = store.topic("waits-out", Table).unwrap();
    let token = next(&reader).token;
    let copy = |tx: &mut klog::store::Transaction| {
        tx.send(&output, "k", "a")?;
        tx.ack(token)
    };
    store.update(WAIT, copy).unwrap();
    site.expect(
        &format!("push d {cluster} --groups"),
        1,
        "without consistent states",
    );
    assert_eq!(site.kafka("position copier waits-in-0"), ["0"]);
    site.run(&format!("pull e {cluster} --take-over"));
    let restored = open(&site, "e").named("waits-in");
    assert_eq!(values(&drain(&restored.subscribe("copier").unwrap())), "a");
}

#[test]
fn a_restore_warns_of_a_tombstone_that_expired_before_it_was_pushed() {
    let (site, cluster) = (Site::new(), cluster("expired"));
    let push = format!("push d {cluster} --create --groups");
    let store = open(&site, "d");
    let table = declare(&store, "expired", Table, |options| {
        options.config = vec![("delete.retention.ms".to_owned(), "0".to_owned())];
    });
    table.send("gone", "1").unwrap();
    site.run(&push);
    table
        .send_all(vec![Message::tombstone("gone")], WAIT)
        .unwrap();
    store.close().unwrap();
    wait_until(|| {
        let store = open(&site, "d");
        store.named("expired").send("k", "v").unwrap();
        store.close().unwrap();
        site.run("clean d expired-0 --roll --config klog.unmanaged.topics=manage");
        !site.run("cat d expired-0 --template %k").contains("gone")
    });
    site.expect(&push, 1, "tombstones may have expired");
    site.expect_no_warning(&push);
    site.expect(
        &format!("pull e {cluster} --groups"),
        0,
        "expired-0 may differ from the lost log",
    );
}

#[test]
fn a_restore_is_refused_if_the_cluster_has_deleted_waiting_jobs() {
    let (site, cluster) = (Site::new(), cluster("unstarted"));
    let store = open(&site, "d");
    let queue = store.topic("unstarted", Queue).unwrap();
    let worker = worker(&queue, "mail");
    queue.send("k", "done").unwrap();
    store.ack(next(&worker).token, WAIT).unwrap();
    drop(worker);
    for value in ["lost", "kept"] {
        queue.send("k", value).unwrap();
    }
    let push = format!("push d {cluster} --create --groups");
    site.run(&push);
    site.assert_committed("unstarted-0", "done lost kept");
    site.kafka("trim unstarted 0 1");
    site.run(&format!("pull whole {cluster} --groups"));

    site.kafka("trim unstarted 0 2");
    let pull = format!("pull e {cluster} --take-over");
    site.expect(
        &pull,
        1,
        "unstarted-0: the cluster has deleted offsets 1..1",
    );
    // The refusal has not replaced the old store.
    site.run(&push);
    site.run(&format!("{pull} --skip-gaps"));
    let restored = open(&site, "e");
    assert_eq!(
        jobs(&restored.named("unstarted"), Some("mail"), None),
        ["kept"]
    );
}

#[test]
fn a_first_restore_refuses_a_history_whose_oldest_records_the_cluster_has_deleted() {
    let (site, cluster) = (Site::new(), cluster("shortened"));
    let store = open(&site, "d");
    let history = store.topic("shortened", klog::TopicKind::History).unwrap();
    for value in ["lost", "kept"] {
        history.send("k", value).unwrap();
    }
    site.run(&format!("push d {cluster} --create --groups"));
    site.kafka("trim shortened 0 1");
    let (pull, gap) = (
        format!("pull e {cluster} --groups"),
        "shortened-0: the cluster has deleted offsets 0..0",
    );
    site.expect(&pull, 1, gap);
    site.expect(&format!("{pull} --skip-gaps"), 0, gap);
}

const EAGER_COMPACTION: &str = "cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0";

/// Pushes until the cluster has compacted away the first value of `table`, which is `first`.
fn compact_first_value(site: &Site, push: &str, table: &Topic) {
    let partition = format!("{}-0 read_committed", table.name());
    wait_until(|| {
        table.send("filler", "x").unwrap();
        site.run(push);
        !site.consume(&partition).starts_with("first")
    });
}

#[test]
fn a_value_that_is_displaced_during_a_restore_is_replaced_by_the_later_one() {
    let (site, cluster) = (Site::new(), cluster("race"));
    let push = format!("push d {cluster} --groups --create");
    site.kafka(&format!("create race-small 1 {EAGER_COMPACTION}"));
    let store = open(&site, "d");
    // This table is copied first, and gives the test time to stop the restore.
    let large = store.topic("race-large", Table).unwrap();
    let small = store.topic("race-small", Table).unwrap();
    let queue = store.topic("race-jobs", Queue).unwrap();
    queue.send("k", "1").unwrap();
    let dropped = store.topic("race-dropped", History).unwrap();
    dropped.send("k", "1").unwrap();
    site.run(&push);
    site.run(&format!("pull e {cluster} --groups"));
    let row = |number: u64| Message::new(number.to_string(), noise(number, 10_000));
    large.send_all((0..2000).map(row).collect(), WAIT).unwrap();
    small.send("k", "first").unwrap();
    site.run(&push);

    let mut pull = site.spawn(&format!("pull e {cluster} --groups"));
    let waiting = std::time::Instant::now();
    while !Restore::is_unfinished(&RealFs, &site.path("e")).unwrap() {
        assert!(
            waiting.elapsed() < Duration::from_mins(2),
            "{}",
            site.errors()
        );
        std::thread::sleep(Duration::from_millis(1));
    }
    pull.signal("STOP");
    small.send("k", "second").unwrap();
    queue.send("k", "2").unwrap();
    store.delete_topic("race-dropped", WAIT).unwrap();
    compact_first_value(&site, &push, &small);
    pull.signal("CONT");
    assert!(pull.wait().success(), "{}", site.errors());

    // Either state is right, but no mixture.
    let restored = open(&site, "e");
    let state = (
        get(&restored.named("race-small"), "k"),
        values(&records(&restored.named("race-jobs"))),
        site.path("e/race-dropped-0").exists(),
    );
    let state = (&*state.0, &*state.1, state.2);
    assert!(
        [("second", "1 2", false), ("first", "1", true)].contains(&state),
        "{state:?}"
    );
}

#[test]
fn a_compacted_table_is_restored_and_updated_while_new_keys_and_timers_are_pushed() {
    let (site, cluster) = (Site::new(), cluster("busy"));
    let push = format!("push d {cluster} --groups --create");
    site.kafka(&format!("create busy 1 {EAGER_COMPACTION}"));
    let store = open(&site, "d");
    let table = store.topic("busy", Table).unwrap();
    let queue = store.topic("busy-jobs", Queue).unwrap();
    table.send("k", "first").unwrap();
    site.run(&push);
    table.send("k", "second").unwrap();
    compact_first_value(&site, &push, &table);

    let _pusher = site.spawn(&format!("{push} --follow"));
    let pull = format!("pull e {cluster} --groups");
    let mut sent = 0;
    std::thread::scope(|scope| {
        let pulls = scope.spawn(|| [site.run(&pull), site.run(&pull), site.run(&pull)]);
        while !pulls.is_finished() {
            table.send(format!("new{sent}"), "v").unwrap();
            let later = When::After(Duration::from_hours(1));
            queue
                .send_later(Message::unkeyed("v"), later, None, WAIT)
                .unwrap();
            sent += 1;
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    let restored = open(&site, "e").named("busy");
    assert_eq!(get(&restored, "k"), "second");
    let keys = records(&restored)
        .into_iter()
        .filter_map(|row| row.key.clone());
    let keys: Vec<_> = keys.filter(|key| key.starts_with(b"new")).collect();
    let expected = (0..keys.len()).map(|number| format!("new{number}").into_bytes());
    assert!(!keys.is_empty() && expected.eq(keys));
}
