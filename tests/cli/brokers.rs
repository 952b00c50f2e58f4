//! Whole topics, several log directories, and the answers that come from a broker's internal topics.

use std::fs;

use crate::examples::Shell;
use crate::support::engine::{Home, log};
use crate::support::tree;

/// The configured broker in `data`, with `clicks-1` and `ledger-0` moved to a second directory `more`.
fn two_disks() -> Shell {
    let shell = Shell::on("configured-broker");
    shell.run("mkdir more; mv data/clicks-1 data/ledger-0 more; echo log.dirs=data,more > server.properties");
    shell
}

#[track_caller]
pub(crate) fn assert_prints(shell: &Shell, line: &str, part: &str) {
    let text = shell.run(&format!("exec 2>&1; {line}"));
    assert!(text.contains(part), "{line}: no {part:?} in:\n{text}");
}

#[test]
fn commands_take_a_topic_across_directories() {
    let shell = two_disks();
    for dirs in ["data,more", "--properties server.properties"] {
        let each = ["0\n", "1\n", "2\n"].map(|line| line.repeat(100)).concat();
        assert_eq!(
            shell.run(&format!("klog cat {dirs} clicks --template %p")),
            each
        );
        assert_eq!(
            shell.run(&format!("klog stat {dirs} clicks | grep -c '^log '")),
            "3\n"
        );
        for (line, part) in [
            (
                "cat D clicks --print-partition --from -1",
                "\nclicks-1\t99\t",
            ),
            (
                "cat D clicks --format json",
                r#"{"topic":"clicks","partition":2,"offset":0,"#,
            ),
            (
                "cat D clicks --format raw # exits with 2",
                "name one partition",
            ),
            (
                "cat D clocks # exits with 1",
                "no topic or partition clocks",
            ),
            (
                "offsets D clicks --timestamp latest",
                "clicks-1 time -1 offset=100 ",
            ),
            (
                "offsets D ledger-0 --timestamp 2026-12-01T12:00+01:00",
                " offset=50 ",
            ),
            (
                "cat D ledger --from 2026-12-01 -n 1 --template '<%o>'",
                "<50>",
            ),
            (
                "cat D ledger --from @1796083200 -n 1 # exits with 2",
                "epoch seconds",
            ),
            (
                "cat D ledger --from @20261201 -n 1 # exits with 2",
                "write 2026-12-01",
            ),
            ("verify D clicks", "verified logs=3 "),
            ("ls D", "ledger-0 start=0 end=100 "),
            ("config D ledger", "\nretention.ms=-1 "),
            (
                "config D ledger --config 'retention.ms=7d,cleanup.policy=[compact,delete]'",
                "\nretention.ms=604800000 ",
            ),
            ("du D", " 3  topic     clicks\n"),
        ] {
            assert_prints(
                &shell,
                &format!("klog {}", line.replace(" D", &format!(" {dirs}"))),
                part,
            );
        }
    }
    shell.run("klog copy data,more backup clicks; cmp <(klog cat backup clicks) <(klog cat data,more clicks)");
    shell.run(
        "klog copy data,more a,b; test -f a/meta.properties; test -d b/ledger-0; klog verify a,b",
    );
}

#[test]
fn a_partition_is_never_created_twice() {
    let shell = two_disks();
    let append = "echo x | klog append --create --template %v";
    assert_prints(
        &shell,
        &format!("{append} data,more ledger-0"),
        "first=100 ",
    );
    assert_prints(
        &shell,
        &format!("{append} data ledger-0 --properties server.properties # exits with 1"),
        "stored in more",
    );
    shell.run(&format!("klog copy more backup; {append} backup ledger-0"));
    assert_prints(
        &shell,
        "klog copy backup data --properties server.properties # exits with 1",
        "stored in more",
    );
    assert_prints(
        &shell,
        "klog copy backup data,more",
        "ledger-0 start=0 end=102 ",
    );
    shell.run("test ! -e data/ledger-0");
    // Nothing names the other directory here.
    assert_prints(
        &shell,
        &format!("{append} data ledger-0"),
        "the cluster already has ledger-0",
    );
    assert_prints(
        &shell,
        "klog verify data,more # exits with 1",
        "holds this partition too",
    );
}

