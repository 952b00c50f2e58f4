//! The configuration of the topics that `klog push --create` creates.

use klog::io::{Clock, SystemClock};

use crate::site::Site;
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
