//! `klog pull` gives back the store that `klog push --groups` has sent.

use std::time::Duration;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{JobFilter, JobState, Message, Nack, Setting, When};
use klog::{Patience, Store};

use crate::site::{Site, noise};
use crate::stores::*;
use crate::support::jobs::{half_done, next};

const HOUR: When = When::After(Duration::from_hours(1));

#[test]
fn kinds_limits_positions_jobs_and_timers_come_back() {
    let (site, cluster) = (Site::new(), cluster("whole"));
    let store = open_limited(&site.path("d"), 64 << 20);
    let _holder = half_done(&store, "whole-jobs");
    let events = declare(&store, "whole-events", History, |options| {
        options.partitions = Some(3);
        options.max_bytes = Setting::Limit(8 << 20);
        options.groups = vec!["late".to_owned()];
    });
    let ring = declare(&store, "whole-ring", Ring, |options| {
        options.max_bytes = Setting::Limit(1 << 20);
        options.max_age_ms = Setting::Limit(30 * 86_400_000);
    });
    let table = store.topic("whole-table", Table).unwrap();
    let push = format!("push d {cluster} --create --groups --rename whole-ring=whole-renamed");
    // Each push adds a marker, so the offsets differ more and more.
    for value in ["a", "b", "c"] {
        for topic in [&events, &ring, &table] {
            topic.send("k", value).unwrap();
        }
        site.run(&push);
    }
    let reader = events.subscribe("audit").unwrap();
    store.ack(next(&reader).token, WAIT).unwrap();
    events.pause_group("late", WAIT).unwrap();
    let jobs_topic = store.named("whole-jobs");
    for (value, when) in [
        ("once", HOUR),
        ("often", When::Every(Duration::from_hours(2))),
    ] {
        let record = Message::unkeyed(value);
        jobs_topic
            .send_later(record, when, Some(value), WAIT)
            .unwrap();
    }
    site.run(&push);

    site.expect(
        &format!("pull e {cluster} --groups"),
        0,
        "It omits the attempts",
    );
    site.run("verify e");
    let restored = open(&site, "e");
    let describe = |store: &Store| {
        let status = store.status(WAIT).unwrap();
        let topics = status.topics.into_iter().map(|topic| {
            let groups = topic
                .groups
                .iter()
                .map(|group| (group.name.clone(), group.dead));
            let limits = (topic.max_bytes, topic.max_age_ms);
            (
                topic.name,
                topic.kind,
                topic.partitions,
                limits,
                groups.collect::<Vec<_>>(),
            )
        });
        (status.max_bytes, topics.collect::<Vec<_>>())
    };
    assert_eq!(describe(&restored), describe(&store));
    let events = restored.named("whole-events");
    let lags = restored.status(WAIT).unwrap().topics.remove(0).groups;
    assert_eq!(
        lags.iter().map(|group| group.lag).collect::<Vec<_>>(),
        [2, 3]
    );
    let unread = drain(&events.subscribe("audit").unwrap());
    assert_eq!(values(&unread), "b c");
    assert!(unread.iter().all(|record| record.missed == 0));
    let late = events.subscribe("late").unwrap();
    assert_eq!(values(&drain(&late)), "");
    events.resume_group("late", WAIT).unwrap();
    assert_eq!(values(&drain(&late)), "a b c");
    assert_eq!(values(&records(&restored.named("whole-ring"))), "a b c");
    assert_eq!(get(&restored.named("whole-table"), "k"), "c");
    let queue = restored.named("whole-jobs");
    assert_eq!(values(&records(&queue)), "v2 v3 v5 v6");
    assert_eq!(jobs(&queue, None, None), ["once", "often"]);
    assert_eq!(queue.requeue("mail", WAIT).unwrap(), 1);
    let mut delivered: Vec<_> = drain(&worker(&queue, "mail"));
    delivered.sort_by_key(|job| job.value.clone());
    assert_eq!(values(&delivered), "v1 v2 v3 v5 v6");
    assert!(delivered.iter().all(|job| job.missed == 0));
}

