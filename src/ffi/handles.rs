//! Handles: numbers that name objects, never pointers. Implements c-abi.md.
//!
//! Bits of an id: 63..56 kind, 55..32 generation, 31..0 slot. A slot gives each generation out once; when they are used up
//! it is retired, so an old id never names a new object. Looking an id up takes no lock: the slot's object is loaded
//! and has its id written in it.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use arc_swap::{ArcSwapOption, Guard};
use once_cell::race::OnceBox;
use once_cell::sync::OnceCell;

use super::appender::Appending;
use super::guard::Call;
use super::table::OpenTableCursor;
use super::topic_cursor::OpenTopicCursor;
use super::types::{
    klog_appender, klog_config, klog_cursor, klog_events, klog_job, klog_log, klog_manager,
    klog_table, klog_table_cursor, klog_topic_cursor, klog_view, klog_waiter, klog_write_batch,
};
use super::write::OpenWriteBatch;
use crate::config::ConfigSet;
use crate::error::{Error, ErrorKind, Result};
use crate::io::fork::{PerProcess, forks};
use crate::io::sync::Mutex;
use crate::log::{Cursor, Log, View};
use crate::log_table::Table;
use crate::long_call::Job;
use crate::manager::{Manager, WriteBatch};
use crate::service::{Appender, Ending, EventStream, Gets, Waiter};

/// Slots of one block; blocks are made as they are needed and stay.
const BLOCK_SLOTS: usize = 1024;
const BLOCKS: usize = 4096;
const GENERATION_MAX: u64 = 0x00ff_ffff;

/// What a handle can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub(crate) enum Kind {
    Config = 1,
    Manager = 2,
    Log = 3,
    Cursor = 4,
    /// In [`super::tokens`].
    Cancel = 5,
    WriteBatch = 11,
    View = 8,
    Appender = 6,
    Waiter = 7,
    Events = 9,
    Job = 10,
    Table = 12,
    TableCursor = 13,
    Store = 14,
    Subscription = 15,
    Transaction = 16,
    TopicCursor = 17,
}

