//! `klog push --local-group`.

use std::net::TcpListener;

use crate::site::Site;

#[test]
fn the_local_group_shows_and_keeps_what_is_unsent() {
    const PUSH: &str = "push d --create --local-group uplink";
    const RETAIN: &str = "retain d --config klog.unmanaged.topics=manage --now-ms +2d";
    let site = Site::new();
    let expect_lag = |lag: i64| site.expect("groups d --json", 0, &format!("\"lag\":{lag},"));
    site.kafka("create forwarded 1");
    site.append("d", "forwarded-0", "a b c");
    site.run("config d forwarded --set klog.retention.groups=uplink,retention.ms=1d");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    site.expect(
        &format!("{PUSH} --bootstrap-server {address} --timeout 1s"),
        1,
        "cannot reach",
    );
    expect_lag(3);
    site.run(RETAIN);
    site.expect("ls d", 0, " start=0 end=3 ");

    // The group catches up with a push that ran without it, and is not carried over to the cluster.
    site.run("push d -b");
    expect_lag(3);
    assert!(!site.run(&format!("{PUSH} -b --groups")).contains("uplink"));
    expect_lag(0);
    site.run(RETAIN);
    site.expect("ls d", 0, " start=3 end=3 ");

    site.append("d", "forwarded-0", "d e");
    let mut follower = site.spawn(&format!("{PUSH} -b --follow"));
    site.wait_for(&mut follower, "groups d --json", "\"lag\":0,");
    site.expect(
        &format!("{PUSH} -b"),
        1,
        "group uplink already has a consumer of forwarded-0",
    );
    site.append("d", "forwarded-0", "f");
    site.wait_for(&mut follower, "groups d --json", "\"lag\":0,");
    drop(follower);

    // Records that replace pushed ones are unsent, also while the push refuses to continue.
    site.run("truncate d forwarded-0 --at 4 --apply");
    site.append("d", "forwarded-0", "x y z");
    site.expect(&format!("{PUSH} -b"), 1, "--resume-at forwarded-0=4");
    expect_lag(3);
    site.run(&format!("{PUSH} -b --continue-after lost-tail"));
    expect_lag(0);
    site.assert_committed("forwarded-0", "a b c d e f x y z");
}

#[test]
fn a_follower_waits_for_its_directory() {
    let site = Site::new();
    site.kafka("create booted 1");
    site.expect("push d -b", 1, "does not exist");
    let mut follower = site.spawn("push d -b --follow --local-group uplink");
    site.wait_for_error(&mut follower, "does not exist yet");
    site.append("d", "booted-0", "a b");
    site.wait_for(&mut follower, "groups d --json", "\"lag\":0,");
    assert!(
        site.errors()
            .contains("topic booted keeps no records for group uplink")
    );
    site.assert_committed("booted-0", "a b");
}
