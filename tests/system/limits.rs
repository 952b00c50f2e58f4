//! `klog.dir.max.bytes`, `klog.on.full` and the reserve, without a thread or a tick.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::io::Volume;
use klog::unstable::service::wait_for_space;
use klog::{
    AppendOptions, Appender, AppenderOptions, CancelToken, ConfigSet, CreateOptions, ErrorKind,
    EventOptions, EventStream, FileSystem, Log, Manager, ManagerOptions, Offset, Pass, Patience,
    ProducerId, ProducerStamp, SimFs, TopicPartition, TxnMarker, WriteBatch, WriteDurability,
};

use crate::machine::{HOUR, open};
use crate::support::engine::{Home, NOW, builder, log, offsets, rec, t0};

const LIMIT: u64 = 1 << 20;
const BLOCK: u64 = 4096;
const GROUPS: &str = "klog.retention.groups";
const ON_FULL: &str = "klog.on.full";

pub(crate) fn disk() -> SimFs {
    with_volume(SimFs::new())
}

fn with_volume(disk: SimFs) -> SimFs {
    disk.set_volume(Volume {
        bytes: 4 << 20,
        block_bytes: BLOCK,
    });
    disk
}

pub(crate) fn unlimited() -> Home {
    Home::at(Path::new("/d"))
        .with_klog_defaults()
        .set("retention.ms", -1)
}

fn limited() -> Home {
    unlimited().set_broker("klog.dir.max.bytes", LIMIT)
}

/// What `du` would show.
pub(crate) fn du(disk: &SimFs) -> u64 {
    let files = disk.files_below(Path::new("/d"));
    let dirs = disk.list(Path::new("/d")).unwrap().len() as u64;
    let blocks = |(_, bytes): &(_, Vec<u8>)| (bytes.len() as u64).next_multiple_of(BLOCK);
    files.iter().map(blocks).sum::<u64>() + dirs * BLOCK
}

fn fill_disk(disk: &SimFs) {
    disk.set_capacity(disk.bytes_used_below(Path::new("/")));
}

fn put_as(log: &Log, key: &str, bytes: usize, options: &AppendOptions) -> Result<(), ErrorKind> {
    let record = rec(NOW, key, &"v".repeat(bytes));
    let appended = log.append(&mut builder(&[record]), options);
    appended.map(drop).map_err(|e| e.kind())
}

fn put(log: &Log) -> Result<(), ErrorKind> {
    put_as(log, "k", 4000, &AppendOptions::default())
}

/// Appends until that fails, and returns the error.
fn flood(log: &Log) -> ErrorKind {
    (0..2000).find_map(|_| put(log).err()).unwrap()
}

pub(crate) fn commit(manager: &Manager, log: &Log, group: &str, offset: Offset) {
    let committed = manager.commit_offset(log, group, offset, WriteDurability::PageCache);
    committed.unwrap();
}

fn alter(manager: &Manager, key: &str, value: &str) -> klog::Result<()> {
    let mut set = ConfigSet::topic();
    set.set(key, value).unwrap();
    manager.alter_topic_config("t", &set.topic_overrides().unwrap(), &[])
}

#[test]
fn the_directory_limit_alone_refuses_and_deletes_nothing() {
    let (home, disk) = (limited().set("preallocate", true), disk());
    let manager = open(&home, &disk);
    let t = t0(&manager);
    assert_eq!(flood(&t), ErrorKind::LogFull);
    assert!(ErrorKind::LogFull.is_retriable());
    let end = t.end_offset();
    assert!(t.size_bytes() > LIMIT * 4 / 10 && du(&disk) <= LIMIT);
    assert_eq!(put(&t), Err(ErrorKind::LogFull));
    let another =
        manager.get_or_create_log(&TopicPartition::new("u", 0), &CreateOptions::default());
    assert_eq!(another.unwrap_err().kind(), ErrorKind::LogFull);
    manager.close().unwrap();

    let manager = open(&home, &disk);
    let t = t0(&manager);
    assert_eq!(put(&t), Err(ErrorKind::LogFull));
    assert!(offsets(&t, 0).into_iter().eq(0..end.0));
    manager.delete_records(&t, end).unwrap();
    assert_eq!(flood(&t), ErrorKind::LogFull);
    assert!(t.end_offset().0 > end.0 * 19 / 10);
    assert_eq!(t.start_offset(), end);
}

