//! A stock broker and its consumers on the files of a store.

use klog::store::Message;
use klog::{Offset, Patience, Store, TopicKind};

use crate::broker::place;
use crate::support::broker::{Broker, Seen, Wants};
use crate::support::child::{self, Worker};
use crate::support::command::{klog, recover};
use crate::support::{jobs, tree};

#[test]
fn a_stock_consumer_resumes_the_work_of_a_killed_store() {
    if let Some(dir) = child::work_dir() {
        let store = Store::open(dir).unwrap();
        let _worker = jobs::half_done(&store, "jobs");
        jobs::pass_stuck_jobs(&store, "sparse");
        child::say("working");
        return child::wait_for_the_end();
    }
    let ((_root, dir), source) = (place(), tree::scratch());
    let mut owner = Worker::start(
        "store::a_stock_consumer_resumes_the_work_of_a_killed_store",
        &dir,
        &[],
    );
    owner.next_line();
    owner.kill();
    assert!(dir.join("klog.socket").exists());
    recover(&dir);
    tree::copy(&dir, source.path());

    // The broker starts beside the store's files, but serves only the topics in its metadata.
    let mut broker = Broker::start(&dir);
    let remarks = broker.remarks_at_start();
    // Kafka may rename a stray log while it writes that log's leader epochs in the background.
    let is_about_stray = |line: &String| {
        line.contains("stray")
            || line.contains("This is ok if the topic/partition is being deleted")
            || line.contains("leader-epoch-checkpoint retrying with a non-atomic move")
    };
    assert!(remarks.iter().all(is_about_stray), "{remarks:#?}");
    broker.create("jobs", 1, &[]);
    broker.create("jobs.dead.mail", 1, &[]);
    broker.create("sparse", 1, &[]);
    assert_eq!(broker.lines(&["position", "mail", "jobs-0"]), ["none"]);
    broker.lines(&["stop"]);
    drop(broker);
    for name in tree::partitions(&dir)
        .iter()
        .filter(|name| name.ends_with("-stray"))
    {
        std::fs::remove_dir_all(dir.join(name)).unwrap();
    }
    for log in [
        "jobs-0",
        "jobs.dead.mail-0",
        "sparse-0",
        "__consumer_offsets-0",
    ] {
        let run = klog([
            "adopt",
            source.path().to_str().unwrap(),
            dir.to_str().unwrap(),
            log,
        ]);
        assert_eq!(run.code, 0, "{run:?}");
    }

    let mut broker = Broker::start(&dir);
    assert_eq!(broker.lines(&["resume", "mail", "classic", "jobs"]), ["2"]);
    assert_eq!(broker.consume("jobs-0", Wants::Committed).len(), 7);
    assert_eq!(
        broker.consume("jobs.dead.mail-0", Wants::Committed)[0].value,
        "v1"
    );
    let compacted = broker.consume("sparse-0", Wants::Committed);
    let stuck = compacted.iter().filter(|record| record.value == "stuck");
    assert!(stuck.count() == 2 && compacted.len() < 100);
    broker.stop();
}

#[test]
fn a_broker_ignores_a_key_index_and_lookups_see_what_it_has_written() {
    let endless = &Patience::ENDLESS;
    let (_root, dir) = place();
    let source = tree::scratch();
    let store = Store::open(source.path()).unwrap();
    let history = store.topic("events", TopicKind::History).unwrap();
    let records = (0..5000).map(|number| Message::new(format!("k{}", number % 100), "klog"));
    history.send_all(records.collect(), endless).unwrap();
    history.get("k1", endless).unwrap();
    store.close().unwrap();

    let mut broker = Broker::start(&dir);
    broker.create("events", 1, &[]);
    broker.stop();
    let [from, to] = [source.path(), &dir].map(|path| path.to_str().unwrap());
    let run = klog(["adopt", from, to, "events-0"]);
    let refusal = "events is a history, but Kafka's topic events deletes records after 7";
    assert!(run.code == 1 && run.stderr.contains(refusal), "{run:?}");
    let mut broker = Broker::start(&dir);
    broker.lines(&["alter", "TOPIC", "events", "retention.ms", "-1"]);
    broker.stop();
    let run = klog(["adopt", from, to, "events-0"]);
    assert_eq!(run.code, 0, "{run:?}");
    let index = dir.join("events-0/klog-keys");
    std::fs::create_dir(&index).unwrap();
    tree::copy(&source.path().join("events-0/klog-keys"), &index);
    let files = tree::content(&index);
    assert!(!files.is_empty());

    let mut broker = Broker::start(&dir);
    assert_eq!(broker.remarks_at_start(), [""; 0]);
    broker.produce("events-0", "lz4", "idempotent", 0, 50);
    let mut expected = broker.consume("events-0", Wants::Committed);
    expected.retain(|record| record.key == "k1");
    assert!(expected.len() > 50);
    broker.stop();

    let history = Store::open(&dir).unwrap().named("events");
    let read = history.read_key("k1", Offset::ZERO, 999, endless).unwrap();
    let seen = read.into_iter().map(|record| Seen {
        offset: record.offset.0,
        key: "k1".to_owned(),
        value: String::from_utf8(record.message.value.unwrap()).unwrap(),
    });
    assert_eq!(seen.collect::<Vec<_>>(), expected);
    assert_eq!(tree::content(&index), files);
}
