//! The last step before a change by another process: it checks that the caller still waits, and writes the call's receipt.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::catalog::Topic;
use super::{Parts, Session, views};
use crate::error::{Error, ErrorKind, Result};
use crate::io::{File, file_size_limit};
use crate::log::{DirHealth, Log, Witness};
use crate::store::protocol::receipt::{self, Appended, ERASED, Intent, Sent};
use crate::store::protocol::{REQUEST_BYTES_MAX, Ticket};
use crate::types::{Offset, to_usize};

/// A client uses far less of its session file.
const FILE_BYTES_MAX: u64 = 1 << 32;

/// The part of a session file that a ticket names.
#[derive(Debug)]
pub(super) struct ReceiptPlace {
    file: Arc<dyn File>,
    ticket: Ticket,
}

impl ReceiptPlace {
    pub(super) fn open(parts: &Parts, session: &Session, ticket: Ticket) -> Result<Self> {
        let end = ticket.position.saturating_add(ticket.bytes);
        if ticket.bytes > REQUEST_BYTES_MAX as u64 || end > FILE_BYTES_MAX.min(file_size_limit()) {
            return Err(Error::invalid_argument("its ticket is out of range"));
        }
        let file = parts.sessions.file_of(session, ticket.inode)?;
        Ok(Self { file, ticket })
    }

    /// What an earlier attempt of the call was about to do. `None` proves that it has done nothing.
    pub(super) fn read(&self) -> Result<Option<Intent>> {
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

/// Admits the change of one call.
#[derive(Debug)]
pub(super) struct Recorder {
    session: Arc<Session>,
    place: Option<ReceiptPlace>,
    health: Arc<DirHealth>,
    has_failed: AtomicBool,
}

impl Recorder {
    pub(super) fn new(
        parts: &Parts,
        session: &Arc<Session>,
        place: Option<ReceiptPlace>,
    ) -> Arc<Self> {
        Arc::new(Self {
            session: Arc::clone(session),
            place,
            health: Arc::clone(parts.manager.health()),
            has_failed: AtomicBool::new(false),
        })
    }

    /// Whether the call was refused because its receipt could not be written.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(SeqCst)
    }

    /// Must precede the change, under the lock that orders it with others. After an error the change must not be made.
    pub(super) fn admit(&self, intent: impl FnOnce() -> Result<Intent>) -> Result<()> {
        if self.session.peer.is_gone() {
            return Err(Error::new(ErrorKind::Cancelled, "the caller has given up"));
        }
        let Some(place) = &self.place else {
            return Ok(());
        };
        place.write(&intent()?).map_err(|error| {
            self.has_failed.store(true, SeqCst);
            self.retract();
            // Another kind could make the write wait for space, or count as a failure of its log.
            Error::new(ErrorKind::Cancelled, error.message())
        })
    }

    fn retract(&self) {
        if let Some(Err(error)) = self.place.as_ref().map(ReceiptPlace::erase) {
            // The receipt would claim the records of the next write, so this owner must not make one.
            drop(self.health.fail(error));
        }
    }

    /// The witness of a write whose first batches are those of `sends`, in their order.
    pub(super) fn witness(self: &Arc<Self>, sends: Vec<PlannedSend>) -> Arc<dyn Witness> {
        Arc::new(WriteWitness {
            recorder: Arc::clone(self),
            sends,
        })
    }
}

/// A send before it has its offsets.
pub(super) struct PlannedSend {
    pub(super) topic: Arc<Topic>,
    /// The partition of the records without a key.
    pub(super) unkeyed: i32,
    /// The log of each batch.
    pub(super) batches: Vec<Arc<Log>>,
}

impl PlannedSend {
    /// Takes the offsets of its batches from `offsets`.
    fn describe<'r>(&self, offsets: impl Iterator<Item = &'r Range<Offset>>) -> Result<Sent> {
        let mut appended = Vec::<Appended>::new();
        for (log, range) in self.batches.iter().zip(offsets) {
            let partition = log.partition().partition;
            match appended.binary_search_by_key(&partition, |known| known.partition) {
                Ok(at) => appended[at].end = range.end,
                Err(at) => {
                    let first_batch = Appended {
                        partition,
                        first: range.start,
                        end: range.end,
                        writer: views::last_writer(log)?,
                    };
                    appended.insert(at, first_batch);
                }
            }
        }
        Ok(Sent {
            instance: self.topic.instance,
            partitions: self.topic.logs.len().try_into().unwrap_or(u32::MAX),
            unkeyed: self.unkeyed,
            appended,
        })
    }
}

struct WriteWitness {
    recorder: Arc<Recorder>,
    sends: Vec<PlannedSend>,
}

impl Witness for WriteWitness {
    fn announce(&self, batches: &[Range<Offset>]) -> Result<()> {
        self.recorder.admit(|| {
            let mut offsets = batches.iter();
            let sends = self.sends.iter().map(|send| send.describe(&mut offsets));
            sends.collect::<Result<_>>().map(Intent::Write)
        })
    }

    fn retract(&self) {
        self.recorder.retract();
    }
}

impl std::fmt::Debug for WriteWitness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.recorder.fmt(f)
    }
}
