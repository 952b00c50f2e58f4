//! Rows of what `preallocate=true` gives.

use std::path::PathBuf;

use klog::unstable::format::builder::BatchBuilder;
use klog::unstable::log::Shutdown;
use klog::{AppendOptions, WriteDurability};

use super::data::{Data, EACH, TIME, kafka_config, open_log};
use super::rounds::{Contest, K_CALLS, Work};
use super::threads::in_threads;
use super::{Bench, fresh};

/// So many appends of so many records each.
type Appends = (u64, u64, WriteDurability);

fn by_klog(data: &Data, dir: PathBuf, preallocate: bool, appends: Appends) -> Work<'_> {
    let (batches, each, durability) = appends;
    let options = AppendOptions {
        durability,
        ..AppendOptions::default()
    };
    Box::new(move || {
        let mut config = kafka_config();
        config.preallocate = preallocate;
        let log = open_log(&fresh(&dir).join("t-0"), config, Shutdown::Unclean);
        let seconds = in_threads(1, |_| {
            let mut builder = BatchBuilder::new();
            for _ in 0..batches {
                data.fill(&mut builder, 0, each, TIME);
                log.append(&mut builder, &options).unwrap();
            }
        });
        batches as f64 / seconds
    })
}

pub(crate) fn rows(bench: &mut Bench) {
    use WriteDurability::{PageCache, Synced};
    let data = Data::new();
    let (batches, synced) = (bench.size.batches, bench.size.synced);
    for (name, appends) in [
        ("preallocated, append 100", (batches, EACH, PageCache)),
        ("preallocated, append 100 + fsync", (synced, EACH, Synced)),
        ("preallocated, append 1 + fsync", (4 * synced, 1, Synced)),
    ] {
        let growing = by_klog(&data, bench.path("klog"), false, appends);
        bench.run(Contest {
            name,
            includes: "appends of so many records by one thread with preallocate=true, the zeros that are written ahead included; beside klog without it",
            unit: K_CALLS,
            klog: by_klog(&data, bench.path("klog"), true, appends),
            kafka: None,
            other: Some(("default", growing, None)),
        });
    }
}
