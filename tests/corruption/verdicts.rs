//! What an open does about each kind of damage, under each policy.

use std::fmt::Write;
use std::fs;

use klog::unstable::repair::Method;
use klog::{CreateOptions, CursorOptions, Manager, TopicPartition};

use crate::damage::repair;
use crate::support::engine::{Home, fill, t0};

/// Three closed or active segments with ten batches of one record each, after a clean shutdown.
fn written(policy: &str, is_replica: bool) -> Home {
    let home = Home::new()
        .with_klog_defaults()
        .set("cleanup.policy", policy)
        .set("min.compaction.lag.ms", 1_000_000);
    let manager = home.open();
    let options = CreateOptions {
        is_watermark_manual: is_replica,
        ..CreateOptions::default()
    };
    let log = manager
        .get_or_create_log(&TopicPartition::new("t", 0), &options)
        .unwrap();
    for segment in 0..3 {
        if segment > 0 {
            log.roll().unwrap();
        }
        fill(&log, 10);
    }
    manager.close().unwrap();
    home
}

/// The position of a batch in a segment, whose batches have one size.
fn position(home: &Home, segment: &str, batch: usize) -> usize {
    home.read(segment).len() / 10 * batch
}

fn crash(home: &Home, recovery_point: i64) {
    home.forget_marker();
    home.checkpoint("recovery-point-offset-checkpoint", recovery_point);
}

fn damage(home: &Home, kind: &str) {
    match kind {
        "torn write" => {
            home.cut("20.log", position(home, "20.log", 9) + 30);
            crash(home, 25);
        }
        "unsynced hole" => {
            let mut bytes = home.read("20.log");
            bytes[position(home, "20.log", 6)..position(home, "20.log", 8)].fill(0);
            home.write("20.log", bytes);
            crash(home, 25);
        }
        "flipped bit" => {
            home.flip("20.log", position(home, "20.log", 3) - 2);
            crash(home, 30);
        }
        "flipped, no index" => {
            home.flip("10.log", position(home, "10.log", 3) - 2);
            home.remove("10.index");
        }
        "tail cut in batch" => home.cut("20.log", position(home, "20.log", 5) + 30),
        "tail cut" => home.cut("20.log", position(home, "20.log", 5)),
        "middle cut" => home.cut("10.log", position(home, "10.log", 5)),
        "middle removed" => home.remove("10.log"),
        "last removed" => home.remove("20.log"),
        "oldest removed" | "oldest of table" => home.remove("0.log"),
        "folder removed" => fs::remove_dir_all(home.dir.join("t-0")).unwrap(),
        _ => panic!("unknown damage {kind}"),
    }
}

/// `fails`, or the number of readable records and the log end offset. `!` marks a read that reports corruption.
fn outcome(manager: &Manager) -> String {
    if !manager.failed_logs().is_empty() {
        return "fails".to_owned();
    }
    if manager.logs().is_empty() {
        return "no log".to_owned();
    }
    let log = t0(manager);
    let mut cursor = log.cursor(log.start_offset(), CursorOptions::default());
    let (mut records, mut mark) = (0, "");
    // A read-only log repeats the error at its end.
    for _ in 0..100 {
        match cursor.next_records(1000) {
            Ok(read) => records += read.len(),
            Err(_) => mark = "!",
        }
    }
    format!("{records}/{}{mark}", log.end_offset())
}

fn open(kind: &str, opener: &str) -> String {
    let policy = if kind == "oldest of table" {
        "compact"
    } else {
        "delete"
    };
    let home = written(policy, opener == "replica");
    damage(&home, kind);
    let manager = match opener {
        "default" => home.open(),
        "reader" => home.follow(),
        "kafka" => return outcome(&home.set_broker("klog.defaults", "kafka").open()),
        "replica" => return outcome(&home.set_broker("klog.on.corruption", "salvage").open()),
        stated => return outcome(&home.set_broker("klog.on.corruption", stated).open()),
    };
    outcome(&manager)
}

