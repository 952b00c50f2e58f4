//! The *grace* after the size limit was lowered: a line above the store's present size, up to which handlers may still write.
//!
//! Senders have filled the store under the old limit, so the handlers' share of the new one is already taken. The line starts half a
//! share above the files, falls with them, and ends once the ordinary lines are higher. `klog.store` has the lowest size meanwhile.
//! Without that, a restart or another limit would either stall the handlers or let the store grow each time.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::manager::read_store_file;
use crate::store::owner::context::Context;

#[derive(Default)]
pub(super) struct Grace {
    is_stored: AtomicBool,
}

impl Grace {
    /// Must precede the first request.
    pub(super) fn start(&self, context: &Context) {
        let file = read_store_file(context.fs(), context.dir());
        if let Some(stored) = file.ok().and_then(|file| file.grace_bytes) {
            self.is_stored.store(true, SeqCst);
            context.manager().space().begin_grace(stored);
            self.store(context);
        }
    }

    pub(super) fn forget_if_over(&self, context: &Context) {
        if self.is_stored.load(SeqCst) && context.manager().space().grace_bytes().is_none() {
            self.store(context);
        }
    }

    /// After a failure the file keeps a higher size, which only lets the next owner grant half a share again.
    fn store(&self, context: &Context) {
        let (manager, limit) = (context.manager(), context.limit());
        let lowest = manager.space().grace_bytes();
        if manager.store_grace(context.dir(), limit, lowest).is_ok() {
            self.is_stored.store(lowest.is_some(), SeqCst);
        }
    }
}
