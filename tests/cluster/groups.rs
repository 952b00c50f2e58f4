//! `klog push --groups` where several logs feed one partition.

use klog::{Offset, WriteDurability};

use crate::site::Site;
use crate::support::engine::log;

fn commit(site: &Site, dir: &str, partition: &str, positions: &[(&str, i64)]) {
    let manager = site.home(dir).open();
    let log = log(&manager, partition);
    for &(group, offset) in positions {
        manager
            .commit_offset(&log, group, Offset(offset), WriteDurability::default())
            .unwrap();
    }
    manager.close().unwrap();
}

#[test]
fn a_group_misses_nothing_of_two_topics_that_are_merged() {
    let site = Site::new();
    site.append("d", "left-0", "a b c");
    site.append("d", "right-0", "x y z");
    commit(
        &site,
        "d",
        "left-0",
        &[("both", 1), ("one", 3), ("none", 3)],
    );
    commit(
        &site,
        "d",
        "right-0",
        &[("both", 2), ("one", 2), ("none", 3)],
    );
    site.run("push d -b --create --rename left=merged --rename right=merged --groups");
    site.assert_committed("merged-0", "a b c x y z");
    let resume = |group| site.consume(&format!("merged-0 read_committed {group} resume"));
    assert_eq!(["both", "one", "none"].map(resume), ["b c x y z", "z", ""]);
}

#[test]
fn a_second_source_does_not_move_a_group_past_the_first_source() {
    let site = Site::new();
    site.append("d", "joint-0", "a b c");
    site.append("e", "joint-0", "x y z");
    commit(&site, "d", "joint-0", &[("old", 1)]);
    commit(&site, "e", "joint-0", &[("old", 2)]);
    site.expect_no_warning("push d -b --create --groups");
    site.expect("push e -b --groups", 0, "group old stays at offset 1 ");
    commit(&site, "e", "joint-0", &[("new", 2)]);
    site.expect("push e -b --groups", 0, "group new starts at offset 0 ");
    site.assert_committed("joint-0", "a b c x y z");
    let resume = |group| site.consume(&format!("joint-0 read_committed {group} resume"));
    assert_eq!(["old", "new"].map(resume), ["b c x y z", "a b c x y z"]);
}
