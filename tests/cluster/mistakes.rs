//! An operator's step out of order destroys neither the state in the cluster nor an earlier restore.

use klog::TopicKind::History;
use klog::io::RealFs;
use klog::store::admin::Restore;

use crate::site::Site;
use crate::stores::*;

#[test]
fn a_push_of_some_topics_does_not_replace_a_state_that_has_more() {
    let (site, cluster) = (Site::new(), cluster("some"));
    let store = open(&site, "d");
    for name in ["some-a", "some-b", "some-c"] {
        store.topic(name, History).unwrap().send("k", "1").unwrap();
    }
    site.run(&format!("push d {cluster} --create --groups"));
    store.named("some-a").send("k", "2").unwrap();
    let one = format!("push d some-a {cluster} --groups");
    site.expect(&one, 1, "by one without some-b, some-c,");
    site.assert_committed("some-a-0", "1");
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(values(&records(&open(&site, "e").named("some-b"))), "1");

    // A deleted topic leaves the state.
    store.delete_topic("some-c", WAIT).unwrap();
    site.expect(&one, 1, "by one without some-b,");
    site.run(&format!("push d some-a some-b {cluster} --groups"));
    site.run(&format!("pull f {cluster} --groups"));
    assert_eq!(values(&records(&open(&site, "f").named("some-a"))), "1 2");
    assert!(!site.path("f/some-c-0").exists());

    site.run(&format!("{one} --continue-after omitted"));
    let pull = format!("pull g {cluster} --groups");
    site.expect(&pull, 0, "not part of that state: some-b-0");
}

#[test]
fn an_update_that_would_have_a_gap_leaves_the_earlier_restore_as_it_is() {
    let (site, cluster) = (Site::new(), cluster("holed"));
    let (push, pull) = (
        format!("push d {cluster} --create --groups"),
        format!("pull e {cluster} --groups"),
    );
    let store = open(&site, "d");
    let topics = ["holed-a", "holed-b"].map(|name| store.topic(name, History).unwrap());
    for value in ["1", "2", "3"] {
        for topic in &topics {
            topic.send("k", value).unwrap();
        }
        site.run(&push);
        if value == "1" {
            site.run(&pull);
        }
    }
    site.assert_committed("holed-b-0", "1 2 3");
    site.kafka("trim holed-b 0 4");
    site.expect(&pull, 1, "the cluster has deleted offsets");
    let standby = open(&site, "e");
    for name in ["holed-a", "holed-b"] {
        assert_eq!(values(&records(&standby.named(name))), "1");
    }
}

#[test]
fn a_follower_waits_for_the_end_of_a_restore() {
    let (site, cluster) = (Site::new(), cluster("boot"));
    let store = open(&site, "lost");
    store
        .topic("boot", History)
        .unwrap()
        .send("k", "1")
        .unwrap();
    // The restore sets the offsets of the local group, so the follower must not hold it.
    site.run(&format!(
        "push lost {cluster} --create --groups --local-group uplink"
    ));
    let push = format!("push d {cluster} --groups --local-group uplink");
    std::fs::create_dir(site.path("d")).unwrap();
    let mut pusher = site.spawn(&format!("{push} --follow"));
    site.wait_for_error(&mut pusher, "has no topic to push yet");
    // A restore that stays unfinished until it is run again.
    Restore::begin(&RealFs, &site.path("d")).unwrap();
    site.wait_for_error(&mut pusher, "has not finished restoring d; waiting");
    site.run(&format!("pull d {cluster} --take-over"));
    open(&site, "d").named("boot").send("k", "2").unwrap();
    site.assert_committed("boot-0", "1 2");
    assert!(pusher.0.try_wait().unwrap().is_none(), "{}", site.errors());
}
