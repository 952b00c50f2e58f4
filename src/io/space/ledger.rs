//! Counts the files of a log directory against `klog.dir.max.bytes`.
//!
//! Each file and directory counts in whole blocks, and as at least one, so the total is never below what `du` shows.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use parking_lot::Mutex;

use super::budget::{Budget, Demand, Rank, Request, Usage};
use super::is_essential;
use crate::error::{Error, ErrorKind, Result};
use crate::io::{EntryKind, FileSystem};

/// The producer snapshot and the temporary file that closing a log may add.
const BLOCKS_PER_DIR: u64 = 2;

/// Whether `path` is inside the directory `dir`.
pub(super) fn is_below(path: &OsStr, dir: &OsStr) -> bool {
    let rest = path.as_bytes().strip_prefix(dir.as_bytes());
    rest.is_some_and(|rest| rest.starts_with(b"/") || dir.as_bytes().ends_with(b"/"))
}

/// The bytes that one file or directory counts for.
#[derive(Debug)]
pub(super) struct Entry {
    /// [`REMOVED`] once it has no name.
    bytes: AtomicU64,
    is_dir: bool,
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

#[derive(Debug)]
pub(super) struct Ledger {
    budget: Budget,
    /// The ceiling for plain writes, which they check without the lock.
    plain_ceiling: AtomicU64,
    /// What the directory counts for when it is empty.
    fixed: u64,
    /// The entries, and the running appends.
    taken: AtomicU64,
    /// Changed together with the entries.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    entries: Entries,
    /// The sum of the entries, and the fixed part.
    used: u64,
    /// The logs that need more than the ordinary headroom, and their total.
    demands: BTreeMap<u64, Demand>,
    demand: Demand,
    /// See [`Usage::excess`].
    excess: u64,
    /// Whether the directory has lacked the headroom for a rewrite since it was opened.
    is_crowded: bool,
    /// The running rewrites, which may reach the limit, and what they may take beyond it.
    rewrites: u32,
    overdraft: u64,
}

impl Ledger {
    pub(super) fn new(budget: Budget, reserve_bytes: u64) -> Self {
        let fixed = reserve_bytes + budget.block;
        Self {
            budget,
            plain_ceiling: AtomicU64::new(budget.ceiling(Demand::default(), Rank::Plain)),
            fixed,
            taken: AtomicU64::new(fixed),
            state: Mutex::new(State {
                used: fixed,
                ..State::default()
            }),
        }
    }

    pub(super) fn budget(&self) -> Budget {
        self.budget
    }

    pub(super) fn usage(&self) -> Usage {
        let state = self.state.lock();
        Usage {
            budget: self.budget,
            demand: state.demand,
            taken: self.taken.load(SeqCst),
            excess: state.excess,
        }
    }

    /// The usage without running writes and extra headroom, if each file or directory had at most `bytes_max`. `None` omits it.
    pub(super) fn usage_within(&self, bytes_max: impl Fn(&Path) -> Option<u64>) -> Usage {
        let state = self.state.lock();
        let entries = state.entries.iter().filter_map(|(path, entry)| {
            let most = self.blocks_of(bytes_max(Path::new(path))?);
            Some(entry.bytes.load(SeqCst).min(most) + self.allowance(entry))
        });
        Usage {
            taken: self.fixed + entries.sum::<u64>(),
            ..self.least_usage()
        }
    }

    /// The files alone.
    pub(super) fn used(&self) -> u64 {
        self.state.lock().used
    }

    /// The usage with only an empty log and the offsets log.
    pub(super) fn least_usage(&self) -> Usage {
        Usage {
            budget: self.budget,
            demand: Demand::default(),
            taken: self.fixed + self.budget.least_use(),
            excess: 0,
        }
    }

    /// Sets space aside for a write if it fits, and returns how much.
    #[inline]
    pub(super) fn claim(&self, request: &Request) -> Option<u64> {
        if request.rank == Rank::Plain
            && (request.rewrite == 0 || request.rewrite <= self.budget.segment_bytes())
        {
            let fits = |taken| taken + request.bytes <= self.plain_ceiling.load(SeqCst);
            return self.take_if(request.bytes, fits);
        }
        self.claim_beyond(request)
    }

    /// As [`Self::claim`], for a write that adds headroom or may use a reserve.
    #[cold]
    fn claim_beyond(&self, request: &Request) -> Option<u64> {
        let usage = self.usage();
        let fits = |taken| Usage { taken, ..usage }.shortfall(request) == 0;
        self.take_if(self.budget.cost(usage.demand, request), fits)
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
        let least = self.budget.obsolete_commit_bytes();
        if self.taken.load(SeqCst) <= self.plain_ceiling.load(SeqCst) + least / 2 {
            6 * least
        } else {
            least
        }
    }

