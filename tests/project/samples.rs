//! Every code block of the manual has a test, and the commands for developers name only what exists.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The page, the kind of block, how many the test runs (`*` for all), and the test that reads them from the page.
const RUN: &str = "
    README.md                              c         1  tests/native/guide.rs
    README.md                              python    1  bindings/python/tests/test_examples.py
    README.md                              sh        *  tests/cli/examples.rs
    bindings/c/README.md                   c         1  tests/native/c_programs.rs
    bindings/c/README.md                   c         1  tests/native/store_programs.rs
    bindings/c/README.md                   indented  2  tests/cli/examples.rs
    bindings/cpp/README.md                 cpp       1  tests/native/cpp_programs.rs
    bindings/cpp/README.md                 cpp       1  tests/native/store_programs.rs
    bindings/cpp/README.md                 indented  1  tests/cli/examples.rs
    bindings/go/README.md                  go        2  bindings/go/examples/examples_test.go
    bindings/go/README.md                  indented  1  bindings/go/examples/examples_test.go
    bindings/java/README.md                indented  1  bindings/java/new-user
    bindings/java/README.md                java      3  bindings/java/src/test/java/io/klog/ExamplesTest.java
    bindings/java/README.md                xml       1  bindings/java/new-user
    bindings/python/README.md              python    1  bindings/python/tests/test_examples.py
    docs/reference/cli.md                  sh        *  tests/cli/examples.rs
    docs/operating/cluster.md              indented  6  tests/cluster/manual.rs
    docs/operating/cluster.md              indented  1  tests/cluster/unattended.rs
    docs/operating/cluster.md              indented  1  tests/cluster/evolving.rs
    docs/operating/backups.md              sh        *  tests/cli/archives/recipes.rs
    docs/operating/corruption.md           sh        *  tests/cli/examples.rs
    docs/operating/deployment.md           sh        *  tests/cli/examples.rs
    docs/reference/format.md               sh        *  tests/cli/examples.rs
    docs/reference/full-store.md           sh        1  tests/cli/examples.rs
    docs/using/guide.md                    c         *  tests/native/guide.rs
    docs/using/jobs.md                     sh        *  bindings/python/tests/test_examples.py
    docs/reference/metrics.md              sh        *  tests/cli/examples.rs
    docs/operating/moving-to-kafka.md      indented  *  tests/cluster/moving.rs
    docs/using/outbox.md                   indented  1  tests/cluster/store.rs
    docs/using/producers.md                c         *  tests/native/guide.rs
    docs/operating/runbook.md              sh        *  tests/cli/examples.rs
    docs/reference/size-limits.md          sh        *  tests/cli/examples.rs
    docs/reference/topic-configuration.md  sh        *  tests/cli/examples.rs
    docs/operating/upgrading.md            sh        *  bindings/python/tests/test_examples.py";

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join(path)).unwrap()
}

/// The pages of the manual, by their paths in the repository.
fn pages() -> Vec<(String, String)> {
    let files = crate::citations::files().into_iter();
    let pages = files.filter_map(|(path, text)| {
        let name = path.strip_prefix(ROOT).unwrap().to_str()?.to_owned();
        let is_page = match name.split('/').collect::<Vec<_>>()[..] {
            ["README.md" | "CONTRIBUTING.md"]
            | ["tests", "README.md"]
            | ["bindings", _, "README.md"] => true,
            ["docs", ..] => path.extension() == Some("md".as_ref()),
            _ => false,
        };
        is_page.then_some((name, text))
    });
    pages.collect()
}

