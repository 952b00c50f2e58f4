//! `klog config`, and `retain`, `clean`, `stat` and `report` under a stored or a broker's configuration.

use std::fs;
use std::path::{Path, PathBuf};

use klog::Offset;
use klog::unstable::format::builder::BatchOptions;

use crate::support::command::{Run, klog};
use crate::support::engine::{Home, Rec, batch, fill, t0};
use crate::support::fixture::{self, Fixture};
use crate::support::tree;

/// When the broker of the fixture stopped.
const STOPPED: i64 = 1_798_170_499_000;
pub(crate) const METADATA_END: i64 = 514;
const LAST_SEGMENT: &str = "__cluster_metadata-0/00000000000000000290.log";
const SNAPSHOT: &str = "__cluster_metadata-0/00000000000000000288-0000000001.checkpoint";

fn broker() -> Fixture {
    fixture::extract("configured-broker")
}

/// Runs a command on `dir`. `PROPERTIES` passes the broker's, and `+N` sets the time to N days after its stop.
fn run(dir: &Path, line: &str) -> Run {
    let properties = fixture::path("configured-broker.server.properties");
    let word = |word: &str| match word.strip_prefix('+') {
        Some(days) => format!(
            "--now-ms={}",
            STOPPED + days.parse::<i64>().unwrap() * 86_400_000
        ),
        None if word == "PROPERTIES" => format!("--properties={}", properties.display()),
        None => word.to_owned(),
    };
    let mut args: Vec<String> = line.split(' ').map(word).collect();
    args.insert(1, dir.display().to_string());
    klog(args)
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

fn segments(dir: &Path) -> tree::Content {
    let mut content = tree::content(dir);
    content.retain(|path, _| path.extension().is_some_and(|extension| extension == "log"));
    content
}

fn edit(path: PathBuf, change: impl FnOnce(&mut Vec<u8>)) {
    let mut content = fs::read(&path).unwrap();
    change(&mut content);
    // Kafka's snapshots are read-only.
    fs::remove_file(&path).unwrap();
    fs::write(path, content).unwrap();
}

pub(crate) fn append_metadata(dir: &Path, offset: i64, values: &[&[u8]]) {
    let record = |value: &&[u8]| Rec {
        value: Some(value.to_vec()),
        ..Rec::default()
    };
    let options = BatchOptions {
        base_offset: Offset(offset),
        ..BatchOptions::default()
    };
    let bytes = batch(&values.iter().map(record).collect::<Vec<_>>(), &options);
    edit(dir.join(LAST_SEGMENT), |content| content.extend(bytes));
}

/// A ConfigRecord. The resource type is 2 for a topic and 4 for a broker.
fn config_record(resource_type: u8, texts: [&str; 3]) -> Vec<u8> {
    let mut record = vec![1, 4, 0, resource_type];
    for text in texts {
        record.push(u8::try_from(text.len() + 1).unwrap());
        record.extend(text.bytes());
    }
    record.push(0);
    record
}

#[test]
fn config_agrees_with_kafka_configs() {
    let broker = broker();
    let before = tree::content(&broker.dir);
    let printed = run(&broker.dir, "config PROPERTIES").stdout;
    let (mut all, mut overrides, mut heading) = (0, 0, "");
    for line in fixture::expected("configured-broker").lines() {
        let topic = |prefix| heading.strip_prefix(prefix)?.strip_suffix(" are:");
        match (
            line.strip_prefix("  "),
            topic("All configs for topic "),
            topic("Dynamic configs for topic "),
        ) {
            (None, ..) => heading = line,
            (Some(entry), Some(topic), _) => {
                assert_has(&printed, &format!("{topic} {entry}\n"));
                all += 1;
            }
            (Some(entry), _, Some(topic)) => {
                assert_has(&printed, &format!("{topic} {entry} DYNAMIC_TOPIC_CONFIG\n"));
                overrides += 1;
            }
            _ => {}
        }
    }
    assert_eq!(
        (all, overrides),
        (80, printed.matches("DYNAMIC_TOPIC_CONFIG").count())
    );
    assert_has(
        &run(&broker.dir, "config ledger --set retention.ms=1").stderr,
        "kafka-configs",
    );
    assert_eq!(
        tree::differences(&before, &tree::content(&broker.dir)),
        [""; 0]
    );
}

#[test]
fn commands_keep_what_the_broker_keeps_and_say_why() {
    let broker = broker();
    let before = segments(&broker.dir);
    for (line, why) in [
        ("retain +999", "no configuration was given"),
        ("retain plain-0 +999", "no configuration was given"),
        ("clean +999", "no configuration was given"),
        ("clean users-0 +999", "no configuration was given"),
        ("retain PROPERTIES +0", "plain-0: no segment expired"),
        (
            "retain +999 --config ledger:retention.bytes=1000000000",
            "retention.ms=-1 DYNAMIC_TOPIC_CONFIG",
        ),
        (
            "retain +999 --config plain:retention.bytes=1000000000",
            "pass --properties",
        ),
        (
            "retain PROPERTIES +999 --config users:retention.ms=1",
            "users-0: left alone: its topic is compacted",
        ),
        (
            "retain plain-0 PROPERTIES +999 --config log.retention.ms=-1",
            "COMMAND_BROKER_CONFIG",
        ),
        (
            "retain __consumer_offsets-1 +999 --config retention.ms=1",
            "cleanup.policy=compact",
        ),
        (
            "retain PROPERTIES +999 --config legder:retention.ms=1",
            "topic legder does not exist",
        ),
        (
            "clean --dry-run --config usres:cleanup.policy=compact",
            "topic usres does not exist",
        ),
        (
            "clean users-0 PROPERTIES +0 --config cleanup.policy=compact",
            "users-0: ",
        ),
    ] {
        assert_has(&run(&broker.dir, line).stderr, why);
        assert_eq!(
            tree::differences(&before, &segments(&broker.dir)),
            [""; 0],
            "{line}"
        );
    }
}

#[test]
fn retain_deletes_what_the_broker_would_and_names_the_rule() {
    let broker = broker();
    let dry = run(&broker.dir, "retain PROPERTIES +25 --dry-run");
    let real = run(&broker.dir, "retain PROPERTIES +25");
    assert_eq!((real.code, &real.stdout), (0, &dry.stdout));
    for line in [
        "plain-0 deleted=1 start=25",
        "sessions-0 deleted=1 start=25",
        "clicks-0 deleted=0",
        "ledger-0 deleted=0",
    ] {
        assert_has(&real.stdout, line);
    }
    assert_has(
        &real.stderr,
        "plain-0: 1 segment expired under retention.ms=5184000000 DYNAMIC_DEFAULT_BROKER_CONFIG",
    );
    // Without the cluster's default, the broker's built-in one applies.
    append_metadata(
        &broker.dir,
        METADATA_END,
        &[b"\x01\x04\x00\x04\x01\x11log.retention.ms\x00\x00"],
    );
    let own = broker.dir.with_extension("properties");
    fs::write(&own, "node.id=1\n").unwrap();
    let built_in = run(
        &broker.dir,
        &format!("retain plain-0 +25 --properties {}", own.display()),
    );
    assert_has(
        &built_in.stderr,
        "3 segments expired under retention.ms=604800000 DEFAULT_CONFIG",
    );
}

#[test]
fn stat_and_report_use_the_brokers_configuration() {
    let broker = broker();
    let stat = run(&broker.dir, "stat +0").stdout;
    assert_eq!(
        stat.matches("\nretain segments=0 ").count(),
        stat.matches("\nretain ").count()
    );
    assert_has(&stat, "retention.ms=5184000000 takes");
    assert!(
        !run(&broker.dir, "stat __consumer_offsets-1 +0")
            .stdout
            .contains("has no compact")
    );
    let page = broker.dir.with_extension("html");
    for (days, deletes) in [(0, false), (25, true)] {
        assert_eq!(
            run(
                &broker.dir,
                &format!("report +{days} -o {}", page.display())
            )
            .code,
            0
        );
        assert_eq!(
            fs::read_to_string(&page)
                .unwrap()
                .contains("segments below"),
            deletes
        );
    }
}

#[test]
fn without_intact_metadata_only_stated_limits_apply() {
    let defects: [fn(&Path); 13] = [
        |dir| fs::remove_dir_all(dir.join("__cluster_metadata-0")).unwrap(),
        |dir| fs::remove_file(dir.join(LAST_SEGMENT)).unwrap(),
        |dir| fs::remove_file(dir.join("meta.properties")).unwrap(),
        |dir| fs::remove_file(dir.join("plain-0/partition.metadata")).unwrap(),
        |dir| {
            fs::rename(
                dir.join("ledger-0/partition.metadata"),
                dir.join("plain-0/partition.metadata"),
            )
            .unwrap();
        },
        |dir| edit(dir.join(LAST_SEGMENT), |bytes| bytes[3000] ^= 1),
        |dir| edit(dir.join(LAST_SEGMENT), |bytes| bytes.truncate(3000)),
        |dir| edit(dir.join(SNAPSHOT), |bytes| bytes[1000] ^= 1),
        |dir| edit(dir.join(SNAPSHOT), Vec::clear),
        |dir| append_metadata(dir, METADATA_END + 1, &[&[1, 20, 0, 0]]),
        |dir| append_metadata(dir, METADATA_END, &[&[1, 20, 9, 0]]),
        |dir| {
            append_metadata(
                dir,
                METADATA_END,
                &[b"\x01\x0c\x00\x11metadata.version\x00\x63\x00"],
            );
        },
        |dir| {
            append_metadata(
                dir,
                METADATA_END,
                &[&config_record(2, ["plain", "cleanup.policy", "archive"])],
            );
        },
    ];
    for (number, defect) in defects.iter().enumerate() {
        println!("defect {number}");
        let broker = broker();
        defect(&broker.dir);
        let inherited = run(
            &broker.dir,
            "retain plain-0 PROPERTIES +999 --config klog.unmanaged.topics=manage",
        );
        assert_has(&inherited.stdout, "deleted=0");
        assert_has(&inherited.stderr, "only limits stated for a topic apply");
        assert_has(
            &run(&broker.dir, "retain plain-0 +999 --config retention.ms=1").stdout,
            "deleted=4",
        );
    }
}

#[test]
fn metadata_is_replayed_as_a_broker_does_and_wins_over_a_stored_file() {
    let broker = broker();
    let set = |key| config_record(2, ["plain", key, "7"]);
    let (begin, end, abort) = (&[1, 23, 0, 0], &[1, 24, 0, 0], &[1, 25, 0, 0]);
    let secret = config_record(4, ["1", "listener.name.tls.ssl.key.password", "hunter2"]);
    let other_broker = config_record(4, ["2", "log.retention.ms", "7"]);
    append_metadata(
        &broker.dir,
        METADATA_END,
        &[
            &secret,
            &other_broker,
            begin,
            &set("retention.ms"),
            abort,
            begin,
            &set("flush.ms"),
            end,
            begin,
            &set("segment.ms"),
        ],
    );
    fs::write(
        broker.dir.join("plain-0/klog.properties"),
        fixture::text("klog-v1.properties"),
    )
    .unwrap();
    let elsewhere = broker.dir.parent().unwrap();
    fs::rename(
        broker.dir.join("__cluster_metadata-0"),
        elsewhere.join("__cluster_metadata-0"),
    )
    .unwrap();
    let properties = elsewhere.join("server.properties");
    fs::write(
        &properties,
        format!(
            "metadata.log.dir={}\nssl.key.password=hunter2\n",
            elsewhere.display()
        ),
    )
    .unwrap();

    let printed = run(
        &broker.dir,
        &format!("config plain --properties {}", properties.display()),
    );
    let overrides: Vec<_> = printed
        .stdout
        .lines()
        .filter(|line| line.contains("TOPIC_CONFIG"))
        .collect();
    assert_eq!(overrides, ["flush.ms=7 DYNAMIC_TOPIC_CONFIG"]);
    assert_has(&printed.stdout, "\nretention.ms=5184000000 ");
    assert!(!(printed.stdout + &printed.stderr).contains("hunter2"));
}

#[test]
fn a_tiered_topic_is_left_to_its_broker() {
    let broker = broker();
    append_metadata(
        &broker.dir,
        METADATA_END,
        &[&config_record(
            2,
            ["plain", "remote.storage.enable", "true"],
        )],
    );
    fs::create_dir(broker.dir.join("remote-log-index-cache")).unwrap();
    for kind in ["log", "index", "timeindex"] {
        fs::remove_file(
            broker
                .dir
                .join(format!("plain-0/00000000000000000000.{kind}")),
        )
        .unwrap();
    }
    let checkpoint = broker.dir.join("log-start-offset-checkpoint");
    fs::write(&checkpoint, "0\n1\nplain 0 5\n").unwrap();
    let properties = broker.dir.with_extension("properties");
    fs::write(
        &properties,
        "node.id=1\nremote.log.storage.system.enable=true\n",
    )
    .unwrap();
    let given = |command| {
        run(
            &broker.dir,
            &format!("{command} --properties {}", properties.display()),
        )
    };
    for command in ["ls", "stat", "config", "cat plain-0", "recover"] {
        assert_eq!(given(command).code, 0, "{command}");
    }
    let retained = given("retain +999");
    assert_has(
        &retained.stderr,
        "plain-0: left alone: the log uses tiered storage",
    );
    assert_has(&retained.stdout, "sessions-0 deleted=4");
    assert_has(&fs::read_to_string(&checkpoint).unwrap(), "plain 0 5\n");
    // A broker's second log directory shows no sign of tiered storage.
    fs::remove_dir(broker.dir.join("remote-log-index-cache")).unwrap();
    fs::remove_dir_all(broker.dir.join("__cluster_metadata-0")).unwrap();
    assert_eq!(run(&broker.dir, "recover").code, 0);
    assert_has(&fs::read_to_string(&checkpoint).unwrap(), "plain 0 5\n");
}

#[test]
fn options_hold_for_one_run_unless_they_create_the_topic() {
    let home = Home::new();
    let stored = |dir: &Path| {
        let json: serde_json::Value =
            serde_json::from_str(&run(dir, "config t --json").stdout).unwrap();
        let configs = json["topics"][0]["configs"].as_array().unwrap().iter();
        let overrides = configs.filter(|entry| entry["source"] == "DYNAMIC_TOPIC_CONFIG");
        overrides
            .map(|entry| format!("{}={}", entry["key"], entry["value"]).replace('"', ""))
            .collect::<Vec<_>>()
    };
    for line in [
        "append t-0 --create --config compression.type=gzip --config flush.ms=5",
        "append t-0 --create --config flush.ms=6",
        "append t-1 --create --config retention.ms=1",
        "retain --config t:retention.ms=1",
    ] {
        assert_eq!(run(&home.dir, line).code, 0, "{line}");
        assert_eq!(
            stored(&home.dir),
            ["compression.type=gzip", "flush.ms=5"],
            "{line}"
        );
    }
    let manager = home.open();
    fill(&t0(&manager), 3);
    manager.close().unwrap();
    assert_has(
        &run(&home.dir, "retain t-0 +0 --config retention.bytes=1000000").stdout,
        "deleted=0",
    );

    for (line, code) in [
        ("t --set flush.ms", 2),
        ("t --set flush.ms=x", 2),
        ("t --delete flush.m", 2),
        ("--set flush.ms=1", 2),
        ("t-0", 1),
    ] {
        assert_eq!(
            run(&home.dir, &format!("config {line}")).code,
            code,
            "{line}"
        );
    }
    assert_eq!(
        run(&home.dir, "config t --set retention.ms=9 --delete flush.ms").code,
        0
    );
    assert_eq!(
        stored(&home.dir),
        ["compression.type=gzip", "retention.ms=9"]
    );
    let backup = home.dir.with_extension("backup");
    assert_eq!(
        run(&home.dir, &format!("copy {}", backup.display())).code,
        0
    );
    assert_eq!(stored(&backup), stored(&home.dir));
    assert_eq!(run(&home.dir, "retain +0").stdout, "");
    assert_has(
        &run(&home.dir, "retain +0 --config klog.unmanaged.topics=manage").stdout,
        "t-0 deleted=1",
    );
}
