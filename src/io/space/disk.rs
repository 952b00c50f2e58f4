//! The disk as a bound of a store. The reserve file holds what a limit would hold back, so no other program can take that.
//!
//! A write is admitted only against space that the file already has. If the disk then refuses the write, the file shrinks to let it
//! through. So the store is at its bound exactly when the disk refuses to grow the file.

use super::ledger::Ledger;
use super::reserve::{Growth, Reserve};
use super::{Rank, Request, Usage, is_essential};
use crate::error::Result;

/// The file grows by a sixteenth more than is needed, and at least by this much, so that few writes wait for it.
const STEP_BYTES_MIN: u64 = 64 << 10;

/// The reserve file of a store, and the ledger that knows its length.
#[derive(Clone, Copy)]
pub(super) struct StoreReserve<'a> {
    pub(super) file: &'a Reserve,
    pub(super) ledger: &'a Ledger,
}

fn with_step(bytes: u64) -> u64 {
    bytes + STEP_BYTES_MIN.max(bytes / 16)
}

/// What the file has when nothing is lacking: enough for a write with any margin.
fn ordinary() -> Request {
    Request::default().leaving(u64::MAX)
}

impl StoreReserve<'_> {
    /// Grows the file until `request` fits, and `withheld` bytes that the ledger counts as taken too. Returns the usage of the disk if
    /// that is too full, and `None` if the disk does not keep the write from being admitted.
    pub(super) fn grow_for(self, request: &Request, withheld: u64) -> Option<Usage> {
        let short = || {
            let mut usage = self.ledger.disk_usage()?;
            usage.taken -= withheld;
            (usage.shortfall(request) > 0).then_some(usage)
        };
        short()?;
        let mut file = self.file.lock();
        // Another process may have borrowed from it, or an earlier release may have shortened it.
        self.ledger.set_reserve(file.allocated());
        let least = file.len() + short()?.shortfall(request);
        let most = self.ledger.announce_reserve(with_step(least));
        let growth = file.grow(least.min(most), most);
        self.ledger.set_reserve(file.len());
        match growth {
            Growth::DiskFull => short(),
            // After a failure the write finds out by itself whether the disk has space, and the next one tries again.
            Growth::Done | Growth::Failed => None,
            Growth::Impossible => {
                self.ledger.ignore_disk();
                None
            }
        }
    }

    /// Takes back the space that was drawn, as far as the disk has any.
    pub(super) fn refill(self) {
        if self.grow_for(&ordinary(), 0).is_none() {
            self.file.note_whole();
        }
    }

    /// Notices that another process has borrowed from the file, or has added a file that counts against the limit.
    pub(super) fn check_again(self) {
        let _ = self.shrink_to(u64::MAX);
    }

    /// Frees the space for a write of `bytes` that the disk has refused. As under a limit, only essential writes and rewrites may
    /// take the headroom for commits. Returns false if nothing can be freed.
    pub(super) fn draw(self, bytes: u64) -> bool {
        let mut file = self.file.lock();
        let is_drawn = file.draw(bytes, self.ledger.reserve_floor(is_essential()));
        self.ledger.set_reserve(file.len());
        is_drawn
    }

    /// Under a limit, the file and the headroom are the same bytes. So the file must shrink before other files grow into those.
    #[inline]
    pub(super) fn keep_to_limit(self) -> Result<()> {
        if self.ledger.has_excess_reserve() {
            self.shrink_to(u64::MAX)?;
        }
        Ok(())
    }

    /// Returns what the store has not needed since the last call. A store that fills and empties all the time thus keeps its reserve.
    pub(super) fn trim(self) -> Result<()> {
        let Some(peak) = self.ledger.take_peak() else {
            return Ok(());
        };
        let kept = peak.budget.kept(peak.demand, Rank::Plain);
        let needed = with_step(kept + peak.budget.margin_max());
        match self.ledger.disk_usage() {
            // Running writes were admitted against the file.
            Some(now) if now.capacity > now.taken + with_step(needed) => {
                self.shrink_by(now.capacity - now.taken - needed)
            }
            _ => Ok(()),
        }
    }

    fn shrink_by(self, bytes: u64) -> Result<()> {
        let len = self.file.lock().len();
        self.shrink_to(len.saturating_sub(bytes))
    }

    fn shrink_to(self, len: u64) -> Result<()> {
        let mut file = self.file.lock();
        file.allocated();
        let shrunk = file.shrink(len.min(self.ledger.reserve_max()));
        self.ledger.set_reserve(file.len());
        shrunk
    }
}
