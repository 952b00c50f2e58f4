//! `klog copy` of stores that have lost or deleted topics, and of backups that were uploaded or downloaded in part.

use std::fs;
use std::path::Path;

use klog::store::{Setting, StoreOptions, TopicOptions};
use klog::{BackupOptions, ErrorKind, Patience, Store, TopicKind};

use crate::store::Site;
use crate::support::tree;

const ENDLESS: &Patience<'_> = &Patience::ENDLESS;

pub(crate) fn send(site: &Site, topic: &str, kind: TopicKind, keys: std::ops::Range<u32>) {
    let store = site.open();
    let topic = store.topic(topic, kind).unwrap();
    for key in keys {
        topic.send(key.to_string(), "v").unwrap();
    }
    store.close().unwrap();
}

/// A closed store with three jobs, and its backup `b`.
pub(crate) fn backed_up() -> Site {
    let (site, store) = Site::new();
    store.close().unwrap();
    send(&site, "jobs", TopicKind::Queue, 0..3);
    site.run("copy d b", "");
    site
}

/// Adds and replaces files, and deletes none.
pub(crate) fn transfer(site: &Site, from: &str, to: &str, file: fn(&Path, &Path)) {
    fs::create_dir_all(site.path(to)).unwrap();
    for (path, content) in tree::content(&site.path(from)) {
        match content {
            None => fs::create_dir_all(site.path(to).join(path)).unwrap(),
            Some(_) => file(&site.path(from).join(&path), &site.path(to).join(&path)),
        }
    }
}

fn upload(site: &Site, from: &str, to: &str) {
    transfer(site, from, to, |from, to| _ = fs::copy(from, to).unwrap());
}

pub(crate) fn count(site: &Site, dir: &str, topic: &str) -> usize {
    let offsets = site.run(&format!("cat {dir} {topic} --template=%o"), "");
    offsets.lines().count()
}

/// Opens the store, and returns the warnings of `work` and of the opening.
fn warnings(site: &Site, work: impl FnOnce(&Store)) -> String {
    static WARNINGS: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::new(Vec::new());
    let mut options = StoreOptions::default();
    options.on_warning = Some(|text| WARNINGS.lock().push(text.to_owned()));
    let store = Store::open_with(site.path("d"), &options, ENDLESS).unwrap();
    work(&store);
    store.close().unwrap();
    let own = site.path("").to_string_lossy().into_owned();
    let mut all = WARNINGS.lock();
    all.extract_if(.., |text| text.contains(&own)).collect()
}

#[test]
fn a_backup_that_lacks_a_topic_restores_as_incomplete() {
    for has_inventory in [true, false] {
        let site = backed_up();
        fs::remove_dir_all(site.path("b/jobs-0")).unwrap();
        if !has_inventory {
            fs::remove_file(site.path("b/klog.inventory")).unwrap();
        }
        site.refuse("verify b", "damages=1");
        site.refuse("copy b r", "jobs-0 is missing");
        site.refuse("verify r", "incomplete copy: jobs-0");
        for line in ["copy d b", "copy b r", "verify r"] {
            site.run(line, "");
        }
        assert_eq!(count(&site, "r", "jobs"), 3);
    }
}

#[test]
fn a_damaged_backup_does_not_replace_an_intact_log() {
    let site = backed_up();
    site.run("copy b c", "");
    fs::remove_file(site.path("b/jobs-0/klog.properties")).unwrap();
    site.refuse("copy b c --force", "because the source is damaged");
    assert!(site.path("c/jobs-0/klog.properties").exists());
    site.run("verify c", "");
}

#[test]
fn a_store_reports_a_lost_topic_until_a_repair_or_a_restore() {
    for remedy in ["repair d --apply", "copy b d jobs --force"] {
        let site = backed_up();
        fs::remove_dir_all(site.path("d/jobs-0")).unwrap();
        for _ in 0..2 {
            site.refuse(
                "status d",
                "attention: the store has lost the directory of jobs-0",
            );
            site.refuse("verify d", "`klog repair`, which accepts the loss");
            site.refuse("copy d b --prune", "jobs-0");
            site.run("verify b", "");
            assert_eq!(count(&site, "b", "jobs"), 3);
            let declare = |store: &Store| {
                let sent = store
                    .topic("jobs", TopicKind::Queue)
                    .and_then(|jobs| jobs.send("k", "v"));
                assert_eq!(sent.unwrap_err().kind(), klog::ErrorKind::CorruptState);
            };
            assert!(warnings(&site, declare).contains("lost the directory of jobs-0"));
        }
        site.run(remedy, "");
        site.run("verify d", "");
        assert_eq!(warnings(&site, |_| {}), "");
    }
}

