//! A kill or a power cut at each file system call of a backup. `KLOG_SWEEP=all` tries every call, and not only a sample.

use super::coverage::Feature;
use super::script::Op::{
    Append, Backup, Compact, Configure, Consume, DeleteRecords, Kill, PowerCut, Restore, Retain,
    Roll,
};
use super::script::Step::{At, Run};
use super::script::Via::{Builder, Idempotent};
use super::script::{Op, Records, Script};
use super::shrink::{print, run};

const RECORDS: Records = Records {
    count: 3,
    key: 0,
    size: 10,
    age_ms: 0,
};

/// Fills a compacted log and a queue in the first directory.
const FILL: [Op; 9] = [
    Append(0, RECORDS, Builder, false),
    Configure(0, "cleanup.policy", "compact"),
    Roll(0),
    Append(0, RECORDS, Builder, false),
    Append(2, RECORDS, Idempotent, false),
    Roll(2),
    Append(2, RECORDS, Builder, false),
    Consume(0, 0, 2, true),
    Consume(2, 1, 4, true),
];

fn sweep(before: &[Op]) {
    let is_all = std::env::var_os("KLOG_SWEEP").is_some_and(|value| value == "all");
    let mut tried = 0;
    for calls in (0..).step_by(if is_all { 1 } else { 23 }) {
        for fault in [Kill, PowerCut(calls.into())] {
            let mut steps: Vec<_> = before.iter().copied().map(Run).collect();
            steps.extend([Run(Backup(0, false)), At(calls, fault), Run(Restore(None))]);
            let script = Script {
                modes: Vec::new(),
                steps,
            };
            let summary = run(&script).unwrap_or_else(|v| panic!("{v}\n{}", print(&script)));
            if !summary.used.features.contains(&Feature::Overlap) {
                println!("{tried} interruptions in {calls} calls");
                return assert!(calls > 100);
            }
            tried += 1;
        }
    }
}

#[test]
fn a_first_backup_restores_or_says_that_it_is_incomplete() {
    sweep(&FILL);
}

#[test]
fn an_update_restores() {
    let changes = [
        Backup(0, false),
        Append(0, RECORDS, Builder, false),
        Compact(0, true),
        Append(2, RECORDS, Builder, false),
        Roll(2),
        Append(2, RECORDS, Builder, false),
        Consume(2, 1, 7, true),
        DeleteRecords(2, 40),
        Retain(2),
    ];
    sweep(&[&FILL[..], &changes].concat());
}
