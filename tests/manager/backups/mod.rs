//! What a backup holds, and what `verify` says, on the simulated disk.

pub(crate) mod archives;
mod beside_writer;
mod history;
mod inventory;
mod moves;
mod own_groups;
mod recorder;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::unstable::backup::Backup;
use klog::unstable::inspect::Selection;
use klog::unstable::inspect::verify::Severity;
use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{AppendOptions, Origin};
use klog::{
    BackupOptions, CleanOptions, ConfigSet, CreateOptions, FileSystem, FindingKind, Log, Manager,
    ManagerOptions, MissingDir, Offset, Pass, SimFs, TopicPartition, WriteDurability,
};
use parking_lot::Mutex;

const MANIFEST: &str = "09223372036854775807.timeindex.deleted";

use crate::support::engine::{NOW, append, append_in_epoch, fill, log, rec, scan, t0, v2};

fn open(disk: &SimFs, dirs: &[&str]) -> Manager {
    try_open(disk, dirs).unwrap()
}

fn try_open(disk: &SimFs, dirs: &[&str]) -> klog::Result<Manager> {
    let mut config = ConfigSet::broker();
    config
        .set_topic("t", "internal.segment.bytes", "300")
        .unwrap();
    config.set_topic("t", "retention.ms", "-1").unwrap();
    config
        .set_topic("table", "cleanup.policy", "compact")
        .unwrap();
    let mut options = ManagerOptions::new(paths(dirs), Arc::new(config.resolve().unwrap()));
    (options.fs, options.missing_dir) = (Arc::new(disk.clone()), MissingDir::Create);
    Manager::open(options)
}

fn paths(dirs: &[&str]) -> Vec<PathBuf> {
    dirs.iter().map(PathBuf::from).collect()
}

fn copy(
    fs: impl FileSystem + 'static,
    from: &[&str],
    to: &str,
    options: BackupOptions,
) -> klog::Result<Backup> {
    let (fs, config) = (Arc::new(fs) as _, ConfigSet::broker().resolve().unwrap());
    Selection::new(paths(from), Vec::new()).copy(&fs, &[to.into()], &config, options)
}

fn is_complete(done: &klog::Result<Backup>) -> bool {
    done.as_ref()
        .is_ok_and(|done| done.findings.iter().all(|f| f.kind != FindingKind::Failed))
}

fn back_up(fs: impl FileSystem + 'static, from: &[&str]) {
    let done = copy(fs, from, "/backup", BackupOptions::default());
    assert!(is_complete(&done), "{done:?}");
}

fn damage(disk: &SimFs, dir: &str) -> Vec<String> {
    let flaws = Selection::in_dir(Path::new(dir), None)
        .verify(disk)
        .unwrap()
        .flaws
        .into_iter();
    flaws
        .filter(|flaw| flaw.severity == Severity::Damage)
        .map(|flaw| flaw.what)
        .collect()
}

fn commit(manager: &Manager, log: &Arc<Log>) {
    manager
        .commit_offset(log, "g", log.end_offset(), WriteDurability::PageCache)
        .unwrap();
}

/// Runs a function before each file system call.
struct Between(Mutex<Box<dyn FnMut(FileOperation) + Send>>);

impl std::fmt::Debug for Between {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Between")
    }
}

impl FileWatch for Between {
    fn before(&self, operation: FileOperation, _: &Path) -> klog::Result<()> {
        self.0.lock()(operation);
        Ok(())
    }
}

fn watched(disk: &SimFs, work: impl FnMut(FileOperation) + Send + 'static) -> WatchedFs {
    WatchedFs::new(
        Arc::new(disk.clone()),
        Arc::new(Between(Mutex::new(Box::new(work)))),
    )
}

/// The application's step: it consumes an order, writes its payment, and commits.
fn pay(manager: &Manager) {
    let (orders, payments) = (log(manager, "orders-0"), log(manager, "Payments-0"));
    fill(&orders, 1);
    fill(&payments, 1);
    commit(manager, &orders);
}

fn assert_paid(disk: &SimFs, least: i64) {
    let restored = open(&disk.after_kill(), &["/backup"]);
    let committed = restored.committed_offset(&log(&restored, "orders-0"), "g");
    let (committed, paid) = (
        committed.unwrap().unwrap().0,
        log(&restored, "Payments-0").end_offset().0,
    );
    assert!(
        (least..=paid).contains(&committed),
        "{committed} committed, {paid} paid"
    );
}

