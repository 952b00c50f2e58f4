//! A power cut alone is no damage: the logs load with the default policy, and `klog verify` finds nothing to repair.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::inspect::Selection;
use klog::unstable::inspect::verify::Severity;
use klog::unstable::io::create_dir_all;
use klog::{Manager, ManagerOptions, Offset, SimFs, Task, TopicPartition};

use crate::sample::DIR;
use crate::support::engine::{Home, NOW, append_in_epoch, five, t0};
use crate::support::random::Random;

fn open(disk: &Arc<SimFs>, defers_syncs: bool) -> Manager {
    let mut home = Home::at(Path::new(DIR))
        .with_klog_defaults()
        .set("internal.segment.bytes", 1500)
        .set("index.interval.bytes", 200);
    if defers_syncs {
        home = home.set_broker("klog.roll.defer.min.bytes", 0);
    }
    Manager::open(ManagerOptions {
        fs: disk.clone(),
        ..home.options()
    })
    .unwrap()
}

fn work(manager: &Manager, random: &mut Random) {
    for step in 0..60 {
        let log = t0(manager);
        let offset = Offset(random.between(log.start_offset().0, log.end_offset().0 + 1));
        match random.below(16) {
            0 => log.flush().unwrap(),
            1 => manager
                .flush_all()
                .and_then(|()| manager.checkpoint())
                .unwrap(),
            2 => manager.run(Task::Retention).unwrap(),
            3 => _ = manager.delete_records(&log, offset).unwrap(),
            4 => _ = manager.truncate_as_replica(&log, offset).unwrap(),
            5 if random.once_in(3) => manager
                .truncate_fully(&log, log.end_offset() + 7, None)
                .unwrap(),
            6 if random.once_in(3) => {
                manager.delete_log(&TopicPartition::new("t", 0)).unwrap();
                manager.remove_deleted().unwrap();
            }
            _ => _ = append_in_epoch(&log, &five(NOW + i64::from(step)), step / 10),
        }
    }
}

#[test]
fn no_power_cut_needs_a_repair() {
    let mut random = Random::from_env("crashed");
    let mut alarms = Vec::new();
    for round in 0..8 {
        let disk = Arc::new(SimFs::new());
        create_dir_all(&*disk, Path::new(DIR)).unwrap();
        disk.record_moments();
        let manager = open(&disk, round % 2 == 1);
        work(&manager, &mut random);
        manager.close().unwrap();
        for (index, moment) in disk.take_moments().iter().enumerate() {
            let crashed = Arc::new(moment.after_power_cut(random.u64()));
            let mut alarm = |text| alarms.push(format!("round {round}, moment {index}: {text}"));
            for flaw in Selection::in_dir(Path::new(DIR), None)
                .verify(&*crashed)
                .unwrap()
                .flaws
            {
                if flaw.severity == Severity::Damage {
                    alarm(flaw.to_string());
                }
            }
            for failed in open(&crashed, false).failed_logs() {
                alarm(failed.error.to_string());
            }
        }
    }
    assert!(alarms.is_empty(), "{}", alarms.join("\n"));
}