#[test]
fn a_repair_accepts_a_lost_topic_before_the_next_start() {
    let site = backed_up();
    fs::remove_dir_all(site.path("d/jobs-0")).unwrap();
    site.run("repair d --apply", "");
    assert_eq!(warnings(&site, |_| {}), "");
    // The topic is empty, and keeps its log end offset. The backup keeps its records.
    site.run("ls d", "jobs-0");
    site.refuse("copy d b --prune", "--force");
    assert_eq!(count(&site, "b", "jobs"), 3);
    let store = site.open();
    let jobs = store.topic("jobs", TopicKind::Queue).unwrap();
    assert_eq!(jobs.send("k", "v").unwrap().offset.0, 3);
}

#[test]
fn a_url_is_not_a_destination() {
    let site = backed_up();
    for url in ["objects://bucket/x", "objects:/bucket/x", "b2,objects://x"] {
        site.refuse(&format!("copy d {url}"), "looks like a URL");
    }
    assert!(!site.path("objects:").exists() && !site.path("b2").exists());
    let options = BackupOptions::default();
    let refused = site.open().backup("objects://bucket/x", options, ENDLESS);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidArgument);
    site.run("copy d ./objects:/x", "");
}

#[test]
fn a_shortened_segment_is_not_taken_for_compaction() {
    let site = backed_up();
    let fill = |keys: std::ops::Range<u32>| {
        let (store, mut options) = (site.open(), TopicOptions::default());
        options.max_bytes = Setting::Limit(4 << 20);
        let table = store.declare("rows", Some(TopicKind::Table), &options, ENDLESS);
        let table = table.unwrap();
        for key in keys {
            table.send(key.to_string(), [7; 10_000]).unwrap();
        }
        store.close().unwrap();
    };
    fill(0..1);
    upload(&site, "d", "archive");
    fill(1..61);
    site.run("copy d b", "");
    upload(&site, "archive", "d");
    site.refuse("copy d b", "offset 1 are missing from the end of a segment");
    assert_eq!(count(&site, "b", "rows"), 61);
    site.run("copy d b --force", "");
}

#[test]
fn a_deleted_topic_stays_with_a_warning_until_it_is_pruned() {
    let site = backed_up();
    upload(&site, "b", "bucket");
    let said = warnings(&site, |store| {
        store.delete_topic("jobs", ENDLESS).unwrap();
        let options = BackupOptions::default();
        store.backup(site.path("b"), options, ENDLESS).unwrap();
    });
    assert!(said.contains("jobs-0: the source does not have"), "{said}");
    assert_eq!(count(&site, "b", "jobs"), 3);
    site.run("copy d b --prune", "removed jobs-0");
    upload(&site, "b", "bucket");
    site.run("verify bucket", "jobs-0 is not part of the backup");
    site.run("copy bucket r", "jobs-0 is not part of the backup");
    assert!(!site.path("r/jobs-0").exists());
}

#[test]
fn a_topic_that_was_deleted_and_created_again_sets_its_old_logs_aside() {
    for is_atomic in [false, true] {
        let site = backed_up();
        send(&site, "users", TopicKind::Table, 0..9);
        if is_atomic {
            fs::write(site.path("d/klog.journal.used"), "").unwrap();
        }
        site.run("copy d b", "");
        site.open().delete_topic("users", ENDLESS).unwrap();
        send(&site, "users", TopicKind::Table, 0..1);
        send(&site, "jobs", TopicKind::Queue, 3..4);
        let strays = || {
            let names = fs::read_dir(site.path("b")).unwrap();
            let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            names.filter(|name| name.ends_with("-stray")).count()
        };
        for _ in 0..2 {
            site.run("copy d b", "the old log is kept as users-1.");
            assert_eq!(
                (count(&site, "b", "users"), count(&site, "b", "jobs")),
                (1, 4)
            );
            assert_eq!(strays(), 2);
            site.run("verify b", "");
        }
        site.run("copy d b --prune", "");
        assert_eq!(strays(), 0);

        // Without its entry in the list, a topic is not known to be deleted.
        upload(&site, "d", "earlier");
        site.open().delete_topic("users", ENDLESS).unwrap();
        send(&site, "users", TopicKind::Table, 0..5);
        fs::copy(site.path("earlier/klog.store"), site.path("d/klog.store")).unwrap();
        site.refuse("copy d b", "it is another log");
        assert_eq!((count(&site, "b", "users"), strays()), (1, 0));
    }
}
