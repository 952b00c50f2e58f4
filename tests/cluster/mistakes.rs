//! An operator's step out of order destroys neither the state in the cluster nor an earlier restore.

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, Setting, When};
use klog::unstable::admin::Restore;
use klog::{CursorOptions, Offset, RealFs};

use crate::harness::wait_until;
use crate::site::{Site, noise};
use crate::stores::*;
use crate::support::engine::log;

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
fn a_topic_leaves_the_state_only_if_it_was_deleted() {
    let (site, cluster) = (Site::new(), cluster("fewer"));
    let push = format!("push d {cluster} --create --groups --continue-after lost-tail,recreated");
    for name in ["fewer-a", "fewer-b", "fewer-c"] {
        append(&site, "d", name, "1");
    }
    site.run("copy d backup");
    // A release that gave a store no identity wrote no inventory either.
    drop_identity(&site, "backup");
    std::fs::remove_file(site.path("backup/klog.inventory")).unwrap();
    append(&site, "d", "fewer-later", "2");
    site.run(&push);
    std::fs::remove_dir_all(site.path("d")).unwrap();
    site.run("copy backup d");
    site.run("delete-topic d fewer-b --apply");
    let one = format!("push d fewer-a {cluster} --groups");
    site.expect(&one, 1, "without fewer-c,");
    site.expect_all(&push, 1, &["without fewer-later,", "pull --take-over"]);
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(history(&site, "e", "fewer-later"), "2");
    site.run(&format!("{push},omitted"));

    // A backup knows of the deletions before it.
    open(&site, "d").delete_topic("fewer-c", WAIT).unwrap();
    site.run("copy d moved");
    let moved = format!("push moved {cluster} --groups");
    site.expect(&moved, 0, "topic fewer-c leaves the store's state");
}

#[test]
fn a_colliding_name_holds_up_no_state() {
    let (site, cluster) = (Site::new(), cluster("clash"));
    let push = format!("push d {cluster} --create --groups");
    let store = open(&site, "d");
    for name in ["clash.a", "clash_a"] {
        let queue = declare(&store, name, Queue, |options| {
            options.groups = vec!["clash".to_owned()];
        });
        queue.send("k", "job").unwrap();
        let later = When::After(std::time::Duration::from_hours(1));
        queue
            .send_later(Message::unkeyed("timer"), later, None, WAIT)
            .unwrap();
    }
    store.close().unwrap();
    site.expect(&push, 1, "it collides with clash.a");
    // Also from another place.
    std::fs::rename(site.path("d"), site.path("moved")).unwrap();
    let push = push.replace("push d", "push moved");
    open(&site, "moved")
        .named("clash.a")
        .send("k", "more")
        .unwrap();
    let said = text(Some(&site.output(&push).stderr));
    assert_eq!(said.matches("collides").count(), 1, "{said}");
    assert!(!said.contains("without consistent states"), "{said}");
    let listed = |dir, name| jobs(&open(&site, dir).named(name), Some("clash"), None).join(" ");
    let pull = format!("pull e {cluster} --groups");
    site.expect(&pull, 1, "a topic clash_a,");
    site.expect(&format!("{pull} --skip-gaps"), 0, "a topic clash_a,");
    assert_eq!(listed("e", "clash.a"), listed("moved", "clash.a"));

    site.run(&format!("{push} --rename clash_a=clash-b"));
    site.run(&format!("pull f {cluster} --groups"));
    assert_eq!(listed("f", "clash_a"), listed("moved", "clash_a"));
    assert_eq!(
        jobs(&open(&site, "f").named("clash_a"), None, None),
        ["timer"]
    );
    // Now the state has it, and must keep it.
    site.expect(&push, 1, "without consistent states");
    site.run(&format!("pull g {cluster} --groups"));
    assert!(site.path("g/clash_a-0").exists());
}

