//! A volume with a fixed owner, such as an SMB share, refuses to give a file a chosen time.
#![cfg(target_os = "linux")]

use crate::support::command::klog;
use crate::support::engine::{Home, NOW, append, offsets, rec, t0};

/// Makes `utimensat` fail in this thread, and in the threads and processes that it starts.
fn refuse_file_times() {
    let step = |code: u32, k: u32, jf: u8| libc::sock_filter {
        code: code.try_into().unwrap(),
        jt: 0,
        jf,
        k,
    };
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(
            libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K,
            libc::SYS_utimensat.try_into().unwrap(),
            1,
        ),
        step(
            libc::BPF_RET | libc::BPF_K,
            libc::SECCOMP_RET_ERRNO | libc::EPERM.unsigned_abs(),
            0,
        ),
        step(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let program = libc::sock_fprog {
        len: 4,
        filter: steps.as_mut_ptr(),
    };
    // SAFETY: the program has four steps, and outlives the calls.
    unsafe {
        assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
        assert_eq!(
            libc::prctl(
                libc::PR_SET_SECCOMP,
                libc::SECCOMP_MODE_FILTER,
                &raw const program
            ),
            0
        );
    }
}

#[test]
fn compaction_salvage_and_a_restore_need_no_file_times() {
    let work = || {
        refuse_file_times();
        let home = Home::new()
            .with_klog_defaults()
            .set("cleanup.policy", "compact");
        let manager = home.open();
        for key in ["a", "a", "b", "c"] {
            append(&t0(&manager), &[rec(NOW, key, "value")]);
        }
        t0(&manager).roll().unwrap();
        manager
            .clean(&t0(&manager), &klog::CleanOptions::default())
            .unwrap();
        assert_eq!(offsets(&t0(&manager), 0), [1, 2, 3]);
        manager.close().unwrap();

        let other = tempfile::tempdir().unwrap();
        let [archive, restored] =
            ["a.tar", "restored"].map(|name| other.path().join(name).to_str().unwrap().to_owned());
        let dir = home.dir.to_str().unwrap();
        home.flip("0.log", 140);
        let quarantine = format!("--quarantine={}/saved", other.path().display());
        for args in [
            &["repair", dir, "--apply", &quarantine][..],
            &["backup", dir, "-o", &archive],
            &["restore", &archive, &restored],
        ] {
            let run = klog(args);
            assert_eq!(run.code, 0, "{run:?}");
        }
        assert_eq!(
            klog(["cat", &restored, "t-0", "--template=%o"]).stdout,
            "1\n3\n"
        );
    };
    std::thread::spawn(work).join().unwrap();
}
