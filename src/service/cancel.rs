//! Ending a call from another thread, or from a signal handler.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{Error, ErrorKind, Result};
use crate::io::Bell;

/// A token that ends the calls that carry it ([`crate::service::Patience`]), and no other. Fired once it stays fired.
///
/// A call that carries it sleeps on the token's own bell. So firing is a store and a ring, without a lock; and of several
/// calls that carry one token all look again whenever one of them is woken.
#[derive(Debug, Default)]
pub struct CancelToken {
    /// Odd once it is fired. A renewal raises it to the next even number.
    state: Arc<AtomicU64>,
    bell: Arc<Bell>,
}

/// Observes a token after the call that carried it, until the token is renewed.
#[derive(Debug)]
pub(crate) struct TokenWatch {
    state: Arc<AtomicU64>,
    fired: u64,
}

impl TokenWatch {
    pub(crate) fn is_fired(&self) -> bool {
        self.state.load(Ordering::SeqCst) == self.fired
    }
}

impl CancelToken {
    /// Ends the calls that carry it, now and later. Takes no lock and allocates nothing: signal handlers may call it.
    pub fn fire(&self) {
        self.state.fetch_or(1, Ordering::SeqCst);
        self.bell.ring();
    }

    /// CANCELLED once it was fired.
    pub fn check(&self) -> Result<()> {
        if self.state.load(Ordering::SeqCst) & 1 == 1 {
            return Err(Error::new(ErrorKind::Cancelled, "the call was cancelled"));
        }
        Ok(())
    }

    /// What calls that carry it sleep on.
    pub(super) fn bell(&self) -> &Arc<Bell> {
        &self.bell
    }

    /// As new. The caller knows that nobody carries it.
    pub(crate) fn renew(&self) {
        let fired = self.state.load(Ordering::SeqCst) | 1;
        self.state.store(fired + 1, Ordering::SeqCst);
    }

    pub(super) fn watch(&self) -> TokenWatch {
        TokenWatch {
            state: Arc::clone(&self.state),
            fired: self.state.load(Ordering::SeqCst) | 1,
        }
    }
}
