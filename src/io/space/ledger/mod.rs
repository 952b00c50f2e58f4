//! Counts the files of a log directory against `klog.dir.max.bytes`, and those of a store against what it has of its disk.
//!
//! Each file and directory counts in whole blocks, and as at least one, so the total is never below what `du` shows.

#[cfg(feature = "sim")]
mod recount;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use super::budget::{Bound, Budget, Demand, Rank, Request, Usage};
use super::is_essential;
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::{EntryKind, FileSystem};

/// The producer snapshot and the temporary file that closing a log may add.
const BLOCKS_PER_DIR: u64 = 2;

/// Whether `path` is inside the directory `dir`.
pub(super) fn is_below(path: &OsStr, dir: &OsStr) -> bool {
    let rest = path.as_bytes().strip_prefix(dir.as_bytes());
    rest.is_some_and(|rest| rest.starts_with(b"/") || dir.as_bytes().ends_with(b"/"))
}

fn is_segment_name(name: &OsStr) -> bool {
    name.as_bytes().split(|byte| *byte == b'.').nth(1) == Some(b"log")
}

/// The bytes that one file or directory counts for.
#[derive(Debug)]
pub(super) struct Entry {
    /// [`REMOVED`] once it no longer counts.
    bytes: AtomicU64,
    /// How many callers of [`Ledger::keep`] let it count without a name.
    keepers: AtomicU64,
    /// Whether it has lost its name, and counts only for them.
    is_only_kept: AtomicBool,
    is_dir: bool,
    /// Whether it has records: a `.log` file, or one that replaces it or is being deleted.
    is_segment: bool,
}

/// No write exceeds this, so a removed file is never charged again.
const REMOVED: u64 = u64::MAX;

impl Entry {
    #[inline]
    pub(super) fn covers(&self, len: u64) -> bool {
        len <= self.bytes.load(SeqCst)
    }
}

type Entries = BTreeMap<OsString, Arc<Entry>>;

/// The disk of a store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Disk {
    /// The size of the volume, or the store's limit if that is lower.
    pub(super) bytes: u64,
    /// The part of the reserve file that is not headroom.
    pub(super) unusable: u64,
}

const LEADS_PER_LIMIT: u64 = 64;

/// It has a limit, a disk, or both.
#[derive(Debug)]
pub(super) struct Ledger {
    limit: Option<Budget>,
    disk: Option<Disk>,
    block: u64,
    /// How close to the limit appends may come before space is freed ahead of them.
    pub(super) lead_bytes: u64,
    /// Whether it is a store that has had no space for a plain write since it was opened. An earlier release or a higher limit may have
    /// filled its relief reserve with data that no compaction frees, so it counts as crowded.
    is_full_since_opening: AtomicBool,
    /// How far plain writes may fill it under all bounds, without a margin and with the largest. They check that without the lock.
    plain_ceiling: AtomicU64,
    ample_ceiling: AtomicU64,
    /// Whether the reserve file must shrink for the limit to hold.
    has_excess_reserve: AtomicBool,
    /// What the directory counts for when it is empty: a block, and the smallest reserve file.
    fixed: u64,
    /// The entries, and the running appends.
    taken: AtomicU64,
    /// Changed together with the entries.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct State {
    entries: Entries,
    /// How many further entries count although their files are removed.
    only_kept: u64,
    /// The sum of all entries, and the fixed part.
    used: u64,
    /// The part of that in segments, and its largest value since [`Ledger::take_peak`].
    record_bytes: u64,
    peak_record_bytes: u64,
    /// What each hold needs beyond the ordinary headroom, and their total.
    demands: BTreeMap<u64, Demand>,
    demand: Demand,
    /// The sum of [`BLOCKS_PER_DIR`]. Writes must leave it free, but no file has it yet.
    allowances: u64,
    /// See [`Usage::excess`], [`Usage::tombstones_free_records`] and [`Usage::tombstone_excess`].
    excess: u64,
    tombstones_free_records: bool,
    tombstone_excess: u64,
    /// A store's lowest size since its limit was lowered, until its handlers fit below the ceiling of plain writes again.
    grace_bytes: Option<u64>,
    /// Whether the directory has lacked the headroom for a rewrite since it was opened.
    is_crowded: bool,
    /// Whether the manager is closing. No commit follows, so the files of the close may use the headroom for commits.
    is_closing: bool,
    /// The running rewrites, which may reach the limit, and what they may take beyond it.
    rewrites: u32,
    overdraft: u64,
    /// The bytes that a store's reserve file is known to have on the disk, and the length that it may have at most.
    reserve: u64,
    announced_reserve: u64,
    /// Whether the directory cannot have such a file.
    ignores_disk: bool,
}

