//! The store in C and C++: the samples, the last program of each README, and the tests of the C++ header.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cpp_programs::compiler;
use crate::native::{Linking, ROOT, SANITIZERS, compile_c, printed, run, scratch};
use crate::skip;

fn compile(scratch: &Path, source: &Path, flags: &[&str]) -> PathBuf {
    if source.extension().unwrap() == "c" {
        return compile_c(scratch, source, "program", Linking::Shared, flags);
    }
    let program = scratch.join("program");
    let mut cxx = compiler("c++", "c++17");
    cxx.args(flags).arg(source).arg("-o").arg(&program);
    Linking::Shared.add_to(&mut cxx, scratch);
    run(&mut cxx);
    program
}

#[test]
fn the_samples_print_the_expected_output() {
    for name in ["outbox", "accounts", "telemetry", "jobs"] {
        let expected = fs::read_to_string(format!("{ROOT}/bindings/c/store/{name}.out")).unwrap();
        for language in ["c", "cpp"] {
            let scratch = scratch();
            let source = format!("{ROOT}/bindings/{language}/store/{name}.{language}");
            let program = compile(scratch.path(), Path::new(&source), &[]);
            let output = run(Command::new(program).arg(scratch.path().join("data")));
            assert_eq!(
                String::from_utf8_lossy(&output.stdout),
                expected,
                "{source}"
            );
            let has_gap = String::from_utf8_lossy(&output.stderr).contains("gap of");
            assert_eq!(has_gap, name == "telemetry", "{source}");
        }
    }
}

#[test]
fn the_event_loop_sample_handles_each_job() {
    let scratch = scratch();
    let source = Path::new(ROOT).join("bindings/c/store/event_loop.c");
    let mut program = Command::new(compile(scratch.path(), &source, &[]));
    program.arg(scratch.path().join("data"));
    assert_eq!(printed(&mut program), "resize\nindex\nnotify\n");
}

#[test]
fn the_readme_programs_resume_after_their_acknowledgement() {
    for language in ["c", "cpp"] {
        let scratch = scratch();
        let readme = fs::read_to_string(format!("{ROOT}/bindings/{language}/README.md")).unwrap();
        let (_, rest) = readme.rsplit_once(&format!("```{language}\n")).unwrap();
        let source = scratch.path().join(format!("readme.{language}"));
        fs::write(&source, rest.split_once("```").unwrap().0).unwrap();
        let program = compile(scratch.path(), &source, &[]);
        for expected in ["0 paid\n", "1 paid\n"] {
            assert_eq!(
                printed(Command::new(&program).current_dir(scratch.path())),
                expected
            );
        }
    }
}

fn run_cpp_store(flags: &[&str]) {
    let scratch = scratch();
    let source = Path::new(ROOT).join("tests/cpp/store.cpp");
    let outcomes = Path::new(ROOT).join("tests/data/handler-outcomes.txt");
    run(Command::new(compile(scratch.path(), &source, flags)).args([scratch.path(), &outcomes]));
}

#[test]
fn the_cpp_store_works_without_exceptions() {
    run_cpp_store(&["-std=c++20", "-fno-exceptions", "-fno-rtti"]);
}

#[test]
fn the_cpp_store_works_with_exceptions_under_the_sanitizers() {
    let is_skipped = skip::is_skipped("sanitizers");
    run_cpp_store(if is_skipped { &[] } else { &SANITIZERS });
}

#[test]
fn each_case_of_the_shared_tables_has_its_result_in_cpp() {
    let scratch = scratch();
    let source = Path::new(ROOT).join("tests/cpp/store_tables.cpp");
    let tables = ["arguments", "waits", "shutdown", "writes"]
        .map(|name| format!("{ROOT}/tests/data/store-{name}.txt"));
    let mut program = Command::new(compile(scratch.path(), &source, &[]));
    run(program.arg(scratch.path()).args(tables));
}

#[test]
fn cpp_work_outlasts_a_stopped_owner() {
    let scratch = scratch();
    let source = Path::new(ROOT).join("tests/cpp/stopped_owner.cpp");
    let mut program = Command::new(compile(scratch.path(), &source, &[]));
    run(program.arg(scratch.path().join("data")));
}
