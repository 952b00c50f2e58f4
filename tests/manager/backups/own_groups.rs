//! A group that consumes a copy keeps its offset, and the source's groups still reach the copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use klog::{
    BackupOptions, ConfigSet, ErrorKind, Manager, ManagerOptions, Offset, SimFs, WriteDurability,
};

use super::{back_up, copy, damage, is_complete, open, paths};
use crate::support::engine::{fill, t0};
use crate::support::random::Random;

type Positions = BTreeMap<String, i64>;

pub(super) fn consumer(disk: &SimFs, dirs: &[&str]) -> Manager {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    let mut options = ManagerOptions::new(paths(dirs), config);
    options.fs = Arc::new(disk.clone());
    Manager::open_consumer(options).unwrap()
}

pub(super) fn commit(manager: &Manager, group: &str, offset: i64) {
    manager
        .commit_offset(&t0(manager), group, Offset(offset), WriteDurability::Synced)
        .unwrap();
}

pub(super) fn positions(disk: &SimFs, dirs: &[&str]) -> Positions {
    let offsets = consumer(disk, dirs).group_offsets(None).unwrap();
    offsets
        .into_iter()
        .map(|one| (one.group, one.offset.0))
        .collect()
}

/// A running source `/a` with 10 records, and its copy `/backup`.
fn source_with_copy() -> (SimFs, Manager) {
    let disk = SimFs::new();
    let owner = open(&disk, &["/a"]);
    fill(&t0(&owner), 10);
    back_up(disk.clone(), &["/a"]);
    (disk, owner)
}

#[test]
fn an_update_keeps_the_groups_of_the_copy_and_takes_those_of_the_source() {
    let mut random = Random::from_env("groups_of_a_copy");
    let (mut kept, mut replaced) = (0, 0);
    for _ in 0..15 {
        let (disk, owner) = source_with_copy();
        // `own` has the commits in the copy that no update has replaced.
        let (mut source, mut own) = (Positions::new(), Positions::new());
        for _ in 0..30 {
            let (group, offset) = (format!("g{}", random.below(4)), random.between(0, 11));
            match random.below(8) {
                0 => {
                    commit(&owner, &group, offset);
                    source.insert(group, offset);
                }
                1 => {
                    commit(&consumer(&disk, &["/a"]), &group, offset);
                    source.insert(group, offset);
                }
                2 => {
                    let other = consumer(&disk, &["/a"]);
                    let manager = [&owner, &other][random.below(2)];
                    manager.delete_offset(&t0(manager), &group).unwrap();
                    source.remove(&group);
                }
                3 | 4 => {
                    commit(&consumer(&disk, &["/backup"]), &group, offset);
                    own.insert(group, offset);
                }
                _ => {
                    fill(&t0(&owner), 1);
                    let done = copy(disk.clone(), &["/a"], "/backup", BackupOptions::default());
                    assert!(is_complete(&done), "{done:?}");
                    let findings = done.unwrap().findings;
                    let warnings = findings.iter().filter(|f| f.text.contains("in the copy"));
                    let shared = own.extract_if(.., |group, _| source.contains_key(group));
                    let shared = shared.filter(|(group, at)| source[group] != *at).count();
                    assert_eq!(warnings.count(), shared, "{findings:?}");
                    let mut expected = source.clone();
                    expected.extend(own.clone());
                    assert_eq!(positions(&disk, &["/backup"]), expected);
                    (kept, replaced) = (kept + own.len(), replaced + shared);
                }
            }
        }
    }
    assert!(kept > 0 && replaced > 0, "{kept} kept, {replaced} replaced");
}

#[test]
fn a_group_of_the_copy_survives_a_power_cut_during_an_update() {
    let (disk, owner) = source_with_copy();
    commit(&consumer(&disk, &["/a"]), "deleted", 3);
    back_up(disk.clone(), &["/a"]);
    commit(&consumer(&disk, &["/backup"]), "reader", 7);
    owner.delete_offset(&t0(&owner), "deleted").unwrap();
    fill(&t0(&owner), 10);
    owner.close().unwrap();
    disk.sync_all();
    disk.record_moments();
    back_up(disk.clone(), &["/a"]);
    for (seed, moment) in (0..).zip(disk.take_moments()) {
        let disk = moment.after_power_cut(seed);
        back_up(disk.clone(), &["/a"]);
        let expected = Positions::from([("reader".into(), 7)]);
        assert_eq!(positions(&disk, &["/backup"]), expected, "{seed}");
    }
}

#[test]
fn a_running_consumer_of_the_copy_keeps_its_lock() {
    let (disk, _owner) = source_with_copy();
    let running = consumer(&disk, &["/backup"]);
    commit(&running, "reader", 7);
    back_up(disk.clone(), &["/a"]);
    let second = consumer(&disk, &["/backup"]);
    let refused = second.commit_offset(&t0(&second), "reader", Offset(1), WriteDurability::Synced);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Busy);
}

#[test]
fn the_inventory_accepts_a_group_of_the_copy() {
    let (disk, _owner) = source_with_copy();
    commit(&consumer(&disk, &["/backup"]), "reader", 7);
    assert_eq!(damage(&disk, "/backup"), [""; 0]);
    let restored = copy(disk.clone(), &["/backup"], "/b", BackupOptions::default()).unwrap();
    assert!(restored.findings.is_empty(), "{restored:?}");
    assert_eq!(positions(&disk, &["/b"])["reader"], 7);
}

#[test]
fn an_overwrite_removes_the_groups_that_the_backup_lacks() {
    let (disk, owner) = source_with_copy();
    owner.close().unwrap();
    commit(&consumer(&disk, &["/a"]), "later", 7);
    let mut options = BackupOptions::default();
    options.overwrite = true;
    assert!(is_complete(&copy(
        disk.clone(),
        &["/backup"],
        "/a",
        options
    )));
    assert_eq!(positions(&disk, &["/a"]), Positions::new());
}

/// The backup has become the source, and the old source its standby.
#[test]
fn a_former_source_loses_the_groups_that_its_new_source_deletes() {
    let (disk, owner) = source_with_copy();
    owner.close().unwrap();
    commit(&consumer(&disk, &["/a"]), "idle", 7);
    back_up(disk.clone(), &["/a"]);
    let owner = open(&disk, &["/backup"]);
    let update = || copy(disk.clone(), &["/backup"], "/a", BackupOptions::default());
    assert!(is_complete(&update()));
    owner.delete_offset(&t0(&owner), "idle").unwrap();
    assert!(is_complete(&update()));
    assert_eq!(positions(&disk, &["/a"]), Positions::new());
}
