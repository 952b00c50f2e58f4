//! The command deletes only by stated limits, keeps to the stored ones, and honours what a log has stored.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use klog::{CleanOptions, Clock, CreateOptions, Manager, Roll, SystemClock};
use klog::{ConfigSet, Offset, TopicPartition, WriteDurability};

use crate::brokers::assert_prints;
use crate::examples::Shell;
use crate::plans::run;
use crate::support::command::binary;
use crate::support::engine::{Home, fill, t0};
use crate::support::tree;

const DAY: i64 = 86_400_000;

fn bytes_in(shell: &Shell, dir: &str) -> usize {
    let content = tree::content(&shell.path().join(dir));
    content.values().flatten().map(Vec::len).sum()
}

#[track_caller]
fn wait_until(mut is_true: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !is_true() {
        assert!(Instant::now() < deadline, "timed out");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn only_retain_with_a_brokers_properties_applies_its_seven_days() {
    let shell = Shell::on("kafka-4.4.0-broker");
    shell.run("echo node.id=1 > own");
    let start = || shell.run("klog offsets data rolled-0 --timestamp earliest");
    let before = start();
    for line in [
        "echo v | klog append data rolled-0 --template %v",
        "echo v | klog append data rolled-0 --template %v --properties own",
        "echo v | klog append data rolled-0 --template %v --properties own --config klog.retention.on.roll=true",
        "klog recover data --properties own",
        "klog clean data --properties own",
        "klog retain data --config klog.unmanaged.topics=manage",
        "klog retain data rolled-0 --config segment.ms=1h",
        "klog retain data rolled-0 --config klog.defaults=kafka",
    ] {
        shell.run(line);
        assert_eq!(start(), before, "{line}");
    }
    assert_prints(
        &shell,
        "klog retain data rolled-0 --properties own",
        "expired under retention.ms=604800000 DEFAULT_CONFIG",
    );
    assert_ne!(start(), before);
}

#[test]
fn no_command_applies_seven_days_to_a_log_of_klog() {
    let shell = Shell::on("kafka-4.4.0-broker");
    shell.run(
        "echo node.id=1 > own
         echo 1600000000000 old | klog append app t-0 --create --template '%T %v' --config compression.type=zstd
         klog retain app t-0 --properties own --config klog.unmanaged.topics=manage
         klog retain app t-0 --config klog.defaults=kafka",
    );
    assert_eq!(shell.run("klog cat app t-0 --template %v"), "old\n");
    assert_prints(
        &shell,
        "klog config app t",
        "\nretention.ms=-1 DEFAULT_CONFIG\n",
    );
}

#[test]
fn append_keeps_to_a_stored_size_limit_without_options() {
    let shell = Shell::on("klog-0.1.0");
    let append = "seq -f %01000.0f 8000 | klog append app t-0 --create --template %V";
    shell.run(&format!(
        "{append}; klog config app t --set retention.bytes=1MB"
    ));
    shell.run(&format!("{append} --config klog.retention.on.roll=false"));
    assert!(bytes_in(&shell, "app/t-0") > 16_000_000);
    shell.run(append);
    let bytes = bytes_in(&shell, "app/t-0");
    assert!((1_000_000..2_300_000).contains(&bytes), "{bytes}");
}

#[test]
fn a_directory_keeps_its_limit_until_it_is_removed() {
    let shell = Shell::on("klog-0.1.0");
    let append = "seq -f %01000.0f 4000 | klog append app t-0 --template %V";
    shell.run("echo first | klog append app t-0 --create --template %V");
    assert_prints(&shell, "klog status app", "the directory has no size limit");
    assert_eq!(
        shell.run("klog config app --max-bytes 2MB"),
        "klog.dir.max.bytes=2000000 DIRECTORY\n"
    );
    assert!(!shell.path().join("app/klog.store").exists());
    assert_prints(&shell, "klog status app", "of klog.dir.max.bytes=2000000");
    assert_prints(&shell, &format!("{append} # exits with 1"), "LOG_FULL");
    assert!(bytes_in(&shell, "app") <= 2_000_000);

    // Commands that are not given a limit leave it alone.
    shell.run(
        "klog recover app; klog retain app --config klog.unmanaged.topics=manage; klog verify app",
    );
    shell.run(&format!(
        "klog config app t --set klog.on.full=delete; {append}"
    ));
    assert!(bytes_in(&shell, "app") <= 2_000_000);

    shell.run(&format!("klog config app --max-bytes none; {append}"));
    assert!(!shell.path().join("app/klog.limit").exists());
    assert!(bytes_in(&shell, "app") > 4_000_000);
}

#[test]
fn append_syncs_while_its_input_is_idle() {
    let shell = Shell::on("klog-0.1.0");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/syncs.c");
    shell.run(&format!("cc -shared -fPIC '{source}' -o syncs.so"));
    let list = shell.path().join("synced");
    let mut append = Command::new(binary())
        .args(["append", "app", "t-0", "--create", "--template=%V"])
        .current_dir(shell.path())
        .env("LD_PRELOAD", shell.path().join("syncs.so"))
        .env("KLOG_SYNCS", &list)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut input = append.stdin.take().unwrap();
    let syncs = || {
        let paths = fs::read_to_string(&list).unwrap_or_default();
        paths.matches("/t-0/00000000000000000000.log\n").count()
    };
    for line in 1..=2 {
        writeln!(input, "line {line}").unwrap();
        wait_until(|| syncs() >= line);
    }
    drop(input);
    assert!(append.wait().unwrap().success());
}

#[test]
fn a_replica_keeps_its_high_watermark_until_config_releases_it() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let options = CreateOptions {
        is_watermark_manual: true,
        ..CreateOptions::default()
    };
    let partition = TopicPartition::new("t", 0);
    let log = manager.get_or_create_log(&partition, &options).unwrap();
    fill(&log, 5);
    log.set_high_watermark(Offset(3)).unwrap();
    manager.close().unwrap();
    let output = |line: &str| {
        let done = run(&home, line);
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done.stdout
    };
    let offsets = |more: &str| output(&format!("cat t-0 --template %o{more}")).replace('\n', " ");

    output("recover");
    output("config t --set flush.ms=5");
    assert_eq!(offsets(""), "0 1 2 3 4 ");
    assert_eq!(offsets(" --committed"), "0 1 2 ");
    assert_eq!(offsets(" --committed --last 1"), "2 ");
    assert_eq!(offsets(" --committed --group g"), "0 1 2 ");
    assert!(output("config t").contains("\nhigh.watermark=manual LOG\n"));
    assert!(output("config t --json").contains("\"high_watermark\":\"manual\""));

    assert!(!output("config t --release-high-watermark").contains("high.watermark"));
    assert_eq!(offsets(" --committed --group g"), "3 4 ");
    assert_eq!(t0(&home.open()).high_watermark(), Offset(5));
}

/// A compacted log with a value at offset 0, which the group `g` has read.
fn with_read_value() -> (Home, Manager) {
    let home = Home::new()
        .with_klog_defaults()
        .set("cleanup.policy", "compact");
    home.clock.set(SystemClock.now());
    let manager = home.open();
    let log = t0(&manager);
    log.append_one(Some(b"alice"), Some(b"admin")).unwrap();
    manager
        .commit_offset(&log, "g", Offset(1), WriteDurability::Synced)
        .unwrap();
    (home, manager)
}

/// Appends a tombstone at offset 1 and two records, and lets compaction remove the tombstone.
fn remove_tombstone(home: &Home, manager: &Manager) {
    let log = t0(manager);
    log.append_one(Some(b"alice"), None).unwrap();
    for key in [b"x", b"y"] {
        log.append_one(Some(key), Some(b"v")).unwrap();
        let options = CleanOptions {
            roll: Roll::First,
            ..CleanOptions::default()
        };
        manager.clean(&log, &options).unwrap().unwrap();
        home.clock.advance(2 * DAY);
    }
}

#[track_caller]
fn assert_names_the_tombstone(said: &str) {
    assert!(
        said.contains("removed tombstones of t-0 up to offset 1")
            && said.contains("try again to continue at offset 1")
            && !said.contains("not in the log"),
        "{said}"
    );
}

#[test]
fn cat_fails_once_for_a_group_that_has_missed_a_tombstone() {
    let (home, manager) = with_read_value();
    remove_tombstone(&home, &manager);
    manager.close().unwrap();
    for line in [
        "groups",
        "groups --group g --reset-offsets --all-topics --to-latest",
        "groups --group other --reset-offsets --topic t --to-latest --apply",
        "cat t-0 --group g --no-commit",
        "status",
    ] {
        assert_eq!(run(&home, line).code, 0, "{line}");
    }
    let failed = run(&home, "cat t-0 --group g --template %k");
    assert_eq!((failed.code, &*failed.stdout), (1, ""), "{failed:?}");
    assert_names_the_tombstone(&failed.stderr);
    let again = run(&home, "cat t-0 --group g --template %k");
    assert_eq!((again.code, &*again.stdout), (0, "x\ny\n"), "{again:?}");
}

#[test]
fn a_follower_that_misses_a_tombstone_fails_once_too() {
    let (home, manager) = with_read_value();
    let log = t0(&manager);
    manager
        .commit_offset(&log, "g", Offset(0), WriteDurability::Synced)
        .unwrap();
    let follower = Command::new(binary())
        .arg("cat")
        .arg(&home.dir)
        .args(["t-0", "--group", "g", "--follow", "--count", "3"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    wait_until(|| manager.committed_offset(&log, "g").unwrap() == Some(Offset(1)));
    let signal = |name: &str| {
        let id = follower.id().to_string();
        assert!(
            Command::new("kill")
                .args([name, &id])
                .status()
                .unwrap()
                .success()
        );
    };
    signal("-STOP");
    remove_tombstone(&home, &manager);
    signal("-CONT");
    let ended = follower.wait_with_output().unwrap();
    assert_eq!(ended.status.code(), Some(1), "{ended:?}");
    assert_names_the_tombstone(&String::from_utf8_lossy(&ended.stderr));
    let again = run(&home, "cat t-0 --group g --template %k");
    assert_eq!((again.code, &*again.stdout), (0, "x\ny\n"), "{again:?}");
}

#[test]
fn commands_keep_the_records_that_a_key_of_the_programs_manager_keeps() {
    let home = Home::new()
        .with_klog_defaults()
        .set("retention.ms", 1000)
        .set_broker("log.cleanup.policy", "compact");
    let manager = home.open();
    t0(&manager).append_one(Some(b"k"), Some(b"old")).unwrap();
    manager.close().unwrap();
    let records = |line: &str| {
        run(&home, line);
        run(&home, "cat t-0 --template %v").stdout
    };
    assert_eq!(records("append t-0 --template %k"), "old\n");
    assert_eq!(records("retain t-0"), "old\n");

    // A program that does not open the topic leaves its keys alone.
    let other = Home::at(&home.dir)
        .set_broker("log.cleanup.policy", "compact")
        .open();
    let mut change = ConfigSet::broker();
    change.set("log.cleanup.policy", "delete").unwrap();
    other.set_config(&change).unwrap();
    other.abandon();
    let other = Manager::open_dir(&home.dir).unwrap();
    other.abandon();
    assert_eq!(records("append t-0 --template %k"), "old\n");

    // The key may change while the program runs.
    let manager = home.open();
    t0(&manager);
    manager.set_config(&change).unwrap();
    manager.abandon();
    assert_eq!(records("append t-0 --template %k"), "");
}

#[test]
fn the_manifest_reports_no_loss_of_segments_in_remote_storage() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    for _ in 0..2 {
        fill(&t0(&manager), 1);
        t0(&manager).roll().unwrap();
    }
    manager.close().unwrap();
    for ending in ["log", "index", "timeindex"] {
        home.remove(&format!("{:020}.{ending}", 0));
    }
    assert_ne!(run(&home, "verify").code, 0);
    fs::create_dir(home.dir.join("remote-log-index-cache")).unwrap();
    assert_eq!(run(&home, "verify").code, 0);
}

#[test]
fn append_fills_batches_only_up_to_the_topics_limit() {
    let shell = Shell::on("kafka-4.4.0-broker");
    shell.run(
        "seq 5000 | klog append app t-0 --create --template %v --config max.message.bytes=500",
    );
    assert_eq!(
        shell.run("klog cat app t-0 --template %v").lines().count(),
        5000
    );
}
