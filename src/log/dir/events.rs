//! Events about logs and directories, and their delivery to listeners.
//!
//! A manager has one *hub* ([`EventHub`]), through which its logs and directories publish events. A *listener* subscribes to the hub with
//! a bit mask of the kinds that it wants. The event stream that an application reads is one such listener.
//!
//! Publishing never waits for a listener: the listener queues the event, or counts it as lost. If no listener wants an event, it is not
//! even created, with two exceptions:
//! - A warning is stored until the first listener that wants it subscribes.
//! - A *standing* event describes a lasting condition, such as an offline directory. Every later listener receives it.
//!
//! The only lock that may be taken while the hub's lock is held is a listener's own.

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use crate::error::{Error, ErrorKind};
use crate::io::sync::Mutex;
use crate::log::report::{Finding, FindingKind, escape};
use crate::types::{Offset, TimestampMs, TopicPartition};

/// The maximum number of warnings that are kept for a listener that has not subscribed yet.
const UNDELIVERED_MAX: usize = 256;

macro_rules! event_kinds {
    ($($(#[$doc:meta])* $variant:ident = $bit:literal, $name:literal;)*) => {
        /// The kind of an event. Its numeric value is its bit in a mask of kinds.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u64)]
        #[non_exhaustive]
        pub enum EventKind { $($(#[$doc])* $variant = 1 << $bit,)* }

        impl EventKind {
            /// Every kind, in the order of their bits.
            pub const ALL: &'static [EventKind] = &[$(EventKind::$variant,)*];

            /// Returns the name of the kind, as printed in an event's line of text.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(EventKind::$variant => $name,)* }
            }
        }
    };
}

event_kinds! {
    /// `count` events were dropped at this point, because a queue of events was full. It is delivered regardless of the mask.
    Lost = 0, "lost";
    /// Unflushed bytes were checked at startup; some may have been truncated. Without a partition, `count` segments were intact.
    Recovered = 1, "recovered";
    /// A derived file, such as an index, was missing or invalid and was rebuilt, or a checkpoint or metadata file was replaced. This kind
    /// also reports that a committed offset was lowered to `offset`, because its log was shortened or its records were replaced.
    Repaired = 2, "repaired";
    /// Something unexpected was found and left unchanged, such as a file that is not part of Kafka's format.
    Ignored = 3, "ignored";
    /// A configuration key was ignored, or its value was not used as written.
    Config = 4, "config";
    /// A log could not be opened.
    LoadFailed = 5, "load-failed";
    /// A log directory went offline, with its logs. `status` is the cause.
    DirOffline = 6, "dir-offline";
    /// A log was created.
    LogCreated = 7, "log-created";
    /// A log was deleted.
    LogDeleted = 8, "log-deleted";
    /// A segment was rolled; `offset` is the new base offset.
    Rolled = 9, "rolled";
    /// Retention deleted `count` segments with `bytes` bytes; `offset` is the new log start offset.
    SegmentsDeleted = 10, "segments-deleted";
    /// A log was truncated; `offset` is the new log end offset.
    Truncated = 11, "truncated";
    /// A log was cleaned.
    Cleaned = 12, "cleaned";
    /// A log was moved to another directory, which is `dir`.
    Moved = 13, "moved";
    /// A task of [`crate::manager::Manager::tick`] failed; the text begins with its name.
    TaskFailed = 14, "task-failed";
}

impl EventKind {
    /// Returns the kind's bit in a mask.
    #[must_use]
    pub const fn bit(self) -> u64 {
        self as u64
    }

    /// Returns the mask of all kinds.
    #[must_use]
    pub fn all_bits() -> u64 {
        Self::ALL.iter().fold(0, |bits, kind| bits | kind.bit())
    }

    /// Whether an operator should be told of such an event. Warnings are stored until a listener, such as an event stream, receives them,
    /// and remain readable after the manager has closed.
    #[must_use]
    pub const fn is_warning(self) -> bool {
        matches!(
            self,
            Self::Lost
                | Self::Recovered
                | Self::Repaired
                | Self::Config
                | Self::LoadFailed
                | Self::DirOffline
                | Self::TaskFailed
        )
    }

    fn of_finding(kind: FindingKind) -> Self {
        match kind {
            FindingKind::Recovered => Self::Recovered,
            FindingKind::Repaired => Self::Repaired,
            FindingKind::Ignored => Self::Ignored,
            FindingKind::Config => Self::Config,
            FindingKind::Failed => Self::LoadFailed,
        }
    }
}

/// A notification about a log, a log directory or the manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The kind of the event, which determines the meaning of `offset`, `count` and `bytes`.
    pub kind: EventKind,
    /// The time on the manager's clock. For a finding of the load report, this is when the manager started to open.
    pub time: TimestampMs,
    /// The log directory, if the event concerns one.
    pub dir: Option<PathBuf>,
    /// The log, if the event concerns one.
    pub partition: Option<TopicPartition>,
    /// The kind of error, if the event reports a failure.
    pub status: Option<ErrorKind>,
    /// An offset; see [`EventKind`].
    pub offset: Option<Offset>,
    /// A number of items; see [`EventKind`].
    pub count: Option<u64>,
    /// A size; see [`EventKind`].
    pub bytes: Option<u64>,
    /// A description for people. It may be empty.
    pub text: String,
}

impl Event {
    /// Creates an event without details.
    #[must_use]
    pub fn new(kind: EventKind, time: TimestampMs) -> Self {
        Self {
            kind,
            time,
            dir: None,
            partition: None,
            status: None,
            offset: None,
            count: None,
            bytes: None,
            text: String::new(),
        }
    }

    /// Creates the event for a finding of the load report.
    #[must_use]
    pub fn of_finding(finding: &Finding, time: TimestampMs) -> Self {
        Self {
            dir: Some(finding.dir.clone()).filter(|dir| !dir.as_os_str().is_empty()),
            partition: finding.partition.clone(),
            status: finding.status,
            text: finding.text.clone(),
            ..Self::new(EventKind::of_finding(finding.kind), time)
        }
    }

    /// Sets the status and the text from an error.
    #[must_use]
    pub fn with_error(mut self, error: &Error) -> Self {
        self.status = Some(error.kind());
        error.message().clone_into(&mut self.text);
        self
    }
}

impl fmt::Display for Event {
    /// Writes one line with tab-separated fields: kind, time in ms, directory, topic-partition, status, offset, count, bytes and text.
    /// An absent field is written as "-".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn field(value: Option<impl fmt::Display>) -> String {
            value.map_or_else(|| "-".to_owned(), |value| escape(&value.to_string()))
        }
        write!(
            f,
            "{}\t{}\t{}\t{}\t{}\t{}\t{}\t{}\t{}",
            self.kind.name(),
            self.time,
            field(self.dir.as_ref().map(|dir| dir.display())),
            field(self.partition.as_ref()),
            field(self.status.map(ErrorKind::name)),
            field(self.offset),
            field(self.count),
            field(self.bytes),
            escape(&self.text)
        )
    }
}

/// A receiver of events. Its methods run under the hub's lock, so they must not block or publish.
pub(crate) trait EventListener: Send + Sync + fmt::Debug {
    /// Returns the mask of the kinds that the listener wants.
    fn wanted(&self) -> u64;
    fn receive(&self, event: &Arc<Event>);
    /// Called after the last event.
    fn end(&self);
}

/// Delivers events to the listeners.
#[derive(Debug, Default)]
pub(crate) struct EventHub {
    /// The union of the listeners' masks.
    wanted: AtomicU64,
    state: Mutex<HubState>,
}

#[derive(Debug, Default)]
struct HubState {
    listeners: Vec<Weak<dyn EventListener>>,
    /// The standing events, which every new listener receives.
    standing: Vec<Arc<Event>>,
    /// Warnings that no listener has received, oldest first.
    undelivered: Vec<Arc<Event>>,
    /// How many warnings did not fit in `undelivered`, and the time of the last one.
    dropped: Option<(u64, TimestampMs)>,
    has_ended: bool,
}

impl EventHub {
    /// Publishes `event()` if it is a warning, or if a listener wants its kind.
    pub(crate) fn publish(&self, kind: EventKind, event: impl FnOnce() -> Event) {
        // Relaxed: a listener that subscribes at the same moment may or may not receive this event.
        if !kind.is_warning() && self.wanted.load(Ordering::Relaxed) & kind.bit() == 0 {
            return;
        }
        let event = Arc::new(event());
        let mut state = self.state.lock();
        if !state.deliver(&event) && kind.is_warning() {
            state.add_undelivered(event);
        }
    }

    /// Publishes a standing event, which listeners that subscribe later receive too.
    pub(crate) fn publish_standing(&self, event: Event) {
        let event = Arc::new(event);
        let mut state = self.state.lock();
        state.deliver(&event);
        state.standing.push(event);
    }

    /// Subscribes a listener until the caller drops it. The listener first receives the earlier events whose kinds it wants, in this
    /// order: `startup` (the findings from opening the manager), the standing events, and the undelivered warnings.
    pub(crate) fn listen(
        &self,
        listener: &Arc<dyn EventListener>,
        startup: impl Iterator<Item = Event>,
    ) {
        let mut state = self.state.lock();
        let wanted = listener.wanted();
        let standing = state.standing.clone();
        for event in startup.map(Arc::new).chain(standing) {
            if event.kind.bit() & wanted != 0 {
                listener.receive(&event);
            }
        }
        for event in state.take_undelivered(wanted) {
            listener.receive(&event);
        }
        if state.has_ended {
            listener.end();
        } else {
            state.listeners.push(Arc::downgrade(listener));
            self.wanted
                .store(state.prune_listeners(), Ordering::Relaxed);
        }
    }

    /// Unsubscribes the listeners that no longer exist. Call this when a listener is dropped.
    ///
    /// It does nothing if the hub's lock is held, and leaves the work to the next `listen` or `tidy`. Waiting could hang: after a `fork`,
    /// the child process inherits a held lock, but not the thread that would release it.
    pub(crate) fn tidy(&self) {
        if let Some(mut state) = self.state.try_lock() {
            self.wanted
                .store(state.prune_listeners(), Ordering::Relaxed);
        }
    }

    /// Notifies every listener that no more events follow, and unsubscribes it.
    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        state.has_ended = true;
        for listener in std::mem::take(&mut state.listeners) {
            if let Some(listener) = listener.upgrade() {
                listener.end();
            }
        }
        self.wanted.store(0, Ordering::Relaxed);
    }
}

