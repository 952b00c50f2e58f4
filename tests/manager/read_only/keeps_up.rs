//! A read-only manager follows moves and configuration changes, and looks for newer offsets before it rejects them.

use std::fs;
use std::time::Duration;

use klog::unstable::service::next_records_waiting;
use klog::{
    Access, ConfigSet, CursorOptions, ErrorKind, Manager, ManagerOptions, Offset, Patience,
};

use super::pair::{Pair, ensure_same, followed};
use super::truncated::{cursor_at, drain, put};
use crate::support::engine::{Home, log, read, t0};

#[test]
fn handles_and_cursors_follow_a_log_that_moves() {
    let home = Home::new().set("internal.segment.bytes", 300);
    let dirs = [home.dir.clone(), home.dir.with_file_name("other")];
    fs::create_dir(&dirs[1]).unwrap();
    let [owner, follower] = [Access::Own, Access::ReadOnly].map(|access| {
        Manager::open(ManagerOptions {
            dirs: dirs.to_vec(),
            access,
            ..home.options()
        })
        .unwrap()
    });
    let owned = t0(&owner);
    let move_away = || {
        let to = dirs.iter().find(|dir| !owned.dir().starts_with(dir));
        owner.move_log(&owned, to.unwrap(), || Ok(())).unwrap();
    };
    put(&owned, 'o', 10);
    follower.refresh().unwrap();
    let seen = followed(&follower, "t-0");
    let mut cursor = cursor_at(&seen, 10);
    // There, back, and both between two refreshes.
    for moves in [1, 1, 2] {
        (0..moves).for_each(|_| move_away());
        put(&owned, 'n', 2);
        follower.refresh().unwrap();
        assert_eq!(drain(&mut cursor), "nn");
        assert_eq!(followed(&follower, "t-0").dir(), owned.dir());
        ensure_same(&owned, &seen);
    }
    // A waiting cursor finds it without a refresh, and still learns of a truncation.
    owner.truncate_to(&owned, Offset(14)).unwrap();
    move_away();
    put(&owned, 'z', 3);
    let patience = Patience::of(Duration::from_mins(1));
    let error = next_records_waiting(&mut cursor, 9, 0, &patience).map(drop);
    assert_eq!(error.unwrap_err().resume_offset(), Some(14));
    assert_eq!(drain(&mut cursor), "zzz");
}

#[test]
fn a_refresh_applies_the_owners_configuration_changes() {
    let pair = Pair::new(Home::new());
    log(&pair.owner, "t-1");
    pair.follower.refresh().unwrap();
    let both = ["t-0", "t-1"].map(|name| followed(&pair.follower, name));
    for retention_ms in [777_000, 888_000] {
        let mut set = ConfigSet::topic();
        set.set("retention.ms", &retention_ms.to_string()).unwrap();
        let set = set.topic_overrides().unwrap();
        pair.owner.alter_topic_config("t", &set, &[]).unwrap();
        if retention_ms == 777_000 {
            pair.follower.refresh().unwrap();
        } else {
            pair.follower.refresh_log(&both[1]).unwrap();
        }
        for log in &both {
            assert_eq!(log.config().retention_ms, Some(retention_ms));
        }
    }
}

#[test]
fn a_read_at_a_newer_offset_refreshes_the_log() {
    let pair = Pair::new(Home::new());
    let (owned, seen) = pair.logs();
    put(&owned, 'o', 10);
    let mut cursor = seen.cursor(Offset(5), CursorOptions::default());
    let patience = Patience::of(Duration::from_mins(1));
    let records = next_records_waiting(&mut cursor, 1, 0, &patience).unwrap();
    assert_eq!(records.get(0).unwrap().offset, Offset(5));
    put(&owned, 'o', 10);
    assert_eq!(read(&seen, 15, 1 << 16).unwrap().0.batches, 5);
    let error = read(&seen, 21, 1 << 16).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OffsetOutOfRange);
    assert!(!error.is_log_truncation());
}
