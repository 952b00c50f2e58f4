//! A cluster that bounds or refuses configurations, by the names of the topics.

use klog::TopicKind::Queue;

use crate::site::Site;
use crate::stores::*;

fn store_with_large_records(site: &Site, topic: &str) -> klog::Store {
    let store = open(site, "d");
    let queue = declare(&store, topic, Queue, |options| {
        options
            .config
            .push(("max.message.bytes".into(), "4000000".into()));
    });
    worker(&queue, topic);
    set_timer(&queue, "due");
    store
}

#[test]
fn the_topics_of_klog_get_the_record_size_that_the_cluster_allows() {
    let site = Site::new();
    let store = store_with_large_records(&site, "capped");
    let push = format!(
        "push d {} --create --groups --source capped",
        cluster("capped")
    );
    site.run(&push);
    for topic in ["capped.dead.capped", "capped.progress-timers-capped"] {
        assert!(site.overrides(topic).contains("max.message.bytes=8388608"));
    }
    store.topic("banned", Queue).unwrap();
    site.expect(
        &push,
        1,
        "cannot create topic banned (ask the platform team)",
    );
}

#[test]
fn a_refused_change_is_not_reported_as_done() {
    let site = Site::new();
    let _store = store_with_large_records(&site, "unalterable");
    site.kafka("create unalterable.progress-timers-unalterable 1");
    let said = site.said(&format!(
        "push d {} --create --groups --source unalterable",
        cluster("unalterable")
    ));
    assert!(
        said.contains("ask the platform team") && !said.contains("now has"),
        "{said}"
    );
}
