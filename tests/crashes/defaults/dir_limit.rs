//! `klog.limit` has the old or the new limit after a crash, and binds an open that states none.

use std::path::Path;

use klog::{ErrorKind, Manager};

use super::{Machine, fill, for_seeds, log, put};
use crate::crash::{DIR, Random};

const MIB: i64 = 1 << 20;
const NO_LIMIT: i64 = -1;
const LIMITS: [i64; 3] = [NO_LIMIT, MIB, 2 * MIB];

fn open_with(machine: &Machine, limit: i64) -> Manager {
    machine.open(&format!("klog.dir.max.bytes={limit}"))
}

/// Fills the directory in an open that states no limit, and returns the limit that held.
fn binding_limit(machine: &Machine) -> i64 {
    let manager = machine.open("");
    let report = manager.report();
    assert!(
        !report.iter().any(|f| f.text.contains("klog.limit")),
        "{report:?}"
    );
    let (log, value) = (log(&manager, 0), vec![7; 50_000]);
    let refusal = (0..45).find_map(|_| put(&log, "k", Some(&value)).err());
    manager.abandon();
    let Some(refusal) = refusal else {
        return NO_LIMIT;
    };
    assert_eq!(refusal.kind(), ErrorKind::LogFull, "{refusal}");
    let used = machine.disk.disk_usage(Path::new(DIR), 4096).cast_signed();
    (used + MIB - 1) / MIB * MIB
}

/// Runs `check` for each change of the limit, with the moments of the open that makes it.
fn for_changes(random: &mut Random, check: impl Fn(&mut Random, &[Machine], [i64; 2])) {
    for old in LIMITS {
        for new in LIMITS.into_iter().filter(|&new| new != old) {
            let machine = Machine::new();
            let manager = open_with(&machine, old);
            fill(&log(&manager, 0), 3);
            if random.one_in(2) {
                manager.close().unwrap();
            }
            manager.abandon();
            let moments = machine.moments(|| open_with(&machine, new).abandon());
            check(random, &moments, [old, new]);
        }
    }
}

#[test]
fn a_crash_leaves_the_old_or_the_new_limit() {
    for_seeds("the_old_or_the_new_limit", 10, |random| {
        for_changes(random, |random, moments, [old, new]| {
            for (at, moment) in (1..).zip(moments) {
                for crashed in moment.crashes(random) {
                    let found = binding_limit(&crashed);
                    let may_be_old = at < moments.len();
                    assert!(
                        found == new || may_be_old && found == old,
                        "{old} to {new}: {found} at moment {at}"
                    );
                }
            }
        });
    });
}

/// The killed open may have left the change only in the page cache.
#[test]
fn an_open_makes_the_limit_durable_that_a_killed_one_has_written() {
    for_seeds("makes_the_limit_durable", 10, |random| {
        for_changes(random, |random, moments, [old, new]| {
            for (at, moment) in moments.iter().enumerate() {
                let next = Machine::at(moment.disk.after_kill(), moment.now());
                open_with(&next, new).abandon();
                for crashed in next.crashes(random) {
                    assert_eq!(
                        binding_limit(&crashed),
                        new,
                        "from {old}, killed at moment {at}"
                    );
                }
            }
        });
    });
}
