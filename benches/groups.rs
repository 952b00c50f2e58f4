//! The cost of committed offsets: a commit against an append, the size of the offsets log, and the time to reopen.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::cast_precision_loss,
    unsafe_code
)]

#[path = "support/clock.rs"]
mod clock;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use klog::{Log, Manager, Offset, TopicPartition, WriteDurability};

use crate::clock::Worked;

const GROUPS: usize = 10;
/// Appends and commits alternate in runs of this length, so both see the same machine load.
const RUN: i64 = 1000;
const REOPENS: usize = 51;

fn open(dir: &Path) -> (Manager, Arc<Log>) {
    let manager = Manager::open_dir(dir).unwrap();
    let log = manager
        .get_or_create_log(
            &TopicPartition::new("orders", 0),
            &klog::CreateOptions::default(),
        )
        .unwrap();
    (manager, log)
}

/// Includes deleted segments that are still on disk.
fn offsets_log_bytes(dir: &Path) -> u64 {
    let files = fs::read_dir(dir.join("__consumer_offsets-0")).unwrap();
    files
        .map(|file| {
            std::os::unix::fs::MetadataExt::blocks(&file.unwrap().metadata().unwrap()) * 512
        })
        .sum()
}

fn fill(dir: &Path, commits: i64) {
    let (manager, log) = open(dir);
    let groups: Vec<String> = (0..GROUPS).map(|n| format!("group-{n}")).collect();
    let (mut appending, mut committing, mut peak) = (0.0, 0.0, 0);
    for run in 0..commits / RUN {
        let worked = Worked::start();
        for _ in 0..RUN {
            log.append_one(None, Some(&[7; 100])).unwrap();
        }
        appending += worked.seconds();
        let worked = Worked::start();
        for (offset, group) in (run * RUN..(run + 1) * RUN).zip(groups.iter().cycle()) {
            manager
                .commit_offset(&log, group, Offset(offset), WriteDurability::PageCache)
                .unwrap();
        }
        committing += worked.seconds();
        peak = peak.max(offsets_log_bytes(dir));
    }
    // The size of the data log must not influence the time to reopen.
    log.roll().unwrap();
    manager.close().unwrap();
    println!(
        "{commits} commits: append {:.0} ns, commit {:.0} ns, ratio {:.2}; offsets log {:.1} MB at most, {:.2} MB closed",
        appending * 1e9 / commits as f64,
        committing * 1e9 / commits as f64,
        committing / appending,
        peak as f64 / 1e6,
        offsets_log_bytes(dir) as f64 / 1e6,
    );
    assert!(committing <= 2.0 * appending && peak < 20_000_000);
}

/// Returns the time to open the directory and fetch a position.
fn reopen(dir: &Path) -> std::time::Duration {
    let start = std::time::Instant::now();
    let (manager, log) = open(dir);
    assert!(manager.committed_offset(&log, "group-0").unwrap().is_some());
    let elapsed = start.elapsed();
    manager.close().unwrap();
    elapsed
}

fn main() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut cases = [100_000, 1_000_000]
        .map(|commits| (commits, root.path().join(commits.to_string()), Vec::new()));
    for (commits, dir, _) in &cases {
        fill(dir, *commits);
    }
    for _ in 0..REOPENS {
        for (_, dir, times) in &mut cases {
            times.push(reopen(dir));
        }
    }
    for (commits, _, times) in &mut cases {
        times.sort();
        println!(
            "reopen after {commits} commits: median {:.2?}, best {:.2?}",
            times[REOPENS / 2],
            times[0]
        );
    }
}
