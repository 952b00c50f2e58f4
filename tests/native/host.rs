//! klog never kills or hangs the process that hosts it. The programs are in tests/c/host.
#![cfg(all(
    target_os = "linux",
    any(target_arch = "x86_64", target_arch = "aarch64")
))]

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::native::{Linking, ROOT, compile_c, run, scratch};

/// The files that life.c is linked with.
const LIFE_MODULES: [&str; 8] = [
    "filter",
    "inject",
    "kinds",
    "ledger",
    "log_cycle",
    "plan",
    "store_cycle",
    "tracer",
];

fn source(name: &str) -> String {
    format!("{ROOT}/tests/c/host/{name}.c")
}

fn compile(scratch: &Path, name: &str, modules: &[&str]) -> PathBuf {
    let sources: Vec<String> = modules.iter().copied().map(source).collect();
    let mut extra = vec!["-O1", "-pthread"];
    extra.extend(sources.iter().map(String::as_str));
    compile_c(
        scratch,
        Path::new(&source(name)),
        name,
        Linking::Shared,
        &extra,
    )
}

fn run_life_cycles(arguments: &[&str]) {
    let scratch = scratch();
    let program = compile(scratch.path(), "life", &LIFE_MODULES);
    for cycle in ["log", "background", "store"] {
        run(Command::new(&program)
            .arg(scratch.path().join(cycle))
            .arg(cycle)
            .args(arguments));
    }
}

/// Runs `count` seeds in each life cycle. `KLOG_SEED` selects one seed, or the first of `KLOG_SEEDS`.
fn inject(mode: &str, count: u32) {
    let first = std::env::var("KLOG_SEED").ok();
    let count = if first.is_some() { 1 } else { count };
    let count = std::env::var("KLOG_SEEDS").unwrap_or_else(|_| count.to_string());
    run_life_cycles(&[mode, first.as_deref().unwrap_or("0"), &count]);
}

#[test]
fn a_failed_system_call_neither_ends_the_process_nor_loses_a_record() {
    inject("errors", 10);
}

#[test]
fn an_interrupted_system_call_fails_no_call() {
    inject("interrupts", 10);
}

#[test]
fn an_unreadable_block_neither_ends_the_process_nor_gives_a_wrong_record() {
    inject("blocks", 7);
}

#[test]
fn only_views_map_files_by_default() {
    run_life_cycles(&["mappings"]);
}

#[test]
fn both_apis_work_under_the_filter_of_a_hardened_service() {
    run_life_cycles(&["hardened"]);
}

#[test]
fn a_child_forked_beside_contended_locks_can_write_from_many_threads() {
    let scratch = scratch();
    let program = compile(scratch.path(), "forked", &[]);
    for api in ["log", "store"] {
        run(Command::new(&program)
            .arg(scratch.path().join(api))
            .arg(api));
    }
}

#[test]
fn views_have_independent_file_positions() {
    let scratch = scratch();
    let program = compile(scratch.path(), "view_positions", &[]);
    run(Command::new(program).arg(scratch.path().join("data")));
}

#[test]
fn an_error_with_a_garbage_size_changes_no_memory_after_it() {
    let scratch = scratch();
    let program = compile(scratch.path(), "unset_error", &[]);
    run(&mut Command::new(program));
}