#[test]
fn no_position_is_ahead_of_the_records_in_another_log() {
    let disk = SimFs::new();
    let manager = Arc::new(open(&disk, &["/a", "/b"]));
    pay(&manager);
    for _ in 0..2 {
        let (owner, least) = (
            Arc::clone(&manager),
            log(&manager, "orders-0").end_offset().0,
        );
        let fs = watched(&disk, move |operation| {
            if operation == FileOperation::Sync {
                // In another thread, because the backup may hold the locks of its own copy.
                std::thread::scope(|scope| scope.spawn(|| pay(&owner)).join()).unwrap();
            }
        });
        back_up(fs, &["/a", "/b"]);
        assert_paid(&disk, least);
    }
}

#[test]
fn positions_stay_behind_a_log_that_does_not_fit() {
    let disk = SimFs::new();
    let manager = open(&disk, &["/a"]);
    pay(&manager);
    back_up(disk.clone(), &["/a"]);
    pay(&manager);
    append(
        &log(&manager, "Payments-0"),
        &[rec(NOW, "k", &"v".repeat(9000))],
    );
    let target = Path::new("/backup");
    disk.set_capacity_below(target, disk.bytes_used_below(target) + 5000);
    assert!(!is_complete(&copy(
        disk.clone(),
        &["/a"],
        "/backup",
        BackupOptions::default()
    )));
    assert_paid(&disk, 1);
    assert_eq!(damage(&disk, "/backup"), [""; 0]);
}

#[test]
fn a_log_that_moves_during_a_backup_or_a_verification_is_included() {
    for calls in (0..90).step_by(3) {
        let disk = SimFs::new();
        let manager = Arc::new(open(&disk, &["/a", "/b"]));
        let options = CreateOptions {
            dir: Some("/b".into()),
            ..CreateOptions::default()
        };
        let moving = manager
            .get_or_create_log(&TopicPartition::new("t", 0), &options)
            .unwrap();
        fill(&moving, 9);
        let moves_to = |dir: &'static str| {
            let (owner, mut left) = (Arc::clone(&manager), calls + 1);
            watched(&disk, move |_| {
                left -= 1;
                if left == 0 {
                    // In another thread, because the reader may hold locks.
                    let run = || owner.move_log(&t0(&owner), Path::new(dir), || Ok(()));
                    std::thread::scope(|scope| scope.spawn(run).join())
                        .unwrap()
                        .unwrap();
                }
            })
        };
        let verdict = Selection::new(paths(&["/a", "/b"]), Vec::new())
            .verify(&moves_to("/a"))
            .unwrap();
        assert!(
            !verdict.is_damaged() && verdict.looked.records >= 9,
            "{verdict:?}"
        );
        let other = if moving.dir().starts_with("/a") {
            "/b"
        } else {
            "/a"
        };
        back_up(moves_to(other), &["/b", "/a"]);
        assert_eq!(t0(&open(&disk, &["/backup"])).end_offset(), Offset(9));
    }
}

#[test]
fn a_backup_has_the_epochs_of_records_that_are_deleted_while_it_starts() {
    for calls in 0..40 {
        let disk = SimFs::new();
        let manager = Arc::new(open(&disk, &["/a"]));
        for epoch in [1, 1, 2, 2] {
            append_in_epoch(&t0(&manager), &[rec(NOW, "k", "v")], epoch);
        }
        let (owner, mut left) = (Arc::clone(&manager), calls + 1);
        let fs = watched(&disk, move |_| {
            left -= 1;
            if left == 0 {
                let run = || owner.delete_records(&t0(&owner), Offset(3));
                std::thread::scope(|scope| scope.spawn(run).join())
                    .unwrap()
                    .unwrap();
            }
        });
        back_up(fs, &["/a"]);
        assert_eq!(damage(&disk, "/backup"), [""; 0], "{calls}");
    }
}

type Records = Vec<(i64, String, String)>;

fn records(manager: &Manager, partition: &str) -> Records {
    let log = log(manager, partition);
    scan(&log, log.start_offset().0)
        .into_iter()
        .map(Result::unwrap)
        .collect()
}

/// Returns a source that has changed since its backup, with the records of `table-0` and `t-0` before and after.
fn changed_source() -> (SimFs, [[Records; 2]; 2]) {
    let disk = SimFs::new();
    let manager = open(&disk, &["/a"]);
    let (table, queue) = (log(&manager, "table-0"), t0(&manager));
    let write = |rounds: std::ops::Range<i32>| {
        for round in rounds {
            for key in [round.to_string(), "a".to_owned(), "b".to_owned()] {
                append(&table, &[rec(NOW, &key, &round.to_string())]);
            }
            table.roll().unwrap();
            fill(&queue, 4);
        }
    };
    let state = || ["table-0", "t-0"].map(|name| records(&manager, name));
    write(0..3);
    back_up(disk.clone(), &["/a"]);
    let old = state();
    write(3..6);
    manager
        .clean(&table, &CleanOptions::default())
        .unwrap()
        .unwrap();
    let second_last = queue.segments().iter().nth_back(1).unwrap().base_offset();
    manager.delete_records(&queue, second_last).unwrap();
    manager.retain(&queue, Pass::Apply).unwrap();
    let new = state();
    manager.close().unwrap();
    (disk, [old, new])
}