impl HubState {
    /// Passes the event to each listener that wants it. Returns whether there was one.
    fn deliver(&self, event: &Arc<Event>) -> bool {
        let mut is_delivered = false;
        for listener in self.listeners.iter().filter_map(Weak::upgrade) {
            if listener.wanted() & event.kind.bit() != 0 {
                listener.receive(event);
                is_delivered = true;
            }
        }
        is_delivered
    }

    /// Keeps a warning for a later listener, or counts it as dropped if too many are kept already.
    fn add_undelivered(&mut self, warning: Arc<Event>) {
        if self.undelivered.len() < UNDELIVERED_MAX {
            self.undelivered.push(warning);
        } else {
            let count = self.dropped.map_or(0, |(count, _)| count);
            self.dropped = Some((count + 1, warning.time));
        }
    }

    /// Removes and returns the undelivered warnings of the `wanted` kinds. If there are any, and others were dropped, a `Lost` event
    /// follows them.
    fn take_undelivered(&mut self, wanted: u64) -> Vec<Arc<Event>> {
        let is_wanted = |event: &mut Arc<Event>| event.kind.bit() & wanted != 0;
        let mut taken: Vec<_> = self.undelivered.extract_if(.., is_wanted).collect();
        if !taken.is_empty()
            && let Some((count, time)) = self.dropped.take()
        {
            taken.push(Arc::new(Event {
                count: Some(count),
                ..Event::new(EventKind::Lost, time)
            }));
        }
        taken
    }

