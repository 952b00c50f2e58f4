//! A committed offset applies only to the records that it was committed for.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::support::copying::{OnConflict, copy_with};
use klog::unstable::format::crc::crc32c;
use klog::{
    CleanOptions, ConfigSet, CreateOptions, CursorOptions, EventKind, EventOptions, EventStream,
    FileSystem, Manager, ManagerOptions, MissingDir, Offset, OffsetReset, Pass, RealFs, SimFs,
    TopicPartition, Uuid, WriteDurability,
};

use super::{OFFSETS_SEGMENT, commit, offsets_partition, position, rows};
use crate::support::engine::{Home, NOW, append, fill, rec, scan, t0};
use crate::support::random::Random;

/// Returns the position of group `g` and the reports of lowered offsets, and checks that all uses of the position agree.
fn checked(manager: &Manager) -> (i64, Vec<String>) {
    let events = EventStream::open(manager, EventOptions::default()).unwrap();
    let (log, found) = (t0(manager), position(manager, "g").unwrap().unwrap());
    let lag = log.end_offset().0 - found;
    assert_eq!(rows(manager), [format!("g t-0 {found} {lag}")]);
    assert_eq!(manager.group_offsets(None).unwrap()[0].metadata, "");
    let cursor = manager.resume(&log, "g", OffsetReset::Earliest, CursorOptions::default());
    assert_eq!(
        cursor.unwrap().position().0,
        found.max(log.start_offset().0)
    );
    let mut events = events.poll(1000, Some(Duration::ZERO)).unwrap_or_default();
    events.retain(|event| event.kind == EventKind::Repaired && event.text.contains("of group g"));
    (
        found,
        events.iter().map(|event| event.text.clone()).collect(),
    )
}

/// Checks a read-only manager and the owner, and that an append stores the correction.
fn assert_lowered(home: &Home, from: i64, to: i64, why: &str) {
    assert_eq!(checked(&home.follow()).0, to);
    let manager = home.open();
    let (found, reports) = checked(&manager);
    let text = format!("is lowered from {from} to {to}: {why}");
    assert!(
        found == to && reports.len() == 1 && reports[0].contains(&text),
        "{found} {reports:?}"
    );
    fill(&t0(&manager), 20);
    manager.close().unwrap();
    assert_eq!(checked(&home.open()), (to, vec![]));
}

/// Opens the directory, appends to `t-0`, commits for group `g` and closes.
fn run(home: &Home, records: i64, committed: Option<i64>) {
    let manager = home.open();
    fill(&t0(&manager), records);
    if let Some(offset) = committed {
        commit(&manager, &t0(&manager), "g", offset).unwrap();
    }
    manager.close().unwrap();
}

fn copy(from: &Home, to: &Home, only: &[TopicPartition], on_conflict: OnConflict) {
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    copy_with(&fs, &from.dir, &to.dir, only, &from.config(), on_conflict).unwrap();
}

fn overwrite_log(from: &Home, to: &Home) {
    copy(
        from,
        to,
        &[TopicPartition::new("t", 0)],
        OnConflict::Overwrite,
    );
}

const OTHER_LOG: &str = "it was committed for another log";
const REPLACED: &str = "the records from there on were removed or replaced";

#[test]
fn a_log_that_a_forced_copy_replaces_is_consumed_from_its_start() {
    for (own_has_id, other_has_id) in [(true, true), (true, false), (false, true)] {
        let (home, other) = (Home::new(), Home::new());
        for (home, has_id) in [(&home, own_has_id), (&other, other_has_id)] {
            run(home, 10, None);
            if !has_id {
                home.remove("klog.properties");
            }
        }
        run(&home, 0, Some(9));
        overwrite_log(&other, &home);
        assert_lowered(&home, 9, 0, OTHER_LOG);
    }
}

#[test]
fn the_first_append_identifies_a_log_without_ids() {
    for other_appends in [0, 1] {
        let (home, other) = (Home::new(), Home::new());
        for home in [&home, &other] {
            run(home, 10, None);
            home.remove("klog.properties");
        }
        run(&home, 0, Some(8));
        run(&home, 1, None);
        assert_eq!(checked(&home.follow()), (8, vec![]));
        run(&home, 0, Some(9));
        run(&home, 1, None);
        assert_eq!(checked(&home.follow()), (9, vec![]));
        run(&other, other_appends, None);
        overwrite_log(&other, &home);
        assert_lowered(&home, 9, 0, OTHER_LOG);
    }
}

