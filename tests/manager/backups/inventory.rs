//! The inventory of a backup: it notices each loss, and raises no false alarm after a crash or after an owner has used the backup.

use klog::unstable::format::names::{FileState, SegmentFile};
use klog::unstable::io::OpenMode;

use super::*;

const INVENTORY: &str = "/backup/klog.inventory";
const MARKER: &str = "09223372036854775807.txnindex.deleted";

fn alarms(disk: &SimFs) -> Vec<String> {
    let mut found = damage(disk, "/backup");
    found.retain(|what| what.contains("klog.inventory"));
    found
}

fn restores(disk: &SimFs) -> bool {
    let options = BackupOptions::default();
    is_complete(&copy(disk.after_kill(), &["/backup"], "/restored", options))
}

/// The files of the backup, apart from its inventory, its lock and its markers.
fn files(disk: &SimFs) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = disk.files_below(Path::new("/backup"));
    let others = ["klog.inventory", ".lock", ".kafka_cleanshutdown", MARKER];
    files.retain(|(path, _)| !others.iter().any(|name| path.ends_with(name)));
    files
}

fn put(disk: &SimFs, path: &Path, content: &[u8]) {
    let file = disk.open(path, OpenMode::Truncate).unwrap();
    file.write_at(content, 0).unwrap();
}

fn assert_each_loss_is_noticed(disk: &SimFs, when: &str) {
    for (path, _) in files(disk) {
        let left = disk.after_kill();
        left.remove_file(&path).unwrap();
        assert!(!alarms(&left).is_empty(), "{when}: {}", path.display());
    }
}

#[test]
fn a_missing_or_changed_file_fails_verify_and_the_restore() {
    let (disk, _) = changed_source();
    back_up(disk.clone(), &["/a"]);
    assert!(restores(&disk) && files(&disk).len() > 10);
    for (path, content) in files(&disk) {
        let mut flipped = content.clone();
        match flipped.last_mut() {
            Some(last) => *last ^= 1,
            None => flipped.push(0),
        }
        for changed in [None, Some(flipped)] {
            let left = disk.after_kill();
            match changed {
                None => left.remove_file(&path).unwrap(),
                Some(content) => put(&left, &path, &content),
            }
            let name = path.file_name().unwrap().to_str().unwrap();
            assert!(matches!(&alarms(&left)[..], [only] if only.contains(name)));
            assert!(!restores(&left), "{name}");
        }
    }
}

#[test]
fn an_interrupted_update_leaves_no_inventory_or_an_exact_one() {
    let (disk, _) = changed_source();
    // The update also creates a log, prunes one, and extends one that has a manifest.
    let mut config = ConfigSet::broker();
    config.set("klog.defaults", "application").unwrap();
    let config = Arc::new(config.resolve().unwrap());
    let change = |work: &dyn Fn(&Manager)| {
        let mut options = ManagerOptions::new(paths(&["/a"]), Arc::clone(&config));
        options.fs = Arc::new(disk.clone());
        let manager = Manager::open(options).unwrap();
        work(&manager);
        manager.close().unwrap();
    };
    change(&|manager| {
        fill(&log(manager, "old-0"), 2);
        fill(&log(manager, "kept-0"), 2);
    });
    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    let named = ["old", "kept"].map(|topic| TopicPartition::new(topic, 0));
    crate::support::copying::copy(&fs, "/a".as_ref(), "/backup".as_ref(), &named, &config).unwrap();
    change(&|manager| {
        manager.delete_log(&named[0]).unwrap();
        fill(&log(manager, "new-0"), 2);
        for _ in 0..2 {
            fill(&log(manager, "kept-0"), 2);
            log(manager, "kept-0").roll().unwrap();
        }
    });
    let mut options = BackupOptions::default();
    options.prune = true;
    disk.record_moments();
    assert!(is_complete(&copy(
        disk.clone(),
        &["/a"],
        "/backup",
        options
    )));
    let mut moments = disk.take_moments();
    moments.extend((0..20).map(|_| disk.clone()));
    let (mut exact, mut void) = (0, 0);
    for (seed, moment) in (0..).zip(moments) {
        for left in [moment.after_kill(), moment.after_power_cut(seed)] {
            let when = format!("moment {seed}");
            assert_eq!(alarms(&left), [""; 0], "{when}");
            assert!(restores(&left), "{when}");
            if left.stat(INVENTORY.as_ref()).is_err() {
                void += 1;
                if seed % 16 != 0 {
                    continue;
                }
                back_up(left.clone(), &["/a"]);
                assert_eq!(alarms(&left.after_power_cut(seed)), [""; 0], "{when}");
            }
            exact += 1;
            for name in ["t-0", "table-0", "kept-0"] {
                let (lost, dir) = (left.after_kill(), Path::new("/backup").join(name));
                lost.remove_file(&dir.join("leader-epoch-checkpoint"))
                    .unwrap();
                assert_eq!(alarms(&lost).len(), 1, "{when}: {name}");
            }
        }
    }
    assert!(exact > 40 && void > 100, "{exact} exact, {void} void");
    assert_each_loss_is_noticed(&disk.after_power_cut(0), "at the end");
}