#[test]
fn consumed_records_free_space_and_the_slowest_group_decides() {
    let own = unlimited()
        .set("retention.bytes", 400_000)
        .set(ON_FULL, "refuse");
    for home in [limited(), own] {
        let manager = open(&home.set(GROUPS, "fast,slow"), &disk());
        let t = t0(&manager);
        assert_eq!(flood(&t), ErrorKind::LogFull);
        let end = t.end_offset();
        commit(&manager, &t, "fast", end);
        let error = t.append(
            &mut builder(&[rec(NOW, "k", &"v".repeat(9000))]),
            &AppendOptions::default(),
        );
        assert!(error.unwrap_err().message().contains("for group slow"));
        assert_eq!(
            manager.retain(&t, Pass::Apply).unwrap().log_start,
            Offset(0)
        );

        commit(&manager, &t, "slow", Offset(end.0 / 2));
        assert_eq!(flood(&t), ErrorKind::LogFull);
        assert!(t.end_offset().0 > end.0 * 12 / 10);
        assert!(t.start_offset().0 <= end.0 / 2);
        assert!(t.size_bytes() <= t.config().retention_bytes.unwrap_or(LIMIT));
    }
}

#[test]
fn a_limit_that_is_set_later_frees_a_consumed_active_segment() {
    let disk = disk();
    let manager = open(&unlimited().set(GROUPS, "g"), &disk);
    (0..600).for_each(|_| put(&t0(&manager)).unwrap());
    manager.abandon();

    let manager = open(&limited(), &disk);
    let t = t0(&manager);
    assert_eq!((t.segments().len(), put(&t)), (1, Err(ErrorKind::LogFull)));
    (1..=600).for_each(|offset| commit(&manager, &t, "g", Offset(offset)));
    assert_eq!(flood(&t), ErrorKind::LogFull);
    assert_eq!(t.start_offset(), Offset(600));
    assert!(t.end_offset() > Offset(650) && du(&disk) <= LIMIT);
}

#[test]
fn a_refusing_size_limit_without_groups_never_deletes() {
    let home = unlimited()
        .set("retention.bytes", 400_000)
        .set(ON_FULL, "refuse");
    let manager = open(&home, &disk());
    let t = t0(&manager);
    assert_eq!(flood(&t), ErrorKind::LogFull);
    alter(&manager, "retention.bytes", "100000").unwrap();
    assert_eq!(
        manager.retain(&t, Pass::Apply).unwrap().log_start,
        Offset(0)
    );
    manager.delete_records(&t, t.end_offset()).unwrap();
    assert_eq!(put(&t), Ok(()));
}

#[test]
fn expired_records_go_first() {
    let home = limited()
        .set_for("old", "retention.ms", HOUR)
        .set(ON_FULL, "delete");
    let manager = open(&home, &disk());
    let (t, old) = (t0(&manager), log(&manager, "old-0"));
    (0..20).for_each(|_| put(&t).unwrap());
    (0..70).for_each(|_| put(&old).unwrap());
    home.clock.advance(2 * HOUR);
    (0..50).for_each(|_| put(&t).unwrap());
    assert_eq!(
        (t.start_offset(), old.start_offset()),
        (Offset(0), Offset(70))
    );
}

#[test]
fn a_deleting_topic_gives_way_and_reports_what_was_unread() {
    let (home, disk) = (limited().set(ON_FULL, "delete").set(GROUPS, "g"), disk());
    let manager = open(&home, &disk);
    let events = EventStream::open(&manager, EventOptions::default()).unwrap();
    let (t, orders) = (t0(&manager), log(&manager, "orders-0"));
    disk.record_moments();
    (0..300).for_each(|_| put(&t).unwrap());
    let moments = disk.take_moments();
    assert!(moments.iter().step_by(7).all(|moment| du(moment) <= LIMIT));
    assert!(t.start_offset() > Offset(0) && t.size_bytes() > LIMIT / 3);
    let events = events.poll(1000, Some(Duration::ZERO)).unwrap();
    let text = format!(
        "to {}, which group g has not consumed",
        t.start_offset().0 - 1
    );
    assert!(
        events.iter().any(
            |event| event.text.starts_with("klog.dir.max.bytes") && event.text.ends_with(&text)
        )
    );

    assert_eq!(flood(&orders), ErrorKind::LogFull);
    assert_eq!(orders.start_offset(), Offset(0));
    assert!(orders.size_bytes() > LIMIT / 3 && t.size_bytes() < LIMIT / 16);
}

