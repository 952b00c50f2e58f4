//! Receipts, which keep a client's call from taking effect twice.
//!
//! One process, the *owner*, executes the calls of all other store handles, its *clients*. Each client has a *session file* of its own
//! in the store's directory.
//!
//! If the owner dies before it replies, the client sends its call to the next owner. So just before a change that must not be
//! repeated, the owner writes a *receipt* into the session file: what it is about to do. The call's *ticket* says where. If the receipt
//! is missing, nothing was changed. If it is there, the next owner can look in the logs whether the change was made.
//!
//! A receipt is a 32-bit little-endian length, that many bytes of varlongs, and the little-endian CRC-32C of both. The varlongs are
//! the call's id, the version 1, and then one of these:
//!
//! | Tag | Call | Fields |
//! |---|---|---|
//! | 0 | A write | The number of sends. For each: a number that identifies the topic, its partition count, the partition of records without a key, and the number of partitions written. For each of those: its number, the first offset, the next offset, and the writer (0 for the log's creator, 1 and its 16 bytes, or 2 for unknown) |
//! | 1 | Deleting a topic | The first 8 bytes of its log id; then 0, or 1 and the offset below which only the records are deleted |
//! | 2 | A requeue | The offset after the last dead letter, and their number |
//! | 3 | Another change | None |
//!
//! For example, a receipt names the first offset 5, the next offset 8 and the writer A. The write is stored if the log reaches offset
//! 7, and no later writer starts at or before it. That holds after those records were compacted or deleted too.

mod witness;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::error::{Error, ErrorKind, Result};
use crate::io::{File, file_size_limit};
use crate::log::DirHealth;
use crate::store::owner::context::Context;
use crate::store::owner::sessions::Session;
use crate::store::protocol::receipt::{self, ERASED, Intent};
use crate::store::protocol::{REQUEST_BYTES_MAX, Ticket};
use crate::types::to_usize;

pub(crate) use witness::{PlannedSend, witness};

/// A ticket that reaches beyond this position is invalid. A client uses far less of its session file.
const FILE_BYTES_MAX: u64 = 1 << 32;

/// The part of a session file that a ticket names.
#[derive(Debug)]
pub(crate) struct ReceiptPlace {
    file: Arc<dyn File>,
    ticket: Ticket,
}

impl ReceiptPlace {
    pub(crate) fn open(context: &Context, session: &Session, ticket: Ticket) -> Result<Self> {
        let end = ticket.position.saturating_add(ticket.bytes);
        if ticket.bytes > REQUEST_BYTES_MAX as u64 || end > FILE_BYTES_MAX.min(file_size_limit()) {
            return Err(Error::invalid_argument("its ticket is out of range"));
        }
        let file = session.file(context.fs(), context.dir(), ticket.inode)?;
        Ok(Self { file, ticket })
    }

    /// What an earlier attempt of the call was about to do. `None` proves that it has done nothing.
    pub(crate) fn read(&self) -> Result<Option<Intent>> {
        let found = self.read_cached()?;
        if found.is_none() {
            // After a failed write-back the kernel may have dropped the receipt. Only a sync reports that.
            self.file.sync()?;
        }
        Ok(found)
    }

    fn read_cached(&self) -> Result<Option<Intent>> {
        let mut bytes = vec![0; to_usize(self.ticket.bytes)];
        let len = self.file.read_at(&mut bytes, self.ticket.position)?;
        receipt::parse(self.ticket.id, &bytes[..len])
    }

    /// Needs no sync: the receipt must outlast the owner's process, but the client does not outlast the machine.
    fn write(&self, intent: &Intent) -> Result<()> {
        let bytes = receipt::write(self.ticket.id, intent);
        if bytes.len() as u64 > self.ticket.bytes {
            return Err(Error::invalid_argument("the receipt exceeds its ticket"));
        }
        self.file.write_at(&bytes, self.ticket.position)
    }

    fn erase(&self) -> Result<()> {
        match self.file.write_at(&ERASED, self.ticket.position) {
            // On a full disk the receipt was not written either.
            Err(_) if matches!(self.read_cached(), Ok(None)) => Ok(()),
            erased => erased,
        }
    }
}

/// Writes the receipt of one call of a client. The owner's own calls have none, because they end with the owner.
#[derive(Debug)]
pub(crate) struct ReceiptWriter {
    session: Arc<Session>,
    /// `None` if the call has no ticket. Only the client's presence is checked then.
    place: Option<ReceiptPlace>,
    health: Arc<DirHealth>,
    has_failed: AtomicBool,
}

/// What a function that may make a change takes: the writer, if its call has one.
pub(crate) type Receipt<'a> = Option<&'a Arc<ReceiptWriter>>;

/// Must precede a change that cannot be repeated, under the lock that orders it with others. After an error it must not be made.
pub(crate) fn record_intent(receipt: Receipt<'_>, intent: Intent) -> Result<()> {
    receipt.map_or(Ok(()), |writer| writer.record(|| Ok(intent)))
}

impl ReceiptWriter {
    pub(crate) fn new(
        context: &Context,
        session: &Arc<Session>,
        place: Option<ReceiptPlace>,
    ) -> Arc<Self> {
        Arc::new(Self {
            session: Arc::clone(session),
            place,
            health: Arc::clone(context.manager().health()),
            has_failed: AtomicBool::new(false),
        })
    }

    /// Whether the call was refused because its receipt could not be written.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(SeqCst)
    }

    fn record(&self, intent: impl FnOnce() -> Result<Intent>) -> Result<()> {
        // A client that has given up reports that its call has failed, so the call must not take effect afterwards.
        if self.session.peer().is_gone() {
            return Err(Error::new(ErrorKind::Cancelled, "the caller has given up"));
        }
        let Some(place) = &self.place else {
            return Ok(());
        };
        place.write(&intent()?).map_err(|error| {
            self.has_failed.store(true, SeqCst);
            self.retract();
            // The original error kind could make the write wait for space, or count as a failure of its log.
            Error::new(ErrorKind::Cancelled, error.message())
        })
    }

    /// Erases the receipt of a change that was not made.
    fn retract(&self) {
        if let Some(Err(error)) = self.place.as_ref().map(ReceiptPlace::erase) {
            // The next write would get the offsets in the receipt, and be mistaken for this one. So all further writes must fail.
            drop(self.health.fail(error));
        }
    }
}
