//! The locks of the library. They have the interface of `parking_lot`, and stay usable in a forked child.
//!
//! `parking_lot` lists its waiting threads in one global table. A child inherits the entries of threads that it does not have, and
//! then hangs on locks of its own. So the library takes only the guards from that crate, and its threads wait in a [`queue`] that
//! starts empty in every process.
//!
//! The locks are small, are never poisoned, and are eventually fair: a contended lock is regularly handed to its oldest waiter.

mod condvar;
mod mutex;
mod queue;
mod rwlock;

use parking_lot::{RawThreadId, lock_api};

pub(crate) use condvar::Condvar;
use mutex::RawMutex;
use rwlock::RawRwLock;

pub(crate) type Mutex<T> = lock_api::Mutex<RawMutex, T>;
pub(crate) type MutexGuard<'a, T> = lock_api::MutexGuard<'a, RawMutex, T>;
pub(crate) type MappedMutexGuard<'a, T> = lock_api::MappedMutexGuard<'a, RawMutex, T>;
pub(crate) type ReentrantMutex<T> = lock_api::ReentrantMutex<RawMutex, RawThreadId, T>;

pub(crate) type RwLock<T> = lock_api::RwLock<RawRwLock, T>;
pub(crate) type RwLockReadGuard<'a, T> = lock_api::RwLockReadGuard<'a, RawRwLock, T>;
pub(crate) type RwLockWriteGuard<'a, T> = lock_api::RwLockWriteGuard<'a, RawRwLock, T>;
pub(crate) type MappedRwLockReadGuard<'a, T> = lock_api::MappedRwLockReadGuard<'a, RawRwLock, T>;

#[cfg(test)]
mod tests;
