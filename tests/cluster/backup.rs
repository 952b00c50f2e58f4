//! `klog pull` as a continuous backup, and unusual records.

use klog::unstable::format::batch::set_base_timestamp;
use klog::unstable::format::builder::BatchOptions;
use klog::{AppendOptions, LeaderEpoch, Origin, TimestampMs};

use crate::site::{Site, noise};
use crate::support::engine::{NOW, Rec, batch, log, rec};

#[test]
fn a_gap_in_a_partition_that_was_empty_is_reported() {
    let site = Site::new();
    site.kafka("create vacant 1");
    site.run("pull d vacant -b");
    site.kafka("produce vacant-0 none plain 0 3");
    site.kafka("trim vacant 0 2");
    site.expect(
        "pull d vacant -b",
        1,
        "deleted offsets 0..1 before they were pulled",
    );
    site.expect("pull d vacant -b --skip-gaps", 0, " records=1 ");
}

#[test]
fn negative_timestamps_are_kept_and_unreadable_headers_are_reported() {
    let site = Site::new();
    let manager = site.home("d").open();
    let options = BatchOptions {
        leader_epoch: LeaderEpoch(0),
        ..BatchOptions::default()
    };
    let mut old = batch(
        &[
            rec(0, "k", "a"),
            rec(9, "k", "b"),
            rec(86_400_007, "k", "c"),
        ],
        &options,
    );
    set_base_timestamp(&mut old, TimestampMs(-86_400_000));
    let as_follower = AppendOptions {
        origin: Origin::Replication,
        ..AppendOptions::default()
    };
    log(&manager, "odd-0")
        .append_batches(&old, &as_follower)
        .unwrap();
    manager.close().unwrap();
    let crowded = Rec {
        headers: vec![("h".to_owned(), None); 100_001],
        ..rec(NOW, "k", "d")
    };
    site.append_records("d", "odd-0", &[crowded]);
    site.run("push d -b --create --at-least-once");
    site.expect(
        "pull e odd -b",
        1,
        "odd-0 offset 3: librdkafka cannot read the headers",
    );
    let cat = || site.run("cat e odd --template %T|%v");
    assert_eq!(cat(), "-86400000|a\n-86399991|b\n7|c\n");
    site.expect(
        "pull e odd -b --skip-gaps",
        0,
        "offset 3 is copied without headers",
    );
    site.expect_no_warning("pull e odd -b");
    assert!(cat().ends_with("|d\n"));
    site.run("verify e");
}

#[test]
fn group_offsets_survive_a_backup_and_a_restore() {
    let site = Site::new();
    site.kafka("create read 1");
    site.kafka("produce read-0 none plain 0 2");
    site.kafka("consume read-0 read_committed readers");
    site.kafka("put read-0 k unread");
    site.run("pull d read -b");
    assert!(!site.run("groups d").contains("readers"));
    let mut follower = site.spawn("pull d read -b --groups --follow");
    site.wait_for(&mut follower, "groups d", "readers");
    drop(follower);
    site.expect(
        "push d -b --create --groups --rename read=reread",
        0,
        "group readers reread-0 offset=2",
    );
    assert_eq!(
        site.consume("reread-0 read_committed readers resume"),
        "unread"
    );
}

#[test]
fn local_retention_bounds_a_backup_that_follows() {
    let site = Site::new();
    let on_disk = || {
        let files = std::fs::read_dir(site.path("e/bounded-0"))
            .unwrap()
            .flatten();
        let segments = files.filter(|file| file.file_name().to_string_lossy().contains(".log"));
        segments
            .flat_map(|file| file.metadata())
            .map(|file| file.len())
            .sum::<u64>()
    };
    site.kafka("create bounded 1");
    let mut follower = site.spawn("pull e bounded -b --follow --retention-size 1M");
    for end in 1..=4 {
        site.append("d", "bounded-0", &noise(end, 600_000));
        site.run("push d -b --at-least-once");
        site.wait_for(&mut follower, "ls e", &format!(" end={end} "));
    }
    site.wait_for(&mut follower, "ls e", " start=2 end=4 ");
    crate::harness::wait_until(|| on_disk() < 1_300_000);
    drop(follower);
    site.kafka("put bounded-0 k recent");
    site.expect("pull e bounded -b --retention-time 1h", 0, " end=5");
    site.expect("pull e bounded -b --retention-time 1h", 0, " start=4 end=5");
    site.expect("pull e bounded -b --retention-size 5", 2, "at least 1M");
    site.run("verify e");
}

#[test]
fn the_offsets_of_a_streams_group_are_pulled() {
    let site = Site::new();
    site.kafka("create streamed 1");
    site.kafka("produce streamed-0 none plain 0 3");
    site.kafka("streams counting streamed 2");
    site.run("pull d streamed -b --groups");
    site.expect(
        "groups d --group counting --json",
        0,
        "\"current_offset\":2,",
    );
}
