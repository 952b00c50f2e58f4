//! `klog groups --reset-offsets` and `--delete-offsets`, and directories with very many groups.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use klog::unstable::format::builder::BatchBuilder;
use klog::{AppendOptions, TimestampMs};
use klog::{Manager, ManagerOptions, Offset, WriteDurability};

use crate::brokers::assert_prints;
use crate::examples::Shell;
use crate::plans::run;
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

fn commit(manager: &Manager, name: &str, group: &str, offset: i64) {
    let log = manager
        .logs()
        .into_iter()
        .find(|log| log.partition().to_string() == name);
    manager
        .commit_offset(
            &log.unwrap(),
            group,
            Offset(offset),
            WriteDurability::PageCache,
        )
        .unwrap();
}

fn stored(home: &Home) -> Vec<(String, i64)> {
    let rows = home.follow().group_offsets(None).unwrap().into_iter();
    rows.map(|row| (row.group, row.offset.0)).collect()
}

/// A stopped directory in which these groups are at offset 1 of t-0.
fn with_groups(groups: &[&str]) -> Home {
    let home = Home::new();
    let manager = home.open();
    fill(&t0(&manager), 9);
    fill(&log(&manager, "t-1"), 9);
    for group in groups {
        commit(&manager, "t-0", group, 1);
    }
    manager.close().unwrap();
    home
}

#[test]
fn a_reset_changes_all_offsets_or_none_whether_or_not_the_owner_runs() {
    for is_running in [false, true] {
        let home = with_groups(&["inside"]);
        let _owner = is_running.then(|| home.open());
        let offsets = || {
            stored(&home)
                .into_iter()
                .map(|(_, offset)| offset)
                .collect::<Vec<_>>()
        };
        let reset = |options: &str| {
            run(
                &home,
                &format!("groups --reset-offsets --topic t --to-offset 2 {options}"),
            )
        };
        assert_eq!(run(&home, "cat t --group mail").code, 0);
        let worker = Manager::open_consumer(home.options()).unwrap();
        commit(&worker, "t-1", "mail", 8);
        for (option, code) in [("--dry-run", 0), ("--apply", 1)] {
            let done = reset(&format!("--group mail {option}"));
            assert!(
                done.code == code && done.stderr.contains("t-1 has a running consumer"),
                "{done:?}"
            );
        }
        assert_eq!(
            run(&home, "cat t --group mail --no-commit --template %p:%o").stdout,
            "1:8\n"
        );
        worker.close().unwrap();
        assert_eq!(reset("--group mail --dry-run --execute").code, 2);
        assert_eq!(offsets(), [1, 9, 8]);
        assert_eq!(reset("--group mail --apply").code, 0);
        assert_eq!(offsets(), [1, 2, 2]);
        assert_eq!(reset("--group inside --apply").code, i32::from(is_running));
    }
}

#[test]
fn a_failed_commit_undoes_the_earlier_ones() {
    let home = with_groups(&["mail"]);
    let (file, before) = (home.dir.with_file_name("offsets.csv"), stored(&home));
    std::fs::write(
        &file,
        format!("mail,t,0,5\nnew,t,0,5\n{},t,0,5\n", "z".repeat(40_000)),
    )
    .unwrap();
    let done = run(
        &home,
        &format!(
            "groups --all-groups --reset-offsets --apply --from-file {}",
            file.display()
        ),
    );
    assert!(done.code == 1 && done.stderr.contains("no offset was changed"));
    assert_eq!(stored(&home), before);
}

#[test]
fn a_reset_in_one_of_two_directories_creates_no_second_offsets_log() {
    let (first, second) = (with_groups(&["mail"]), Home::new());
    fill(&log(&second.open(), "u-0"), 5);
    let both = || {
        Manager::open(ManagerOptions {
            dirs: vec![first.dir.clone(), second.dir.clone()],
            ..first.options()
        })
        .unwrap()
    };
    let manager = both();
    commit(&manager, "u-0", "mail", 1);
    manager.close().unwrap();
    assert_eq!(
        run(
            &second,
            "groups --group mail --reset-offsets --topic u --to-latest --apply"
        )
        .code,
        0
    );
    let manager = both();
    assert!(manager.failed_logs().is_empty());
    assert_eq!(
        manager
            .committed_offset(&log(&manager, "u-0"), "mail")
            .unwrap(),
        Some(Offset(5))
    );
}

fn import(home: &Home, content: &[u8]) -> i32 {
    let file = home.dir.with_file_name("offsets.csv");
    std::fs::write(&file, content).unwrap();
    run(
        home,
        &format!(
            "groups --all-groups --reset-offsets --apply --from-file {}",
            file.display()
        ),
    )
    .code
}

#[test]
fn any_group_name_survives_an_export() {
    let home = with_groups(&[
        "1",
        "2. x",
        " a ",
        "a\nb",
        "a\r\n",
        "\t",
        "\"",
        "\"\",\"",
        "#",
        "a\"t\"b",
        "\u{1b}[0m\0",
        "\u{85}",
        "\u{feff}x",
        "b\u{fc}ro",
        "a\\n",
    ]);
    let saved = run(
        &home,
        "groups --all-groups --all-topics --reset-offsets --to-current --export",
    );
    let other = with_groups(&[]);
    assert_eq!(import(&other, saved.stdout.as_bytes()), 0);
    assert_eq!(stored(&other), stored(&home));
}

#[test]
fn a_file_of_offsets_is_understood_or_refused_and_invents_no_group() {
    for (content, is_valid) in [
        (&b"a,t,0,5\rb,t,0,5\r"[..], true),
        (
            b"\xef\xbb\xbf\"a\",\"t\",\"0\",\"5\"\r\n\r\n b , t , 0 , 5 ",
            true,
        ),
        (b"a,t,0,5\n \n\xef\xbb\xbfb,t,0,5\n", true),
        (b"\"a \" ,t,0,5\n", false),
        (b" \"a,t\",0,5\n", false),
        (b"a,t,0,5\n\xef\xbb\xbf\"b\",t,0,5\n", false),
        (b"a\"\",t,0,5\n", false),
        (b"a,t,0,\"5", false),
        (b"a,t,0,\"0\"5\n", false),
        (b"\"a\"x,t,0,5\n", false),
        (b"\"1\", \"t\",0,5\n", false),
        (b"\"a,t,0,5\n\"b\",t,0,5\n", false),
        (b"1,a,t,0,5\n2,b,t,0,5\n", false),
        (b"1,t,0,5\n", false),
        (b"\"1\",\"t\",\"0\",\"5\"\n", false),
        (b"     1\ta,t,0,5\n", false),
        (b"1:a,t,0,5\n", false),
        (b"#a,t,0,5\n", false),
        (b"a,t,0,5\nb\xfcro,t,0,5\n", false),
        (b"\"a,t,0,5\nb,t,0,5\n", false),
    ] {
        let home = with_groups(&["a", "b"]);
        assert_eq!(
            import(&home, content),
            i32::from(!is_valid),
            "{}",
            content.escape_ascii()
        );
        assert_eq!(
            stored(&home),
            ["a", "b"].map(|group| (group.to_owned(), if is_valid { 5 } else { 1 }))
        );
    }
}
