//! The cases of tests/c/workers.c.

use std::path::Path;
use std::process::Command;

use crate::native::{Linking, ROOT, SANITIZERS, compile_c, run, scratch};
use crate::skip;

fn run_case(name: &str, flags: &[&str]) {
    let (scratch, source) = (scratch(), Path::new(ROOT).join("tests/c/workers.c"));
    let program = compile_c(scratch.path(), &source, "workers", Linking::Shared, flags);
    run(Command::new(program)
        .arg(name)
        .arg(scratch.path().join("data")));
}

#[test]
fn a_workers_record_is_valid_on_any_thread_until_it_is_answered() {
    let is_skipped = skip::is_skipped("sanitizers");
    run_case("lifetime", if is_skipped { &[] } else { &SANITIZERS });
}

#[test]
fn held_records_stay_valid_whatever_their_size() {
    run_case("held", &[]);
}

#[test]
fn answered_records_are_freed_and_unanswered_ones_are_bounded() {
    run_case("memory", &[]);
}

#[test]
fn a_clean_close_beside_receiving_workers_costs_no_attempt() {
    run_case("close", &[]);
}

#[test]
fn a_child_that_is_forked_beside_idle_request_threads_can_own_a_store() {
    run_case("fork", &[]);
}
