//! Replay of the journal.

use crate::support::copying::copy;
use klog::unstable::inspect::Selection;
use klog::unstable::io::{OpenMode, Volume};
use klog::{AppendOptions, ProducerId, ProducerStamp};

use super::*;
use crate::support::engine::builder;

const SEGMENT: &str = "/d/a-0/00000000000000000000.log";

fn bytes(disk: &SimFs, path: &str) -> Vec<u8> {
    disk.files_below(Path::new(path)).remove(0).1
}

fn put(disk: &SimFs, path: &str, content: &[u8]) {
    let file = disk.open(path.as_ref(), OpenMode::Truncate).unwrap();
    file.write_at(content, 0).unwrap();
}

/// A crash after three writes, of which the logs hold only the first.
fn crashed() -> SimFs {
    let disk = SimFs::new();
    let manager = open(&disk);
    process(&manager, 10).unwrap();
    let before = disk.files_below(Path::new("/d"));
    (0..2).for_each(|_| process(&manager, 10).unwrap());
    let crashed = disk.after_kill();
    for (path, content) in before
        .iter()
        .filter(|(path, _)| !path.starts_with("/d/in-0"))
    {
        if path.extension().is_some_and(|suffix| suffix == "log") {
            put(&crashed, path.to_str().unwrap(), content);
        }
    }
    crashed
}

#[test]
fn power_loss_at_every_operation_and_again_during_replay_splits_no_write() {
    let disk = SimFs::new();
    // The journal has 8 KiB, so it is recycled several times, and one write exceeds it.
    disk.set_volume(Volume {
        bytes: 128 << 10,
        block_bytes: 128,
    });
    let (manager, mut cuts) = (open(&disk), 0);
    for (done, size) in [300; 14]
        .into_iter()
        .chain([2500, 10, 9000, 10])
        .enumerate()
    {
        disk.record_moments();
        if done == 5 {
            log(&manager, "a-0").roll().unwrap();
        }
        process(&manager, size).unwrap();
        assert!(bytes(&disk, JOURNAL).len() <= 512 + (8 << 10));
        assert_eq!(processed(&open(&disk.after_power_cut(cuts))), done + 1);
        for moment in disk.take_moments() {
            cuts += 1;
            let first = moment.after_power_cut(cuts);
            let count = processed(&open_with(&first, Access::ReadOnly, &[]).unwrap());
            assert!((done..=done + 1).contains(&count));
            first.record_moments();
            let recovered = open(&first);
            let replay = first.take_moments();
            assert_eq!(processed(&recovered), count);
            let with_journal = replay
                .iter()
                .filter(|disk| disk.stat(JOURNAL.as_ref()).is_ok())
                .count();
            for again in replay.iter().take(with_journal + 2) {
                cuts += 1;
                assert_eq!(processed(&open(&again.after_power_cut(cuts))), count);
            }
        }
    }
    println!("{cuts} power cuts");
}

#[test]
fn a_replay_on_a_full_disk_uses_the_reserve_or_says_what_it_needs() {
    let volume = Volume {
        bytes: 64 << 20,
        block_bytes: 128,
    };
    let fill = |disk: SimFs| {
        disk.set_volume(volume);
        disk.set_capacity(disk.bytes_used_below(Path::new("/")));
        disk
    };
    let disk = SimFs::new();
    disk.set_volume(volume);
    let manager = open(&disk);
    (0..3).for_each(|_| process(&manager, 500).unwrap());
    for seed in 0..20 {
        assert_eq!(processed(&open(&fill(disk.after_power_cut(seed)))), 3);
    }

    let disk = disk.after_kill();
    put(&disk, SEGMENT, &[]);
    put(&disk, "/d/klog.reserve", &[]);
    let disk = fill(disk);
    let error = open_with(&disk, Access::Own, &[]).unwrap_err();
    assert!(
        error.message().contains("keep that file, free the space"),
        "{error}"
    );
    assert_eq!(
        processed(&open_with(&disk, Access::ReadOnly, &[]).unwrap()),
        3
    );
    disk.set_capacity(u64::MAX);
    assert_eq!(processed(&open(&disk)), 3);
}

