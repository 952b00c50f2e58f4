//! `klog.properties` under crashes, corruption, moves and deletion.

use klog::unstable::io::sim::{Fault, OpKind};
use klog::{ErrorKind, Manager, Pass};

use super::{Machine, left, overrides, warnings};
use crate::support::engine::{fill, log, t0};
use crate::support::fixture;

const FILE: &str = "/a/t-0/klog.properties";

fn retentions(manager: &Manager) -> Vec<Option<i64>> {
    manager
        .logs()
        .iter()
        .map(|log| log.config().retention_ms)
        .collect()
}

#[test]
fn version_1_keeps_opening() {
    let machine = Machine::with_topic("");
    machine.write(FILE, fixture::text("klog-v1.properties").as_bytes());
    let manager = machine.open("log.retention.ms=1");
    assert_eq!(
        t0(&manager).config().overrides,
        overrides("max.message.bytes=500000 retention.bytes=2000000000 retention.ms=-1")
    );
    assert_eq!(machine.left_after_8_days(&manager), 1000);
}

#[test]
fn overrides_are_durable_no_later_than_flushed_records() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.retention.ms=77");
    fill(&t0(&manager), 1);
    assert_eq!(
        retentions(&Machine::on(machine.disk.after_kill()).open("")),
        [Some(77)]
    );
    // The first flush may also be that of the next process.
    let next = Machine::on(machine.disk.after_kill());
    let next_manager = next.open("");
    for (machine, manager) in [(machine, manager), (next, next_manager)] {
        t0(&manager).flush().unwrap();
        for seed in 0..20 {
            assert_eq!(
                retentions(&Machine::on(machine.disk.after_power_cut(seed)).open("")),
                [Some(77)]
            );
        }
    }
}

#[test]
fn a_power_cut_during_a_change_leaves_one_configuration_for_all_partitions() {
    let machine = Machine::with_topic("topic.t.retention.ms=1");
    let manager = machine.open("");
    for partition in ["t-1", "t-2"] {
        log(&manager, partition).flush().unwrap();
    }
    machine.disk.record_moments();
    manager
        .alter_topic_config("t", &overrides("retention.ms=2"), &[])
        .unwrap();
    let moments = machine.disk.take_moments();
    assert!(moments.len() > 9);
    for seed in 0..4 {
        assert_eq!(
            retentions(&Machine::on(machine.disk.after_power_cut(seed)).open("")),
            [Some(2); 3]
        );
        for moment in &moments {
            let after = Machine::on(moment.after_power_cut(seed));
            let manager = after.open("");
            let found = retentions(&manager);
            assert!(found == [Some(1); 3] || found == [Some(2); 3], "{found:?}");
            // The others no longer depend on the partition that was written first.
            manager.delete_log(t0(&manager).partition()).unwrap();
            manager.abandon();
            assert_eq!(retentions(&after.open("")), found[1..]);
        }
    }
}

#[test]
fn a_failed_change_changes_nothing() {
    let machine = Machine::with_topic("topic.t.retention.ms=9");
    let manager = machine.open("");
    log(&manager, "t-1").flush().unwrap();
    machine.disk.inject(Fault::once(
        OpKind::Write,
        "t-1/klog.properties",
        libc::ENOSPC,
    ));
    for (topic, set, delete, kind) in [
        ("t", "retention.ms=1", "flush.ms", ErrorKind::NoSpace),
        (
            "t",
            "retention.ms=1",
            "retention.ms",
            ErrorKind::InvalidConfig,
        ),
        ("t", "retention.ms=1", "flush.m", ErrorKind::UnknownConfig),
        (
            "t",
            "min.compaction.lag.ms=9 max.compaction.lag.ms=1",
            "retention.ms",
            ErrorKind::InvalidConfig,
        ),
        (
            "u",
            "retention.ms=1",
            "flush.ms",
            ErrorKind::UnknownTopicOrPartition,
        ),
    ] {
        assert_eq!(
            manager
                .alter_topic_config(topic, &overrides(set), &[delete])
                .unwrap_err()
                .kind(),
            kind
        );
        assert_eq!(retentions(&manager), [Some(9); 2]);
        assert_eq!(
            retentions(&Machine::on(machine.disk.after_power_cut(0)).open("")),
            [Some(9); 2]
        );
    }
}

