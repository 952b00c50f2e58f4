//! klog in a host with few descriptors and large thread-local variables. Both apply to the whole process.
#![allow(clippy::unwrap_used, reason = "a failure fails the test")]

use std::cell::Cell;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use klog::unstable::format::builder::BatchBuilder;
use klog::unstable::io::{default_max_open, thread};
use klog::{
    AppendOptions, ConfigSet, CreateOptions, Deadline, Job, Manager, ManagerOptions, MissingDir,
    RealFs, TopicPartition,
};

thread_local! {
    static SCRATCH: [Cell<u8>; 1 << 20] = const { [const { Cell::new(0) }; 1 << 20] };
}

#[test]
#[allow(clippy::large_stack_arrays, reason = "it tests the stack")]
fn thread_local_variables_leave_a_thread_its_stack() {
    let work = || {
        SCRATCH.with(|scratch| black_box(scratch)[0].set(1));
        let mut frame = [1_u8; 200 << 10];
        assert_eq!(black_box(&mut frame).last(), Some(&1));
    };
    thread::spawn("klog-test", work).unwrap().join().unwrap();
}

fn fill(dir: &Path, partitions: i32) -> Manager {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    let manager = Manager::open(ManagerOptions {
        missing_dir: MissingDir::Create,
        ..ManagerOptions::new(vec![dir.to_path_buf()], config)
    })
    .unwrap();
    for number in 0..partitions {
        let partition = TopicPartition::new("t", number);
        let log = manager.get_or_create_log(&partition, &CreateOptions::default());
        let (log, mut batch) = (log.unwrap(), BatchBuilder::new());
        batch
            .push(log.now(), None, Some(b"v"), [].into_iter())
            .unwrap();
        log.append(&mut batch, &AppendOptions::default()).unwrap();
    }
    manager
}

#[test]
fn managers_and_jobs_share_the_descriptors_of_the_process() {
    let limit = libc::rlimit {
        rlim_cur: 160,
        rlim_max: 160,
    };
    // SAFETY: the struct outlives the call.
    let status = unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) };
    assert_eq!(status, 0);
    let root = tempfile::tempdir().unwrap();
    let mut managers = Vec::new();
    for name in ["a", "b", "c"] {
        managers.push(fill(&root.path().join(name), 60));
        #[cfg(target_os = "linux")]
        #[allow(clippy::disallowed_methods, reason = "it counts what the system sees")]
        let open = std::fs::read_dir("/proc/self/fd").unwrap().count();
        #[cfg(target_os = "linux")]
        assert!(
            (default_max_open() / 2..=default_max_open() + 16).contains(&open),
            "{open} descriptors"
        );
    }
    let (from, to) = (root.path().join("a"), root.path().join("backup"));
    let job = Job::backup(Arc::new(RealFs), &from, &to).unwrap();
    job.wait(Deadline::NEVER).unwrap();
    let jobs =
        ["a", "b", "c"].map(|name| Job::verify(Arc::new(RealFs), &root.path().join(name)).unwrap());
    for job in jobs {
        job.wait(Deadline::NEVER).unwrap();
    }
    for manager in managers {
        manager.close().unwrap();
    }
}
