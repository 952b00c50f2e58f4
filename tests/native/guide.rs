//! The programs in docs/using/guide.md and the README, and a program compiled with the released header.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::native::{Linking, ROOT, compile_c, printed, run, scratch};

fn c_blocks(page: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("{ROOT}/{page}")).unwrap();
    text.split("```c\n")
        .skip(1)
        .map(|rest| rest.split_once("```").unwrap().0.to_owned())
        .collect()
}

/// Returns a program like the README's, with each first text replaced by the second.
fn readme_program(scratch: &Path, name: &str, changes: &[(&str, &str)]) -> Command {
    let mut code = c_blocks("README.md").remove(0);
    for (old, new) in changes {
        assert!(code.contains(old), "{old}");
        code = code.replace(old, new);
    }
    let source = scratch.join(format!("{name}.c"));
    fs::write(&source, code).unwrap();
    let mut program = Command::new(compile_c(scratch, &source, name, Linking::Shared, &[]));
    program.current_dir(scratch);
    program
}

const APPEND: &str = "must(klog_append(log, &record, 1, NULL, NULL, &err));";

const CREATE: &str = ".flags = KLOG_LOG_CREATE";

/// The replacement for [`CREATE`] that gives the log a config.
fn create_with(config: &str) -> String {
    format!("{CREATE}, .properties = \"{config}\"")
}

/// Code that appends `count` records with values of 100 bytes.
fn appends(count: u32) -> String {
    format!(
        "static char value[100]; record.value = value; record.value_len = 100;
         for (int n = 0; n < {count}; n++) {{ {APPEND} }}"
    )
}

fn log_bytes(scratch: &Path) -> u64 {
    let files = fs::read_dir(scratch.join("data/orders-0")).unwrap();
    files
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum()
}

#[test]
fn the_readme_prints_its_records_before_and_after_retention() {
    let scratch = scratch();
    let mut readme = readme_program(scratch.path(), "readme", &[]);
    assert_eq!(printed(&mut readme), "0 paid\n");
    assert_eq!(printed(&mut readme), "0 paid\n1 paid\n");

    // The filler reads nothing, because the retention of its last roll may still overtake a cursor at the log start.
    let filler = [
        (CREATE, &*create_with("retention.bytes=10000000")),
        (APPEND, &*appends(100_000)),
        ("KLOG_OFFSET_EARLIEST", "KLOG_OFFSET_LATEST"),
    ];
    printed(&mut readme_program(scratch.path(), "filler", &filler));
    let output = printed(&mut readme);
    assert!(!output.starts_with("0 ") && output.ends_with("\n100002 paid\n"));
    let bytes = log_bytes(scratch.path());
    assert!((10_000_000..=13_500_000).contains(&bytes), "{bytes} bytes");
}

#[test]
fn the_readme_compacts_with_the_config_of_its_table() {
    let scratch = scratch();
    let changes = [
        (CREATE, &*create_with("cleanup.policy=compact")),
        (APPEND, &*appends(100_000)),
    ];
    let output = printed(&mut readme_program(scratch.path(), "readme", &changes));
    assert!(output.ends_with("\n99999 \n"));
    assert!(log_bytes(scratch.path()) < 8 << 20);
}

#[test]
fn the_readme_keeps_old_records_unless_it_limits_their_age() {
    let old = "record.flags = KLOG_RECORD_HAS_TIMESTAMP; record.timestamp_ms = 1;";
    let append_old = format!("{old} {APPEND}");
    for (config, expected) in [
        ("retention.bytes=10000000", "0 paid\n1 paid\n"),
        ("retention.ms=86400000", "1 paid\n"),
    ] {
        let scratch = scratch();
        let changes = [(CREATE, &*create_with(config)), (APPEND, &append_old)];
        printed(&mut readme_program(scratch.path(), "old", &changes));
        let mut readme = readme_program(scratch.path(), "readme", &changes[..1]);
        assert_eq!(printed(&mut readme), expected, "{config}");
    }
}

#[test]
fn the_guide_builds_a_bounded_buffer_that_survives_restarts() {
    let mut blocks = c_blocks("docs/using/guide.md");
    // These examples use the variables of the guide's read.
    let after_read = 1 + blocks
        .iter()
        .position(|block| block.contains("klog_cursor cursor;"))
        .unwrap();
    blocks.splice(after_read..after_read, c_blocks("docs/using/producers.md"));
    let scratch = scratch();
    let source = scratch.path().join("guide.c");
    fs::write(
        &source,
        format!(
            "{}int main(void) {{\n{}}}\n",
            blocks[0],
            blocks[1..].concat()
        ),
    )
    .unwrap();
    let program = compile_c(scratch.path(), &source, "guide", Linking::Shared, &[]);
    for restart in 0..3 {
        let output = printed(Command::new(&program).current_dir(scratch.path()));
        let read: u32 = output
            .lines()
            .filter_map(|line| {
                line.strip_prefix("read ")?
                    .split(' ')
                    .next()?
                    .parse::<u32>()
                    .ok()
            })
            .sum();
        // The limit leaves space for more than 400 of the records.
        assert!(
            if restart == 0 { read == 1 } else { read > 400 },
            "{output}"
        );
        for line in [
            "conflict: the log grew by 1",
            "the retry returned the same offset",
            "2 of 4 records are committed",
            "kept 1",
            "tea no longer costs 2.80",
        ] {
            assert!(output.lines().any(|found| found == line), "{output}");
        }
        let bytes = log_bytes(scratch.path());
        assert!((4_000_000..=6_000_000).contains(&bytes), "{bytes} bytes");
    }
}

#[test]
fn a_program_compiled_with_the_released_header_runs() {
    let scratch = scratch();
    let source = Path::new(ROOT).join("tests/data/write_release.c");
    let released = format!("-iquote{ROOT}/tests/gates/released");
    let program = compile_c(
        scratch.path(),
        &source,
        "released",
        Linking::Shared,
        &[&released],
    );
    run(Command::new(program).arg(scratch.path().join("data")));
}
