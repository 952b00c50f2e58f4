//! The pages in `docs` and the README keep to what is there: links lead to files, and every test named exists.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use std::fs;
use std::path::{Path, PathBuf};

fn pages() -> Vec<(PathBuf, String)> {
    let mut files = crate::citations::files();
    files.retain(|(path, _)| path.extension() == Some("md".as_ref()));
    files
}

#[test]
fn links_lead_to_files() {
    let mut links = 0;
    for (page, text) in pages() {
        // Skip code, in which a C++ lambda looks like a link.
        let prose: String = text.split('`').step_by(2).collect();
        let targets = prose
            .split("](")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once(')')?.0));
        for target in targets.filter(|target| !target.starts_with("http")) {
            let path = page
                .parent()
                .unwrap()
                .join(target.split('#').next().unwrap());
            assert!(path.exists(), "{}: {target}", page.display());
            if let Some((file, anchor)) = target.split_once('#') {
                let linked =
                    fs::read_to_string(if file.is_empty() { &page } else { &path }).unwrap();
                let is_heading = |line: &str| {
                    let title = line.to_lowercase().replace(
                        |c: char| c.is_ascii_punctuation() && c != '-' && c != '_',
                        "",
                    );
                    line.starts_with('#') && title.trim().replace(' ', "-") == anchor
                };
                assert!(
                    linked.lines().any(is_heading),
                    "{}: {target}",
                    page.display()
                );
            }
            links += 1;
        }
    }
    assert!(links > 10);
}

#[test]
fn tests_that_are_named_exist() {
    let mut named = 0;
    for (page, text) in pages() {
        let code = text
            .lines()
            .flat_map(|line| line.split('`').skip(1).step_by(2));
        for (file, test) in code.filter_map(|code| code.split_once(".rs::")) {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("{file}.rs"));
            let source = fs::read_to_string(&path).unwrap_or_default();
            assert!(
                source.contains(&format!("fn {test}")),
                "{}: {file}.rs::{test}",
                page.display()
            );
            named += 1;
        }
    }
    assert!(named > 50, "only {named}");
}

/// A code block is a quote if it follows a link to a source file and a colon.
#[test]
fn quoted_code_equals_its_sample() {
    let unindented = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let mut quotes = 0;
    for (page, text) in pages() {
        for (at, opening) in text.match_indices("):\n\n```") {
            let target = text[..at].rsplit('(').next().unwrap();
            let sample = page.parent().unwrap().join(target);
            if !sample.is_file() || sample.extension() == Some("md".as_ref()) {
                continue;
            }
            let (_, block) = text[at + opening.len()..].split_once('\n').unwrap();
            let quote = unindented(block.split_once("```").unwrap().0);
            let source = unindented(&fs::read_to_string(sample).unwrap());
            assert!(source.contains(&quote), "{}: {target}", page.display());
            quotes += 1;
        }
    }
    assert!(quotes >= 10, "only {quotes}");
}

#[test]
fn the_sample_files_have_valid_checksums() {
    let samples = include_str!("../../docs/reference/format.md")
        .split("```text\n")
        .filter_map(|block| block.split_once("```")?.0.split_once("crc32c="));
    let mut checked = 0;
    for (content, stated) in samples {
        let checksum = crc32c::crc32c(content.as_bytes());
        assert_eq!(stated, format!("{checksum:08x}\n"), "{content}");
        checked += 1;
    }
    assert!(checked >= 5, "only {checked}");
}

#[test]
fn the_index_lists_every_page() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let index = fs::read_to_string(docs.join("README.md")).unwrap();
    for (page, _) in pages() {
        if let Ok(name) = page.strip_prefix(&docs) {
            let link = format!("]({})", name.display());
            assert!(name == "README.md" || index.contains(&link), "{link}");
        }
    }
}

/// A newcomer reads the README, the concepts, one language's page and the guide.
#[test]
fn the_path_for_a_newcomer_is_short() {
    let words = |page: &str| {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(page);
        fs::read_to_string(path).unwrap().split_whitespace().count()
    };
    let shared =
        words("README.md") + words("docs/using/concepts.md") + words("docs/using/guide.md");
    for language in ["c", "cpp", "go", "java", "python"] {
        let total = shared + words(&format!("bindings/{language}/README.md"));
        assert!(total <= 5000, "{language}: {total} words");
    }
}

/// Counts as `wc -w` does. To make space for a new page, remove repetition and what the code or `--help` already says.
#[test]
fn the_manual_stays_below_50000_words() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let words: usize = pages()
        .iter()
        .filter(|(page, _)| page.starts_with(&docs))
        .map(|(_, text)| text.split_whitespace().count())
        .sum();
    assert!(words < 50_000, "{words} words");
}
