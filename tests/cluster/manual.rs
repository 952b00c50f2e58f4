//! The samples of docs/operating/cluster.md. `unattended` runs its systemd unit.

use std::fs;

use crate::harness::Cluster;
use crate::site::{PASSWORD, Site};

/// The indented lines of a section, without comments, in the form that a [`Site`] runs.
pub(crate) fn samples<const N: usize>(heading: &str) -> [String; N] {
    let page = include_str!("../../docs/operating/cluster.md");
    let (_, section) = page.split_once(&format!("# {heading}\n")).unwrap();
    let lines = section.lines().take_while(|line| !line.starts_with('#'));
    let lines = lines.filter_map(|line| line.strip_prefix("    ")?.split("  #").next());
    let lines = lines.map(|line| line.trim().trim_start_matches("klog "));
    let lines: Vec<_> = lines.map(|line| line.replace(" broker:9092", "")).collect();
    lines.try_into().unwrap()
}

/// One test, because the sections use the same topics.
#[test]
fn the_commands_of_the_page_forward_back_up_and_restore() {
    let site = Site::new();
    site.append("data", "orders-0", "a b");
    site.append("data", "users-0", "u");
    let [push, status, pull] = samples("From one machine to a cluster");
    let mut pusher = site.spawn(&push);
    site.wait_for(&mut pusher, &status, "orders-0 next=2 ");
    site.wait_for(&mut pusher, &status, "users-0 next=1 ");
    drop(pusher);
    site.assert_committed("orders-0", "a b");
    site.assert_committed("users-0", "u");
    site.expect_all(&pull, 0, &["orders-0 records=2 ", "users-0 records=1 "]);

    let [config, push, groups] = samples("Keep unsent records");
    site.run(&config);
    site.append("data", "orders-0", "c");
    let mut pusher = site.spawn(&push);
    site.wait_for(
        &mut pusher,
        &format!("{groups} --json"),
        r#""current_offset":3,"#,
    );
    site.assert_committed("orders-0", "a b c");
    site.expect(&groups, 0, "uplink");
    assert!(!site.errors().contains("orders keeps no records"));
    drop(pusher);

    let [pull, restore, follow] = samples("Back up and restore");
    site.expect(&pull, 0, "orders-0 records=1 ");
    let other = Cluster::start(1, &[]);
    let address = format!("--bootstrap-server {}", other.servers);
    site.expect_all(
        &restore.replace("-b new-broker:9092", &address),
        0,
        &["orders-0 records=3 ", "users-0 records=1 "],
    );
    drop(other);
    site.kafka("consume orders-0 read_committed shipping");
    site.kafka("put orders-0 k new");
    let mut puller = site.spawn(&follow);
    site.wait_for(&mut puller, "groups backup", "shipping");
    site.wait_for(&mut puller, "cat backup orders-0", "new");
}

#[test]
fn the_migration_of_the_page_renames_a_topic_and_moves_its_group() {
    let site = Site::new();
    site.append("data", "orders-0", "a b c");
    site.run("cat data orders-0 --group billing --count 1");
    let [push] = samples("Migrate");
    site.run(&push);
    site.assert_committed("shop-orders-0", "a b c");
    let unread = site.consume("shop-orders-0 read_committed billing resume");
    assert_eq!(unread, "b c");
}

#[test]
fn the_properties_of_the_page_log_in() {
    let site = Site::new();
    let (address, keys) = site.secure();
    let properties = samples::<4>("Connect").join("\n").replace("...", PASSWORD);
    fs::write(site.path("documented"), properties).unwrap();
    site.append("d", "documented-0", "a");
    site.run(&format!(
        "push d --create -F documented --bootstrap-server {address} -X ssl.ca.location={keys}/ca.pem"
    ));
    site.assert_committed("documented-0", "a");
}
