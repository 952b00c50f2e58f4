//! Atomic writes: their results and refusals. `crashes` has recovery, `concurrent` threads, and `backups` failed updates.

mod backups;
mod concurrent;
mod crashes;

use std::path::Path;
use std::sync::Arc;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::{
    Access, ConfigSet, CreateOptions, ErrorKind, FileSystem, Log, Manager, ManagerOptions,
    MissingDir, Offset, Pass, SimFs, TopicPartition, WriteBatch,
};

use crate::support::engine::{Home, NOW, append, log, rec, scan};

const JOURNAL: &str = "/d/klog.journal";

fn open_with(disk: &SimFs, access: Access, keys: &[(&str, &str)]) -> klog::Result<Manager> {
    let mut config = ConfigSet::broker();
    for (key, value) in keys {
        config.set(key, value).unwrap();
    }
    Manager::open(ManagerOptions {
        fs: Arc::new(disk.clone()),
        access,
        missing_dir: MissingDir::Create,
        recovery_threads: Some(0),
        ..ManagerOptions::new(vec!["/d".into()], config.resolve().unwrap().into())
    })
}

fn open(disk: &SimFs) -> Manager {
    open_with(disk, Access::Own, &[]).unwrap()
}

/// Appends an input, and writes it to two outputs together with its commit.
fn process(manager: &Manager, size: usize) -> klog::Result<()> {
    let input = log(manager, "in-0");
    let next = manager.committed_offset(&input, "g")?.unwrap_or_default();
    let (record, mut batch) = (
        rec(NOW, &next.to_string(), &"x".repeat(size)),
        WriteBatch::new(),
    );
    if input.end_offset() == next {
        let mut builder = crate::support::engine::builder(std::slice::from_ref(&record));
        input.append(&mut builder, &klog::AppendOptions::default())?;
    }
    for name in ["a-0", "b-0"] {
        record.push_to(batch.append(&log(manager, name)));
    }
    batch.commit_offset(&input, "g", next.next());
    manager.write(&mut batch)
}

/// Checks that both outputs hold exactly the committed inputs, and returns their number.
fn processed(manager: &Manager) -> usize {
    assert!(manager.failed_logs().is_empty());
    let [input, a, b] = ["in", "a", "b"].map(|topic| {
        let found = manager.log(&TopicPartition::new(topic, 0));
        found
            .iter()
            .flat_map(|log| scan(log, 0))
            .map(Result::unwrap)
            .collect::<Vec<_>>()
    });
    let committed = manager
        .group_offsets(Some("g"))
        .unwrap()
        .first()
        .map_or(0, |row| usize::try_from(row.offset.0).unwrap());
    assert_eq!((a.len(), b.len()), (committed, committed));
    assert!(a == b && a == input[..committed]);
    committed
}

fn reports(manager: &Manager, words: &str) -> bool {
    manager
        .report()
        .iter()
        .any(|found| found.text.contains(words))
}

fn add(batch: &mut WriteBatch, log: &Arc<Log>, value: &str) {
    rec(NOW, "k", value).push_to(batch.append(log));
}

#[test]
fn a_write_to_many_logs_takes_one_sync_and_a_clean_close_leaves_no_journal() {
    let disk = SimFs::new();
    let (manager, mut batch) = (open(&disk), WriteBatch::new());
    let logs: Vec<_> = (0..16).map(|n| log(&manager, &format!("t-{n}"))).collect();
    append(&logs[0], &[rec(NOW, "k", "plain")]);
    manager.flush_all().unwrap();
    manager.write(&mut batch).unwrap();
    assert!(disk.stat(JOURNAL.as_ref()).is_err());
    for log in logs.iter().chain(&logs[..1]) {
        add(&mut batch, log, "v");
    }
    manager.write(&mut batch).unwrap();
    batch.commit_offset(&logs[1], "g", Offset(1));
    manager.write(&mut batch).unwrap();
    disk.start_trace();
    manager.write(&mut batch).unwrap();
    assert_eq!(
        disk.trace()
            .iter()
            .filter(|op| matches!(op.kind, OpKind::Sync | OpKind::SyncDir))
            .count(),
        1
    );
    let first = |item| batch.result(item).map(|done| done.first_offset.0);
    assert_eq!([0, 1, 16, 17].map(first), [Some(5), Some(2), Some(6), None]);
    manager.close().unwrap();
    assert!(disk.stat(JOURNAL.as_ref()).is_err());
    let manager = open(&disk.after_power_cut(1));
    assert_eq!(
        (manager.report(), log(&manager, "t-0").end_offset()),
        (&[][..], Offset(7))
    );
}

