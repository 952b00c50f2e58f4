//! Deletions whose tombstones expired before they were copied.

use crate::harness::wait_until;
use crate::site::Site;
use crate::support::engine::{NOW, Rec, rec};
use crate::support::producing::step;

#[test]
fn pull_names_the_keys_whose_tombstones_it_missed() {
    let site = Site::new();
    site.kafka("create fleeting 1 cleanup.policy=compact segment.ms=1 delete.retention.ms=1 min.cleanable.dirty.ratio=0.001");
    for pair in ["kept 1", "gone 1", "changed 1"] {
        site.kafka(&format!("put fleeting-0 {pair}"));
    }
    site.run("pull d fleeting -b");
    site.run("pull e fleeting -b");
    let compact_until = |is_done: &dyn Fn(&str) -> bool| {
        wait_until(|| {
            site.kafka("put fleeting-0 filler 1");
            is_done(&site.kafka("consume fleeting-0 read_committed").join(" "))
        });
    };
    // Compaction alone loses nothing.
    site.kafka("put fleeting-0 changed 2");
    site.kafka("put fleeting-0 changed 3");
    compact_until(&|records| !records.contains("changed 2"));
    site.expect_no_warning("pull d fleeting -b");
    site.kafka("put fleeting-0 gone");
    compact_until(&|records| !records.contains("gone"));
    site.expect_all(
        "pull d fleeting -b",
        1,
        &[
            "keeps 1 key that the cluster has deleted",
            "(first offsets: 1)",
        ],
    );
    site.expect_no_warning("pull d fleeting -b");
    site.expect("pull e fleeting -b --skip-gaps", 0, "keeps 1 key");
}

#[test]
fn push_fails_once_if_a_tombstone_has_expired() {
    let site = Site::new();
    let tombstone = Rec {
        value: None,
        ..rec(NOW, "gone", "")
    };
    for (name, retention) in [
        ("brief", "0"),
        ("accepted", "0"),
        ("followed", "0"),
        ("lasting", "1d"),
    ] {
        let (partition, push) = (format!("{name}-0"), format!("push {name} -b --create"));
        site.append_records(name, &partition, &[rec(NOW, "gone", "1")]);
        site.run(&format!(
            "config {name} {name} --set cleanup.policy=compact,delete.retention.ms={retention}"
        ));
        site.run(&push);
        site.append_records(
            name,
            &partition,
            &[rec(NOW, "gone", "2"), tombstone.clone()],
        );
        for _ in 0..2 {
            site.append(name, &partition, "filler");
            site.run(&format!(
                "clean {name} {partition} --roll --config klog.unmanaged.topics=manage"
            ));
        }
        let has_tombstone = site.run(&format!("cat {name} {name}")).contains("gone");
        assert_eq!(has_tombstone, name == "lasting");
        let gap = format!("{partition}: compaction removed offset 1, ");
        match name {
            "brief" => drop(site.expect_all(&push, 1, &[&gap, " next=5"])),
            "accepted" => drop(site.expect(&format!("{push} --continue-after deleted"), 0, &gap)),
            "followed" => {
                let mut follower = site.spawn(&format!("{push} --follow"));
                site.wait_for_error(&mut follower, &format!("OFFSET_OUT_OF_RANGE: {gap}"));
                site.append(name, &partition, "later");
                site.wait_for(&mut follower, "push followed -b --status", " next=6 ");
            }
            _ => {}
        }
        site.expect_no_warning(&push);
    }
    // The log has recorded that these gaps had no tombstone.
    site.append("accepted", "accepted-0", "superseded latest");
    site.run("clean accepted accepted-0 --roll --config klog.unmanaged.topics=manage");
    site.expect("push accepted -b", 0, "compaction removed offset 5, ");
    // Markers and aborted records are no gap.
    let manager = site.home("brief").open();
    let log = crate::support::engine::log(&manager, "brief-0");
    step("T 1/0 0+1").at_offsets(&log, 5, 5);
    step("A 1/0 0").at_offsets(&log, 6, 6);
    manager.close().unwrap();
    site.expect_no_warning("push brief -b");
}