impl State {
    fn add(&mut self, entry: &Entry, bytes: u64) {
        self.used += bytes;
        self.record_bytes += u64::from(entry.is_segment) * bytes;
        self.peak_record_bytes = self.peak_record_bytes.max(self.record_bytes);
    }
}

/// What a ledger counts against.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) limit: Option<Budget>,
    pub(super) disk: Option<Disk>,
    pub(super) treats_disk_as_limit: bool,
}

impl Ledger {
    pub(super) fn new(bounds: Bounds, block: u64, reserve_bytes: u64) -> Self {
        let fixed = reserve_bytes + block;
        let ledger = Self {
            limit: bounds.limit,
            disk: bounds.disk,
            block,
            lead_bytes: bounds
                .limit
                .map_or(0, |budget| budget.limit / LEADS_PER_LIMIT),
            is_full_since_opening: AtomicBool::new(bounds.treats_disk_as_limit),
            plain_ceiling: AtomicU64::new(0),
            ample_ceiling: AtomicU64::new(0),
            has_excess_reserve: AtomicBool::new(false),
            fixed,
            taken: AtomicU64::new(fixed),
            state: Mutex::new(State {
                used: fixed,
                ..State::default()
            }),
        };
        ledger.publish(&ledger.state.lock());
        ledger
    }

    /// That of `klog.dir.max.bytes`.
    #[inline]
    pub(super) fn budget(&self) -> Option<Budget> {
        self.limit
    }

    /// That of the limit, or else of the disk. Only its limit, block and segment size are valid.
    #[inline]
    pub(super) fn any_budget(&self) -> Option<Budget> {
        self.limit.or_else(|| self.disk_budget(0))
    }

    pub(super) fn has_disk(&self) -> bool {
        self.disk.is_some()
    }

    fn disk_budget(&self, record_bytes: u64) -> Option<Budget> {
        self.disk.map(|disk| Budget {
            bound: Bound::Disk { record_bytes },
            limit: disk.bytes,
            block: self.block,
        })
    }

    /// The usage under `klog.dir.max.bytes`.
    pub(super) fn usage(&self) -> Option<Usage> {
        self.limit_usage_of(&self.state.lock())
    }

    /// The usage of the disk. There is none while the reserve file is as large as the limit allows: then only the limit counts.
    pub(super) fn disk_usage(&self) -> Option<Usage> {
        self.disk_usage_of(&self.state.lock())
    }

    fn limit_usage_of(&self, state: &State) -> Option<Usage> {
        let handler_excess = self.handler_excess(state);
        self.limit.map(|budget| Usage {
            demand: state.demand,
            excess: state.excess.max(handler_excess),
            handler_excess,
            tombstones_free_records: state.tombstones_free_records,
            tombstone_excess: state.tombstone_excess,
            is_crowded: self.is_crowded(state),
            ..Usage::of(budget, budget.limit, self.taken.load(SeqCst))
        })
    }

    fn disk_usage_of(&self, state: &State) -> Option<Usage> {
        let applies = !state.ignores_disk && state.reserve < self.reserve_max_of(state);
        let disk = self.disk.filter(|_| applies)?;
        let capacity = (state.used + state.reserve).saturating_sub(disk.unusable);
        let budget = self.disk_budget(state.record_bytes)?;
        Some(Usage {
            demand: state.demand,
            ..Usage::of(budget, capacity, self.taken.load(SeqCst))
        })
    }

