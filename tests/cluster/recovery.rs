//! `klog push` with logs that are stuck, and `--continue-after`.

use std::fs;

use klog::unstable::format::builder::BatchOptions;
use klog::unstable::format::codec::Codec;
use klog::{AppendOptions, Offset};

use crate::site::{Site, noise};
use crate::support::engine::{NOW, Rec, batch, log, rec};

/// Removes the last `batches` `of` equal ones as a power cut does: the segment is shorter, and nothing records that.
/// The proof that they were synced goes first, because a follower that saw both would report a loss.
fn lose_tail(site: &Site, partition: &str, batches: u64, of: u64) {
    site.home("d").forget_marker();
    fs::remove_file(site.path("d/recovery-point-offset-checkpoint")).unwrap();
    let segment = site.path(&format!("d/{partition}/00000000000000000000.log"));
    let segment = fs::OpenOptions::new().write(true).open(segment).unwrap();
    segment
        .set_len(segment.metadata().unwrap().len() / of * (of - batches))
        .unwrap();
}

#[test]
fn a_policy_continues_after_each_loss_that_it_names() {
    const PUSH: &str = "push d -b --create --continue-after";
    let site = Site::new();
    site.append("d", "unattended-0", "a b c");
    let mut follower = site.spawn(&format!("{PUSH} lost-tail --follow"));
    site.wait_for(&mut follower, "push d -b --status", " next=3 ");
    // The pusher sees the shorter log before the application has restarted.
    lose_tail(&site, "unattended-0", 2, 3);
    site.wait_for_error(
        &mut follower,
        "offsets 1..2 are now only in the cluster; continuing at offset 1",
    );
    site.append("d", "unattended-0", "B C");
    site.assert_committed("unattended-0", "a b c B C");
    drop(follower);

    lose_tail(&site, "unattended-0", 1, 3);
    site.append("d", "unattended-0", "x y");
    site.expect(
        &format!("{PUSH} deleted,recreated,refused"),
        1,
        "--resume-at unattended-0=2",
    );
    site.expect(
        &format!("{PUSH} lost-tail"),
        0,
        "offsets 2..2 are now only in the cluster",
    );

    site.append("d", "unattended-0", "m n z");
    let manager = site.home("d").open();
    manager
        .delete_records(&log(&manager, "unattended-0"), Offset(6))
        .unwrap();
    manager.close().unwrap();
    site.expect(
        &format!("{PUSH} lost-tail"),
        1,
        "offsets 4..5 were deleted locally",
    );
    site.expect(
        &format!("{PUSH} deleted"),
        0,
        "offsets 4..5 were deleted locally",
    );

    fs::remove_dir_all(site.path("d")).unwrap();
    site.append("d", "unattended-0", "new");
    site.expect(
        &format!("{PUSH} lost-tail,deleted"),
        1,
        "the log was re-created",
    );
    site.expect(&format!("{PUSH} recreated"), 0, "the log was re-created");
    site.assert_committed("unattended-0", "a b c B C x y z new");
}

#[test]
fn a_stuck_log_does_not_stop_the_others_and_is_tried_again() {
    let site = Site::new();
    site.kafka("create flowing 1");
    site.kafka("create narrow 1 max.message.bytes=2000");
    let values = format!("a {} c", noise(1, 3000));
    site.append("d", "flowing-0", "a");
    site.append("d", "narrow-0", &values);
    site.append("d", "unborn-0", "u");
    let errors = ["no topic unborn", "cannot send offset 1 to narrow-0"];
    site.expect_all("push d -b", 1, &errors);
    site.assert_committed("flowing-0", "a");
    site.assert_committed("narrow-0", "a");

    let mut follower = site.spawn("push d -b --follow --timeout 2s");
    site.wait_for_error(&mut follower, errors[1]);
    site.append("d", "flowing-0", "b");
    site.assert_committed("flowing-0", "a b");
    site.kafka("create unborn 1");
    site.kafka("alter TOPIC narrow max.message.bytes 9000");
    site.assert_committed("narrow-0", &values);
    site.assert_committed("unborn-0", "u");
    drop(follower);

    lose_tail(&site, "flowing-0", 1, 2);
    site.append("d", "unborn-0", "v");
    site.expect("push d -b", 1, "flowing-0: the log was truncated");
    site.assert_committed("unborn-0", "u v");
    site.expect(
        "push d -b --status --json",
        1,
        r#""error":"flowing-0: the log was truncated"#,
    );
}

