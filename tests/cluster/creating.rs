//! The configuration of the topics that `klog push --create` creates.

use klog::TopicKind::History;
use klog::store::{Message, Setting};
use klog::{Clock, SystemClock};

use crate::site::Site;
use crate::stores::{WAIT, declare, open};
use crate::support::engine::{append, log, rec};

#[test]
fn the_limits_of_a_local_buffer_stay_local() {
    const LIMITS: &str =
        "retention.bytes=4M,retention.ms=1h,segment.bytes=1M,max.message.bytes=2000";
    let site = Site::new();
    site.append("d", "buffer-0", "a");
    site.run(&format!(
        "config d buffer --set {LIMITS},compression.type=zstd"
    ));
    site.append("d", "roomy-0", "a");
    site.run("config d roomy --set retention.ms=-1,max.message.bytes=2000000");
    let mut follower = site.spawn("push d -b --create --follow --progress-topic buffer.log");
    site.wait_for(
        &mut follower,
        "push d -b --status --progress-topic buffer.log",
        "roomy-0 next=1 ",
    );
    let omitted = "--add-config max.message.bytes=2000,retention.bytes=4194304,retention.ms=3600000,segment.bytes=1048576";
    assert!(site.errors().contains(omitted), "{}", site.errors());
    assert_eq!(
        ["buffer", "roomy", "buffer.log"].map(|topic| site.overrides(topic)),
        [
            "compression.type=zstd",
            "max.message.bytes=2000000 retention.ms=-1",
            "cleanup.policy=compact delete.retention.ms=600000 segment.bytes=1048576"
        ]
    );
}

#[test]
fn a_restore_keeps_the_retention_and_the_timestamps() {
    const KEPT: &str = "retention.bytes=5000000 retention.ms=86400000";
    let site = Site::new();
    site.kafka(&format!(
        "create stamped 1 {KEPT} message.timestamp.type=LogAppendTime message.timestamp.before.max.ms=1"
    ));
    site.kafka("put stamped-0 k a");
    site.run("pull d stamped -b --retention-time 1h");
    site.expect(
        "push d -b --create --rename stamped=unstamped",
        0,
        "message.timestamp.type=LogAppendTime",
    );
    assert_eq!(site.overrides("unstamped"), KEPT);
    site.assert_committed("unstamped-0", "a");
    site.run("pull e unstamped -b");
    assert_eq!(site.run("cat e unstamped"), site.run("cat d stamped"));
}

#[test]
fn a_log_without_an_age_limit_keeps_its_old_records_in_the_cluster() {
    const DAY: i64 = 86_400_000;
    let site = Site::new();
    let home = site.home("d");
    home.clock.set(SystemClock.now());
    let manager = home.open();
    let old = rec(SystemClock.now().0 - 30 * DAY, "k", "old");
    append(&log(&manager, "ageless-0"), &[old]);
    manager.close().unwrap();
    site.expect_no_warning("push d -b --create");
    assert_eq!(site.overrides("ageless"), "retention.ms=-1");
    site.assert_committed("ageless-0", "old");
}

#[test]
fn records_that_the_target_would_delete_at_once_are_not_sent() {
    let site = Site::new();
    site.append("d", "perishing-0", "a b");
    site.run("config d perishing --set retention.ms=1d");
    site.append("d", "cramped-0", "c");
    site.kafka("create cramped 1 retention.bytes=10");
    site.append("d", "durable-0", "d");
    let parts = [
        "the retention of perishing-0 would delete records",
        "retention.ms is 1 d",
        "--topic perishing --add-config retention.ms=-1",
        "retention.bytes is 10 B",
    ];
    site.expect_all("push d -b --create", 1, &parts);
    site.expect("push d perishing -b --follow", 1, parts[0]);
    site.assert_committed("durable-0", "d");
    let unsent = ["perishing-0 next=0 ", "cramped-0 next=0 "];
    site.expect_all("push d -b --status", 0, &unsent);
    site.expect_all(
        "push d -b --continue-after refused",
        0,
        &[parts[0], "perishing-0 records=2 "],
    );
    site.expect_no_warning("push d -b");
}

#[test]
fn records_beyond_the_maximum_age_of_a_store_are_no_loss() {
    let site = Site::new();
    let store = open(&site, "d");
    let topic = declare(&store, "aging", History, |options| {
        options.max_age_ms = Setting::Limit(3_600_000);
    });
    let mut expired = Message::new("k", "expired");
    expired.timestamp = Some(SystemClock.now().0 - 7_200_000);
    let messages = vec![expired, Message::new("k", "fresh")];
    topic.send_all(messages, WAIT).unwrap();
    site.kafka("create aging-fast 1 retention.ms=60000");
    site.expect(
        "push d -b --rename aging=aging-fast",
        1,
        "aging-fast deletes records after 1 min",
    );
    site.expect("push d -b --create", 0, "aging-0 records=2 ");
}
