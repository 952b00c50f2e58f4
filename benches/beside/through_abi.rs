//! The headline rows: the C ABI by the wall clock, beside Kafka and beside system calls without a checksum.
#![allow(
    clippy::undocumented_unsafe_blocks,
    reason = "each block is one call of the C ABI, with pointers to local values"
)]

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::ptr::{null, null_mut};
use std::time::Instant;

use klog::unstable::ffi::appender::{klog_appender_add, klog_appender_close, klog_appender_open};
use klog::unstable::ffi::clean::klog_clean;
use klog::unstable::ffi::constants::KLOG_DURABILITY_FSYNC;
use klog::unstable::ffi::types::{klog_append_options, klog_appender, klog_clean_result};
use klog::unstable::format::builder::BatchOptions;
use klog::unstable::format::codec::Codec;

use super::abi::{Opened, must, records, sized};
use super::buffer::Buffer;
use super::compacted::{self, Filling, Keys};
use super::data::{Data, EACH, next};
use super::read::asked;
use super::rounds::{A_SECOND, Contest, K_CALLS, KafkaWork, M_RECORDS, RAW, Work};
use super::{Bench, append, clean, fresh, in_memory, synced};

/// Calls `step` with each number below `count`, and returns the calls per second.
fn rate(count: u64, step: impl FnMut(u64)) -> f64 {
    let began = Instant::now();
    (0..count).for_each(step);
    count as f64 / began.elapsed().as_secs_f64()
}

/// As [`rate`], with random numbers below `end`.
fn random_rate(count: u64, end: u64, mut step: impl FnMut(u64)) -> f64 {
    let mut state = 1;
    rate(count, |_| {
        state = next(state);
        step((state >> 33) % end);
    })
}

#[derive(Clone, Copy)]
struct Shape {
    batches: u64,
    each: u64,
}

impl Shape {
    fn by_klog(self, dir: &Path, options: *const klog_append_options) -> f64 {
        let (data, opened) = (Data::new(), Opened::at(&fresh(dir), &[]));
        let records = records(&data);
        rate(self.batches, |_| {
            opened.append(&records[..self.each as usize], options);
        }) * self.each as f64
    }

    fn raw(self, bench: &Bench) -> Work<'static> {
        let (dir, batch) = (
            bench.path("abi-raw"),
            bench.data.batch(self.each, &BatchOptions::default()),
        );
        Box::new(move || {
            let file = File::create(fresh(&dir).join("file")).unwrap();
            rate(self.batches, |n| {
                file.write_all_at(&batch, n * batch.len() as u64).unwrap();
            }) * self.each as f64
        })
    }

    fn by_kafka(self, bench: &Bench) -> KafkaWork<'static> {
        let dir = bench.path("kafka");
        Box::new(move |kafka| {
            let fields = [&self.batches.to_string(), &self.each.to_string(), "none"];
            (self.batches * self.each) as f64
                / kafka.seconds_with_records("append_built", &fresh(&dir), &fields)
        })
    }
}

fn append_rows(bench: &mut Bench, ones: Shape, hundreds: Shape) {
    let (data, dir) = (Data::new(), bench.path("klog"));
    for (name, shape, target) in [
        ("C ABI: append 1", ones, 0.75),
        ("C ABI: append 100", hundreds, 0.8),
    ] {
        bench.run(Contest {
            name,
            includes: "klog_append; raw: one pwrite per batch",
            unit: M_RECORDS,
            klog: Box::new(|| shape.by_klog(&dir, null())),
            kafka: Some((shape.by_kafka(bench), None)),
            other: Some((RAW, shape.raw(bench), Some(target))),
        });
    }
    bench.run(Contest {
        name: "C ABI: append 100, beside Rust",
        includes: "the Rust loop is compiled for constant key and value lengths, and timed by CPU time",
        unit: M_RECORDS,
        klog: Box::new(|| hundreds.by_klog(&dir, null())),
        kafka: None,
        other: Some(("Rust", append::append_by_klog(&data, bench.path("rust"), hundreds.batches), None)),
    });
    bench.run(Contest {
        name: "C ABI: appender",
        includes: "klog_appender_add of one record, until all are appended; raw: one pwrite per 100 records",
        unit: M_RECORDS,
        klog: Box::new(|| {
            let (opened, records, mut appender) = (Opened::at(&fresh(&dir), &[]), records(&data), klog_appender { id: 0 });
            must(unsafe { klog_appender_open(opened.log, null(), &raw mut appender, null_mut()) });
            let add: unsafe extern "C" fn(_, _, _, _, _, _) -> _ = klog_appender_add;
            let count = hundreds.batches * EACH;
            rate(count, |n| {
                must(unsafe { std::hint::black_box(add)(appender, records.as_ptr(), 1, -1, null_mut(), null_mut()) });
                if n + 1 == count {
                    must(unsafe { klog_appender_close(appender, 0, null_mut()) });
                }
            })
        }),
        kafka: None,
        other: Some((RAW, hundreds.raw(bench), Some(0.6))),
    });
    let (batches, options) = (
        bench.size.synced,
        klog_append_options {
            durability: KLOG_DURABILITY_FSYNC,
            ..sized()
        },
    );
    bench.run(Contest {
        name: "C ABI: append 100 + fsync",
        includes: "batches per second; Kafka: flush.messages=1; raw: pwrite and fdatasync",
        unit: A_SECOND,
        klog: Box::new(|| {
            Shape {
                batches,
                each: EACH,
            }
            .by_klog(&dir, &raw const options)
                / EACH as f64
        }),
        kafka: Some((synced::by_kafka(bench.path("kafka"), batches, 1), None)),
        other: Some((
            RAW,
            synced::raw(
                bench.path("raw"),
                data.batch(EACH, &BatchOptions::default()),
                batches,
                1,
            ),
            None,
        )),
    });
}