#[test]
fn dead_letters_that_were_put_back_or_discarded_are_not_dead_again() {
    let (site, cluster) = (Site::new(), cluster("letters"));
    let store = open(&site, "d");
    let queue = store.topic("letters", Queue).unwrap();
    let worker = worker(&queue, "pay");
    for value in ["a", "b", "c", "d"] {
        queue.send(value, value).unwrap();
        let reject = Nack::Reject("bad".to_owned());
        store.nack(next(&worker).token, reject, WAIT).unwrap();
        site.run(&format!("push d {cluster} --create --groups"));
    }
    let of_key = |key: &str| {
        let mut filter = JobFilter::default();
        filter.group = Some("pay".to_owned());
        filter.key = Some(key.into());
        filter
    };
    queue.discard_jobs(&of_key("b"), WAIT).unwrap();
    queue.retry_jobs(&of_key("c"), WAIT).unwrap();
    site.run(&format!("push d {cluster} --groups"));
    // The dead-letter queue comes along with its topic.
    site.run(&format!("pull e letters {cluster} --groups"));
    let restored = open(&site, "e");
    let queue = restored.named("letters");
    assert_eq!(jobs(&queue, Some("pay"), Some(JobState::Dead)), ["a", "d"]);
    assert_eq!(jobs(&queue, Some("pay"), Some(JobState::Waiting)), ["c"]);
    assert_eq!(restored.status(WAIT).unwrap().topics[0].groups[0].dead, 2);
}

#[test]
fn an_outbox_and_a_table_fit_their_limit_and_continue_as_the_lost_source() {
    const LIMIT: u64 = 4 << 20;
    let (site, cluster) = (Site::new(), cluster("fits"));
    let push = format!("push d {cluster} --create --groups --local-group uplink");
    let store = open_limited(&site.path("d"), LIMIT);
    let outbox = declare(&store, "fits-outbox", Queue, |options| {
        options.groups = vec!["uplink".to_owned()];
    });
    let table = store.topic("fits-table", Table).unwrap();
    for round in 0..10 {
        for seed in round * 50..(round + 1) * 50 {
            outbox.send("k", noise(seed, 20_000)).unwrap();
            table.send("k", noise(seed, 20_000)).unwrap();
        }
        site.run(&push);
        // The second one copies more than the limit.
        if round % 9 == 0 {
            site.run(&format!("pull backup {cluster} --groups"));
        }
    }
    store.close().unwrap();
    std::fs::remove_dir_all(site.path("d")).unwrap();

    site.run(&format!("pull d {cluster} --groups"));
    let refused = format!("{push} --continue-after recreated");
    site.expect(&refused, 1, "restore it with `klog pull --take-over`");
    site.expect(
        &format!("pull d {cluster} --take-over"),
        0,
        "now continues as that source",
    );
    let store = open(&site, "d");
    let status = store.status(WAIT).unwrap();
    assert!(
        status.max_bytes == Some(LIMIT) && status.bytes < LIMIT / 4,
        "{status}"
    );
    assert_eq!(get(&store.named("fits-table"), "k"), noise(499, 20_000));
    let record = Message::new("k", "new");
    store
        .named("fits-outbox")
        .send_all(vec![record], &Patience::NONE)
        .unwrap();
    site.expect_all(
        &push,
        0,
        &["fits-outbox-0 records=1 ", "fits-table-0 records=0 "],
    );
    site.expect("groups d --group uplink --json", 0, "\"lag\":0");
    site.expect(
        &format!("pull all fits-outbox {cluster}"),
        0,
        "records=501 ",
    );
}

