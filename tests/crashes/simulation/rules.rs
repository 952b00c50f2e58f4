//! The rules that users rely on, and the faults that are known to break them.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// An acknowledged append is stored once, at the offsets that it returned.
    StoredOnce,
    /// A failed append or change is absent, unless its error says that the outcome is unknown.
    FailedIsAbsent,
    /// The owner and a finished backup have all items of an atomic write, or none.
    Atomicity,
    /// No reader or group passes a record without an error or a report.
    NoSkippedRecord,
    /// No reader gets a removed record.
    NoRemovedRecord,
    /// A committed read returns no aborted or open transaction.
    OnlyCommitted,
    /// Every deleted record has a rule.
    DeletionIsAllowed,
    /// Acknowledged commits and configuration changes stay.
    StateIsKept,
    /// The owner, a refreshed reader and a new backup agree.
    Agreement,
    /// A table has the latest committed record of each key, and a false condition on a key fails.
    LatestRecord,
    /// Every error has a cause.
    NoFalseAlarm,
    /// No manifest reports a segment as lost that klog has deleted itself, or that was never durable.
    NoFalseLoss,
    /// `verify` passes a healthy directory and fails a corrupt one.
    Verify,
    /// A backup restores to a state that its source had.
    Backup,
    /// Once faults stop, every call succeeds within a bounded number of steps.
    Progress,
    /// Once faults stop, disk use and open files return to their bounds.
    Bounds,
    /// The guarantees of `klog.dir.max.bytes` hold.
    SizeLimit,
}

#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub(super) rule: Rule,
    pub(super) text: String,
}

pub(super) type Checked<T = ()> = Result<T, Violation>;

impl Rule {
    pub(super) fn broken<T>(self, text: impl Into<String>) -> Checked<T> {
        Err(Violation {
            rule: self,
            text: text.into(),
        })
    }
}

impl Violation {
    pub(super) fn context(self, what: impl fmt::Display) -> Self {
        let text = format!("{what}: {}", self.text);
        Self { text, ..self }
    }

    /// The known fault that this is, if any. `KLOG_KNOWN=none` reports them like any other.
    pub(super) fn known(&self) -> Option<&'static str> {
        let fits = |known: &&Known| {
            known.rule == self.rule && known.words.iter().all(|word| self.text.contains(word))
        };
        let is_off = std::env::var_os("KLOG_KNOWN").is_some_and(|value| value == "none");
        let found = KNOWN.iter().find(fits).filter(|_| !is_off);
        found.map(|known| known.name)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.text)
    }
}

/// A fault that is not fixed yet. A run counts it, and continues if the models still describe the logs.
struct Known {
    name: &'static str,
    rule: Rule,
    /// The text of the violation has all of these.
    words: &'static [&'static str],
}

#[allow(dead_code, reason = "the list may be empty")]
const fn known(name: &'static str, rule: Rule, words: &'static [&'static str]) -> Known {
    Known { name, rule, words }
}

#[rustfmt::skip]
const KNOWN: &[Known] = &[
];
