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

#[test]
fn the_readme_appends_compacts_and_reads() {
    let scratch = scratch();
    let source = scratch.path().join("readme.c");
    let code = [
        c_blocks("docs/using/guide.md")[0].as_str(),
        "int main(void) {\n",
        c_blocks("README.md")[0].as_str(),
        "printf(\"%d %d\", (int)result.bytes, (int)result.next_offset);\n}\n",
    ]
    .concat();
    fs::write(&source, code).unwrap();
    let program = compile_c(scratch.path(), &source, "readme", Linking::Shared, &[]);
    // Each run leaves one batch, of 79 bytes.
    for expected in ["79 1", "79 2"] {
        let output = printed(Command::new(&program).current_dir(scratch.path()));
        assert_eq!(output, expected);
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
        let files = fs::read_dir(scratch.path().join("data/orders-0")).unwrap();
        let bytes: u64 = files
            .map(|file| file.unwrap().metadata().unwrap().len())
            .sum();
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