#[test]
fn a_refusal_names_its_item_and_stores_nothing() {
    let (home, second) = (
        Home::new().set("max.message.bytes", 200),
        tempfile::tempdir().unwrap(),
    );
    let mut options = home.options();
    options.dirs.push(second.path().into());
    let manager = Manager::open(options).unwrap();
    let [near, far] = [0, 1].map(|n| {
        let options = CreateOptions {
            dir: Some(manager.dirs()[n].path.clone()),
            ..CreateOptions::default()
        };
        manager
            .get_or_create_log(&TopicPartition::new("t", n.try_into().unwrap()), &options)
            .unwrap()
    });
    let other = open(&SimFs::new());
    let refused = |kind, words: &str, spoil: &dyn Fn(&mut WriteBatch)| {
        let mut batch = WriteBatch::new();
        add(&mut batch, &near, "v");
        spoil(&mut batch);
        batch.commit_offset(&far, "g", Offset(0));
        let error = manager.write(&mut batch).unwrap_err();
        assert_eq!(
            (error.kind(), batch.failed_item(), batch.result(0)),
            (kind, Some(1), None)
        );
        assert!(
            error.message().starts_with("item 1 (") && error.message().contains(words),
            "{error}"
        );
        assert_eq!(
            (near.size_bytes(), manager.group_offsets(None).unwrap()),
            (0, vec![])
        );
    };
    refused(ErrorKind::MessageTooLarge, "append to t-0", &|batch| {
        add(batch, &near, &"x".repeat(200));
    });
    refused(ErrorKind::InvalidArgument, "one log directory", &|batch| {
        add(batch, &far, "v");
    });
    refused(ErrorKind::InvalidArgument, "another manager", &|batch| {
        add(batch, &log(&other, "t-0"), "v");
    });
    refused(ErrorKind::OffsetOutOfRange, "group h", &|batch| {
        batch.commit_offset(&near, "h", Offset(1));
    });
    refused(ErrorKind::LogEndMismatch, "ends at 0", &|batch| {
        batch.expect_end(&near, Offset(1));
    });
}

#[test]
fn a_failure_of_any_call_leaves_all_or_nothing() {
    for (errno, kind) in [
        (libc::ENOSPC, None),
        (libc::EIO, None),
        (libc::EMFILE, Some(OpKind::Open)),
    ] {
        for skip in 0..45 {
            let disk = SimFs::new();
            let manager = open(&disk);
            process(&manager, 10).unwrap();
            log(&manager, "a-0").roll().unwrap();
            disk.inject(Fault {
                kind,
                path_part: String::new(),
                skip,
                times: 1,
                errno,
                stored_bytes: 30,
            });
            let outcome = process(&manager, 900);
            disk.clear_faults();
            let expected = match outcome {
                Ok(()) => 2..=2,
                Err(e) if e.kind() == ErrorKind::KafkaStorage => 1..=2,
                Err(_) => 1..=1,
            };
            assert_eq!(
                log(&manager, "a-0").end_offset().0,
                i64::try_from(*expected.start()).unwrap()
            );
            let _ = manager.close();
            assert!(
                expected.contains(&processed(&open(&disk))),
                "{errno} at {skip}"
            );
        }
    }
}

#[test]
fn a_full_disk_refuses_a_write_and_the_directory_stays_online() {
    for free in (0..9000).step_by(300) {
        let disk = SimFs::new();
        let manager = open(&disk);
        process(&manager, 10).unwrap();
        disk.set_capacity(disk.bytes_used_below(Path::new("/")) + free);
        let error = std::iter::repeat_with(|| process(&manager, 500))
            .find_map(Result::err)
            .unwrap();
        assert_eq!(error.kind(), ErrorKind::NoSpace);
        let count = processed(&manager);
        disk.set_capacity(u64::MAX);
        process(&manager, 500).unwrap();
        assert_eq!(processed(&open(&disk.after_power_cut(free))), count + 1);
    }
}

#[test]
fn a_write_frees_space_wherever_its_commit_is() {
    for commits_first in [true, false] {
        let disk = SimFs::new();
        let manager = open_with(
            &disk,
            Access::Own,
            &[
                ("klog.dir.max.bytes", "1048576"),
                ("klog.on.full", "delete"),
            ],
        )
        .unwrap();
        let output = log(&manager, "a-0");
        for _ in 0..400 {
            let mut batch = WriteBatch::new();
            for is_commit in [commits_first, !commits_first] {
                if is_commit {
                    batch.commit_offset(&output, "g", output.end_offset());
                } else {
                    add(&mut batch, &output, &"x".repeat(3000));
                }
            }
            manager.write(&mut batch).unwrap();
        }
        assert!(output.start_offset() > Offset(100));
    }
}

#[test]
fn erasing_a_key_also_erases_it_from_the_journal() {
    let disk = SimFs::new();
    let (manager, mut batch) = (open(&disk), WriteBatch::new());
    let log = log(&manager, "t-0");
    add(&mut batch, &log, "secret");
    manager.write(&mut batch).unwrap();
    manager.erase_key(&log, b"k", Pass::Apply, None).unwrap();
    for (path, bytes) in disk.files_below(Path::new("/")) {
        assert!(
            !bytes.windows(6).any(|part| part == b"secret"),
            "{}",
            path.display()
        );
    }
}

#[test]
fn a_write_ends_a_wait_for_durable_records() {
    use klog::unstable::log::{Condition, WaitKind};
    use klog::unstable::service::{Patience, wait};
    let home = Home::new();
    let manager = home.open();
    let t = crate::support::engine::t0(&manager);
    let durable = |offset, patience| {
        wait(
            &t,
            Condition {
                kind: WaitKind::Durable,
                offset,
                min_bytes: 0,
            },
            &patience,
        )
        .ok()
    };
    let mut batch = WriteBatch::new();
    rec(NOW, "k", "v").push_to(batch.append(&t));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| durable(Offset(2), Patience::ENDLESS));
        (0..3).for_each(|_| manager.write(&mut batch).unwrap());
        assert_eq!(waiting.join().unwrap(), Some(Offset(3)));
    });
    manager.truncate_to(&t, Offset(1)).unwrap();
    t.append_one(None, None).unwrap();
    assert_eq!(durable(Offset(1), Patience::NONE), None);
}
