//! An outbox with two groups on a simulated disk, which is killed or loses power in the middle of any operation.
//!
//! Every record is unique, so a skipped one is noticed even if its offset was used before.

use std::collections::HashSet;
use std::sync::Arc;

use klog::{
    CleanOptions, ConfigSet, CursorOptions, Manager, ManagerOptions, MissingDir, Offset,
    OffsetReset, Roll, SimFs, WriteDurability,
};

use super::offsets_partition;
use crate::support::engine::{scan, t0};
use crate::support::random::Random;

#[derive(Clone, Default)]
struct Group {
    name: &'static str,
    delivered: HashSet<String>,
    /// The lowest position that a kill may leave.
    committed: i64,
    /// The lowest position that a power cut may leave.
    synced: i64,
}

impl Group {
    fn lower(&mut self, limit: i64) {
        self.committed = self.committed.min(limit);
        self.synced = self.synced.min(limit);
    }

    /// Reads up to `max` records and returns the offset to commit.
    fn consume(&mut self, manager: &Manager, max: usize) -> Offset {
        let log = t0(manager);
        let mut cursor = manager
            .resume(
                &log,
                self.name,
                OffsetReset::Earliest,
                CursorOptions::default(),
            )
            .unwrap();
        let position = cursor.position().0;
        assert!(
            position >= self.committed,
            "{} repeats {position}, below its commit {}",
            self.name,
            self.committed
        );
        for (offset, _, value) in scan(&log, log.start_offset().0)
            .into_iter()
            .map(Result::unwrap)
        {
            assert!(
                offset >= position || self.delivered.contains(&value),
                "{} skips offset {offset}",
                self.name
            );
        }
        for record in cursor.next_records(max).unwrap().iter() {
            self.delivered
                .insert(String::from_utf8_lossy(record.value.unwrap()).into_owned());
        }
        cursor.position()
    }
}

fn open(fs: &SimFs) -> Manager {
    Manager::open(ManagerOptions {
        missing_dir: MissingDir::Create,
        fs: Arc::new(fs.clone()),
        recovery_threads: Some(1),
        ..ManagerOptions::new(
            vec!["/data".into()],
            Arc::new(ConfigSet::broker().resolve().unwrap()),
        )
    })
    .unwrap()
}

fn step(manager: &Manager, groups: &mut [Group; 2], random: &mut Random) {
    let (log, group) = (t0(manager), &mut groups[random.below(2)]);
    match random.below(24) {
        0..9 => {
            for _ in 0..=random.below(5) {
                log.append_one(Some(b"k"), Some(random.u64().to_string().as_bytes()))
                    .unwrap();
            }
        }
        9..16 => {
            let mut offset = group.consume(manager, 1 + random.below(20));
            if random.once_in(4) {
                offset.0 = random.between(0, offset.0 + 1);
            }
            group.lower(offset.0);
            group.committed = offset.0;
            let mut durability = WriteDurability::PageCache;
            if random.once_in(3) {
                (group.synced, durability) = (offset.0, WriteDurability::Synced);
            }
            manager
                .commit_offset(&log, group.name, offset, durability)
                .unwrap();
        }
        16 => _ = log.roll().unwrap(),
        17 => log.flush().unwrap(),
        18 | 19 => {
            if let Ok(offsets) = manager.log(&offsets_partition()) {
                offsets.flush().unwrap();
                let roll = *random.pick(&[Roll::First, Roll::Leave]);
                manager
                    .clean(
                        &offsets,
                        &CleanOptions {
                            roll,
                            ..CleanOptions::default()
                        },
                    )
                    .unwrap();
            }
        }
        kind => {
            let mut target = random.between(0, log.end_offset().0 + 1);
            match kind {
                20 => manager.truncate_fully(&log, Offset(target), None).unwrap(),
                21 => {
                    manager.delete_log(log.partition()).unwrap();
                    target = 0;
                }
                _ => _ = manager.truncate_to(&log, Offset(target)).unwrap(),
            }
            for group in groups {
                group.lower(target);
            }
        }
    }
}

fn run(random: &mut Random) {
    let mut fs = SimFs::new();
    let mut groups = ["mail", "audit"].map(|name| Group {
        name,
        ..Group::default()
    });
    for _ in 0..10 {
        let manager = open(&fs);
        let logs = manager.logs();
        let end = logs
            .iter()
            .find(|log| &*log.partition().topic == "t")
            .map_or(0, |log| log.end_offset().0);
        for group in &mut groups {
            group.lower(end);
        }
        for _ in 0..random.below(10) {
            step(&manager, &mut groups, random);
        }
        let before = groups.clone();
        fs.record_moments();
        step(&manager, &mut groups, random);
        let mut moments = fs.take_moments();
        moments.push(fs.clone());
        let (moment, is_kill) = (random.pick(&moments), random.once_in(4));
        fs = if is_kill {
            moment.after_kill()
        } else {
            moment.after_power_cut(random.u64())
        };
        for (group, before) in groups.iter_mut().zip(before) {
            group.synced = group.synced.min(before.synced);
            group.lower(if is_kill {
                before.committed
            } else {
                group.synced
            });
        }
        manager.abandon();
        // On a copy, so that the history continues without any group having fetched its position.
        let copy = open(&fs.after_kill());
        for mut group in groups.clone() {
            group.lower(t0(&copy).end_offset().0);
            group.consume(&copy, 1);
        }
        copy.abandon();
    }
}

#[test]
fn no_crash_makes_a_group_skip_a_record_or_repeat_a_committed_one() {
    let mut random = Random::from_env("group crashes");
    for _ in 0..100 {
        run(&mut random);
    }
}
