//! Records in a pipe are neither committed as read nor lost at a signal.

use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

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
    let (mut ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
    let mut command = Command::new(binary());
    command
        .args(["cat", "logs", "t-0", "--group", "g"])
        .current_dir(shell.path());
    let mut child = command
        .stdout(std::os::fd::OwnedFd::from(theirs))
        .spawn()
        .unwrap();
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
            let mut child = command
                .stdin(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
            let mut input = child.stdin.take().unwrap();
            input.write_all(b"one\ntwo\nhalf a li").unwrap();
            let mut unread: libc::c_int = 1;
            while unread > 0 {
                std::thread::yield_now();
                // SAFETY: this request writes one int.
                let status =
                    unsafe { libc::ioctl(input.as_raw_fd(), libc::FIONREAD, &raw mut unread) };
                assert_eq!(status, 0);
            }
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
