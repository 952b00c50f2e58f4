//! Every function of klog.h, called from C: with success; with each pointer null; with each struct of a wrong size, of an older
//! and a newer header; with each handle null, closed, of another kind and made up; on what was left of a closed manager; and in
//! a forked child. The calls are made of the header's own text: a function that is added is tested, and one
//! whose comment does not say which pointers may be null is told.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::panic)]

mod arguments;
mod header;

use crate::native;
use crate::skip;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use arguments::{answer, answer_after_close, argument, call};
use header::{Function, Parameter, functions, growable, uses_store};
use native::{Linking, ROOT, SANITIZERS, compile_c, data_dir, printed, scratch};

/// Calls that each have everything anew.
#[derive(Default)]
struct Program {
    body: String,
    steps: usize,
}

impl Program {
    fn step(&mut self, setup: &str, expectation: &str) {
        let store = if uses_store(expectation) {
            "begin_store();"
        } else {
            ""
        };
        let _ = writeln!(
            self.body,
            "static void step_{}(void) {{ begin(); {store} {{ STRUCTS {setup} {expectation} }} end(); }}",
            self.steps
        );
        self.steps += 1;
    }

    fn expect(&mut self, setup: &str, call: &str, wanted: &str, what: &str) {
        self.step(setup, &format!("expect({call}, {wanted}, \"{what}\");"));
    }
}

/// The declarations of the structs that a step may pass.
fn structs(functions: &[Function]) -> String {
    let mut structs: Vec<String> = functions
        .iter()
        .flat_map(|f| &f.parameters)
        .filter_map(|p| Some(growable(&p.of)?.trim_start_matches("klog_").to_owned()))
        .filter(|name| name != "error")
        .collect();
    structs.sort();
    structs.dedup();
    // One of each, with its size and all else zero; the manager's options lead to a directory of its own.
    structs.iter().fold(String::new(), |text, name| {
        text + &format!("klog_{name} {name} = KLOG_INIT(klog_{name}); ")
            + &format!("(void){name}; ")
    })
}

fn all_calls() -> Program {
    let (functions, mut program) = (functions(), Program::default());
    for function in &functions {
        good(&mut program, function);
        pointers(&mut program, function);
        sizes(&mut program, function);
        handles(&mut program, function);
        if uses_store(&function.name) {
            after_the_store(&mut program, function);
        } else {
            after_the_manager(&mut program, function);
        }
    }
    in_a_child(&mut program, &functions);
    program
}

/// The C source. `main` is the file in tests/c that runs `all_steps`.
fn source(program: &Program, main: &str) -> String {
    let structs = structs(&functions());
    let calls = (0..program.steps).fold(String::new(), |text, n| {
        text + &format!("    step_{n}();\n")
    });
    format!(
        "#include \"matrix.h\"\nstatic char large[65536];\n#define STRUCTS {structs} manager_options.dirs = second_dirs; \
         manager_options.dir_count = 1; manager_options.flags = KLOG_OPEN_CREATE_DIRS; \
         subscribe_options.flags = KLOG_SUBSCRIBE_WORK; job_filter.state = KLOG_JOBS_SCHEDULED;\n{}\nvoid all_steps(void) {{\n    \
         (void)large; (void)scratch; (void)buf;\n{calls}}}\n#include \"{main}\"\n",
        program.body
    )
}

fn good(program: &mut Program, function: &Function) {
    let wanted = answer(function);
    program.expect(
        "",
        &call(function, None),
        wanted,
        &format!("{}, all in order", function.name),
    );
}

fn pointers(program: &mut Program, function: &Function) {
    for parameter in function.parameters.iter().filter(|p| p.is_pointer()) {
        let name = &parameter.name;
        let what = format!("{}, null {name}", function.name);
        let call = call(function, Some((name, "NULL")));
        match function.is_nullable(parameter) {
            None => panic!(
                "the comment of {} does not say whether {name} may be null",
                function.name
            ),
            Some(true) => program.step(
                "",
                &format!("expect_not({call}, KLOG_ERR_NULL_ARGUMENT, \"{what}\");"),
            ),
            Some(false) => program.expect("", &call, "KLOG_ERR_NULL_ARGUMENT", &what),
        }
    }
}