#[test]
fn an_append_that_can_never_fit_deletes_nothing() {
    let own = unlimited()
        .set("retention.bytes", 400_000)
        .set(ON_FULL, "refuse");
    for home in [limited().set(ON_FULL, "delete"), own] {
        let manager = open(&home, &disk());
        let t = t0(&manager);
        (0..50).for_each(|_| put(&t).unwrap());
        let huge = put_as(&t, "k", 900_000, &AppendOptions::default());
        assert_eq!(
            (huge, t.start_offset()),
            (Err(ErrorKind::RecordListTooLarge), Offset(0))
        );
        assert_eq!(put_as(&t, "k", 150_000, &AppendOptions::default()), Ok(()));
    }
}

#[test]
fn a_compacted_topic_is_compacted_at_the_limit() {
    let (home, disk) = (limited().set("cleanup.policy", "compact"), disk());
    let manager = open(&home, &disk);
    let t = t0(&manager);
    for n in 0..600 {
        put_as(&t, &format!("k{}", n % 40), 4000, &AppendOptions::default()).unwrap();
    }
    assert!(offsets(&t, 0).ends_with(&(560..600).collect::<Vec<_>>()) && du(&disk) <= LIMIT);
    let unique =
        (0..600).find_map(|n| put_as(&t, &format!("u{n}"), 4000, &AppendOptions::default()).err());
    assert_eq!(unique, Some(ErrorKind::LogFull));
}

/// Runs `test` on a log at the limit, and on one whose disk is full, with and without a kill before it.
fn without_space(test: impl Fn(&SimFs, &Manager, &Arc<Log>)) {
    let in_transaction = AppendOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(1),
            epoch: 0,
            base_sequence: 0,
            is_transactional: true,
        }),
        ..AppendOptions::default()
    };
    for (home, kind) in [
        (limited(), ErrorKind::LogFull),
        (unlimited(), ErrorKind::NoSpace),
    ] {
        let home = home.set(GROUPS, "g").set("internal.segment.bytes", 100_000);
        for is_killed in [false, true] {
            let mut disk = disk();
            disk.set_capacity(LIMIT);
            let mut manager = open(&home, &disk);
            put_as(&t0(&manager), "k", 10, &in_transaction).unwrap();
            assert_eq!(flood(&t0(&manager)), kind);
            while put_as(&t0(&manager), "k", 0, &AppendOptions::default()).is_ok() {}
            if is_killed {
                disk = with_volume(disk.after_kill());
                disk.set_capacity(LIMIT);
                manager = open(&home, &disk);
            }
            test(&disk, &manager, &t0(&manager));
        }
    }
}

/// Ends the transaction of [`without_space`].
const ABORT: TxnMarker = TxnMarker {
    producer_id: ProducerId(1),
    producer_epoch: 0,
    commit: false,
    coordinator_epoch: 0,
};

#[test]
fn commits_never_run_out_of_space() {
    without_space(|disk, manager, t| {
        for _ in 0..1500 {
            commit(manager, t, "g", Offset(1));
            // The writer must not take what a commit has drawn from the reserve.
            assert!(put(t).is_err());
        }
        manager
            .commit_offset(t, "g", t.end_offset(), WriteDurability::Synced)
            .unwrap();
        manager.delete_offset(t, "g").unwrap();
        assert!(disk.bytes_used_below(Path::new("/")) <= LIMIT);
    });
}

#[test]
fn lowering_retention_and_ending_a_hold_need_no_space() {
    without_space(|_, manager, t| {
        alter(manager, GROUPS, "").unwrap();
        alter(manager, "retention.bytes", "200000").unwrap();
        // Retention stops at an open transaction.
        t.append_marker(&ABORT, &AppendOptions::default()).unwrap();
        manager.retain(t, Pass::Apply).unwrap();
        assert_eq!(put(t), Ok(()));
    });
}

#[test]
fn only_the_marker_of_an_open_transaction_needs_no_space() {
    without_space(|_, _, t| {
        t.append_marker(&ABORT, &AppendOptions::default()).unwrap();
        assert_eq!(t.last_stable_offset(), t.end_offset());
        assert!((0..200).any(|_| t.append_marker(&ABORT, &AppendOptions::default()).is_err()));
    });
}

#[test]
fn a_truncation_needs_no_space() {
    without_space(|_, manager, t| {
        commit(manager, t, "g", Offset(60));
        assert!(manager.truncate_to(t, Offset(10)).unwrap());
        assert_eq!(put(t), Ok(()));
    });
}