/// The kind and code of each block. Leaves out diagrams and file listings, which are `text`, and the quotes that `docs` checks.
fn blocks<'a>(page: &str, text: &'a str) -> Vec<(&'a str, &'a str)> {
    let folder = Path::new(ROOT).join(page).parent().unwrap().to_owned();
    let (mut blocks, parts) = (Vec::new(), text.split("```").collect::<Vec<_>>());
    for part in parts.chunks(2) {
        let mut is_continued = false;
        for paragraph in part[0].split("\n\n") {
            let is_code = paragraph.starts_with("    ");
            if is_code && !is_continued {
                blocks.push(("indented", paragraph.trim()));
            }
            is_continued = is_code;
        }
        let link = part[0].strip_suffix("):\n\n");
        let source = link.and_then(|link| Some(folder.join(link.rsplit_once('(')?.1)));
        let is_quote =
            source.is_some_and(|file| file.is_file() && file.extension() != Some("md".as_ref()));
        let fenced = part.get(1).and_then(|block| block.split_once('\n'));
        blocks.extend(fenced.filter(|(kind, _)| *kind != "text" && !is_quote));
    }
    blocks
}

/// The words of a command line without its comment.
fn words(line: &str) -> Vec<&str> {
    let words = line.split_whitespace().take_while(|word| *word != "#");
    words.map(|word| word.trim_matches('"')).collect()
}

/// The words from the program on, if the line builds, tests or measures klog. Such a command cannot run inside a test.
fn developer_command(line: &str) -> Option<Vec<&str>> {
    let words = words(line);
    let is_setting = |word: &&str| word.contains('=') || word.ends_with(')');
    let command: Vec<_> = words.into_iter().skip_while(is_setting).collect();
    let is_script = |word: &str| {
        let folders = [".ci/", "tests/", "benches/", "bindings/", "packaging/"];
        folders.iter().any(|folder| word.starts_with(folder))
    };
    match command[..] {
        ["make", ..] | ["cargo", "test" | "bench", ..] => Some(command),
        [program, ..] if is_script(program) => Some(command),
        _ => None,
    }
}

#[test]
fn every_code_block_has_a_test() {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    let pages = pages();
    for (page, text) in &pages {
        for (kind, code) in blocks(page, text) {
            if code.lines().any(|line| developer_command(line).is_none()) {
                found.entry((page.as_str(), kind)).or_default().push(code);
            }
        }
    }
    for row in RUN.trim().lines() {
        let [page, kind, count, test] = words(row)[..] else {
            panic!("{row}");
        };
        let name = page.rsplit('/').next().unwrap();
        assert!(read(test).contains(name), "{test} does not read {page}");
        let blocks = found.entry((page, kind)).or_default();
        let count = count.parse().unwrap_or(blocks.len().max(1));
        assert!(count <= blocks.len(), "the page has fewer blocks: {row}");
        blocks.drain(..count);
    }
    found.retain(|_, blocks| !blocks.is_empty());
    assert!(
        found.is_empty(),
        "quote a sample, or run the block in a test and add it to RUN: {found:#?}"
    );
}

/// Whether a file that is not a page contains `text`, and has a path that matches `pattern`.
fn is_in_code(text: &str, pattern: &str) -> bool {
    let mut git = Command::new("git");
    git.args([
        "grep",
        "--no-index",
        "--exclude-standard",
        "-qF",
        "-e",
        text,
    ]);
    git.args(["--", pattern, ":!*.md", ":!tests/project/samples.rs"]);
    git.current_dir(ROOT).status().unwrap().success()
}

/// The names in a command for developers that the repository lacks.
fn missing<'a>(command: &[&'a str]) -> Vec<&'a str> {
    let exists = |path: &str| Path::new(ROOT).join(path).exists();
    let is_target = |folder: &str, name: &str| {
        let paths = [format!("{name}.rs"), format!("{name}/main.rs")];
        paths.iter().any(|path| exists(&format!("{folder}/{path}")))
    };
    let mut missing = Vec::new();
    for (at, &word) in command.iter().enumerate() {
        let is_present = match command[..at] {
            [] => {
                !word.contains('/')
                    || word.contains('*')
                    || exists(word.split("::").next().unwrap())
            }
            ["make"] => read("Makefile").contains(&format!("\n{word}:")),
            ["benches/application/run"] => exists(&format!("benches/application/{word}.c")),
            [.., "--bench"] => is_target("benches", word),
            [.., "--test"] => is_target("tests", word) || is_target("tests/isolated", word),
            [.., "--test", binary] if !word.starts_with('-') => {
                let item = word.strip_suffix("::");
                let item = item.map_or(format!("fn {word}"), |name| format!("mod {name};"));
                is_in_code(&item, &format!("tests/{binary}"))
            }
            _ => true,
        };
        missing.extend((!is_present).then_some(word));
    }
    missing
}

