//! Records in a pipe are neither committed as read nor lost at a signal.

use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{ChildStdin, Command, Stdio};

use crate::examples::Shell;
use crate::support::command::binary;

#[test]
fn a_group_commits_only_what_its_reader_has_taken() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("seq 20 | klog append logs t-0 --create --template %V");
    let left = || {
        shell
            .run("klog cat logs t-0 --group g --no-commit")
            .lines()
            .count()
    };
    // The shell's `read` takes exactly one line from a pipe.
    shell.run("klog cat logs t-0 --group g | read -r line");
    shell.run("klog cat logs t-0 --group g >&- # exits with 1");
    let (mut ours, theirs) = UnixStream::pair().unwrap();
    let mut command = Command::new(binary());
    command
        .args(["cat", "logs", "t-0", "--group", "g"])
        .current_dir(shell.path());
    let mut child = command.stdout(OwnedFd::from(theirs)).spawn().unwrap();
    std::io::Read::read_exact(&mut ours, &mut [0]).unwrap();
    drop(ours);
    child.wait().unwrap();
    assert_eq!(left(), 20);
    shell.run("klog cat logs t-0 --group g --count 2 | { read -r line; read -r line; }");
    assert_eq!(left(), 18);
}

#[test]
fn append_stores_the_whole_lines_that_it_has_read_at_a_signal() {
    for signal in [libc::SIGTERM, libc::SIGHUP] {
        for setup in [
            "klog append logs t-0 --create --template %V",
            "klog config logs t --kind history",
        ] {
            let shell = Shell::on("klog-0.1.0");
            shell.run(setup);
            let mut command = Command::new(binary());
            command
                .args(["append", "logs", "t-0", "--template", "%V"])
                .current_dir(shell.path());
            // Under `nohup` the command would inherit that SIGHUP is ignored, and never end.
            // SAFETY: `signal` is async-signal-safe.
            unsafe {
                command.pre_exec(move || {
                    libc::signal(signal, libc::SIG_DFL);
                    Ok(())
                });
            }
            let mut child = command
                .stdin(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
            let mut input = child.stdin.take().unwrap();
            input.write_all(b"one\ntwo\nhalf a li").unwrap();
            wait_until_read(&input);
            // SAFETY: the process is a child that has not been waited for.
            let send = || unsafe { libc::kill(child.id().cast_signed(), signal) };
            // As `timeout` does.
            assert_eq!([send(), send()], [0, 0]);
            let output = child.wait_with_output().unwrap();
            assert_eq!(output.status.signal(), Some(signal), "{output:?}");
            assert!(
                String::from_utf8_lossy(&output.stderr).contains("resume at line 3"),
                "{output:?}"
            );
            assert_eq!(shell.run("klog cat logs t-0 --template %V"), "one\ntwo\n");
        }
    }
}

#[test]
fn a_signal_ends_an_append_that_cannot_print_its_report() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("klog append logs t-0 --create --template %V");
    let (_unread, mut full) = UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while full.write(b".").is_ok() {}
    full.set_nonblocking(false).unwrap();
    let mut child = Command::new(binary())
        .args(["append", "logs", "t-0", "--template", "%V"])
        .current_dir(shell.path())
        .stdin(Stdio::piped())
        .stderr(OwnedFd::from(full))
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(b"one\nhalf a li").unwrap();
    wait_until_read(&input);
    // SAFETY: the process is a child that has not been waited for.
    let sent = unsafe { libc::kill(child.id().cast_signed(), libc::SIGTERM) };
    assert_eq!(sent, 0);
    assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGTERM));
    assert_eq!(shell.run("klog cat logs t-0 --template %V"), "one\n");
}

fn wait_until_read(pipe: &ChildStdin) {
    let mut unread: libc::c_int = 1;
    while unread > 0 {
        std::thread::yield_now();
        // SAFETY: this request writes one int.
        let status = unsafe { libc::ioctl(pipe.as_raw_fd(), libc::FIONREAD, &raw mut unread) };
        assert_eq!(status, 0);
    }
}
