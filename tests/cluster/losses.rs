//! A state keeps what its store has lost, and says when it is stale.

use std::fs;

use klog::TopicKind::{History, Queue};

use crate::site::Site;
use crate::stores::*;

#[test]
fn lost_segments_stay_in_the_state_until_they_are_omitted() {
    let (site, cluster) = (Site::new(), cluster("thinned"));
    let push =
        format!("push d {cluster} --create --groups --continue-after deleted,lost-tail,recreated");
    for value in ["1", "2"] {
        open(&site, "d")
            .topic("thinned", History)
            .unwrap()
            .send("k", value)
            .unwrap();
        roll_all(&site);
    }
    site.run(&push);
    let restored = |dir: &str| {
        site.run(&format!("pull {dir} {cluster} --groups"));
        values(&records(&open(&site, dir).named("thinned")))
    };
    let mut follower = site.spawn(&format!("{push} --follow"));
    open(&site, "d").named("thinned").send("k", "3").unwrap();
    site.assert_committed("thinned-0", "1 2 3");
    fs::remove_file(site.path(&format!("d/thinned-0/{:020}.log", 0))).unwrap();
    assert_eq!(follower.wait().code(), Some(1));
    site.run("repair d --apply");
    site.expect_all(
        &push,
        1,
        &["the lost segments of thinned-0", "pull --take-over"],
    );
    assert_eq!(restored("e"), "1 2 3");
    site.run(&format!("{push},omitted"));
    site.run(&push);
    assert_eq!(restored("f"), "2 3");
}

#[test]
fn a_backup_that_lacks_only_timers_needs_an_override() {
    let (site, cluster) = (Site::new(), cluster("timed"));
    let push = format!("push d {cluster} --create --groups --continue-after deleted");
    set_timer(&open(&site, "d").topic("timed", Queue).unwrap(), "old");
    site.run("copy d backup");
    set_timer(&open(&site, "d").named("timed"), "new");
    site.run(&push);
    site.run("copy backup d --force");
    site.expect(&push, 1, "some of its timers");
    site.run(&format!("pull e {cluster} --groups"));
    assert_eq!(
        jobs(&open(&site, "e").named("timed"), None, None),
        ["old", "new"]
    );
    site.run(&format!("{push},lost-tail"));
    site.run(&push);
}

#[test]
fn a_state_says_its_age_and_a_repeated_pull_spares_the_store_that_has_taken_over() {
    let (site, cluster) = (Site::new(), cluster("retaken"));
    let queue = |dir| open(&site, dir).topic("retaken", Queue).unwrap();
    worker(&queue("d"), "retaken");
    queue("d").send("k", "job").unwrap();
    site.run(&format!("push d {cluster} --create --groups"));
    site.expect(&format!("push d {cluster}"), 0, "--groups is missing");
    site.expect(&format!("push d {cluster} --status"), 0, " ago;");
    let status = site.run(&format!("push d {cluster} --status --json"));
    let first: serde_json::Value = serde_json::from_str(status.lines().next().unwrap()).unwrap();
    assert!(first["state_age_ms"].as_u64() > Some(0));

    // An operator has cleaned up the empty topic.
    site.kafka("delete retaken.dead.retaken");
    site.run(&format!("pull e {cluster} --groups"));
    site.expect(
        &format!("pull e {cluster} --take-over"),
        0,
        "needs none of its records",
    );
    site.run("jobs e retaken --group retaken --state waiting --discard --apply");
    for mode in ["--take-over", "--groups"] {
        site.expect(&format!("pull e {cluster} {mode}"), 0, "is left unchanged");
        assert_eq!(jobs(&queue("e"), Some("retaken"), None), [""; 0]);
    }
    site.run(&format!("push e {cluster} --create --groups"));
    site.run(&format!("pull f {cluster} --groups"));
}

#[test]
fn no_loss_passes_in_silence_in_the_commits_in_unsent_records_or_in_a_standby() {
    let (site, cluster) = (Site::new(), cluster("holes"));
    let push = format!("push d {cluster} --create --groups");
    worker(&open(&site, "d").topic("holes", Queue).unwrap(), "holes");
    for value in ["sent", "lost", "later"] {
        open(&site, "d").named("holes").send("k", value).unwrap();
        roll_all(&site);
        if value == "sent" {
            site.run(&push);
        }
    }
    let pull = format!("pull e {cluster} --groups");
    site.run(&pull);
    for (log, base, line) in [
        ("d/__consumer_offsets", 0, &push),
        ("d/holes", 1, &push),
        ("e/holes", 0, &pull),
    ] {
        let segment = site.path(&format!("{log}-0/{base:020}.log"));
        fs::rename(&segment, site.path("aside")).unwrap();
        site.expect(line, 1, " lost ");
        fs::rename(site.path("aside"), &segment).unwrap();
    }
    site.run(&push);
    site.assert_committed("holes-0", "sent lost later");

    let commits = site.path("d/__consumer_offsets-0");
    for is_whole_log in [false, true] {
        if is_whole_log {
            fs::remove_dir_all(&commits).unwrap();
        } else {
            fs::remove_file(commits.join(format!("{:020}.log", 0))).unwrap();
        }
        site.run("repair d --apply");
        site.expect(&push, 1, "its lost committed offsets");
        site.run(&format!("{push} --continue-after omitted"));
        site.run(&push);
    }
}

#[test]
fn a_store_that_lacks_only_commits_needs_an_override() {
    let (site, cluster) = (Site::new(), cluster("recommit"));
    let push = format!("push d {cluster} --create --groups");
    let finish_one = || {
        let store = open(&site, "d");
        let member = worker(&store.named("recommit"), "recommit");
        let job = member.receive(WAIT).unwrap();
        store.ack(job.token, WAIT).unwrap();
    };
    for value in ["1", "2", "3", "4"] {
        open(&site, "d")
            .topic("recommit", Queue)
            .unwrap()
            .send("k", value)
            .unwrap();
    }
    site.run("copy d unread");
    finish_one();
    site.run("copy d begun");
    finish_one();
    site.run(&push);
    for backup in ["begun", "unread"] {
        fs::remove_dir_all(site.path("d")).unwrap();
        site.run(&format!("copy {backup} d"));
        site.expect(&push, 1, "its lost committed offsets");
        site.run(&format!("{push} --continue-after lost-tail"));
        finish_one();
        site.run(&push);
    }

    fs::remove_dir_all(site.path("d")).unwrap();
    site.run(&format!("pull d {cluster} --take-over"));
    fs::remove_dir_all(site.path("d/__consumer_offsets-0")).unwrap();
    site.expect(&push, 1, "its lost committed offsets");
}

#[test]
fn a_pull_reports_what_its_directory_has_lost() {
    let site = Site::new();
    site.kafka("create dwindled 1 retention.ms=-1");
    site.kafka("produce dwindled-0 none plain 0 20");
    site.run("pull d dwindled -b");
    let segment = site.path(&format!("d/dwindled-0/{:020}.log", 0));
    let bytes = fs::read(&segment).unwrap();
    fs::remove_file(&segment).unwrap();
    site.expect("pull d dwindled -b", 1, "it has lost");
    fs::write(&segment, bytes).unwrap();
    site.expect("pull d dwindled -b", 0, " end=20");
    fs::remove_dir_all(site.path("d/dwindled-0")).unwrap();
    site.expect("pull d dwindled -b", 1, "dwindled-0 is missing");
}
