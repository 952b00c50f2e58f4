//! `klog push` against `kafka-producer-perf-test` on one broker, and its memory under a backlog and an outage.
//!
//! Both send values from the same set in transactions, with acks=all, LZ4, and equal batch and buffer sizes.
//! `KLOG_RECORDS` sets the number of records, and `KLOG_COMMAND` another build of the command.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

#[path = "../tests/cluster/harness.rs"]
mod harness;
#[path = "../tests/support/mod.rs"]
mod support;

use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use harness::{Background, Cluster, wait_until};
use klog::AppendOptions;
use support::engine::{Home, NOW, Rec, batch, log};
use support::jvm;
use support::random::Random;

const RATIO_MIN: f64 = 0.8;
const PEAK_KIB_MAX: u64 = 250_000;
const VALUES: u32 = 10_000;

fn push(home: &Home, cluster: &Cluster, arguments: &str) -> Background {
    let mut command = harness::klog();
    command
        .arg("push")
        .arg(&home.dir)
        .args(["-b", &cluster.servers])
        .args(arguments.split(' '));
    Background(command.stdout(Stdio::null()).spawn().unwrap())
}

/// Waits until the process has succeeded or `limit` has passed. Returns its peak resident memory in KiB.
fn watch(mut process: Background, limit: Duration) -> u64 {
    let (began, mut peak) = (Instant::now(), 0);
    while began.elapsed() < limit {
        if let Some(status) = process.0.try_wait().unwrap() {
            assert!(status.success());
            break;
        }
        let status = fs::read_to_string(format!("/proc/{}/status", process.0.id())).unwrap();
        let number = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:")
            .nth(1);
        peak = number.map_or(peak, |kib| kib.parse().unwrap());
        std::thread::sleep(Duration::from_millis(20));
    }
    peak
}

/// The records per second that Kafka's tool reports, which excludes the start of its JVM.
fn kafka_rate(home: &Home, cluster: &Cluster, records: u32) -> f64 {
    let arguments = format!(
        "org.apache.kafka.tools.ProducerPerformance --topic t --num-records {records} --throughput -1 --payload-file values \
         --transaction-duration-ms 1000 --producer-props bootstrap.servers={} acks=all compression.type=lz4 batch.size=983040 linger.ms=10",
        cluster.servers
    );
    let output = jvm::java_with_kafka()
        .args(arguments.split(' '))
        .current_dir(&home.dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines()
        .last()
        .unwrap()
        .split(' ')
        .nth(3)
        .unwrap()
        .parse()
        .unwrap()
}

struct Compared {
    /// The median.
    ratio: f64,
    peak_kib: u64,
}

/// Runs both in turn. The `arguments` end in the name of a source, which gets a number.
fn compare(home: &Home, cluster: &Cluster, records: u32, arguments: &str) -> Compared {
    let mut ratios = Vec::new();
    let mut peak_kib = 0;
    for turn in 0..3 {
        let began = Instant::now();
        let pusher = push(home, cluster, &format!("{arguments}{turn}"));
        peak_kib = peak_kib.max(watch(pusher, Duration::MAX));
        let ours = f64::from(records) / began.elapsed().as_secs_f64();
        let theirs = kafka_rate(home, cluster, records);
        println!(
            "klog push {arguments}: {ours:.0} records/s, kafka-producer-perf-test {theirs:.0}"
        );
        ratios.push(ours / theirs);
    }
    ratios.sort_by(f64::total_cmp);
    Compared {
        ratio: ratios[1],
        peak_kib,
    }
}

/// Makes the log `t` a history with a group, so that `--groups` sends states.
fn make_store(home: &Home) {
    let store = klog::Store::open(&home.dir).unwrap();
    let history = store.topic("t", klog::TopicKind::History).unwrap();
    drop(history.subscribe("reader").unwrap());
    store.close().unwrap();
}

fn main() {
    let records: u32 =
        std::env::var("KLOG_RECORDS").map_or(5_000_000, |count| count.parse().unwrap());
    let (home, mut random) = (Home::new(), Random::new(1));
    let mut letter = || b'a' + u8::try_from(random.below(26)).unwrap();
    let values: Vec<Vec<u8>> = (0..VALUES)
        .map(|_| (0..100).map(|_| letter()).collect())
        .collect();
    fs::write(home.dir.join("values"), values.join(&b'\n')).unwrap();
    let values: Vec<_> = values
        .into_iter()
        .map(|value| Rec {
            ts: NOW,
            value: Some(value),
            ..Rec::default()
        })
        .collect();
    let batches: Vec<_> = values
        .chunks(500)
        .map(|chunk| {
            batch(
                chunk,
                &klog::unstable::format::builder::BatchOptions::default(),
            )
        })
        .collect();
    let manager = home.open();
    for (name, count) in [("tenth-0", records / 10), ("t-0", records)] {
        for batch in (0..count / VALUES).flat_map(|_| &batches) {
            log(&manager, name)
                .append_batches(batch, &AppendOptions::default())
                .unwrap();
        }
    }
    manager.close().unwrap();

    let mut cluster = Cluster::start(1, &[]);
    let small_peak = watch(
        push(&home, &cluster, "tenth --rename tenth=t --create"),
        Duration::MAX,
    );
    let plain = compare(&home, &cluster, records, "t --source plain");
    make_store(&home);
    let with_states = compare(&home, &cluster, records, "t --groups --source store");

    let midway = cluster.stored_bytes("t-0") + u64::from(records) * 20;
    let follower = push(
        &home,
        &cluster,
        "t --groups --source outage --follow --timeout 5s",
    );
    wait_until(|| cluster.stored_bytes("t-0") > midway);
    cluster.kill(0);
    let outage_peak = watch(follower, Duration::from_secs(30));
    println!(
        "median ratio {:.2}, for a store with --groups {:.2} (target {RATIO_MIN})",
        plain.ratio, with_states.ratio
    );
    println!(
        "peak KiB: {small_peak}, with ten times the backlog {}, for a store {}, in an outage {outage_peak} (limit {PEAK_KIB_MAX})",
        plain.peak_kib, with_states.peak_kib
    );
    for result in [plain, with_states] {
        assert!(result.ratio >= RATIO_MIN && result.peak_kib.max(outage_peak) < PEAK_KIB_MAX);
    }
}
