//! A log or topic inherits nothing from a deleted one of its name.

use klog::CleanOptions;
use klog::{ConfigSet, ErrorKind, TopicPartition};

use super::{DAY, KAFKA, Logger, MINUTE, Machine, warnings};
use crate::support::engine::t0;

fn name() -> TopicPartition {
    TopicPartition::new("t", 0)
}

#[test]
fn the_pauses_of_a_log_end_with_it() {
    let machine = Machine::new();
    let manager = machine.open(&format!(
        "topic.t.retention.ms={DAY} topic.t.cleanup.policy=compact,delete"
    ));
    t0(&manager);
    manager.pause_cleaning(&name()).unwrap();
    manager.pause_cleaning(&name()).unwrap();
    manager.delete_log(&name()).unwrap();
    // A program that ends its pause after the deletion keeps working.
    manager.resume_cleaning(&name()).unwrap();

    let log = t0(&manager);
    assert_eq!(
        manager.resume_cleaning(&name()).unwrap_err().kind(),
        ErrorKind::InvalidArgument
    );
    machine.add_segment(&log, 10);
    assert!(
        manager
            .clean(&log, &CleanOptions::default())
            .unwrap()
            .is_some()
    );
    assert_eq!(machine.left_after_8_days(&manager), 0);

    manager.pause_cleaning(&name()).unwrap();
    machine.add_segment(&log, 10);
    assert_eq!(
        machine.left_after_8_days(&manager),
        10,
        "the new log has its own pause"
    );
}

#[test]
fn a_new_topic_gets_the_warnings_that_a_deleted_one_has_had() {
    let machine = Machine::new();
    let manager = machine.open(&format!("{KAFKA} topic.t.retention.ms={DAY}"));
    let mut outdated = ConfigSet::topic();
    outdated
        .load_properties(format!("retention.ms={DAY}\nmessage.format.version=3.0").as_bytes())
        .unwrap();
    let outdated = outdated.topic_overrides().unwrap();
    for round in 1..=2 {
        let (log, mut logger) = (t0(&manager), Logger::of(&manager));
        for _ in 0..30 {
            machine.add(&log, "k", 1);
            machine.clock.advance(60 * MINUTE);
            manager.tick().unwrap();
        }
        logger.assert_once(&["outlive retention.ms"]);
        manager.set_topic_config("t", &outdated).unwrap();
        assert_eq!(warnings(&manager, "message.format.version"), round);
        manager.delete_log(&name()).unwrap();
    }
}
