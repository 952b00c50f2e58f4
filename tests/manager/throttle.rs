//! The cleaner's throttle. At one byte a second a pass takes days, so a call that waits for it never returns.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use klog::{CleanOptions, Error, ErrorKind, Log, Manager, Offset};

use crate::support::engine::{Home, NOW, append, rec, t0};

fn home(bytes_per_second: u32) -> Home {
    Home::new()
        .set("cleanup.policy", "compact")
        .set_broker("log.cleaner.io.max.bytes.per.second", bytes_per_second)
}

fn dirty_log(manager: &Manager) -> Arc<Log> {
    let log = t0(manager);
    for _ in 0..2 {
        append(&log, &[rec(NOW, "k", &"v".repeat(50_000))]);
    }
    log.roll().unwrap();
    log
}

#[test]
fn a_pause_of_the_throttle_ends_with_its_pass() {
    for stop in ["cancel", "truncate", "pause", "delete", "close"] {
        let home = home(1);
        let manager = home.open();
        let log = dirty_log(&manager);
        let is_cancelled = AtomicBool::new(false);
        let cancel = || {
            if is_cancelled.load(SeqCst) {
                return Err(Error::new(ErrorKind::Cancelled, "by the test"));
            }
            Ok(())
        };
        let options = CleanOptions {
            cancel: Some(&cancel),
            ..CleanOptions::default()
        };
        let error = std::thread::scope(|scope| {
            let pass = scope.spawn(|| manager.clean(&log, &options));
            while manager
                .cleaning_progress(&log)
                .is_none_or(|progress| progress.bytes_done == 0)
            {
                assert!(!pass.is_finished(), "the pass has escaped the rate");
                std::thread::yield_now();
            }
            match stop {
                "cancel" => is_cancelled.store(true, SeqCst),
                "truncate" => _ = manager.truncate_to(&log, Offset(1)).unwrap(),
                "pause" => manager.pause_cleaning(log.partition()).unwrap(),
                "delete" => manager.delete_log(log.partition()).unwrap(),
                _ => manager.close().unwrap(),
            }
            pass.join().unwrap().unwrap_err()
        });
        let expected = if stop == "cancel" {
            ErrorKind::Cancelled
        } else {
            ErrorKind::CleanAborted
        };
        assert_eq!(error.kind(), expected, "{stop}");
    }
}

#[test]
fn the_rate_of_a_call_replaces_the_configured_one() {
    let home = home(1);
    let manager = home.open();
    let options = CleanOptions {
        io_bytes_per_second: Some(f64::MAX),
        ..CleanOptions::default()
    };
    let cleaned = manager.clean(&dirty_log(&manager), &options).unwrap();
    assert_eq!(cleaned.unwrap().stats.throttled_ms, 0);
}

/// Only a lower bound, which no slow machine can break.
#[test]
fn short_passes_keep_the_rate() {
    let home = home(5_000_000);
    let manager = home.open();
    for io_bytes_per_second in [None, None, Some(5e6)] {
        let options = CleanOptions {
            io_bytes_per_second,
            ..CleanOptions::default()
        };
        let log = dirty_log(&manager);
        let began = Instant::now();
        manager.clean(&log, &options).unwrap();
        // It reads two records twice, and writes one.
        assert!(began.elapsed() >= Duration::from_millis(50));
    }
}
