//! The command on a store, both while an application has it open and while none has.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use klog::store::{Setting, StoreOptions, TopicOptions};
use klog::{ErrorKind, Patience, Store, TopicKind};
use tempfile::TempDir;

use crate::support::command::binary;
use crate::support::jobs::{half_done, next, worker};
use crate::support::tree;

const ENDLESS: &Patience<'_> = &Patience::ENDLESS;

/// A working directory with the store `d`.
pub(crate) struct Site(TempDir);

impl Site {
    /// The store has a limit of 8 MiB. Its table `users` and its ring `samples` each have two partitions within 64 KiB.
    pub(crate) fn new() -> (Self, Store) {
        let (site, mut options) = (Self(tree::scratch()), StoreOptions::default());
        options.max_bytes = Setting::Limit(8 << 20);
        let store = Store::open_with(site.path("d"), &options, ENDLESS).unwrap();
        let mut options = TopicOptions::default();
        (options.partitions, options.max_bytes) = (Some(2), Setting::Limit(64 << 10));
        for (name, kind) in [("users", TopicKind::Table), ("samples", TopicKind::Ring)] {
            store.declare(name, Some(kind), &options, ENDLESS).unwrap();
        }
        (site, store)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn open(&self) -> Store {
        Store::open(self.path("d")).unwrap()
    }

    pub(crate) fn spawn(&self, line: &str, input: &str) -> Child {
        let mut command = Command::new(binary());
        command
            .args(line.split(' '))
            .current_dir(&self.0)
            .stdin(Stdio::piped());
        let child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // A command that fails reads no further.
        let _ = child.stdin.as_ref().unwrap().write_all(input.as_bytes());
        child
    }

    /// Checks the exit status, and that standard output or error contains `part`. Returns standard output.
    #[track_caller]
    pub(crate) fn feed(&self, line: &str, input: &str, code: i32, part: &str) -> String {
        let output = self.spawn(line, input).wait_with_output().unwrap();
        let [out, errors] =
            [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert!(
            output.status.code() == Some(code) && (out.contains(part) || errors.contains(part)),
            "{line}: {}, expected {part:?}:\n{out}{errors}",
            output.status
        );
        out.into_owned()
    }

    #[track_caller]
    pub(crate) fn run(&self, line: &str, part: &str) -> String {
        self.feed(line, "", 0, part)
    }

    #[track_caller]
    pub(crate) fn refuse(&self, line: &str, part: &str) {
        self.feed(line, "", 1, part);
    }

    /// Checks that a change prints its plan.
    #[track_caller]
    pub(crate) fn apply(&self, line: &str, part: &str) {
        assert_eq!(
            self.run(line, part),
            self.run(&format!("{line} --apply"), part)
        );
    }
}

pub(crate) fn open_and_stopped(test: impl Fn(&Site)) {
    for is_open in [true, false] {
        let (site, store) = Site::new();
        drop(half_done(&store, "jobs"));
        let _application = is_open.then_some(store);
        test(&site);
        site.run("verify d", "");
    }
}

#[test]
fn append_keeps_to_the_kind_and_the_partitions() {
    open_and_stopped(|site| {
        let append = |to, input, code, part| {
            site.feed(
                &format!("append d {to} --template=%k:%v"),
                input,
                code,
                part,
            )
        };
        append(
            "jobs-0 --codec=lz4",
            "a:1\nb:2\n",
            0,
            "appended records=2 batches=1 first=7 last=8\n",
        );
        append("users", "ada:1\n", 0, "records=1");
        append(
            "users-0",
            "a:1\nb:1\nc:1\nd:1\ne:1\n",
            1,
            "keeps this key in partition 1",
        );
        append("users", "\\N:1\n", 1, "line 1 ");
        append("users-2 --create", "", 1, "with 2 partitions");
        append("users --create --partitions=3", "", 1, "with 2 partitions");
        append("other-0", "", 1, "--create");
        append("other-0 --create", "a:1\n", 0, "first=0");
        append("__consumer_offsets-0", "a:1\n", 1, "internal");
        assert!(!site.path("d/users-2").exists());
        let found = site.open().named("users").get("ada", ENDLESS).unwrap();
        assert_eq!(found.unwrap().value.as_deref(), Some(&b"1"[..]));
    });
}

#[test]
fn append_keeps_to_the_limits() {
    let lines = |count, value: &str| {
        (0..count)
            .map(|n| format!("{n}:{value}\n"))
            .collect::<Vec<_>>()
            .concat()
    };
    open_and_stopped(|site| {
        let large = lines(300, &"x".repeat(4000));
        site.feed("append d samples --template=%k:%v", &large, 0, "");
        site.feed(
            "append d users --template=%k:%v --batch-bytes=1",
            &large,
            1,
            "limit of 65536",
        );
        site.refuse("append d users-0 --keep-offsets", "--keep-offsets");
        let status = site.open().status(ENDLESS).unwrap();
        assert!(
            status.topics.iter().all(|topic| topic.bytes <= 64 << 10),
            "{status}"
        );
        site.feed("append d users --template=%k:%v", &lines(900, "\\N"), 0, "");
        site.run(
            "config d --max-bytes 1200K",
            "store.max.bytes=1228800 STORE\n",
        );
        site.feed(
            "append d jobs --template=%k:%v",
            &large,
            1,
            "group mail has not acknowledged",
        );
        site.run("config d --max-bytes none", "=-1 ");
        site.feed("append d jobs --template=%k:%v", &large, 0, "records=300");
    });
}

#[test]
fn config_changes_what_the_kind_allows() {
    open_and_stopped(|site| {
        let age = || site.open().status(ENDLESS).unwrap().topics[0].max_age_ms;
        site.run(
            "config d jobs --set retention.ms=1h",
            "\nretention.ms=3600000 ",
        );
        assert_eq!(age(), Some(3_600_000));
        site.run("config d jobs --delete retention.ms", "\nretention.ms=-1 ");
        assert_eq!(age(), None);
        site.refuse("config d jobs --set cleanup.policy=compact", "is a queue");
        site.refuse("config d --max-bytes 1000", "at least");
        site.run(
            "config d users",
            "store.kind=table STORE\nstore.partitions=2 STORE\nstore.max.bytes=8388608 STORE\n",
        );
        site.run("config d --json", "\"kind\":\"ring\"");
    });
}

#[test]
fn append_drops_unique_records_whose_keys_have_a_waiting_job() {
    open_and_stopped(|site| {
        site.run("config d q --kind queue", "");
        let append = "append d q --unique --template=%k:%v";
        let counts = "records=2 batches=2 first=0 last=1 dropped=1";
        site.feed(append, "a:1\nb:2\na:3\n", 0, counts);
        site.feed(append, "b:4\n", 0, "first=- last=- dropped=1");
        assert_eq!(site.run("cat d q --template=%v", ""), "1\n2\n");
        site.feed("append d q --unique --template=%v", "5\n", 1, "no key");
        site.feed(
            "append d users --unique --template=%k:%v",
            "a:1\n",
            1,
            "only a queue",
        );
        site.feed(
            "append d q-0 --unique --format raw",
            "",
            2,
            "--unique needs",
        );
    });
}

#[test]
fn config_declares_topics() {
    open_and_stopped(|site| {
        for _ in 0..2 {
            site.run(
                "config d events --kind history --partitions 3 --set retention.ms=1h",
                "store.kind=history STORE\nstore.partitions=3 STORE\n",
            );
        }
        site.refuse("config d events --kind queue", "history");
        site.refuse("config d other --max-bytes 1M", "other");
        site.run("config d events --max-bytes 3M", "\nretention.ms=3600000 ");
        let status = site.open().status(ENDLESS).unwrap();
        let events = status.topics.iter().find(|topic| topic.name == "events");
        assert_eq!(events.unwrap().max_bytes, Some(3 << 20));
    });
    let (site, _store) = Site::new();
    site.run(
        "config new recent --kind ring --max-bytes 1M",
        "store.kind=ring",
    );
    std::fs::create_dir(site.path("empty")).unwrap();
    site.run("config empty q --kind queue", "store.kind=queue");
    site.feed("append plain t-0 --create --template=%v", "a\n", 0, "");
    site.refuse(
        "config plain q --kind queue",
        "needs the directory of one store",
    );
    site.feed(
        "config d q --kind list",
        "",
        2,
        "queue, ring, history, table",
    );
}

#[test]
fn status_prints_the_metrics() {
    open_and_stopped(|site| {
        let text = site.run(
            "status d --metrics",
            "\nklog_store_dead_records{topic=\"jobs\",group=\"mail\"} 1\n",
        );
        assert!(text.ends_with("\n# EOF\n"), "{text}");
        assert!(
            !text.contains("finished_jobs_total{topic=\"jobs\",group=\"mail\"} 0"),
            "{text}"
        );
        let counters: Vec<_> = text
            .lines()
            .filter(|line| line.contains("counter"))
            .collect();
        let of_groups = ["finished_jobs", "failed_attempts", "dead_letters"];
        assert_eq!(
            counters,
            of_groups.map(|name| format!("# TYPE klog_store_{name} counter"))
        );
    });
}

#[test]
fn reading_a_healthy_store_gives_no_warning() {
    open_and_stopped(|site| {
        // The owner writes zeros ahead of many synced sends.
        let lines = "x".repeat(1000) + "\n";
        site.feed(
            "append d jobs --template=%v --batch-bytes=1",
            &lines.repeat(200),
            0,
            "",
        );
        for line in [
            "ls d",
            "cat d jobs",
            "status d",
            "stat d",
            "config d",
            "groups d",
        ] {
            let output = site.spawn(line, "").wait_with_output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{line}");
        }
    });
}

#[test]
fn the_documented_template_keeps_backslashes() {
    let (site, store) = Site::new();
    let manual = include_str!("../../docs/reference/cli.md");
    let (_, rest) = manual
        .split_once("klog append DIR jobs --template '")
        .unwrap();
    let template = rest.split('\'').next().unwrap().replace(' ', ":");
    let value = r#"{"path":"C:\\new","text":"a\nb"}"#;
    let line = format!("append d users --template={template}");
    site.feed(&line, &format!("k:{value}\n"), 0, "records=1");
    let found = store.named("users").get("k", ENDLESS).unwrap().unwrap();
    assert_eq!(found.value.as_deref(), Some(value.as_bytes()));
}

#[test]
fn groups_are_requeued_reset_and_deleted() {
    open_and_stopped(|site| {
        let mail = |rest| format!("groups d --group mail {rest}");
        site.refuse(
            &mail("--topic jobs.dead.mail --delete-offsets"),
            "--requeue",
        );
        site.refuse(&mail("--topic users --requeue"), "users has no such group");
        site.apply(
            &mail("--all-topics --reset-offsets --shift-by 1"),
            "old=2 new=3",
        );
        site.run("groups d --jobs", "mail  jobs  3       0       0       1\n");
        site.apply(
            &mail("--all-topics --reset-offsets --to-current"),
            "has finished 1 of",
        );
        site.run("status d", "4 waiting, 0 running, 0 delayed, 1 dead");
        site.apply(
            &mail("--topic jobs --requeue"),
            "requeue jobs group=mail records=1\n",
        );
        site.run("status d", "5 waiting, 0 running, 0 delayed, 0 dead");
        site.apply(
            "groups d --group audit --topic jobs --reset-offsets --to-earliest",
            "old=- new=0",
        );
        site.apply(
            &mail("--topic jobs --delete-offsets"),
            "stops keeping records",
        );
        site.run("config d jobs", "klog.retention.groups=audit ");
    });
}

#[test]
fn a_reset_warns_about_a_new_group() {
    open_and_stopped(|site| {
        site.apply(
            "groups d --group mial --topic jobs --reset-offsets --to-latest",
            "no group mial, so this creates it, and the queue keeps its unread records until `klog groups --delete-offsets`; the present groups are mail",
        );
    });
}

#[test]
fn cat_does_not_undo_the_work_of_a_group() {
    open_and_stopped(|site| {
        site.refuse("cat d jobs --group mail --count 1", "have finished 1 of");
        site.run("cat d jobs --group mail --count 1 --no-commit", "v2");
        site.run(
            "groups d --group mail --topic jobs --reset-offsets --shift-by 3 --apply",
            "new=5",
        );
        assert_eq!(
            site.run("cat d jobs --group mail --count 1 --template=%v", ""),
            "v5\n"
        );
        assert_eq!(next(&worker(&site.open(), "jobs")).offset.0, 6);
    });
}

#[test]
fn cat_takes_the_jobs_of_a_partition_without_finished_ones() {
    let (site, store) = Site::new();
    site.run("config d jobs --kind queue --partitions 2", "");
    let worker = worker(&store, "jobs");
    site.feed("append d jobs-0 --template=%v", "stuck\ndone\n", 0, "");
    let tokens = [(); 2].map(|()| next(&worker).token);
    store.ack(tokens[1], ENDLESS).unwrap();
    drop(worker);
    site.feed("append d jobs-1 --template=%v", "other\n", 0, "");
    site.refuse("cat d jobs --group mail", "after its offset in jobs-0");
    site.run("cat d jobs-1 --group mail", "other");
    site.run("groups d --jobs", "mail  jobs  1       0       0       0\n");
}

#[test]
fn cat_with_a_new_group_does_not_wait_for_another_command() {
    let (site, store) = Site::new();
    drop(half_done(&store, "jobs"));
    drop(store);
    let _lock = klog::unstable::admin::find(&site.path("d"), |_| ()).unwrap();
    let out = site.run(
        "cat d jobs --group audit --count 1",
        "keeps no records for group audit",
    );
    assert!(out.contains("v0"), "{out}");
}

#[test]
fn a_queue_keeps_records_for_the_group_of_cat() {
    open_and_stopped(|site| {
        site.run(
            "cat d jobs-0 --group audit --count 1",
            "no group audit, so this creates it",
        );
        site.run("config d jobs", "klog.retention.groups=mail,audit ");
        let rest = site.spawn("cat d jobs --group audit --count 1 --template=%v", "");
        let output = rest.wait_with_output().unwrap();
        assert_eq!(
            (&output.stdout[..], &output.stderr[..]),
            (&b"v1\n"[..], &b""[..])
        );
    });
}

#[test]
fn cat_lets_a_queue_without_groups_keep_everything() {
    open_and_stopped(|site| {
        site.run("config d new --kind queue", "");
        site.feed("append d new --template=%v", "a\nb\n", 0, "");
        for group in ["peek", "other"] {
            let line = format!("cat d new --group {group} --template=%v");
            assert_eq!(site.run(&line, ""), "a\nb\n");
        }
        assert!(!site.run("config d new", "").contains("retention.groups"));
    });
}

#[test]
fn cat_leaves_out_requeued_letters() {
    open_and_stopped(|site| {
        for name in ["jobs.dead.mail", "jobs.dead.mail-0"] {
            assert_eq!(site.run(&format!("cat d {name} --template=%v"), ""), "v1\n");
        }
        site.run("groups d --group mail --topic jobs --requeue --apply", "");
        for rest in ["", "-0", " --last 5"] {
            let line = format!("cat d jobs.dead.mail{rest} --template=%v");
            assert_eq!(site.run(&line, "offsets 0..1 were requeued"), "");
        }
        assert_eq!(
            site.run("cat d jobs.dead.mail --from 0 --template=%v", ""),
            "v1\n"
        );
    });
}

#[test]
fn erase_reaches_the_dead_letters() {
    for is_requeued in [false, true] {
        let (site, store) = Site::new();
        drop(half_done(&store, "jobs"));
        if is_requeued {
            store.named("jobs").requeue("mail", ENDLESS).unwrap();
        }
        drop(store);
        assert!(!site.run("erase d jobs --key k0", "").contains("dead"));
        site.apply(
            "erase d jobs --key k1",
            "erase jobs-0 records=1 segments=1\nerase jobs.dead.mail-0 records=1 segments=1\n",
        );
        assert_eq!(site.run("cat d jobs.dead.mail --from 0", ""), "");
        let store = site.open();
        store.named("jobs").requeue("mail", ENDLESS).unwrap();
        let worker = worker(&store, "jobs");
        assert_eq!([(); 3].map(|()| next(&worker).offset.0), [3, 5, 6]);
        assert!(worker.receive(&Patience::NONE).is_err());
        site.run("groups d --jobs", "mail  jobs  0       3       1       0\n");
    }
}

#[test]
fn records_and_topics_are_deleted() {
    open_and_stopped(|site| {
        site.apply(
            "delete-records d jobs --before 5",
            "old_start=0 start=5 end=7 segments=0",
        );
        assert_eq!(next(&worker(&site.open(), "jobs")).offset.0, 5);
        site.apply(
            "delete-records d jobs --before end",
            "start=7 end=7 segments=1",
        );
        assert!(!site.path("d/jobs-0/00000000000000000000.log").exists());
        site.apply(
            "delete-topic d jobs",
            "delete-topic jobs.dead.mail-0 start=0 end=1",
        );
        let left = tree::partitions(&site.path("d"));
        assert!(
            left.iter().all(|name| !name.starts_with("jobs")),
            "{left:?}"
        );
    });
}

#[test]
fn a_change_to_a_stopped_store_applies_no_retention() {
    let (site, store) = Site::new();
    drop(half_done(&store, "jobs"));
    drop(store);
    site.run("config d jobs --set retention.ms=1", "");
    site.run("config d --max-bytes 9M", "");
    site.feed("append d users --template=%k:%v", "ada:1\n", 0, "records=1");
    site.run("cat d jobs", "v0");
}

#[test]
fn a_running_worker_follows_the_changes() {
    let (site, store) = Site::new();
    let worker = half_done(&store, "jobs");
    site.run("status d", "2 waiting, 1 running, 1 delayed, 1 dead");
    site.run("status d", "of klog.dir.max.bytes=8388608");
    site.run("status d --json", "\"kind\":\"queue\"");
    site.run("groups d --jobs", "mail  jobs  2       1       1       1\n");
    site.run("groups d --jobs --json", "\"running\":1");
    site.apply(
        "groups d --group mail --topic jobs --reset-offsets --to-latest",
        "old=2 new=7",
    );
    for (line, value) in [
        ("append d jobs --template=%v", "new"),
        ("groups d --all-groups --all-topics --requeue --apply", "v1"),
    ] {
        std::thread::scope(|scope| {
            scope.spawn(|| site.feed(line, "new\n", 0, "records=1"));
            assert_eq!(next(&worker).value.as_deref(), Some(value.as_bytes()));
        });
    }
    for line in [
        "recover d",
        "retain d",
        "clean d",
        "repair d --apply",
        "erase d jobs --key k1 --apply",
        "append d jobs-0 --keep-offsets",
    ] {
        site.refuse(line, "needs it stopped");
    }
}

#[test]
fn an_application_waits_for_a_command() {
    for (line, input) in [
        (
            "users --template=%k:%v --config retention.bytes=-1",
            "ada:1\n",
        ),
        (
            "users-1 --template=%o:%k:%v --keep-offsets --config retention.bytes=-1",
            "5:ada:1\n",
        ),
    ] {
        let (site, _) = Site::new();
        let mut command = site.spawn(&format!("append d {line}"), input);
        while !site.run("cat d users", "").contains("ada") {
            assert!(command.try_wait().unwrap().is_none());
        }
        let short = Patience::of(Duration::from_millis(1));
        let refusal =
            Store::open_with(site.path("d"), &StoreOptions::default(), &short).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::TimedOut);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                site.open()
                    .named("users")
                    .get("ada", ENDLESS)
                    .unwrap()
                    .unwrap()
            });
            assert!(command.wait_with_output().unwrap().status.success());
        });
    }
}

