//! Runs the shell examples of the manual and of `--help`, with relative paths in a scratch directory.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use klog::store::{Message, Nack, TopicOptions, When};
use klog::{Patience, Store, TopicKind};
use tempfile::TempDir;

use crate::support::command::{binary, klog};
use crate::support::jobs::{next, worker};
use crate::support::{fixture, skip, tree};

/// Makes `users` a compacted topic, and writes a properties file.
const COMPACTED: &str = "klog config data users --set cleanup.policy=compact
                         echo log.retention.hours=24 > server.properties";

/// A working directory with the log directory `data`.
pub(crate) struct Shell(TempDir);

impl Shell {
    fn new() -> Self {
        Self::on("klog-0.1.0")
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// With the fixture `name` as `data`.
    pub(crate) fn on(name: &str) -> Self {
        let shell = Self(tree::scratch());
        fs::rename(&fixture::extract(name).dir, shell.0.path().join("data")).unwrap();
        shell
    }

    /// With a store as `data`, whose queue `jobs` has 18 dead jobs of the group `mail`, and a reminder.
    fn on_jobs() -> Self {
        let shell = Self(tree::scratch());
        let endless = &Patience::ENDLESS;
        let store = Store::open(shell.path().join("data")).unwrap();
        let kind = Some(TopicKind::Queue);
        let options = TopicOptions::default();
        store.declare("jobs", kind, &options, endless).unwrap();
        let queue = store.named("jobs");
        let jobs = worker(&store, "jobs");
        for user in 0..18 {
            queue.send(format!("user-{user}"), "x").unwrap();
            let reject = Nack::Reject("invalid".into());
            store.nack(next(&jobs).token, reject, endless).unwrap();
        }
        let reminder = Message::new("user-7", "x");
        let when = When::After(Duration::from_hours(1));
        queue
            .send_later(reminder, when, Some("reminder-7"), endless)
            .unwrap();
        shell
    }

    /// Runs one line, which must succeed unless its comment says `exits with N`.
    pub(crate) fn run(&self, line: &str) -> String {
        let expected = line
            .split_once("# exits with ")
            .map_or(0, |(_, code)| code.parse().unwrap());
        let commands = Path::new(binary()).parent().unwrap().display();
        let output = Command::new("bash")
            .args(["-e", "-o", "pipefail", "-c", line])
            .env(
                "PATH",
                format!("{commands}:{}", std::env::var("PATH").unwrap()),
            )
            .current_dir(self.0.path())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(expected), "{line}\n{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn run_blocks(&self, page: &str) {
        assert!(page.contains("```sh\n"), "no example in: {page}");
        for block in page.split("```sh\n").skip(1) {
            for line in block.lines().take_while(|line| *line != "```") {
                self.run(line);
            }
        }
    }
}

#[test]
fn the_readme_and_deployment_examples_run() {
    Shell::new().run_blocks(include_str!("../../README.md"));
    Shell::new().run_blocks(include_str!("../../docs/operating/deployment.md"));
}

#[test]
fn each_command_that_frees_space_by_hand_does_so() {
    let page = include_str!("../../docs/reference/full-store.md");
    let block = page.split("```sh\n").nth(1).unwrap().lines();
    let lines: Vec<_> = block.take_while(|line| *line != "```").collect();
    assert_eq!(lines.len(), 3);
    for line in lines {
        let shell = Shell(tree::scratch());
        shell.run("klog config data jobs --kind queue && klog config data --max-bytes 4M");
        let store = Store::open(shell.path().join("data")).unwrap();
        let (queue, jobs) = (store.named("jobs"), worker(&store, "jobs"));
        let has_old = line.contains("--group old");
        if has_old {
            drop(queue.subscribe("old").unwrap());
        }
        let send = || queue.send_all(vec![Message::unkeyed(vec![0; 50_000])], &Patience::NONE);
        let fill = || std::iter::from_fn(|| send().ok()).count();
        let sent = fill();
        if has_old {
            (0..sent).for_each(|_| store.ack(next(&jobs).token, &Patience::ENDLESS).unwrap());
        }
        assert!(sent > 40 && fill() < 3, "{line}");
        shell.run(line);
        assert!(fill() > sent / 2, "{line}");
    }
}

#[test]
fn the_examples_of_the_reference_pages_run() {
    for page in [
        include_str!("../../docs/reference/cli.md"),
        include_str!("../../docs/operating/corruption.md"),
        include_str!("../../docs/reference/format.md"),
        include_str!("../../docs/reference/metrics.md"),
        include_str!("../../docs/reference/size-limits.md"),
        include_str!("../../docs/reference/topic-configuration.md"),
    ] {
        Shell::new().run_blocks(page);
    }
}

#[test]
fn each_runbook_procedure_solves_its_problem() {
    const CORRUPT: &str =
        "printf X | dd of=data/orders-0/00000000000000000012.log bs=1 seek=70 conv=notrunc";
    const GROUP: &str =
        "klog groups data --group mail --reset-offsets --topic orders --to-latest --apply";
    for section in include_str!("../../docs/operating/runbook.md")
        .split("\n## ")
        .skip(1)
    {
        // The fault to set up, and the records left afterwards. orders-0 starts with 27, in batches of 3.
        let (fault, log, records) = match section.lines().next().unwrap() {
            "The broker does not start" => (
                "echo garbage > data/orders-0/leader-epoch-checkpoint",
                "orders-0",
                27,
            ),
            "The disk is full" => ("", "orders-0", 0),
            "A segment is corrupt" => (CORRUPT, "orders-0", 24),
            "A topic does not shrink" => (COMPACTED, "users-0", 3),
            "Replay or skip records for a group" => (GROUP, "orders-0", 27),
            "Delete old or bad records" => ("", "orders-0", 12),
            "Erase a key" => ("", "users-0", 14),
            "The application is stuck" | "Delete a topic" | "Back up and restore" => {
                ("", "orders-0", 27)
            }
            other => panic!("no scenario for the section {other:?}"),
        };
        let shell = Shell::new();
        shell.run(fault);
        shell.run_blocks(section);
        assert_eq!(
            shell.run(&format!("klog cat data {log}")).lines().count(),
            records,
            "{section}"
        );
    }
}

/// Moves the absolute paths of an example into the working directory.
fn confined(example: &str) -> String {
    let words = example.split(' ').map(|word| {
        if word.starts_with(['/', '~']) {
            word.rsplit('/').next().unwrap()
        } else {
            word
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Runs an example on a directory that has what it needs.
fn run_example(example: &str) {
    const FILES: &str =
        "cp -r data a; cp -r data recorded; cp -r data/orders-1 data/__consumer_offsets-7";
    const EMPTY_TOPIC: &str = "rm -r data/*; cp -r a/orders-1 data/orders-0; cp a/payments-0/partition.metadata data/orders-0";
    if example.contains("klog jobs") {
        return run_on_jobs(example);
    }
    let shell = Shell::new();
    shell.run(FILES);
    shell.run(COMPACTED);
    if example.contains("--reset-offsets") {
        // One partition is not a valid offsets topic.
        shell.run("rm -r data/__consumer_offsets-7");
    }
    if example.contains("klog restore") {
        shell.run("klog backup data -o kafka.tar");
    }
    if example.contains("--status --check") {
        // Only a store has states.
        shell.run("rm -r data; klog config data jobs --kind queue");
    }
    if example.contains("klog adopt") {
        shell.run(EMPTY_TOPIC);
    }
    if let Some((before, after)) = example.split_once("broker:9092") {
        // tests/cluster has the brokers. Here the example must get as far as connecting.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, after) = (silent.local_addr().unwrap(), after.replace(" --follow", ""));
        let said = shell.run(&format!(
            "{before}{address}{after} --timeout 1s 2>&1 # exits with 1"
        ));
        assert!(said.contains(&format!("cannot reach {address}")), "{said}");
    } else if example.contains("--follow") {
        shell.run(&format!("timeout 1 {example} # exits with 124"));
    } else if !(example.contains("| man") && skip::is_skipped("man")) {
        shell.run(example);
    }
}

fn run_on_jobs(example: &str) {
    let printed = Shell::on_jobs().run(example);
    assert!(!printed.is_empty(), "{example}");
    for nothing in ["jobs=0", "records=0"] {
        assert!(!printed.contains(nothing), "{example}: {printed}");
    }
}

#[test]
fn the_help_examples_run() {
    let mut helps = vec![klog(["--help"]).stdout];
    helps.extend(
        crate::manual::commands()
            .iter()
            .map(|name| klog([name, "--help"]).stdout),
    );
    for help in helps {
        let (_, examples) = help.split_once("Examples:\n").unwrap();
        for example in examples.lines().take_while(|line| !line.is_empty()) {
            run_example(&confined(example));
        }
    }
}

/// The commands in the table of docs/reference/cli.md that starts with `header`, with values for their placeholders.
fn commands_of_table(header: &str) -> Vec<String> {
    const VALUES: [(&str, &str); 15] = [
        ("restore FILE DIR...", "restore kafka.tar restored"),
        ("DIR... -o FILE", "data -o data.tar"),
        ("SRC BROKER-DIR", "recorded data"),
        ("pull DIR", "pull backup"),
        ("SRC DST", "data backup"),
        ("jobs DIR [TOPIC]", "jobs data jobs"),
        ("DIR", "data"),
        ("[TOPIC]", "orders"),
        ("[orders-0]", "orders-0"),
        ("KEY", "order-7"),
        ("OFFSET", "12"),
        ("--files FILE", "--files data/orders-0/*0.log"),
        ("FILE", "report.html"),
        ("HOST:PORT", "broker:9092"),
        ("SHELL", "bash"),
    ];
    let page = include_str!("../../docs/reference/cli.md");
    let (table, _) = page[page.find(header).unwrap()..]
        .split_once("\n\n")
        .unwrap();
    let table = VALUES
        .iter()
        .fold(table.to_owned(), |table, (name, value)| {
            table.replace(name, value)
        });
    let spans = table.split('`').filter(|span| span.starts_with("klog "));
    let commands: Vec<_> = spans.map(str::to_owned).collect();
    assert!(commands.len() > 15, "{table}");
    commands
}

#[test]
fn the_table_of_commands_runs() {
    for command in commands_of_table("| Command | Purpose |") {
        if cfg!(feature = "cluster") || !command.contains("broker:9092") {
            run_example(&command);
        }
    }
}

#[test]
fn the_table_of_tasks_runs_on_a_store() {
    for command in commands_of_table("| Task | Command |") {
        if command.contains("--kind") {
            // This creates the store.
            let logs = Shell(tree::scratch()).run(&format!("{command}; klog ls data"));
            assert!(logs.contains("jobs-3"), "{logs}");
        } else if command.contains("delete-records") {
            // No record is a day old.
            run_on_jobs(&command.replace("-1d", "+1d"));
        } else {
            run_on_jobs(&format!("{command} <<< 'user-20 x'"));
        }
    }
}

/// The library of the tests stands in for that of `make quickstart` and of `make install`.
#[test]
fn the_compiler_commands_of_the_c_and_cpp_readmes_build_their_programs() {
    let c = include_str!("../../bindings/c/README.md");
    let cpp = include_str!("../../bindings/cpp/README.md");
    let root = env!("CARGO_MANIFEST_DIR");
    let library = std::env::current_exe()
        .unwrap()
        .with_file_name("libklog.so");
    let layout = format!(
        "ln -s '{root}'/{{include,bindings}} .; mkdir -p target/quickstart/lib
         for name in libklog.so libklog.so.0; do ln -s '{}' target/quickstart/lib/$name; done
         printf 'Name: klog\\nDescription:\\nVersion: 0\\nCflags: -Iinclude\\n' > klog.pc
         echo \"Libs: -Ltarget/quickstart/lib -lklog -Wl,-rpath,$PWD/target/quickstart/lib\" >> klog.pc",
        library.display()
    );
    for (page, language) in [(c, "c"), (cpp, "cpp")] {
        let (_, program) = page.split_once(&format!("```{language}\n")).unwrap();
        let (program, _) = program.split_once("```").unwrap();
        let (_, build) = page.split_once("\n## Build\n").unwrap();
        let lines = build.lines().take_while(|line| !line.starts_with('#'));
        let commands: Vec<_> = lines.filter(|line| line.starts_with("    ")).collect();
        assert!(!commands.is_empty(), "{build}");
        for command in commands {
            if command.contains("pkg-config") && skip::is_skipped("pkg-config") {
                continue;
            }
            let shell = Shell(tree::scratch());
            shell.run(&layout);
            fs::write(shell.path().join(format!("orders.{language}")), program).unwrap();
            let run = if command.contains("./orders") {
                ""
            } else {
                "./a.out"
            };
            let printed = shell.run(&format!("export PKG_CONFIG_PATH=.; {command}; {run}"));
            assert_eq!(printed, "0 paid\n", "{command}");
        }
    }
}
