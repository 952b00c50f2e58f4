//! The shape of the sources: imports point downwards only, `unsafe` stays in its rooms, bytes and state machines do no I/O,
//! every file says what it is for (design.md).
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The layers, the highest first. Those in one row do not see each other.
const LAYERS: [&[&str]; 16] = [
    &["bin"],
    &["ffi", "unstable"],
    &["store"],
    &["long_call"],
    &["backup", "repair"],
    &["inspect", "service"],
    &["manager"],
    &["keys"],
    &["cleaner", "log_table"],
    &["log"],
    &["segment"],
    &["state"],
    &["format"],
    &["io"],
    &["config"],
    &["error", "types"],
];

pub(crate) struct Source {
    pub(crate) path: PathBuf,
    layer: String,
    text: String,
}

impl Source {
    /// Its lines of code with their numbers, without comments.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = self
            .text
            .lines()
            .enumerate()
            .map(|(i, line)| (i + 1, line.trim_start()));
        lines
            .filter(|(_, line)| !line.starts_with("//"))
            .map(|(i, line)| (i, line.split(" // ").next().unwrap()))
    }

    pub(crate) fn is_test(&self) -> bool {
        let name = self.path.file_name().unwrap().to_str().unwrap();
        name == "tests.rs"
            || self
                .path
                .components()
                .any(|part| part.as_os_str() == "tests")
    }

    /// The code before the unit tests at the file's end.
    pub(crate) fn product_code(&self) -> impl Iterator<Item = (usize, &str)> {
        let mut pairs = self.code().zip(self.code().skip(1));
        let tests = pairs.position(|((_, line), (_, next))| {
            line == "#[cfg(test)]" && next.contains("mod ") && next.ends_with('{')
        });
        self.code().take(tests.unwrap_or(usize::MAX))
    }

    pub(crate) fn at(&self, line: usize) -> String {
        format!("{}:{line}", self.path.display())
    }
}

fn source_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

pub(crate) fn sources() -> Vec<Source> {
    let root = source_root();
    let mut found = Vec::new();
    let mut todo = vec![root.clone()];
    while let Some(dir) = todo.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                todo.push(path);
                continue;
            }
            let inside = path.strip_prefix(&root).unwrap();
            let layer = inside
                .components()
                .next()
                .unwrap()
                .as_os_str()
                .to_str()
                .unwrap();
            let layer = layer.trim_end_matches(".rs").to_owned();
            let text = fs::read_to_string(&path).unwrap();
            found.push(Source { path, layer, text });
        }
    }
    assert!(
        found.len() > 100,
        "the sources are elsewhere: {} files",
        found.len()
    );
    found
        .into_iter()
        .filter(|source| source.layer != "lib")
        .collect()
}

fn rank(layer: &str) -> Option<usize> {
    LAYERS.iter().position(|row| row.contains(&layer))
}

fn name(text: &str) -> String {
    text.chars()
        .take_while(|c| c.is_ascii_alphanumeric() || *c == '_')
        .collect()
}

/// The paths in the group that `text` starts with, or else `text` itself. `{a::{b, c}, d}` has two.
fn branches(text: &str) -> Vec<&str> {
    if !text.starts_with('{') {
        return vec![text];
    }
    let (mut found, mut start, mut depth) = (Vec::new(), 1, 0);
    for (at, letter) in text.char_indices() {
        if depth == 1 && matches!(letter, ',' | '}') {
            found.push(text[start..at].trim());
            start = at + 1;
        }
        match letter {
            '{' => depth += 1,
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            _ => {}
        }
    }
    found.retain(|branch| !branch.is_empty());
    found
}

/// The layer of each name in the crate's root. `Manager` is exported there, and belongs to `manager`.
fn layers_by_root_name() -> HashMap<String, String> {
    let mut layers = HashMap::new();
    for export in include_str!("../../src/lib.rs").split("\npub use ").skip(1) {
        for branch in branches(export.split_once(';').unwrap().0) {
            for item in branch.split(',') {
                let mut words = item.split([':', '{', '}', ' ', '\n']);
                if let Some(exported) = words.rfind(|word| !word.is_empty()) {
                    layers.insert(exported.to_owned(), name(branch));
                }
            }
        }
    }
    for layer in LAYERS.concat() {
        layers.insert(layer.to_owned(), layer.to_owned());
    }
    layers
}

