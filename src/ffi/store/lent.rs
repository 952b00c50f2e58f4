//! Keeps the memory that the pointers of a `klog_message` refer to.
//!
//! Each thread keeps the result of its last receive, get and listing. That is stored under a POSIX key, because the C library destroys
//! Rust's thread-local values before it runs `atexit` handlers and key destructors, which may still call klog. A key outlasts the first,
//! and is destroyed again if one of the second has set it.

use std::cell::RefCell;
use std::ffi::c_void;
use std::mem::ManuallyDrop;
use std::sync::Arc;

use once_cell::race::OnceBox;

use super::records::{as_record, describe};
use crate::ffi::cursor::{lend, lend_header};
use crate::ffi::types::{klog_header, klog_message};
use crate::store::{Delivery, Subscription};

/// The calls whose results replace each other.
#[derive(Clone, Copy)]
pub(super) enum Slot {
    Received,
    Found,
    Listed,
}

#[derive(Debug)]
struct Lent {
    records: Vec<Delivery>,
    /// Those of all records, in order.
    headers: Vec<klog_header>,
}

// SAFETY: the pointers in `headers` refer to memory that `records` owns, and neither changes after `Lent::new`.
unsafe impl Send for Lent {}
// SAFETY: as for `Send`.
unsafe impl Sync for Lent {}

impl Lent {
    /// Writes pointers to the records to `out`.
    fn new(records: Vec<Delivery>, out: &mut [klog_message]) -> Arc<Self> {
        let each = records.iter().flat_map(|record| record.header_refs());
        let headers = each.map(lend_header).collect();
        let lent = Arc::new(Self { records, headers });
        let (mut rest, mut scratch) = (lent.headers.as_slice(), Vec::new());
        for (place, delivery) in out.iter_mut().zip(&lent.records) {
            let own = rest.split_off(..delivery.headers.len()).unwrap_or_default();
            *place = klog_message {
                record: lend(&as_record(delivery, &mut scratch), own),
                delivery: describe(delivery),
            };
        }
        lent
    }
}

type Slots = RefCell<[Vec<Arc<Lent>>; 3]>;

struct Key(Option<libc::pthread_key_t>);

impl Key {
    fn create() -> Self {
        unsafe extern "C" fn destroy(slots: *mut c_void) {
            // SAFETY: `own_slots` has stored a box, and the system has cleared the key before this call.
            drop(unsafe { Box::from_raw(slots.cast::<Slots>()) });
        }
        let mut key = 0;
        // SAFETY: `key` is writable, and the library is never unloaded, so the destructor stays valid.
        let status = unsafe { libc::pthread_key_create(&raw mut key, Some(destroy)) };
        Self((status == 0).then_some(key))
    }

    /// The slots of this thread. They are null if the process has no key or memory left.
    fn own_slots(&self) -> *mut Slots {
        let Some(key) = self.0 else {
            return std::ptr::null_mut();
        };
        // SAFETY: the key exists, and its only values are boxes of `Slots` that this thread owns.
        unsafe {
            if libc::pthread_getspecific(key).is_null() {
                let slots = Box::into_raw(Box::<Slots>::default());
                if libc::pthread_setspecific(key, slots.cast()) != 0 {
                    drop(Box::from_raw(slots));
                }
            }
            libc::pthread_getspecific(key).cast()
        }
    }
}

/// Frees what this thread had in `slot`, and has `fill` put its new records there.
fn replace(slot: Slot, fill: impl FnOnce(&mut Vec<Arc<Lent>>)) {
    static KEY: OnceBox<Key> = OnceBox::new();
    thread_local! {
        /// Without a key, a thread's last records are not freed when it ends.
        static FALLBACK: ManuallyDrop<Slots> = ManuallyDrop::default();
    }
    let refill = |slots: &Slots| {
        let [received, found, listed] = &mut *slots.borrow_mut();
        let kept = match slot {
            Slot::Received => received,
            Slot::Found => found,
            Slot::Listed => listed,
        };
        kept.clear();
        fill(kept);
    };
    let key = KEY.get_or_init(|| Box::new(Key::create()));
    // SAFETY: only this thread has the pointer, and frees it only between its calls.
    match unsafe { key.own_slots().as_ref() } {
        Some(slots) => refill(slots),
        None => FALLBACK.with(|slots| refill(slots)),
    }
}

/// Writes pointers to `records`, which are valid until this thread next uses the slot.
pub(super) fn give(slot: Slot, records: Vec<Delivery>, out: &mut [klog_message]) {
    replace(slot, |kept| kept.push(Lent::new(records, out)));
}

/// As [`give`]. A worker's records also stay valid until they are answered.
pub(super) fn give_received(from: &Subscription, records: Vec<Delivery>, out: &mut [klog_message]) {
    /// What a record takes besides its data: its struct, and its allocations and their bookkeeping.
    const OVERHEAD_BYTES: usize = 512;
    const HEADER_OVERHEAD_BYTES: usize = 128;
    if !from.is_worker() {
        return give(Slot::Received, records, out);
    }
    replace(Slot::Received, |kept| {
        for (job, place) in records.into_iter().zip(out.chunks_mut(1)) {
            let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
            let headers = job.header_refs();
            let headers = headers.map(|one| HEADER_OVERHEAD_BYTES + one.key.len() + len(one.value));
            let data = len(job.key.as_deref()) + len(job.value.as_deref()) + headers.sum::<usize>();
            let (token, lent) = (job.token, Lent::new(vec![job], place));
            from.keep_until_answered(token, OVERHEAD_BYTES + data, Arc::clone(&lent) as _);
            kept.push(lent);
        }
    });
}
