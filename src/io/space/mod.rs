//! The space of a log directory: its size limit, and a reserve for the changes that free space.
//!
//! Each kind of write may take space that the one before must leave. [`budget`] has the sizes. A store applies them to its [`disk`] as
//! to a limit, while any other directory keeps only a small reserve there:
//!
//! | Write | Under a limit, and on the disk of a store | On the full disk of another directory |
//! |---|---|---|
//! | Appends and new logs | Leave all headroom and the relief reserve | Fail until the reserve is whole again |
//! | Writes that free at least what they add | Leave all headroom | Tombstones [borrow](Space::borrow) a quarter of the reserve |
//! | Upkeep: rolls, checkpoints, compaction | Leave the headroom for commits | Compaction borrows up to half; the others fail |
//! | [Essential](Spaces::essential): commits, markers, configuration, truncation, the roll of a deletion | May take all | Shrink the reserve |
//!
//! All writes of a manager pass through `SpaceFs`, which counts them before they happen. Each writer registers its log's *demand*: a
//! segment or a producer snapshot that needs more than the ordinary headroom. Rewrites take turns with that headroom
//! (`manager/cleaning.rs`). A directory that exceeds the limit when it is opened gets the headroom on top, until it has shrunk. A
//! store adds to the demand through a `Hold`: for its largest timer, and for the state of each group's jobs.
//!
//! Other modules have the remaining rules about space:
//!
//! | Rule | Code |
//! |---|---|
//! | How a refused write frees space | `manager/reclaim`, whose `Planner::STEPS` lists the steps |
//! | The rank and the line of a store's write | `store/owner/admission.rs` |
//! | Which records of a log may be deleted or compacted | `manager/reclaim/survey.rs`, and `inspect` in `manager/reclaim/mod.rs` |
//! | What a write requests, and a log's own limit | `log/api/space.rs`, `log/writer/limits.rs` |
//! | Which atomic writes are relief or essential | `manager/atomic.rs` |
//! | What a store's write frees, and its line | In `store/owner`: `write/effect.rs`, `write/backlog.rs`, `space.rs`, and for a topic's limit `topics/quota.rs` |
//! | Whether a refused write waits, and which goes first | `store/owner/write/full.rs`, `turns.rs` |
//! | How many jobs a group may have | `store/owner/queue/window.rs` |

mod budget;
mod disk;
mod fs;
mod hold;
mod inodes;
mod kept;
mod ledger;
mod privilege;
mod reserve;
mod spaces;
mod waiters;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use super::{Bell, DirEntry, FileSystem};
use crate::config::DirRules;
use crate::error::{Error, ErrorKind, Result, SpaceBound};

pub(crate) use budget::{Bound, Budget, Demand, Rank, Request, Usage};
use disk::StoreReserve;
pub(crate) use fs::SpaceFs;
pub(crate) use hold::{Hold, Promise};
use inodes::Inodes;
pub(crate) use inodes::PREFIX as RESERVE_INODE_PREFIX;
pub(super) use inodes::return_inode;
pub(crate) use kept::KeptCounted;
use ledger::{Bounds, Disk, Ledger};
use privilege::borrower;
pub(crate) use privilege::{Borrower, Borrowing, is_borrowing, is_essential, with_essential};
use reserve::Reserve;
pub(crate) use reserve::{FILE as RESERVE_FILE, borrowing_reserve};
pub(crate) use spaces::Spaces;
pub(crate) use waiters::Waiters;

/// The block size of a file system that does not report one.
const BLOCK_BYTES: u64 = 4096;
/// A smaller limit would leave too little beside the reserve and the headroom.
const LIMIT_BLOCKS_MIN: u64 = 256;
/// The size of the journal, unless that is more than a sixteenth of the volume or the limit.
const JOURNAL_BYTES: u64 = 8 << 20;

/// XFS wants far more free blocks for a new file than it then uses.
fn is_on_xfs(fs: &dyn FileSystem, dir: &Path) -> bool {
    fs.uses_descriptors() && super::platform::is_xfs(dir)
}

/// The file system that holds a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Its size.
    pub bytes: u64,
    /// The unit in which files take space.
    pub block_bytes: u64,
}

