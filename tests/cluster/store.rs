//! `klog push` from a store.

use std::path::Path;

use klog::store::{StoreOptions, SubscribeOptions, TopicOptions};
use klog::{Patience, Store, TopicKind};

use crate::site::Site;
use crate::support::jobs;

#[test]
fn a_push_follows_a_store_through_its_owners_and_skips_no_unfinished_job() {
    let site = Site::new();
    let mut owner = Store::open(site.path("d")).unwrap();
    let _worker = jobs::half_done(&owner, "chores");
    let pushed = site.run("push d -b --create --groups");
    assert!(!pushed.contains("__consumer_offsets"), "{pushed}");
    site.assert_committed("chores-0", "v0 v1 v2 v3 v4 v5 v6");
    assert_eq!(
        site.consume("chores-0 read_committed mail resume"),
        "v2 v3 v4 v5 v6"
    );

    let mut follower = site.spawn("push d chores -b --follow --local-group uplink");
    for end in 8..11 {
        let successor = Store::open(site.path("d")).unwrap();
        std::mem::replace(&mut owner, successor).close().unwrap();
        owner.named("chores").send("k", "new").unwrap();
        site.wait_for(
            &mut follower,
            "groups d --group uplink --json",
            &format!("\"current_offset\":{end},"),
        );
    }
    site.assert_committed("chores-0", "v0 v1 v2 v3 v4 v5 v6 new new new");
}

#[test]
fn the_documented_push_serves_a_group_of_an_outbox() {
    let page = include_str!("../../docs/using/outbox.md");
    let line = page.lines().find_map(|line| line.strip_prefix("    klog "));
    let site = Site::new();
    let store = Store::open(site.path("data")).unwrap();
    let mut options = TopicOptions::default();
    options.groups = vec!["mail".to_owned(), "audit".to_owned()];
    let outbox = store
        .declare(
            "outbox",
            Some(TopicKind::Queue),
            &options,
            &Patience::ENDLESS,
        )
        .unwrap();
    outbox.send("k", "before").unwrap();
    let mut push = site.spawn(&line.unwrap().replace(" broker:9092", ""));
    let position = "groups data --group audit --json";
    site.wait_for(&mut push, position, "\"current_offset\":1,");
    outbox.send("k", "after").unwrap();
    site.wait_for(&mut push, position, "\"current_offset\":2,");
    site.assert_committed("outbox-0", "before after");
}

#[test]
fn the_unsent_jobs_that_compaction_has_removed_count_as_deleted() {
    let site = Site::new();
    let store = Store::open(site.path("d")).unwrap();
    let worker = jobs::worker(&store, "sparse");
    store.named("sparse").send("k", "first").unwrap();
    store
        .ack(jobs::next(&worker).token, &Patience::ENDLESS)
        .unwrap();
    site.run("push d sparse -b --create");
    jobs::pass_stuck_jobs(&store, "sparse");
    // The background would continue to compact the queue.
    store.close().unwrap();
    let left = values_in(&site.path("d"), "sparse");
    site.expect(
        "push d sparse -b",
        1,
        "were deleted locally before they were pushed; --continue-after deleted",
    );
    site.assert_committed("sparse-0", "first stuck");
    site.expect(
        "push d sparse -b --continue-after deleted",
        0,
        "continuing with the others",
    );
    site.assert_committed("sparse-0", &format!("first {}", left.join(" ")));
    site.expect(
        "groups d --group mail --topic sparse --reset-offsets --to-earliest",
        0,
        "only the others are replayed",
    );
}

fn values_in(dir: &Path, topic: &str) -> Vec<String> {
    let endless = &Patience::ENDLESS;
    let mut options = StoreOptions::default();
    options.read_only = true;
    let store = Store::open_with(dir, &options, endless).unwrap();
    let reader = store
        .named(topic)
        .subscribe_with(None, &SubscribeOptions::default(), endless)
        .unwrap();
    let records = std::iter::from_fn(|| reader.receive(&Patience::NONE).ok());
    records
        .map(|record| String::from_utf8(record.message.value.unwrap()).unwrap())
        .collect()
}
