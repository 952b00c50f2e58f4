//! Only a stated limit deletes.

use klog::{Manager, Pass};

use super::{DAY_MS, Machine, below, fill, for_seeds, log, offsets};

/// Runs everything that applies retention, a year later.
fn age(machine: &Machine, manager: &Manager) {
    machine.clock.advance(365 * DAY_MS);
    let log = log(manager, 0);
    fill(&log, 1);
    manager.tick().unwrap();
    manager.retain(&log, Pass::Apply).unwrap();
    manager.close().unwrap();
}

#[test]
fn no_crash_gives_a_log_a_limit_that_was_never_stated() {
    for_seeds("never_stated", 20, |random| {
        let mut keys = || {
            let defaults = *random.pick(&["", "", "klog.defaults=kafka"]);
            let topic =
                *random.pick(&["", "t:compression.type=lz4", "t:internal.segment.bytes=300"]);
            format!("{defaults} {topic}")
        };
        let runs = [keys(), keys(), keys()];
        let (machine, count) = (Machine::new(), 2 + below(random, 6));
        let crashes = machine.crashes_during(random, || {
            for keys in &runs[..2] {
                let manager = machine.open(keys);
                fill(&log(&manager, 0), count);
                age(&machine, &manager);
            }
        });
        for (number, crashed) in crashes.iter().enumerate() {
            let manager = crashed.open(&runs[2]);
            let end = log(&manager, 0).end_offset().0;
            age(crashed, &manager);
            let found = offsets(&log(&crashed.open(""), 0));
            assert_eq!(
                found,
                (0..=end).collect::<Vec<_>>(),
                "crash {number} of {runs:?}"
            );
        }
    });
}

/// A topic that stops being compacted, or loses its own limit, must not inherit a shorter one that was stated for other topics.
#[test]
fn no_crash_lets_a_replacement_of_the_settings_expose_a_log_to_the_managers_limit() {
    for_seeds("expose_a_log", 10, |random| {
        let keys = |topic| format!("log.retention.ms=1000 {topic}");
        for first in ["t:cleanup.policy=compact", "t:retention.ms=-1"] {
            let machine = Machine::new();
            let manager = machine.open(&keys(first));
            fill(&log(&manager, 0), 1);
            manager.close().unwrap();
            let crashes = machine.crashes_during(random, || {
                let manager = machine.open(&keys("t:compression.type=lz4"));
                log(&manager, 0);
                manager.close().unwrap();
            });
            for (number, crashed) in crashes.iter().enumerate() {
                age(crashed, &crashed.open(&keys("")));
                let log = log(&crashed.open(""), 0);
                assert_eq!(log.start_offset().0, 0, "crash {number} after {first}");
            }
        }
    });
}

/// A log of an earlier release has no manifest.
#[test]
fn a_loss_that_only_an_index_shows_is_remembered_on_a_full_disk() {
    let (machine, keys) = (Machine::new(), "t:internal.segment.bytes=250");
    machine.disk.set_volume(klog::unstable::io::Volume {
        bytes: 64 << 20,
        block_bytes: 4096,
    });
    let manager = machine.open(keys);
    fill(&log(&manager, 0), 6);
    manager.close().unwrap();
    let (disk, dir) = (&machine.disk, std::path::Path::new(crate::crash::DIR));
    for name in [
        "09223372036854775807.timeindex.deleted",
        "00000000000000000002.log",
    ] {
        klog::FileSystem::remove_file(disk, &dir.join("t-0").join(name)).unwrap();
    }
    // Freeing the clean-shutdown marker does not help.
    for capacity in [disk.bytes_used_below(dir) - 30, u64::MAX] {
        disk.set_capacity(capacity);
        let manager = klog::Manager::open(machine.options(keys)).unwrap();
        let mut errors = manager.failed_logs().into_iter().map(|log| log.error);
        let says_so = errors.any(|error| error.message().contains("it has lost"));
        assert!(says_so, "{:?}", manager.report());
        manager.abandon();
    }
}
