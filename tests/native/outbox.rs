//! The outbox sample, killed at random points. `KLOG_OUTBOX` names a command to test in place of the C sample.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Command, Stdio};

use klog::{Access, ConfigSet, Manager, ManagerOptions};

use crate::c_samples::sample;
use crate::native::{data_dir, printed, scratch};

const KILLS: usize = 200;

/// Returns each group's committed offset and lag.
fn committed(dir: &Path) -> HashMap<String, (i64, i64)> {
    let config = ConfigSet::broker().resolve().unwrap();
    let mut options = ManagerOptions::new(vec![dir.into()], config.into());
    options.access = Access::ReadOnly;
    let manager = Manager::open(options).unwrap();
    let rows = manager.group_offsets(None).unwrap();
    rows.iter()
        .map(|row| (row.group.clone(), (row.offset.0, row.lag().unwrap())))
        .collect()
}

/// Kills the command once it has printed `lines` lines, and returns every complete line.
fn kill_after(command: &mut Command, lines: usize) -> String {
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    let mut text = String::new();
    for _ in 0..lines {
        output.read_line(&mut text).unwrap();
    }
    child.kill().unwrap();
    output.read_to_string(&mut text).unwrap();
    assert_eq!(
        child.wait().unwrap().code(),
        None,
        "it exited before the kill"
    );
    text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
    text
}

#[test]
fn no_record_is_skipped_and_only_uncommitted_ones_repeat() {
    let scratch = scratch();
    let dir = data_dir(scratch.path(), "data");
    let words: Vec<String> = match std::env::var("KLOG_OUTBOX") {
        Ok(line) => line.split(' ').map(String::from).collect(),
        Err(_) => vec![sample(scratch.path(), "outbox").display().to_string()],
    };
    let mut next = HashMap::from([("mail", 0), ("audit", 0)]);
    let mut repeats = 0;
    for run in 0..=KILLS {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).arg(&dir);
        let text = if run < KILLS {
            kill_after(command.arg("1000000000"), run % 11)
        } else {
            printed(&mut command)
        };
        for line in text.lines() {
            let group = line.split(' ').next().unwrap();
            let offset = next.get_mut(group).unwrap();
            assert_eq!(
                line,
                format!("{group} {offset} order-{offset}"),
                "run {run}"
            );
            *offset += 1;
        }
        let stored = committed(&dir);
        for (group, offset) in &mut next {
            let (position, lag) = stored.get(*group).copied().unwrap_or_default();
            // Only the last delivery of a killed run can lack its commit.
            let uncommitted = i64::from(
                run < KILLS
                    && text
                        .lines()
                        .last()
                        .is_some_and(|line| line.starts_with(group)),
            );
            assert!(
                (*offset - uncommitted..=*offset).contains(&position),
                "run {run}: {group} delivered up to {offset} and committed {position}"
            );
            assert!(run < KILLS || lag == 0);
            repeats += *offset - position;
            *offset = position;
        }
    }
    println!("{KILLS} kills, delivered {next:?}, {repeats} repeats");
}