#[test]
fn an_application_opens_beside_an_append_that_came_first() {
    let (site, store) = Site::new();
    store.topic("jobs", TopicKind::Queue).unwrap();
    drop(store);
    let mut command = site.spawn("append d jobs --template=%v", "first\n");
    while !site.run("cat d jobs", "").contains("first") {
        assert!(command.try_wait().unwrap().is_none());
    }
    let patience = Patience::of(Duration::from_secs(30));
    let store = Store::open_with(site.path("d"), &StoreOptions::default(), &patience).unwrap();
    let worker = worker(&store, "jobs");
    let finish = |value: &str| {
        let job = next(&worker);
        assert_eq!(job.value.as_deref(), Some(value.as_bytes()));
        store.ack(job.token, ENDLESS).unwrap();
    };
    finish("first");
    writeln!(command.stdin.as_ref().unwrap(), "second").unwrap();
    finish("second");
    let output = command.wait_with_output().unwrap();
    assert_eq!(
        output.stdout,
        b"jobs-0 appended records=2 batches=2 first=0 last=1\n"
    );
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    store.named("jobs").send("k", "third").unwrap();
    finish("third");
}

/// A stopped store in which one bit of the second of 20 jobs has flipped. Returns the path and the content of their segment.
fn with_flipped_bit(is_clean: bool) -> (Site, PathBuf, Vec<u8>) {
    let (site, store) = Site::new();
    let jobs = store.topic("jobs", TopicKind::Queue).unwrap();
    for n in 0..20 {
        jobs.send("k", format!("job{n:02}")).unwrap();
    }
    store.close().unwrap();
    if !is_clean {
        for name in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
            std::fs::remove_file(site.path("d").join(name)).unwrap();
        }
    }
    let segment = site.path("d/jobs-0/00000000000000000000.log");
    let mut content = std::fs::read(&segment).unwrap();
    let at = content.windows(5).position(|bytes| bytes == b"job01");
    content[at.unwrap()] ^= 1;
    std::fs::write(&segment, &content).unwrap();
    (site, segment, content)
}

