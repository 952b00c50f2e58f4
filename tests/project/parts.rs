//! Every test has a part in `tests/run/parts.txt`, and every part has a place in CI or in `make test-long`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const HOUR: u64 = 3600;

struct Part {
    name: String,
    group: String,
    after: Vec<String>,
    tools: Vec<String>,
    own_code: Vec<String>,
}

impl Part {
    fn takes_turns(&self) -> bool {
        !["test", "gates", "long"].contains(&self.group.as_str())
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join(path)).unwrap()
}

fn parts() -> Vec<Part> {
    let table = read("tests/run/parts.txt");
    let rows = table
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    rows.map(|row| {
        let mut fields = row.split_whitespace().map(str::to_owned);
        let mut next = || fields.next().unwrap_or_else(|| panic!("too short: {row}"));
        Part {
            name: next(),
            group: next(),
            after: next().split(',').map(str::to_owned).collect(),
            tools: next()
                .split(',')
                .filter(|tool| *tool != "-")
                .map(|tool| tool.trim_matches(['[', ']']).to_owned())
                .collect(),
            own_code: fields.collect(),
        }
    })
    .collect()
}

fn names_in(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(Path::new(ROOT).join(folder)).unwrap();
    entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

fn words(text: &str) -> BTreeSet<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn the_table_and_the_commands_have_the_same_parts() {
    for (file, is_long) in [("commands", false), ("long-commands", true)] {
        let script = read(&format!("tests/run/{file}"));
        let mut defined: Vec<_> = script
            .lines()
            .filter_map(|line| line.strip_prefix("part_")?.split_once("()"))
            .map(|(name, _)| name.replace('_', "-"))
            .collect();
        let mut listed: Vec<_> = parts()
            .into_iter()
            .filter(|part| (part.group == "long") == is_long)
            .map(|part| part.name)
            .collect();
        defined.sort();
        listed.sort();
        assert_eq!(defined, listed, "{file}");
    }
}

#[test]
fn each_row_has_a_name_of_its_own_and_known_tools_and_paths() {
    let (parts, setup) = (parts(), read("tests/run/setup"));
    let mut names: BTreeSet<_> = parts.iter().map(|part| &part.group).collect();
    for part in &parts {
        let name = &part.name;
        for earlier in &part.after {
            let is_known = ["-", "*"].contains(&earlier.as_str()) || names.contains(earlier);
            assert!(is_known, "{name}: {earlier} is not an earlier part");
        }
        assert!(names.insert(name), "{name} is used twice");
        for tool in &part.tools {
            let forms = ["[TOOL]=", " TOOL)", " TOOL |"].map(|form| form.replace("TOOL", tool));
            assert!(
                forms.iter().any(|form| setup.contains(form)),
                "{name}: tests/run/setup does not know {tool}"
            );
        }
        assert_eq!(
            part.takes_turns(),
            !part.own_code.is_empty(),
            "{name}: exactly the parts that take turns name their own code"
        );
        for path in part
            .own_code
            .iter()
            .map(|path| path.trim_start_matches('!'))
        {
            assert!(Path::new(ROOT).join(path).exists(), "{name}: {path}");
        }
    }
}

#[test]
fn each_deferred_test_has_a_part_that_ci_runs() {
    let (parts, list) = (parts(), read("tests/run/deferred.txt"));
    for row in list.lines().filter(|line| !line.starts_with('#')) {
        let fields: Vec<_> = row.split_whitespace().collect();
        let [suite, name, _] = fields[..] else {
            panic!("not three fields: {row}");
        };
        let part = parts.iter().find(|part| part.name == name);
        assert!(
            part.is_some_and(|part| part.group == "gates" || part.takes_turns()),
            "{row}"
        );
        assert!(
            parts
                .iter()
                .any(|part| part.name == suite && part.group == "test"),
            "{row}"
        );
    }
}

#[test]
fn ci_runs_every_test_binary_and_gate() {
    let commands = read("tests/run/commands").replace(';', " ");
    let words: Vec<_> = commands.split_whitespace().collect();
    let run: Vec<_> = words
        .windows(2)
        .filter(|pair| ["--test", "without_deferred", "with_kafka"].contains(&pair[0]))
        .map(|pair| pair[1])
        .collect();
    let mut binaries = names_in("tests");
    binaries.retain(|name| {
        let path = Path::new(ROOT).join("tests").join(name);
        path.join("main.rs").exists() || path.extension() == Some("rs".as_ref())
    });
    binaries.extend(names_in("tests/isolated"));
    assert!(binaries.len() > 10);
    for binary in binaries {
        let binary = binary.trim_end_matches(".rs");
        assert!(run.contains(&binary), "no part runs the tests {binary}");
    }
    for gate in names_in("tests/gates") {
        let is_run = words.contains(&&*format!("tests/gates/{gate}"));
        assert!(is_run || !gate.ends_with("_api.py"), "no part runs {gate}");
    }
}

/// A git repository with the runner and a history of the test's own.
struct Repository {
    root: TempDir,
    /// The date of the next commit, in seconds since 1970.
    now: u64,
}

impl Repository {
    /// Its only commit is no longer recent at the next one.
    fn new() -> Self {
        let mut repository = Self {
            root: tempfile::tempdir().unwrap(),
            now: 1_700_000_000,
        };
        repository.run(&format!(
            "git init -q && mkdir tests && cp -R '{ROOT}/tests/run' tests && cp -R '{ROOT}/.ci' '{ROOT}/Makefile' ."
        ));
        repository.commit("README.md");
        repository.now += 5 * HOUR;
        repository
    }

    fn shell(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(&self.root).env_clear();
        shell.env("PATH", std::env::var_os("PATH").unwrap());
        shell.env("GIT_COMMITTER_DATE", format!("{} +0000", self.now));
        shell
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        let output = self.shell(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.root.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn commit(&mut self, changed_file: &str) {
        self.write(changed_file, &self.now.to_string());
        self.run(
            "git add -A && git -c user.name=test -c user.email=test@example.com commit -qm change",
        );
        self.now += 1;
    }

    /// The parts that CI adds to `make test` and `make gates`.
    fn drawn_parts(&self, arguments: &str) -> BTreeSet<String> {
        let drawn = words(&self.run(&format!("tests/run/turn {arguments}")));
        let is_drawn = |part: &Part| drawn.contains(&part.name) || drawn.contains(&part.group);
        let parts = parts().into_iter().filter(is_drawn);
        parts.map(|part| part.name).collect()
    }
}

fn parts_that_take_turns() -> Vec<Part> {
    parts().into_iter().filter(Part::takes_turns).collect()
}

#[test]
fn consecutive_commits_run_each_part_that_takes_turns_once() {
    let (parts, mut repository) = (parts_that_take_turns(), Repository::new());
    let all: BTreeSet<_> = parts.iter().map(|part| part.name.clone()).collect();
    let groups: BTreeSet<_> = parts.iter().map(|part| &part.group).collect();
    let mut drawn = Vec::new();
    for _ in groups {
        repository.commit("README.md");
        drawn.extend(repository.drawn_parts(""));
    }
    drawn.sort();
    assert_eq!(drawn, Vec::from_iter(all.clone()));
    assert_eq!(repository.drawn_parts("--all"), all);
    repository.run("git rev-parse HEAD~3 > .git/shallow");
    assert_eq!(repository.drawn_parts(""), all);
    repository.run("rm -rf .git");
    assert_eq!(repository.drawn_parts(""), all);
}

#[test]
fn a_change_to_its_own_code_adds_a_part_while_it_is_recent() {
    let parts = parts_that_take_turns();
    let groups: BTreeSet<_> = parts.iter().map(|part| &part.group).collect();
    let mut repository = Repository::new();
    let file = "src/bin/klog/cluster/new.rs";
    let runs_with_cluster = |repository: &mut Repository| {
        let runs = groups.iter().filter(|_| {
            repository.commit("README.md");
            repository.drawn_parts("").contains("cluster")
        });
        runs.count()
    };

    repository.commit("README.md");
    repository.write(file, "");
    assert_eq!(
        repository.run("tests/run/recent"),
        format!("README.md\n{file}\n")
    );
    repository.commit(file);
    repository.now += 3 * HOUR;
    assert_eq!(runs_with_cluster(&mut repository), groups.len());
    repository.now += 2 * HOUR;
    assert_eq!(runs_with_cluster(&mut repository), 1);
    fs::remove_file(repository.root.path().join(file)).unwrap();
    assert_eq!(runs_with_cluster(&mut repository), groups.len());
}

#[test]
fn a_change_to_prose_alone_is_no_change_to_code() {
    let mut repository = Repository::new();
    repository.write("a.go", "// Old.\npackage a\n");
    repository.commit("README.md");
    repository.now += 5 * HOUR;
    repository.commit("README.md");
    for (text, expected) in [
        ("// New.\n//\n// Longer.\npackage a\n", ""),
        ("// New.\npackage b\n", "a.go\n"),
        ("// Old.\n// package a\n", "a.go\n"),
        ("// Old.\npackage a\n * 2\n", "a.go\n"),
        ("//go:build linux\npackage a\n", "a.go\n"),
        ("// #cgo LDFLAGS: -lm\npackage a\n", "a.go\n"),
    ] {
        repository.write("a.go", text);
        assert_eq!(
            repository.run("tests/run/recent --code"),
            expected,
            "{text}"
        );
        assert_eq!(repository.run("tests/run/recent"), "README.md\na.go\n");
    }
}

#[test]
fn a_hidden_path_adds_no_part() {
    let mut repository = Repository::new();
    repository.write(
        "tests/run/parts.txt",
        "even two - - !b/short/ b/\nodd one - - a\n",
    );
    repository.commit("README.md");
    repository.commit("b/short/new.rs");
    assert_eq!(repository.run("tests/run/turn"), "one\n");
    repository.write("b/long.rs", "");
    assert_eq!(repository.run("tests/run/turn"), "one even\n");
}

#[test]
fn ci_counts_the_parts_of_a_run_and_fails_if_one_does() {
    let mut repository = Repository::new();
    repository.write(
        "tests/run/parts.txt",
        "first test * -\nslow test - -\nlast test slow -\nquick test - -\nlint gates - -\nodd one - - a\neven two - - b\nhours long - -\n",
    );
    repository.write("tests/run/setup", "provide() { :; }");
    repository.commit("README.md");
    let last_line = |commands: &str, arguments: &str| {
        let passing = "part_slow() { until [ -e quick ]; do sleep 0.1; done; echo 'test result: ok. 5 passed; 0 failed'; touch slow; }
            part_first() { sleep 0.5; touch first; }
            part_quick() { mv first quick; }
            part_last() { rm slow quick; }
            part_lint() { :; }; part_odd() { :; }; part_even() { :; }";
        repository.write("tests/run/commands", &format!("{passing}\n{commands}"));
        let output = repository.shell(&format!(".ci/run {arguments}")).output();
        let output = output.unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let line = text.lines().last().unwrap().to_owned();
        assert_eq!(output.status.success(), line.ends_with(" 0 failed"));
        line
    };
    assert_eq!(last_line("", ""), "10 passed, 0 failed");
    assert_eq!(last_line("", "--all"), "11 passed, 0 failed");
    for failing in [
        "part_lint() { false; }",
        "part_lint() { exit 3; }",
        "part_lint() { echo 'test result: ok. 0 passed; 0 failed'; }",
        "unset -f part_lint",
    ] {
        assert_eq!(last_line(failing, ""), "9 passed, 1 failed", "{failing}");
    }
}
