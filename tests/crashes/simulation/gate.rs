//! Pauses a call at one of its file system calls, so that the driver can run other operations there.
//!
//! Only one side runs at a time. If the driver blocks on a lock that the paused call holds, the call continues, one file
//! system call at a time, until the driver wakes up.

use std::time::Duration;

use klog::unstable::io::FileOperation;
use parking_lot::{Condvar, Mutex};

use crate::support::asleep::sleeps;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// The call runs, for this many more file system calls.
    Call(u32),
    /// The driver runs, or waits for something other than the call.
    Driver,
    /// The driver runs code that may block on the call's locks.
    DriverMayBlock,
    Finished,
}

#[derive(Debug)]
pub(super) struct Gate {
    turn: Mutex<Turn>,
    changed: Condvar,
    driver: i32,
    /// The file system calls that have come to the gate.
    calls: Mutex<Vec<FileOperation>>,
}

fn thread_id() -> i32 {
    // SAFETY: the call has no arguments and cannot fail.
    unsafe { libc::gettid() }
}

impl Gate {
    /// A gate that this thread drives, and that lets the first `calls` file system calls pass.
    pub(super) fn new(calls: u32) -> Self {
        Self {
            turn: Mutex::new(Turn::Call(calls)),
            changed: Condvar::new(),
            driver: thread_id(),
            calls: Mutex::default(),
        }
    }

    /// Called before each file system call of the process.
    pub(super) fn pass(&self, operation: FileOperation) {
        if thread_id() == self.driver {
            return;
        }
        self.calls.lock().push(operation);
        let mut turn = self.turn.lock();
        loop {
            match *turn {
                Turn::Finished => return,
                Turn::Call(0) => {
                    *turn = Turn::Driver;
                    self.changed.notify_all();
                }
                Turn::Call(left) => {
                    *turn = Turn::Call(left - 1);
                    return;
                }
                Turn::Driver => self.changed.wait(&mut turn),
                Turn::DriverMayBlock => {
                    let is_blocked =
                        parking_lot::MutexGuard::unlocked(&mut turn, || sleeps(self.driver));
                    if *turn == Turn::DriverMayBlock {
                        if is_blocked {
                            return;
                        }
                        self.changed.wait_for(&mut turn, Duration::from_micros(200));
                    }
                }
            }
        }
    }

    pub(super) fn calls(&self) -> Vec<FileOperation> {
        self.calls.lock().clone()
    }

    /// Waits until the call is paused. Returns false if it has ended instead.
    pub(super) fn wait_for_pause(&self) -> bool {
        let mut turn = self.turn.lock();
        while matches!(*turn, Turn::Call(_)) {
            self.changed.wait(&mut turn);
        }
        *turn != Turn::Finished
    }

    /// States whether the driver may now block on the paused call.
    pub(super) fn set_may_block(&self, may_block: bool) {
        self.set(if may_block {
            Turn::DriverMayBlock
        } else {
            Turn::Driver
        });
    }

    /// Lets the call continue for `calls` file system calls.
    pub(super) fn resume(&self, calls: u32) {
        self.set(Turn::Call(calls));
    }

    /// Opens the gate for good.
    pub(super) fn finish(&self) {
        self.set(Turn::Finished);
    }

    fn set(&self, next: Turn) {
        let mut turn = self.turn.lock();
        if *turn != Turn::Finished {
            *turn = next;
            self.changed.notify_all();
        }
    }
}

/// Opens the gate when either side ends, also by a panic.
pub(super) struct FinishOnDrop<'g>(pub(super) &'g Gate);

impl Drop for FinishOnDrop<'_> {
    fn drop(&mut self) {
        self.0.finish();
    }
}
