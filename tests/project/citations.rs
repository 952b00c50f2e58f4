//! Every page, rule number, hard case and deviation that the sources cite exists in the repository.

use std::fs;
use std::path::{Path, PathBuf};

/// The source files and pages of the repository, with their text.
pub(crate) fn files() -> Vec<(PathBuf, String)> {
    const TYPES: [&str; 10] = [
        "rs", "md", "c", "h", "cpp", "hpp", "go", "java", "toml", "scn",
    ];
    let mut todo = vec![PathBuf::from(env!("CARGO_MANIFEST_DIR"))];
    let mut files = Vec::new();
    while let Some(dir) = todo.pop() {
        for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
            let path = entry.path();
            if entry.file_name() == "target" || entry.file_name().to_string_lossy().starts_with('.')
            {
                continue;
            }
            if entry.file_type().unwrap().is_dir() {
                todo.push(path);
            } else if TYPES.iter().any(|t| path.extension() == Some(t.as_ref())) {
                files.push((path.clone(), fs::read_to_string(path).unwrap()));
            }
        }
    }
    files
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

/// The rule numbers at the start of a text such as " 8.7, 9.1-9.3 and 14".
fn numbers(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut next = text.strip_prefix(' ');
    while let Some(text) = next {
        let number = text
            .split(|c: char| !c.is_ascii_digit() && c != '.')
            .next()
            .unwrap()
            .trim_end_matches('.');
        if number.is_empty() {
            break;
        }
        found.push(number);
        next = [", ", "-", " and ", " to "]
            .iter()
            .find_map(|separator| text[number.len()..].strip_prefix(separator));
    }
    found
}

/// Whether a heading has this section number, or a line starts with this rule number.
fn defines(page: &str, number: &str) -> bool {
    page.lines().any(|line| {
        let label = line
            .trim_start_matches(['#', '-', '*', '|', ' '])
            .split([' ', '*'])
            .next()
            .unwrap();
        label.trim_end_matches('.') == number && (number.contains('.') || line.starts_with('#'))
    })
}

#[test]
fn cited_pages_and_rules_exist() {
    let files = files();
    let (mut checked, mut broken) = (0, Vec::new());
    for (file, text) in &files {
        for (at, extension) in text.match_indices(".md") {
            let (before, after) = text.split_at(at + extension.len());
            let cited = before
                .rsplit(|c: char| !c.is_ascii_alphanumeric() && !"-/.".contains(c))
                .next()
                .unwrap();
            if cited == extension || after.starts_with(char::is_alphanumeric) {
                continue;
            }
            let numbers = numbers(after);
            checked += numbers.len();
            let resolves = files.iter().any(|(path, page)| {
                path.ends_with(cited.trim_start_matches(['.', '/']))
                    && numbers.iter().all(|number| defines(page, number))
            });
            if !resolves {
                broken.push(format!(
                    "{}: {cited} {}",
                    file.display(),
                    numbers.join(", ")
                ));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(checked > 500, "only {checked} rule numbers");
}

#[test]
fn cited_hard_cases_and_deviations_exist() {
    let files = files();
    for (prefix, page) in [
        ("HC", "tests/spec/hard-cases.md"),
        ("D", "docs/reference/compatibility.md"),
    ] {
        let is_label = |word: &&str| {
            word.strip_prefix(prefix)
                .is_some_and(|n| n.parse::<u8>().is_ok_and(|n| n > 0))
        };
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).unwrap();
        let defined: Vec<&str> = text
            .lines()
            .filter(|line| line.starts_with(['#', '|']))
            .flat_map(words)
            .filter(is_label)
            .collect();
        assert!(defined.len() > 40, "{page}");
        for (file, text) in &files {
            for label in words(text).filter(is_label) {
                assert!(
                    defined.contains(&label),
                    "{}: {label} is not in {page}",
                    file.display()
                );
            }
        }
    }
}
