//! An idempotent producer expires by the time of its last append, however old its records are.

use klog::{AppendOptions, Log, ProducerId, ProducerStamp, SimFs};

use super::{DAY_MS, Machine, below, fill, for_seeds, log, record};

/// The default of `producer.id.expiration.ms`.
const EXPIRATION_MS: i64 = DAY_MS;

/// Sends the batch with this sequence number, and returns its offset.
fn send(log: &Log, sequence: i32) -> i64 {
    let options = AppendOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(7),
            epoch: 0,
            base_sequence: sequence,
            is_transactional: false,
        }),
        ..AppendOptions::default()
    };
    let mut builder = record(1, "k", Some(b"old"));
    log.append(&mut builder, &options).unwrap().last_offset.0
}

#[test]
fn a_retry_of_old_records_is_stored_once_after_any_crash() {
    for_seeds("a_retry_of_old_records", 30, |random| {
        let keys = *random.pick(&[
            "",
            "t:internal.segment.bytes=300",
            "t:internal.segment.bytes=300 klog.roll.defer.min.bytes=0",
        ]);
        // A replay depends on the times of files, so they must agree with the clock.
        let machine = Machine::at(SimFs::new(), 30 * DAY_MS);
        machine.disk.set_time(machine.now());
        let manager = machine.open(keys);
        let (log_0, sequence) = (log(&manager, 0), i32::try_from(random.below(3)).unwrap());
        (0..sequence).for_each(|earlier| _ = send(&log_0, earlier));
        log_0.flush().unwrap();
        machine.clock.advance(EXPIRATION_MS / 2);
        machine.disk.set_time(machine.now());
        let (offset, later, upkeep) = (log_0.end_offset().0, below(random, 6), random.below(4));
        let crashes = machine.crashes_during(random, || {
            send(&log_0, sequence);
            fill(&log_0, later);
            match upkeep {
                0 => log_0.flush().unwrap(),
                1 => _ = log_0.roll().unwrap(),
                2 => manager.checkpoint().unwrap(),
                _ => {}
            }
            manager.close().unwrap();
        });
        for (number, crashed) in crashes.iter().enumerate() {
            // Half of the runs start twice, and so read the snapshot of a replay.
            if random.one_in(2) {
                crashed.clock.advance(1000);
                crashed.open(keys).close().unwrap();
            }
            let manager = crashed.open(keys);
            crashed.clock.advance(EXPIRATION_MS - 1001);
            manager.tick().unwrap();
            let log = log(&manager, 0);
            let end = log.end_offset().0;
            // A batch that the crash has lost is stored by its retry.
            assert_eq!(send(&log, sequence), offset, "crash {number}");
            assert_eq!(log.end_offset().0, end.max(offset + 1), "crash {number}");
        }
    });
}
