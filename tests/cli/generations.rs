//! Generations of a backup that share their files through hard links, as `cp -al` makes them. A change of one reaches no other.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use klog::unstable::inspect::Selection;
use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{
    BackupOptions, ConfigSet, ErrorKind, FileSystem, Manager, ManagerOptions, Offset, RealFs,
    Store, TopicKind, WriteDurability,
};

use crate::copy_losses::{backed_up, count, send, transfer};
use crate::store::Site;
use crate::support::engine::t0;
use crate::support::random::Random;
use crate::support::tree;

fn link(site: &Site, from: &str, to: &str) {
    transfer(site, from, to, |from, to| fs::hard_link(from, to).unwrap());
}

fn consumer(site: &Site, dir: &str) -> Manager {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    Manager::open_consumer(ManagerOptions::new(vec![site.path(dir)], config)).unwrap()
}

fn commit(manager: &Manager, offset: i64) -> klog::Result<()> {
    manager.commit_offset(
        &t0(manager),
        "g",
        Offset(offset),
        WriteDurability::PageCache,
    )
}

fn committed(site: &Site, dir: &str) -> Option<i64> {
    let manager = consumer(site, dir);
    let offset = manager.committed_offset(&t0(&manager), "g").unwrap();
    offset.map(|offset| offset.0)
}

/// The log `t-0` in `s` has 10 records, of which the group `g` has read 3.
fn consumed_source() -> Site {
    let (site, store) = Site::new();
    store.close().unwrap();
    site.feed(
        "append s t-0 --create --template=%v",
        &"v\n".repeat(10),
        0,
        "",
    );
    site.run("cat s t-0 --group g -n 3", "");
    site
}

#[test]
fn an_update_writes_to_no_file_of_a_hard_linked_generation() {
    let site = backed_up();
    let mut generations = Vec::new();
    for (night, added) in [0, 1, 200, 0].into_iter().enumerate() {
        let name = format!("night{night}");
        link(&site, "b", &name);
        let dir = site.path(&name);
        generations.push((tree::content(&dir), tree::times(&dir), name));
        send(&site, "jobs", TopicKind::Queue, 0..added);
        send(&site, "users", TopicKind::Table, 0..added);
        site.run("copy d b", "");
    }
    for (content, times, name) in generations {
        assert!(tree::content(&site.path(&name)) == content, "{name}");
        assert_eq!(tree::times(&site.path(&name)), times);
        site.run(&format!("verify {name}"), "");
    }
    assert_eq!(count(&site, "b", "jobs"), 204);
}

#[test]
fn a_commit_in_a_copy_does_not_reach_a_restore_from_its_generation() {
    let site = consumed_source();
    site.run("copy s b", "");
    link(&site, "b", "monday");
    site.run("cat b t-0 --group g -n 4", "");
    site.run("copy monday r", "");
    assert_eq!(committed(&site, "b"), Some(7));
    assert_eq!(committed(&site, "r"), Some(3));
}

/// A consumer of a history runs while generations are linked from it and from each other, and others consume those.
#[test]
fn a_commit_changes_only_its_own_generation() {
    let mut random = Random::from_env("linked_generations");
    let site = consumed_source();
    site.run("copy s g0 --keep forever", "");
    let running = consumer(&site, "g0");
    let mut expected = vec![None];
    for _ in 0..120 {
        let (chosen, offset) = (random.below(expected.len()), random.between(0, 11));
        match random.below(12) {
            0 | 1 => {
                let from = if offset < 7 { 0 } else { chosen };
                link(&site, &format!("g{from}"), &format!("g{}", expected.len()));
                expected.push(expected[from]);
            }
            2 if chosen > 0 => {
                // The running consumer gives up its lock on a shared file with its next commit.
                commit(&running, offset).unwrap();
                expected[0] = Some(offset);
                commit(&consumer(&site, &format!("g{chosen}")), 10 - offset).unwrap();
                expected[chosen] = Some(10 - offset);
            }
            _ => {
                commit(&running, offset).unwrap();
                expected[0] = Some(offset);
            }
        }
    }
    for (index, expected) in expected.into_iter().enumerate() {
        assert_eq!(committed(&site, &format!("g{index}")), expected, "g{index}");
    }
}

#[test]
fn a_consumer_keeps_its_lock_when_it_leaves_a_linked_file() {
    let site = consumed_source();
    site.run("copy s b", "");
    let running = consumer(&site, "b");
    commit(&running, 4).unwrap();
    link(&site, "b", "monday");
    commit(&running, 5).unwrap();
    let refused = commit(&consumer(&site, "b"), 1).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Busy);
    assert_eq!(committed(&site, "monday"), Some(4));
}

#[test]
fn a_hard_linked_generation_has_no_owner() {
    let site = backed_up();
    link(&site, "b", "monday");
    for dir in ["monday", "b"] {
        let refused = Store::open(site.path(dir)).unwrap_err();
        assert!(refused.message().contains("`klog copy`"), "{refused}");
        let append = format!("append {dir} jobs-0 --template=%v");
        site.feed(&append, "v\n", 1, "another hard link");
        assert_eq!(count(&site, dir, "jobs"), 3);
    }
    site.run("verify b", "");
    site.run("copy monday r", "");
    site.feed("append r jobs-0 --template=%v", "v\n", 0, "");
    fs::remove_dir_all(site.path("monday")).unwrap();
    site.feed("append b jobs-0 --template=%v", "v\n", 0, "");
}

#[test]
fn a_backup_without_its_inventory_has_no_owner() {
    let site = consumed_source();
    site.run("copy s b", "");
    link(&site, "b", "monday");
    fs::remove_file(site.path("b/klog.inventory")).unwrap();
    site.refuse("truncate b t-0 --at 0 --apply", "another hard link");
}

