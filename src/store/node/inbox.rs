//! What reaches a handle unasked: wake-ups for its waiting calls, and warnings.

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use super::key_waits::OpenWaits;
use super::throttle::Throttle;
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline, EventFd, Heard};
use crate::log::escape;
use crate::service::{Ending, Look, Patience, Sleepers, WaitLine, wait_for};
use crate::store::StoreOptions;
use crate::store::owner::Peer;
use crate::store::protocol::{REPLACED, SKIPPED, SPACE, TURN, WARNING, key_wait_of, turn_channel};

/// Further warnings are dropped while this many events wait.
const EVENTS_MAX: usize = 1000;
/// How long all writes of a handle are refused before it warns.
const STALL: Duration = Duration::from_secs(10);
/// The time between two warnings that its subscriptions wait for the owner.
const WAIT_WARNINGS: Duration = Duration::from_secs(25);

/// One try of a call that may have to wait.
pub(in crate::store) enum Attempt<T> {
    Done(T),
    /// With the error for a timeout, if that is not TIMED_OUT.
    Wait(Option<Error>),
}

pub(in crate::store) struct Inbox {
    /// Comes when the handle is closed.
    pub(super) ending: Ending,
    /// Wakes the handle's thread.
    bell: Arc<Bell>,
    on_warning: Option<fn(&str)>,
    /// Counts all wake-ups, so that a call notices one that came during its attempt.
    pub(super) wakes: Bell,
    channels: Mutex<BTreeMap<String, Arc<Channel>>>,
    pub(super) key_waits: OpenWaits,
    events: Option<Events>,
    stalled_at: Mutex<Option<Deadline>>,
    /// Until when no other wait of a subscription is reported.
    quiet_until: Mutex<Deadline>,
    throttle: Mutex<Throttle>,
    /// Whether an owner has reported that the directory was replaced.
    is_replaced: AtomicBool,
    /// How often an owner has reported that records were skipped.
    skips: AtomicU64,
}

/// The calls that wait for one topic, or for space.
#[derive(Default)]
struct Channel {
    sleepers: Sleepers,
    /// Whether a call has returned WOULD_BLOCK since the last event.
    owes_event: AtomicBool,
}

struct Events {
    lines: Mutex<VecDeque<String>>,
    readers: Sleepers,
    fd: EventFd,
}

impl Events {
    fn push(&self, line: String, is_droppable: bool) {
        let mut lines = self.lines.lock();
        if if is_droppable {
            lines.len() < EVENTS_MAX
        } else {
            !lines.contains(&line)
        } {
            self.add(&mut lines, line);
        }
    }

    fn add(&self, lines: &mut VecDeque<String>, line: String) {
        lines.push_back(line);
        self.fd.set();
        self.readers.wake_all();
    }
}

impl Peer for Inbox {
    fn wake(&self, name: &str) {
        if name == REPLACED {
            return self.is_replaced.store(true, SeqCst);
        }
        if name == SKIPPED {
            self.skips.fetch_add(1, SeqCst);
            return;
        }
        if let Some(number) = key_wait_of(name) {
            return self.announce_key_waits(self.key_waits.wake(number));
        }
        if let Some((kind, text)) = name
            .strip_prefix(WARNING)
            .and_then(|rest| rest.split_once(' '))
        {
            return self.warn_throttled(kind, text);
        }
        self.wakes.ring();
        let Some(channel) = self.channels.lock().get(name).cloned() else {
            return;
        };
        channel.sleepers.wake_all();
        if let Some(events) = self
            .events
            .as_ref()
            .filter(|_| channel.owes_event.swap(false, SeqCst))
        {
            events.push(
                if name == SPACE {
                    "space\n".to_owned()
                } else {
                    format!("records\t{name}\n")
                },
                false,
            );
        }
    }
}