#[test]
fn names_with_commas_and_numbers_keep_their_meaning() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("mkdir a,b; for log in t-1 t-1-0 u-2026-0; do echo $log | klog append a,b/d $log --create --template %v; done");
    assert_eq!(
        shell.run("for name in t-1 u-2026; do klog cat a,b/d $name --template %v; done"),
        "t-1\nu-2026-0\n"
    );
}

#[test]
fn following_a_topic_prints_new_records_of_every_partition() {
    let shell = two_disks();
    let printed = shell.run(
        "timeout 120 klog cat data,more clicks --from -1 -f -n 5 --template '%p %o' | { read; read; read
         for p in 0 2; do echo x | klog append data clicks-$p --template %v >&2; done; sort; }",
    );
    assert_eq!(printed, "0 100\n2 100\n");
}

#[test]
fn du_ranks_everything_and_strays_are_mentioned() {
    let shell = Shell::on("kafka-4.4.0-broker");
    shell
        .run("mv data/rolled-0 data/rolled-0.0123456789abcdef0123456789abcdef-stray; sync -f data");
    let usage: serde_json::Value = shell.run("klog du data --json").parse().unwrap();
    let entries = usage["entries"].as_array().unwrap();
    assert!(
        entries
            .iter()
            .rev()
            .is_sorted_by_key(|entry| entry["bytes"].as_u64())
    );
    for kind in ["topic", "stray", "deleted", "metadata"] {
        assert!(
            entries
                .iter()
                .any(|entry| entry["kind"] == kind && entry["bytes"] != 0),
            "{kind}"
        );
    }
    let blocks = shell.run("find data -type f -printf '%b\\n'");
    assert_eq!(
        usage["bytes"],
        blocks
            .lines()
            .map(|n| 512 * n.parse::<u64>().unwrap())
            .sum::<u64>()
    );
    assert_prints(&shell, "klog stat data", "is a stray log");
    assert_prints(&shell, "klog verify data", "is a stray log");
}

#[test]
fn a_hanging_transaction_comes_with_its_id_and_its_remedy() {
    let shell = Shell::on("kafka-4.4.0-broker");
    let hanging = "klog transactions data payments --hanging --now-ms 2030-01-01";
    assert_prints(&shell, hanging, " transactional_id=t2-open\n");
    assert_prints(
        &shell,
        hanging,
        " abort --topic payments --partition 0 --start-offset 342\n",
    );
    assert_prints(&shell, "klog report data payments -o -", ">t2-open<");
}

/// Two tagged fields: the leader 2, and the replicas 2, 1 and 3.
const THREE_REPLICAS: &[u8] = b"\x02\x01\x04\0\0\0\x02\x02\x0d\x04\0\0\0\x02\0\0\0\x01\0\0\0\x03";

/// Adds a change of `plain-0` with these tagged fields to the metadata of the broker in `data`.
fn change_partition(shell: &Shell, fields: &[u8]) {
    let dir = shell.path().join("data");
    let id = klog::unstable::format::partition_metadata::parse(
        &fs::read(dir.join("plain-0/partition.metadata")).unwrap(),
    )
    .unwrap();
    let partition_change = [&[1, 5, 0, 0, 0, 0, 0], &id.0[..], fields].concat();
    crate::topic_config::append_metadata(
        &dir,
        crate::topic_config::METADATA_END,
        &[&partition_change],
    );
}

