//! A ceiling on the memory of a whole program: an allocator that ends the process, with words, before it takes more.
//!
//! It is for the `klog` command, which is pointed at files that nobody vouches for; the library never installs it. What a log
//! knows (producers, transactions, epochs) is as large as its files say, so no bound at a single place holds for all. The end
//! is that of a killed process, which every step of klog survives; no error is made of it that could be taken for damage.
//!
//! Two accounts are kept, as neither has all: what was asked for, which the system does not see until it is touched, and what
//! the system says is resident, which has the gaps of the heap and what C libraries take.

use std::alloc::{GlobalAlloc, Layout, System};
use std::fmt;
use std::io::Write as _;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use once_cell::sync::OnceCell;

use super::platform::ResidentMemory;
use crate::types::to_usize;

/// Code and stacks, which nobody allocates. The cluster client adds the code of OpenSSL and librdkafka.
const PROGRAM_BYTES: usize = if cfg!(feature = "cluster") {
    13 << 20
} else {
    9 << 20
};
/// What the system's allocator adds to a block.
const BLOCK_BYTES: usize = 16;
/// The system is asked each time that so much was allocated.
const LOOK_BYTES: usize = 1 << 20;

/// What is said at the end, given the ceiling in bytes: at most 512 bytes, made without allocating.
pub type LastWords = fn(&mut fmt::Formatter<'_>, usize) -> fmt::Result;

/// The system's allocator under a ceiling, for `#[global_allocator]`. There is none until [`Self::set`].
#[derive(Debug)]
pub struct Ceiling {
    max_bytes: AtomicUsize,
    held_bytes: AtomicUsize,
    /// All that was ever allocated; it wraps.
    asked_bytes: AtomicUsize,
    /// Where the system tells what is resident, if it does.
    resident: OnceCell<ResidentMemory>,
    last_words: LastWords,
}

impl Ceiling {
    /// A process that would go above it writes `last_words` to standard error, and exits with 1.
    #[must_use]
    pub const fn new(last_words: LastWords) -> Self {
        Self {
            max_bytes: AtomicUsize::new(usize::MAX),
            held_bytes: AtomicUsize::new(PROGRAM_BYTES),
            asked_bytes: AtomicUsize::new(0),
            resident: OnceCell::new(),
            last_words,
        }
    }

    /// How much the process may have resident from now on.
    pub fn set(&self, max_bytes: u64) {
        self.resident.get_or_init(ResidentMemory::watch);
        self.max_bytes.store(to_usize(max_bytes), SeqCst);
    }

    fn take(&self, bytes: usize) {
        let max_bytes = self.max_bytes.load(SeqCst);
        let mut taken = self.held_bytes.fetch_add(bytes, SeqCst);
        if self.asked_bytes.fetch_add(bytes, SeqCst) % LOOK_BYTES + bytes >= LOOK_BYTES {
            // With room for what comes until the next look, and for its being moved.
            taken = taken.max(self.resident_bytes().unwrap_or(0) + 2 * LOOK_BYTES);
        }
        if taken.saturating_add(bytes) > max_bytes {
            self.end(max_bytes);
        }
    }

    fn resident_bytes(&self) -> Option<usize> {
        self.resident.get()?.bytes()
    }

    #[cold]
    fn end(&self, max_bytes: usize) -> ! {
        let mut line = std::io::Cursor::new([0; 512]);
        let _ = writeln!(
            line,
            "{}",
            fmt::from_fn(|f| (self.last_words)(f, max_bytes))
        );
        let len = to_usize(line.position());
        // SAFETY: so many bytes of the line were written. Neither call takes a lock that the caller may hold.
        unsafe {
            libc::write(libc::STDERR_FILENO, line.get_ref().as_ptr().cast(), len);
            libc::_exit(1)
        }
    }
}

// SAFETY: every call is passed on to the system's allocator as it came; counting neither allocates nor unwinds.
unsafe impl GlobalAlloc for Ceiling {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.take(layout.size() + BLOCK_BYTES);
        // SAFETY: the caller's contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.take(layout.size() + BLOCK_BYTES);
        // SAFETY: the caller's contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        if bytes > layout.size() {
            self.take(bytes - layout.size());
        } else {
            self.held_bytes.fetch_sub(layout.size() - bytes, SeqCst);
        }
        // SAFETY: the caller's contract.
        unsafe { System.realloc(block, layout, bytes) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        self.held_bytes
            .fetch_sub(layout.size() + BLOCK_BYTES, SeqCst);
        // SAFETY: the caller's contract.
        unsafe { System.dealloc(block, layout) }
    }
}