/// An object behind a handle.
pub(crate) enum Object {
    Config(Mutex<ConfigSet>),
    Manager(OpenManager),
    Log(OpenLog),
    WriteBatch(Box<OpenWriteBatch>),
    Cursor(Box<CursorSlot<OpenCursor>>),
    TopicCursor(Box<CursorSlot<OpenTopicCursor>>),
    Events(EventStream, Arc<AtomicBool>),
    /// Held until it is taken out: nothing else is done with one.
    View(#[allow(dead_code)] View),
    Job(Job),
    Table(Table, Arc<AtomicBool>),
    TableCursor(Box<Mutex<OpenTableCursor>>, Arc<AtomicBool>),
    Waiter(OpenWaiter, Arc<AtomicBool>),
    Appender(Appender, Arc<AtomicBool>),
    /// An object of the store API. If this enum named its type, every program would link its destructor, and with that the store.
    Opaque(Box<dyn Any + Send + Sync>),
}

impl Object {
    pub(crate) fn opaque<T: Any>(&self) -> Result<&T> {
        match self {
            Self::Opaque(object) => object.downcast_ref().ok_or_else(wrong_object),
            _ => Err(wrong_object()),
        }
    }
}

/// What is armed comes back with its log's handle and the caller's own number.
pub(crate) type OpenWaiter = Waiter<(klog_log, u64)>;

pub(crate) struct OpenManager {
    pub(crate) manager: Arc<Manager>,
    pub(crate) poison: Arc<AtomicBool>,
    /// The clock with KLOG_OPEN_MANUAL_CLOCK. klog_tick sets it.
    pub(crate) clock: Option<Arc<crate::io::ManualClock>>,
    /// The thread that runs tasks, if one was wanted; gone once the manager is closed.
    pub(crate) background: crate::io::sync::Mutex<Option<crate::service::Background>>,
    pub(crate) _printer: Option<crate::service::WarningPrinter>,
    /// What appends for appenders that nobody waits for.
    pub(crate) appending: Arc<Appending>,
    pub(crate) gets: Arc<Gets>,
    /// Its close, if one was called that need not wait for the end.
    pub(crate) closing: OnceCell<Arc<super::closing::Closing>>,
}

pub(crate) struct OpenLog {
    pub(crate) log: Arc<Log>,
    /// Of which it is; gone once that was closed.
    pub(crate) manager: std::sync::Weak<Manager>,
    pub(crate) poison: Arc<AtomicBool>,
    pub(crate) appending: Arc<Appending>,
    /// Ends what waits on this handle's behalf when it is closed.
    pub(crate) ending: Arc<Ending>,
    pub(crate) gets: Arc<Gets>,
}

impl Drop for OpenLog {
    /// Runs after the last call on the handle, so no get can add a cursor afterwards.
    fn drop(&mut self) {
        self.gets.release(&self.log);
    }
}

/// A cursor that takes one call at a time.
pub(crate) struct CursorSlot<C> {
    cursor: Mutex<C>,
    poison: Arc<AtomicBool>,
    /// Ends a call that waits in it when it is closed.
    pub(crate) ending: Ending,
}

pub(crate) struct OpenCursor {
    pub(crate) cursor: Cursor,
    pub(crate) log: Arc<Log>,
    pub(crate) max_records: usize,
    pub(crate) waits: super::read::Waits,
    /// What each call takes for the log's latest epoch.
    pub(crate) epoch: Option<crate::types::LeaderEpoch>,
    /// Which batches packed calls told of; `None` if they tell of none.
    pub(crate) batches: Option<super::cursor::ToldBatches>,
    /// KLOG_READ_IN_PLACE.
    pub(crate) allows_in_place: bool,
    /// Header arrays of the records lent last.
    pub(crate) headers: Vec<super::types::klog_header>,
}

// SAFETY: the pointers in `headers` lead into memory that `cursor` owns; they are only ever read by the caller that the
// records were lent to, never through this struct by another thread.
unsafe impl Send for OpenCursor {}

struct Entry {
    id: u64,
    /// How often the process had forked when the object was made.
    forks: u64,
    object: Object,
}

#[derive(Default)]
struct Slot {
    entry: ArcSwapOption<Entry>,
}

#[derive(Default)]
struct Allocation {
    /// Slots that are free again, with the generation they had.
    free: Vec<(u32, u64)>,
    open: u64,
    /// Inherited objects that were closed. They are never dropped.
    inherited: Vec<Arc<Entry>>,
}

static TABLE: [OnceBox<Vec<Slot>>; BLOCKS] = [const { OnceBox::new() }; BLOCKS];

/// Slots given out so far, including those of inherited handles. Changed under the lock of [`ALLOCATION`].
static USED: AtomicU32 = AtomicU32::new(0);

static ALLOCATION: PerProcess<Mutex<Allocation>> = PerProcess::new();

fn slot_of(index: u64) -> Option<&'static Slot> {
    let index = usize::try_from(index).ok()?;
    let block = TABLE.get(index / BLOCK_SLOTS)?.get()?;
    block.get(index % BLOCK_SLOTS)
}

/// How many handles are open.
pub(crate) fn open_count() -> u64 {
    ALLOCATION.lock().open + super::tokens::open_count()
}

pub(crate) fn add(kind: Kind, object: Object) -> Result<u64> {
    let mut allocation = ALLOCATION.lock();
    let (index, generation) = if let Some((index, generation)) = allocation.free.pop() {
        (index, generation + 1)
    } else {
        let index = USED.load(Ordering::SeqCst);
        let block = TABLE.get(index as usize / BLOCK_SLOTS).ok_or_else(|| {
            Error::new(
                ErrorKind::Limit,
                format!("{index} handles are open or used up; close some"),
            )
        })?;
        block.get_or_init(|| Box::new((0..BLOCK_SLOTS).map(|_| Slot::default()).collect()));
        USED.store(index + 1, Ordering::SeqCst);
        (index, 1)
    };
    allocation.open += 1;
    let id = ((kind as u64) << 56) | (generation << 32) | u64::from(index);
    let entry = Arc::new(Entry {
        id,
        forks: forks(),
        object,
    });
    if let Some(slot) = slot_of(u64::from(index)) {
        slot.entry.store(Some(entry));
    }
    Ok(id)
}

/// The object of an id, as long as the caller holds it. Errors in the order of c-abi.md.
#[inline]
fn find(kind: Kind, id: u64) -> Result<Found> {
    match slot_of(id & 0xffff_ffff).map(|slot| slot.entry.load()) {
        Some(entry)
            if id >> 56 == kind as u64
                && entry
                    .as_ref()
                    .is_some_and(|entry| entry.id == id && entry.forks == forks()) =>
        {
            Ok(Found(entry))
        }
        _ => find_owned(kind, id).map(|entry| Found(Guard::from_inner(Some(entry)))),
    }
}

