//! The state that a release has pushed is restored by every later one.

use klog::store::JobState;

use crate::harness::free_address;
use crate::site::Site;
use crate::stores::*;
use crate::support::broker::Broker;
use crate::support::fixture;

#[test]
fn the_store_that_a_release_has_pushed_is_restored_and_continues() {
    restore_and_continue("klog-0.5.0-pushed");
}

/// In the cluster, `invoices` also has a record of another source and one that the store has lost. The restore has neither.
#[test]
fn a_released_state_with_ranges_is_restored_and_continues() {
    restore_and_continue("klog-0.6.0-pushed");
}

/// The state also lists the lost segment of `thinned`, and the log of the committed offsets.
#[test]
fn a_released_state_with_a_lost_segment_is_restored_and_continues() {
    restore_and_continue("klog-0.7.0-pushed");
}

#[test]
fn the_state_of_release_0_8_0_is_restored_and_continues() {
    restore_and_continue("klog-0.8.0-pushed");
}

fn restore_and_continue(archive: &str) {
    let pushed = fixture::extract(archive);
    let (server, controller) = (free_address(), free_address());
    let _broker = Broker::start_with(
        &pushed.dir,
        &[
            &format!("controller.quorum.voters=1@{controller}"),
            &format!("listeners=PLAINTEXT://{server},CONTROLLER://{controller}"),
            &format!("advertised.listeners=PLAINTEXT://{server}"),
            // The archive's records get older, and retention must not delete them.
            "log.initial.task.delay.ms=3600000",
        ],
    );
    let site = Site::of(&server);
    site.run("pull d -b --groups --take-over");
    site.run("verify d");
    let store = open(&site, "d");
    assert_eq!(store.status(WAIT).unwrap().max_bytes, Some(8 << 20));

    let balances = ["ada", "bob", "eve"].map(|key| get(&store.named("balances"), key));
    assert_eq!(balances, ["10", "2", "-"]);
    let queue = store.named("jobs");
    assert_eq!(jobs(&queue, Some("mail"), Some(JobState::Dead)), ["dead"]);
    let mut waiting = jobs(&queue, Some("mail"), Some(JobState::Waiting));
    waiting.sort();
    assert_eq!(
        waiting.join(" "),
        "after-delayed after-running also-running delayed postponed requeued running waiting"
    );
    let uploads = jobs(&store.named("uploads"), Some("resize"), None);
    assert_eq!(
        uploads.iter().map(|job| job.trim_end()).collect::<Vec<_>>(),
        ["0", "10"]
    );

    if matches!(archive, "klog-0.7.0-pushed" | "klog-0.8.0-pushed") {
        let thinned = records(&store.named("thinned"));
        let numbers: Vec<u32> = values(&thinned)
            .split_whitespace()
            .map(|number| number.parse().unwrap())
            .collect();
        assert_eq!(numbers, (0..3).chain(6..40).collect::<Vec<_>>());
    }

    let invoices = store.named("invoices");
    let billing = invoices.subscribe("billing").unwrap();
    assert_eq!(values(&drain(&billing)), "");
    invoices.resume_group("billing", WAIT).unwrap();
    assert_eq!(values(&drain(&billing)), "first second");

    // The other timer is pending or sent, depending on today's date.
    let mut timers = jobs(&store.named("reminders"), None, None);
    timers.retain(|value| value != "delay");
    timers.sort();
    assert_eq!(timers, ["at", "cron", "every"]);

    invoices.send("", "third").unwrap();
    site.expect(
        "push d -b --groups --source release",
        0,
        "pushed invoices-0 records=1 ",
    );
}