#[test]
fn overrides_that_the_open_cannot_store_are_stored_by_the_next_flush() {
    let machine = Machine::with_topic("topic.t.retention.ms=1");
    machine
        .disk
        .inject(Fault::once(OpKind::Write, "klog.properties", libc::ENOSPC));
    let manager = machine.open("topic.t.retention.ms=2");
    assert_eq!(warnings(&manager, "not stored yet"), 1);
    fill(&t0(&manager), 1);
    t0(&manager).flush().unwrap();
    assert_eq!(
        retentions(&Machine::on(machine.disk.after_power_cut(0)).open("")),
        [Some(2)]
    );
}

#[test]
fn a_corrupt_file_means_no_deletion_and_a_warning() {
    let machine = Machine::with_topic("topic.t.retention.ms=1000");
    let intact = machine.read(FILE);
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        for content in [&flipped, &intact[..at]] {
            machine.write(FILE, content);
            let manager = machine.open("klog.unmanaged.topics=manage log.retention.bytes=0");
            machine.left_after_8_days(&manager);
            manager.retain(&t0(&manager), Pass::Apply).unwrap();
            assert_eq!(
                (left(&t0(&manager)), warnings(&manager, FILE)),
                (1000, 1),
                "{at}"
            );
            manager.close().unwrap();
            assert_eq!(machine.read(FILE), content);
        }
    }
    let manager = machine.open("log.retention.ms=1 topic.t.cleanup.policy=delete");
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    manager
        .set_topic_config("t", &overrides("retention.ms=5"))
        .unwrap();
    assert_eq!(machine.left_after_8_days(&manager), 0);
}

#[test]
fn a_file_of_a_later_release_is_not_overwritten() {
    let machine = Machine::with_topic("");
    let content = format!("version=2\ncrc32c={:08x}\n", crc32c::crc32c(b"version=2\n"));
    machine.write(FILE, content.as_bytes());
    let manager = machine.open("topic.t.retention.ms=1");
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    assert_eq!(
        manager
            .set_topic_config("t", &overrides(""))
            .unwrap_err()
            .kind(),
        ErrorKind::Unsupported
    );
    manager.close().unwrap();
    assert_eq!(machine.read(FILE), content.as_bytes());
}

#[test]
fn a_partition_of_an_unrelated_topic_imposes_no_limit() {
    let machine = Machine::with_topic("topic.t.retention.ms=-1");
    let manager = machine.open("");
    log(&manager, "t-1");
    manager.close().unwrap();
    let other = Machine::with_topic("topic.t.retention.ms=2");
    other.open("topic.t.retention.ms=1").close().unwrap();
    machine.write("/b/t-1/klog.properties", &other.read(FILE));
    let manager = machine.open("");
    assert_eq!(
        (
            machine.left_after_8_days(&manager),
            warnings(&manager, "conflicting")
        ),
        (1000, 1)
    );
}

#[test]
fn overrides_move_with_a_log_and_are_deleted_with_the_topic() {
    let machine = Machine::with_topic("topic.t.retention.ms=1");
    let manager = machine.open("");
    let mut content = Vec::new();
    let change_meanwhile = || {
        manager.set_topic_config("t", &overrides("retention.ms=2"))?;
        content = machine.read(FILE);
        Ok(())
    };
    manager
        .move_log(&t0(&manager), "/b".as_ref(), change_meanwhile)
        .unwrap();
    assert_eq!(machine.read("/b/t-0/klog.properties"), content);
    assert_eq!(
        retentions(&Machine::on(machine.disk.after_power_cut(0)).open("")),
        [Some(2)]
    );

    manager.delete_log(t0(&manager).partition()).unwrap();
    machine.add_segment(&t0(&manager), 5);
    assert_eq!(t0(&manager).config().overrides, overrides(""));
    assert_eq!(machine.left_after_8_days(&manager), 5);
}
