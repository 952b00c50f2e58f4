//! One bad disk does not stop the others, and no log is created twice. `tests/crashes/simulation/disks` draws such cases at random.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::{
    ConfigSet, CreateOptions, Error, ErrorKind, EventKind, EventOptions, EventStream, FileSystem,
    Log, Manager, ManagerOptions, MissingDir, Offset, SimFs, TopicPartition, WriteDurability,
};

use crate::support::engine::{fill, offsets};

fn options(fs: &SimFs) -> ManagerOptions {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    ManagerOptions {
        fs: Arc::new(fs.clone()),
        missing_dir: MissingDir::Create,
        ..ManagerOptions::new(vec!["/a".into(), "/b".into(), "/c".into()], config)
    }
}

fn open(fs: &SimFs) -> Manager {
    Manager::open(options(fs)).unwrap()
}

/// Kills the manager's process, and starts another one for which the disk `dead` fails every call.
fn restart(fs: &mut SimFs, manager: &Manager, dead: Option<&str>) -> Manager {
    *fs = fs.after_kill();
    manager.abandon();
    if let Some(dir) = dead {
        fail(fs, None, dir, libc::EIO);
    }
    open(fs)
}

fn fail(fs: &SimFs, kind: Option<OpKind>, path: &str, errno: i32) {
    fs.inject(Fault {
        kind,
        times: u64::MAX,
        ..Fault::once(OpKind::Look, path, errno)
    });
}