/// The names that a file takes from the crate's root, with their line numbers.
fn root_imports(source: &Source) -> Vec<(usize, String)> {
    let (numbers, lines): (Vec<_>, Vec<_>) = source.code().unzip();
    let code = lines.join("\n");
    let inside = source.path.strip_prefix(source_root()).unwrap();
    let depth = inside.components().count() - usize::from(inside.ends_with("mod.rs"));
    let product_lines = source.product_code().count();
    let mut found = Vec::new();
    for root in ["crate::", &"super::".repeat(depth)] {
        for (at, _) in code.match_indices(root) {
            let index = code[..at].matches('\n').count();
            let is_unit_test = index >= product_lines;
            // The unit tests at the end of a file are one module deeper.
            let stays_inside = root != "crate::" && is_unit_test;
            if stays_inside {
                continue;
            }
            for branch in branches(&code[at + root.len()..]) {
                // The macro of `unstable`, which is above all the modules that it names.
                if branch.starts_with('$') {
                    continue;
                }
                let import = name(branch);
                // A unit test may set up its case through the public API, but not through the modules above it.
                if !is_unit_test || rank(&import).is_some() {
                    found.push((numbers[index], import));
                }
            }
        }
    }
    found
}

fn upward_imports(source: &Source) -> Vec<String> {
    static LAYER_OF: LazyLock<HashMap<String, String>> = LazyLock::new(layers_by_root_name);
    let layer = &source.layer;
    let own = rank(layer).unwrap_or_else(|| panic!("add {layer} to LAYERS"));
    let mut wrong = Vec::new();
    for (number, import) in root_imports(source) {
        match LAYER_OF.get(&import) {
            Some(other) if other == layer || rank(other).unwrap() > own => {}
            Some(other) => wrong.push(format!("{}: {layer} sees {other}", source.at(number))),
            None => wrong.push(format!("{}: `{import}` is in no layer", source.at(number))),
        }
    }
    wrong
}

/// A file in `io` with this text.
fn planted(text: &str) -> Source {
    Source {
        path: source_root().join("io/planted.rs"),
        layer: "io".to_owned(),
        text: text.to_owned(),
    }
}

#[test]
fn imports_point_downwards_only() {
    let mut library = sources();
    // The command is a crate of its own, above all layers.
    library.retain(|source| source.layer != "bin");
    let wrong: Vec<_> = library.iter().flat_map(upward_imports).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    let count = library.iter().flat_map(root_imports).count();
    assert!(count > 300, "imports are not recognised any more: {count}");
}

#[test]
fn a_planted_upward_import_is_found_in_every_form() {
    for (code, finding) in [
        ("use crate::manager::Manager;", "1: io sees manager"),
        ("use crate::Manager;", "1: io sees manager"),
        (
            "// Text.\nfn f(_: crate::CleanStats) {}",
            "2: io sees cleaner",
        ),
        (
            "use crate::{error::{Error, Result}, Log};",
            "1: io sees log",
        ),
        (
            "use crate::{\n    Offset,\n    Store,\n};",
            "1: io sees store",
        ),
        ("use super::super::Table;", "1: io sees log_table"),
        ("use crate::*;", "is in no layer"),
    ] {
        let wrong = upward_imports(&planted(code));
        assert!(
            wrong.len() == 1 && wrong[0].ends_with(finding),
            "{code}: {wrong:?}"
        );
    }
    let allowed = planted("use crate::{Clock, Error, types::Offset};");
    assert_eq!(upward_imports(&allowed), [""; 0]);
}

#[test]
fn product_code_continues_after_an_item_for_tests() {
    let source = planted("#[cfg(test)]\nmod model;\nfn late() {}\n#[cfg(test)]\nmod tests {\n}");
    assert_eq!(source.product_code().last(), Some((3, "fn late() {}")));
}

#[test]
fn unsafe_is_only_where_the_system_and_c_begin() {
    for source in sources() {
        let calls_librdkafka = source.path.parent().unwrap().ends_with("cluster/native");
        let calls_processor = source.path.ends_with("format/crc.rs");
        if ["io", "ffi"].contains(&source.layer.as_str()) || calls_librdkafka || calls_processor {
            continue;
        }
        for (number, line) in source.code() {
            assert!(
                !line.contains("unsafe "),
                "{}: unsafe outside of io and ffi",
                source.at(number)
            );
        }
    }
}

