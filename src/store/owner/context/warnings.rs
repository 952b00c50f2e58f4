//! Forwards the store's own warnings, and the warning events of its log manager, to the application's callback.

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

/// Two of the manager's warnings are left out:
///
/// - `Recovered`: a log was recovered after a kill. That is routine for a store, which warns at its start only if the recovery has
///   truncated a log.
/// - `DirOffline`: an I/O error has stopped the manager. The store then opens its files again, and warns of the error as it does.
fn is_reported(kind: EventKind) -> bool {
    kind.is_warning() && !matches!(kind, EventKind::Recovered | EventKind::DirOffline)
}

impl EventListener for Warnings {
    /// The kinds of events, with one bit for each.
    fn wanted(&self) -> u64 {
        EventKind::ALL
            .iter()
            .filter(|kind| is_reported(**kind))
            .map(|kind| kind.bit())
            .sum()
    }

    fn receive(&self, event: &Arc<Event>) {
        match &event.partition {
            Some(partition) => self.warn(format_args!("{partition}: {}", event.text)),
            None => self.warn(&event.text),
        }
    }

    /// The manager has closed. Nothing is buffered here.
    fn end(&self) {}
}
