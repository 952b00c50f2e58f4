//! Files that tell of more than 64 MB can hold, each of them valid: commands stop at their ceiling, say what to do, and leave
//! what the same command completes with more.

use super::state::{batches_of_producers, snapshot_of};
use super::*;

/// Every command stays within the limit; `expected` is among those that stop for it, and does not with more.
fn stops(expected: &str, home: &Home, what: &str) {
    let stopped = stopped_of(&COMMANDS, |_| PEAK_KIB, home, what);
    assert!(stopped.contains(&expected), "{what}: only {stopped:?}");
    // The words of the end send people there.
    assert!(!stopped.contains(&"verify D"), "{what}");
    let stopped = stopped_of(&[expected], |_| 8 * PEAK_KIB, home, what);
    assert!(stopped.is_empty(), "{what}");
}

#[test]
fn a_million_open_transactions_stop_at_the_ceiling() {
    let home = small();
    let ids = (0..1_000_000).map(|i| i * 7_919 % 1_000_000);
    home.write("1.snapshot", snapshot_of(ids.map(|id| (id, true))));
    stops("ls D", &home, "a million open transactions");
}

#[test]
fn producers_without_end_stop_at_the_ceiling_and_nothing_is_lost() {
    let home = small();
    home.extend("0.log", &batches_of_producers(500_000));
    home.forget_marker();
    stops("ls D", &home, "producers in batches");

    let before = home.read("0.log");
    let recover = ["recover", home.dir.to_str().unwrap()].map(str::to_owned);
    assert_eq!(run(&recover, PEAK_KIB, "stopped").0, Some(1));
    assert!(!home.is_clean());
    assert_eq!(run(&recover, 8 * PEAK_KIB, "again").0, Some(0));
    assert!(home.is_clean() && home.read("0.log") == before);
    assert_eq!(t0(&home.open()).info().producers, 500_000);
}

/// Each of both fits by itself.
#[test]
fn what_adds_up_stops_at_the_ceiling() {
    let home = small();
    home.extend("0.log", &batches::filling_a_window());
    home.forget_marker();
    home.open().close().unwrap();
    let producers = (0..1_000_000).map(|id| (id, false));
    home.write("640001.snapshot", snapshot_of(producers));
    stops("stat D", &home, "a million producers and a window of zstd");
}

#[test]
fn a_ceiling_that_is_no_number_is_wrong_usage() {
    for text in ["", "64M", "-1", "15"] {
        let mut command = Command::new(binary());
        let output = command
            .args(["ls", "."])
            .env(CEILING, text)
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{text}: {said}");
        assert!(said.contains(CEILING), "{text}: {said}");
    }
}

/// What it has taken of its input cannot be taken again.
#[test]
fn an_append_that_has_begun_is_not_stopped() {
    let home = small();
    let input = home.dir.join("../input");
    fs::write(&input, batches_of_producers(100_000)).unwrap();
    let mut append = Command::new(binary());
    append
        .arg("append")
        .arg(&home.dir)
        .args(["t-0", "--format=raw"]);
    let done = append
        .env(CEILING, (baseline_kib() / 1024 + 7).max(16).to_string())
        .stdin(File::open(input).unwrap())
        .output()
        .unwrap();
    assert!(done.status.success(), "{done:?}");
    assert_eq!(t0(&home.open()).end_offset(), Offset(100_001));
}