    pub(super) fn set_demand(&self, log: u64, demand: Demand) {
        let mut state = self.state.lock();
        if demand == Demand::default() {
            state.demands.remove(&log);
        } else {
            state.demands.insert(log, demand);
        }
        state.demand = state
            .demands
            .values()
            .copied()
            .fold(Demand::default(), Demand::with);
        self.plain_ceiling
            .store(self.budget.ceiling(state.demand, Rank::Plain), SeqCst);
    }

    /// Returns the overdraft of a rewrite. It has one only if its segments may be older than the limit.
    pub(super) fn begin_rewrite(&self, rewrite: u64) -> u64 {
        let mut state = self.state.lock();
        state.rewrites += 1;
        if !state.is_crowded && rewrite <= self.budget.segment_bytes() {
            return 0;
        }
        // Each of the new segments has files of its own.
        let bytes = rewrite + rewrite / 2 + 4 * self.budget.roll_bytes();
        state.overdraft += bytes;
        bytes
    }

    pub(super) fn end_rewrite(&self, overdraft: u64) {
        let mut state = self.state.lock();
        state.rewrites -= 1;
        state.overdraft -= overdraft;
        if overdraft > 0 {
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

    fn lacks_headroom(&self, state: &State) -> bool {
        state.used
            > self
                .budget
                .ceiling(Demand::default(), Rank::Relief { loan: 0 })
    }

    fn accept_excess(&self, state: &mut State) {
        if state.excess > 0 || state.used > self.budget.upkeep_ceiling() {
            state.excess = self.excess_of(state);
        }
    }

    fn excess_of(&self, state: &State) -> u64 {
        state
            .used
            .saturating_sub(self.budget.ceiling(Demand::default(), Rank::Plain))
    }

    fn blocks_of(&self, len: u64) -> u64 {
        let rounded = len.max(1).checked_next_multiple_of(self.budget.block);
        rounded.unwrap_or(u64::MAX / 2)
    }

    fn allowance(&self, entry: &Entry) -> u64 {
        u64::from(entry.is_dir) * BLOCKS_PER_DIR * self.budget.block
    }

    fn insert(&self, state: &mut State, path: &Path, len: u64, is_dir: bool) -> Arc<Entry> {
        let bytes = self.blocks_of(len);
        let entry = Arc::new(Entry {
            bytes: AtomicU64::new(bytes),
            is_dir,
        });
        state.used += bytes;
        self.taken.fetch_add(bytes + self.allowance(&entry), SeqCst);
        if let Some(replaced) = state.entries.insert(path.into(), Arc::clone(&entry)) {
            self.discard(state, &replaced);
        }
        entry
    }

    fn discard(&self, state: &mut State, entry: &Entry) {
        let bytes = entry.bytes.swap(REMOVED, SeqCst);
        self.taken.fetch_sub(self.allowance(entry), SeqCst);
        self.credit(state, bytes);
    }

    fn credit(&self, state: &mut State, bytes: u64) {
        state.used -= bytes;
        self.taken.fetch_sub(bytes, SeqCst);
        state.excess = state.excess.min(self.excess_of(state));
        state.is_crowded &= self.lacks_headroom(state);
    }

    fn check_fits(&self, state: &State, bytes: u64, path: &Path) -> Result<()> {
        let ceiling = if is_essential() || state.rewrites > 0 {
            self.budget.limit
        } else {
            self.budget.upkeep_ceiling()
        };
        if state.used.saturating_add(bytes) <= ceiling + state.excess + state.overdraft {
            return Ok(());
        }
        let (name, limit) = (path.display(), self.budget.limit);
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
        self.check_fits(&state, self.budget.block, path)?;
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
            state.used += more;
            self.taken.fetch_add(more, SeqCst);
        }
        Ok(())
    }

    /// Counts a file as `len` bytes long after it was truncated.
    pub(super) fn shrink(&self, entry: &Entry, len: u64) {
        let mut state = self.state.lock();
        let (before, after) = (entry.bytes.load(SeqCst), self.blocks_of(len));
        if before != REMOVED && after < before {
            entry.bytes.store(after, SeqCst);
            self.credit(&mut state, before - after);
        }
    }

    /// Forgets a file, or a directory with its content.
    pub(super) fn remove(&self, path: &Path) {
        let mut state = self.state.lock();
        for (_, entry) in take_tree(&mut state.entries, path) {
            self.discard(&mut state, &entry);
        }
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