#[test]
fn a_refused_record_is_found_in_its_batch_and_can_be_skipped() {
    let site = Site::new();
    let keyless = |record| Rec {
        key: None,
        ..record
    };
    let future = |record| Rec {
        ts: i64::MAX / 2,
        ..record
    };
    let kinds: [(_, _, &dyn Fn(Rec) -> Rec, _); 2] = [
        (
            "keyed",
            "cleanup.policy=compact",
            &keyless,
            "skipped offsets 37..38",
        ),
        (
            "timely",
            "retention.ms=-1",
            &future,
            "skipped offsets 38..38",
        ),
    ];
    for (name, config, spoil, skipped) in kinds {
        site.kafka(&format!("create {name} 1 {config}"));
        let records = (0..60).map(
            |index| match rec(NOW, &index.to_string(), &index.to_string()) {
                record if index == 37 || index == 38 => spoil(record),
                record => record,
            },
        );
        let home = site
            .home(name)
            .set_for(name, "message.timestamp.after.max.ms", i64::MAX);
        let manager = home.open();
        crate::support::engine::append(
            &log(&manager, &format!("{name}-0")),
            &records.collect::<Vec<_>>(),
        );
        manager.close().unwrap();
        let named = format!("cannot send offset 37 to {name}-0");
        site.expect_all(
            &format!("push {name} -b"),
            1,
            &[&named, "records=37 next=37"],
        );
        site.expect_all(
            &format!("push {name} -b --continue-after refused"),
            0,
            &[&named, skipped, "records=21 next=60"],
        );
        let kept: Vec<_> = (0..37)
            .chain(39..60)
            .map(|index| index.to_string())
            .collect();
        site.assert_committed(&format!("{name}-0"), &kept.join(" "));
    }
}

#[test]
fn batches_follow_a_lowered_limit_and_the_codec_of_a_large_record_is_named() {
    let site = Site::new();
    site.append("d", "shrunk-0", "a");
    let mut follower = site.spawn("push d -b --create --follow");
    site.wait_for(&mut follower, "push d -b --status", " next=1 ");
    site.kafka("alter TOPIC shrunk max.message.bytes 5000");
    crate::harness::wait_until(|| {
        site.overrides("shrunk") == "max.message.bytes=5000 retention.ms=-1"
    });
    let values: Vec<_> = (0..40).map(|seed| noise(seed, 1000)).collect();
    follower.signal("STOP");
    site.append("d", "shrunk-0", &values.join(" "));
    follower.signal("CONT");
    site.wait_for(&mut follower, "push d -b --status", " next=41 ");
    site.assert_committed("shrunk-0", &format!("a {}", values.join(" ")));
    drop(follower);

    // LZ4 has no entropy coding.
    let manager = site.home("d").open();
    let options = BatchOptions {
        codec: Codec::Zstd,
        ..BatchOptions::default()
    };
    let large = batch(&[rec(NOW, "k", &noise(1, 5500))], &options);
    log(&manager, "shrunk-0")
        .append_batches(&large, &AppendOptions::default())
        .unwrap();
    manager.close().unwrap();
    site.expect(
        "push d -b",
        1,
        "sent with the codec lz4, but is stored with zstd",
    );
    site.expect("push d -b -X compression.type=zstd", 0, "records=1 next=42");
}