/// The parts, groups and variables that a line sets and the repository lacks.
fn missing_settings(line: &str) -> Vec<&str> {
    let table = read("tests/run/parts.txt");
    let rows = table.lines().map(words);
    let names: Vec<_> = rows.flat_map(|row| row.into_iter().take(2)).collect();
    let is_part = |part: &&str| {
        if line.contains("make bench") {
            return *part == "help" || read("benches/run").contains(&format!("\npart_{part}()"));
        }
        names.contains(part)
    };
    let parts = line.split_once("PARTS=").map_or("", |(_, value)| {
        let (value, end) = value.strip_prefix('"').map_or((value, ' '), |v| (v, '"'));
        value.split(end).next().unwrap()
    });
    let parts = words(parts).into_iter();
    let variables = words(line).into_iter().filter_map(|word| {
        let (name, _) = word.split_once('=')?;
        name.starts_with("KLOG_").then_some(name)
    });
    parts
        .filter(|part| !is_part(part))
        .chain(variables.filter(|name| !is_in_code(name, ".")))
        .collect()
}

#[test]
fn commands_for_developers_name_what_exists() {
    let (mut commands, mut problems) = (0, Vec::new());
    for (page, text) in pages() {
        let prose = text.split("```").step_by(2);
        let spans = prose.flat_map(|prose| prose.split('`').skip(1).step_by(2));
        let lines = blocks(&page, &text).into_iter();
        for line in lines.flat_map(|(_, code)| code.lines()).chain(spans) {
            let command = developer_command(line).unwrap_or_default();
            commands += usize::from(!command.is_empty());
            for name in missing(&command).into_iter().chain(missing_settings(line)) {
                problems.push(format!("{page}: {name} in `{line}`"));
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
    assert!(commands > 100, "only {commands}");
}

#[test]
fn each_kind_of_wrong_name_is_found() {
    for (line, expected) in [
        ("make absent", "absent"),
        ("make test PARTS=\"cli absent gates\"", "absent"),
        ("make test PARTS=absent", "absent"),
        ("make bench PARTS=\"go cli\"", "cli"),
        ("KLOG_ABSENT=1 make test", "KLOG_ABSENT"),
        ("tests/run/absent", "tests/run/absent"),
        ("tests/run/cargo-test --test absent", "absent"),
        ("tests/run/cargo-test --test store absent::", "absent::"),
        ("cargo test --test store no_such_test", "no_such_test"),
        ("cargo bench --bench absent", "absent"),
        ("benches/application/run absent", "absent"),
    ] {
        let command = developer_command(line).unwrap();
        let found = [missing(&command), missing_settings(line)].concat();
        assert_eq!(found, [expected], "{line}");
    }
}

/// The source files in a folder of the repository and in its subfolders, except tests.
fn sources(folder: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(Path::new(ROOT).join(folder)).unwrap() {
        let entry = entry.unwrap();
        let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
        let extension = path.rsplit('.').next().unwrap();
        let is_source = matches!(extension, "c" | "cpp" | "go" | "java" | "py" | "rs");
        if entry.path().is_dir() {
            found.extend(sources(&path));
        } else if is_source && !path.ends_with("_test.go") {
            found.push(path);
        }
    }
    found
}

#[test]
fn the_index_lists_every_sample() {
    let index = read("examples/README.md");
    for folder in [
        "examples",
        "bindings/c",
        "bindings/cpp",
        "bindings/go/examples",
        "bindings/java/examples",
        "bindings/python/examples",
    ] {
        let samples = sources(folder);
        assert!(!samples.is_empty(), "{folder} has no samples");
        for sample in samples {
            let link = format!("](../{sample})").replace("../examples/", "");
            assert!(index.contains(&link), "examples/README.md lacks {sample}");
        }
    }
}