fn name(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

fn create_new(manager: &Manager, topic: &str, dir: Option<&str>) -> klog::Result<Arc<Log>> {
    let options = CreateOptions {
        dir: dir.map(Into::into),
        ..CreateOptions::default()
    };
    manager.get_or_create_new_log(&name(topic), &options)
}

fn filled(manager: &Manager, topic: &str, dir: &str, records: i64) -> Arc<Log> {
    let log = create_new(manager, topic, Some(dir)).unwrap();
    fill(&log, records);
    log.flush().unwrap();
    log
}

fn commit(manager: &Manager, log: &Log, offset: i64) {
    manager
        .commit_offset(log, "g", Offset(offset), WriteDurability::Synced)
        .unwrap();
}

/// The names in `dir` that end with `suffix`.
fn names(fs: &SimFs, dir: &str, suffix: &str) -> Vec<String> {
    let entries = fs.list(Path::new(dir)).unwrap().into_iter();
    entries
        .map(|entry| entry.name.into_string().unwrap())
        .filter(|name| name.ends_with(suffix))
        .collect()
}

/// Moves `t-0` from `/a` to `/b`, and `/a` fails before the old log is removed.
fn move_and_lose_the_source(fs: &SimFs, manager: &Manager) {
    let log = filled(manager, "t", "/a", 5);
    fail(fs, Some(OpKind::Rename), "/a/t-0", libc::EIO);
    manager
        .move_log(&log, Path::new("/b"), || Ok(()))
        .unwrap_err();
    assert_eq!(&*log.dir(), Path::new("/b/t-0"));
}

#[test]
fn new_logs_bypass_a_directory_that_rejects_them_with_one_warning() {
    for errno in [libc::EACCES, libc::ENOSPC, libc::EMLINK] {
        let fs = SimFs::new();
        let manager = open(&fs);
        let events = EventStream::open(&manager, EventOptions::default()).unwrap();
        fail(&fs, Some(OpKind::CreateDir), "/a/", errno);
        let homes = ["s", "t", "u"].map(|topic| {
            manager
                .get_or_create_log(&name(topic), &CreateOptions::default())
                .unwrap()
                .dir()
        });
        assert_eq!(
            homes.map(|dir| dir.display().to_string()),
            ["/b/s-0", "/c/t-0", "/b/u-0"]
        );
        let mut warnings = events.poll(100, Some(Duration::ZERO)).unwrap();
        warnings.retain(|event| event.kind == EventKind::TaskFailed);
        assert!(
            warnings.len() == 1 && warnings[0].text.contains("while /a rejects them"),
            "{warnings:?}"
        );
        assert!(
            create_new(&manager, "v", Some("/a")).is_err(),
            "a named directory has no fallback"
        );
        fs.clear_faults();
        assert_eq!(
            &*create_new(&manager, "v", None).unwrap().dir(),
            Path::new("/a/v-0")
        );
    }
}

#[test]
fn a_log_that_can_be_seen_in_an_offline_directory_is_not_new() {
    let mut fs = SimFs::new();
    let manager = open(&fs);
    filled(&manager, "t", "/a", 1);
    fs = fs.after_kill();
    fail(&fs, Some(OpKind::SyncDir), "/a", libc::EROFS);
    let manager = open(&fs);
    let refused = create_new(&manager, "t", None).unwrap_err();
    assert!(
        refused.message().contains("may be in the directory /a"),
        "{refused}"
    );
    let unknown = manager.log(&name("t")).unwrap_err();
    assert!(
        unknown
            .message()
            .contains("unless it is in the offline directory /a"),
        "{unknown}"
    );
    create_new(&manager, "u", None).unwrap();
}

#[test]
fn commits_continue_without_the_offsets_log_and_are_copied_into_it_later() {
    let mut fs = SimFs::new();
    let manager = open(&fs);
    let log = filled(&manager, "t", "/b", 9);
    commit(&manager, &log, 2);
    assert_eq!(names(&fs, "/a", "-0"), ["__consumer_offsets-0"]);

    let manager = restart(&mut fs, &manager, Some("/a"));
    let log = manager.log(&name("t")).unwrap();
    let unknown = manager.committed_offset(&log, "g").unwrap_err();
    assert!(
        unknown.kind() == ErrorKind::DirOffline && unknown.message().contains("commits again"),
        "{unknown}"
    );
    commit(&manager, &log, 7);
    let new = filled(&manager, "u", "/c", 1);
    assert_eq!(manager.committed_offset(&new, "g").unwrap(), None);
    let events = EventStream::open(
        &manager,
        EventOptions {
            kinds: EventKind::TaskFailed.bit(),
            ..EventOptions::default()
        },
    )
    .unwrap();
    manager.checkpoint().unwrap();
    assert_eq!(
        events.poll(1, Some(Duration::ZERO)).unwrap_err().kind(),
        ErrorKind::TimedOut
    );
    assert_eq!(
        [names(&fs, "/b", "-0"), names(&fs, "/c", "-0")],
        [["t-0"], ["u-0"]]
    );

    let manager = restart(&mut fs, &manager, None);
    let log = manager.log(&name("t")).unwrap();
    assert_eq!(
        manager.committed_offset(&log, "g").unwrap(),
        Some(Offset(7))
    );
    commit(&manager, &log, 8);
    assert!(
        names(&fs, "/b/t-0", "")
            .iter()
            .all(|name| !name.contains("group"))
    );
    assert_eq!(
        manager.committed_offset(&log, "g").unwrap(),
        Some(Offset(8))
    );
}

#[test]
fn an_empty_mount_point_does_not_prove_that_there_is_no_offsets_log() {
    let fs = SimFs::new();
    fs.create_dir(Path::new("/a")).unwrap();
    fail(&fs, Some(OpKind::Create), "/a/", libc::EACCES);
    let manager = open(&fs);
    assert!(manager.dirs()[0].failure.is_some());
    commit(&manager, &filled(&manager, "t", "/b", 1), 1);
    assert!(manager.log(&name("__consumer_offsets")).is_err());
}

#[test]
fn the_source_of_a_move_returns_after_the_log_has_moved_again() {
    let mut fs = SimFs::new();
    let manager = open(&fs);
    move_and_lose_the_source(&fs, &manager);
    assert_eq!(
        manager.delete_log(&name("t")).unwrap_err().kind(),
        ErrorKind::DirOffline
    );
    let manager = restart(&mut fs, &manager, Some("/a"));
    let log = manager.log(&name("t")).unwrap();
    manager.move_log(&log, Path::new("/c"), || Ok(())).unwrap();
    fill(&log, 2);

    let manager = restart(&mut fs, &manager, Some("/c"));
    assert_eq!(
        manager.log(&name("t")).unwrap_err().kind(),
        ErrorKind::DirOffline
    );
    let manager = restart(&mut fs, &manager, None);
    assert_eq!(offsets(&manager.log(&name("t")).unwrap(), 0).len(), 7);
    assert!(names(&fs, "/a", "t-0").is_empty() && names(&fs, "/a", "-stray").is_empty());
}

/// Returns the log `t-0` in `/c`, while `/a` is offline and has the note of its move to `/b`.
fn move_twice_beside_a_lost_source(fs: &mut SimFs) -> (Manager, Arc<Log>) {
    let manager = open(fs);
    move_and_lose_the_source(fs, &manager);
    let manager = restart(fs, &manager, Some("/a"));
    let log = manager.log(&name("t")).unwrap();
    manager.move_log(&log, Path::new("/c"), || Ok(())).unwrap();
    fill(&log, 2);
    log.flush().unwrap();
    (manager, log)
}

fn assert_served_once(fs: &SimFs, dead: Option<&str>, records: usize) {
    if let Some(dir) = dead {
        fail(fs, None, dir, libc::EIO);
    }
    let manager = open(fs);
    assert_eq!(offsets(&manager.log(&name("t")).unwrap(), 0).len(), records);
    fs.clear_faults();
    let online = ["/a", "/b", "/c"]
        .into_iter()
        .filter(|&dir| Some(dir) != dead);
    assert_eq!(online.flat_map(|dir| names(fs, dir, "t-0")).count(), 1);
}

#[test]
fn a_log_survives_a_crash_anywhere_in_a_move_while_an_earlier_source_is_offline() {
    let mut fs = SimFs::new();
    let (manager, log) = move_twice_beside_a_lost_source(&mut fs);
    fs.record_moments();
    manager.move_log(&log, Path::new("/b"), || Ok(())).unwrap();
    for (seed, moment) in (0..).zip(fs.take_moments()) {
        for dead in [None, Some("/a")] {
            assert_served_once(&moment.after_kill(), dead, 7);
            assert_served_once(&moment.after_power_cut(seed), dead, 7);
        }
    }
}

#[test]
fn the_sources_of_two_failed_moves_return_together() {
    for skip in 0.. {
        let mut fs = SimFs::new();
        let (manager, log) = move_twice_beside_a_lost_source(&mut fs);
        let other = manager
            .get_or_create_new_log(&TopicPartition::new("t", 1), &CreateOptions::default())
            .unwrap();
        assert!(other.dir().starts_with("/b"));
        fs.inject(Fault {
            kind: None,
            skip,
            times: u64::MAX,
            ..Fault::once(OpKind::Look, "/c", libc::EIO)
        });
        let moved = manager.move_log(&log, Path::new("/b"), || Ok(()));
        manager.checkpoint().ok();
        let mut keep = ConfigSet::topic();
        keep.set("retention.ms", "-1").unwrap();
        let keep = keep.topic_overrides().unwrap();
        manager.set_topic_config("t", &keep).unwrap();
        assert!(manager.dirs()[1].failure.is_none());
        manager.close().ok();
        assert_eq!(names(&fs, "/b", "cleanshutdown").len(), 1);
        assert_served_once(&fs.after_kill(), None, 7);
        if moved.is_ok() {
            break;
        }
    }
}

#[test]
fn the_source_of_a_move_is_kept_as_a_stray_if_the_name_has_a_new_log() {
    let mut fs = SimFs::new();
    let manager = open(&fs);
    move_and_lose_the_source(&fs, &manager);
    let manager = restart(&mut fs, &manager, Some("/a"));
    manager.delete_log(&name("t")).unwrap();
    filled(&manager, "t", "/b", 1);
    let manager = restart(&mut fs, &manager, None);
    assert_eq!(offsets(&manager.log(&name("t")).unwrap(), 0), [0]);
    assert_eq!(names(&fs, "/a", "-stray").len(), 1);
}

#[test]
fn the_offline_copy_of_a_deleted_log_is_not_taken_for_a_copy_of_the_next() {
    let mut fs = SimFs::new();
    let manager = open(&fs);
    let log = filled(&manager, "t", "/a", 5);
    manager
        .move_log(&log, Path::new("/b"), || {
            Err(Error::new(ErrorKind::Cancelled, "stop"))
        })
        .unwrap_err();
    fail(&fs, None, "/b", libc::EIO);
    manager.checkpoint().unwrap_err();
    manager.delete_log(&name("t")).unwrap();
    filled(&manager, "t", "/a", 1);
    let manager = restart(&mut fs, &manager, None);
    assert_eq!(manager.futures(), []);
    assert_eq!(names(&fs, "/b", "-stray").len(), 1);
}

#[test]
fn a_bad_source_does_not_take_the_target_of_a_move_offline() {
    let fs = SimFs::new();
    let manager = open(&fs);
    let log = filled(&manager, "t", "/a", 5);
    fail(&fs, None, "/a", libc::EIO);
    manager
        .move_log(&log, Path::new("/b"), || Ok(()))
        .unwrap_err();
    assert!(manager.dirs()[1].failure.is_none());
}

#[test]
fn an_offline_log_has_no_committed_offset_that_its_file_may_have_replaced() {
    let mut fs = SimFs::new();
    let manager = open(&fs);
    commit(&manager, &filled(&manager, "t", "/b", 9), 8);
    let manager = restart(&mut fs, &manager, Some("/a"));
    commit(&manager, &manager.log(&name("t")).unwrap(), 2);
    let manager = restart(&mut fs, &manager, None);
    let log = manager.log(&name("t")).unwrap();
    fail(&fs, None, "/b", libc::EIO);
    manager.checkpoint().unwrap_err();
    assert_eq!(
        manager.committed_offset(&log, "g").unwrap_err().kind(),
        ErrorKind::DirOffline
    );
}

#[test]
fn the_visible_partitions_of_a_foreign_offsets_topic_are_not_taken_for_all() {
    for hidden in ["/a", "/b"] {
        let mut fs = SimFs::new();
        // A broker's partitions have no klog.properties.
        for dir in [
            "/a",
            "/a/__consumer_offsets-0",
            "/b",
            "/b/__consumer_offsets-1",
        ] {
            fs.create_dir(Path::new(dir)).unwrap();
        }
        let groups = ["g0", "g1"];
        let commit_all = |manager: &Manager, offset| {
            let log = manager.log(&name("t")).unwrap();
            for group in groups {
                manager
                    .commit_offset(&log, group, Offset(offset), WriteDurability::Synced)
                    .unwrap();
            }
        };
        let manager = open(&fs);
        filled(&manager, "t", "/c", 9);
        commit_all(&manager, 3);

        let manager = restart(&mut fs, &manager, Some(hidden));
        for group in groups {
            let unknown = manager.committed_offset(&manager.log(&name("t")).unwrap(), group);
            assert_eq!(unknown.unwrap_err().kind(), ErrorKind::DirOffline);
        }
        assert_eq!(
            manager.group_offsets(None).unwrap_err().kind(),
            ErrorKind::DirOffline
        );
        commit_all(&manager, 5);

        let manager = restart(&mut fs, &manager, None);
        manager.checkpoint().unwrap();
        let positions = manager.group_offsets(None).unwrap();
        assert_eq!(
            positions
                .iter()
                .map(|found| found.offset.0)
                .collect::<Vec<_>>(),
            [5, 5]
        );
    }
}

#[test]
fn a_log_does_not_move_back_onto_the_old_copy_that_its_source_could_not_remove() {
    let mut fs = SimFs::new();
    let manager = open(&fs);
    let log = filled(&manager, "t", "/b", 5);
    fail(&fs, Some(OpKind::Rename), "/b/t-0", libc::EBUSY);
    manager
        .move_log(&log, Path::new("/a"), || Ok(()))
        .unwrap_err();
    assert!(manager.dirs()[1].failure.is_none());
    fs.clear_faults();
    fill(&log, 3);
    for refused in [
        manager.move_log(&log, Path::new("/b"), || Ok(())),
        manager.delete_log(&name("t")),
    ] {
        assert!(refused.unwrap_err().message().contains("is unfinished"));
    }
    fill(&log, 1);
    let manager = restart(&mut fs, &manager, None);
    assert_eq!(offsets(&manager.log(&name("t")).unwrap(), 0).len(), 9);
}

#[test]
fn no_config_change_is_accepted_that_the_target_of_a_move_would_undo() {
    let fs = SimFs::new();
    let manager = open(&fs);
    let log = filled(&manager, "t", "/a", 5);
    // The renamed copy can neither be loaded nor renamed back.
    fail(&fs, None, "/c/t-0/", libc::EIO);
    let undo = Fault {
        skip: renames_before_undo(),
        ..Fault::once(OpKind::Rename, "/c/t-0", libc::EIO)
    };
    fs.inject(undo);
    manager
        .move_log(&log, Path::new("/c"), || Ok(()))
        .unwrap_err();
    assert_eq!(
        [names(&fs, "/a", "t-0"), names(&fs, "/c", "t-0")],
        [["t-0"], ["t-0"]]
    );
    let mut keep = ConfigSet::topic();
    keep.set("retention.ms", "-1").unwrap();
    assert!(
        manager
            .set_topic_config("t", &keep.topic_overrides().unwrap())
            .is_err()
    );
}

/// The renames in the target of a small log's move, up to and including that of its copy.
fn renames_before_undo() -> u64 {
    let fs = SimFs::new();
    let manager = open(&fs);
    let log = filled(&manager, "t", "/a", 5);
    fs.start_trace();
    manager.move_log(&log, Path::new("/c"), || Ok(())).unwrap();
    let renames = fs
        .trace()
        .into_iter()
        .filter(|op| op.kind == OpKind::Rename);
    renames
        .filter(|op| op.path.to_string_lossy().contains("-future"))
        .count() as u64
}

#[test]
fn a_consumer_fetches_its_offset_after_the_owner_has_moved_the_log() {
    let fs = SimFs::new();
    let owner = open(&fs);
    let log = filled(&owner, "t", "/a", 5);
    let consumer = Manager::open_consumer(options(&fs)).unwrap();
    let followed = consumer.log(&name("t")).unwrap();
    commit(&consumer, &followed, 4);
    owner.move_log(&log, Path::new("/b"), || Ok(())).unwrap();
    assert_eq!(
        consumer.committed_offset(&followed, "g").unwrap(),
        Some(Offset(4))
    );
}
