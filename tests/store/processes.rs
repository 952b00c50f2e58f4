//! Several processes on the real file system: changes of the owner, locks, permissions and paths.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, StoreOptions, SubscribeOptions};
use klog::{ErrorKind, Manager, Store};

use crate::setup::*;
use crate::support::child::{Worker, own_program, say, wait_for_the_end, work_dir};
use crate::support::random::Random;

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
        let mut seen = Vec::new();
        std::thread::scope(|threads| {
            threads.spawn(|| {
                for n in 0..300 {
                    assert_eq!(history.send("k", n.to_string()).unwrap().offset.0, n);
                }
            });
            seen.push(follower.receive(&soon()).unwrap());
            if is_killed {
                owner.kill();
            } else {
                owner.end();
            }
        });
        seen.extend(drain(&follower));
        assert!(
            seen.iter()
                .map(|record| text(record).parse::<i32>().unwrap())
                .eq(0..300)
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
    let jobs = worker(&topic, &retries(1, 0));
    let process = owner_id(&store);
    send(&topic, "a");
    signal(process, "STOP");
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
    signal(process, "CONT");
    // The abandoned requests must not keep the record, or store theirs.
    assert_eq!(jobs.receive(NOW).unwrap().attempt, 1);
    assert_eq!(texts(&read(&topic)), "a");
    drop((jobs, topic, store));
    owner.end();
}

#[test]
fn a_call_that_was_given_up_does_not_take_effect_after_later_ones() {
    let dir = tempfile::tempdir().unwrap();
    let owner = owner_of(dir.path());
    let [writer, joiner, other] = [0; 3].map(|_| Store::open(&dir).unwrap());
    let slow = [
        ("compression.type", "gzip"),
        ("compression.gzip.level", "9"),
    ];
    let table = declare(&writer, "t", Table, |options| {
        options.config = slow.map(|(key, value)| (key.into(), value.into())).into();
    })
    .unwrap();
    let mut random = Random::new(1);
    let old: Vec<_> = (0..50_000).map(|_| *random.pick(b"ab")).collect();
    let process = owner_id(&writer);
    signal(process, "STOP");
    eventually(|| other.status(&brief()).is_err());
    std::thread::scope(|threads| {
        let join = threads.spawn(|| {
            joiner
                .named("t")
                .subscribe_with(Some("g"), &SubscribeOptions::default(), &brief())
        });
        fails(
            table.send_all(vec![Message::new("k", old)], &brief()),
            ErrorKind::OutcomeUnknown,
            "",
        );
        fails(join.join().unwrap(), ErrorKind::TimedOut, "");
        for store in [&writer, &other] {
            threads.spawn(|| store.named("t").send("k", "new").unwrap());
        }
        signal(process, "CONT");
    });
    let member = other.named("t").subscribe("g").unwrap();
    assert_eq!(text(&member.receive(&soon()).unwrap()), "new");
    drop((member, table, writer, joiner, other));
    owner.end();
    assert_eq!(
        texts(&read(&Store::open(&dir).unwrap().named("t"))),
        "new new"
    );
}

#[test]
fn the_files_of_killed_clients_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let _owner = Store::open(&dir).unwrap();
    let session_files = || {
        let names = fs::read_dir(&dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name());
        names
            .filter(|name| name.to_string_lossy().starts_with("klog.session."))
            .count()
    };
    let clients = [0; 3].map(|_| owner_of(dir.path()));
    assert_eq!(session_files(), 4);
    drop(clients.map(Worker::kill));
    eventually(|| session_files() == 1);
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
            .args([&own_program(), &program])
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
