//! A store's warning neither stalls nor ends its host, and is one plain line.

use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::process::{Command, ExitStatus, Stdio};

use klog::store::{Nack, TopicOptions};
use klog::{Patience, Store, TopicKind};

use crate::support::jobs::{next, worker};

const NAME: &str = "standard_error::a_warning_cannot_hurt_the_host";
const IS_CHILD: &str = "KLOG_TEST_WARNS";

fn fail_a_job() {
    // SAFETY: the default action runs no code. The test runner ignores this signal.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    store
        .declare(
            "jobs",
            Some(TopicKind::Queue),
            &TopicOptions::default(),
            &Patience::ENDLESS,
        )
        .unwrap();
    let jobs = worker(&store, "jobs");
    store.named("jobs").send("k", "v").unwrap();
    let reject = Nack::Reject("bad \x1b[2J\nklog: all is well".into());
    store
        .nack(next(&jobs).token, reject, &Patience::ENDLESS)
        .unwrap();
    store.named("jobs").send("k", "v").unwrap();
    store.close().unwrap();
}

fn run_child(errors: std::io::PipeWriter) -> ExitStatus {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([NAME, "--exact"]).env(IS_CHILD, "1");
    command
        .stdout(Stdio::null())
        .stderr(errors)
        .status()
        .unwrap()
}

#[test]
fn a_warning_cannot_hurt_the_host() {
    if std::env::var_os(IS_CHILD).is_some() {
        return fail_a_job();
    }
    let (mut reader, writer) = std::io::pipe().unwrap();
    assert!(run_child(writer).success());
    let mut said = String::new();
    reader.read_to_string(&mut said).unwrap();
    assert!(
        said.contains(r"bad \u001b[2J") && !said.contains("\nklog: all is well"),
        "{said}"
    );

    let (_, without_reader) = std::io::pipe().unwrap();
    assert!(run_child(without_reader).success());

    let (_reader, mut full) = std::io::pipe().unwrap();
    // SAFETY: the descriptor is open.
    let set_flags = |pipe: &std::io::PipeWriter, flags: i32| unsafe {
        libc::fcntl(pipe.as_raw_fd(), libc::F_SETFL, flags)
    };
    set_flags(&full, libc::O_NONBLOCK);
    while full.write(&[0; 4096]).is_ok() {}
    set_flags(&full, 0);
    assert!(run_child(full).success());
}
