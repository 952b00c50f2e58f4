//! The status of a store leaves nothing out, and the commands that it prints work.

use std::sync::Arc;

use klog::store::{Message, Nack, SimMachine, StoreOptions, TopicOptions, When};
use klog::{Clock, Patience, RealFs, Store, SystemClock, TimestampMs, TopicKind};

use crate::store::Site;
use crate::support::child::{Worker, say, wait_for_the_end, work_dir};

const NOW: &Patience<'_> = &Patience::NONE;

/// Runs the command that the status prints after `lead`.
fn follow_advice(site: &Site, lead: &str) -> String {
    let status = site.feed("status d", "", 0, lead);
    let command = status
        .split_once(lead)
        .unwrap()
        .1
        .split('`')
        .nth(1)
        .unwrap();
    site.feed(&command["klog ".len()..].replace("SIZE", "1MB"), "", 0, "")
}

fn worker(store: &Store, queue: &str) -> klog::store::Subscription {
    let mut options = klog::store::SubscribeOptions::default();
    options.work = Some(klog::store::Retries::default());
    let queue = store.topic(queue, TopicKind::Queue).unwrap();
    queue.send("k", "job").unwrap();
    queue.subscribe_with(Some("w"), &options, NOW).unwrap()
}

#[test]
fn a_topic_at_its_own_limit_needs_attention_unless_it_is_a_ring() {
    let (site, store) = Site::new();
    for key in 0..100 {
        for topic in ["users", "samples"] {
            let _ = store
                .named(topic)
                .send_all(vec![Message::new(key.to_string(), [0; 1000])], NOW);
        }
    }
    follow_advice(&site, "attention: topic users");
    assert!(!site.feed("status d", "", 0, "").contains("attention: "));
}