#[test]
fn readers_backups_and_repairs_see_the_completed_writes() {
    let disk = crashed();
    let before = disk.files_below(Path::new("/d"));
    let verdict = Selection::in_dir("/d".as_ref(), None)
        .verify(&disk)
        .unwrap();
    assert!(
        verdict.is_damaged()
            && verdict
                .flaws
                .iter()
                .any(|flaw| flaw.what.contains("recovery is pending"))
    );
    let reader = open_with(&disk, Access::ReadOnly, &[]).unwrap();
    assert_eq!(processed(&reader), 3);

    let (other, config) = (disk.after_kill(), reader.config());
    let fs: Arc<dyn FileSystem> = Arc::new(other.clone());
    copy(&fs, "/d".as_ref(), "/copy".as_ref(), &[], &config).unwrap();
    assert_eq!(other.files_below(Path::new("/d")), before);
    let repaired = klog::unstable::repair::apply(
        &fs,
        "/d".as_ref(),
        &[],
        &config,
        "/kept".as_ref(),
        klog::unstable::repair::Method::Truncate,
    )
    .unwrap();
    assert!(!repaired.0.left.is_damaged());
    assert_eq!(processed(&open(&other.after_kill())), 3);
    other.rename("/d".as_ref(), "/old".as_ref()).unwrap();
    other.rename("/copy".as_ref(), "/d".as_ref()).unwrap();
    assert_eq!(processed(&open(&other)), 3);

    // The reader continues with the next owner, also where that replaces the completed records.
    let owner = open(&disk);
    assert!(reports(&owner, "supplies 2 records"));
    for name in ["in-0", "a-0", "b-0"] {
        owner.truncate_to(&log(&owner, name), Offset(1)).unwrap();
    }
    process(&owner, 77).unwrap();
    reader.refresh().unwrap();
    assert_eq!(processed(&reader), 2);
}

#[test]
fn a_corrupt_entry_is_reported_and_not_applied() {
    let journal = bytes(&crashed(), JOURNAL);
    let entries: Vec<_> = (512..journal.len() - 8)
        .filter(|at| journal[*at..at + 8] == journal[12..20])
        .collect();
    for (at, count, words) in [
        (20, 1, "header is corrupt"),
        (entries[1] + 400, 1, "1 after it"),
        (entries[2] + 400, 2, "torn or corrupt"),
    ] {
        let disk = crashed();
        let mut journal = bytes(&disk, JOURNAL);
        journal[at] ^= 1;
        put(&disk, JOURNAL, &journal);
        let strict = open_with(
            &disk.after_kill(),
            Access::Own,
            &[("klog.on.corruption", "fail")],
        );
        assert_eq!(strict.is_err(), count == 1);
        let before = disk.files_below(Path::new("/d/a-0"));
        for access in [Access::Own, Access::ReadOnly] {
            let error = open_with(&disk.after_kill(), access, &[]).err();
            assert_eq!(
                error.is_some_and(|e| e.message().contains(words)),
                count == 1
            );
        }
        assert_eq!(disk.files_below(Path::new("/d/a-0")), before);
        let manager = open_with(&disk, Access::Own, &[("klog.on.corruption", "truncate")]).unwrap();
        assert!(reports(&manager, words), "{:?}", manager.report());
        assert_eq!(processed(&manager), count);
        assert!(count == 2 || bytes(&disk, "/d/klog.journal.rejected") == journal);
    }
}

#[test]
fn a_torn_header_fails_nothing_if_the_logs_have_all_writes() {
    let disk = SimFs::new();
    let manager = open(&disk);
    process(&manager, 10).unwrap();
    let disk = disk.after_kill();
    let mut journal = bytes(&disk, JOURNAL);
    journal[27] ^= 1;
    put(&disk, JOURNAL, &journal);
    assert_eq!(processed(&open(&disk)), 1);
}