impl Inbox {
    pub(super) fn new(options: &StoreOptions, bell: &Arc<Bell>) -> Result<Arc<Self>> {
        let events = options
            .has_events
            .then(EventFd::new)
            .transpose()?
            .map(|fd| Events {
                lines: Mutex::default(),
                readers: Sleepers::default(),
                fd,
            });
        Ok(Arc::new(Self {
            ending: Ending::default(),
            bell: Arc::clone(bell),
            on_warning: options.on_warning,
            wakes: Bell::default(),
            channels: Mutex::default(),
            key_waits: OpenWaits::default(),
            events,
            stalled_at: Mutex::default(),
            quiet_until: Mutex::new(Deadline::AT_ONCE),
            throttle: Mutex::default(),
            is_replaced: AtomicBool::new(false),
            skips: AtomicU64::new(0),
        }))
    }

    /// A wait has at most one event for each attempt, so these need no search for duplicates, which would be slow with thousands.
    fn announce_key_waits(&self, ids: impl IntoIterator<Item = u64>) {
        if let Some(events) = &self.events {
            for id in ids {
                events.add(&mut events.lines.lock(), format!("key\t{id}\n"));
            }
        }
    }

    pub(super) fn warn(&self, text: &str) {
        match (&self.events, self.on_warning) {
            (Some(events), _) => events.push(format!("warning\t{}\n", escape(text)), true),
            (None, Some(receive)) => receive(text),
            (None, None) => crate::io::print_if_ready(&format!("klog: {text}")),
        }
    }

    pub(in crate::store) fn warn_throttled(&self, kind: &str, text: &str) {
        let is_admitted = self.throttle.lock().admit(kind, text);
        if is_admitted {
            self.warn(text);
        }
    }

    /// Reports how many warnings were omitted. The handle's thread calls it at least once a second.
    pub(super) fn report_omitted(&self, is_forced: bool) {
        let summaries = self.throttle.lock().end_periods(is_forced);
        for summary in summaries {
            self.warn(&summary);
        }
    }

    /// Records whether a write had to wait, and warns once if all have for long.
    pub(in crate::store) fn note_write(&self, refusal: Option<&Error>) {
        let mut at = self.stalled_at.lock();
        *at = refusal.map(|error| match *at {
            Some(at) if at.has_passed() => {
                self.warn(&format!(
                    "sends have been waiting for space for {} seconds: {error}",
                    STALL.as_secs()
                ));
                Deadline::NEVER
            }
            at => at.unwrap_or_else(|| Deadline::within(STALL)),
        });
    }

    /// Warns, at a bounded rate, that a `waiter` without a timeout waits in spite of an error.
    pub(super) fn note_wait(&self, waiter: &str, why: &Error) {
        let mut quiet_until = self.quiet_until.lock();
        if quiet_until.has_passed() {
            *quiet_until = Deadline::within(WAIT_WARNINGS);
            self.warn(&format!("{waiter} without a timeout keeps waiting: {why}"));
        }
    }

    /// Rises when an operator has skipped records. A subscription in order must then drop what it has read ahead.
    pub(in crate::store) fn skips(&self) -> u64 {
        self.skips.load(SeqCst)
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.is_replaced.load(SeqCst)
    }

    /// The owner has gone, and with it all promises to wake this handle.
    pub(super) fn wake_all(&self) {
        self.wakes.ring();
        let names: Vec<_> = self.channels.lock().keys().cloned().collect();
        for name in names {
            self.wake(&name);
        }
        self.announce_key_waits(self.key_waits.wake_all());
        self.bell.ring();
    }

    pub(super) fn close(&self) {
        self.report_omitted(true);
        self.ending.come();
        self.wake_all();
        if let Some(events) = &self.events {
            let _no_reader = events.lines.lock();
            events.fd.set();
            events.readers.wake_all();
        }
    }

    /// Repeats `attempt` until it has a result: when the transaction gets its turn, and whenever another's may have expired.
    pub(in crate::store) fn wait_for_turn<T>(
        &self,
        number: u64,
        patience: &Patience<'_>,
        attempt: impl Fn() -> Result<Option<T>>,
    ) -> Result<T> {
        let mut heard = self.wakes.listen();
        if let Some(done) = attempt()? {
            return Ok(done);
        }
        let name = turn_channel(number);
        let channel = Arc::clone(self.channels.lock().entry(name.clone()).or_default());
        let mut wait = || loop {
            let until = patience.deadline().or_earlier(Deadline::within(TURN));
            self.sleep(&channel, heard, &patience.with_deadline(until))?;
            heard = self.wakes.listen();
            if let Some(done) = attempt()? {
                return Ok(done);
            }
        };
        let outcome = wait();
        self.channels.lock().remove(&name);
        outcome
    }

