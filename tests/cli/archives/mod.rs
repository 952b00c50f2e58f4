//! `klog backup` and `klog restore`. `under_load` has the seeded test of a busy store, and `recipes` the scripts of the manual.

mod outputs;
mod recipes;
mod under_load;

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use klog::{ErrorKind, Offset, Store};

use crate::examples::Shell;
use crate::support::command::{binary, dump};
use crate::support::engine::{Home, NOW, append, rec, t0};
use crate::support::tree;

const SEGMENT: &str = "orders-0/00000000000000000012.log";

fn shell() -> Shell {
    Shell::on("klog-0.1.0")
}

/// Runs a line that must exit with `code` and print `words`.
#[track_caller]
fn fails(shell: &Shell, line: &str, code: i32, words: &str) {
    let said = shell.run(&format!("{{ {line}; }} 2>&1 # exits with {code}"));
    assert!(said.contains(words), "{line}: {said}");
}

/// Starts a backup into a pipe, and returns it with the first byte. By then it has chosen what it will write.
fn stalled_backup(dir: &Path) -> (Child, Vec<u8>) {
    let mut child = Command::new(binary())
        .arg("backup")
        .arg(dir)
        .args(["-o", "-"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut first = vec![0];
    let pipe = child.stdout.as_mut().unwrap();
    pipe.read_exact(&mut first).unwrap();
    (child, first)
}

fn names_in(archive: &[u8]) -> Vec<PathBuf> {
    let mut archive = tar::Archive::new(archive);
    let entries = archive.entries().unwrap();
    entries
        .map(|entry| entry.unwrap().path().unwrap().into_owned())
        .collect()
}

/// The files of a directory. A copy leaves out the checkpoints that have no entries, and only a copy has an inventory.
fn files(dir: &Path) -> tree::Content {
    let mut content = tree::content(dir);
    content.retain(|path, bytes| {
        !path.to_string_lossy().ends_with("offset-checkpoint")
            || bytes.as_deref() != Some(b"0\n0\n")
    });
    let of_inventory = ["klog.inventory", "09223372036854775807.txnindex.deleted"];
    content.retain(|path, _| !of_inventory.iter().any(|name| path.ends_with(name)));
    content
}

#[test]
fn a_restore_has_the_files_of_a_copy() {
    for name in [
        "kafka-4.4.0-broker",
        "kafka-4.4.0-mixed",
        "kafka-4.4.0-crash",
        "kafka-legacy",
        "configured-broker",
        "klog-0.7.0-crashed",
        "klog-0.7.0-store-crashed",
        "klog-0.7.0-full-store",
    ] {
        let shell = Shell::on(name);
        let before = tree::content(&shell.path().join("data"));
        shell
            .run("klog backup data -o a.tar && klog restore a.tar restored && klog copy data copy");
        shell.run("klog verify restored");
        assert!(
            tree::content(&shell.path().join("data")) == before,
            "{name}"
        );
        let [restored, copy] = ["restored", "copy"].map(|dir| files(&shell.path().join(dir)));
        assert_eq!(tree::differences(&restored, &copy), [""; 0], "{name}");
    }
}

#[test]
fn an_archive_is_a_plain_tar_file_without_indexes_and_an_unchanged_source_repeats_it() {
    let shell = shell();
    shell.run("klog backup data -o a.tar && klog backup data -o - | cmp - a.tar");
    let listed = shell.run("tar -tf a.tar");
    assert!(listed.contains(&format!("0/{SEGMENT}\n")), "{listed}");
    assert!(listed.ends_with("\nklog.inventory\n") && !listed.contains("index"));
    shell.run(&format!("tar -xf a.tar && cmp data/{SEGMENT} 0/{SEGMENT}"));
    let before = tree::content(shell.path());
    let said = shell.run("klog restore --check a.tar new");
    assert!(said.starts_with("checked directories=1 logs="), "{said}");
    assert!(tree::content(shell.path()) == before);
}

#[test]
fn an_archive_of_version_1_restores() {
    let shell = shell();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/archive-v1.tar");
    shell.run(&format!("klog restore '{}' a b", archive.display()));
    assert_eq!(shell.run("klog cat a orders-0").lines().count(), 2);
    assert_eq!(shell.run("klog get a,b users ada | cut -f 4"), "Lovelace\n");
}

#[test]
fn long_names_and_several_directories_go_through_a_pipe() {
    let (shell, topic) = (shell(), "t".repeat(249));
    shell.run(&format!(
        "mkdir second && echo x | klog append second {topic}-0 --create --template %V"
    ));
    shell.run(
        "klog backup data second -o - | klog restore - a b && klog backup data,second -o a.tar",
    );
    for (source, restored) in [("data", "a"), ("second", "b")] {
        let records = |dir: &str| {
            let logs = tree::partitions(&shell.path().join(dir));
            let read = |log| shell.run(&format!("klog cat {dir} {log} --uncommitted"));
            logs.iter().map(read).collect::<Vec<_>>()
        };
        assert_eq!(records(source), records(restored));
    }
    fails(
        &shell,
        "klog restore a.tar c",
        1,
        "has 2 log directories, not 1",
    );
    fails(&shell, "klog restore --check a.tar c", 1, "not 1");
    assert!(!shell.path().join("c").exists());
    fails(&shell, "klog restore a.tar c c/d", 1, "nested");
    fails(&shell, "klog backup data ./data -o b.tar", 1, "named twice");
}

#[test]
fn a_file_appears_whole_and_replaces_another_only_by_force() {
    let shell = shell();
    shell.run("echo old > a.tar && head -c 1000000 /dev/zero > a.tar.partial");
    fails(&shell, "klog backup data -o a.tar", 1, "--force");
    fails(
        &shell,
        "klog backup missing -o a.tar --force",
        1,
        "does not exist",
    );
    fails(
        &shell,
        "ulimit -f 4; trap '' XFSZ; klog backup data -o a.tar --force",
        1,
        "cannot write",
    );
    assert_eq!(shell.run("cat a.tar*"), "old\n");
    let partial = fs::File::create(shell.path().join("a.tar.partial")).unwrap();
    partial.lock().unwrap();
    fails(
        &shell,
        "klog backup data -o a.tar --force",
        1,
        "another backup",
    );
    partial.set_len(1_000_000).unwrap();
    partial.unlock().unwrap();
    shell.run("klog backup data -o a.tar --force && klog backup data -o - | cmp - a.tar");
    assert_eq!(shell.run("ls a.tar*"), "a.tar\n");
    fails(
        &shell,
        "klog backup data -o data/a.tar",
        2,
        "inside the log directory",
    );
}

#[test]
fn a_url_is_not_a_path() {
    let shell = shell();
    shell.run("klog backup data -o a.tar");
    fails(&shell, "klog backup data -o s3://bucket/a.tar", 1, "URL");
    fails(&shell, "klog restore a.tar s3://bucket/data", 1, "URL");
    fails(&shell, "klog restore s3://bucket/a.tar new", 1, "URL");
    assert_eq!(shell.run("ls"), "a.tar\ndata\n");
}

#[test]
fn a_damaged_source_is_archived_as_it_is_under_another_name() {
    let flip = |at| format!("printf X | dd of=data/{SEGMENT} bs=1 seek={at} conv=notrunc");
    let last = "orders-0/00000000000000000024.log";
    for (damage, file) in [
        (flip(70), SEGMENT),
        (flip(9), SEGMENT),
        (flip(70).replace(SEGMENT, last), last),
        (
            "echo X > data/orders-0/partition.metadata".to_owned(),
            "orders-0/partition.metadata",
        ),
        (
            "echo X > data/orders-0/klog.properties".to_owned(),
            "orders-0/klog.properties",
        ),
    ] {
        let shell = shell();
        shell.run(&format!(
            "klog backup data -o a.tar && cp a.tar good && {damage}"
        ));
        fails(
            &shell,
            "klog backup data -o a.tar --force",
            1,
            "a.tar.damaged;",
        );
        fails(
            &shell,
            "klog backup data -o a.tar --force",
            1,
            "a.tar.damaged.2;",
        );
        fails(&shell, "klog backup data -o - > piped", 1, "damaged");
        shell.run("cmp a.tar good && cmp piped a.tar.damaged");
        fails(&shell, "klog restore --check piped", 1, "orders-0");
        fails(&shell, "klog restore piped restored", 1, "klog repair");
        shell.run(&format!("cmp data/{file} restored/{file}"));
        shell.run("klog verify restored # exits with 1");
        if file.ends_with("log") {
            shell.run(
                "klog repair data --salvage --apply && klog repair restored --salvage --apply",
            );
            shell.run("klog verify restored && cmp <(klog cat data orders-0) <(klog cat restored orders-0)");
        }
    }
}

#[test]
fn a_known_loss_is_reported_by_both_commands() {
    let shell = shell();
    shell.run(&format!("rm data/{SEGMENT}"));
    fails(&shell, "klog backup data -o a.tar", 1, "offsets 12..23");
    fails(
        &shell,
        "klog restore a.tar.damaged restored",
        1,
        "offsets 12..23",
    );
    fails(&shell, "klog verify restored", 1, "offsets 12..23");
    assert!(!shell.path().join("a.tar").exists());
}

#[test]
fn a_loss_that_only_the_checkpoints_show_is_reported_by_all_commands() {
    for loss in ["truncate -s 0", "rm"] {
        let shell = shell();
        shell.run(&format!("{loss} data/orders-0/00000000000000000024.log"));
        fails(&shell, "klog copy data copy", 1, "offsets 24..");
        fails(&shell, "klog backup data -o a.tar", 1, "offsets 24..");
        fails(
            &shell,
            "klog restore a.tar.damaged restored",
            1,
            "offsets 24..",
        );
        fails(
            &shell,
            "klog verify restored",
            1,
            "beyond the log end offset",
        );
        shell.run("klog repair data --apply && klog backup data -o a.tar");
    }
    let shell = shell();
    shell.run("echo X > data/log-start-offset-checkpoint");
    fails(
        &shell,
        "klog backup data -o a.tar",
        1,
        "log-start-offset-checkpoint",
    );
}

#[test]
fn a_copy_and_a_restore_of_a_loss_give_out_no_offset_again() {
    let last = "data/orders-0/00000000000000000024.log";
    for loss in [
        &format!("truncate -s 0 {last}"),
        &format!("rm {last}"),
        "rm -r data/orders-0",
    ] {
        let shell = shell();
        let next_offset = |dir: &str| {
            shell.run(&format!("rm -f {dir}/klog.incomplete"));
            shell.run(&format!(
                "klog repair {dir} orders-0 --apply --quarantine q-{dir}"
            ));
            shell.run(&format!(
                "echo new | klog append --template=%V {dir} orders-0"
            ));
            shell.run(&format!("klog cat {dir} orders-0 --template=%o | tail -1"))
        };
        shell.run("cp -r data healthy");
        shell.run(loss);
        shell.run("klog copy data copy # exits with 1");
        shell.run("klog backup data -o a.tar # exits with 1");
        shell.run("klog restore a.tar.damaged restored # exits with 1");
        let expected = next_offset("healthy");
        if loss == "rm -r data/orders-0" {
            fails(&shell, "klog recover copy", 1, "incomplete copy: orders-0");
            shell.run("rm copy/klog.incomplete");
        }
        for dir in ["copy", "restored"] {
            fails(
                &shell,
                &format!("echo new | klog append --template=%V {dir} orders-0"),
                1,
                "klog repair",
            );
            assert_eq!(next_offset(dir), expected, "{dir} after {loss}");
        }
    }
}

#[test]
fn every_command_that_fills_several_directories_makes_them_siblings() {
    for fill in [
        "klog copy a,b x,y",
        "klog backup a,b -o a.tar && klog restore a.tar x,y",
        "mv a x && mv b w && mkdir y && klog recover x,w,y && rm -r w",
    ] {
        let shell = shell();
        shell.run("mkdir a b && echo 1 | klog append --template=%V a,b t-0 --create && echo 1 | klog append --template=%V a,b u-0 --create");
        shell.run(fill);
        shell.run("mv y unmounted && mkdir y");
        for verb in [
            "delete-topic x,y u",
            "config x,y u",
            "cat x,y u",
            "repair x,y --apply",
        ] {
            fails(&shell, &format!("klog {verb}"), 1, "mount its disk");
        }
    }
}

#[test]
fn a_disk_without_logs_is_restored_too() {
    let shell = shell();
    shell.run("mkdir empty && klog recover data,empty && klog copy data,empty x,y");
    shell.run("rm -r empty && mkdir empty && klog copy y empty && klog verify data,empty");
}

#[test]
fn a_restore_that_would_use_offsets_again_needs_force() {
    let shell = shell();
    shell.run("klog copy data old && echo new | klog append --template=%V data orders-0 && rm -r data/orders-0");
    fails(
        &shell,
        "klog copy old data orders-0",
        1,
        "the offsets 30..30",
    );
    shell.run("klog copy old data orders-0 --force && klog verify data orders-0");
}

#[test]
fn the_proof_against_a_restore_may_be_in_a_sibling_or_a_manifest() {
    let shell = shell();
    shell.run("klog copy data old && echo new | klog append --template=%V data orders-0 && cp -r data second");
    shell.run("rm -r second/orders-0 && mkdir first");
    fails(
        &shell,
        "klog copy old first,second orders-0",
        1,
        "the offsets 30..30",
    );
    shell.run("truncate -s $(stat -c %s old/orders-0/00000000000000000024.log) data/orders-0/00000000000000000024.log");
    shell.run("rm -f data/orders-0/00000000000000000030.*");
    shell.run("klog copy data damaged # exits with 1");
    fails(
        &shell,
        "klog copy old damaged orders-0",
        1,
        "the offsets 30..30",
    );
}

#[test]
fn a_segment_that_ends_early_is_reported() {
    for len in [0, 126] {
        let shell = shell();
        shell.run(&format!("truncate -s {len} data/{SEGMENT}"));
        fails(&shell, "klog verify data", 1, "are missing");
        fails(&shell, "klog backup data -o a.tar", 1, "..23");
        shell.run("klog repair data --salvage --apply && klog recover data && klog verify data");
        shell.run("klog backup data -o a.tar && klog restore a.tar new && klog verify new");
    }
}

#[test]
fn a_log_that_loses_its_end_beside_its_owner_is_reported() {
    let (home, shell) = (long_log(), shell());
    let _owner = home.open();
    home.cut("00000000000000000299.log", 0);
    let backup = format!("klog backup '{}' -o a.tar", home.dir.display());
    fails(&shell, &backup, 1, "offsets 299..299");
}

#[test]
fn a_torn_directory_is_archived_as_damaged() {
    for name in ["kafka-4.4.0-torn", "kafka-4.4.0-torn-clean"] {
        let shell = Shell::on(name);
        fails(&shell, "klog backup data -o a.tar", 1, "a.tar.damaged;");
        fails(
            &shell,
            "klog restore a.tar.damaged restored",
            1,
            "restored directories=1",
        );
        let logs = |dir| tree::partitions(&shell.path().join(dir));
        assert_eq!(logs("restored"), logs("data"));
    }
}

#[test]
fn a_topic_that_is_lost_beside_its_owner_is_reported_and_not_pruned() {
    let (home, shell) = (long_log(), shell());
    let dir = home.dir.display();
    shell.run(&format!(
        "echo x | klog append '{dir}' u-0 --create --template %V; klog copy '{dir}' copy"
    ));
    let _owner = home.open();
    shell.run(&format!("rm -r '{dir}/u-0'"));
    fails(
        &shell,
        &format!("klog backup '{dir}' -o a.tar"),
        1,
        "u-0 is missing",
    );
    fails(
        &shell,
        &format!("klog copy '{dir}' copy --prune"),
        1,
        "u-0 is missing",
    );
    assert_eq!(shell.run("klog cat copy u-0").lines().count(), 1);
}

#[test]
fn a_copy_whose_transfer_has_stopped_at_any_file_is_reported() {
    let shell = shell();
    shell.run("klog copy data copy && mkdir part");
    let mut files = tree::content(&shell.path().join("copy"));
    files.retain(|_, content| content.is_some());
    for (path, content) in files {
        if shell.path().join("part/klog.inventory").exists() {
            fails(&shell, "klog verify part", 1, "klog.inventory");
        }
        let path = shell.path().join("part").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content.unwrap()).unwrap();
    }
    shell.run("klog verify part");
}

#[test]
fn a_missing_topic_is_reported_by_both_commands() {
    let shell = Shell::on("klog-0.7.0-full-store");
    shell.run("rm -r data/parcels-0");
    fails(&shell, "klog backup data -o a.tar", 1, "parcels-0");
    fails(
        &shell,
        "klog restore a.tar.damaged restored",
        1,
        "parcels-0",
    );
    fails(&shell, "klog verify restored", 1, "parcels-0");
    shell.run("klog repair restored --apply && klog backup restored -o a.tar");
}

#[test]
fn a_restore_needs_an_empty_directory_and_an_unfinished_one_does_not_open() {
    let shell = shell();
    shell.run("klog backup data -o a.tar && mkdir -p volume/lost+found");
    fails(&shell, "klog restore a.tar data", 1, "is not empty");
    fails(
        &shell,
        "head -c 9000 a.tar | klog restore - volume",
        1,
        "another backup",
    );
    assert_eq!(shell.run("find volume -type f"), "");
    for command in [
        "ls volume",
        "verify volume",
        "recover volume",
        "copy data volume",
        "copy volume other",
        "backup volume -o b.tar",
    ] {
        fails(&shell, &format!("klog {command}"), 1, "has not finished");
    }
    let volume = shell.path().join("volume");
    let errors = [
        Store::open(&volume).err(),
        Home::at(&volume).try_open().err(),
    ];
    for error in errors.map(Option::unwrap) {
        assert_eq!(error.kind(), ErrorKind::CorruptState);
        assert!(error.message().contains("repeat `klog restore`"), "{error}");
    }
    shell.run("klog restore a.tar volume && klog restore a.tar new && rmdir volume/lost+found");
    assert_eq!(dump(&volume), dump(&shell.path().join("new")));
}

#[test]
fn other_input_is_refused_with_a_remedy() {
    let shell = shell();
    shell.run("klog backup data -o a.tar && tar -cf plain.tar data");
    for (line, code, words) in [
        ("gzip -c a.tar | klog restore - new", 1, "gzip -dc"),
        (
            "klog restore plain.tar new",
            1,
            "not written by `klog backup`",
        ),
        ("klog restore - new", 1, "before its inventory"),
        (
            "cat a.tar a.tar | klog restore --check -",
            1,
            "data follows its end",
        ),
        ("klog restore data new", 2, "klog copy data NEW_DIR"),
    ] {
        fails(&shell, line, code, words);
        assert!(!shell.path().join("new").exists(), "{line}");
    }
}

#[test]
fn only_plain_files_and_folders_below_the_directory_are_accepted() {
    use tar::EntryType::{Directory, Fifo, Link, Regular, Symlink};
    let shell = shell();
    let outside = shell.path().join("outside");
    for (kind, path) in [
        (Regular, "0/../../../outside"),
        (Regular, "0/t-0/../../../../outside"),
        (Regular, outside.to_str().unwrap()),
        (Regular, "0/t-0/.."),
        (Regular, "0/klog.journal"),
        (Regular, "1/meta.properties"),
        (Directory, "0/t-0/folder"),
        (Directory, "0/klog.restoring"),
        (Directory, "0/t-0"),
        (Symlink, "0/u-0"),
        (Link, "0/t-0/00000000000000000000.log"),
        (Fifo, "0/t-0/00000000000000000000.log"),
    ] {
        let mut builder = tar::Builder::new(Vec::new());
        for (kind, path) in [(Directory, "0"), (Directory, "0/t-0"), (kind, path)] {
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_entry_type(kind);
            header.set_link_name(shell.path()).unwrap();
            header.set_size(0);
            header.set_mode(0o755);
            header.set_gid(0);
            header.set_cksum();
            builder.append(&header, std::io::empty()).unwrap();
        }
        fs::write(shell.path().join("a.tar"), builder.into_inner().unwrap()).unwrap();
        fails(&shell, "klog restore a.tar new", 1, "unexpected entry");
        assert_eq!(shell.run("find new"), "new\nnew/klog.restoring\n");
        assert!(!outside.exists());
    }
}

/// A log of 300 segments, which do not fit into a pipe.
fn long_log() -> Home {
    let home = Home::new().set("internal.segment.bytes", 4096);
    let manager = home.open();
    for _ in 0..300 {
        append(&t0(&manager), &[rec(NOW, "k", &"v".repeat(3000))]);
    }
    manager.close().unwrap();
    home
}

#[test]
fn the_limit_on_open_files_is_raised_or_named() {
    let (home, shell) = (long_log(), shell());
    let backup = format!("klog backup '{}' -o a.tar", home.dir.display());
    fails(
        &shell,
        &format!("ulimit -n 100; {backup}"),
        1,
        "`ulimit -Hn 528`",
    );
    shell.run(&format!("ulimit -Sn 100; ulimit -Hn 528; {backup}"));
    shell.run("ulimit -n 100; klog restore a.tar new");
    assert_eq!(shell.run("klog cat new t-0").lines().count(), 300);
}

#[test]
fn a_stalled_backup_outlasts_a_deletion_and_fails_after_a_truncation() {
    for (truncates, deletes) in [(false, true), (true, false), (true, true)] {
        let (home, shell) = (long_log(), shell());
        let manager = home.open();
        let log = t0(&manager);
        let (child, mut archive) = stalled_backup(&home.dir);
        if truncates {
            manager.truncate_to(&log, Offset(299)).unwrap();
            append(&log, &[rec(NOW, "k", &"w".repeat(3000))]);
        }
        if deletes {
            manager.delete_log(log.partition()).unwrap();
            drop(log);
            manager.close().unwrap();
        }
        let output = child.wait_with_output().unwrap();
        archive.extend(output.stdout);
        fs::write(shell.path().join("a.tar"), archive).unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        if truncates {
            assert!(
                output.status.code() == Some(1) && said.contains("truncated"),
                "{said}"
            );
            shell.run("klog restore a.tar new # exits with 1");
        } else {
            assert!(output.status.success(), "{said}");
            shell.run("klog restore a.tar new");
            assert_eq!(shell.run("klog cat new t-0").lines().count(), 300);
        }
    }
}

#[test]
fn a_closed_pipe_fails_the_backup() {
    let home = long_log();
    let (mut child, _) = stalled_backup(&home.dir);
    drop(child.stdout.take());
    assert_eq!(child.wait().unwrap().code(), Some(1));
}