    /// The usage of the disk if the store could have its `free` bytes too.
    pub(super) fn whole_disk_usage(&self, free: u64) -> Option<Usage> {
        let state = self.state.lock();
        let capacity = state.used + state.announced_reserve + free;
        let (budget, taken) = (
            self.disk_budget(state.record_bytes)?,
            self.taken.load(SeqCst),
        );
        Some(Usage {
            demand: state.demand,
            ..Usage::of(budget, capacity.saturating_sub(self.disk?.unusable), taken)
        })
    }

    /// Must follow each change of the state.
    fn publish(&self, state: &State) {
        let usages = [self.limit_usage_of(state), self.disk_usage_of(state)];
        let ceiling = |margin| {
            let each = usages.iter().flatten();
            let lowest = each.map(|usage| usage.ceiling(Rank::Plain, margin)).min();
            lowest.unwrap_or(u64::MAX)
        };
        self.plain_ceiling.store(ceiling(0), SeqCst);
        self.ample_ceiling.store(ceiling(u64::MAX), SeqCst);
        self.has_excess_reserve
            .store(state.announced_reserve > self.reserve_max_of(state), SeqCst);
    }

    /// The length up to which the reserve file keeps the directory within its limit.
    pub(super) fn reserve_max(&self) -> u64 {
        self.reserve_max_of(&self.state.lock())
    }

    fn reserve_max_of(&self, state: &State) -> u64 {
        self.limit.map_or(u64::MAX, |budget| {
            let free = (budget.limit - budget.extent_bytes()).saturating_sub(state.used);
            self.fixed - self.block + free - free % self.block
        })
    }

    /// Must precede the growth of the reserve file to `len`. Returns how far it may grow.
    pub(super) fn announce_reserve(&self, len: u64) -> u64 {
        let mut state = self.state.lock();
        state.announced_reserve = len
            .next_multiple_of(self.block)
            .min(self.reserve_max_of(&state));
        state.announced_reserve
    }

    /// Must follow each change of the reserve file.
    pub(super) fn set_reserve(&self, len: u64) {
        let mut state = self.state.lock();
        state.reserve = len;
        state.announced_reserve = len;
        self.publish(&state);
    }

    /// Counts a reserve file that may be sparse against the limit, without relying on its space.
    pub(super) fn find_reserve(&self, len: u64) {
        let mut state = self.state.lock();
        state.announced_reserve = len;
        self.publish(&state);
    }

    pub(super) fn ignore_disk(&self) {
        let mut state = self.state.lock();
        state.ignores_disk = true;
        self.publish(&state);
    }

    #[inline]
    pub(super) fn has_excess_reserve(&self) -> bool {
        self.has_excess_reserve.load(SeqCst)
    }

    /// How much of the reserve file a write must leave.
    pub(super) fn reserve_floor(&self, is_essential: bool) -> u64 {
        let state = self.state.lock();
        self.disk_budget(state.record_bytes)
            .filter(|_| !is_essential && state.rewrites == 0)
            .map_or(0, Budget::commit_headroom)
    }

    /// The usage of the disk, as if the store had as many records as at any time since the last call.
    pub(super) fn take_peak(&self) -> Option<Usage> {
        let mut state = self.state.lock();
        let now = state.record_bytes;
        let budget = self.disk_budget(std::mem::replace(&mut state.peak_record_bytes, now))?;
        let usage = self.disk_usage_of(&state)?;
        Some(Usage { budget, ..usage })
    }

    /// The usage without running writes and extra headroom, if each file or directory had at most `bytes_max`. `None` omits it.
    pub(super) fn usage_within(&self, bytes_max: impl Fn(&Path) -> Option<u64>) -> Option<Usage> {
        let state = self.state.lock();
        let entries = state.entries.iter().filter_map(|(path, entry)| {
            let most = self.blocks_of(bytes_max(Path::new(path))?);
            Some(entry.bytes.load(SeqCst).min(most) + self.allowance(entry))
        });
        Some(Usage {
            taken: self.fixed + entries.sum::<u64>(),
            ..self.least_usage()?
        })
    }

    /// The files alone.
    pub(super) fn used(&self) -> u64 {
        self.state.lock().used
    }

    /// The usage with only an empty log and the offsets log.
    pub(super) fn least_usage(&self) -> Option<Usage> {
        self.limit
            .map(|budget| Usage::of(budget, budget.limit, self.fixed + budget.least_use()))
    }

