//! Several pushers of one source, and other writers of the progress topic.

use std::fs;

use crate::harness::wait_until;
use crate::site::Site;
use crate::support::{fixture, tree};

#[test]
fn a_pusher_without_transactions_fences_one_with_them() {
    let site = Site::new();
    site.append("d", "mixed-0", "a");
    let mut follower = site.spawn("push d -b --create --follow");
    site.wait_for(&mut follower, "push d -b --status", " next=1 ");
    follower.signal("STOP");
    site.append("d", "mixed-0", "b");
    site.expect_no_warning("push d -b --at-least-once");
    follower.signal("CONT");
    assert_eq!(follower.wait().code(), Some(1));
    assert!(
        site.errors().contains("PRODUCER_FENCED"),
        "{}",
        site.errors()
    );
    site.kafka("put mixed-0 k end");
    site.assert_committed("mixed-0", "a b end");
}

#[test]
fn a_refused_push_of_an_old_copy_leaves_the_follower_running() {
    let site = Site::new();
    site.append("d", "healthy-0", "a");
    site.append("d", "healthy-1", "x");
    tree::copy(&site.path("d"), &site.path("old"));
    site.append("d", "healthy-0", "b");
    let mut follower = site.spawn("push d -b --create --follow");
    site.wait_for(&mut follower, "push d -b --status", "-0 next=2 ");
    site.assert_committed("healthy-0", "a b");
    site.expect(
        "push old -b",
        1,
        "it ends at offset 1, but was pushed up to 2",
    );
    site.expect("push d -b --rename healthy=absent", 1, "no topic absent");
    site.append("d", "healthy-0", "c");
    site.wait_for(&mut follower, "push d -b --status", "-0 next=3 ");
    site.assert_committed("healthy-0", "a b c");
}

#[test]
fn a_moved_directory_without_log_ids_is_recognised() {
    const OPTIONS: &str = "-b --create --rename orders=nameless --progress-topic nameless.log";
    let site = Site::new();
    fs::rename(&fixture::extract("klog-0.1.0").dir, site.path("d")).unwrap();
    for other in ["payments-0", "users-0"] {
        fs::remove_dir_all(site.path("d").join(other)).unwrap();
    }
    site.forget_logs("d");
    site.expect(&format!("push d {OPTIONS}"), 0, "orders-0 records=27 ");
    fs::rename(site.path("d"), site.path("e")).unwrap();
    site.expect(&format!("push e {OPTIONS}"), 0, "orders-0 records=0 ");
    // Without the last pushed record, only the place tells.
    site.run("delete-records e orders-0 --before 30 --apply");
    assert!(site.spawn(&format!("push e {OPTIONS}")).wait().success());
    assert!(!site.errors().contains("no log id"), "{}", site.errors());
    fs::rename(site.path("e"), site.path("f")).unwrap();
    site.expect(
        &format!("push f {OPTIONS}"),
        0,
        "/e, that repeats records; push it with --source",
    );
}

#[test]
fn foreign_progress_records_stop_only_the_log_that_they_hide() {
    const PUSH: &str = "push d -b --create --source s --progress-topic littered";
    let site = Site::new();
    site.append("d", "tidy-0", "a");
    site.run(PUSH);
    site.kafka("put littered-0 s junk");
    site.kafka("put littered-0 other {\"version\":2}");
    site.kafka_fields(&["put", "littered-0", "s tidy-0 tidy", "junk"]);
    site.append("d", "tidy-0", "b");
    site.expect_all(
        PUSH,
        0,
        &["is not a progress record, and is ignored", " records=1 "],
    );

    site.append("d", "tidy-0", "c");
    site.append("d", "veiled-0", "x y");
    site.kafka_fields(&["put", "littered-0", "s veiled-0 veiled", "junk"]);
    site.expect(
        PUSH,
        1,
        "veiled-0: another program has overwritten its progress",
    );
    site.assert_committed("tidy-0", "a b c");
    site.run(&format!("{PUSH} --resume-at veiled-0=1"));
    site.assert_committed("veiled-0", "y");
    site.kafka_fields(&["put", "littered-0", "s tidy-0 tidy", "{\"version\":2}"]);
    site.expect(
        PUSH,
        1,
        "tidy-0: a later release of klog wrote its progress",
    );
}

#[test]
fn open_transactions_are_reported_and_do_not_make_the_status_stale() {
    const PUSH: &str = "push d -b --rename payments=pending.payments --progress-topic blocked";
    let site = Site::new();
    fs::rename(&fixture::extract("klog-0.1.0").dir, site.path("d")).unwrap();
    site.append("d", "current-0", "a");
    let mut follower = site.spawn(&format!("{PUSH} current payments --create --follow"));
    site.wait_for_error(
        &mut follower,
        "payments-0: an open transaction holds back the records from offset 8",
    );
    site.kafka("abandon blocked-0 blocker");
    site.append("d", "current-0", "b c");
    site.assert_committed("current-0", "a b c");
    site.run("delete-records d current-0 --before 3 --apply");
    wait_until(|| site.succeeds(&format!("{PUSH} current payments --status")));
    let expected = [
        r#"{"end":3,"error":null,"held_from":null,"next":3,"partition":0,"target":"current","topic":"current","unsent":0}"#,
        r#""held_from":8,"next":8,"partition":0,"target":"pending.payments""#,
        "another producer's open transaction in blocked",
    ];
    site.expect_all(
        &format!("{PUSH} current payments --status --json"),
        0,
        &expected,
    );
}