impl Volume {
    /// The size to which segments and headroom are fitted, if `rules` make the disk a limit and it is as large as the smallest one.
    pub(crate) fn as_limit_under(self, rules: DirRules) -> Option<u64> {
        let bytes = self.bytes.min(u64::MAX / 4);
        let is_large_enough = bytes >= LIMIT_BLOCKS_MIN * self.block_bytes;
        (rules.treats_disk_as_limit && is_large_enough).then_some(bytes)
    }
}

/// What bounds a directory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SpaceOptions {
    /// `klog.dir.max.bytes`.
    pub(crate) limit: Option<u64>,
    pub(crate) rules: DirRules,
}

/// The space of one log directory.
#[derive(Debug)]
pub(crate) struct Space {
    dir: PathBuf,
    /// The rules of the directory. They are kept here because a writer reaches its space without a lookup.
    rules: OnceLock<DirRules>,
    ledger: OnceLock<Arc<Ledger>>,
    reserve: OnceLock<Reserve>,
    inodes: OnceLock<Inodes>,
    removals: AtomicU64,
    /// The sum of each [`Promise`].
    promised: AtomicU64,
    journal_bytes: AtomicU64,
    /// The size at which logs that are not compacted roll: refusing ones, and deleting ones.
    roll_bytes: [AtomicU64; 2],
    /// How many logs share the limit when those sizes are chosen.
    active_logs: AtomicU64,
    /// Whether appends have come close to the limit. The bell is rung when they do.
    is_near_limit: AtomicBool,
    near_limit_bell: Arc<Bell>,
    is_on_xfs: AtomicBool,
}

impl Space {
    fn new(dir: &Path, near_limit_bell: &Arc<Bell>) -> Self {
        Self {
            dir: dir.to_path_buf(),
            rules: OnceLock::new(),
            ledger: OnceLock::new(),
            reserve: OnceLock::new(),
            inodes: OnceLock::new(),
            removals: AtomicU64::new(0),
            promised: AtomicU64::new(0),
            journal_bytes: AtomicU64::new(JOURNAL_BYTES),
            roll_bytes: [u64::MAX; 2].map(AtomicU64::new),
            active_logs: AtomicU64::new(0),
            is_near_limit: AtomicBool::new(false),
            near_limit_bell: Arc::clone(near_limit_bell),
            is_on_xfs: AtomicBool::new(false),
        }
    }

    /// Starts to account for the directory, which the caller has locked. `is_own` selects the entries that the limit counts.
    pub(crate) fn open(
        &self,
        fs: &Arc<dyn FileSystem>,
        SpaceOptions { limit, rules }: SpaceOptions,
        is_own: impl Fn(&DirEntry) -> bool,
    ) -> Result<()> {
        let volume = fs.volume(&self.dir);
        for bytes in volume.map(|volume| volume.bytes).into_iter().chain(limit) {
            self.journal_bytes.fetch_min(bytes / 16, SeqCst);
        }
        let reserve = volume.map(|volume| Reserve::new(fs, &self.dir, volume, limit));
        let _ = self.rules.set(rules);
        self.is_on_xfs.store(is_on_xfs(&**fs, &self.dir), SeqCst);
        let disk_bytes = volume.and_then(|volume| volume.as_limit_under(rules));
        let bounds = Bounds {
            limit: limit
                .map(|limit| check_limit(&self.dir, volume, limit))
                .transpose()?,
            disk: disk_bytes
                .zip(reserve.as_ref())
                .map(|(bytes, reserve)| Disk {
                    bytes: bytes.min(limit.unwrap_or(u64::MAX)),
                    unusable: reserve.xfs_bytes(),
                }),
            treats_disk_as_limit: rules.treats_disk_as_limit,
        };
        if bounds.limit.is_some() || bounds.disk.is_some() {
            let block = volume.map_or(BLOCK_BYTES, |volume| volume.block_bytes);
            let ledger = Ledger::new(bounds, block, reserve.as_ref().map_or(0, Reserve::bytes));
            for entry in fs.list(&self.dir)? {
                if entry.name != RESERVE_FILE && is_own(&entry) {
                    ledger.count(&**fs, &self.dir.join(entry.name))?;
                }
            }
            ledger.accept_present_use();
            if let Some(reserve) = reserve.as_ref().filter(|_| ledger.has_disk()) {
                ledger.find_reserve(reserve.lock().len());
            }
            let _ = self.ledger.set(Arc::new(ledger));
        }
        if let Some(reserve) = reserve {
            let _ = self.reserve.set(reserve);
            let _ = self.inodes.set(Inodes::new(fs, &self.dir));
        }
        Ok(())
    }

