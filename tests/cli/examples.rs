//! Runs the shell examples of the README, the runbook and `--help`, with relative paths in a scratch directory.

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
    Shell::new().run_blocks(include_str!("../../docs/deployment.md"));
}

#[test]
fn the_examples_of_the_reference_pages_run() {
    for page in [
        include_str!("../../docs/cli.md"),
        include_str!("../../docs/corruption.md"),
        include_str!("../../docs/metrics.md"),
        include_str!("../../docs/size-limits.md"),
        include_str!("../../docs/topic-configuration.md"),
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
    for section in include_str!("../../docs/runbook.md").split("\n## ").skip(1) {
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

#[test]
fn the_help_examples_run() {
    const FILES: &str =
        "cp -r data a; cp -r data recorded; cp -r data/orders-1 data/__consumer_offsets-7";
    const EMPTY_TOPIC: &str = "rm -r data/*; cp -r a/orders-1 data/orders-0; cp a/payments-0/partition.metadata data/orders-0";
    let mut helps = vec![klog(["--help"]).stdout];
    helps.extend(
        crate::manual::commands()
            .iter()
            .map(|name| klog([name, "--help"]).stdout),
    );
    for help in helps {
        let (_, examples) = help.split_once("Examples:\n").unwrap();
        for example in examples
            .lines()
            .take_while(|line| !line.is_empty())
            .map(confined)
        {
            if example.contains("klog jobs") {
                let printed = Shell::on_jobs().run(&example);
                assert!(!printed.is_empty(), "{example}");
                assert!(!printed.contains("jobs=0"), "{example}: {printed}");
                continue;
            }
            let shell = Shell::new();
            shell.run(FILES);
            shell.run(COMPACTED);
            if example.contains("--reset-offsets") {
                // One partition is not a valid offsets topic.
                shell.run("rm -r data/__consumer_offsets-7");
            }
            if example.contains("klog adopt") {
                shell.run(EMPTY_TOPIC);
            }
            if example.contains("--bootstrap-server") {
                // tests/cluster has the brokers. Here the example must get as far as connecting.
                let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
                let (before, after) = example.split_once("broker:9092").unwrap();
                let (address, after) =
                    (silent.local_addr().unwrap(), after.replace(" --follow", ""));
                let said = shell.run(&format!(
                    "{before}{address}{after} --timeout 1s 2>&1 # exits with 1"
                ));
                assert!(said.contains(&format!("cannot reach {address}")), "{said}");
            } else if example.contains("--follow") {
                shell.run(&format!("timeout 1 {example} # exits with 124"));
            } else if !(example.contains("| man") && skip::is_skipped("man")) {
                shell.run(&example);
            }
        }
    }
}