#[test]
fn a_repair_changes_no_other_generation() {
    let site = consumed_source();
    site.run("copy s b", "");
    let segment = site.path("b/t-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&segment, bytes).unwrap();
    link(&site, "b", "monday");
    let monday = tree::content(&site.path("monday"));
    site.refuse("repair b --apply --truncate", "`cp -a`");
    assert!(tree::content(&site.path("monday")) == monday);
    tree::copy(&site.path("b"), &site.path("r"));
    site.run("repair r --apply --truncate", "quarantine");
}

#[test]
fn a_history_that_has_had_an_owner_is_a_backup_again_after_an_update() {
    let site = consumed_source();
    site.feed("append s u-0 --create --template=%v", "v\n", 0, "");
    site.run("copy s b --keep forever", "");
    site.run("delete-topic b u --apply", "");
    let running = consumer(&site, "b");
    // A busy consumer of a directory that is in use keeps its file open.
    for offset in 0..=8 {
        commit(&running, offset).unwrap();
    }
    site.run("copy s b t", "");
    link(&site, "b", "monday");
    commit(&running, 10).unwrap();
    assert_eq!(committed(&site, "monday"), Some(8));
    site.refuse("truncate b t-0 --at 0 --apply", "another hard link");
}

#[test]
fn a_directory_that_is_in_use_opens_with_linked_segments() {
    let site = consumed_source();
    site.run("copy s b", "");
    site.feed("append s t-0 --template=%v", "v\n", 0, "");
    assert!(killed_update(&site, 4) && site.path("b/klog.inventory.tmp").exists());
    site.run("recover b", "");
    link(&site, "b", "archived");
    site.feed("append b t-0 --template=%v", "v\n", 0, "");
}

/// Ends a process at a change of a directory: that operation and all later ones fail.
#[derive(Debug)]
struct Kill {
    changes_left: AtomicI64,
}

impl FileWatch for Kill {
    fn before(&self, operation: FileOperation, _: &Path) -> klog::Result<()> {
        let is_change = matches!(operation, FileOperation::Rename | FileOperation::Remove);
        if self.changes_left.fetch_sub(is_change.into(), SeqCst) <= is_change.into() {
            return Err(klog::Error::new(ErrorKind::KafkaStorage, "killed"));
        }
        Ok(())
    }
}

/// Updates `b` from `s` up to its change number `last`. Returns whether it was killed.
fn killed_update(site: &Site, last: i64) -> bool {
    let kill = Arc::new(Kill {
        changes_left: AtomicI64::new(last),
    });
    let fs: Arc<dyn FileSystem> = Arc::new(WatchedFs::new(Arc::new(RealFs), kill.clone()));
    let config = ConfigSet::broker().resolve().unwrap();
    let source = Selection::new(vec![site.path("s")], Vec::new());
    let done = source.copy(&fs, &[site.path("b")], &config, BackupOptions::default());
    let is_killed = kill.changes_left.load(SeqCst) <= 0;
    assert!(is_killed || done.is_ok());
    is_killed
}

#[test]
fn a_killed_update_exposes_no_generation() {
    for last in 1.. {
        let site = consumed_source();
        let advance = || {
            site.feed("append s t-0 --template=%v", "v\n", 0, "");
            site.run("cat s t-0 --group g -n 1", "");
        };
        site.run("copy s b", "");
        link(&site, "b", "before");
        advance();
        if !killed_update(&site, last) {
            assert!(last > 5, "{last}");
            break;
        }
        // This one also shares the temporary files that the update has left.
        link(&site, "b", "after");
        let generations = || ["before", "after"].map(|name| tree::content(&site.path(name)));
        let expected = generations();
        site.refuse("truncate b t-0 --at 0 --apply", "another hard link");
        advance();
        site.run("copy s b", "");
        assert!(generations() == expected, "killed at change {last}");
        site.run("verify b", "");
    }
}

/// The retry leaves `t-0` out of the inventory, and shares nothing of the log that it copies.
#[test]
fn a_log_that_no_update_has_finished_is_still_part_of_the_backup() {
    for has_inventory in [true, false] {
        let site = consumed_source();
        site.run("copy s b t", "");
        link(&site, "b", "monday");
        if !has_inventory {
            fs::remove_file(site.path("b/klog.inventory")).unwrap();
        }
        site.feed("append s t-0 --template=%v", "v\n", 0, "");
        for last in 1.. {
            assert!(killed_update(&site, last));
            if !site
                .path("b/t-0/09223372036854775807.txnindex.deleted")
                .exists()
            {
                break;
            }
        }
        site.refuse("truncate b t-0 --at 0 --apply", "another hard link");
        site.feed("append s u-0 --create --template=%v", "v\n", 0, "");
        site.run("copy s b u", "");
        site.refuse("truncate b t-0 --at 0 --apply", "another hard link");
    }
}

#[test]
fn a_busy_consumer_of_an_unlisted_log_changes_no_generation() {
    let site = consumed_source();
    site.feed("append s u-0 --create --template=%v", "v\n", 0, "");
    site.run("copy s b --keep forever", "");
    site.run("recover b", "");
    site.run("delete-topic s t --apply", "");
    site.run("copy s b", "");
    let running = consumer(&site, "b");
    for offset in 0..=8 {
        commit(&running, offset).unwrap();
    }
    link(&site, "b", "monday");
    commit(&running, 10).unwrap();
    assert_eq!(committed(&site, "monday"), Some(8));
    site.run("verify monday", "");
}