/// Restores the backup by a copy, and by opening it.
fn assert_old_or_new(disk: &SimFs, [old, new]: &[[Records; 2]; 2], when: &str) {
    let done = copy(
        disk.clone(),
        &["/backup"],
        "/restored",
        BackupOptions::default(),
    );
    assert!(is_complete(&done), "{when}: {done:?}");
    for (disk, dir) in [(disk.clone(), "/restored"), (disk.after_kill(), "/backup")] {
        let manager = open(&disk, &[dir]);
        for (at, name) in ["table-0", "t-0"].into_iter().enumerate() {
            let found = records(&manager, name);
            assert!(
                found == old[at] || found == new[at],
                "{when}: {dir}/{name} has {found:?}"
            );
        }
    }
}

fn assert_completes(disk: &SimFs, [_, new]: &[[Records; 2]; 2], when: &str) {
    back_up(disk.clone(), &["/a"]);
    assert_eq!(damage(disk, "/backup"), [""; 0], "{when}");
    let manager = open(disk, &["/backup"]);
    assert_eq!(
        &["table-0", "t-0"].map(|name| records(&manager, name)),
        new,
        "{when}"
    );
}

#[test]
fn an_interrupted_update_after_compaction_and_retention_leaves_the_old_or_the_new_records() {
    let (disk, states) = changed_source();
    disk.record_moments();
    back_up(disk.clone(), &["/a"]);
    for (seed, moment) in (0..).zip(disk.take_moments()) {
        let (left, when) = match seed % 3 {
            0 => (moment.after_kill(), format!("kill {seed}")),
            _ => (moment.after_power_cut(seed), format!("power cut {seed}")),
        };
        assert_old_or_new(&left, &states, &when);
        if seed % 4 == 0 {
            assert_completes(&left, &states, &when);
        }
    }
}

#[test]
fn an_update_that_fills_its_disk_leaves_the_old_or_the_new_records() {
    let (source, states) = changed_source();
    let target = Path::new("/backup");
    let mut failures = 0;
    for free in (0..2400).step_by(200) {
        let disk = source.after_kill();
        disk.set_capacity_below(target, disk.bytes_used_below(target) + free);
        let done = copy(disk.clone(), &["/a"], "/backup", BackupOptions::default());
        failures += i32::from(!is_complete(&done));
        disk.set_capacity_below(target, u64::MAX);
        let when = format!("{free} free bytes");
        assert_old_or_new(&disk, &states, &when);
        assert_completes(&disk, &states, &when);
    }
    assert!((3..12).contains(&failures), "{failures}");
}

#[test]
fn an_unfinished_first_backup_says_so_until_it_is_repeated() {
    let source = SimFs::new();
    let manager = open(&source, &["/a"]);
    pay(&manager);
    manager.close().unwrap();
    source.record_moments();
    back_up(source.clone(), &["/a"]);
    let moments = source.take_moments();
    let disk = moments[moments.len() / 2].after_kill();
    let restore = || {
        copy(
            disk.clone(),
            &["/backup"],
            "/restored",
            BackupOptions::default(),
        )
    };
    assert!(!is_complete(&restore()));
    for dir in ["/backup", "/restored"] {
        assert!(damage(&disk, dir)[0].contains("incomplete copy"));
        let refused = try_open(&disk, &[dir]).unwrap_err();
        assert!(refused.message().contains("incomplete copy"), "{refused}");
    }
    back_up(disk.clone(), &["/a"]);
    assert!(is_complete(&restore()));
    assert_eq!(
        [damage(&disk, "/backup"), damage(&disk, "/restored")],
        [[""; 0]; 2]
    );
}

#[test]
fn gaps_from_follower_appends_and_truncations_are_not_damage() {
    let options = AppendOptions {
        origin: Origin::Replication,
        ..AppendOptions::default()
    };
    for target in [None, Some(1), Some(15), Some(35)] {
        for rolls in [false, true] {
            let disk = SimFs::new();
            let manager = open(&disk, &["/a"]);
            let log = t0(&manager);
            let value = "v".repeat(100);
            for base in [0, 20, 40] {
                log.append_batches(&v2(base, &[("k", &value), ("l", "")]), &options)
                    .unwrap();
            }
            if let Some(target) = target {
                manager.truncate_as_replica(&log, Offset(target)).unwrap();
            }
            if rolls {
                log.roll().unwrap();
            }
            manager.close().unwrap();
            back_up(disk.clone(), &["/a"]);
            for dir in ["/a", "/backup"] {
                assert_eq!(damage(&disk, dir), [""; 0], "{dir} {target:?} {rolls}");
            }
        }
    }
}

