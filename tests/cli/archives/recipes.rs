//! The scripts of docs/operating/backups.md.

use super::{SEGMENT, fails, shell};
use crate::examples::Shell;
use crate::support::skip;

/// The shell blocks of a section.
fn scripts(heading: &str) -> Vec<&'static str> {
    let page = include_str!("../../../docs/operating/backups.md");
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap();
    let blocks = rest.split("\n## ").next().unwrap().split("```sh\n").skip(1);
    blocks
        .map(|block| block.split("```").next().unwrap())
        .collect()
}

/// Stores a script, so that it runs with its own options and not with those of the test's shell.
fn save(shell: &Shell, name: &str, script: &str) {
    std::fs::write(shell.path().join(name), script).unwrap();
}

fn corrupt(shell: &Shell) {
    shell.run(&format!(
        "printf X | dd of=data/{SEGMENT} bs=1 seek=70 conv=notrunc"
    ));
}

#[test]
fn the_first_example_restores() {
    let shell = shell();
    shell.run(&scripts("Back up and restore").concat());
    shell.run("cmp <(klog cat data orders-0) <(klog cat data.old orders-0)");
}

#[test]
fn dated_files_are_pruned_only_after_a_good_backup() {
    let shell = shell();
    save(&shell, "nightly", scripts("A dated file")[0]);
    shell.run("mkdir backups; for day in $(seq 10 29); do touch backups/data-202001${day}T000000Z.tar; done");
    shell.run("touch backups/data-20200130T000000Z.tar.partial; cp -a data good");
    let running =
        std::fs::File::create(shell.path().join("backups/data-running.tar.partial")).unwrap();
    running.lock().unwrap();
    let count = |pattern| {
        shell
            .run(&format!("find backups -name '{pattern}'"))
            .lines()
            .count()
    };
    corrupt(&shell);
    fails(&shell, "bash nightly", 1, "damaged");
    assert_eq!([count("*.tar"), count("*.damaged")], [20, 1]);
    shell.run("rm -r data; mv good data; bash nightly");
    assert_eq!([count("*.tar"), count("*.partial")], [14, 1]);
    shell.run("test -e backups/data-running.tar.partial");
    shell.run("klog restore --check \"$(ls backups/*.tar | tail -n 1)\"");
}

#[test]
fn restic_restores_the_last_good_backup() {
    if skip::is_skipped("restic") {
        return;
    }
    let (shell, scripts) = (shell(), scripts("restic"));
    save(&shell, "nightly", scripts[0]);
    save(&shell, "restore", scripts[1]);
    let env = "export RESTIC_REPOSITORY=repository RESTIC_PASSWORD=test RESTIC_CACHE_DIR=cache";
    shell.run(&format!(
        "{env}; restic init; bash nightly; klog cat data orders-0 > expected"
    ));
    corrupt(&shell);
    fails(&shell, &format!("{env}; bash nightly"), 1, "damaged");
    shell.run(&format!(
        "{env}; rm -r data; bash restore; klog cat data orders-0 | cmp - expected"
    ));
}
