//! `klog push --status` reports a state that has stopped or lost records, and `--check` exits with 1 then.

use klog::TopicKind::{History, Queue};
use klog::store::{Message, Setting};
use klog::{Clock, SystemClock};

use crate::site::Site;
use crate::stores::*;

const DAY_MS: u64 = 86_400_000;
const STOPPED: &str = "the store's states have stopped at ";
/// Without a tolerance, `--check` does not wait for a later state.
const CHECK: &str = "--status --check --max-state-age 0s";

/// A key of the first object that a successful status prints.
fn reported(site: &Site, push: &str, key: &str) -> String {
    let status = site.run(&format!("{push} --status --json"));
    let first: serde_json::Value = serde_json::from_str(status.lines().next().unwrap()).unwrap();
    first.get(key).unwrap().to_string()
}

#[test]
fn a_change_that_no_state_follows_is_reported() {
    let (site, cluster) = (Site::new(), cluster("lagging"));
    let push = format!("push d {cluster}");
    let (renew, check) = (
        format!("{push} --create --groups"),
        format!("{push} {CHECK}"),
    );
    let store = open(&site, "d");
    let queue = store.topic("lagging", Queue).unwrap();
    let member = worker(&queue, "lagging");
    queue.send("k", "1").unwrap();
    site.expect_no_warning(&format!("{push} --status"));
    site.expect(&check, 1, "no consistent state");
    site.run(&format!("{renew} --local-group uplink"));
    // An idle store needs no later state.
    site.run(&check);

    // A finished job changes no topic's end.
    store
        .ack(member.receive(WAIT).unwrap().token, WAIT)
        .unwrap();
    site.expect_all(&check, 1, &[STOPPED, "lagging-0 has changed"]);
    site.expect(&format!("{push} --status --max-state-age 0s"), 0, STOPPED);
    site.run(&format!("{push} --status --check"));
    assert_eq!(reported(&site, &push, "state_stopped"), "null");

    site.run(&renew);
    set_timer(&queue, "timer");
    site.expect(&check, 1, STOPPED);

    site.append("plain", "lagging-plain-0", "a");
    site.expect(&format!("push plain -b {CHECK}"), 1, "is not a store");
    site.expect("push d -b --check", 2, "--status");
}

#[test]
fn an_obstacle_to_the_next_state_is_reported_at_once() {
    let (site, cluster) = (Site::new(), cluster("held"));
    let push = format!("push d {cluster}");
    let renew = format!("{push} --create --groups");
    let send = |topic| {
        let store = open(&site, "d");
        store.topic(topic, History).unwrap().send("k", "v").unwrap();
    };
    let stopped = || reported(&site, &push, "state_stopped");
    send("held-a");
    site.run(&renew);
    send("held-b");
    assert!(stopped().contains("the cluster has no topic held-b"));

    // The check waits for a pusher that is about to remove the obstacle.
    let mut waiting = site.spawn(&format!("{push} --status --check"));
    site.run(&renew);
    assert!(waiting.wait().success(), "{}", site.errors());
    site.run(&format!("push d held-a {cluster} {CHECK}"));

    send("held-a");
    site.run(&push);
    assert!(stopped().contains("held-a-0 were pushed without states"));
    site.run(&renew);
    assert_eq!(stopped(), "null");

    std::fs::remove_dir_all(site.path("d/held-b-0")).unwrap();
    site.expect(&format!("{push} --status"), 1, "held-b-0 is missing");
    site.forget_logs("d");
    assert!(stopped().contains("by one without held-b"));
}

#[test]
fn records_that_the_cluster_has_deleted_are_reported_if_the_state_needs_them() {
    let (site, cluster) = (Site::new(), cluster("eroded"));
    let push = format!("push d {cluster} --source first");
    let check = format!("{push} {CHECK}");
    let store = open(&site, "d");
    let history = store.topic("eroded", History).unwrap();
    let queue = store.topic("eroded-jobs", Queue).unwrap();
    let member = worker(&queue, "eroded");
    let recent = declare(&store, "eroded-recent", History, |options| {
        options.max_age_ms = Setting::Limit(DAY_MS);
    });
    // These records share a segment, so the log keeps the two that have expired.
    let cutoff = SystemClock.now().0 - DAY_MS.cast_signed();
    for minutes in [-11, -10, 10, 11] {
        history.send("k", "v").unwrap();
        queue.send("k", "v").unwrap();
        let mut record = Message::new("k", "v");
        record.timestamp = Some(cutoff + minutes * 60_000);
        recent.send_all(vec![record], WAIT).unwrap();
    }
    store
        .ack(member.receive(WAIT).unwrap().token, WAIT)
        .unwrap();
    site.run(&format!("{push} --create --groups"));

    // A finished job and expired records are not needed.
    site.kafka("trim eroded-jobs 0 1");
    site.kafka("trim eroded-recent 0 2");
    site.run(&check);
    assert_eq!(reported(&site, &push, "state_deleted"), "null");

    site.kafka("trim eroded 0 3");
    site.kafka("trim eroded-recent 0 3");
    site.kafka("delete eroded-jobs");
    let parts = [
        "offsets 0..2 of eroded-0",
        "topic eroded-jobs",
        "of eroded-recent-0",
    ];
    site.expect_all(&check, 1, &parts);
    let some = format!("{push} eroded");
    site.expect_all(&format!("{some} --status"), 0, &parts);
    assert!(reported(&site, &some, "state_deleted").contains(parts[0]));

    // The remedy that the message names.
    let again = format!("push d {cluster} --source second");
    site.run(&format!("{again} --create --groups"));
    site.run(&format!("{again} {CHECK}"));
    site.run(&format!("pull e {cluster} --source second"));
    assert_eq!(records(&open(&site, "e").named("eroded")).len(), 4);
}