#[test]
fn a_restored_log_is_not_skipped_where_its_successor_had_a_gap() {
    for is_full in [false, true] {
        let disk = SimFs::new();
        let manager = open(&disk, &["/a"]);
        let log = t0(&manager);
        for _ in 0..2 {
            append(
                &log,
                &[rec(NOW, "a", "1"), rec(NOW, "b", "2"), rec(NOW, "c", "3")],
            );
        }
        back_up(disk.clone(), &["/a"]);
        manager
            .truncate_as_replica(&log, Offset(if is_full { 3 } else { 5 }))
            .unwrap();
        if is_full {
            manager.truncate_fully(&log, Offset(5), None).unwrap();
        }
        commit(&manager, &log);
        assert_eq!(
            manager.committed_offset(&log, "g").unwrap(),
            Some(Offset(5))
        );
        manager.close().unwrap();
        let mut options = BackupOptions::default();
        options.overwrite = true;
        assert!(is_complete(&copy(
            disk.clone(),
            &["/backup"],
            "/a",
            options
        )));
        let manager = open(&disk, &["/a"]);
        assert_eq!(
            manager.committed_offset(&t0(&manager), "g").unwrap(),
            Some(Offset(if is_full { 0 } else { 3 }))
        );
    }
}

#[test]
fn a_compacted_end_of_a_segment_is_followed_although_the_cleaner_checkpoint_lags() {
    let disk = SimFs::new();
    let manager = open(&disk, &["/a"]);
    let table = log(&manager, "table-0");
    for key in ["kept", "replaced"] {
        append(&table, &[rec(NOW, key, "1")]);
    }
    table.roll().unwrap();
    append(&table, &[rec(NOW, "other", "1")]);
    manager.close().unwrap();
    back_up(disk.clone(), &["/a"]);
    // What the cleaner leaves of the first segment, if it is killed before its checkpoint.
    let path = Path::new("/a/table-0/00000000000000000000.log");
    let segment = disk
        .open(path, klog::unstable::io::OpenMode::ReadWrite)
        .unwrap();
    segment
        .set_len(v2(0, &[("kept", "1")]).len() as u64)
        .unwrap();
    for index in ["index", "timeindex"] {
        disk.remove_file(&path.with_extension(index)).unwrap();
    }
    disk.remove_file(&path.with_file_name(MANIFEST)).unwrap();
    let mut config = ConfigSet::broker();
    config.set("log.cleanup.policy", "compact").unwrap();
    let (fs, config) = (Arc::new(disk.clone()) as _, config.resolve().unwrap());
    let update = || {
        let all = Selection::new(paths(&["/a"]), Vec::new());
        all.copy(&fs, &["/backup".into()], &config, BackupOptions::default())
    };
    assert!(format!("{:?}", update()).contains("compaction did not remove them"));

    let manager = open(&disk, &["/a"]);
    append(&log(&manager, "table-0"), &[rec(NOW, "replaced", "2")]);
    manager.close().unwrap();
    assert!(is_complete(&update()));
    assert_eq!(records(&open(&disk, &["/backup"]), "table-0").len(), 3);
}

#[test]
fn a_segment_that_is_shortened_after_its_compaction_does_not_replace_its_copy() {
    // Without the manifest, a single missing key may have been erased.
    for (keys, has_manifest, is_loss) in [
        (&["a", "b", "c"][..], false, true),
        (&["a", "erased"], false, false),
        (&["a", "lost"], true, true),
    ] {
        let disk = SimFs::new();
        let manager = open(&disk, &["/a"]);
        let table = log(&manager, "table-0");
        for key in keys {
            append(&table, &[rec(NOW, key, "1")]);
        }
        table.roll().unwrap();
        append(&table, &[rec(NOW, "last", "1")]);
        let cleaned = manager.clean(&table, &CleanOptions::default());
        assert!(cleaned.unwrap().is_some());
        manager.close().unwrap();
        back_up(disk.clone(), &["/a"]);
        let path = Path::new("/a/table-0/00000000000000000000.log");
        let segment = disk
            .open(path, klog::unstable::io::OpenMode::ReadWrite)
            .unwrap();
        segment.set_len(v2(0, &[("a", "1")]).len() as u64).unwrap();
        if !has_manifest {
            disk.remove_file(&path.with_file_name(MANIFEST)).unwrap();
        }
        let done = copy(disk.clone(), &["/a"], "/backup", BackupOptions::default());
        assert_eq!(is_complete(&done), !is_loss, "{done:?}");
        let kept = records(&open(&disk, &["/backup"]), "table-0").len();
        assert_eq!(kept, if is_loss { keys.len() + 1 } else { 2 });
    }
}
