//! docs/operating/moving-to-kafka.md, and the configuration that the kinds give their targets.

use std::time::Duration;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{Message, Setting, When};

use crate::harness::wait_until;
use crate::site::Site;
use crate::stores::*;
use crate::support::jobs::{half_done, next};

#[test]
fn the_commands_of_the_page_move_a_store_and_restore_it() {
    let page = include_str!("../../docs/operating/moving-to-kafka.md");
    let lines = page.lines().filter(|line| line.starts_with("    "));
    let lines = lines.filter_map(|line| line.trim().strip_prefix("klog "));
    let lines: Vec<_> = lines
        .map(|line| line.replace("-b broker:9092", &cluster("page")))
        .collect();
    let [follow, status, finish, restore] = &lines[..] else {
        panic!("{lines:?}");
    };
    let site = Site::new();
    let store = open(&site, "data");
    let holder = half_done(&store, "page-jobs");
    let events = store.topic("page-events", History).unwrap();
    let reader = events.subscribe("audit").unwrap();
    let hourly = When::Every(Duration::from_hours(1));
    events
        .send_later(Message::unkeyed("tick"), hourly, Some("report"), WAIT)
        .unwrap();
    let mut pusher = site.spawn(follow);
    for (value, end) in [("a", 1), ("b", 2), ("c", 3)] {
        events.send("k", value).unwrap();
        site.wait_for(&mut pusher, status, &format!("page-events-0 next={end} "));
    }
    let said = site.said(status);
    for part in [
        "page-jobs-0: a Kafka consumer of group mail would repeat 1 finished job",
        "page-events: Kafka will not fire 1 timer, including 1 schedule; the next is report",
    ] {
        assert!(said.contains(part), "{said}");
    }
    site.expect_all(
        &format!("{status} --json"),
        0,
        &[r#""repeats":{"mail":1}"#, r#""timers":1"#],
    );
    drop(pusher);
    store.ack(next(&reader).token, WAIT).unwrap();
    drop((holder, reader));
    store.close().unwrap();
    site.run(finish);

    std::fs::remove_dir_all(site.path("data")).unwrap();
    site.run(restore);
    let store = open(&site, "data");
    let mut pusher = site.spawn(follow);
    store.named("page-events").send("k", "d").unwrap();
    site.wait_for(&mut pusher, status, "unsent=0\nstatus page-jobs-0");
    site.assert_committed("page-events-0", "a b c d");
    drop(pusher);
    site.run(finish);
    assert_eq!(
        site.consume("page-events-0 read_committed audit resume"),
        "b c d"
    );
    assert_eq!(
        site.consume("page-jobs-0 read_committed mail resume"),
        "v2 v3 v4 v5 v6"
    );
}

#[test]
fn a_consumer_sees_a_transaction_and_its_acknowledgement_together() {
    let (site, cluster) = (Site::new(), cluster("together"));
    let store = open(&site, "d");
    let input = store.topic("together-in", History).unwrap();
    let output = store.topic("together-out", History).unwrap();
    let reader = input.subscribe("copier").unwrap();
    for value in ["a", "b", "c"] {
        input.send("k", value).unwrap();
    }
    let push = format!("push d {cluster} --create --groups");
    site.run(&push);
    for (done, copied) in [("1", "a"), ("2", "a b")] {
        let pusher = site.spawn(&format!("{push} --follow"));
        let record = next(&reader);
        let copy = |tx: &mut klog::store::Transaction| {
            tx.send(&output, "k", record.value.clone().unwrap())?;
            tx.ack(record.token)
        };
        store.update(WAIT, copy).unwrap();
        site.assert_committed("together-out-0", copied);
        drop(pusher);
        wait_until(|| site.kafka("position copier together-in-0") == [done]);
    }
}

#[test]
fn kinds_decide_the_configuration_of_new_topics() {
    let (site, cluster) = (Site::new(), cluster("kind"));
    let store = open(&site, "d");
    for kind in [Queue, Ring, History, Table] {
        let topic = declare(&store, &format!("kind-{kind}"), kind, |options| {
            options.max_bytes = Setting::Limit(1 << 20);
        });
        topic.send("k", "v").unwrap();
    }
    let said = site.said(&format!("push d {cluster} --create --groups"));
    for kind in [Queue, Ring, History, Table] {
        let is_for_ever = said.contains(&format!("kind-{kind} has no retention limit"));
        assert_eq!(is_for_ever, matches!(kind, Queue | Ring), "{said}");
        // Only the limit of a ring deletes, so only that may be suggested.
        let is_suggested = said.contains(&format!("kind-{kind} --add-config retention.bytes=1"));
        assert_eq!(is_suggested, kind == Ring, "{said}");
    }
    // A restored log has a topic id, as a broker's has.
    site.run(&format!("pull e {cluster} --groups"));
    site.run(&format!(
        "push e kind-history {cluster} --create --source e --rename kind-history=kind-again"
    ));
    for topic in ["kind-queue", "kind-history", "kind-again", "kind-table"] {
        let policy = if topic == "kind-table" {
            "compact"
        } else {
            "delete"
        };
        let overrides = site.overrides(topic);
        let expected = [
            &format!("cleanup.policy={policy}"),
            "retention.bytes=-1",
            "retention.ms=-1",
        ];
        assert!(
            expected.iter().all(|pair| overrides.contains(pair)),
            "{topic}: {overrides}"
        );
    }
}

#[test]
fn a_target_that_would_lose_records_is_named_with_a_remedy_that_works() {
    let (site, cluster) = (Site::new(), cluster("unfit"));
    let store = open(&site, "d");
    for (name, kind, config, warning) in [
        ("unfit-a", History, "cleanup.policy=compact", "is compacted"),
        (
            "unfit-b",
            History,
            "retention.ms=86400000",
            "deletes records after",
        ),
        (
            "unfit-c",
            Table,
            "retention.ms=604800000",
            "deletes records after",
        ),
        (
            "unfit-d",
            History,
            "retention.bytes=9000000 retention.ms=-1",
            "deletes records beyond",
        ),
        ("unfit-e", Queue, "cleanup.policy=compact", "is compacted"),
    ] {
        store.topic(name, kind).unwrap().send("k", "v").unwrap();
        site.kafka(&format!("create {name} 1 {config}"));
        let push = format!("push d {name} {cluster}");
        site.expect(&push, 1, "--continue-after refused accepts that");
        site.assert_committed(&format!("{name}-0"), "");
        let said = String::from_utf8(site.output(&push).stderr).unwrap();
        assert!(
            said.contains(&format!("topic {name} {warning}")),
            "{name}: {said}"
        );
        for pair in said.trim().rsplit(' ').next().unwrap().split(',') {
            site.kafka(&format!("alter TOPIC {name} {}", pair.replace('=', " ")));
        }
        wait_until(|| site.succeeds(&push));
        assert!(!site.said(&push).contains("To keep them all"));
        site.assert_committed(&format!("{name}-0"), "v");
    }
}

#[test]
fn the_remedy_for_a_local_group_works_on_each_kind() {
    let (site, cluster) = (Site::new(), cluster("keep"));
    let store = open_limited(&site.path("d"), 32 << 20);
    let _holder = half_done(&store, "keep-queue");
    for kind in [Ring, History, Table] {
        store.topic(&format!("keep-{kind}"), kind).unwrap();
    }
    let push = format!("push d {cluster} --create --local-group uplink");
    let said = site.said(&push);
    assert!(
        said.contains("keep-ring is a ring, which deletes records at its size limit"),
        "{said}"
    );
    let mut remedied = Vec::new();
    for line in said
        .lines()
        .filter(|line| line.contains("keeps no records"))
    {
        let word_after = |lead: &str| line.split_once(lead).unwrap().1.split(' ').next().unwrap();
        site.run(&format!(
            "config d {} --set {}",
            word_after("topic "),
            word_after("; set ")
        ));
        remedied.push(word_after("topic "));
    }
    assert_eq!(remedied, ["keep-queue", "keep-queue.dead.mail"]);
    assert!(!site.said(&push).contains("keeps no records"));
}
