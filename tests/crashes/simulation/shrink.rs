//! Reduces a failing script to a short one that breaks the same rule.

use std::fmt::Write;
use std::sync::mpsc;
use std::time::Duration;

use super::rules::{Checked, Rule, Violation};
use super::script::{Mode, Script, Step};
use super::world::{Summary, simulate};

/// A run takes a fraction of a second. One that takes this long is deadlocked.
const DEADLOCK: Duration = Duration::from_mins(2);

/// Runs a script in a thread of its own, so that a panic or a deadlock is a violation too.
pub(super) fn run(script: &Script) -> Checked<Summary> {
    let (sender, receiver) = mpsc::channel();
    let script = script.clone();
    std::thread::spawn(move || sender.send(simulate(&script)));
    match receiver.recv_timeout(DEADLOCK) {
        Ok(checked) => checked,
        Err(mpsc::RecvTimeoutError::Timeout) => Rule::Progress.broken("deadlock"),
        Err(mpsc::RecvTimeoutError::Disconnected) => Rule::NoFalseAlarm.broken("panic"),
    }
}

/// Removes ever smaller parts of `items` while `still_fails`. Returns whether any was removed.
fn remove_parts<T: Clone>(items: &mut Vec<T>, mut still_fails: impl FnMut(&[T]) -> bool) -> bool {
    let count = items.len();
    let mut size = count.div_ceil(2);
    while size > 0 {
        let mut end = items.len();
        while end > 0 {
            let start = end.saturating_sub(size);
            let shorter = [&items[..start], &items[end..]].concat();
            if still_fails(&shorter) {
                *items = shorter;
            }
            end = start;
        }
        size /= 2;
    }
    items.len() < count
}

pub(super) fn shrink(mut script: Script, mut violation: Violation) -> (Script, Violation) {
    if violation.text == "deadlock" {
        return (script, violation);
    }
    let shape_of = |script: &Script| {
        (
            script.logs(),
            script.modes.contains(&Mode::FullSize),
            script.modes.contains(&Mode::Defaults),
        )
    };
    let shape = shape_of(&script);
    let mut still_fails = |script: Script| match (shape_of(&script) == shape).then(|| run(&script))
    {
        Some(Err(found)) if found.rule == violation.rule => {
            violation = found;
            true
        }
        _ => false,
    };
    let mut has_shrunk = true;
    while has_shrunk {
        let Script { modes, steps } = &mut script;
        let of = |modes: &[_], steps: &[_]| Script {
            modes: modes.to_vec(),
            steps: steps.to_vec(),
        };
        has_shrunk = remove_parts(steps, |steps| still_fails(of(modes, steps)));
        has_shrunk |= remove_parts(modes, |modes| still_fails(of(modes, steps)));
        for at in 0..steps.len() {
            if let overlapping @ Step::At(_, op) = steps[at] {
                steps[at] = Step::Run(op);
                if still_fails(of(modes, steps)) {
                    has_shrunk = true;
                } else {
                    steps[at] = overlapping;
                }
            }
        }
    }
    (script, violation)
}

/// The script as the body of a test in `regressions`.
pub(super) fn print(script: &Script) -> String {
    let mut text = format!("check(&{:?}, &[\n", script.modes);
    for step in &script.steps {
        writeln!(text, "    {step:?},").unwrap();
    }
    text + "]);"
}