    /// Removes the listeners that were dropped, and returns the union of the other listeners' masks.
    fn prune_listeners(&mut self) -> u64 {
        self.listeners
            .retain(|listener| listener.strong_count() > 0);
        self.listeners
            .iter()
            .filter_map(Weak::upgrade)
            .fold(0, |bits, listener| bits | listener.wanted())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A listener for `Rolled` and `DirOffline` that records the kinds it receives. `end` clears the list, so that a test can see the
    /// call.
    #[derive(Debug, Default)]
    struct Recorder(Mutex<Vec<EventKind>>);

    impl EventListener for Recorder {
        fn wanted(&self) -> u64 {
            EventKind::Rolled.bit() | EventKind::DirOffline.bit()
        }

        fn receive(&self, event: &Arc<Event>) {
            self.0.lock().push(event.kind);
        }

        fn end(&self) {
            self.0.lock().clear();
        }
    }

    fn event(kind: EventKind) -> Event {
        Event::new(kind, TimestampMs(7))
    }

    #[test]
    fn an_event_that_no_listener_wants_is_not_created() {
        let hub = EventHub::default();
        hub.publish(EventKind::Rolled, || unreachable!("no listener yet"));
        let recorder = Arc::new(Recorder::default());
        hub.listen(
            &(Arc::clone(&recorder) as Arc<dyn EventListener>),
            std::iter::empty(),
        );
        hub.publish(EventKind::LogCreated, || unreachable!("unwanted kind"));
        hub.publish(EventKind::Rolled, || event(EventKind::Rolled));
        assert_eq!(*recorder.0.lock(), [EventKind::Rolled]);
        drop(recorder);
        hub.tidy();
        hub.publish(EventKind::Rolled, || {
            unreachable!("the only listener was dropped")
        });
    }

    #[test]
    fn a_late_listener_receives_startup_and_standing_events_once() {
        let hub = EventHub::default();
        hub.publish_standing(event(EventKind::DirOffline));
        let recorder = Arc::new(Recorder::default());
        // The listener does not want `Config`. It gets `Rolled`, then the earlier `DirOffline`, then the one published below.
        let startup = [event(EventKind::Config), event(EventKind::Rolled)];
        hub.listen(
            &(Arc::clone(&recorder) as Arc<dyn EventListener>),
            startup.into_iter(),
        );
        hub.publish_standing(event(EventKind::DirOffline));
        assert_eq!(
            *recorder.0.lock(),
            [
                EventKind::Rolled,
                EventKind::DirOffline,
                EventKind::DirOffline
            ]
        );
        hub.end();
        assert!(recorder.0.lock().is_empty(), "`end` was called");
        // A listener that subscribes after the end. Its list gets an entry for `end` to clear.
        let late = Arc::new(Recorder::default());
        late.0.lock().push(EventKind::Rolled);
        hub.listen(
            &(Arc::clone(&late) as Arc<dyn EventListener>),
            std::iter::empty(),
        );
        assert!(late.0.lock().is_empty(), "a late listener is ended at once");
    }

    #[test]
    fn an_event_prints_as_nine_fields_and_each_kind_has_its_own_bit() {
        let full = Event {
            dir: Some(PathBuf::from("/a\tb")),
            partition: Some(TopicPartition::new("t", 3)),
            status: Some(ErrorKind::NoSpace),
            offset: Some(Offset(5)),
            count: Some(2),
            bytes: Some(9),
            text: "two\nlines".to_owned(),
            ..event(EventKind::TaskFailed)
        };
        assert_eq!(
            full.to_string(),
            "task-failed\t7\t/a\\tb\tt-3\tKLOG_ERR_NO_SPACE\t5\t2\t9\ttwo\\nlines"
        );
        assert_eq!(
            event(EventKind::Moved).to_string(),
            "moved\t7\t-\t-\t-\t-\t-\t-\t"
        );
        for (i, kind) in EventKind::ALL.iter().enumerate() {
            assert_eq!(kind.bit(), 1 << i, "{}", kind.name());
        }
        assert_eq!(
            EventKind::all_bits().count_ones() as usize,
            EventKind::ALL.len()
        );
    }
}