fn read_rows(bench: &mut Bench, shape: Shape, names: [&'static str; 3], targets: [f64; 2]) {
    if !names.iter().any(|name| bench.wants(name)) {
        return;
    }
    let (dir, kafka) = (bench.path("klog"), bench.path("kafka"));
    shape.by_klog(&dir, null());
    shape.by_klog(&kafka, null());
    let file = File::open(dir.join("t-0/00000000000000000000.log")).unwrap();
    let (bytes, count, reads) = (
        file.metadata().unwrap().len(),
        shape.batches * shape.each,
        bench.size.look_ups,
    );
    let (mut places, mut buffer) = (records(&bench.data).repeat(10), Buffer::new(1 << 18));
    let opened = Opened::at(&dir, &[]);
    let mut scan = |_| {
        opened.seek(0);
        assert_eq!(
            std::iter::repeat_with(|| opened.read(&mut places))
                .take_while(|n| *n > 0)
                .sum::<u64>(),
            count
        );
    };
    let mut read_all = |_| {
        (0..bytes)
            .step_by(1 << 18)
            .for_each(|at| assert!(file.read_at(&mut buffer, at).unwrap() > 0));
    };
    bench.run(Contest {
        name: names[0],
        includes: "klog_cursor_next of 1,000 records, each CRC checked; raw: pread of 256 KiB",
        unit: M_RECORDS,
        klog: Box::new(|| rate(1, &mut scan) * count as f64),
        kafka: Some((asked("scan", &kafka, count as f64, None), None)),
        other: Some((
            RAW,
            Box::new(|| rate(1, &mut read_all) * count as f64),
            Some(targets[0]),
        )),
    });
    drop(opened);
    let size = bytes / shape.batches;
    for (name, mmap) in [(names[1], "false"), (names[2], "true")] {
        let opened = Opened::at(&dir, &[("klog.read.mmap", mmap)]);
        let mut get = |offset| {
            opened.seek(offset);
            assert_eq!(
                (opened.read(&mut places[..1]), places[0].offset as u64),
                (1, offset)
            );
        };
        let mut pread = |n| {
            file.read_exact_at(&mut buffer[..size as usize], n * size)
                .unwrap();
        };
        bench.run(Contest {
            name,
            includes: "seek, check the CRC and decode one record; Kafka only fetches the batch; raw: one pread of it",
            unit: K_CALLS,
            klog: Box::new(|| random_rate(reads, count, &mut get)),
            kafka: Some((asked("random", &kafka, reads as f64, Some(reads)), None)),
            other: Some((RAW, Box::new(|| random_rate(reads, shape.batches, &mut pread)), Some(targets[1]))),
        });
    }
}

fn clean_row(bench: &mut Bench) {
    let name = "C ABI: clean";
    if !bench.wants(name) {
        return;
    }
    let root = in_memory().unwrap_or_else(|| tempfile::tempdir_in(bench.root.path()).unwrap());
    let (source, dir, records) = (
        root.path().join("source"),
        root.path().join("copy"),
        bench.size.cleaned,
    );
    compacted::write_log(
        &source,
        Filling {
            records,
            keys: Keys::Of(records / 10),
            codec: Codec::None,
        },
        &[[b'v'; 100]],
    );
    bench.run_slow(Contest {
        name,
        includes: "klog_clean of 2 M records with 200 k keys, on a file system in memory",
        unit: M_RECORDS,
        klog: Box::new(|| {
            compacted::copy(&source, &dir);
            let (opened, mut result) = (Opened::at(&dir, &[]), sized::<klog_clean_result>());
            let passes = rate(1, |_| {
                must(unsafe {
                    klog_clean(
                        opened.manager,
                        opened.log,
                        null(),
                        &raw mut result,
                        null_mut(),
                    )
                });
            });
            assert_eq!(result.records_read, records);
            passes * records as f64
        }),
        kafka: Some((
            clean::by_kafka(source.clone(), dir.clone(), records),
            Some(5.0),
        )),
        other: None,
    });
}

pub(crate) fn rows(bench: &mut Bench) {
    let set_clock = |bench: &mut Bench, clock| {
        bench
            .kafka
            .as_mut()
            .map(|kafka| kafka.ask(&["clock", clock]))
    };
    set_clock(bench, "wall");
    let ones = Shape {
        batches: bench.size.batches * 15,
        each: 1,
    };
    let hundreds = Shape {
        batches: bench.size.batches / 2,
        each: EACH,
    };
    append_rows(bench, ones, hundreds);
    read_rows(
        bench,
        ones,
        [
            "C ABI: scan 1",
            "C ABI: random 1",
            "C ABI: random 1, mapped",
        ],
        [0.25, 0.35],
    );
    read_rows(
        bench,
        hundreds,
        [
            "C ABI: scan 100",
            "C ABI: random 100",
            "C ABI: random 100, mapped",
        ],
        [0.35, 0.5],
    );
    clean_row(bench);
    set_clock(bench, "cpu");
}