fn sizes(program: &mut Program, function: &Function) {
    for parameter in &function.parameters {
        let Some(of) = growable(&parameter.of) else {
            continue;
        };
        let field = of.trim_start_matches("klog_");
        let local = if of == "klog_error" { "own" } else { field };
        let setup = if of == "klog_error" {
            "klog_error own = KLOG_INIT(klog_error);"
        } else {
            ""
        };
        let name = &parameter.name;
        for size in ["0", "7", &format!("sizeof(klog_{field}) - 4")] {
            let setup = format!("{setup} {local}.struct_size = (uint32_t)({size});");
            let what = format!("{}, {name} of size {size}", function.name);
            let call = call(function, Some((name, &format!("&{local}"))));
            program.expect(&setup, &call, "KLOG_ERR_STRUCT_SIZE", &what);
        }
        for (more, is_good) in [("0", true), ("1", !parameter.is_input())] {
            let source = if of == "klog_error" { "err" } else { field };
            let setup = format!(
                "NEWER({of}) newer; newer.known = {source}; newer.known.struct_size = (uint32_t)sizeof newer; newer.more = {more};"
            );
            let wanted = if is_good {
                answer(function)
            } else {
                "KLOG_ERR_STRUCT_SIZE"
            };
            let what = format!(
                "{}, {name} of a newer header, {more} behind it",
                function.name
            );
            program.expect(
                &setup,
                &call(function, Some((name, "&newer.known"))),
                wanted,
                &what,
            );
        }
    }
}

fn handles(program: &mut Program, function: &Function) {
    for parameter in function.handles() {
        let Parameter { of, name } = parameter;
        if function.name == "klog_events_poll" && name == "cancel" {
            continue;
        }
        let mut with = |handle: &str, wanted: &str, what: &str| {
            let call = call(function, Some((name, handle)));
            program.expect(
                "",
                &call,
                wanted,
                &format!("{}, {what} {name}", function.name),
            );
        };
        let kind = |n: u64| format!("({of}){{UINT64_C({:#x})}}", n << 56 | 0x00ff_0001_0000_0001);
        if function.takes_null(parameter) {
            with(&format!("({of}){{0}}"), answer(function), "null");
        } else {
            with(&format!("({of}){{0}}"), "KLOG_ERR_NULL_HANDLE", "null");
        }
        with(&kind(0x7f), "KLOG_ERR_WRONG_KIND", "made up");
        let other = if of == "klog_view" {
            "cursor.id"
        } else {
            "view.id"
        };
        with(
            &format!("({of}){{{other}}}"),
            "KLOG_ERR_WRONG_KIND",
            "another kind of",
        );
        let own = argument(function, parameter);
        let stale = format!("({of}){{{own}.id + (UINT64_C(1) << 32)}}");
        with(&stale, "KLOG_ERR_STALE_HANDLE", "an older");
        let close = match of.as_str() {
            "klog_manager" => {
                "klog_manager_close(manager, KLOG_CLOSE_ABANDON, -1, NULL)".to_owned()
            }
            "klog_appender" => "klog_appender_close(appender, 0, &err)".to_owned(),
            "klog_store" => "klog_store_close(store, &err)".to_owned(),
            other => format!("{other}_close({own})"),
        };
        program.expect(
            &format!("MUST({close});"),
            &call(function, None),
            "KLOG_ERR_STALE_HANDLE",
            &format!("{}, closed {name}", function.name),
        );
    }
}

/// The subscriptions and transactions of a closed store return CLOSED from every call that needs the store.
fn after_the_store(program: &mut Program, function: &Function) {
    if function.handles().any(|p| p.of != "klog_store") {
        program.expect(
            "MUST(klog_store_close(store, &err));",
            &call(function, None),
            if function.is_close() {
                "KLOG_OK"
            } else {
                answer_after_close(function)
            },
            &format!("{}, after the close of the store", function.name),
        );
    }
}

/// What is left of a closed manager answers CLOSED, but for its close and for what needs no manager.
fn after_the_manager(program: &mut Program, function: &Function) {
    let needs_manager = function
        .handles()
        .any(|p| !["klog_config", "klog_view", "klog_cancel", "klog_job"].contains(&p.of.as_str()));
    if !needs_manager {
        return;
    }
    let wanted = if function.handles().any(|p| p.of == "klog_manager") {
        "KLOG_ERR_STALE_HANDLE"
    } else if function.is_close() {
        "KLOG_OK"
    } else {
        answer_after_close(function)
    };
    let is_of_both = function.handles().any(|p| p.of == "klog_manager")
        && function.handles().any(|p| p.of == "klog_log");
    let setup = "MUST(klog_manager_close(manager, 0, -1, &err));";
    let what = format!("{}, after the close of the manager", function.name);
    if is_of_both {
        // Whichever of both is looked at first.
        let call = call(function, None);
        program.step(setup, &format!("expect_not({call}, KLOG_OK, \"{what}\");"));
    } else {
        program.expect(setup, &call(function, None), wanted, &what);
    }
}

/// In a forked child an inherited handle answers FORKED, and can be closed.
fn in_a_child(program: &mut Program, functions: &[Function]) {
    let mut calls = String::new();
    let of_handles = |f: &&Function| f.handles().any(|p| !f.takes_null(p));
    for function in functions
        .iter()
        .filter(of_handles)
        .filter(|f| !f.is_close())
    {
        let _ = write!(
            calls,
            "expect({}, KLOG_ERR_FORKED, \"{}, in a child\"); ",
            call(function, None),
            function.name
        );
    }
    let closes = functions.iter().filter(of_handles).filter(|f| f.is_close());
    for function in closes {
        let _ = write!(
            calls,
            "expect({}, KLOG_OK, \"{}, in a child\"); ",
            call(function, None),
            function.name
        );
    }
    program.step(
        "pid_t child = fork();",
        &format!(
            "if (child == 0) {{ wrong = 0; {calls} _exit(wrong == 0 ? 0 : 1); }} reap(child);"
        ),
    );
}

