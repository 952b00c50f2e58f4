//! How the command reaches a store. Not part of the supported API.

use std::path::Path;
use std::sync::Arc;

use super::{Store, Topic};
use crate::cleaner::erase::Erased;
use crate::error::Result;
use crate::format::store_file::{FILE, OWNER_LOCK, SOCKET};
use crate::io::socket::Socket;
use crate::io::{FileLock, FileSystem, Holder, RealFs, Stopwatch, SystemClock, absolute, thread};
use crate::log::Log;
use crate::manager::{Manager, Pass};
use crate::service::Patience;
use crate::store::node::{Election, Node, Sockets, Vote, pause};
use crate::store::owner::{self, Host, dead_letter_origin, is_brokers};
use crate::store::protocol::{Admin, Call, Request};
use crate::store::{Position, StoreOptions};
use crate::types::Offset;

pub use crate::store::owner::{
    Declaration, GroupProgress, LogSnapshot, Requeued, Restore, Snapshot, Unfinished,
};

/// What a command that wants to change a directory finds there.
#[derive(Debug)]
pub enum Found {
    /// No store is running. If it is a store's directory, applications wait until the lock is dropped.
    Stopped(Option<Box<dyn FileLock>>),
    /// An application has the store open, and [`Store::open`] reaches it.
    Running,
}

/// Whether `dir` is the directory of a store, and no broker has taken it over.
#[must_use]
pub fn is_store(dir: &Path) -> bool {
    RealFs.stat(&dir.join(FILE)).is_ok() && !is_brokers(&RealFs, dir)
}

/// Whether an application or a command holds the store in `dir`.
pub fn is_held(dir: &Path) -> Result<bool> {
    RealFs.is_locked(&dir.join(OWNER_LOCK))
}

pub(in crate::store) fn host_without_threads(fs: Arc<dyn FileSystem>, dir: &Path) -> Result<Host> {
    Ok(Host {
        dir: absolute(dir)?,
        fs,
        clock: Arc::new(SystemClock),
        has_threads: false,
        bell: Arc::default(),
        index_tail_bytes: crate::keys::TAIL_BYTES,
    })
}

/// Opens a store without threads, retention or a socket. Unless it is `read_only`, the caller holds the lock from [`find`].
pub fn open_alone(fs: Arc<dyn FileSystem>, dir: &Path, mut options: StoreOptions) -> Result<Store> {
    let host = host_without_threads(fs, dir)?;
    options.is_for_command = true;
    Node::open(host, Box::new(Sockets), &options, &Patience::ENDLESS).map(Store::of)
}

/// Waits while the store in `dir` is changing its owner, or another command has it. After a second it passes `on_wait` a description.
pub fn find(dir: &Path, on_wait: impl FnOnce(&str)) -> Result<Found> {
    let mut on_wait = Some(on_wait);
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let (mut election, waited) = (Election::default(), Stopwatch::start());
    while is_store(dir) {
        if let Some(on_wait) = on_wait.take_if(|_| waited.elapsed().as_secs() > 0) {
            let holder = Holder::clause(&dir.join(OWNER_LOCK));
            on_wait(&format!(
                "waiting for another process to release {}{holder}",
                dir.display()
            ));
        }
        match election.vote(&fs, dir, Socket::connect(&dir.join(SOCKET)).map(Some))? {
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
        .call(&Request::SetLimit { max_bytes }, &Patience::ENDLESS)
        .map(drop)
}

fn change(topic: &Topic, change: Admin) -> Result<Vec<Position>> {
    topic.store.write(
        Call::of(&Request::Admin {
            topic: topic.name.clone(),
            change,
        }),
        &Patience::ENDLESS,
    )
}

/// Durably appends one encoded batch, without waiting for space. Returns its first offset.
pub fn append(topic: &Topic, partition: i32, batch: Vec<u8>, only_deletes: bool) -> Result<Offset> {
    Ok(change(
        topic,
        Admin::Append {
            partition,
            batch,
            only_deletes,
        },
    )?
    .first()
    .map_or(Offset::NONE, |first| first.offset))
}

/// Sets topic keys, and deletes those without a value.
pub fn configure(topic: &Topic, keys: Vec<(String, Option<String>)>) -> Result<()> {
    change(topic, Admin::Configure { keys }).map(drop)
}

/// Sets the offsets of a group by partition, and deletes those that are `None`. Its members continue from there.
pub fn reset(topic: &Topic, group: &str, offsets: Vec<(i32, Option<Offset>)>) -> Result<()> {
    change(
        topic,
        Admin::Reset {
            group: group.to_owned(),
            offsets,
        },
    )
    .map(drop)
}

/// Finishes a group's records below these positions. Unlike [`reset`], it skips requeued jobs too, and leaves the later jobs as they
/// are. Dead jobs stay dead.
pub fn skip(topic: &Topic, group: &str, below: Vec<Position>) -> Result<()> {
    change(
        topic,
        Admin::Skip {
            group: group.to_owned(),
            below,
        },
    )
    .map(drop)
}

/// How many finished jobs of a group run again if its offset in `log` is reset, or committed in order. The manager must have
/// loaded the committed offsets.
pub fn finished_ahead(manager: &Manager, log: &Log, group: &str) -> Result<u64> {
    owner::finished_ahead(manager, log, group)
}

/// Deletes the records below these positions, and returns the new log start offsets.
pub fn delete_records(topic: &Topic, below: Vec<Position>) -> Result<Vec<Position>> {
    change(topic, Admin::DeleteRecords { below })
}

/// Creates a partition of a topic that has no kind.
pub fn create(topic: &Topic, partition: i32) -> Result<()> {
    change(topic, Admin::Create { partition }).map(drop)
}

/// The topic and the group whose dead letters a queue of this name holds.
#[must_use]
pub fn dead_letter_source(name: &str) -> Option<(&str, &str)> {
    dead_letter_origin(name)
}

/// The topic that holds a store's scheduled sends.
pub const TIMERS_TOPIC: &str = crate::format::timer::TOPIC;

/// The topic that gets the send of the timer with this key.
#[must_use]
pub fn timer_topic(key: &[u8]) -> Option<&str> {
    crate::format::timer::parse_key(key).map(|(topic, _)| topic)
}

/// Erases from the log of [`TIMERS_TOPIC`] the sends of `key` to these topics, pending or not.
pub fn erase_timers(
    manager: &Manager,
    log: &Arc<Log>,
    topics: &[&str],
    key: &[u8],
    pass: Pass,
) -> Result<Erased> {
    owner::erase_timers(manager, log, topics, key, pass)
}
