//! `klog copy --keep`, and the commands that read a history.

use std::path::Path;

use klog::Offset;

use crate::support::command::{Run, klog};
use crate::support::engine::{Home, NOW, append, fill, log, rec, t0};

/// Runs a command whose paths are relative to `dir`, and start with `/`.
fn run(dir: &Path, line: &str) -> Run {
    let line = line.replace(" /", &format!(" {}/", dir.display()));
    klog(line.split(' '))
}

#[track_caller]
fn output(dir: &Path, line: &str) -> String {
    let done = run(dir, line);
    assert_eq!(done.code, 0, "{done:?}");
    done.stdout.replace('\n', " ")
}

#[test]
fn a_restored_history_goes_on_and_reports_a_gap_once() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    std::fs::create_dir(dir.join("data")).unwrap();
    let owner = Home::at(&dir.join("data")).with_klog_defaults().open();
    let t = t0(&owner);
    fill(&t, 3);
    output(dir, "copy /data /first --keep forever --group h");
    assert_eq!(owner.committed_offset(&t, "h").unwrap(), Some(Offset(3)));
    output(dir, "backup /first -o /first.tar");
    output(dir, "restore /first.tar /history");
    fill(&t, 4);
    owner.delete_records(&t, Offset(5)).unwrap();

    let missed = run(dir, "copy /data /history");
    assert!(
        missed.code == 1 && missed.stderr.contains("lacks offsets 3..4"),
        "{missed:?}"
    );
    for line in ["copy /data /history", "verify /history", "status /history"] {
        output(dir, line);
    }
    assert_eq!(output(dir, "cat /history t --template %o"), "0 1 2 5 6 ");
    for keep in ["0", "90", "6m", "never"] {
        let refused = run(dir, &format!("copy /data /other --keep {keep}"));
        assert!(
            refused.code != 0 && refused.stderr.contains("keep"),
            "{refused:?}"
        );
    }
}

#[test]
fn a_history_goes_on_after_an_erasure_or_a_repair_in_its_last_batch() {
    for change in [
        "erase /data t --key me --apply",
        "erase /history t --key me --apply",
        "repair /history --apply",
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        std::fs::create_dir(dir.join("data")).unwrap();
        let source = Home::at(&dir.join("data")).with_klog_defaults();
        let owner = source.open();
        fill(&t0(&owner), 1);
        append(&t0(&owner), &[rec(NOW, "me", "v"), rec(NOW, "you", "v")]);
        owner.close().unwrap();
        output(dir, "copy /data /history --keep forever");
        if change.starts_with("repair") {
            let segment = dir.join("history/t-0/00000000000000000000.log");
            let mut bytes = std::fs::read(&segment).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            std::fs::write(segment, bytes).unwrap();
        }
        output(dir, change);
        fill(&t0(&source.open()), 1);
        output(dir, "copy /data /history");
        let offsets = output(dir, "cat /history t --template %o");
        assert!(
            offsets.starts_with("0 ") && offsets.ends_with(" 3 "),
            "{offsets}"
        );
    }
}

#[test]
fn cat_merges_the_partitions_by_timestamp() {
    let home = Home::new();
    let owner = home.open();
    for (partition, times) in [("t-0", &[10, 30, 20][..]), ("t-1", &[15, 25])] {
        for time in times {
            append(
                &log(&owner, partition),
                &[rec(NOW + time, "k", &time.to_string())],
            );
        }
    }
    assert_eq!(
        output(&home.dir, "cat / t --template %v"),
        "10 30 20 15 25 "
    );
    assert_eq!(
        output(&home.dir, "cat / t --template %v --merge"),
        "10 15 25 30 20 "
    );
}
