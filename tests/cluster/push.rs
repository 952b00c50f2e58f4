//! `klog push` with one broker.

use std::fs;

use klog::{CreateOptions, Offset, WriteDurability};

use crate::harness::wait_until;
use crate::site::{PASSWORD, Site};
use crate::support::engine::log;
use crate::support::producing::step;
use crate::support::{fixture, tree};

#[test]
fn push_then_pull_over_sasl_ssl_gives_the_same_records() {
    const TOPICS: &str = "codec-gzip codec-lz4 codec-none codec-snappy codec-zstd compacted edge empty payments spread trimmed";
    let site = Site::new();
    fs::rename(&fixture::extract("kafka-4.4.0-broker").dir, site.path("d")).unwrap();
    // Compaction in the cluster would change the records before they are compared.
    site.kafka("create compacted 1");
    let before = tree::times(&site.path("d"));
    let push = format!("push d {TOPICS} -F secure --timeout 10s");
    let open = "payments-0: the open transaction of producer ";
    site.expect(&format!("{push} --create"), 1, open);
    assert!(
        site.expect(&push, 1, open)
            .lines()
            .all(|line| line.contains(" records=0 "))
    );
    assert_eq!(tree::times(&site.path("d")), before);
    site.run(&format!(
        "pull e {TOPICS} -F secure -X sasl.mechanism=PLAIN"
    ));
    for topic in TOPICS.split(' ') {
        let [sent, pulled] = ["d", "e"].map(|dir| {
            site.run(&format!(
                "cat {dir} {topic} --committed --template %T|%p|%k|%v|%h"
            ))
        });
        assert_eq!(sent.lines().count(), pulled.lines().count(), "{topic}");
        for (sent, pulled) in sent.lines().zip(pulled.lines()) {
            // librdkafka cannot send the timestamp 0.
            let sent = sent
                .strip_prefix("0|")
                .map_or_else(|| sent.to_owned(), |rest| format!("1|{rest}"));
            assert!(sent == pulled, "{topic}: {sent:.200} became {pulled:.200}");
        }
    }
    site.run("verify e");
    site.run("push d empty -F secure --status -X debug=all");
    site.expect(
        &format!("push d -F secure --follow -X sasl.password={PASSWORD}2"),
        1,
        "cannot log in",
    );
    site.expect(
        "pull e edge -F secure -X ssl.ca.location=.",
        1,
        "certificate verify failed",
    );
}

#[test]
fn sources_share_a_topic_and_groups_skip_no_record() {
    let site = Site::new();
    site.append("other", "shops-0", "x y");
    site.run("push other -b --create");
    site.append("d", "shop-0", "a same");
    site.run("push d -b --rename shop=shops");
    site.append("d", "shop-0", "same same b");
    let manager = site.home("d").open();
    for (group, offset) in [("early", 0), ("middle", 3), ("late", 5)] {
        manager
            .commit_offset(
                &log(&manager, "shop-0"),
                group,
                Offset(offset),
                WriteDurability::default(),
            )
            .unwrap();
    }
    manager.close().unwrap();
    fs::rename(site.path("d"), site.path("moved")).unwrap();
    site.assert_committed("shops-0", "x y a same");
    wait_until(|| {
        site.run("push moved -b --rename shop=shops --status")
            == "status shop-0 next=2 end=5 unsent=3\n"
    });
    let output = site.output("push moved -b --rename shop=shops --groups");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.success() && said.contains("pushed shop-0 records=3 next=5"),
        "{said}"
    );
    // Markers take the offsets 2 and 5.
    for (group, offset) in [("early", 3), ("middle", 7), ("late", 9)] {
        let text = format!(
            "group {group} starts at offset 0 of shops-0, although its position in this source is offset {offset}."
        );
        assert!(said.contains(&text), "{said}");
    }
    site.assert_committed("shops-0", "x y a same same same b");
    let resume = |group| site.consume(&format!("shops-0 read_committed {group} resume"));
    assert_eq!(
        ["early", "middle", "late"].map(resume),
        ["x y a same same same b"; 3]
    );
    site.run("push moved -b --rename shop=shops --groups");
    assert_eq!(resume("early"), "", "a group was moved back");
}