fn compiled(scratch: &Path, text: &str, linking: Linking, flags: &[&str]) -> PathBuf {
    let source = scratch.join("matrix.c");
    std::fs::write(&source, text).unwrap();
    let include = format!("-I{ROOT}/tests/c");
    let mut all = vec![include.as_str(), "-O0"];
    all.extend(flags);
    compile_c(scratch, &source, "matrix", linking, &all)
}

#[test]
fn every_function_keeps_its_contract_with_good_and_bad_arguments() {
    let scratch = scratch();
    let flags: &[&str] = if skip::is_skipped("sanitizers") {
        &[]
    } else {
        &SANITIZERS
    };
    let text = source(&all_calls(), "matrix_main.h");
    let program = compiled(scratch.path(), &text, Linking::Static, flags);
    let said = printed(Command::new(program).arg(data_dir(scratch.path(), "data")));
    let checks: u32 = said.split_whitespace().next().unwrap().parse().unwrap();
    assert!(checks > 800, "{said}");
}

#[test]
fn every_function_works_on_a_small_stack_in_a_key_destructor_and_at_exit() {
    let (scratch, mut calls) = (scratch(), Program::default());
    for function in functions() {
        good(&mut calls, &function);
    }
    let text = source(&calls, "matrix_at_exit.h");
    let program = compiled(
        scratch.path(),
        &text,
        Linking::Shared,
        &["-Wno-unused-function"],
    );
    let said = printed(Command::new(program).arg(data_dir(scratch.path(), "data")));
    assert_eq!(said, "4 rounds, 0 wrong\n");
}

/// C's sizes and offsets are those that the library has, and a handle by value is passed as its number (c-abi.md).
#[test]
fn structs_lie_in_c_as_they_lie_in_the_library() {
    let mut lines = String::new();
    let mut expected = String::new();
    for place in klog::unstable::ffi::layout::LAYOUT {
        let (of, field) = (place.of, place.field);
        let measured = match field {
            "" => format!("sizeof({of})"),
            field => format!("offsetof({of}, {field})"),
        };
        let _ = writeln!(lines, "    printf(\"{of}.{field} %zu\\n\", {measured});");
        let _ = writeln!(expected, "{of}.{field} {}", place.bytes);
    }
    let source = format!(
        "#include <stdio.h>\n#include \"klog.h\"\n\
         typedef klog_status (*by_number)(uint64_t, int64_t *);\n\
         int main(void) {{\n    int64_t end = 0;\n    klog_status (*by_struct)(klog_log, int64_t *) = klog_log_end_offset;\n    \
         by_number call = (by_number)(void (*)(void))by_struct;\n    klog_log made_up = {{UINT64_C(0x0300000100ffffff)}};\n\
         {lines}    return call(made_up.id, &end) == by_struct(made_up, &end) && call(0, &end) == KLOG_ERR_NULL_HANDLE ? 0 : 1;\n}}\n"
    );
    let scratch = scratch();
    let path = scratch.path().join("layout.c");
    std::fs::write(&path, source).unwrap();
    let program = compile_c(scratch.path(), &path, "layout", Linking::Shared, &[]);
    assert_eq!(printed(&mut Command::new(program)), expected);
}

/// docs/reference/c-abi.md says of every status what to do, and by which flags its errors are marked.
#[test]
fn every_status_has_its_line_in_the_table() {
    let page = std::fs::read_to_string(format!("{ROOT}/docs/reference/c-abi.md")).unwrap();
    let header = std::fs::read_to_string(format!("{ROOT}/include/klog.h")).unwrap();
    let statuses: Vec<(&str, i32)> = header
        .lines()
        .filter_map(|line| line.strip_prefix("#define ")?.split_once(' '))
        .filter(|(name, _)| name.starts_with("KLOG_ERR_"))
        .map(|(name, value)| (name, value.parse().unwrap()))
        .collect();
    assert!(statuses.len() > 50);
    for (name, status) in statuses {
        let quoted = format!("`{name}`");
        let cell = page
            .lines()
            .filter_map(|line| line.strip_prefix("| ")?.split(" | ").next())
            .find(|cell| cell.contains(&quoted));
        let cell = cell.unwrap_or_else(|| panic!("{name} is not in the table"));
        let says = |letter: &str| cell.split(' ').any(|word| word == letter);
        let kind = klog::ErrorKind::from_status(status).unwrap();
        assert_eq!(says("R"), kind.is_retriable(), "{name}");
        assert_eq!(says("C"), kind.is_caller_bug(), "{name}");
        assert_eq!(says("F"), kind.is_fatal(), "{name}");
    }
}