fn open_two(disk: &SimFs, access: Access) -> klog::Manager {
    let config = klog::ConfigSet::broker().resolve().unwrap().into();
    let mut options = klog::ManagerOptions::new(vec!["/d".into(), "/e".into()], config);
    (options.fs, options.access) = (Arc::new(disk.clone()), access);
    options.missing_dir = klog::MissingDir::Create;
    klog::Manager::open(options).unwrap()
}

#[test]
fn accepting_a_corrupt_journal_gives_out_no_offset_of_an_intact_entry_again() {
    for (repairs, is_header) in [(false, false), (true, false), (false, true), (true, true)] {
        let disk = crashed();
        let mut journal = bytes(&disk, JOURNAL);
        let is_entry = |at: &usize| journal[*at..at + 8] == journal[12..20];
        let second = (512..journal.len() - 8).filter(is_entry).nth(1).unwrap();
        if is_header {
            journal[..second + 8].fill(0);
        } else {
            journal[second + 400] ^= 1;
        }
        put(&disk, JOURNAL, &journal);
        let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
        let config = open(&SimFs::new()).config();
        assert!(copy(&fs, "/d".as_ref(), "/copy".as_ref(), &[], &config).is_err());
        let other = open_two(&disk, Access::Own);
        let (name, options) = (
            klog::TopicPartition::new("x", 0),
            klog::CreateOptions::default(),
        );
        other.get_or_create_new_log(&name, &options).unwrap();
        assert!(other.dirs()[0].failure.is_some());
        other.close().unwrap();
        assert_eq!(open_two(&disk, Access::ReadOnly).logs().len(), 1);
        assert!(copy(&fs, "/e".as_ref(), "/d".as_ref(), &[], &config).is_err());
        assert_eq!(bytes(&disk, JOURNAL), journal);
        if repairs {
            let method = klog::unstable::repair::Method::ByLog;
            klog::unstable::repair::apply(
                &fs,
                "/d".as_ref(),
                &[],
                &config,
                "/kept".as_ref(),
                method,
            )
            .unwrap();
        } else {
            let manager = open_with(&disk, Access::Own, &[("klog.on.corruption", "salvage")]);
            manager.unwrap().close().unwrap();
        }
        let manager = open(&disk);
        assert!(manager.failed_logs().is_empty());
        for name in ["a-0", "b-0"] {
            assert_eq!(
                log(&manager, name).end_offset(),
                Offset(3),
                "{name} {repairs}"
            );
        }
    }
}

#[test]
fn a_failed_roll_between_two_writes_does_not_stop_their_replay() {
    let disk = SimFs::new();
    let manager = open(&disk);
    process(&manager, 10).unwrap();
    disk.inject(Fault::once(OpKind::Create, "01.log", libc::EACCES));
    log(&manager, "a-0").roll().unwrap_err();
    process(&manager, 10).unwrap();
    for seed in 0..10 {
        assert_eq!(processed(&open(&disk.after_power_cut(seed))), 2);
    }
}

#[test]
fn stale_data_in_a_torn_segment_is_overwritten() {
    let disk = crashed();
    put(
        &disk,
        SEGMENT,
        &[bytes(&disk, SEGMENT), vec![0xA5; 100]].concat(),
    );
    assert_eq!(processed(&open(&disk)), 3);
}