#[test]
fn a_source_that_lost_records_stops_the_push() {
    let site = Site::new();
    site.append("d", "lossy-0", "a b c");
    site.run("push d -b --create");
    let manager = site.home("d").open();
    manager
        .truncate_to(&log(&manager, "lossy-0"), Offset(1))
        .unwrap();
    manager.close().unwrap();
    site.expect(
        "push d -b",
        1,
        "it ends at offset 1, but was pushed up to 3",
    );
    site.append("d", "lossy-0", "B C D");
    site.expect(
        "push d -b",
        1,
        "offset 2 is no longer the record that was pushed; the new records start at offset 1",
    );
    site.expect(
        "push d -b --resume-at lossy-0=9",
        1,
        "9 is beyond the log end",
    );
    site.expect("push d -b --resume-at lossy-1=1", 1, "not among the logs");
    site.run("push d -b --resume-at lossy-0=1");

    site.append("d", "lossy-0", "e f g");
    let manager = site.home("d").open();
    manager
        .delete_records(&log(&manager, "lossy-0"), Offset(6))
        .unwrap();
    manager.close().unwrap();
    site.expect("push d -b", 1, "offsets 4..5 were deleted locally");
    site.run("push d -b --resume-at start");

    fs::remove_dir_all(site.path("d")).unwrap();
    site.append("d", "lossy-0", "new");
    site.expect("push d -b", 1, "the log was re-created");
    site.expect("push d -b --resume-at start", 0, " records=1 ");
    site.expect("push d -b --resume-at start", 0, " records=0 ");
    site.assert_committed("lossy-0", "a b c B C D g new");

    site.kafka("delete lossy");
    site.kafka("create lossy 1");
    site.expect("push d -b", 1, "re-created or truncated in the cluster");
}

#[test]
fn a_re_created_target_is_reported_even_if_others_have_refilled_it() {
    const GONE: &str = "the original topic no longer exists";
    let site = Site::new();
    site.append("d", "refilled-0", "a");
    let mut follower = site.spawn("push d -b --create --follow");
    site.wait_for(&mut follower, "push d -b --status", " next=1 ");
    // Stopped, so that it finds the topic refilled and not missing.
    follower.signal("STOP");
    site.kafka("delete refilled");
    wait_until(|| !site.succeeds("push d -b --status"));
    site.expect("push d -b --status", 1, GONE);
    site.kafka("create refilled 1");
    site.append("other", "refilled-0", "x y z");
    site.run("push other -b");
    site.append("d", "refilled-0", "b");
    follower.signal("CONT");
    wait_until(|| follower.0.try_wait().unwrap().is_some());
    assert!(site.errors().contains(GONE), "{}", site.errors());
    assert!(!site.errors().contains("history"), "{}", site.errors());
    site.expect("push d -b", 1, GONE);
    site.run("push d -b --resume-at start");
    site.assert_committed("refilled-0", "x y z a b");
}

#[test]
fn a_log_that_joins_another_directory_is_not_sent_twice() {
    let site = Site::new();
    site.append("d", "home-0", "a");
    site.append("e", "guest-0", "b");
    site.run("push d -b --create --source first");
    site.run("push e -b --create --source second");
    site.expect("push d,e -b", 1, "separately with --source second");
    fs::rename(site.path("e/guest-0"), site.path("d/guest-0")).unwrap();
    site.append("d", "guest-0", "c");
    site.expect("push d -b", 1, "separately with --source second");
    site.run("push d guest -b --source second");
    site.assert_committed("guest-0", "b c");
}

#[test]
fn a_deleted_progress_topic_is_restored_by_a_running_pusher_or_by_hand() {
    const PUSH: &str = "push d -b --create --progress-topic fragile";
    const STATUS: &str = "push d -b --status --progress-topic fragile";
    let site = Site::new();
    site.append("d", "kept-0", "a b");
    site.run(PUSH);
    // A partition that appears between two runs is added too.
    site.append("d", "kept-1", "x");
    let mut follower = site.spawn(&format!("{PUSH} --follow --timeout 5s"));
    site.wait_for(&mut follower, STATUS, "kept-1 next=1 ");
    site.kafka("delete fragile");
    site.append("d", "kept-0", "c");
    wait_until(|| site.errors().contains("has lost the progress of kept-1"));
    site.wait_for(&mut follower, STATUS, "kept-0 next=3 ");
    drop(follower);
    site.append("d", "kept-0", "d");
    site.run(&format!(
        "{PUSH}2 --resume-at kept-0=3 --resume-at kept-1=1"
    ));
    site.assert_committed("kept-0", "a b c d");
    site.assert_committed("kept-1", "x");
}

