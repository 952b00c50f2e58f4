//! The samples in bindings/c: short, compiled strictly, doing what they say, clean under valgrind.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::panic)]

use crate::native;
use crate::skip;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use native::{Linking, ROOT, compile_c, data_dir, printed, run_watched, run_watched_with, scratch};

pub(crate) fn sample(scratch: &Path, name: &str) -> PathBuf {
    let source = format!("{ROOT}/bindings/c/{name}.c");
    compile_c(scratch, Path::new(&source), name, Linking::Shared, &[])
}

/// Runs a sample on an empty directory.
fn said(name: &str) -> String {
    let scratch = scratch();
    let program = sample(scratch.path(), name);
    printed(Command::new(program).arg(data_dir(scratch.path(), "data")))
}

fn names() -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(format!("{ROOT}/bindings/c"))
        .unwrap()
        .filter_map(|entry| {
            let name = entry.unwrap().file_name().into_string().unwrap();
            Some(name.strip_suffix(".c")?.to_owned())
        })
        .collect();
    names.sort();
    names
}

#[test]
fn every_sample_is_short_and_tested_here() {
    let names = names();
    let all = [
        "append",
        "appender",
        "changelog",
        "compaction",
        "epoll",
        "fetch",
        "follow",
        "history",
        "outbox",
        "poll",
        "processor",
        "recorder",
        "replay",
        "retention",
        "sendfile",
        "stock",
    ];
    assert_eq!(names, all);
    for name in &names {
        let text = std::fs::read_to_string(format!("{ROOT}/bindings/c/{name}.c")).unwrap();
        // These also decode records of any shape, which C needs more lines for.
        let is_longer = ["compaction", "fetch"].contains(&name.as_str());
        let limit = if is_longer { 140 } else { 80 };
        assert!(text.lines().count() < limit, "{name}");
        assert!(text.contains(&format!("Usage: {name} DIR")), "{name}");
    }
    let all: String = names
        .iter()
        .map(|name| std::fs::read_to_string(format!("{ROOT}/bindings/c/{name}.c")).unwrap())
        .collect();
    for verb in [
        "klog_manager_open(",
        "klog_append(",
        "klog_read(",
        "klog_clean(",
    ] {
        assert!(all.contains(verb), "{verb}");
    }
}

#[test]
fn append_says_where_records_went() {
    assert_eq!(
        said("append"),
        "appended 1 record at offset 0\n\
         appended 3 records at offsets 1 to 3\n\
         conditional append rejected: the end offset is 4, not 0\n\
         appended 1 record at offset 4\n\
         flushed orders-0: 278 bytes, end offset 5\n"
    );
}

#[test]
fn fetch_follows_what_another_program_appends() {
    let scratch = scratch();
    let data = data_dir(scratch.path(), "data");
    let append = sample(scratch.path(), "append");
    let fetch = sample(scratch.path(), "fetch");
    printed(Command::new(&append).arg(&data));
    let mut follower = Command::new(fetch)
        .args([data.as_os_str(), "10".as_ref()])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // The second five come while it follows, or before it looks; it gives ten in either case.
    printed(Command::new(&append).arg(&data));
    let mut text = String::new();
    std::io::Read::read_to_string(follower.stdout.as_mut().unwrap(), &mut text).unwrap();
    assert!(follower.wait().unwrap().success(), "{text}");
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("fetched "), "{text}");
    let five = [
        "order-1=paid",
        "order-2=new",
        "order-3=new",
        "order-4=new",
        "order-2=new",
    ];
    let expected: Vec<String> = (0..10).map(|n| format!("{n} {}", five[n % 5])).collect();
    assert_eq!(lines[1..], expected);
}

#[test]
fn retention_tells_first_and_then_does_it() {
    assert_eq!(
        said("retention"),
        "sample-readings-0 before: 4 segments, 23400 bytes, start offset 0, end offset 300\n\
         dry run: would delete 2 segments, 15600 bytes\n\
         sample-readings-0 after the dry run: 4 segments, 23400 bytes, start offset 0, end offset 300\n\
         deleted 2 segments, 15600 bytes\n\
         sample-readings-0 after: 2 segments, 7800 bytes, start offset 200, end offset 300\n"
    );
}

#[test]
fn epoll_hears_of_what_comes() {
    assert_eq!(said("epoll"), "0: tick\n1: tick\n2: tick\n");
    assert_eq!(said("poll"), said("epoll"));
}

/// What samples in other languages print for the same.
#[test]
fn samples_say_what_those_in_other_languages_say() {
    for (name, others) in [
        (
            "compaction",
            &[
                "go/examples/compaction/output.txt",
                "java/examples/Compaction.out",
            ][..],
        ),
        ("append", &["java/examples/Append.out"]),
        (
            "outbox",
            &["go/examples/outbox/output.txt", "java/examples/Outbox.out"],
        ),
        ("retention", &["java/examples/Retention.out"]),
    ] {
        let said = said(name);
        for other in others {
            let path = format!("{ROOT}/bindings/{other}");
            assert_eq!(said, std::fs::read_to_string(path).unwrap(), "{other}");
        }
    }
}

#[test]
fn an_appender_is_followed_by_a_cursor_that_waits() {
    assert_eq!(
        said("appender"),
        "followed 1000 records\nthen: KLOG_ERR_CANCELLED\n"
    );
}

#[test]
fn sendfile_sends_what_lies_in_the_file() {
    assert_eq!(said("sendfile"), "2 two\n3 three\n4 four\n");
}

#[test]
fn stock_prints_the_latest_values() {
    assert_eq!(said("stock"), "2 articles\nrice 4\ntea 7\n");
}

#[test]
fn samples_are_clean_under_valgrind() {
    if skip::is_skipped("valgrind") {
        return;
    }
    let scratch = scratch();
    for name in names() {
        let program = sample(scratch.path(), &name);
        let data = data_dir(scratch.path(), &format!("{name}-data"));
        if name == "fetch" {
            printed(Command::new(sample(scratch.path(), "append")).arg(&data));
            // Following compares the content of an Option together with its tag, where the compiler likes that better, and
            // drops what comes of it if there is no content. Valgrind sees the comparison alone.
            let options = ["--undef-value-errors=no"];
            run_watched_with(&options, &program, &[&data, Path::new("5")]);
        } else if name == "replay" {
            printed(Command::new(sample(scratch.path(), "recorder")).arg(&data));
            run_watched(&program, &[&data, Path::new("0")]);
        } else if name == "history" {
            printed(Command::new(sample(scratch.path(), "recorder")).arg(&data));
            run_watched(&program, &[&data, &scratch.path().join("history-target")]);
        } else if name != "follow" {
            // The follower never ends. tests/samples/check.py runs it.
            run_watched(&program, &[&data]);
        }
    }
}
