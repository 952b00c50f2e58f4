//! `klog push` after pushed offsets were reused, when the last pushed record does not show it.

use std::fs;
use std::sync::Arc;

use klog::{Log, Manager, Offset};

use crate::harness::wait_until;
use crate::site::Site;
use crate::support::engine::{NOW, append, append_in_epoch, log, rec};
use crate::support::producing::step;
use crate::support::tree;

const WRITTEN_AGAIN: &str = "offset 5 was written again after it was pushed";
const UNPROVEN: &str = "the writer history is incomplete";

/// Opens the log `name` in the directory `name` as its owner.
fn with_log(site: &Site, name: &str, work: impl FnOnce(&Manager, &Arc<Log>)) {
    let manager = site.home(name).open();
    work(&manager, &log(&manager, &format!("{name}-0")));
    manager.close().unwrap();
}

fn add(log: &Log, values: &str) {
    for value in values.split(' ') {
        append(log, &[rec(NOW, value, value)]);
    }
}

/// Pushes the offsets 0 to 5, and then takes 3 to 5 from the log.
fn push_and_lose(site: &Site, name: &str, how: &str) {
    let (dir, backup) = (site.path(name), site.path(&format!("{name}.backup")));
    with_log(site, name, |_, log| {
        add(log, "a b c");
        if how == "live" {
            tree::copy(&dir, &backup);
            add(log, "d e f");
        }
    });
    match how {
        "stopped" => tree::copy(&dir, &backup),
        "copy" => drop(site.run(&format!("copy {name} {name}.backup"))),
        _ => {}
    }
    if how != "live" {
        with_log(site, name, |_, log| add(log, "d e f"));
    }
    site.run(&format!("push {name} -b --create"));
    if how == "truncated" {
        with_log(site, name, |manager, log| {
            manager.truncate_to(log, Offset(3)).unwrap();
        });
    } else {
        fs::remove_dir_all(&dir).unwrap();
        fs::rename(backup, dir).unwrap();
    }
}

#[test]
fn an_identical_last_record_hides_nothing() {
    let site = Site::new();
    for how in ["live", "stopped", "copy", "truncated"] {
        let (name, push) = (format!("same{how}"), format!("push same{how} -b"));
        push_and_lose(&site, &name, how);
        with_log(&site, &name, |_, log| add(log, "D E f g"));
        site.expect(&push, 1, WRITTEN_AGAIN);
        if matches!(how, "live" | "truncated") {
            site.expect(&format!("{push} --status"), 1, "start at offset 3");
        }
        site.run(&format!("{push} --resume-at {name}-0=3"));
        site.expect(&push, 0, " records=0 ");
        site.assert_committed(&format!("{name}-0"), "a b c d e f D E f g");
    }
}

#[test]
fn retention_and_compaction_of_the_last_record_hide_nothing() {
    let site = Site::new();
    for (name, is_lost) in [("lost", true), ("whole", false)] {
        for removal in ["deleted", "compacted"] {
            let name = &format!("{name}{removal}");
            if is_lost {
                push_and_lose(&site, name, "stopped");
                with_log(&site, name, |_, log| add(log, "D E F"));
            } else {
                with_log(&site, name, |_, log| add(log, "a b c D E F"));
                site.run(&format!("push {name} -b --create"));
            }
            with_log(&site, name, |manager, log| {
                add(log, "F");
                log.roll().unwrap();
                if removal == "deleted" {
                    manager.delete_records(log, Offset(6)).unwrap();
                }
            });
            if removal == "compacted" {
                site.run(&format!(
                    "clean {name} {name}-0 --config cleanup.policy=compact"
                ));
            }
            let offsets = site.run(&format!("cat {name} {name}-0 --template %o"));
            assert!(!offsets.contains('5'), "{offsets}");
            if is_lost {
                site.expect(&format!("push {name} -b"), 1, WRITTEN_AGAIN);
            } else {
                site.expect_no_warning(&format!("push {name} -b"));
                site.assert_committed(&format!("{name}-0"), "a b c D E F F");
            }
        }
    }
}

#[test]
fn a_follower_sees_a_log_that_was_refilled_between_two_polls() {
    let site = Site::new();
    with_log(&site, "quick", |manager, log| {
        add(log, "a b c d e f");
        let mut follower = site.spawn("push quick -b --create --follow");
        site.wait_for(&mut follower, "push quick -b --status", " next=6 ");
        follower.signal("STOP");
        manager.truncate_to(log, Offset(3)).unwrap();
        add(log, "D E f g");
        follower.signal("CONT");
        wait_until(|| follower.0.try_wait().unwrap().is_some());
    });
    assert!(site.errors().contains(WRITTEN_AGAIN), "{}", site.errors());
    site.assert_committed("quick-0", "a b c d e f");
}