/// An entry that is borrowed from its slot, so that concurrent calls share no reference count.
struct Found(Guard<Option<Arc<Entry>>>);

impl std::ops::Deref for Found {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        let Some(entry) = &*self.0 else {
            unreachable!("`find` has checked it")
        };
        entry
    }
}

#[cold]
fn find_owned(kind: Kind, id: u64) -> Result<Arc<Entry>> {
    check_kind(kind, id)?;
    let entry = slot_of(id & 0xffff_ffff)
        .and_then(|slot| slot.entry.load_full())
        .filter(|entry| entry.id == id);
    let entry = entry.ok_or_else(|| {
        Error::new(
            ErrorKind::StaleHandle,
            format!("the {kind:?} handle {id:#x} was closed, or never opened"),
        )
    })?;
    if entry.forks != forks() {
        return Err(Error::new(
            ErrorKind::Forked,
            "the handle was opened before this process was forked; it can only be closed",
        ));
    }
    Ok(entry)
}

pub(crate) fn check_kind(kind: Kind, id: u64) -> Result<()> {
    if id == 0 {
        return Err(Error::new(
            ErrorKind::NullHandle,
            format!("the {kind:?} handle is null"),
        ));
    }
    if id >> 56 != kind as u64 {
        return Err(Error::new(
            ErrorKind::WrongKind,
            format!("the handle {id:#x} is not of kind {kind:?}"),
        ));
    }
    Ok(())
}

/// An object that was taken out of the table.
pub(crate) enum Removed {
    /// Of this process.
    Own(Taken),
    /// Inherited by a fork: it must not be touched.
    Inherited,
}

/// An object that is held, in the table or no more.
#[derive(Clone)]
pub(crate) struct Taken(Arc<Entry>);

impl Taken {
    pub(crate) fn object(&self) -> &Object {
        &self.0.object
    }

    pub(crate) fn job(&self) -> Result<&Job> {
        match &self.0.object {
            Object::Job(job) => Ok(job),
            _ => Err(wrong_object()),
        }
    }

    pub(crate) fn manager(&self) -> Result<&OpenManager> {
        match &self.0.object {
            Object::Manager(open) => Ok(open),
            _ => Err(wrong_object()),
        }
    }
}

pub(crate) fn add_opaque(kind: Kind, object: impl Any + Send + Sync) -> Result<u64> {
    add(kind, Object::Opaque(Box::new(object)))
}

/// Runs `work` on an object of [`add_opaque`], which has no manager to poison.
pub(crate) fn with_opaque<O: Any, T>(
    kind: Kind,
    id: u64,
    work: impl FnOnce(&O) -> Result<T>,
) -> Result<T> {
    work(find(kind, id)?.object.opaque()?)
}

/// Holds the object of an open handle.
pub(crate) fn hold(kind: Kind, id: u64) -> Result<Taken> {
    find_owned(kind, id).map(Taken)
}

/// Ends a handle: later calls with it are STALE_HANDLE.
pub(crate) fn remove(kind: Kind, id: u64) -> Result<Removed> {
    check_kind(kind, id)?;
    let stale = || {
        Error::new(
            ErrorKind::StaleHandle,
            format!("the {kind:?} handle {id:#x} was closed already"),
        )
    };
    let slot = slot_of(id & 0xffff_ffff).ok_or_else(stale)?;
    let entry = slot
        .entry
        .load_full()
        .filter(|entry| entry.id == id)
        .ok_or_else(stale)?;
    // Of two threads that close at once, one gets the object.
    let before = slot.entry.compare_and_swap(&entry, None);
    if before.as_ref().is_none_or(|b| !Arc::ptr_eq(b, &entry)) {
        return Err(stale());
    }
    drop(before);
    if entry.forks != forks() {
        // The destructors of other objects take locks and join threads of the parent.
        if !matches!(kind, Kind::Config | Kind::View) {
            ALLOCATION.lock().inherited.push(entry);
        }
        return Ok(Removed::Inherited);
    }
    let mut allocation = ALLOCATION.lock();
    allocation.open -= 1;
    let generation = (id >> 32) & GENERATION_MAX;
    if generation < GENERATION_MAX
        && let Ok(index) = u32::try_from(id & 0xffff_ffff)
    {
        allocation.free.push((index, generation));
    }
    Ok(Removed::Own(Taken(entry)))
}