    /// What a plain write of an ordinary size costs at most. On a disk, the headroom to rewrite it comes on top.
    #[inline]
    fn cost_max(&self, bytes: u64) -> u64 {
        bytes << u32::from(self.disk.is_some())
    }

    /// Whether a plain write of `bytes` fits with any margin.
    #[inline]
    pub(super) fn is_ample(&self, bytes: u64) -> bool {
        self.taken.load(SeqCst) + self.cost_max(bytes) <= self.ample_ceiling.load(SeqCst)
    }

    /// Whether plain writes have less than `bytes` left.
    #[inline]
    pub(super) fn lacks(&self, bytes: u64) -> bool {
        self.taken.load(SeqCst) + bytes > self.plain_ceiling.load(SeqCst)
    }

    /// Whether the relief reserve is untouched.
    #[inline]
    pub(super) fn has_whole_reserve(&self) -> bool {
        self.taken.load(SeqCst) <= self.plain_ceiling.load(SeqCst)
    }

    /// Sets space aside for a plain write of an ordinary size if it clearly fits with `spare` bytes, and returns how much.
    #[inline]
    pub(super) fn claim_quickly(&self, request: &Request, spare: u64) -> Option<u64> {
        let is_ordinary = |budget: Budget| request.rewrite <= budget.segment_bytes();
        if request.rank != Rank::Plain
            || request.margin != 0
            || request.rewrite > 0 && !self.any_budget().is_some_and(is_ordinary)
        {
            return None;
        }
        let cost = self.cost_max(request.bytes) + spare;
        let claimed = self.take_if(request.bytes, |taken| {
            taken + cost <= self.plain_ceiling.load(SeqCst)
        })?;
        if self.is_full_since_opening.load(SeqCst) {
            self.is_full_since_opening.store(false, SeqCst);
        }
        Some(claimed)
    }

    /// Sets space aside for any write if it fits under the limit, and returns how much. That includes the headroom that it adds there.
    pub(super) fn claim(&self, request: &Request) -> Option<u64> {
        let Some(usage) = self.usage() else {
            return self.take_if(request.bytes, |_| true);
        };
        let fits = |taken| Usage { taken, ..usage }.shortfall(request) == 0;
        self.take_if(usage.budget.cost(usage.demand, request), fits)
    }

    #[inline]
    pub(super) fn take_if(&self, bytes: u64, fits: impl Fn(u64) -> bool) -> Option<u64> {
        let add = |taken| fits(taken).then_some(taken + bytes);
        self.taken
            .fetch_update(SeqCst, SeqCst, add)
            .ok()
            .map(|_| bytes)
    }

    #[inline]
    pub(super) fn release(&self, bytes: u64) {
        self.taken.fetch_sub(bytes, SeqCst);
    }

    /// How many obsolete commits the offsets log may hold. It is compacted less often while appends free the space for them.
    pub(super) fn obsolete_commit_bytes(&self) -> u64 {
        let Some(least) = self.limit.map(Budget::obsolete_commit_bytes) else {
            return u64::MAX;
        };
        if self.taken.load(SeqCst) <= self.plain_ceiling.load(SeqCst).saturating_add(least / 2) {
            6 * least
        } else {
            least
        }
    }

    pub(super) fn set_demand(&self, hold: u64, demand: Demand) {
        let mut state = self.state.lock();
        if demand == Demand::default() {
            state.demands.remove(&hold);
        } else {
            state.demands.insert(hold, demand);
        }
        state.demand = state
            .demands
            .values()
            .copied()
            .fold(Demand::default(), Demand::with);
        self.publish(&state);
    }

    /// Returns the overdraft of a rewrite. It has one only if its segments may be older than the limit.
    pub(super) fn begin_rewrite(&self, rewrite: u64) -> u64 {
        let mut state = self.state.lock();
        state.rewrites += 1;
        let is_older =
            |budget: &Budget| self.is_crowded(&state) || rewrite > budget.segment_bytes();
        let Some(budget) = self.limit.filter(is_older) else {
            return 0;
        };
        // Each of the new segments has files of its own.
        let bytes = rewrite + rewrite / 2 + 4 * budget.roll_bytes();
        state.overdraft += bytes;
        bytes
    }