#[test]
fn records_that_replace_an_aborted_transaction_are_sent_or_reported() {
    let site = Site::new();
    for (name, start) in [("reusedkept", 0), ("reusedgone", 3)] {
        with_log(&site, name, |_, log| {
            add(log, "a");
            step("T 1/0 0+1").at_offsets(log, 1, 1);
            step("A 1/0 0").at_offsets(log, 2, 2);
        });
        site.expect(&format!("push {name} -b --create"), 0, "records=1 next=3");
        with_log(&site, name, |manager, log| {
            manager.truncate_to(log, Offset(1)).unwrap();
            add(log, "b c d");
            manager.delete_records(log, Offset(start)).unwrap();
        });
    }
    site.run("push reusedkept -b");
    site.assert_committed("reusedkept-0", "a b c d");
    site.expect("push reusedgone -b", 1, "offsets 1..2 were deleted locally");
}

#[test]
fn a_complete_backup_continues_without_a_warning() {
    let site = Site::new();
    for values in ["a", "b"] {
        with_log(&site, "intact", |_, log| add(log, values));
    }
    site.run("push intact -b --create");
    site.run("copy intact restored");
    site.append("restored", "intact-0", "c");
    site.expect_no_warning("push restored -b");
    site.assert_committed("intact-0", "a b c");
}

#[test]
fn without_a_history_push_warns_and_compares_the_leader_epoch() {
    let site = Site::new();
    let history = site.path("foreign/foreign-0/klog.writers");
    for values in ["a", "b"] {
        with_log(&site, "foreign", |_, log| add(log, values));
    }
    site.expect_no_warning("push foreign -b --create");
    let stored = fs::read(&history).unwrap();
    fs::write(&history, &stored[1..]).unwrap();
    site.expect("verify foreign", 0, "klog.writers");
    site.expect("push foreign -b", 0, UNPROVEN);

    // A broker leaves the file as it is.
    with_log(&site, "foreign", |manager, log| {
        manager.truncate_to(log, Offset(1)).unwrap();
        append_in_epoch(log, &[rec(NOW, "b", "b")], 1);
    });
    fs::write(&history, stored).unwrap();
    let meta = "version=1\ncluster.id=AAAAAAAAQACAAAAAAAAAEA\nnode.id=1\n";
    fs::write(site.path("foreign/meta.properties"), meta).unwrap();
    site.expect("push foreign -b", 1, "offset 1 is no longer the record");
    site.expect("push foreign -b --resume-at foreign-0=1", 0, " records=1 ");
    site.expect("push foreign -b", 0, UNPROVEN);
}

#[test]
fn every_mismatch_is_listed_and_one_offset_cannot_answer_them_all() {
    let site = Site::new();
    for name in ["pair-0", "pair-1"] {
        site.append("d", name, "a");
    }
    tree::copy(&site.path("d"), &site.path("backup"));
    for name in ["pair-0", "pair-1"] {
        site.append("d", name, "b");
    }
    site.run("push d -b --create");
    for name in ["pair-0", "pair-1"] {
        site.append("backup", name, "B C");
    }
    for name in ["pair-0", "pair-1"] {
        let remedy = format!("--resume-at {name}=OFFSET with the first lost offset");
        site.expect("push backup -b", 1, &remedy);
    }
    site.expect("push backup -b --resume-at 2", 1, "each of 2 logs");
    site.run("push backup -b --resume-at pair-0=1 --resume-at pair-1=1");
    site.assert_committed("pair-1", "a b B C");
}

#[test]
fn a_resume_offset_that_skips_records_or_is_ignored_gets_a_warning() {
    let site = Site::new();
    push_and_lose(&site, "skipping", "truncated");
    with_log(&site, "skipping", |_, log| add(log, "D E"));
    site.expect("push skipping -b", 1, "pass --resume-at skipping-0=3");
    let push = "push skipping -b --resume-at skipping-0=4";
    site.expect(push, 0, "without sending offsets 3..3");
    site.expect(push, 0, "--resume-at is ignored");
    site.expect(
        &format!("{push} --source again"),
        0,
        "without sending offsets 0..3",
    );
    site.assert_committed("skipping-0", "a b c d e f E E");
}
