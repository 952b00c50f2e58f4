//! A closed standard output changes neither the work of a command nor its exit status.

use std::process::{Command, Stdio};

use crate::examples::Shell;
use crate::support::command::binary;

const CORRUPT: &str =
    "printf XXXX | dd of=data/ledger-0/00000000000000000025.log bs=1 seek=300 conv=notrunc";

/// Runs `klog` with a pipe that nobody reads. Returns the exit status and standard error.
fn unread(shell: &Shell, line: &str) -> (i32, String) {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = Command::new(binary())
        .args(line.split(' '))
        .current_dir(shell.path())
        .stdin(Stdio::null())
        .stdout(writer)
        .output()
        .unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!said.to_lowercase().contains("pipe"), "{line}: {said}");
    (output.status.code().unwrap(), said)
}

#[test]
fn a_failure_keeps_its_status() {
    let shell = Shell::on("configured-broker");
    shell.run(CORRUPT);
    // This log cannot be loaded.
    shell.run("ln -s missing data/lost-0");
    let index = "data/plain-0/00000000000000000000.index";
    let many = vec![index; 2000].join(",");
    for line in [
        "verify data",
        "verify data --json",
        "copy data backup",
        "ls data",
        "stat data",
        "config data",
        "groups data",
        "report data -o -",
        "report data -o /dev/stdout",
        "retain data --config plain:retention.ms=-1",
        &format!(
            "dump-log --index-sanity-check --files {many},data/plain-0/00000000000000000001.log"
        ),
    ] {
        shell.run(&format!("klog {line} | cat > /dev/null # exits with 1"));
        assert_eq!(unread(&shell, line).0, 1, "{line}");
    }
}

#[test]
fn copy_and_repair_finish_every_directory() {
    let shell = Shell::on("configured-broker");
    shell.run("mkdir more; mv data/plain-0 more");
    assert_eq!(unread(&shell, "copy data,more a,b").0, 0);
    shell.run("cmp <(klog cat a ledger-0) <(klog cat data ledger-0); cmp <(klog cat b plain-0) <(klog cat more plain-0)");

    shell.run(CORRUPT);
    shell.run(
        "echo garbage > more/plain-0/leader-epoch-checkpoint; klog verify more # exits with 1",
    );
    assert_eq!(unread(&shell, "repair data,more --apply").0, 0);
    shell.run("klog verify data,more");
}

#[test]
fn printers_stop_quietly() {
    let shell = Shell::on("configured-broker");
    for line in [
        // It would never end otherwise.
        "cat data ledger-0 --follow",
        "cat data ledger-0 --follow --format raw",
        "dump data",
        "dump-log --print-data-log --files data/ledger-0/00000000000000000000.log",
        "man",
        "completions bash",
    ] {
        assert_eq!(unread(&shell, line), (0, String::new()), "{line}");
    }
}