    /// Shortens a reserve of fixed size that is longer than the limit counts it. A crash inside [`Self::probe_disk`] leaves it so.
    pub(crate) fn trim_fixed_reserve(&self) {
        if let Some(reserve) = self.reserve.get()
            && self.store_reserve().is_none()
        {
            // After a failure, the first append sets its length.
            let _ = reserve.lock().shrink(reserve.bytes());
        }
    }

    /// Gives tombstones their reserve on top of the present use under the limit, less the `transient` bytes. Returns whether they have
    /// gained space. The files of a restart, or values that are older than the limit, may have filled the reserve.
    pub(crate) fn renew_reserve(&self, transient: u64) -> bool {
        (self.ledger.get()).is_some_and(|ledger| ledger.renew_reserve(transient))
    }

    /// Gives a store's handlers space on top of the lowest use from now on, or of `bytes_max` if that is less.
    pub(crate) fn begin_grace(&self, bytes_max: u64) {
        if let Some(ledger) = self.ledger.get() {
            ledger.begin_grace(bytes_max);
        }
    }

    /// That lowest use, while the handlers need more than the limit leaves them.
    pub(crate) fn grace_bytes(&self) -> Option<u64> {
        self.ledger.get()?.grace_bytes()
    }

    /// Lets all further writes reach the limit. A renewed reserve may have taken a part of the space that was kept for the close.
    pub(crate) fn begin_close(&self) {
        (self.ledger.get()).inspect(|ledger| ledger.begin_close());
    }

    /// Sets [`Usage::tombstones_free_records`].
    pub(crate) fn note_freed_record(&self) {
        (self.ledger.get()).inspect(|ledger| ledger.note_freed_record());
    }

    pub(crate) fn rules(&self) -> DirRules {
        self.rules.get().copied().unwrap_or_default()
    }