    pub(super) fn end_rewrite(&self, rewrite: u64, overdraft: u64) {
        let mut state = self.state.lock();
        state.rewrites -= 1;
        state.overdraft -= overdraft;
        // Splitting an older segment adds files, once. Any other rewrite would renew the reserve each time that it is used up.
        if self
            .limit
            .is_some_and(|budget| rewrite > budget.segment_bytes())
        {
            self.accept_excess(&mut state);
        }
    }

    /// Adds an existing file or directory tree, whether or not it fits.
    pub(super) fn count(&self, fs: &dyn FileSystem, path: &Path) -> Result<()> {
        let stat = match fs.stat(path) {
            Ok(stat) => stat,
            // A log that cannot be read fails by itself.
            Err(e) if !e.kind().is_retriable() || e.is_not_found() => return Ok(()),
            Err(e) => return Err(e),
        };
        let is_dir = stat.kind == EntryKind::Dir;
        self.insert(&mut self.state.lock(), path, stat.len, is_dir);
        let entries = match is_dir.then(|| fs.list(path)) {
            Some(Err(e)) if e.kind().is_retriable() && !e.is_not_found() => return Err(e),
            Some(Ok(entries)) => entries,
            _ => return Ok(()),
        };
        let mut paths = entries.iter().map(|entry| path.join(&entry.name));
        paths.try_for_each(|path| self.count(fs, &path))
    }

    /// Gives a directory that has outgrown its limit the headroom to load its logs and to shrink.
    pub(super) fn accept_present_use(&self) {
        let mut state = self.state.lock();
        state.is_crowded = self.lacks_headroom(&state);
        self.accept_excess(&mut state);
    }

    pub(super) fn renew_reserve(&self, transient: u64) -> bool {
        let Some(budget) = self.limit else {
            return false;
        };
        let mut state = self.state.lock();
        let mut wanted = self.excess_of(&state).saturating_sub(transient);
        // The headroom for a rewrite is all that the limit can spare. Only older data needs more, and may exceed the limit for it.
        let spare = state.allowances + budget.segment_bytes() + budget.obsolete_commit_bytes();
        if wanted > spare && state.is_crowded {
            state.excess = state.excess.max(wanted);
        } else {
            wanted = wanted.min(spare);
        }
        let has_gained = wanted > state.tombstone_excess;
        state.tombstone_excess = state.tombstone_excess.max(wanted);
        has_gained
    }

    pub(super) fn begin_grace(&self, bytes_max: u64) {
        let mut state = self.state.lock();
        state.grace_bytes = Some(bytes_max);
        self.lower_grace(&mut state);
    }

    pub(super) fn grace_bytes(&self) -> Option<u64> {
        self.state.lock().grace_bytes
    }

    fn lower_grace(&self, state: &mut State) {
        if let Some(lowest) = &mut state.grace_bytes {
            *lowest = (*lowest).min(state.used + state.allowances);
            if self.handler_excess(state) == 0 {
                state.grace_bytes = None;
            }
        }
    }

    fn handler_excess(&self, state: &State) -> u64 {
        let Some((lowest, budget)) = state.grace_bytes.zip(self.limit) else {
            return 0;
        };
        // Half of the handlers' share is more than the margin of any handler's write.
        let line = lowest + budget.margin_max() / 2;
        (line + budget.kept(state.demand, Rank::Plain)).saturating_sub(budget.limit)
    }

    pub(super) fn begin_close(&self) {
        self.state.lock().is_closing = true;
    }

    pub(super) fn note_freed_record(&self) {
        self.state.lock().tombstones_free_records = true;
    }

    /// How far writes of a rank may fill the directory under its limit, if nothing needs more than the ordinary headroom.
    fn ordinary_ceiling(&self, rank: Rank) -> u64 {
        self.least_usage()
            .map_or(u64::MAX, |usage| usage.ceiling(rank, 0))
    }

    fn lacks_headroom(&self, state: &State) -> bool {
        state.used > self.ordinary_ceiling(Rank::Relief { loan: 0 })
    }

    fn is_crowded(&self, state: &State) -> bool {
        state.is_crowded || self.is_full_since_opening.load(SeqCst)
    }

