//! The receipt of a write, which names the offsets that its records get.
//!
//! A *receipt* is stored just before a change. If the process that owns the store dies before its reply, the next owner uses the
//! receipt to find out whether the repeated call has already taken effect.
//!
//! The offsets are known only under the append locks. So the write carries a *witness*, which the log calls with the offsets just
//! before it writes the first byte, and again if the write then fails.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::ReceiptWriter;
use crate::error::Result;
use crate::log::{Log, Witness};
use crate::store::owner::topics::Topic;
use crate::store::owner::views;
use crate::store::protocol::receipt::{Appended, Intent, Sent};
use crate::types::Offset;

/// What a write sends to one topic, before it has its offsets.
pub(crate) struct PlannedSend {
    pub(crate) topic: Arc<Topic>,
    /// The partition of the records without a key.
    pub(crate) unkeyed: i32,
    /// The log of each batch.
    pub(crate) batches: Vec<Arc<Log>>,
}

/// The witness of a write whose first batches are those of `sends`, in their order. `absorbed` has the indexes of the records that it
/// drops.
pub(crate) fn witness(
    writer: &Arc<ReceiptWriter>,
    sends: Vec<PlannedSend>,
    absorbed: Vec<usize>,
) -> Arc<dyn Witness> {
    Arc::new(WriteWitness {
        writer: Arc::clone(writer),
        sends,
        absorbed,
    })
}

struct WriteWitness {
    writer: Arc<ReceiptWriter>,
    sends: Vec<PlannedSend>,
    absorbed: Vec<usize>,
}

impl Witness for WriteWitness {
    fn announce(&self, batches: &[Range<Offset>]) -> Result<()> {
        self.writer.record(|| {
            let mut offsets = batches.iter();
            let sends = self.sends.iter().map(|send| send.describe(&mut offsets));
            let (sends, absorbed) = (sends.collect::<Result<_>>()?, self.absorbed.clone());
            Ok(if absorbed.is_empty() {
                Intent::Write(sends)
            } else {
                Intent::WriteExcept { sends, absorbed }
            })
        })
    }

    fn retract(&self) {
        self.writer.retract();
    }
}

impl fmt::Debug for WriteWitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.writer.fmt(f)
    }
}

impl PlannedSend {
    /// Takes the offsets of its batches from `offsets`.
    fn describe<'r>(&self, offsets: impl Iterator<Item = &'r Range<Offset>>) -> Result<Sent> {
        let mut appended = Vec::<Appended>::new();
        for (log, range) in self.batches.iter().zip(offsets) {
            let partition = log.partition().partition;
            // The batches of one partition are consecutive, so one range covers them.
            match appended.binary_search_by_key(&partition, |known| known.partition) {
                Ok(at) => appended[at].end = range.end,
                Err(at) => {
                    let first_batch = Appended {
                        partition,
                        first: range.start,
                        end: range.end,
                        // Each owner appends under a new *writer* id, so this tells whether a later owner has reused the offsets.
                        writer: views::last_writer(log)?,
                    };
                    appended.insert(at, first_batch);
                }
            }
        }
        Ok(Sent {
            instance: self.topic.instance(),
            partitions: self.topic.logs().len().try_into().unwrap_or(u32::MAX),
            unkeyed: self.unkeyed,
            appended,
        })
    }
}