    /// Sleeps until the channel is woken, unless any was since `heard`. Returns false at the timeout.
    fn sleep(&self, channel: &Channel, heard: Heard, patience: &Patience<'_>) -> Result<bool> {
        let enlist = |bell: &Arc<Bell>| channel.sleepers.enlist(Arc::clone(bell) as _);
        let look = || {
            Ok(if self.wakes.listen() == heard {
                Look::NotYet
            } else {
                Look::There(())
            })
        };
        match wait_for(patience, "", enlist, look) {
            Err(e) if e.kind() == ErrorKind::TimedOut => Ok(false),
            woken => woken.map(|()| true),
        }
    }

    /// Repeats `attempt` each time that the channel is woken, until it is done. Of the calls in one `line`, whose attempts must be
    /// alike, only the first is woken. The next makes an attempt when that one returns.
    pub(in crate::store) fn wait<T>(
        &self,
        name: &str,
        line: Option<&WaitLine>,
        patience: &Patience<'_>,
        mut attempt: impl FnMut() -> Result<Attempt<T>>,
    ) -> Result<T> {
        let mut place = None;
        loop {
            patience.check()?;
            let heard = self.wakes.listen();
            let refusal = match attempt()? {
                Attempt::Done(value) => return Ok(value),
                Attempt::Wait(refusal) => refusal,
            };
            let give_up = || {
                refusal.clone().unwrap_or_else(|| {
                    Error::new(
                        ErrorKind::TimedOut,
                        format!("topic {name} had no record for this subscription in time"),
                    )
                })
            };
            if patience.deadline().has_passed() {
                return Err(give_up());
            }
            let channel = Arc::clone(self.channels.lock().entry(name.to_owned()).or_default());
            if patience.notifies() {
                self.events()?;
                channel.owes_event.store(true, SeqCst);
                if self.wakes.listen() != heard {
                    continue;
                }
                let error = give_up();
                return Err(Error::new(ErrorKind::WouldBlock, error.message())
                    .with_os_errno(error.os_errno()));
            }
            let place = line.map(|line| &*place.get_or_insert_with(|| line.join(patience)));
            let is_woken = match place.filter(|place| !place.is_first()) {
                Some(place) => place.wait_until_first(patience)?,
                None => self.sleep(&channel, heard, patience)?,
            };
            if !is_woken {
                return Err(give_up());
            }
        }
    }

    fn events(&self) -> Result<&Events> {
        self.events.as_ref().ok_or_else(|| {
            Error::invalid_argument("the store has no events; open it with KLOG_STORE_EVENTS")
        })
    }

    pub(in crate::store) fn events_fd(&self) -> Result<RawFd> {
        Ok(self.events()?.fd.raw_fd())
    }

    /// Passes the lines that fit in `bytes` with a NUL to `give`, at least one. They stay if it fails.
    pub(in crate::store) fn take_events(
        &self,
        bytes: usize,
        patience: &Patience<'_>,
        give: &dyn Fn(&str) -> Result<()>,
    ) -> Result<()> {
        let events = self.events()?;
        wait_for(
            patience,
            "the store had no event",
            |bell| events.readers.enlist(Arc::clone(bell) as _),
            || {
                let (mut lines, mut text, mut count) = (events.lines.lock(), String::new(), 0);
                while let Some(line) = lines
                    .get(count)
                    .filter(|line| count == 0 || text.len() + line.len() < bytes)
                {
                    text.push_str(line);
                    count += 1;
                }
                if count == 0 {
                    return self.ending.check().map(|()| Look::NotYet);
                }
                give(&text)?;
                lines.drain(..count);
                if lines.is_empty() && self.ending.check().is_ok() {
                    events.fd.clear();
                }
                Ok(Look::There(()))
            },
        )
    }
}