#[test]
fn a_take_over_fences_the_old_pusher() {
    let (site, cluster) = (Site::new(), cluster("fence"));
    let old = open(&site, "d");
    old.topic("fence", History).unwrap().send("k", "a").unwrap();
    let mut pusher = site.spawn(&format!("push d {cluster} --create --groups --follow"));
    site.wait_for(
        &mut pusher,
        &format!("pull trial {cluster} --groups"),
        "records=1",
    );
    site.run(&format!("pull e {cluster} --take-over"));
    old.named("fence").send("k", "old").unwrap();
    assert_eq!(pusher.wait().code(), Some(1), "{}", site.errors());
    let again = format!("push d {cluster} --groups --continue-after recreated");
    site.expect(&again, 1, "has replaced this store");
    open(&site, "e").named("fence").send("k", "b").unwrap();
    site.run(&format!("push e {cluster} --groups"));
    site.assert_committed("fence-0", "a b");
}

#[test]
fn a_repeated_pull_updates_a_restored_store_unless_it_was_written_to() {
    let (site, cluster) = (Site::new(), cluster("nightly"));
    let push = format!("push d {cluster} --create --groups");
    let pull = format!("pull e nightly nightly-table {cluster} --groups");
    let store = open(&site, "d");
    let queue = store.topic("nightly", Queue).unwrap();
    let table = store.topic("nightly-table", Table).unwrap();
    let worker = worker(&queue, "mail");
    let mut held = Vec::new();
    for value in ["a", "b", "c"] {
        queue.send(value, value).unwrap();
        table.send(value, value).unwrap();
        queue.cancel_send("b", WAIT).unwrap();
        queue
            .send_later(Message::unkeyed(value), HOUR, Some(value), WAIT)
            .unwrap();
        held.push(next(&worker));
        if value == "c" {
            store.ack(held[0].token, WAIT).unwrap();
        }
        site.run(&push);
        site.expect(&pull, 0, "pulled nightly-0 records=1 ");
    }
    site.expect(&pull, 0, "pulled nightly-table-0 records=0 ");
    let restored = open(&site, "e");
    assert_eq!(
        jobs(&restored.named("nightly"), Some("mail"), None),
        ["b", "c"]
    );
    assert_eq!(jobs(&restored.named("nightly"), None, None), ["a", "c"]);
    restored.named("nightly").send("k", "own").unwrap();
    restored.close().unwrap();
    site.expect(&pull, 1, "does not continue the local log");
    store.close().unwrap();
    site.expect(
        &format!("pull d {cluster} --take-over"),
        1,
        "a store needs a new directory",
    );
    assert_eq!(
        values(&records(&open(&site, "e").named("nightly"))),
        "b c own"
    );
    assert_eq!(get(&open(&site, "d").named("nightly-table"), "a"), "a");
}

#[test]
fn what_kafkas_clients_have_done_since_comes_back_too() {
    let (site, cluster) = (Site::new(), cluster("back"));
    let store = open(&site, "d");
    let _holder = half_done(&store, "back");
    site.run(&format!("push d {cluster} --create --groups"));
    assert_eq!(
        site.consume("back-0 read_committed mail resume"),
        "v2 v3 v4 v5 v6"
    );
    site.kafka("put back-0 k later");

    // With topic names, the result is the backup that a topic in use has always had.
    let plain = format!("pull plain back back.dead.mail {cluster} --groups");
    site.expect_all(&plain, 0, &["this is a plain copy", "back-0 records=8 "]);
    let queue = open(&site, "plain").topic("back", Queue).unwrap();
    assert_eq!(queue.requeue("mail", WAIT).unwrap(), 1);

    site.expect(
        &format!("pull e {cluster} --take-over"),
        0,
        "includes what other clients",
    );
    let restored = open(&site, "e");
    let queue = restored.named("back");
    assert_eq!(values(&drain(&worker(&queue, "mail"))), "later");
    queue.send("k", "home").unwrap();
    site.run(&format!("push e {cluster} --groups"));
    site.assert_committed("back-0", "v0 v1 v2 v3 v4 v5 v6 later home");
}

