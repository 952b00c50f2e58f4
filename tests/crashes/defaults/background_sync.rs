//! Without a stated `flush.ms`, a tick syncs the appends that have waited for their delay.

use super::{Machine, below, fill, for_seeds, log, offsets};
use crate::crash::Random;

/// The longest delay with this many active logs.
fn delay_ms(logs: i64) -> i64 {
    (25 * logs).clamp(1000, 30_000)
}

/// Checks that each log has the records below its entry in `ends`.
fn check(crashed: &Machine, ends: &[i64]) {
    let manager = crashed.open("");
    for (number, &end) in (0..).zip(ends).filter(|(_, end)| **end > 0) {
        let found = offsets(&log(&manager, number));
        assert!(
            found.starts_with(&(0..end).collect::<Vec<_>>()),
            "t-{number} has {found:?}, not all below {end}"
        );
    }
    manager.abandon();
}

fn run(random: &mut Random, logs: i64, steps: usize, is_swept: bool) {
    let keys = *random.pick(&[
        "",
        "klog.append.mmap=true",
        "t:internal.segment.bytes=300",
        "t:internal.segment.bytes=300 klog.roll.defer.min.bytes=0",
    ]);
    let mut machine = Machine::new();
    let mut manager = machine.open(keys);
    // The time, the log and the end offset of each append.
    let mut appends = Vec::new();
    let mut durable = vec![0; logs.try_into().unwrap()];
    for _ in 0..steps {
        for number in 0..logs {
            if !random.one_in(3) {
                let log = log(&manager, number);
                fill(&log, 1 + below(random, 3));
                appends.push((machine.now(), number, log.end_offset().0));
            }
        }
        if random.one_in(5) {
            // The next process must sync what this one has left.
            machine = Machine::at(machine.disk.after_kill(), machine.now());
            manager.abandon();
            manager = machine.open(keys);
        }
        machine
            .clock
            .advance(*random.pick(&[1, 400, delay_ms(logs) - 1, delay_ms(logs)]));
        let tick = || _ = manager.tick().unwrap();
        if is_swept {
            for crashed in machine.crashes_during(random, tick) {
                check(&crashed, &durable);
            }
        } else {
            tick();
        }
        for &(time, number, end) in &appends {
            if time + delay_ms(logs) <= machine.now() {
                durable[usize::try_from(number).unwrap()] = end;
            }
        }
        for crashed in machine.crashes(random) {
            check(&crashed, &durable);
        }
    }
}

#[test]
fn an_append_survives_power_loss_after_a_tick_a_second_later() {
    for_seeds("a_tick_a_second_later", 60, |random| {
        let logs = 1 + below(random, 3);
        run(random, logs, 6, true);
    });
}

#[test]
fn with_many_logs_the_delay_is_25_ms_for_each() {
    for_seeds("25_ms_for_each", 10, |random| {
        let logs = 60 + below(random, 60);
        run(random, logs, 4, false);
    });
}
