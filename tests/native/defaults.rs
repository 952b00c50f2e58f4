//! A manager with the default options in C and C++: its limits, its threads, its syncs and its warnings on standard error.

use std::path::Path;
use std::process::Command;

use crate::cpp_programs::compiler;
use crate::native::{Linking, ROOT, compile_c, data_dir, run, scratch};

#[test]
fn threads_and_warnings_follow_the_flags_in_c() {
    let scratch = scratch();
    let source = Path::new(ROOT).join("tests/c/defaults.c");
    let program = compile_c(scratch.path(), &source, "c", Linking::Shared, &[]);
    run(Command::new(program).arg(data_dir(scratch.path(), "data")));
}

#[test]
fn logs_keep_to_their_limits_in_cpp() {
    let scratch = scratch();
    let program = scratch.path().join("cpp");
    let mut cxx = compiler("c++", "c++17");
    cxx.arg(format!("{ROOT}/tests/cpp/defaults.cpp"));
    Linking::Shared.add_to(cxx.arg("-o").arg(&program), scratch.path());
    run(&mut cxx);
    let output = run(Command::new(program).arg(data_dir(scratch.path(), "data")));
    // It recovers three logs, one of them with KLOG_OPEN_QUIET.
    let warnings = String::from_utf8(output.stderr).unwrap();
    let recoveries = warnings.matches("klog: recovered: orders-0: ").count();
    assert_eq!((recoveries, warnings.lines().count()), (2, 2), "{warnings}");
}
