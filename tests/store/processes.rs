//! Several processes on the real file system: changes of the owner, locks, permissions and paths.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use klog::TopicKind::{History, Queue};
use klog::store::{Message, StoreOptions};
use klog::{ErrorKind, Manager, Patience, Store};

use crate::setup::*;
use crate::support::child::{Worker, say, wait_for_the_end, work_dir};

const SENDER: &str = "processes::a_hundred_short_programs_all_succeed";

#[test]
fn a_hundred_short_programs_all_succeed() {
    if let Some(dir) = work_dir() {
        say("ready");
        wait_for_the_end();
        let store = Store::open(dir).unwrap();
        store
            .topic("h", History)
            .unwrap()
            .send("k", std::process::id().to_string())
            .unwrap();
        return store.close().unwrap();
    }
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("new");
    let mut all: Vec<_> = (0..100).map(|_| Worker::start(SENDER, &dir, &[])).collect();
    assert!(all.iter_mut().all(|program| program.next_line() == "ready"));
    std::thread::scope(|threads| {
        for program in all {
            threads.spawn(|| program.end());
        }
    });
    let records = read(&Store::open(dir).unwrap().named("h"));
    assert_eq!(
        (
            records.len(),
            records.iter().map(text).collect::<BTreeSet<_>>().len()
        ),
        (100, 100)
    );
}

#[test]
fn calls_and_held_records_outlast_the_owner() {
    for is_killed in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let owner = owner_of(dir.path());
        let [one, other] = [0; 2].map(|_| Store::open(&dir).unwrap());
        let (queue, history) = (
            one.topic("q", Queue).unwrap(),
            other.topic("h", History).unwrap(),
        );
        send(&queue, "a");
        let [holders, rivals] = [&one, &other].map(|store| {
            [
                store.named("q").subscribe("g").unwrap(),
                worker(&store.named("q"), &retries(5, 0)),
            ]
        });
        let (held, follower) = (
            holders
                .each_ref()
                .map(|holder| holder.receive(NOW).unwrap()),
            reader(&one.named("h"), |_| ()),
        );
        let (mut seen, mut failed) = (Vec::new(), Vec::new());
        std::thread::scope(|threads| {
            threads.spawn(|| {
                failed.extend((0..300).filter_map(|n: i32| {
                    Some((n, history.send("k", n.to_string()).err()?.kind()))
                }));
            });
            seen.push(follower.receive(&soon()).unwrap());
            if is_killed {
                owner.kill();
            } else {
                owner.end();
            }
        });
        assert!(
            failed.is_empty()
                || is_killed && matches!(failed[..], [(_, ErrorKind::OutcomeUnknown)]),
            "{failed:?}"
        );
        let is_known = |n: &i32| failed.iter().all(|(unknown, _)| unknown != n);
        seen.extend(drain(&follower));
        assert!(
            seen.len() <= 300
                && seen
                    .iter()
                    .map(|record| text(record).parse().unwrap())
                    .filter(is_known)
                    .eq((0..300).filter(is_known))
        );
        assert!(rivals.iter().all(|rival| drain(rival).is_empty()));
        one.update(NOW, |tx| {
            held.iter().try_for_each(|record| tx.ack(record.token))
        })
        .unwrap();
    }
}

#[test]
fn the_death_of_a_client_wakes_those_that_wait_for_its_records() {
    let subscribe = |store: &Store| {
        [
            store.named("q").subscribe("g").unwrap(),
            worker(&store.named("q"), &retries(5, 0)),
        ]
    };
    if let Some(dir) = work_dir() {
        let all = subscribe(&Store::open(dir).unwrap());
        say(&texts(&all.iter().flat_map(drain).collect::<Vec<_>>()));
        return wait_for_the_end();
    }
    both(|store, dir| {
        send(&store.topic("q", Queue).unwrap(), "a");
        let mut client = Worker::start(
            "processes::the_death_of_a_client_wakes_those_that_wait_for_its_records",
            dir,
            &[],
        );
        assert_eq!(client.next_line(), "a a");
        std::thread::scope(|threads| {
            for (attempt, waiting) in (1..).zip(subscribe(store)) {
                threads
                    .spawn(move || assert_eq!(waiting.receive(&soon()).unwrap().attempt, attempt));
            }
            client.kill();
        });
    });
}

#[test]
fn an_idle_client_takes_over() {
    let dir = tempfile::tempdir().unwrap();
    let (owner, _client) = (owner_of(dir.path()), Store::open(&dir).unwrap());
    owner.kill();
    eventually(|| std::os::unix::net::UnixStream::connect(dir.path().join("klog.socket")).is_ok());
}