    fn accept_excess(&self, state: &mut State) {
        let is_beyond = |usage: Usage| state.used > usage.upkeep_ceiling();
        if state.excess > 0 || self.least_usage().is_some_and(is_beyond) {
            state.excess = self.excess_of(state);
        }
    }

    fn excess_of(&self, state: &State) -> u64 {
        (state.used + state.allowances).saturating_sub(self.ordinary_ceiling(Rank::Plain))
    }

    fn blocks_of(&self, len: u64) -> u64 {
        let rounded = len.max(1).checked_next_multiple_of(self.block);
        rounded.unwrap_or(u64::MAX / 2)
    }

    fn allowance(&self, entry: &Entry) -> u64 {
        u64::from(entry.is_dir) * BLOCKS_PER_DIR * self.block
    }

    fn insert(&self, state: &mut State, path: &Path, len: u64, is_dir: bool) -> Arc<Entry> {
        let bytes = self.blocks_of(len);
        let entry = Arc::new(Entry {
            bytes: AtomicU64::new(bytes),
            keepers: AtomicU64::new(0),
            is_only_kept: AtomicBool::new(false),
            is_dir,
            is_segment: !is_dir && path.file_name().is_some_and(is_segment_name),
        });
        state.add(&entry, bytes);
        state.allowances += self.allowance(&entry);
        self.taken.fetch_add(bytes + self.allowance(&entry), SeqCst);
        if let Some(replaced) = state.entries.insert(path.into(), Arc::clone(&entry)) {
            self.discard(state, &replaced);
        }
        self.publish(state);
        entry
    }

    fn discard(&self, state: &mut State, entry: &Entry) {
        if entry.keepers.load(SeqCst) > 0 {
            entry.is_only_kept.store(true, SeqCst);
            state.only_kept += 1;
            return;
        }
        let bytes = entry.bytes.swap(REMOVED, SeqCst);
        state.allowances -= self.allowance(entry);
        self.taken.fetch_sub(self.allowance(entry), SeqCst);
        self.credit(state, entry, bytes);
    }

    fn credit(&self, state: &mut State, entry: &Entry, bytes: u64) {
        state.used -= bytes;
        state.record_bytes -= u64::from(entry.is_segment) * bytes;
        self.taken.fetch_sub(bytes, SeqCst);
        state.excess = state.excess.min(self.excess_of(state));
        state.tombstone_excess = state.tombstone_excess.min(self.excess_of(state));
        self.lower_grace(state);
        state.is_crowded = state.is_crowded && self.lacks_headroom(state);
        self.publish(state);
    }

    fn check_fits(&self, state: &State, bytes: u64, path: &Path) -> Result<()> {
        let Some(budget) = self.limit else {
            return Ok(());
        };
        let ceiling = if is_essential() || state.rewrites > 0 || state.is_closing {
            budget.limit
        } else {
            budget.limit - budget.commit_headroom()
        };
        let excess = state.excess.max(self.handler_excess(state));
        let excess = excess.saturating_sub(state.allowances);
        if state.used.saturating_add(bytes) <= ceiling + excess + state.overdraft {
            return Ok(());
        }
        let (name, limit) = (path.display(), budget.limit);
        let text = format!(
            "cannot write {name}: its log directory would exceed klog.dir.max.bytes={limit}"
        );
        Err(Error::new(ErrorKind::NoSpace, text).in_file(path))
    }

    pub(super) fn find(&self, path: &Path) -> Option<Arc<Entry>> {
        self.state.lock().entries.get(path.as_os_str()).cloned()
    }

    /// Adds a file or directory that is about to be created. Fails with NO_SPACE if it does not fit.
    pub(super) fn add_new(&self, path: &Path, is_dir: bool) -> Result<Arc<Entry>> {
        let mut state = self.state.lock();
        self.check_fits(&state, self.block, path)?;
        Ok(self.insert(&mut state, path, 0, is_dir))
    }

    /// Adds a file that another process has put there.
    pub(super) fn add_found(&self, path: &Path, len: u64) -> Arc<Entry> {
        self.insert(&mut self.state.lock(), path, len, false)
    }