/// Whether the call changes something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Look,
    Change,
}

/// KLOG_ERR_POISONED for a change of a poisoned manager.
#[inline]
fn check_poison<'c>(
    call: &'c Call,
    poison: &'c Arc<AtomicBool>,
    access: Access,
) -> Result<PoisonOnPanic<'c>> {
    if access == Access::Change && poison.load(Ordering::SeqCst) {
        return Err(Error::new(
            ErrorKind::Poisoned,
            "an earlier internal error poisoned this manager; close it, and the next open recovers",
        ));
    }
    Ok(PoisonOnPanic(call, poison))
}

/// Tells the call which manager to poison if a panic unwinds past it.
#[must_use]
struct PoisonOnPanic<'c>(&'c Call, &'c Arc<AtomicBool>);

impl Drop for PoisonOnPanic<'_> {
    #[inline]
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.works_on(self.1);
        }
    }
}

pub(crate) fn wrong_object() -> Error {
    Error::new(ErrorKind::Bug, "a handle's kind and its object differ")
}

pub(crate) fn add_config(config: ConfigSet) -> Result<klog_config> {
    add(Kind::Config, Object::Config(Mutex::new(config))).map(|id| klog_config { id })
}

pub(crate) fn add_manager(manager: OpenManager) -> Result<klog_manager> {
    add(Kind::Manager, Object::Manager(manager)).map(|id| klog_manager { id })
}

pub(crate) fn add_log(log: OpenLog) -> Result<klog_log> {
    add(Kind::Log, Object::Log(log)).map(|id| klog_log { id })
}

pub(crate) fn add_cursor(cursor: OpenCursor, poison: Arc<AtomicBool>) -> Result<klog_cursor> {
    let slot = CursorSlot {
        cursor: Mutex::new(cursor),
        poison,
        ending: Ending::default(),
    };
    add(Kind::Cursor, Object::Cursor(Box::new(slot))).map(|id| klog_cursor { id })
}

pub(crate) fn add_topic_cursor(
    cursor: OpenTopicCursor,
    poison: Arc<AtomicBool>,
) -> Result<klog_topic_cursor> {
    let slot = CursorSlot {
        cursor: Mutex::new(cursor),
        poison,
        ending: Ending::default(),
    };
    add(Kind::TopicCursor, Object::TopicCursor(Box::new(slot))).map(|id| klog_topic_cursor { id })
}

pub(crate) fn add_events(events: EventStream, poison: Arc<AtomicBool>) -> Result<klog_events> {
    add(Kind::Events, Object::Events(events, poison)).map(|id| klog_events { id })
}

pub(crate) fn add_job(job: Job) -> Result<klog_job> {
    add(Kind::Job, Object::Job(job)).map(|id| klog_job { id })
}

pub(crate) fn add_table(table: Table, poison: Arc<AtomicBool>) -> Result<klog_table> {
    add(Kind::Table, Object::Table(table, poison)).map(|id| klog_table { id })
}

pub(crate) fn with_table<T>(
    call: &Call,
    table: klog_table,
    work: impl FnOnce(&Table, &Arc<AtomicBool>) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Table, table.id)?;
    let Object::Table(open, poison) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, poison, Access::Look)?;
    work(open, poison)
}

pub(crate) fn add_table_cursor(
    cursor: OpenTableCursor,
    poison: Arc<AtomicBool>,
) -> Result<klog_table_cursor> {
    let object = Object::TableCursor(Box::new(Mutex::new(cursor)), poison);
    add(Kind::TableCursor, object).map(|id| klog_table_cursor { id })
}

pub(crate) fn with_table_cursor<T>(
    call: &Call,
    cursor: klog_table_cursor,
    work: impl FnOnce(&mut OpenTableCursor) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::TableCursor, cursor.id)?;
    let Object::TableCursor(open, poison) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, poison, Access::Look)?;
    work(&mut *open.try_lock().ok_or_else(|| busy(Kind::TableCursor))?)
}

pub(crate) fn add_view(view: View) -> Result<klog_view> {
    add(Kind::View, Object::View(view)).map(|id| klog_view { id })
}

pub(crate) fn add_waiter(waiter: OpenWaiter, poison: Arc<AtomicBool>) -> Result<klog_waiter> {
    add(Kind::Waiter, Object::Waiter(waiter, poison)).map(|id| klog_waiter { id })
}