#[test]
fn a_log_moves_off_a_full_disk() {
    let disk = disk();
    disk.set_capacity_below(Path::new("/d"), LIMIT);
    let manager = Manager::open(ManagerOptions {
        fs: Arc::new(disk.clone()),
        dirs: vec!["/d".into(), "/e".into()],
        missing_dir: klog::MissingDir::Create,
        ..unlimited().options()
    })
    .unwrap();
    let t = t0(&manager);
    assert_eq!(flood(&t), ErrorKind::NoSpace);
    while put_as(&t, "k", 0, &AppendOptions::default()).is_ok() {}
    let end = t.end_offset();
    manager.move_log(&t, Path::new("/e"), || Ok(())).unwrap();
    assert!(offsets(&t, 0).into_iter().eq(0..end.0));
    assert!(disk.bytes_used_below(Path::new("/d")) < LIMIT / 4);
}

#[test]
fn an_append_on_a_full_disk_runs_retention_on_roll() {
    let home = unlimited()
        .set("retention.ms", HOUR)
        .set_broker("klog.retention.on.roll", true);
    let disk = disk();
    disk.set_capacity(LIMIT);
    let manager = open(&home, &disk);
    let t = t0(&manager);
    assert_eq!(flood(&t), ErrorKind::NoSpace);
    let end = t.end_offset();
    home.clock.advance(2 * HOUR);
    assert_eq!((put(&t), t.start_offset()), (Ok(()), end));
}

#[test]
fn keys_are_deleted_and_compacted_with_the_reserve_of_a_full_disk() {
    let (home, disk) = (unlimited().set("cleanup.policy", "compact"), disk());
    let manager = open(&home, &disk);
    let t = t0(&manager);
    let append = |key: u8, value: Option<&[u8]>| t.append_one(Some(&[key]), value).map(drop);
    (0..50).for_each(|key| append(key, Some(&[0; 10_000])).unwrap());
    fill_disk(&disk);
    assert!(append(50, Some(&[0; 10_000])).is_err());
    (1..50).for_each(|key| append(key, None).unwrap());
    let options = klog::CleanOptions {
        roll: klog::Roll::First,
        ..Default::default()
    };
    manager.clean(&t, &options).unwrap();
    append(50, Some(&[0; 10_000])).unwrap();
}

#[test]
fn a_full_disk_deletes_no_unread_record() {
    let (home, disk) = (limited().set(ON_FULL, "delete"), disk());
    let manager = open(&home, &disk);
    let t = t0(&manager);
    (0..60).for_each(|_| put(&t).unwrap());
    fill_disk(&disk);
    assert_eq!(
        (put(&t), t.start_offset()),
        (Err(ErrorKind::NoSpace), Offset(0))
    );
    let waited = wait_for_space(&t, 0, &Patience::of(Duration::from_millis(5)));
    assert_eq!(waited.unwrap_err().kind(), ErrorKind::TimedOut);
    disk.set_capacity(u64::MAX);
    wait_for_space(&t, 0, &Patience::NONE).unwrap();
    assert_eq!(put(&t), Ok(()));
}

/// This disk reports no volume, so it has no reserve and the change of the configuration fails.
#[test]
fn a_synced_append_that_lacks_space_for_the_configuration_stores_nothing() {
    let (home, disk) = (unlimited(), SimFs::new());
    let manager = open(&home, &disk);
    let t = t0(&manager);
    let synced = AppendOptions {
        durability: WriteDurability::Synced,
        ..AppendOptions::default()
    };
    put_as(&t, "k", 1, &synced).unwrap();
    disk.set_capacity(disk.bytes_used_below(Path::new("/")) + 90);
    assert!(alter(&manager, "retention.bytes", "1000000").is_err());
    assert_eq!(put_as(&t, "k", 1, &synced), Err(ErrorKind::NoSpace));
    let options = AppenderOptions {
        append: synced,
        ..AppenderOptions::default()
    };
    let appender = Appender::open(&t, options).unwrap();
    let add = |batch: &mut _| {
        rec(NOW, "k", "v").push_to(batch);
        Ok(())
    };
    let ticket = appender.add(&Patience::ENDLESS, add).unwrap();
    assert_eq!(
        appender
            .wait(ticket, &Patience::ENDLESS)
            .unwrap_err()
            .kind(),
        ErrorKind::NoSpace
    );
    assert_eq!(t.end_offset(), Offset(1));
}