#[test]
fn recovery_by_any_command_keeps_the_jobs_after_a_corrupt_one() {
    for is_clean in [true, false] {
        let (site, segment, content) = with_flipped_bit(is_clean);
        site.refuse("recover d", "`klog repair --apply`");
        for line in [
            "retain d jobs --config retention.ms=1 --dry-run",
            "retain d jobs --config retention.ms=1",
            "clean d jobs --config klog.unmanaged.topics=manage",
            "truncate d jobs-0 --at 19 --apply",
            "erase d jobs --key other --apply",
            "append d jobs-0 --keep-offsets",
        ] {
            site.refuse(line, "`klog repair --apply`");
            assert!(std::fs::read(&segment).unwrap() == content, "{line}");
        }
        site.refuse("ls d", "`klog repair --apply`");
        site.run("cat d jobs --skip-corrupt", "job19");
        site.run("repair d --apply --quarantine q", "salvage_records=1\n");
        assert_eq!(site.run("cat d jobs", "job19").lines().count(), 19);
    }
}

#[test]
fn a_corrupt_topic_is_truncated_only_on_request() {
    for (line, is_store, records) in [
        ("repair d --truncate --apply --quarantine q", true, 1),
        ("recover d --config klog.on.corruption=truncate", true, 1),
        ("repair d --truncate --apply --quarantine q", false, 1),
        ("repair d --apply --quarantine q", false, 19),
    ] {
        let (site, ..) = with_flipped_bit(true);
        if !is_store {
            std::fs::remove_file(site.path("d/klog.store")).unwrap();
        }
        site.run(line, "");
        assert_eq!(
            site.run("cat d jobs", "job00").lines().count(),
            records,
            "{line}"
        );
    }
}

