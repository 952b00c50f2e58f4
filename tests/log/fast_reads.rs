//! Point reads and mapped reads return what was appended, while the log grows, rolls and is truncated.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog::unstable::format::builder::BatchBuilder;
use klog::{
    AppendOptions, ConfigSet, CreateOptions, CursorOptions, Log, Manager, ManagerOptions, Offset,
    TopicPartition,
};

use crate::support::{random::Random, tree};

fn open(dir: &Path, keys: &[(&str, &str)]) -> (Manager, Arc<Log>) {
    let mut set = ConfigSet::broker();
    set.set_topic("t", "internal.segment.bytes", "200000")
        .unwrap();
    for (key, value) in keys {
        set.set(key, value).unwrap();
    }
    let manager = Manager::open(ManagerOptions::new(
        vec![dir.into()],
        Arc::new(set.resolve().unwrap()),
    ))
    .unwrap();
    let log = manager.get_or_create_log(&TopicPartition::new("t", 0), &CreateOptions::default());
    (manager, log.unwrap())
}

fn get(log: &Arc<Log>, offset: usize, max: usize) -> klog::Result<Option<Vec<u8>>> {
    let mut cursor = log.cursor(Offset(offset.try_into().unwrap()), CursorOptions::default());
    Ok(cursor
        .next_records(max)?
        .get(0)
        .and_then(|record| record.value.map(<[u8]>::to_vec)))
}

fn mapped_segments(dir: &Path) -> usize {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    maps.lines()
        .filter(|line| line.contains(dir.to_str().unwrap()) && line.contains(".log"))
        .count()
}

#[test]
fn every_way_of_reading_agrees_with_the_appends() {
    for (seed, mmap, preallocate) in [
        (1, "false", "false"),
        (2, "true", "false"),
        (3, "true", "true"),
    ] {
        let (dir, mut random) = (tree::scratch(), Random::new(seed));
        let mut below = |end| random.below(end);
        let keys = [
            ("klog.read.mmap", mmap),
            ("log.preallocate", preallocate),
            ("klog.max.open.files", "4"),
        ];
        let (manager, log) = open(dir.path(), &keys);
        let (mut values, mut most_mapped) = (Vec::new(), 0);
        for round in 0..1500 {
            let (start, mut batch) = (values.len(), BatchBuilder::new());
            let (count, bytes) = [(1, 140), (9, 140), (100, 140), (1, 90_000)]
                [if below(8) == 0 { below(4) } else { 0 }];
            for record in 0..count {
                let value: Vec<u8> = format!("{round}.{record} ")
                    .bytes()
                    .cycle()
                    .take(below(bytes))
                    .collect();
                batch
                    .push(log.now(), None, Some(&value), [].into_iter())
                    .unwrap();
                values.push(value);
            }
            log.append(&mut batch, &AppendOptions::default()).unwrap();
            for (offset, max) in [
                (below(values.len()), 1),
                (below(values.len()), 50),
                (values.len() - 1, 1),
            ] {
                assert_eq!(
                    get(&log, offset, max).unwrap().as_ref(),
                    Some(&values[offset]),
                    "seed {seed}, offset {offset}"
                );
            }
            if round % 50 == 49 {
                most_mapped = most_mapped.max(mapped_segments(dir.path()));
                manager
                    .truncate_to(&log, Offset(start.try_into().unwrap()))
                    .unwrap();
                values.truncate(start);
                assert_eq!(get(&log, start, 1).unwrap(), None);
            }
        }
        assert!(log.segments().len() > 8);
        assert!(
            most_mapped <= 4 && (most_mapped > 0) == (mmap == "true"),
            "{most_mapped}"
        );
    }
}

#[test]
fn truncation_under_mapped_readers_raises_no_signal() {
    let (dir, is_done) = (tree::scratch(), AtomicBool::new(false));
    let (manager, log) = open(dir.path(), &[("klog.read.mmap", "true")]);
    let value = vec![7; 30_000];
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                for max in [1, 9] {
                    assert!(
                        get(&log, 0, max)
                            .unwrap()
                            .is_none_or(|found| found == value)
                    );
                }
            }
        });
        let outcome = (0..500).try_for_each(|_| {
            log.append_one(None, Some(&value))?;
            manager.truncate_to(&log, Offset(0)).map(drop)
        });
        is_done.store(true, Ordering::SeqCst);
        outcome.unwrap();
    });
}