#[test]
fn calls_to_a_hanging_owner_time_out_and_name_it() {
    let dir = tempfile::tempdir().unwrap();
    let (owner, store) = (owner_of(dir.path()), Store::open(&dir).unwrap());
    let (topic, id) = (
        store.topic("q", Queue).unwrap(),
        owner_id(&store).to_string(),
    );
    let (jobs, brief) = (worker(&topic, &retries(1, 0)), || {
        Patience::of(Duration::from_millis(1))
    });
    let signal = |name| {
        assert!(
            Command::new("sh")
                .args(["-c", &format!("kill -{name} {id}")])
                .status()
                .unwrap()
                .success()
        );
    };
    send(&topic, "a");
    signal("STOP");
    eventually(|| store.status(&brief()).is_err());
    std::thread::scope(|threads| {
        threads.spawn(|| {
            fails(
                topic.send_all(vec![Message::new("a", "a2")], &brief()),
                ErrorKind::OutcomeUnknown,
                &id,
            );
        });
        threads.spawn(|| fails(jobs.receive(&brief()), ErrorKind::TimedOut, &id));
        fails(
            Store::open_with(&dir, &StoreOptions::default(), &brief()),
            ErrorKind::TimedOut,
            "does not answer",
        );
    });
    signal("CONT");
    // The abandoned request has taken the record, which must not stay with it.
    eventually(|| group_status(&store).running == 1);
    assert_eq!(jobs.receive(NOW).unwrap().attempt, 1);
    drop((jobs, topic, store));
    owner.end();
}

#[test]
fn a_manager_and_an_exclusive_store_share_nothing() {
    let (dir, exclusive) = (
        tempfile::tempdir().unwrap(),
        with(|options: &mut StoreOptions| options.exclusive = true),
    );
    let check = || {
        fails(
            Store::open_with(&dir, &limited(1 << 20), &soon()),
            ErrorKind::DirLocked,
            "",
        );
        assert!(!dir.path().join("klog.socket").exists());
    };
    Manager::open_dir(dir.path())
        .inspect(|_| check())
        .unwrap()
        .close()
        .unwrap();
    Store::open_with(&dir, &exclusive, NOW)
        .inspect(|_| check())
        .unwrap();
    let store = Store::open(&dir).unwrap();
    fails(
        Store::open_with(&dir, &exclusive, NOW),
        ErrorKind::DirLocked,
        "exclusively",
    );
    fails(Manager::open_dir(dir.path()), ErrorKind::DirLocked, "");
    assert_eq!(store.status(NOW).unwrap().max_bytes, None);
}

#[test]
fn a_long_path_and_a_copied_directory_work() {
    let parent = tempfile::tempdir().unwrap();
    let (dir, copy) = (
        parent.path().join("long".repeat(60)),
        parent.path().join("copy"),
    );
    let (owner, client) = (Store::open(&dir).unwrap(), Store::open(&dir).unwrap());
    send(&client.topic("q", Queue).unwrap(), "a");
    let jobs = worker(&client.named("q"), &retries(5, 0));
    jobs.receive(NOW).unwrap();
    // Some versions of cp fail for the socket, and copy the rest.
    Command::new("cp")
        .arg("-R")
        .args([&dir, &copy])
        .status()
        .unwrap();
    let copied = Store::open(copy).unwrap().named("q");
    send(&copied, "b");
    assert_eq!(
        text(&worker(&copied, &retries(5, 0)).receive(NOW).unwrap()),
        "a"
    );
    assert_eq!(texts(&read(&owner.named("q"))), "a");
}

#[test]
fn only_users_who_may_write_the_files_can_connect() {
    let parent = tempfile::tempdir().unwrap();
    let (dir, program) = (parent.path().join("data"), parent.path().join("sender"));
    let set_mode =
        |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    fs::create_dir(&dir).unwrap();
    set_mode(&dir, 0o755);
    let socket_mode = || {
        fs::metadata(dir.join("klog.socket"))
            .unwrap()
            .permissions()
            .mode()
            & 0o022
    };
    assert_eq!(Store::open(&dir).map(|_open| socket_mode()).unwrap(), 0);
    if chown(&dir, Some(0), Some(4321)).is_err() {
        return println!("skipped: only root can act as other users");
    }
    set_mode(parent.path(), 0o755);
    set_mode(&dir, 0o2775);
    assert!(
        Command::new("cp")
            .args([&std::env::current_exe().unwrap(), &program])
            .status()
            .unwrap()
            .success()
    );
    let store = Store::open(&dir).unwrap();
    let send_as = |group| {
        Command::new(&program)
            .args(["--exact", "--nocapture", SENDER])
            .env("KLOG_TEST_CHILD_DIR", &dir)
            .uid(4000)
            .gid(group)
            .stdin(Stdio::null())
            .output()
            .unwrap()
    };
    assert!(send_as(4321).status.success());
    assert!(String::from_utf8_lossy(&send_as(4000).stderr).contains("must open it read-only"));
    assert_eq!((socket_mode(), read(&store.named("h")).len()), (0o020, 1));
}
