//! Passes the warnings of a store, and those among its manager's events, to the program.

use std::fmt;
use std::sync::Arc;

use crate::log::{Event, EventKind, EventListener};

/// The program's function that logs a warning.
pub(crate) struct Warnings(pub(crate) Box<dyn Fn(&str) + Send + Sync>);

impl Warnings {
    pub(crate) fn warn(&self, text: impl fmt::Display) {
        self.0(&text.to_string());
    }
}

impl fmt::Debug for Warnings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Warnings")
    }
}

/// Two of the manager's warnings are left out. A recovery after a kill is routine for a store, which warns only if that has removed
/// something. An offline directory is reported by the handle that recovers it.
fn is_reported(kind: EventKind) -> bool {
    kind.is_warning() && !matches!(kind, EventKind::Recovered | EventKind::DirOffline)
}

impl EventListener for Warnings {
    fn wanted(&self) -> u64 {
        EventKind::ALL
            .iter()
            .filter(|kind| is_reported(**kind))
            .map(|kind| kind.bit())
            .sum()
    }

    fn receive(&self, event: &Arc<Event>) {
        match &event.partition {
            _ if !is_reported(event.kind) => {}
            Some(partition) => self.warn(format_args!("{partition}: {}", event.text)),
            None => self.warn(&event.text),
        }
    }

    fn end(&self) {}
}
