//! Much of what is ordinary: segments, index entries, transactions, keys, other logs. Commands answer, below their ceiling.

use klog::unstable::format::builder::BatchOptions;
use support::command::klog;
use support::engine::{NOW, log, rec};
use support::producing::step;

use super::*;

/// These batches of one offset each, again and again from offset 1 on.
fn repeated(batches: &[Vec<u8>], count: i64) -> Vec<u8> {
    let mut all = Vec::new();
    for (offset, bytes) in (1..=count).zip(batches.iter().cycle()) {
        all.extend_from_slice(&offset.to_be_bytes());
        all.extend_from_slice(&bytes[8..]);
    }
    all
}

/// More of them than there are descriptors. Each costs a few kilobytes: the ceiling rises with their number, unless it is given.
#[test]
fn ten_thousand_segments_that_were_not_flushed_take_little_and_more_are_allowed_more() {
    let home = small();
    home.forget_marker();
    let add = |base| home.write(&format!("{base}.log"), v2(base, &[("k", "v")]));
    (1..1500).for_each(add);
    run_all(&home, "more segments than descriptors");
    (1500..10_000).for_each(add);
    // A look holds most: all that its recovery writes.
    assert!(stopped_of(&["stat D"], |_| PEAK_KIB, &home, "ten thousand segments").is_empty());
    (10_000..25_000).for_each(add);
    let mut ls = Command::new(binary());
    ls.arg("ls").arg(&home.dir);
    let listed = ls.output().unwrap().stdout;
    assert!(String::from_utf8_lossy(&listed).contains("segments=25000"));
    let said = ls.env(CEILING, "64").output().unwrap().stderr;
    assert!(String::from_utf8_lossy(&said).contains("more than 64 MiB"));
}

#[test]
fn transactions_that_ended_and_odd_batches_are_not_held() {
    let (open, commit) = (step("T 1/0 0+1").bytes(), step("C 1/0 0").bytes());
    let plain = step("I 1/0 1+1").bytes();
    for (what, batches) in [("ended", [open.clone(), commit]), ("odd", [open, plain])] {
        let home = small();
        home.extend("0.log", &repeated(&batches, 1_000_000));
        home.forget_marker();
        let stopped = stopped_of(
            &["ls D", "recover D"],
            |_| baseline_kib() + 6656,
            &home,
            what,
        );
        assert!(stopped.is_empty());
    }
}

/// Its first and last entries are in order, which is all that a load looks at.
#[test]
fn an_index_with_a_hole_of_ten_gigabytes_is_not_read() {
    let home = Home::new().set("index.interval.bytes", 0);
    let manager = home.open();
    fill(&t0(&manager), 3);
    manager.close().unwrap();
    let entries = home.read("0.index");
    assert_eq!(entries.len(), 16);
    home.cut("0.index", 8);
    sparse(&home.path("0.index"), 10 << 30);
    let index = File::options().append(true).open(home.path("0.index"));
    index.unwrap().write_all(&entries[8..]).unwrap();
    run_all(&home, "an index with a hole");
}

#[test]
fn stat_tells_where_its_map_of_keys_was_full() {
    let home = small();
    for first in (1..2_000_000).step_by(10_000) {
        let keys: Vec<_> = (first..first + 10_000_i64).map(|n| n.to_string()).collect();
        let pairs: Vec<_> = keys.iter().map(|key| (key.as_str(), "")).collect();
        home.write(&format!("{first}.log"), v2(first, &pairs));
    }
    home.forget_marker();
    let dir = home.dir.to_str().unwrap();
    let stat = klog([
        "stat",
        dir,
        "t-0",
        "--config=cleanup.policy=compact",
        "--json",
    ]);
    assert!(stat.stdout.contains(r#""partial":true"#), "{stat:?}");
    assert!(
        stat.stdout.contains("a first pass up to 9437"),
        "{}{}",
        stat.stdout,
        stat.stderr
    );
}

#[test]
fn a_question_about_one_log_loads_no_other() {
    let home = small();
    let manager = home.open();
    fill(&log(&manager, "other-0"), 1);
    manager.close().unwrap();
    let snapshot = state::snapshot_of((0..500_000).map(|id| (id, true)));
    fs::write(
        home.dir.join("other-0/00000000000000000001.snapshot"),
        snapshot,
    )
    .unwrap();
    let commands = [
        "cat D t-0",
        "dump D t-0",
        "offsets D t-0 --timestamp=5",
        "producers D t-0",
        "transactions D t-0",
        "stat D t-0",
        "report D t-0 -o T",
        "retain D t-0 --dry-run --config retention.ms=1",
        "clean D t-0 --dry-run --config cleanup.policy=compact",
        "copy D T t-0",
    ];
    assert!(
        stopped_of(
            &commands,
            |_| baseline_kib() + 6656,
            &home,
            "beside a large log"
        )
        .is_empty()
    );
}

/// As many entries as a segment of 2 GiB has.
#[test]
fn the_indexes_of_the_largest_segment_fit() {
    let home = small();
    let at = |time| support::engine::batch(&[rec(time, "k", "v")], &BatchOptions::default());
    let batches: Vec<_> = (1..520_000).map(|n| at(2 * NOW + n)).collect();
    home.extend("0.log", &repeated(&batches, batches.len() as i64));
    home.forget_marker();
    for command in ["dump D", "stat D", "copy D T", "recover D"] {
        let line = format!("{command} --config log.index.interval.bytes=0");
        assert!(
            stopped_of(&[&line], |_| PEAK_KIB, &home, "indexes").is_empty(),
            "{line}"
        );
    }
}