#[test]
fn timers_wait_while_no_state_can_follow() {
    let (site, cluster) = (Site::new(), cluster("sifted"));
    let push = format!("push d {cluster} --create --groups --source sifted");
    let store = open(&site, "d");
    let schedule = |name| {
        let later = When::After(std::time::Duration::from_hours(1));
        let queue = store.topic(name, Queue).unwrap();
        queue.send("k", "job").unwrap();
        queue
            .send_later(Message::unkeyed(name), later, None, WAIT)
            .unwrap();
    };
    ["sifted-mail", "sifted.a"].into_iter().for_each(schedule);
    site.run(&push);
    ["sifted_a", "sifted-mail"].into_iter().for_each(schedule);
    site.run("delete-records d sifted-mail-0 --before 2 --apply");
    let timers_topic = "sifted.progress-timers-sifted-0 read_uncommitted";
    let before = site.consume(timers_topic);
    site.expect(&push, 1, "deleted locally");
    // Later values would let the cluster compact those of the state away.
    assert_eq!(site.consume(timers_topic), before);
    site.run(&format!(
        "{push} --rename sifted_a=sifted-b --continue-after deleted"
    ));
    site.run(&format!("pull e {cluster} --groups"));
    let timers = |name| jobs(&open(&site, "e").named(name), None, None).len();
    assert_eq!(
        ["sifted-mail", "sifted.a", "sifted_a"].map(timers),
        [2, 1, 1]
    );

    // The same if a log gets stuck while it is sent.
    site.kafka("alter TOPIC sifted.a max.message.bytes 2000");
    store.named("sifted.a").send("k", noise(0, 5000)).unwrap();
    schedule("sifted-mail");
    let said = site.output(&format!("{push} --rename sifted_a=sifted-b"));
    assert!(text(Some(&said.stdout)).contains("pushed __klog_timers-0 records=0 "));
    assert!(text(Some(&said.stderr)).contains("max.message.bytes"));
}

#[test]
fn a_state_keeps_a_partition_that_was_removed_by_hand() {
    let (site, cluster) = (Site::new(), cluster("halved"));
    let push = format!("push d {cluster} --create --groups");
    let store = open(&site, "d");
    let topic = declare(&store, "halved", History, |options| {
        options.partitions = Some(2);
    });
    (0..10).for_each(|key| _ = topic.send(key.to_string(), "v").unwrap());
    store.close().unwrap();
    site.run(&push);
    site.run("copy d backup");
    std::fs::remove_dir_all(site.path("d/halved-1")).unwrap();
    site.expect(&push, 1, "halved-1 is missing");
    site.forget_logs("d");
    site.expect(&push, 1, "lists no deletion");

    // The topic may be created again with fewer.
    site.run("delete-topic backup halved --apply");
    append(&site, "backup", "halved", "new");
    let again = format!("push backup {cluster} --continue-after recreated");
    site.run(&again);
    site.run(&format!("{again} --groups"));
}

#[test]
fn a_lost_tail_that_the_cluster_has_deleted_is_not_mistaken_for_later_records() {
    let (site, cluster) = (Site::new(), cluster("stale"));
    let push = format!("push d {cluster} --create --continue-after lost-tail");
    let replace_from = |offset: i64, values: &str| {
        let manager = site.home("d").open();
        manager
            .truncate_to(&log(&manager, "stale-0"), Offset(offset))
            .unwrap();
        manager.close().unwrap();
        values
            .split(' ')
            .for_each(|value| append(&site, "d", "stale", value));
    };
    for value in ["a0", "a1", "a2", "a3"] {
        append(&site, "d", "stale", value);
    }
    site.run(&format!("{push} --groups"));
    site.assert_committed("stale-0", "a0 a1 a2 a3");
    replace_from(1, "b1 b2 b3");
    site.kafka("trim stale 0 5");
    site.run(&push);
    replace_from(3, "c3");
    site.expect(&format!("{push} --groups"), 0, "pushed stale-0 records=1 ");
    let pull = format!("pull e {cluster} --groups");
    site.expect(&pull, 1, "which the store still had");
    site.run(&format!("{pull} --skip-gaps"));
    assert_eq!(history(&site, "e", "stale"), "b1 b2 c3");
}