    /// Present if the disk bounds a store as a limit does.
    #[inline]
    fn store_reserve(&self) -> Option<StoreReserve<'_>> {
        let ledger = self.ledger.get().filter(|ledger| ledger.has_disk())?;
        let file = self.reserve.get()?;
        Some(StoreReserve { file, ledger })
    }

    /// Must precede the growth of a file that the ledger has counted.
    #[inline]
    fn keep_to_limit(&self) -> Result<()> {
        self.store_reserve()
            .map_or(Ok(()), StoreReserve::keep_to_limit)
    }

    /// Grows the reserve file as far as the disk allows. Fails with NO_SPACE if that keeps all appends out.
    fn refill(&self) -> Result<()> {
        match self.store_reserve() {
            // Each write has its own claim on a store's reserve.
            Some(reserve) => {
                reserve.refill();
                Ok(())
            }
            None => self.reserve.get().map_or(Ok(()), Reserve::refill),
        }
    }

    /// Whether essential writes have drawn blocks or inodes that the disk could not return yet.
    pub(crate) fn uses_reserve(&self) -> bool {
        self.reserve.get().is_some_and(Reserve::is_short)
            || self.inodes.get().is_some_and(Inodes::is_short)
    }

    /// How much the journal of atomic writes may take.
    pub(crate) fn journal_bytes(&self) -> u64 {
        self.journal_bytes.load(SeqCst)
    }

    /// Makes the reserve survive a power cut. This takes a sync only after the reserve was created or used.
    pub(crate) fn sync_reserve(&self) -> Result<()> {
        self.reserve.get().map_or(Ok(()), Reserve::sync)
    }

    /// `klog.dir.max.bytes`.
    pub(crate) fn limit(&self) -> Option<u64> {
        self.budget().map(|budget| budget.limit)
    }

    #[inline]
    pub(crate) fn budget(&self) -> Option<Budget> {
        self.ledger.get()?.budget()
    }

    /// That of the limit, or else that of a store's disk. Only its limit, block and segment size are valid.
    #[inline]
    pub(crate) fn any_budget(&self) -> Option<Budget> {
        self.ledger.get()?.any_budget()
    }

    /// The usage under `klog.dir.max.bytes`.
    pub(crate) fn usage(&self) -> Option<Usage> {
        self.ledger.get()?.usage()
    }

    /// The usage of a store's disk, which has `free` bytes beside the files and the reserve.
    pub(crate) fn whole_disk_usage(&self, free: u64) -> Option<Usage> {
        self.ledger.get()?.whole_disk_usage(free)
    }

    /// The size that the parts of the headroom follow, if the directory has a limit or is a store whose disk is full.
    pub(crate) fn scale(&self) -> Option<u64> {
        self.limit().or_else(|| {
            let reserve = self
                .store_reserve()
                .filter(|reserve| reserve.file.is_short())?;
            Some(reserve.ledger.disk_usage()?.budget.scale())
        })
    }

    /// The largest margin under the bound that is nearest.
    pub(crate) fn margin_max(&self) -> u64 {
        let disk = self
            .store_reserve()
            .filter(|reserve| reserve.file.is_short() || self.limit().is_none());
        let on_disk = disk.and_then(|reserve| reserve.ledger.disk_usage());
        on_disk
            .map(|usage| usage.budget)
            .or(self.budget())
            .map_or(0, Budget::margin_max)
    }

    /// The usage under the bound that has no space for a write, or `None` if it fits. The reserve of a store first takes what it
    /// can from the disk. The caller is [withholding](Self::withholding) `withheld` bytes for that write.
    pub(crate) fn refusing(&self, request: &Request, withheld: u64) -> Option<Usage> {
        let limited = self.usage().map(|usage| Usage {
            taken: usage.taken - withheld,
            ..usage
        });
        limited
            .filter(|usage| usage.shortfall(request) > 0)
            .or_else(|| self.store_reserve()?.grow_for(request, withheld))
    }

    /// Whether a plain write of `bytes` fits with any margin.
    #[inline]
    pub(crate) fn is_ample(&self, bytes: u64) -> bool {
        self.ledger.get().is_none_or(|ledger| {
            ledger.is_ample(bytes)
                || self
                    .refusing(&Request::of(bytes).leaving(u64::MAX), 0)
                    .is_none()
        })
    }

    /// Whether commits have taken more than their own headroom, which rewrites then lack.
    #[inline]
    pub(crate) fn lacks_upkeep_headroom(&self) -> bool {
        let relief = Request {
            rank: Rank::Relief { loan: 0 },
            ..Request::default()
        };
        self.ledger
            .get()
            .is_some_and(|ledger| !ledger.has_whole_reserve())
            && self.refusing(&relief, 0).is_some_and(|usage| {
                // Rewrites have the excess of an older directory, whether or not its tombstones do.
                let usage = Usage {
                    tombstones_free_records: true,
                    ..usage
                };
                usage.shortfall(&relief) > usage.budget.obsolete_commit_bytes()
            })
    }

    /// The usage without running writes and extra headroom, if each file or directory had at most `bytes_max`. `None` omits it.
    pub(crate) fn usage_within(&self, bytes_max: impl Fn(&Path) -> Option<u64>) -> Option<Usage> {
        self.ledger.get()?.usage_within(bytes_max)
    }

    /// What the files count for against the limit.
    pub(crate) fn used(&self) -> Option<u64> {
        self.budget()
            .and(self.ledger.get())
            .map(|ledger| ledger.used())
    }

    /// The segment size that suits the limit, for deleting topics, or for refusing ones.
    pub(crate) fn roll_bytes(&self, deletes: bool) -> u64 {
        self.roll_bytes[usize::from(deletes)].load(SeqCst)
    }

    /// Fits the segment sizes to one more log that is being appended to, and is not compacted.
    pub(crate) fn add_active_log(&self) {
        self.fit_segments(self.active_logs.fetch_add(1, SeqCst) + 1);
    }

    /// Corrects the number of such logs.
    pub(crate) fn set_active_logs(&self, count: u64) {
        self.active_logs.store(count, SeqCst);
        self.fit_segments(count);
    }

    fn fit_segments(&self, active_logs: u64) {
        if let Some(budget) = self.budget() {
            for deletes in [false, true] {
                let bytes = budget.segment_bytes_among(active_logs, deletes);
                self.roll_bytes[usize::from(deletes)].store(bytes, SeqCst);
            }
        }
    }

    /// How close to the limit appends may come before space is freed ahead of them. `None` in a store, which admits its writes itself.
    #[inline]
    fn lead_bytes(&self) -> Option<u64> {
        let ledger = self
            .ledger
            .get()
            .filter(|ledger| ledger.budget().is_some())?;
        (!self.rules().treats_disk_as_limit).then_some(ledger.lead_bytes)
    }

    /// If appends have come that close since the last call, returns a request for twice that space.
    pub(crate) fn take_request_to_free(&self) -> Option<Request> {
        let lead = self.lead_bytes()?;
        let is_near = self.is_near_limit.swap(false, SeqCst);
        is_near.then(|| Request::default().leaving(2 * lead))
    }

    /// Whether the file system allocates blocks beyond the end of a growing file, and keeps them until the file is truncated.
    pub(crate) fn allocates_ahead(&self) -> bool {
        self.is_on_xfs.load(SeqCst)
    }

    /// Begins a deletion of keys or a step of compaction. On a full disk it may use a part of a reserve of fixed size, and leaves the rest
    /// to the commits. A store's reserve has its own rules.
    pub(crate) fn borrow(self: &Arc<Self>, borrower: Borrower) -> Borrowing {
        Borrowing::begin(self, borrower)
    }

    /// Runs a rewrite that takes `bytes`. It may exceed the limit if its segments were not written under that limit.
    pub(crate) fn rewriting<T>(self: &Arc<Self>, bytes: u64, rewrite: impl FnOnce() -> T) -> T {
        let Some(ledger) = self.ledger.get() else {
            let _borrowing = self.borrow(Borrower::Compaction);
            return rewrite();
        };
        let overdraft = ledger.begin_rewrite(bytes);
        let borrowing = self.borrow(Borrower::Compaction);
        let outcome = rewrite();
        drop(borrowing);
        ledger.end_rewrite(bytes, overdraft);
        outcome
    }

    /// Runs `work` while other writers cannot take the next `bytes` that become free.
    pub(crate) fn withholding<T>(&self, bytes: u64, work: impl FnOnce() -> T) -> T {
        if let Some(ledger) = self.ledger.get() {
            ledger.take_if(bytes, |_| true);
        }
        let outcome = work();
        self.release(bytes);
        outcome
    }

    /// Sets space aside for a write, and returns the bytes to [release](Self::release). Fails with NO_SPACE if the disk has no space
    /// for the reserve, and with LOG_FULL at the limit.
    #[inline]
    pub(crate) fn claim(&self, request: &Request) -> Result<u64> {
        if let Some(reserve) = self.reserve.get()
            && !reserve.is_whole()
        {
            self.refill_before_append(reserve)?;
            // This runs only until the reserve is whole, which a commit may achieve first.
            self.inodes
                .get()
                .filter(|_| !is_essential() || reserve.is_whole())
                .inspect(|inodes| inodes.refill());
        }
        let Some(ledger) = self.ledger.get() else {
            return Ok(0);
        };
        match ledger.claim_quickly(request, ledger.lead_bytes) {
            Some(claimed) => Ok(claimed),
            None => self.claim_near_limit(ledger, request),
        }
    }

    /// Claims space for a write that is not ordinary or comes close to the limit. In the latter case it asks for space to be freed.
    #[cold]
    fn claim_near_limit(&self, ledger: &Ledger, request: &Request) -> Result<u64> {
        let claimed = match ledger.claim_quickly(request, 0) {
            Some(claimed) => claimed,
            None => self.claim_exactly(ledger, request)?,
        };
        if self.lead_bytes().is_some_and(|lead| ledger.lacks(lead))
            && !self.is_near_limit.swap(true, SeqCst)
        {
            self.near_limit_bell.ring();
        }
        Ok(claimed)
    }

    /// Whether [`Self::claim`] would first refill the reserve, which syncs.
    pub(crate) fn needs_refill(&self) -> bool {
        self.reserve
            .get()
            .is_some_and(|reserve| !reserve.is_whole())
    }

    #[cold]
    fn refill_before_append(&self, reserve: &Reserve) -> Result<()> {
        let may_draw = is_essential() || is_borrowing();
        if may_draw && reserve.is_short() {
            return Ok(());
        }
        self.refill()
            .or_else(|e| if may_draw { Ok(()) } else { Err(e) })
    }

    #[cold]
    fn claim_exactly(&self, ledger: &Ledger, request: &Request) -> Result<u64> {
        let Some(claimed) = ledger.claim(request) else {
            return self.refuse(ledger, request);
        };
        // The claim comes first, so that concurrent writes see each other.
        match self.store_reserve().filter(|_| !is_essential()) {
            Some(reserve) if reserve.grow_for(request, claimed).is_some() => {
                ledger.release(claimed);
                Err(reserve
                    .file
                    .disk_full("emptying the store")
                    .in_file(&self.dir)
                    .at_bound(SpaceBound::Directory))
            }
            _ => Ok(claimed),
        }
    }

    #[inline]
    pub(crate) fn release(&self, bytes: u64) {
        if let Some(ledger) = self.ledger.get() {
            ledger.release(bytes);
        }
    }

    #[cold]
    fn refuse(&self, ledger: &Ledger, request: &Request) -> Result<u64> {
        if is_essential() {
            return Ok(0);
        }
        let alone = Request {
            rank: Rank::Plain,
            margin: 0,
            ..request.with_journal(0)
        };
        let lacking = ledger
            .least_usage()
            .map_or(0, |usage| usage.shortfall(&alone));
        if lacking == 0 {
            return Err(self.full());
        }
        Err(self.too_large(request, lacking))
    }

    /// The error for a write that would lack this many bytes even if all records were deleted.
    pub(crate) fn too_large(&self, request: &Request, lacking: u64) -> Error {
        let dir = self.dir.display();
        let limit = self.limit().unwrap_or_default();
        let bytes = request.with_journal(0).bytes;
        let text = format!(
            "an append of {bytes} bytes can never fit in {dir}: with its headroom it exceeds klog.dir.max.bytes={limit} by \
             {lacking} bytes; append less at once, or raise the limit"
        );
        Error::new(ErrorKind::RecordListTooLarge, text).in_file(&self.dir)
    }

    /// The error at the limit. The planner adds what holds the space.
    pub(crate) fn full(&self) -> Error {
        let (dir, limit) = (self.dir.display(), self.limit().unwrap_or_default());
        let text = format!("the log directory {dir} has reached klog.dir.max.bytes={limit}");
        Error::new(ErrorKind::LogFull, text)
            .in_file(&self.dir)
            .at_bound(SpaceBound::Directory)
    }

    /// Fails as [`Self::claim`] does, but sets nothing aside.
    pub(crate) fn check(&self, request: &Request) -> Result<()> {
        self.claim(request).map(|bytes| self.release(bytes))
    }

    /// Writes `bytes` of zeros, which only add speed, if they leave all reserves alone. They rank as an append, even inside an
    /// essential write.
    pub(crate) fn if_spare<T>(&self, bytes: u64, write: impl FnOnce() -> T) -> Option<T> {
        // The check would refill the reserve with what the essential write has drawn.
        if is_borrowing() || is_essential() && self.uses_reserve() {
            return None;
        }
        with_essential(false, || {
            self.check(&Request::of(bytes)).is_ok().then(write)
        })
    }

    /// Fails with LOG_FULL if the limit leaves no space for another log, and with NO_SPACE if the reserve is in use.
    pub(crate) fn check_new_log(&self) -> Result<()> {
        if self.ledger.get().is_none() && !self.reserve.get().is_some_and(Reserve::is_short) {
            return Ok(());
        }
        self.check(&self.new_log())
    }

    /// What a new log needs.
    pub(crate) fn new_log(&self) -> Request {
        Request::of(self.any_budget().map_or(0, Budget::new_log_bytes))
    }

    /// Fails with NO_SPACE unless the disk has `bytes` free beside the reserve.
    pub(crate) fn probe_disk(&self, bytes: u64) -> Result<()> {
        self.refill()?;
        let Some(reserve) = self.reserve.get() else {
            return Ok(());
        };
        // A store's reserve file may have that space itself.
        let usage = self.ledger.get().and_then(|ledger| ledger.disk_usage());
        match usage.map_or(bytes, |usage| {
            usage.shortfall(&Request::of(bytes)).min(bytes)
        }) {
            0 if usage.is_some() => Ok(()),
            lacking => reserve.probe(lacking),
        }
    }

    /// How many obsolete bytes an offsets log in this directory may hold without using up the headroom for commits.
    pub(crate) fn obsolete_bytes_max(&self) -> u64 {
        let short = self.reserve.get().filter(|reserve| reserve.is_short());
        let on_disk = short.map_or(u64::MAX, |reserve| reserve.bytes() / 8);
        on_disk.min(
            self.ledger
                .get()
                .map_or(u64::MAX, |ledger| ledger.obsolete_commit_bytes()),
        )
    }

    /// Counts a file that another process has created, possibly with space from the reserve.
    pub(crate) fn count_foreign(&self, path: &Path, len: u64) {
        if let Some(ledger) = self
            .ledger
            .get()
            .filter(|ledger| ledger.find(path).is_none())
        {
            ledger.add_found(path, len);
        }
        match self.store_reserve() {
            Some(reserve) => reserve.check_again(),
            None => _ = self.reserve.get().inspect(|reserve| reserve.check_again()),
        }
    }

    /// How many files were removed so far.
    pub(crate) fn removals(&self) -> u64 {
        self.removals.load(SeqCst)
    }

    /// Stops counting the files in directories named `dir_name` that another process has removed. Returns whether there
    /// were any.
    pub(crate) fn forget_missing(&self, fs: &dyn FileSystem, dir_name: &str) -> bool {
        let ledger = self.ledger.get();
        ledger.is_some_and(|ledger| ledger.forget_missing(fs, dir_name))
    }

    /// Runs a write of `bytes`. If the disk is full, and the write is essential or a store's, shrinks the reserve until it fits.
    #[inline]
    fn writing<T>(&self, bytes: u64, write: impl Fn() -> Result<T>) -> Result<T> {
        loop {
            match write() {
                Err(error) if self.draws(&error, bytes) => {}
                outcome => return outcome,
            }
        }
    }

    /// As [`Self::writing`], for a call that may create the `file`, or else a directory.
    fn creating<T>(&self, file: Option<&Path>, create: impl Fn() -> Result<T>) -> Result<T> {
        let inodes_for = |error: &Error| {
            let may_draw = is_essential() && reserve::is_disk_full(error);
            self.inodes.get().filter(|_| may_draw)
        };
        // The error does not tell whether blocks or inodes are lacking.
        let created = self.writing(0, || match create() {
            Err(e) if inodes_for(&e).is_some_and(Inodes::draw_first) => create(),
            outcome => outcome,
        });
        match created {
            Err(e) if inodes_for(&e).is_some_and(|inodes| inodes.draw_last(file)) => create(),
            outcome => outcome,
        }
    }

    #[cold]
    fn draws(&self, error: &Error, bytes: u64) -> bool {
        reserve::is_disk_full(error)
            && match self.store_reserve() {
                Some(reserve) => reserve.draw(bytes),
                None => self.reserve.get().is_some_and(|reserve| {
                    let floor = match borrower() {
                        _ if is_essential() => 0,
                        Some(Borrower::Tombstones) => reserve.bytes() / 4 * 3,
                        // Another process creates its group file only while over half is left.
                        Some(Borrower::Compaction) => reserve.bytes() / 2 + BLOCK_BYTES,
                        None => return false,
                    };
                    reserve.lock().draw(bytes, floor)
                }),
            }
    }
}

/// Fails with INVALID_CONFIG unless `dir` can have this limit.
pub(crate) fn check_limit(dir: &Path, volume: Option<Volume>, limit: u64) -> Result<Budget> {
    let block = volume.map_or(BLOCK_BYTES, |volume| volume.block_bytes);
    let (least, name) = (LIMIT_BLOCKS_MIN * block, dir.display());
    let text = match i64::try_from(limit) {
        Ok(_) if limit >= least => {
            return Ok(Budget {
                bound: Bound::Limit,
                limit,
                block,
            });
        }
        Ok(_) => {
            format!("klog.dir.max.bytes={limit} is too small for {name}; use at least {least}")
        }
        Err(_) => format!(
            "klog.dir.max.bytes={limit} is too large; use at most {}",
            i64::MAX
        ),
    };
    Err(Error::new(ErrorKind::InvalidConfig, text).in_file(dir))
}