#[test]
fn a_refused_or_corrupt_record_is_named_and_not_skipped() {
    let site = Site::new();
    let values = format!("a {} c", "b".repeat(3000));
    site.append("d", "strict-0", &values);
    site.expect("push d -b", 1, "--create");
    site.kafka("create strict 1 max.message.bytes=2000");
    site.expect(
        "push d -b -X compression.codec=none",
        1,
        "MESSAGE_TOO_LARGE: cannot send offset 1 to strict-0",
    );
    site.expect(
        "push d -b --progress-topic strict strict",
        1,
        "progress would expire",
    );
    site.run("push d -b");
    site.assert_committed("strict-0", &values);

    site.append("d", "strict-0", "d @@@@ f");
    let segment = site.path("d/strict-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(4).position(|found| found == b"@@@@").unwrap();
    bytes[at] ^= 1;
    fs::write(segment, bytes).unwrap();
    site.expect(
        "push d -b",
        1,
        "CORRUPT_MESSAGE: strict-0 (run `klog repair --salvage`",
    );
    site.append("wide", "strict-2", "a");
    site.expect(
        "push wide -b --create",
        1,
        "cannot push strict-2: topic strict has too few partitions",
    );
}

#[test]
fn following_picks_up_partitions_until_a_second_pusher_fences_it() {
    let site = Site::new();
    for (topic, mode) in [("once", ""), ("least", " --at-least-once")] {
        let (push, first, second) = (
            format!("push {topic} -b{mode}"),
            format!("{topic}-0"),
            format!("{topic}-1"),
        );
        let status = format!("{push} --status");
        site.append(topic, &first, "a");
        let mut follower = site.spawn(&format!("{push} --create --follow"));
        site.wait_for(&mut follower, &status, "-0 next=1 ");
        site.append(topic, &first, "b");
        site.append(topic, &second, "c");
        site.wait_for(&mut follower, &status, "-1 next=1 ");
        site.run(&push);
        site.append(topic, &first, "d");
        wait_until(|| follower.0.try_wait().unwrap().is_some());
        assert!(
            site.errors().contains("PRODUCER_FENCED"),
            "{}",
            site.errors()
        );
        site.run(&push);
        site.assert_committed(&first, "a b d");
        site.assert_committed(&second, "c");
    }
}

#[test]
fn a_replica_is_pushed_up_to_its_high_watermark() {
    let site = Site::new();
    site.append("d", "replica-0", "a b c d");
    let owner = site.home("d").open();
    let options = CreateOptions {
        is_watermark_manual: true,
        ..CreateOptions::default()
    };
    let partition = klog::TopicPartition::new("replica", 0);
    let replica = owner.get_or_create_log(&partition, &options).unwrap();
    let commit = |offset| {
        replica.set_high_watermark(Offset(offset)).unwrap();
        owner.checkpoint().unwrap();
    };
    commit(2);
    site.expect(
        "push d -b --create",
        0,
        "replica-0: the replica's high watermark holds back the records from offset 2",
    );
    site.assert_committed("replica-0", "a b");

    let mut follower = site.spawn("push d -b --follow");
    commit(3);
    site.wait_for(&mut follower, "push d -b --status", "replica-0 next=3 ");
    drop(follower);
    site.assert_committed("replica-0", "a b c");

    owner.close().unwrap();
    site.run("config d replica --release-high-watermark");
    site.expect_no_warning("push d -b");
    site.assert_committed("replica-0", "a b c d");
}

#[test]
fn a_single_push_waits_for_the_transactions_that_were_open_at_its_start() {
    let site = Site::new();
    site.append("d", "undecided-0", "a");
    let owner = site.home("d").open();
    let log = log(&owner, "undecided-0");
    step("T 7/0 0+1").at_offsets(&log, 1, 1);
    site.expect_all(
        "push d -b --create --timeout 5s",
        1,
        &[
            "undecided-0: the open transaction of producer 7 holds back the records from offset 1 on",
            "undecided-0 records=1 next=1",
        ],
    );

    step("C 7/0 0").at_offsets(&log, 2, 2);
    step("T 8/0 0+1").at_offsets(&log, 3, 3);
    let mut push = site.spawn("push d -b --timeout 5m");
    site.wait_for(&mut push, "push d -b --status", "undecided-0 next=3 ");
    // This one begins after the start, and stays open.
    step("T 9/0 0+1").at_offsets(&log, 4, 4);
    step("C 8/0 0").at_offsets(&log, 5, 5);
    wait_until(|| push.0.try_wait().unwrap().is_some());
    assert!(push.0.wait().unwrap().success(), "{}", site.errors());
    site.expect("push d -b --status", 0, "undecided-0 next=4 ");
}
