//! The exit status 0 of a backup means that its archive can be restored.

use super::{fails, shell};
use crate::support::command::klog;
use crate::support::engine::{Home, log, t0};
use crate::support::producing::step;

#[test]
fn an_output_that_would_not_deliver_the_archive_is_refused() {
    let shell = shell();
    shell.run("klog backup data -o - >&- # exits with 2");
    shell.run("klog backup data -o - >/dev/null 2>&1");
    shell.run("klog backup data -o - >both 2>&1 # exits with 2");
    shell.run("grep -q 'also standard error' both");
    fails(
        &shell,
        "klog backup data -o - 2>&1 | cat",
        2,
        "also standard error",
    );
    fails(
        &shell,
        "klog backup data -o 'a b.tar.zst'",
        2,
        "-o - | zstd > 'a b.tar.zst'",
    );
    fails(
        &shell,
        "(ulimit -f 1; klog backup data -o a.tar)",
        1,
        "File too large",
    );
    shell.run("[ \"$(echo a*)\" = 'a*' ]");
}

#[test]
fn a_folder_may_have_any_name() {
    let shell = shell();
    shell.run(r#"for name in $'copy of\nnorders-0' $'\n s-1' $'a\r\\n-2'; do cp -r data/orders-0 "data/$name"; done"#);
    shell.run("klog backup data -o a.tar; klog restore a.tar new; klog copy data copy");
    let folders = |dir: &str| {
        shell.run(&format!(
            "cd {dir}; for name in */; do printf '%s' \"$name\"; cat \"$name\"/*.log | cksum; done"
        ))
    };
    assert_eq!(
        [folders("new"), folders("copy")],
        [folders("data"), folders("data")]
    );
    shell.run(r"printf x | dd of=$'data/copy of\nnorders-0/00000000000000000012.log' bs=1 seek=70 conv=notrunc");
    fails(&shell, "klog backup data -o b.tar", 1, "damaged");
    fails(
        &shell,
        "klog restore --check b.tar.damaged",
        1,
        "archive of a damaged source",
    );
}

#[test]
fn a_transaction_in_progress_in_a_running_broker_fails_the_backup_but_keeps_the_archive() {
    let (home, shell) = (
        Home::new().set("message.timestamp.after.max.ms", i64::MAX),
        shell(),
    );
    let manager = home.open();
    step("P 1").append(&log(&manager, "u-0")).unwrap();
    step("T 7/0 0+1").append(&t0(&manager)).unwrap();
    let backup = format!(
        "klog backup '{}' -o a.tar --force --config klog.defaults=kafka",
        home.dir.display()
    );
    fails(&shell, &backup, 1, "producer 7 was in progress in t-0");
    shell.run("klog restore --check a.tar");
    shell.run(&format!("{backup} --allow-transactions"));
    let copy = format!(
        "klog copy '{}' copy --config klog.defaults=kafka",
        home.dir.display()
    );
    fails(&shell, &copy, 1, "producer 7 was in progress");
    shell.run("klog verify copy");
    shell.run(&format!("{copy} --allow-transactions"));

    // A marker from before the backup is harmless. A later one may be missing from a log that was read earlier.
    step("C 7/0 0").at(1000).append(&t0(&manager)).unwrap();
    shell.run(&backup);
    shell.run(&copy);
    step("T 7/0 1+1").append(&t0(&manager)).unwrap();
    step("C 7/0 0")
        .at(i64::MAX / 2)
        .append(&t0(&manager))
        .unwrap();
    fails(&shell, &backup, 1, "producer 7");
    manager.close().unwrap();
    shell.run(&backup);
}

#[test]
fn the_positions_of_all_kinds_of_groups_are_read_before_the_records() {
    let (home, shell) = (Home::new(), shell());
    let manager = home.open();
    for name in ["Orders-0", "__share_group_state-0"] {
        step("P 1").append(&log(&manager, name)).unwrap();
    }
    manager.close().unwrap();
    let archive = shell.path().join("a.tar");
    let run = klog([
        "backup",
        home.dir.to_str().unwrap(),
        "-o",
        archive.to_str().unwrap(),
    ]);
    assert_eq!(run.code, 0, "{run:?}");
    let names = super::names_in(&std::fs::read(archive).unwrap());
    let place = |name: &str| names.iter().position(|path| path.ends_with(name)).unwrap();
    assert!(place("__share_group_state-0") < place("Orders-0"));
}

#[test]
fn a_suggested_command_can_be_pasted_and_a_brokers_restore_names_lost_and_found() {
    let shell = crate::examples::Shell::on("kafka-4.4.0-broker");
    shell.run("klog copy data 'my backup'; klog backup data -o a.tar; mkdir -p disk/lost+found");
    fails(
        &shell,
        "klog restore 'my backup' new",
        2,
        "`klog copy 'my backup' NEW_DIR`",
    );
    fails(
        &shell,
        "klog restore a.tar disk",
        0,
        "does not start on a directory with lost+found",
    );
}
