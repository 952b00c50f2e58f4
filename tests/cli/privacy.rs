//! What klog creates is private, and what it rewrites keeps its mode.

use crate::examples::Shell;
use crate::support::engine::{Home, fill, t0};

fn modes(shell: &Shell, paths: &str) -> String {
    shell
        .run(&format!("stat -c %a {paths}"))
        .trim()
        .replace('\n', " ")
}

#[test]
fn a_new_log_directory_or_store_gives_other_users_nothing() {
    let shell = Shell::on("klog-0.1.0");
    let create = "klog append --create --template %V";
    shell.run(&format!("umask 022; {create} a/logs t-0; {create} kafka t-0 --config klog.defaults=kafka; mkdir old; {create} old t-0"));
    shell.run("umask 002; klog config store jobs --kind queue");
    assert_eq!(
        modes(&shell, "a a/logs kafka old store"),
        "755 750 755 755 770"
    );
}

#[test]
fn an_archive_a_copy_and_a_restore_are_for_their_user_alone() {
    let shell = Shell::on("kafka-3.9.1-clean");
    shell.run("umask 022; chmod -R a+rX data; touch a.tar.partial; exec 3<a.tar.partial; klog backup data -o a.tar; [ -z \"$(head -c 1 <&3)\" ]");
    shell.run("umask 022; klog restore a.tar restored; klog copy data copy");
    assert_eq!(modes(&shell, "a.tar restored copy"), "600 700 700");
    shell.run("chmod 640 a.tar; klog backup data -o a.tar --force");
    assert_eq!(modes(&shell, "a.tar"), "640");
    for (mode, expected) in [
        (755, "755 700 600"),
        (750, "750 750 640"),
        (775, "775 750 640"),
    ] {
        for (dir, fill) in [("one", "klog restore a.tar"), ("two", "klog copy data")] {
            shell.run(&format!(
                "umask 022; rm -rf {dir}; mkdir -m {mode} {dir}; {fill} {dir}"
            ));
            // Root shares with the group of a directory that the group may write.
            let found = modes(
                &shell,
                &format!("{dir} {dir}/__cluster_metadata-0 {dir}/bootstrap.checkpoint"),
            );
            assert_eq!(
                found.replace("770", "750").replace("660", "640"),
                expected,
                "{fill}"
            );
        }
    }
}

#[test]
fn compaction_and_an_erasure_keep_the_modes_of_a_log() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("umask 022; printf 'a 1\\na 2\\nb 3\\n' | klog append logs t-0 --create --template '%K %V' --config cleanup.policy=compact --config min.compaction.lag.ms=0");
    for line in [
        "klog clean logs t-0 --roll --config klog.unmanaged.topics=manage",
        "klog erase logs t-0 --key b --apply",
    ] {
        shell.run(&format!("umask 022; chmod 600 logs/t-0/*; {line}"));
        assert_eq!(
            modes(&shell, "logs/t-0/00000000000000000000.{log,index}"),
            "600 600"
        );
    }
    assert_eq!(shell.run("klog cat logs t-0 --template %V"), "2\n");
}

#[test]
fn a_rewritten_segment_gives_another_group_only_what_other_users_had() {
    let shell = Shell::on("klog-0.1.0");
    if shell.run("id -u") != "0\n" {
        return println!("skipped: only root can give a file to any group");
    }
    shell
        .run("umask 022; printf 'a 1\\nb 2\\n' | klog append logs t-0 --create --template '%K %V'");
    shell.run("umask 022; chgrp 4242 logs/t-0/*; chmod 640 logs/t-0/*; klog erase logs t-0 --key b --apply");
    assert_eq!(modes(&shell, "logs/t-0/00000000000000000000.log"), "600");
}

#[test]
fn a_move_keeps_the_modes_of_a_log() {
    let shell = Shell::on("klog-0.1.0");
    for (number, (folder, files)) in [(700, 644), (755, 600), (750, 640)].into_iter().enumerate() {
        let [from, to] = ["from", "to"].map(|name| shell.path().join(format!("{name}{number}")));
        shell.run(&format!("mkdir -m 755 from{number} to{number}"));
        let home = Home::at(&from)
            .with_klog_defaults()
            .set("internal.segment.bytes", 1000);
        let mut options = home.options();
        options.dirs.push(to.clone());
        let manager = klog::Manager::open(options).unwrap();
        fill(&t0(&manager), 30);
        shell.run(&format!(
            "chmod {files} from{number}/t-0/*; chmod {folder} from{number}/t-0"
        ));
        manager.move_log(&t0(&manager), &to, || Ok(())).unwrap();
        assert_eq!(
            modes(&shell, &format!("to{number}/t-0")),
            folder.to_string()
        );
        assert_eq!(
            shell.run(&format!("stat -c %a to{number}/t-0/*.log | uniq")),
            format!("{files}\n")
        );
    }
}

#[test]
fn erase_fails_while_a_quarantine_may_hold_the_key() {
    for (codec, holds_other_keys) in [("none", false), ("gzip", true)] {
        let shell = Shell::on("klog-0.1.0");
        for key in ["bob", "alice"] {
            shell.run(&format!("echo '{key} a long enough value' | klog append logs t-0 --create --template '%K %V' --codec {codec}"));
        }
        shell.run("log=logs/t-0/00000000000000000000.log; printf '?' | dd of=$log bs=1 seek=$(($(stat -c %s $log) - 3)) conv=notrunc");
        shell.run("klog recover logs --config klog.on.corruption=salvage");
        let said = shell.run("klog erase logs t --key alice --apply 2>&1 # exits with 1");
        assert!(said.contains("klog-quarantine may hold the key"), "{said}");
        shell.run(&format!(
            "klog erase logs t --key bob --apply # exits with {}",
            u8::from(holds_other_keys)
        ));
        shell.run("rm -r logs/t-0/klog-quarantine; klog erase logs t --key alice --apply");
    }
}
