//! How the command reaches a store. Not part of the supported API.

use std::path::Path;

use super::{Store, Topic};
use crate::error::Result;
use crate::format::store_file::{FILE, SOCKET};
use crate::io::socket::Socket;
use crate::io::{FileLock, FileSystem, RealFs, Stopwatch, exists, thread};
use crate::service::Patience;
use crate::store::Position;
use crate::store::node::{Election, Vote, pause};
use crate::store::protocol::{Admin, Request};
use crate::types::Offset;

/// What a command that wants to change a directory finds there.
#[derive(Debug)]
pub enum Found {
    /// No store is running. If it is a store's directory, applications wait until the lock is dropped.
    Stopped(Option<Box<dyn FileLock>>),
    /// An application has the store open, and [`Store::open`] reaches it.
    Running,
}

/// Waits while the store in `dir` is changing its owner, or another command has it.
pub fn find(dir: &Path) -> Result<Found> {
    let (mut election, waited) = (Election::default(), Stopwatch::start());
    while exists(&RealFs, &dir.join(FILE))? {
        match election.vote(&RealFs, dir, Socket::connect(&dir.join(SOCKET)).map(Some))? {
            Vote::Connected(_) => return Ok(Found::Running),
            Vote::Won(lock) => return Ok(Found::Stopped(lock)),
            Vote::Undecided => thread::sleep(pause(&waited)),
        }
    }
    Ok(Found::Stopped(None))
}

/// The size limit that is stored in `dir`.
pub fn stored_limit(fs: &dyn FileSystem, dir: &Path) -> Result<Option<u64>> {
    crate::manager::read_stored_limit(fs, dir)
}

/// Stores and applies the size limit.
pub fn set_limit(store: &Store, max_bytes: Option<u64>) -> Result<()> {
    store
        .call(&Request::SetLimit(max_bytes), &Patience::ENDLESS)
        .map(drop)
}

fn change(topic: &Topic, change: Admin) -> Result<Vec<Position>> {
    topic.store.write(
        &Request::Admin(topic.name.clone(), change),
        &Patience::ENDLESS,
    )
}

/// Durably appends one encoded batch, without waiting for space. Returns its first offset.
pub fn append(topic: &Topic, partition: i32, batch: Vec<u8>) -> Result<Offset> {
    Ok(change(topic, Admin::Append(partition, batch))?
        .first()
        .map_or(Offset::NONE, |first| first.offset))
}

/// Sets topic keys, and deletes those without a value.
pub fn configure(topic: &Topic, keys: Vec<(String, Option<String>)>) -> Result<()> {
    change(topic, Admin::Configure(keys)).map(drop)
}

/// Sets the offsets of a group by partition, and deletes those that are `None`. Its members continue from there.
pub fn reset(topic: &Topic, group: &str, offsets: Vec<(i32, Option<Offset>)>) -> Result<()> {
    change(topic, Admin::Reset(group.to_owned(), offsets)).map(drop)
}

/// Deletes the records below these positions, and returns the new log start offsets.
pub fn delete_records(topic: &Topic, below: Vec<Position>) -> Result<Vec<Position>> {
    change(topic, Admin::DeleteRecords(below))
}