#[test]
fn a_lost_tail_among_identical_records_is_not_restored() {
    // A state records where its last transactions are. After more of them the log is sent again.
    for (name, pushes, sent) in [("alike-a", 1, 0), ("alike-b", 17, 3)] {
        let (site, cluster) = (Site::new(), cluster(name));
        let push = format!("push d {cluster} --create --groups --continue-after lost-tail");
        let send = |count| {
            let mut record = Message::new("k", "v");
            record.timestamp = Some(1_700_000_000_000);
            let store = open(&site, "d");
            let topic = store.topic(name, History).unwrap();
            topic.send_all(vec![record; count], WAIT).unwrap();
            store.close().unwrap();
        };
        send(3);
        site.run(&push);
        send(2);
        site.run("copy d backup");
        site.run(&push);
        let by_name = format!("pull named {name} {cluster} --groups");
        site.run(&by_name);
        for _ in 0..pushes {
            send(1);
            site.run(&push);
        }
        std::fs::remove_dir_all(site.path("d")).unwrap();
        site.run("copy backup d");
        site.run(&format!("delete-records d {name}-0 --before 2 --apply"));
        let resume = format!("{push} --resume-at {name}-0=5");
        site.expect(&resume, 0, &format!("pushed {name}-0 records={sent} "));
        site.run(&format!("pull e {cluster} --groups"));
        assert_eq!(history(&site, "e", name), "v v v");
        assert_eq!(site.said(&by_name).contains("some twice"), sent > 0);
    }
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

fn append(site: &Site, dir: &str, topic: &str, value: &str) {
    let store = open(site, dir);
    store
        .topic(topic, History)
        .unwrap()
        .send("k", value)
        .unwrap();
    store.close().unwrap();
}

fn history(site: &Site, dir: &str, topic: &str) -> String {
    values(&records(&open(site, dir).named(topic)))
}

/// Makes `klog.store` what klog 0.5.0 writes.
fn drop_identity(site: &Site, dir: &str) {
    let released = crate::support::fixture::extract("klog-0.5.0-store");
    std::fs::copy(
        released.dir.join("klog.store"),
        site.path(dir).join("klog.store"),
    )
    .unwrap();
}

#[test]
fn a_store_in_the_place_of_a_lost_one_is_refused_or_becomes_another_source() {
    let (site, cluster) = (Site::new(), cluster("early"));
    let push = format!("push d {cluster} --create --groups");
    append(&site, "d", "early", "a");
    site.run(&format!("{push} --source lost"));
    // The log ids stand in for an identity that is lost.
    drop_identity(&site, "d");
    append(&site, "d", "early", "b");
    site.expect(&push, 0, "pushed early-0 records=1 ");
    std::fs::remove_dir_all(site.path("d")).unwrap();

    append(&site, "d", "early", "too-soon");
    let advice = "`klog pull DIR --take-over --source lost`";
    site.expect(&push, 1, advice);
    site.expect(&format!("push d {cluster} --status"), 1, advice);
    let unattended = format!("{push} --continue-after recreated");
    site.expect(&format!("{unattended} --source lost"), 1, advice);
    site.expect_all(&unattended, 0, &[advice, "pushed early-0 records=1 "]);
    site.expect_no_warning(&push);
    site.run(&format!("pull e {cluster} --take-over --source lost"));
    assert_eq!(history(&site, "e", "early"), "a b");
}

#[test]
fn a_store_stays_its_source_when_all_its_topics_are_created_again() {
    let (site, cluster) = (Site::new(), cluster("anew"));
    let push = format!("push d {cluster} --create --groups --source s");
    append(&site, "d", "anew-a", "a");
    drop_identity(&site, "d");
    append(&site, "d", "anew-a", "b");
    site.run(&push);
    open(&site, "d").delete_topic("anew-a", WAIT).unwrap();
    append(&site, "d", "anew-b", "c");
    site.expect(&push, 0, "topic anew-a leaves the store's state");
}

#[test]
fn interleaved_sources_are_told_apart_up_to_a_bound() {
    let (site, cluster) = (Site::new(), cluster("woven"));
    let push =
        |dir: &str, more: &str| format!("push {dir} {cluster} --create --source {dir}{more}");
    for round in 0..18 {
        for (dir, more) in [("one", " --groups"), ("two", "")] {
            append(&site, dir, "woven", &format!("{dir}{round}"));
            site.run(&push(dir, more));
        }
    }
    site.run(&format!("pull e {cluster} --source one"));
    assert_eq!(history(&site, "e", "woven"), history(&site, "one", "woven"));
    // A store without a state has kept fewer ranges.
    site.expect(
        &push("two", " --groups"),
        0,
        "cannot list the store's older records",
    );
    site.expect(
        &format!("pull f {cluster} --source two"),
        1,
        "the source one also feeds woven-0",
    );
}

#[test]
fn the_commit_of_another_source_finishes_no_job() {
    let (site, cluster) = (Site::new(), cluster("theirs"));
    for dir in ["one", "two"] {
        let store = open(&site, dir);
        let queue = declare(&store, "theirs", Queue, |options| {
            options.groups = vec!["theirs".to_owned()];
        });
        queue.send("k", dir).unwrap();
        site.run(&format!(
            "push {dir} {cluster} --create --groups --source {dir}"
        ));
    }
    site.assert_committed("theirs-0", "one two");
    site.consume("theirs-0 read_committed theirs resume");
    site.run(&format!("pull e {cluster} --take-over --source one"));
    assert_eq!(
        jobs(&open(&site, "e").named("theirs"), Some("theirs"), None),
        ["one"]
    );
}

#[test]
fn a_standby_gets_the_records_that_were_later_than_its_state() {
    let (site, cluster) = (Site::new(), cluster("hole"));
    let (push, pull) = (
        format!("push d {cluster} --create"),
        format!("pull e {cluster} --groups"),
    );
    append(&site, "d", "hole", "a");
    site.run(&format!("{push} --groups"));
    append(&site, "d", "hole", "b");
    site.run(&push);
    site.kafka("put hole-0 k client");
    site.run(&pull);
    site.run(&format!("{push} --groups"));
    site.run(&pull);
    assert_eq!(history(&site, "e", "hole"), "a b client");
    // A plain copy may continue it, and another source takes nothing away that a take-over has included.
    site.run(&format!("pull e hole {cluster}"));
    site.run(&format!("pull e {cluster} --take-over"));
    append(&site, "other", "hole", "other");
    site.run(&format!("push other {cluster}"));
    append(&site, "e", "hole", "c");
    site.run(&format!("push e {cluster} --groups"));
    site.run(&format!("pull f {cluster} --groups"));
    assert_eq!(history(&site, "f", "hole"), "a b client c");
}

#[test]
fn a_standby_can_be_pushed_to_other_topics_after_each_update() {
    let (site, relay, cluster) = (Site::new(), cluster("relayed"), cluster("relay"));
    for value in ["a", "b"] {
        append(&site, "d", "relay", value);
        site.run(&format!("push d {cluster} --create --groups"));
        site.run(&format!("pull e {cluster} --groups"));
        site.run(&format!(
            "push e {relay} --create --groups --rename relay=relayed"
        ));
    }
    site.assert_committed("relayed-0", "a b");
}

#[test]
fn identical_jobs_that_were_finished_do_not_come_back() {
    let (site, cluster) = (Site::new(), cluster("equal"));
    let store = open(&site, "d");
    let queue = declare(&store, "equal", Queue, |options| {
        options.max_bytes = Setting::Limit(4 << 20);
    });
    let reader = queue.subscribe("equal").unwrap();
    let mut job = Message::unkeyed("x".repeat(1000));
    job.timestamp = Some(1_700_000_000_000);
    for _ in 0..20 {
        queue.send_all(vec![job.clone(); 100], WAIT).unwrap();
    }
    site.run(&format!("push d {cluster} --create"));
    store.ack(drain(&reader)[1499].token, WAIT).unwrap();
    wait_until(|| records(&queue).len() < 2000);
    site.run(&format!("push d {cluster} --groups"));
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(
        jobs(&open(&site, "e").named("equal"), Some("equal"), None).len(),
        500
    );
}

#[test]
fn a_restored_store_has_the_batches_and_segments_of_an_ordinary_one() {
    let (site, cluster) = (Site::new(), cluster("usual"));
    let store = open(&site, "d");
    let events = declare(&store, "usual-events", History, |options| {
        options.max_bytes = Setting::Limit(4 << 20);
    });
    let table = store.topic("usual-table", Table).unwrap();
    for round in 0..3 {
        for seed in round * 10..(round + 1) * 10 {
            events.send("k", noise(seed, 100_000)).unwrap();
        }
        let rows = (0..100).map(|key| Message::new(format!("{round}-{key}"), noise(key, 100)));
        table.send_all(rows.collect(), WAIT).unwrap();
        site.run(&format!("push d {cluster} --create --groups"));
    }
    site.run(&format!("pull e {cluster} --groups"));
    let read = records(&open(&site, "e").named("usual-events"));
    assert!(read.len() == 30 && read.iter().all(|record| record.missed == 0));
    let manager = site.home("e").open();
    let segments = log(&manager, "usual-events-0").segments();
    assert!(
        segments
            .iter()
            .all(|segment| segment.size_bytes() <= 256 << 10)
    );
    let mut cursor = log(&manager, "usual-table-0").cursor(Offset::ZERO, CursorOptions::default());
    let rows = cursor.next_records(100).unwrap();
    assert!(rows.batch_of(0).unwrap().size_bytes < 1300);
}

#[test]
fn targets_wait_for_a_kind_and_name_a_collision_once() {
    let (site, cluster) = (Site::new(), cluster("aims"));
    append(&site, "d", "aims.a", "a");
    append(&site, "d", "aims_a", "b");
    // As in the middle of a declaration.
    let manager = site.home("d").open();
    log(&manager, "aims-late-0");
    manager.close().unwrap();
    let mut pusher = site.spawn(&format!("push d {cluster} --create --follow"));
    site.wait_for_error(&mut pusher, "it collides with aims.a");
    site.assert_committed("aims.a-0", "a");
    append(&site, "d", "aims-late", "c");
    site.wait_for_error(&mut pusher, "created topic aims-late");
    site.assert_committed("aims-late-0", "c");
    assert!(site.overrides("aims-late").contains("retention.ms=-1"));
    assert_eq!(
        site.errors().matches("collides").count(),
        1,
        "{}",
        site.errors()
    );
}

#[test]
fn the_topic_of_the_timers_takes_those_of_a_later_topic() {
    let (site, cluster) = (Site::new(), cluster("bulky"));
    let store = open(&site, "d");
    let timers = "bulky.progress-timers-bulky";
    for (name, bytes) in [("bulky-a", 1), ("bulky-b", 2 << 20), ("bulky-c", 3 << 20)] {
        if name == "bulky-c" {
            // As klog 0.5.0 has created it, with a later change by the operator.
            site.kafka(&format!("alter TOPIC {timers} max.message.bytes 2200000"));
            site.kafka(&format!("alter TOPIC {timers} segment.ms 7200000"));
        }
        let queue = declare(&store, name, Queue, |options| {
            options.config = vec![("max.message.bytes".to_owned(), (bytes + 1000).to_string())];
        });
        let later = When::After(std::time::Duration::from_hours(1));
        queue
            .send_later(Message::unkeyed(noise(0, bytes)), later, None, WAIT)
            .unwrap();
        site.run(&format!(
            "push d {cluster} --create --groups --source bulky"
        ));
    }
    assert!(site.overrides(timers).contains("segment.ms=7200000"));
}

#[test]
fn a_table_that_goes_back_sends_the_keys_of_its_lost_records_again() {
    let (site, cluster) = (Site::new(), cluster("keys"));
    let push = format!("push d {cluster} --create --groups --continue-after lost-tail");
    let write = |rows: &[(&str, &str)]| {
        let store = open(&site, "d");
        let rows = rows.iter().map(|(key, value)| Message::new(*key, *value));
        store
            .topic("keys", Table)
            .unwrap()
            .send_all(rows.collect(), WAIT)
            .unwrap();
        store.close().unwrap();
    };
    write(&[("a", "a1"), ("b", "b1"), ("c", "c1")]);
    site.run("copy d backup");
    write(&[("a", "lost"), ("b", "lost"), ("new", "lost")]);
    site.run(&push);
    std::fs::remove_dir_all(site.path("d")).unwrap();
    site.run("copy backup d");
    write(&[("b", "b2")]);
    site.expect(
        &format!("{push} --resume-at keys-0=3"),
        0,
        "pushed keys-0 records=4 ",
    );
    site.run(&format!("pull plain keys {cluster}"));
    site.run(&format!("pull e {cluster} --groups"));
    let table = open(&site, "e").named("keys");
    for (key, value) in [("a", "a1"), ("b", "b2"), ("c", "c1"), ("new", "-")] {
        assert_eq!(get(&table, key), value);
        let in_cluster = site
            .output(&format!("get plain keys {key} --template %v"))
            .stdout;
        assert_eq!(text(Some(&in_cluster)).trim(), value.trim_matches('-'));
    }

    // The old directory's table must not replace those values, under any name.
    site.run(&format!("pull f {cluster} --take-over"));
    site.expect(
        &format!("{push} --source old"),
        1,
        "pass --rename keys=TARGET",
    );
    site.run(&format!("{push} --source old --rename keys=keys-old"));
    Restore::begin(&RealFs, &site.path("f")).unwrap();
    site.expect(&format!("push f {cluster} --groups"), 1, "has not finished");
}

#[test]
fn a_backup_by_name_has_the_records_of_all_sources() {
    let (site, cluster) = (Site::new(), cluster("both"));
    for (dir, more) in [("one", " --groups"), ("two", "")] {
        append(&site, dir, "both", dir);
        site.run(&format!("push {dir} {cluster} --create{more}"));
    }
    site.assert_committed("both-0", "one two");
    let parts = ["this is a plain copy", "both-0 records=2 "];
    site.expect_all(&format!("pull e both {cluster} --groups"), 0, &parts);
}

#[test]
fn what_clients_append_after_a_push_without_transactions_is_restored() {
    let (site, cluster) = (Site::new(), cluster("bulk"));
    append(&site, "d", "bulk", "a");
    site.run(&format!("push d {cluster} --create --at-least-once"));
    site.run(&format!("push d {cluster} --groups"));
    site.kafka("put bulk-0 k b");
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(history(&site, "e", "bulk"), "a b");
}

#[test]
fn a_second_return_to_a_backup_has_the_jobs_that_the_first_had_finished() {
    let (site, cluster) = (Site::new(), cluster("twice"));
    let push = format!("push d {cluster} --create --groups --resume-at twice-0=40");
    let send = |count| {
        let store = open(&site, "d");
        let queue = declare(&store, "twice", Queue, |options| {
            options.max_bytes = Setting::Limit(1 << 20);
            options.groups = vec!["twice".to_owned()];
        });
        for seed in 0..count {
            queue.send("k", noise(seed, 10_000)).unwrap();
        }
        store.close().unwrap();
    };
    let go_back = || {
        std::fs::remove_dir_all(site.path("d")).unwrap();
        site.run("copy backup d");
    };
    send(40);
    site.run("copy d backup");
    send(1);
    site.run(&format!("push d {cluster} --create --groups"));
    go_back();
    let store = open(&site, "d");
    let queue = store.named("twice");
    store
        .ack(drain(&queue.subscribe("twice").unwrap())[39].token, WAIT)
        .unwrap();
    store.close().unwrap();
    site.run("delete-records d twice-0 --before 40 --apply");
    site.run(&push);
    go_back();
    site.expect(&push, 0, "is sent again from its start");
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(
        jobs(&open(&site, "e").named("twice"), Some("twice"), None).len(),
        40
    );
}

#[test]
fn a_refused_correction_ends_the_push_and_a_client_outlasts_a_lost_tail() {
    let (site, cluster) = (Site::new(), cluster("undo"));
    let push = format!("push d {cluster} --create --groups");
    let write = |value: &str| {
        let store = open(&site, "d");
        let table = store.topic("undo-table", Table).unwrap();
        table.send("k", value).unwrap();
        store.close().unwrap();
    };
    append(&site, "d", "undo", "kept");
    write(&noise(0, 50_000));
    site.run(&push);
    site.run("copy d backup");
    site.kafka("put undo-0 k client");
    append(&site, "d", "undo", "lost");
    write("lost");
    site.run(&push);
    std::fs::remove_dir_all(site.path("d")).unwrap();
    site.run("copy backup d");
    let resume = format!("{push} --resume-at undo-0=1 --resume-at undo-table-0=1");
    site.kafka("alter TOPIC undo-table max.message.bytes 1000");
    site.expect(&resume, 1, "max.message.bytes");
    site.kafka("alter TOPIC undo-table max.message.bytes 1000000");
    site.run(&resume);
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(history(&site, "e", "undo"), "kept client");
    assert_eq!(
        get(&open(&site, "e").named("undo-table"), "k"),
        noise(0, 50_000)
    );
}
