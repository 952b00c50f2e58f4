//! Threads that are known to sleep before something wakes them.

use std::sync::mpsc;

/// A path in `/proc`. tests/run/like-macos hides that from klog, and mounts it at `KLOG_TEST_PROC` for the tests' measurements.
pub fn in_proc(path: &str) -> String {
    let root = std::env::var("KLOG_TEST_PROC");
    format!("{}/{path}", root.as_deref().unwrap_or("/proc"))
}

/// The id by which [`sleeps`] knows the calling thread.
pub fn thread_id() -> i32 {
    // SAFETY: the calls take nothing but the calling thread, and never fail.
    unsafe {
        #[cfg(target_os = "macos")]
        return libc::pthread_mach_thread_np(libc::pthread_self()) as i32;
        #[cfg(not(target_os = "macos"))]
        return libc::gettid();
    }
}

/// Whether a thread of this process sleeps.
#[cfg(target_os = "macos")]
pub fn sleeps(thread: i32) -> bool {
    let (flavor, mut count) = (libc::THREAD_BASIC_INFO as _, libc::THREAD_BASIC_INFO_COUNT);
    // SAFETY: the struct has only integers, and is the one that this flavor fills.
    unsafe {
        let mut info: libc::thread_basic_info = std::mem::zeroed();
        libc::thread_info(thread as _, flavor, (&raw mut info).cast(), &raw mut count) == 0
            && info.run_state == libc::TH_STATE_WAITING
    }
}

/// Whether a thread of this process sleeps.
#[cfg(not(target_os = "macos"))]
pub fn sleeps(thread: i32) -> bool {
    let Ok(stat) = std::fs::read_to_string(in_proc(&format!("self/task/{thread}/stat"))) else {
        return false;
    };
    stat.rsplit(')')
        .next()
        .unwrap()
        .trim_start()
        .starts_with('S')
}

/// Runs `wake` when another thread sleeps in `call`; what that one was answered.
pub fn woken<T: Send>(call: impl FnOnce() -> T + Send, wake: impl FnOnce()) -> T {
    all_woken(vec![call], wake).pop().unwrap()
}

/// As [`woken`], with a thread for each call, and `wake` when all of them sleep.
pub fn all_woken<T: Send, C: FnOnce() -> T + Send>(calls: Vec<C>, wake: impl FnOnce()) -> Vec<T> {
    std::thread::scope(|scope| {
        let (tell, told) = mpsc::channel();
        let threads: Vec<_> = calls
            .into_iter()
            .map(|call| {
                let tell = tell.clone();
                scope.spawn(move || {
                    tell.send(thread_id()).unwrap();
                    call()
                })
            })
            .collect();
        let ids: Vec<i32> = threads.iter().map(|_| told.recv().unwrap()).collect();
        for id in ids {
            while !sleeps(id) {
                std::thread::yield_now();
            }
        }
        wake();
        threads.into_iter().map(|t| t.join().unwrap()).collect()
    })
}