#[test]
fn a_backup_that_refuses_a_re_created_log_does_not_use_its_position() {
    let (home, backup) = (Home::new(), Home::new());
    run(&home, 10, Some(1));
    copy(&home, &backup, &[], OnConflict::Refuse);
    let manager = home.open();
    manager.delete_log(t0(&manager).partition()).unwrap();
    manager.close().unwrap();
    run(&home, 8, Some(8));
    copy(&home, &backup, &[], OnConflict::Refuse);
    assert_eq!(checked(&backup.open()), (1, Vec::new()));
    copy(&home, &backup, &[offsets_partition()], OnConflict::Refuse);
    assert_lowered(&backup, 8, 0, OTHER_LOG);
}

#[test]
fn a_position_is_lowered_to_where_an_older_backup_ends_or_differs() {
    for refill in [0, 9] {
        let (home, backup) = (Home::new(), Home::new());
        run(&home, 5, None);
        overwrite_log(&home, &backup);
        run(&home, 3, None);
        run(&home, 3, Some(10));
        run(&backup, refill, None);
        overwrite_log(&backup, &home);
        assert_lowered(&home, 10, 5, REPLACED);
    }
}

#[test]
fn a_group_that_has_passed_the_gap_of_a_truncation_gets_the_restored_batch() {
    for refill in [0, 2] {
        let (home, backup) = (Home::new(), Home::new());
        run(&home, 3, None);
        let manager = home.open();
        let log = t0(&manager);
        append(&log, &vec![rec(NOW, "k", "v"); 5]);
        overwrite_log(&home, &backup);
        commit(&manager, &log, "g", 8).unwrap();
        manager.truncate_to(&log, Offset(6)).unwrap();
        fill(&log, refill);
        assert_eq!(checked(&manager), (6, vec![]));
        commit(&manager, &log, "g", 6 + refill).unwrap();
        manager.close().unwrap();
        overwrite_log(&backup, &home);
        assert_lowered(&home, 6 + refill, 3, REPLACED);
    }
}

#[test]
fn a_position_beyond_a_lost_tail_is_reported() {
    let home = Home::new();
    run(&home, 10, Some(10));
    let segment = "00000000000000000000.log";
    home.cut(segment, home.read(segment).len() - 1);
    home.forget_marker();
    assert_lowered(&home, 10, 9, "the log has lost the records");
}

#[test]
fn a_higher_position_does_not_return_when_the_commit_that_lowered_it_is_lost() {
    let home = Home::new()
        .set("retention.ms", 10)
        .set("klog.retention.groups", "g");
    let manager = home.open();
    let log = t0(&manager);
    fill(&log, 10);
    commit(&manager, &log, "g", 10).unwrap();
    manager.truncate_to(&log, Offset(4)).unwrap();
    for _ in 0..4 {
        log.roll().unwrap();
        fill(&log, 2);
    }
    assert_eq!(checked(&manager), (4, vec![]));
    manager.close().unwrap();
    let mut bytes = fs::read(home.dir.join(OFFSETS_SEGMENT)).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(home.dir.join(OFFSETS_SEGMENT), bytes).unwrap();
    home.clock.advance(1_000_000);
    let manager = home.open();
    let retained = manager.retain(&t0(&manager), Pass::Apply).unwrap();
    assert_eq!(retained.log_start, Offset(4));
    manager.close().unwrap();
    assert_lowered(&home, 10, 4, REPLACED);
}

#[test]
fn a_commit_without_klogs_identity_is_used_as_it_is() {
    let (home, other) = (Home::new(), Home::new());
    run(&home, 10, Some(9));
    run(&other, 10, None);
    // A Kafka client commits again with the metadata that it has fetched.
    let manager = home.open();
    let offsets = manager.log(&offsets_partition()).unwrap();
    let mut cursor = offsets.cursor(Offset::ZERO, CursorOptions::default());
    let records = cursor.next_records(1).unwrap();
    let record = records.iter().next().unwrap();
    offsets.append_one(record.key, record.value).unwrap();
    manager.close().unwrap();
    overwrite_log(&other, &home);
    let row = home.open().group_offsets(None).unwrap().remove(0);
    assert!(
        row.offset == Offset(9) && row.metadata.starts_with("klog1 "),
        "{row:?}"
    );
}

