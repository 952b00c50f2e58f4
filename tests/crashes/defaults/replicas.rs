//! No open and no crash raises the high watermark of a replica, until it is released.

use std::sync::Arc;

use klog::{CreateOptions, Log, Manager, Offset, TopicPartition};

use super::{Machine, below, fill, for_seeds, log};
use crate::crash::Random;

fn replica(manager: &Manager) -> Arc<Log> {
    let options = CreateOptions {
        is_watermark_manual: true,
        ..CreateOptions::default()
    };
    let log = manager.get_or_create_log(&TopicPartition::new("t", 0), &options);
    log.unwrap()
}

/// Whether the log is still a replica with a high watermark of at most `committed`, in opens that do not say so. Otherwise all its
/// records must be committed.
fn is_held(crashed: &Machine, committed: i64) -> bool {
    let is_held = |log: &Log| {
        let (mark, end) = (log.high_watermark(), log.end_offset());
        assert!(mark.0 <= committed || mark == end, "{mark} of {end}");
        mark.0 <= committed
    };
    let partition = TopicPartition::new("t", 0);
    let reader = Manager::open(crashed.read_only());
    let read = reader.and_then(|reader| reader.log(&partition).map(|log| is_held(&log)));
    let mut found = Vec::from_iter(read.ok());
    for keys in ["", "klog.defaults=kafka"] {
        let manager = crashed.open(keys);
        found.push(is_held(&log(&manager, 0)));
        manager.close().unwrap();
    }
    assert!(found.iter().all(|held| *held == found[0]), "{found:?}");
    found[0]
}

/// A replica with flushed records beyond its high watermark, which is returned too.
fn lagging(random: &mut Random, machine: &Machine) -> (Manager, i64) {
    let config: &str = random.pick::<&str>(&["", "t:internal.segment.bytes=300"]);
    let manager = machine.open(config);
    let (log, committed) = (replica(&manager), below(random, 4));
    fill(&log, committed + 1 + below(random, 4));
    log.set_high_watermark(Offset(committed)).unwrap();
    log.flush().unwrap();
    if random.one_in(2) {
        manager.checkpoint().unwrap();
    }
    (manager, committed)
}

#[test]
fn no_crash_and_no_open_raises_the_high_watermark() {
    for_seeds("raises_the_high_watermark", 20, |random| {
        let (machine, mut drawn) = (Machine::new(), Random::new(random.next()));
        let mut committed = 0;
        let crashes = machine.crashes_during(random, || {
            let manager;
            (manager, committed) = lagging(&mut drawn, &machine);
            if drawn.one_in(2) {
                manager.close().unwrap();
            }
            manager.abandon();
            // This program does not know that the log is a replica. It also rewrites `klog.properties`.
            let manager = machine.open("t:retention.ms=86400000");
            fill(&log(&manager, 0), 2);
            machine.clock.advance(60_000);
            manager.tick().unwrap();
            manager.close().unwrap();
        });
        for (number, crashed) in crashes.iter().enumerate() {
            assert!(is_held(crashed, committed), "crash {number}");
        }
    });
}

#[test]
fn a_release_is_durable_when_it_returns() {
    for_seeds("a_release_is_durable", 20, |random| {
        let machine = Machine::new();
        let (manager, committed) = lagging(random, &machine);
        let release = |manager: &Manager| manager.release_high_watermark(&log(manager, 0)).unwrap();
        let moments = machine.moments(|| release(&manager));
        for (at, moment) in moments.iter().enumerate() {
            for crashed in moment.crashes(random) {
                let is_held = is_held(&crashed, committed);
                assert!(at > 0 || is_held, "it is released too early");
                assert!(at + 1 < moments.len() || !is_held, "the release is lost");
            }
            // The killed call may have left the change only in the page cache.
            let next = Machine::at(moment.disk.after_kill(), moment.now());
            let manager = next.open("");
            release(&manager);
            for crashed in next.crashes(random) {
                assert!(!is_held(&crashed, committed), "killed at moment {at}");
            }
        }
    });
}