#[test]
fn an_update_of_other_logs_does_not_hide_a_loss() {
    let (disk, _) = changed_source();
    let lost = Path::new("/backup/table-0/00000000000000000003.log");
    disk.remove_file(lost).unwrap();
    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    let (only, config) = ([TopicPartition::new("t", 0)], ConfigSet::broker().resolve());
    let (from, to) = (Path::new("/a"), Path::new("/backup"));
    crate::support::copying::copy(&fs, from, to, &only, &config.unwrap()).unwrap();
    assert!(alarms(&disk).len() == 1 && !restores(&disk));
    back_up(disk.clone(), &["/a"]);
    assert!(restores(&disk));
    assert_each_loss_is_noticed(&disk, "after the repair");
}

#[test]
fn an_owner_voids_the_inventory_before_its_first_change() {
    let (disk, _) = changed_source();
    // Kafka and earlier releases remove every file with such a name when they load a log.
    let marker = SegmentFile::parse(MARKER.as_ref()).unwrap();
    assert_eq!(marker.state, FileState::Deleted);
    disk.record_moments();
    let owner = open(&disk, &["/backup"]);
    fill(&t0(&owner), 9);
    fill(&log(&owner, "new-0"), 1);
    owner.delete_log(&TopicPartition::new("table", 0)).unwrap();
    let expected = records(&owner, "t-0");
    owner.close().unwrap();
    for (seed, moment) in (0..).zip(disk.take_moments()) {
        for left in [moment.after_kill(), moment.after_power_cut(seed)] {
            assert_eq!(alarms(&left), [""; 0], "moment {seed}");
        }
    }
    let options = BackupOptions::default();
    let done = copy(disk.clone(), &["/backup"], "/restored", options);
    assert!(is_complete(&done) && disk.stat(INVENTORY.as_ref()).is_ok());
    let restored = open(&disk, &["/restored"]);
    assert_eq!(records(&restored, "t-0"), expected);
    assert_eq!(records(&restored, "new-0").len(), 1);
}

#[test]
fn files_of_an_earlier_backup_are_ignored_and_those_of_a_later_one_fail() {
    let (disk, [_, new]) = changed_source();
    let earlier = disk.files_below(Path::new("/backup"));
    let first = disk.after_kill();
    back_up(disk.clone(), &["/a"]);
    let later = disk.files_below(Path::new("/backup"));
    let add_absent = |disk: &SimFs, files: &[(PathBuf, Vec<u8>)]| {
        let absent = files.iter().filter(|(path, _)| disk.stat(path).is_err());
        absent
            .inspect(|(path, content)| put(disk, path, content))
            .count()
    };

    let stale = add_absent(&disk, &earlier);
    assert_eq!(damage(&disk, "/backup"), [""; 0]);
    let options = BackupOptions::default();
    let done = copy(disk.clone(), &["/backup"], "/restored", options);
    assert!(is_complete(&done), "{done:?}");
    let findings = done.unwrap().findings;
    let named = findings.iter().filter(|f| f.text.contains("does not list"));
    assert!(stale > 0 && named.count() == stale, "{findings:?}");
    let restored = open(&disk, &["/restored"]);
    assert_eq!(["table-0", "t-0"].map(|log| records(&restored, log)), new);

    add_absent(&first, &later);
    assert!(alarms(&first)[0].contains("has records beyond offset"));
    assert!(!restores(&first));
}