#[test]
fn the_reason_is_named_if_there_is_no_store_to_restore() {
    let (site, cluster) = (Site::new(), cluster("none"));
    let pull = format!("pull e {cluster} --take-over");
    site.expect(&pull, 1, "has no consistent state of a store");
    site.expect(
        &format!("pull e {cluster} --groups --follow"),
        2,
        "need the names",
    );
    for dir in ["one", "two"] {
        open(&site, dir)
            .topic("none", History)
            .unwrap()
            .send("k", dir)
            .unwrap();
    }
    let plain = format!("push one {cluster} --create --groups --source one --at-least-once");
    site.expect(&plain, 0, "without consistent states");
    site.expect(
        &format!("{pull} --source one"),
        1,
        "no consistent state of the source one",
    );
    for dir in ["one", "two"] {
        site.run(&format!("push {dir} {cluster} --groups --source {dir}"));
    }
    site.expect(
        &pull,
        1,
        "2 stores were pushed here; choose one with --source: one (",
    );
    site.run(&format!("pull first {cluster} --source one"));
    assert_eq!(values(&records(&open(&site, "first").named("none"))), "one");
    site.append("e", "other-0", "x");
    site.expect(
        &format!("{pull} --source two"),
        1,
        "a store needs a new directory",
    );
    site.run(&format!("pull f {cluster} --source two"));
    assert_eq!(values(&records(&open(&site, "f").named("none"))), "two");
    site.kafka("delete none");
    site.expect(
        &format!("pull g {cluster} --source two"),
        1,
        "was deleted or re-created",
    );
}

#[test]
fn the_documented_acls_of_a_push_and_a_pull_suffice_for_a_store() {
    const LOGIN: &str =
        "-F secure -X sasl.mechanism=PLAIN -X sasl.username=limited --progress-topic strict.log";
    let site = Site::new();
    let store = open(&site, "d");
    let _holder = half_done(&store, "strict-jobs");
    let queue = store.named("strict-jobs");
    queue
        .send_later(Message::unkeyed("x"), HOUR, None, WAIT)
        .unwrap();
    for acl in [
        "topic strict-jobs* write describe_configs create",
        "topic strict.log read write describe_configs create",
        "transactional_id klog-push-strict write",
    ] {
        site.kafka(&format!("allow limited {acl}"));
    }
    site.run(&format!("push d {LOGIN} --create --source strict"));
    let push = format!("push d {LOGIN} --create --groups --source strict");
    site.expect(&push, 1, "needs the ACL Read on topic strict-jobs");
    site.kafka("allow limited topic strict-jobs* read");
    site.expect(&push, 1, "needs the ACL Read on group mail");
    site.kafka("allow limited group mail read");
    site.expect_all(
        &push,
        1,
        &["timers are not pushed", "on topic strict.log-timers-strict"],
    );
    let pull = format!("pull e {LOGIN} --groups");
    site.expect(&pull, 1, "the store had timers");
    site.expect(&format!("{pull} --skip-gaps"), 0, "the store had timers");
    site.kafka("allow limited topic strict.log-timers-* write describe_configs create read");
    site.run(&push);
    site.run(&format!("pull f {LOGIN} --take-over"));
    assert_eq!(
        jobs(&open(&site, "f").named("strict-jobs"), None, None),
        ["x"]
    );
}