#[test]
fn a_position_is_kept_as_long_as_its_records_are() {
    for restarts in 0..2 {
        let home = Home::new().set("cleanup.policy", "compact,delete");
        for _ in 0..restarts {
            run(&home, 1, None);
        }
        let manager = home.open();
        let log = t0(&manager);
        for _ in 0..8 {
            append(&log, &[rec(NOW, "k", "v")]);
            log.roll().unwrap();
        }
        commit(&manager, &log, "g", 6).unwrap();
        let is_kept = |manager: &Manager| assert_eq!(checked(manager), (6, vec![]));
        manager.clean(&log, &CleanOptions::default()).unwrap();
        manager.truncate_to(&log, Offset(6)).unwrap();
        fill(&log, 3);
        is_kept(&manager);
        manager.delete_records(&log, Offset(6)).unwrap();
        manager.retain(&log, Pass::Apply).unwrap();
        let with_id = CreateOptions {
            topic_id: Some(Uuid([7; 16])),
            ..CreateOptions::default()
        };
        manager
            .get_or_create_log(log.partition(), &with_id)
            .unwrap();
        is_kept(&manager);
        is_kept(&home.follow());
        let backup = Home::new();
        copy(&home, &backup, &[], OnConflict::Refuse);
        is_kept(&backup.open());
        manager.close().unwrap();

        // A thousand restarts, after which the next append trims the history.
        let text = String::from_utf8(home.read("klog.writers")).unwrap();
        let mut text = text[..text.find("crc32c=").unwrap()].to_owned();
        for _ in 0..1000 {
            writeln!(text, "9 {}", Uuid::random().unwrap()).unwrap();
        }
        let checksum = crc32c(text.as_bytes());
        home.write("klog.writers", format!("{text}crc32c={checksum:08x}\n"));
        run(&home, 1, None);
        is_kept(&home.follow());
        for corrupt in ["klog.writers", "klog.properties"] {
            home.flip(corrupt, 90);
            is_kept(&home.follow());
        }
    }
}

fn open(disk: &SimFs) -> Manager {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    Manager::open(ManagerOptions {
        fs: Arc::new(disk.clone()),
        missing_dir: MissingDir::Create,
        recovery_threads: Some(1),
        ..ManagerOptions::new(vec!["/a".into()], config)
    })
    .unwrap()
}

#[test]
fn a_move_keeps_the_positions() {
    let disk = SimFs::new();
    let open = || {
        let options = ManagerOptions {
            dirs: vec!["/a".into(), "/b".into()],
            fs: Arc::new(disk.clone()),
            missing_dir: MissingDir::Create,
            ..Home::new().options()
        };
        Manager::open(options).unwrap()
    };
    for (to, offset) in [("/b", 3), ("/a", 6), ("/b", 9)] {
        let manager = open();
        fill(&t0(&manager), 3);
        commit(&manager, &t0(&manager), "g", offset).unwrap();
        for log in manager.logs() {
            manager.move_log(&log, Path::new(to), || Ok(())).unwrap();
        }
        manager.close().unwrap();
        let manager = open();
        assert_eq!(checked(&manager), (offset, vec![]));
        manager.close().unwrap();
    }
}

/// The log and the offsets log are restored independently, from any of two backups.
#[test]
fn no_mix_of_backups_makes_a_group_skip_a_record() {
    let mut random = Random::from_env("no_mix_of_backups");
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    let mut reported = 0;
    for _ in 0..12 {
        let disk = SimFs::new();
        let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
        let copy = |from: &str, to: &str, only: &[TopicPartition]| {
            let (from, to) = (Path::new(from), Path::new(to));
            copy_with(&fs, from, to, only, &config, OnConflict::Overwrite).unwrap();
        };
        let mut manager = open(&disk);
        commit(&manager, &t0(&manager), "g", 0).unwrap();
        let backups = ["/x", "/y"];
        for backup in backups {
            copy("/a", backup, &[]);
        }
        let (mut delivered, mut may_be_lowered) = (HashSet::new(), false);
        for _ in 0..40 {
            let log = t0(&manager);
            let values = || scan(&log, 0).into_iter().map(|record| record.unwrap().2);
            match random.below(12) {
                0..4 => _ = append(&log, &[rec(NOW, "k", &random.u64().to_string())]),
                4 | 5 => {
                    delivered.extend(values());
                    let synced = WriteDurability::Synced;
                    manager
                        .commit_offset(&log, "g", log.end_offset(), synced)
                        .unwrap();
                    may_be_lowered = false;
                }
                6 => {
                    let target = Offset(random.between(0, log.end_offset().0 + 1));
                    manager.truncate_to(&log, target).unwrap();
                }
                7 if random.once_in(3) => {
                    manager.delete_log(log.partition()).unwrap();
                    commit(&manager, &t0(&manager), "g", 0).unwrap();
                }
                7 | 8 => copy("/a", backups[random.below(2)], &[]),
                kind => {
                    manager.close().unwrap();
                    if kind > 9 {
                        let restored = [log.partition().clone(), offsets_partition()];
                        copy(backups[random.below(2)], "/a", &restored[kind - 10..][..1]);
                        may_be_lowered = true;
                    }
                    manager = open(&disk);
                }
            }
            let (found, reports) = checked(&manager);
            assert!(may_be_lowered || reports.is_empty(), "{reports:?}");
            reported += reports.len();
            for (offset, _, value) in scan(&t0(&manager), 0).into_iter().map(Result::unwrap) {
                assert!(
                    offset >= found || delivered.contains(&value),
                    "skips {offset}"
                );
            }
        }
    }
    assert!(reported > 0);
}
