//! Nothing piles up in a program that never ticks.

use std::path::Path;

use klog::{Manager, Offset, Pass, TopicPartition, WriteDurability};

use super::{Machine, overrides, warnings};
use crate::support::engine::{fill, log, t0};

fn count(machine: &Machine, part: &str) -> usize {
    let files = machine.disk.files_below(Path::new("/")).into_iter();
    files
        .filter(|(path, _)| path.to_string_lossy().contains(part))
        .count()
}

fn delete_a_segment(machine: &Machine, manager: &Manager) {
    let t = t0(manager);
    machine.add_segment(&t, 5);
    manager.delete_records(&t, t.end_offset()).unwrap();
    manager.retain(&t, Pass::Apply).unwrap();
}

fn commit(manager: &Manager) {
    manager
        .commit_offset(&t0(manager), "g", Offset(0), WriteDurability::PageCache)
        .unwrap();
}

#[test]
fn deleted_files_are_removed_by_later_calls_on_any_log() {
    let calls: [fn(&Manager); 7] = [
        |m| m.checkpoint().unwrap(),
        |m| drop(m.retain(&log(m, "u-0"), Pass::Apply).unwrap()),
        |m| drop(m.retain_all(Pass::Apply).unwrap()),
        |m| assert!(m.truncate_to(&log(m, "u-0"), Offset(0)).unwrap()),
        |m| assert_eq!(log(m, "u-0").roll().unwrap(), Offset(1)),
        |m| {
            m.move_log(&log(m, "u-0"), Path::new("/b"), || Ok(()))
                .unwrap();
        },
        |m| m.close().unwrap(),
    ];
    for call in calls {
        let machine = Machine::new();
        let manager = machine.open("log.segment.delete.delay.ms=60000");
        delete_a_segment(&machine, &manager);
        fill(&log(&manager, "u-0"), 1);
        fill(&log(&manager, "v-0"), 1);
        manager.delete_log(&TopicPartition::new("v", 0)).unwrap();
        let waiting = || count(&machine, "0.log.deleted") + count(&machine, "/v-0.").min(1);
        machine.clock.advance(59_999);
        manager.retain_all(Pass::Apply).unwrap();
        assert_eq!(waiting(), 2, "the delay holds");
        machine.clock.advance(5000);
        manager.retain_all(Pass::DryRun).unwrap();
        assert_eq!(waiting(), 2, "a dry run removes nothing");
        call(&manager);
        assert_eq!(waiting(), 0);
    }
}

#[test]
fn without_a_delay_the_deleting_call_removes_the_files() {
    let machine = Machine::new();
    let manager = machine.open("log.segment.delete.delay.ms=0");
    delete_a_segment(&machine, &manager);
    assert_eq!(count(&machine, ".deleted"), 0);
    manager.delete_log(&TopicPartition::new("t", 0)).unwrap();
    assert_eq!(count(&machine, "t-0"), 0);
}

#[test]
fn retention_on_roll_does_not_wait_for_the_delay() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.file.delete.delay.ms=60000 topic.t.retention.bytes=9000");
    let t = t0(&manager);
    fill(&t, 1);
    manager.truncate_fully(&t, t.end_offset(), None).unwrap();
    assert_eq!(count(&machine, ".log.deleted"), 1);
    machine.add_segment(&t, 1);
    assert_eq!(count(&machine, ".log.deleted"), 0);
}

#[test]
fn segments_that_loading_deletes_are_removed() {
    let machine = Machine::with_topic("");
    machine.write("/a/log-start-offset-checkpoint", b"0\n1\nt 0 5000\n");
    // After a clean shutdown, no log starts beyond its end.
    machine.remove("/a/.kafka_cleanshutdown");
    let manager = machine.open("");
    assert!(count(&machine, ".log.deleted") > 0);
    machine.advance(1);
    manager.close().unwrap();
    assert_eq!(count(&machine, ".log.deleted"), 0);
}

#[test]
fn the_offsets_log_inherits_only_the_flush_settings() {
    const PROPERTIES: &str = "/a/__consumer_offsets-0/klog.properties";
    let for_data = "log.roll.ms=60000 log.index.interval.bytes=0 log.index.size.max.bytes=24 \
        log.cleaner.min.compaction.lag.ms=1000000 log.flush.interval.messages=7";
    for properties in ["intact", "missing", "empty"] {
        let machine = Machine::new();
        let manager = machine.open(for_data);
        commit(&manager);
        let offsets = log(&manager, "__consumer_offsets-0");
        manager
            .move_log(&offsets, Path::new("/a"), || Ok(()))
            .unwrap();
        manager.close().unwrap();
        match properties {
            "missing" => machine.remove(PROPERTIES),
            "empty" => machine.write(PROPERTIES, b""),
            _ => {}
        }
        let manager = machine.open(for_data);
        for _ in 0..20 {
            machine.advance(8);
            commit(&manager);
        }
        let offsets = log(&manager, "__consumer_offsets-0");
        assert_eq!(offsets.segment_list().len(), 1, "{properties}");
        assert_eq!(offsets.config().flush_messages, 7);
        assert_eq!(warnings(&manager, "nothing is deleted"), 0);
        for _ in 0..3000 {
            commit(&manager);
        }
        manager.close().unwrap();
        assert!(offsets.size_bytes() < 1000, "{properties}");
    }
}

#[test]
fn an_offsets_log_of_many_small_segments_is_merged_by_the_next_commit() {
    let machine = Machine::new();
    let manager = machine.open("");
    commit(&manager);
    manager
        .alter_topic_config("__consumer_offsets", &overrides("segment.ms=1"), &[])
        .unwrap();
    for _ in 0..20 {
        machine.advance(1);
        commit(&manager);
    }
    manager.close().unwrap();
    let manager = machine.open("");
    let offsets = log(&manager, "__consumer_offsets-0");
    assert_eq!(offsets.segment_list().len(), 21);
    commit(&manager);
    assert_eq!(offsets.segment_list().len(), 2);
}
