//! Throughput and latency of unsynced appends across rolls, through the C ABI and by the wall clock.
#![allow(
    clippy::undocumented_unsafe_blocks,
    reason = "each block is one call of the C ABI, with pointers to local values"
)]

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::ptr::{null, null_mut};
use std::time::Instant;

use klog::unstable::ffi::log::klog_flush;
use klog::unstable::format::builder::BatchOptions;

use super::abi::{Opened, must, records};
use super::data::{Data, EACH};
use super::rounds::{Floor, M_RECORDS, RAW, Row, Unit, cost};
use super::{Bench, fresh};

const MICROS: Unit = cost("us", 1e-6);
/// What [`figures`] returns, with the target against Kafka.
const FIGURES: [(&str, Unit, Floor); 7] = [
    ("appended", M_RECORDS, Some(1.5)),
    ("with the final flush", M_RECORDS, None),
    ("p50", MICROS, None),
    ("p99", MICROS, None),
    ("p99.9", MICROS, None),
    ("p99.99", MICROS, None),
    ("max", MICROS, Some(1.0)),
];

/// Takes the seconds of each append, followed by those of the flush.
fn figures(mut times: Vec<f64>) -> [f64; 7] {
    let flush = times.pop().unwrap();
    times.sort_by(f64::total_cmp);
    let (records, total) = (times.len() as f64 * EACH as f64, times.iter().sum::<f64>());
    let at = |share: f64| times[((times.len() - 1) as f64 * share) as usize];
    [
        records / total,
        records / (total + flush),
        at(0.5),
        at(0.99),
        at(0.999),
        at(0.9999),
        at(1.0),
    ]
}

fn measure(batches: u64, append: impl Fn(u64), flush: impl Fn()) -> [f64; 7] {
    let time = |n| {
        let began = Instant::now();
        if n < batches {
            append(n);
        } else {
            flush();
        }
        began.elapsed().as_secs_f64()
    };
    figures((0..=batches).map(time).collect())
}

/// Empties the directory and waits for the disk, so that no contestant pays for the previous one.
fn settled(dir: &Path) -> PathBuf {
    let dir = fresh(dir);
    File::open(&dir).unwrap().sync_all().unwrap();
    dir
}

pub(crate) fn rows(bench: &mut Bench) {
    let (data, dir) = (Data::new(), bench.path("sustained"));
    let (records, batch) = (records(&data), data.batch(EACH, &BatchOptions::default()));
    for (name, segment_bytes, factor) in [
        ("rolls of 128 MiB", "134217728", 10),
        ("rolls of 1 GiB", "1073741824", 20),
    ] {
        if !bench.wants(name) {
            continue;
        }
        let batches = bench.size.batches.min(10_000) * factor;
        let (mut klog, mut kafka, mut raw) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..=bench.size.rounds_of_slow {
            let file = File::create(settled(&dir).join("raw")).unwrap();
            raw.push(measure(
                batches,
                |n| file.write_all_at(&batch, n * batch.len() as u64).unwrap(),
                || file.sync_data().unwrap(),
            ));
            drop(file);
            if let Some(jvm) = &mut bench.kafka {
                let answer = jvm.ask_with_records(
                    "sustained",
                    &settled(&dir),
                    &[&batches.to_string(), segment_bytes],
                );
                kafka.push(figures(
                    answer
                        .split_whitespace()
                        .map(|ns| ns.parse::<f64>().unwrap() / 1e9)
                        .collect(),
                ));
            }
            let opened = Opened::at(&settled(&dir), &[("log.segment.bytes", segment_bytes)]);
            klog.push(measure(
                batches,
                |_| opened.append(&records, null()),
                || must(unsafe { klog_flush(opened.log, -1, 0, null_mut()) }),
            ));
        }
        for (n, (figure, unit, target)) in FIGURES.into_iter().enumerate() {
            let column =
                |rounds: &[[f64; 7]]| rounds.iter().skip(1).map(|round| round[n]).collect();
            let includes = "100 records per batch at full speed; raw: pwrite to one file, synced only at the end";
            bench.add(Row::new(
                (format!("{name}, {figure}").leak(), includes, unit),
                column(&klog),
                Some((column(&kafka), target)),
                Some((RAW, column(&raw), None)),
            ));
        }
    }
    fresh(&dir);
}