#[test]
fn a_replicated_partition_keeps_the_brokers_high_watermark() {
    let on_broker = |fields: &[u8]| {
        let shell = Shell::on("configured-broker");
        change_partition(&shell, fields);
        shell.run("sed -i 's/^plain 0 .*/plain 0 60/' data/replication-offset-checkpoint");
        shell
    };
    let committed = "klog cat data plain --committed | wc -l";
    assert_eq!(on_broker(&[0]).run(committed).trim(), "100");

    let shell = on_broker(THREE_REPLICAS);
    assert_eq!(shell.run(committed).trim(), "60");
    assert_eq!(shell.run("klog cat data plain | wc -l").trim(), "100");
    let manager = klog::Manager::open_dir(shell.path().join("data")).unwrap();
    let partition = klog::TopicPartition::new("plain", 0);
    let log = manager.get_or_create_log(&partition, &klog::CreateOptions::default());
    assert_eq!(log.unwrap().high_watermark(), klog::Offset(60));
    manager.close().unwrap();
    assert_eq!(shell.run(committed).trim(), "60");

    shell.run("klog copy data copy plain; klog backup data -o p.tar; klog restore p.tar restored");
    shell.run("klog copy data history plain --keep 9000d");
    // A history takes whole batches, which have 25 records.
    assert_eq!(shell.run("klog cat history plain | wc -l").trim(), "50");
    for dir in ["copy", "restored"] {
        assert_eq!(shell.run(&committed.replace("data", dir)).trim(), "60");
    }
    let crashed = on_broker(THREE_REPLICAS);
    crashed.run(
        "f=$(ls data/__cluster_metadata-0/*.log | tail -1); head -c 40 $f > torn; cat torn >> $f",
    );
    assert_eq!(crashed.run(committed).trim(), "60");
    crashed.run("truncate -s 100 data/__cluster_metadata-0/*.checkpoint");
    assert_eq!(crashed.run(committed).trim(), "60");

    let store = klog::Store::open(shell.path().join("data")).unwrap();
    let mut options = klog::store::SubscribeOptions::default();
    options.stop_at_end = true;
    let endless = &klog::Patience::ENDLESS;
    let reader = store.named("plain").subscribe_with(None, &options, endless);
    let reader = reader.unwrap();
    assert_eq!(
        std::iter::from_fn(|| reader.receive(endless).ok()).count(),
        60
    );
    store.close().unwrap();

    shell.run("klog config data plain --release-high-watermark");
    assert_eq!(shell.run(committed).trim(), "100");
    shell.run("klog copy data history plain; cmp <(klog cat data plain) <(klog cat history plain)");
}

#[test]
fn adopt_warns_about_other_replicas() {
    let adopt = |replicas: &[u8]| {
        let shell = Shell::on("configured-broker");
        shell.run("rm data/plain-0/0*; echo v | klog append own plain-0 --create --template %v");
        change_partition(&shell, replicas);
        shell.run("klog adopt own data plain-0 2>&1")
    };
    let said = adopt(&[0]);
    assert!(!said.contains("warning"), "{said}");
    let said = adopt(THREE_REPLICAS);
    assert!(
        said.contains("brokers [2, 3] also") && said.contains("on every replica"),
        "{said}"
    );
}

#[test]
fn adopt_refuses_records_that_the_broker_would_delete_and_changes_nothing() {
    let shell = Shell::on("configured-broker");
    shell.run(
        "rm data/plain-0/0*; klog recover data
         echo 1600000000000 v | klog append own plain-0 --create --template '%T %v'",
    );
    let content = || ["own", "data"].map(|dir| tree::content(&shell.path().join(dir)));
    let before = content();
    let said = shell.run("klog adopt own data plain-0 2>&1 # exits with 1");
    assert!(
        said.contains("retention.ms is 60 d") && said.contains("--topic plain"),
        "{said}"
    );
    for (before, after) in before.iter().zip(&content()) {
        assert_eq!(tree::differences(before, after), [""; 0]);
    }
}

#[test]
fn the_report_shows_consumer_lag() {
    let shell = Shell::on("klog-0.1.0");
    let manager = Home::at(&shell.path().join("data")).open();
    let orders = log(&manager, "orders-0");
    manager
        .commit_offset(
            &orders,
            "<billing>",
            orders.end_offset() + -7,
            klog::WriteDurability::PageCache,
        )
        .unwrap();
    let row = format!("&lt;billing&gt; orders-0 {} 7 ", orders.end_offset() + -7);
    manager.close().unwrap();
    for name in ["", "orders-0"] {
        assert_prints(
            &shell,
            &format!("klog report data {name} -o - | sed -E 's/(<[^>]*>)+/ /g'"),
            &row,
        );
    }
}