/// A sector can end anywhere in a batch, also in its base offset, which the checksum does not cover.
#[test]
fn a_lost_sector_that_ends_at_any_byte_is_replayed() {
    let disk = SimFs::new();
    let manager = open(&disk);
    process(&manager, 10).unwrap();
    let size = || usize::try_from(log(&manager, "a-0").size_bytes()).unwrap();
    let kept = size();
    (0..3).for_each(|_| process(&manager, 10).unwrap());
    for (end, filler) in (kept..=size()).flat_map(|end| [(end, 0), (end, 0xff)]) {
        let (torn, mut content) = (disk.after_kill(), bytes(&disk, SEGMENT));
        content[kept..end].fill(filler);
        put(&torn, SEGMENT, &content);
        let recovered = open_with(&torn, Access::Own, &[("klog.on.corruption", "fail")]);
        let recovered = recovered.unwrap_or_else(|e| panic!("{filler} up to {end}: {e}"));
        assert_eq!(processed(&recovered), 4, "{filler} up to {end}");
    }
}

#[test]
fn logs_that_another_program_has_changed_are_left_alone() {
    // A release without the journal is simulated by hiding the file, and a broker by also removing its other traces.
    let changes: [fn(&Manager, &SimFs); 5] = [
        |manager, _| manager.close().unwrap(),
        |manager, _| {
            _ = manager
                .truncate_to(&log(manager, "a-0"), Offset(0))
                .unwrap();
        },
        |manager, _| _ = append(&log(manager, "a-0"), &[rec(NOW, "other", "v")]),
        |manager, _| {
            manager.delete_log(&TopicPartition::new("a", 0)).unwrap();
            log(manager, "a-0");
        },
        |manager, disk| {
            append(&log(manager, "a-0"), &[rec(NOW, "other", "v")]);
            for (path, _) in disk.files_below(Path::new("/d")) {
                if path
                    .extension()
                    .is_some_and(|suffix| suffix == "snapshot" || suffix == "writers")
                {
                    disk.remove_file(&path).unwrap();
                }
            }
        },
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let disk = crashed();
        disk.rename(JOURNAL.as_ref(), "/hidden".as_ref()).unwrap();
        let other = open(&disk);
        change(&other, &disk);
        other.abandon();
        disk.rename("/hidden".as_ref(), JOURNAL.as_ref()).unwrap();
        let before = bytes(&disk, SEGMENT);
        let manager = open(&disk);
        assert!(reports(&manager, "another program"), "{index}");
        assert_eq!(
            (bytes(&disk, SEGMENT), log(&manager, "b-0").end_offset()),
            (before, Offset(1)),
            "{index}"
        );
    }
}

#[test]
fn version_1_is_replayed_and_a_later_one_is_refused() {
    let disk = SimFs::new();
    for dir in ["/d", "/d/t-0"] {
        disk.create_dir(dir.as_ref()).unwrap();
    }
    put(&disk, "/d/t-0/00000000000000000000.log", &[]);
    let mut journal = include_bytes!("../../data/klog-v1.journal").to_vec();
    put(&disk, JOURNAL, &journal);
    let manager = open(&disk.after_kill());
    let values: Vec<_> = scan(&log(&manager, "t-0"), 0)
        .into_iter()
        .map(|record| record.unwrap().2)
        .collect();
    assert_eq!(values, ["one", "two"]);
    journal[11] = 2;
    let checksum = klog::unstable::format::crc::crc32c(&journal[..28]);
    journal[28..32].copy_from_slice(&checksum.to_be_bytes());
    put(&disk, JOURNAL, &journal);
    assert!(
        open_with(&disk, Access::Own, &[])
            .unwrap_err()
            .message()
            .contains("version 2")
    );
    assert_eq!(bytes(&disk, JOURNAL), journal);
}

#[test]
fn a_transaction_that_a_crash_has_left_open_is_reported() {
    let disk = SimFs::new();
    let manager = open(&disk);
    let producer = Some(ProducerStamp {
        id: ProducerId(7),
        epoch: 2,
        base_sequence: 0,
        is_transactional: true,
    });
    let options = AppendOptions {
        producer,
        ..AppendOptions::default()
    };
    log(&manager, "t-0")
        .append(&mut builder(&[rec(NOW, "k", "v")]), &options)
        .unwrap();
    assert!(reports(
        &open(&disk.after_kill()),
        "producer 7 (epoch 2) has an open transaction from offset 0"
    ));
}
