//! An update that succeeds leaves exactly the source's groups. It discards a commit in the copy only if it may overwrite.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::io::{FileOperation, FileWatch, OpenMode, WatchedFs};
use klog::{
    BackupOptions, ConfigSet, ErrorKind, FileSystem, FindingKind, Manager, ManagerOptions, Offset,
    SimFs, WriteDurability,
};

use super::{back_up, copy, is_complete, open, paths};
use crate::support::engine::{fill, log, t0};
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

/// Updates `/backup`, and returns the text of its failures.
fn update(disk: &SimFs, overwrite: bool) -> Vec<String> {
    let mut options = BackupOptions::default();
    options.overwrite = overwrite;
    let mut findings = copy(disk.clone(), &["/a"], "/backup", options)
        .unwrap()
        .findings;
    findings.retain(|found| found.kind == FindingKind::Failed);
    findings.into_iter().map(|found| found.text).collect()
}

#[test]
fn an_update_has_the_groups_of_its_source_or_names_each_commit_that_it_keeps() {
    let mut random = Random::from_env("groups_of_a_copy");
    let (mut kept, mut replaced) = (0, 0);
    for _ in 0..15 {
        let (disk, owner) = source_with_copy();
        // `own` has the commits in the copy that no update has replaced.
        let (mut source, mut own) = (Positions::new(), Positions::new());
        // The groups that have a file in the source, and those of them that have committed there after they did in the copy.
        let (mut in_file, mut continued) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..30 {
            let (group, offset) = (format!("g{}", random.below(4)), random.between(0, 11));
            match random.below(9) {
                0 => {
                    commit(&owner, &group, offset);
                    in_file.remove(&group);
                    source.insert(group, offset);
                }
                1 | 2 => {
                    commit(&consumer(&disk, &["/a"]), &group, offset);
                    in_file.insert(group.clone());
                    continued.insert(group.clone());
                    source.insert(group, offset);
                }
                3 => {
                    owner.delete_offset(&t0(&owner), &group).unwrap();
                    in_file.remove(&group);
                    source.remove(&group);
                }
                4 | 5 => {
                    // Commits are dated in milliseconds.
                    std::thread::sleep(Duration::from_millis(2));
                    commit(&consumer(&disk, &["/backup"]), &group, offset);
                    continued.remove(&group);
                    own.insert(group, offset);
                }
                _ => {
                    fill(&t0(&owner), 1);
                    let (overwrite, before) = (random.once_in(4), own.len());
                    own.retain(|group, offset| {
                        let is_in_source = in_file.contains(group)
                            && (continued.contains(group) || source[group] == *offset);
                        !overwrite && !is_in_source
                    });
                    let failures = update(&disk, overwrite);
                    assert_eq!(failures.len(), own.len(), "{failures:?}");
                    for (text, (group, offset)) in failures.iter().zip(&own) {
                        let named = format!("group {group} has committed offset {offset} here");
                        assert!(text.contains(&named), "{text}");
                    }
                    let mut expected = source.clone();
                    expected.extend(own.clone());
                    assert_eq!(positions(&disk, &["/backup"]), expected);
                    let copied = t0(&consumer(&disk, &["/backup"])).end_offset();
                    assert_eq!(copied, t0(&owner).end_offset());
                    (kept, replaced) = (kept + own.len(), replaced + before - own.len());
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
    update(&disk, false);
    for (seed, moment) in (0..).zip(disk.take_moments()) {
        let disk = moment.after_power_cut(seed);
        assert_eq!(update(&disk, false).len(), 1, "{seed}");
        let expected = Positions::from([("reader".into(), 7)]);
        assert_eq!(positions(&disk, &["/backup"]), expected, "{seed}");
    }
}

#[test]
fn a_running_consumer_of_the_copy_keeps_its_lock() {
    let (disk, _owner) = source_with_copy();
    let running = consumer(&disk, &["/backup"]);
    commit(&running, "reader", 7);
    assert_eq!(update(&disk, false).len(), 1);
    let second = consumer(&disk, &["/backup"]);
    let refused = second.commit_offset(&t0(&second), "reader", Offset(1), WriteDurability::Synced);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Busy);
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

#[test]
fn a_commit_during_an_update_is_kept() {
    /// Commits in the copy as the update begins to write the file of the group `a`.
    #[derive(Debug)]
    struct Commits(SimFs);
    impl FileWatch for Commits {
        fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
            if operation == FileOperation::Open && path.ends_with("klog.a.group.tmp") {
                commit(&consumer(&self.0, &["/backup"]), "z", 7);
            }
            Ok(())
        }
    }
    let (disk, _owner) = source_with_copy();
    commit(&consumer(&disk, &["/a"]), "z", 1);
    back_up(disk.clone(), &["/a"]);
    commit(&consumer(&disk, &["/a"]), "a", 1);
    // Commits are dated in milliseconds.
    std::thread::sleep(Duration::from_millis(2));
    let watched = WatchedFs::new(Arc::new(disk.clone()), Arc::new(Commits(disk.clone())));
    assert!(!is_complete(&copy(
        watched,
        &["/a"],
        "/backup",
        BackupOptions::default()
    )));
    assert_eq!(positions(&disk, &["/backup"])["z"], 7);
}

#[test]
fn an_update_that_keeps_a_commit_prunes_nothing() {
    let (disk, owner) = source_with_copy();
    let deleted = log(&owner, "u-0");
    back_up(disk.clone(), &["/a"]);
    owner.delete_log(deleted.partition()).unwrap();
    commit(&consumer(&disk, &["/backup"]), "reader", 7);
    let mut options = BackupOptions::default();
    options.prune = true;
    assert_eq!(
        copy(disk.clone(), &["/a"], "/backup", options)
            .unwrap()
            .removed,
        []
    );
}

#[test]
fn an_update_repairs_a_corrupt_group_file() {
    let (disk, owner) = source_with_copy();
    commit(&consumer(&disk, &["/a"]), "g", 7);
    back_up(disk.clone(), &["/a"]);
    let file = disk.open(Path::new("/backup/t-0/klog.g.group"), OpenMode::ReadWrite);
    file.unwrap().write_at(b"!", 70).unwrap();
    commit(&owner, "g", 2);
    back_up(disk.clone(), &["/a"]);
    assert_eq!(positions(&disk, &["/backup"])["g"], 2);
}