#[test]
fn a_backup_has_the_limit_and_the_work_but_no_socket() {
    let (site, store) = Site::new();
    let _worker = half_done(&store, "jobs");
    assert!(!site.run("verify d", "").contains("d/klog."));
    site.run("cat d __consumer_offsets", "\tkl");
    site.run(
        "dump-log --offsets-decoder --files d/__consumer_offsets-0/00000000000000000000.log",
        "27500",
    );
    site.run("copy d e", "");
    let names = std::fs::read_dir(site.path("e"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let mut own: Vec<_> = names
        .filter(|name| name.to_string_lossy().starts_with("klog."))
        .collect();
    own.sort();
    assert_eq!(own, ["klog.inventory", "klog.journal.used", "klog.store"]);
    site.run("status e", "3 waiting, 0 running, 1 delayed, 1 dead");

    std::fs::write(site.path("d/klog.store"), "torn").unwrap();
    site.refuse("verify d", "--max-bytes");
    site.refuse("copy d e", "klog.store");
    site.run("config e jobs", "store.max.bytes=8388608 ");
    site.run("config d --max-bytes 8M", "");
    site.run("verify d", "");
}

#[test]
fn readers_backups_and_an_append_continue_while_the_owner_changes() {
    let (site, mut owner) = Site::new();
    owner.topic("events", TopicKind::History).unwrap();
    let mut readers = ["", " --group tail"].map(|group| {
        site.spawn(
            &format!("cat d events --follow --count=4 --template=%v{group}"),
            "",
        )
    });
    let mut lines = readers
        .each_mut()
        .map(|reader| BufReader::new(reader.stdout.take().unwrap()).lines());
    let append = site.spawn("append d events --template=%v", "");
    for round in 0..4 {
        writeln!(append.stdin.as_ref().unwrap(), "{round}").unwrap();
        for lines in &mut lines {
            assert_eq!(lines.next().unwrap().unwrap(), round.to_string());
        }
        std::thread::scope(|scope| {
            scope.spawn(|| site.run("copy d e", &format!("events-0 start=0 end={}", round + 1)));
            std::mem::replace(&mut owner, site.open()).close().unwrap();
        });
    }
    for child in readers.into_iter().chain([append]) {
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    site.run("groups d --group tail --json", "\"current_offset\":4,");
    site.run("verify e", "");
}