pub(crate) fn with_waiter<T>(
    call: &Call,
    waiter: klog_waiter,
    work: impl FnOnce(&OpenWaiter) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Waiter, waiter.id)?;
    let Object::Waiter(open, poison) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, poison, Access::Look)?;
    work(open)
}

pub(crate) fn add_appender(appender: Appender, poison: Arc<AtomicBool>) -> Result<klog_appender> {
    add(Kind::Appender, Object::Appender(appender, poison)).map(|id| klog_appender { id })
}

pub(crate) fn with_appender<T>(
    call: &Call,
    appender: klog_appender,
    work: impl FnOnce(&Appender) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Appender, appender.id)?;
    let Object::Appender(open, poison) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, poison, Access::Change)?;
    work(open)
}

pub(crate) fn add_write_batch(open: OpenWriteBatch) -> Result<klog_write_batch> {
    add(Kind::WriteBatch, Object::WriteBatch(Box::new(open))).map(|id| klog_write_batch { id })
}

pub(crate) fn with_write_batch<T>(
    call: &Call,
    batch: klog_write_batch,
    access: Access,
    work: impl FnOnce(&mut WriteBatch, &std::sync::Weak<Manager>) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::WriteBatch, batch.id)?;
    let Object::WriteBatch(open) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, &open.poison, access)?;
    // A topic's cursor may keep a closed manager in memory.
    if !open
        .manager
        .upgrade()
        .is_some_and(|manager| manager.is_open())
    {
        return Err(Error::new(ErrorKind::Closed, "the manager is closed"));
    }
    let mut batch = open
        .batch
        .try_lock()
        .ok_or_else(|| busy(Kind::WriteBatch))?;
    work(&mut batch, &open.manager)
}

/// BUSY for a second call at the same time on a handle that takes one.
pub(crate) fn busy(kind: Kind) -> Error {
    Error::new(
        ErrorKind::Busy,
        format!("another call is using this {kind:?} handle, which is not thread-safe"),
    )
}

pub(crate) fn with_config<T>(
    config: klog_config,
    work: impl FnOnce(&mut ConfigSet) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Config, config.id)?;
    match &entry.object {
        Object::Config(set) => work(&mut *set.try_lock().ok_or_else(|| busy(Kind::Config))?),
        _ => Err(wrong_object()),
    }
}

pub(crate) fn with_manager<T>(
    call: &Call,
    manager: klog_manager,
    access: Access,
    work: impl FnOnce(&OpenManager) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Manager, manager.id)?;
    let Object::Manager(open) = &entry.object else {
        return Err(wrong_object());
    };
    // These calls may continue with the manager after `work`.
    call.works_on(&open.poison);
    let _poison = check_poison(call, &open.poison, access)?;
    if open.closing.get().is_some() {
        return Err(Error::new(ErrorKind::Closed, "the manager is closing"));
    }
    work(open)
}

pub(crate) fn with_log<T>(
    call: &Call,
    log: klog_log,
    access: Access,
    work: impl FnOnce(&OpenLog) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Log, log.id)?;
    let Object::Log(open) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, &open.poison, access)?;
    work(open)
}

pub(crate) fn with_cursor<T>(
    call: &Call,
    cursor: klog_cursor,
    work: impl FnOnce(&mut OpenCursor, &Ending) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Cursor, cursor.id)?;
    let Object::Cursor(slot) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, &slot.poison, Access::Look)?;
    let mut open = slot.cursor.try_lock().ok_or_else(|| busy(Kind::Cursor))?;
    work(&mut open, &slot.ending)
}

pub(crate) fn with_topic_cursor<T>(
    call: &Call,
    cursor: klog_topic_cursor,
    work: impl FnOnce(&mut OpenTopicCursor, &Ending) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::TopicCursor, cursor.id)?;
    let Object::TopicCursor(slot) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, &slot.poison, Access::Look)?;
    let mut open = slot
        .cursor
        .try_lock()
        .ok_or_else(|| busy(Kind::TopicCursor))?;
    work(&mut open, &slot.ending)
}

pub(crate) fn with_events<T>(
    call: &Call,
    events: klog_events,
    work: impl FnOnce(&EventStream) -> Result<T>,
) -> Result<T> {
    let entry = find(Kind::Events, events.id)?;
    let Object::Events(stream, poison) = &entry.object else {
        return Err(wrong_object());
    };
    let _poison = check_poison(call, poison, Access::Look)?;
    work(stream)
}
