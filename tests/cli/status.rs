//! `klog status`.

use klog::{ErrorKind, Manager, Offset, WriteDurability};
use serde_json::{Value, json};

use crate::plans::run;
use crate::support::engine::{Home, fill, log, t0};
use crate::support::tree;

fn status(home: &Home, options: &str) -> Value {
    let done = run(home, &format!("status --json {options}"));
    assert_eq!((done.code, &*done.stderr), (0, ""));
    serde_json::from_str(&done.stdout).unwrap()
}

#[test]
fn a_full_directory_is_explained_as_its_owner_explains_it() {
    let home = Home::new()
        .with_klog_defaults()
        .set("klog.retention.groups", "mail,idle")
        .set_broker("klog.dir.max.bytes", 2_000_000);
    let owner = home.open();
    let (t, value) = (t0(&owner), [7; 10_000]);
    let left = || {
        status(&home, "")["dirs"][0]["append_bytes"]
            .as_u64()
            .unwrap()
    };
    assert!(left() > 1_000_000);
    let refusal = (0..200)
        .find_map(|_| t.append_one(None, Some(&value)).err())
        .unwrap();
    assert_eq!(refusal.kind(), ErrorKind::LogFull);
    assert!(left() < 60_000);
    let consumer = Manager::open_consumer(home.options()).unwrap();
    consumer
        .commit_offset(
            &consumer.logs()[0],
            "mail",
            Offset(5),
            WriteDurability::PageCache,
        )
        .unwrap();
    let before = tree::content(&home.dir);
    let (topic, end) = (&status(&home, "")["topics"][0], t.end_offset().0);
    assert!(tree::content(&home.dir) == before);
    let reason = topic["at_limit"].as_str().unwrap();
    assert!(
        reason.contains("group idle") && refusal.to_string().contains(reason),
        "{reason}\n{refusal}"
    );
    let group = |name, lag, missing, runs| json!({"group": name, "lag": lag, "holds_records": true, "partitions_without_offset": missing, "consumer_process_running": runs});
    assert_eq!(
        topic["groups"],
        json!([
            group("idle", end, 1, false),
            group("mail", end - 5, 0, true)
        ])
    );
    let text = run(&home, "status").stdout;
    assert!(
        text.contains("keeps every record") && text.contains("of klog.dir.max.bytes=2000000"),
        "{text}"
    );
}

#[test]
fn the_holder_of_a_directory_is_named() {
    let home = Home::new();
    let owner = home.open();
    fill(&log(&owner, "t-0"), 1);
    let (dir, pid) = (&status(&home, "")["dirs"][0], std::process::id());
    assert_eq!(dir["locked"], true);
    if cfg!(target_os = "linux") {
        assert_eq!(dir["owner"]["pid"], pid);
        for line in ["recover", "repair --apply"] {
            let refused = run(&home, line).stderr;
            assert!(
                refused.contains("DIR_LOCKED") && refused.contains(&format!("process {pid} (")),
                "{refused}"
            );
        }
    }
    owner.close().unwrap();
    assert_eq!(status(&home, "")["dirs"][0]["locked"], false);
}

#[test]
fn compaction_is_explained_as_stat_explains_it() {
    let shell = crate::examples::Shell::on("configured-broker");
    let reason = shell.run("klog stat data users | sed -n 's/^clean saves=[^ ]* //p'");
    let text = shell.run("klog status data");
    assert!(
        !reason.is_empty() && text.contains(&format!("compaction (users-0): {reason}")),
        "{text}"
    );
    assert!(
        text.contains("transaction (payments-0): open since offset 12;"),
        "{text}"
    );
}