#[test]
fn an_update_has_the_finished_jobs_that_a_backup_or_a_new_group_needs() {
    let (site, cluster) = (Site::new(), cluster("again"));
    let push = format!("push d {cluster} --create --groups");
    let store = open(&site, "d");
    let _holder = half_done(&store, "again");
    site.run(&push);
    let backup = format!("pull named again {cluster} --groups");
    site.run(&backup);
    site.run(&format!("pull trial {cluster} --groups"));
    let queue = store.named("again");
    queue.send("k", "v7").unwrap();
    let mut filter = JobFilter::default();
    filter.group = Some("mail".to_owned());
    filter.state = Some(JobState::Waiting);
    queue.discard_jobs(&filter, WAIT).unwrap();
    site.run(&push);
    site.run(&backup);
    assert_eq!(
        site.run("cat named again-0 --template %v"),
        "v2\nv3\nv5\nv6\nv7\n"
    );

    drop(queue.subscribe("new").unwrap());
    site.run(&push);
    site.run(&backup);
    site.run(&format!("pull trial {cluster} --take-over"));
    for dir in ["named", "trial"] {
        let unread = drain(&open(&site, dir).named("again").subscribe("new").unwrap());
        assert_eq!(values(&unread), "v0 v1 v2 v3 v4 v5 v6 v7");
    }
}

#[test]
fn a_rewound_group_is_not_moved_to_its_old_offset_in_the_cluster() {
    let (site, cluster) = (Site::new(), cluster("rewound"));
    let push = format!("push d {cluster} --create --groups");
    let store = open(&site, "d");
    let events = store.topic("rewound", History).unwrap();
    let reader = events.subscribe("audit").unwrap();
    for value in ["a", "b", "c"] {
        events.send("k", value).unwrap();
        store.ack(next(&reader).token, WAIT).unwrap();
    }
    drop(reader);
    site.run(&push);
    events.delete_group("audit", WAIT).unwrap();
    site.run(&push);
    drop(events.subscribe("audit").unwrap());
    site.run(&push);
    store.close().unwrap();
    for _ in 0..2 {
        std::fs::remove_dir_all(site.path("d")).unwrap();
        site.run(&format!("pull d {cluster} --take-over"));
        let unread = drain(
            &open(&site, "d")
                .named("rewound")
                .subscribe("audit")
                .unwrap(),
        );
        assert_eq!(values(&unread), "a b c");
        site.run(&push);
    }
}

#[test]
fn a_topic_is_restored_with_its_own_codec() {
    let (site, cluster) = (Site::new(), cluster("codec"));
    let store = open(&site, "d");
    let ring = declare(&store, "codec", Ring, |options| {
        options.max_bytes = Setting::Limit(1 << 20);
        options.config = vec![("compression.type".to_owned(), "zstd".to_owned())];
    });
    for seed in 0..60 {
        let hex = noise(seed, 20_000)
            .bytes()
            .map(|byte| b'a' + byte % 8)
            .collect::<Vec<_>>();
        ring.send("k", hex).unwrap();
    }
    site.run(&format!("push d {cluster} --create --groups"));
    site.expect_no_warning(&format!("pull e {cluster} --groups"));
    let bytes = |store: &Store| store.status(WAIT).unwrap().topics[0].bytes;
    assert!(bytes(&open(&site, "e")) <= bytes(&store) / 10 * 11);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn a_get_in_a_restored_history_reads_little() {
    let (site, cluster) = (Site::new(), cluster("looked-up"));
    let history = open(&site, "d").topic("looked-up", History).unwrap();
    let record = |key: u64| klog::store::Message::new(key.to_string(), noise(key, 200));
    history
        .send_all((0..2000).map(record).collect(), WAIT)
        .unwrap();
    site.run(&format!("push d {cluster} --create --groups"));
    let bytes_read = || -> u64 {
        let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    for (dir, option, bytes_max) in [("e", "", 32_000), ("f", " --codec none", 4000)] {
        site.run(&format!("pull {dir} {cluster} --groups{option}"));
        let restored = open(&site, dir).named("looked-up");
        let get = |key: u64| restored.get(key.to_string(), WAIT).unwrap().unwrap();
        get(0);
        let before = bytes_read();
        for key in 1..=20 {
            assert_eq!(get(97 * key).message.value, record(97 * key).value);
        }
        let per_get = (bytes_read() - before) / 20;
        println!("{per_get} bytes for each get{option}");
        assert!(per_get < bytes_max, "{per_get}{option}");
    }
}
