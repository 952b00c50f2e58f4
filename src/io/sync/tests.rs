//! Checks that the locks exclude, lose no wake-up and starve no thread. A lost wake-up makes a test hang.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{scope, sleep, yield_now};
use std::time::Duration;

use super::*;

const THREADS: u64 = 8;

/// Runs `step` 400 times on each thread, with seeded random numbers.
fn in_threads(step: impl Fn(u64) + Sync) {
    scope(|threads| {
        for seed in 0..THREADS {
            let step = &step;
            threads.spawn(move || {
                let mut state = seed;
                for _ in 0..400 {
                    state = state
                        .wrapping_mul(6_364_136_223_846_793_005)
                        .wrapping_add(1);
                    step(state >> 33);
                }
            });
        }
    });
}

/// Sometimes takes long enough for other threads to fall asleep.
fn linger(random: u64) {
    if random.is_multiple_of(7) {
        sleep(Duration::from_micros(random % 100));
    }
}

#[test]
fn a_mutex_excludes_while_other_waiters_time_out() {
    let (counter, expected) = (Mutex::new(0), AtomicU64::new(0));
    in_threads(|random| {
        let guard = match random % 3 {
            0 => Some(counter.lock()),
            1 => counter.try_lock(),
            _ => counter.try_lock_for(Duration::from_micros(random % 200)),
        };
        if let Some(mut guard) = guard {
            let before = *guard;
            linger(random);
            *guard = before + 1;
            expected.fetch_add(1, SeqCst);
        }
    });
    assert_eq!(*counter.try_lock().unwrap(), expected.into_inner());
}

#[test]
fn a_reader_sees_no_change_and_no_write_is_lost() {
    let (counter, expected) = (RwLock::new(AtomicU64::new(0)), AtomicU64::new(0));
    in_threads(|random| {
        let writer = match random % 5 {
            0 | 1 => Some(counter.write()),
            2 => counter.try_write(),
            _ => None,
        };
        let Some(writer) = writer else {
            let reader = counter.read();
            let before = reader.load(SeqCst);
            linger(random);
            return assert_eq!(reader.load(SeqCst), before);
        };
        let next = writer.load(SeqCst) + 1;
        linger(random);
        writer.store(next, SeqCst);
        expected.fetch_add(1, SeqCst);
        if random % 2 == 0 {
            let reader = RwLockWriteGuard::downgrade(writer);
            linger(random);
            assert_eq!(reader.load(SeqCst), next);
        }
    });
    assert!(!counter.is_locked());
    assert_eq!(counter.into_inner().into_inner(), expected.into_inner());
}

#[test]
fn a_thread_that_locks_again_at_once_lets_a_sleeping_waiter_in() {
    let (mutex, has_entered) = (Mutex::new(()), AtomicBool::new(false));
    scope(|threads| {
        let mut guard = mutex.lock();
        threads.spawn(|| {
            let _guard = mutex.lock();
            has_entered.store(true, SeqCst);
        });
        while queue::Queue::of(&mutex).is_empty() {
            yield_now();
        }
        // One round is enough, unless a lock of another test shares the bucket and takes the fair turn.
        for _ in 0..100 {
            sleep(Duration::from_millis(1));
            MutexGuard::unlocked(&mut guard, || {});
        }
        assert!(has_entered.load(SeqCst));
    });
}

#[test]
fn a_waiting_writer_keeps_new_readers_out() {
    let lock = RwLock::new(0);
    scope(|threads| {
        let first = lock.read();
        threads.spawn(|| *lock.write() = 1);
        while lock.try_read().is_some() {
            yield_now();
        }
        let second = threads.spawn(|| *lock.read());
        drop(first);
        assert_eq!(second.join().unwrap(), 1);
    });
}

#[test]
fn no_notification_is_lost() {
    let (turn, changed) = (&Mutex::new(0), &Condvar::default());
    changed.wait_for(&mut turn.lock(), Duration::from_millis(1));
    scope(|threads| {
        for own in 0..THREADS {
            threads.spawn(move || {
                for round in 0..100 {
                    let mut turn = turn.lock();
                    while *turn != round * THREADS + own {
                        changed.wait(&mut turn);
                    }
                    *turn += 1;
                    changed.notify_all();
                }
            });
        }
    });
    assert_eq!(*turn.lock(), 100 * THREADS);
}