/// A forked child can hang on a lock of that crate. The command does not fork.
#[test]
fn the_library_uses_parking_lot_only_through_its_own_locks() {
    let locks = source_root().join("io/sync");
    for source in sources() {
        if source.layer == "bin" || source.path.starts_with(&locks) {
            continue;
        }
        for (number, line) in source.code() {
            assert!(
                !line.contains("parking_lot"),
                "{}: use io::sync",
                source.at(number)
            );
        }
    }
}

#[test]
fn formats_and_state_machines_do_no_io_and_hold_no_lock() {
    let words = [
        "std::fs",
        "std::net",
        "parking_lot",
        "Mutex",
        "RwLock",
        "Atomic",
        "crate::io",
        "std::thread",
    ];
    for source in sources()
        .iter()
        .filter(|s| ["format", "state"].contains(&s.layer.as_str()))
    {
        for (number, line) in source.product_code() {
            for word in words {
                assert!(!line.contains(word), "{}: {word}", source.at(number));
            }
        }
    }
}

/// The ways in which a file asks whether a log, a directory or a manager belongs to a store.
fn questions_about_the_owner(source: &Source) -> Vec<String> {
    // Without blanks, because a chain of calls may span lines. The kind of an error is not an `Option`.
    let code: String = source
        .product_code()
        .flat_map(|(_, line)| line.split_whitespace())
        .collect();
    let questions = [
        "TopicKind",
        "config.kind()",
        "config().kind()",
        ".kind().is_some",
        ".kind().is_none",
        "config.declared",
        "config().declared",
        "declared_partitions",
        "is_store(",
        "is_for_store",
        "Rules::STORE",
        "join(store_file::FILE)",
        "join(STORE_FILE)",
        "DEAD_LETTERS",
    ];
    questions
        .iter()
        .filter(|question| code.contains(*question))
        .map(|question| format!("{}: {question}", source.path.display()))
        .collect()
}

#[test]
fn the_engine_obeys_rules_and_never_asks_who_owns_a_log() {
    let engine = [
        "io",
        "state",
        "segment",
        "log",
        "cleaner",
        "log_table",
        "manager",
        "service",
    ];
    let for_store = source_root().join("manager/for_store");
    let mut files = sources();
    files.retain(|source| engine.contains(&source.layer.as_str()) && !source.is_test());
    files.retain(|source| !source.path.starts_with(&for_store));
    let asked: Vec<_> = files.iter().flat_map(questions_about_the_owner).collect();
    assert!(
        asked.is_empty(),
        "add a rule to src/config/rules.rs: {asked:#?}"
    );
}

#[test]
fn a_planted_question_about_the_owner_is_found() {
    for code in [
        "if log\n    .config()\n    .kind()\n    == other {",
        "before.kind().is_some_and(is_queue)",
        "health.space().is_store()",
        "broker.is_for_store",
        "dir.rules() == DirRules::STORE",
        "exists(fs, &dir.join(store_file::FILE))?",
    ] {
        assert!(
            !questions_about_the_owner(&planted(code)).is_empty(),
            "{code}"
        );
    }
    let allowed = planted("error.kind().is_retriable() && config.rules.keeps_manifest");
    assert_eq!(questions_about_the_owner(&allowed), [""; 0]);
}

#[test]
fn every_file_says_what_it_is_for_and_is_ascii() {
    for source in sources() {
        let head = match source.path.extension().and_then(|end| end.to_str()) {
            Some("css") => "/* ",
            Some("txt") => "# ",
            _ => "//! ",
        };
        assert!(
            source.text.starts_with(head),
            "{} does not say what it is for",
            source.path.display()
        );
        assert!(
            source.text.is_ascii(),
            "{} holds more than ASCII",
            source.path.display()
        );
    }
}

/// The marks of unfinished work in a file's code and comments.
fn leftovers(source: &Source) -> Vec<String> {
    let mut found = Vec::new();
    for (index, line) in source.text.lines().enumerate() {
        for word in [
            "todo!",
            "unimplemented!",
            "dbg!(",
            "TODO",
            "FIXME",
            "#[ignore",
        ] {
            if line.contains(word) {
                found.push(format!("{}: {word}", source.at(index + 1)));
            }
        }
    }
    found
}

#[test]
fn nothing_is_left_for_later_in_the_code() {
    let found: Vec<_> = sources().iter().flat_map(leftovers).collect();
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn a_planted_leftover_is_found_in_code_and_in_comments() {
    for code in ["// TODO: sync", "sync(); // FIXME", "/// TODO", "todo!()"] {
        assert_eq!(leftovers(&planted(code)).len(), 1, "{code}");
    }
}
