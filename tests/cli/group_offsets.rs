//! `klog groups --reset-offsets` and `--delete-offsets`, and directories with very many groups.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use klog::format::builder::BatchBuilder;
use klog::log::AppendOptions;
use klog::types::TimestampMs;
use klog::{Offset, WriteDurability};

use crate::brokers::assert_prints;
use crate::examples::Shell;
use crate::removal::{assert_refused, plan_and_apply};
use crate::support::command::klog;
use crate::support::engine::{Home, NOW, fill, log, t0};

const RESET: &str = "klog groups data --group g --reset-offsets";

fn positions(shell: &Shell) -> String {
    shell.run("klog groups data | tail -n+2 | tr -s ' ' | cut -d' ' -f1-4")
}

#[test]
fn each_choice_of_kafka_consumer_groups_moves_the_offset() {
    let shell = Shell::on("configured-broker");
    assert_refused(
        &shell,
        &format!("{RESET} --topic ledger --shift-by 1"),
        "no committed offset",
    );
    assert_refused(
        &shell,
        &format!("{RESET} --topic ledger:0,1 --to-latest"),
        "ledger-1",
    );
    let mut old = "-".to_owned();
    for (choice, new) in [
        ("--to-current", 100),
        ("--to-earliest", 0),
        ("--to-offset 40", 40),
        ("--shift-by -15", 25),
        ("--to-current", 25),
        ("--to-datetime 2026-12-01T11:00:00.000", 50),
        ("--shift-by 1000", 100),
        ("--by-duration P36500DT1H", 0),
        ("--to-latest", 100),
        ("--to-offset -5", 0),
    ] {
        let plan = plan_and_apply(&shell, &format!("{RESET} --topic ledger {choice}"));
        assert_eq!(
            plan,
            format!("reset ledger-0 group=g old={old} new={new}\n"),
            "{choice}"
        );
        old = new.to_string();
    }
}

#[test]
fn offsets_are_exported_restored_and_deleted() {
    let shell = Shell::on("configured-broker");
    shell.run("klog groups data --group 'a,\"b' --reset-offsets --topic clicks:0,2 --to-offset 7 --execute");
    let before = positions(&shell);
    shell.run("klog groups data --all-groups --all-topics --reset-offsets --to-current --export > saved.csv");
    plan_and_apply(
        &shell,
        "klog groups data --all-groups --all-topics --delete-offsets",
    );
    assert_eq!(positions(&shell), "");
    plan_and_apply(
        &shell,
        "klog groups data --all-groups --reset-offsets --from-file saved.csv",
    );
    assert_eq!(positions(&shell), before);
    assert_prints(
        &shell,
        &format!("{RESET} --from-file <(echo clicks,1,9)"),
        "clicks-1 group=g old=- new=9",
    );
    assert_refused(
        &shell,
        &format!("{RESET} --from-file <(echo; echo clicks,9)"),
        "line 2 of",
    );
    for wrong in [
        "--topic clicks",
        "--to-latest",
        "--topic clicks --to-latest --to-earliest",
    ] {
        shell.run(&format!("{RESET} {wrong} # exits with 2"));
    }
    shell.run("klog groups data --apply # exits with 2");
}

#[test]
fn a_lowered_offset_is_shown_with_its_report() {
    let (home, other) = (Home::new(), Home::new());
    for home in [&home, &other] {
        let manager = home.open();
        fill(&t0(&manager), 9);
        manager
            .commit_offset(&t0(&manager), "g", Offset(7), WriteDurability::PageCache)
            .unwrap();
        manager.close().unwrap();
    }
    let dir = home.dir.to_str().unwrap();
    assert_eq!(klog(["groups", dir]).stderr, "");
    home.write("klog.properties", other.read("klog.properties"));
    let shown = klog(["groups", dir, "--json"]);
    assert!(
        shown.stdout.contains("\"current_offset\":0"),
        "{}",
        shown.stdout
    );
    let report = "klog: warning: t-0: the committed offset of group g is lowered from 7 to 0";
    assert!(shown.stderr.starts_with(report), "{}", shown.stderr);
}

#[test]
fn two_hundred_thousand_groups_fit_the_memory_limit() {
    let home = Home::new();
    let manager = home.open();
    fill(&t0(&manager), 1);
    manager
        .commit_offset(&t0(&manager), "g", Offset(0), WriteDurability::PageCache)
        .unwrap();
    let (offsets, mut builder) = (log(&manager, "__consumer_offsets-0"), BatchBuilder::new());
    // Version 1 of the key and of the value, with offset 0 and no metadata.
    let mut value = [0; 28];
    value[1] = 1;
    for thousand in 0..200 {
        builder.clear();
        for n in 0..1000 {
            let key = format!("\0\x01\0\x07g{thousand:03}{n:03}\0\x01t\0\0\0\0");
            builder
                .push(
                    TimestampMs(NOW),
                    Some(key.as_bytes()),
                    Some(&value),
                    [].into_iter(),
                )
                .unwrap();
        }
        offsets
            .append(&mut builder, &AppendOptions::default())
            .unwrap();
    }
    manager.close().unwrap();
    let dir = home.dir.to_str().unwrap();
    let table = klog(["groups", dir]);
    assert_eq!(table.stdout.lines().count(), 200_002, "{}", table.stderr);
    let page = klog(["report", dir, "t-0", "-o", "-"]);
    assert!(page.stdout.contains("and 199801 more"), "{}", page.stderr);
}
