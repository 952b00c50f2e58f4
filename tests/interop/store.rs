//! A stock broker and its consumers on the files of a store.

use klog::Store;

use crate::broker::place;
use crate::support::broker::{Broker, Wants};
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