#[test]
fn an_owner_that_does_not_answer_needs_attention() {
    if let Some(dir) = work_dir() {
        let _store = Store::open(dir).unwrap();
        say("open");
        return wait_for_the_end();
    }
    let (site, _) = Site::new();
    send_old_jobs(&site.open(), "q", TopicKind::Queue, &["w"]);
    let mut owner = Worker::start(
        "attention::an_owner_that_does_not_answer_needs_attention",
        &site.path("d"),
        &[],
    );
    owner.next_line();
    let process = i32::try_from(site.open().status(NOW).unwrap().owner.unwrap()).unwrap();
    // SAFETY: the process is this test's child, and the status may be null.
    unsafe {
        libc::kill(process, libc::SIGSTOP);
        libc::waitpid(process, std::ptr::null_mut(), libc::WUNTRACED);
    }
    let others = [
        ("status d --metrics", 1, "klog_store_size_bytes"),
        ("status d --json", 0, "attention"),
        ("jobs d", 0, "w"),
        ("groups d --jobs", 0, "w"),
    ]
    .map(|(line, code, part)| (site.spawn(line, ""), line, code, part));
    let status = site.feed("status d", "", 0, "");
    let others = others
        .map(|(child, line, code, part)| (child.wait_with_output().unwrap(), line, code, part));
    // SAFETY: as above.
    unsafe { libc::kill(process, libc::SIGCONT) };
    owner.end();
    assert!(
        status.contains("attention: the owner does not answer"),
        "{status}"
    );
    // Only the owner knows the members.
    assert!(!status.contains("no worker"), "{status}");
    for (output, line, code, part) in others {
        let [out, errors] =
            [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert!(
            output.status.code() == Some(code)
                && out.contains(part)
                && format!("{out}{errors}").contains("the owner does not answer"),
            "{line}: {output:?}"
        );
    }
    site.run("status d --metrics", "klog_store_size_bytes");
}

/// Declares a topic, and sends it 5,000 records that are six hours old.
fn send_old_jobs(store: &Store, name: &str, kind: TopicKind, groups: &[&str]) {
    let mut options = TopicOptions::default();
    options.groups = groups.iter().map(ToString::to_string).collect();
    let topic = store.declare(name, Some(kind), &options, NOW).unwrap();
    let records = (0..5000).map(|key| {
        let mut record = Message::new(key.to_string(), "mail");
        record.timestamp = Some(SystemClock.now().0 - 6 * 3_600_000);
        record
    });
    topic.send_all(records.collect(), NOW).unwrap();
}

#[test]
fn old_jobs_without_a_worker_need_attention() {
    use TopicKind::{History, Queue, Ring, Table};

    let (site, store) = Site::new();
    drop(worker(&store, "recent"));
    send_old_jobs(&store, "archive", History, &[]);
    let mut options = klog::store::SubscribeOptions::default();
    options.work = Some(klog::store::Retries::default());
    let kinds = [Queue, History, Ring, Table];
    let workers = kinds.map(|kind| {
        send_old_jobs(&store, kind.name(), kind, &["w"]);
        store
            .named(kind.name())
            .subscribe_with(Some("w"), &options, NOW)
            .unwrap()
    });
    assert!(!site.run("status d", "").contains("attention: "));
    drop(workers);
    for application in [Some(store), None] {
        let status = site.run("status d", "");
        for kind in kinds {
            let finding = format!("attention: group w of topic {kind} has no worker");
            assert!(status.contains(&finding), "{status}");
        }
        assert_eq!(status.matches("attention: ").count(), 4, "{status}");
        drop(application);
    }
}

#[test]
fn old_jobs_of_a_queue_that_has_never_had_a_worker_need_attention() {
    let (site, store) = Site::new();
    let recent = store.topic("recent", TopicKind::Queue).unwrap();
    recent.send("k", "job").unwrap();
    send_old_jobs(&store, "old", TopicKind::Queue, &[]);
    let status = site.run("status d", "attention: queue old has no group");
    assert_eq!(status.matches("attention: ").count(), 1, "{status}");
}

#[test]
fn replaced_values_do_not_bring_a_table_near_its_own_limit() {
    let (site, store) = Site::new();
    let mut options = TopicOptions::default();
    options.max_bytes = klog::store::Setting::Limit(4 << 20);
    let table = store
        .declare("profiles", Some(TopicKind::Table), &options, NOW)
        .unwrap();
    let write = |keys: std::ops::Range<u32>| {
        for key in keys {
            table.send(key.to_string(), vec![0; 20_000]).unwrap();
        }
    };
    write(0..90);
    write(0..80);
    assert!(!site.run("status d", "").contains("attention: "));
    write(90..180);
    site.run("status d", "attention: topic profiles uses");
}

#[test]
fn an_overdue_send_is_not_blamed_on_space_alone() {
    use TopicKind::{History, Queue, Ring, Table};

    let (site, _) = Site::new();
    // A simulated process has no thread that would make the sends before the limit is lowered.
    let machine = SimMachine::new(Arc::new(RealFs), Arc::new(SystemClock), site.path("d"));
    let process = machine.start(&StoreOptions::default()).unwrap();
    let mut lowered = TopicOptions::default();
    lowered.config = vec![("max.message.bytes".into(), "1000".into())];
    for kind in [Queue, History, Ring, Table] {
        let topic = process.store().topic(kind.name(), kind).unwrap();
        let (record, when) = (Message::new("k", [0; 5000]), When::At(TimestampMs(1)));
        topic.send_later(record, when, None, NOW).unwrap();
        process
            .store()
            .declare(kind.name(), None, &lowered, NOW)
            .unwrap();
    }
    process.store().close().unwrap();
    drop(process);
    let count = |part| site.run("status d", "").matches(part).count();
    assert_eq!(count("late; no application has the store open"), 4);
    let _application = site.open();
    assert_eq!(count("may exceed the topic's max.message.bytes"), 4);
}

#[test]
fn members_finished_jobs_and_dead_ones_are_shown() {
    let (site, store) = Site::new();
    site.feed("jobs d --group w", "", 1, "there are no groups yet");
    let [_waiting, dead, done] = ["-a", "-q", "done"].map(|queue| worker(&store, queue));
    store
        .nack(
            dead.receive(NOW).unwrap().token,
            Nack::Reject("bad".into()),
            NOW,
        )
        .unwrap();
    store.ack(done.receive(NOW).unwrap().token, NOW).unwrap();
    assert!(follow_advice(&site, "1 dead job").contains("bad"));
    assert!(
        site.feed("jobs d", "", 0, "")
            .lines()
            .nth(1)
            .unwrap()
            .starts_with("-q")
    );
    let status: serde_json::Value =
        serde_json::from_str(&site.feed("status d --json", "", 0, "")).unwrap();
    let topic = |name: &str| {
        status["topics"]
            .as_array()
            .unwrap()
            .iter()
            .find(|topic| topic["topic"] == name)
            .unwrap()
    };
    let group = &topic("done")["groups"][0];
    assert!(
        group["members"] == 1
            && group["consumer_process_running"] == true
            && group["jobs"]["finished_jobs"] == 1
    );
    assert_eq!(topic("done")["finished_records"], 1);
    assert_eq!(topic("done.dead.w")["groups"], serde_json::json!([]));
}

#[test]
fn a_discard_frees_a_queue_that_only_cat_has_read() {
    let (site, store) = Site::new();
    for _ in 0..3 {
        store
            .topic("q", TopicKind::Queue)
            .unwrap()
            .send("k", vec![b'x'; 600_000])
            .unwrap();
    }
    store.close().unwrap();
    site.feed("cat d q-0 --group c --count 1", "", 0, "");
    site.feed(
        "jobs d q --state waiting --discard",
        "",
        0,
        "a later group may miss them",
    );
    site.feed(
        "jobs d q --state waiting --id 0:1 --discard --apply",
        "",
        0,
        "jobs=1",
    );
    site.feed(
        "retain d q-0 --config klog.unmanaged.topics=manage",
        "",
        0,
        "",
    );
    assert!(site.path(&format!("d/q-0/{:020}.log", 0)).exists());
    site.feed(
        "jobs d q --state waiting --discard --apply",
        "",
        0,
        "keeps only the unread records of c",
    );
    site.feed(
        "retain d q-0 --config klog.unmanaged.topics=manage",
        "",
        0,
        "",
    );
    assert!(!site.path(&format!("d/q-0/{:020}.log", 0)).exists());
    site.feed(
        "groups d --group c --topic q --delete-offsets --apply",
        "",
        0,
        "has no group left",
    );
}

#[test]
fn a_key_without_a_result_is_described_exactly() {
    let (site, store) = Site::new();
    store
        .topic("h", TopicKind::History)
        .unwrap()
        .send("k", "v")
        .unwrap();
    site.feed(
        "get d h k --history --from 5",
        "",
        3,
        "no record at those offsets",
    );
    site.feed(
        "get d h a\nb --wait --timeout 1ms",
        "",
        3,
        "the key a\\nb had",
    );
}
