//! It does not matter which process owns a store: closing, salvage, read-only mounts and restores.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use klog::TopicKind::Queue;
use klog::store::{Setting, Start, StoreOptions};
use klog::unstable::io::OpenMode;
use klog::{BackupOptions, ErrorKind, FileSystem, Offset, RealFs, Store};

use crate::setup::*;
use crate::support::child::{Worker, work_dir};

fn salvaging() -> StoreOptions {
    with(|options: &mut StoreOptions| options.salvage = true)
}

#[test]
fn closing_a_client_syncs_its_deferred_sends_and_acknowledgements() {
    let sim = Sim::new();
    let _owner = sim.start();
    let client = sim.start_with(with(|options: &mut StoreOptions| options.defer_sync = true));
    send(&client.store().topic("q", Queue).unwrap(), "a b c");
    client.store().close().unwrap();
    let consumer = sim.start();
    let member = consumer.store().named("q").subscribe("g").unwrap();
    consumer
        .store()
        .ack(member.receive(NOW).unwrap().token, NOW)
        .unwrap();
    consumer.store().close().unwrap();
    for seed in 0..20 {
        let process = sim.with_disk(sim.fs.after_power_cut(seed)).start();
        assert_eq!(
            texts(&drain(&process.store().named("q").subscribe("g").unwrap())),
            "b c"
        );
    }
}

#[test]
fn a_client_has_its_owner_salvage() {
    let dir = tempfile::tempdir().unwrap();
    send(
        &Store::open(&dir).unwrap().topic("q", Queue).unwrap(),
        "a b c",
    );
    let segment = dir.path().join("q-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[135] ^= 1;
    fs::write(segment, bytes).unwrap();
    fs::remove_file(dir.path().join(".kafka_cleanshutdown")).unwrap();
    let owner = owner_of(dir.path());
    let other = Store::open(&dir).unwrap();
    let first_owner = owner_id(&other);
    fails(
        other.topic("q", Queue),
        ErrorKind::CorruptMessage,
        "salvage",
    );
    let client = Store::open_with(&dir, &salvaging(), &soon()).unwrap();
    assert_eq!(texts(&read(&other.named("q"))), "a c");
    assert_eq!(owner_id(&client), first_owner);
    owner.end();
}

#[test]
fn a_client_has_its_owner_salvage_what_a_read_has_found() {
    let dir = tempfile::tempdir().unwrap();
    let owner = Store::open(&dir).unwrap();
    let queue = owner.topic("q", Queue).unwrap();
    send(&queue, "a b c");
    let path = dir.path().join("q-0/00000000000000000000.log");
    let segment = RealFs.open(&path, OpenMode::ReadWrite).unwrap();
    segment.write_at(b"!", 135).unwrap();
    let from_b = reader(&queue, |options| options.start = Start::Offset(Offset(1)));
    fails(from_b.receive(NOW), ErrorKind::CorruptMessage, "");
    let client = Store::open_with(&dir, &salvaging(), &soon()).unwrap();
    assert_eq!(texts(&read(&client.named("q"))), "a c");
}

#[test]
fn salvage_finds_the_corruption_that_a_takeover_has_skipped() {
    for is_restarted in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let first = Store::open(&dir).unwrap();
        let history = first.topic("h", klog::TopicKind::History).unwrap();
        for _ in 0..60 {
            history.send("k", vec![1; 100_000]).unwrap();
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        first.close().unwrap();
        fs::remove_file(dir.path().join(".kafka_cleanshutdown")).unwrap();
        let path = dir.path().join("h-0/00000000000000000000.log");
        let segment = RealFs.open(&path, OpenMode::ReadWrite).unwrap();
        segment.write_at(b"!", 150_000).unwrap();
        let owner = Store::open(&dir).unwrap();
        let from_start = reader(&owner.named("h"), |_| ());
        from_start.receive(NOW).unwrap();
        fails(from_start.receive(NOW), ErrorKind::CorruptMessage, "");
        if is_restarted {
            owner.close().unwrap();
        }
        let salvager = Store::open_with(&dir, &salvaging(), &soon()).unwrap();
        assert_eq!(read(&salvager.named("h")).len(), 59);
    }
}

#[test]
fn a_read_only_mount_cannot_write_through_the_socket() {
    let Some(root) = work_dir() else {
        let root = tempfile::tempdir().unwrap();
        return match Worker::start_with_mounts(
            "roles::a_read_only_mount_cannot_write_through_the_socket",
            root.path(),
        ) {
            Ok(child) => child.end(),
            Err(why) => drop(writeln!(io::stderr(), "SKIPPED read-only mount: {why}")),
        };
    };
    let owner = Store::open(root.join("data")).unwrap();
    send(&owner.topic("q", Queue).unwrap(), "a");
    let line = "mkdir view && mount --bind data view && mount -o remount,bind,ro view";
    assert!(
        Command::new("sh")
            .args(["-c", line])
            .current_dir(&root)
            .status()
            .unwrap()
            .success()
    );
    let view = root.join("view");
    fails(
        Store::open(&view),
        ErrorKind::KafkaStorage,
        "must open it read-only",
    );
    let options = with(|options: &mut StoreOptions| options.read_only = true);
    let reader = Store::open_with(&view, &options, NOW).unwrap();
    assert_eq!(texts(&read(&reader.named("q"))), "a");
}

fn files_below(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for path in fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if path.is_dir() {
            files.extend(files_below(&path));
        } else if path.is_file() {
            files.push((path.clone(), fs::read(path).unwrap()));
        }
    }
    files.sort();
    files
}

#[test]
fn handles_whose_directory_was_replaced_touch_nothing_in_the_new_one() {
    for restore in [
        "mv data old && mv backup data",
        "rm -r data/* && cp -R backup/. data",
        // As rsync does it without --delete. It too begins with the top directory, and only `klog.store` reveals the restore.
        "mv backup/klog.store data && cd backup && find . -type f ! -name .lock -exec mv {} ../data/{} ';'",
    ] {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("data");
        let owner = Store::open(&dir).unwrap();
        let client = Store::open(&dir).unwrap();
        let queue = declare(&owner, "q", Queue, |options| {
            options.max_bytes = Setting::Limit(100_000);
        })
        .unwrap();
        for _ in 0..60 {
            queue.send("k", [0; 1000]).unwrap();
        }
        owner
            .backup(
                root.path().join("backup"),
                BackupOptions::default(),
                &soon(),
            )
            .unwrap();
        // Retention would now delete all of them.
        let member = queue.subscribe("g").unwrap();
        owner.ack(drain(&member)[59].token, NOW).unwrap();
        assert!(
            Command::new("sh")
                .args(["-c", restore])
                .current_dir(&root)
                .status()
                .unwrap()
                .success()
        );
        let restored = || {
            let mut files = files_below(&dir);
            let is_lock = |path: &Path| {
                let name = path.file_name().unwrap().to_str().unwrap();
                name.ends_with("lock") || name.starts_with("klog.session.")
            };
            files.retain(|(path, _)| !is_lock(path));
            files
        };
        let before = restored();
        for store in [&client, &owner] {
            eventually(|| store.status(NOW).is_err());
            assert!(store.named("q").send("k", "late").is_err());
            fails(
                store.verify(&soon()),
                ErrorKind::DirOffline,
                "removed or replaced",
            );
            fails(
                store.topic("new", Queue),
                ErrorKind::DirOffline,
                "removed or replaced",
            );
        }
        drop((member, queue, owner, client));
        assert!(restored() == before, "{restore}");
        assert_eq!(read(&Store::open(&dir).unwrap().named("q")).len(), 60);
    }
}