#[test]
fn a_writer_waits_for_space_until_a_commit_a_timeout_a_cancellation_or_the_close() {
    let manager = open(&limited().set(GROUPS, "g"), &disk());
    let t = t0(&manager);
    assert_eq!(flood(&t), ErrorKind::LogFull);
    let wait =
        |bytes, patience: &Patience<'_>| wait_for_space(&t, bytes, patience).map_err(|e| e.kind());
    assert_eq!(wait(0, &Patience::NONE), Err(ErrorKind::TimedOut));
    assert_eq!(
        wait(u64::MAX, &Patience::ENDLESS),
        Err(ErrorKind::RecordListTooLarge)
    );
    let beside = |patience: &Patience<'_>, action: &dyn Fn()| {
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| wait(0, patience));
            action();
            waiting.join().unwrap()
        })
    };
    let token = CancelToken::default();
    let cancellable = Patience::ENDLESS.cancelled_by(&token);
    assert_eq!(
        beside(&cancellable, &|| token.fire()),
        Err(ErrorKind::Cancelled)
    );
    assert_eq!(
        beside(&Patience::ENDLESS, &|| commit(
            &manager,
            &t,
            "g",
            Offset(50)
        )),
        Ok(())
    );
    assert_eq!(put(&t), Ok(()));
    assert_eq!(flood(&t), ErrorKind::LogFull);
    assert_eq!(
        beside(&Patience::ENDLESS, &|| manager.close().unwrap()),
        Err(ErrorKind::Closed)
    );
}

#[test]
fn a_refused_atomic_write_also_waits_for_the_space_that_its_journal_has_lost() {
    for bytes in (30_000..60_000).step_by(5000) {
        let disk = disk();
        let manager = open(&limited().set(GROUPS, "g"), &disk);
        let (t, other) = (t0(&manager), log(&manager, "other-0"));
        let write = || {
            let mut batch = WriteBatch::new();
            rec(NOW, "k", &"v".repeat(bytes)).push_to(batch.append(&t));
            manager.write(&mut batch)
        };
        let journal_bytes = || {
            let mut files = disk.files_below(Path::new("/d")).into_iter();
            let journal = files.find(|(path, _)| path.ends_with("klog.journal"));
            journal.unwrap().1.len()
        };
        while write().is_ok() {}
        assert!(journal_bytes() > bytes);
        // This append does not fit either, but the attempt shortens the journal.
        put_as(&other, "k", 150_000, &AppendOptions::default()).unwrap_err();
        assert!(journal_bytes() < bytes);
        let waited = wait_for_space(&t, 0, &Patience::NONE);
        assert_eq!(waited.is_ok(), write().is_ok(), "{bytes} bytes");
    }
}

#[test]
fn concurrent_writers_leave_the_headroom() {
    let (home, disk) = (limited().set(GROUPS, "g"), disk());
    let manager = open(&home, &disk);
    let logs: Vec<_> = (0..4).map(|n| log(&manager, &format!("t-{n}"))).collect();
    std::thread::scope(|scope| {
        for log in &logs {
            scope.spawn(|| while put_as(log, "k", 50_000, &AppendOptions::default()).is_ok() {});
        }
    });
    assert!(du(&disk) <= LIMIT * 13 / 16);
    for log in &logs {
        commit(&manager, log, "g", Offset(0));
    }
    manager.close().unwrap();
}

#[test]
fn a_limit_below_a_mebibyte_is_rejected() {
    let error = Home::new()
        .with_klog_defaults()
        .set_broker("klog.dir.max.bytes", 1000)
        .try_open()
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.message().ends_with("use at least 1048576"), "{error}");
}

#[test]
fn the_reserve_may_have_any_content_and_length() {
    let home = Home::new().with_klog_defaults();
    let path = home.dir.join("klog.reserve");
    home.open().close().unwrap();
    assert!(!path.exists());
    for content in [vec![], vec![0xff; 100], vec![1; 1 << 20]] {
        std::fs::write(&path, content).unwrap();
        let manager = home.open();
        // Recovery writes before the first append, and a limit counts only this much.
        assert!(std::fs::metadata(&path).unwrap().len() <= 256 << 10);
        put(&t0(&manager)).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 256 << 10);
        manager.close().unwrap();
    }
}

#[test]
fn the_first_commit_and_a_change_of_the_configuration_need_no_free_inode() {
    let disk = disk();
    let manager = open(&unlimited(), &disk);
    let t = t0(&manager);
    put(&t).unwrap();
    disk.set_free_inodes(0);
    alter(&manager, GROUPS, "g").unwrap();
    commit(&manager, &t, "g", Offset(1));
    put(&t).unwrap();
}
