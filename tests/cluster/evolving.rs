//! The states continue while a store adds, deletes and empties topics. This runs the unit and the check of docs/operating/cluster.md.

use klog::TopicKind::{History, Queue, Table};

use crate::harness::wait_until;
use crate::manual::samples;
use crate::site::Site;
use crate::stores::*;
use crate::unattended::unit_options;

#[test]
fn a_first_worker_needs_no_create_for_its_dead_letter_queue() {
    let (site, cluster) = (Site::new(), cluster("errands"));
    let push = format!("push d {cluster} --rename errands=all-errands");
    let store = open(&site, "d");
    let queue = store.topic("errands", Queue).unwrap();
    queue.send("k", "1").unwrap();
    site.run(&format!("{push} --create --groups"));
    worker(&queue, "errands");
    queue.send("k", "2").unwrap();
    site.expect(&push, 1, "the cluster has no topic errands.dead.errands");
    site.expect(&format!("{push} --groups"), 0, "errands.dead.errands-0");
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(values(&records(&open(&site, "e").named("errands"))), "1 2");

    // Other topics still need the option, and so do their dead-letter queues.
    worker(&store.topic("errands-more", Queue).unwrap(), "errands");
    site.expect_all(
        &format!("{push} --groups"),
        1,
        &[
            "no topic errands-more;",
            "no topic errands-more.dead.errands;",
        ],
    );
}

#[test]
fn the_documented_unit_follows_new_and_emptied_topics() {
    let (site, cluster) = (Site::new(), cluster("grown"));
    let store = open(&site, "d");
    let table = |partitions| {
        declare(&store, "grown-table", Table, |options| {
            options.partitions = Some(partitions);
        })
    };
    let queue = store.topic("grown-queue", Queue).unwrap();
    let keys = ["a", "b", "c", "d", "e", "f"];
    for key in keys {
        table(2).send(key, "old").unwrap();
    }
    let mut pusher = site.spawn(&format!("push d {cluster} {}", unit_options()));
    let status = format!("push d {cluster} --status --json --max-state-age 0s");
    let mut await_state = || {
        let is_current = |line: &str| {
            line.contains(r#""state_stopped":null"#) && !line.contains(r#""state_age_ms":null"#)
        };
        wait_until(|| {
            assert!(pusher.0.try_wait().unwrap().is_none(), "{}", site.errors());
            is_current(&text(Some(&site.output(&status).stdout)))
        });
    };
    await_state();

    worker(&queue, "grown");
    set_timer(&queue, "timer");
    let history = store.topic("grown-history", History).unwrap();
    history.send("k", "1").unwrap();
    // The second partition returns after a state that lacks it.
    for partitions in [1, 3] {
        store.delete_topic("grown-table", WAIT).unwrap();
        table(partitions).send("a", "new").unwrap();
        await_state();
    }
    let [check] = samples("Monitor the states");
    site.run(&check.replace("data -b", &format!("d {cluster}")));
    site.run(&format!("pull e {cluster} --groups"));
    let restored = open(&site, "e");
    let found = keys.map(|key| get(&restored.named("grown-table"), key));
    assert_eq!(found.join(" "), "new - - - - -");
    assert_eq!(values(&records(&restored.named("grown-history"))), "1");
    assert_eq!(jobs(&restored.named("grown-queue"), None, None), ["timer"]);
}

#[test]
fn a_recreated_topic_continues_only_if_the_store_has_deleted_it() {
    let (site, cluster) = (Site::new(), cluster("emptied"));
    let push = |dir: &str| format!("push {dir} {cluster} --groups");
    let fill = |dir, key| {
        let store = open(&site, dir);
        let table = store.topic("emptied", Table).unwrap();
        table.send(key, "v").unwrap();
        let queue = store.topic("emptied-jobs", Queue).unwrap();
        worker(&queue, "emptied");
        queue.send("k", key).unwrap();
    };
    let empty = |dir| {
        for topic in ["emptied", "emptied-jobs"] {
            open(&site, dir).delete_topic(topic, WAIT).unwrap();
        }
    };
    let content = |dir| {
        let store = open(&site, dir);
        let rows = ["a", "b", "c"].map(|key| get(&store.named("emptied"), key));
        let jobs = jobs(&store.named("emptied-jobs"), Some("emptied"), None);
        format!("{} {}", rows.concat(), jobs.concat())
    };
    fill("d", "a");
    site.run(&format!("{} --create", push("d")));
    site.run("copy d backup");
    empty("d");
    fill("d", "b");
    site.expect(&format!("push d {cluster}"), 1, "the log was re-created");
    let status = format!("push d {cluster} --status --max-state-age 0s");
    site.expect(&status, 0, "emptied-0 has changed");
    // Only the table fails the push, and only once.
    let earlier = [
        "consumers still find them in emptied-0. The later records are copied",
        "warning: emptied-jobs-0: the store has deleted",
    ];
    site.expect_all(&push("d"), 1, &earlier);
    site.run(&push("d"));
    // The backup has other logs than the state too, but has deleted none.
    site.expect(&push("backup"), 1, "lists no deletion of them");
    site.run(&format!("pull e {cluster} --take-over"));
    assert_eq!(content("e"), "-v- b");

    empty("e");
    fill("e", "c");
    site.run(&format!("{} --continue-after deleted", push("e")));
    site.run(&format!("pull f {cluster} --groups"));
    assert_eq!(content("f"), "--v c");
}

#[test]
fn a_recreated_partition_may_appear_after_the_first_one_was_pushed() {
    let (site, cluster) = (Site::new(), cluster("staggered"));
    let push = format!("push d {cluster} --create --groups");
    let keys = ["a", "b", "c", "d", "e", "f"];
    let fill = |value| {
        let store = open(&site, "d");
        let table = declare(&store, "staggered", Table, |options| {
            options.partitions = Some(2);
        });
        for key in keys {
            table.send(key, value).unwrap();
        }
    };
    fill("old");
    site.run(&push);
    open(&site, "d").delete_topic("staggered", WAIT).unwrap();
    fill("new");
    // As a follower may find the directory while the owner is creating the partitions.
    let (second, aside) = (site.path("d/staggered-1"), site.path("aside"));
    std::fs::rename(&second, &aside).unwrap();
    site.forget_logs("d");
    site.expect(&push, 1, "staggered-0: the store has deleted");
    std::fs::rename(&aside, &second).unwrap();
    site.expect(&push, 1, "staggered-1: the store has deleted");
    site.run(&format!("pull e {cluster} --groups"));
    let restored = open(&site, "e");
    let found = keys.map(|key| get(&restored.named("staggered"), key));
    assert_eq!(found, ["new"; 6]);
}
