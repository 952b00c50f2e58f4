//! Retention waits until the program has had the chance to replace a stored configuration.

use std::path::Path;
use std::sync::Arc;

use klog::{
    Background, CreateOptions, ErrorKind, Manager, Offset, Pass, TopicPartition, WriteDurability,
};

use super::{Machine, eventually, left, overrides};
use crate::support::engine::{fill, log, t0};

/// A machine on which the 1,000 records of `t-0` have expired, and `kept-0` never expires.
fn after_downtime(policy: &str) -> Machine {
    let machine = Machine::with_topic(&format!(
        "topic.t.retention.ms=1000 topic.t.cleanup.policy={policy}"
    ));
    let manager = machine.open("topic.kept.retention.ms=-1 topic.kept.internal.segment.bytes=500");
    fill(&log(&manager, "kept-0"), 1);
    manager.close().unwrap();
    machine.advance(1);
    machine
}

/// The records of `t-0`, without opening it as a program does.
fn left_in_t(manager: &Manager) -> i64 {
    left(&manager.log(&TopicPartition::new("t", 0)).unwrap())
}

#[test]
fn a_longer_retention_that_arrives_before_the_log_is_opened_keeps_its_records() {
    let machine = after_downtime("delete");
    let manager = machine.open("");
    fill(&log(&manager, "kept-0"), 1);
    manager
        .set_topic_config("t", &overrides("retention.ms=-1"))
        .unwrap();
    fill(&t0(&manager), 1);
    manager.close().unwrap();
    assert_eq!(left_in_t(&machine.open("")), 1001);
}

#[test]
fn retention_precedes_the_first_append() {
    let manager = after_downtime("delete").open("");
    assert_eq!(left_in_t(&manager), 1000);
    fill(&manager.logs()[1], 1);
    assert_eq!(left_in_t(&manager), 1);
}

#[test]
fn other_logs_wait_for_the_first_periodic_pass() {
    let calls: [fn(&Manager); 4] = [
        |manager| fill(&log(manager, "kept-0"), 10),
        |manager| assert!(log(manager, "kept-0").roll().is_ok()),
        |manager| assert!(manager.tick().is_ok()),
        |manager| manager.close().unwrap(),
    ];
    for call in calls {
        let machine = after_downtime("delete");
        let manager = machine.open("");
        call(&manager);
        manager.abandon();
        let manager = machine.open("");
        assert_eq!(left_in_t(&manager), 1000);
        machine.rest(&manager);
        assert_eq!(left_in_t(&manager), 0);
    }
}

#[test]
fn an_opened_log_gives_up_its_expired_records_when_a_call_finds_the_disk_full() {
    let calls: [fn(&Manager); 4] = [
        |manager| fill(&log(manager, "kept-0"), 1),
        |manager| drop(log(manager, "new-0")),
        |manager| {
            let kept = log(manager, "kept-0");
            manager
                .commit_offset(&kept, "g", Offset(1), WriteDurability::Synced)
                .unwrap();
        },
        |manager| {
            manager
                .set_topic_config("kept", &overrides("retention.ms=-1"))
                .unwrap();
        },
    ];
    for call in calls {
        let machine = after_downtime("delete");
        let manager = machine.open("");
        t0(&manager);
        let files = machine.disk.files_below(Path::new("/"));
        machine
            .disk
            .set_capacity(files.iter().map(|(_, bytes)| bytes.len() as u64).sum());
        call(&manager);
        assert_eq!(left_in_t(&manager), 0);
    }
}

#[test]
fn retention_of_one_log_and_a_synced_append_spare_the_others() {
    let machine = after_downtime("delete");
    let manager = machine.open("topic.u.retention.ms=1 topic.u.flush.messages=1");
    let u = log(&manager, "u-0");
    fill(&u, 1);
    assert_eq!(
        manager.retain(&u, Pass::Apply).unwrap().log_start,
        Offset(1)
    );
    assert_eq!(left_in_t(&manager), 1000);
}

#[test]
fn background_threads_wait_for_the_first_retention_task() {
    let machine = after_downtime("compact,delete");
    let manager = Arc::new(machine.open(""));
    // Dropping it waits for the first turn of each thread.
    drop(Background::start(&manager, Arc::default()).unwrap());
    assert_eq!(left_in_t(&manager), 1000);
    machine.clock.advance(30_000);
    let _threads = Background::start(&manager, Arc::default()).unwrap();
    eventually(|| left_in_t(&manager) == 0);
}

#[test]
fn the_metadata_log_of_a_broker_cannot_be_created() {
    let machine = Machine::new();
    let manager = machine.open("");
    let before = machine.disk.files_below(Path::new("/"));
    for number in [0, 1] {
        let partition = TopicPartition::new("__cluster_metadata", number);
        let refused = manager.get_or_create_log(&partition, &CreateOptions::default());
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidTopic);
    }
    assert_eq!(machine.disk.files_below(Path::new("/")), before);
}