/// The first line names the openers. `replica` is a replica that is opened with `salvage`.
const EXPECTED: &str = "\
damage            | default | fail    | salvage | replica | truncate| kafka   | reader
torn write        | 29/29   | 29/29   | 29/29   | 29/29   | 29/29   | 29/29   | 29/29
unsynced hole     | 26/26   | fails   | 28/30   | 26/26   | 26/26   | 26/26   | 26/26!
flipped bit       | fails   | fails   | 29/30   | 22/22   | 22/22   | 22/22   | 22/22!
flipped, no index | fails   | fails   | 29/30   | 12/12   | 22/30   | 22/30   | 29/30!
tail cut in batch | fails   | fails   | 25/30   | 25/25   | 25/25   | 25/25   | 25/25!
tail cut          | fails   | fails   | 25/30   | 25/25   | 25/25   | 25/25   | fails
middle cut        | fails   | fails   | 25/30   | 15/15   | 25/30   | 25/30   | fails
middle removed    | fails   | fails   | 20/30   | 10/10   | 20/30   | 20/30   | fails
last removed      | fails   | fails   | 20/30   | 20/20   | 20/20   | 20/20   | fails
oldest removed    | 20/30   | 20/30   | 20/30   | 20/30   | 20/30   | 20/30   | 20/30
oldest of table   | fails   | fails   | 20/30   | 0/0     | 20/30   | 20/30   | fails
folder removed    | fails   | fails   | 0/30    | 0/0     | no log  | no log  | fails
";

#[test]
fn each_damage_has_its_result_under_each_policy() {
    let cells = |line: &'static str| line.split('|').map(str::trim).collect::<Vec<_>>();
    let rows: Vec<_> = EXPECTED.lines().map(cells).collect();
    let mut wrong = String::new();
    for row in &rows[1..] {
        let found: Vec<_> = rows[0][1..]
            .iter()
            .map(|opener| open(row[0], opener))
            .collect();
        if found != row[1..] {
            let found: Vec<_> = found.iter().map(|cell| format!("{cell:7}")).collect();
            writeln!(wrong, "{:17} | {}", row[0], found.join(" | ").trim_end()).unwrap();
        }
    }
    assert!(wrong.is_empty(), "these rows differ:\n{wrong}");
}

/// The high watermark of `t-0` after an append, in an open that does not name it a replica.
fn high_watermark_after_append(home: &Home) -> (i64, i64) {
    let manager = home.open();
    fill(&t0(&manager), 1);
    let found = (t0(&manager).high_watermark().0, t0(&manager).end_offset().0);
    manager.close().unwrap();
    found
}

#[test]
fn a_replica_that_loses_its_directory_starts_again_as_a_replica() {
    for method in [Method::ByLog, Method::Truncate] {
        let home = written("delete", true);
        let listed = fs::read(home.dir.join("klog.replica-checkpoint")).unwrap();
        assert_eq!(listed, include_bytes!("../data/klog-v0.replica-checkpoint"));
        damage(&home, "folder removed");
        for _ in 0..2 {
            let manager = home.open();
            assert_eq!(outcome(&manager), "fails");
            manager.close().unwrap();
        }
        repair(&home, method);
        assert_eq!(high_watermark_after_append(&home), (0, 1));
        assert_eq!(high_watermark_after_append(&home), (0, 2));
    }
}

#[test]
fn a_replica_that_loses_its_properties_stays_one_until_it_is_released() {
    let home = written("delete", true);
    fs::remove_file(home.dir.join("t-0/klog.properties")).unwrap();
    assert_eq!(high_watermark_after_append(&home), (0, 31));
    let manager = home.open();
    manager.release_high_watermark(&t0(&manager)).unwrap();
    manager.abandon();
    assert_eq!(high_watermark_after_append(&home), (32, 32));
}