    /// Counts a file as `len` bytes long before it grows. Fails with NO_SPACE if that does not fit.
    pub(super) fn grow(&self, entry: &Entry, len: u64, path: &Path) -> Result<()> {
        let mut state = self.state.lock();
        let more = self.blocks_of(len).saturating_sub(entry.bytes.load(SeqCst));
        if more > 0 {
            self.check_fits(&state, more, path)?;
            entry.bytes.fetch_add(more, SeqCst);
            state.add(entry, more);
            self.taken.fetch_add(more, SeqCst);
            self.publish(&state);
        }
        Ok(())
    }

    /// Counts a file as `len` bytes long after it was truncated.
    pub(super) fn shrink(&self, entry: &Entry, len: u64) {
        let mut state = self.state.lock();
        let (before, after) = (entry.bytes.load(SeqCst), self.blocks_of(len));
        if before != REMOVED && after < before {
            entry.bytes.store(after, SeqCst);
            self.credit(&mut state, entry, before - after);
        }
    }

    /// Forgets a file, or a directory with its content.
    pub(super) fn remove(&self, path: &Path) {
        let mut state = self.state.lock();
        for (_, entry) in take_tree(&mut state.entries, path) {
            self.discard(&mut state, &entry);
        }
    }

    /// Lets a file count until [`Self::stop_keeping`], even if it is removed before that.
    pub(super) fn keep(&self, path: &Path) -> Option<Arc<Entry>> {
        let state = self.state.lock();
        let entry = state.entries.get(path.as_os_str())?;
        entry.keepers.fetch_add(1, SeqCst);
        Some(Arc::clone(entry))
    }

    /// Returns whether that has freed the file's bytes.
    pub(super) fn stop_keeping(&self, entry: &Entry) -> bool {
        let mut state = self.state.lock();
        let frees = entry.keepers.fetch_sub(1, SeqCst) == 1 && entry.is_only_kept.load(SeqCst);
        if frees {
            state.only_kept -= 1;
            self.discard(&mut state, entry);
        }
        frees
    }

    pub(super) fn counts_removed_files(&self) -> bool {
        self.state.lock().only_kept > 0
    }

    /// Follows a rename. With `is_exchange`, what was at `to` moves to `from`; otherwise it is gone.
    pub(super) fn rename(&self, from: &Path, to: &Path, is_exchange: bool) {
        let mut state = self.state.lock();
        let moved = take_tree(&mut state.entries, from);
        let replaced = take_tree(&mut state.entries, to);
        put_tree(&mut state.entries, to, moved);
        if is_exchange {
            return put_tree(&mut state.entries, from, replaced);
        }
        for (_, entry) in replaced {
            self.discard(&mut state, &entry);
        }
    }

    pub(super) fn forget_missing(&self, fs: &dyn FileSystem, dir_name: &str) -> bool {
        let is_inside = |path: &&OsString| Path::new(path).iter().any(|part| part == dir_name);
        let mut paths: Vec<_> = {
            let state = self.state.lock();
            state.entries.keys().filter(is_inside).cloned().collect()
        };
        paths.retain(|path| fs.stat(path.as_ref()).is_err_and(|e| e.is_not_found()));
        for path in &paths {
            self.remove(path.as_ref());
        }
        !paths.is_empty()
    }
}

/// Entries by the rest of their path after that of a file or directory.
type Tree = Vec<(OsString, Arc<Entry>)>;

fn take_tree(entries: &mut Entries, path: &Path) -> Tree {
    let root = path.as_os_str();
    let mut tree = Vec::from_iter(entries.remove(root).map(|entry| (OsString::new(), entry)));
    let bound = |after: &str| OsString::from_iter([root, after.as_ref()]);
    // '0' follows '/'.
    let below = entries.extract_if(bound("/")..bound("0"), |_, _| true);
    let rest = |name: &OsStr| OsStr::from_bytes(&name.as_bytes()[root.len()..]).to_owned();
    tree.extend(below.map(|(name, entry)| (rest(&name), entry)));
    tree
}

fn put_tree(entries: &mut Entries, path: &Path, tree: Tree) {
    for (rest, entry) in tree {
        entries.insert(OsString::from_iter([path.as_os_str(), &rest]), entry);
    }
}
